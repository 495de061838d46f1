"""Test taint-based eviction from unreachable nodes (rules N13 to N22)."""

from typing import Any

import pytest

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS
from tests.support.objects import container, pod, pod_spec, pod_template, workload
from tests.support.rules.environment import (
    ClusterEnv,
    MakeEnv,
    VirtualEnv,
    condition,
    events_of,
    is_ready,
    pods_of,
    taints,
)
from tests.support.rules.nodes import UNREACHABLE, evicted, node_of, unplug_node, wait_until
from tests.support.rules.scheduling import get_pod

NOT_READY = "node.kubernetes.io/not-ready"
LOST_NODE = "esp32-node-01"
RUNNING_CONDITIONS = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")


def no_execute_toleration(key: str, seconds: int | None = 300) -> JsonObject:
    toleration: JsonObject = {"key": key, "operator": "Exists", "effect": "NoExecute"}
    return toleration if seconds is None else toleration | {"tolerationSeconds": seconds}


async def create_bound_pod(env: ClusterEnv, name: str, *, node: str = LOST_NODE, **spec: Any) -> JsonObject:
    return await env.client.create(PODS, env.namespace, pod(name, spec={"nodeName": node, **spec}))


async def is_deleted(env: ClusterEnv, name: str) -> bool:
    return name not in map(get_name, await pods_of(env))


async def disconnect_until_tainted(env: ClusterEnv, node: str = LOST_NODE) -> float:
    """Disconnect a node, and return the `timeAdded` of its NoExecute taint."""

    async def added() -> str:
        return str(taints(await node_of(env, node)).get("NoExecute", {}).get("timeAdded", ""))

    if not await added():
        await unplug_node(env, node)
    return parse_time(await env.until(added, "NoExecute", 40))


@pytest.mark.rule("N13")
async def test_pods_get_two_default_tolerations(env: ClusterEnv) -> None:
    created = await env.client.create(PODS, "default", pod("p"))
    assert created["spec"]["tolerations"] == [no_execute_toleration(NOT_READY), no_execute_toleration(UNREACHABLE)]


@pytest.mark.rule("N13")
@pytest.mark.parametrize("seconds", [0, 7])
async def test_default_toleration_seconds_is_configurable(make_env: MakeEnv, seconds: int) -> None:
    env = await make_env(default_toleration_seconds=seconds)
    created = await create_bound_pod(env, "p")
    assert created["spec"]["tolerations"] == [
        no_execute_toleration(NOT_READY, seconds),
        no_execute_toleration(UNREACHABLE, seconds),
    ]
    added = await disconnect_until_tainted(env)
    assert await evicted(env, "p", LOST_NODE) is (seconds == 0)
    if seconds:
        await wait_until(env, added + seconds - 0.1)
        assert not await evicted(env, "p", LOST_NODE)
        await env.wait(1.1)
        assert await evicted(env, "p", LOST_NODE)


@pytest.mark.rule("N13")
async def test_controller_pods_get_default_tolerations(env: ClusterEnv) -> None:
    custom = {"key": "mine", "operator": "Exists"}
    template = pod_template("w", tolerations=[custom])
    await env.client.create(DEPLOYMENTS, "default", workload("w", template=template))
    job = {"template": {"spec": pod_spec(restartPolicy="Never", tolerations=[custom])}}
    await env.client.create(JOBS, "default", {"metadata": {"name": "j"}, "spec": job})
    await env.wait(3)
    tolerations = [item["spec"]["tolerations"] for item in await pods_of(env)]
    assert tolerations == [[custom, no_execute_toleration(NOT_READY), no_execute_toleration(UNREACHABLE)]] * 2
    stored = await env.client.get(DEPLOYMENTS, "default", "w")
    assert stored["spec"]["template"]["spec"]["tolerations"] == [custom]


