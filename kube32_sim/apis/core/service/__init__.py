"""Service defaults, validation and warnings.

Follows `pkg/apis/core/v1`, `pkg/apis/core/validation`, `pkg/registry/core/service` and `pkg/api/service`
of Kubernetes 1.36.
"""
