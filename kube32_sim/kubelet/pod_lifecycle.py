"""Model the lifecycle of a pod as a pure state machine.

`advance` applies each due transition in order, so the result does not depend on how often it is called. This module
orders the containers of a pod on a Linux node, as the upstream kubelet does. `container_lifecycle` has the transitions
of each container, and `board_lifecycle` has kube32's rules. `pod_status` and `pod_restore` convert between the state
and the pod's status.
"""

from __future__ import annotations

from collections.abc import Collection
from math import inf

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.kubelet.admission import (
    ATTACHMENT_RETRY_SECONDS,
    CAPABILITY_FAILURE,
    CONFIG_ERROR,
    FAILED_MOUNT,
    IMAGE_ERROR,
    RETRY_SECONDS,
    Rejection,
)
from kube32_sim.kubelet.board_lifecycle import advance_on_board, reboot_board
from kube32_sim.kubelet.container_lifecycle import ContainerLifecycle, Effects, get_grace_period
from kube32_sim.kubelet.pod_state import (
    EXIT_POWER_LOSS,
    EXIT_SIGKILL,
    AdvanceResult,
    ContainerState,
    PodLifecycleEvent,
    PodState,
    TerminatedState,
    interrupt_attempt,
)
from kube32_sim.kubelet.runtime.interface import RuntimeView, iter_containers

BROWNOUT_MESSAGE = "Brownout detector was triggered"  # printed by an ESP32 when low voltage resets it
POWER_LOSS_FAILURE = Rejection("Terminated", "Pod was lost because the node was powered off")
DEADLINE_FAILURE = Rejection("DeadlineExceeded", "Pod was active on the node longer than the specified deadline")


def admit_pod(state: PodState, config_errors: tuple[Rejection, ...], now: float) -> PodState:
    """Return the state of a pod that a Linux node has admitted. The next `advance` starts its containers.

    A container that is named in `config_errors` does not start, and the pod is checked again later.
    """
    return state._replace(
        updated_at=now if state.blocked is not None else state.updated_at,
        blocked=None,
        config_errors=config_errors,
        admit_at=now + RETRY_SECONDS[CONFIG_ERROR] if config_errors else None,
    )


def reject_pod(state: PodState, rejection: Rejection, now: float) -> AdvanceResult:
    """Return the failed or waiting state of a rejected pod, and the warning Event to record.

    There is no Event if the pod was already waiting with the same rejection message.
    """
    reason = rejection.reason
    if reason in (CAPABILITY_FAILURE, CONFIG_ERROR, IMAGE_ERROR):
        event = PodLifecycleEvent("Warning", "Failed", f"Error: {rejection.message}")
    else:
        event = PodLifecycleEvent("Warning", reason, rejection.message.removeprefix("Pod was rejected: "))
    if reason not in RETRY_SECONDS:
        return AdvanceResult(state._replace(failure=rejection, is_terminal=True, blocked=None, admit_at=None), (event,))
    if rejection.awaits_attachment:
        return AdvanceResult(state._replace(blocked=rejection, admit_at=now + ATTACHMENT_RETRY_SECONDS))
    repeated = state.blocked is not None and state.blocked.message == rejection.message
    delay = RETRY_SECONDS[reason]
    if reason == FAILED_MOUNT:  # A claim is often bound just after its pod is scheduled.
        delay = min(delay, max(0.1, now - state.started))
    return AdvanceResult(state._replace(blocked=rejection, admit_at=now + delay), () if repeated else (event,))


def advance(pod: JsonObject, state: PodState, runtime: RuntimeView, now: float) -> AdvanceResult:
    """Return a pod's new state and its effects after applying all transitions that are due by `now`."""
    now = max(now, state.updated_at)
    if state.is_terminal:
        return AdvanceResult(state._replace(updated_at=now), can_delete=_can_delete(pod, state))
    if state.on_board:
        return advance_on_board(pod, state, runtime, now)
    return _PodLifecycle(pod, state, runtime).advance(now)


def restart_containers(
    pod: JsonObject, state: PodState, runtime: RuntimeView, names: Collection[str], now: float
) -> AdvanceResult:
    """Begin to restart the named containers of a pod on a Linux node, because they were resized."""
    lifecycle = _PodLifecycle(pod, state, runtime)
    for index, container in enumerate(lifecycle.containers):
        if container.name in names and container.running is not None and container.stop is None:
            cause = f"Container {container.name} resize requires restart"
            lifecycle.containers[index] = lifecycle.lifecycles[index].restart(container, now, cause)
    return lifecycle.build_result()


