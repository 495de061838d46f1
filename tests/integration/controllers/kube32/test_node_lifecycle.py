"""Test the timing of node failure detection, taints and recovery (rules N1 to N10)."""

import re
from itertools import pairwise

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_time
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import EVENTS, LEASES, NODES, PODS
from tests.support.objects import pod
from tests.support.rules.environment import ClusterEnv, MakeEnv, condition, events_of, is_ready, pods_of, record, taints
from tests.support.rules.nodes import NO_SCHEDULE, UNREACHABLE, evicted, last_renewal, node_of, unplug_node, wait_until


@pytest.mark.rule("N1")
async def test_kubelet_renews_lease_every_5_seconds(env: ClusterEnv) -> None:
    lease = await env.client.get(LEASES, "kube-node-lease", "esp32-node-01")
    assert (lease["spec"]["leaseDurationSeconds"], lease["spec"]["holderIdentity"]) == (15, "esp32-node-01")
    renewals = []
    for _ in range(20):
        await env.wait(2.5)
        renewals.append(await last_renewal(env, "esp32-node-01"))
    distinct = sorted(set(renewals))
    intervals = [round(later - earlier, 3) for earlier, later in pairwise(distinct[1:])]
    assert set(intervals) == {5.0}
    assert len(intervals) in (8, 9), "the first renewal is jittered"


@pytest.mark.rule("N2")
@pytest.mark.parametrize("interval", [0.5, 0.7, 4.0])
async def test_leases_are_checked_at_configured_interval(make_env: MakeEnv, interval: float) -> None:
    """Each taint is added at the first check at or after its deadline."""
    env = await make_env(lease_check_interval=interval)
    node, renewed = await unplug_node(env)

    async def stage() -> int:
        current = await node_of(env, node)
        return len(taints(current)) if condition(current, "Ready")["status"] == "Unknown" else 0

    for number, due in ((1, renewed + 15), (2, renewed + 30)):

        async def reached(number: int = number) -> bool:
            return await stage() == number

        await env.until(reached, f"stage {number}", 30)
        now = await env.now()
        checks = (now - EPOCH) / interval
        assert checks == pytest.approx(round(checks))
        assert due <= now < due + interval + 0.001


@pytest.mark.rule("N6")
async def test_no_execute_taint_is_added_after_30_seconds(env: ClusterEnv) -> None:
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 29.9)
    assert (await node_of(env, node))["spec"]["taints"] == [NO_SCHEDULE]
    await wait_until(env, renewed + 30.5)
    no_schedule, no_execute = (await node_of(env, node))["spec"]["taints"]
    assert no_schedule == NO_SCHEDULE
    assert renewed + 14 < parse_time(no_schedule["timeAdded"]) <= renewed + 15.5
    added = parse_time(no_execute.pop("timeAdded"))
    assert no_execute == {"key": UNREACHABLE, "effect": "NoExecute"}
    assert renewed + 29 < added <= renewed + 30.5


@pytest.mark.rule("N7")
async def test_pods_are_evicted_330_seconds_after_last_renewal(env: ClusterEnv) -> None:
    await env.client.create(PODS, "default", pod("p"))
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 329.9)
    still_bound = await env.client.get(PODS, "default", "p")
    assert (still_bound["spec"]["nodeName"], still_bound["status"]["phase"]) == (node, "Running")
    await wait_until(env, renewed + 330.5)
    assert await evicted(env, "p", node)


@pytest.mark.rule("N7")
async def test_outcome_does_not_depend_on_clock_step_size(make_env: MakeEnv) -> None:
    outcomes = []
    for steps in (1, 500):
        env = await make_env(nodes=3)
        for name in ("a", "b", "c"):
            await env.client.create(PODS, "default", pod(name, spec={"nodeName": "esp32-node-01"}))
        await env.unplug("esp32-node-01")
        for _ in range(steps):
            await env.wait(400 / steps)
        objects = [(await env.client.list(kind)).items for kind in (NODES, PODS, EVENTS, LEASES)]
        outcomes.append(re.sub(r"'resourceVersion': '\d+'", "", repr(objects)))  # Skipped heartbeats use no revisions.
    assert outcomes[0] == outcomes[1]


