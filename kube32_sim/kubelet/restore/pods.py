"""Rebuild a pod's `PodState` from its status, after a restart, in a fork or after a snapshot is loaded."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_optional_time
from kube32_sim.apis.core.pod.state import is_finished, is_terminating, list_all_container_statuses
from kube32_sim.kubelet.linux.images import IMAGE_PULL_BACK_OFF, INVALID_IMAGE_NAME, NEVER_PULL, PULL_ERROR_SECONDS
from kube32_sim.kubelet.linux.probes import create_probe_states
from kube32_sim.kubelet.pods.restarts import INITIAL_BACKOFF, compute_nth_backoff, should_restart
from kube32_sim.kubelet.runtime.container_ids import format_imported_id, is_imported
from kube32_sim.kubelet.runtime.interface import Attempt, is_sidecar, iter_containers
from kube32_sim.kubelet.state.pod import (
    CRASH_LOOP_BACK_OFF,
    ContainerState,
    PodState,
    TerminatedState,
    Waiting,
    create_pod_state,
)
from kube32_sim.kubelet.state.rejection import (
    CONFIG_ERROR,
    CONTAINER_CREATING,
    FAILED_MOUNT,
    IMAGE_ERROR,
    RETRY_SECONDS,
    Rejection,
)


def restore_pod_state(pod: JsonObject, now: float, *, on_board: bool = False) -> PodState | None:
    """Rebuild a pod's state from its status, or return None if no kubelet has reported on the pod.

    A terminating pod keeps its original grace period.
    """
    status = pod.get("status") or {}
    if status.get("phase") not in ("Running", "Succeeded", "Failed") and not status.get("containerStatuses"):
        return None
    statuses = {entry.get("name"): entry for entry in list_all_container_statuses(pod)}
    state = create_pod_state(pod, now, on_board=on_board)._replace(started=_parse_time_or(status.get("startTime"), now))
    init_specs = pod["spec"].get("initContainers") or ()
    containers = [
        _restore_container(pod, spec, statuses.get(spec["name"]), state)
        if spec["name"] in statuses or is_sidecar(spec)
        else ContainerState(spec["name"], terminated=TerminatedState(0, state.started, state.started))
        for spec in init_specs
    ]
    containers += (
        _restore_container(pod, spec, statuses.get(spec["name"]), state) for spec in pod["spec"]["containers"]
    )
    containers += (
        _restore_container(pod, spec, statuses[spec["name"]], state)
        if spec["name"] in statuses
        else ContainerState(spec["name"])
        for spec in pod["spec"].get("ephemeralContainers") or ()
    )
    state = state.with_containers(tuple(containers))
    if not on_board and not is_finished(pod):
        state = _resume_restarts(pod, state)
    state = state._replace(passed_init_containers=_count_passed_init_containers(state))
    if is_finished(pod):
        return _mark_finished(state)
    if is_terminating(pod):
        deadline = _parse_time_or(pod["metadata"]["deletionTimestamp"], now)
        state = state._replace(stopping_since=deadline - (pod["metadata"].get("deletionGracePeriodSeconds") or 0))
    if on_board:
        return _restore_on_board(state, statuses.get(state.containers[0].name) or {})
    return _restore_on_linux(pod, state)


def _restore_container(pod: JsonObject, spec: JsonObject, status: JsonObject | None, state: PodState) -> ContainerState:
    """Rebuild a container's state. One without a status counts as running and ready since the pod started."""
    now = state.updated_at
    name = spec["name"]
    if status is None:
        status = {"ready": True, "state": {"running": {"startedAt": (pod.get("status") or {}).get("startTime")}}}
    current = status.get("state") or {}
    restarts = int(status.get("restartCount") or 0)
    container_id = status.get("containerID") or format_imported_id(
        pod["metadata"]["uid"], name, on_board=state.on_board
    )
    # A real runtime reports a normalized image name, which must not be mistaken for a change of the image.
    image = spec.get("image", "") if is_imported(container_id) else status.get("image", "")
    container = ContainerState(
        name,
        last_terminated=_parse_terminated((status.get("lastState") or {}).get("terminated"), now),
        restarts=restarts,
        backoff=_compute_backoff(restarts, state) if restarts else None,
        image=image,
    )
    if current.get("terminated"):
        return container._replace(terminated=_parse_terminated(current["terminated"], now))
    if current.get("waiting"):
        return _restore_waiting(container, spec, current["waiting"], state)
    started_at = _parse_time_or((current.get("running") or {}).get("startedAt"), now)
    ready = bool(status.get("ready"))
    return container._replace(
        running=Attempt(name, restarts, started_at, container_id),
        ready=ready,
        probes=create_probe_states(spec, started=ready or bool(status.get("started")), ready=ready),
    )


def _resume_restarts(pod: JsonObject, state: PodState) -> PodState:
    """Let containers wait for their restarts if the status was read between their exits and those restarts."""
    containers = []
    for (spec, kind), container in zip(iter_containers(pod), state.all_containers, strict=True):
        last = container.terminated
        delay = compute_nth_backoff(container.restarts + 1)
        if last is not None and should_restart(pod, spec, last.code, kind):
            containers.append(container.wait_for_restart(last, last.finished + delay, delay))
        else:
            containers.append(container)
    resumed = state.with_containers(tuple(containers))
    is_done = all(container.terminated for container in resumed.containers)
    return state if is_done else resumed  # The sidecars of a pod that is done were stopped for good.


