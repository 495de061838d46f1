"""Handle resource, discovery and OpenAPI requests, and encode their responses.

Follows `staging/src/k8s.io/apiserver/pkg/endpoints` of Kubernetes 1.36.
"""
