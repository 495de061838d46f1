"""The `kubernetes` plugin set agrees with the recorded decisions of kube-scheduler."""

from __future__ import annotations

import pytest

from tests.conformance.scheduler.results import RECORDED_CASES, build_algorithm, cluster_objects, load_case, simulate


@pytest.mark.parametrize("number", range(RECORDED_CASES))
def test_decision_matches_recorded_case(number: int) -> None:
    case = load_case(number)
    classes = {obj["metadata"]["name"]: obj for obj in case["objects"] if obj["kind"] == "PriorityClass"}
    for pod in (*case["bound"], case["pod"]):  # The cases hold pods as they were before admission.
        if found := classes.get(pod["spec"].get("priorityClassName")):
            pod["spec"] |= {"priority": found["value"], "preemptionPolicy": found.get("preemptionPolicy")}
    assert simulate(build_algorithm(cluster_objects(case)), case["pod"]) == case["expected"]
