"""The `kubernetes` plugin set agrees with the recorded decisions of kube-scheduler."""

import lzma
from itertools import groupby

import orjson
import pytest

from kube32_sim.scheduler.kubernetes.config import parse_scheduler_config
from tests.conformance.scheduler.results import (
    RANDOM_RECORDING,
    RECORDED_CASES,
    build_algorithm,
    cluster_objects,
    load_case,
    simulate,
)
from tests.integration.scheduler.harness import build_scheduler_config


@pytest.mark.parametrize("number", range(RECORDED_CASES))
def test_decision_matches_recorded_case(number: int) -> None:
    case = load_case(number)
    classes = {obj["metadata"]["name"]: obj for obj in case["objects"] if obj["kind"] == "PriorityClass"}
    for pod in (*case["bound"], case["pod"]):  # The cases hold pods as they were before admission.
        if found := classes.get(pod["spec"].get("priorityClassName")):
            pod["spec"] |= {"priority": found["value"], "preemptionPolicy": found.get("preemptionPolicy")}
    assert simulate(build_algorithm(cluster_objects(case)), case["pod"]) == case["expected"]


def test_decisions_with_volumes_devices_and_profiles_match_recorded_cases() -> None:
    with lzma.open(RANDOM_RECORDING) as lines:
        numbered = enumerate(map(orjson.loads, lines), start=1)
        for profiles, cases in groupby(numbered, key=lambda item: item[1]["profiles"]):
            config = parse_scheduler_config(build_scheduler_config(*profiles))
            for number, case in cases:
                algorithm = build_algorithm(case["objects"], config)
                assert simulate(algorithm, case["pod"]) == case["expected"], f"line {number}"
