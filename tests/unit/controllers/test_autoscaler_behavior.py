"""Test how an autoscaler's scaling policies limit a change of replicas."""

from __future__ import annotations

from kube32_controllers.upstream.autoscaler.behavior import ScalingHistory


def test_percent_policy_rounds_a_step_up_to_a_whole_replica() -> None:
    rules = {"selectPolicy": "Max", "policies": [{"type": "Percent", "value": 10, "periodSeconds": 60}]}
    spec = {"minReplicas": 1, "maxReplicas": 10, "behavior": {"scaleUp": rules, "scaleDown": rules}}
    assert ScalingHistory().limit(spec, current=3, desired=10, now=0) == (4, "ScaleUpLimit")
    assert ScalingHistory().limit(spec, current=3, desired=1, now=0) == (2, "ScaleDownLimit")
