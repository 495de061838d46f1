"""The StatefulSet controller of the `kubernetes` profile.

Follows `pkg/controller/statefulset` of Kubernetes 1.36.
"""
