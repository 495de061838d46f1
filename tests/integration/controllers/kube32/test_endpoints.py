"""Tests for the addresses, ports and slicing of Endpoints and EndpointSlices."""

from collections.abc import Mapping
from typing import Any

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import ENDPOINT_SLICES, ENDPOINTS, NAMESPACES, PODS, SERVICES
from tests.support.objects import pod, service
from tests.support.rules.endpoints import (
    LABELS,
    WEB_SELECTOR,
    addresses,
    create_service,
    next_event,
    slices,
    start_pod,
    verified_addresses,
)
from tests.support.rules.environment import ClusterEnv, MakeEnv, VirtualEnv
from tests.support.rules.scheduling import container, patch_pod_status
from tests.support.wire import connected


@pytest_asyncio.fixture
async def bare(make_env: MakeEnv) -> ClusterEnv:
    """Return a cluster with no nodes and only the endpoints controller, so that tests control pod status."""
    return await make_env(nodes=0, controllers="endpoints,endpointslice")


def with_ports(*ports: tuple[str, int] | tuple[str, int, str]) -> JsonObject:
    """Build a container with ports given as (name, number) or (name, number, protocol)."""
    named = [dict(zip(("name", "containerPort", "protocol"), port, strict=False)) for port in ports]
    return container(ports=named)


async def by_ports(env: ClusterEnv, name: str = "web") -> dict[tuple[int, ...], list[str]]:
    """Return the addresses by port numbers, asserting that Endpoints and EndpointSlices agree."""
    subsets = (await env.client.get(ENDPOINTS, env.namespace, name)).get("subsets") or ()
    from_subsets = {
        tuple(port["port"] for port in subset["ports"]): [item["ip"] for item in subset["addresses"]]
        for subset in subsets
    }
    from_slices = {
        tuple(port["port"] for port in item["ports"]): [endpoint["addresses"][0] for endpoint in item["endpoints"]]
        for item in await slices(env, name)
    }
    assert {ports: ips for ports, ips in from_slices.items() if ports} == from_subsets
    return from_subsets


@pytest.mark.rule("E1")
async def test_endpoints_are_created_and_deleted_with_service(bare: ClusterEnv) -> None:
    obj = await create_service(bare)
    endpoints = await bare.client.get(ENDPOINTS, "default", "web")
    assert "subsets" not in endpoints
    (only,) = await slices(bare)
    assert (only["endpoints"], only["ports"], only["addressType"]) == ([], [], "IPv4")
    metadata = only["metadata"]
    assert metadata["labels"] == {
        "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
        "kubernetes.io/service-name": "web",
    }
    assert [item["uid"] for item in metadata["ownerReferences"]] == [obj["metadata"]["uid"]]
    await bare.client.delete(SERVICES, "default", "web")
    assert await slices(bare) == []
    with pytest.raises(ApiError, match='endpoints "web" not found'):
        await bare.client.get(ENDPOINTS, "default", "web")


@pytest.mark.rule("E1")
@pytest.mark.parametrize("path", ["/api/v1", "/apis/discovery.k8s.io/v1"])
@pytest.mark.parametrize("name", ["existing", "another"])
async def test_writes_to_computed_endpoints_return_405(bare: VirtualEnv, path: str, name: str) -> None:
    await create_service(bare)
    await start_pod(bare, "p", "10.0.0.1")
    (only,) = await slices(bare)
    plural, existing = ("endpoints", "web") if path == "/api/v1" else ("endpointslices", only["metadata"]["name"])
    collection = f"{path}/namespaces/default/{plural}"
    target = existing if name == "existing" else "another"
    obj = {"metadata": {"name": target}, **({} if plural == "endpoints" else {"addressType": "IPv4", "endpoints": []})}
    merge = {"Content_Type": "application/merge-patch+json"}
    async with connected(bare.cluster.port) as wire:
        before = (await wire("GET", collection)).json()["items"]
        responses = [
            await wire("POST", collection, obj),
            await wire("PUT", f"{collection}/{target}", obj),
            await wire("PATCH", f"{collection}/{target}", {"metadata": {"labels": {"a": "b"}}}, **merge),
            await wire("DELETE", f"{collection}/{target}"),
            await wire("DELETE", collection),
            await wire("POST", f"{collection}?dryRun=All", obj),
        ]
        for response in responses:
            assert response.status == 405
            assert response.json()["reason"] == "MethodNotAllowed"
        assert (await wire("GET", collection)).json()["items"] == before


