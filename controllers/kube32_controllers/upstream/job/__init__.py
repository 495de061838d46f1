"""The Job controller of kube-controller-manager.

Follows `pkg/controller/job` of Kubernetes 1.36.
"""
