"""Test the pod readiness that the autoscaler uses to ignore the CPU usage of starting pods."""

import pytest
from kube32_controllers.upstream.autoscaler.replicas import summarize_pod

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
