"""Decide whether and when a container that has exited starts again."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.interface import ContainerKind
from kube32_sim.kubelet.state.pod import ContainerState, PodLifecycleEvent, PodState, TerminatedState, format_pod
from kube32_sim.kubelet.state.rejection import IMAGE_ERROR

INITIAL_BACKOFF = 10.0
MAX_BACKOFF = 300.0
BACKOFF_RESET_SECONDS = 600.0  # a longer run resets the backoff


def should_restart(pod: JsonObject, spec: JsonObject, code: int, kind: ContainerKind = "container") -> bool:
    """Return whether to restart a container that exited with `code`. A terminating pod never restarts one.

    The container's `restartPolicyRules` take precedence, then its `restartPolicy`, then the pod's.
    """
    if pod["metadata"].get("deletionTimestamp") or kind == "ephemeral" or (kind == "init" and code == 0):
        return False
    if find_restart_action(spec, code):
        return True
    policy = spec.get("restartPolicy") or pod["spec"].get("restartPolicy", "Always")
    return bool(policy == "Always" or (policy == "OnFailure" and code != 0))


def find_restart_action(spec: JsonObject, code: int) -> str:
    """Return the action of the first of a container's `restartPolicyRules` that matches the exit code, or ""."""
    for rule in spec.get("restartPolicyRules") or ():
        codes = rule.get("exitCodes") or {}
        if (code in (codes.get("values") or ())) == (codes.get("operator") == "In"):
            return str(rule["action"])
    return ""


def double_backoff(previous: float) -> float:
    """Return the delay that follows `previous`: 10 seconds after none, and then twice as long, up to 5 minutes."""
    return min(MAX_BACKOFF, previous * 2 or INITIAL_BACKOFF)


def compute_next_backoff(previous: float | None, terminated: TerminatedState) -> float:
    """Return the delay before a restart. It is 0 for the first restart, and after a long run."""
    if previous is None or terminated.finished - terminated.started >= BACKOFF_RESET_SECONDS:
        return 0.0
    return double_backoff(previous)


def compute_nth_backoff(restart: int) -> float:
    """Return the delay before the nth restart, assuming that the backoff was never reset."""
    return 0.0 if restart < 2 else min(MAX_BACKOFF, INITIAL_BACKOFF * 2.0 ** min(restart - 2, 10))


def build_backoff_event(pod: JsonObject, name: str, field: str) -> PodLifecycleEvent:
    message = f"Back-off restarting failed container {name} in pod {format_pod(pod)}"
    return PodLifecycleEvent("Warning", "BackOff", message, field)


def only_repeats_failed_pull(old: PodState, new: PodState) -> bool:
    """Return whether a pull has just failed again after the longest back-off, and nothing else has changed."""
    waits = [container.waiting for container in new.all_containers if _retries_pull(container)]
    has_failed = any(waiting and waiting.reason == IMAGE_ERROR for waiting in waits)
    return has_failed and _without_pull_retries(old) == _without_pull_retries(new)


def _retries_pull(container: ContainerState) -> bool:
    return container.waiting is not None and container.waiting.pull_backoff == MAX_BACKOFF


def _without_pull_retries(state: PodState) -> PodState:
    containers = (each._replace(waiting=None) if _retries_pull(each) else each for each in state.all_containers)
    return state.with_containers(tuple(containers))._replace(updated_at=0.0)
