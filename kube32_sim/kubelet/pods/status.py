"""Build the parts of a pod's `status` from its `PodState`. `linux/status.py` and `board/status.py` combine them.

Only kubelet-owned fields change. Other conditions, such as readiness gates, are preserved.
"""

from collections.abc import Iterator
from functools import lru_cache
from operator import itemgetter
from typing import NamedTuple

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_conditions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.core.pod.state import is_finished, is_sidecar
from kube32_sim.kubelet.runtime.allocated_resources import (
    RESIZE_PENDING,
)
from kube32_sim.kubelet.runtime.container_ids import compute_digest
from kube32_sim.kubelet.state.pod import (
    CRASH_LOOP_BACK_OFF,
    STATUS_UNKNOWN,
    ContainerState,
    PodState,
    TerminatedState,
    format_pod,
)
from kube32_sim.kubelet.state.rejection import (
    CONTAINER_CREATING,
    SANDBOX_REASONS,
)


class Condition(NamedTuple):
    """A desired pod condition, without timestamps."""

    type: str
    satisfied: bool
    reason: str = ""
    message: str = ""


def build_base_status(pod: JsonObject, state: PodState) -> JsonObject:
    """Return a copy of a pod's status with a new phase, start time and observed generation, and why the pod failed."""
    status: JsonObject = dict(pod.get("status") or {})
    phase = _compute_phase(pod, state)
    if not state.is_phase_held:
        status["phase"] = phase
    status["startTime"] = format_rfc3339(state.started)
    if generation := pod["metadata"].get("generation"):
        status["observedGeneration"] = generation
    # As upstream, an evicted pod whose containers exit with 0 succeeds, and has no reason.
    if (cause := state.failure or state.termination) is not None and state.is_terminal and phase == "Failed":
        status["reason"] = cause.reason
        status["message"] = cause.message
    return status


def build_addresses(host_ip: str, pod_ip: str) -> JsonObject:
    """Return the address fields of a pod's status. An empty `pod_ip` is left out."""
    fields: JsonObject = {"hostIP": host_ip, "hostIPs": [{"ip": host_ip}]}
    return fields | {"podIP": pod_ip, "podIPs": [{"ip": pod_ip}]} if pod_ip else fields


def build_conditions(pod: JsonObject, state: PodState) -> list[JsonObject]:
    """Return the new value of a pod's `status.conditions`."""
    return _merge_conditions(pod, _iter_conditions(pod, state, _compute_phase(pod, state)), state.updated_at)


def _compute_phase(pod: JsonObject, state: PodState) -> str:
    if is_finished(pod):  # A final phase never changes, even if another client has set it.
        return str(pod["status"]["phase"])
    if state.is_terminal or state.is_phase_held:
        succeeded = state.failure is None and all(container.succeeded for container in state.containers)
        return "Succeeded" if succeeded else "Failed"
    has_started = all(
        container.running or container.terminated or container.last_terminated for container in state.containers
    )
    return "Running" if has_started and state.blocked is None else "Pending"


def build_status_patch(old: JsonObject, new: JsonObject) -> JsonObject:
    """Return a merge patch with the top-level status fields that changed."""
    patch = {key: value for key, value in new.items() if old.get(key) != value}
    # Leave out `lastProbeTime: null`. The API server adds it back, and applies a patch faster if it has no nulls.
    if "conditions" in patch:
        patch["conditions"] = [_omit_nulls(condition) for condition in patch["conditions"]]
    return patch


def _omit_nulls(fields: JsonObject) -> JsonObject:
    return {name: value for name, value in fields.items() if value is not None}


