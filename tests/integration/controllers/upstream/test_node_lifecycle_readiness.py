"""Test when a lost node and its pods stop being ready, and when they recover."""

import pytest

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.client import DEPLOYMENTS, ENDPOINTS, NODES, PODS, SERVICES
from tests.support.objects import deployment, pod, service
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, is_ready, pods_of, taints
from tests.support.rules.nodes import NO_SCHEDULE, add_lease, add_node, node_of, renew, unplug_node, wait_until


async def test_node_is_unknown_50_seconds_after_last_renewal(env: ClusterEnv) -> None:
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 49.9)
    healthy = await node_of(env, node)
    assert is_ready(healthy)
    assert taints(healthy) == {}
    assert await events_of(env, node, "NodeNotReady") == []
    await wait_until(env, renewed + 50.5)
    lost = await node_of(env, node)
    assert [
        (entry["type"], entry["status"], entry["reason"], entry["message"]) for entry in lost["status"]["conditions"]
    ] == [
        (kind, "Unknown", "NodeStatusUnknown", "Kubelet stopped posting node status.")
        for kind in ("MemoryPressure", "DiskPressure", "PIDPressure", "Ready")
    ]
    ready = condition(lost, "Ready")
    assert ready["lastHeartbeatTime"] == condition(healthy, "Ready")["lastHeartbeatTime"]
    assert parse_time(ready["lastTransitionTime"]) == pytest.approx(renewed + 50, abs=1.0)
    assert [(taint["key"], taint["effect"]) for taint in lost["spec"]["taints"]] == [
        (NO_SCHEDULE["key"], effect) for effect in ("NoSchedule", "NoExecute")
    ]
    (event,) = await events_of(env, node, "NodeNotReady")
    assert (event["type"], event["message"]) == ("Normal", f"Node {node} status is now: NodeNotReady")
    assert (event["source"]["component"], event["involvedObject"]["kind"]) == ("node-controller", "Node")


async def test_pods_on_lost_node_are_not_ready_until_recovery(env: ClusterEnv) -> None:
    await env.client.create(PODS, "default", pod("p", labels={"app": "p"}))
    await env.client.create(SERVICES, "default", service("s", {"app": "p"}))
    node, renewed = await unplug_node(env)
    before = await env.client.get(PODS, "default", "p")
    await wait_until(env, renewed + 49.9)
    assert await env.client.get(PODS, "default", "p") == before
    await wait_until(env, renewed + 50.5)
    lost = await env.client.get(PODS, "default", "p")
    assert (lost["status"]["phase"], lost["spec"]["nodeName"]) == ("Running", node)
    assert lost["status"]["containerStatuses"] == before["status"]["containerStatuses"]
    statuses = {entry["type"]: entry["status"] for entry in lost["status"]["conditions"]}
    assert statuses == {entry["type"]: "True" for entry in before["status"]["conditions"]} | {"Ready": "False"}
    assert parse_time(condition(lost, "Ready")["lastTransitionTime"]) == pytest.approx(renewed + 50, abs=1.0)
    assert condition(lost, "Ready").keys() == condition(before, "Ready").keys()
    (event,) = await events_of(env, "p", "NodeNotReady")
    assert (event["type"], event["message"]) == ("Warning", "Node is not ready")
    (subset,) = (await env.client.get(ENDPOINTS, "default", "s"))["subsets"]
    assert [item["ip"] for item in subset["notReadyAddresses"]] == [lost["status"]["podIP"]]
    await env.plug_in(node)
    await env.wait(0.5)
    recovered = await env.client.get(PODS, "default", "p")
    assert [(entry["type"], entry["status"]) for entry in recovered["status"]["conditions"]] == [
        (entry["type"], "True") for entry in before["status"]["conditions"]
    ]
    (subset,) = (await env.client.get(ENDPOINTS, "default", "s"))["subsets"]
    assert [item["ip"] for item in subset["addresses"]] == [before["status"]["podIP"]]


async def test_available_replicas_track_node_failure_and_recovery(env: ClusterEnv) -> None:
    await env.client.create(DEPLOYMENTS, "default", deployment("w", 2))
    node, renewed = await unplug_node(env)
    placed = [item["metadata"]["name"] for item in await pods_of(env)]

    async def available() -> int:
        status = (await env.client.get(DEPLOYMENTS, "default", "w"))["status"]
        assert status["replicas"] == 2
        return int(status.get("availableReplicas", 0))

    assert await available() == 2
    await wait_until(env, renewed + 52)
    assert await available() == 1
    await wait_until(env, renewed + 200)
    await env.plug_in(node)
    await env.wait(2)
    assert await available() == 2
    assert [item["metadata"]["name"] for item in await pods_of(env)] == placed


@pytest.fixture
async def empty_env(make_env: MakeEnv) -> ClusterEnv:
    """Return a cluster without kubelets, in which the test creates nodes and renews their Leases."""
    return await make_env(nodes=0)


async def test_lease_renewal_alone_does_not_restore_pod_readiness(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await add_lease(empty_env)
    await empty_env.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}))
    ready = [{"type": kind, "status": "True"} for kind in ("Ready", "ContainersReady")]
    status = {"status": {"phase": "Running", "conditions": ready}}
    await empty_env.client.patch(PODS, "default", "p", status, subresource="status")
    await empty_env.wait(55)
    assert not is_ready(await empty_env.client.get(PODS, "default", "p"))
    await renew(empty_env)
    await empty_env.wait(0.5)
    assert not is_ready(await empty_env.client.get(PODS, "default", "p"))


PRESSURES = ("MemoryPressure", "DiskPressure", "PIDPressure")


async def test_silent_node_gets_the_conditions_that_it_never_reported(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await empty_env.wait(120)
    node = await node_of(empty_env, "n")
    ready, *others = node["status"]["conditions"]
    assert (ready["type"], ready["status"], ready["reason"]) == ("Ready", "Unknown", "NodeStatusUnknown")
    assert others == [
        {
            "type": kind,
            "status": "Unknown",
            "reason": "NodeStatusNeverUpdated",
            "message": "Kubelet never posted node status.",
            "lastHeartbeatTime": node["metadata"]["creationTimestamp"],
            "lastTransitionTime": ready["lastTransitionTime"],
        }
        for kind in PRESSURES
    ]


async def test_added_conditions_outlast_a_recovery_and_a_second_failure(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await empty_env.wait(120)
    added = [condition(await node_of(empty_env, "n"), kind) for kind in PRESSURES]

    await add_lease(empty_env)
    report = {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    await empty_env.client.patch(NODES, "", "n", report, subresource="status", kind="strategic")
    await empty_env.wait(10)
    recovered = await node_of(empty_env, "n")
    assert is_ready(recovered)
    assert taints(recovered) == {}
    assert recovered["status"]["conditions"][1:] == added

    await empty_env.wait(120)
    lost = await node_of(empty_env, "n")
    assert condition(lost, "Ready")["status"] == "Unknown"
    assert lost["status"]["conditions"][1:] == added


@pytest.mark.parametrize("board", ["linux", "esp32-s3"])
async def test_simulated_kubelet_leaves_no_unknown_condition_after_a_recovery(make_env: MakeEnv, board: str) -> None:
    env = await make_env(board=board, nodes=2)
    name, _ = await unplug_node(env)
    await env.wait(60)
    lost = await node_of(env, name)
    assert [condition(lost, kind)["status"] for kind in PRESSURES] == ["Unknown"] * 3
    await env.plug_in(name)
    await env.wait(10)
    assert {entry["status"] for entry in (await node_of(env, name))["status"]["conditions"]} == {"True", "False"}
