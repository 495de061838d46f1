"""A pod's log: the text that its annotation `sim.kube32.io/log` gives each of its containers, as a kubelet tells it.

Nothing runs that could write lines one by one: a container has written the whole text in the moment it was started,
and each run of it the same.  Which run is meant, and whether there was one, is read off the pod's status.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.meta import annotations_of
from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time, rfc3339
from kube32_sim.apis.sim.annotations import LOG
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry

CONTAINER_FIELDS = ("initContainers", "containers", "ephemeralContainers")
STATUS_FIELDS = ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses")


@dataclass(frozen=True, slots=True)
class ContainerRun:
    """One run of a container of one pod."""

    uid: str
    container: str
    restarts: int
    started: str


@dataclass(frozen=True, slots=True)
class ContainerLog:
    """run: the run that may still write to it; None where it has ended, or nothing more is wanted of it."""

    body: bytes
    run: ContainerRun | None


def read(registry: Registry, request: WriteRequest, options: LogOptions) -> ContainerLog | None:
    """The log of one container; None for a pod without a node, which has no log to be asked for."""
    pod = registry.get(request).object()
    container = resolve_container(pod, request.name, options.container)
    if not pod["spec"].get("nodeName"):
        return None
    check_node(registry, pod)
    started = _get_start_time(pod, _select_state(pod, request.name, container, options.previous))
    text = annotations_of(pod).get(LOG, "") if _is_recent(started, registry.clock.now(), options) else ""
    body = _apply_log_options(text, started, options)
    full = options.limit_bytes is not None and len(body) >= options.limit_bytes
    return ContainerLog(body, None if full or options.previous else current_run(pod, container))


def check_node(registry: Registry, pod: JsonObject) -> None:
    """Raises ApiError 404 where the node of a pod is not known: it would be asked for what runs on it."""
    registry.get(WriteRequest(registry.table.by_group_resource(("", "nodes")), "", pod["spec"]["nodeName"]))


def current_run(pod: JsonObject, container: str) -> ContainerRun | None:
    """The run of a container that goes on; None where it does not run."""
    status = _get_container_status(pod, container)
    running = (status.get("state") or {}).get("running")
    if running is None:
        return None
    return ContainerRun(pod["metadata"]["uid"], container, status.get("restartCount", 0), running.get("startedAt", ""))


def resolve_container(pod: JsonObject, pod_name: str, wanted: str) -> str:
    """The container that is meant: a pod's only one needs no name.  Raises ApiError 400.

    (Which of several is meant by default, clients read off an annotation of the pod.)
    """
    spec = pod["spec"]
    names: list[str] = [container["name"] for key in CONTAINER_FIELDS for container in spec.get(key) or ()]
    if wanted:
        if wanted not in names:
            raise errors.bad_request(f"container {wanted} is not valid for pod {pod_name}")
        return wanted
    if len(spec["containers"]) == 1:
        return str(spec["containers"][0]["name"])
    choice = " ".join(names)
    raise errors.bad_request(f"a container name must be specified for pod {pod_name}, choose one of: [{choice}]")


def _get_container_status(pod: JsonObject, container: str) -> JsonObject:
    status = pod.get("status") or {}
    statuses = (one for key in STATUS_FIELDS for one in status.get(key) or () if one.get("name") == container)
    return next(statuses, {})


def _select_state(pod: JsonObject, pod_name: str, container: str, previous: bool) -> dict[str, Any]:
    """The state, `running` or `terminated`, of the run whose log is meant.

    A container that waits to be restarted shows its latest run.
    """
    status = _get_container_status(pod, container)
    state: dict[str, Any] = status.get("state") or {}
    last: dict[str, Any] | None = (status.get("lastState") or {}).get("terminated")
    if previous:
        if last is None:
            raise errors.bad_request(f'previous terminated container "{container}" in pod "{pod_name}" not found')
        return last
    for shown in (state.get("running"), state.get("terminated"), last):
        if shown is not None:
            return shown
    reason = (state.get("waiting") or {}).get("reason") or "ContainerCreating"
    raise errors.bad_request(f'container "{container}" in pod "{pod_name}" is waiting to start: {reason}')


def _get_start_time(pod: JsonObject, state: dict[str, Any]) -> float:
    """When a run began; a status that somebody wrote by hand may not say it."""
    return parse_time(state.get("startedAt") or pod["metadata"]["creationTimestamp"])


def _is_recent(started: float, now: float, options: LogOptions) -> bool:
    """Whether the lines are of the time asked for; statuses know whole seconds only."""
    since = options.since_time if options.since_seconds is None else now - options.since_seconds
    return since is None or started >= since // 1


def _apply_log_options(text: str, started: float, options: LogOptions) -> bytes:
    lines = text.removesuffix("\n").split("\n") if text else []
    if options.tail_lines is not None:
        lines = lines[max(0, len(lines) - options.tail_lines) :]
    if options.timestamps:
        stamp = rfc3339(started).replace("Z", ".000000000Z")
        lines = [f"{stamp} {line}" for line in lines]
    body = "".join(f"{line}\n" for line in lines).encode()
    return body if options.limit_bytes is None else body[: options.limit_bytes]