def build_container_lists(pod: JsonObject, state: PodState) -> JsonObject:
    """Return the status fields that list the init, regular and ephemeral containers, omitting empty lists."""
    lists: JsonObject = {}
    sections = (
        ("initContainers", "initContainerStatuses", state.init_containers),
        ("containers", "containerStatuses", state.containers),
        ("ephemeralContainers", "ephemeralContainerStatuses", state.ephemeral_containers),
    )
    for spec_field, status_field, containers in sections:
        # The spec can be longer than the state, because an ephemeral container added to a finished pod never starts.
        for spec, container in zip(pod["spec"].get(spec_field) or (), containers, strict=False):
            status = build_container_status(pod, spec, container)
            if spec_field == "initContainers" and not is_sidecar(spec):
                status["ready"] = container.succeeded
            lists.setdefault(status_field, []).append(status)
        # Upstream sorts these by name. Doing the same exposes clients that wrongly expect the order of the spec.
        if len(containers) > 1 and spec_field != "initContainers":
            lists[status_field].sort(key=itemgetter("name"))
    return lists


def build_container_status(pod: JsonObject, spec: JsonObject, container: ContainerState) -> JsonObject:
    image = container.image or spec.get("image", "")
    latest = container.running or container.terminated or container.last_terminated
    container_id = "" if latest is None else latest.container_id
    status: JsonObject = {
        "name": container.name,
        "image": image,
        "imageID": format_image_id(image) if container_id else "",
        "ready": container.ready,
        "restartCount": container.restarts,
        "started": container.started,
        "state": _build_container_state(pod, container),
        "lastState": {} if container.last_terminated is None else _build_terminated_state(container.last_terminated),
    }
    if container_id:
        status["containerID"] = container_id
    return status


@lru_cache(maxsize=256)
def format_image_id(image: str) -> str:
    """Return an image's repository and digest. The digest is made up, unless the reference has one."""
    name, _, digest = image.partition("@")
    repository, colon, tag = name.rpartition(":")
    return f"{repository if colon and '/' not in tag else name}@{digest or 'sha256:' + compute_digest(image)}"


def _build_container_state(pod: JsonObject, container: ContainerState) -> JsonObject:
    if container.running is not None:
        return {"running": {"startedAt": format_rfc3339(container.running.started_at)}}
    if container.terminated is not None:
        return _build_terminated_state(container.terminated)
    waiting = container.waiting
    if waiting is not None and waiting.reason == CRASH_LOOP_BACK_OFF:
        if waiting.pulling_since is None:
            delay = format_duration(container.backoff or 0.0)
            message = f"back-off {delay} restarting failed container={container.name} pod={format_pod(pod)}"
            return build_waiting_state(waiting.reason, message)
    elif waiting is not None and waiting.reason:
        return build_waiting_state(waiting.reason, waiting.message)
    return build_waiting_state("PodInitializing" if pod["spec"].get("initContainers") else CONTAINER_CREATING, "")


def build_waiting_state(reason: str, message: str) -> JsonObject:
    return {"waiting": {"reason": reason, "message": message} if message else {"reason": reason}}


def _build_terminated_state(terminated: TerminatedState) -> JsonObject:
    fields: JsonObject = {
        "exitCode": terminated.code,
        "reason": terminated.reason or ("Completed" if terminated.code == 0 else "Error"),
    }
    if terminated.reason != STATUS_UNKNOWN:
        fields["startedAt"] = format_rfc3339(terminated.started)
        fields["finishedAt"] = format_rfc3339(terminated.finished)
    if terminated.message:
        fields["message"] = terminated.message
    if terminated.container_id:
        fields["containerID"] = terminated.container_id
    return {"terminated": fields}


