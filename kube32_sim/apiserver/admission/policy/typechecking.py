"""What the expressions of a ValidatingAdmissionPolicy get wrong about the types that it is for: its `typeChecking`.

A policy is for types that nobody may have looked at when it is written, so its expressions are compiled without knowing
them; this compiles them once more, against schemas, and finds fields that do not exist.  What is found is told in the
policy's status and changes nothing else.  Upstream's `validating/typechecking.go`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache
from typing import Any

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.groupkinds import split_version
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler
from kube32_sim.apis.cel.cost_sizes import escape, sized_type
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
    list_of,
    map_of,
    object_type,
)

MAX_TYPES = 10
"""Of one rule's, after which no more are looked at."""
_SCALAR_TYPES = {"boolean": BOOL, "integer": INT, "number": DOUBLE, "string": STRING}
_FORMATS = {"byte": BYTES, "date-time": TIMESTAMP}


def type_warnings(policy: JsonObject, table: ResourceTable) -> list[JsonObject]:
    """The ExpressionWarnings of a policy."""
    spec = policy["spec"]
    params = _params_cel_type(spec.get("paramKind"), table)
    scopes = [
        (
            f"{resource_type.group}/{resource_type.version}, Kind={resource_type.kind}",
            _build_scope(resource_type, params, spec),
        )
        for resource_type in _find_types_to_check(spec, table)
    ]
    found: list[JsonObject] = []
    for index, validation in enumerate(spec.get("validations") or ()):
        for field in ("expression", "messageExpression"):
            source = validation.get(field)
            faults = [(name, scope.compile(source).compile_error) for name, scope in scopes] if source else []
            told = [f"{name}: {fault.removeprefix('compilation failed: ')}\n" for name, fault in faults if fault]
            if told:
                found.append({"fieldRef": f"spec.validations[{index}].{field}", "warning": "\n".join(told)})
    return found


def _build_scope(resource_type: ResourceType, params: CelType | None, spec: JsonObject) -> ExpressionCompiler:
    kind = _resource_cel_type(resource_type)
    types = {"object": kind, "oldObject": kind, **({"params": params} if params is not None else {})}
    scope = ExpressionCompiler(params=params is not None, composed=True, types=types)
    for variable in spec.get("variables") or ():
        scope.add(variable["name"], variable["expression"])
    return scope


def _find_types_to_check(spec: JsonObject, table: ResourceTable) -> list[ResourceType]:
    """The types that a policy names, by group, version and kind; none of a rule with wildcards."""
    found: dict[tuple[str, str, str], ResourceType] = {}
    for rule in (spec.get("matchConstraints") or {}).get("resourceRules") or ():
        count = 0
        for group, version, plural in _expand_rule(rule):
            resource_type = table.by_path(group, version, plural)
            if resource_type is not None:
                found[resource_type.group, resource_type.version, resource_type.kind] = resource_type
                count += 1
            if count == MAX_TYPES:
                return [found[key] for key in sorted(found)]
    return [found[key] for key in sorted(found)]


def _expand_rule(rule: JsonObject) -> Iterator[tuple[str, str, str]]:
    groups, versions = rule.get("apiGroups") or (), rule.get("apiVersions") or ()
    if any("*" in each for each in (*groups, *versions)):
        return
    plurals = [each for each in rule.get("resources") or () if "*" not in each and "/" not in each]
    for group in sorted(groups):
        for version in sorted(versions):
            for plural in sorted(plurals):
                yield group, version, plural


def _params_cel_type(kind: JsonObject | None, table: ResourceTable) -> CelType | None:
    """The type of parameters: any where nobody knows it; None where the policy has none."""
    if kind is None:
        return None
    group, version = split_version(kind["apiVersion"])
    resource_type = table.by_kind(group, version, kind["kind"])
    return DYN if resource_type is None else _resource_cel_type(resource_type)


def _resource_cel_type(resource_type: ResourceType) -> CelType:
    if resource_type.custom is not None:
        sized = sized_type(resource_type.custom.openapi_schema, resource_root=True)
        return DYN if sized is None else to_cel_type(sized, f"{resource_type.kind}_type")
    return _definition_cel_type(resource_type.schema) if resource_type.schema else DYN


@cache
def _definition_cel_type(key: str) -> CelType:
    return _object_cel_type(key, ())


def _object_cel_type(key: str, around: tuple[str, ...]) -> CelType:
    """The type of a definition.  around: the definitions that it is inside of; one that is inside itself is of any."""
    found = schema.definition(key)
    properties = found.get("properties")
    if key in around:
        return DYN
    if not properties:
        return _schema_cel_type(found, (*around, key))
    named = ((escape(name), inner) for name, inner in properties.items())
    fields = {name: _schema_cel_type(inner, (*around, key)) for name, inner in named if name is not None}
    return object_type(key.replace(".", "_").replace("-", "_"), fields)


def _schema_cel_type(found: Mapping[str, Any], around: tuple[str, ...]) -> CelType:
    key = schema.ref_key(dict(found))
    for part in found.get("allOf", ()):
        key = key or schema.ref_key(part)
    if key is not None:
        return _object_cel_type(key, around)
    kind = schema.json_type(dict(found))
    if kind == "array":
        return list_of(_schema_cel_type(found.get("items") or {}, around))
    if kind == "object":
        values = found.get("additionalProperties")
        return map_of(_schema_cel_type(values, around)) if isinstance(values, dict) else DYN
    if kind == "string":
        return _FORMATS.get(found.get("format", ""), STRING)
    return _SCALAR_TYPES.get(kind or "", DYN)
