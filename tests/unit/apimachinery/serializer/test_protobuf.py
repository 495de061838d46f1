"""Test the protobuf codec with kubectl's request bodies, round trips and invalid input."""

import subprocess
import sys
from base64 import b64decode, b64encode
from pathlib import Path
from typing import Any

import orjson
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer.decode import decode_value
from kube32_sim.apimachinery.serializer.protobuf import decode, encode
from kube32_sim.apimachinery.serializer.protobuf.messages import (
    Field,
    _load_table,
    find_message_name,
    get_message_fields,
)
from kube32_sim.apimachinery.types import JsonObject
from tests.support.properties import scale_examples

BODIES = orjson.loads((Path(__file__).parent / "protobuf_bodies.json").read_bytes())
"""Request bodies from kubectl 1.37, each with the object that `--dry-run=client -o json` prints."""


@pytest.mark.parametrize("sent", BODIES, ids=lambda sent: sent["command"].partition(" --")[0])
def test_kubectl_bodies_decode_to_their_json_form(sent: JsonObject) -> None:
    api_version, kind, obj = decode(b64decode(sent["body"]))
    expected = sent["object"]
    assert (api_version, kind) == (expected["apiVersion"], expected["kind"])
    group, _, version = api_version.rpartition("/")
    key = schema.find_definition_key(group, version, kind)
    assert key is not None
    result, unknown = decode_value(obj, key)
    assert ({name: value for name, value in result.items() if value is not None}, unknown) == (expected, [])


def round_trip(api_version: str, kind: str, obj: JsonObject) -> JsonObject:
    found_version, found_kind, found = decode(encode(api_version, kind, obj))
    assert (found_version, found_kind) == (api_version, kind)
    assert (found.pop("apiVersion"), found.pop("kind")) == (api_version, kind)
    return found


SCHEMA_VERSIONS = [
    {
        "name": "v1",
        "schema": {
            "openAPIV3Schema": {
                "$schema": "s",
                "$ref": "r",
                "type": "object",
                "properties": {
                    "a": {
                        "items": {"type": "string"},
                        "x-kubernetes-list-type": "map",
                        "x-kubernetes-list-map-keys": ["k"],
                    },
                    "b": {"items": [{"type": "string"}, {"type": "integer"}]},
                    "c": {"additionalProperties": False, "default": {"x": [1, None]}, "enum": ["p", 1, None]},
                    "d": {"additionalProperties": {"type": "string"}, "x-kubernetes-preserve-unknown-fields": True},
                    "e": {
                        "additionalProperties": True,
                        "maximum": 10,
                        "minimum": 0.5,
                        "x-kubernetes-int-or-string": True,
                    },
                    "f": {
                        "dependencies": {"x": ["y"], "z": {"type": "object"}},
                        "x-kubernetes-embedded-resource": True,
                    },
                    "g": {"x-kubernetes-validations": [{"rule": "self"}], "x-kubernetes-map-type": "atomic"},
                },
            }
        },
        "subresources": {"status": {}},
    }
]