@pytest.mark.rule("N14")
@pytest.mark.parametrize(
    ("toleration", "keys"),
    [
        ({"operator": "Exists"}, []),
        ({"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5}, []),
        ({"key": UNREACHABLE, "operator": "Exists"}, [NOT_READY]),
        ({"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}, [NOT_READY]),
        ({"key": UNREACHABLE, "value": "x", "effect": "NoExecute"}, [NOT_READY]),
        ({"key": NOT_READY, "operator": "Equal"}, [UNREACHABLE]),
        ({"key": UNREACHABLE, "operator": "Exists", "effect": "NoSchedule"}, [NOT_READY, UNREACHABLE]),
        ({"operator": "Exists", "effect": "NoSchedule"}, [NOT_READY, UNREACHABLE]),
        ({"key": "other", "operator": "Exists", "effect": "NoExecute"}, [NOT_READY, UNREACHABLE]),
    ],
)
async def test_default_is_skipped_if_pod_has_toleration_for_taint(
    env: ClusterEnv, toleration: JsonObject, keys: list[str]
) -> None:
    created = await env.client.create(PODS, "default", pod("p", spec={"tolerations": [toleration]}))
    assert created["spec"]["tolerations"] == [toleration, *map(no_execute_toleration, keys)]


@pytest.mark.rule("N14")
async def test_update_preserves_tolerations(env: ClusterEnv) -> None:
    created = await create_bound_pod(env, "p", tolerations=[no_execute_toleration(UNREACHABLE, 5)])
    patch = {"metadata": {"labels": {"a": "b"}}}
    changed = await env.client.patch(PODS, "default", "p", patch)
    assert created["spec"]["tolerations"] == [no_execute_toleration(UNREACHABLE, 5), no_execute_toleration(NOT_READY)]
    assert changed["spec"]["tolerations"] == created["spec"]["tolerations"]


NO_SCHEDULE = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoSchedule"}
OTHER_VALUE = {"key": UNREACHABLE, "value": "x", "effect": "NoExecute"}
NO_VALUE = {"key": UNREACHABLE, "operator": "Equal", "effect": "NoExecute", "tolerationSeconds": 20}
TOLERATE_ALL = {"operator": "Exists"}
FOREVER = no_execute_toleration(UNREACHABLE, None)


@pytest.mark.rule("N15", "N16", "N17")
@pytest.mark.parametrize(
    ("tolerations", "seconds"),
    [
        ([OTHER_VALUE], 0),
        ([OTHER_VALUE, NO_SCHEDULE], 0),
        ([OTHER_VALUE, no_execute_toleration(UNREACHABLE, 40)], 40),
        ([no_execute_toleration(UNREACHABLE, 0)], 0),
        ([no_execute_toleration(UNREACHABLE, -1)], 0),
        ([no_execute_toleration(UNREACHABLE, -(2**63))], 0),
        ([no_execute_toleration(UNREACHABLE, 20)], 20),
        ([NO_VALUE], 20),
        ([no_execute_toleration(UNREACHABLE, 20), no_execute_toleration(UNREACHABLE, 40)], 20),
        ([no_execute_toleration(UNREACHABLE, 40), no_execute_toleration(UNREACHABLE, 20)], 40),
        ([no_execute_toleration(UNREACHABLE, 20), FOREVER], 20),
        ([{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 20}], 20),
        ([FOREVER], None),
        ([FOREVER, no_execute_toleration(UNREACHABLE, 20)], None),
        ([TOLERATE_ALL], None),
        ([{"key": UNREACHABLE, "operator": "Exists"}], None),
        ([no_execute_toleration(UNREACHABLE, 2**63 - 1)], None),
    ],
)
async def test_first_matching_toleration_sets_eviction_time(
    env: ClusterEnv, tolerations: list[JsonObject], seconds: int | None
) -> None:
    """`seconds` counts from the taint's `timeAdded`. None means that the pod is never evicted."""
    await create_bound_pod(env, "p", tolerations=tolerations)
    added = await disconnect_until_tainted(env)
    if seconds is None:
        await env.wait(20_000)
        current = await get_pod(env, "p")
        assert (current["spec"]["nodeName"], current["status"]["phase"]) == (LOST_NODE, "Running")
        return
    if seconds:
        await wait_until(env, added + seconds - 0.1)
        assert not await evicted(env, "p", LOST_NODE)
        await env.wait(1.1)
    assert await evicted(env, "p", LOST_NODE)


@pytest.mark.rule("N15")
async def test_pod_bound_to_already_tainted_node_is_evicted(env: ClusterEnv) -> None:
    added = await disconnect_until_tainted(env)
    await create_bound_pod(env, "intolerant", tolerations=[OTHER_VALUE])
    await create_bound_pod(env, "tolerant")
    await env.wait(0.5)
    assert await evicted(env, "intolerant", LOST_NODE)
    await wait_until(env, added + 299.9)
    assert not await evicted(env, "tolerant", LOST_NODE)
    await env.wait(1.1)
    assert await evicted(env, "tolerant", LOST_NODE)
    await create_bound_pod(env, "late")
    await env.wait(0.5)
    assert await evicted(env, "late", LOST_NODE)


@pytest.mark.rule("N16")
@pytest.mark.parametrize(("seconds", "evicted_after"), [(10, 50), (60, 60), (3600, 3600), (None, None)])
async def test_updating_toleration_changes_eviction_time(
    env: ClusterEnv, seconds: int | None, evicted_after: int | None
) -> None:
    created = await create_bound_pod(env, "p")
    added = await disconnect_until_tainted(env)
    await wait_until(env, added + 49.6)
    others = [item for item in created["spec"]["tolerations"] if item["key"] != UNREACHABLE]
    await env.client.patch(
        PODS, "default", "p", {"spec": {"tolerations": [*others, no_execute_toleration(UNREACHABLE, seconds)]}}
    )
    if evicted_after is None:
        await env.wait(5000)
        assert not await evicted(env, "p", LOST_NODE)
        return
    if evicted_after > 50:
        await wait_until(env, added + evicted_after - 0.1)
        assert not await evicted(env, "p", LOST_NODE)
    await wait_until(env, added + evicted_after + 1)
    assert await evicted(env, "p", LOST_NODE)


@pytest.mark.rule("N18", "N22")
async def test_daemonset_pods_are_never_evicted(env: ClusterEnv) -> None:
    custom = {"key": "mine", "operator": "Exists"}
    template = pod_template("d", tolerations=[no_execute_toleration(UNREACHABLE, 5), custom])
    await env.client.create(DAEMONSETS, "default", workload("d", template=template))
    await env.wait(5)
    before = {item["spec"]["nodeName"]: item["metadata"]["uid"] for item in await pods_of(env)}
    assert sorted(before) == sorted(env.nodes)
    for item in await pods_of(env):
        assert item["spec"]["tolerations"] == [custom, no_execute_toleration(NOT_READY, None), FOREVER]
    await disconnect_until_tainted(env)
    await env.wait(10_000)
    assert {item["spec"]["nodeName"]: item["metadata"]["uid"] for item in await pods_of(env)} == before
    await env.plug_in(LOST_NODE)
    await env.wait(1)
    assert all(map(is_ready, await pods_of(env)))


@pytest.mark.rule("N22")
@pytest.mark.parametrize(("code", "phase"), [("0", "Succeeded"), ("1", "Failed")])
async def test_finished_pods_are_not_evicted(env: ClusterEnv, code: str, phase: str) -> None:
    annotations = {"sim.kube32.io/run-seconds": "1", "sim.kube32.io/exit-code": code}
    manifest = pod("p", spec={"nodeName": LOST_NODE, "restartPolicy": "Never"}, annotations=annotations)
    await env.client.create(PODS, "default", manifest)
    await env.wait(5)
    before = await get_pod(env, "p")
    assert before["status"]["phase"] == phase
    await disconnect_until_tainted(env)
    await env.wait(1000)
    assert await get_pod(env, "p") == before


@pytest.mark.rule("N15")
async def test_manual_taints_do_not_evict(env: ClusterEnv) -> None:
    await create_bound_pod(env, "p", tolerations=[OTHER_VALUE])
    await env.wait(5)
    manual_taints = [{"key": key, "effect": "NoExecute"} for key in ("mine", NOT_READY, UNREACHABLE)]
    await env.client.patch(NODES, "", LOST_NODE, {"spec": {"taints": manual_taints}})
    await env.wait(1000)
    assert not await evicted(env, "p", LOST_NODE)
    assert [taint["key"] for taint in (await node_of(env, LOST_NODE))["spec"]["taints"]] == ["mine", NOT_READY]
    assert is_ready(await get_pod(env, "p"))


@pytest.mark.rule("N16", "N20")
@pytest.mark.slow
async def test_pods_with_same_deadline_are_evicted_in_name_order(make_env: MakeEnv) -> None:
    env = await make_env(nodes=3, board="esp32-s3-psram8")
    assert isinstance(env, VirtualEnv)
    names = [f"p{number:03}" for number in range(200)]
    containers = [container(resources={"requests": {"memory": "1"}})]
    for name in reversed(names):
        await create_bound_pod(env, name, containers=containers)
    await create_bound_pod(env, "sooner", tolerations=[no_execute_toleration(UNREACHABLE, 299)], containers=containers)
    added = await disconnect_until_tainted(env)
    await env.wait(1)
    async with env.client.watch(PODS, "default", resource_version=str(env.cluster.store.revision)) as events:
        await wait_until(env, added + 301)
        order: dict[str, None] = {}
        async for event in events:
            if "nodeName" not in event.object["spec"]:
                order[event.object["metadata"]["name"]] = None
            if len(order) == 201:
                break
    assert list(order) == ["sooner", *names]
    await env.wait(5)
    assert all(is_ready(item) and item["spec"]["nodeName"] != LOST_NODE for item in await pods_of(env))
    assert [len(await events_of(env, name, "Evicted")) for name in names] == [1] * 200


@pytest.mark.rule("N19", "N20")
async def test_evicted_pod_keeps_uid_and_becomes_unbound_and_pending(make_env: MakeEnv) -> None:
    env = await make_env(nodes=1)
    await create_bound_pod(env, "p")
    await env.wait(10)
    before = await get_pod(env, "p")
    await disconnect_until_tainted(env)
    await env.wait(299)
    assert (await get_pod(env, "p"))["status"]["phase"] == "Running"
    await env.wait(0.5 if await evicted(env, "p", LOST_NODE) else 1)
    after = await get_pod(env, "p")
    spec = {key: value for key, value in before["spec"].items() if key != "nodeName"}
    assert after["spec"] == spec
    assert after["metadata"]["uid"] == before["metadata"]["uid"]
    message = f"Node {LOST_NODE} is unreachable and the pod does not tolerate {UNREACHABLE}:NoExecute any longer"
    status = after["status"]
    target = condition(after, "DisruptionTarget")
    assert {key: value for key, value in status.items() if key != "conditions"} == {
        "hostIP": "172.16.0.1",
        "startTime": "2026-01-01T00:00:00Z",
        "phase": "Pending",
        "reason": "Evicted",
        "message": message,
        "qosClass": "BestEffort",
    }
    assert [entry["type"] for entry in status["conditions"] if entry.get("reason") != "Unschedulable"] == [
        "DisruptionTarget"
    ]
    assert {key: value for key, value in target.items() if key != "lastTransitionTime"} == {
        "type": "DisruptionTarget",
        "status": "True",
        "reason": "EvictionByNodeLifecycleController",
        "message": message,
    }
    (event,) = await events_of(env, "p", "Evicted")
    assert (event["type"], event["message"], event["source"]["component"]) == ("Warning", message, "node-controller")
    await env.wait(2)
    scheduled = condition(await get_pod(env, "p"), "PodScheduled")
    assert (scheduled["status"], scheduled["reason"]) == ("False", "Unschedulable")


@pytest.mark.rule("N20")
async def test_evicted_standalone_pod_runs_on_another_node(env: ClusterEnv) -> None:
    created = await create_bound_pod(env, "p", node=env.nodes[0])

    async def ready_elsewhere(lost: str) -> JsonObject | None:
        current = await get_pod(env, "p")
        return current if is_ready(current) and current["spec"]["nodeName"] != lost else None

    first = await env.until(lambda: ready_elsewhere(""), "the pod runs", 5)
    assert first is not None
    await env.unplug(env.nodes[0])
    timings = env.timings
    timeout = timings.lease + timings.eviction + timings.toleration + timings.reconcile + 3
    moved = await env.until(lambda: ready_elsewhere(env.nodes[0]), "the pod runs elsewhere", timeout)
    assert moved is not None
    assert moved["metadata"]["uid"] == created["metadata"]["uid"]
    assert "reason" not in moved["status"]
    assert "message" not in moved["status"]
    assert sorted(entry["type"] for entry in moved["status"]["conditions"]) == sorted(RUNNING_CONDITIONS)
    assert {entry["status"] for entry in moved["status"]["conditions"]} == {"True"}
    assert moved["status"]["podIP"] != first["status"]["podIP"]
    assert moved["status"]["startTime"] >= first["status"]["startTime"]
    assert moved["status"]["containerStatuses"][0]["restartCount"] == 0
    reasons = [event["reason"] for event in await events_of(env, "p")]
    assert reasons.index("Evicted") < reasons.index("Scheduled")


@pytest.mark.rule("S27")
async def test_binding_removes_disruption_target_after_each_eviction(make_env: MakeEnv) -> None:
    env = await make_env(nodes=3)
    await create_bound_pod(env, "p")
    lost = LOST_NODE
    for _ in range(2):
        await disconnect_until_tainted(env, lost)
        await env.wait(320)
        moved = await get_pod(env, "p")
        assert moved["spec"]["nodeName"] != lost
        assert condition(moved, "DisruptionTarget") == {}
        lost = moved["spec"]["nodeName"]
    assert (await events_of(env, "p", "Evicted"))[-1]["count"] == 1


@pytest.mark.rule("N21")
async def test_terminating_pod_is_removed_when_toleration_expires(env: ClusterEnv) -> None:
    await create_bound_pod(env, "p")
    await create_bound_pod(env, "intolerant", tolerations=[OTHER_VALUE])
    _, renewed = await unplug_node(env)
    for name in ("p", "intolerant"):
        await env.client.delete(PODS, "default", name)
    await wait_until(env, renewed + 29.9)
    assert "deletionTimestamp" in (await get_pod(env, "intolerant"))["metadata"]
    await wait_until(env, renewed + 30.5)
    assert await is_deleted(env, "intolerant")
    await wait_until(env, renewed + 329.9)
    terminating = await get_pod(env, "p")
    assert (terminating["spec"]["nodeName"], terminating["status"]["phase"]) == (LOST_NODE, "Running")
    await wait_until(env, renewed + 330.5)
    assert await is_deleted(env, "p")
    assert await events_of(env, "p", "Evicted") == []


@pytest.mark.rule("N21")
async def test_finalizer_delays_removal_of_terminating_pod(env: ClusterEnv) -> None:
    manifest = pod("p", spec={"nodeName": LOST_NODE, "tolerations": [OTHER_VALUE]}, finalizers=["example.com/hold"])
    await env.client.create(PODS, "default", manifest)
    await unplug_node(env)
    await env.client.delete(PODS, "default", "p")
    await env.wait(100)
    held = await get_pod(env, "p")
    assert held["metadata"]["deletionGracePeriodSeconds"] == 0
    assert held["spec"]["nodeName"] == LOST_NODE
    await env.wait(100)
    assert await get_pod(env, "p") == held
    await env.client.patch(PODS, "default", "p", {"metadata": {"finalizers": None}})
    assert await is_deleted(env, "p")


@pytest.mark.rule("N21", "N22")
async def test_finished_terminating_pod_is_removed(env: ClusterEnv) -> None:
    await create_bound_pod(env, "p", tolerations=[OTHER_VALUE])
    await unplug_node(env)
    await env.client.delete(PODS, "default", "p")
    await env.client.patch(PODS, "default", "p", {"status": {"phase": "Failed"}}, subresource="status")
    await env.wait(31)
    assert await is_deleted(env, "p")


@pytest.mark.rule("N21")
async def test_terminating_pod_with_unlimited_toleration_waits_for_node(env: ClusterEnv) -> None:
    await create_bound_pod(env, "p", tolerations=[FOREVER])
    await unplug_node(env)
    await env.client.delete(PODS, "default", "p")
    await env.wait(1000)
    assert "deletionTimestamp" in (await get_pod(env, "p"))["metadata"]
    await env.plug_in(LOST_NODE)
    await env.wait(1)
    assert await is_deleted(env, "p")


@pytest.mark.rule("N20")
async def test_pod_recreated_on_healthy_node_is_not_evicted(env: ClusterEnv) -> None:
    await create_bound_pod(env, "p")
    added = await disconnect_until_tainted(env)
    await env.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    await create_bound_pod(env, "p", node="esp32-node-02", tolerations=[OTHER_VALUE])
    await wait_until(env, added + 400)
    assert is_ready(await get_pod(env, "p"))
    assert await events_of(env, "p", "Evicted") == []
