"""The storage controllers of the `kubernetes` profile.

Follows `pkg/controller/volume` of Kubernetes 1.36.
"""
