"""apps: Deployment, ReplicaSet, DaemonSet, StatefulSet, and the core kinds that share their rules.

Follows `pkg/apis/apps` and `pkg/registry/apps` of Kubernetes 1.36.
"""
