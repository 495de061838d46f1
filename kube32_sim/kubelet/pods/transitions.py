"""The transitions of a pod's state that are the same on every kind of node. All functions are pure."""

from kube32_sim.kubelet.runtime.interface import AttemptPlan
from kube32_sim.kubelet.state.pod import AdvanceResult, PodLifecycleEvent, PodState
from kube32_sim.kubelet.state.rejection import (
    ATTACHMENT_RETRY_SECONDS,
    CAPABILITY_FAILURE,
    CONFIG_ERROR,
    FAILED_MOUNT,
    IMAGE_ERROR,
    RETRY_SECONDS,
    Rejection,
)


def reject_pod(state: PodState, rejection: Rejection, now: float) -> AdvanceResult:
    """Return the failed or waiting state of a rejected pod, and the warning Event to record.

    There is no Event if the pod was already waiting with the same rejection message.
    """
    reason = rejection.reason
    if reason in (CAPABILITY_FAILURE, CONFIG_ERROR, IMAGE_ERROR):
        event = PodLifecycleEvent("Warning", "Failed", f"Error: {rejection.message}")
    else:
        event = PodLifecycleEvent("Warning", reason, rejection.detail or rejection.message)
    if reason not in RETRY_SECONDS:
        return AdvanceResult(state._replace(failure=rejection, is_terminal=True, blocked=None, admit_at=None), (event,))
    if rejection.awaits_attachment:
        return AdvanceResult(state._replace(blocked=rejection, admit_at=now + ATTACHMENT_RETRY_SECONDS))
    repeated = state.blocked is not None and state.blocked.message == rejection.message
    delay = RETRY_SECONDS[reason]
    if reason == FAILED_MOUNT:  # Retry sooner at first, because a claim is often bound just after its pod arrives.
        delay = min(delay, max(0.1, now - state.started))
    admit_at = now + delay if rejection.until is None else min(now + delay, rejection.until)
    return AdvanceResult(state._replace(blocked=rejection, admit_at=admit_at), () if repeated else (event,))


def kill_container(state: PodState, name: str, code: int, reason: str) -> PodState:
    """Return the state in which a container exits during the next `advance`, if it is running."""
    injected = AttemptPlan(duration=0.0, exit_code=code, reason=reason)
    containers = (
        container._replace(injected_exit=injected) if container.name == name and container.running else container
        for container in state.all_containers
    )
    return state.with_containers(tuple(containers))
