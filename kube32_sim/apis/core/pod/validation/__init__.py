"""Validate pods and pod templates. `spec` is the entry point.

Follows `pkg/apis/core/validation` and `pkg/api/pod/warnings.go` of Kubernetes 1.36.
"""
