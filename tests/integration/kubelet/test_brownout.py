"""Test the brownout fault, which periodically reboots a node and restarts its containers."""

from __future__ import annotations

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import EVENTS, LEASES, NODES, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.kubelet.kubelet import BOOT_SECONDS, Kubelet
from kube32_sim.kubelet.node_types import get_builtin_node_types
from kube32_sim.options import HeartbeatConfig
from tests.support import objects
from tests.support.waiting import eventually

FAULT = "sim.kube32.io/fault"


async def annotate(cluster: Cluster, fault: str | None, node: str = "linux-0") -> None:
    await cluster.client.patch(NODES, "", node, {"metadata": {"annotations": {FAULT: fault}}})
    if cluster.clock.mode == "Virtual":
        await cluster.settle()


async def run_pod(cluster: Cluster, name: str, policy: str = "Always", **annotations: str) -> None:
    sim_annotations = {f"sim.kube32.io/{key.replace('_', '-')}": value for key, value in annotations.items()}
    spec = {"restartPolicy": policy, "nodeName": "linux-0", "containers": [{"name": "c", "image": "i"}]}
    pod = {"metadata": {"name": name, "annotations": sim_annotations}, "spec": spec}
    await cluster.client.create(PODS, "default", pod)
    if cluster.clock.mode == "Virtual":
        await cluster.settle()


async def container(cluster: Cluster, name: str) -> JsonObject:
    pod = await cluster.client.get(PODS, "default", name)
    status: JsonObject = pod["status"]["containerStatuses"][0]
    return status


async def boot_id(cluster: Cluster) -> str:
    return str((await cluster.client.get(NODES, "", "linux-0"))["status"]["nodeInfo"]["bootID"])


async def find_events(cluster: Cluster, name: str, reason: str) -> list[JsonObject]:
    events = await cluster.client.list(EVENTS, "default")
    return [item for item in events.items if item["involvedObject"]["name"] == name and item["reason"] == reason]


async def test_brownout_restarts_containers_and_reports_reboot() -> None:
    async with Cluster(nodes="linux=1", clock="virtual") as cluster:
        await run_pod(cluster, "p")
        await cluster.advance(20)
        before = await boot_id(cluster)
        uid = (await cluster.client.get(PODS, "default", "p"))["metadata"]["uid"]
        await annotate(cluster, "brownout")
        assert (await container(cluster, "p"))["restartCount"] == 0  # a booting node reports nothing
        await cluster.advance(BOOT_SECONDS)
        status = await container(cluster, "p")
        assert (status["restartCount"], status["ready"]) == (1, True)
        assert status["state"] == {"running": {"startedAt": "2026-01-01T00:00:23Z"}}
        last = status["lastState"]["terminated"]
        assert (last["exitCode"], last["reason"]) == (255, "Error")
        assert last["message"] == "Brownout detector was triggered"
        assert (last["startedAt"], last["finishedAt"]) == ("2026-01-01T00:00:00Z", "2026-01-01T00:00:20Z")
        assert (await cluster.client.get(PODS, "default", "p"))["metadata"]["uid"] == uid
        after = await boot_id(cluster)
        assert after != before
        (rebooted,) = await find_events(cluster, "linux-0", "Rebooted")
        assert (rebooted["type"], rebooted["source"]["component"]) == ("Warning", "kubelet")
        assert rebooted["message"] == f"Node linux-0 has been rebooted, boot id: {after}"
        assert await find_events(cluster, "p", "SandboxChanged")


@pytest.mark.parametrize(("fault", "period"), [("brownout", 60), ("brownout:20s", 20)])
async def test_brownout_repeats_until_fault_is_cleared(fault: str, period: int) -> None:
    async with Cluster(nodes="linux=1", clock="virtual") as cluster:
        await run_pod(cluster, "p")
        await annotate(cluster, fault)
        boots = set()
        for number in range(1, 5):
            await cluster.advance(BOOT_SECONDS)
            assert (await container(cluster, "p"))["restartCount"] == number
            boots.add(await boot_id(cluster))
            await cluster.advance(period - BOOT_SECONDS)
        assert len(boots) == 4
        await annotate(cluster, None)  # the fifth reboot has just started and still completes
        await cluster.advance(10 * period)
        assert (await container(cluster, "p"))["restartCount"] == 5


async def test_node_stays_ready_during_brownouts() -> None:
    async with Cluster(nodes="linux=1", clock="virtual") as cluster:
        await annotate(cluster, "brownout:10s")
        for _ in range(120):
            await cluster.advance(1)
            node = await cluster.client.get(NODES, "", "linux-0")
            assert all(item["status"] == "True" for item in node["status"]["conditions"] if item["type"] == "Ready")
        lease = await cluster.client.get(LEASES, "kube-node-lease", "linux-0")
        assert lease["spec"]["renewTime"] > "2026-01-01T00:01:50"


