"""Checkpoints and evictions move running pods."""

import pytest

from kube32_sim.apis.kube32.migration import EVICTION, TRIGGER_LABEL
from kube32_sim.client import BUDGETS, CHECKPOINTS, DEPLOYMENTS, EXPLANATIONS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.apiserver import list_names
from tests.support.kube32_api import (
    CONTROL_PLANE,
    GROUP,
    WORKER,
    also_strict,
    event_reasons,
    first_row,
    read_manifest,
    wasm_pod,
)
from tests.support.node_health import set_node_fault

PATH = f"{GROUP}/namespaces/default/checkpoints"


async def run_pod(cluster, pod):
    await cluster.client.create(PODS, "default", pod)
    await cluster.advance(5)
    return await cluster.client.get(PODS, "default", pod["metadata"]["name"])


async def checkpoint(cluster, seconds=5, **spec):
    body = {"metadata": {"generateName": "c-"}, "spec": {"podName": "p", **spec}}
    name = (await cluster.client.create(CHECKPOINTS, "default", body))["metadata"]["name"]
    await cluster.advance(seconds)
    return (await cluster.client.get(CHECKPOINTS, "default", name))["status"]


async def evict(cluster, api, name="p"):
    response = await api("POST", f"/api/v1/namespaces/default/pods/{name}/eviction", {"metadata": {"name": name}})
    assert response.status == 201, response.body
    await cluster.advance(5)


@also_strict
async def test_save_leaves_pod_running_and_expires_after_an_hour(cluster, api):
    pod = await run_pod(cluster, wasm_pod())
    await api("POST", PATH, {"metadata": {"name": "c"}, "spec": {"podName": "p"}})
    await cluster.advance(3599)
    row = await first_row(api, "checkpoints")
    assert (row["Pod"], row["Action"], row["Phase"], row["Node"]) == ("p", "Save", "Saved", CONTROL_PLANE)
    assert await cluster.client.get(PODS, "default", "p") == pod
    assert [(await api(method, f"{PATH}/c/data")).status for method in ("GET", "PUT")] == [501, 501]
    await cluster.advance(2)
    assert (await api("GET", f"{PATH}/c/data")).status == 404


@also_strict
async def test_move_recreates_pod_on_target_with_new_uid(cluster):
    uids = {(await run_pod(cluster, wasm_pod()))["metadata"]["uid"]}
    selector = {"nodeSelector": {"kube32.io/board": "cardputer"}}
    for target, node in (({"nodeName": WORKER}, WORKER), (None, CONTROL_PLANE), (selector, WORKER)):
        status = await checkpoint(cluster, action="Move", target=target)
        assert (status["phase"], status["targetNode"], status["newPodName"]) == ("Completed", node, "p")
        pod = await cluster.client.get(PODS, "default", "p")
        assert (pod["spec"]["nodeName"], pod["status"]["phase"]) == (node, "Running")
        assert "annotations" not in pod["metadata"]
        uids.add(pod["metadata"]["uid"])
    assert len(uids) == 4
    assert {"Moving", "Moved"} <= await event_reasons(cluster)
    await cluster.advance(3600)
    assert await list_names(cluster, CHECKPOINTS) == []


async def test_move_prefers_the_emptier_node():
    async with Engine(clock="virtual", nodes=3) as cluster:
        await run_pod(cluster, wasm_pod(spec={"nodeName": CONTROL_PLANE}))
        await run_pod(cluster, wasm_pod("neighbor", spec={"nodeName": WORKER}))
        assert (await checkpoint(cluster, action="Move"))["targetNode"] == "esp32-node-03"


async def test_explanation_traces_pod_move_to_its_checkpoint(cluster):
    await run_pod(cluster, wasm_pod())
    await checkpoint(cluster, action="Move")
    status = (await cluster.client.create(EXPLANATIONS, "", {"spec": {"pod": {"name": "p"}}}))["status"]
    assert [cause["reason"] for cause in status["causes"]] == ["Created", "Moved", "NodeNamed"]


async def test_impossible_move_fails_and_leaves_pod_unchanged(cluster):
    pod = await run_pod(cluster, wasm_pod(requests={"memory": "200Ki"}))
    await run_pod(cluster, wasm_pod("huge", requests={"memory": "1Gi"}))
    for spec, message in [
        ({}, "Insufficient memory"),
        ({"podName": "q"}, "pod q not found"),
        ({"podName": "huge"}, "is not running"),
        ({"containerName": "x"}, "spec.containerName must be one of c"),
        ({"target": {"nodeName": "x"}}, "node x not found"),
        ({"target": {"nodeName": CONTROL_PLANE}}, "already on node"),
        ({"target": {"nodeSelector": {"a": "b"}}}, "selector"),
    ]:
        status = await checkpoint(cluster, 1, action="Move", **spec)
        assert status["phase"] == "Failed"
        assert message in status["message"]
    assert await cluster.client.get(PODS, "default", "p") == pod
    assert "MoveFailed" in await event_reasons(cluster)


async def test_module_with_entry_point_blocks_pod_move(cluster):
    await run_pod(cluster, read_manifest("08-inline-module.yaml"))
    status = await checkpoint(cluster, action="Move", podName="no-op")
    assert (status["phase"], status["blockers"]) == ("Failed", ["entry point _start runs on its own thread"])


