"""Model the lifecycle of a pod as a pure state machine.

`advance` applies each due transition in order, so the result does not depend on how often it is called. This module
orders the containers of a pod on a Linux node, as the upstream kubelet does. `container_lifecycle` has the transitions
of each container. `status` and `restore` convert between the state and the pod's status.

The upstream kubelet publishes a status each time that it notices a change, and only then acts on it. The lifecycle
returns such intermediate states as checkpoints, so that clients see them even if no simulated time passes.
"""

from collections.abc import Collection
from math import inf
from operator import is_not

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.kubelet.linux.container_lifecycle import ContainerLifecycle, Effects, get_grace_period
from kube32_sim.kubelet.runtime.interface import RuntimeView, iter_containers
from kube32_sim.kubelet.state.pod import (
    EXIT_POWER_LOSS,
    EXIT_SIGKILL,
    STATUS_UNKNOWN,
    AdvanceResult,
    ContainerState,
    PodLifecycleEvent,
    PodState,
    TerminatedState,
    interrupt_attempt,
    is_waiting_for_hook,
)
from kube32_sim.kubelet.state.rejection import (
    CONFIG_ERROR,
    RETRY_SECONDS,
    Rejection,
)

POWER_LOSS_FAILURE = Rejection("Terminated", "Pod was lost because the node was powered off")
DEADLINE_FAILURE = Rejection("DeadlineExceeded", "Pod was active on the node longer than the specified deadline")


def admit_pod(state: PodState, config_errors: tuple[Rejection, ...], now: float) -> PodState:
    """Return the state of an admitted pod on a Linux node after a check of its containers' environments.

    A container that is named in `config_errors` does not start, and the pod is checked again later.
    """
    retry_at = now + RETRY_SECONDS[CONFIG_ERROR] if config_errors else None
    # While the sandbox is being created, check again when it is ready: a ConfigMap may appear or vanish until then.
    is_early = state.sandbox_at is not None and now < state.sandbox_at
    return state._replace(config_errors=config_errors, admit_at=state.sandbox_at if is_early else retry_at)


def create_sandbox(state: PodState, config_errors: tuple[Rejection, ...], latency: float, now: float) -> AdvanceResult:
    """Begin to start a pod whose volumes are mounted. No container starts until `latency` after the pod's arrival."""
    sandbox_at = max(now, state.started + latency)
    creating = admit_pod(state._replace(updated_at=now, blocked=None, sandbox_at=sandbox_at), config_errors, now)
    return AdvanceResult(creating, checkpoints=(creating,) if sandbox_at == now else ())


