"""Tests for controller scheduling, retries and applying actions."""

import logging

import pytest

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.admission.webhook.review import build_denied_error
from kube32_sim.client import CONFIG_MAPS, PODS
from kube32_sim.client.runtime.apply import apply
from kube32_sim.client.runtime.controller import (
    Create,
    Delete,
    Emit,
    Patch,
    ReconcileResult,
    SweepingController,
    Update,
)
from kube32_sim.client.runtime.failures import is_rejected_by_stored_objects
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.client.runtime.retries import FutileRetries
from kube32_sim.client.runtime.workqueue import DelayingQueue
from kube32_sim.storage.interface import StoreUnavailableError
from tests.support.objects import pod
from tests.unit.client.runtime.helpers import FakeClient, FakeController


async def test_runner_reconciles_at_start_and_then_on_interval(env):
    await env.put("a")
    controller = FakeController()
    env.run(controller, 1.0)
    await env.clock.settle()
    assert controller.seen == [(0.0, "d/a")]
    await env.clock.advance(0.3)
    await env.put("b")
    await env.clock.advance(0.6)
    assert len(controller.seen) == 1
    await env.clock.advance(5.0)
    assert controller.seen[1:] == [(1.0, "d/b")]
    await env.put("a", x="1")
    await env.put("a", x="2")
    await env.clock.advance(5.0)
    assert controller.seen[2:] == [(6.0, "d/a")]


async def test_idle_runner_schedules_no_timer(env):
    env.run(FakeController(), 1.0)
    await env.clock.settle()
    assert not env.clock._due


async def test_runner_without_interval_reconciles_immediately(env):
    controller = FakeController()
    env.run(controller, None)
    await env.clock.advance(0.3)
    await env.put("a")
    await env.clock.settle()
    assert controller.seen == [(0.3, "d/a")]


async def test_keys_come_from_old_and_new_object_states(env):
    class DataKeyedController(FakeController):
        def map_to_keys(self, resource, obj, lister):
            return (obj["data"]["belongs"],)

    await env.put("a", belongs="x")
    controller = DataKeyedController()
    env.run(controller, 1.0)
    await env.clock.settle()
    await env.put("a", belongs="between")
    await env.put("a", belongs="y")
    await env.clock.advance(1.0)
    assert [key for _, key in controller.seen] == ["x", "x", "between", "y"]


async def test_requeue_time_is_aligned_to_interval_and_replaced_by_later_result(env):
    requeue_times = {"d/a": EPOCH + 2.5}
    await env.put("a")
    controller = FakeController(lambda key, now: ReconcileResult(requeue_at=requeue_times.pop(key, None)))
    env.run(controller, 1.0)
    await env.clock.advance(10.0)
    assert [when for when, _ in controller.seen] == [0.0, 3.0]
    requeue_times["d/a"] = EPOCH + 20
    await env.put("a", x="1")
    await env.clock.advance(1.0)
    await env.put("a", x="2")
    await env.clock.advance(30.0)
    assert [when for when, _ in controller.seen] == [0.0, 3.0, 11.0, 12.0]


async def test_trigger_requeues_its_key_and_is_canceled_when_replaced_or_stopped(env):
    callbacks = []

    def subscribe(callback):
        callbacks.append(callback)
        return lambda: callbacks.remove(callback)

    await env.put("a")
    controller = FakeController(lambda key, now: ReconcileResult(requeue_on=subscribe))
    env.run(controller, None)
    await env.clock.advance(5.0)
    callbacks[0]()
    await env.clock.advance(5.0)
    assert controller.seen == [(0.0, "d/a"), (5.0, "d/a")]
    await env.runners[0].stop()
    assert callbacks == []


async def test_quota_change_in_its_namespace_ends_the_backoff_of_a_rejected_key(env):
    await env.put("a")
    env.client.fails["create"] = errors.forbidden("", "pods", "p", "exceeded quota: q")
    env.client.fails["create"].denied_by = "quota"
    controller = FakeController(lambda key, now: ReconcileResult((Create(PODS, "d", pod("p")),)))
    env.run(controller, None)
    await env.clock.advance(100.0)
    controller.seen.clear()
    for namespace in ("other", "d"):
        quota = {"metadata": {"name": "q", "namespace": namespace, "uid": namespace}}
        await env.store.create(("", "resourcequotas"), f"{namespace}/q", quota)
        await env.clock.advance(1.0)
    assert controller.seen == [(101.0, "d/a")]


