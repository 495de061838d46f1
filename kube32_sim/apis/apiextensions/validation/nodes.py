"""Schema keywords and traversal helpers for CRD validation."""

from collections.abc import Iterator

from kube32_sim.apimachinery.types import JsonObject

LIST_TYPE = "x-kubernetes-list-type"
MAP_TYPE = "x-kubernetes-map-type"
MAP_KEYS = "x-kubernetes-list-map-keys"

MAX_DEPTH = 100  # keeps schema traversal within Python's recursion limit

COMBINATORS = ("allOf", "oneOf", "anyOf")
_MAPS = ("properties", "patternProperties", "definitions")
_PLAIN_TYPES = frozenset(("string", "integer", "boolean", "number", "object"))
_PLAIN_NAMES = (
    "type description title format minimum maximum exclusiveMinimum exclusiveMaximum minLength maxLength minItems"
    " maxItems multipleOf minProperties maxProperties enum required nullable example externalDocs"
)
_PLAIN = frozenset(_PLAIN_NAMES.split())


def is_trivial(schema: JsonObject) -> bool:
    """Return whether a subschema is too simple to violate any rule, so that validation can skip it."""
    return schema.get("type") in _PLAIN_TYPES and schema.keys() <= _PLAIN


def walk_schema(schema: JsonObject) -> Iterator[JsonObject]:
    """Yield a schema and all of its subschemas."""
    stack = [schema]
    while stack:
        node = stack.pop()
        yield node
        for key, value in node.items():
            if key in _MAPS:
                stack += value.values()
            elif key in ("items", "additionalProperties", "additionalItems", "not") or key in COMBINATORS:
                stack += (child for child in (value if isinstance(value, list) else [value]) if isinstance(child, dict))
            elif key == "dependencies":
                stack += (child for child in value.values() if isinstance(child, dict))


def iter_schemas(spec: JsonObject) -> Iterator[JsonObject]:
    """Yield the openAPIV3Schema of each CRD version that has one."""
    for version in spec.get("versions") or ():
        schema = (version.get("schema") or {}).get("openAPIV3Schema")
        if schema is not None:
            yield schema
