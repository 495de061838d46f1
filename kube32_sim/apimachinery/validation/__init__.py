"""Validation shared by all kinds: metadata, names and conditions.

Follows `staging/src/k8s.io/apimachinery/pkg/api/validation`,
`staging/src/k8s.io/apimachinery/pkg/apis/meta/v1/validation`, `staging/src/k8s.io/apimachinery/pkg/util/validation` and
`staging/src/k8s.io/apimachinery/pkg/api/validate/content` of Kubernetes 1.36.
"""
