"""Checks and limits around request handling: origins, concurrency, timeouts and security headers.

Follows `staging/src/k8s.io/apiserver/pkg/server/filters` of Kubernetes 1.36, for concurrency and timeouts.
"""
