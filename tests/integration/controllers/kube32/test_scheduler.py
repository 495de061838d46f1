"""Binding during pod creation, the Unschedulable condition and scheduling retries."""

import pytest
from kube32_controllers.common.scheduler import (
    build_bind_actions,
    build_unschedulable_actions,
    build_unschedulable_condition,
    get_retry_period,
)
from kube32_controllers.common.util.pod_conditions import with_condition
from kube32_controllers.kube32.scheduler import Kube32Scheduler, build_creation_event

from kube32_sim.client import EVENTS, PODS
from kube32_sim.client.runtime.controller import Create, Emit, Patch, Update
from kube32_sim.scheduler.cache import get_scheduled_condition
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm
from tests.support import objects
from tests.support.rules.scheduling import NODE_RESOURCES, add_node
from tests.support.scheduling_objects import defaulted_pod, stored_node

NOW = "2026-01-01T00:00:10Z"
TOO_BIG = "0/1 nodes are available: 1 Insufficient memory."


@pytest.fixture
def scheduler():
    """A scheduler that knows one node, `a`."""
    scheduler = Kube32Scheduler(Kube32Algorithm())
    scheduler.cache.put_node(stored_node("a", allocatable=NODE_RESOURCES), 1)
    return scheduler


def test_create_binds_pod_and_emits_scheduled_event(scheduler):
    obj = defaulted_pod("p", {"memory": "10Ki"})
    scheduler.bind_on_create(obj, NOW)
    assert obj["spec"]["nodeName"] == "a"
    assert obj["status"] == {
        "phase": "Pending",
        "conditions": [{"type": "PodScheduled", "status": "True", "lastTransitionTime": NOW}],
    }
    reference = {"kind": "Pod", "apiVersion": "v1", "namespace": "default", "name": "p", "uid": "uid-p"}
    assert build_creation_event(obj) == (
        Emit(reference, "Normal", "Scheduled", "Successfully assigned default/p to a", "default-scheduler")
    )


def test_create_marks_oversized_pod_unschedulable(scheduler):
    obj = defaulted_pod("p", {"memory": "1Mi"})
    scheduler.bind_on_create(obj, NOW)
    event = build_creation_event(obj)
    assert "nodeName" not in obj["spec"]
    assert get_scheduled_condition(obj) == {
        "type": "PodScheduled",
        "status": "False",
        "reason": "Unschedulable",
        "message": TOO_BIG,
        "lastTransitionTime": NOW,
        "observedGeneration": 1,
    }
    assert event.type == "Warning"
    assert event.reason == "FailedScheduling"
    assert event.message == TOO_BIG


def test_bound_pod_skips_scheduling(scheduler):
    obj = defaulted_pod("p", nodeName="elsewhere")
    before = {**obj["spec"]}, {**obj["status"]}
    scheduler.bind_on_create(obj, NOW)
    assert build_creation_event(obj) is None
    assert (obj["spec"], obj["status"]) == before


@pytest.mark.parametrize(
    ("memory", "node", "reason"),
    [("100Ki", "a", None), ("101Ki", "a", "Insufficient memory"), ("1Ki", "b", "the node does not exist")],
)
def test_fit_check_gives_the_reason_of_one_node(scheduler, memory, node, reason):
    assert scheduler.check_fit(defaulted_pod("p", {"memory": memory}), node) == reason


def test_condition_keeps_transition_time_until_status_changes():
    old = with_condition({}, build_unschedulable_condition("one", "2026-01-01T00:00:00Z"))
    assert with_condition(old, build_unschedulable_condition("two", NOW))["conditions"] == [
        build_unschedulable_condition("two", "2026-01-01T00:00:00Z")
    ]
    flipped = {"type": "PodScheduled", "status": "True", "lastTransitionTime": NOW}
    assert with_condition(old, flipped)["conditions"] == [flipped]


def test_unschedulable_condition_is_written_only_when_changed():
    obj = defaulted_pod("p", status={"conditions": [build_unschedulable_condition("old", "2026-01-01T00:00:00Z")]})
    update, event = build_unschedulable_actions(obj, "new", NOW)
    assert isinstance(update, Update)
    assert update.subresource == "status"
    assert get_scheduled_condition(update.obj) == build_unschedulable_condition("new", "2026-01-01T00:00:00Z", 1)
    assert obj["status"]["conditions"][0]["message"] == "old"
    obj["status"]["conditions"] = [build_unschedulable_condition("old", "2026-01-01T00:00:00Z", 1)]
    assert build_unschedulable_actions(obj, "old", NOW) == (
        Emit(event.involved_object, "Warning", "FailedScheduling", "old", "default-scheduler"),
    )


