"""Check that a fully populated object of each kind decodes identically from protobuf and JSON.

Objects are generated from the OpenAPI definitions and written by an independent encoder in this module.
"""

import struct
from base64 import b64decode
from datetime import datetime
from itertools import count
from pathlib import Path
from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.apimachinery.serializer.protobuf import messages
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.endpoints.bodies import build_body_type, decode_body

MESSAGES = orjson.loads((Path(messages.__file__).parent / "fields.json").read_bytes())["messages"]
NUMBERS = count(1)


def build_object(key: str, within: tuple[str, ...] = ()) -> Any:
    """Build a value with every field set. Return None for a recursive reference."""
    fixed = FIXED.get(key.rpartition(".")[2])
    if fixed is not None:
        return fixed
    if key in within:
        return None
    result = {}
    for name, property_ in schema.get_all_definitions()[key].get("properties", {}).items():
        value = build_property(name, property_, (*within, key))
        if value is not None and name not in ("apiVersion", "kind"):
            result[name] = value
    return result


FIXED: JsonObject = {
    "Quantity": "1500m",
    "IntOrString": "25%",
    "Time": "2026-01-02T03:04:05Z",
    "MicroTime": "2026-01-02T03:04:05.000250Z",
    "RawExtension": {"apiVersion": "x/v1", "kind": "X"},
    "FieldsV1": {"f:a": {}},
    "JSON": {"j": [1, None, "x"]},
    "JSONSchemaPropsOrArray": {"type": "a"},
    "JSONSchemaPropsOrBool": {"type": "b"},
    "JSONSchemaPropsOrStringArray": {"type": "c"},
    "CustomResourceSubresourceStatus": {},
}


def build_property(name: str, property_: JsonObject, within: tuple[str, ...]) -> Any:
    if "$ref" in property_:
        return build_object(property_["$ref"].rpartition("/")[2], within)
    kinds = property_.get("type", "object")
    kind = kinds if isinstance(kinds, str) else kinds[0]
    if kind == "array":
        item = build_property(name, property_["items"], within)
        return None if item is None else [item]
    if kind == "object":
        item = build_property(name, property_["additionalProperties"], within)
        return None if item is None else {f"key{next(NUMBERS)}": item}
    if kind == "string":
        return "AAH/" if property_.get("format") == "byte" else f"{name}{next(NUMBERS)}"
    if kind == "integer":
        return next(NUMBERS) + (2**33 if property_.get("format") == "int64" else 0)
    return next(NUMBERS) + 0.5 if kind == "number" else True


def varint(number: int) -> bytes:
    number &= 2**64 - 1
    result = b""
    while number > 127:
        result += bytes([number & 127 | 128])
        number >>= 7
    return result + bytes([number])


def delimited(number: int, data: bytes) -> bytes:
    return varint(number << 3 | 2) + varint(len(data)) + data


def encode_message(message: str, value: Any) -> bytes:
    special = SPECIAL.get(message.rpartition(".")[2])
    if special is not None:
        return special(value)
    return b"".join(encode_field(number, name, kind, value) for number, name, kind in MESSAGES[message])


def encode_field(number: int, name: str, kind: str, value: JsonObject) -> bytes:
    """Encode one field. An embedded Go struct reads its fields from the enclosing object."""
    json_key = next((key for key in value if key.lower().replace("-", "").replace("$", "") == name.lower()), None)
    kind = kind.removeprefix("repeated ")
    if json_key is None:
        inner = encode_message(kind, value) if (kind, name) in EMBEDDED else b""
        return delimited(number, inner) if inner else b""
    item = value[json_key]
    if kind.startswith("map<string,"):
        kind = kind.removeprefix("map<string,").removesuffix(">")
        return b"".join(delimited(number, delimited(1, k.encode()) + encode_value(2, kind, v)) for k, v in item.items())
    repeated = isinstance(item, list) and not kind.endswith(("Verbs", "ExtraValue"))
    return (
        b"".join(encode_value(number, kind, element) for element in item)
        if repeated
        else encode_value(number, kind, item)
    )


