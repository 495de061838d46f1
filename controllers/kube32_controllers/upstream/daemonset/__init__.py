"""Kubernetes' DaemonSet controller, which firmware 0.2 runs too.

Follows `pkg/controller/daemon` of Kubernetes 1.36.
"""
