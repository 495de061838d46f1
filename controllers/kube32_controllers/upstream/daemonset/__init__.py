"""The DaemonSet controller of the `kubernetes` profile.

Follows `pkg/controller/daemon` of Kubernetes 1.36.
"""
