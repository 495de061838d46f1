"""Table columns for Pods and PodTemplates."""

from collections.abc import Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.meta import get_name, is_condition_true
from kube32_sim.apimachinery.tables import Age, Cell, Columns
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_sidecar
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_columns,
    build_string_column,
    format_containers_and_images,
    format_labels,
    get_nested_map,
)


@dataclass(slots=True)
class _PodSummary:
    """Container statuses aggregated for the Status, Ready and Restarts columns."""

    reason: str
    ready: int = 0
    restarts: int = 0
    last_restart: str = ""

    def add_restarts(self, status: JsonObject) -> None:
        self.restarts += status.get("restartCount") or 0
        finished = get_nested_map(status, "lastState", "terminated").get("finishedAt") or ""
        self.last_restart = max(self.last_restart, finished)  # These UTC timestamps sort correctly as strings.


def _get_termination_reason(terminated: JsonObject, prefix: str = "") -> str:
    if reason := terminated.get("reason"):
        return f"{prefix}{reason}"
    if signal := terminated.get("signal"):
        return f"{prefix}Signal:{signal}"
    return f"{prefix}ExitCode:{terminated.get('exitCode') or 0}"


def _get_init_container_reason(status: JsonObject, index: int, total: int) -> str:
    state = get_nested_map(status, "state")
    if (terminated := state.get("terminated")) is not None:
        return _get_termination_reason(terminated, "Init:")
    waiting = get_nested_map(state, "waiting").get("reason") or ""
    if waiting not in ("", "PodInitializing"):
        return f"Init:{waiting}"
    return f"Init:{index}/{total}"


def _summarize_init_containers(summary: _PodSummary, sidecars: _PodSummary, pod: JsonObject) -> bool:
    """Add init container statuses to `summary`, and return whether the pod is still initializing.

    Processing stops at the first init container that has neither succeeded nor started as a sidecar. Restarts of
    sidecars are also added to `sidecars`.
    """
    containers = get_nested_map(pod, "spec").get("initContainers") or ()
    by_name = {container.get("name"): container for container in containers}
    for index, status in enumerate(get_nested_map(pod, "status").get("initContainerStatuses") or ()):
        summary.add_restarts(status)
        sidecar = is_sidecar(by_name.get(status.get("name"), {}))
        if sidecar:
            sidecars.add_restarts(status)
        terminated = get_nested_map(status, "state").get("terminated")
        if terminated is not None and not terminated.get("exitCode"):
            continue
        if not (sidecar and status.get("started")):
            summary.reason = _get_init_container_reason(status, index, len(containers))
            return True
        summary.ready += bool(status.get("ready"))
    return False


def _summarize_containers(summary: _PodSummary, pod: JsonObject) -> None:
    """Add the restarts, readiness and state of a pod's regular containers to `summary`.

    The reason comes from the first container that has terminated or has a waiting reason. "Completed" is replaced if
    another container is running and ready, or has failed: it becomes "Running" if a container is running and the pod is
    Ready, or else the reason for the failure, or else "NotReady".
    """
    running = False
    failure = ""
    for container in reversed(get_nested_map(pod, "status").get("containerStatuses") or ()):
        summary.add_restarts(container)
        state = get_nested_map(container, "state")
        if waiting := get_nested_map(state, "waiting").get("reason"):
            summary.reason = waiting
        elif (terminated := state.get("terminated")) is not None:
            summary.reason = _get_termination_reason(terminated)
            failure = summary.reason if terminated.get("exitCode") else failure
        elif container.get("ready") and "running" in state:
            running = True
            summary.ready += 1
    if summary.reason == "Completed" and (running or failure):
        summary.reason = "Running" if running and is_condition_true(pod, "Ready") else failure or "NotReady"


def _is_gated(status: JsonObject) -> bool:
    conditions = status.get("conditions") or ()
    return any(c.get("type") == "PodScheduled" and c.get("reason") == "SchedulingGated" for c in conditions)


