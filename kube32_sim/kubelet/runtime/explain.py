"""Explain which sources decide what a pod's containers do."""

from __future__ import annotations

from math import inf
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.sim.annotations import EXIT_CODE, LOG, READY_AFTER_SECONDS, RUN_SECONDS
from kube32_sim.kubelet.runtime import sources
from kube32_sim.kubelet.runtime.container import Container
from kube32_sim.kubelet.runtime.container_ids import is_imported
from kube32_sim.kubelet.runtime.interface import ContainerKind, find_container
from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.runtime.pod_runtime import IMPORTED_REASON

Source = Literal["Annotations", "ContainerBehavior", "Shell", "Default"]

_ANNOTATIONS = (RUN_SECONDS, EXIT_CODE, READY_AFTER_SECONDS, LOG)


class ContainerExplanation(NamedTuple):
    """The first source that applies to a container, and a sentence that describes all that do."""

    name: str
    source: Source
    message: str


def explain_containers(pod: JsonObject, runtime: ContainerRuntime) -> list[ContainerExplanation]:
    """Explain each container for which a pod's status has an entry."""
    status = pod.get("status") or {}
    fields = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    names = {spec["name"] for field in fields for spec in pod["spec"].get(field.replace("Statuses", "s")) or ()}
    entries = (entry for field in fields for entry in status.get(field) or ())
    return [_explain(pod, entry, runtime) for entry in entries if entry.get("name") in names]


def _explain(pod: JsonObject, status: JsonObject, runtime: ContainerRuntime) -> ContainerExplanation:
    spec, kind = find_container(pod, status["name"])
    container = runtime.find_container(pod["metadata"]["uid"], spec["name"])
    container_id = status.get("containerID") or ""
    if container is not None and container.container_id != container_id:
        container = None  # Only its status is known, because another kubelet started it.
    if container is not None:
        behavior = container.behavior
    elif container_id:
        behavior = runtime.behaviors.find_by_container_id(container_id)
    else:
        behavior = runtime.behaviors.find(pod, spec)

    clauses: list[tuple[Source, str]] = []
    applied = [name for name in _ANNOTATIONS if name in get_annotations(pod)] if kind == "container" else []
    if applied:
        clauses.append(("Annotations", f"follows the pod's annotations ({', '.join(applied)})"))
    if behavior is not None:
        clauses.append(("ContainerBehavior", f"follows ContainerBehavior {behavior.name}"))
    if container is not None:
        obstacle = "" if container.runs_script else container.fallback_reason
    elif container_id and kind != "init" and is_imported(container_id):
        obstacle = IMPORTED_REASON
    else:
        obstacle = sources.find_command_obstacle(pod, spec, kind, strict=runtime.strict)
    if not obstacle:
        clauses.append(("Shell", _describe_script(spec, container)))
    else:
        text = f"its command is not run: {obstacle}"
        has_duration = (kind == "container" and RUN_SECONDS in applied) or (
            behavior is not None and any(run.duration is not None for run in behavior.runs)
        )
        clauses.append(("Default", text if has_duration else f"{text}; {_describe_default(pod, spec, kind, obstacle)}"))
    return ContainerExplanation(spec["name"], clauses[0][0], "; ".join(text for _, text in clauses))


def _describe_script(spec: JsonObject, container: Container | None) -> str:
    if sources.is_pause_container(spec):
        return "its pause image waits until it is stopped"
    if container is None:
        return "the sandboxed shell runs its command if it can"
    if container.fallback_reason:
        return f"it keeps running, but its endless script no longer does: {container.fallback_reason}"
    return "the sandboxed shell runs its command"


def _describe_default(pod: JsonObject, spec: JsonObject, kind: ContainerKind, obstacle: str) -> str:
    duration = inf if obstacle == IMPORTED_REASON else sources.get_default_duration(pod, spec, kind)
    if duration == inf:
        return "by default it runs until it is stopped"
    return f"by default it exits after {format_duration(duration)}" if duration else "by default it exits at once"
