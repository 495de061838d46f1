"""Rebuild the state of a pod on a Linux node from its status. All functions are pure."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.kubelet.linux.images import build_image_status
from kube32_sim.kubelet.pods.restarts import compute_nth_backoff, should_restart
from kube32_sim.kubelet.restore.pods import StatusDialect, has_had_turn, restore_containers, restore_progress
from kube32_sim.kubelet.runtime.interface import iter_containers
from kube32_sim.kubelet.state.pod import CRASH_LOOP_BACK_OFF, ContainerState, PodState, Waiting
from kube32_sim.kubelet.state.rejection import FAILED_MOUNT, Rejection
from kube32_sim.version import PROVIDER

_DIALECT = StatusDialect(PROVIDER, compute_nth_backoff, lambda image: build_image_status(image)["image"])


def restore_pod_state(pod: JsonObject, now: float) -> PodState | None:
    """Rebuild a pod's state from its status, or return None if no kubelet has reported on the pod."""
    state = restore_containers(pod, now, _DIALECT)
    if state is None:
        return None
    state = restore_progress(pod, state if is_finished(pod) else _resume_restarts(pod, state))
    if state.is_terminal or not any(map(_needs_environment_check, state.all_containers)):
        return state
    state = state._replace(admit_at=now)
    lacks_sandbox = any(
        (condition.get("type"), condition.get("status")) == ("PodReadyToStartContainers", "False")
        for condition in pod["status"].get("conditions") or ()
    )
    if lacks_sandbox and not any(map(has_had_turn, state.all_containers)):
        # The status does not say why the pod has no sandbox. Mark the pod as blocked, with FailedMount as a placeholder
        # reason, so that the next admission attempt checks its volumes, devices and sandbox again.
        return state._replace(blocked=Rejection(FAILED_MOUNT, ""))
    return _resume_pulls(pod, state)


def _resume_restarts(pod: JsonObject, state: PodState) -> PodState:
    """Let containers wait for their restarts if the status was read between their exits and those restarts."""
    containers = []
    for (spec, kind), container in zip(iter_containers(pod), state.all_containers, strict=True):
        last = container.terminated
        delay = compute_nth_backoff(container.restarts + 1)
        if last is not None and should_restart(pod, spec, last.code, kind):
            containers.append(container.wait_for_restart(last, last.finished + delay, delay))
        else:
            containers.append(container)
    resumed = state.with_containers(tuple(containers))
    is_done = all(container.terminated for container in resumed.containers)
    # If all regular containers have ended for good, the kubelet has stopped the sidecars, so they must not restart.
    return state if is_done else resumed


def _needs_environment_check(container: ContainerState) -> bool:
    if container.waiting is not None:
        return container.waiting.reason != CRASH_LOOP_BACK_OFF
    return not has_had_turn(container)


def _resume_pulls(pod: JsonObject, state: PodState) -> PodState:
    """Continue the pulls of the containers whose turn has come. They began when the last init container finished."""
    passed = state.passed_init_containers
    since = max((init.terminated.finished for init in state.init_containers if init.terminated), default=state.started)
    specs = (*(pod["spec"].get("initContainers") or ()), *pod["spec"]["containers"])
    containers = list(state.all_containers)
    for index in range(passed, len(specs) if state.is_initialized else passed + 1):
        if not has_had_turn(containers[index]):
            pulling = Waiting("", image=specs[index].get("image", ""), pulling_since=since)
            containers[index] = containers[index]._replace(waiting=pulling)
    return state.with_containers(tuple(containers))
