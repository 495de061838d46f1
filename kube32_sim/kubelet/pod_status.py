"""Convert between `PodState` and a pod's `status`.

Only kubelet-owned fields change. Other conditions, such as DisruptionTarget and readiness gates, are preserved.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import format_rfc3339, parse_optional_time
from kube32_sim.kubelet.admission import CAPABILITY_FAILURE, FAILED_MOUNT, IMAGE_ERROR, RETRY_SECONDS, Rejection
from kube32_sim.kubelet.behavior import PodBehavior, parse_behavior
from kube32_sim.kubelet.pod_lifecycle import (
    INITIAL_BACKOFF,
    MAX_BACKOFF,
    ContainerState,
    PodState,
    TerminatedState,
    format_backoff_message,
    is_sidecar,
)
from kube32_sim.version import PROVIDER


@dataclass(frozen=True, slots=True)
class Condition:
    """A desired pod condition, without timestamps."""

    type: str
    satisfied: bool
    reason: str = ""
    message: str = ""


def generate_pod_status(pod: JsonObject, state: PodState, host_ip: str, pod_ip: str) -> JsonObject:
    """Return the pod's full status with the kubelet's fields updated from `state`."""
    behavior = parse_behavior(pod)
    spec, old = pod["spec"], pod.get("status") or {}
    specs = spec.get("initContainers") or ()
    status: JsonObject = {**old, "phase": _compute_phase(state), "startTime": format_rfc3339(state.started)}
    if state.failure is not None:
        status |= {"reason": state.failure.reason, "message": state.failure.message}
    rejection = state.blocked or (state.failure if state.on_board else None)
    if rejection is not None:
        status |= _build_rejected_container_statuses(pod, state, rejection)
        status["conditions"] = _merge_conditions(
            pod, old.get("conditions") or [], _build_conditions(pod, state, behavior), state.updated_at
        )
    if state.blocked is not None and not state.on_board:
        status |= {"hostIP": host_ip, "hostIPs": [{"ip": host_ip}]}
    if rejection is not None or not _has_started(state):
        return _with_generation(pod, status)
    status |= {"hostIP": host_ip, "hostIPs": [{"ip": host_ip}], "podIP": pod_ip, "podIPs": [{"ip": pod_ip}]}
    if specs:
        status["initContainerStatuses"] = [
            _build_container_status(
                pod, state, spec, container, container.terminated is not None or container.running_since is not None
            )
            for spec, container in zip(specs, state.init_containers, strict=True)
        ]
    status["containerStatuses"] = [
        _build_container_status(pod, state, spec, container, _is_ready(container, behavior, state))
        for spec, container in zip(spec["containers"], state.containers, strict=True)
    ]
    status["conditions"] = _merge_conditions(
        pod, old.get("conditions") or [], _build_conditions(pod, state, behavior), state.updated_at
    )
    return _with_generation(pod, status)


def _build_rejected_container_statuses(pod: JsonObject, state: PodState, rejection: Rejection) -> JsonObject:
    """Return the container status fields of a pod that waits for admission or that a board has rejected.

    The result is empty for a final rejection other than a capability or image failure.
    """
    cause: JsonObject = {"waiting": {"reason": rejection.reason, "message": rejection.message}}
    if rejection.reason == CAPABILITY_FAILURE:
        cause = {"terminated": {"exitCode": 1, "reason": rejection.reason}}
    elif state.blocked is None and rejection.reason != IMAGE_ERROR:
        return {}
    waiting = {"waiting": {"reason": "PodInitializing" if _is_initializing(state) else "ContainerCreating"}}
    if _waits_for_volumes(state):  # Only the event names the volume.
        cause = waiting
    lists: JsonObject = {}
    reached = False
    for kind, containers in (("initContainer", state.init_containers), ("container", state.containers)):
        for spec, container in zip(pod["spec"].get(f"{kind}s") or (), containers, strict=True):
            status = _build_container_status(pod, state, spec, container, False) | {"imageID": "", "state": waiting}
            del status["containerID"]
            if rejection.container in ("", container.name):
                status["state"], reached = cause, True
            elif kind == "initContainer" and not reached:
                done = replace(container, terminated=TerminatedState(0, state.started, state.started))
                status = _build_container_status(pod, state, spec, done, True)
            lists.setdefault(f"{kind}Statuses", []).append(status)
    return lists


def _waits_for_volumes(state: PodState) -> bool:
    return state.blocked is not None and state.blocked.reason == FAILED_MOUNT


def _is_initializing(state: PodState) -> bool:
    if _waits_for_volumes(state):
        return bool(state.init_containers)
    return state.blocked is not None and any(
        container.name == state.blocked.container for container in state.init_containers
    )


def build_status_change_key(pod: JsonObject, state: PodState) -> object:
    """Return a value that changes whenever a board would write the pod's status."""
    return state.containers, state.failure, state.blocked, _is_ready(state.containers[0], parse_behavior(pod), state)