def advance(pod: JsonObject, state: PodState, runtime: RuntimeView, now: float) -> AdvanceResult:
    """Return a pod's new state and its effects after applying all transitions that are due by `now`."""
    now = max(now, state.updated_at)
    if state.is_terminal:
        return AdvanceResult(state._replace(updated_at=now), can_delete=_can_delete(pod, state))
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

    The next `advance` restarts the containers as their restart policies allow, with their back-off reset.
    """
    if state.is_terminal or state.blocked is not None:
        return AdvanceResult(state)
    lifecycle = _PodLifecycle(pod, state._replace(updated_at=now, sandbox_at=now), runtime)
    for index, container in enumerate(lifecycle.containers):
        if container.running is not None:
            exited = container.end_attempt(interrupt_attempt(container.running, EXIT_POWER_LOSS, reset_at, message))
        elif container.terminated is None and container.last_terminated is not None:
            exited = container.cancel_restart()
        else:
            continue
        assert exited.terminated is not None
        restarts = state.stopping_since is None and lifecycle.lifecycles[index].should_restart(exited.terminated.code)
        lifecycle.containers[index] = exited._replace(restart_at=now if restarts else None, backoff=None)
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
        config_errors = {error.container: error for error in state.config_errors}
        self.lifecycles = [
            ContainerLifecycle(pod, spec, kind, runtime, self.effects, config_errors.get(spec["name"]))
            for spec, kind in iter_containers(pod)
        ]
        self._checkpoints: list[PodState] = []
        self._must_stop = False

    def advance(self, now: float) -> AdvanceResult:
        # The state after the previous iteration, unless it is already among the intermediate statuses to publish.
        unreported: PodState | None = None
        while True:
            # Step through the time of each transition that is due. The last step is always at `now`, and is the only
            # one that sees a deletion or a new ephemeral container, because we do not know when those happened.
            time = min(now, max(self._get_next_time(), self.state.updated_at))
            self.state = self.state._replace(updated_at=time)
            if time == now:
                self._observe_pod()
            position = len(self._checkpoints)
            changed = False
            while not self.state.is_terminal and self._step(time):
                changed = True
            if changed and unreported is not None:
                self._checkpoints.insert(position, unreported)
            if time == now:
                admit_at = None if self._must_stop else self.state.admit_at
                return self.build_result(min(self._get_next_time(), admit_at or inf))
            if changed:
                unreported = None if is_waiting_for_hook(self.containers) else self._build_state()

    def _observe_pod(self) -> None:
        """Take note of a reason to stop the pod, and of new ephemeral containers."""
        self._must_stop = is_terminating(self.pod) or is_finished(self.pod) or self.state.termination is not None
        for added in self.lifecycles[len(self.containers) :]:
            self.containers.append(ContainerState(added.spec["name"]))

    def _build_state(self) -> PodState:
        return self.state.with_containers(tuple(self.containers))

    def _add_checkpoint(self) -> None:
        self._checkpoints.append(self._build_state())

    def build_result(self, next_time: float = inf) -> AdvanceResult:
        return AdvanceResult(
            self._build_state(),
            events=tuple(self.effects.events),
            starts=tuple(self.effects.starts),
            probe_requests=tuple(self.effects.probe_requests),
            requeue_at=next_time if next_time < inf else None,
            can_delete=_can_delete(self.pod, self.state),
            checkpoints=tuple(self._checkpoints),
        )

    def is_done(self) -> bool:
        """Return whether all regular containers have terminated for good, or an init container has failed for good."""
        if not self.state.is_initialized:
            current = self.containers[self.state.passed_init_containers]
            return _has_ended(current) and not current.succeeded
        first = len(self.state.init_containers)
        return all(map(_has_ended, self.containers[first : first + len(self.state.containers)]))

    def _get_next_time(self) -> float:
        if self.state.is_terminal:
            return inf
        is_blocked = is_waiting_for_hook(self.containers)
        next_time = inf if is_blocked else min(self._get_active_deadline(), self.state.sandbox_at or inf)
        for index, container in enumerate(self.containers):
            may_start = not is_blocked and self._may_start(index)
            time = self.lifecycles[index].get_next_time(container, self.state.updated_at, may_start=may_start)
            next_time = min(next_time, time)
        return next_time

    def _get_active_deadline(self) -> float:
        seconds = self.pod["spec"].get("activeDeadlineSeconds")
        return inf if seconds is None or self.state.stopping_since is not None else self.state.started + float(seconds)

    def _may_start(self, index: int) -> bool:
        state = self.state
        if state.blocked is not None or state.sandbox_at is not None:
            return False
        if state.stopping_since is not None or self._must_stop or is_terminating(self.pod):
            return False
        return (
            state.is_initialized or index <= state.passed_init_containers or self.lifecycles[index].kind == "ephemeral"
        )

    def _step(self, now: float) -> bool:
        """Apply some of the transitions that are due at `now`, and return whether there were any."""
        if is_waiting_for_hook(self.containers):
            return self._step_containers(now)
        return self._report_exits() or self._step_pod(now) or self._step_containers(now) or self._move_on(now)

    def _report_exits(self) -> bool:
        """Publish the exits of the containers that will restart, and only then let them wait for that."""
        if all(container.restart_at is None for container in self.containers):
            return False
        self._add_checkpoint()
        for index, container in enumerate(self.containers):
            last = container.terminated or container.last_terminated
            if container.restart_at is not None and last is not None:
                self.containers[index] = container.wait_for_restart(last, container.restart_at, container.backoff)
        return True

    def _step_pod(self, now: float) -> bool:
        """Apply a transition that does not depend on what the containers do, and return whether there was one."""
        if self.state.stopping_since is not None:
            return self._stop_containers(self.state.stopping_since, now)
        if self._must_stop:
            self._begin_to_stop(now)
        elif self._get_active_deadline() <= now:
            self.effects.events.append(PodLifecycleEvent("Normal", DEADLINE_FAILURE.reason, DEADLINE_FAILURE.message))
            self.state = self.state._replace(failure=DEADLINE_FAILURE, is_phase_held=True)
            self._add_checkpoint()
            self._begin_to_stop(now)
        elif self.state.sandbox_at is not None and self.state.sandbox_at <= now:
            self.state = self.state._replace(sandbox_at=None)
        else:
            return False
        return True

    def _step_containers(self, now: float) -> bool:
        """Let each container take one step, and return whether any did."""
        previous = self.containers.copy()
        is_blocked = is_waiting_for_hook(previous)
        for index, before in enumerate(previous):
            if is_blocked and before.running is None:
                continue
            after = self.containers[index] = self.lifecycles[index].step(before, now, may_start=self._may_start(index))
            if after.in_post_start and not is_blocked:
                is_blocked = True
                # The kubelet writes no status while a postStart hook runs. If this is the container's first start,
                # publish the pod's state from just before it, which clients then see during the hook.
                if before.last_terminated is None:
                    self._checkpoints.append(self.state.with_containers(tuple(previous)))
        if any(map(_awaits_probe, previous, self.containers)) and not is_waiting_for_hook(self.containers):
            self._add_checkpoint()
        return any(map(is_not, previous, self.containers))

    def _move_on(self, now: float) -> bool:
        """Begin the pod's next stage if its containers have completed the current one, and return whether it did."""
        is_running = any(container.running for container in self.containers)
        if self._has_current_init_container_passed():
            self.state = self.state._replace(passed_init_containers=self.state.passed_init_containers + 1)
            self._add_checkpoint()
        elif self.state.stopping_since is None and self.is_done():
            if is_running:
                self._add_checkpoint()
            # The pod's outcome is decided, but its sidecars and ephemeral containers may still be running.
            self._begin_to_stop(now)
        elif self.state.stopping_since is not None and not is_running:
            if self.state.failure is None and not self._must_stop and not is_terminating(self.pod):
                self._checkpoints.append(self._build_state()._replace(is_phase_held=True))
            self.state = _finish(self._build_state(), now)
            self.containers = list(self.state.all_containers)
        else:
            return False
        return True

    def _begin_to_stop(self, now: float) -> None:
        self.state = self.state._replace(stopping_since=now, admit_at=None)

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
        if (termination := self.state.termination) is not None:
            grace = min(grace, max(0.0, termination.requested_at - since) + termination.grace)
        for index in running:
            self.containers[index] = self.lifecycles[index].stop_with_pod(before[index], since, grace)
        last = max((index for index in running if self.lifecycles[index].kind != "ephemeral"), default=None)
        if last is not None and (stop := self.containers[last].stop) is not None and stop.held:
            released = stop._replace(held=False, signal_at=max(stop.signal_at, now))
            self.containers[last] = self.containers[last]._replace(stop=released)
        return self.containers != before


