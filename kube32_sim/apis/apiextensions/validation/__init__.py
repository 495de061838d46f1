"""Validation of CustomResourceDefinitions: of a definition, of a change of one, and of its status.

Rules, order and words are apiextensions-apiserver's `pkg/apis/apiextensions/validation` and `pkg/apiserver/schema`; two
things are the simulator's own: it refuses conversion by webhooks, and schemas that are nested deeper than 100 levels.

    definition   the spec and status, except for schemas     schemas      all checks of one openAPIV3Schema, in order
    structural   whether a schema is structural              openapi      constraints on every schema
    selectable   selectableFields and paths into schemas     expressions  types and cost of CEL rules
    nodes        schema traversal                            formatting   values as Go prints them
"""

from __future__ import annotations

from kube32_sim.apis.apiextensions.validation.definition import validate_crd, validate_crd_status, validate_crd_update

__all__ = ["validate_crd", "validate_crd_status", "validate_crd_update"]
