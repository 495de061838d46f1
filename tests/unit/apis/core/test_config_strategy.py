"""Test defaulting and validation of ConfigMaps, Secrets, quotas, RBAC objects and related kinds."""

import base64
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.strategies import builtin_object, create_errors, create_valid, update_errors, update_valid


def secret(**fields: Any) -> JsonObject:
    return builtin_object("Secret", **fields)


def test_configmap_keys_and_size_are_validated() -> None:
    assert create_errors(builtin_object("ConfigMap", data={"ok.key_1": ""}, binaryData={"b": "AA=="})) == []
    assert create_errors(builtin_object("ConfigMap", data={"a": "x"}, binaryData={"a": "AA=="})) == [
        'data[a]: Invalid value: "a": duplicate of key present in binaryData'
    ]
    assert create_errors(builtin_object("ConfigMap", data={"..": "x"})) == [
        "data[..]: Invalid value: \"..\": must not be '..'"
    ]
    assert create_errors(builtin_object("ConfigMap", data={"a": "x" * (1 << 20), "b": "x"})) == [
        "[]: Too long: may not be more than 1048576 bytes"
    ]


@pytest.mark.parametrize(("kind", "field"), [("ConfigMap", "binaryData"), ("Secret", "data")])
@pytest.mark.parametrize(("size", "error_count"), [(1048576, 0), (1048577, 1)])
def test_size_limit_counts_decoded_bytes(kind: str, field: str, size: int, error_count: int) -> None:
    body = builtin_object(kind) | {field: {"a": base64.b64encode(bytes(size)).decode()}}
    assert len(create_errors(body)) == error_count


def test_immutable_configmap_rejects_changes() -> None:
    old = create_valid(builtin_object("ConfigMap", immutable=True, data={"a": "1"}))
    assert update_errors(old, builtin_object("ConfigMap", immutable=True, data={"a": "1"})) == []
    assert update_errors(old, builtin_object("ConfigMap", data={"a": "2"})) == [
        "immutable: Forbidden: field is immutable when `immutable` is set",
        "data: Forbidden: field is immutable when `immutable` is set",
    ]


def test_secret_string_data_is_merged_into_data() -> None:
    obj = create_valid(secret(data={"a": "QQ==", "b": "Qg=="}, stringData={"b": "new", "c": "é"}))
    assert obj["type"] == "Opaque"
    assert obj["data"] == {"a": "QQ==", "b": "bmV3", "c": "w6k="}
    assert "stringData" not in obj


@pytest.mark.parametrize(
    ("kind", "data", "expected"),
    [
        ("kubernetes.io/tls", {"tls.crt": "eA=="}, ["data[tls.key]: Required value"]),
        ("kubernetes.io/basic-auth", {}, ["data[username]: Required value", "data[password]: Required value"]),
        ("kubernetes.io/basic-auth", {"password": ""}, []),
        ("kubernetes.io/ssh-auth", {"ssh-privatekey": ""}, ["data[ssh-privatekey]: Required value"]),
        ("kubernetes.io/dockerconfigjson", {}, ["data[.dockerconfigjson]: Required value"]),
        ("kubernetes.io/dockerconfigjson", {".dockerconfigjson": "e30="}, []),
        ("example.com/any", {}, []),
    ],
)
def test_secret_types_require_their_keys(kind: str, data: JsonObject, expected: list[str]) -> None:
    assert create_errors(secret(type=kind, data=data)) == expected


MAP = "map[string]interface {}"


@pytest.mark.parametrize("key", [".dockercfg", ".dockerconfigjson"])
@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[1]", f"json: cannot unmarshal array into Go value of type {MAP}"),
        ("1", f"json: cannot unmarshal number into Go value of type {MAP}"),
        ('"a"', f"json: cannot unmarshal string into Go value of type {MAP}"),
        ("true", f"json: cannot unmarshal bool into Go value of type {MAP}"),
        ("password", "invalid character 'p' looking for beginning of value"),
        ("{} x", "invalid character 'x' after top-level value"),
        ("{", "unexpected end of JSON input"),
        ("", "unexpected end of JSON input"),
        ("null", ""),
        ('{"auths": {}}', ""),
    ],
)
def test_invalid_docker_config_is_reported_without_its_content(key: str, text: str, expected: str) -> None:
    body = secret(type=f"kubernetes.io/{key[1:]}", data={key: base64.b64encode(text.encode()).decode()})
    message = f'data[{key}]: Invalid value: "<secret contents redacted>": {expected}'
    assert create_errors(body) == ([message] if expected else [])


def test_secret_type_is_immutable() -> None:
    old = create_valid(secret(type="example.com/a"))
    assert update_errors(old, secret()) == ['type: Invalid value: "Opaque": field is immutable']


