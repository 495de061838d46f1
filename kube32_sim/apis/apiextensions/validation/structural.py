"""Check that a schema is structural: every field's type is declared outside of allOf, anyOf, oneOf and not.

Follows `validation.go` and `complete.go` in apiextensions-apiserver's `pkg/apiserver/schema`.
"""

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, required
from kube32_sim.apimachinery.schema import EMBEDDED, INT_OR_STRING, INT_OR_STRING_ANY_OF, PRESERVE_UNKNOWN_FIELDS, RULES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher
from kube32_sim.apis.apiextensions.validation.nodes import COMBINATORS, LIST_TYPE, MAP_KEYS, MAP_TYPE, is_trivial

# Schema levels, worded as in the error for a missing type.
_ROOT = "at the root"
_ITEM = "for specified array items"
_FIELD = "for specified object fields"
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
"""Keywords that must be empty or false inside a combinator."""
_MUST_BE_UNDEFINED = ("additionalProperties", "default", LIST_TYPE, MAP_TYPE)


def validate_structural(schema: JsonObject, path: str) -> list[FieldError]:
    """Return the errors that make a root schema non-structural, sorted by their text as upstream does.

    The schema must not use constructs that `OpenAPIValidator` reports as unconvertible, such as `$ref`.
    """
    errors: list[FieldError] = []
    _validate_invariants(schema, path, _ROOT, errors)
    if not schema.keys().isdisjoint(_ALTERNATIVES):
        _validate_completeness(schema, schema, path, path, errors)
    return sorted(errors, key=str)


_ALTERNATIVES = frozenset((*COMBINATORS, "not"))


def _validate_invariants(schema: JsonObject, path: str, level: str, errors: list[FieldError]) -> None:
    items = schema.get("items")
    values = schema.get("additionalProperties")
    if items is not None:
        _validate_invariants(items, f"{path}.items", _ITEM, errors)
    elif schema.get("type") == "array":
        errors.append(required(f"{path}.items", "must be specified"))
    for name, child in (schema.get("properties") or {}).items():
        if not is_trivial(child):
            _validate_invariants(child, f"{path}.properties[{name}]", _FIELD, errors)
    if values is not None:
        if level is _ROOT:
            errors.append(forbidden_field(f"{path}.additionalProperties", "must not be used at the root"))
        if isinstance(values, dict):
            _validate_invariants(values, f"{path}.additionalProperties", _FIELD, errors)
    firsts = [child.get("anyOf") for child in (schema.get("allOf") or ())[:1]]
    _validate_value_constraints(
        schema, path, errors, schema.get("anyOf") == INT_OR_STRING_ANY_OF, INT_OR_STRING_ANY_OF in firsts
    )
    _validate_type(schema, path, level, errors)
    if level is _ROOT or schema.get(EMBEDDED):
        _validate_meta_types(schema, path, level, errors)
    if schema.get(INT_OR_STRING):
        errors += [
            invalid_value(f"{path}.{key}", True, _INT_OR_STRING_MSG)
            for key in (PRESERVE_UNKNOWN_FIELDS, EMBEDDED)
            if schema.get(key)
        ]
    if schema.get(EMBEDDED):
        _validate_embedded_resource(schema, path, errors)


def _validate_type(schema: JsonObject, path: str, level: str, errors: list[FieldError]) -> None:
    kind = schema.get("type", "")
    if schema.get(EMBEDDED) and kind != "object":
        type_path = f"{path}.type"
        errors.append(
            invalid_value(type_path, kind, _IF_EMBEDDED_MSG) if kind else required(type_path, _IF_EMBEDDED_MSG)
        )
    elif not kind and not schema.get(INT_OR_STRING) and not schema.get(PRESERVE_UNKNOWN_FIELDS):
        errors.append(required(f"{path}.type", f"must not be empty {level}"))
    if level is _ROOT and kind and kind != "object":
        errors.append(invalid_value(f"{path}.type", kind, "must be object at the root"))


def _validate_embedded_resource(schema: JsonObject, path: str, errors: list[FieldError]) -> None:
    if schema.get("additionalProperties") is not None:
        reason = "must not be used if x-kubernetes-embedded-resource is set"
        errors.append(forbidden_field(f"{path}.additionalProperties", reason))
    if not schema.get(PRESERVE_UNKNOWN_FIELDS) and not schema.get("properties"):
        reason = f"must not be empty if {EMBEDDED} is true without {PRESERVE_UNKNOWN_FIELDS}"
        errors.append(required(f"{path}.properties", reason))


