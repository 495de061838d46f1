"""Kubernetes' StatefulSet controller, which firmware 0.2 runs too.

Follows `pkg/controller/statefulset` of Kubernetes 1.36.
"""
