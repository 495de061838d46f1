"""Kind-independent API code: errors, selectors, serialization, patches and managed fields.

Follows `staging/src/k8s.io/apimachinery/pkg` of Kubernetes 1.36.

Imports no other package of this project.
"""