def _iter_conditions(pod: JsonObject, state: PodState, phase: str) -> Iterator[Condition]:
    """Yield the pod's conditions with the real kubelet's order, reasons and messages."""
    if state.pending_resize is not None:
        yield Condition(RESIZE_PENDING, True, state.pending_resize.reason, state.pending_resize.message)
    is_blocked = state.blocked is not None and state.blocked.reason in SANDBOX_REASONS
    lacks_sandbox = is_blocked or state.sandbox_at is not None
    yield Condition("PodReadyToStartContainers", not state.is_terminal and not lacks_sandbox)
    succeeded = phase == "Succeeded"
    if state.is_initialized:
        yield Condition("Initialized", True, "PodCompleted" if succeeded else "")
    else:
        incomplete = " ".join(container.name for container in state.init_containers[state.passed_init_containers :])
        message = f"containers with incomplete status: [{incomplete}]"
        yield Condition("Initialized", False, "ContainersNotInitialized", message)
    if phase in ("Succeeded", "Failed"):
        containers_ready = Condition("ContainersReady", False, "PodCompleted" if succeeded else "PodFailed")
    elif unready := _list_unready_containers(pod, state):
        message = f"containers with unready status: [{' '.join(unready)}]"
        containers_ready = Condition("ContainersReady", False, "ContainersNotReady", message)
    else:
        containers_ready = Condition("ContainersReady", True)
    if containers_ready.satisfied and (gates := _format_readiness_gate_message(pod)):
        yield Condition("Ready", False, "ReadinessGatesNotReady", gates)
    else:
        yield containers_ready._replace(type="Ready")
    yield containers_ready
    if state.is_terminal and state.termination is not None and state.termination.is_disruption:
        yield Condition("DisruptionTarget", True, "TerminationByKubelet", state.termination.message)


def _list_unready_containers(pod: JsonObject, state: PodState) -> list[str]:
    init = zip(pod["spec"].get("initContainers") or (), state.init_containers, strict=True)
    sidecars = [container for spec, container in init if is_sidecar(spec)]
    return [container.name for container in (*sidecars, *state.containers) if not container.ready]


def _format_readiness_gate_message(pod: JsonObject) -> str:
    """Describe the unsatisfied readiness gates, or return "" if there are none."""
    gates = [gate.get("conditionType") for gate in pod["spec"].get("readinessGates") or ()]
    statuses = {condition.get("type"): condition.get("status") for condition in get_conditions(pod)}
    messages = [
        f'corresponding condition of pod readiness gate "{gate}" does not exist.'
        if gate not in statuses
        else f'the status of pod readiness gate "{gate}" is not "True", but {statuses[gate]}'
        for gate in gates
        if statuses.get(gate) != "True"
    ]
    return f"[{', '.join(messages)}]" if len(messages) > 1 else "".join(messages)


def _merge_conditions(pod: JsonObject, desired: Iterator[Condition], now: float) -> list[JsonObject]:
    """Return the desired conditions, followed by the pod's other conditions. PodScheduled is added if missing.

    A condition keeps its transition time if its status is unchanged.
    """
    before = {condition.get("type"): condition for condition in get_conditions(pod)}
    generation = pod["metadata"].get("generation")
    merged = [_build_condition(before.pop(condition.type, None), condition, generation, now) for condition in desired]
    # Unlike the others, this condition is removed instead of becoming False when it no longer applies.
    before.pop(RESIZE_PENDING, None)
    # A pod that was created with `nodeName` has no PodScheduled condition until its kubelet adds one.
    if "PodScheduled" not in before:
        merged.append(_build_condition(None, Condition("PodScheduled", True), generation, now))
    elif generation:
        before["PodScheduled"] = {**before["PodScheduled"], "observedGeneration": generation}
    return merged + list(before.values())


def _build_condition(old: JsonObject | None, desired: Condition, generation: int | None, now: float) -> JsonObject:
    status = "True" if desired.satisfied else "False"
    same = old is not None and old.get("status") == status and old.get("lastTransitionTime")
    condition: JsonObject = {
        "type": desired.type,
        "status": status,
        "lastTransitionTime": old["lastTransitionTime"] if old is not None and same else format_rfc3339(now),
    }
    if generation:
        condition["observedGeneration"] = generation
    # Keep the stored `lastProbeTime`, or an unchanged condition would compare as changed and cause a write.
    if old is not None and "lastProbeTime" in old:
        condition["lastProbeTime"] = old["lastProbeTime"]
    if desired.reason:
        condition["reason"] = desired.reason
    if desired.message:
        condition["message"] = desired.message
    return condition