def test_limit_range_defaults_container_limits() -> None:
    limit = {"type": "Container", "max": {"cpu": "2"}, "min": {"memory": "64Mi"}, "default": {"memory": "1Gi"}}
    obj = create_valid(builtin_object("LimitRange", spec={"limits": [limit]}))
    result = obj["spec"]["limits"][0]
    assert result["default"] == {"cpu": "2", "memory": "1Gi"}
    assert result["defaultRequest"] == {"cpu": "2", "memory": "1Gi"}


def test_limit_range_rejects_min_above_max() -> None:
    limit = {"type": "Container", "max": {"memory": "1Gi"}, "min": {"memory": "2Gi"}, "default": {"memory": "1Gi"}}
    errors = create_errors(builtin_object("LimitRange", spec={"limits": [limit]}))
    assert errors[0] == (
        'spec.limits[0].min[memory]: Invalid value: "2Gi": min value 2Gi is greater than max value 1Gi'
    )


def test_quota_rejects_negative_unknown_and_fractional_resources() -> None:
    hard = {"pods": "1500m", "requests.cpu": "1500m", "odd": "1", "example.com/x": "-1"}
    assert create_errors(builtin_object("ResourceQuota", spec={"hard": hard})) == [
        'spec.hard[example.com/x]: Invalid value: "-1": must be greater than or equal to 0',
        'spec.hard[odd]: Invalid value: "odd": must be a standard resource type or fully qualified',
        'spec.hard[odd]: Invalid value: "odd": must be a standard resource for quota',
        'spec.hard[pods]: Invalid value: "1500m": must be an integer',
    ]


def test_priority_class_is_defaulted_and_validated() -> None:
    old = create_valid(builtin_object("PriorityClass", value=7))
    assert old["preemptionPolicy"] == "PreemptLowerPriority"
    described = update_valid(old, builtin_object("PriorityClass", value=7, description="d"))
    assert described["metadata"]["generation"] == 1
    assert update_errors(old, builtin_object("PriorityClass", value=8)) == [
        "value: Forbidden: may not be changed in an update."
    ]
    assert create_errors(builtin_object("PriorityClass", value=1_000_000_000)) == []
    assert create_errors(builtin_object("PriorityClass", value=1_000_000_001)) == [
        "value: Forbidden: maximum allowed value of a user defined priority is 1000000000"
    ]
    assert create_errors(builtin_object("PriorityClass", "system-x", value=1))[0].startswith(
        "metadata.name: Forbidden: "
    )


def test_role_rules_are_validated() -> None:
    rule = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}
    assert create_errors(builtin_object("Role", "a:b", rules=[rule])) == []
    assert create_errors(builtin_object("Role", rules=[{"nonResourceURLs": ["/x"], "verbs": ["get"]}])) == [
        'rules[0].nonResourceURLs: Invalid value: ["/x"]: namespaced rules cannot apply to non-resource URLs'
    ]
    assert create_errors(builtin_object("ClusterRole", rules=[{}])) == [
        "rules[0].verbs: Required value: verbs must contain at least one value",
        "rules[0].apiGroups: Required value: resource rules must supply at least one api group",
        "rules[0].resources: Required value: resource rules must supply at least one resource",
    ]


def test_binding_defaults_api_groups_and_validates_role_ref() -> None:
    body = builtin_object(
        "RoleBinding", roleRef={"kind": "Role", "name": "r"}, subjects=[{"kind": "User", "name": "u"}]
    )
    old = create_valid(body)
    assert old["roleRef"]["apiGroup"] == old["subjects"][0]["apiGroup"] == "rbac.authorization.k8s.io"
    other = body | {"roleRef": {"kind": "ClusterRole", "name": "r"}}
    assert update_errors(old, other) == [
        'roleRef: Invalid value: {"APIGroup":"rbac.authorization.k8s.io","Kind":"ClusterRole","Name":"r"}: '
        "cannot change roleRef"
    ]
    cluster = body | {"kind": "ClusterRoleBinding", "subjects": [{"kind": "ServiceAccount", "name": "s"}]}
    assert create_errors(cluster) == [
        'roleRef.kind: Unsupported value: "Role": supported values: "ClusterRole"',
        "subjects[0].namespace: Required value",
    ]


def test_always_serialized_lists_are_null_when_empty() -> None:
    assert create_valid(builtin_object("LimitRange", spec={"limits": []}))["spec"] == {"limits": None}
    assert create_valid(builtin_object("CSINode"))["spec"] == {"drivers": None}
    slices = create_valid(builtin_object("EndpointSlice", addressType="IPv4"))
    assert (slices["endpoints"], slices["ports"]) == (None, None)
    assert create_valid(builtin_object("Role"))["rules"] is None
    hpa = {"maxReplicas": 1, "scaleTargetRef": {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"}}
    scaler = create_valid(builtin_object("HorizontalPodAutoscaler", spec=hpa))
    assert scaler["status"] == {"currentMetrics": None, "desiredReplicas": 0}
