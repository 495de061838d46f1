"""Check that object decoding matches Go's typed JSON decoder."""

import copy
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery import schema
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.serializer.decode import (
    DecodeError,
    InexactNumberError,
    decode,
    decode_value,
    fast,
    scalars,
)
from kube32_sim.apimachinery.serializer.decode.diagnose import DiagnosticDecoder
from kube32_sim.apimachinery.serializer.decode.types import GoType
from tests.support.objects import pod_manifest
from tests.support.properties import scale_examples

CORE = "io.k8s.api.core.v1."
POD, NODE, SERVICE, CONFIG_MAP, SECRET = (CORE + kind for kind in ("Pod", "Node", "Service", "ConfigMap", "Secret"))
DEPLOYMENT = "io.k8s.api.apps.v1.Deployment"
CRD = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.CustomResourceDefinition"


def zero_value(schema_key: str) -> dict[str, Any]:
    """Return Go's serialization of an empty object, such as `{"metadata": {}, "spec": {}, "status": {}}`."""
    return decode_value({}, schema_key)[0]


def decoded_container(**container: Any) -> Any:
    body = pod_manifest(containers=[{"name": "a", **container}])
    return decode_value(body, POD)[0]["spec"]["containers"][0]


@pytest.mark.parametrize(
    ("key", "value", "found", "field", "expected"),
    [
        (CONFIG_MAP, {"data": {"n": 5}}, "number", "ConfigMap.data", "string"),
        (CONFIG_MAP, {"data": "text"}, "string", "ConfigMap.data", "map[string]string"),
        (CONFIG_MAP, {"data": ["x"]}, "array", "ConfigMap.data", "map[string]string"),
        (CONFIG_MAP, {"metadata": "text"}, "string", "ConfigMap.metadata", "v1.ObjectMeta"),
        (CONFIG_MAP, {"metadata": {"name": 7}}, "number", "ObjectMeta.metadata.name", "string"),
        (CONFIG_MAP, {"metadata": {"labels": {"x": True}}}, "bool", "ObjectMeta.metadata.labels", "string"),
        (
            CONFIG_MAP,
            {"metadata": {"creationTimestamp": 5}},
            "number",
            "ObjectMeta.metadata.creationTimestamp",
            "string",
        ),
        (POD, {"spec": {"containers": {"name": "x"}}}, "object", "PodSpec.spec.containers", "[]v1.Container"),
        (POD, pod_manifest({"image": 1.5}), "number", "Container.spec.containers.image", "string"),
        (
            POD,
            pod_manifest({"imagePullPolicy": 1}),
            "number",
            "Container.spec.containers.imagePullPolicy",
            "v1.PullPolicy",
        ),
        (
            POD,
            pod_manifest({"resources": {"limits": []}}),
            "array",
            "ResourceRequirements.spec.containers.resources.limits",
            "v1.ResourceList",
        ),
        (
            POD,
            pod_manifest({"livenessProbe": {"httpGet": {"port": 1.5}}}),
            "number 1.5",
            "HTTPGetAction.spec.containers.livenessProbe.httpGet.port",
            "int32",
        ),
        (DEPLOYMENT, {"spec": {"replicas": "two"}}, "string", "DeploymentSpec.spec.replicas", "int32"),
        (
            DEPLOYMENT,
            {"spec": {"replicas": 3_000_000_000}},
            "number 3000000000",
            "DeploymentSpec.spec.replicas",
            "int32",
        ),
        (DEPLOYMENT, {"spec": {"paused": 1}}, "number", "DeploymentSpec.spec.paused", "bool"),
        (SECRET, {"data": {"a": 1}}, "number", "Secret.data", "[]uint8"),
    ],
)
def test_type_errors_match_go(key: str, value: dict[str, Any], found: str, field: str, expected: str) -> None:
    with pytest.raises(DecodeError) as raised:
        decode_value(value, key)
    assert str(raised.value) == f"json: cannot unmarshal {found} into Go struct field {field} of type {expected}"


