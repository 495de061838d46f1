"""Test the decoding of JSON, YAML and protobuf request bodies."""

import json
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.apimachinery.strategy import Strategy
from kube32_sim.apiserver.endpoints.bodies import build_body_type, decode_body, decode_untyped
from tests.support.properties import scale_examples

CONFIG_MAP = build_body_type("", "v1", "ConfigMap")
POD = build_body_type("", "v1", "Pod")
DEPLOYMENT = build_body_type("apps", "v1", "Deployment")
WIDGET = ResourceType(
    "x.io", "v1", "Widget", "widgets", "widget", namespaced=True, schema="", unstructured=True, strategy=Strategy()
)
UNRECOGNIZED = "the object provided is unrecognized (must be of type ConfigMap): couldn't get version/kind; "


def decode(data: Any, resource_type: ResourceType = CONFIG_MAP, validation: str = "Warn", media: str = "json") -> Any:
    raw = data if isinstance(data, bytes) else json.dumps(data).encode()
    return decode_body(raw, media, resource_type, validation)


def decode_error(
    data: Any, resource_type: ResourceType = CONFIG_MAP, validation: str = "Warn", media: str = "json"
) -> str:
    with pytest.raises(ApiError) as raised:
        decode(data, resource_type, validation, media)
    assert raised.value.code == 400
    return raised.value.message


def test_decoding_strips_api_version_and_kind() -> None:
    manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"k": "v"}}
    assert decode(manifest) == ({"metadata": {"name": "a"}, "data": {"k": "v"}}, [])


@pytest.mark.parametrize(
    "manifest", [{}, {"apiVersion": "v1"}, {"kind": "ConfigMap"}, {"kind": None, "apiVersion": ""}, b"null", b" {} "]
)
def test_api_version_and_kind_are_optional(manifest: Any) -> None:
    assert decode(manifest) == ({"metadata": {}}, [])


@pytest.mark.parametrize(
    ("data", "rest"),
    [
        (b"", "json parse error: unexpected end of JSON input (<empty>)"),
        (b'{"a":1', 'json parse error: unexpected end of JSON input ({"a":1)'),
        (b"not json", "json parse error: invalid character 'n' looking for beginning of value (6e6f74206a736f6e)"),
        (b'{"a":1}x', "json parse error: invalid character 'x' after top-level value ({\"a\":1}x)"),
        (b'{"a" 1}', "json parse error: invalid character '1' after object key ({\"a\" 1})"),
        (b'{"a":NaN}', "json parse error: invalid character 'N' looking for beginning of value ({\"a\":NaN})"),
        (
            b'{"a":-Infinity}',
            "json parse error: invalid character 'I' looking for beginning of value ({\"a\":-Infinity})",
        ),
        (
            b'{"kind":5,"metadata":{"name":"a long name"}}',
            "json parse error: json: cannot unmarshal number into Go struct field .kind of type string "
            '({"kind":5,"metadata":{"name":" ...)',
        ),
    ],
)
def test_malformed_json_is_rejected_with_go_message(data: bytes, rest: str) -> None:
    assert decode_error(data) == UNRECOGNIZED + rest


@pytest.mark.parametrize("data", [b"[]", b'"text"', b"5", b"true"])
def test_non_object_json_is_rejected(data: bytes) -> None:
    assert decode_error(data).startswith(UNRECOGNIZED + "json parse error: json: cannot unmarshal ")


@pytest.mark.parametrize("depth", [300, 1100, 100_000])
def test_deep_nesting_is_rejected(depth: int) -> None:
    assert "exceeded max depth" in decode_error(b'{"a":' * depth + b"1" + b"}" * depth)
    assert "exceeded max depth" in decode_error(b'{"a":' + b"[" * depth + b"]" * depth + b"}")


def test_other_served_version_is_rejected() -> None:
    manifest = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler"}
    assert decode_error(manifest, build_body_type("autoscaling", "v1", "HorizontalPodAutoscaler")) == (
        "the API version in the data (autoscaling/v2) does not match the expected API version (autoscaling/v1)"
    )


def test_eviction_accepts_v1beta1() -> None:
    manifest = {"apiVersion": "policy/v1beta1", "kind": "Eviction", "metadata": {"name": "a"}}
    assert decode(manifest, build_body_type("policy", "v1", "Eviction"))[0] == {"metadata": {"name": "a"}}


def test_type_errors_name_the_kind() -> None:
    assert decode_error({"data": {"n": 5}}) == (
        'ConfigMap in version "v1" cannot be handled as a ConfigMap: '
        "json: cannot unmarshal number into Go struct field ConfigMap.data of type string"
    )


@pytest.mark.parametrize("number", ["1.50", "1e1", "99999999999999999999", "-0.0"])
def test_type_error_quotes_number_as_written(number: str) -> None:
    data = f'{{"spec":{{"replicas":{number}}}}}'.encode()
    assert f"cannot unmarshal number {number} into" in decode_error(data, DEPLOYMENT)


def test_numeric_quantity_keeps_its_notation() -> None:
    data = b'{"spec":{"containers":[{"name":"a","resources":{"limits":{"memory":1e6,"cpu":0.10}}}]}}'
    limits = decode(data, POD)[0]["spec"]["containers"][0]["resources"]["limits"]
    assert limits == {"memory": "1e6", "cpu": "100m"}


BAD_FIELDS_BODY = b'{"metadata":{"name":"d"},"data":{"a":"1","a":"2"},"data2":{"b":1,"b":2}}'
FIELD_WARNINGS = ['duplicate field "data.a"', 'unknown field "data2"']


