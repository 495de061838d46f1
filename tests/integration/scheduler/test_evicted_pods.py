"""Test how each scheduler binds a pod that kube32 has evicted from a failed board."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apis.core.pod.state import is_ready
from tests.conformance.field_cases.helpers import apply_case


@pytest.mark.parametrize("scheduler", ["kube32", "kestrel", "kubernetes"])
def test_evicted_pod_is_a_disruption_target_only_until_it_is_bound_again(scheduler: str) -> None:
    with Cluster(scheduler_profile=scheduler, clock="virtual", nodes="esp32=2") as cluster:
        cluster.patch("node/esp32-1", {"spec": {"unschedulable": True}})
        apply_case(cluster, "moved-pod-stays-a-disruption-target")
        cluster.fault("esp32-0", "stopped")
        cluster.advance("7m")
        assert find_condition(cluster.get("pod/sensor"), "DisruptionTarget")["status"] == "True"

        cluster.patch("node/esp32-1", {"spec": {"unschedulable": False}})
        cluster.advance("20s")
        moved = cluster.get("pod/sensor")
    assert is_ready(moved)
    assert not find_condition(moved, "DisruptionTarget")
