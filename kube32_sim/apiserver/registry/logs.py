"""Read a container's log.

The pod's status determines which attempts exist. The text is what a board uploaded, or else the `sim.kube32.io/log`
annotation, which every attempt logs at its start, or else what the simulated container wrote to the log store. The
annotation does not apply if the pod's kubelet is expected to upload the log.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from io import BytesIO
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.options import LogOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    has_kube32_kubelet,
    has_simulated_kubelet,
    is_node_ready,
    reports_free_resources,
)
from kube32_sim.apis.core.pod.state import is_finished, list_all_container_statuses
from kube32_sim.apis.sim.annotations import LOG, get_node_fault
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.storage.logs import AttemptLog, LogChunk, select_last_lines

CONTAINER_FIELDS = ("initContainers", "containers", "ephemeralContainers")
_WAITING_DESCRIPTIONS = {
    "ErrImagePull": "image can't be pulled",
    "ImagePullBackOff": "trying and failing to pull image",
}


class ContainerWaitingError(errors.ApiError):
    """A container has no log, because it has not started yet."""


@dataclass(frozen=True, slots=True)
class AttemptIdentity:
    """Identifies one attempt of a container, as its pod's status shows it."""

    uid: str
    container: str
    restarts: int
    started: str


@dataclass(frozen=True, slots=True)
class LogContents:
    """The result of reading a container's log.

    Attributes:
        run: The run that a client can follow. None if the container is not running or the previous log was requested.
        uploaded: Whether the log came from a board.
        annotated: Whether the log came from the annotation, which hides the container's own output.
        truncated: Whether the oldest part of the log has been dropped.
    """

    chunks: Sequence[LogChunk]
    run: AttemptIdentity | None
    uploaded: bool = False
    annotated: bool = False
    truncated: bool = False


def read(registry: Registry, request: WriteRequest, options: LogOptions) -> LogContents | None:
    """Return a container's log, or None if the pod is not bound to a node and has no uploaded log.

    `tail_lines` is applied here. `LogFormatter` applies the options that also affect followed output.
    """
    pod = registry.get(request).get_object()
    container = resolve_container(pod, request.name, options.container)
    stored = registry.logs.get(pod, container)
    uploaded = stored is not None and stored.upload is not None
    annotation = None if uploaded or expects_upload(registry, pod) else get_annotations(pod).get(LOG)
    if stored is not None and uploaded:
        log = stored.previous if options.previous else stored.current
        if log is None:  # After an exit, `current` holds the previous run until the next run logs a line.
            _select_attempt(pod, container, previous=True)
            log = stored.current
    elif pod["spec"].get("nodeName"):
        check_node_exists(registry, pod)
        _check_kubelet_answers(registry, pod, container)
        attempt, state = _select_attempt(pod, container, options.previous)
        if is_finished(pod) and pod["status"].get("reason") == "Evicted" and "containerID" in state:
            # The kubelet removes an evicted pod's containers, and notices that only after it has sent the status 200.
            message = f"unable to retrieve container logs for {state['containerID']}"
            return LogContents([LogChunk(message.encode(), registry.clock.now())], run=None)
        if annotation is not None:
            log = _build_annotation_log(annotation, attempt, _get_start_time(pod, state))
        else:
            log = (stored and stored.get_attempt(attempt)) or AttemptLog(attempt)
    else:
        return None
    chunks = list(log.chunks) if options.tail_lines is None else select_last_lines(log.chunks, options.tail_lines)
    return LogContents(
        chunks,
        run=None if options.previous else get_current_attempt(pod, container),
        uploaded=uploaded,
        annotated=annotation is not None,
        truncated=log.truncated and options.tail_lines is None,
    )