@pytest.mark.rule("N8")
@pytest.mark.parametrize(
    ("options", "unknown", "no_execute"),
    [
        ({"eviction_timeout": 30}, 15, 30),
        ({"not_ready_timeout": 4}, 4, 30),
        ({"not_ready_timeout": 4, "node_lease_duration_seconds": 15}, 15, 41),
        ({"eviction_timeout": 18}, 15, 18),
        ({"lease_interval": 10}, 30, 45),
        ({"lease_interval": 1}, 15, 30),
    ],
)
async def test_timeouts_are_configurable(make_env: MakeEnv, options, unknown: int, no_execute: int) -> None:
    env = await make_env(**options)
    node, renewed = await unplug_node(env)
    assert await env.now() - renewed <= options.get("lease_interval", 5)
    for offset, effects in (
        (unknown - 0.1, []),
        (unknown + 0.5, ["NoSchedule"]),
        (no_execute - 0.1, ["NoSchedule"]),
        (no_execute + 0.5, ["NoSchedule", "NoExecute"]),
    ):
        await wait_until(env, renewed + offset)
        assert list(taints(await node_of(env, node))) == effects


@pytest.mark.rule("N3", "N5", "N23")
async def test_expired_lease_changes_only_ready_condition_of_node(env: ClusterEnv) -> None:
    await env.client.create(PODS, "default", pod("p"))
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 20)
    assert [(item["spec"]["nodeName"], is_ready(item)) for item in await pods_of(env)] == [(node, True)]
    conditions = (await node_of(env, node))["status"]["conditions"]
    assert [entry["type"] for entry in conditions if entry["status"] == "Unknown"] == ["Ready"]
    assert [event["type"] for event in await events_of(env, node, "NodeNotReady")] == ["Warning"]


@pytest.mark.rule("N8")
async def test_zero_timeouts_evict_as_soon_as_node_is_unknown(make_env: MakeEnv) -> None:
    env = await make_env(eviction_timeout=0.0, default_toleration_seconds=0)
    await env.client.create(PODS, "default", pod("p"))
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 14.9)
    assert not await evicted(env, "p", node)
    await wait_until(env, renewed + 15.5)
    assert list(taints(await node_of(env, node))) == ["NoSchedule", "NoExecute"]
    assert await evicted(env, "p", node)


@pytest.mark.rule("N9", "N10")
@pytest.mark.parametrize("outage", [16.0, 31.0, 329.0])
async def test_node_that_recovers_before_eviction_keeps_its_pods(env: ClusterEnv, outage: float) -> None:
    await env.client.create(PODS, "default", pod("p"))
    await env.wait(20)
    before, pod_before = await node_of(env, "esp32-node-01"), await env.client.get(PODS, "default", "p")
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + outage)
    assert await events_of(env, node, "NodeReady") == []
    await env.plug_in(node)
    reconnected_at = await env.now()
    await env.wait(0.5)
    after = await node_of(env, node)
    assert is_ready(after)
    assert "taints" not in after["spec"]
    assert (
        format_rfc3339(reconnected_at)
        <= condition(after, "Ready")["lastTransitionTime"]
        <= format_rfc3339(reconnected_at + 0.5)
    )
    (event,) = await events_of(env, node, "NodeReady")
    assert (event["type"], event["message"]) == ("Normal", f"Node {node} status is now: NodeReady")
    await env.wait(20)
    steady = await node_of(env, node)
    changing = ("lastHeartbeatTime", "lastTransitionTime")
    stable_conditions = [
        [{key: value for key, value in entry.items() if key not in changing} for entry in item["status"]["conditions"]]
        for item in (before, steady)
    ]
    assert stable_conditions[0] == stable_conditions[1]
    pod_after = await env.client.get(PODS, "default", "p")
    assert pod_after["metadata"]["uid"] == pod_before["metadata"]["uid"]
    assert pod_after["spec"] == pod_before["spec"]
    assert pod_after["status"]["containerStatuses"] == pod_before["status"]["containerStatuses"]
    assert len(await events_of(env, node, "NodeNotReady")) == len(await events_of(env, node, "NodeReady")) == 1