def build_status_patch(old: JsonObject, new: JsonObject) -> JsonObject:
    """Return a merge patch with the top-level status fields that changed."""
    return {key: value for key, value in new.items() if old.get(key) != value}


def restore_pod_state(pod: JsonObject, now: float, *, on_board: bool = False) -> PodState | None:
    """Rebuild a pod's state from its status. Return None if it is unfinished and has no container statuses.

    A terminating pod keeps its original grace period.
    """
    status = pod.get("status") or {}
    phase, statuses = status.get("phase"), _index_by_name(status.get("containerStatuses"))
    spec = pod["spec"]
    if phase not in ("Succeeded", "Failed") and not statuses:
        return None
    inits = _index_by_name(status.get("initContainerStatuses"))
    meta = pod["metadata"]
    end = _parse_time_or(meta.get("deletionTimestamp"), now)
    state = PodState(
        started=_parse_time_or(status.get("startTime"), now),
        updated_at=now,
        init_containers=tuple(
            _restore_container(container, inits.get(container["name"]), now, is_sidecar(container))
            for container in spec.get("initContainers") or ()
        ),
        containers=tuple(
            _restore_container(container, statuses.get(container["name"]), now, True)
            for container in spec["containers"]
        ),
        stopping_since=end - (meta.get("deletionGracePeriodSeconds") or 0) if "deletionTimestamp" in meta else None,
        on_board=on_board,
    )
    if phase in ("Succeeded", "Failed"):
        return _mark_finished(state, now)
    unmounted = (
        phase == "Pending"
        and bool(spec.get("volumes"))
        and any(
            (condition.get("type"), condition.get("status")) == ("PodReadyToStartContainers", "False")
            for condition in status.get("conditions") or ()
        )
    )
    for name, container in (inits | statuses).items():
        waiting = (container.get("state") or {}).get("waiting") or {}
        if unmounted or waiting.get("reason") in RETRY_SECONDS:
            return replace(
                state,
                init_containers=tuple(ContainerState(container.name) for container in state.init_containers),
                containers=tuple(replace(container, running_since=None) for container in state.containers),
                blocked=Rejection(FAILED_MOUNT, "")
                if unmounted
                else Rejection(waiting["reason"], waiting.get("message", ""), name),
                admit_at=now,
            )
    return _restore_on_board(state, statuses) if on_board else state


def _restore_on_board(state: PodState, statuses: dict[str, JsonObject]) -> PodState:
    """Return a restored pod state with the running image and the restart backoff that apply on a board.

    Unlike the upstream kubelet, a board also delays a container's first restart.
    """
    (container,) = state.containers
    delay, until = _compute_restart_backoff(container.restarts + 1), None
    if container.waiting_until is not None and container.last_terminated is not None:
        delay = _compute_restart_backoff(container.restarts + 2)
        until = container.last_terminated.finished + delay
    image = statuses.get(container.name, {}).get("image", "")
    container = replace(container, backoff=delay, waiting_until=until, image=image)
    return replace(state, containers=(container,), admit_at=until)


def _mark_finished(state: PodState, now: float) -> PodState:
    """Mark all containers of a Succeeded or Failed pod as stopped, regardless of their statuses."""
    terminated = tuple(
        container
        if container.terminated
        else ContainerState(container.name, terminated=TerminatedState(0, state.started, now))
        for container in state.containers
    )
    return replace(
        state,
        init_containers=tuple(replace(c, running_since=None) for c in state.init_containers),
        containers=terminated,
    )