def fail_after_power_loss(state: PodState, stopped_at: float, now: float) -> AdvanceResult:
    """Fail a pod whose node lost power at `stopped_at`. The kubelet then deletes it."""
    containers = tuple(
        container.end_attempt(interrupt_attempt(container.running, EXIT_POWER_LOSS, stopped_at))
        if container.running is not None
        else container
        for container in state.all_containers
    )
    lost = _finish(state.with_containers(containers), stopped_at)._replace(failure=POWER_LOSS_FAILURE, updated_at=now)
    return AdvanceResult(lost, (PodLifecycleEvent("Warning", POWER_LOSS_FAILURE.reason, POWER_LOSS_FAILURE.message),))


def restart_after_reset(
    pod: JsonObject, state: PodState, runtime: RuntimeView, reset_at: float, now: float, message: str = ""
) -> AdvanceResult:
    """Return a pod's state after its node has rebooted. `state` must be advanced to `reset_at`.

    On a board, an unfinished pod waits to be admitted again. On other nodes, the next `advance` restarts containers as
    their restart policies allow. The restart backoff is reset in both cases.
    """
    if state.is_terminal:
        return AdvanceResult(state)
    if state.on_board:
        return AdvanceResult(reboot_board(state, reset_at, now, message))
    if state.blocked is not None:
        return AdvanceResult(state)
    lifecycle = _PodLifecycle(pod, state._replace(updated_at=now), runtime)
    for index, container in enumerate(lifecycle.containers):
        terminated = container.last_terminated
        if container.running is not None:
            terminated = interrupt_attempt(container.running, EXIT_POWER_LOSS, reset_at, message)
        if container.terminated is not None or terminated is None:
            continue
        waiting = container.wait_for_restart(terminated, now, backoff=None)
        restarts = state.stopping_since is None and lifecycle.lifecycles[index].should_restart(terminated.code)
        lifecycle.containers[index] = waiting if restarts else waiting.cancel_restart()
    if not lifecycle.is_done():
        changed = "Pod sandbox changed, it will be killed and re-created."
        lifecycle.effects.events.append(PodLifecycleEvent("Normal", "SandboxChanged", changed))
    return lifecycle.build_result()


