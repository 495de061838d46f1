"""Simulated kubelets resume running, terminating and finished pods correctly after a restart."""

from pathlib import Path

import pytest

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import EVENTS, LEASES, NODES, PODS, SERVICES, Client
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.process import KubeletGroup
from tests.support.node_health import get_ready_status, set_node_fault
from tests.support.objects import pod, service
from tests.support.restart import RestartableCluster, RestartMode
from tests.support.waiting import eventually


async def status_of(client: Client, name: str) -> JsonObject:
    status: JsonObject = (await client.get(PODS, "default", name))["status"]
    return status


def phases(cluster: Engine) -> dict[str, str]:
    return {item.name: item.get_object()["status"]["phase"] for item in cluster.store.list(("", "pods"))}


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["stop", "crash"])
async def test_pod_status_is_unchanged_by_restart(tmp_path: Path, mode: RestartMode) -> None:
    async with RestartableCluster(tmp_path) as server:
        client = server.cluster.client
        crashes = {"sim.kube32.io/run-seconds": "3", "sim.kube32.io/exit-code": "1"}
        await client.create(PODS, "default", pod("steady"))
        await client.create(PODS, "default", pod("restarts", annotations=crashes))
        short = {"sim.kube32.io/run-seconds": "5"}
        await client.create(PODS, "default", pod("done", annotations=short, spec={"restartPolicy": "Never"}))
        await client.create(SERVICES, "default", service("web", {"app": "web"}))
        await server.cluster.advance("30s")
        before = {name: await status_of(client, name) for name in ("steady", "restarts", "done")}
        assert before["restarts"]["containerStatuses"][0]["restartCount"] > 0
        assert before["done"]["phase"] == "Succeeded"

        cluster = await server.restart(mode)
        assert {name: await status_of(cluster.client, name) for name in before} == before
        await cluster.advance("1s")
        assert await status_of(cluster.client, "steady") == before["steady"]
        assert await status_of(cluster.client, "done") == before["done"]
        for node in ("esp32-node-01", "esp32-node-02"):
            assert await get_ready_status(cluster, node) == "True"
        reasons = {event["reason"] for event in (await cluster.client.list(EVENTS, "default")).items}
        assert not {"NodeNotReady", "Evicted", "Failed"} & reasons


@pytest.mark.sample(1)
@pytest.mark.parametrize(("ran", "downtime"), [("20s", 0), ("20s", 25)])
async def test_run_seconds_count_from_container_start_across_restart(tmp_path: Path, ran: str, downtime: int) -> None:
    """If the kubelet is down past the deadline, the pod finishes as soon as it returns."""
    async with RestartableCluster(tmp_path) as server:
        body = pod("job", annotations={"sim.kube32.io/run-seconds": "40"}, spec={"restartPolicy": "Never"})
        await server.cluster.client.create(PODS, "default", body)
        await server.cluster.advance(ran)
        (container,) = (await status_of(server.cluster.client, "job"))["containerStatuses"]
        started = container["state"]["running"]["startedAt"]
        if downtime:
            await (await server.restart("stop", nodes=0)).advance(downtime)
        cluster = await server.restart("crash", nodes=2)
        await cluster.settle()
        remaining = 20 - downtime
        if remaining > 0:
            await cluster.advance(remaining - 1)
            assert (await status_of(cluster.client, "job"))["phase"] == "Running"
            await cluster.advance("2s")
        (container,) = (await status_of(cluster.client, "job"))["containerStatuses"]
        assert container["restartCount"] == 0
        terminated = container["state"]["terminated"]
        assert terminated["startedAt"] == started
        assert parse_time(terminated["finishedAt"]) - parse_time(started) >= 40


@pytest.mark.slow
async def test_terminating_pods_keep_their_prestop_deadline_across_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, profile="kubernetes", board="linux") as server:
        client = server.cluster.client
        sleeps = {"lifecycle": {"preStop": {"sleep": {"seconds": 20}}}}
        for name in ("early", "late"):
            spec = {"containers": [{"name": "c", "image": "i", **sleeps}]}
            await client.create(PODS, "default", pod(name, spec=spec))
        await server.cluster.advance("10s")
        await client.delete(PODS, "default", "late")
        await server.cluster.advance("15s")
        await client.delete(PODS, "default", "early")
        cluster = await server.restart()
        assert set(phases(cluster)) == {"early", "late"}
        await cluster.advance("6s")
        assert set(phases(cluster)) == {"early"}
        await cluster.advance("15s")
        assert phases(cluster) == {}

        await cluster.client.create(PODS, "default", pod("past", spec=spec))
        await cluster.advance("5s")
        await cluster.client.delete(PODS, "default", "past")
        cluster = await server.restart(nodes=0)
        await cluster.advance("5s")  # No kubelet is running to finish the deletion.
        assert set(phases(cluster)) == {"past"}
        cluster = await server.restart(nodes=2)
        await cluster.advance("14s")
        assert set(phases(cluster)) == {"past"}
        await cluster.advance("2s")
        assert phases(cluster) == {}