def _compute_phase(state: PodState) -> str:
    if state.failure is not None:
        return "Failed"
    if not state.is_terminal:
        return "Running" if state.blocked is None else "Pending"
    return (
        "Failed" if any(c.terminated is not None and c.terminated.code != 0 for c in state.containers) else "Succeeded"
    )


def _has_started(state: PodState) -> bool:
    return any(
        c.running_since is not None or c.terminated is not None or c.last_terminated is not None
        for c in state.containers
    )


def _is_ready(container: ContainerState, behavior: PodBehavior, state: PodState) -> bool:
    return container.running_since is not None and container.running_since + behavior.ready_after <= state.updated_at


def _with_generation(pod: JsonObject, status: JsonObject) -> JsonObject:
    generation = pod["metadata"].get("generation")
    if generation:
        status["observedGeneration"] = generation
    return status


def _build_container_status(
    pod: JsonObject, state: PodState, spec: JsonObject, container: ContainerState, ready: bool
) -> JsonObject:
    image = container.image or spec.get("image", "")
    status: JsonObject = {
        "name": container.name,
        "image": image,
        "imageID": f"{image.partition('@')[0]}@sha256:{_compute_digest(image)}",
        "ready": ready,
        "restartCount": container.restarts,
        "started": container.running_since is not None,
        "state": _build_container_state(pod, state, container, container.restarts),
        "lastState": {},
        "containerID": _derive_container_id(pod, state, container.name, container.restarts),
    }
    if container.last_terminated is not None:
        attempt = container.restarts if container.waiting_until is not None else container.restarts - 1
        status["lastState"] = {
            "terminated": _build_terminated_status(pod, state, container.name, container.last_terminated, attempt)
        }
    return status


def _build_container_state(pod: JsonObject, state: PodState, container: ContainerState, attempt: int) -> JsonObject:
    if container.running_since is not None:
        return {"running": {"startedAt": format_rfc3339(container.running_since)}}
    if container.terminated is not None:
        return {"terminated": _build_terminated_status(pod, state, container.name, container.terminated, attempt)}
    return {"waiting": {"reason": "CrashLoopBackOff", "message": format_backoff_message(pod, container)}}


def _build_terminated_status(
    pod: JsonObject, state: PodState, name: str, terminated: TerminatedState, attempt: int
) -> JsonObject:
    return {
        "exitCode": terminated.code,
        "reason": terminated.reason or ("Completed" if terminated.code == 0 else "Error"),
        **({"message": terminated.message} if terminated.message else {}),
        "startedAt": format_rfc3339(terminated.started),
        "finishedAt": format_rfc3339(terminated.finished),
        "containerID": _derive_container_id(pod, state, name, attempt),
    }


def _derive_container_id(pod: JsonObject, state: PodState, name: str, attempt: int) -> str:
    runtime = "kube32://" if state.on_board else PROVIDER
    return f"{runtime}{_compute_digest(pod['metadata'].get('uid', ''), name, str(attempt))}"


def _compute_digest(*parts: str) -> str:
    return hashlib.sha256("/".join(parts).encode()).hexdigest()


def _build_conditions(pod: JsonObject, state: PodState, behavior: PodBehavior) -> Iterator[Condition]:
    """Yield the pod's conditions with the real kubelet's order, reasons and messages."""
    yield Condition("PodReadyToStartContainers", not state.is_terminal and not _waits_for_volumes(state))
    if state.is_terminal:
        reason = "PodFailed" if _compute_phase(state) == "Failed" else "PodCompleted"
        yield Condition("Initialized", True, "" if reason == "PodFailed" else reason)
        yield Condition("Ready", False, reason)
        yield Condition("ContainersReady", False, reason)
        return
    initializing = _is_initializing(state)
    yield Condition("Initialized", not initializing, "ContainersNotInitialized" if initializing else "")
    unready = [c.name for c in state.containers if not _is_ready(c, behavior, state)]
    message = f"containers with unready status: [{' '.join(unready)}]"
    containers = Condition("ContainersReady", not unready, *(("ContainersNotReady", message) if unready else ()))
    gates = _format_readiness_gate_message(pod)
    if unready or not gates:
        yield replace(containers, type="Ready")
    else:
        yield Condition("Ready", False, "ReadinessGatesNotReady", gates)
    yield containers