async def test_constant_requeue_does_not_block_clock(env):
    await env.put("a")
    controller = FakeController(lambda key, now: ReconcileResult(requeue_at=now))
    env.run(controller, None)
    await env.clock.advance(1.0)
    assert 2 < len(controller.seen) < 200


async def test_conflict_requeues_key(env):
    await env.put("a")
    obj = {"metadata": {"name": "a"}}
    env.client.fails["update"] = errors.conflict("", "configmaps", "a", errors.OPTIMISTIC_LOCK_MSG)
    controller = FakeController(
        lambda key, now: ReconcileResult((Update(CONFIG_MAPS, "d", obj), Emit({}, "Normal", "Done", "", "x")))
    )
    env.run(controller, 1.0)
    await env.clock.settle()
    assert env.client.calls == [("update", "d", "a", "")]
    env.client.fails.clear()
    await env.clock.advance(5.0)
    assert [when for when, _ in controller.seen] == [0.0, 1.0]
    assert env.client.calls[-1] == ("event", "Done", "")


@pytest.mark.logs_exception
async def test_exception_is_logged_and_other_keys_still_run(env, caplog):
    await env.put("a")
    await env.put("b")

    def reconcile(key, now):
        if key == "d/a":
            raise RuntimeError("broken")
        return ReconcileResult()

    controller = FakeController(reconcile)
    env.run(controller, 1.0)
    with pytest.raises(BackgroundTaskError, match="broken"):
        await env.clock.advance(1.0)
    assert controller.seen == [(0.0, "d/a"), (0.0, "d/b"), (1.0, "d/a")]
    assert "the fake controller (reconciling d/a) crashed" in caplog.text
    assert "broken" in caplog.text


async def test_store_outage_is_retried_without_logging_per_key(env, caplog):
    for name in "abc":
        await env.put(name)
    unavailable = [True]

    def reconcile(key, now):
        if unavailable:
            raise StoreUnavailableError("etcd is away")
        return ReconcileResult()

    controller = FakeController(reconcile)
    env.run(controller, 1.0)
    await env.clock.settle()
    assert len(controller.seen) == 3
    assert caplog.messages == []
    unavailable.clear()
    await env.clock.advance(10)
    assert len(controller.seen) > 3, "the keys are retried"


async def test_failing_key_backs_off_exponentially_until_success(env):
    await env.put("a")
    failing = [True]

    def reconcile(key, now):
        if failing:
            raise errors.bad_request("no")
        return ReconcileResult()

    controller = FakeController(reconcile)
    env.run(controller, None)
    await env.clock.advance(600.0)
    gaps = [later - earlier for (earlier, _), (later, _) in zip(controller.seen, controller.seen[1:], strict=False)]
    assert gaps[:4] == pytest.approx([0.01, 0.02, 0.04, 0.08])
    assert max(gaps) == pytest.approx(60.0)
    assert len(controller.seen) < 30
    failing.clear()
    await env.clock.advance(60.0)
    seen = len(controller.seen)
    await env.clock.advance(600.0)
    assert len(controller.seen) == seen


@pytest.mark.logs_exception
async def test_object_is_logged_and_skipped_if_computing_its_keys_fails(env, caplog):
    class FailingKeysController(FakeController):
        def map_to_keys(self, resource, obj, lister):
            if obj["metadata"]["name"] == "a":
                raise ValueError("confused")
            return super().map_to_keys(resource, obj, lister)

    await env.put("a")
    await env.put("b")
    controller = FailingKeysController()
    env.run(controller, 1.0)
    with pytest.raises(BackgroundTaskError, match="confused"):
        await env.clock.settle()
    assert controller.seen == [(0.0, "d/b")]
    assert "the fake controller (observing configmaps d/a) crashed" in caplog.text


async def test_sweep_runs_each_pass_and_sees_earlier_reconciles(env):
    class FakeSweeper(FakeController, SweepingController):
        def sweep(self, lister, now):
            for key in ("x", None, "y"):
                yield key if key != "y" else f"after-{len(self.seen)}"

    controller = FakeSweeper()
    env.run(controller, 1.0)
    await env.clock.advance(5.0)
    assert controller.seen == [(0.0, "x"), (0.0, "after-1")]
    await env.put("a")
    await env.clock.advance(5.0)
    assert controller.seen[2:] == [(6.0, "x"), (6.0, "after-3")]


@pytest.mark.logs_exception
async def test_sweep_error_is_logged_and_due_keys_still_run(env, caplog):
    class FailingSweeper(FakeController, SweepingController):
        def sweep(self, lister, now):
            if not self.seen:
                yield "x"
            raise RuntimeError("swept away")

    controller = FailingSweeper(lambda key, now: ReconcileResult(requeue_at=EPOCH + 3))
    env.run(controller, 1.0)
    with pytest.raises(BackgroundTaskError, match="swept away"):
        await env.clock.advance(3.0)
    assert [when for when, _ in controller.seen] == [0.0, 3.0]
    assert "swept away" in caplog.text


