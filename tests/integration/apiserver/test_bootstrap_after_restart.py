"""Check that bootstrapping after a restart writes only missing or outdated objects."""

import logging
from collections.abc import AsyncIterator
from pathlib import Path

import orjson
import pytest

from kube32_sim.client import (
    API_SERVICES,
    CONFIG_MAPS,
    ENDPOINT_SLICES,
    ENDPOINTS,
    FLOW_SCHEMAS,
    SERVICE_CIDRS,
    SERVICES,
)
from tests.support.apiserver import add_unreachable_webhook
from tests.support.objects import config_map, service
from tests.support.ports import reserve_port
from tests.support.restart import RestartableCluster, RestartMode, contents
from tests.support.webhook import rule


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[RestartableCluster]:
    async with RestartableCluster(tmp_path, nodes=0, controllers="none", clock="real", port=reserve_port()) as running:
        yield running


@pytest.mark.parametrize("mode", ["stop", "crash"])
async def test_restart_on_same_port_writes_nothing(server: RestartableCluster, mode: RestartMode) -> None:
    first = server.cluster
    await first.client.create(CONFIG_MAPS, "default", config_map("mine", a="1"))
    before, revision = contents(first), first.store.revision
    second = await server.restart(mode, port=first.port)
    assert contents(second) == before
    assert second.store.revision == revision
    assert len(before) > 150  # roles, bindings, APIServices, namespaces, …


async def test_restart_on_new_port_updates_only_kubernetes_service_and_endpoints(server: RestartableCluster) -> None:
    first = server.cluster
    before, revision = contents(first), first.store.revision
    second = await server.restart(port=0)
    after = contents(second)
    assert second.port != first.port
    changed = {key for key in before.keys() | after.keys() if before.get(key) != after.get(key)}
    assert changed == {
        ("", "services", "default/kubernetes"),
        ("", "endpoints", "default/kubernetes"),
        ("discovery.k8s.io", "endpointslices", "default/kubernetes"),
    }
    assert second.store.revision == revision + 3
    client = second.client
    (port,) = (await client.get(SERVICES, "default", "kubernetes"))["spec"]["ports"]
    assert (port["port"], port["targetPort"]) == (443, second.port)
    (subset,) = (await client.get(ENDPOINTS, "default", "kubernetes"))["subsets"]
    assert subset["ports"][0]["port"] == second.port
    endpoint_slice = await client.get(ENDPOINT_SLICES, "default", "kubernetes")
    assert (endpoint_slice["ports"][0]["port"], endpoint_slice["metadata"]["generation"]) == (second.port, 2)


async def test_restart_removes_only_stale_endpoints(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, nodes=0, port=reserve_port()) as server:
        for name in ("web", "gone"):
            await server.cluster.client.create(SERVICES, "default", service(name, {"app": name}))
        for resource in (ENDPOINTS, ENDPOINT_SLICES):
            await server.cluster.client.list(resource, "default")
        before = contents(server.cluster)
        await server.cluster.client.delete(SERVICES, "default", "gone")  # No read refreshes the endpoints.
        cluster = await server.restart(port=server.cluster.port)
        for resource in (ENDPOINTS, ENDPOINT_SLICES):
            items = (await cluster.client.list(resource, "default")).items
            names = {item["metadata"]["name"].partition("-")[0] for item in items}
            assert names == {"kubernetes", "web"}
        after = contents(cluster)
        computed = {key for key in after if key[1] in ("endpoints", "endpointslices")}
        assert {key: after[key] for key in computed} == {key: before[key] for key in computed}


async def test_deleted_kubernetes_service_is_recreated(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, nodes=0) as server:
        await server.cluster.client.delete(SERVICES, "default", "kubernetes")
        client = (await server.restart()).client
        assert (await client.get(SERVICES, "default", "kubernetes"))["spec"]["clusterIP"] == "10.96.0.1"
        for resource in (ENDPOINTS, ENDPOINT_SLICES):
            assert [item["metadata"]["name"] for item in (await client.list(resource)).items] == ["kubernetes"]


async def test_restart_recreates_deleted_objects_and_keeps_edits(server: RestartableCluster) -> None:
    client = server.cluster.client
    await client.delete(API_SERVICES, "", "v1.batch")
    await client.patch(SERVICES, "default", "kubernetes", {"metadata": {"labels": {"mine": "yes"}}})
    client = (await server.restart(port=server.cluster.port)).client
    assert (await client.get(API_SERVICES, "", "v1.batch"))["spec"]["group"] == "batch"
    assert (await client.get(SERVICES, "default", "kubernetes"))["metadata"]["labels"]["mine"] == "yes"


@pytest.mark.sample(2)
@pytest.mark.parametrize("lost_writes", range(1, 40, 6))
async def test_interrupted_bootstrap_is_completed(server: RestartableCluster, lost_writes: int) -> None:
    complete = contents(server.cluster)
    keys = sorted(complete, key=lambda key: int(orjson.loads(complete[key])["metadata"]["resourceVersion"]))
    for group, plural, key in keys[-lost_writes:]:  # Simulate losing the last writes.
        await server.cluster.store.delete((group, plural), key, lambda _: None)
    ranges = await server.cluster.client.get(SERVICE_CIDRS, "", "kubernetes")
    await server.cluster.client.update(SERVICE_CIDRS, "", {**ranges, "status": {}}, subresource="status")
    cluster = await server.restart()
    assert contents(cluster).keys() == complete.keys()
    (ready,) = (await cluster.client.get(SERVICE_CIDRS, "", "kubernetes"))["status"]["conditions"]
    assert (ready["type"], ready["status"]) == ("Ready", "True")


@pytest.mark.sample(1)
async def test_unreachable_webhook_does_not_block_startup(
    server: RestartableCluster, caplog: pytest.LogCaptureFixture
) -> None:
    client = server.cluster.client
    await client.delete(FLOW_SCHEMAS, "", "catch-all")
    await add_unreachable_webhook(server.cluster, rule(["*"], ["*"], "*", "*"))
    caplog.set_level(logging.WARNING)
    cluster = await server.restart(port=server.cluster.port)
    warnings = [record.getMessage() for record in caplog.records if "failed to bootstrap" in record.getMessage()]
    assert len(warnings) == 1, warnings
    assert "flowschemas catch-all" in warnings[0]
    assert (await cluster.client.get(SERVICES, "default", "kubernetes"))["spec"]["ports"]


async def test_changed_service_ip_range_logs_warning(
    server: RestartableCluster, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING)
    cluster = await server.restart(service_cluster_ip_range="10.50.0.0/24")
    assert "--service-cluster-ip-range is 10.50.0.0/24" in caplog.text
    created = await cluster.client.create(SERVICES, "default", service("new", {"app": "new"}))
    assert created["spec"]["clusterIP"].startswith("10.")
