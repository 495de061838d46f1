"""Admission control: built-in plugins, CEL policies and webhooks.

Follows `staging/src/k8s.io/apiserver/pkg/admission` of Kubernetes 1.36.

`request` and `matching` are shared by policies and webhooks.
"""