@pytest.mark.parametrize(
    ("api_version", "kind", "obj"),
    [
        # Structs that Go embeds.
        (
            "v1",
            "Pod",
            {"spec": {"volumes": [{"name": "v", "secret": {"secretName": "s"}}, {"name": "e", "emptyDir": {}}]}},
        ),
        (
            "v1",
            "Pod",
            {"spec": {"containers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}}]}]}},
        ),
        ("v1", "Pod", {"spec": {"ephemeralContainers": [{"name": "d", "tty": True, "targetContainerName": "t"}]}}),
        ("v1", "PersistentVolume", {"spec": {"capacity": {"storage": "1Gi"}, "hostPath": {"path": "/p"}}}),
        ("networking.k8s.io/v1", "Ingress", {"spec": {"rules": [{"host": "h"}, {"http": {"paths": [{"path": "/"}]}}]}}),
        (
            "admissionregistration.k8s.io/v1",
            "ValidatingAdmissionPolicy",
            {
                "spec": {
                    "matchConstraints": {
                        "resourceRules": [{"resourceNames": ["n"], "operations": ["*"], "apiGroups": [""]}]
                    }
                }
            },
        ),
        # Types whose JSON form differs from their message.
        ("v1", "Pod", {"spec": {"containers": [{"livenessProbe": {"httpGet": {"port": "web"}, "periodSeconds": 5}}]}}),
        ("v1", "Pod", {"spec": {"containers": [{"livenessProbe": {"tcpSocket": {"port": 0}}}]}}),
        ("v1", "Secret", {"data": {"k": "AAH/", "empty": ""}}),
        (
            "v1",
            "Pod",
            {"metadata": {"creationTimestamp": "2024-02-29T12:00:00Z", "managedFields": [{"fieldsV1": {"f:a": {}}}]}},
        ),
        ("v1", "Pod", {"metadata": {"creationTimestamp": "1960-01-01T00:00:00Z"}}),
        (
            "coordination.k8s.io/v1",
            "Lease",
            {"spec": {"renewTime": "2026-01-01T00:00:00.000250Z", "leaseDurationSeconds": 15}},
        ),
        ("apps/v1", "ControllerRevision", {"data": {"spec": {"a": [1, 2.5, None]}}, "revision": 3}),
        ("apiextensions.k8s.io/v1", "CustomResourceDefinition", {"spec": {"versions": SCHEMA_VERSIONS}}),
        ("authorization.k8s.io/v1", "SubjectAccessReview", {"spec": {"user": "u", "extra": {"k": ["a", "b"]}}}),
        (
            "admissionregistration.k8s.io/v1",
            "MutatingWebhookConfiguration",
            {"webhooks": [{"name": "w", "clientConfig": {"caBundle": "QQ=="}}]},
        ),
        # Empty values are preserved, because the JSON decoder decides which to omit.
        ("v1", "PersistentVolumeClaim", {"spec": {"storageClassName": "", "volumeName": ""}}),
        # Kinds shared by all groups, and subresource kinds.
        (
            "v1",
            "DeleteOptions",
            {"gracePeriodSeconds": 0, "preconditions": {"uid": "u"}, "propagationPolicy": "Foreground"},
        ),
        ("apps/v1", "DeleteOptions", {"orphanDependents": False}),
        ("example.com/v1", "DeleteOptions", {"dryRun": ["All"]}),
        ("meta.k8s.io/v1", "DeleteOptions", {}),
        ("v1", "Status", {"metadata": {}, "status": "Failure", "details": {"causes": [{"field": "f"}]}, "code": 404}),
        ("policy/v1", "Eviction", {"metadata": {"name": "p"}, "deleteOptions": {"gracePeriodSeconds": 5}}),
        ("policy/v1beta1", "Eviction", {"metadata": {"name": "p"}}),
        ("autoscaling/v1", "Scale", {"spec": {"replicas": 3}}),
        ("v1", "Binding", {"target": {"kind": "Node", "name": "n"}}),
        ("authentication.k8s.io/v1", "TokenRequest", {"spec": {"audiences": ["a"], "boundObjectRef": {"uid": "u"}}}),
        ("v1", "PodList", {"metadata": {"resourceVersion": "1"}, "items": [{"metadata": {"name": "a"}}]}),
    ],
)
def test_object_round_trips_through_protobuf(api_version: str, kind: str, obj: JsonObject) -> None:
    assert round_trip(api_version, kind, obj) == obj


def test_null_empty_and_unknown_fields_are_dropped() -> None:
    obj = {"metadata": {"name": None, "unheard": 1, "labels": {}, "finalizers": []}, "unheard": {}}
    assert round_trip("v1", "ConfigMap", obj) == {"metadata": {}}


def test_empty_time_message_is_omitted() -> None:
    """Go writes its zero time as an empty message: field 8 of the metadata, with length 0."""
    metadata = b"\x42\x00"
    assert decode(body("v1", "ConfigMap", b"\x0a\x02" + metadata))[2]["metadata"] == {}
    moment = b"\x42\x04\x08\x00\x10\x00"
    assert decode(body("v1", "ConfigMap", b"\x0a\x06" + moment))[2]["metadata"] == {
        "creationTimestamp": "1970-01-01T00:00:00Z"
    }


def field(number: int, data: bytes) -> bytes:
    length, rest = bytearray(), len(data)
    while rest > 127:
        length.append(rest & 127 | 128)
        rest >>= 7
    return bytes([number << 3 | 2, *length, rest]) + data


def body(api_version: str, kind: str, raw: bytes) -> bytes:
    """Build a protobuf envelope without the project's encoder."""
    type_meta = field(1, api_version.encode()) + field(2, kind.encode())
    return b"k8s\0" + field(1, type_meta) + field(2, raw) + field(3, b"") + field(4, b"")


def test_embedded_protobuf_object_is_decoded() -> None:
    inner = body("v1", "Pod", field(1, field(1, b"p")))
    revision = field(2, field(1, inner))
    data = decode(body("apps/v1", "ControllerRevision", revision))[2]["data"]
    assert data == {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}}


def test_unknown_field_numbers_are_ignored() -> None:
    assert decode(body("v1", "Pod", field(9, b"x") + field(1, field(1, b"p"))))[2]["metadata"] == {"name": "p"}


def test_missing_kind_defaults_to_expected_kind() -> None:
    raw = field(1, field(1, b"p"))
    found = decode(body("", "", raw), ("v1", "Pod"))
    assert found == ("v1", "Pod", {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}})


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"", "the object provided is unrecognized (must be of type Pod): empty data (<empty>)"),
        (b"k8s\0", "the object provided is unrecognized (must be of type Pod): empty body (6b387300)"),
        (
            b'{"kind":"Pod"}',
            "the object provided is unrecognized (must be of type Pod): provided data does not appear to be a protobuf "
            "message, expected prefix [107 56 115 0] (7b226b696e64223a22506f64227d)",
        ),
        (b"k8s\0\xff\xff", "the object provided is unrecognized (must be of type Pod): "),
        (
            body("v1", "Pood", b""),
            'Pood in version "v1" cannot be handled as a Pod: no kind "Pood" is registered for version "v1"',
        ),
        (
            body("apps.example.com/v1", "Deployment", b""),
            'Deployment in version "v1" cannot be handled as a Pod: no kind',
        ),
        (body("v1", "Pod", b"\x0a\x05p"), 'Pod in version "v1" cannot be handled as a Pod: '),
        (body("v1", "Pod", field(1, field(1, b"\xff"))), 'Pod in version "v1" cannot be handled as a Pod: '),
        (
            body("v1", "ConfigMap", field(2, field(1, b"\xff"))),
            'ConfigMap in version "v1" cannot be handled as a Pod: ',
        ),
        (body("apps/v1", "ControllerRevision", field(2, field(1, b"{"))), "ControllerRevision in version"),
        (body("apps/v1", "ControllerRevision", field(2, field(1, b"k8s\0"))), "ControllerRevision in version"),
        (
            b"k8s\0" + field(3, b"gzip"),
            "the object provided is unrecognized (must be of type Pod): unsupported content",
        ),
    ],
)
def test_malformed_body_returns_400(data: bytes, message: str) -> None:
    with pytest.raises(ApiError) as caught:
        decode(data, ("v1", "Pod"))
    assert caught.value.code == 400
    assert caught.value.message.startswith(message)


