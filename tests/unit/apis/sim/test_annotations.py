"""Test the parsing and validation of `sim.kube32.io` annotations."""

from math import inf

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import annotations as sim_annotations
from kube32_sim.apis.sim.annotations import FAULT, FAULT_PERIOD, NO_FAULT, NodeFault, PodFault
from kube32_sim.fault_kinds import NODE_FAULT_SYNTAX, NODE_FAULTS

PREFIX = "sim.kube32.io/"
VALID_FAULTS = [*NODE_FAULTS, "brownout:10s", "brownout:24h", "slow:1ms", "slow:2.5", "slow:1h"]
INVALID_FAULTS = ["broken", "Stopped", "", "stopped:0s", "slow:", "slow:0s", "slow:61m", "brownout:9s", "brownout:soon"]


@pytest.mark.parametrize(
    ("kind", "name", "good", "bad", "reason"),
    [
        (
            "Pod",
            "run-seconds",
            ["0", "1.5", "3600", "forever"],
            ["soon", "-1", "inf", "nan", ""],
            'not a number of seconds or "forever"',
        ),
        ("Pod", "ready-after-seconds", ["0", "2"], ["", "1s"], "not a valid number of seconds"),
        ("Pod", "exit-code", ["0", "255"], ["256", "-1", "²", "", "0001"], "not an exit code between 0 and 255"),
        ("Pod", "cpu-usage", ["0", "250m"], ["-1m", "high"], "not a quantity such as 250m or 48Ki"),
        ("Pod", "log", ["", "led on\n"], [], ""),
        ("Node", "fault", VALID_FAULTS, INVALID_FAULTS, f"not one of {NODE_FAULT_SYNTAX}"),
    ],
)
def test_annotation_values_are_validated(kind: str, name: str, good: list[str], bad: list[str], reason: str) -> None:
    for text in good:
        assert sim_annotations.validate_sim_annotations(kind, {"annotations": {PREFIX + name: text}}) == []
    for text in bad:
        (problem,) = sim_annotations.validate_sim_annotations(kind, {"annotations": {PREFIX + name: text}})
        assert problem == f"annotation {PREFIX}{name} is {reason}: {text!r}"


def test_unknown_or_misplaced_annotation_is_reported() -> None:
    annotations = {PREFIX + "run-secs": "1", PREFIX + "log": "x"}
    (problem,) = sim_annotations.validate_sim_annotations("Pod", {"annotations": annotations})
    assert problem == f'annotation {PREFIX}run-secs is not recognized on a Pod; did you mean "{PREFIX}run-seconds"?'
    (problem,) = sim_annotations.validate_sim_annotations("Node", {"annotations": {PREFIX + "run-seconds": "1"}})
    assert problem == f"annotation {PREFIX}run-seconds belongs on a Pod, not on a Node"
    for metadata in ({}, {"annotations": None}, {"annotations": {"other/fault": "x"}}):
        assert sim_annotations.validate_sim_annotations("Node", metadata) == []


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("evict", PodFault("evict")),
        ("evict@app", None),
        ("oom@app", PodFault("oom", 137, "app")),
        ("crash", PodFault("crash", 1)),
        ("crash:0@app", PodFault("crash", 0, "app")),
        ("crash:256", None),
    ],
)
def test_pod_fault_has_an_exit_code_and_a_container(text: str, expected: PodFault | None) -> None:
    assert sim_annotations.parse_pod_fault(text) == expected


@pytest.mark.parametrize(
    ("fault", "period", "expected", "reconnect_time"),
    [
        ("broken", "", NO_FAULT, inf),
        ("slow:2s", "", NodeFault("slow", 2), inf),
        ("stopped:1m", "stopped:1m offline until 1970-01-01T00:01:00Z", NodeFault("stopped"), 60),
        ("stopped", "stopped:1m offline until 1970-01-01T00:01:00Z", NodeFault("stopped"), inf),
        ("flapping", "", NodeFault("partitioned"), inf),
        ("flapping", "flapping offline until 1970-01-01T00:01:00Z", NodeFault("partitioned"), 60),
        ("flapping", "flapping online until 1970-01-01T00:01:00Z", NO_FAULT, inf),
    ],
)
def test_node_fault_follows_its_own_period(fault: str, period: str, expected: NodeFault, reconnect_time: float) -> None:
    node = {"metadata": {"annotations": {FAULT: fault, FAULT_PERIOD: period}}}
    assert sim_annotations.get_node_fault(node) == expected
    assert sim_annotations.get_reconnect_time(node) == reconnect_time


@pytest.mark.parametrize(
    ("metadata", "expected"),
    [
        ({"annotations": {"helm.sh/hook": "test"}}, True),
        ({"labels": {"batch.kubernetes.io/controller-uid": "u"}}, True),
        ({"ownerReferences": [{"kind": "Job"}]}, True),
        ({"ownerReferences": [{"kind": "ReplicaSet"}]}, False),
    ],
)
def test_pods_of_jobs_and_helm_hooks_are_recognized(metadata: JsonObject, expected: bool) -> None:
    assert sim_annotations.is_job_or_hook_pod(metadata) is expected
