"""Generate and serve `/openapi/v2` and `/openapi/v3` from the resource table, built-in schemas and stored CRDs.

Follows `vendor/k8s.io/kube-openapi/pkg` and `staging/src/k8s.io/apiextensions-apiserver/pkg/controller/openapi/builder`
of Kubernetes 1.36.
"""