@pytest.mark.all_environments
@pytest.mark.rule("E1", "E5")
async def test_endpoints_watch_matches_get(env: ClusterEnv) -> None:
    await create_service(env)
    async with env.client.watch(ENDPOINTS, env.namespace, field_selector="metadata.name=web") as events:
        assert (await next_event(events)).type == "ADDED"
        await env.client.create(PODS, env.namespace, pod("p", labels=LABELS))

        async def ready() -> list[str]:
            return (await addresses(env))[0]

        reported = await env.until(ready, "the pod's address is listed", env.timings.reconcile)
        seen: list[str] = []
        while not seen:
            event = await next_event(events)
            assert event.type == "MODIFIED"
            subsets = event.object.get("subsets") or ()
            seen = [item["ip"] for subset in subsets for item in subset.get("addresses") or ()]
        assert seen == reported


@pytest.mark.rule("E1")
async def test_irrelevant_pod_changes_emit_no_watch_events(bare: ClusterEnv) -> None:
    await create_service(bare)
    async with bare.client.watch(ENDPOINT_SLICES, "default", label_selector=WEB_SELECTOR) as events:
        assert (await next_event(events)).type == "ADDED"
        await start_pod(bare, "p", "10.0.0.1", ready="False")
        await bare.wait(0)
        await bare.client.patch(PODS, "default", "p", {"metadata": {"annotations": {"a": "b"}}})
        await patch_pod_status(bare, "p", message="of no interest")
        await bare.wait(0)
        await patch_pod_status(bare, "p", conditions=[{"type": "Ready", "status": "True"}])
        await bare.wait(0)
        reported = [await next_event(events) for _ in range(2)]
    flags = [event.object["endpoints"][0]["conditions"]["ready"] for event in reported]
    assert ([event.type for event in reported], flags) == (["MODIFIED", "MODIFIED"], [False, True])


@pytest.mark.rule("E2")
async def test_only_matching_pods_with_ip_in_same_namespace_are_included(bare: ClusterEnv) -> None:
    await bare.client.create(NAMESPACES, "", {"metadata": {"name": "other"}})
    await create_service(bare)
    await bare.client.create(SERVICES, "other", service("web", LABELS))
    await start_pod(bare, "p", "10.0.0.1")
    await start_pod(bare, "without-address")
    await bare.client.create(PODS, "default", pod("unlike", labels={"app": "other"}, spec={"nodeName": "n"}))
    await patch_pod_status(bare, "unlike", phase="Running", podIP="10.0.0.2", podIPs=[{"ip": "10.0.0.2"}])
    assert await verified_addresses(bare) == (["10.0.0.1"], [])
    assert "subsets" not in await bare.client.get(ENDPOINTS, "other", "web")
    await bare.client.patch(PODS, "default", "unlike", {"metadata": {"labels": LABELS}})
    assert await verified_addresses(bare) == (["10.0.0.1"], ["10.0.0.2"])


@pytest.mark.rule("E2")
@pytest.mark.parametrize("spec", [{}, {"type": "ExternalName", "externalName": "a.example", "selector": LABELS}])
async def test_selectorless_and_external_name_services_have_no_endpoints(
    bare: ClusterEnv, spec: Mapping[str, Any]
) -> None:
    manifest = {"metadata": {"name": "web"}, "spec": {"ports": [{"port": 80}], **spec}}
    await bare.client.create(SERVICES, "default", manifest)
    await start_pod(bare, "p", "10.0.0.1")
    for resource in (ENDPOINTS, ENDPOINT_SLICES):  # only the API server's own remain
        assert [obj["metadata"]["name"] for obj in (await bare.client.list(resource)).items] == ["kubernetes"]


