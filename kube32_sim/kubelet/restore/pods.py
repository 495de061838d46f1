"""Read a pod's `PodState` from its status. `linux/restore.py` and `board/restore.py` add their own rules."""

from collections.abc import Callable
from typing import NamedTuple

from kube32_sim.apimachinery.clock.timestamps import parse_optional_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_sidecar, is_terminating, list_all_container_statuses
from kube32_sim.kubelet.pods.restarts import INITIAL_BACKOFF
from kube32_sim.kubelet.runtime.container_ids import format_imported_id, is_imported
from kube32_sim.kubelet.runtime.interface import Attempt
from kube32_sim.kubelet.state.pod import (
    IMAGE_PULL_BACK_OFF,
    INVALID_IMAGE_NAME,
    NEVER_PULL,
    PULL_ERROR_SECONDS,
    ContainerState,
    PodState,
    TerminatedState,
    Waiting,
    create_pod_state,
    create_probe_states,
)
from kube32_sim.kubelet.state.rejection import (
    CONFIG_ERROR,
    CREATE_ERROR,
    IMAGE_ERROR,
)


def _keep_image_name(image: str) -> str:
    return image


class StatusDialect(NamedTuple):
    """How to read the container statuses of one kind of node.

    Attributes:
        id_prefix: The scheme of the ID for a container whose status has none.
        compute_backoff: Returns the seconds before a container's nth restart.
        format_image: Returns the name that a status has for an image in the spec.
    """

    id_prefix: str
    compute_backoff: Callable[[int], float]
    format_image: Callable[[str], str] = _keep_image_name


def has_kubelet_status(pod: JsonObject) -> bool:
    """Return whether a kubelet has reported on a pod. Its `startTime` does not tell, as it outlasts an eviction."""
    status = pod.get("status") or {}
    return status.get("phase") in ("Running", "Succeeded", "Failed") or bool(status.get("containerStatuses"))


def restore_containers(pod: JsonObject, now: float, dialect: StatusDialect) -> PodState | None:
    """Return a state with a pod's start time and containers, or None if no kubelet has reported on the pod."""
    if not has_kubelet_status(pod):
        return None
    statuses = {entry.get("name"): entry for entry in list_all_container_statuses(pod)}
    state = create_pod_state(pod, now)._replace(started=_parse_time_or(pod["status"].get("startTime"), now))
    init_specs = pod["spec"].get("initContainers") or ()
    containers = [
        _restore_container(pod, spec, statuses.get(spec["name"]), now, dialect)
        if spec["name"] in statuses or is_sidecar(spec)
        else ContainerState(spec["name"], terminated=TerminatedState(0, state.started, state.started))
        for spec in init_specs
    ]
    containers += (
        _restore_container(pod, spec, statuses.get(spec["name"]), now, dialect) for spec in pod["spec"]["containers"]
    )
    containers += (
        _restore_container(pod, spec, statuses[spec["name"]], now, dialect)
        if spec["name"] in statuses
        else ContainerState(spec["name"])
        for spec in pod["spec"].get("ephemeralContainers") or ()
    )
    return state.with_containers(tuple(containers))


def restore_progress(pod: JsonObject, state: PodState) -> PodState:
    """Add how far a pod has come: through its init containers, to its deletion or to its end.

    A terminating pod keeps its original grace period.
    """
    state = state._replace(passed_init_containers=_count_passed_init_containers(state))
    if is_finished(pod):
        return _mark_finished(state)
    if is_terminating(pod):
        deadline = _parse_time_or(pod["metadata"]["deletionTimestamp"], state.updated_at)
        state = state._replace(stopping_since=deadline - (pod["metadata"].get("deletionGracePeriodSeconds") or 0))
    return state


def _restore_container(
    pod: JsonObject, spec: JsonObject, status: JsonObject | None, now: float, dialect: StatusDialect
) -> ContainerState:
    """Rebuild a container's state. One without a status counts as running and ready since the pod started."""
    name = spec["name"]
    if status is None:
        status = {"ready": True, "state": {"running": {"startedAt": (pod.get("status") or {}).get("startTime")}}}
    current = status.get("state") or {}
    restarts = int(status.get("restartCount") or 0)
    container_id = status.get("containerID") or format_imported_id(pod["metadata"]["uid"], name, dialect.id_prefix)
    # The runtime reports a normalized image name, which must not be mistaken for a change of the image.
    image = spec.get("image", "")
    if not is_imported(container_id) and status.get("image") != dialect.format_image(image):
        image = status.get("image", "")
    container = ContainerState(
        name,
        last_terminated=_parse_terminated((status.get("lastState") or {}).get("terminated"), now),
        restarts=restarts,
        backoff=dialect.compute_backoff(restarts) if restarts else None,
        image=image,
    )
    if current.get("terminated"):
        return container._replace(terminated=_parse_terminated(current["terminated"], now))
    if current.get("waiting"):
        return _restore_waiting(container, spec, current["waiting"], now, dialect)
    started_at = _parse_time_or((current.get("running") or {}).get("startedAt"), now)
    ready = bool(status.get("ready"))
    return container._replace(
        running=Attempt(name, restarts, started_at, container_id),
        ready=ready,
        probes=create_probe_states(spec, started=ready or bool(status.get("started")), ready=ready),
    )


def _restore_waiting(
    container: ContainerState, spec: JsonObject, waiting: JsonObject, now: float, dialect: StatusDialect
) -> ContainerState:
    last = container.last_terminated
    if last is None:
        # `image` must name the image of the last attempt. This container has had none, although its status names one.
        container = container._replace(image="")
    wait = Waiting(waiting.get("reason") or "", waiting.get("message") or "", spec.get("image", ""))
    if wait.reason == IMAGE_ERROR:
        return container._replace(waiting=wait._replace(until=now + PULL_ERROR_SECONDS))
    if wait.reason == IMAGE_PULL_BACK_OFF:
        return container._replace(waiting=wait._replace(until=now + INITIAL_BACKOFF, pull_backoff=INITIAL_BACKOFF))
    if wait.reason in (CONFIG_ERROR, CREATE_ERROR, INVALID_IMAGE_NAME, NEVER_PULL):
        return container._replace(waiting=wait)
    if last is None:
        return container
    delay = dialect.compute_backoff(container.restarts + 1)
    return container.wait_for_restart(last, last.finished + delay, delay)


def has_had_turn(container: ContainerState) -> bool:
    """Return whether the kubelet has tried to start a container."""
    return bool(container.running or container.waiting or container.terminated or container.last_terminated)


def _count_passed_init_containers(state: PodState) -> int:
    ordered = state.init_containers + state.containers
    for index, container in enumerate(state.init_containers):
        # A sidecar never succeeds, and may be waiting for a restart. The pod has got past it if the kubelet has tried
        # to start any later container.
        if not container.succeeded and not any(map(has_had_turn, ordered[index + 1 :])):
            return index
    return len(state.init_containers)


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