def test_missing_kind_without_default_returns_400() -> None:
    with pytest.raises(ApiError, match=r"Object 'Kind' is missing") as caught:
        decode(body("v1", "", b""))
    assert caught.value.code == 400


def test_out_of_range_time_is_rejected() -> None:
    seconds = b"\x08" + b"\xff" * 8 + b"\x7f"  # 2**63 - 1
    with pytest.raises(ApiError, match="timestamp is outside the years 1 to 9999"):
        decode(body("v1", "ConfigMap", field(1, field(8, seconds))))


def test_deeply_nested_envelopes_are_rejected() -> None:
    data = b"{}"
    for _ in range(1000):
        data = body("apps/v1", "ControllerRevision", field(2, field(1, data)))
    with pytest.raises(ApiError, match="exceeded max depth"):
        decode(data)


@pytest.mark.parametrize(("api_version", "kind"), [("v9", "Pod"), ("v1", "Widget"), ("core/v1", "Pod"), ("", "Pod")])
def test_encode_rejects_unknown_kind(api_version: str, kind: str) -> None:
    with pytest.raises(ValueError, match="no kind"):
        encode(api_version, kind, {})


@pytest.mark.parametrize(
    "obj",
    [{"data": {"k": 5}}, {"data": "x"}, {"metadata": {"generation": "x"}}, {"metadata": {"creationTimestamp": "x"}}],
)
def test_encode_rejects_wrong_value_types(obj: JsonObject) -> None:
    with pytest.raises(ValueError):  # noqa: PT011  # The message comes from the protobuf runtime.
        encode("v1", "ConfigMap", obj)


