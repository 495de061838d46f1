"""Test the legacy and aggregated discovery documents."""

import json
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import parse
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType, Subresource
from kube32_sim.apimachinery.serializer.negotiation import DEFAULT_FORMAT, NegotiatedFormat
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.endpoints.discovery import DiscoveryHandler, build_version_info, list_sorted_group_versions
from kube32_sim.version import KUBERNETES_MINOR

AGGREGATED = NegotiatedFormat("discovery", "v2")
CUSTOM_VERBS = ("delete", "deletecollection", "get", "list", "patch", "create", "update", "watch")


def get(discovery: DiscoveryHandler, path: str, accepted: NegotiatedFormat = DEFAULT_FORMAT) -> Any:
    return json.loads(discovery.handle(parse("GET", path), accepted).body)


@pytest.fixture
def table() -> ResourceTable:
    return build_builtin_table()


def widget(version: str = "v1", group: str = "example.com") -> ResourceType:
    return ResourceType(
        group=group,
        version=version,
        kind="Widget",
        plural="widgets",
        singular="widget",
        namespaced=True,
        schema="",
        short_names=("wd",),
        verbs=CUSTOM_VERBS,
        subresources=(Subresource("status", ("get", "patch", "update"), "Widget"),),
        group_resource=(group, "widgets"),
        unstructured=True,
    )


def test_core_group_lists_resources_and_subresources(table: ResourceTable) -> None:
    document = get(DiscoveryHandler(table), "/api/v1")
    assert "apiVersion" not in document
    assert (document["kind"], document["groupVersion"]) == ("APIResourceList", "v1")
    names = [entry["name"] for entry in document["resources"]]
    assert names[:4] == ["bindings", "componentstatuses", "configmaps", "endpoints"]
    entries = {entry["name"]: entry for entry in document["resources"]}
    assert entries["pods"]["storageVersionHash"] == "xPOwRZ+Yhw8="
    assert "shortNames" not in entries["secrets"]
    unhashed = {name for name, entry in entries.items() if "storageVersionHash" not in entry and "/" not in name}
    assert unhashed == {"bindings", "componentstatuses"}
    assert not any("storageVersionHash" in entry for name, entry in entries.items() if "/" in name)


def test_types_that_share_storage_have_same_version_hash(table: ResourceTable) -> None:
    discovery = DiscoveryHandler(table)

    def hash_of(path: str, name: str) -> str:
        resources = get(discovery, path)["resources"]
        return next(entry["storageVersionHash"] for entry in resources if entry["name"] == name)

    events = [hash_of(path, "events") for path in ("/api/v1", "/apis/events.k8s.io/v1")]
    assert events == ["r2yiGXH7wu8="] * 2
    scalers = [hash_of(f"/apis/autoscaling/{version}", "horizontalpodautoscalers") for version in ("v1", "v2")]
    assert scalers == ["qwQve8ut294="] * 2
    assert hash_of("/apis/apps/v1", "deployments") == "8aSe+NMegvE="


def test_read_only_resources_list_no_write_verbs(table: ResourceTable) -> None:
    computed = {("", "endpoints"), ("discovery.k8s.io", "endpointslices")}
    discovery = DiscoveryHandler(table, read_only=computed)
    core = {entry["name"]: entry for entry in get(discovery, "/api/v1")["resources"]}
    assert core["endpoints"]["verbs"] == ["get", "list", "watch"]
    assert "create" in core["services"]["verbs"]
    items = get(discovery, "/apis", AGGREGATED)["items"]
    (group,) = [item for item in items if item["metadata"]["name"] == "discovery.k8s.io"]
    (slices,) = group["versions"][0]["resources"]
    assert slices["verbs"] == ["get", "list", "watch"]


def test_groups_and_versions_are_in_priority_order(table: ResourceTable) -> None:
    discovery = DiscoveryHandler(table)
    groups = get(discovery, "/apis")["groups"]
    assert [group["name"] for group in groups][:3] == ["apiregistration.k8s.io", "apps", "events.k8s.io"]
    autoscaling = get(discovery, "/apis/autoscaling")
    assert autoscaling["apiVersion"] == "v1"
    assert autoscaling["preferredVersion"] == {"groupVersion": "autoscaling/v2", "version": "v2"}
    assert [version["version"] for version in autoscaling["versions"]] == ["v2", "v1"]
    assert get(discovery, "/apis/apps/v1")["apiVersion"] == "v1"


