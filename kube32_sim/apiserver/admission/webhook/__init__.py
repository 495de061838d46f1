"""Select and call admission webhooks, and interpret their responses.

Follows `staging/src/k8s.io/apiserver/pkg/admission/plugin/webhook` of Kubernetes 1.36.
"""