def test_first_type_error_is_reported_unless_a_quantity_is_invalid() -> None:
    two_errors = {"data": {"n": 5}, "metadata": {"name": 7}}
    with pytest.raises(DecodeError, match=r"ConfigMap\.data"):
        decode_value(two_errors, CONFIG_MAP)
    with pytest.raises(DecodeError, match="quantities must match"):
        decode_value(pod_manifest({"resources": {"limits": {"cpu": "12Zb"}}}) | {"metadata": {"name": 7}}, POD)


@pytest.mark.parametrize("value", [True, [1], {"a": 1}, "", "12Zb"])
def test_invalid_quantity_is_rejected(value: Any) -> None:
    with pytest.raises(DecodeError, match="quantities must match the regular expression"):
        decoded_container(resources={"limits": {"cpu": value}})


def test_decode_error_becomes_400() -> None:
    with pytest.raises(ApiError) as raised:
        decode({"data": {"n": 5}}, CONFIG_MAP, "ConfigMap", "v1")
    assert raised.value.code == 400
    assert raised.value.message.startswith('ConfigMap in version "v1" cannot be handled as a ConfigMap: json: cannot')


@pytest.mark.parametrize(
    ("given", "written"),
    [
        ({"cpu": "1000m"}, {"cpu": "1"}),
        ({"cpu": 1.5}, {"cpu": "1500m"}),
        ({"cpu": 2}, {"cpu": "2"}),
        ({"memory": " 1024Mi "}, {"memory": "1Gi"}),
        ({"cpu": None}, {"cpu": "0"}),
    ],
)
def test_quantities_are_canonicalized(given: dict[str, Any], written: dict[str, Any]) -> None:
    assert decoded_container(resources={"limits": given})["resources"] == {"limits": written}


def test_exact_numbers_preserve_quantity_text() -> None:
    value = pod_manifest({"resources": {"limits": {"cpu": scalars.ExactNumber("1e3")}}})
    assert decode_value(value, POD)[0]["spec"]["containers"][0]["resources"] == {"limits": {"cpu": "1e3"}}
    with pytest.raises(InexactNumberError):
        decode_value(pod_manifest({"resources": {"limits": {"cpu": 1000.0}}}), POD, exact=True)


def test_unknown_fields_are_dropped_and_reported_in_input_order() -> None:
    value = {
        "metadata": {"lables": {}},
        "spec": {"template": {"spec": {"containers": [{"name": "a", "imag": "x"}]}}, "replica": 3},
        "Kind2": 1,
    }
    decoded, unknown = decode_value(value, DEPLOYMENT)
    assert unknown == ["metadata.lables", "spec.template.spec.containers[0].imag", "spec.replica", "Kind2"]
    assert decoded["metadata"] == {}
    assert decoded["spec"]["template"]["spec"]["containers"] == [{"name": "a", "resources": {}}]


def test_field_names_are_case_sensitive() -> None:
    assert decode_value({"Data": {"a": "b"}}, CONFIG_MAP) == ({"metadata": {}}, ["Data"])


def test_unknown_field_reports_are_limited_to_100() -> None:
    assert len(decode_value({f"x{n}": 1 for n in range(500)}, CONFIG_MAP)[1]) == 100


def test_nulls_and_omitempty_zero_values_are_dropped() -> None:
    value = {
        "metadata": {"creationTimestamp": None, "labels": {}, "name": ""},
        "spec": {
            "hostNetwork": False,
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 0,
            "nodeName": "",
            "runtimeClassName": "",
            "tolerations": [],
            "nodeSelector": {},
            "securityContext": {},
            "affinity": None,
            "containers": [],
        },
        "status": None,
    }
    assert decode_value(value, POD)[0] == {
        "metadata": {},
        "spec": {
            "automountServiceAccountToken": False,
            "terminationGracePeriodSeconds": 0,
            "runtimeClassName": "",
            "securityContext": {},
        },
        "status": {},
    }


