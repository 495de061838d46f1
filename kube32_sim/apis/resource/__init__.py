"""Dynamic resource allocation (resource.k8s.io).

Follows `pkg/apis/resource`, `pkg/registry/resource` and `staging/src/k8s.io/dynamic-resource-allocation/cel`
of Kubernetes 1.36.
"""