def _restore_waiting(
    container: ContainerState, spec: JsonObject, waiting: JsonObject, state: PodState
) -> ContainerState:
    now = state.updated_at
    last = container.last_terminated
    if last is None:
        container = container._replace(image="")  # The status shows the spec's image, which was never pulled.
    wait = Waiting(waiting.get("reason") or "", waiting.get("message") or "", spec.get("image", ""))
    if wait.reason == IMAGE_ERROR:
        return container._replace(waiting=wait._replace(until=now + PULL_ERROR_SECONDS))
    if wait.reason == IMAGE_PULL_BACK_OFF:
        return container._replace(waiting=wait._replace(until=now + INITIAL_BACKOFF, pull_backoff=INITIAL_BACKOFF))
    if wait.reason in (CONFIG_ERROR, INVALID_IMAGE_NAME, NEVER_PULL):
        return container._replace(waiting=wait)
    if last is None:
        return container
    delay = _compute_backoff(container.restarts + 1, state)
    return container.wait_for_restart(last, last.finished + delay, delay)


def _compute_backoff(restart: int, state: PodState) -> float:
    """Return the delay before the nth restart. Unlike the upstream kubelet, a board also delays the first one."""
    return compute_nth_backoff(restart + state.on_board)


def _restore_on_board(state: PodState, status: JsonObject) -> PodState:
    (container,) = state.containers
    waiting = (status.get("state") or {}).get("waiting") or {}
    reason = waiting.get("reason")
    if reason in RETRY_SECONDS or reason == CONTAINER_CREATING:
        return state._replace(blocked=Rejection(reason, waiting.get("message", "")), admit_at=state.updated_at)
    if container.running is not None or container.terminated is not None:
        return state
    until = container.waiting.until if container.waiting is not None else None
    return state._replace(admit_at=until or state.updated_at)


def _restore_on_linux(pod: JsonObject, state: PodState) -> PodState:
    if not any(map(_needs_environment_check, state.all_containers)):
        return state
    state = state._replace(admit_at=state.updated_at)
    lacks_sandbox = any(
        (condition.get("type"), condition.get("status")) == ("PodReadyToStartContainers", "False")
        for condition in pod["status"].get("conditions") or ()
    )
    if lacks_sandbox and not any(map(_has_had_turn, state.all_containers)):
        return state._replace(blocked=Rejection(FAILED_MOUNT, ""))
    return _resume_pulls(pod, state)


def _needs_environment_check(container: ContainerState) -> bool:
    if container.waiting is not None:
        return container.waiting.reason != CRASH_LOOP_BACK_OFF
    return not _has_had_turn(container)


def _has_had_turn(container: ContainerState) -> bool:
    return bool(container.running or container.waiting or container.terminated or container.last_terminated)


def _count_passed_init_containers(state: PodState) -> int:
    ordered = state.init_containers + state.containers
    for index, container in enumerate(state.init_containers):
        # A sidecar that is restarting has been passed if a later container has had its turn.
        if not container.succeeded and not any(map(_has_had_turn, ordered[index + 1 :])):
            return index
    return len(state.init_containers)


def _resume_pulls(pod: JsonObject, state: PodState) -> PodState:
    """Continue the pulls of the containers whose turn has come. They began when the last init container finished."""
    passed = state.passed_init_containers
    since = max((init.terminated.finished for init in state.init_containers if init.terminated), default=state.started)
    specs = (*(pod["spec"].get("initContainers") or ()), *pod["spec"]["containers"])
    containers = list(state.all_containers)
    for index in range(passed, len(specs) if state.is_initialized else passed + 1):
        if not _has_had_turn(containers[index]):
            pulling = Waiting("", image=specs[index].get("image", ""), pulling_since=since)
            containers[index] = containers[index]._replace(waiting=pulling)
    return state.with_containers(tuple(containers))


def _mark_finished(state: PodState) -> PodState:
    """Mark all containers of a Succeeded or Failed pod as stopped, regardless of their statuses."""
    completed = TerminatedState(0, state.started, state.updated_at)
    containers = tuple(container.end_attempt(container.terminated or completed) for container in state.all_containers)
    last_exit = max(container.terminated.finished for container in containers if container.terminated)
    return state.with_containers(containers)._replace(is_terminal=True, finished_at=min(last_exit, state.updated_at))


def _parse_time_or(text: object, default: float) -> float:
    parsed = parse_optional_time(text)
    return default if parsed is None else parsed


def _parse_terminated(terminated: JsonObject | None, now: float) -> TerminatedState | None:
    if not terminated:
        return None
    reason = terminated.get("reason") or ""
    return TerminatedState(
        code=int(terminated.get("exitCode") or 0),
        started=_parse_time_or(terminated.get("startedAt"), now),
        finished=_parse_time_or(terminated.get("finishedAt"), now),
        message=terminated.get("message") or "",
        reason="" if reason in ("Completed", "Error") else reason,
        container_id=terminated.get("containerID") or "",
    )
