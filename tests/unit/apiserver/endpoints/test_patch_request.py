"""Tests for decoding and applying PATCH requests."""

import json
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apiserver.endpoints.bodies import build_body_type
from kube32_sim.apiserver.endpoints.patch import Patcher

DEPLOYMENT = build_body_type("apps", "v1", "Deployment")
WIDGET = ResourceType("x.io", "v1", "Widget", "widgets", "widget", namespaced=True, schema="", unstructured=True)
OBJECT: dict[str, Any] = {
    "metadata": {"name": "d"},
    "spec": {
        "replicas": 2,
        "selector": {"matchLabels": {"a": "b"}},
        "strategy": {},
        "template": {"metadata": {}, "spec": {}},
    },
    "status": {},
}


def patch(
    kind: str,
    body: Any,
    *,
    resource_type: ResourceType = DEPLOYMENT,
    validation: str = "Warn",
    obj: dict[str, Any] = OBJECT,
) -> tuple[dict[str, Any], list[str]]:
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    suffix = "+json" if kind != "apply" else "+yaml"
    return Patcher(data, f"application/{kind}-patch{suffix}; charset=utf-8", resource_type).apply(obj, validation)


def patch_error(kind: str, body: Any, code: int, **options: Any) -> ApiError:
    with pytest.raises(ApiError) as raised:
        patch(kind, body, **options)
    assert raised.value.code == code
    return raised.value


def test_patched_object_is_normalized() -> None:
    obj, warnings = patch("merge", {"spec": {"replicas": 3, "paused": False}, "metadata": {"labels": {}}})
    assert obj == {**OBJECT, "spec": {**OBJECT["spec"], "replicas": 3}}
    assert warnings == []


def test_patch_can_access_api_version_and_kind() -> None:
    assert patch("json", [{"op": "test", "path": "/kind", "value": "Deployment"}])[0] == OBJECT
    assert patch("merge", {"kind": "Deployment", "apiVersion": "apps/v1"})[0] == OBJECT
    assert patch("merge", {"kind": None})[0] == OBJECT


@pytest.mark.parametrize("kind", ["merge", "strategic-merge"])
def test_unknown_fields_follow_field_validation_mode(kind: str) -> None:
    body = {"spec": {"nope": 1}}
    assert patch(kind, body) == (OBJECT, ['unknown field "spec.nope"'])
    assert patch(kind, body, validation="Ignore") == (OBJECT, [])
    error = patch_error(kind, body, 422, validation="Strict")
    assert error.message.startswith(' "" is invalid: patch: Invalid value: "')
    assert error.message.endswith('": strict decoding error: unknown field "spec.nope"')


def test_patch_error_quotes_patch_or_patched_object() -> None:
    error = patch_error("strategic-merge", {"spec": {"nope": 1}}, 422, validation="Strict")
    cause = 'Invalid value: "map[spec:map[nope:1]]": strict decoding error: unknown field "spec.nope"'
    assert error.details == {"causes": [{"field": "patch", "message": cause, "reason": "FieldValueInvalid"}]}
    error = patch_error("merge", {"spec": {"replicas": "5"}}, 422)
    assert '"{\\"apiVersion\\":\\"apps/v1\\",\\"kind\\":\\"Deployment\\"' in error.message
    assert error.message.endswith(
        "json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32"
    )


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"kind": "Pod"}, 'no kind "Pod" is registered for version "apps/v1" in scheme "'),
        ({"apiVersion": "v1"}, 'no kind "Deployment" is registered for version "v1" in scheme "'),
        ({"kind": "ReplicaSet"}, "converting (v1.ReplicaSet) to (apps.Deployment): unknown conversion"),
        ({"kind": 5}, "couldn't get version/kind; json parse error: json: cannot unmarshal number"),
    ],
)
def test_patch_cannot_change_kind(body: Any, message: str) -> None:
    assert message in patch_error("merge", body, 422).message