def test_nulls_in_lists_and_maps_are_zero_values() -> None:
    assert decode_value({"data": {"a": None}}, CONFIG_MAP)[0]["data"] == {"a": ""}
    assert decoded_container(args=["x", None])["args"] == ["x", ""]
    assert decoded_container(env=[None])["env"] == [{"name": ""}]


def test_fields_without_omitempty_get_zero_values() -> None:
    assert decoded_container() == {"name": "a", "resources": {}}
    assert zero_value(SERVICE) == {"metadata": {}, "spec": {}, "status": {"loadBalancer": {}}}
    assert zero_value(NODE)["status"]["daemonEndpoints"] == {"kubeletEndpoint": {"Port": 0}}
    assert zero_value(NODE)["status"]["nodeInfo"]["osImage"] == ""
    assert zero_value("io.k8s.api.apps.v1.ReplicaSet")["status"] == {"replicas": 0}
    assert zero_value(DEPLOYMENT)["spec"] == {"strategy": {}, "template": {"metadata": {}, "spec": {}}}
    event = zero_value(CORE + "Event")
    assert event["reportingComponent"] == ""
    assert "reportingInstance" not in zero_value("io.k8s.api.events.v1.Event")


def test_missing_non_pointer_times_become_null() -> None:
    event = zero_value(CORE + "Event")
    assert [event[name] for name in ("eventTime", "firstTimestamp", "lastTimestamp")] == [None] * 3
    condition = {"type": "Ready", "status": "True", "lastTransitionTime": "2024-01-01T00:00:00Z"}
    decoded, _ = decode_value(condition, CORE + "PodCondition")
    assert decoded == condition | {"lastProbeTime": None}
    assert "startTime" not in zero_value(CORE + "PodStatus")
    assert zero_value("io.k8s.api.apps.v1.Deployment")["spec"]["template"]["metadata"] == {}


def test_decode_preserves_key_order_and_copies_input() -> None:
    value = {"data": {"z": "1", "a": "2"}, "metadata": {"name": "x", "labels": {"b": "1", "a": "2"}}}
    before = copy.deepcopy(value)
    decoded, _ = decode_value(value, CONFIG_MAP)
    assert list(decoded) == ["data", "metadata"]
    assert list(decoded["data"]) == ["z", "a"]
    decoded["data"]["new"] = "x"
    decoded["metadata"]["labels"]["new"] = "x"
    assert value == before


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("!!", "illegal base64 data at input byte 0"),
        ("YWJ$", "illegal base64 data at input byte 3"),
        ("YQ==YQ==", "illegal base64 data at input byte 4"),
        ("YQ=", "illegal base64 data at input byte 3"),
        ("YWJjZ", "illegal base64 data at input byte 4"),
    ],
)
def test_invalid_base64_error_reports_offset(text: str, message: str) -> None:
    with pytest.raises(DecodeError) as raised:
        decode_value({"data": {"a": text}}, SECRET)
    assert str(raised.value) == message


@pytest.mark.parametrize(
    ("text", "written"), [("", ""), ("YWJj", "YWJj"), ("YQ==", "YQ=="), ("YW\nJj\r\n", "YWJj"), ("YR==", "YQ==")]
)
def test_base64_is_canonicalized(text: str, written: str) -> None:
    assert decode_value({"data": {"a": text}}, SECRET)[0]["data"] == {"a": written}


def test_bytes_accept_number_array() -> None:
    assert decode_value({"data": {"a": [97, 98]}}, SECRET)[0]["data"] == {"a": "YWI="}


