"""Test the node lifecycle with unusual Leases, nodes without kubelets and controller restarts."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

import pytest

from kube32_sim.apimachinery.util.clock import parse_time, rfc3339_micro
from kube32_sim.client import LEASES, NODES, PODS
from kube32_sim.cluster.controller_manager import ControllerManager
from tests.integration.rules.nodes import (
    NO_SCHEDULE,
    evicted,
    last_renewal,
    node_of,
    unplug_node,
    wait_until,
)
from tests.integration.rules.world import MakeWorld, VirtualWorld, World, condition, events_of, is_ready, taints
from tests.support.objects import node as node_object
from tests.support.objects import pod

LEASE_NAMESPACE = "kube-node-lease"


@pytest.fixture
async def empty_world(make_world: MakeWorld) -> World:
    """Return a cluster without kubelets, in which the test creates nodes and renews their Leases."""
    return await make_world(nodes=0)


async def add_node(world: World, name: str = "n") -> None:
    node = node_object(name)
    await world.client.create(NODES, "", node)
    await world.client.patch(NODES, "", name, {"status": node["status"]}, subresource="status")


async def add_lease(world: World, name: str = "n", *, renew_time: float | None = None, **spec: Any) -> None:
    """Create a node Lease. `renew_time` defaults to the current time."""
    now = await world.now() if renew_time is None else renew_time
    spec = {"holderIdentity": name, "leaseDurationSeconds": 15, "renewTime": rfc3339_micro(now), **spec}
    body = {"metadata": {"name": name}, "spec": {key: value for key, value in spec.items() if value is not None}}
    await world.client.create(LEASES, LEASE_NAMESPACE, body)


async def renew(world: World, name: str = "n", *, renew_time: float | None = None) -> None:
    now = await world.now() if renew_time is None else renew_time
    await world.client.patch(LEASES, LEASE_NAMESPACE, name, {"spec": {"renewTime": rfc3339_micro(now)}})


async def assert_lost_after(world: World, seconds: float, name: str = "n") -> None:
    """Assert that a node stays Ready for `seconds` and becomes Unknown at the next lease check."""
    await world.wait(seconds - 0.1)
    assert is_ready(await node_of(world, name))
    await world.wait(0.6)
    assert condition(await node_of(world, name), "Ready")["reason"] == "NodeStatusUnknown"


@pytest.mark.rule("N3")
@pytest.mark.parametrize("seconds", [1, 40, 3600])
async def test_n3_lease_duration_sets_timeout(empty_world: World, seconds: int) -> None:
    await add_node(empty_world)
    await add_lease(empty_world, leaseDurationSeconds=seconds)
    await assert_lost_after(empty_world, seconds)


@pytest.mark.rule("N3")
async def test_n3_updated_duration_counts_from_last_renewal(empty_world: World) -> None:
    await add_node(empty_world)
    await add_lease(empty_world, leaseDurationSeconds=3600)
    await empty_world.wait(100)
    patch = {"spec": {"leaseDurationSeconds": 130}}
    await empty_world.client.patch(LEASES, LEASE_NAMESPACE, "n", patch)
    await assert_lost_after(empty_world, 30)


@pytest.mark.rule("N3")
async def test_n3_timeout_counts_from_node_creation_without_lease(empty_world: World) -> None:
    await empty_world.wait(7)
    await add_node(empty_world)
    await assert_lost_after(empty_world, 15)


@pytest.mark.rule("N3")
async def test_n3_lease_without_renew_time_is_ignored(empty_world: World) -> None:
    await add_node(empty_world)
    await empty_world.wait(5)
    await add_lease(empty_world, renewTime=None)
    await assert_lost_after(empty_world, 10)


@pytest.mark.rule("N3")
async def test_n3_clearing_renew_time_keeps_last_renewal(empty_world: World) -> None:
    await add_node(empty_world)
    await empty_world.wait(10)
    await add_lease(empty_world)
    await empty_world.wait(6)
    await empty_world.client.patch(LEASES, LEASE_NAMESPACE, "n", {"spec": {"renewTime": None}})
    await assert_lost_after(empty_world, 9)


@pytest.mark.rule("N3")
async def test_n3_lease_duration_defaults_to_15_seconds(empty_world: World) -> None:
    await add_node(empty_world)
    await empty_world.wait(5)
    await add_lease(empty_world, leaseDurationSeconds=None)
    await assert_lost_after(empty_world, 15)


@pytest.mark.rule("N3")
async def test_n3_node_that_never_posted_status_becomes_unknown(empty_world: World) -> None:
    await empty_world.client.create(NODES, "", {"metadata": {"name": "n"}})
    await empty_world.wait(15)
    lost = await node_of(empty_world, "n")
    assert [
        (entry["type"], entry["status"], entry["reason"], entry["message"]) for entry in lost["status"]["conditions"]
    ] == [("Ready", "Unknown", "NodeStatusUnknown", "Kubelet never posted node status.")]
    assert lost["spec"]["taints"] == [NO_SCHEDULE]


@pytest.mark.rule("N3")
@pytest.mark.parametrize("offset", [-86400.0, 86400.0])
async def test_n3_kubelet_clock_skew_does_not_affect_timeout(empty_world: World, offset: float) -> None:
    await add_node(empty_world)
    await add_lease(empty_world, renew_time=await empty_world.now() + offset)
    for _ in range(12):
        await empty_world.wait(5)
        await renew(empty_world, renew_time=await empty_world.now() + offset)
    await assert_lost_after(empty_world, 15)
    await renew(empty_world, renew_time=await empty_world.now() + offset)
    await empty_world.wait(0.5)
    assert is_ready(await node_of(empty_world, "n"))


@pytest.mark.rule("N3")
async def test_n3_renewals_count_despite_kubelet_clock_jumps(empty_world: World) -> None:
    await add_node(empty_world)
    await add_lease(empty_world)
    for offset in (0.0, 0.0, 86400.0, 86400.0, -86400.0, -86400.0, 0.0):
        await empty_world.wait(10)
        await renew(empty_world, renew_time=await empty_world.now() + offset)
        assert is_ready(await node_of(empty_world, "n"))
    await assert_lost_after(empty_world, 15)


@pytest.mark.rule("N3")
async def test_n3_label_update_does_not_renew_lease(empty_world: World) -> None:
    await add_node(empty_world)
    await add_lease(empty_world)
    for number in range(2):
        await empty_world.wait(5)
        labels = {"metadata": {"labels": {"look": str(number)}}}
        await empty_world.client.patch(LEASES, LEASE_NAMESPACE, "n", labels)
    await assert_lost_after(empty_world, 5)


@pytest.mark.rule("N3")
async def test_n3_deleting_lease_keeps_last_renewal(world: World) -> None:
    await world.wait(60)
    for _ in range(10):
        await world.client.delete(LEASES, LEASE_NAMESPACE, "esp32-0")
        await world.wait(6)
    assert await events_of(world, "esp32-0", "NodeNotReady") == []
    node, renewed = await unplug_node(world)
    await world.client.delete(LEASES, LEASE_NAMESPACE, node)
    await assert_lost_after(world, renewed + 15 - await world.now(), node)


@pytest.mark.rule("N3")
async def test_n3_leases_without_node_or_in_other_namespace_are_ignored(empty_world: World) -> None:
    await add_lease(empty_world, "ghost")
    await add_node(empty_world)
    await empty_world.wait(10)
    elsewhere = {"metadata": {"name": "n"}, "spec": {"renewTime": rfc3339_micro(await empty_world.now())}}
    await empty_world.client.create(LEASES, "default", elsewhere)
    await assert_lost_after(empty_world, 5)
    assert [item["metadata"]["name"] for item in (await empty_world.client.list(NODES)).items] == ["n"]


@pytest.mark.rule("N3")
async def test_n3_lease_created_before_node_sets_timeout(empty_world: World) -> None:
    await add_lease(empty_world, leaseDurationSeconds=60)
    await empty_world.wait(20)
    await add_node(empty_world)
    await assert_lost_after(empty_world, 60)


@pytest.mark.rule("N3")
@pytest.mark.parametrize("lost", [False, True])
async def test_n3_recreated_node_gets_fresh_timeout(empty_world: World, lost: bool) -> None:
    await add_node(empty_world)
    await add_lease(empty_world)
    await empty_world.wait(40 if lost else 10)
    assert is_ready(await node_of(empty_world, "n")) is not lost
    await empty_world.client.delete(NODES, "", "n")
    await add_node(empty_world)
    assert taints(await node_of(empty_world, "n")) == {}
    await assert_lost_after(empty_world, 15)


@pytest.mark.rule("N3")
async def test_n3_kubelet_adopts_recreated_node(world: World) -> None:
    await world.client.delete(NODES, "", "esp32-0")
    await world.wait(30)
    await world.client.create(NODES, "", {"metadata": {"name": "esp32-0"}})
    await world.wait(60)
    assert is_ready(await node_of(world, "esp32-0"))
    assert [event["reason"] for event in await events_of(world, "esp32-0")].count("NodeNotReady") == 0


@pytest.mark.rule("N6")
async def test_n6_manual_ready_status_is_reverted_and_does_not_delay_taints(empty_world: World) -> None:
    await add_node(empty_world)
    await empty_world.wait(25)
    await empty_world.client.patch(NODES, "", "n", {"status": node_object("n")["status"]}, subresource="status")
    await empty_world.wait(0.5)
    assert condition(await node_of(empty_world, "n"), "Ready")["reason"] == "NodeStatusUnknown"
    await empty_world.wait(4)
    assert list(taints(await node_of(empty_world, "n"))) == ["NoSchedule"]
    await empty_world.wait(1)
    assert list(taints(await node_of(empty_world, "n"))) == ["NoSchedule", "NoExecute"]


@pytest.mark.rule("N6")
async def test_n6_removed_taints_are_restored_on_lost_node(empty_world: World) -> None:
    await add_node(empty_world)
    await empty_world.wait(40)
    await empty_world.client.patch(NODES, "", "n", {"spec": {"taints": [{"key": "mine", "effect": "NoSchedule"}]}})
    await empty_world.wait(0.5)
    node_taints = (await node_of(empty_world, "n"))["spec"]["taints"]
    assert [(taint["key"], taint["effect"]) for taint in node_taints] == [
        ("mine", "NoSchedule"),
        (NO_SCHEDULE["key"], "NoSchedule"),
        (NO_SCHEDULE["key"], "NoExecute"),
    ]
    assert parse_time(node_taints[2]["timeAdded"]) == pytest.approx(await empty_world.now(), abs=1.0)


@pytest.mark.rule("N10")
async def test_n10_controller_restores_pod_readiness_without_kubelet(empty_world: World) -> None:
    await add_node(empty_world)
    await add_lease(empty_world)
    await empty_world.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}))
    ready = [{"type": kind, "status": "True"} for kind in ("Ready", "ContainersReady")]
    status = {"status": {"phase": "Running", "conditions": ready}}
    await empty_world.client.patch(PODS, "default", "p", status, subresource="status")
    await empty_world.wait(20)
    assert not is_ready(await empty_world.client.get(PODS, "default", "p"))
    await renew(empty_world)
    await empty_world.wait(0.5)
    assert is_ready(await empty_world.client.get(PODS, "default", "p"))


@asynccontextmanager
async def restarted_controllers(world: World, downtime: float) -> AsyncIterator[None]:
    """Stop the controllers, and start new ones on the same store after `downtime` seconds."""
    assert isinstance(world, VirtualWorld)
    cluster = world.cluster
    await cluster.controller_manager.stop()
    await world.wait(downtime)
    options = replace(cluster.options, controllers="*,-scheduler")
    table, store, client = cluster.registry.table, cluster.store, cluster.client
    manager = ControllerManager(options, None, table, store, client, cluster.recorder, cluster.clock)
    manager.start()
    await cluster.settle()
    yield
    await manager.stop()


@pytest.mark.rule("N11")
@pytest.mark.parametrize("downtime", [3.0, 1000.0])
async def test_n11_ready_node_gets_full_lease_duration_after_restart(world: World, downtime: float) -> None:
    node, renewed = await unplug_node(world)
    await wait_until(world, renewed + 14)
    async with restarted_controllers(world, downtime):
        await assert_lost_after(world, 15, node)
        await world.wait(14.4)
        assert list(taints(await node_of(world, node))) == ["NoSchedule"]
        await world.wait(0.1)
        assert list(taints(await node_of(world, node))) == ["NoSchedule", "NoExecute"]


@pytest.mark.rule("N11")
async def test_n11_lost_node_stays_lost_after_restart(world: World) -> None:
    node, renewed = await unplug_node(world)
    await wait_until(world, renewed + 20)
    before = await node_of(world, node)
    async with restarted_controllers(world, 5):
        await world.wait(4)
        assert await node_of(world, node) == before
        await world.wait(2)
        assert list(taints(await node_of(world, node))) == ["NoSchedule", "NoExecute"]
        await world.plug_in(node)
        await world.wait(0.5)
        assert is_ready(await node_of(world, node))
        assert taints(await node_of(world, node)) == {}


@pytest.mark.rule("N11")
async def test_n11_node_that_recovered_during_downtime_is_untainted_on_restart(world: World) -> None:
    node, renewed = await unplug_node(world)
    await wait_until(world, renewed + 40)
    async with restarted_controllers(world, 0):
        pass
    await world.plug_in(node)
    assert list(taints(await node_of(world, node))) == ["NoSchedule", "NoExecute"]
    async with restarted_controllers(world, 20):
        assert taints(await node_of(world, node)) == {}
        assert is_ready(await node_of(world, node))
        assert len(await events_of(world, node, "NodeReady")) == 1


@pytest.mark.rule("N12")
@pytest.mark.parametrize("downtime", [100.0, 1000.0])
async def test_n12_tolerations_count_from_time_added_after_restart(world: World, downtime: float) -> None:
    await world.client.create(PODS, "default", pod("p", spec={"nodeName": "esp32-0"}))
    node, renewed = await unplug_node(world)
    await wait_until(world, renewed + 40)
    added = parse_time(taints(await node_of(world, node))["NoExecute"]["timeAdded"])
    async with restarted_controllers(world, downtime):
        if downtime < 300:
            await wait_until(world, added + 299.9)
            assert not await evicted(world, "p", node)
            await world.wait(0.6)
        assert await evicted(world, "p", node)
        assert parse_time(taints(await node_of(world, node))["NoExecute"]["timeAdded"]) == added


async def test_disabled_controller_leaves_not_ready_taint_and_ignores_failures(make_world: MakeWorld) -> None:
    world = await make_world(nodes=1, controllers="*,-node-lifecycle")
    await world.wait(20)
    await world.unplug("esp32-0")
    await world.wait(1000)
    node = await node_of(world, "esp32-0")
    assert is_ready(node)
    assert node["spec"]["taints"] == [{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]
    assert await last_renewal(world, "esp32-0") < await world.now() - 900


async def test_enabled_controller_leaves_new_nodes_untainted(world: World) -> None:
    assert "taints" not in (await node_of(world, "esp32-0"))["spec"]
    node = await world.client.create(NODES, "", {"metadata": {"name": "n"}})
    assert "taints" not in node["spec"]
