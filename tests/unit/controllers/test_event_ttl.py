"""Test when Events expire."""

import pytest
from kube32_controllers.common.event_ttl import EventTTLController

from kube32_sim.client import EVENTS
from kube32_sim.client.runtime.controller import ReconcileResult
from tests.support.workload_objects import NOW, FakeLister


@pytest.mark.parametrize(
    ("fields", "expiry"),
    [
        ({}, NOW + 3600),
        ({"lastTimestamp": "2026-01-01T00:00:05Z"}, NOW + 3605),
        ({"eventTime": "2026-01-01T00:00:05.100000Z"}, NOW + 3606),
        ({"series": {"lastObservedTime": "2026-01-01T00:00:07.000000Z"}}, NOW + 3607),
        pytest.param({"lastTimestamp": "2030-01-01T00:00:00Z"}, NOW + 3610, id="future"),
    ],
)
def test_event_is_deleted_an_hour_after_it_was_last_observed(fields, expiry):
    event = {"metadata": {"name": "e", "namespace": "default", "creationTimestamp": "2026-01-01T00:00:00Z"}, **fields}
    controller, lister = EventTTLController(), FakeLister({EVENTS: [event]})
    (key,) = controller.map_to_keys(EVENTS, event, lister)
    assert controller.reconcile(key, lister, NOW + 10) == ReconcileResult(requeue_at=expiry)
    assert [deletion.name for deletion in controller.reconcile(key, lister, expiry).actions] == ["e"]