def kinds() -> list[tuple[str, str]]:
    """Return the kinds that have both an OpenAPI schema and a protobuf message."""
    found = {
        (f"{group}/{version}" if group else version, kind)
        for group, version, kind in schema.get_definition_keys_by_kind()
    }
    return sorted(pair for pair in found if find_message_name(*pair) is not None)


def test_served_kinds_have_messages() -> None:
    found = kinds()
    for pair in (
        ("v1", "Pod"),
        ("apps/v1", "Deployment"),
        ("apiregistration.k8s.io/v1", "APIService"),
        ("autoscaling/v2", "HorizontalPodAutoscaler"),
    ):
        assert pair in found
    assert len({kind for _, kind in found}) > 120


def test_field_names_match_openapi() -> None:
    definitions = schema.get_all_definitions()
    mismatches = []
    for message in _load_table():
        key = message.replace("k8s.io", "io.k8s", 1).replace("_", "-")
        properties = definitions.get(key, {}).get("properties")
        if properties:
            names = [(message, field.name) for field in get_message_fields(message) if field.shape != "embedded"]
            mismatches += [(message, name) for message, name in names if name not in properties]
    assert mismatches == []


TIMES = st.datetimes().map(lambda moment: moment.replace(microsecond=0).isoformat() + "Z")
TEXT = st.text(st.characters(codec="utf-8"), max_size=5)
JSON = st.recursive(
    st.booleans() | st.integers(-(2**53), 2**53) | TEXT,
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(TEXT, inner, max_size=2),
    max_leaves=3,
)
LEAVES: dict[str, st.SearchStrategy[Any]] = {
    "bool": st.booleans(),
    "bytes": st.binary(max_size=4).map(lambda data: b64encode(data).decode()),
    "double": st.integers(-(2**52), 2**52) | st.sampled_from([0.5, -1.25]),
    "int32": st.integers(-(2**31), 2**31 - 1),
    "int64": st.integers(-(2**63), 2**63 - 1),
    "string": TEXT,
    "ExtraValue": st.lists(TEXT, max_size=2),
    "Verbs": st.lists(TEXT, max_size=2),
    "Quantity": st.sampled_from(["0", "100m", "1Gi", "5"]),
    "IntOrString": st.integers(-(2**31), 2**31 - 1) | TEXT,
    "Duration": st.sampled_from(["0s", "1h0m0s", "1.5s", "3m20s"]),
    "FieldsV1": st.dictionaries(TEXT, JSON, max_size=2),
    "JSON": JSON,
    "RawExtension": st.dictionaries(TEXT, JSON, max_size=2),
    "JSONSchemaPropsOrArray": st.just({"type": "a"}) | st.just([{"type": "a"}, {}]),
    "JSONSchemaPropsOrBool": st.booleans() | st.just({"type": "a"}),
    "JSONSchemaPropsOrStringArray": st.just({"type": "a"}) | st.just(["a"]),
    "Time": TIMES,
    "MicroTime": st.datetimes().map(lambda moment: moment.isoformat(timespec="microseconds") + "Z"),
}