def test_binding_uses_binding_subresource():
    (bind,) = build_bind_actions(defaulted_pod("p"), "a")
    assert isinstance(bind, Create)
    assert bind.resource == PODS
    assert bind.namespace == "default"
    assert bind.name == "p"
    assert bind.subresource == "binding"
    assert bind.obj["target"] == {"apiVersion": "v1", "kind": "Node", "name": "a"}
    assert bind.obj["metadata"]["uid"] == "uid-p"
    assert bind.success_event.message == "Successfully assigned default/p to a"


@pytest.mark.parametrize("status", [{"reason": "Evicted", "message": "why"}, {"reason": "Evicted"}, {"message": "why"}])
def test_binding_of_an_evicted_pod_clears_reason_and_message_first(status):
    obj = defaulted_pod("p", status=status)
    patch, bind = build_bind_actions(obj, "a")
    assert patch == Patch(PODS, "default", "p", {"status": {"reason": None, "message": None}}, "status")
    assert isinstance(bind, Create)


def test_retry_period_grows_with_attempts_and_backlog():
    assert get_retry_period(1, 1, 1.0) == 1.0
    assert get_retry_period(29, 1, 1.0) == 1.0
    assert get_retry_period(30, 1, 1.0) == 10.0
    assert get_retry_period(100, 1, 1.0) == 10.0
    assert get_retry_period(1, 5000, 1.0) == 50.0
    assert get_retry_period(100, 1, 30.0) == 30.0


def sweep_keys(scheduler):
    return [key for key in scheduler.sweep(None, 0.0) if key]


def test_sweep_returns_pods_with_changed_outcome_in_creation_order(scheduler):
    pods = [
        defaulted_pod("z", {"memory": "1Mi"}, created="2026-01-01T00:00:00Z"),
        defaulted_pod("a", {"memory": "1Mi"}, created=NOW),
    ]
    for revision, obj in enumerate(reversed(pods), 10):
        obj["status"]["conditions"] = [build_unschedulable_condition(TOO_BIG, NOW)]
        scheduler.cache.put_pod(obj, revision)
    assert sweep_keys(scheduler) == ["default/z", "default/a"]
    scheduler._attempt_counts = {("uid-z", 1): 1, ("uid-a", 1): 1}
    assert sweep_keys(scheduler) == []
    scheduler.cache.put_node(stored_node("a", allocatable={**NODE_RESOURCES, "memory": "90Ki"}), 20)
    assert sweep_keys(scheduler) == []
    scheduler.cache.put_node(stored_node("a", allocatable=NODE_RESOURCES, unschedulable=True), 21)
    assert sweep_keys(scheduler) == ["default/z", "default/a"]
    scheduler.cache.put_node(stored_node("a", allocatable={"memory": "2Mi"}), 22)
    assert sweep_keys(scheduler) == ["default/z", "default/a"]
    smaller = defaulted_pod("a", {"memory": "1Ki"}, created=NOW)
    smaller["metadata"]["generation"] = 2
    scheduler.cache.put_node(stored_node("a", allocatable=NODE_RESOURCES), 23)
    assert sweep_keys(scheduler) == []
    scheduler.cache.put_pod(smaller, 24)
    assert sweep_keys(scheduler) == ["default/a"]


def test_sweep_limits_failures_per_pass_and_resumes(scheduler, monkeypatch):
    monkeypatch.setattr("kube32_controllers.common.scheduler.MAX_FAILURES_PER_PASS", 4)
    for number in range(10):
        scheduler.cache.put_pod(defaulted_pod(f"p{number}", {"memory": "1Mi"}), 10 + number)
    reported = []
    for _ in range(3):
        keys = sweep_keys(scheduler)
        reported += keys
        for key in keys:
            name = key.partition("/")[2]
            obj = defaulted_pod(
                name, {"memory": "1Mi"}, status={"conditions": [build_unschedulable_condition(TOO_BIG, NOW)]}
            )
            scheduler.cache.put_pod(obj, 100 + len(reported))
            scheduler._attempt_counts[f"uid-{name}", 1] = 1
    assert reported == [f"default/p{number}" for number in range(10)]
    assert sweep_keys(scheduler) == []


async def failures(plane, name):
    selector = f"involvedObject.name={name},reason=FailedScheduling"
    listed = await plane.client.list(EVENTS, "default", field_selector=selector)
    return [(event["message"], event["count"]) for event in listed.items]


