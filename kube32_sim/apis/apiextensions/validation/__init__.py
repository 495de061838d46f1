"""Validate CustomResourceDefinitions on create, update and status update.

Follows `staging/src/k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/validation` and
`staging/src/k8s.io/apiextensions-apiserver/pkg/apiserver/schema` of Kubernetes 1.36.

Unlike upstream, schemas nested more than 100 levels deep are rejected.

    definition   the spec and status, except for schemas     schemas      all checks of one openAPIV3Schema, in order
    structural   whether a schema is structural              openapi      constraints on every schema
    selectable   selectableFields                            expressions  types and cost of CEL rules
    nodes        schema traversal                            formatting   values as Go prints them
"""

from kube32_sim.apis.apiextensions.validation.definition import validate_crd, validate_crd_status, validate_crd_update

__all__ = ["validate_crd", "validate_crd_status", "validate_crd_update"]
