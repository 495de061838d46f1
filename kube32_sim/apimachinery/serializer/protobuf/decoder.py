"""From messages to the JSON form that Kubernetes gives them.

Every message has a reader, compiled when it is first needed.  What was on the wire is in the result, zero values and
empty strings too: which of those Go would leave out is for the JSON decoder to say, which runs after this.
"""

from __future__ import annotations

import math
from base64 import b64encode
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import orjson

from kube32_sim.apimachinery.serializer.jsontext import MAX_VALUES
from kube32_sim.apimachinery.serializer.protobuf.envelope import PREFIX, unwrap
from kube32_sim.apimachinery.serializer.protobuf.messages import (
    EXTENSIONS,
    META,
    RUNTIME,
    Field,
    fields_of,
    message_class,
    message_for,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration

Reader = Callable[[Any], Any]
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def read_object(api_version: str, kind: str, data: bytes) -> JsonObject:
    """The object in an envelope, with apiVersion and kind first; raises ValueError or DecodeError if invalid."""
    if not kind:
        raise ValueError("Object 'Kind' is missing in the protobuf body")
    if not api_version:
        raise ValueError("Object 'apiVersion' is missing in the protobuf body")
    message = message_for(api_version, kind)
    if message is None:
        raise ValueError(f'no kind "{kind}" is registered for version "{api_version}"')
    made: JsonObject = reader_for(message)(message_class(message).FromString(data))
    return {"apiVersion": api_version, "kind": kind, **made}


def reader_for(kind: str) -> Reader:
    """What makes JSON of a value of a scalar type or of a message.  It answers None for what JSON leaves out."""
    found = _readers.get(kind)
    if found is None:
        found = _readers[kind] = _struct_reader(kind)
    return found


def _struct_reader(message: str) -> Reader:
    entries: dict[int, tuple[str | None, Reader]] = {}

    def read(value: Any) -> dict[str, Any]:
        if not entries:
            entries.update((field.number, _field_reader(field)) for field in fields_of(message))
        made: dict[str, Any] = {}
        for descriptor, raw in value.ListFields():
            name, convert = entries[descriptor.number]
            item = convert(raw)
            if name is None:
                made.update(item)
            elif item is not None:
                made[name] = item
        return made

    return read


def _field_reader(field: Field) -> tuple[str | None, Reader]:
    """The name in JSON, None for an embedded struct, and what makes the value."""
    read = reader_for(field.type)
    if field.shape == "list":
        return field.name, list if read is _identity else lambda items: [
            read(item) for item in _check_item_limit(items)
        ]
    if field.shape == "map":
        return field.name, dict if read is _identity else lambda items: {key: read(item) for key, item in items.items()}
    return (None if field.shape == "embedded" else field.name), read


def _check_item_limit(items: Any) -> Any:
    """An empty message takes two bytes: a body of 3 MB could hold more than anybody has."""
    if len(items) > MAX_VALUES:
        raise ValueError(f"exceeded max number of values: {MAX_VALUES}")
    return items


def _identity(value: Any) -> Any:
    return value


def _read_double(value: float) -> float | int:
    """Go writes a whole number without a fraction."""
    if not math.isfinite(value):
        raise ValueError(f"unsupported value: {value}")
    return int(value) if value.is_integer() and abs(value) < 2**53 else value


def _read_base64(value: bytes) -> str:
    return b64encode(value).decode()


def _to_datetime(value: Any) -> datetime | None:
    """The time in a message; None for Go's zero time, which is an empty message."""
    if not value.ListFields():
        return None
    try:
        return _EPOCH + timedelta(seconds=value.f1, microseconds=value.f2 // 1000)
    except OverflowError:
        raise ValueError("a time outside of the years 1 to 9999") from None


def _read_time(value: Any) -> str | None:
    moment = _to_datetime(value)
    return None if moment is None else moment.replace(microsecond=0, tzinfo=None).isoformat() + "Z"


def _read_micro_time(value: Any) -> str | None:
    moment = _to_datetime(value)
    return None if moment is None else moment.replace(tzinfo=None).isoformat(timespec="microseconds") + "Z"


def _read_duration(value: Any) -> str:
    return format_duration(value.f1 / 1e9)


def _read_quantity(value: Any) -> str:
    return value.f1 or "0"


def _read_int_or_string(value: Any) -> int | str:
    number: int = value.f2
    text: str = value.f3
    if value.f1 not in (0, 1):
        raise ValueError(f"impossible IntOrString.Type: {value.f1}")
    return text if value.f1 else number


def _read_json(value: Any) -> Any:
    return orjson.loads(value.f1) if value.f1 else None


def _read_raw(value: Any) -> Any:
    """An embedded object: JSON, or protobuf in an envelope of its own."""
    if value.f1.startswith(PREFIX):
        return read_object(*unwrap(value.f1))
    return _read_json(value)


def _read_items(value: Any) -> list[Any]:
    """A message that only wraps a list of strings."""
    return list(value.f1)


def _read_schema_or_list(value: Any) -> Any:
    read = reader_for(f"{EXTENSIONS}.JSONSchemaProps")
    if value.f2:
        return [read(item) for item in value.f2]
    return read(value.f1) if value.HasField("f1") else None


def _read_schema_or_bool(value: Any) -> Any:
    return reader_for(f"{EXTENSIONS}.JSONSchemaProps")(value.f2) if value.HasField("f2") else value.f1


def _read_schema_or_strings(value: Any) -> Any:
    if value.f2:
        return list(value.f2)
    return reader_for(f"{EXTENSIONS}.JSONSchemaProps")(value.f1) if value.HasField("f1") else None


_readers: dict[str, Reader] = {
    "bool": _identity,
    "bytes": _read_base64,
    "double": _read_double,
    "int32": _identity,
    "int64": _identity,
    "string": _identity,
    "k8s.io.api.authentication.v1.ExtraValue": _read_items,
    "k8s.io.api.authorization.v1.ExtraValue": _read_items,
    "k8s.io.api.certificates.v1.ExtraValue": _read_items,
    "k8s.io.apimachinery.pkg.api.resource.Quantity": _read_quantity,
    "k8s.io.apimachinery.pkg.util.intstr.IntOrString": _read_int_or_string,
    f"{EXTENSIONS}.JSON": _read_json,
    f"{EXTENSIONS}.JSONSchemaPropsOrArray": _read_schema_or_list,
    f"{EXTENSIONS}.JSONSchemaPropsOrBool": _read_schema_or_bool,
    f"{EXTENSIONS}.JSONSchemaPropsOrStringArray": _read_schema_or_strings,
    f"{META}.Duration": _read_duration,
    f"{META}.FieldsV1": _read_json,
    f"{META}.MicroTime": _read_micro_time,
    f"{META}.Time": _read_time,
    f"{META}.Verbs": _read_items,
    f"{RUNTIME}.RawExtension": _read_raw,
}