def encode_value(number: int, kind: str, value: Any) -> bytes:
    if kind in ("int32", "int64", "bool"):
        return varint(number << 3) + varint(int(value))
    if kind == "double":
        return varint(number << 3 | 1) + struct.pack("<d", value)
    if kind in ("string", "bytes"):
        return delimited(number, value.encode() if kind == "string" else b64decode(value))
    return delimited(number, encode_message(kind, value))


def encode_time(text: str) -> bytes:
    when = datetime.fromisoformat(text)
    return encode_value(1, "int64", int(when.timestamp())) + encode_value(2, "int32", when.microsecond * 1000)


def schema_of(number: int) -> Any:
    props = "k8s.io.apiextensions_apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps"
    return lambda value: delimited(number, encode_message(props, value))


def as_json(value: Any) -> bytes:
    return delimited(1, orjson.dumps(value))


def as_items(value: Any) -> bytes:
    return b"".join(delimited(1, item.encode()) for item in value)


SPECIAL: dict[str, Any] = {
    "Quantity": lambda value: delimited(1, value.encode()),
    "IntOrString": lambda value: encode_value(1, "int64", 1) + delimited(3, value.encode()),
    "Time": encode_time,
    "MicroTime": encode_time,
    "RawExtension": as_json,
    "FieldsV1": as_json,
    "JSON": as_json,
    "JSONSchemaPropsOrArray": schema_of(1),
    "JSONSchemaPropsOrBool": lambda value: encode_value(1, "bool", 1) + schema_of(2)(value),
    "JSONSchemaPropsOrStringArray": schema_of(1),
    "Verbs": as_items,
    "ExtraValue": as_items,
}
CORE, ADMISSION = "k8s.io.api.core.v1", "k8s.io.api.admissionregistration.v1"
EMBEDDED = {
    (f"{CORE}.VolumeSource", "volumeSource"),
    (f"{CORE}.PersistentVolumeSource", "persistentVolumeSource"),
    (f"{CORE}.ProbeHandler", "handler"),
    (f"{CORE}.LocalObjectReference", "localObjectReference"),
    (f"{CORE}.EphemeralContainerCommon", "ephemeralContainerCommon"),
    ("k8s.io.api.networking.v1.IngressRuleValue", "ingressRuleValue"),
    ("k8s.io.api.resource.v1.DeviceConfiguration", "deviceConfiguration"),
    (f"{ADMISSION}.Rule", "rule"),
    (f"{ADMISSION}.RuleWithOperations", "ruleWithOperations"),
}


def body(api_version: str, kind: str, raw: bytes) -> bytes:
    named = delimited(1, api_version.encode()) + delimited(2, kind.encode())
    return b"k8s\0" + delimited(1, named) + delimited(2, raw)


KINDS = sorted(
    {(row.group, row.version, row.kind) for row in build_builtin_table() if not row.group.endswith("kube32.io")}
    | {("autoscaling", "v1", "Scale"), ("policy", "v1", "Eviction"), ("authentication.k8s.io", "v1", "TokenRequest")}
)


@pytest.mark.parametrize(("group", "version", "kind"), KINDS, ids=lambda part: part or "core")
def test_full_object_decodes_identically_from_protobuf_and_json(group: str, version: str, kind: str) -> None:
    body_type = build_body_type(group, version, kind)
    obj = build_object(body_type.schema)
    message = messages.find_message_name(body_type.api_version, kind)
    assert message is not None
    raw = body(body_type.api_version, kind, encode_message(message, obj))
    text = orjson.dumps({"apiVersion": body_type.api_version, "kind": kind, **obj})
    expected, unknown = decode_body(text, "json", body_type, "Strict")
    assert unknown == []
    assert decode_body(raw, "protobuf", body_type, "Strict") == (expected, [])
    assert protobuf.decode(protobuf.encode(body_type.api_version, kind, obj))[2] == protobuf.decode(raw)[2]