@pytest.mark.rule("N9")
async def test_recovery_cancels_pending_evictions_only(env: ClusterEnv) -> None:
    for name, seconds in (("short", 10), ("long", 300)):
        toleration = {"key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}
        spec = {"tolerations": [toleration], "nodeName": "esp32-node-01"}
        await env.client.create(PODS, "default", pod(name, spec=spec))
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 60)
    await env.plug_in(node)
    await env.wait(400)
    placed = {item["metadata"]["name"]: item["spec"]["nodeName"] for item in await pods_of(env)}
    assert placed == {"short": "esp32-node-02", "long": "esp32-node-01"}
    assert all(map(is_ready, await pods_of(env)))


@pytest.mark.rule("N9")
async def test_second_node_failure_repeats_all_lifecycle_stages(env: ClusterEnv) -> None:
    for times in (1, 2):
        node, renewed = await unplug_node(env)
        await wait_until(env, renewed + 14.9)
        assert taints(await node_of(env, node)) == {}
        await wait_until(env, renewed + 30.5)
        assert list(taints(await node_of(env, node))) == ["NoSchedule", "NoExecute"]
        await env.plug_in(node)
        await env.wait(0.5)
        assert taints(await node_of(env, node)) == {}
        counts = [(await events_of(env, node, reason))[0]["count"] for reason in ("NodeNotReady", "NodeReady")]
        assert counts == [times, times]


@pytest.mark.all_environments
@pytest.mark.rule("N3", "N4", "N6", "N7", "N9", "N20")
async def test_pod_is_evicted_from_failed_node_and_does_not_return_after_recovery(env: ClusterEnv) -> None:
    node, timings = env.nodes[0], env.timings
    await env.client.create(PODS, env.namespace, pod("p", spec={"nodeName": node}))

    async def ready_on() -> str:
        current = await env.client.get(PODS, env.namespace, "p")
        return str(current["spec"].get("nodeName", "")) if is_ready(current) else ""

    async def runs_here() -> bool:
        return await ready_on() == node

    await env.until(runs_here, "the pod runs", 10)
    nodes, pods = await record(env, NODES), await record(env, PODS)
    since = await env.now()
    await env.unplug(node)

    def node_state(current: JsonObject) -> tuple[list[str], str]:
        return list(taints(current)), condition(current, "Ready")["status"]

    async def has_state(effects: list[str], status: str) -> bool:
        return node_state(await node_of(env, node)) == (effects, status)

    async def was_unknown() -> bool:
        return any(node_state(state[node]) == (["NoSchedule"], "Unknown") for state in await nodes())

    async def was_not_ready() -> bool:
        return any(not is_ready(state["p"]) for state in await pods())

    await env.until(was_unknown, "the node is Unknown", timings.lease + 1)
    await env.until(lambda: has_state(["NoSchedule", "NoExecute"], "Unknown"), "NoExecute", timings.eviction + 1)

    async def runs_elsewhere() -> bool:
        return await ready_on() not in ("", node)

    await env.until(runs_elsewhere, "the pod runs elsewhere", timings.toleration + timings.reconcile + 2)
    assert await was_not_ready()
    assert await env.now() - since >= timings.eviction + timings.toleration - 1
    assert [event["type"] for event in await events_of(env, "p", "Evicted")] == ["Warning"]
    await env.plug_in(node)
    await env.until(lambda: has_state([], "True"), "the node is back", 5)
    assert await ready_on() not in ("", node)
