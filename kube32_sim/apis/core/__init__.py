"""The core API group (v1).

Follows `pkg/apis/core`, `pkg/registry/core` and `pkg/quota/v1/evaluator/core` of Kubernetes 1.36.
"""
