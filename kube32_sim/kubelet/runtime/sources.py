"""Decide each property of an attempt from the first source that sets it. All functions are pure.

The sources are the pod's annotations, a ContainerBehavior, the container's script and the defaults, in that order (see
docs/reference/containers.md).
"""

from __future__ import annotations

import re
from math import inf
from typing import NamedTuple, TypeVar

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import (
    EXIT_CODE,
    FOREVER,
    LOG,
    READY_AFTER_SECONDS,
    RUN_SECONDS,
    is_job_or_hook_pod,
    parse_exit_code,
    parse_seconds,
)
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior, Run
from kube32_sim.kubelet.admission import is_wasm_container
from kube32_sim.kubelet.runtime.interface import ContainerKind, RunPlan

T = TypeVar("T")

TASK_SECONDS = 1.0  # default lifetime of the containers of Job and Helm hook pods
STDIN_ONCE_SECONDS = 2.0  # default lifetime of a stdinOnce container; long enough for a client to attach

_PAUSE_IMAGE = re.compile(r"(?:.*/)?(?:mirrored-)?pause(?:-amd64|-arm64)?(?:[:@][^/]*)?")


class AnnotatedRun(NamedTuple):
    """What a pod's annotations set for its regular containers. None is an absent or invalid annotation."""

    duration: float | None = None
    exit_code: int | None = None
    ready_after: float | None = None


class ScriptOutcome(NamedTuple):
    """What a container's own command sets. `duration` is infinity while the script runs.

    Attributes:
        ran_for: The seconds for which the script ran before it fell back to the defaults.
        stop_after: Infinity if the script traps SIGTERM, so that the signal itself does not end the container.
    """

    duration: float | None = None
    exit_code: int | None = None
    reason: str = ""
    ran_for: float = 0.0
    stop_after: float = 0.0


NOT_ANNOTATED = AnnotatedRun()
NOT_RUN = ScriptOutcome()
UNTIL_STOPPED = ScriptOutcome(duration=inf)


def parse_annotations(pod: JsonObject) -> AnnotatedRun:
    values = pod["metadata"].get("annotations")
    if not values:
        return NOT_ANNOTATED
    run_seconds = values.get(RUN_SECONDS, "")
    return AnnotatedRun(
        duration=inf if run_seconds == FOREVER else parse_seconds(run_seconds),
        exit_code=parse_exit_code(values.get(EXIT_CODE, "")),
        ready_after=parse_seconds(values.get(READY_AFTER_SECONDS, "")),
    )


def resolve_plan(
    pod: JsonObject,
    spec: JsonObject,
    kind: ContainerKind,
    behavior: ContainerBehavior | None,
    run: Run,
    script: ScriptOutcome,
) -> RunPlan:
    """Combine the sources of an attempt. `run` is the entry of `behavior` that applies to it."""
    annotated = parse_annotations(pod) if kind == "container" else NOT_ANNOTATED
    duration = _first(annotated.duration, run.duration, script.duration)
    if duration is None:
        duration = max(get_default_duration(pod, spec, kind), script.ran_for)
    # A reason such as OOMKilled belongs to the exit code of its source.
    overrides_exit_code = annotated.exit_code not in (None, run.exit_code)
    reason = run.reason or (script.reason if run.exit_code is None else "")
    return RunPlan(
        duration=duration,
        exit_code=_first(annotated.exit_code, run.exit_code, script.exit_code) or 0,
        reason="" if overrides_exit_code else reason,
        ready_after=_first(annotated.ready_after, behavior.ready_after if behavior else None) or 0.0,
        stop_after=_first(behavior.stop_after if behavior else None, script.stop_after) or 0.0,
    )


def get_default_duration(pod: JsonObject, spec: JsonObject, kind: ContainerKind) -> float:
    """Return the seconds after which a container exits if no other source decides, or infinity.

    A `stdinOnce` container exits by itself unless the restart policy is Always, because `kubectl run -i` waits for it.
    """
    if kind != "container":
        return 0.0 if kind == "init" else inf
    if is_job_or_hook_pod(pod["metadata"]):
        return TASK_SECONDS
    if spec.get("stdinOnce") and pod["spec"].get("restartPolicy", "Always") != "Always":
        return STDIN_ONCE_SECONDS
    return inf


def find_command_obstacle(pod: JsonObject, spec: JsonObject, kind: ContainerKind, *, strict: bool) -> str:
    """Return why a container's command is not given to the shell, or "" if it is."""
    annotated = parse_annotations(pod)
    if kind != "ephemeral" and (annotated.duration is not None or annotated.exit_code is not None):
        return "the pod has a run-seconds or exit-code annotation"
    if is_wasm_container(pod, spec):
        return "WebAssembly images have no shell"
    if strict:
        return "--strict runs no shell"
    if is_pause_container(spec):
        return ""
    if not spec.get("command") and not spec.get("args"):
        return "the image's entrypoint is unknown"
    from kube32_sim.kubelet.runtime.shell.commands import get_command  # Importing the shell takes several milliseconds.

    command = get_command(spec)
    return command if isinstance(command, str) else ""


def may_run_script(pod: JsonObject, spec: JsonObject, *, strict: bool) -> bool:
    """Return whether the shell will try to run the command of a pod's regular container."""
    return not is_pause_container(spec) and not find_command_obstacle(pod, spec, "container", strict=strict)


def is_pause_container(spec: JsonObject) -> bool:
    """Return whether a container runs the program of a `pause` image, which waits until it is stopped."""
    return (spec.get("command") or ["/pause"]) == ["/pause"] and bool(_PAUSE_IMAGE.fullmatch(spec.get("image", "")))


def get_annotated_log(pod: JsonObject) -> str | None:
    return get_annotations(pod).get(LOG)


def _first(*values: T | None) -> T | None:
    for value in values:
        if value is not None:
            return value
    return None