async def test_move_rolls_back_if_replacement_does_not_run(cluster):
    await run_pod(cluster, wasm_pod(annotations={"team": "a"}))
    await set_node_fault(cluster, WORKER, "stopped")
    status = await checkpoint(cluster, 65, action="Move")
    assert status["message"] == f"the pod did not run on node {WORKER}: timed out after 60s"
    pod = await cluster.client.get(PODS, "default", "p")
    assert (status["phase"], pod["spec"]["nodeName"], pod["status"]["phase"]) == ("Failed", CONTROL_PLANE, "Running")
    assert pod["metadata"]["annotations"] == {"team": "a"}
    await cluster.advance(3590)  # The hour of retention starts when the move ends.
    assert len(await list_names(cluster, CHECKPOINTS)) == 1


async def test_drain_moves_deployment_pods_within_their_budget(cluster, api):
    template = wasm_pod("", labels={"app": "web"})
    await cluster.client.create(DEPLOYMENTS, "default", objects.deployment("web", 2, template=template))
    budget = {"metadata": {"name": "web"}, "spec": {"minAvailable": 1, "selector": {}}}
    await cluster.client.create(BUDGETS, "default", budget)
    await cluster.advance(5)
    await cluster.client.patch(NODES, "", CONTROL_PLANE, {"spec": {"unschedulable": True}})
    before = await list_names(cluster, PODS)
    for name in before:
        await evict(cluster, api, name)
    assert await list_names(cluster, PODS) == before
    assert [pod["spec"]["nodeName"] for pod in (await cluster.client.list(PODS)).items] == [WORKER, WORKER]


@also_strict
async def test_eviction_deletes_pods_that_cannot_move(cluster, api):
    for pod in (
        wasm_pod("movable"),
        wasm_pod("opted-out", annotations={"kube32.io/migration": "Never"}),
        wasm_pod("too-large", requests={"memory": "200Ki"}),
        wasm_pod("not-wasm", container={"image": "nginx"}),
    ):
        await run_pod(cluster, pod)
        await evict(cluster, api, pod["metadata"]["name"])
    assert await list_names(cluster, PODS) == ["movable"]


async def test_forged_eviction_checkpoint_does_not_delete_its_pod(cluster):
    await run_pod(cluster, wasm_pod(annotations={"kube32.io/migration": "Never"}))
    forged = {
        "metadata": {"name": "c", "labels": {TRIGGER_LABEL: EVICTION}},
        "spec": {"podName": "p", "action": "Move"},
    }
    await cluster.client.create(CHECKPOINTS, "default", forged)
    await cluster.advance(5)
    assert await list_names(cluster, PODS) == ["p"]


async def test_pod_is_unmarked_if_server_stopped_right_after_completing_its_move(cluster):
    await run_pod(cluster, wasm_pod(annotations={"kube32.io/restore-from": "c"}))
    move = {"metadata": {"name": "c"}, "spec": {"podName": "p", "action": "Move"}}
    await cluster.client.create(CHECKPOINTS, "default", move)
    await cluster.client.patch(CHECKPOINTS, "default", "c", {"status": {"phase": "Completed"}}, subresource="status")
    await cluster.advance(5)
    pod = await cluster.client.get(PODS, "default", "p")
    assert (pod["spec"]["nodeName"], pod["metadata"].get("annotations")) == (CONTROL_PLANE, None)


async def test_move_fails_if_target_contradicts_the_pods_selector(cluster):
    await run_pod(cluster, wasm_pod(spec={"nodeSelector": {"kube32.io/board": "generic"}}))
    status = await checkpoint(cluster, action="Move", target={"nodeSelector": {"kube32.io/board": "cardputer"}})
    assert status["message"] == "no node fits: spec.target.nodeSelector contradicts the pod's nodeSelector"


async def test_move_fails_without_a_scheduler():
    async with Engine(clock="virtual", controllers="*,-scheduler") as cluster:
        await run_pod(cluster, wasm_pod(spec={"nodeName": WORKER}))
        assert (await checkpoint(cluster, action="Move"))["message"] == "no node fits: the scheduler is disabled"


@pytest.fixture
async def stalled_move(cluster):
    """The name of a Checkpoint that is moving the pod `p` to a board that has just lost power."""
    await run_pod(cluster, wasm_pod())
    await set_node_fault(cluster, WORKER, "stopped")
    await checkpoint(cluster, 1, action="Move")
    return (await list_names(cluster, CHECKPOINTS))[0]


async def test_checkpoint_waits_while_its_pod_is_being_moved(cluster, stalled_move):
    assert (await checkpoint(cluster))["phase"] == "Pending"


@pytest.mark.parametrize("phase", ["Moving", "Saving"], ids=["normal", "interrupted"])
async def test_move_fails_as_soon_as_its_replacement_exits(cluster, stalled_move, phase):
    await cluster.client.patch(CHECKPOINTS, "default", stalled_move, {"status": {"phase": phase}}, subresource="status")
    await cluster.client.patch(PODS, "default", "p", {"status": {"phase": "Failed"}}, subresource="status")
    await cluster.advance(1)
    status = (await cluster.client.get(CHECKPOINTS, "default", stalled_move))["status"]
    assert status["message"] == f"the pod did not run on node {WORKER}: it exited"


async def test_move_fails_if_its_pod_is_deleted(cluster, stalled_move):
    await cluster.client.delete(PODS, "default", "p")
    await cluster.advance(1)
    status = (await cluster.client.get(CHECKPOINTS, "default", stalled_move))["status"]
    assert status["message"] == "the pod was changed or deleted during the move"


async def test_failed_move_leaves_pod_to_the_scheduler_if_its_old_node_is_down(cluster, stalled_move):
    await set_node_fault(cluster, CONTROL_PLANE, "stopped")
    await cluster.advance(65)
    assert "nodeName" not in (await cluster.client.get(PODS, "default", "p"))["spec"]