def _summarize_pod(pod: JsonObject) -> _PodSummary:
    status = get_nested_map(pod, "status")
    phase = status.get("phase") or ""
    summary = _PodSummary("SchedulingGated" if _is_gated(status) else status.get("reason") or phase)
    sidecars = _PodSummary("")
    initializing = bool(status.get("initContainerStatuses")) and _summarize_init_containers(summary, sidecars, pod)
    if not initializing or is_condition_true(pod, "Initialized"):
        # After initialization, restarts of init containers count only if they are sidecars.
        summary.restarts = sidecars.restarts
        summary.last_restart = sidecars.last_restart
        _summarize_containers(summary, pod)
    if "deletionTimestamp" in pod["metadata"]:
        if status.get("reason") == "NodeLost":
            summary.reason = "Unknown"
        elif phase not in ("Succeeded", "Failed"):
            summary.reason = "Terminating"
    return summary


def _format_readiness_gates(spec: JsonObject, pod: JsonObject) -> str:
    gates = spec.get("readinessGates")
    if not gates:
        return "<none>"
    return f"{sum(is_condition_true(pod, gate.get('conditionType', '')) for gate in gates)}/{len(gates)}"


def _format_restarts(summary: _PodSummary) -> Cell:
    if summary.restarts and summary.last_restart:
        return Age(summary.last_restart, f"{summary.restarts} (", " ago)")
    return str(summary.restarts)


def _format_pod_ip(status: JsonObject) -> str:
    addresses = status.get("podIPs") or ()
    address = addresses[0].get("ip") if addresses else status.get("podIP")
    return address or "<none>"


def _build_pod_cells(pod: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(pod, "spec")
    status = get_nested_map(pod, "status")
    summary = _summarize_pod(pod)
    total = len(spec.get("containers") or ()) + sum(map(is_sidecar, spec.get("initContainers") or ()))
    return (
        get_name(pod),
        f"{summary.ready}/{total}",
        summary.reason,
        _format_restarts(summary),
        build_age_cell(pod),
        _format_pod_ip(status),
        spec.get("nodeName") or "<none>",
        status.get("nominatedNodeName") or "<none>",
        _format_readiness_gates(spec, pod),
    )


_SUCCEEDED = {
    "type": "Completed",
    "status": "True",
    "reason": "Succeeded",
    "message": "The pod has completed successfully.",
}
_FAILED = {"type": "Completed", "status": "True", "reason": "Failed", "message": "The pod failed."}


def _get_pod_row_conditions(pod: JsonObject) -> Sequence[JsonObject]:
    phase = get_nested_map(pod, "status").get("phase")
    if phase == "Succeeded":
        return (_SUCCEEDED,)
    return (_FAILED,) if phase == "Failed" else ()


def _build_pod_template_cells(obj: JsonObject) -> Sequence[Cell]:
    template = get_nested_map(obj, "template")
    return (
        get_name(obj),
        *format_containers_and_images(template),
        format_labels(get_nested_map(template, "metadata").get("labels")),
    )


COLUMNS = {
    ("", "Pod"): Columns(
        (
            NAME,
            build_string_column("Ready", "The number of ready containers out of the total."),
            build_string_column("Status", "The pod's phase, or the reason why a container is not running."),
            build_string_column("Restarts", "The number of container restarts and the time since the last one."),
            AGE,
            build_string_column("IP", "The pod's first address.", wide=True),
            build_string_column("Node", "The node the pod is bound to.", wide=True),
            build_string_column(
                "Nominated Node", "The node on which pods are being preempted for this pod.", wide=True
            ),
            build_string_column(
                "Readiness Gates", "The number of satisfied readiness gates out of the total.", wide=True
            ),
        ),
        _build_pod_cells,
        _get_pod_row_conditions,
    ),
    ("", "PodTemplate"): build_columns(
        _build_pod_template_cells,
        NAME,
        build_string_column("Containers", "The names of the template's containers."),
        build_string_column("Images", "The images of the template's containers."),
        build_string_column("Pod Labels", "The labels of the template's pods."),
    ),
}
