"""Test when the scheduler binds, retries and ignores pods."""

import asyncio

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client import DEPLOYMENTS, EVENTS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import deployment, pod
from tests.support.rules.environment import ClusterEnv, MakeEnv, VirtualEnv, condition, events_of, pods_of
from tests.support.rules.scheduling import add_node, get_pod, node_of, patch_pod_status, place, pod_requesting
from tests.support.wire import WAIT_TIMEOUT, connected

START = "2026-01-01T00:00:00Z"
NO_NODES = "no nodes available to schedule pods"
NO_MEMORY = "0/1 nodes are available: 1 Insufficient memory."


def timestamp_at(seconds: float) -> str:
    return format_rfc3339(1_767_225_600.0 + seconds)


# Binding during the create request


@pytest.mark.all_environments
@pytest.mark.rule("S1")
async def test_create_response_includes_node(env: ClusterEnv) -> None:
    created = await env.client.create(PODS, env.namespace, pod_requesting("p", {"memory": "16Ki"}))
    assert created["spec"]["nodeName"]
    scheduled = condition(created, "PodScheduled")
    assert scheduled["status"] == "True"
    assert (
        created["metadata"]["creationTimestamp"] <= scheduled["lastTransitionTime"] <= format_rfc3339(await env.now())
    )

    (event,) = await env.until(
        lambda: events_of(env, "p", "Scheduled"), "a Scheduled event is recorded", env.timings.reconcile
    )
    target = f"{env.namespace}/p to {created['spec']['nodeName']}"
    assert (event["type"], event["message"]) == ("Normal", f"Successfully assigned {target}")
    assert event["source"] == {"component": "default-scheduler"}


@pytest.mark.rule("S1")
async def test_pods_of_a_deployment_are_bound_when_they_first_appear(env: ClusterEnv) -> None:
    async with env.client.watch(PODS, env.namespace) as events:
        await env.client.create(DEPLOYMENTS, env.namespace, deployment("d", 4))
        await env.wait(env.timings.reconcile)
        async with asyncio.timeout(WAIT_TIMEOUT):
            first = [await anext(events) for _ in range(4)]
    assert [event.type for event in first] == ["ADDED"] * 4
    assert sorted(event.object["spec"]["nodeName"] for event in first) == ["esp32-node-01"] * 2 + ["esp32-node-02"] * 2


