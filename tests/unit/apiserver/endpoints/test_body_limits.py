"""Test the limits on nesting depth and value count in JSON and protobuf bodies."""

import orjson
import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.serializer.protobuf.wire import encode_bytes_field
from kube32_sim.apiserver.endpoints.bodies import build_body_type, decode_body
from kube32_sim.apiserver.endpoints.patch import Patcher


def nested(depth: int) -> bytes:
    return b'{"a":' * depth + b"1" + b"}" * depth


@pytest.mark.parametrize("media", ["json", "protobuf"])
def test_excessive_nesting_is_rejected(media: str) -> None:
    resource_type = build_body_type("apps", "v1", "ControllerRevision")
    body = b'{"apiVersion":"apps/v1","kind":"ControllerRevision","metadata":{"name":"c"},"data":%b}' % nested(300)
    if media == "protobuf":
        field = encode_bytes_field(2, encode_bytes_field(1, nested(300)))
        body = b"k8s\0" + wrap_unknown("apps/v1", "ControllerRevision", b"\x0a\x03\x0a\x01c" + field)
    with pytest.raises(ApiError, match="exceeded max depth") as caught:
        decode_body(body, media, resource_type, "Strict")
    assert caught.value.code == 400


def test_depth_limit_leaves_room_for_managed_fields_and_lists() -> None:
    """Managed fields are as deep as the object that they describe, and are nested inside its metadata."""
    deepest = max(depth for depth in range(300) if is_depth_allowed(depth))
    managed = {"metadata": {"managedFields": [{"fieldsV1": orjson.loads(nested(deepest))}]}}
    listed = {"kind": "List", "items": [managed]}
    assert orjson.loads(orjson.dumps(listed)) == listed


def test_untouched_managed_fields_do_not_count_toward_the_limits_of_a_patch() -> None:
    entries = [{"manager": "m", "fieldsV1": orjson.loads(nested(245))}]
    current = {"metadata": {"name": "c", "managedFields": entries}}
    resource_type = build_body_type("", "v1", "ConfigMap")
    patcher = Patcher(b'{"data":{"a":"b"}}', "application/merge-patch+json", resource_type)
    assert not is_depth_allowed(245)
    assert patcher.apply(current, "Strict") == ({**current, "data": {"a": "b"}}, [])


def is_depth_allowed(depth: int) -> bool:
    try:
        jsontext.encode_within_limits(orjson.loads(nested(depth)))
    except jsontext.JsonError:
        return False
    return True


def wrap_unknown(api_version: str, kind: str, raw: bytes) -> bytes:
    """Wrap a protobuf message in a `runtime.Unknown` envelope."""
    type_meta = encode_bytes_field(1, api_version) + encode_bytes_field(2, kind)
    return encode_bytes_field(1, type_meta) + encode_bytes_field(2, raw)


@pytest.mark.parametrize("media", ["json", "protobuf"])
def test_body_with_too_many_values_is_rejected(media: str) -> None:
    resource_type = build_body_type("", "v1", "Pod")
    count = jsontext.MAX_VALUES + 1
    body = b'{"apiVersion":"v1","kind":"Pod","spec":{"containers":[%b]}}' % b",".join([b"{}"] * count)
    if media == "protobuf":
        spec = b"\x12\x00" * count
        body = b"k8s\0" + wrap_unknown("v1", "Pod", encode_bytes_field(2, spec))
    with pytest.raises(ApiError, match="contains more than 300000 values") as caught:
        decode_body(body, media, resource_type, "Strict")
    assert caught.value.code == 400


def test_punctuation_in_strings_does_not_count_as_values() -> None:
    resource_type = build_body_type("", "v1", "ConfigMap")
    text = ",{[" * jsontext.MAX_VALUES
    body = orjson.dumps({"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": text}})
    assert decode_body(body, "json", resource_type, "Strict")[0]["data"] == {"a": text}
