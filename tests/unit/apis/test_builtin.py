"""Check the built-in resource table against the Kubernetes schemas."""

from typing import Any

import pytest

from kube32_sim.apimachinery.meta import build_field_reader, format_field_value, get_nested, get_storage_key
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.schema import find_definition_key, get_all_definitions, get_definition_keys_by_kind
from kube32_sim.apis import sim
from kube32_sim.apis.builtin import build_builtin_table, get_deprecation_warning, pluralize_kind
from tests.support.strategies import TABLE, get_type

NOT_SERVED = {"APIGroup", "APIVersions", "Status", "Scale", "TokenRequest", "Eviction"}
"""Stable kinds that are only responses or subresources."""


def test_every_stable_kind_is_served() -> None:
    stable = {
        kind
        for kind, key in get_definition_keys_by_kind().items()
        if "alpha" not in kind[1]
        and "beta" not in kind[1]
        and key.rpartition(".")[2] == kind[2]
        and len(get_all_definitions()[key]["x-kubernetes-group-version-kind"]) == 1
        and not kind[2].endswith("List")
        and kind[2] not in NOT_SERVED
    }
    assert stable == {(r.group, r.version, r.kind) for r in TABLE if r.group != sim.GROUP}


def test_every_resource_type_has_schema() -> None:
    for r in TABLE:
        assert r.schema == find_definition_key(r.group, r.version, r.kind)
        if "list" in r.verbs:
            assert f"{r.schema}List" in get_all_definitions()
        if r.get_subresource("status") is not None:
            assert "status" in get_all_definitions()[r.schema]["properties"]


def test_aliased_types_share_group_resource() -> None:
    assert TABLE.get_by_group_resource(("", "events")) is get_type("", "events")
    assert get_type("events.k8s.io", "events").group_resource == ("", "events")
    assert TABLE.get_by_group_resource(("autoscaling", "horizontalpodautoscalers")).version == "v2"
    assert get_type("autoscaling", "horizontalpodautoscalers").group_resource == (
        "autoscaling",
        "horizontalpodautoscalers",
    )
    assert not get_type("authorization.k8s.io", "subjectaccessreviews").is_stored


def test_pods_have_node_index_and_eviction_subresource() -> None:
    pods = get_type("", "pods")
    assert pods.indexed_fields == ("spec.nodeName",)
    assert set(pods.indexed_fields) <= set(pods.fields)
    assert pods.tracks_generation
    eviction = pods.get_subresource("eviction")
    assert eviction is not None
    assert (eviction.kind, eviction.group, eviction.verbs) == ("Eviction", "policy", ("create",))


@pytest.mark.parametrize(
    ("kind", "plural"),
    [
        ("Pod", "pods"),
        ("Endpoints", "endpoints"),
        ("NetworkPolicy", "networkpolicies"),
        ("Ingress", "ingresses"),
        ("PriorityClass", "priorityclasses"),
        ("IPAddress", "ipaddresses"),
    ],
)
def test_kind_is_pluralized(kind: str, plural: str) -> None:
    assert pluralize_kind(kind) == plural


def test_deprecated_type_has_warning() -> None:
    text = "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"
    assert get_deprecation_warning(get_type("", "endpoints")) == text
    assert get_deprecation_warning(get_type("", "pods")) is None


def test_builtin_table_returns_independent_copies() -> None:
    first, other = build_builtin_table(), build_builtin_table()
    pods = first.get_by_path("", "v1", "pods")
    assert pods is not None
    first.remove(pods)
    assert other.get_by_path("", "v1", "pods") is not None


def field_values(resource_type: ResourceType, obj: Any) -> dict[str, str]:
    return dict(zip(resource_type.fields, build_field_reader(resource_type)(obj), strict=True))


def test_field_reader_extracts_selectable_fields() -> None:
    node = field_values(get_type("", "nodes"), {"spec": {}})
    assert node == {"spec.unschedulable": "false"}
    assert field_values(get_type("", "nodes"), {"spec": {"unschedulable": True}}) == {"spec.unschedulable": "true"}
    assert field_values(get_type("", "secrets"), {"type": "Opaque"}) == {"type": "Opaque"}
    assert field_values(get_type("batch", "jobs"), {"status": {"succeeded": 3}}) == {"status.successful": "3"}
    assert field_values(get_type("", "configmaps"), {"data": {}}) == {}
    pod = {"spec": {"nodeName": "n", "hostNetwork": True}, "status": {"podIPs": [{"ip": "10.0.0.1"}]}}
    values = field_values(get_type("", "pods"), pod)
    assert (values["spec.nodeName"], values["spec.hostNetwork"], values["status.phase"]) == ("n", "true", "")
    assert values["status.podIPs"] == ""
    for event, source in (
        ({"source": {"component": "kubelet"}, "reportingComponent": "c"}, "kubelet"),
        ({"source": {}, "reportingComponent": "c"}, "c"),
    ):
        assert field_values(get_type("", "events"), event)["source"] == source


def test_key_and_field_helpers_format_values() -> None:
    assert get_storage_key(get_type("", "pods"), "ns", "p") == "ns/p"
    assert get_storage_key(get_type("", "nodes"), "", "n") == "n"
    assert get_nested({"a": {"b": 1}}, "a.b") == 1
    assert get_nested({"a": []}, "a.b") is None
    assert [format_field_value(v) for v in ("x", True, 5, None, [])] == ["x", "true", "5", "", ""]