async def test_pods_created_just_before_crash_are_started_or_removed(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path) as server:
        client = server.cluster.client
        for name in ("new", "unwanted"):
            assert (await client.create(PODS, "default", pod(name)))["spec"]["nodeName"]
        await client.delete(PODS, "default", "unwanted")
        cluster = await server.restart()
        await cluster.advance("2s")
        assert phases(cluster) == {"new": "Running"}


async def test_lease_renewal_resumes_after_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path) as server:
        await server.cluster.advance("60s")
        before = {item["metadata"]["name"]: item for item in (await server.cluster.client.list(LEASES)).items}
        cluster = await server.restart()
        await cluster.advance("60s")
        after = {item["metadata"]["name"]: item for item in (await cluster.client.list(LEASES)).items}
        for name, lease in before.items():
            assert after[name]["metadata"]["uid"] == lease["metadata"]["uid"]
            elapsed = parse_time(after[name]["spec"]["renewTime"]) - parse_time(lease["spec"]["renewTime"])
            assert elapsed >= 55


@pytest.mark.slow
async def test_restart_with_fewer_nodes_evicts_pods_from_missing_node(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path) as server:
        client = server.cluster.client
        for name in ("a", "b"):
            await client.create(PODS, "default", pod(name))
        await server.cluster.advance("10s")
        placements = {name: (await client.get(PODS, "default", name))["spec"]["nodeName"] for name in ("a", "b")}
        assert set(placements.values()) == {"esp32-node-01", "esp32-node-02"}
        (moving,) = (name for name, node_name in placements.items() if node_name == "esp32-node-02")
        cluster = await server.restart(nodes=1)
        await cluster.advance("14s")
        assert await get_ready_status(cluster, "esp32-node-02") == "True"
        await cluster.advance("2s")
        assert await get_ready_status(cluster, "esp32-node-02") == "Unknown"
        await cluster.advance("330s")
        moved = await cluster.client.get(PODS, "default", moving)
        assert (moved["spec"]["nodeName"], moved["status"]["phase"]) == ("esp32-node-01", "Running")
        cluster = await server.restart(nodes=2)
        await cluster.advance("1s")
        assert await get_ready_status(cluster, "esp32-node-02") == "True"
        assert not (await cluster.client.get(NODES, "", "esp32-node-02"))["spec"].get("taints")


@pytest.mark.sample(1)
@pytest.mark.parametrize("fault", ["stopped", "partitioned"])
async def test_node_fault_persists_across_restart(tmp_path: Path, fault: str) -> None:
    async with RestartableCluster(tmp_path) as server:
        client = server.cluster.client
        await set_node_fault(server.cluster, "esp32-node-02", fault)
        await server.cluster.advance("60s")
        before = await client.get(NODES, "", "esp32-node-02")
        assert await get_ready_status(server.cluster, "esp32-node-02") == "Unknown"
        cluster = await server.restart()
        await cluster.advance("60s")
        assert await cluster.client.get(NODES, "", "esp32-node-02") == before
        await set_node_fault(cluster, "esp32-node-02", None)
        await cluster.advance("1s")
        assert await get_ready_status(cluster, "esp32-node-02") == "True"


async def test_restarted_external_kubelet_resumes_its_pods() -> None:
    async with Engine(nodes=0, port=0) as cluster, HttpClient(cluster.access) as http:

        async def start_kubelets() -> KubeletGroup:
            group = KubeletGroup(lambda _: http, RealClock(), IdGenerator())
            await group.add([("mine", cluster.profile.load_node_types()["esp32-s3"], "register")])
            return group

        first = await start_kubelets()
        await cluster.client.create(PODS, "default", pod("runs"))
        await cluster.client.create(PODS, "default", pod("goes"))
        await eventually(lambda: phases(cluster) == {"runs": "Running", "goes": "Running"}, "both run")
        before = await status_of(cluster.client, "runs")
        await first.stop()
        await cluster.client.delete(PODS, "default", "goes")
        second = await start_kubelets()
        try:
            await eventually(lambda: phases(cluster) == {"runs": "Running"}, "the deleted pod is removed")
            assert await status_of(cluster.client, "runs") == before
        finally:
            await second.stop()