def _has_ended(container: ContainerState) -> bool:
    return container.terminated is not None and container.restart_at is None


def _awaits_probe(before: ContainerState, after: ContainerState) -> bool:
    """Return whether a container has just come up or passed its startup probe, and is not ready before a probe."""
    if not after.probes or after.ready or after is before:
        return False
    return before.running is None or before.in_post_start or after.started != before.started


def _can_delete(pod: JsonObject, state: PodState) -> bool:
    return state.is_terminal and (is_terminating(pod) or state.failure == POWER_LOSS_FAILURE)


def _finish(state: PodState, now: float) -> PodState:
    """Return the terminal state of a pod in which nothing is running.

    As upstream, containers that never started get an unknown status. If the pod was still initializing, only its first
    init container does.
    """
    containers = [container.cancel_restart() for container in state.all_containers]
    message = "The container could not be located when the pod was terminated"
    unknown = TerminatedState(EXIT_SIGKILL, now, now, message, STATUS_UNKNOWN)
    for index in range(len(state.init_containers) + len(state.containers) if state.is_initialized else 1):
        if containers[index].terminated is None:
            containers[index] = containers[index].end_attempt(unknown)
    return state.with_containers(tuple(containers))._replace(
        is_terminal=True, finished_at=now, is_phase_held=False, admit_at=None, blocked=None, pending_resize=None
    )
