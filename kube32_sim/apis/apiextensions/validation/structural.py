"""Whether a schema is structural: every field has one type that stands outside of allOf, anyOf, oneOf and not.

Upstream's `pkg/apiserver/schema`: validation.go for what each schema is asked, complete.go for what the quantifiers of
the root speak of.  Failures are sorted by their text, as upstream sorts them.
"""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher
from kube32_sim.apis.apiextensions.validation.nodes import (
    COMBINATORS,
    EMBEDDED,
    INT_OR_STRING,
    LIST_TYPE,
    MAP_KEYS,
    MAP_TYPE,
    PRESERVE_UNKNOWN_FIELDS,
    RULES,
    is_trivial,
)

_ROOT, _ITEM, _FIELD = "at the root", "for specified array items", "for specified object fields"
"""Levels, by what a missing type is said about."""
_INT_OR_STRING_ANY_OF = [{"type": "integer"}, {"type": "string"}]
_IF_EMBEDDED_MSG = "must be object if x-kubernetes-embedded-resource is true"
_INT_OR_STRING_MSG = "must be false if x-kubernetes-int-or-string is true"
_METADATA_MSG = "must not specify anything other than name and generateName, but metadata is implicitly specified"
_METADATA_NAMES = ({"name"}, {"generateName"}, {"name", "generateName"})
_FORBIDDEN_NESTED = (
    ("type", "must be empty"),
    ("title", "must be empty"),
    ("description", "must be empty"),
    ("nullable", "must be false"),
    (PRESERVE_UNKNOWN_FIELDS, "must be false"),
    (EMBEDDED, "must be false"),
    (INT_OR_STRING, "must be false"),
    (MAP_KEYS, "must be empty"),
    (RULES, "must be empty"),
)
"""What a quantifier may not have, unless it is empty."""
_MUST_BE_UNDEFINED = ("additionalProperties", "default", LIST_TYPE, MAP_TYPE)


def validate_structural(schema: JsonObject, path: str) -> list[FieldError]:
    """Of a whole openAPIV3Schema, which can be converted (`OpenApiValidator.unconvertible`)."""
    found: list[FieldError] = []
    _validate_invariants(schema, path, _ROOT, found)
    if not schema.keys().isdisjoint(_ALTERNATIVES):
        _validate_completeness(schema, schema, path, path, found)
    return sorted(found, key=str)


_ALTERNATIVES = frozenset((*COMBINATORS, "not"))


def _validate_invariants(schema: JsonObject, path: str, level: str, found: list[FieldError]) -> None:
    items, values = schema.get("items"), schema.get("additionalProperties")
    if items is not None:
        _validate_invariants(items, f"{path}.items", _ITEM, found)
    elif schema.get("type") == "array":
        found.append(required(f"{path}.items", "must be specified"))
    for name, child in (schema.get("properties") or {}).items():
        if not is_trivial(child):
            _validate_invariants(child, f"{path}.properties[{name}]", _FIELD, found)
    if values is not None:
        if level is _ROOT:
            found.append(forbidden_field(f"{path}.additionalProperties", "must not be used at the root"))
        if isinstance(values, dict):
            _validate_invariants(values, f"{path}.additionalProperties", _FIELD, found)
    firsts = [child.get("anyOf") for child in (schema.get("allOf") or ())[:1]]
    _validate_values(schema, path, found, schema.get("anyOf") == _INT_OR_STRING_ANY_OF, _INT_OR_STRING_ANY_OF in firsts)
    _validate_type(schema, path, level, found)
    if level is _ROOT or schema.get(EMBEDDED):
        _validate_meta_types(schema, path, level, found)
    if schema.get(INT_OR_STRING):
        found += [
            invalid_value(f"{path}.{key}", True, _INT_OR_STRING_MSG)
            for key in (PRESERVE_UNKNOWN_FIELDS, EMBEDDED)
            if schema.get(key)
        ]
    if schema.get(EMBEDDED):
        _validate_embedded(schema, path, found)


def _validate_type(schema: JsonObject, path: str, level: str, found: list[FieldError]) -> None:
    kind = schema.get("type", "")
    if schema.get(EMBEDDED) and kind != "object":
        at = f"{path}.type"
        found.append(invalid_value(at, kind, _IF_EMBEDDED_MSG) if kind else required(at, _IF_EMBEDDED_MSG))
    elif not kind and not schema.get(INT_OR_STRING) and not schema.get(PRESERVE_UNKNOWN_FIELDS):
        found.append(required(f"{path}.type", f"must not be empty {level}"))
    if level is _ROOT and kind and kind != "object":
        found.append(invalid_value(f"{path}.type", kind, "must be object at the root"))


def _validate_embedded(schema: JsonObject, path: str, found: list[FieldError]) -> None:
    if schema.get("additionalProperties") is not None:
        reason = "must not be used if x-kubernetes-embedded-resource is set"
        found.append(forbidden_field(f"{path}.additionalProperties", reason))
    if not schema.get(PRESERVE_UNKNOWN_FIELDS) and not schema.get("properties"):
        reason = f"must not be empty if {EMBEDDED} is true without {PRESERVE_UNKNOWN_FIELDS}"
        found.append(required(f"{path}.properties", reason))


