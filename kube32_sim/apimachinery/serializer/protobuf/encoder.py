"""Convert Kubernetes JSON objects to protobuf messages, skipping nulls and unknown fields."""

from base64 import b64decode
from collections.abc import Callable
from typing import Any

import orjson

from kube32_sim.apimachinery.mock_defenses.unmocked import UNIX_EPOCH, datetime, timedelta
from kube32_sim.apimachinery.serializer.protobuf.messages import EXTENSIONS, META, RUNTIME, Field, get_message_fields

Writer = Callable[[Any, Any], None]  # takes the message to populate and the JSON value


def write(kind: str, message: Any, value: Any) -> None:
    """Populate an empty protobuf message of type `kind` from a JSON value.

    Raise ValueError, TypeError or AttributeError if the value does not match the message type.
    """
    writer = _writers.get(kind)
    if writer is not None:
        writer(message, value)
        return
    for field in get_message_fields(kind):
        if field.shape == "embedded":
            if any(inner.name in value for inner in _flatten_fields(field.type)):
                write(field.type, _ensure_submessage(message, field), value)
        elif value.get(field.name) is not None:
            _write_field(message, field, value[field.name])


def _flatten_fields(message: str) -> list[Field]:
    """Return a message's fields, with embedded structs expanded recursively."""
    fields = []
    for field in get_message_fields(message):
        fields += _flatten_fields(field.type) if field.shape == "embedded" else [field]
    return fields


def _ensure_submessage(message: Any, field: Field) -> Any:
    inner = getattr(message, f"f{field.number}")
    inner.SetInParent()
    return inner


def _write_field(message: Any, field: Field, value: Any) -> None:
    name = f"f{field.number}"
    if field.shape == "list":
        items = getattr(message, name)
        for item in value:
            if field.is_scalar:
                items.append(_convert_scalar(field.type, item))
            else:
                write(field.type, items.add(), item)
    elif field.shape == "map":
        entries = getattr(message, name)
        for key, item in value.items():
            if field.is_scalar:
                entries[key] = _convert_scalar(field.type, item)
            else:
                write(field.type, entries[key], item)
    elif field.is_scalar:
        setattr(message, name, _convert_scalar(field.type, value))
    else:
        write(field.type, _ensure_submessage(message, field), value)


def _convert_scalar(kind: str, value: Any) -> Any:
    return b64decode(value, validate=True) if kind == "bytes" else value


def _write_time(message: Any, value: str) -> None:
    span = datetime.fromisoformat(value) - UNIX_EPOCH
    message.f1 = span // timedelta(seconds=1)
    message.f2 = 0


def _write_micro_time(message: Any, value: str) -> None:
    timestamp = datetime.fromisoformat(value)
    _write_time(message, value)
    message.f2 = timestamp.microsecond * 1000


def _write_quantity(message: Any, value: Any) -> None:
    message.f1 = str(value)


def _write_int_or_string(message: Any, value: int | str) -> None:
    text = isinstance(value, str)
    message.f1 = int(text)
    message.f2 = 0 if text else value
    message.f3 = value if text else ""


def _write_json(message: Any, value: Any) -> None:
    message.f1 = orjson.dumps(value)


def _write_items(message: Any, value: list[str]) -> None:
    message.f1.extend(value)


def _write_schema(message: Any, value: Any) -> None:
    message.SetInParent()
    write(f"{EXTENSIONS}.JSONSchemaProps", message, value)


def _write_schema_or_list(message: Any, value: Any) -> None:
    if isinstance(value, list):
        for item in value:
            _write_schema(message.f2.add(), item)
    else:
        _write_schema(message.f1, value)


def _write_schema_or_bool(message: Any, value: Any) -> None:
    message.f1 = value is not False
    if not isinstance(value, bool):
        _write_schema(message.f2, value)


def _write_schema_or_strings(message: Any, value: Any) -> None:
    if isinstance(value, list):
        message.f2.extend(value)
    else:
        _write_schema(message.f1, value)


_writers: dict[str, Writer] = {
    "k8s.io.api.authentication.v1.ExtraValue": _write_items,
    "k8s.io.api.authorization.v1.ExtraValue": _write_items,
    "k8s.io.api.certificates.v1.ExtraValue": _write_items,
    "k8s.io.apimachinery.pkg.api.resource.Quantity": _write_quantity,
    "k8s.io.apimachinery.pkg.util.intstr.IntOrString": _write_int_or_string,
    f"{EXTENSIONS}.JSON": _write_json,
    f"{EXTENSIONS}.JSONSchemaPropsOrArray": _write_schema_or_list,
    f"{EXTENSIONS}.JSONSchemaPropsOrBool": _write_schema_or_bool,
    f"{EXTENSIONS}.JSONSchemaPropsOrStringArray": _write_schema_or_strings,
    f"{META}.FieldsV1": _write_json,
    f"{META}.MicroTime": _write_micro_time,
    f"{META}.Time": _write_time,
    f"{META}.Verbs": _write_items,
    f"{RUNTIME}.RawExtension": _write_json,
}
