"""Which fields of a custom object its Scale is made of, and whether they hold what a Scale can.

The rules and messages are those of apiextensions-apiserver's validator of custom resources and of
`unstructured.NestedInt64`.  The Scale itself is made in `apis.autoscaling.scale`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from kube32_sim.apimachinery.errors import FieldError, invalid_value
from kube32_sim.apimachinery.managedfields.gotext import format_value, type_name
from kube32_sim.apimachinery.types import JsonObject

_MAX_INT32 = (1 << 31) - 1


class ScalePaths(NamedTuple):
    """Names of the fields that a Scale is made of; () where there is none."""

    replicas: tuple[str, ...]
    status: tuple[str, ...]
    selector: tuple[str, ...]


class AccessError(ValueError):
    """A value that is not what it should be; the message is upstream's."""


def nested_int(obj: JsonObject, path: Sequence[str]) -> int | None:
    """The integer at a path, None where nothing is; raises AccessError."""
    found: int | None = _nested_field(obj, path, "int64")
    return found


def nested_string(obj: JsonObject, path: Sequence[str]) -> str | None:
    """The string at a path, None where nothing is; raises AccessError."""
    found: str | None = _nested_field(obj, path, "string")
    return found


def _nested_field(obj: JsonObject, path: Sequence[str], kind: str) -> Any:
    value: Any = obj
    for depth, name in enumerate(path):
        if value is None:
            return None
        if not isinstance(value, dict):
            raise _type_error("map[string]interface {}", value, path[: depth + 1])
        if name not in value:
            return None
        value = value[name]
    if _type_of(value) != kind:
        raise _type_error(kind, value, path)
    return value


def _type_error(kind: str, value: Any, path: Sequence[str]) -> AccessError:
    where = ".".join(("", *path))
    wanted = kind.replace(" ", "")
    return AccessError(
        f"{where} accessor error: {format_value(value)} is of the type {_type_of(value)}, expected {wanted}"
    )


def _type_of(value: Any) -> str:
    return "<nil>" if value is None else type_name(value)


def validate_scale_spec(paths: ScalePaths, obj: JsonObject) -> list[FieldError]:
    """What is wrong with the replicas that are wanted."""
    return _validate_replicas(paths.replicas, obj)


def validate_scale_status(paths: ScalePaths, obj: JsonObject) -> list[FieldError]:
    """What is wrong with the replicas that are there, and with the selector."""
    found = _validate_replicas(paths.status, obj)
    return found + _validate_readable(nested_string, obj, paths.selector, "") if paths.selector else found


def _validate_replicas(path: Sequence[str], obj: JsonObject) -> list[FieldError]:
    unreadable = _validate_readable(nested_int, obj, path, 0)
    if unreadable:
        return unreadable
    number = nested_int(obj, path) or 0
    if 0 <= number <= _MAX_INT32:
        return []
    reason = "should be a non-negative integer" if number < 0 else f"should be less than or equal to {_MAX_INT32}"
    return [invalid_value(".".join(("", *path)), number, reason)]


def _validate_readable(
    read: Callable[[JsonObject, Sequence[str]], object], obj: JsonObject, path: Sequence[str], zero: int | str
) -> list[FieldError]:
    try:
        read(obj, path)
    except AccessError as error:
        return [invalid_value(".".join(("", *path)), zero, str(error))]
    return []
