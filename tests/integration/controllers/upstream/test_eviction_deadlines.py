"""Test that a pod's eviction deadline is set once, and is only ever canceled, under the `kubernetes` profile.

The expected times and Events of `CASES` were observed on kube-controller-manager 1.34.
"""

import pytest
from kube32_controllers.upstream.node_lifecycle import TaintEvictionController

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.taints import UNREACHABLE
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import EVENTS, NODES, PODS
from tests.integration.controllers.upstream_cluster import UpstreamCluster, patch_node, pods
from tests.support.objects import pod

EVICTED = ["Marking"]
CANCELED = ["Cancelling"]
# The node gets the taint `a` at second 0. Each case has the pod's tolerationSeconds by key, the changes by second,
# the second of the eviction and the Events. A change is either new tolerations or the list of the node's taints.
CASES = {
    "raised": ({"a": 12}, {4: {"a": 600}}, 12, EVICTED),
    "lowered": ({"a": 16}, {4: {"a": 6}}, 16, EVICTED),
    "lowered-to-zero": ({"a": 16}, {4: {"a": 0}}, 16, EVICTED),
    "limited-later": ({"a": None}, {4: {"a": 6}}, 10, EVICTED),
    "made-unlimited": ({"a": 12}, {4: {"a": None}}, None, CANCELED),
    "limited-again": ({"a": 12}, {4: {"a": None}, 8: {"a": 10}}, 18, CANCELED + EVICTED),
    "tolerated-taint-joins": ({"a": 16, "b": 2}, {4: ["a", "b"]}, 16, EVICTED),
    "untolerated-taint-joins": ({"a": 16}, {4: ["a", "b"]}, 4, CANCELED + EVICTED),
    "taint-replaced": ({"a": 12, "b": 12}, {4: ["b"]}, 12, EVICTED),
    "replaced-by-harmless-taint": ({"a": 12, "b": None}, {4: ["b"]}, None, CANCELED),
    "taint-removed-and-added": ({"a": 12}, {4: [], 5: ["a"]}, 17, CANCELED + EVICTED),
}


def build_tolerations(seconds: dict[str, int | None]) -> list[JsonObject]:
    return [
        {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": value}
        for key, value in seconds.items()
    ]


async def create_pod(sim: UpstreamCluster, seconds: dict[str, int | None]) -> None:
    await sim.create(PODS, pod("p", spec={"nodeName": "linux-0", "tolerations": build_tolerations(seconds)}))


async def apply_change(sim: UpstreamCluster, change: dict[str, int | None] | list[str]) -> None:
    if isinstance(change, list):
        await patch_node(sim, spec={"taints": [{"key": key, "effect": "NoExecute"} for key in change]})
    else:
        others = [item for item in (await pods(sim))["p"]["spec"]["tolerations"] if item["key"] not in change]
        await sim.patch(PODS, "p", wait=0, tolerations=build_tolerations(change) + others)


async def is_evicted(sim: UpstreamCluster) -> bool:
    found = (await pods(sim)).get("p")
    return found is None or "deletionTimestamp" in found["metadata"]


@pytest.mark.parametrize(("tolerations", "changes", "expected_second", "expected_events"), CASES.values(), ids=CASES)
async def test_deadline_is_set_once(sim: UpstreamCluster, tolerations, changes, expected_second, expected_events):
    await create_pod(sim, tolerations)
    await apply_change(sim, ["a"])
    evicted_at = None
    for second in range(1, 25):
        await sim.advance(1)
        if second in changes:
            await apply_change(sim, changes[second])
        if await is_evicted(sim):
            evicted_at = second
            break
    assert evicted_at == expected_second
    events = (await sim.client.list(EVENTS, field_selector="reason=TaintManagerEviction")).items
    assert [event["message"].split()[0] for event in events] == expected_events


async def lose_node(sim: UpstreamCluster) -> None:
    """Partition the pod's node, and return within a second of its NoExecute taint."""
    await patch_node(sim, metadata={"annotations": {FAULT: "partitioned"}})
    for _ in range(100):
        await sim.advance(1)
        taints = (await sim.client.get(NODES, "", "linux-0"))["spec"].get("taints", ())
        if any(taint["effect"] == "NoExecute" for taint in taints):
            return
    pytest.fail("the node was not tainted")


async def test_longer_toleration_does_not_save_the_pod_of_a_lost_node(sim: UpstreamCluster) -> None:
    await create_pod(sim, {UNREACHABLE: 40})
    await lose_node(sim)
    await apply_change(sim, {UNREACHABLE: 600})
    await sim.advance(41)
    assert await is_evicted(sim)


async def test_wiping_the_taints_of_a_lost_node_restarts_the_countdown(sim: UpstreamCluster) -> None:
    await create_pod(sim, {UNREACHABLE: 40})
    await lose_node(sim)
    await sim.advance(15)
    await apply_change(sim, [])
    await sim.advance(38)
    assert not await is_evicted(sim)
    await sim.advance(3)
    assert await is_evicted(sim)


async def test_taint_that_returns_before_the_controller_runs_restarts_the_countdown(sim: UpstreamCluster) -> None:
    await create_pod(sim, {"a": 12})
    await apply_change(sim, ["a"])
    await sim.advance(5)
    for taints in ([], [{"key": "a", "effect": "NoExecute"}]):
        await sim.client.patch(NODES, "", "linux-0", {"spec": {"taints": taints}})
    await sim.advance(11)
    assert not await is_evicted(sim)
    await sim.advance(1)
    assert await is_evicted(sim)


@pytest.mark.parametrize(("unreachable", "expected"), [({UNREACHABLE: 5}, 100), ({}, 20)], ids=["tolerated", "not"])
def test_forecast_moves_a_deadline_only_for_an_untolerated_taint(unreachable, expected) -> None:
    stored = pod("p", uid="u", spec={"tolerations": build_tolerations({"a": 100, **unreachable})})
    node = {"metadata": {"name": "n"}, "spec": {"taints": [{"key": "a", "effect": "NoExecute"}]}}
    assert TaintEvictionController().forecast_eviction_time(stored, node, unreachable_at=20, now=0) == expected