@pytest.mark.rule("S1")
async def test_pod_is_created_and_bound_in_one_write(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    created = await empty_env.client.create(PODS, "default", pod("p"))
    assert await get_pod(empty_env, "p") == created
    assert created["status"]["conditions"] == [{"type": "PodScheduled", "status": "True", "lastTransitionTime": START}]


@pytest.mark.rule("S1")
async def test_dry_run_returns_node_without_reserving_resources(empty_env: VirtualEnv) -> None:
    await add_node(empty_env, "n")
    async with connected(empty_env.cluster.port) as wire:
        path = "/api/v1/namespaces/default/pods?dryRun=All"
        for _ in range(3):
            response = await wire("POST", path, pod_requesting("p", {"memory": "60Ki"}))
            assert (response.status, response.json()["spec"].get("nodeName")) == (201, "n")
    await empty_env.wait(5)
    assert await pods_of(empty_env) == []
    assert await events_of(empty_env, "p") == []
    assert await place(empty_env, pod_requesting("p", {"memory": "60Ki"})) == "n"


@pytest.mark.rule("S1")
async def test_rejected_create_reserves_no_resources(empty_env: VirtualEnv) -> None:
    await add_node(empty_env, "n")
    async with connected(empty_env.cluster.port) as wire:
        path = "/api/v1/namespaces/default/pods"
        assert (await wire("POST", path, pod_requesting("p", {"memory": "60Ki"}))).status == 201
        assert (await wire("POST", path, pod_requesting("p", {"memory": "30Ki"}))).status == 409
    assert await place(empty_env, pod_requesting("q", {"memory": "40Ki"})) == "n"


@pytest.mark.rule("S1")
async def test_consecutive_creates_do_not_overcommit_memory(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    placements = [await place(empty_env, pod_requesting(f"p{number}", {"memory": "30Ki"})) for number in range(5)]
    assert placements == ["n", "n", "n", NO_MEMORY, NO_MEMORY]


# Pods that the scheduler ignores


@pytest.mark.rule("S3", "S5")
@pytest.mark.parametrize("target", ["free", "cordoned", "unready", "full"])
async def test_pod_with_node_name_bypasses_scheduler(empty_env: ClusterEnv, target: str) -> None:
    await add_node(empty_env, "free")
    await add_node(empty_env, "cordoned", spec={"unschedulable": True})
    await add_node(empty_env, "unready", ready="False")
    await add_node(empty_env, "full", {"memory": "0"})
    created = await empty_env.client.create(
        PODS, "default", pod_requesting("p", nodeName=target, nodeSelector={"no": "such"})
    )
    await empty_env.wait(10)
    assert created["spec"]["nodeName"] == target
    assert created["status"] == {"phase": "Pending", "qosClass": "BestEffort"}
    assert await get_pod(empty_env, "p") == created
    assert await events_of(empty_env, "p") == []


@pytest.mark.rule("S25")
async def test_scheduler_name_is_ignored(empty_env: ClusterEnv) -> None:
    assert await place(empty_env, pod_requesting("p", schedulerName="other")) == NO_NODES
    await add_node(empty_env, "n")
    assert await place(empty_env, pod_requesting("q", schedulerName="other")) == "n"
    await empty_env.wait(1)
    assert await node_of(empty_env, "p") == "n"


@pytest.mark.rule("S26")
@pytest.mark.parametrize("phase", ["Running", "Succeeded"])
async def test_pod_of_deleted_node_is_unbound_and_then_bound(empty_env: ClusterEnv, phase: str) -> None:
    await add_node(empty_env, "a")
    await place(empty_env, pod("p"))
    await patch_pod_status(empty_env, "p", phase=phase)
    await add_node(empty_env, "b")
    await empty_env.wait(1)
    await empty_env.client.delete(NODES, "", "a")
    await empty_env.wait(1)
    unbound = await get_pod(empty_env, "p")
    assert (unbound["spec"].get("nodeName"), unbound["status"]["phase"]) == (None, "Pending")
    assert "1 node(s) didn't match the requested node name" in condition(unbound, "PodScheduled")["message"]
    await empty_env.wait(1)
    assert await node_of(empty_env, "p") == "b"


@pytest.mark.rule("S26")
async def test_daemon_and_terminating_pods_stay_on_missing_node(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    owner = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "d", "uid": "u", "controller": True}
    pods = {
        "daemon": {"ownerReferences": [owner]},
        "labeled": {"labels": {"kube32.io/daemonset": "true"}},
        "terminating": {},
        "plain": {},
    }
    for name, metadata in pods.items():
        await place(empty_env, pod(name, spec={"nodeName": "missing"}, **metadata))
    await empty_env.client.delete(PODS, "default", "terminating")
    await empty_env.wait(2)
    assert [await node_of(empty_env, name) for name in pods] == ["missing", "missing", "missing", "n"]


@pytest.mark.rule("S2")
async def test_first_retry_comes_one_interval_after_start(make_env: MakeEnv, tmp_path) -> None:
    store = f"sqlite:{tmp_path}/state"
    async with Engine(clock="virtual", nodes=1, controllers="none", store=store) as cluster:
        await cluster.client.create(PODS, "default", pod("p"))
    env = await make_env(nodes=0, controllers="scheduler", store=store)
    await env.wait(0.5)
    assert await node_of(env, "p") == ""
    await env.wait(0.5)
    assert await node_of(env, "p") != ""


@pytest.mark.rule("S28")
async def test_gates_are_ignored_on_creation_and_on_retry(empty_env: ClusterEnv) -> None:
    gates = [{"name": "a"}]
    early = await empty_env.client.create(PODS, "default", pod_requesting("early", schedulingGates=gates))
    assert condition(early, "PodScheduled")["reason"] == "Unschedulable"
    await add_node(empty_env, "n")
    for name, node_name in (("late", ""), ("pinned", "n")):
        bound = await empty_env.client.create(
            PODS, "default", pod_requesting(name, schedulingGates=gates, nodeName=node_name)
        )
        assert (bound["spec"]["nodeName"], bound["spec"]["schedulingGates"]) == ("n", gates)
        assert "SchedulingGated" not in str(bound["status"])
    await empty_env.wait(1)
    assert await node_of(empty_env, "early") == "n"
    await empty_env.client.patch(PODS, "default", "early", {"metadata": {"labels": {"still": "valid"}}})


@pytest.mark.rule("S2", "S28")
async def test_kestrel_binds_gated_pod_after_gates_are_removed(make_env: MakeEnv) -> None:
    env = await make_env(nodes=0, controllers="scheduler", scheduler_profile="kestrel")
    await add_node(env, "n")
    await env.client.create(PODS, "default", pod_requesting("p", schedulingGates=[{"name": "a"}]))
    await env.wait(2.5)
    gated = await get_pod(env, "p")
    assert condition(gated, "PodScheduled")["reason"] == "SchedulingGated"
    assert await events_of(env, "p") == []
    await env.client.patch(PODS, "default", "p", {"spec": {"schedulingGates": None}})
    await env.wait(0.5)
    bound = await get_pod(env, "p")
    assert bound["spec"]["nodeName"] == "n"
    assert condition(bound, "PodScheduled") == {
        "type": "PodScheduled",
        "status": "True",
        "lastProbeTime": None,
        "lastTransitionTime": timestamp_at(3),
    }


@pytest.mark.rule("S2")
async def test_manual_binding_is_not_overridden(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n", {"memory": "0"})
    assert await place(empty_env, pod_requesting("p")) == NO_MEMORY
    binding = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n"}}
    await empty_env.client.create(PODS, "default", binding, subresource="binding", name="p")
    await add_node(empty_env, "free")
    await empty_env.wait(5)
    assert await node_of(empty_env, "p") == "n"


@pytest.mark.rule("S4")
async def test_bound_pod_stays_when_node_is_cordoned(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "a")
    assert await place(empty_env, pod_requesting("p")) == "a"
    await add_node(empty_env, "b")
    await empty_env.client.patch(NODES, "", "a", {"spec": {"unschedulable": True}})
    await empty_env.wait(5)
    assert await node_of(empty_env, "p") == "a"
    assert await place(empty_env, pod_requesting("q")) == "b"


# Retries


@pytest.mark.all_environments
@pytest.mark.rule("S2", "S6")
async def test_pending_pod_is_bound_once_a_node_fits(env: ClusterEnv) -> None:
    label = env.namespace
    await env.client.create(PODS, env.namespace, pod_requesting("p", nodeSelector={"wanted": label}))
    await env.wait(2 * env.timings.reconcile)
    assert await node_of(env, "p") == ""
    await env.client.patch(NODES, "", env.nodes[1], {"metadata": {"labels": {"wanted": label}}})
    assert await env.until(lambda: node_of(env, "p"), "the pod is bound", env.timings.reconcile) == env.nodes[1]


@pytest.mark.rule("S2")
@pytest.mark.parametrize(("interval", "bound_after"), [(1.0, 5.0), (3.0, 6.0)])
async def test_pending_pods_are_retried_every_reconcile_interval(
    make_env: MakeEnv, interval: float, bound_after: float
) -> None:
    env = await make_env(nodes=0, controllers="scheduler", reconcile_interval=interval)
    await env.client.create(PODS, "default", pod("p"))
    await env.wait(4.5)
    await add_node(env, "n")
    await env.wait(bound_after - 4.5 - 0.01)
    assert await node_of(env, "p") == ""
    await env.wait(0.01)
    bound = await get_pod(env, "p")
    assert bound["spec"]["nodeName"] == "n"
    assert condition(bound, "PodScheduled")["lastTransitionTime"] == timestamp_at(bound_after)


@pytest.mark.rule("S2", "S23")
async def test_each_retry_increments_event_count(empty_env: ClusterEnv) -> None:
    await empty_env.client.create(PODS, "default", pod("p"))
    for seconds in range(1, 20):
        await empty_env.wait(1)
        (event,) = await events_of(empty_env, "p", "FailedScheduling")
        assert event["lastTimestamp"] == timestamp_at(seconds)
        assert event["firstTimestamp"] == START
        assert event["count"] in (seconds + 1, seconds + 2)


@pytest.mark.rule("S2")
async def test_oldest_pending_pod_is_scheduled_first(empty_env: ClusterEnv) -> None:
    for name in ("z", "y", "x"):
        await empty_env.client.create(PODS, "default", pod_requesting(name, {"memory": "60Ki"}))
        await empty_env.wait(1)
    await add_node(empty_env, "n")
    await empty_env.wait(1)
    assert [await node_of(empty_env, name) for name in ("x", "y", "z")] == ["", "", "n"]
    await empty_env.client.delete(PODS, "default", "z", options={"gracePeriodSeconds": 0})
    await empty_env.wait(1)
    assert [await node_of(empty_env, name) for name in ("x", "y")] == ["", "n"]


@pytest.mark.rule("S2")
async def test_recreated_pod_gets_new_condition_and_event(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    assert await place(empty_env, pod_requesting("p", {"memory": "200Ki"})) == NO_MEMORY
    await empty_env.wait(3)
    await empty_env.client.delete(PODS, "default", "p")
    recreated = await empty_env.client.create(PODS, "default", pod_requesting("p", {"memory": "300Ki"}))
    await empty_env.wait(3)
    assert condition(await get_pod(empty_env, "p"), "PodScheduled")["lastTransitionTime"] == timestamp_at(3)
    by_uid = {event["involvedObject"]["uid"]: event["lastTimestamp"] for event in await events_of(empty_env, "p")}
    assert len(by_uid) == 2
    assert by_uid[recreated["metadata"]["uid"]] == timestamp_at(6)


@pytest.mark.rule("S2")
async def test_bound_pods_cause_no_further_writes(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    await place(empty_env, pod_requesting("p"))
    await empty_env.wait(2)
    before = (await empty_env.client.list(PODS)).resource_version
    await empty_env.wait(100)
    assert (await empty_env.client.list(PODS)).resource_version == before


# Unschedulable pods


@pytest.mark.rule("S22")
async def test_a_pod_that_fits_nowhere_stays_pending_and_unschedulable(empty_env: ClusterEnv) -> None:
    await add_node(empty_env, "n")
    created = await empty_env.client.create(PODS, "default", pod_requesting("p", {"memory": "200Ki"}))
    assert "nodeName" not in created["spec"]
    assert created["status"] == {
        "phase": "Pending",
        "qosClass": "Burstable",
        "conditions": [
            {
                "type": "PodScheduled",
                "status": "False",
                "reason": "Unschedulable",
                "message": NO_MEMORY,
                "lastTransitionTime": START,
                "observedGeneration": 1,
            }
        ],
    }
    await empty_env.wait(10)
    assert await get_pod(empty_env, "p") == created


@pytest.mark.rule("S22")
async def test_transition_time_changes_only_with_status(empty_env: ClusterEnv) -> None:
    await place(empty_env, pod("p"))
    await empty_env.wait(3)
    await add_node(empty_env, "a", ready="Unknown")
    await empty_env.wait(3)
    waiting = condition(await get_pod(empty_env, "p"), "PodScheduled")
    assert waiting["message"] == "0/1 nodes are available: 1 node(s) were not ready."
    assert waiting["lastTransitionTime"] == START
    await add_node(empty_env, "b")
    await empty_env.wait(3)
    assert condition(await get_pod(empty_env, "p"), "PodScheduled") == {
        "type": "PodScheduled",
        "status": "True",
        "lastProbeTime": None,
        "lastTransitionTime": timestamp_at(7),
    }


@pytest.mark.rule("S23")
async def test_failed_scheduling_event_matches_kube_scheduler(empty_env: VirtualEnv) -> None:
    psram = {"memory": "300Ki", "esp32.io/psram": "2Mi"}
    await add_node(empty_env, "small", psram, labels={"board": "s3"})
    await add_node(empty_env, "other", labels={"board": "c3"})
    manifest = pod_requesting("oversized-pod", {"esp32.io/psram": "8Mi"}, nodeSelector={"board": "s3"})
    message = (
        "0/2 nodes are available: 1 Insufficient esp32.io/psram, 1 node(s) didn't match Pod's node affinity/selector."
    )
    created = await empty_env.client.create(PODS, "default", manifest)
    assert condition(created, "PodScheduled")["message"] == message
    await empty_env.cluster.settle()
    (event,) = await events_of(empty_env, "oversized-pod")
    involved = {"kind": "Pod", "apiVersion": "v1", "namespace": "default", "name": "oversized-pod"}
    assert involved.items() <= event["involvedObject"].items()
    assert event["involvedObject"]["uid"] == created["metadata"]["uid"]
    fields = {key: event[key] for key in ("type", "reason", "message", "source", "firstTimestamp", "lastTimestamp")}
    assert fields == {
        "type": "Warning",
        "reason": "FailedScheduling",
        "message": message,
        "source": {"component": "default-scheduler"},
        "firstTimestamp": START,
        "lastTimestamp": START,
    }


@pytest.mark.rule("S23")
async def test_events_are_aggregated_by_message(empty_env: ClusterEnv) -> None:
    await place(empty_env, pod("p"))
    await empty_env.wait(5)
    await add_node(empty_env, "n", {"memory": "0"})
    await empty_env.wait(5)
    await empty_env.client.delete(NODES, "", "n")
    await empty_env.wait(5)
    events = {event["message"]: event for event in (await empty_env.client.list(EVENTS)).items}
    assert sorted(events) == [NO_MEMORY, NO_NODES]
    assert events[NO_MEMORY]["firstTimestamp"] == timestamp_at(6)
    assert events[NO_MEMORY]["lastTimestamp"] == timestamp_at(10)
    assert (events[NO_NODES]["firstTimestamp"], events[NO_NODES]["lastTimestamp"]) == (START, timestamp_at(15))
    assert events[NO_MEMORY]["count"] == 5