@pytest.mark.parametrize(
    ("kind", "body", "message"),
    [
        ("json", b"", "error decoding patch: unexpected end of JSON input"),
        ("json", b"[{", "error decoding patch: unexpected end of JSON input"),
        ("merge", b"{", "error decoding patch: unexpected end of JSON input"),
        ("merge", b"null", "Invalid JSON Patch"),
        ("strategic-merge", b"{bad", "invalid character 'b' looking for beginning of object key string"),
        ("strategic-merge", b"[]", "json: cannot unmarshal array into Go value of type map[string]interface {}"),
        ("merge", b'{"a":' * 400 + b"1" + b"}" * 400, "error decoding patch: exceeded max depth"),
    ],
)
def test_malformed_patch_returns_400(kind: str, body: bytes, message: str) -> None:
    assert patch_error(kind, body, 400).message == message


def test_repeated_keys_in_a_patch_are_reported() -> None:
    body = b'{"spec":{"replicas":1,"replicas":3}}'
    obj, warnings = patch("merge", body)
    assert obj["spec"]["replicas"] == 3
    assert warnings == ['duplicate field "spec.replicas"']
    assert "duplicate field" in patch_error("merge", body, 422, validation="Strict").message


def test_json_patch_reports_unknown_and_duplicate_members() -> None:
    body = b'[{"op":"add","path":"/spec/paused","value":true,"note":1,"op":"add"},{"op":"test","path":"/none","Op":""}]'
    obj, warnings = patch("json", body)
    assert obj["spec"]["paused"] is True
    assert warnings == [
        'json patch unknown field "[0].note"',
        'json patch duplicate field "[0].op"',
        'json patch unknown field "[1].Op"',
    ]
    assert patch("json", body, validation="Ignore")[1] == []
    strict = patch_error("json", body, 422, validation="Strict").message
    assert strict.endswith(f"strict decoding error: {', '.join(warnings)}")


@pytest.mark.parametrize("member", ["op", "path", "from"])
def test_json_patch_rejects_non_string_members(member: str) -> None:
    body = [{"op": "add", "path": "/spec/paused", "value": True, member: 5}]
    message = (
        f"error decoding patch: json: cannot unmarshal number into Go struct field jsonPatchOp.{member} of type string"
    )
    assert patch_error("json", body, 400).message == message


@pytest.mark.parametrize("media", ["application/json", "text/plain", "application/yaml", ""])
def test_unsupported_media_type_returns_415(media: str) -> None:
    with pytest.raises(ApiError) as raised:
        Patcher(b"{}", media, DEPLOYMENT)
    assert (raised.value.code, raised.value.message) == (415, "415: Unsupported Media Type")


def test_custom_resource_accepts_merge_but_not_strategic_patch() -> None:
    obj = {"metadata": {"name": "w"}, "spec": {"list": [{"name": "a"}]}}
    patched, _ = patch("merge", {"spec": {"list": [{"name": "b"}], "n": 1}}, resource_type=WIDGET, obj=obj)
    assert patched == {"metadata": {"name": "w"}, "spec": {"list": [{"name": "b"}], "n": 1}}
    assert "application/merge-patch+json" in patch_error("strategic-merge", {}, 415, resource_type=WIDGET).message


def test_apply_media_type_is_recognized() -> None:
    assert Patcher(b"{}", "application/apply-patch+yaml", DEPLOYMENT).kind == "apply"


def test_deeply_nested_result_is_rejected() -> None:
    deep: Any = 1
    for _ in range(200):
        deep = {"a": deep}
    add = {"op": "add", "path": "/spec/deep", "value": deep}
    further = {"op": "add", "path": "/spec/deep" + "/a" * 199, "value": deep}
    for resource_type in (WIDGET, DEPLOYMENT):
        assert "exceeded max depth" in patch_error("json", [add, further], 422, resource_type=resource_type).message