def _format_readiness_gate_message(pod: JsonObject) -> str:
    """Describe the unsatisfied readiness gates, or return "" if there are none."""
    gates = [gate.get("conditionType") for gate in pod["spec"].get("readinessGates") or ()]
    statuses = {c.get("type"): c.get("status") for c in (pod.get("status") or {}).get("conditions") or ()}
    messages = [
        f'corresponding condition of pod readiness gate "{gate}" does not exist.'
        if gate not in statuses
        else f'the status of pod readiness gate "{gate}" is not "True", but {statuses[gate]}'
        for gate in gates
        if statuses.get(gate) != "True"
    ]
    return f"[{', '.join(messages)}]" if len(messages) > 1 else "".join(messages)


def _merge_conditions(
    pod: JsonObject, old: Sequence[JsonObject], desired: Iterator[Condition], now: float
) -> list[JsonObject]:
    """Return the desired conditions, followed by the pod's other conditions. PodScheduled is added if missing.

    A condition keeps its transition time if its status is unchanged.
    """
    before = {condition.get("type"): condition for condition in old}
    generation = pod["metadata"].get("generation")
    merged = [_build_condition(before.pop(condition.type, None), condition, generation, now) for condition in desired]
    if "PodScheduled" not in before:  # Like a real kubelet, add it for manually bound pods.
        merged.append(_build_condition(None, Condition("PodScheduled", True), generation, now))
    return merged + list(before.values())


def _build_condition(old: JsonObject | None, desired: Condition, generation: Any, now: float) -> JsonObject:
    status = "True" if desired.satisfied else "False"
    same = old is not None and old.get("status") == status and old.get("lastTransitionTime")
    condition: JsonObject = {
        "type": desired.type,
        "status": status,
        "lastTransitionTime": old["lastTransitionTime"] if old is not None and same else format_rfc3339(now),
    }
    if generation:
        condition["observedGeneration"] = generation
    if old is not None and "lastProbeTime" in old:  # Omitting it would count as a change.
        condition["lastProbeTime"] = old["lastProbeTime"]
    if desired.reason:
        condition["reason"] = desired.reason
    if desired.message:
        condition["message"] = desired.message
    return condition


def _index_by_name(statuses: Any) -> dict[str, JsonObject]:
    return {status["name"]: status for status in statuses or () if isinstance(status.get("name"), str)}


def _parse_time_or(text: Any, default: float) -> float:
    parsed = parse_optional_time(text)
    return default if parsed is None else parsed


def _restore_container(spec: JsonObject, status: JsonObject | None, now: float, long_running: bool) -> ContainerState:
    """Rebuild a container's state from its status.

    A container without a status is treated as just started if `long_running` is set, and otherwise as completed.
    """
    name = spec["name"]
    if status is None:
        if long_running:
            return ContainerState(name, running_since=now)
        return ContainerState(name, terminated=TerminatedState(0, now, now))
    state = status.get("state") or {}
    restarts = int(status.get("restartCount") or 0)
    last = _parse_terminated((status.get("lastState") or {}).get("terminated"), now)
    container = ContainerState(
        name, last_terminated=last, restarts=restarts, backoff=_compute_restart_backoff(restarts) if restarts else None
    )
    if state.get("terminated"):
        return replace(container, terminated=_parse_terminated(state["terminated"], now))
    if state.get("waiting") and last is not None:
        delay = _compute_restart_backoff(restarts + 1)
        return replace(container, backoff=delay, waiting_until=last.finished + delay)
    return replace(container, running_since=_parse_time_or((state.get("running") or {}).get("startedAt"), now))


def _parse_terminated(terminated: Any, now: float) -> TerminatedState | None:
    if not terminated:
        return None
    started = _parse_time_or(terminated.get("startedAt"), now)
    finished = _parse_time_or(terminated.get("finishedAt"), now)
    message, reason = terminated.get("message") or "", terminated.get("reason") or ""
    code = int(terminated.get("exitCode") or 0)
    return TerminatedState(code, started, finished, message, "" if reason in ("Completed", "Error") else reason)


def _compute_restart_backoff(restart: int) -> float:
    """Return the delay before the nth restart, assuming that the backoff was never reset."""
    return 0.0 if restart < 2 else min(MAX_BACKOFF, INITIAL_BACKOFF * 2.0 ** min(restart - 2, 10))