class _PodLifecycle:
    """The working copy of a pod's state during one call. `containers` replaces the containers of `state`."""

    def __init__(self, pod: JsonObject, state: PodState, runtime: RuntimeView) -> None:
        self.pod = pod
        self.state = state
        self.effects = Effects()
        self.containers = list(state.all_containers)
        config_errors = {error.container: error.message for error in state.config_errors}
        self.lifecycles = [
            ContainerLifecycle(pod, spec, kind, runtime, self.effects, config_errors.get(spec["name"], ""))
            for spec, kind in iter_containers(pod)
        ]

    def advance(self, now: float) -> AdvanceResult:
        while True:
            # Changes to the pod and to the runtime's answers have no time of their own, so the last step is at `now`.
            time = min(now, max(self._get_next_time(), self.state.updated_at))
            self.state = self.state._replace(updated_at=time)
            if time == now:
                self._observe_pod(now)
            while not self.state.is_terminal and self._step(time):
                pass
            if time == now:
                return self.build_result(min(self._get_next_time(), self.state.admit_at or inf))

    def _observe_pod(self, now: float) -> None:
        """Take note of a deletion, and of ephemeral containers that were added."""
        if self.state.stopping_since is None and is_terminating(self.pod):
            self.state = self.state._replace(stopping_since=now)
        for added in self.lifecycles[len(self.containers) :]:
            self.containers.append(ContainerState(added.spec["name"]))

    def build_result(self, next_time: float = inf) -> AdvanceResult:
        return AdvanceResult(
            self.state.with_containers(tuple(self.containers)),
            events=tuple(self.effects.events),
            starts=tuple(self.effects.starts),
            probe_requests=tuple(self.effects.probe_requests),
            requeue_at=next_time if next_time < inf else None,
            can_delete=_can_delete(self.pod, self.state),
        )

    def is_done(self) -> bool:
        """Return whether all regular containers have terminated for good, or an init container has failed for good."""
        first = len(self.state.init_containers)
        if not self.state.is_initialized:
            current = self.containers[self.state.passed_init_containers]
            return current.terminated is not None and not current.succeeded
        return all(container.terminated for container in self.containers[first : first + len(self.state.containers)])

    def _get_next_time(self) -> float:
        if self.state.is_terminal:
            return inf
        next_time = self._get_active_deadline()
        for index, container in enumerate(self.containers):
            may_start = self._may_start(index)
            time = self.lifecycles[index].get_next_time(container, self.state.updated_at, may_start=may_start)
            next_time = min(next_time, time)
        return next_time

    def _get_active_deadline(self) -> float:
        seconds = self.pod["spec"].get("activeDeadlineSeconds")
        return inf if seconds is None or self.state.stopping_since is not None else self.state.started + float(seconds)

    def _may_start(self, index: int) -> bool:
        state = self.state
        if state.blocked is not None or state.stopping_since is not None or is_terminating(self.pod):
            return False
        return (
            state.is_initialized or index <= state.passed_init_containers or self.lifecycles[index].kind == "ephemeral"
        )

    def _step(self, now: float) -> bool:
        """Apply some of the transitions that are due at `now`, and return whether there were any."""
        if self._get_active_deadline() <= now:
            self.effects.events.append(PodLifecycleEvent("Normal", DEADLINE_FAILURE.reason, DEADLINE_FAILURE.message))
            self.state = self.state._replace(stopping_since=now, failure=DEADLINE_FAILURE)
        changed = self.state.stopping_since is not None and self._stop_containers(self.state.stopping_since, now)
        for index, before in enumerate(self.containers):
            self.containers[index] = self.lifecycles[index].step(before, now, may_start=self._may_start(index))
            changed = changed or self.containers[index] is not before
        if changed:
            return True
        if self._has_current_init_container_passed():
            self.state = self.state._replace(passed_init_containers=self.state.passed_init_containers + 1)
            return True
        if self.state.stopping_since is None and self.is_done():
            self.state = self.state._replace(stopping_since=now)  # Sidecars and ephemeral containers must stop.
            return True
        if self.state.stopping_since is not None and not any(container.running for container in self.containers):
            self.state = _finish(self.state.with_containers(tuple(self.containers)), now)
            self.containers = list(self.state.all_containers)
        return False

    def _has_current_init_container_passed(self) -> bool:
        if self.state.is_initialized:
            return False
        index = self.state.passed_init_containers
        return (
            self.containers[index].started
            if self.lifecycles[index].kind == "sidecar"
            else self.containers[index].succeeded
        )

    def _stop_containers(self, since: float, now: float) -> bool:
        """Ask the running containers to stop, and return whether that changed anything.

        Sidecars get their signal last, one at a time and in reverse order.
        """
        before = list(self.containers)
        running = [index for index, container in enumerate(before) if container.running is not None]
        grace = get_grace_period(self.pod)
        for index in running:
            self.containers[index] = self.lifecycles[index].stop_with_pod(before[index], since, grace)
        last = max((index for index in running if self.lifecycles[index].kind != "ephemeral"), default=None)
        if last is not None and (stop := self.containers[last].stop) is not None and stop.held:
            released = stop._replace(held=False, signal_at=max(stop.signal_at, now))
            self.containers[last] = self.containers[last]._replace(stop=released)
        return self.containers != before


def _can_delete(pod: JsonObject, state: PodState) -> bool:
    return state.is_terminal and (is_terminating(pod) or state.failure == POWER_LOSS_FAILURE)


def _finish(state: PodState, now: float) -> PodState:
    """Return the terminal state of a pod in which nothing is running.

    As upstream, regular containers that never started get an unknown status, unless the pod was still initializing.
    """
    state = state.with_containers(tuple(container.cancel_restart() for container in state.all_containers))
    if state.is_initialized:
        message = "The container could not be located when the pod was terminated"
        unknown = TerminatedState(EXIT_SIGKILL, now, now, message, "ContainerStatusUnknown")
        containers = (
            container if container.terminated else container.end_attempt(unknown) for container in state.containers
        )
        state = state._replace(containers=tuple(containers))
    return state._replace(is_terminal=True, admit_at=None, blocked=None, pending_resize=None)