class LogFormatter:
    """Applies the time filter, timestamps and byte limit of a request to consecutive chunks of one log."""

    def __init__(self, options: LogOptions, now: float) -> None:
        since = options.since_time if options.since_seconds is None else now - options.since_seconds
        self._since = None if since is None else since // 1
        self._timestamps = options.timestamps
        self._remaining = options.limit_bytes
        self._at_line_start = True

    @property
    def is_at_limit(self) -> bool:
        return self._remaining == 0

    def format(self, chunks: Iterable[LogChunk]) -> bytes:
        recent = (chunk for chunk in chunks if self._since is None or chunk.time >= self._since)
        data = b"".join(self._add_timestamps(chunk) if self._timestamps else chunk.text for chunk in recent)
        if self._remaining is not None:
            data = data[: self._remaining]
            self._remaining -= len(data)
        return data

    def _add_timestamps(self, chunk: LogChunk) -> bytes:
        text = bytearray()
        for index, line in enumerate(BytesIO(chunk.text)):  # Unlike `splitlines`, this splits only at newlines.
            if self._at_line_start:
                stamp = chunk.stamp or format_rfc3339_micro(chunk.get_line_time(index)).replace("Z", "000Z")
                text += f"{stamp} ".encode()
            text += line
            self._at_line_start = line.endswith(b"\n")
        return bytes(text)


def expects_upload(registry: Registry, pod: JsonObject) -> bool:
    """Return whether a pod's kubelet is a script or a board, and the server accepts the logs that those upload."""
    node = registry.store.get(NODES, pod["spec"].get("nodeName", ""))
    accepts_uploads = registry.table.get_by_group_resource(PODS).lenient
    return accepts_uploads and node is not None and not node.summarize(has_simulated_kubelet)


def is_upload_due(registry: Registry, pod: JsonObject, container: str) -> bool:
    """Return whether kube32's own kubelet has reported a container's start or end, but not yet uploaded that far.

    It sends a status first, and the log in a later request. It adds a line of its own at each start and each end.
    """
    node = get_node(registry, pod["spec"].get("nodeName", ""))
    status = _get_container_status(pod, container)
    state = status.get("state") or {}
    if "waiting" in state:  # During a back-off, the log is that of the attempt that has just ended.
        state = status.get("lastState") or {}
    has_run = "running" in state or ("terminated" in state and not _is_start_error(state))
    if not (has_run and has_kube32_kubelet(node) and is_node_ready(node)) or get_node_fault(node).silences_node:
        return False
    stored = registry.logs.get(pod, container)
    if stored is None:
        return True
    last_line = b"".join(chunk.text for chunk in select_last_lines(stored.current.chunks, 1))
    return "terminated" in state and not last_line.startswith(b"[kube32] container stopped")


def check_node_exists(registry: Registry, pod: JsonObject) -> None:
    """Raise a 404 if the pod's node does not exist, as a real API server does when it looks up the kubelet."""
    if registry.store.get(NODES, node := pod["spec"]["nodeName"]) is None:
        lenient = registry.table.get_by_group_resource(PODS).lenient
        raise errors.not_found("", "nodes" if lenient else "pods", node)  # Upstream names the requested resource.


def get_node(registry: Registry, name: str) -> JsonObject:
    """Return a Node, or one without any fields if it does not exist."""
    stored = registry.store.get(NODES, name)
    return stored.get_object() if stored is not None else {"metadata": {}}


def is_kubelet_unreachable(registry: Registry, pod: JsonObject) -> bool:
    """Return whether an injected fault has cut off a pod's Linux node. A board's logs are stored in the API server."""
    node = get_node(registry, pod["spec"]["nodeName"])
    return get_node_fault(node).silences_node and not reports_free_resources(node)


def _check_kubelet_answers(registry: Registry, pod: JsonObject, container: str) -> None:
    if is_kubelet_unreachable(registry, pod):
        address = f"{(pod.get('status') or {}).get('hostIP') or pod['spec']['nodeName']}:10250"
        url = f"https://{address}/containerLogs/{pod['metadata']['namespace']}/{get_name(pod)}/{container}"
        raise errors.ApiError(500, "", f'Get "{url}": dial tcp {address}: i/o timeout')


