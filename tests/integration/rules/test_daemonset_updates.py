"""Tests for DaemonSet updates (rules DS5 to DS8 and W1)."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.client import DAEMONSETS, PODS
from tests.integration.rules.workloads import HASH, READY_AFTER, by_node, daemonset, get_daemonset, names, owned_pods
from tests.integration.rules.world import MakeWorld, World, count_available, is_ready, pods_of, record

FINALIZER = "example.com/keep"


async def start(world: World, **fields: Any) -> JsonObject:
    """Create a DaemonSet and wait until its pods run on all nodes."""
    owner = await world.client.create(DAEMONSETS, world.namespace, daemonset(**fields))
    await wait_for_rollout(world, owner, "i:1")
    return owner


async def wait_for_rollout(world: World, owner: JsonObject, image: str, within: float = 10) -> dict[str, JsonObject]:
    """Wait until each node has exactly one ready pod with the image, and return the pods by node."""

    async def all_ready() -> dict[str, JsonObject] | None:
        pods = await owned_pods(world, owner)
        settled = all(image_of(pod) == image and is_ready(pod) for pod in pods)
        current = await by_node(world, owner) if settled and len(pods) == len(world.nodes) else {}
        return current if current.keys() == set(world.nodes) else None

    return await world.until(all_ready, f"{image} runs on every node", within)


def image_of(pod: JsonObject) -> str:
    return str(pod["spec"]["containers"][0]["image"])


async def update(world: World, image: str = "i:2", **spec: Any) -> JsonObject:
    change = {"template": {"spec": {"containers": [{"name": "c", "image": image}]}}, **spec}
    return await world.client.patch(DAEMONSETS, world.namespace, "agent", {"spec": change})


async def patch_metadata(world: World, pod: JsonObject, **metadata: Any) -> None:
    await world.client.patch(PODS, world.namespace, pod["metadata"]["name"], {"metadata": metadata})


async def ready_nodes(world: World, owner: JsonObject) -> set[str]:
    return {name for name, pod in (await by_node(world, owner)).items() if is_ready(pod)}


@pytest.mark.rule("W1")
async def test_w1_daemonset_is_reconciled_every_second(world: World):
    await world.wait(0.25)
    await world.client.create(DAEMONSETS, world.namespace, daemonset())
    await world.wait(0.7)
    assert await pods_of(world) == []
    await world.wait(0.05)
    assert len(await pods_of(world)) == 2


@pytest.mark.everywhere
@pytest.mark.rule("DS5", "DS7")
async def test_ds5_update_replaces_one_node_at_a_time(make_world: MakeWorld):
    world = await make_world(nodes=3)
    owner = await start(world, pod={"annotations": {READY_AFTER: "1"}})
    history = await record(world, PODS)
    await update(world)

    async def is_complete() -> bool:
        pods = await by_node(world, owner)
        return len(pods) == 3 and all(image_of(pod) == "i:2" and is_ready(pod) for pod in pods.values())

    await world.until(is_complete, "the update completes", 30)
    assert min(map(count_available, await history())) == 2


@pytest.mark.rule("DS5", "DS7", "W1")
async def test_ds5_update_waits_for_each_replacement_to_be_ready(make_world: MakeWorld):
    """Each node takes 5 s: one pass to delete, one to create, and 3 s to become ready."""
    world = await make_world(nodes=3)
    owner = await start(world, pod={"annotations": {READY_AFTER: "3"}})
    started = await world.now()
    await update(world)
    pods = await wait_for_rollout(world, owner, "i:2", 60)
    created = [parse_time(pods[name]["metadata"]["creationTimestamp"]) - started for name in world.nodes]
    assert [round(later - earlier) for earlier, later in pairwise(created)] == [5, 5]


@pytest.mark.rule("DS5")
@pytest.mark.parametrize(
    ("rolling", "concurrent"),
    [
        ({}, 1),
        ({"maxUnavailable": 2}, 2),
        ({"maxUnavailable": "50%"}, 3),  # of 5 nodes, rounded up
        ({"maxUnavailable": "1%"}, 1),
        ({"maxUnavailable": "100%"}, 5),
        ({"maxUnavailable": 0, "maxSurge": 2}, 1),  # maxSurge is ignored
    ],
)
async def test_ds5_max_unavailable_limits_concurrent_replacements(make_world: MakeWorld, rolling, concurrent):
    world = await make_world(nodes=5)
    strategy = {"type": "RollingUpdate", "rollingUpdate": rolling}
    owner = await start(world, updateStrategy=strategy, pod={"annotations": {READY_AFTER: "2"}})
    await update(world)
    fewest, peak = 5, 0

    async def is_complete() -> bool:
        nonlocal fewest, peak
        pods = await owned_pods(world, owner)
        fewest = min(fewest, sum(map(is_ready, pods)))
        peak = max(peak, len(pods))
        return len(pods) == 5 and all(image_of(pod) == "i:2" and is_ready(pod) for pod in pods)

    await world.until(is_complete, "the update completes", 60)
    assert (5 - fewest, peak) == (concurrent, 5)


@pytest.mark.rule("DS5")
async def test_ds5_status_tracks_update_progress(make_world: MakeWorld):
    world = await make_world(nodes=3)
    await start(world, pod={"annotations": {READY_AFTER: "3"}})
    await world.wait(2)
    changed = await update(world)
    assert changed["metadata"]["generation"] == 2
    seen = []
    for _ in range(16):
        await world.wait(1)
        status = (await get_daemonset(world))["status"]
        assert (status["desiredNumberScheduled"], status["observedGeneration"]) == (3, 2)
        assert status["numberAvailable"] == status["numberReady"] == 3 - status.get("numberUnavailable", 0)
        fields = ("currentNumberScheduled", "updatedNumberScheduled", "numberUnavailable")
        seen.append(tuple(status.get(field, 0) for field in fields))
    one_node = [(2, 0, 1), (3, 1, 1), (3, 1, 1), (3, 1, 1), (3, 1, 0)]
    assert seen == [(3, 0, 0), *((now, done + nodes, idle) for nodes in range(3) for now, done, idle in one_node)]


@pytest.mark.rule("DS5")
async def test_ds5_update_honors_min_ready_seconds(world: World):
    owner = await world.client.create(DAEMONSETS, world.namespace, daemonset(minReadySeconds=20))
    await world.wait(10)
    status = (await get_daemonset(world))["status"]
    assert (status["numberReady"], status.get("numberAvailable", 0), status["numberUnavailable"]) == (2, 0, 2)
    await world.wait(15)
    assert (await get_daemonset(world))["status"]["numberAvailable"] == 2
    started = await world.now()
    await update(world)
    pods = await wait_for_rollout(world, owner, "i:2", 60)
    first, second = (parse_time(pods[name]["metadata"]["creationTimestamp"]) for name in world.nodes)
    assert first - started <= 2
    assert 20 <= second - first <= 23


@pytest.mark.rule("DS5")
async def test_ds5_rollback_reuses_pods_of_original_revision(make_world: MakeWorld):
    world = await make_world(nodes=3)
    owner = await start(world, pod={"annotations": {READY_AFTER: "3"}})
    before = await by_node(world, owner)
    await update(world)
    await world.wait(3)
    await update(world, "i:1")
    after = await wait_for_rollout(world, owner, "i:1", 30)
    last = world.nodes[-1]
    assert after[last]["metadata"]["uid"] == before[last]["metadata"]["uid"]
    assert {pod["metadata"]["labels"][HASH] for pod in after.values()} == {before[last]["metadata"]["labels"][HASH]}


@pytest.mark.rule("DS5", "DS4")
async def test_ds5_update_stalls_until_unreachable_node_recovers(make_world: MakeWorld):
    world = await make_world(nodes=3)
    owner = await start(world)
    await world.unplug(world.nodes[0])
    await world.wait(400)
    await update(world)
    await world.wait(60)
    pods = await by_node(world, owner)
    assert [image_of(pods[name]) for name in world.nodes] == ["i:1", "i:1", "i:1"]
    assert "deletionTimestamp" in pods[world.nodes[0]]["metadata"]
    await world.plug_in(world.nodes[0])
    await wait_for_rollout(world, owner, "i:2", 30)


@pytest.mark.rule("DS6")
async def test_ds6_unready_pods_are_replaced_first_regardless_of_budget(make_world: MakeWorld):
    world = await make_world(nodes=4)
    owner = await start(world)
    pods = await by_node(world, owner)
    for name in world.nodes[2:]:
        await patch_metadata(world, pods[name], annotations={READY_AFTER: "100000"})
    await world.wait(2)
    assert await ready_nodes(world, owner) == set(world.nodes[:2])
    await update(world)
    await world.wait(2)
    images = {name: image_of(pod) for name, pod in (await by_node(world, owner)).items()}
    assert [images[name] for name in world.nodes] == ["i:1", "i:1", "i:2", "i:2"]
    await wait_for_rollout(world, owner, "i:2", 30)


@pytest.mark.rule("DS6")
async def test_ds6_update_stops_if_first_replacement_never_becomes_ready(make_world: MakeWorld):
    world = await make_world(nodes=3)
    owner = await start(world)
    template = {"metadata": {"annotations": {READY_AFTER: "100000"}}}
    await world.client.patch(DAEMONSETS, world.namespace, "agent", {"spec": {"template": template}})
    await world.wait(300)
    assert await ready_nodes(world, owner) == set(world.nodes[1:])
    template = {"metadata": {"annotations": {READY_AFTER: None}}}
    await world.client.patch(DAEMONSETS, world.namespace, "agent", {"spec": {"template": template}})
    await world.wait(2)
    assert await ready_nodes(world, owner) == set(world.nodes)


@pytest.mark.rule("DS7")
async def test_ds7_replacement_waits_for_grace_period(world: World):
    spec = {"lifecycle": {"preStop": {"sleep": {"seconds": 20}}}}
    owner = await start(world, pod={"containers": [{"name": "c", "image": "i:1", **spec}]})
    await world.wait(0.5)
    before = await by_node(world, owner)
    await update(world)
    await world.wait(20)
    pods = await owned_pods(world, owner)
    assert names(pods) == names(before.values())
    terminating = [pod for pod in pods if "deletionTimestamp" in pod["metadata"]]
    assert [pod["spec"]["nodeName"] for pod in terminating] == [world.nodes[0]]
    await world.wait(2)
    assert image_of((await by_node(world, owner))[world.nodes[0]]) == "i:2"


@pytest.mark.rule("DS7")
async def test_ds7_replacement_waits_for_finalizer(world: World):
    owner = await start(world)
    pod = (await by_node(world, owner))[world.nodes[0]]
    await patch_metadata(world, pod, finalizers=[FINALIZER])
    await world.client.delete(PODS, world.namespace, pod["metadata"]["name"])
    await world.wait(300)
    assert (await by_node(world, owner))[world.nodes[0]]["metadata"]["uid"] == pod["metadata"]["uid"]
    status = (await get_daemonset(world))["status"]
    assert (status["currentNumberScheduled"], status["numberReady"], status["numberUnavailable"]) == (2, 1, 1)
    await patch_metadata(world, pod, finalizers=None)
    await world.wait(1)
    after = (await by_node(world, owner))[world.nodes[0]]
    assert after["metadata"]["uid"] != pod["metadata"]["uid"]


@pytest.mark.rule("DS8")
async def test_ds8_on_delete_replaces_only_deleted_pods(world: World):
    owner = await start(world, updateStrategy={"type": "OnDelete"})
    before = await by_node(world, owner)
    await update(world)

    async def noticed() -> bool:
        return bool((await get_daemonset(world))["status"]["observedGeneration"] == 2)

    await world.until(noticed, "the controller has seen the change", 5)
    await world.wait(5 * world.timings.reconcile)
    assert names(await owned_pods(world, owner)) == names(before.values())
    first, second = world.nodes
    await world.client.delete(PODS, world.namespace, before[first]["metadata"]["name"])

    async def replaced() -> dict[str, JsonObject] | None:
        pods = await by_node(world, owner)
        updated = first in pods and image_of(pods[first]) == "i:2" and is_ready(pods[first])
        return pods if updated else None

    after = await world.until(replaced, "the deleted pod is replaced", 10)
    assert after[second]["metadata"]["uid"] == before[second]["metadata"]["uid"]

    async def counted() -> bool:
        return (await get_daemonset(world))["status"].get("updatedNumberScheduled") == 1

    await world.until(counted, "one pod is up to date", 10)