def _validate_meta_types(schema: JsonObject, path: str, level: str, errors: list[FieldError]) -> None:
    """Check that kind, apiVersion and metadata are declared with their standard types."""
    properties = schema.get("properties") or {}
    for name, expected in (("kind", "string"), ("apiVersion", "string"), ("metadata", "object")):
        child = properties.get(name)
        if child is not None and child.get("type", "") != expected:
            type_path = f"{path}.properties[{name}].type"
            errors.append(invalid_value(type_path, child.get("type", ""), f"must be {expected}"))
    metadata = properties.get("metadata")
    if level is _ROOT and metadata is not None and _restricts_metadata(metadata):
        errors.append(forbidden_field(f"{path}.properties[metadata]", _METADATA_MSG))


def _restricts_metadata(metadata: JsonObject) -> bool:
    """Return whether a metadata schema constrains more than name and generateName, ignoring defaults."""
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


def _validate_value_constraints(
    schema: JsonObject, path: str, errors: list[FieldError], skip_any_of: bool, skip_first_any_of: bool
) -> None:
    """Validate a schema's `pattern`, allOf, anyOf, oneOf and not, appending any errors to `errors`.

    `skip_any_of` skips the schema's own anyOf, and `skip_first_any_of` skips the anyOf in `allOf[0]`. Callers set them
    when that anyOf is the standard int-or-string declaration.
    """
    pattern = schema.get("pattern")
    if pattern and (reason := _find_pattern_error(pattern)):
        reason = f"must be a valid regular expression, but isn't: {reason}"
        errors.append(invalid_value(f"{path}.pattern", pattern, reason))
    if schema.keys().isdisjoint(_ALTERNATIVES):
        return
    for key in COMBINATORS:
        if key == "anyOf" and skip_any_of:
            continue
        for index, child in enumerate(schema.get(key) or ()):
            _validate_combinator_schema(
                child, f"{path}.{key}[{index}]", errors, key == "allOf" and index == 0 and skip_first_any_of
            )
    if schema.get("not") is not None:
        _validate_combinator_schema(schema["not"], f"{path}.not", errors)


def _find_pattern_error(pattern: str) -> str:
    """Return Go's compile error for a pattern, or "" if it is valid."""
    try:
        compile_matcher(pattern)
    except PatternError as error:
        return str(error)
    return ""


def _validate_combinator_schema(
    schema: JsonObject, path: str, errors: list[FieldError], skip_any_of: bool = False
) -> None:
    """Validate a schema inside a combinator, which may constrain values but not define structure."""
    _validate_value_constraints(schema, path, errors, skip_any_of, False)
    if schema.get("items") is not None:
        _validate_combinator_schema(schema["items"], f"{path}.items", errors)
    properties = schema.get("properties") or {}
    for name, child in properties.items():
        _validate_combinator_schema(child, f"{path}.properties[{name}]", errors)
    for key, reason in _FORBIDDEN_NESTED:
        if schema.get(key):
            errors.append(forbidden_field(f"{path}.{key}", f"{reason} to be structural"))
    for key in _MUST_BE_UNDEFINED:
        if schema.get(key) is not None:
            errors.append(forbidden_field(f"{path}.{key}", "must be undefined to be structural"))
    if "metadata" in properties:
        errors.append(forbidden_field(f"{path}.properties[metadata]", "must not be specified in a nested context"))


def _validate_completeness(
    schema: JsonObject, declared: JsonObject, declared_path: str, path: str, errors: list[FieldError]
) -> None:
    """Check that each field used in the combinators of `schema` is also in `declared`.

    As in upstream, only the root's combinators and those nested within them are checked.
    """
    for key in COMBINATORS:
        for index, child in enumerate(schema.get(key) or ()):
            _validate_nested_completeness(child, declared, declared_path, f"{path}.{key}[{index}]", errors)
    if schema.get("not") is not None:
        _validate_nested_completeness(schema["not"], declared, declared_path, f"{path}.not", errors)


def _validate_nested_completeness(
    schema: JsonObject, declared: JsonObject, declared_path: str, path: str, errors: list[FieldError]
) -> None:
    _validate_completeness(schema, declared, declared_path, path, errors)
    if schema.get("items") is not None:
        if declared.get("items") is None:
            errors.append(required(f"{declared_path}.items", f"because it is defined in {path}.items"))
        else:
            _validate_nested_completeness(
                schema["items"], declared["items"], f"{declared_path}.items", f"{path}.items", errors
            )
    fields = declared.get("properties") or {}
    for name, child in (schema.get("properties") or {}).items():
        step = f".properties[{name}]"
        if name in fields:
            _validate_nested_completeness(child, fields[name], declared_path + step, path + step, errors)
        else:
            errors.append(required(declared_path + step, f"because it is defined in {path}{step}"))