@pytest.mark.rule("E2")
async def test_terminating_pod_is_removed_immediately(bare: ClusterEnv) -> None:
    await create_service(bare)
    for number in (1, 2):
        await start_pod(bare, f"p{number}", f"10.0.0.{number}")
    await bare.client.delete(PODS, "default", "p1")
    assert "deletionTimestamp" in (await bare.client.get(PODS, "default", "p1"))["metadata"]
    assert await verified_addresses(bare) == (["10.0.0.2"], [])


@pytest.mark.all_environments
@pytest.mark.rule("E2", "E6")
async def test_endpoints_follow_pod_lifecycle(env: ClusterEnv) -> None:
    await create_service(env)
    never = {"sim.kube32.io/ready-after-seconds": "36000"}
    await env.client.create(PODS, env.namespace, pod("soon", labels=LABELS))
    await env.client.create(PODS, env.namespace, pod("late", labels=LABELS, annotations=never))

    async def one_of_each() -> tuple[str, str] | None:
        ready, unready = await addresses(env)
        return (ready[0], unready[0]) if len(ready) == len(unready) == 1 else None

    soon, late = await env.until(one_of_each, "both pods have addresses", env.timings.reconcile) or ("", "")
    for name, address in (("soon", soon), ("late", late)):
        assert (await env.client.get(PODS, env.namespace, name))["status"]["podIP"] == address
    await env.client.delete(PODS, env.namespace, "soon")

    async def deleted() -> bool:
        return await addresses(env) == ([], [late])

    await env.until(deleted, "the pod's address is removed", 0)


@pytest.mark.rule("E3", "E4")
async def test_named_port_with_different_numbers_splits_subsets_and_slices(bare: ClusterEnv) -> None:
    await create_service(bare, ports=[{"name": "http", "port": 80, "targetPort": "web"}])
    for number, port in ((1, 8080), (2, 9090), (3, 8080)):
        await start_pod(bare, f"p{number}", f"10.0.0.{number}", containers=[with_ports(("web", port))])
    assert await by_ports(bare) == {(8080,): ["10.0.0.1", "10.0.0.3"], (9090,): ["10.0.0.2"]}
    subsets = (await bare.client.get(ENDPOINTS, "default", "web"))["subsets"]
    assert subsets[0]["ports"] == [{"name": "http", "port": 8080, "protocol": "TCP"}]


@pytest.mark.rule("E3")
async def test_named_port_resolves_by_protocol_across_containers(bare: ClusterEnv) -> None:
    ports = [
        {"name": "a", "port": 1, "targetPort": "dns", "protocol": "TCP"},
        {"name": "b", "port": 2, "targetPort": "dns", "protocol": "UDP"},
        {"name": "c", "port": 3, "targetPort": "admin"},
        {"name": "d", "port": 4, "targetPort": 7},
        {"name": "e", "port": 5},
    ]
    await create_service(bare, ports=ports)
    second = {**with_ports(("admin", 9000), ("dns", 54)), "name": "second"}
    await start_pod(bare, "p", "10.0.0.1", containers=[with_ports(("dns", 53, "UDP"), ("other", 1)), second])
    (subset,) = (await bare.client.get(ENDPOINTS, "default", "web"))["subsets"]
    assert {(port["name"], port["port"], port["protocol"]) for port in subset["ports"]} == {
        ("a", 54, "TCP"),
        ("b", 53, "UDP"),
        ("c", 9000, "TCP"),
        ("d", 7, "TCP"),
        ("e", 5, "TCP"),
    }