def test_crd_schema_drops_unknown_keywords() -> None:
    inner = {
        "type": "object",
        "x-kubernetes-preserve-unknown-fields": True,
        "nullable": False,
        "properties": {"a": {"type": "array", "items": {"type": "string", "odd": 1}}, "b": {"default": {"x": None}}},
        "additionalProperties": False,
        "odd": 1,
    }
    value = {"spec": {"versions": [{"name": "v1", "schema": {"openAPIV3Schema": inner}}]}}
    decoded, unknown = decode_value(value, CRD)
    assert decoded["spec"]["versions"][0]["schema"]["openAPIV3Schema"] == {
        "type": "object",
        "x-kubernetes-preserve-unknown-fields": True,
        "properties": {"a": {"type": "array", "items": {"type": "string"}}, "b": {"default": {"x": None}}},
        "additionalProperties": False,
    }
    assert unknown == ["spec.versions[0].schema.openAPIV3Schema.odd"]


def test_deep_nesting_is_rejected() -> None:
    deep: dict[str, Any] = {}
    for _ in range(3000):
        deep = {"not": deep}
    with pytest.raises(DecodeError, match="exceeded max depth"):
        decode_value({"spec": {"versions": [{"schema": {"openAPIV3Schema": deep}}]}}, CRD)


def test_strategic_merge_errors_use_converter_messages() -> None:
    def message(value: Any, key: str = CONFIG_MAP) -> str:
        with pytest.raises(DecodeError) as raised:
            decode_value(value, key, converting=True)
        return str(raised.value)

    assert message({"data": {"a": 5}}) == "cannot convert int64 to string"
    assert message({"data": {"a": 5.5}}) == "unrecognized type: string"
    assert message({"data": {"a": ["b"]}}) == "unrecognized type: string"
    assert message({"spec": {"replicas": "x"}}, DEPLOYMENT) == "unrecognized type: int32"
    assert message({"spec": {"replicas": 1.5}}, DEPLOYMENT) == "cannot convert float64 to int32"
    assert message({"spec": {"paused": 1}}, DEPLOYMENT) == "unrecognized type: bool"
    assert message({"data": "x"}) == "cannot restore map from string"
    assert message({"metadata": 1}) == "cannot restore struct from: int64"
    assert message({"spec": {"containers": "x"}}, POD) == "cannot restore slice from string"
    assert message(pod_manifest({"resources": {"limits": {"cpu": "x"}}}), POD).startswith("quantities must match")


SCALARS: st.SearchStrategy[Any] = (
    st.none() | st.booleans() | st.integers(-(2**70), 2**70) | st.floats() | st.text(max_size=5) | st.just("1Gi")
)
NAMES = (
    "metadata spec status name labels containers env value ports resources limits template replicas selector "
    "data image annotations volumes conditions type httpGet port odd creationTimestamp"
)
JSON = st.recursive(
    SCALARS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(NAMES.split()), inner, max_size=4),
    max_leaves=25,
)


@pytest.mark.slow
@settings(max_examples=300)
@given(JSON, st.sampled_from([POD, DEPLOYMENT, SECRET, NODE, CRD, SERVICE]))
def test_decoding_is_idempotent_or_raises_decode_error(value: Any, key: str) -> None:
    try:
        decoded, _ = decode_value(value, key)
    except DecodeError:
        return
    redecoded, unknown = decode_value(decoded, key)
    assert unknown == []
    assert redecoded == decoded


@settings(max_examples=scale_examples(200))
@given(JSON, st.sampled_from([POD, DEPLOYMENT, SERVICE]))
def test_fast_decoder_matches_diagnostic_decoder(value: Any, key: str) -> None:
    try:
        fast_result = fast.get_struct_decoder(key)(value)
    except fast.SlowPathRequiredError:
        return
    diagnostic = DiagnosticDecoder()
    assert diagnostic.decode(GoType("struct", "v1.X", key), value) == fast_result
    assert diagnostic.error is None
    assert not diagnostic.unknown


def test_zero_value_of_every_kind_round_trips() -> None:
    for key, definition in schema.get_all_definitions().items():
        if "x-kubernetes-group-version-kind" in definition and "properties" in definition:
            decoded = zero_value(key)
            assert decode_value(decoded, key) == (decoded, [])
