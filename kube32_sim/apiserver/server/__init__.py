"""Listen for connections, terminate TLS and dispatch requests.

Follows `staging/src/k8s.io/apiserver/pkg/server` of Kubernetes 1.36, for the limits and the responses.
"""
