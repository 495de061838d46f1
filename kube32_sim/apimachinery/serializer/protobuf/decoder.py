"""Convert protobuf messages to their Kubernetes JSON form.

The result contains every field that was on the wire. The JSON decoder runs afterwards and drops zero values.
"""

import math
from collections.abc import Callable
from typing import Any

import orjson

from kube32_sim.apimachinery.mock_defenses.unmocked import UNIX_EPOCH, datetime, timedelta
from kube32_sim.apimachinery.serializer.decode.scalars import encode_base64
from kube32_sim.apimachinery.serializer.jsontext import MAX_VALUES
from kube32_sim.apimachinery.serializer.protobuf.envelope import PREFIX, unwrap
from kube32_sim.apimachinery.serializer.protobuf.messages import (
    EXTENSIONS,
    META,
    RUNTIME,
    Field,
    find_message_name,
    get_message_class,
    get_message_fields,
)
from kube32_sim.apimachinery.types import JsonObject

Reader = Callable[[Any], Any]


def read_object(api_version: str, kind: str, data: bytes) -> JsonObject:
    """Decode an envelope's payload into a JSON object. Raise ValueError or DecodeError if it is invalid."""
    if not kind:
        raise ValueError("Object 'Kind' is missing in the protobuf body")
    if not api_version:
        raise ValueError("Object 'apiVersion' is missing in the protobuf body")
    message = find_message_name(api_version, kind)
    if message is None:
        raise ValueError(f'no kind "{kind}" is registered for version "{api_version}"')
    obj: JsonObject = get_reader(message)(get_message_class(message).FromString(data))
    return {"apiVersion": api_version, "kind": kind, **obj}


def get_reader(kind: str) -> Reader:
    """Return a function that converts a protobuf value of type `kind` to JSON.

    That function returns None for values that the JSON form omits.
    """
    reader = _readers.get(kind)
    if reader is None:
        reader = _readers[kind] = _build_struct_reader(kind)
    return reader


def _build_struct_reader(message: str) -> Reader:
    entries: dict[int, tuple[str | None, Reader]] = {}

    def read(value: Any) -> dict[str, Any]:
        if not entries:
            entries.update((field.number, _build_field_reader(field)) for field in get_message_fields(message))
        obj: dict[str, Any] = {}
        for descriptor, raw in value.ListFields():
            name, convert = entries[descriptor.number]
            item = convert(raw)
            if name is None:
                obj.update(item)
            elif item is not None:
                obj[name] = item
        return obj

    return read


def _build_field_reader(field: Field) -> tuple[str | None, Reader]:
    """Return a field's JSON name (None for an embedded struct) and its reader."""
    read = get_reader(field.type)
    if field.shape == "list":
        return field.name, list if read is _read_unchanged else lambda items: [
            read(item) for item in _check_item_limit(items)
        ]
    if field.shape == "map":
        return field.name, dict if read is _read_unchanged else lambda items: {
            key: read(item) for key, item in items.items()
        }
    return (None if field.shape == "embedded" else field.name), read


def _check_item_limit(items: Any) -> Any:
    """Return `items`, or raise ValueError if there are more than `MAX_VALUES` of them.

    An empty message takes only two bytes, so a 3 MB body could otherwise hold 1.5 million items.
    """
    if len(items) > MAX_VALUES:
        raise ValueError(f"a repeated protobuf field contains more than {MAX_VALUES} values")
    return items


def _read_unchanged(value: Any) -> Any:
    return value


def _read_double(value: float) -> float | int:
    """Return a double as a JSON number, or raise ValueError if it is not finite.

    Whole numbers below 2**53 in magnitude become ints, because Go serializes them without a fraction.
    """
    if not math.isfinite(value):
        raise ValueError(f"unsupported value: {value}")
    return int(value) if value.is_integer() and abs(value) < 2**53 else value


def _to_datetime(value: Any) -> datetime | None:
    """Convert a protobuf time message to a datetime. Return None if it is empty (Go's zero time)."""
    if not value.ListFields():
        return None
    try:
        return UNIX_EPOCH + timedelta(seconds=value.f1, microseconds=value.f2 // 1000)
    except OverflowError:
        raise ValueError("a protobuf timestamp is outside the years 1 to 9999") from None


def _read_time(value: Any) -> str | None:
    timestamp = _to_datetime(value)
    return None if timestamp is None else timestamp.replace(microsecond=0, tzinfo=None).isoformat() + "Z"


def _read_micro_time(value: Any) -> str | None:
    timestamp = _to_datetime(value)
    return None if timestamp is None else timestamp.replace(tzinfo=None).isoformat(timespec="microseconds") + "Z"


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
    """Decode a RawExtension, which holds either JSON or protobuf in its own envelope."""
    if value.f1.startswith(PREFIX):
        return read_object(*unwrap(value.f1))
    return _read_json(value)


def _read_items(value: Any) -> list[Any]:
    """Unwrap a message that contains only a list of strings."""
    return list(value.f1)


def _read_schema_or_list(value: Any) -> Any:
    read = get_reader(f"{EXTENSIONS}.JSONSchemaProps")
    if value.f2:
        return [read(item) for item in value.f2]
    return read(value.f1) if value.HasField("f1") else None


def _read_schema_or_bool(value: Any) -> Any:
    return get_reader(f"{EXTENSIONS}.JSONSchemaProps")(value.f2) if value.HasField("f2") else value.f1


def _read_schema_or_strings(value: Any) -> Any:
    if value.f2:
        return list(value.f2)
    return get_reader(f"{EXTENSIONS}.JSONSchemaProps")(value.f1) if value.HasField("f1") else None


_readers: dict[str, Reader] = {
    "bool": _read_unchanged,
    "bytes": encode_base64,
    "double": _read_double,
    "int32": _read_unchanged,
    "int64": _read_unchanged,
    "string": _read_unchanged,
    "k8s.io.api.authentication.v1.ExtraValue": _read_items,
    "k8s.io.api.authorization.v1.ExtraValue": _read_items,
    "k8s.io.api.certificates.v1.ExtraValue": _read_items,
    "k8s.io.apimachinery.pkg.api.resource.Quantity": _read_quantity,
    "k8s.io.apimachinery.pkg.util.intstr.IntOrString": _read_int_or_string,
    f"{EXTENSIONS}.JSON": _read_json,
    f"{EXTENSIONS}.JSONSchemaPropsOrArray": _read_schema_or_list,
    f"{EXTENSIONS}.JSONSchemaPropsOrBool": _read_schema_or_bool,
    f"{EXTENSIONS}.JSONSchemaPropsOrStringArray": _read_schema_or_strings,
    f"{META}.FieldsV1": _read_json,
    f"{META}.MicroTime": _read_micro_time,
    f"{META}.Time": _read_time,
    f"{META}.Verbs": _read_items,
    f"{RUNTIME}.RawExtension": _read_raw,
}