def test_api_root_includes_server_address(table: ResourceTable) -> None:
    document = get(DiscoveryHandler(table, "127.0.0.1:6443"), "/api")
    assert document["versions"] == ["v1"]
    assert document["serverAddressByClientCIDRs"] == [{"clientCIDR": "0.0.0.0/0", "serverAddress": "127.0.0.1:6443"}]


def test_aggregated_discovery_lists_groups_in_priority_order(table: ResourceTable) -> None:
    discovery = DiscoveryHandler(table)
    assert [item["metadata"] for item in get(discovery, "/api", AGGREGATED)["items"]] == [{}]
    groups = get(discovery, "/apis", AGGREGATED)["items"]
    assert [item["metadata"]["name"] for item in groups][:2] == ["apiregistration.k8s.io", "apps"]


def test_discovery_tracks_added_and_removed_custom_types(table: ResourceTable) -> None:
    discovery = DiscoveryHandler(table)
    before = discovery.handle(parse("GET", "/apis"), AGGREGATED)
    assert discovery.handle(parse("GET", "/apis"), AGGREGATED) is before
    resource_type = widget()
    table.add(resource_type)
    assert get(discovery, "/apis/example.com/v1") == {
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": "example.com/v1",
        "resources": [
            {
                "name": "widgets",
                "singularName": "widget",
                "namespaced": True,
                "kind": "Widget",
                "verbs": list(CUSTOM_VERBS),
                "shortNames": ["wd"],
                "storageVersionHash": "gIwvi5rymmg=",
            },
            {
                "name": "widgets/status",
                "singularName": "",
                "namespaced": True,
                "kind": "Widget",
                "verbs": ["get", "patch", "update"],
            },
        ],
    }
    item = get(discovery, "/apis", AGGREGATED)["items"][-1]
    assert item["versions"][0]["resources"][0]["responseKind"] == {
        "group": "example.com",
        "version": "v1",
        "kind": "Widget",
    }
    table.remove(resource_type)
    assert discovery.handle(parse("GET", "/apis"), AGGREGATED) == before


def test_custom_groups_sort_by_name_and_versions_by_priority(table: ResourceTable) -> None:
    for version in ("v1alpha1", "v1beta1", "v1", "other", "v2", "v1beta2"):
        table.add(widget(version, "zebra.example"))
    table.add(widget("v1", "ant.example"))
    groups = list_sorted_group_versions(table)
    assert list(groups)[-2:] == ["ant.example", "zebra.example"]
    assert groups["zebra.example"] == ["v2", "v1", "v1beta2", "v1beta1", "v1alpha1", "other"]


@pytest.mark.parametrize("path", ["/apis/nosuch.example", "/apis/apps/v9", "/api/v2"])
def test_unknown_path_is_not_found(table: ResourceTable, path: str) -> None:
    with pytest.raises(ApiError) as caught:
        DiscoveryHandler(table).handle(parse("GET", path), DEFAULT_FORMAT)
    assert caught.value.code == 404


def test_each_document_has_distinct_etag(table: ResourceTable) -> None:
    discovery = DiscoveryHandler(table)
    tags = {
        discovery.handle(parse("GET", path), response_format).etag
        for path in ("/api", "/apis")
        for response_format in (DEFAULT_FORMAT, AGGREGATED)
    }
    assert len(tags) == 4
    assert all(tag.startswith('"') and tag.endswith('"') for tag in tags)


def test_version_reports_the_served_release() -> None:
    document = build_version_info()
    assert document["gitVersion"].startswith(f"v1.{KUBERNETES_MINOR}.")
    assert document["gitVersion"].endswith("+kube32-sim")
    assert (document["major"], document["minor"]) == ("1", str(KUBERNETES_MINOR))
    assert document["minCompatibilityMinor"] == str(KUBERNETES_MINOR - 1)
    assert all(isinstance(value, str) for value in document.values())
