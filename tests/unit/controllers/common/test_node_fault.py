"""Test the timing of injected node faults."""

import pytest
from kube32_controllers.common.node_fault import reconcile_fault

from kube32_sim.apis.sim.annotations import FAULT, FAULT_PERIOD, FaultPeriod
from kube32_sim.client.runtime.controller import ReconcileResult
from tests.support.scheduling_objects import stored_node
from tests.support.workload_objects import NOW


def faulty_node(fault, is_online, end):
    annotations = {FAULT: fault, FAULT_PERIOD: FaultPeriod(fault, is_online, end).format()}
    return stored_node("n", resourceVersion="3", annotations=annotations)


def test_timed_fault_ends_exactly_with_its_period():
    node = faulty_node("stopped:10s", is_online=False, end=NOW + 10)
    assert reconcile_fault(node, NOW) == ReconcileResult(requeue_at=NOW + 10)
    (patch,) = reconcile_fault(node, NOW + 10).actions
    assert patch.patch["metadata"] == {"resourceVersion": "3", "annotations": {FAULT: None, FAULT_PERIOD: None}}


@pytest.mark.parametrize(
    ("is_online", "end", "state"),
    [(False, NOW, "online"), (True, NOW, "offline"), pytest.param(False, NOW + 12, "offline", id="clock-set-back")],
)
def test_flapping_node_starts_its_next_period(is_online, end, state):
    (patch,) = reconcile_fault(faulty_node("flapping:10s", is_online, end), NOW).actions
    period = patch.patch["metadata"]["annotations"][FAULT_PERIOD]
    assert period == f"flapping:10s {state} until 2026-01-01T00:00:10.000000Z"
