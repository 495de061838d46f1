"""Identify the caller by bearer token, client certificate or impersonation headers.

Follows `staging/src/k8s.io/apiserver/pkg/authentication`, `staging/src/k8s.io/apiserver/pkg/endpoints/filters` and
`pkg/serviceaccount` of Kubernetes 1.36.
"""
