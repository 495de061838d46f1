"""Check that controllers complete interrupted work after a restart."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import (
    BUDGETS,
    CONFIG_MAPS,
    DAEMONSETS,
    DEPLOYMENTS,
    EVENTS,
    IP_ADDRESSES,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    QUOTAS,
    SERVICES,
    Client,
)
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import list_names
from tests.support.objects import config_map, job, pod, service
from tests.support.ports import reserve_port
from tests.support.restart import RestartableCluster, contents
from tests.support.scenario import create_workloads, fail_and_recover_nodes, template, workload


@pytest.fixture
async def server(tmp_path: Path) -> AsyncIterator[RestartableCluster]:
    async with RestartableCluster(tmp_path) as server:
        yield server


async def pods_of(client: Client, app: str) -> list[JsonObject]:
    return (await client.list(PODS, "default", label_selector=f"app={app}")).items


@pytest.mark.sample(1)
@pytest.mark.parametrize("crash_intervals", [(3,), (1, 2, 1, 1, 3, 2)])
async def test_rollout_completes_across_crashes(tmp_path: Path, crash_intervals: tuple[int, ...]) -> None:
    async with RestartableCluster(tmp_path, nodes=3) as server:
        client = server.cluster.client
        await client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=6))
        await server.cluster.advance("20s")
        await client.patch(DEPLOYMENTS, "default", "web", {"spec": {"template": template("web", "j"), "replicas": 5}})
        for seconds in crash_intervals:
            await server.cluster.advance(seconds)
            await server.restart()
        cluster = server.cluster
        await cluster.advance("60s")
        items = await pods_of(cluster.client, "web")
        assert [item["spec"]["containers"][0]["image"] for item in items] == ["j"] * 5
        assert len({item["metadata"]["uid"] for item in items}) == 5
        status = (await cluster.client.get(DEPLOYMENTS, "default", "web"))["status"]
        assert (status["updatedReplicas"], status["availableReplicas"], status["observedGeneration"]) == (5, 5, 2)


@pytest.mark.sample(1)
@pytest.mark.parametrize("crash_intervals", [(4,), (1, 1, 4, 1, 3, 2, 1, 1)])
async def test_job_reaches_exact_completions_across_crashes(
    server: RestartableCluster, crash_intervals: tuple[int, ...]
) -> None:
    batch = template("batch", annotations={"sim.kube32.io/run-seconds": "3"}, restartPolicy="Never")
    await server.cluster.client.create(JOBS, "default", job("batch", batch, completions=7, parallelism=2))
    for seconds in crash_intervals:
        await server.cluster.advance(seconds)
        await server.restart()
    cluster = server.cluster
    await cluster.advance("60s")
    finished = await cluster.client.get(JOBS, "default", "batch")
    assert (finished["status"]["succeeded"], finished["status"].get("failed", 0)) == (7, 0)
    assert "Complete" in {item["type"] for item in finished["status"]["conditions"]}
    assert [item["status"]["phase"] for item in await pods_of(cluster.client, "batch")] == ["Succeeded"] * 7


@pytest.mark.slow
async def test_job_failure_count_survives_restarts(server: RestartableCluster) -> None:
    fails = {"sim.kube32.io/run-seconds": "1", "sim.kube32.io/exit-code": "3"}
    spec = {"backoffLimit": 2, "template": template("bad", annotations=fails, restartPolicy="Never")}
    await server.cluster.client.create(JOBS, "default", {"metadata": {"name": "bad"}, "spec": spec})
    for _ in range(3):
        await server.cluster.advance("8s")
        await server.restart()
    await server.cluster.advance("120s")
    status = (await server.cluster.client.get(JOBS, "default", "bad"))["status"]
    assert status["failed"] == 3
    assert {item["reason"] for item in status["conditions"]} == {"BackoffLimitExceeded"}


@pytest.mark.slow
async def test_daemonset_keeps_one_pod_per_node_across_restarts(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, nodes=4) as server:
        await server.cluster.client.create(DAEMONSETS, "default", workload("agent", template("agent")))
        await server.cluster.advance("5s")
        await server.restart()
        await server.cluster.client.patch(
            DAEMONSETS, "default", "agent", {"spec": {"template": template("agent", "j")}}
        )
        for seconds in (2, 1, 2):
            await server.cluster.advance(seconds)
            await server.restart()
        await server.cluster.advance("60s")
        items = await pods_of(server.cluster.client, "agent")
        assert {item["spec"]["nodeName"] for item in items} == {f"esp32-node-{number + 1:02}" for number in range(4)}
        assert [item["spec"]["containers"][0]["image"] for item in items] == ["j"] * 4


async def test_namespace_deletion_resumes_and_waits_for_finalizers(server: RestartableCluster) -> None:
    client = server.cluster.client
    for name in ("going", "held"):
        await client.create(NAMESPACES, "", {"metadata": {"name": name}})
        await client.create(PODS, name, pod("p"))
    await client.create(CONFIG_MAPS, "held", {**config_map("m"), "metadata": {"name": "m", "finalizers": ["me.io/x"]}})
    await server.cluster.advance("2s")
    for name in ("going", "held"):
        await client.delete(NAMESPACES, "", name)
    client = (await server.restart()).client
    await server.cluster.advance("60s")
    assert "going" not in await list_names(server.cluster, NAMESPACES)
    assert (await client.get(NAMESPACES, "", "held"))["status"]["phase"] == "Terminating"
    client = (await server.restart()).client
    await client.patch(CONFIG_MAPS, "held", "m", {"metadata": {"finalizers": None}})
    await server.cluster.advance("60s")
    assert "held" not in await list_names(server.cluster, NAMESPACES)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("policy", "remaining"), [("Foreground", 0), ("Orphan", 3), ("Background", 0)])
async def test_cascading_deletion_resumes_after_restart(
    server: RestartableCluster, policy: str, remaining: int
) -> None:
    client = server.cluster.client
    await client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=3))
    await server.cluster.advance("10s")
    await client.delete(DEPLOYMENTS, "default", "web", options={"propagationPolicy": policy})
    client = (await server.restart()).client
    await server.cluster.advance("60s")
    assert "web" not in await list_names(server.cluster, DEPLOYMENTS, "default")
    items = await pods_of(client, "web")
    assert len(items) == remaining
    assert not any(item["metadata"].get("ownerReferences") for item in items)


async def test_cluster_ips_and_node_ports_stay_allocated(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, nodes=0) as server:
        client = server.cluster.client
        created = [
            await client.create(SERVICES, "default", service(f"s{n}", {"a": "b"}, type="NodePort")) for n in range(3)
        ]
        client = (await server.restart()).client
        for before in created:
            assert await client.get(SERVICES, "default", before["metadata"]["name"]) == before
        taken = service("thief", {"a": "b"}, type="NodePort", clusterIP=created[0]["spec"]["clusterIP"])
        with pytest.raises(ApiError, match="provided IP is already allocated"):
            await client.create(SERVICES, "default", taken)
        ports = [{"port": 80, "nodePort": created[1]["spec"]["ports"][0]["nodePort"]}]
        with pytest.raises(ApiError, match="provided port is already allocated"):
            await client.create(SERVICES, "default", service("thief", {"a": "b"}, type="NodePort", ports=ports))


async def test_startup_reconciles_ip_addresses_with_services(tmp_path: Path) -> None:
    """Simulate a crash between the Service and IPAddress writes."""
    async with RestartableCluster(tmp_path, nodes=0) as server:
        client, store = server.cluster.client, server.cluster.store
        live_ip = (await client.create(SERVICES, "default", service("kept", {"a": "b"})))["spec"]["clusterIP"]
        orphaned_ip = (await client.create(SERVICES, "default", service("lost", {"a": "b"})))["spec"]["clusterIP"]
        await store.delete(("networking.k8s.io", "ipaddresses"), live_ip, lambda _: None)
        await store.delete(("", "services"), "default/lost", lambda _: None)
        cluster = await server.restart()
        await cluster.settle()
        addresses = await list_names(cluster, IP_ADDRESSES)
        assert live_ip in addresses
        assert orphaned_ip not in addresses


@pytest.mark.sample(1)
@pytest.mark.parametrize("controllers", ["*", "none"])
async def test_quota_usage_survives_restart(tmp_path: Path, controllers: str) -> None:
    async with RestartableCluster(tmp_path, nodes=0, controllers=controllers) as server:
        client = server.cluster.client
        await client.create(QUOTAS, "default", {"metadata": {"name": "q"}, "spec": {"hard": {"configmaps": "3"}}})
        if controllers == "none":
            status = {"hard": {"configmaps": "3"}, "used": {"configmaps": "0"}}
            await client.patch(QUOTAS, "default", "q", {"status": status}, subresource="status")
        await server.cluster.advance("5s")
        await client.create(CONFIG_MAPS, "default", config_map("a"))
        await client.create(CONFIG_MAPS, "default", config_map("b"))
        client = (await server.restart()).client
        await server.cluster.advance("5s")
        await client.create(CONFIG_MAPS, "default", config_map("c"))
        with pytest.raises(ApiError, match="exceeded quota"):
            await client.create(CONFIG_MAPS, "default", config_map("d"))


@pytest.mark.slow
async def test_events_expire_after_one_hour_across_restarts(server: RestartableCluster) -> None:
    await server.cluster.client.create(PODS, "default", pod("p"))
    await server.cluster.advance("10s")
    uids = {item["metadata"]["uid"] for item in (await server.cluster.client.list(EVENTS, "default")).items}
    assert uids
    await server.restart()
    await server.cluster.advance("30m")
    await server.restart()
    assert uids <= {item["metadata"]["uid"] for item in (await server.cluster.client.list(EVENTS, "default")).items}
    await server.cluster.advance("32m")
    assert not uids & {item["metadata"]["uid"] for item in (await server.cluster.client.list(EVENTS, "default")).items}


async def test_pending_pod_is_scheduled_on_node_added_at_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, nodes=0) as server:
        await server.cluster.client.create(PODS, "default", pod("waits"))
        await server.cluster.advance("30s")
        cluster: Engine = await server.restart(nodes=1)
        await cluster.advance("5s")
        scheduled = await cluster.client.get(PODS, "default", "waits")
        assert (scheduled["spec"]["nodeName"], scheduled["status"]["phase"]) == ("esp32-node-01", "Running")


@pytest.mark.slow
async def test_disruption_budget_is_enforced_after_restart(server: RestartableCluster) -> None:
    client = server.cluster.client
    await client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=2))
    spec = {"minAvailable": 2, "selector": {"matchLabels": {"app": "web"}}}
    await client.create(BUDGETS, "default", {"metadata": {"name": "web"}, "spec": spec})
    await server.cluster.advance("10s")
    cluster = await server.restart()
    await cluster.settle()
    name = (await pods_of(cluster.client, "web"))[0]["metadata"]["name"]
    with pytest.raises(ApiError, match="disruption budget"):
        await cluster.client.create(PODS, "default", {"metadata": {"name": name}}, subresource="eviction", name=name)


@pytest.mark.slow
async def test_restarts_preserve_generations_and_managed_fields(server: RestartableCluster) -> None:
    client = server.cluster.client
    await client.create(DEPLOYMENTS, "default", workload("web", template("web"), replicas=2))
    await client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 3}})
    await server.cluster.advance("30s")
    before = [*(await client.list(DEPLOYMENTS)).items, *(await client.list(PODS)).items]
    for _ in range(3):
        client = (await server.restart()).client
        await server.cluster.advance("3s")
    assert [*(await client.list(DEPLOYMENTS)).items, *(await client.list(PODS)).items] == before
    node = await client.get(NODES, "", "esp32-node-01")
    assert {entry["manager"] for entry in node["metadata"]["managedFields"]} == {"kubelet"}


@pytest.mark.slow
async def test_restarts_are_deterministic_on_virtual_clock(tmp_path: Path) -> None:
    port = reserve_port()

    async def run_scenario(directory: Path) -> dict[tuple[str, str, str], bytes]:
        async with RestartableCluster(directory, nodes=4, port=port) as server:
            for part in (create_workloads, fail_and_recover_nodes):
                await part(server.cluster.client, server.cluster.advance)
                await server.restart(port=port)
                await server.cluster.advance("7s")
            await server.cluster.settle()
            return contents(server.cluster)

    for name in ("one", "other"):
        (tmp_path / name).mkdir()
    first = await run_scenario(tmp_path / "one")
    second = await run_scenario(tmp_path / "other")
    assert first == second
