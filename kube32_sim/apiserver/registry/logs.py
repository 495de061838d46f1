"""Serve container logs from a board's uploads or, if there are none, from the `sim.kube32.io/log` annotation.

Every run of a simulated container logs the whole annotation at its start time. The pod's status determines which runs
exist.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import format_rfc3339, parse_time
from kube32_sim.apis.sim.annotations import LOG
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.log_store import LogLine
from kube32_sim.apiserver.registry.registry import Registry

CONTAINER_FIELDS = ("initContainers", "containers", "ephemeralContainers")
STATUS_FIELDS = ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses")


@dataclass(frozen=True, slots=True)
class ContainerRun:
    """The identity of one run of a container, between restarts."""

    uid: str
    container: str
    restarts: int
    started: str


@dataclass(frozen=True, slots=True)
class ContainerLog:
    """The result of reading a container's log.

    `run` is the container run that a client can follow. It is None if the container is not running, the previous log
    was requested, or the byte limit has been reached. `uploaded` is true if the log came from a board.
    """

    body: bytes
    run: ContainerRun | None
    uploaded: bool = False


def read(registry: Registry, request: WriteRequest, options: LogOptions) -> ContainerLog | None:
    """Return a container's log, or None if the pod is not bound to a node and has no uploaded log."""
    pod = registry.get(request).get_object()
    container = resolve_container(pod, request.name, options.container)
    if uploaded := registry.logs.get(pod, container):
        lines = list((uploaded.previous if options.previous else uploaded.current).lines)
        if not lines:  # After an exit, `current` holds the previous run until the next run logs a line.
            _select_state(pod, request.name, container, previous=True)
            lines = list(uploaded.current.lines)
    elif pod["spec"].get("nodeName"):
        check_node_exists(registry, pod)
        started = _get_start_time(pod, _select_state(pod, request.name, container, options.previous))
        lines = _parse_log_annotation(get_annotations(pod).get(LOG, ""), started)
    else:
        return None
    if options.tail_lines is not None:
        lines = lines[max(0, len(lines) - options.tail_lines) :]
    since = options.since_time if options.since_seconds is None else registry.clock.now() - options.since_seconds
    recent = (line for line in lines if since is None or line.time >= since // 1)
    body = format_lines(recent, options.timestamps)[: options.limit_bytes]
    at_limit = options.limit_bytes is not None and len(body) >= options.limit_bytes
    return ContainerLog(
        body, None if at_limit or options.previous else get_current_run(pod, container), uploaded is not None
    )


def check_node_exists(registry: Registry, pod: JsonObject) -> None:
    """Raise a 404 if the pod's node does not exist, as a real API server does when it looks up the kubelet."""
    if registry.store.get(("", "nodes"), node := pod["spec"]["nodeName"]) is None:
        lenient = registry.table.get_by_group_resource(("", "pods")).lenient
        raise errors.not_found("", "nodes" if lenient else "pods", node)  # Upstream names the requested resource.


def get_current_run(pod: JsonObject, container: str) -> ContainerRun | None:
    """Return a container's current run, or None if it is not running."""
    status = _get_container_status(pod, container)
    running = (status.get("state") or {}).get("running")
    if running is None:
        return None
    return ContainerRun(pod["metadata"]["uid"], container, status.get("restartCount", 0), running.get("startedAt", ""))


def resolve_container(pod: JsonObject, pod_name: str, requested: str) -> str:
    """Return the name of the container that a request targets.

    `requested` may be empty if `spec.containers` has exactly one entry. Otherwise, raise a 400 ApiError unless it names
    one of the pod's containers. Clients resolve the default-container annotation themselves.
    """
    spec = pod["spec"]
    names: list[str] = [container["name"] for key in CONTAINER_FIELDS for container in spec.get(key) or ()]
    if requested:
        if requested not in names:
            raise errors.bad_request(f"container {requested} is not valid for pod {pod_name}")
        return requested
    if len(spec["containers"]) == 1:
        return str(spec["containers"][0]["name"])
    choices = " ".join(names)
    raise errors.bad_request(f"a container name must be specified for pod {pod_name}, choose one of: [{choices}]")


def _get_container_status(pod: JsonObject, container: str) -> JsonObject:
    status = pod.get("status") or {}
    statuses = (entry for key in STATUS_FIELDS for entry in status.get(key) or () if entry.get("name") == container)
    return next(statuses, {})


def _select_state(pod: JsonObject, pod_name: str, container: str, previous: bool) -> dict[str, Any]:
    """Return the `running` or `terminated` state of the run whose log is requested.

    For a container that is waiting to restart, this is its last run. Raise a 400 ApiError if there is no such run.
    """
    status = _get_container_status(pod, container)
    state: dict[str, Any] = status.get("state") or {}
    last: dict[str, Any] | None = (status.get("lastState") or {}).get("terminated")
    if previous:
        if last is None:
            raise errors.bad_request(f'previous terminated container "{container}" in pod "{pod_name}" not found')
        return last
    for candidate in (state.get("running"), state.get("terminated"), last):
        if candidate is not None:
            return candidate
    reason = (state.get("waiting") or {}).get("reason") or "ContainerCreating"
    raise errors.bad_request(f'container "{container}" in pod "{pod_name}" is waiting to start: {reason}')


def _get_start_time(pod: JsonObject, state: dict[str, Any]) -> float:
    """Return a run's start time, or the pod's creation time if a hand-written status omits it."""
    return parse_time(state.get("startedAt") or pod["metadata"]["creationTimestamp"])


def _parse_log_annotation(text: str, started: float) -> list[LogLine]:
    stamp = format_rfc3339(started).replace("Z", ".000000000Z")
    lines = text.removesuffix("\n").split("\n") if text else []
    return [LogLine(f"{line}\n".encode(), started, stamp) for line in lines]


def format_lines(lines: Iterable[LogLine], timestamps: bool) -> bytes:
    return b"".join(f"{line.stamp} ".encode() + line.text if timestamps else line.text for line in lines)