@st.composite
def values(draw: st.DrawFn, kind: str, depth: int) -> Any:
    leaf = LEAVES.get(kind.rpartition(".")[2])
    if leaf is not None:
        return draw(leaf)
    result: JsonObject = {}
    fields = get_message_fields(kind)
    chosen = draw(st.lists(st.sampled_from(fields), max_size=4, unique=True)) if fields and depth else []
    for descriptor in chosen:
        result.update(draw(field_values(descriptor, depth - 1)))
    return result


@st.composite
def field_values(draw: st.DrawFn, descriptor: Field, depth: int) -> JsonObject:
    value = values(descriptor.type, depth)
    if descriptor.shape == "embedded":
        found: JsonObject = draw(value)
        return found
    if descriptor.shape == "list":
        return {descriptor.name: draw(st.lists(value, min_size=1, max_size=2))}
    if descriptor.shape == "map":
        return {descriptor.name: draw(st.dictionaries(TEXT, value, min_size=1, max_size=2))}
    return {descriptor.name: draw(value)}


@settings(max_examples=scale_examples(150))
@given(st.data())
def test_generated_objects_round_trip(data: st.DataObject) -> None:
    api_version, kind = data.draw(st.sampled_from(kinds()))
    message = find_message_name(api_version, kind)
    assert message is not None
    obj = data.draw(values(message, 6))
    for name in ("apiVersion", "kind"):  # JSON cannot distinguish these from the envelope's fields.
        obj.pop(name, None)
    assert round_trip(api_version, kind, obj) == obj


def decode_status(data: bytes) -> int:
    try:
        orjson.dumps(decode(data, ("v1", "Pod")))
    except ApiError as error:
        return error.code
    return 200


@settings(max_examples=scale_examples(200))
@given(st.sampled_from(BODIES), st.integers(0, 400), st.binary(max_size=3), st.integers(0, 3))
def test_corrupted_body_decodes_or_returns_400(sent: JsonObject, at: int, put: bytes, cut: int) -> None:
    good = b64decode(sent["body"])
    assert decode_status(good[:at] + put + good[at + cut :]) in (200, 400)


@settings(max_examples=scale_examples(200))
@given(
    st.sampled_from([("v1", "Pod"), ("apps/v1", "ControllerRevision"), ("v1", "DeleteOptions")]), st.binary(max_size=40)
)
def test_arbitrary_bytes_decode_or_return_400(kind: tuple[str, str], raw: bytes) -> None:
    assert decode_status(body(*kind, raw)) in (200, 400)


def test_protobuf_runtime_is_imported_lazily() -> None:
    code = "import sys, kube32_sim.apimachinery.serializer.protobuf; "
    code += "sys.exit(any(name.startswith('google') for name in sys.modules))"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_every_openapi_property_has_compatible_field() -> None:
    definitions = schema.get_all_definitions()
    mismatches = []
    for message in _load_table():
        properties = definitions.get(message.replace("k8s.io", "io.k8s", 1).replace("_", "-"), {}).get("properties", {})
        known = {field.name: field for field in every_field(message)}
        for name, property_ in properties.items():
            found = known.get(name)
            if found is None:
                mismatches += [(message, name)] if name not in ("apiVersion", "kind") else []
            elif not is_compatible(found, property_):
                mismatches.append((message, name, found))
    assert mismatches == []


def every_field(message: str) -> list[Field]:
    """Return a message's fields, including those of embedded structs."""
    found = []
    for field in get_message_fields(message):
        found += every_field(field.type) if field.shape == "embedded" else [field]
    return found


SCALARS = {"integer": {"int32", "int64"}, "number": {"double"}, "boolean": {"bool"}, "string": {"string", "bytes"}}


def is_compatible(field: Field, property_: JsonObject) -> bool:
    named = property_.get("$ref", "").rpartition(".")[2]
    if named:
        return field.type.rpartition(".")[2] == named
    kinds = property_.get("type", "")
    kind, form = kinds if isinstance(kinds, str) else kinds[0], property_.get("format")
    if kind in SCALARS:
        return field.type in SCALARS[kind] and (form == "byte") == (field.type == "bytes")
    return field.type.endswith(".Verbs") or field.shape == {"array": "list", "object": "map"}.get(kind, "one")