async def test_long_pass_yields_to_event_loop(env):
    for number in range(100):
        await env.put(f"a{number:03}")
    controller, seen = FakeController(), []

    async def other():
        for _ in range(8):
            seen.append(len(controller.seen))
            await yield_to_loop()

    env.run(controller, 1.0)
    env.clock.spawn(other(), "other")
    await env.clock.settle()
    assert len(controller.seen) == 100
    assert any(0 < count < 100 for count in seen)


@pytest.mark.parametrize("interval", [1.0, None])
@pytest.mark.parametrize(("due", "reconciled"), [(100.0, {"d/a", "d/b"}), (None, {"d/b"})])
async def test_queued_and_changed_keys_run_soon_after_clock_is_set_back(env, due, reconciled, interval):
    controller = FakeController(lambda key, now: ReconcileResult((), due and now + due))
    env.run(controller, interval)
    await env.clock.advance(1000.0)
    await env.put("a")
    await env.clock.advance(1.0)
    await env.put("b")
    env.clock._now -= 900.0
    before = len(controller.seen)
    await env.clock.advance(2.0)
    assert {key for _, key in controller.seen[before:]} == reconciled


def test_delaying_queue_keeps_one_time_per_key_and_compacts_heap():
    queue = DelayingQueue()
    for when in range(10_000):
        queue.set("a", float(when))
    queue.set("b", 5.0)
    queue.set("c", 5.0)
    queue.discard("c")
    assert len(queue._heap) < 200
    assert queue.get_next_due_time() == 5.0
    assert list(queue.pop_due(10_000.0)) == ["b", "a"]
    assert queue.get_next_due_time() is None


async def test_apply_runs_actions_in_order():
    client = FakeClient()
    emit = Emit({}, "Normal", "R", "m", "c")
    actions = (emit, Create(PODS, "d", {"metadata": {"name": "p"}}), Patch(PODS, "d", "p", {"x": 1}))
    actions += (Update(PODS, "d", pod("p"), success_event=emit), Delete(PODS, "d", "p", "uid", success_event=emit))
    assert await apply(actions, client, client) is False
    assert [call[0] for call in client.calls] == ["event", "create", "patch", "update", "event", "delete", "event"]


async def test_create_records_success_or_failure_event():
    client = FakeClient()
    create = Create(
        PODS,
        "d",
        {"metadata": {"generateName": "p-"}},
        success_event=Emit({}, "Normal", "Made", "made {name}", "c"),
        failure_event=Emit({}, "Warning", "Refused", "not made: {error}", "c"),
    )
    await apply((create,), client, client)
    assert client.calls[-1] == ("event", "Made", "made made-up")
    client.fails["create"] = errors.bad_request("no room")
    with pytest.raises(errors.ApiError):
        await apply((create,), client, client)
    assert client.calls[-1] == ("event", "Refused", "not made: no room")


async def test_failed_create_skips_only_creates_of_same_resource():
    client = FakeClient()
    client.fails["create"] = errors.bad_request("no room")
    pod, failure_patch = {"metadata": {"name": "p"}}, {"status": {"why": ["{error}"], "n": 1}}
    actions = (
        Create(PODS, "d", pod),
        Create(PODS, "d", pod),
        Create(CONFIG_MAPS, "d", pod),
        Delete(PODS, "d", "q", "uid"),
        Patch(PODS, "d", "q", {"status": {}}, "status", failure_patch),
        Patch(PODS, "d", "r", {"status": {}}, "status"),
        Emit({}, "Normal", "R", "m", "c"),
    )
    with pytest.raises(errors.ApiError, match="no room"):
        await apply(actions, client, client)
    assert [call[0] for call in client.calls] == ["create", "create", "delete", "patch", "patch", "event"]
    assert client.calls[3:5] == [
        ("patch", "d", "q", {"status": {"why": ["no room"], "n": 1}}),
        ("patch", "d", "r", {"status": {}}),
    ]
    assert failure_patch == {"status": {"why": ["{error}"], "n": 1}}


async def test_failure_patch_is_not_sent_without_failure():
    client = FakeClient()
    await apply((Patch(PODS, "d", "p", {}, "status", {"status": {"why": "{error}"}}),), client, client)
    assert client.calls == []


