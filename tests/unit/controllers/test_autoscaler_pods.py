"""Test how the autoscaler treats the CPU usage of ready, starting and unmeasured pods."""

import pytest
from kube32_controllers.upstream.autoscaler.replicas import PodSummary, ReplicaCalculator, summarize_pod

from kube32_sim.apimachinery.util.clock import EPOCH, format_rfc3339
from tests.support.objects import pod


@pytest.mark.parametrize("ready", [True, False])
def test_readiness_comes_from_ready_condition(ready):
    conditions = [
        {"type": "PodScheduled", "status": "True", "lastTransitionTime": format_rfc3339(EPOCH)},
        {"type": "Ready", "status": str(ready), "lastTransitionTime": format_rfc3339(EPOCH + 20)},
    ]
    status = {"phase": "Running", "startTime": format_rfc3339(EPOCH + 1), "conditions": conditions}
    summary = summarize_pod(pod("p") | {"status": status})
    assert summary.unready is not ready
    assert summary.times == (EPOCH + 1, EPOCH + 20)


@pytest.mark.parametrize(
    ("millicores", "replicas"),
    [
        pytest.param([110] * 4, 4, id="at-tolerance"),
        pytest.param([111] * 4, 5, id="above-tolerance"),
        pytest.param([10], 4, id="unmeasured-pods-count-as-busy-when-scaling-down"),
        pytest.param([200], 4, id="unmeasured-pods-do-not-reverse-scaling-up"),
    ],
)
def test_proposal_for_four_pods_with_a_target_of_100_millicores(millicores, replicas):
    ready = PodSummary("", "n", active=True, pending=False, unready=False, times=(0, 0), requests={})
    pods = [ready._replace(name=f"p{number}") for number in range(4)]
    usage = {f"p{number}": {"c": {"cpu": amount * 10**6}} for number, amount in enumerate(millicores)}
    metric = {"type": "Resource", "resource": {"name": "cpu", "target": {"averageValue": "100m"}}}
    assert ReplicaCalculator(pods, usage, current=4, behavior={}, now=15).propose(metric).replicas == replicas
