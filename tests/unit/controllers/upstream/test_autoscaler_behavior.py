"""Test how an autoscaler's scaling policies limit a change of replicas."""

import pytest
from kube32_controllers.upstream.autoscaler.behavior import ScalingHistory


def test_percent_policy_rounds_a_step_up_to_a_whole_replica() -> None:
    rules = {"selectPolicy": "Max", "policies": [{"type": "Percent", "value": 10, "periodSeconds": 60}]}
    spec = {"minReplicas": 1, "maxReplicas": 10, "behavior": {"scaleUp": rules, "scaleDown": rules}}
    assert ScalingHistory().limit(spec, current=3, desired=10, now=0) == (4, "ScaleUpLimit")
    assert ScalingHistory().limit(spec, current=3, desired=1, now=0) == (2, "ScaleDownLimit")


@pytest.mark.parametrize(
    ("current", "desired", "expected"),
    [
        (1, 9, (4, "ScaleUpLimit")),
        (3, 9, (6, "ScaleUpLimit")),
        (4, 9, (8, "TooManyReplicas")),
        (4, 8, (8, "DesiredWithinRange")),
        (4, 1, (1, "DesiredWithinRange")),
        (4, 0, (1, "TooFewReplicas")),
    ],
)
def test_step_without_policies_at_most_doubles(current: int, desired: int, expected: tuple[int, str]) -> None:
    assert ScalingHistory().limit({"minReplicas": 1, "maxReplicas": 8}, current, desired, now=0) == expected


@pytest.mark.parametrize(("select", "replicas"), [("Max", 6), ("Min", 4), ("Disabled", 3)])
def test_select_policy_chooses_among_the_steps(select: str, replicas: int) -> None:
    policies = [{"type": "Pods", "value": value, "periodSeconds": 60} for value in (1, 3)]
    rules = {"selectPolicy": select, "policies": policies}
    spec = {"minReplicas": 1, "maxReplicas": 10, "behavior": {"scaleUp": rules, "scaleDown": rules}}
    assert ScalingHistory().limit(spec, current=3, desired=10, now=0) == (replicas, "ScaleUpLimit")
