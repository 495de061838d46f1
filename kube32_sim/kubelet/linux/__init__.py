"""Linux nodes, which follow the upstream kubelet.

Follows `pkg/kubelet` of Kubernetes 1.36.
"""
