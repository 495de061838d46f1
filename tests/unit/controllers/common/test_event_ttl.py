"""Test when Events expire."""

import pytest
from kube32_controllers.common.event_ttl import EventTTLController

from kube32_sim.client import EVENTS
from kube32_sim.client.runtime.controller import Delete, ReconcileResult
from tests.support.workload_objects import NOW, FakeLister


@pytest.mark.parametrize(
    ("fields", "expiry"),
    [
        ({}, NOW + 3600),
        ({"lastTimestamp": "no time"}, NOW + 3600),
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


def build_event(**times):
    return {
        "metadata": {"namespace": "d", "name": "e", "uid": "u", "creationTimestamp": "2026-01-01T00:00:00Z"},
        **times,
    }


def test_repeat_postpones_deletion():
    old, repeated = build_event(), build_event(lastTimestamp="2026-01-01T00:00:05Z")
    controller, lister = EventTTLController(), FakeLister({EVENTS: [repeated]})
    controller.map_to_keys(EVENTS, old, FakeLister({EVENTS: [old]}))
    (old_key,), (key,) = controller.map_to_keys(EVENTS, old, lister), controller.map_to_keys(EVENTS, repeated, lister)
    assert controller.reconcile(old_key, lister, NOW + 3604) == ReconcileResult()
    assert controller.reconcile(key, lister, NOW + 3604) == ReconcileResult(requeue_at=NOW + 3605)
    deletion = Delete(EVENTS, "d", "e", "u", continue_on_error=True)
    assert controller.reconcile(key, lister, NOW + 3605) == ReconcileResult((deletion,))
    assert controller.map_to_keys(EVENTS, repeated, FakeLister({})) == (key,)
    assert controller.reconcile(key, FakeLister({}), NOW) == ReconcileResult()


def test_future_event_is_deleted_one_hour_after_its_last_write():
    future = build_event(lastTimestamp="2036-01-01T00:00:00Z")
    controller, lister = EventTTLController(), FakeLister({EVENTS: [future]})
    (key,) = controller.map_to_keys(EVENTS, future, lister)
    assert controller.reconcile(key, lister, NOW) == ReconcileResult(requeue_at=NOW + 3600)
    controller.map_to_keys(EVENTS, future, lister)
    assert controller.reconcile(key, lister, NOW + 5) == ReconcileResult(requeue_at=NOW + 3605)
    assert [action.name for action in controller.reconcile(key, lister, NOW + 3605).actions] == ["e"]
