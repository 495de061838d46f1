"""Test the reboots of a node: the periodic ones of the brownout fault, and the one after a power cut."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.client import LEASES, NODES, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.kubelet import BOOT_SECONDS, Kubelet
from kube32_sim.kubelet.node_types import get_builtin_node_types
from kube32_sim.options import HeartbeatConfig
from tests.support import objects
from tests.support.node_health import get_ready_status, set_node_fault
from tests.support.pod_cluster import PodCluster, sim_annotations
from tests.support.waiting import eventually

pytestmark = pytest.mark.pod_cluster(profile="kube32", nodes="linux=1")

NODE = "linux-0"
LINUX = get_builtin_node_types()["linux"]


async def boot_id(pods: PodCluster) -> str:
    return str((await pods.client.get(NODES, "", NODE))["status"]["nodeInfo"]["bootID"])


async def test_brownout_restarts_containers_and_reports_reboot(pods: PodCluster) -> None:
    await pods.create(nodeName=NODE, wait=20)
    before = await boot_id(pods)
    uid = (await pods.get_pod())["metadata"]["uid"]
    await pods.fault(NODE, "brownout")
    assert (await pods.get_container())["restartCount"] == 0  # a booting node reports nothing
    await pods.advance(BOOT_SECONDS)
    status = await pods.get_container()
    assert (status["restartCount"], status["ready"]) == (1, True)
    assert status["state"] == {"running": {"startedAt": "2026-01-01T00:00:23Z"}}
    last = status["lastState"]["terminated"]
    assert (last["exitCode"], last["reason"]) == (255, "Error")
    assert last["message"] == "Brownout detector was triggered"
    assert (last["startedAt"], last["finishedAt"]) == ("2026-01-01T00:00:00Z", "2026-01-01T00:00:20Z")
    assert (await pods.get_pod())["metadata"]["uid"] == uid
    after = await boot_id(pods)
    assert after != before
    (rebooted,) = await pods.list_events(NODE, "Rebooted")
    assert (rebooted["type"], rebooted["source"]["component"]) == ("Warning", "kubelet")
    assert rebooted["message"] == f"Node linux-0 has been rebooted, boot id: {after}"
    assert await pods.list_events("p", "SandboxChanged")


@pytest.mark.parametrize(("fault", "period"), [("brownout", 60), ("brownout:20s", 20)])
async def test_brownout_repeats_until_fault_is_cleared(pods: PodCluster, fault: str, period: int) -> None:
    await pods.create(nodeName=NODE)
    await pods.fault(NODE, fault)
    boots = set()
    for number in range(1, 5):
        await pods.advance(BOOT_SECONDS)
        assert (await pods.get_container())["restartCount"] == number
        boots.add(await boot_id(pods))
        await pods.advance(period - BOOT_SECONDS)
    assert len(boots) == 4
    await pods.heal(NODE)  # the fifth reboot has just started and still completes
    await pods.advance(10 * period)
    assert (await pods.get_container())["restartCount"] == 5


async def test_node_stays_ready_during_brownouts(pods: PodCluster) -> None:
    await pods.fault(NODE, "brownout:10s")
    for _ in range(120):
        await pods.advance(1)
        assert await get_ready_status(pods.cluster, NODE) == "True"
    lease = await pods.client.get(LEASES, "kube-node-lease", NODE)
    assert lease["spec"]["renewTime"] > "2026-01-01T00:01:50"


@pytest.mark.parametrize(
    ("policy", "phase", "restarts"), [("Always", "Running", 1), ("OnFailure", "Running", 1), ("Never", "Failed", 0)]
)
async def test_brownout_respects_restart_policy(pods: PodCluster, policy: str, phase: str, restarts: int) -> None:
    await pods.create(nodeName=NODE, restartPolicy=policy)
    await pods.fault(NODE, "brownout")
    await pods.advance(BOOT_SECONDS)
    assert (await pods.get_status())["phase"] == phase
    status = await pods.get_container()
    assert status["restartCount"] == restarts
    state = status["state"] if policy == "Never" else status["lastState"]
    assert state["terminated"]["exitCode"] == 255


async def test_brownout_resets_crash_loop_backoff(pods: PodCluster) -> None:
    await pods.create(nodeName=NODE, metadata=sim_annotations(run_seconds="1", exit_code="7"), wait=30)
    waiting = await pods.get_container()
    assert "waiting" in waiting["state"]
    await pods.fault(NODE, "brownout")
    await pods.advance(BOOT_SECONDS)
    status = await pods.get_container()
    assert "running" in status["state"]
    assert status["restartCount"] == waiting["restartCount"] + 1
    assert status["lastState"]["terminated"]["exitCode"] == 7


async def test_reboot_keeps_finished_pods_and_removes_deleted_ones(pods: PodCluster) -> None:
    await pods.create(name="done", nodeName=NODE, restartPolicy="Never", metadata=sim_annotations(run_seconds="1"))
    await pods.create(name="leaving", nodeName=NODE)
    await pods.advance(5)
    before = await pods.get_pod("done")
    await pods.fault(NODE, "brownout")
    await pods.client.delete(PODS, "default", "leaving")
    await pods.advance(BOOT_SECONDS)
    assert await pods.get_pod("done") == before
    with pytest.raises(ApiError, match="not found"):
        await pods.get_pod("leaving")


async def test_pod_bound_during_boot_starts_afterwards(pods: PodCluster) -> None:
    await pods.fault(NODE, "brownout")
    await pods.create(nodeName=NODE)
    assert (await pods.get_status())["phase"] == "Pending"
    await pods.advance(BOOT_SECONDS)
    assert (await pods.get_container())["restartCount"] == 0


@pytest.mark.pod_cluster(profile="kubernetes", nodes="linux=1")
@pytest.mark.parametrize(
    "faults", [["stopped"], ["shutdown"], ["stopped", "partitioned"], ["stopped", "stopped:1h"]], ids=" then ".join
)
async def test_linux_node_reports_one_reboot_after_a_power_cut(pods: PodCluster, faults: list[str]) -> None:
    before = await boot_id(pods)
    for fault in faults:
        await pods.fault(NODE, fault)
        await pods.advance(60)
    assert await boot_id(pods) == before
    await pods.heal(NODE)
    after = await boot_id(pods)
    assert after != before
    await pods.advance(600)
    assert await boot_id(pods) == after
    (rebooted,) = await pods.list_events(NODE, "Rebooted")
    assert rebooted["message"] == f"Node linux-0 has been rebooted, boot id: {after}"
    assert rebooted["count"] == 1


@pytest.mark.parametrize(("fault", "reboots"), [("stopped:1m", 1), ("partitioned:1m", 0), ("flapping", 0)])
async def test_outage_is_a_reboot_only_if_the_power_was_cut(pods: PodCluster, fault: str, reboots: int) -> None:
    await pods.fault(NODE, fault)
    await pods.advance(120)
    assert len(await pods.list_events(NODE, "Rebooted")) == reboots


@pytest.mark.pod_cluster(profile="kube32", nodes="generic=1")
async def test_board_reports_no_reboot_after_a_power_cut(pods: PodCluster) -> None:
    await pods.fault("generic-0", "stopped:1m")
    await pods.advance(120)
    node = await pods.client.get(NODES, "", "generic-0")
    assert not node["status"]["nodeInfo"].get("bootID")
    assert await pods.list_events("generic-0", "Rebooted") == []


async def test_stopping_node_during_boot_cancels_the_reboot(pods: PodCluster) -> None:
    await pods.create(nodeName=NODE)
    boot = await boot_id(pods)
    await pods.fault(NODE, "brownout")
    await pods.fault(NODE, "stopped")
    await pods.advance(300)
    assert (await pods.get_container())["restartCount"] == 0
    assert await boot_id(pods) == boot
    await pods.heal(NODE)
    await pods.advance(5)
    with pytest.raises(ApiError, match="not found"):
        await pods.get_pod()


@pytest.mark.pod_cluster(profile="kube32", nodes=0)
async def test_kubelet_restart_keeps_boot_id(pods: PodCluster) -> None:
    kubelet = Kubelet(pods.client, pods.cluster.clock, IdGenerator(1), NODE, LINUX)
    kubelet.start()
    await pods.cluster.settle()
    await pods.fault(NODE, "brownout")
    await pods.advance(BOOT_SECONDS)
    await pods.heal(NODE)
    boot = await boot_id(pods)
    await kubelet.stop()
    restarted = Kubelet(pods.client, pods.cluster.clock, IdGenerator(1), NODE, LINUX)
    restarted.start()
    await pods.advance(30)
    assert await boot_id(pods) == boot
    await restarted.stop()


async def test_brownout_works_with_http_kubelet() -> None:
    async with Engine(nodes=0) as cluster, HttpClient(cluster.access, program="kubelet") as client:
        pods = PodCluster(cluster)
        kubelet = Kubelet(client, cluster.clock, IdGenerator(1), NODE, LINUX, HeartbeatConfig(report_interval=1.0))
        kubelet.start()
        await kubelet.registered.wait()
        await cluster.client.create(PODS, "default", objects.pod_manifest(nodeName=NODE))
        boot = await boot_id(pods)

        async def has_rebooted() -> bool:
            return await boot_id(pods) != boot

        await eventually(lambda: "Running Running Ready" in pods.list_statuses(), "the pod runs")
        await set_node_fault(cluster, NODE, "brownout")
        await eventually(lambda: "Running Running(1) Ready" in pods.list_statuses(), "the pod restarts")
        await eventually(has_rebooted, "the Node reports a new boot ID")
        await kubelet.stop()


@pytest.mark.pod_cluster(profile="kube32", nodes=1)
async def test_board_restarts_pod_regardless_of_restart_policy(pods: PodCluster) -> None:
    await pods.create(restartPolicy="Never")
    await pods.fault("esp32-node-01", "brownout")
    await pods.advance(BOOT_SECONDS)
    status = await pods.get_container()
    assert (status["ready"], status["restartCount"]) == (True, 1)
    assert status["lastState"]["terminated"]["message"] == "Brownout detector was triggered"
