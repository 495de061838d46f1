"""Test the accessors for owners and conditions."""

import pytest

from kube32_sim.apimachinery.meta import get_controller_of, has_controller, set_condition


def test_only_the_controlling_owner_is_the_controller() -> None:
    obj = {"metadata": {"ownerReferences": [{"uid": "a"}, {"uid": "b", "controller": True}]}}
    assert get_controller_of(obj) == {"uid": "b", "controller": True}
    assert has_controller(obj, "b")
    assert not has_controller(obj, "a")


@pytest.mark.parametrize(("value", "time"), [("True", "earlier"), ("False", "now")])
def test_transition_time_changes_only_with_the_status(value: str, time: str) -> None:
    status = {"conditions": [{"type": "Other"}, {"type": "Ready", "status": "True", "lastTransitionTime": "earlier"}]}
    set_condition(status, {"type": "Ready", "status": value, "lastTransitionTime": "now"})
    assert status["conditions"] == [{"type": "Other"}, {"type": "Ready", "status": value, "lastTransitionTime": time}]
