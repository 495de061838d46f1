"""Compile CEL expressions against a schema and estimate their cost."""

from itertools import count
from typing import Any

from kube32_sim.apis.cel.cost import estimate_cost
from kube32_sim.apis.cel.cost_sizes import Range, SizedType, build_sized_type
from kube32_sim.apis.cel.environment import Environment
from kube32_sim.apis.cel.tree import SyntaxTree
from kube32_sim.apis.cel.types import (
    AUTHORIZER,
    BOOL,
    BYTES,
    DOUBLE,
    DURATION,
    DYN,
    INT,
    STRING,
    TIMESTAMP,
    CelType,
    build_list_type,
    build_map_type,
    build_object_type,
)

_SCALAR_TYPES = {
    "bool": BOOL,
    "int": INT,
    "double": DOUBLE,
    "string": STRING,
    "bytes": BYTES,
    "timestamp": TIMESTAMP,
    "duration": DURATION,
    "dyn": DYN,
}
_type_ids = count()


def compile_tree(expression: str, schema: dict[str, Any] | None = None) -> SyntaxTree:
    """Compile an expression to a tree. `self` has the schema's type, or `dyn` if there is no schema."""
    kind = _cel_type(sized_type(schema)) if schema else DYN
    environment = Environment({"self": kind, "oldSelf": kind, "authorizer": AUTHORIZER})
    return environment.compile_to_tree(expression)[1]


def estimate_expression(expression: str, schema: dict[str, Any] | None = None) -> Range:
    return estimate_cost(compile_tree(expression, schema), sized_type(schema) if schema else None)


def sized_type(schema: dict[str, Any], **options: bool) -> SizedType:
    kind = build_sized_type(schema, **options)
    assert kind is not None
    return kind


def _cel_type(kind: SizedType) -> CelType:
    if kind.kind in _SCALAR_TYPES:
        return _SCALAR_TYPES[kind.kind]
    if kind.element:
        return (
            build_list_type(_cel_type(kind.element)) if kind.kind == "list" else build_map_type(_cel_type(kind.element))
        )
    return build_object_type(
        f"Object{next(_type_ids)}", {name: _cel_type(inner) for name, inner in kind.fields.items()}
    )
