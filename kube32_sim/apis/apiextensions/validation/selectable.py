"""Validate a CRD's `selectableFields`."""

from kube32_sim.apimachinery.errors import FieldError, duplicate, invalid_value, required, too_many
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.field_paths import FieldPathError, resolve_field_path

_MAX_SELECTABLE_FIELDS = 8
_TYPES = ("string", "boolean", "integer")
_WRONG_TYPE_MSG = (
    "must point to a field of type string, boolean or integer. Enum string fields and strings with formats are allowed."
)


def validate_selectable_fields(fields: list[JsonObject], schema: JsonObject, path: str) -> list[FieldError]:
    """Check that each selectable field is a distinct string, boolean or integer field outside metadata."""
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, field in enumerate(fields):
        field_path = f"{path}[{index}].jsonPath"
        text = field.get("jsonPath", "")
        if not text:
            errors.append(required(field_path))
            continue
        try:
            target = resolve_field_path(text, schema, brackets=False)
        except FieldPathError as error:
            errors.append(invalid_value(field_path, text, f"is an invalid path: {error}"))
            continue
        if target.root == "metadata":
            errors.append(invalid_value(field_path, text, "must not point to fields in metadata"))
        if (target.schema or {}).get("type") not in _TYPES:
            errors.append(invalid_value(field_path, text, _WRONG_TYPE_MSG))
        if target.text in seen:
            errors.append(duplicate(field_path, text))
        seen.add(target.text)
    if len(seen) > _MAX_SELECTABLE_FIELDS:
        errors.append(too_many(path, len(seen), _MAX_SELECTABLE_FIELDS))
    return errors