async def test_retry_binds_pod_when_node_is_added(plane):
    created = await plane.client.create(PODS, "default", objects.sized_pod("p"))
    assert get_scheduled_condition(created)["message"] == "no nodes available to schedule pods"
    plane.run(plane.scheduler, 1.0)
    await plane.clock.advance(3.0)
    await add_node(plane, "a")
    await plane.clock.advance(1.0)
    bound = await plane.client.get(PODS, "default", "p")
    assert bound["spec"]["nodeName"] == "a"
    assert get_scheduled_condition(bound)["status"] == "True"
    assert get_scheduled_condition(bound)["lastTransitionTime"] == "2026-01-01T00:00:04Z"
    assert await failures(plane, "p") == [("no nodes available to schedule pods", 5)]


async def test_failure_events_aggregate_by_message_and_keep_transition_time(plane):
    await add_node(plane, "a")
    await plane.client.create(PODS, "default", objects.sized_pod("p", "1Mi"))
    plane.run(plane.scheduler, 1.0)
    await plane.clock.advance(5.5)
    assert await failures(plane, "p") == [(TOO_BIG, 7)]
    await add_node(plane, "b", ready="False")
    await plane.clock.advance(2.0)
    counted = dict(await failures(plane, "p"))
    assert counted[TOO_BIG] == 7
    assert counted["0/2 nodes are available: 1 Insufficient memory, 1 node(s) were not ready."] == 2
    waiting = await plane.client.get(PODS, "default", "p")
    assert get_scheduled_condition(waiting)["message"].startswith("0/2")
    assert get_scheduled_condition(waiting)["lastTransitionTime"] == "2026-01-01T00:00:00Z"


async def test_older_pod_is_scheduled_first_when_capacity_appears(plane):
    await plane.client.create(PODS, "default", objects.sized_pod("z", "60Ki"))
    await plane.clock.advance(1.0)
    await plane.client.create(PODS, "default", objects.sized_pod("a", "60Ki"))
    plane.run(plane.scheduler, 1.0)
    await plane.clock.advance(1.0)
    await add_node(plane, "n")
    await plane.clock.advance(1.0)
    assert (await plane.client.get(PODS, "default", "z"))["spec"].get("nodeName") == "n"
    assert "nodeName" not in (await plane.client.get(PODS, "default", "a"))["spec"]


async def test_pods_created_at_once_do_not_overbook_a_node(plane):
    await add_node(plane, "a")
    for number in range(12):
        await plane.client.create(PODS, "default", objects.sized_pod(f"p{number}", "10Ki"))
    listed = (await plane.client.list(PODS, "default", field_selector="spec.nodeName=a")).items
    assert len(listed) == 10


async def test_unstored_binding_reserves_no_resources(plane):
    await add_node(plane, "a")
    free = plane.scheduler.cache.table.nodes["a"].free
    obj = defaulted_pod("p", {"memory": "10Ki"})
    plane.scheduler.bind_on_create(obj, NOW)
    assert plane.scheduler.cache.table.nodes["a"].free == free


async def test_an_idle_scheduler_writes_nothing(plane):
    await add_node(plane, "a")
    await plane.client.create(PODS, "default", objects.sized_pod("p"))
    plane.run(plane.scheduler, 1.0)
    await plane.clock.advance(2.0)
    before = plane.store.revision
    await plane.clock.advance(100.0)
    assert plane.store.revision == before


@pytest.mark.rule("S26")
async def test_pods_are_reclaimed_in_order_of_their_missing_nodes(plane):
    # With ten nodes, the order of a set is practically never the sorted one.
    for number, node in enumerate("jihgfedcba"):
        await plane.client.create(PODS, "default", objects.pod(f"p{number}", spec={"nodeName": node}))
    keys = plane.scheduler.sweep(plane.view, plane.clock.now())
    names = [key.removeprefix("default/") for key in keys if key]
    assert names == ["p9", "p8", "p7", "p6", "p5", "p4", "p3", "p2", "p1", "p0"]


@pytest.mark.rule("S26")
async def test_pod_is_not_reclaimed_if_its_node_appears_after_the_sweep(plane):
    await plane.client.create(PODS, "default", objects.pod("p", spec={"nodeName": "a"}))
    assert "default/p" in plane.scheduler.sweep(plane.view, plane.clock.now())
    await add_node(plane, "a")
    assert plane.scheduler.reconcile("default/p", plane.view, plane.clock.now()).actions == ()
