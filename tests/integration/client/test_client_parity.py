"""Test that the in-process client and the HTTP client behave identically."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import (
    CLOCKS,
    CONFIG_MAPS,
    DEPLOYMENTS,
    ENDPOINTS,
    EVENTS,
    NAMESPACES,
    NODES,
    PODS,
    REPLICA_SETS,
    SERVICES,
    Client,
    Resource,
    WatchEvent,
)
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from tests.support.objects import config_map, deployment, node, pod, replica_set, service
from tests.support.stores import check_consistency
from tests.support.waiting import WAIT_TIMEOUT, eventually

NEW_EVENTS = Resource("events.k8s.io", "v1", "events")
SCALERS = [Resource("autoscaling", version, "horizontalpodautoscalers") for version in ("v1", "v2")]
REVIEWS = Resource("authorization.k8s.io", "v1", "selfsubjectaccessreviews")
FAULTS = Resource("sim.kube32.io", "v1alpha1", "faultscenarios")
GENERATED_FIELDS = ("uid", "creationTimestamp", "resourceVersion")


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Engine]:
    """A cluster that runs only the Endpoints controller."""
    async with Engine(nodes=0, controllers="endpoints", clock="virtual") as started:
        yield started
        check_consistency(started.store)


@pytest_asyncio.fixture(params=["in process", "over HTTP"])
async def client(cluster: Engine, request: pytest.FixtureRequest) -> AsyncIterator[Client]:
    if request.param == "in process":
        yield cluster.client
        return
    async with HttpClient(cluster.access, retry_reads=False) as over_http:
        yield over_http


def strip_generated_fields(obj: JsonObject) -> JsonObject:
    metadata = {key: value for key, value in obj["metadata"].items() if key not in GENERATED_FIELDS}
    return {**obj, "metadata": metadata}


async def result_or_status(request: Awaitable[Any]) -> Any:
    try:
        return await request
    except ApiError as error:
        return error.to_status()


async def take(events: AsyncIterator[WatchEvent], count: int) -> list[WatchEvent]:
    """Return the next `count` events, skipping the bookmarks that only HTTP watches receive."""
    received: list[WatchEvent] = []
    async with asyncio.timeout(WAIT_TIMEOUT):
        async for event in events:
            if event.type != "BOOKMARK":
                received.append(event)
            if len(received) == count:
                break
    return received


def summarize(events: Iterable[WatchEvent]) -> list[tuple[str, str]]:
    return [(event.type, event.object["metadata"]["name"]) for event in events]


async def test_client_supports_create_get_list_update_patch_and_delete(client: Client) -> None:
    created = await client.create(CONFIG_MAPS, "default", config_map("a", k="1"))
    assert (created["kind"], created["apiVersion"], created["data"]) == ("ConfigMap", "v1", {"k": "1"})
    assert await client.get(CONFIG_MAPS, "default", "a") == created
    listed = await client.list(CONFIG_MAPS, "default")
    assert [strip_generated_fields(item)["data"] for item in listed.items] == [{"k": "1"}]
    assert int(listed.resource_version) >= int(created["metadata"]["resourceVersion"])
    updated = await client.update(CONFIG_MAPS, "default", {**created, "data": {"k": "2"}})
    assert updated["data"] == {"k": "2"}
    merged = await client.patch(CONFIG_MAPS, "default", "a", {"data": {"l": "3", "k": None}})
    assert merged["data"] == {"l": "3"}
    status = await client.delete(CONFIG_MAPS, "default", "a")
    assert status == {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": {"name": "a", "kind": "configmaps", "uid": created["metadata"]["uid"]},
    }
    assert (await client.list(CONFIG_MAPS, "default")).items == []


async def test_strategic_patch_merges_lists_by_key(client: Client) -> None:
    await client.create(PODS, "default", pod("p"))
    patch = {"spec": {"containers": [{"name": "c", "image": "other"}]}, "metadata": {"labels": {"a": "b"}}}
    patched = await client.patch(PODS, "default", "p", patch, kind="strategic")
    assert [c["image"] for c in patched["spec"]["containers"]] == ["other"]
    assert patched["spec"]["containers"][0]["terminationMessagePath"] == "/dev/termination-log"


async def test_client_supports_pod_status_binding_and_eviction_subresources(client: Client) -> None:
    await client.create(PODS, "default", pod("p"))
    status = await client.patch(PODS, "default", "p", {"status": {"phase": "Running"}}, subresource="status")
    assert status["status"]["phase"] == "Running"
    put = await client.update(PODS, "default", {**status, "status": {"phase": "Failed"}}, subresource="status")
    assert put["status"]["phase"] == "Failed"
    binding = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n1"}}
    bound = await client.create(PODS, "default", binding, subresource="binding", name="p")
    assert (bound["kind"], bound["status"], bound["code"]) == ("Status", "Success", 201)
    eviction = {"metadata": {"name": "p"}}
    evicted = await client.create(PODS, "default", eviction, subresource="eviction", name="p")
    assert (evicted["kind"], evicted["status"]) == ("Status", "Success")


async def test_scale_subresource_supports_patch_and_update(client: Client) -> None:
    await client.create(REPLICA_SETS, "default", replica_set("r", 1))
    scaled = await client.patch(REPLICA_SETS, "default", "r", {"spec": {"replicas": 4}}, subresource="scale")
    assert (scaled["kind"], scaled["spec"]) == ("Scale", {"replicas": 4})
    result = await client.update(REPLICA_SETS, "default", {**scaled, "spec": {"replicas": 2}}, subresource="scale")
    assert (result["kind"], result["spec"]) == ("Scale", {"replicas": 2})
    assert (await client.get(REPLICA_SETS, "default", "r"))["spec"]["replicas"] == 2


async def test_pod_deletion_returns_the_pod(client: Client) -> None:
    await client.create(PODS, "default", pod("p", spec={"nodeName": "n1"}))
    marked = await client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 7})
    assert (marked["kind"], marked["metadata"]["deletionGracePeriodSeconds"]) == ("Pod", 7)
    deleted = await client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    assert deleted["kind"] == "Pod"


async def test_cluster_scoped_objects_support_create_patch_and_list(client: Client) -> None:
    await client.create(NODES, "", node("n1"))
    await client.patch(NODES, "", "n1", {"spec": {"unschedulable": True}})
    assert [item["spec"]["unschedulable"] for item in (await client.list(NODES)).items] == [True]


async def test_list_at_past_revision_succeeds_and_future_revision_times_out(client: Client) -> None:
    await client.create(CONFIG_MAPS, "default", config_map("a"))
    before = await client.list(CONFIG_MAPS, "default")
    await client.create(CONFIG_MAPS, "default", config_map("b"))
    past = await client.list(CONFIG_MAPS, "default", at=before.resource_version)
    assert past == before
    future = str(int(before.resource_version) + 1000)
    status = await result_or_status(client.list(CONFIG_MAPS, "default", at=future))
    assert (status["code"], status["reason"]) == (504, "Timeout")


async def test_list_filters_by_label_and_field_selectors(client: Client) -> None:
    for name, labels in (("a", {"app": "x"}), ("b", {"app": "y"}), ("c", {})):
        await client.create(PODS, "default", pod(name, labels=labels, spec={"nodeName": "n-" + name}))

    async def names(**selectors: str) -> list[str]:
        return [item["metadata"]["name"] for item in (await client.list(PODS, **selectors)).items]

    assert await names(label_selector="app in (x,z)") == ["a"]
    assert await names(label_selector="app") == ["a", "b"]
    assert await names(field_selector="spec.nodeName=n-c") == ["c"]
    assert await names(field_selector="spec.nodeName!=n-c") == ["a", "b"]
    assert await names(field_selector="metadata.name!=a", label_selector="app!=y") == ["c"]


async def test_events_and_hpas_convert_between_api_versions(client: Client) -> None:
    involved = {"kind": "Pod", "namespace": "default", "name": "p"}
    event = {"metadata": {"name": "e"}, "involvedObject": involved, "reason": "R", "message": "m", "type": "Normal"}
    await client.create(EVENTS, "default", {**event, "count": 3})
    new = await client.get(NEW_EVENTS, "default", "e")
    assert (new["apiVersion"], new["note"], new["deprecatedCount"]) == ("events.k8s.io/v1", "m", 3)
    assert "message" not in (await client.list(NEW_EVENTS, "default")).items[0]
    async with client.watch(NEW_EVENTS, "default") as events:
        assert (await take(events, 1))[0].object["note"] == "m"
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 5}
    target = {"targetCPUUtilizationPercentage": 70}
    await client.create(SCALERS[0], "default", {"metadata": {"name": "h"}, "spec": {**spec, **target}})
    metric = (await client.get(SCALERS[1], "default", "h"))["spec"]["metrics"][0]
    assert metric["resource"]["target"]["averageUtilization"] == 70
    patch = {"spec": {"targetCPUUtilizationPercentage": 50}}
    assert (await client.patch(SCALERS[0], "default", "h", patch))["spec"]["targetCPUUtilizationPercentage"] == 50


async def test_access_review_returns_result_without_being_stored(client: Client, cluster: Engine) -> None:
    before = cluster.store.revision
    review = {"metadata": {}, "spec": {"resourceAttributes": {"verb": "get", "resource": "pods"}}}
    assert (await client.create(REVIEWS, "", review))["status"]["allowed"] is True
    assert cluster.store.revision == before


async def test_local_access_review_takes_the_namespace_of_its_request(client: Client) -> None:
    reviews = Resource("authorization.k8s.io", "v1", "localsubjectaccessreviews")
    spec = {"user": "ann", "resourceAttributes": {"namespace": "default", "verb": "get", "resource": "pods"}}
    assert (await client.create(reviews, "default", {"spec": spec}))["metadata"]["namespace"] == "default"


async def test_legacy_binding_binds_its_pod(client: Client) -> None:
    await client.create(PODS, "default", pod("a", spec={"schedulerName": "other"}))
    binding = {"metadata": {"name": "a"}, "target": {"name": "n"}}
    await client.create(Resource("", "v1", "bindings"), "default", binding)
    assert (await client.get(PODS, "default", "a"))["spec"]["nodeName"] == "n"


FailingRequest = Callable[[Client], Awaitable[Any]]
FAILURES: dict[str, FailingRequest] = {
    "not found": lambda c: c.get(CONFIG_MAPS, "default", "none"),
    "exists": lambda c: c.create(CONFIG_MAPS, "default", config_map("there")),
    "invalid": lambda c: c.create(CONFIG_MAPS, "default", config_map("Not A Name")),
    "no name": lambda c: c.create(CONFIG_MAPS, "default", {"metadata": {}}),
    "wrong type": lambda c: c.create(CONFIG_MAPS, "default", {"metadata": {"name": "a"}, "data": {"k": 1}}),
    "wrong type of spec": lambda c: c.create(PODS, "default", {"metadata": {"name": "a"}, "spec": "x"}),
    "version on create": lambda c: c.create(
        CONFIG_MAPS, "default", {"metadata": {"name": "a", "resourceVersion": "1"}}
    ),
    "other namespace": lambda c: c.create(CONFIG_MAPS, "default", {"metadata": {"name": "a", "namespace": "other"}}),
    "no namespace": lambda c: c.create(CONFIG_MAPS, "nowhere", config_map("a")),
    "stale": lambda c: c.update(CONFIG_MAPS, "default", {"metadata": {"name": "there", "resourceVersion": "1"}}),
    "update of missing object": lambda c: c.update(CONFIG_MAPS, "default", config_map("none")),
    "patch of missing object": lambda c: c.patch(CONFIG_MAPS, "default", "none", {"data": {}}),
    "patch of the name": lambda c: c.patch(CONFIG_MAPS, "default", "there", {"metadata": {"name": "b"}}),
    "patch of type": lambda c: c.patch(CONFIG_MAPS, "default", "there", {"data": {"k": 1}}),
    "bad strategic patch": lambda c: c.patch(PODS, "default", "pod", {"spec": {"containers": "x"}}, kind="strategic"),
    "immutable": lambda c: c.patch(PODS, "default", "pod", {"spec": {"nodeName": "n2"}}),
    "delete of missing object": lambda c: c.delete(CONFIG_MAPS, "default", "none"),
    "uid precondition": lambda c: c.delete(CONFIG_MAPS, "default", "there", options={"preconditions": {"uid": "x"}}),
    "bad options": lambda c: c.delete(CONFIG_MAPS, "default", "there", options={"propagationPolicy": "Sometimes"}),
    "bad option type": lambda c: c.delete(CONFIG_MAPS, "default", "there", options={"gracePeriodSeconds": "5"}),
    "label selector": lambda c: c.list(CONFIG_MAPS, "default", label_selector="a in"),
    "field selector": lambda c: c.list(PODS, "default", field_selector="spec.image=x"),
    "unknown type": lambda c: c.list(Resource("", "v1", "nothings")),
    "status of missing object": lambda c: c.patch(PODS, "default", "none", {"status": {}}, subresource="status"),
    "binding twice": lambda c: c.create(
        PODS, "default", {"metadata": {"name": "pod"}, "target": {"name": "n2"}}, subresource="binding", name="pod"
    ),
    "eviction of missing object": lambda c: c.create(
        PODS, "default", {"metadata": {"name": "none"}}, subresource="eviction", name="none"
    ),
    "scale below 0": lambda c: c.patch(REPLICA_SETS, "default", "set", {"spec": {"replicas": -1}}, subresource="scale"),
    "computed": lambda c: c.create(ENDPOINTS, "default", {"metadata": {"name": "e"}}),
    "computed patch": lambda c: c.patch(ENDPOINTS, "default", "e", {"metadata": {}}),
    "computed delete": lambda c: c.delete(ENDPOINTS, "default", "e"),
    "system namespace": lambda c: c.delete(NAMESPACES, "", "default"),
    "review": lambda c: c.create(REVIEWS, "", {"spec": {}}),
    "patch missing scenario": lambda c: c.patch(FAULTS, "", "cluster", {"spec": {"seed": 1}}),
    "update with empty scenario": lambda c: c.update(FAULTS, "", {"metadata": {"name": "cluster"}, "spec": {}}),
    "unknown scenario field": lambda c: c.create(FAULTS, "", {"metadata": {"name": "cluster"}, "spec": {"sed": 1}}),
    "patch clock": lambda c: c.patch(CLOCKS, "", "cluster", {"metadata": {}}),
    "update clock": lambda c: c.update(CLOCKS, "", {"metadata": {"name": "cluster"}}),
    "list previews": lambda c: c.list(Resource("sim.kube32.io", "v1alpha1", "schedulingpreviews")),
}


async def test_fault_scenario_can_be_created_patched_and_updated(client: Client) -> None:
    rule = {"name": "r", "match": {"resources": ["nothings"]}, "effect": {"status": 429}}
    await client.create(FAULTS, "", {"metadata": {"name": "cluster"}, "spec": {"rules": [rule]}})
    patched = await client.patch(FAULTS, "", "cluster", {"spec": {"seed": 3}})
    assert (patched["kind"], patched["spec"]["seed"]) == ("FaultScenario", 3)
    updated = await client.update(FAULTS, "", {"metadata": {"name": "cluster"}, "spec": {"seed": 4, "rules": [rule]}})
    assert (updated["spec"]["seed"], updated["status"]["requests"]) == (4, 0)
    assert (await client.get(FAULTS, "", "cluster"))["spec"] == updated["spec"]


@pytest.mark.sample(10)
@pytest.mark.parametrize("failing", FAILURES.values(), ids=FAILURES)
async def test_both_clients_return_the_same_errors(cluster: Engine, failing: FailingRequest) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", config_map("there"))
    await cluster.client.create(PODS, "default", pod("pod", spec={"nodeName": "n1"}))
    await cluster.client.create(REPLICA_SETS, "default", replica_set("set"))
    before = cluster.store.revision
    async with HttpClient(cluster.access, retry_reads=False) as over_http:
        local, remote = await result_or_status(failing(cluster.client)), await result_or_status(failing(over_http))
    assert local["status"] == "Failure"
    assert {key: value for key, value in local.items() if value} == {
        key: value for key, value in remote.items() if value
    }
    assert cluster.store.revision == before


async def test_watch_starts_with_existing_objects(client: Client) -> None:
    await client.create(CONFIG_MAPS, "default", config_map("a"))
    for since in ("", "0"):
        async with client.watch(CONFIG_MAPS, "default", resource_version=since) as events:
            assert summarize(await take(events, 1)) == [("ADDED", "a")]


async def test_watch_resumes_from_list_resource_version(client: Client) -> None:
    await client.create(CONFIG_MAPS, "default", config_map("a"))
    since = (await client.list(CONFIG_MAPS, "default")).resource_version
    await client.patch(CONFIG_MAPS, "default", "a", {"data": {"k": "v"}})
    async with client.watch(CONFIG_MAPS, "default", resource_version=since) as events:
        await client.create(CONFIG_MAPS, "default", config_map("b"))
        await client.delete(CONFIG_MAPS, "default", "a")
        received = await take(events, 3)
    assert summarize(received) == [("MODIFIED", "a"), ("ADDED", "b"), ("DELETED", "a")]
    revisions = [int(event.object["metadata"]["resourceVersion"]) for event in received]
    assert revisions == sorted(set(revisions))
    assert {(event.object["kind"], event.object["apiVersion"]) for event in received} == {("ConfigMap", "v1")}


async def test_watch_filters_by_label_and_field_selectors(client: Client) -> None:
    async with client.watch(PODS, field_selector="spec.nodeName=n1", label_selector="app=x") as events:
        await client.create(PODS, "default", pod("a", labels={"app": "x"}, spec={"nodeName": "n1"}))
        await client.create(PODS, "default", pod("b", labels={"app": "x"}, spec={"nodeName": "n2"}))
        await client.patch(PODS, "default", "a", {"metadata": {"labels": {"app": "y"}}})
        await client.patch(PODS, "default", "a", {"metadata": {"labels": {"app": "x"}}})
        assert summarize(await take(events, 3)) == [("ADDED", "a"), ("DELETED", "a"), ("ADDED", "a")]


async def test_expired_watch_receives_error_event(client: Client, cluster: Engine) -> None:
    await client.create(CONFIG_MAPS, "default", config_map("a"))
    cluster.store.compact(cluster.store.revision)
    async with client.watch(CONFIG_MAPS, "default", resource_version="2") as events:
        received = [event async for event in events]
    assert [event.type for event in received] == ["ERROR"]
    assert (received[0].object["code"], received[0].object["reason"]) == (410, "Expired")
    assert received[0].object["message"] == f"too old resource version: 2 ({cluster.store.revision})"


@pytest.mark.parametrize("since", ["x", "-1", "1.5", "999999999", "9" * 30])
async def test_watch_rejects_invalid_resource_version(cluster: Engine, since: str) -> None:
    async def watch(client: Client) -> None:
        async with client.watch(CONFIG_MAPS, "default", resource_version=since):
            raise AssertionError("the watch should have been rejected")

    async with HttpClient(cluster.access, retry_reads=False) as over_http:
        assert await result_or_status(watch(cluster.client)) == await result_or_status(watch(over_http))


async def test_closed_watch_is_unregistered(client: Client, cluster: Engine) -> None:
    async with client.watch(CONFIG_MAPS) as events:
        await client.create(CONFIG_MAPS, "default", config_map("a"))
        await take(events, 1)
        assert cluster.broadcaster.count_watchers() == 1
    await eventually(lambda: cluster.broadcaster.count_watchers() == 0, "the watch is closed")


async def test_endpoints_watch_starts_with_current_state(client: Client) -> None:
    await client.create(SERVICES, "default", service("s", {"app": "x"}))
    async with client.watch(ENDPOINTS, "default", field_selector="metadata.name=s") as events:
        assert summarize(await take(events, 1)) == [("ADDED", "s")]
        await client.create(PODS, "default", pod("p", labels={"app": "x"}, spec={"nodeName": "n1"}))
        status = {"phase": "Running", "podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}]}
        await client.patch(PODS, "default", "p", {"status": status}, subresource="status")
        changed = (await take(events, 1))[0]
    assert changed.object["subsets"][0]["notReadyAddresses"][0]["ip"] == "10.0.0.1"


async def test_modifying_returned_objects_does_not_affect_store(client: Client) -> None:
    manifest = deployment("d")
    created = await client.create(DEPLOYMENTS, "default", manifest)
    got = await client.get(DEPLOYMENTS, "default", "d")
    listed = (await client.list(DEPLOYMENTS, "default")).items[0]
    async with client.watch(DEPLOYMENTS, "default") as events:
        watched = (await take(events, 1))[0].object
    copies: list[JsonObject] = [created, got, listed, watched, manifest]
    for copy in copies:
        copy["spec"]["template"]["spec"]["containers"][0]["image"] = "spoiled"
        copy["metadata"]["name"] = "spoiled"
    result = await client.get(DEPLOYMENTS, "default", "d")
    assert result["spec"]["template"]["spec"]["containers"][0]["image"] == "i"
