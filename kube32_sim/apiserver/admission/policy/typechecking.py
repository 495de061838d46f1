"""Type-check a ValidatingAdmissionPolicy to produce its `status.typeChecking`.

Expressions are normally compiled with dynamic types. This module recompiles them against the schemas of the matched
resources to find mistakes such as unknown fields. The result does not affect admission. Follows upstream's
`validating/typechecking.go`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from itertools import product
from typing import Any

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.groupkinds import split_api_version
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler
from kube32_sim.apis.cel.cost_sizes import build_sized_type, escape_property_name
from kube32_sim.apis.cel.schema_types import to_cel_type
from kube32_sim.apis.cel.types import (
    BOOL,
    BYTES,
    DOUBLE,
    DYN,
    INT,
    STRING,
    TIMESTAMP,
    CelType,
    build_list_type,
    build_map_type,
    build_object_type,
)

MAX_TYPES = 10  # stop collecting types once a single rule has matched this many
_SCALAR_TYPES = {"boolean": BOOL, "integer": INT, "number": DOUBLE, "string": STRING}
_FORMATS = {"byte": BYTES, "date-time": TIMESTAMP}


def collect_type_warnings(policy: JsonObject, table: ResourceTable) -> list[JsonObject]:
    """Return the ExpressionWarnings for a policy's validations."""
    spec = policy["spec"]
    params = _build_params_cel_type(spec.get("paramKind"), table)
    compilers = [
        (
            f"{resource_type.group}/{resource_type.version}, Kind={resource_type.kind}",
            _build_compiler(resource_type, params, spec),
        )
        for resource_type in _find_types_to_check(spec, table)
    ]
    warnings: list[JsonObject] = []
    for index, validation in enumerate(spec.get("validations") or ()):
        for field in ("expression", "messageExpression"):
            source = validation.get(field)
            errors = [(name, compiler.compile(source).compile_error) for name, compiler in compilers] if source else []
            messages = [f"{name}: {error.removeprefix('compilation failed: ')}\n" for name, error in errors if error]
            if messages:
                warnings.append({"fieldRef": f"spec.validations[{index}].{field}", "warning": "\n".join(messages)})
    return warnings


def _build_compiler(resource_type: ResourceType, params: CelType | None, spec: JsonObject) -> ExpressionCompiler:
    kind = _build_resource_cel_type(resource_type)
    types = {"object": kind, "oldObject": kind, **({"params": params} if params is not None else {})}
    compiler = ExpressionCompiler(params=params is not None, composed=True, types=types)
    for variable in spec.get("variables") or ():
        compiler.add_variable(variable["name"], variable["expression"])
    return compiler


def _find_types_to_check(spec: JsonObject, table: ResourceTable) -> list[ResourceType]:
    """Return the resource types that a policy names without wildcards, sorted by group, version and kind.

    The search stops once a single rule has matched `MAX_TYPES` types.
    """
    types: dict[tuple[str, str, str], ResourceType] = {}
    for rule in (spec.get("matchConstraints") or {}).get("resourceRules") or ():
        count = 0
        for group, version, plural in _expand_rule(rule):
            resource_type = table.get_by_path(group, version, plural)
            if resource_type is not None:
                types[resource_type.group, resource_type.version, resource_type.kind] = resource_type
                count += 1
            if count == MAX_TYPES:
                return [types[key] for key in sorted(types)]
    return [types[key] for key in sorted(types)]


def _expand_rule(rule: JsonObject) -> Iterator[tuple[str, str, str]]:
    groups = rule.get("apiGroups") or ()
    versions = rule.get("apiVersions") or ()
    if any("*" in name for name in (*groups, *versions)):
        return
    plurals = [name for name in rule.get("resources") or () if "*" not in name and "/" not in name]
    yield from product(sorted(groups), sorted(versions), sorted(plurals))


def _build_params_cel_type(kind: JsonObject | None, table: ResourceTable) -> CelType | None:
    """Return the CEL type of `params`: dyn if the kind is unknown, or None if there is no paramKind."""
    if kind is None:
        return None
    group, version = split_api_version(kind["apiVersion"])
    resource_type = table.get_by_kind(group, version, kind["kind"])
    return DYN if resource_type is None else _build_resource_cel_type(resource_type)


def _build_resource_cel_type(resource_type: ResourceType) -> CelType:
    if resource_type.custom is not None:
        sized = build_sized_type(resource_type.custom.openapi_schema, resource_root=True)
        return DYN if sized is None else to_cel_type(sized, f"{resource_type.kind}_type")
    return _build_definition_cel_type(resource_type.schema) if resource_type.schema else DYN


@cache
def _build_definition_cel_type(key: str) -> CelType:
    return _build_object_cel_type(key, ())


def _build_object_cel_type(key: str, ancestors: tuple[str, ...]) -> CelType:
    """Return the CEL type of a schema definition. A recursive reference to one of `ancestors` becomes dyn."""
    definition = schema.get_definition(key)
    properties = definition.get("properties")
    if key in ancestors:
        return DYN
    if not properties:
        return _build_schema_cel_type(definition, (*ancestors, key))
    escaped = ((escape_property_name(name), inner) for name, inner in properties.items())
    fields = {name: _build_schema_cel_type(inner, (*ancestors, key)) for name, inner in escaped if name is not None}
    return build_object_type(key.replace(".", "_").replace("-", "_"), fields)


def _build_schema_cel_type(definition: Mapping[str, Any], ancestors: tuple[str, ...]) -> CelType:
    key = schema.get_ref_key(dict(definition))
    for part in definition.get("allOf", ()):
        key = key or schema.get_ref_key(part)
    if key is not None:
        return _build_object_cel_type(key, ancestors)
    kind = schema.get_json_type(dict(definition))
    if kind == "array":
        return build_list_type(_build_schema_cel_type(definition.get("items") or {}, ancestors))
    if kind == "object":
        values = definition.get("additionalProperties")
        return build_map_type(_build_schema_cel_type(values, ancestors)) if isinstance(values, dict) else DYN
    if kind == "string":
        return _FORMATS.get(definition.get("format", ""), STRING)
    return _SCALAR_TYPES.get(kind or "", DYN)
