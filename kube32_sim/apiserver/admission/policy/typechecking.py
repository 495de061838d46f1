"""Type-check a ValidatingAdmissionPolicy to produce its `status.typeChecking`.

Expressions are normally compiled with dynamic types. This module recompiles them against the schemas of the matched
resources to find mistakes such as unknown fields. The result does not affect admission. Follows apiserver's
`pkg/admission/plugin/policy/validating/typechecking.go`.
"""

from collections.abc import Iterator
from functools import cache
from itertools import product

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.groupkinds import split_api_version
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.schema import INT_OR_STRING_DEFINITION, OBJECT_META
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.admissionregistration.expressions import ExpressionCompiler
from kube32_sim.apis.cel.cost_sizes import build_sized_type
from kube32_sim.apis.cel.schema_types import to_cel_type
from kube32_sim.apis.cel.types import DYN, CelType

MAX_TYPES = 10  # stop collecting types once a single rule has matched this many
MAX_WARNINGS_LENGTH = 500_000  # Each error quotes its line of source, and the policy must remain small enough to store.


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
    remaining = MAX_WARNINGS_LENGTH
    for index, validation in enumerate(spec.get("validations") or ()):
        for field in ("expression", "messageExpression"):
            source = validation.get(field)
            errors = [(name, compiler.compile(source).compile_error) for name, compiler in compilers] if source else []
            messages = [f"{name}: {error.removeprefix('compilation failed: ')}\n" for name, error in errors if error]
            if messages:
                text = "\n".join(messages)
                shown = text if len(text) <= remaining else f"{text[:remaining]}... (truncated)"
                remaining = max(remaining - len(text), 0)
                warnings.append({"fieldRef": f"spec.validations[{index}].{field}", "warning": shown})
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
    """Return the CEL type of a resource's published schema, in which even a custom resource has a full ObjectMeta."""
    if resource_type.custom is None:
        return _build_builtin_cel_type(resource_type.kind, resource_type.schema) if resource_type.schema else DYN
    root = resource_type.custom.openapi_schema
    properties = {**root.get("properties", {}), "metadata": _expand_definition(OBJECT_META, ())}
    return _convert_root_schema(resource_type.kind, {**root, "properties": properties})


@cache
def _build_builtin_cel_type(kind: str, key: str) -> CelType:
    return _convert_root_schema(kind, _expand_definition(key, ()))


def _convert_root_schema(kind: str, root: JsonObject) -> CelType:
    """Convert a schema. As in upstream, fields without a single type, such as quantities, are undefined."""
    properties = {**root.get("properties", {}), "apiVersion": {"type": "string"}, "kind": {"type": "string"}}
    sized = build_sized_type({**root, "properties": properties}, resource_root=True)
    return DYN if sized is None else to_cel_type(sized, f"{kind}_type")


def _expand_definition(key: str, ancestors: tuple[str, ...]) -> JsonObject:
    """Return a built-in definition without references. A recursive reference to one of `ancestors` has no fields."""
    if key == INT_OR_STRING_DEFINITION:
        return {"x-kubernetes-int-or-string": True}
    if key in ancestors:
        return {"type": "object"}
    return _expand_schema(schema.get_definition(key), (*ancestors, key))


def _expand_schema(node: JsonObject, ancestors: tuple[str, ...]) -> JsonObject:
    for part in (node, *node.get("allOf", ())):
        if (key := schema.get_ref_key(part)) is not None:
            return _expand_definition(key, ancestors)
    expanded: JsonObject = {"type": schema.get_json_type(node), "format": node.get("format")}
    expanded["properties"] = {
        name: _expand_schema(item, ancestors) for name, item in node.get("properties", {}).items()
    }
    for keyword in ("items", "additionalProperties"):
        if isinstance(node.get(keyword), dict):
            expanded[keyword] = _expand_schema(node[keyword], ancestors)
    return expanded