def test_unknown_and_duplicate_fields_follow_validation_mode() -> None:
    obj = {"metadata": {"name": "d"}, "data": {"a": "2"}}
    assert decode(BAD_FIELDS_BODY, validation="Warn") == (obj, FIELD_WARNINGS)
    assert decode(BAD_FIELDS_BODY, validation="Ignore") == (obj, [])
    start = 'ConfigMap in version "v1" cannot be handled as a ConfigMap: strict decoding error: '
    assert decode_error(BAD_FIELDS_BODY, validation="Strict") == start + ", ".join(FIELD_WARNINGS)


def test_field_warnings_are_in_document_order() -> None:
    data = b'{"odd":1,"spec":{"containers":[{"name":"a","x":1,"name":"b"},{"name":"c","name":"d"}]},"even":1}'
    assert decode(data, POD)[1] == [
        'unknown field "odd"',
        'unknown field "spec.containers[0].x"',
        'duplicate field "spec.containers[0].name"',
        'duplicate field "spec.containers[1].name"',
        'unknown field "even"',
    ]


def test_repeated_objects_merge_as_in_go() -> None:
    data = b'{"metadata":{"name":"a","labels":{"x":"1"}},"metadata":{"namespace":"n","labels":{"y":"2"}}}'
    assert decode(data)[0] == {"metadata": {"name": "a", "labels": {"x": "1", "y": "2"}, "namespace": "n"}}


def test_escaped_colons_do_not_hide_a_repeated_key() -> None:
    data = b'{"data":{"a":"\\u003a","a":"x"}}'
    assert decode(data)[1] == ['duplicate field "data.a"']
    assert decode(b'{"data":{"a":"\\u003A","b":"::"}}')[1] == []


def test_broken_unicode_is_replaced() -> None:
    assert decode(b'{"data":{"a":"\xff","b":"\\ud800"}}')[0]["data"] == {"a": "\ufffd", "b": "\ufffd"}


def test_custom_resource_keeps_all_but_unknown_metadata_fields() -> None:
    manifest = {"apiVersion": "x.io/v1", "kind": "Widget", "metadata": {"name": "a", "odd": 1}, "spec": {"size": None}}
    assert decode(manifest, WIDGET) == (
        {"metadata": {"name": "a"}, "spec": {"size": None}},
        ['unknown field "metadata.odd"'],
    )


def test_custom_resource_requires_matching_kind_and_version() -> None:
    assert decode_error({"metadata": {"name": "k"}, "spec": {"size": 3}}, WIDGET) == (
        "the object provided is unrecognized (must be of type Widget): Object 'Kind' is missing in "
        '\'{"metadata": {"name": "k"}, "spec": {"size": 3}}\' ({"metadata": {"name": "k"}, "s ...)'
    )
    assert "does not match the expected API version" in decode_error(
        {"apiVersion": "x.io/v2", "kind": "Widget"}, WIDGET
    )
    with pytest.raises(ApiError) as raised:
        decode({"apiVersion": "x.io/v1", "kind": "Other", "metadata": {"name": "k"}}, WIDGET)
    assert raised.value.message == 'Other.x.io "k" is invalid: kind: Invalid value: "Other": must be Widget'


def test_yaml_body_is_decoded_and_validated() -> None:
    text = b"apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: cm\ndata:\n  k: v\n  on: 'x'\nodd: 1\n"
    assert decode(text, media="yaml") == (
        {"metadata": {"name": "cm"}, "data": {"k": "v", "true": "x"}},
        ['unknown field "odd"'],
    )
    assert decode(b"", media="yaml") == ({"metadata": {}}, [])
    repeated = b"data:\n  a: x\n  a: z\n"
    assert decode(repeated, media="yaml") == (
        {"data": {"a": "z"}, "metadata": {}},
        ['line 3: key "a" already set in map'],
    )
    assert "already set in map" in decode_error(repeated, media="yaml", validation="Strict")
    assert decode_error(b"a: [b", media="yaml").startswith(
        "the object provided is unrecognized (must be of type ConfigMap): yaml: line "
    )


def test_protobuf_body_is_decoded_and_validated() -> None:
    data = protobuf.encode("v1", "ConfigMap", {"metadata": {"name": "p"}, "data": {"k": "v"}})
    assert decode(data, media="protobuf") == ({"metadata": {"name": "p"}, "data": {"k": "v"}}, [])
    secret = protobuf.encode("v1", "Secret", {"metadata": {"name": "p"}})
    assert "unknown conversion" in decode_error(secret, media="protobuf")
    decode_error(b"k8s\x00\xff\xff", media="protobuf")


def test_decode_untyped_preserves_all_fields() -> None:
    assert decode_untyped(b'{"kind":"Pod","apiVersion":"v1","x":[1]}', "json") == {
        "kind": "Pod",
        "apiVersion": "v1",
        "x": [1],
    }
    assert decode_untyped(b"gracePeriodSeconds: 5", "yaml") == {"gracePeriodSeconds": 5}
    with pytest.raises(ApiError) as raised:
        decode_untyped(b"{broken", "json")
    assert raised.value.message.startswith("couldn't get version/kind; json parse error: ")


@settings(max_examples=scale_examples(300))
@given(st.binary(max_size=40) | st.text(alphabet='{}[]":,aé1e.-\\u003\n &*!|', max_size=30).map(str.encode))
def test_arbitrary_bytes_decode_or_return_400(data: bytes) -> None:
    for media in ("json", "yaml", "protobuf"):
        assert _status_code(data, media) in (201, 400)


def _status_code(data: bytes, media: str) -> int:
    try:
        decode_body(data, media, POD, "Strict")
    except ApiError as error:
        return error.code
    return 201