@pytest.mark.parametrize(
    ("policy", "phase", "restarts"), [("Always", "Running", 1), ("OnFailure", "Running", 1), ("Never", "Failed", 0)]
)
async def test_brownout_respects_restart_policy(policy: str, phase: str, restarts: int) -> None:
    async with Cluster(nodes="linux=1", clock="virtual") as cluster:
        await run_pod(cluster, "p", policy)
        await annotate(cluster, "brownout")
        await cluster.advance(BOOT_SECONDS)
        pod = await cluster.client.get(PODS, "default", "p")
        assert pod["status"]["phase"] == phase
        status = pod["status"]["containerStatuses"][0]
        assert status["restartCount"] == restarts
        state = status["state"] if policy == "Never" else status["lastState"]
        assert state["terminated"]["exitCode"] == 255


async def test_brownout_resets_crash_loop_backoff() -> None:
    async with Cluster(nodes="linux=1", clock="virtual") as cluster:
        await run_pod(cluster, "p", run_seconds="1", exit_code="7")
        await cluster.advance(30)
        waiting = await container(cluster, "p")
        assert "waiting" in waiting["state"]
        await annotate(cluster, "brownout")
        await cluster.advance(BOOT_SECONDS)
        status = await container(cluster, "p")
        assert "running" in status["state"]
        assert status["restartCount"] == waiting["restartCount"] + 1
        assert status["lastState"]["terminated"]["exitCode"] == 7


async def test_reboot_keeps_finished_pods_and_removes_deleted_ones() -> None:
    async with Cluster(nodes="linux=1", clock="virtual") as cluster:
        await run_pod(cluster, "done", "Never", run_seconds="1")
        await run_pod(cluster, "leaving")
        await cluster.advance(5)
        before = await cluster.client.get(PODS, "default", "done")
        await annotate(cluster, "brownout")
        await cluster.client.delete(PODS, "default", "leaving")
        await cluster.advance(BOOT_SECONDS)
        assert await cluster.client.get(PODS, "default", "done") == before
        with pytest.raises(ApiError, match="not found"):
            await cluster.client.get(PODS, "default", "leaving")


async def test_pod_bound_during_boot_starts_afterwards() -> None:
    async with Cluster(nodes="linux=1", clock="virtual") as cluster:
        await annotate(cluster, "brownout")
        await run_pod(cluster, "p")
        assert (await cluster.client.get(PODS, "default", "p"))["status"]["phase"] == "Pending"
        await cluster.advance(BOOT_SECONDS)
        assert (await container(cluster, "p"))["restartCount"] == 0


async def test_stopping_node_during_boot_cancels_the_reboot() -> None:
    async with Cluster(nodes="linux=1", clock="virtual") as cluster:
        await run_pod(cluster, "p")
        boot = await boot_id(cluster)
        await annotate(cluster, "brownout")
        await annotate(cluster, "stopped")
        await cluster.advance(300)
        assert (await container(cluster, "p"))["restartCount"] == 0
        assert await boot_id(cluster) == boot
        await annotate(cluster, None)
        await cluster.advance(5)
        with pytest.raises(ApiError, match="not found"):
            await cluster.client.get(PODS, "default", "p")


async def test_kubelet_restart_keeps_boot_id() -> None:
    async with Cluster(nodes=0, clock="virtual") as cluster:
        kubelet = Kubelet(cluster.client, cluster.clock, IdGenerator(1), "linux-0", get_builtin_node_types()["linux"])
        kubelet.start()
        await cluster.settle()
        await annotate(cluster, "brownout")
        await cluster.advance(BOOT_SECONDS)
        await annotate(cluster, None)
        boot = await boot_id(cluster)
        await kubelet.stop()
        restarted = Kubelet(cluster.client, cluster.clock, IdGenerator(1), "linux-0", get_builtin_node_types()["linux"])
        restarted.start()
        await cluster.advance(30)
        assert await boot_id(cluster) == boot
        await restarted.stop()


async def test_brownout_works_with_http_kubelet() -> None:
    async with Cluster(nodes=0) as cluster, HttpClient(cluster.access, program="kubelet") as client:
        kubelet = Kubelet(
            client,
            cluster.clock,
            IdGenerator(1),
            "linux-0",
            get_builtin_node_types()["linux"],
            HeartbeatConfig(report_interval=1.0),
        )
        kubelet.start()
        await kubelet.registered.wait()
        await run_pod(cluster, "p")
        boot = await boot_id(cluster)

        def status(plural: str, key: str) -> JsonObject:
            stored = cluster.store.get(("", plural), key)
            return stored.get_object()["status"] if stored is not None else {}

        def restarts() -> int:
            statuses = status("pods", "default/p").get("containerStatuses")
            return statuses[0]["restartCount"] if statuses else -1

        def rebooted() -> bool:
            return bool(status("nodes", "linux-0")["nodeInfo"]["bootID"] != boot)

        await eventually(lambda: restarts() == 0, "the pod runs")
        await annotate(cluster, "brownout")
        await eventually(lambda: restarts() == 1, "the pod restarts")
        await eventually(rebooted, "the Node reports a new boot ID")
        await kubelet.stop()


async def test_board_restarts_pod_regardless_of_restart_policy() -> None:
    async with Cluster(nodes=1, clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", objects.pod_manifest(restartPolicy="Never"))
        await cluster.settle()
        await annotate(cluster, "brownout", "esp32-node-01")
        await cluster.advance(BOOT_SECONDS)
        status = await container(cluster, "p")
        assert (status["ready"], status["restartCount"]) == (True, 1)
        assert status["lastState"]["terminated"]["message"] == "Brownout detector was triggered"
