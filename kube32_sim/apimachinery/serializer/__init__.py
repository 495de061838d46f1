"""Decode and encode JSON, YAML and protobuf as kube-apiserver does.

Follows `staging/src/k8s.io/apimachinery/pkg/runtime/serializer` and
`staging/src/k8s.io/apiserver/pkg/endpoints/handlers/negotiation` of Kubernetes 1.36.
"""