def get_current_attempt(pod: JsonObject, container: str) -> AttemptIdentity | None:
    """Return a container's current run, or None if it is not running."""
    status = _get_container_status(pod, container)
    running = (status.get("state") or {}).get("running")
    if running is None:
        return None
    return AttemptIdentity(
        pod["metadata"]["uid"], container, status.get("restartCount", 0), running.get("startedAt", "")
    )


def has_run_ended(pod: JsonObject, run: AttemptIdentity) -> bool:
    """Return whether a pod's status no longer shows a run. One that it does not show yet has not ended."""
    status = _get_container_status(pod, run.container)
    is_starting = "waiting" in (status.get("state") or ()) and not status.get("lastState") and not is_finished(pod)
    return not is_starting and get_current_attempt(pod, run.container) != run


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
    return next((entry for entry in list_all_container_statuses(pod) if entry.get("name") == container), {})


def _select_attempt(pod: JsonObject, container: str, previous: bool) -> tuple[int, dict[str, Any]]:
    """Return the number and the `running` or `terminated` state of the attempt whose log is requested.

    For a container that is waiting to restart, this is its last attempt. Raise a 400 ApiError if there is none.
    """
    status = _get_container_status(pod, container)
    restarts = status.get("restartCount", 0)
    state: dict[str, Any] = status.get("state") or {}
    current = state.get("running", state.get("terminated"))
    last = (status.get("lastState") or {}).get("terminated")
    subject = f'container "{container}" in pod "{pod["metadata"]["name"]}"'
    if current is not None and not previous:
        if current.get("reason") == "ContainerStatusUnknown" and "containerID" not in current:
            raise errors.bad_request(f"{subject} is terminated")
        return restarts, current
    if last is not None:
        # The restart count rises only when the next attempt starts.
        return (restarts if current is None else restarts - 1), last
    if restarts and "terminated" in state:  # A board reports no `lastState` for a finished container.
        return restarts - 1, {}
    if not status and is_finished(pod):  # The kubelet has rejected the pod.
        raise errors.bad_request(f"{subject} is not available")
    if previous:
        raise errors.bad_request(f"previous terminated {subject} not found")
    reason = (state.get("waiting") or {}).get("reason") or "ContainerCreating"
    raise ContainerWaitingError(
        400, "BadRequest", f"{subject} is waiting to start: {_WAITING_DESCRIPTIONS.get(reason, reason)}"
    )


def is_reported_as_never_started(pod: JsonObject, container: str) -> bool:
    """Return whether a pod's status shows that a container has not run yet, or that the pod has failed without it."""
    status = _get_container_status(pod, container)
    if not status:
        return bool(pod["status"].get("phase") == "Failed")
    state = status.get("state") or {}
    is_first_attempt = not (status.get("lastState") or status.get("restartCount"))
    return is_first_attempt and ("waiting" in state or _is_start_error(state))


def _is_start_error(state: JsonObject) -> bool:
    """Return whether a container has ended without running, as it does if its module cannot be loaded."""
    return bool((state.get("terminated") or {}).get("reason") == "StartError")


def had_started(earlier: JsonObject, pod: JsonObject, options: LogOptions) -> bool:
    """Return whether an earlier revision of a pod already shows the attempt whose log is requested."""
    try:
        container = resolve_container(pod, pod["metadata"]["name"], options.container)
        requested, _ = _select_attempt(pod, container, options.previous)
        latest, _ = _select_attempt(earlier, container, previous=False)
    except errors.ApiError:
        return False
    # kube32 rebinds an evicted pod under its UID, and then counts its attempts anew.
    return requested <= latest and earlier["spec"].get("nodeName") == pod["spec"].get("nodeName")


def _get_start_time(pod: JsonObject, state: dict[str, Any]) -> float:
    """Return a run's start time, or the pod's creation time if a hand-written status omits it."""
    return parse_time(state.get("startedAt") or pod["metadata"]["creationTimestamp"])


def _build_annotation_log(text: str, attempt: int, started: float) -> AttemptLog:
    log = AttemptLog(attempt)
    if text:
        log.append(LogChunk(text.removesuffix("\n").encode() + b"\n", started))
    return log
