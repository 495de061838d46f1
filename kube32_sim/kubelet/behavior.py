"""Parse the pod annotations that control how simulated containers behave."""

from __future__ import annotations

from dataclasses import dataclass

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import (
    EXIT_CODE,
    FOREVER,
    READY_AFTER_SECONDS,
    RUN_SECONDS,
    is_job_or_hook_pod,
    parse_exit_code,
    parse_seconds,
)

TASK_SECONDS = 1.0  # lifetime of the containers of Job and Helm hook pods
STDIN_ONCE_SECONDS = 2.0  # lifetime of a stdinOnce container; long enough for a client to try to attach


@dataclass(frozen=True, slots=True)
class PodBehavior:
    """The simulated behavior of a pod's containers. Times are in seconds.

    If `runs_forever` is set, containers that would exit by default, such as those of Jobs, keep running.
    """

    run_seconds: float | None = None
    exit_code: int = 0
    ready_after: float = 0.0
    runs_forever: bool = False


DEFAULT_BEHAVIOR = PodBehavior()


def parse_behavior(pod: JsonObject) -> PodBehavior:
    """Read the behavior from a pod's annotations, ignoring invalid values."""
    annotations = pod["metadata"].get("annotations")
    if not annotations:
        return DEFAULT_BEHAVIOR
    return PodBehavior(
        parse_seconds(annotations.get(RUN_SECONDS, "")),
        parse_exit_code(annotations.get(EXIT_CODE, "")) or 0,
        parse_seconds(annotations.get(READY_AFTER_SECONDS, "")) or 0.0,
        annotations.get(RUN_SECONDS) == FOREVER,
    )


def get_run_duration(pod: JsonObject, container: JsonObject, behavior: PodBehavior) -> float | None:
    """Return the seconds after which a container exits, or None if it runs forever.

    The run time in `behavior` takes precedence. By default, the containers of Job and Helm hook pods exit after
    `TASK_SECONDS`. A `stdinOnce` container also exits by itself unless the restart policy is Always, because
    `kubectl run -i --restart=Never` waits for that and attaching is unsupported.
    """
    if behavior.run_seconds is not None or behavior.runs_forever:
        return behavior.run_seconds
    if is_job_or_hook_pod(pod["metadata"]):
        return TASK_SECONDS
    if container.get("stdinOnce") and pod["spec"].get("restartPolicy", "Always") != "Always":
        return STDIN_ONCE_SECONDS
    return None