FAILED = Emit({}, "Warning", "Failed", "{error}", "c")
REJECTION = errors.bad_request("no")
CONFLICT = errors.conflict("", "pods", "p", errors.OPTIMISTIC_LOCK_MSG)


@pytest.mark.parametrize(
    ("action", "error", "calls"),
    [
        (Patch(PODS, "d", "p", {"x": 1}), REJECTION, ["patch"]),
        (Create(PODS, "d", pod("p"), failure_event=FAILED, rejection="too many"), None, ["event"]),
        (Delete(PODS, "d", "p", "uid", failure_event=FAILED), REJECTION, ["delete", "event"]),
        (Delete(PODS, "d", "p", "uid", continue_on_error=True), REJECTION, ["delete", "create"]),
        (Update(PODS, "d", pod("p")), REJECTION, ["update"]),
        (Update(PODS, "d", pod("p"), failure_event=FAILED), REJECTION, ["update", "event", "create"]),
        (Update(PODS, "d", pod("p"), failure_event=FAILED), CONFLICT, ["update"]),
    ],
)
async def test_failed_action_aborts_the_rest_unless_it_opts_out(action, error, calls):
    client = FakeClient()
    client.fails = {"patch": error, "delete": error, "update": error}
    with pytest.raises(errors.ApiError):
        await apply((action, Create(PODS, "d", pod("next"))), client, client)
    assert [call[0] for call in client.calls] == calls


async def test_backoff_does_not_delay_requested_requeue(env):
    await env.put("a")
    env.client.fails["create"] = errors.bad_request("no")
    create = Create(PODS, "d", {"metadata": {"name": "p"}})
    controller = FakeController(lambda key, now: ReconcileResult((create,), EPOCH + 500 if now < EPOCH + 500 else None))
    env.run(controller, None)
    await env.clock.advance(600.0)
    assert 500.0 in [when for when, _ in controller.seen]


async def test_already_exists_and_not_found_do_not_raise():
    client = FakeClient()
    client.fails = {
        "create": errors.already_exists("", "pods", "p"),
        "delete": errors.not_found("", "pods", "p"),
    }
    assert await apply((Create(PODS, "d", {"metadata": {"name": "p"}}),), client, client) is True
    assert await apply((Delete(PODS, "d", "p", "uid"),), client, client) is False
    client.fails["delete"] = errors.conflict("", "pods", "p", "another uid")
    assert await apply((Delete(PODS, "d", "p", "uid"),), client, client) is True


async def test_delete_sends_uid_precondition():
    client = FakeClient()
    await apply((Delete(PODS, "d", "p", "uid", 0, "Orphan"),), client, client)
    options = {"propagationPolicy": "Orphan", "preconditions": {"uid": "uid"}, "gracePeriodSeconds": 0}
    assert client.calls == [("delete", "d", "p", options)]


async def test_rejections_log_warning_and_conflicts_log_debug(env, caplog):
    caplog.set_level(logging.DEBUG)
    await env.put("a")
    env.client.fails["update"] = errors.conflict("", "configmaps", "a", errors.OPTIMISTIC_LOCK_MSG)
    env.run(
        FakeController(lambda key, now: ReconcileResult((Update(CONFIG_MAPS, "d", {"metadata": {"name": "a"}}),))), 1.0
    )
    await env.clock.settle()
    assert [r.levelname for r in caplog.records if "fake" in r.message] == ["DEBUG"]
    env.client.fails["update"] = errors.bad_request("never")
    await env.clock.advance(1.0)
    assert [r.levelname for r in caplog.records if "fake" in r.message] == ["DEBUG", "WARNING"]


async def test_futile_retries_are_skipped_in_whole_periods_until_an_object_changes(env):
    retries = FutileRetries(StoreLister(env.store), env.client)
    for time in (0, 10):  # Writes are observed only after the first failure, so that one cannot be skipped.
        assert not retries.attempts
        retries.begin_attempt("key")
        retries.record(FAILED)
        retries.mark_attempt_futile("key", time, period=10)
        retries.end_attempt()
    assert list(retries.skip_until(19)) == []
    assert list(retries.skip_until(40)) == [("key", 50)]
    assert env.client.calls[2:] == [("repeat", "Failed", 3)]
    await env.put("a")
    assert list(retries.skip_until(100)) == []


def test_only_a_webhook_may_change_its_denial_without_a_change_to_an_object():
    denial = build_denied_error("check.example.com", {"code": 403, "reason": "Forbidden"})
    assert not is_rejected_by_stored_objects(denial)
    assert is_rejected_by_stored_objects(errors.forbidden("", "pods", "p", "a policy replaces the admission webhook"))