@pytest.mark.rule("E3")
async def test_unresolved_named_port_is_omitted(bare: ClusterEnv) -> None:
    await create_service(bare, ports=[{"name": "http", "port": 80, "targetPort": "web"}, {"name": "b", "port": 81}])
    await create_service(bare, "only", ports=[{"port": 80, "targetPort": "web"}])
    await start_pod(bare, "p", "10.0.0.1", containers=[with_ports(("web", 80, "UDP"))])
    assert await by_ports(bare) == {(81,): ["10.0.0.1"]}
    (subset,) = (await bare.client.get(ENDPOINTS, "default", "only"))["subsets"]
    assert [address["ip"] for address in subset["addresses"]] == ["10.0.0.1"]
    assert "ports" not in subset
    (only,) = await slices(bare, "only")
    assert (only["ports"], len(only["endpoints"])) == ([], 1)


@pytest.mark.rule("E4")
async def test_service_port_change_updates_slice_in_place(bare: ClusterEnv) -> None:
    await create_service(bare)
    for number in range(3):
        await start_pod(bare, f"p{number}", f"10.0.0.{number}")
    (before,) = await slices(bare)
    await bare.client.patch(SERVICES, "default", "web", {"spec": {"ports": [{"port": 80, "targetPort": 9090}]}})
    (after,) = await slices(bare)
    assert (before["ports"][0]["port"], after["ports"][0]["port"]) == (8080, 9090)
    assert (after["metadata"]["uid"], after["endpoints"]) == (before["metadata"]["uid"], before["endpoints"])
    assert after["metadata"]["generation"] == before["metadata"]["generation"] + 1


@pytest.mark.rule("E4")
async def test_headless_service_without_ports_has_addresses_and_label(bare: ClusterEnv) -> None:
    obj = {"metadata": {"name": "web"}, "spec": {"clusterIP": "None", "selector": LABELS}}
    await bare.client.create(SERVICES, "default", obj)
    await start_pod(bare, "p", "10.0.0.1", hostname="db-0", subdomain="web")
    endpoints = await bare.client.get(ENDPOINTS, "default", "web")
    ((address,),) = [subset["addresses"] for subset in endpoints["subsets"]]
    assert (address["ip"], address["hostname"], address["nodeName"]) == ("10.0.0.1", "db-0", "n")
    assert "ports" not in endpoints["subsets"][0]
    assert endpoints["metadata"]["labels"]["service.kubernetes.io/headless"] == ""
    (only,) = await slices(bare)
    assert (only["ports"], only["endpoints"][0]["hostname"]) == ([], "db-0")


@pytest.mark.rule("E5", "E6")
@pytest.mark.parametrize("ready", ["True", "False", "Unknown"])
@pytest.mark.parametrize("phase", ["Pending", "Running", "Succeeded", "Failed"])
@pytest.mark.parametrize("publish", [False, True])
async def test_only_running_ready_pods_are_ready_addresses(
    bare: ClusterEnv, phase: str, ready: str, publish: bool
) -> None:
    await create_service(bare, publishNotReadyAddresses=publish)
    await start_pod(bare, "p", "10.0.0.1", phase=phase, ready=ready)
    serving = phase == "Running" and ready == "True"
    assert await verified_addresses(bare) == ((["10.0.0.1"], []) if serving else ([], ["10.0.0.1"]))


@pytest.mark.rule("E5")
async def test_address_references_pod_and_node(bare: ClusterEnv) -> None:
    await create_service(bare)
    await start_pod(bare, "p", "10.0.0.1")
    uid = (await bare.client.get(PODS, "default", "p"))["metadata"]["uid"]
    target = {"kind": "Pod", "namespace": "default", "name": "p", "uid": uid}
    (subset,) = (await bare.client.get(ENDPOINTS, "default", "web"))["subsets"]
    assert subset["addresses"] == [{"ip": "10.0.0.1", "nodeName": "n", "targetRef": target}]
    (only,) = await slices(bare)
    conditions = {"ready": True, "serving": True, "terminating": False}
    assert only["endpoints"] == [
        {"addresses": ["10.0.0.1"], "conditions": conditions, "nodeName": "n", "targetRef": target}
    ]
