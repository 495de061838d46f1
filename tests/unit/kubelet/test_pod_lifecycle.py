"""State transitions of a simulated pod: starts, exits, restarts, deletion and power loss."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.kubelet.linux.container_lifecycle import get_grace_period
from kube32_sim.kubelet.linux.pod_lifecycle import POWER_LOSS_FAILURE, fail_after_power_loss
from kube32_sim.kubelet.pods import probes
from kube32_sim.kubelet.pods.transitions import reject_pod
from kube32_sim.kubelet.runtime.unsimulated import STDIN_ONCE_SECONDS
from kube32_sim.kubelet.state.pod import AdvanceResult, PodLifecycleEvent, ProbeState, create_pod_state
from kube32_sim.kubelet.state.rejection import Rejection, build_admission_rejection
from tests.unit.kubelet.pods import T0, advance, deleted, exited, pending_pod, reasons, running_flags, simulate, start

PREPARE = {"name": "prepare", "image": "prepare:1"}
SIDECAR = {"name": "log", "image": "log:1", "restartPolicy": "Always"}


def test_containers_start_in_order_with_kubelet_events() -> None:
    events = start(pending_pod("app", init=(PREPARE,))).events
    present = "already present on machine and can be accessed by the pod"
    assert events == (
        PodLifecycleEvent("Normal", "Pulled", f'Container image "prepare:1" {present}', "spec.initContainers{prepare}"),
        PodLifecycleEvent("Normal", "Created", "Container created", "spec.initContainers{prepare}"),
        PodLifecycleEvent("Normal", "Started", "Container started", "spec.initContainers{prepare}"),
        PodLifecycleEvent("Normal", "Pulled", f'Container image "app:1" {present}', "spec.containers{app}"),
        PodLifecycleEvent("Normal", "Created", "Container created", "spec.containers{app}"),
        PodLifecycleEvent("Normal", "Started", "Container started", "spec.containers{app}"),
    )


def test_long_running_pod_is_not_requeued() -> None:
    step = simulate(pending_pod(), 0, 86400)
    assert running_flags(step.state) == [True]
    assert step == AdvanceResult(start(pending_pod()).state._replace(updated_at=T0 + 86400))


def test_init_containers_complete_and_sidecars_keep_running() -> None:
    prepare, log = start(pending_pod("app", init=(PREPARE, SIDECAR))).state.init_containers
    assert prepare.terminated == exited(0, 0, 0, "prepare")
    assert log.running is not None


def test_container_exits_after_run_seconds_with_exit_code() -> None:
    obj = pending_pod(policy="Never", annotations={"run-seconds": "3", "exit-code": "7"})
    assert simulate(obj, 0).requeue_at == T0 + 3
    assert running_flags(simulate(obj, 2.9).state) == [True]
    step = simulate(obj, 2.9, 5)
    assert step.state.containers[0].terminated == exited(7, 0, 3)
    assert step.state.is_terminal
    assert step.requeue_at is None


@pytest.mark.parametrize(
    ("policy", "code", "restarts"),
    [
        ("Always", "0", True),
        ("Always", "1", True),
        ("OnFailure", "0", False),
        ("OnFailure", "1", True),
        ("Never", "0", False),
        ("Never", "1", False),
    ],
)
def test_restart_depends_on_policy_and_exit_code(policy: str, code: str, restarts: bool) -> None:
    step = simulate(pending_pod(policy=policy, annotations={"run-seconds": "5", "exit-code": code}), 5)
    assert running_flags(step.state) == [restarts]
    assert step.state.containers[0].restarts == int(restarts)


@pytest.mark.parametrize(
    ("overrides", "code", "restarts"),
    [
        ({"restartPolicy": "Never"}, "1", False),
        ({"restartPolicy": "OnFailure"}, "1", True),
        ({"restartPolicy": "OnFailure"}, "0", False),
        ({"restartPolicy": "Always"}, "0", True),
        ({"restartPolicy": "Never", "restartPolicyRules": [{"operator": "In", "values": [42, 43]}]}, "42", True),
        ({"restartPolicy": "Never", "restartPolicyRules": [{"operator": "In", "values": [42, 43]}]}, "1", False),
        ({"restartPolicy": "Never", "restartPolicyRules": [{"operator": "NotIn", "values": [42]}]}, "1", True),
        ({"restartPolicy": "Never", "restartPolicyRules": [{"operator": "NotIn", "values": [42]}]}, "42", False),
    ],
)
@pytest.mark.parametrize("policy", ["Always", "Never"])
def test_container_restart_policy_and_rules_override_pod_policy(
    policy: str, overrides: dict[str, Any], code: str, restarts: bool
) -> None:
    rules = [{"action": "Restart", "exitCodes": codes} for codes in overrides.get("restartPolicyRules", ())]
    obj = pending_pod(policy=policy, annotations={"run-seconds": "5", "exit-code": code})
    obj["spec"]["containers"][0] |= {**overrides, **({"restartPolicyRules": rules} if rules else {})}
    assert running_flags(simulate(obj, 5).state) == [restarts]


def test_backoff_doubles_from_ten_seconds_to_five_minutes() -> None:
    obj = pending_pod(annotations={"run-seconds": "0", "exit-code": "1"})
    state = start(obj).state
    waits, now = [], T0
    for _ in range(9):
        step = advance(obj, state, now)
        assert step.requeue_at is not None
        waits.append(step.requeue_at - now)
        state, now = step.state, step.requeue_at
    assert waits == [10, 20, 40, 80, 160, 300, 300, 300, 300]
    assert state.containers[0].restarts == 9  # The first restart is immediate.


@pytest.mark.parametrize(("seconds", "is_running", "restarts"), [(599, False, 2), (600, True, 3)])
def test_run_of_ten_minutes_resets_backoff(seconds: int, is_running: bool, restarts: int) -> None:
    obj = pending_pod(annotations={"run-seconds": "5", "exit-code": "1"})
    step = simulate(obj, 5, 10)
    assert step.requeue_at == T0 + 20
    assert reasons(step) == ["BackOff"]
    step = advance(obj, step.state, T0 + 20)
    obj["metadata"]["annotations"]["sim.kube32.io/run-seconds"] = str(seconds)
    step = advance(obj, step.state, T0 + 20 + seconds)
    assert running_flags(step.state) == [is_running]
    assert step.state.containers[0].restarts == restarts


def test_backoff_event_matches_kubelet() -> None:
    step = simulate(pending_pod(annotations={"run-seconds": "1"}), 2)
    message = "Back-off restarting failed container app in pod p_n(u)"
    assert step.events[-1] == PodLifecycleEvent("Warning", "BackOff", message, "spec.containers{app}")


def test_ready_after_seconds_schedules_requeue() -> None:
    obj = pending_pod(annotations={"ready-after-seconds": "2.5"})
    assert simulate(obj, 0).requeue_at == T0 + 2.5
    assert simulate(obj, 2.5).requeue_at is None


def test_deletion_stops_containers_immediately() -> None:
    obj = pending_pod("a", "b")
    step = simulate(obj, 1)
    step = advance(deleted(obj), step.state, T0 + 4)
    assert [(h.reason, h.message) for h in step.events] == [
        ("Killing", "Stopping container a"),
        ("Killing", "Stopping container b"),
    ]
    assert [container.terminated for container in step.state.containers] == [
        exited(143, 0, 4, "a"),
        exited(143, 0, 4, "b"),
    ]
    assert step.can_delete
    assert step.requeue_at is None


@pytest.mark.parametrize(("sleep", "grace", "until"), [(5, 30, 5), (60, 30, 30), (5, 0, 0)])
def test_prestop_sleep_is_capped_by_grace_period(sleep: int, grace: int, until: int) -> None:
    obj = pending_pod()
    obj["spec"]["containers"][0]["lifecycle"] = {"preStop": {"sleep": {"seconds": sleep}}}
    state = start(obj).state
    step = advance(deleted(obj, grace), state, T0)
    assert step.can_delete == (until == 0)
    if until:
        assert step.requeue_at == T0 + until
        assert not advance(obj, step.state, T0 + until - 0.1).can_delete
    assert advance(obj, step.state, T0 + until).can_delete


def test_containers_are_not_restarted_during_deletion() -> None:
    obj = pending_pod(annotations={"run-seconds": "10"})
    obj["spec"]["containers"][0]["lifecycle"] = {"preStop": {"sleep": {"seconds": 20}}}
    state = start(obj).state
    step = advance(deleted(obj), state, T0)
    step = advance(obj, step.state, T0 + 15)
    assert step.state.containers[0].terminated == exited(0, 0, 10)
    assert step.can_delete


def test_deletion_during_backoff_keeps_last_exit_code() -> None:
    obj = pending_pod(annotations={"run-seconds": "1", "exit-code": "3"})
    step = simulate(obj, 2)
    step = advance(deleted(obj), step.state, T0 + 5)
    assert step.state.containers[0].terminated == exited(3, 1, 2, restarts=1)
    assert step.events == ()
    assert step.can_delete


def test_finished_pod_can_be_deleted_immediately() -> None:
    obj = pending_pod(policy="Never", annotations={"run-seconds": "1"})
    step = simulate(obj, 2)
    assert not step.can_delete
    assert advance(deleted(obj), step.state, T0 + 9) == AdvanceResult(
        step.state._replace(updated_at=T0 + 9), can_delete=True
    )


def test_sidecars_stop_when_containers_finish() -> None:
    obj = pending_pod(policy="Never", init=(SIDECAR,), annotations={"run-seconds": "2"})
    assert simulate(obj, 2).state.init_containers[0].terminated == exited(143, 0, 2, "log")


def test_active_deadline_fails_pod() -> None:
    obj = pending_pod(activeDeadlineSeconds=30)
    assert simulate(obj, 0).requeue_at == T0 + 30
    step = simulate(obj, 40)
    message = "Pod was active on the node longer than the specified deadline"
    assert step.state.failure == Rejection("DeadlineExceeded", message)
    assert step.state.containers[0].terminated == exited(143, 0, 30)
    assert reasons(step) == ["DeadlineExceeded", "Killing"]


def test_rejected_pod_starts_no_containers() -> None:
    rejection = build_admission_rejection("OutOfmemory", "Node didn't have enough resource: memory, requested: 2")
    step = reject_pod(create_pod_state(pending_pod(), T0), rejection, T0)
    state = step.state
    assert state.is_terminal
    assert step.events == (
        PodLifecycleEvent("Warning", "OutOfmemory", "Node didn't have enough resource: memory, requested: 2"),
    )
    assert not advance(pending_pod(), state, T0 + 99).can_delete
    assert advance(deleted(pending_pod()), state, T0 + 99).can_delete


@pytest.mark.parametrize(
    "annotations",
    [
        {"run-seconds": "soon"},
        {"run-seconds": "-1"},
        {"run-seconds": "inf"},
        {"run-seconds": "nan"},
        {"exit-code": "256"},
        {"exit-code": "-1"},
        {"exit-code": "²"},
        {"ready-after-seconds": ""},
    ],
)
def test_invalid_annotation_is_ignored(annotations: dict[str, str]) -> None:
    obj = pending_pod(annotations=annotations)
    state = start(obj).state
    assert advance(obj, state, T0 + 1).state == simulate(pending_pod(), 1).state


@pytest.mark.parametrize(("policy", "ends"), [("Never", True), ("OnFailure", True), ("Always", False)])
def test_stdin_once_container_exits_unless_policy_is_always(policy: str, ends: bool) -> None:
    obj = pending_pod(policy=policy)
    obj["spec"]["containers"][0] |= {"stdin": True, "stdinOnce": True}
    step = simulate(obj, 1)
    assert step.requeue_at == (T0 + STDIN_ONCE_SECONDS if ends else None)
    (container,) = simulate(obj, 100).state.containers
    assert container.terminated == (exited(0, 0, STDIN_ONCE_SECONDS) if ends else None)
    obj["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "50", "sim.kube32.io/exit-code": "3"}
    (container,) = simulate(obj, 49).state.containers
    assert container.running is not None
    assert container.running.started_at == T0


def test_run_seconds_set_too_late_stops_container_at_last_sync() -> None:
    obj = pending_pod(policy="Never")
    step = simulate(obj, 60)
    obj["metadata"]["annotations"]["sim.kube32.io/run-seconds"] = "5"
    assert advance(obj, step.state, T0 + 61).state.containers[0].terminated == exited(0, 0, 60)


@pytest.mark.parametrize("policy", ["Always", "OnFailure", "Never"])
def test_power_loss_fails_pod_regardless_of_restart_policy(policy: str) -> None:
    obj = pending_pod("a", policy=policy, init=(SIDECAR,))
    step = fail_after_power_loss(simulate(obj, 10).state, T0 + 10, T0 + 50)
    state = step.state
    (event,) = step.events
    assert state.containers[0].terminated == exited(255, 0, 10, "a")
    assert state.init_containers[0].terminated == exited(255, 0, 10, "log")
    assert state.failure == POWER_LOSS_FAILURE
    assert event == PodLifecycleEvent("Warning", "Terminated", "Pod was lost because the node was powered off")
    assert advance(obj, state, T0 + 50) == AdvanceResult(state, can_delete=True)


def test_power_loss_during_backoff_keeps_last_termination() -> None:
    obj = pending_pod(annotations={"run-seconds": "1", "exit-code": "3"})
    state = fail_after_power_loss(simulate(obj, 2).state, T0 + 5, T0 + 50).state
    assert state.containers[0].terminated == exited(3, 1, 2, restarts=1)


ANNOTATIONS: Any = st.fixed_dictionaries(
    {},
    optional={
        "run-seconds": st.sampled_from(["0", "1", "7.5", "45"]),
        "exit-code": st.sampled_from(["0", "1"]),
        "ready-after-seconds": st.sampled_from(["0", "3", "20"]),
    },
)


@given(
    ANNOTATIONS,
    st.sampled_from(["Always", "OnFailure", "Never"]),
    st.lists(st.floats(0.1, 400), min_size=1, max_size=12),
    st.sampled_from([None, 100]),
)
def test_state_does_not_depend_on_sync_frequency(
    annotations: dict[str, str], policy: str, pauses: list[float], deadline: int | None
) -> None:
    spec = {} if deadline is None else {"activeDeadlineSeconds": deadline}
    obj = pending_pod("a", "b", policy=policy, annotations=annotations, **spec)
    step, now, event_count = simulate(obj, 0), T0, 0
    event_count += len(step.events)
    for pause in pauses:
        now += pause
        step = advance(obj, step.state, now)
        event_count += len(step.events)
        assert step.requeue_at is None or step.requeue_at > now
    once = simulate(obj, now - T0)
    assert once.state == step.state
    assert once.requeue_at == step.requeue_at
    assert len(once.events) == event_count


def test_grace_period_defaults_to_thirty_seconds() -> None:
    assert get_grace_period(pending_pod()) == 30


def test_probe_fails_after_three_failures_and_passes_after_one_success_by_default() -> None:
    probe = ProbeState("readiness", passing=True)
    verdicts = []
    for success in (False, False, False, True):
        probe = probes.apply_result(probe, {}, success)
        verdicts.append(probe.passing)
    assert verdicts == [True, True, False, True]
