"""Test tracking pod placements and comparing them between two runs."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.features.replay.history import (
    BOUND,
    EVICTED,
    GONE,
    UNSCHEDULABLE,
    PlacementStep,
    PlacementTracker,
    compare,
    parse_step,
    summarize_existing_pod,
)


class RecordingTracker(PlacementTracker):
    """A tracker that retains every step."""

    def __init__(self, start_time: float) -> None:
        super().__init__(start_time)
        self.steps: list[PlacementStep] = []

    def observe(self, pod: dict[str, Any], now: float, *, deleted: bool = False) -> PlacementStep | None:
        step = super().observe(pod, now, deleted=deleted)
        self.steps += [step] if step is not None else []
        return step


def pod(name: str, node: str = "", *, uid: str = "", owner: str = "", **status: Any) -> dict[str, Any]:
    metadata: dict[str, Any] = {"name": name, "namespace": "default", "uid": uid or name}
    if owner:
        metadata["ownerReferences"] = [{"kind": "Deployment", "name": owner, "controller": True, "uid": "o"}]
    return {"metadata": metadata, "spec": {"nodeName": node} if node else {}, "status": status}


def unschedulable(message: str) -> dict[str, Any]:
    return {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": message}]}


def test_tracker_records_bind_eviction_rebind_and_deletion() -> None:
    placements = RecordingTracker(100.0)
    placements.observe(pod("web"), 100.0)
    placements.observe(pod("web", "one"), 101.0)
    placements.observe(pod("web", "one", phase="Running"), 102.0)
    placements.observe(pod("web", phase="Pending"), 430.0)
    placements.observe(pod("web", "two"), 431.5)
    placements.observe(pod("web", "two"), 500.0, deleted=True)
    steps = [(step.after, step.what, step.node) for step in placements.steps]
    assert steps == [(1.0, BOUND, "one"), (330.0, EVICTED, ""), (331.5, BOUND, "two"), (400.0, GONE, "")]


def test_unschedulable_pod_is_recorded_once() -> None:
    placements = RecordingTracker(0.0)
    placements.observe(pod("web", **unschedulable("0/2 nodes")), 1.0)
    placements.observe(pod("web", **unschedulable("0/3 nodes")), 2.0)
    assert [(step.what, step.why) for step in placements.steps] == [(UNSCHEDULABLE, "0/2 nodes")]


@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
def test_finished_pod_is_not_recorded_again_on_deletion(phase: str) -> None:
    placements = RecordingTracker(0.0)
    placements.observe(pod("once", "one"), 1.0)
    placements.observe(pod("once", "one", phase=phase), 2.0)
    placements.observe(pod("once", "one", phase=phase), 3.0, deleted=True)
    assert [step.what for step in placements.steps] == [BOUND, GONE]


def test_owned_pods_are_numbered_in_arrival_order() -> None:
    placements = RecordingTracker(0.0)
    placements.add_existing([summarize_existing_pod(pod("web-a", "one", owner="web"))])
    placements.observe(pod("web-c", "one", owner="web"), 1.0)
    placements.observe(pod("web-b", "two", owner="web"), 2.0)
    assert [step.pod for step in placements.steps] == ["default/Deployment/web#2", "default/Deployment/web#3"]
    assert placements.get_pod_name("default/Deployment/web#1") == "web-a"
    assert placements.get_pod_name("default/Deployment/web#3") == "web-b"


def test_preexisting_pod_produces_no_step() -> None:
    placements = RecordingTracker(0.0)
    placements.add_existing([summarize_existing_pod(pod("web", "one"))])
    placements.observe(pod("web", "one", phase="Running"), 1.0)
    assert placements.steps == []


def step(name: str, what: str, node: str = "", after: float = 1.0, why: str = "") -> PlacementStep:
    return PlacementStep(after, name, what, node, why=why)


def test_compare_ignores_timing() -> None:
    recorded = [step("a", BOUND, "one"), step("b", UNSCHEDULABLE), step("b", BOUND, "two", 5.0)]
    now = [step("b", BOUND, "two", 0.5), step("a", BOUND, "one", 7.0)]
    assert compare(recorded, now) == []


def test_compare_reports_first_difference_per_pod() -> None:
    recorded = [
        step("a", BOUND, "one"),
        step("a", EVICTED, after=2.0),
        step("b", BOUND, "one"),
        step("c", BOUND, "one", 3),
    ]
    now = [
        step("a", BOUND, "two"),
        step("b", UNSCHEDULABLE, why="0/2 nodes are available"),
        step("d", BOUND, "one", 9.0),
    ]
    lines = [line for difference in compare(recorded, now) for line in difference.format_lines()]
    assert lines == [
        "a: bound to one at +1.000s",
        "   now bound to two at +1.000s",
        "b: bound to one at +1.000s",
        "   now unschedulable at +1.000s: 0/2 nodes are available",
        "c: missing step: bound to one at +3.000s",
        "d: unexpected step: bound to one at +9.000s",
    ]


def test_placement_step_round_trips_through_json() -> None:
    original = PlacementStep(1.5, "a", BOUND, "one", "default/a", "why")
    assert parse_step(original.to_json()) == original
    with pytest.raises(ValueError, match="invalid placement step"):
        parse_step({"after": "1", "pod": "a", "what": "Bound"})