def _validate_meta_types(schema: JsonObject, path: str, level: str, found: list[FieldError]) -> None:
    """Kind, apiVersion and metadata are what they are in every object."""
    properties = schema.get("properties") or {}
    for name, must in (("kind", "string"), ("apiVersion", "string"), ("metadata", "object")):
        child = properties.get(name)
        if child is not None and child.get("type", "") != must:
            at = f"{path}.properties[{name}].type"
            found.append(invalid_value(at, child.get("type", ""), f"must be {must}"))
    metadata = properties.get("metadata")
    if level is _ROOT and metadata is not None and _restricts_metadata(metadata):
        found.append(forbidden_field(f"{path}.properties[metadata]", _METADATA_MSG))


def _restricts_metadata(metadata: JsonObject) -> bool:
    """Whether the schema of an object's metadata is about more than its name (the default is another rule's)."""
    names = (metadata.get("properties") or {}).keys()
    if names and names not in _METADATA_NAMES:
        return True
    allowed = ("type", "default", "properties", "externalDocs", "example")
    return any(
        value is not None if key not in _OMIT_EMPTY_FIELDS else bool(value)
        for key, value in metadata.items()
        if key not in allowed
    )


_OMIT_EMPTY_FIELDS = frozenset(
    (
        *("description", "title", "nullable", "format", "exclusiveMaximum", "exclusiveMinimum", "pattern"),
        *("uniqueItems", EMBEDDED, INT_OR_STRING),
    )
)


def _validate_values(schema: JsonObject, path: str, found: list[FieldError], any_of: bool, first_any_of: bool) -> None:
    """Quantifiers and patterns.  any_of: anyOf says integer or string, and may; first_any_of: that of allOf[0] does."""
    pattern = schema.get("pattern")
    if pattern and (reason := _pattern_error(pattern)):
        reason = f"must be a valid regular expression, but isn't: {reason}"
        found.append(invalid_value(f"{path}.pattern", pattern, reason))
    if schema.keys().isdisjoint(_ALTERNATIVES):
        return
    for key in COMBINATORS:
        if key == "anyOf" and any_of:
            continue
        for index, child in enumerate(schema.get(key) or ()):
            _validate_nested(child, f"{path}.{key}[{index}]", found, key == "allOf" and index == 0 and first_any_of)
    if schema.get("not") is not None:
        _validate_nested(schema["not"], f"{path}.not", found)


def _pattern_error(pattern: str) -> str:
    """Why Go would not compile it."""
    try:
        compile_matcher(pattern)
    except PatternError as error:
        return str(error)
    return ""


def _validate_nested(schema: JsonObject, path: str, found: list[FieldError], any_of: bool = False) -> None:
    """A schema that a quantifier speaks of: it may restrict values, and say nothing about what there is."""
    _validate_values(schema, path, found, any_of, False)
    if schema.get("items") is not None:
        _validate_nested(schema["items"], f"{path}.items", found)
    properties = schema.get("properties") or {}
    for name, child in properties.items():
        _validate_nested(child, f"{path}.properties[{name}]", found)
    for key, reason in _FORBIDDEN_NESTED:
        if schema.get(key):
            found.append(forbidden_field(f"{path}.{key}", f"{reason} to be structural"))
    for key in _MUST_BE_UNDEFINED:
        if schema.get(key) is not None:
            found.append(forbidden_field(f"{path}.{key}", "must be undefined to be structural"))
    if "metadata" in properties:
        found.append(forbidden_field(f"{path}.properties[metadata]", "must not be specified in a nested context"))


def _validate_completeness(schema: JsonObject, known: JsonObject, at: str, path: str, found: list[FieldError]) -> None:
    """What the quantifiers of `schema` (at `path`) speak of has to be in `known` (at `at`).  Upstream looks at those of
    the root only, and at those within them."""
    for key in COMBINATORS:
        for index, child in enumerate(schema.get(key) or ()):
            _validate_nested_completeness(child, known, at, f"{path}.{key}[{index}]", found)
    if schema.get("not") is not None:
        _validate_nested_completeness(schema["not"], known, at, f"{path}.not", found)


def _validate_nested_completeness(
    schema: JsonObject, known: JsonObject, at: str, path: str, found: list[FieldError]
) -> None:
    _validate_completeness(schema, known, at, path, found)
    if schema.get("items") is not None:
        if known.get("items") is None:
            found.append(required(f"{at}.items", f"because it is defined in {path}.items"))
        else:
            _validate_nested_completeness(schema["items"], known["items"], f"{at}.items", f"{path}.items", found)
    fields = known.get("properties") or {}
    for name, child in (schema.get("properties") or {}).items():
        step = f".properties[{name}]"
        if name in fields:
            _validate_nested_completeness(child, fields[name], at + step, path + step, found)
        else:
            found.append(required(at + step, f"because it is defined in {path}{step}"))
