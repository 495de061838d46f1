"""Test the parsing and validation of `sim.kube32.io` annotations."""

from __future__ import annotations

import pytest

from kube32_sim.apis.sim import annotations as sim_annotations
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
            ["0", "1.5", "3600"],
            ["soon", "-1", "inf", "nan", ""],
            'not a number of seconds or "forever"',
        ),
        ("Pod", "ready-after-seconds", ["0", "2"], ["", "1s"], "not a valid number of seconds"),
        ("Pod", "exit-code", ["0", "255"], ["256", "-1", "²", "", "0001"], "not an exit code between 0 and 255"),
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
    assert (
        problem == f"annotation {PREFIX}run-secs is not recognized on a Pod; supported annotations: "
        f"{', '.join(sim_annotations.KNOWN_ANNOTATIONS['Pod'])}"
    )
    (problem,) = sim_annotations.validate_sim_annotations("Node", {"annotations": {PREFIX + "run-seconds": "1"}})
    assert problem == f"annotation {PREFIX}run-seconds belongs on a Pod, not on a Node"
    for metadata in ({}, {"annotations": None}, {"annotations": {"other/fault": "x"}}):
        assert sim_annotations.validate_sim_annotations("Node", metadata) == []
