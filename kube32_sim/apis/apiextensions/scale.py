"""Read and validate the fields that back a custom resource's scale subresource.

Rules and messages follow apiextensions-apiserver's custom resource validator and `unstructured.NestedInt64`.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from kube32_sim.apimachinery.errors import FieldError, invalid_value
from kube32_sim.apimachinery.managedfields.gotext import format_value, get_type_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import MAX_INT32


class ScalePaths(NamedTuple):
    """The paths of the spec replicas, status replicas and label selector in a custom resource.

    Each path is a tuple of field names, which is empty if the CRD does not set that path.
    """

    replicas: tuple[str, ...]
    status: tuple[str, ...]
    selector: tuple[str, ...]


class FieldTypeError(ValueError):
    """A nested field has the wrong type. The message matches upstream."""


def get_nested_int(obj: JsonObject, path: Sequence[str]) -> int | None:
    """Return the integer at `path`, or None if it is missing. Raise `FieldTypeError` for another type."""
    value: int | None = _get_nested_field(obj, path, "int64")
    return value


def get_nested_string(obj: JsonObject, path: Sequence[str]) -> str | None:
    """Return the string at `path`, or None if it is missing. Raise `FieldTypeError` for another type."""
    value: str | None = _get_nested_field(obj, path, "string")
    return value


def _get_nested_field(obj: JsonObject, path: Sequence[str], kind: str) -> Any:
    value: Any = obj
    for depth, name in enumerate(path):
        if value is None:
            return None
        if not isinstance(value, dict):
            raise _build_type_error("map[string]interface {}", value, path[: depth + 1])
        if name not in value:
            return None
        value = value[name]
    if _get_go_type_name(value) != kind:
        raise _build_type_error(kind, value, path)
    return value


def _build_type_error(kind: str, value: Any, path: Sequence[str]) -> FieldTypeError:
    dotted = ".".join(("", *path))
    expected = kind.replace(" ", "")
    return FieldTypeError(
        f"{dotted} accessor error: {format_value(value)} is of the type {_get_go_type_name(value)}, expected {expected}"
    )


def _get_go_type_name(value: Any) -> str:
    return "<nil>" if value is None else get_type_name(value)


def validate_scale(paths: ScalePaths, obj: JsonObject, *, only_status: bool = False) -> list[FieldError]:
    """Validate the replica counts and the label selector. `only_status` skips the desired count."""
    errors = [] if only_status else _validate_replicas(paths.replicas, obj)
    errors += _validate_replicas(paths.status, obj)
    return errors + _validate_field_type(get_nested_string, obj, paths.selector, "") if paths.selector else errors


def _validate_replicas(path: Sequence[str], obj: JsonObject) -> list[FieldError]:
    errors = _validate_field_type(get_nested_int, obj, path, 0)
    if errors:
        return errors
    number = get_nested_int(obj, path) or 0
    if 0 <= number <= MAX_INT32:
        return []
    reason = "should be a non-negative integer" if number < 0 else f"should be less than or equal to {MAX_INT32}"
    return [invalid_value(".".join(("", *path)), number, reason)]


def _validate_field_type(
    read: Callable[[JsonObject, Sequence[str]], object], obj: JsonObject, path: Sequence[str], zero: int | str
) -> list[FieldError]:
    try:
        read(obj, path)
    except FieldTypeError as error:
        return [invalid_value(".".join(("", *path)), zero, str(error))]
    return []
