"""Test the node lifecycle with unusual Leases, nodes without kubelets and controller restarts."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro, parse_time
from kube32_sim.client import LEASES, NODES, PODS
from kube32_sim.cluster.controller_manager import ControllerManager
from tests.support.objects import node as node_object
from tests.support.objects import pod
from tests.support.rules.environment import ClusterEnv, MakeEnv, VirtualEnv, condition, events_of, is_ready, taints
from tests.support.rules.nodes import (
    LEASE_NAMESPACE,
    NO_SCHEDULE,
    add_lease,
    add_node,
    evicted,
    last_renewal,
    node_of,
    renew,
    unplug_node,
    wait_until,
)


@pytest.fixture
async def empty_env(make_env: MakeEnv) -> ClusterEnv:
    """Return a cluster without kubelets, in which the test creates nodes and renews their Leases."""
    return await make_env(nodes=0)


async def assert_lost_after(env: ClusterEnv, seconds: float, name: str = "n") -> None:
    """Assert that a node stays Ready for `seconds` and becomes Unknown at the next lease check."""
    await env.wait(seconds - 0.1)
    assert is_ready(await node_of(env, name))
    await env.wait(0.6)
    assert condition(await node_of(env, name), "Ready")["reason"] == "NodeStatusUnknown"


@pytest.mark.rule("N3")
@pytest.mark.parametrize("seconds", [1, 40, 3600])
async def test_lease_duration_sets_timeout(empty_env: ClusterEnv, seconds: int) -> None:
    await add_node(empty_env)
    await add_lease(empty_env, leaseDurationSeconds=seconds)
    await assert_lost_after(empty_env, seconds)


@pytest.mark.rule("N3")
async def test_updated_duration_counts_from_last_renewal(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await add_lease(empty_env, leaseDurationSeconds=3600)
    await empty_env.wait(100)
    patch = {"spec": {"leaseDurationSeconds": 130}}
    await empty_env.client.patch(LEASES, LEASE_NAMESPACE, "n", patch)
    await assert_lost_after(empty_env, 30)


@pytest.mark.rule("N3")
async def test_timeout_counts_from_node_creation_without_lease(empty_env: ClusterEnv) -> None:
    await empty_env.wait(7)
    await add_node(empty_env)
    await assert_lost_after(empty_env, 15)


@pytest.mark.rule("N3")
async def test_lease_without_renew_time_is_ignored(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await empty_env.wait(5)
    await add_lease(empty_env, renewTime=None)
    await assert_lost_after(empty_env, 10)


@pytest.mark.rule("N3")
async def test_clearing_renew_time_keeps_last_renewal(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await empty_env.wait(10)
    await add_lease(empty_env)
    await empty_env.wait(6)
    await empty_env.client.patch(LEASES, LEASE_NAMESPACE, "n", {"spec": {"renewTime": None}})
    await assert_lost_after(empty_env, 9)


@pytest.mark.rule("N3")
async def test_lease_duration_defaults_to_15_seconds(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await empty_env.wait(5)
    await add_lease(empty_env, leaseDurationSeconds=None)
    await assert_lost_after(empty_env, 15)


@pytest.mark.rule("N3")
async def test_node_that_never_posted_status_becomes_unknown(empty_env: ClusterEnv) -> None:
    await empty_env.client.create(NODES, "", {"metadata": {"name": "n"}})
    await empty_env.wait(15)
    lost = await node_of(empty_env, "n")
    assert [
        (entry["type"], entry["status"], entry["reason"], entry["message"]) for entry in lost["status"]["conditions"]
    ] == [("Ready", "Unknown", "NodeStatusUnknown", "Kubelet never posted node status.")]
    assert lost["spec"]["taints"] == [NO_SCHEDULE]


@pytest.mark.rule("N3")
@pytest.mark.parametrize("offset", [-86400.0, 86400.0])
async def test_kubelet_clock_skew_does_not_affect_timeout(empty_env: ClusterEnv, offset: float) -> None:
    await add_node(empty_env)
    await add_lease(empty_env, renew_time=await empty_env.now() + offset)
    for _ in range(12):
        await empty_env.wait(5)
        await renew(empty_env, renew_time=await empty_env.now() + offset)
    await assert_lost_after(empty_env, 15)
    await renew(empty_env, renew_time=await empty_env.now() + offset)
    await empty_env.wait(0.5)
    assert taints(await node_of(empty_env, "n")) == {}


@pytest.mark.rule("N3")
async def test_renewals_count_despite_kubelet_clock_jumps(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await add_lease(empty_env)
    for offset in (0.0, 0.0, 86400.0, 86400.0, -86400.0, -86400.0, 0.0):
        await empty_env.wait(10)
        await renew(empty_env, renew_time=await empty_env.now() + offset)
        assert is_ready(await node_of(empty_env, "n"))
    await assert_lost_after(empty_env, 15)


@pytest.mark.rule("N3")
async def test_label_update_does_not_renew_lease(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await add_lease(empty_env)
    for number in range(2):
        await empty_env.wait(5)
        labels = {"metadata": {"labels": {"look": str(number)}}}
        await empty_env.client.patch(LEASES, LEASE_NAMESPACE, "n", labels)
    await assert_lost_after(empty_env, 5)


@pytest.mark.rule("N3")
async def test_deleting_lease_keeps_last_renewal(env: ClusterEnv) -> None:
    await env.wait(60)
    for _ in range(10):
        await env.client.delete(LEASES, LEASE_NAMESPACE, "esp32-node-01")
        await env.wait(6)
    assert await events_of(env, "esp32-node-01", "NodeNotReady") == []
    node, renewed = await unplug_node(env)
    await env.client.delete(LEASES, LEASE_NAMESPACE, node)
    await assert_lost_after(env, renewed + 15 - await env.now(), node)


@pytest.mark.rule("N3")
async def test_leases_without_node_or_in_other_namespace_are_ignored(empty_env: ClusterEnv) -> None:
    await add_lease(empty_env, "ghost")
    await add_node(empty_env)
    await empty_env.wait(10)
    elsewhere = {"metadata": {"name": "n"}, "spec": {"renewTime": format_rfc3339_micro(await empty_env.now())}}
    await empty_env.client.create(LEASES, "default", elsewhere)
    await assert_lost_after(empty_env, 5)
    assert [item["metadata"]["name"] for item in (await empty_env.client.list(NODES)).items] == ["n"]


@pytest.mark.rule("N3")
async def test_lease_created_before_node_sets_timeout(empty_env: ClusterEnv) -> None:
    await add_lease(empty_env, leaseDurationSeconds=60)
    await empty_env.wait(20)
    await add_node(empty_env)
    await assert_lost_after(empty_env, 60)


@pytest.mark.rule("N3")
@pytest.mark.parametrize("lost", [False, True])
async def test_recreated_node_gets_fresh_timeout(empty_env: ClusterEnv, lost: bool) -> None:
    await add_node(empty_env)
    await add_lease(empty_env)
    await empty_env.wait(40 if lost else 10)
    assert is_ready(await node_of(empty_env, "n")) is not lost
    await empty_env.client.delete(NODES, "", "n")
    await add_node(empty_env)
    assert taints(await node_of(empty_env, "n")) == {}
    await assert_lost_after(empty_env, 15)


@pytest.mark.rule("N3")
async def test_kubelet_adopts_recreated_node(env: ClusterEnv) -> None:
    spec = (await node_of(env, "esp32-node-01"))["spec"]
    await env.client.delete(NODES, "", "esp32-node-01")
    await env.wait(30)
    await env.client.create(NODES, "", {"metadata": {"name": "esp32-node-01"}, "spec": spec})
    await env.wait(60)
    assert is_ready(await node_of(env, "esp32-node-01"))
    assert [event["reason"] for event in await events_of(env, "esp32-node-01")].count("NodeNotReady") == 0


@pytest.mark.rule("N6")
async def test_manual_ready_status_is_reverted_and_does_not_delay_taints(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await empty_env.wait(25)
    await empty_env.client.patch(NODES, "", "n", {"status": node_object("n")["status"]}, subresource="status")
    await empty_env.wait(0.5)
    assert condition(await node_of(empty_env, "n"), "Ready")["reason"] == "NodeStatusUnknown"
    await empty_env.wait(4)
    assert list(taints(await node_of(empty_env, "n"))) == ["NoSchedule"]
    await empty_env.wait(1)
    assert list(taints(await node_of(empty_env, "n"))) == ["NoSchedule", "NoExecute"]


@pytest.mark.rule("N6")
async def test_removed_taints_are_restored_on_lost_node(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await empty_env.wait(40)
    await empty_env.client.patch(NODES, "", "n", {"spec": {"taints": [{"key": "mine", "effect": "NoSchedule"}]}})
    await empty_env.wait(0.5)
    node_taints = (await node_of(empty_env, "n"))["spec"]["taints"]
    assert [(taint["key"], taint["effect"]) for taint in node_taints] == [
        ("mine", "NoSchedule"),
        (NO_SCHEDULE["key"], "NoSchedule"),
        (NO_SCHEDULE["key"], "NoExecute"),
    ]
    assert parse_time(node_taints[2]["timeAdded"]) == pytest.approx(await empty_env.now(), abs=1.0)


@asynccontextmanager
async def restarted_controllers(env: ClusterEnv, downtime: float) -> AsyncIterator[None]:
    """Stop the controllers, and start new ones on the same store after `downtime` seconds."""
    assert isinstance(env, VirtualEnv)
    cluster = env.cluster
    await cluster.loops.latest.manager.stop()
    await env.wait(downtime)
    options = replace(cluster.options, controllers="*,-scheduler")
    manager = ControllerManager(
        options=options,
        scheduler=None,
        table=cluster.registry.table,
        store=cluster.store,
        client=cluster.client,
        recorder=cluster.recorder,
        clock=cluster.clock,
        ca="",
        key=cluster.registry.signing_key,
    )
    manager.start()
    await cluster.settle()
    yield
    await manager.stop()


@pytest.mark.rule("N11")
@pytest.mark.parametrize("downtime", [3.0, 1000.0])
async def test_ready_node_gets_full_lease_duration_after_restart(env: ClusterEnv, downtime: float) -> None:
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 14)
    async with restarted_controllers(env, downtime):
        await assert_lost_after(env, 15, node)
        await env.wait(14.4)
        assert list(taints(await node_of(env, node))) == ["NoSchedule"]
        await env.wait(0.1)
        assert list(taints(await node_of(env, node))) == ["NoSchedule", "NoExecute"]


@pytest.mark.rule("N11")
async def test_lost_node_stays_lost_after_restart(env: ClusterEnv) -> None:
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 20)
    before = await node_of(env, node)
    async with restarted_controllers(env, 5):
        await env.wait(4)
        assert await node_of(env, node) == before
        await env.wait(2)
        assert list(taints(await node_of(env, node))) == ["NoSchedule", "NoExecute"]
        await env.plug_in(node)
        await env.wait(0.5)
        assert is_ready(await node_of(env, node))
        assert taints(await node_of(env, node)) == {}


@pytest.mark.rule("N11")
async def test_node_that_recovered_during_downtime_is_untainted_on_restart(env: ClusterEnv) -> None:
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 40)
    async with restarted_controllers(env, 0):
        pass
    await env.plug_in(node)
    assert list(taints(await node_of(env, node))) == ["NoSchedule", "NoExecute"]
    async with restarted_controllers(env, 20):
        assert taints(await node_of(env, node)) == {}
        assert is_ready(await node_of(env, node))
        assert len(await events_of(env, node, "NodeReady")) == 1


@pytest.mark.rule("N12")
@pytest.mark.parametrize("downtime", [100.0, 1000.0])
async def test_tolerations_count_from_time_added_after_restart(env: ClusterEnv, downtime: float) -> None:
    await env.client.create(PODS, "default", pod("p", spec={"nodeName": "esp32-node-01"}))
    node, renewed = await unplug_node(env)
    await wait_until(env, renewed + 40)
    added = parse_time(taints(await node_of(env, node))["NoExecute"]["timeAdded"])
    async with restarted_controllers(env, downtime):
        if downtime < 300:
            await wait_until(env, added + 299.9)
            assert not await evicted(env, "p", node)
            await env.wait(0.6)
        assert await evicted(env, "p", node)
        assert parse_time(taints(await node_of(env, node))["NoExecute"]["timeAdded"]) == added


async def test_disabled_controller_ignores_failures(make_env: MakeEnv) -> None:
    env = await make_env(nodes=1, controllers="*,-node-lifecycle")
    await env.wait(20)
    await env.unplug("esp32-node-01")
    await env.wait(1000)
    node = await node_of(env, "esp32-node-01")
    assert is_ready(node)
    assert "taints" not in node["spec"]
    assert await last_renewal(env, "esp32-node-01") < await env.now() - 900


async def test_enabled_controller_leaves_new_nodes_untainted(env: ClusterEnv) -> None:
    assert "taints" not in (await node_of(env, "esp32-node-01"))["spec"]
    node = await env.client.create(NODES, "", {"metadata": {"name": "n"}})
    assert "taints" not in node["spec"]


@pytest.mark.rule("N8")
async def test_not_ready_timeout_applies_to_node_without_lease(make_env: MakeEnv) -> None:
    env = await make_env(nodes=0, not_ready_timeout=4)
    await add_node(env)
    await assert_lost_after(env, 4)


@pytest.mark.rule("N24")
async def test_renewal_removes_taints_but_leaves_node_unknown(empty_env: ClusterEnv) -> None:
    await add_node(empty_env)
    await add_lease(empty_env)
    await empty_env.wait(40)
    for _ in range(2):
        await renew(empty_env)
        await empty_env.wait(5)
    renewed = await node_of(empty_env, "n")
    assert (condition(renewed, "Ready")["status"], taints(renewed)) == ("Unknown", {})
    await empty_env.wait(20)
    assert list(taints(await node_of(empty_env, "n"))) == ["NoSchedule"], "a second expiry starts over"
    counts = {event["reason"]: event["count"] for event in await events_of(empty_env, "n")}
    assert counts == {"NodeReady": 1, "NodeNotReady": 2}
