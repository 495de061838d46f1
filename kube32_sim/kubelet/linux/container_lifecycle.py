"""Model one container on a Linux node, as the upstream kubelet runs it: pull, start, probe, stop and restart."""

from dataclasses import dataclass, field
from math import inf

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.linux.images import ensure_image, get_wait_end
from kube32_sim.kubelet.linux.start_checks.container import check_non_root
from kube32_sim.kubelet.pods.prober import Prober, begin_probing, find_next_due_time, passes_probes
from kube32_sim.kubelet.pods.restarts import (
    build_backoff_event,
    compute_next_backoff,
    find_restart_action,
    should_restart,
)
from kube32_sim.kubelet.runtime.interface import (
    START_ERROR,
    Attempt,
    AttemptPlan,
    ContainerKind,
    ProbeKind,
    ProbeRequest,
    RuntimeView,
    get_hook,
)
from kube32_sim.kubelet.state.pod import (
    EXIT_SIGKILL,
    EXIT_SIGTERM,
    PROBE_FIELDS,
    ContainerState,
    PodLifecycleEvent,
    Stop,
    TerminatedState,
    Waiting,
    create_probe_states,
    format_pod,
)
from kube32_sim.kubelet.state.rejection import CONFIG_ERROR, CREATE_ERROR, Rejection

DEFAULT_GRACE_SECONDS = 30
MIN_GRACE_SECONDS = 2.0  # time from SIGTERM to SIGKILL if nothing is left of the grace period

_SECTIONS: dict[ContainerKind, str] = {
    "container": "containers",
    "init": "initContainers",
    "sidecar": "initContainers",
    "ephemeral": "ephemeralContainers",
}


@dataclass(slots=True)
class Effects:
    """What the transitions of one `advance` call ask the kubelet to do."""

    events: list[PodLifecycleEvent] = field(default_factory=list)
    starts: list[Attempt] = field(default_factory=list)
    probe_requests: list[ProbeRequest] = field(default_factory=list)


@dataclass(slots=True)
class ContainerLifecycle:
    """The transitions of one container. Each method returns the same state object if nothing changes.

    Attributes:
        config_error: Why the container's configuration or creation fails, if it does.
    """

    pod: JsonObject
    spec: JsonObject
    kind: ContainerKind
    runtime: RuntimeView
    effects: Effects
    config_error: Rejection | None = None
    _plans: dict[Attempt, AttemptPlan] = field(default_factory=dict, init=False)

    def get_next_time(self, container: ContainerState, now: float, *, may_start: bool) -> float:
        """Return the time of the next scheduled transition, or infinity. `now` is the time of the latest step."""
        if container.running is not None:
            plan = container.injected_exit or self._get_plan(container.running)
            ready_at = container.running.started_at + plan.ready_after
            return min(
                _compute_exit(container.running, container.stop, plan)[0],
                ready_at if ready_at > now else inf,
                find_next_due_time(container),
            )
        if container.terminated is not None or not may_start:
            return inf
        if container.waiting is None:
            return now
        return get_wait_end(container.waiting, self.runtime.get_image_pull(container.name))

    def step(self, container: ContainerState, now: float, *, may_start: bool) -> ContainerState:
        """Apply one of the transitions that are due at `now`. A container starts or restarts only if `may_start`."""
        if container.running is not None:
            return self._step_running(container, container.running, now, may_restart=may_start)
        if container.terminated is not None or not may_start:
            return container
        return self._step_waiting(container, now)

    def _get_plan(self, attempt: Attempt) -> AttemptPlan:
        if attempt not in self._plans:  # The runtime's answers do not change during one `advance` call.
            self._plans[attempt] = self.runtime.get_plan(attempt)
        return self._plans[attempt]

    def _step_waiting(self, container: ContainerState, now: float) -> ContainerState:
        image = self.spec.get("image", "")
        waiting = container.waiting
        # If the spec has a new image, end the wait at once: the back-off belongs to the old image.
        if waiting is not None and waiting.image != image:
            return container._replace(waiting=None, backoff=None)
        reasons_after_pull = (CONFIG_ERROR, CREATE_ERROR, self.config_error and self.config_error.reason)
        if waiting is None or waiting.reason not in reasons_after_pull:
            pull = self.runtime.get_image_pull(container.name)
            if waiting is not None and now < get_wait_end(waiting, pull) < inf:
                return container
            image_wait = ensure_image(self.spec, container, pull, now, self.record)
            if image_wait is not None:
                return container if image_wait is waiting else container._replace(waiting=image_wait)
        error = self._find_creation_error(container, now)
        if error is None:
            return self._start(container, now)
        if error == waiting:
            return container
        self.record("Warning", "Failed", f"Error: {error.message}")
        return container._replace(waiting=error)

    def _find_creation_error(self, container: ContainerState, now: float) -> Waiting | None:
        """Return the wait of a container whose image is present, if it cannot be configured or created."""
        image = self.spec.get("image", "")
        if self.config_error is not None:
            return Waiting(self.config_error.reason, self.config_error.message, image)
        if problem := check_non_root(self.pod, self.spec, self.runtime):
            return Waiting(CONFIG_ERROR, problem, image)
        waiting = container.waiting
        since = now if waiting is None or waiting.failing_since is None else waiting.failing_since
        restarts = container.restarts + (container.last_terminated is not None)
        fault = self.runtime.find_setup_fault(container.name, CREATE_ERROR, restarts, since, now)
        return None if fault is None else Waiting(CREATE_ERROR, fault.message, image, fault.until, failing_since=since)

    def _start(self, container: ContainerState, now: float) -> ContainerState:
        restarts = container.restarts + (container.last_terminated is not None)
        attempt = Attempt(container.name, restarts, now, self.runtime.derive_container_id(container.name, restarts))
        self.effects.starts.append(attempt)
        self.record("Normal", "Created", "Container created")
        if self._get_plan(attempt).reason != START_ERROR:
            self.record("Normal", "Started", "Container started")
        hook = get_hook(self.spec, "postStart")
        started = ContainerState(
            container.name,
            running=attempt,
            last_terminated=container.last_terminated,
            restarts=restarts,
            backoff=container.backoff,
            image=self.spec.get("image", ""),
            probes=create_probe_states(self.spec),
            in_post_start=bool(hook),
        )
        return started if started.in_post_start else self._begin_probing(started, attempt, now)

    def _begin_probing(self, container: ContainerState, attempt: Attempt, now: float) -> ContainerState:
        scheduled = begin_probing(self.spec, container.probes, attempt.started_at, now)
        return self._update_readiness(container._replace(probes=scheduled), attempt, now)

    def _step_running(
        self, container: ContainerState, attempt: Attempt, now: float, *, may_restart: bool
    ) -> ContainerState:
        plan = container.injected_exit or self._get_plan(attempt)
        exits_at, code, reason = _compute_exit(attempt, container.stop, plan)
        if exits_at <= now:
            message = self.runtime.get_termination_message(attempt, code)
            if reason == START_ERROR:
                self.record("Warning", "Failed", f"Error: {message}")
            terminated = TerminatedState(code, attempt.started_at, now, message, reason, attempt.container_id)
            return self._exit(container, terminated) if may_restart else container.end_attempt(terminated)
        has_new_image = self.kind != "init" and container.image != self.spec.get("image", "")
        if has_new_image and container.stop is None and not container.in_post_start:
            return self.restart(container, now, f"Container {container.name} definition changed")
        if container.stop is not None and container.stop.in_pre_stop:
            hooked = self._step_pre_stop(container, container.stop, attempt, now)
            if hooked is not container:
                return hooked
        if container.in_post_start:
            return self._step_post_start(container, attempt, now)
        if container.probes:
            requests = self.effects.probe_requests
            prober = Prober(self.spec, attempt, self.runtime, requests, self.record, self._kill_unhealthy)
            container = prober.step(container, self._get_plan(attempt), now)
        return self._update_readiness(container, attempt, now)

    def _update_readiness(self, container: ContainerState, attempt: Attempt, now: float) -> ContainerState:
        ready = (
            self.kind in ("container", "sidecar")
            and attempt.started_at + self._get_plan(attempt).ready_after <= now
            and passes_probes(container)
        )
        return container if ready == container.ready else container._replace(ready=ready)

    def _step_post_start(self, container: ContainerState, attempt: Attempt, now: float) -> ContainerState:
        result = self.runtime.get_hook_result(attempt, "postStart")
        if result is None or result.time > now or container.stop is not None:
            return container
        if result.success:
            return self._begin_probing(container._replace(in_post_start=False), attempt, now)
        self.record("Warning", "FailedPostStartHook", "PostStartHook failed")
        self.record("Normal", "Killing", "FailedPostStartHook")
        return container._replace(stop=self._build_stop(now, get_grace_period(self.pod)))

    def _step_pre_stop(self, container: ContainerState, stop: Stop, attempt: Attempt, now: float) -> ContainerState:
        result = self.runtime.get_hook_result(attempt, "preStop")
        if result is None or result.time > now:
            return container
        if not result.success:
            self.record("Warning", "FailedPreStopHook", "PreStopHook failed")
        return container._replace(stop=stop._replace(in_pre_stop=False, signal_at=min(stop.signal_at, now)))

    def _exit(self, container: ContainerState, terminated: TerminatedState) -> ContainerState:
        exited = container.end_attempt(terminated)
        if container.stop is not None and container.stop.restart:
            return container.wait_for_restart(terminated, terminated.finished, backoff=None)
        delay = compute_next_backoff(container.backoff, terminated)
        # Upstream restarts a container that it killed for a failed probe whatever its exit code, even 0 under
        # OnFailure. If a back-off delays the restart, the exit code decides as usual.
        is_unhealthy = container.stop is not None and not container.in_post_start
        is_replaced = is_unhealthy and not delay and self.should_restart(EXIT_SIGTERM)
        if not is_replaced and not self.should_restart(terminated.code):
            return exited
        if find_restart_action(self.spec, terminated.code) == "RestartAllContainers":
            message = "RestartAllContainers is not simulated; only this container restarts"
            self.record("Warning", "NotSimulated", message)
        if delay:
            self.effects.events.append(build_backoff_event(self.pod, container.name, self._field_path))
        # After a failed start or postStart hook, upstream shows the error as a waiting state instead of the exit.
        if start_error := self._find_start_error(container, terminated):
            exited = exited._replace(waiting=start_error, terminated=None, last_terminated=terminated)
        elif container.stop is not None:
            # The kubelet itself stopped the container. Upstream then publishes no terminated state before the restart.
            return container.wait_for_restart(terminated, terminated.finished + delay, delay)
        return exited._replace(restart_at=terminated.finished + delay, backoff=delay)

    def _find_start_error(self, container: ContainerState, terminated: TerminatedState) -> Waiting | None:
        if terminated.reason == START_ERROR:
            return Waiting("RunContainerError", terminated.message)
        if not container.in_post_start or container.stop is None:
            return None
        command = " ".join(get_hook(self.spec, "postStart").get("exec", {}).get("command", ()))
        subject = f'Container "{container.name}" in Pod "{format_pod(self.pod)}"'
        if request := get_hook(self.spec, "postStart").get("httpGet"):
            return Waiting(
                "PostStartHookError", f"HTTP lifecycle hook ({request.get('path', '')}) for {subject} failed"
            )
        return Waiting("PostStartHookError", f"Exec lifecycle hook ([{command}]) for {subject} failed")

    def should_restart(self, code: int) -> bool:
        """Return whether the container's policy restarts it after it has exited with `code`."""
        return should_restart(self.pod, self.spec, code, self.kind)

    def restart(self, container: ContainerState, now: float, cause: str) -> ContainerState:
        """Begin to stop a running container, and start it again afterwards regardless of its restart policy."""
        self.record("Normal", "Killing", f"{cause}, will be restarted")
        stop = self._build_stop(now, get_grace_period(self.pod))
        return container._replace(stop=stop._replace(restart=True))

    def stop_with_pod(self, container: ContainerState, since: float, grace: float) -> ContainerState:
        """Stop a running container because its pod has been stopping since `since`, or shorten its grace period."""
        stop = container.stop
        if stop is None:
            self.record("Normal", "Killing", f"Stopping container {container.name}")
            return container._replace(stop=self._build_stop(since, grace)._replace(held=self.kind == "sidecar"))
        deadline = since + grace
        if stop.deadline <= deadline:
            return container
        return container._replace(stop=stop._replace(signal_at=min(stop.signal_at, deadline), deadline=deadline))

    def _build_stop(self, since: float, grace: float) -> Stop:
        pre_stop = get_hook(self.spec, "preStop")
        if pre_stop and "sleep" not in pre_stop and grace > 0:
            return Stop(signal_at=since + grace, deadline=since + grace, in_pre_stop=True)
        sleep = float((pre_stop.get("sleep") or {}).get("seconds") or 0)
        return Stop(signal_at=since + min(sleep, grace), deadline=since + grace)

    def _kill_unhealthy(self, container: ContainerState, kind: ProbeKind, _message: str, now: float) -> ContainerState:
        outcome = ", will be restarted" if self.should_restart(EXIT_SIGTERM) else ""
        self.record("Normal", "Killing", f"Container {container.name} failed {kind} probe{outcome}")
        grace = self.spec[PROBE_FIELDS[kind]].get("terminationGracePeriodSeconds") or get_grace_period(self.pod)
        return container._replace(stop=self._build_stop(now, grace))

    def record(self, event_type: str, reason: str, message: str) -> None:
        """Record an Event about the container."""
        self.effects.events.append(PodLifecycleEvent(event_type, reason, message, self._field_path))

    @property
    def _field_path(self) -> str:
        return f"spec.{_SECTIONS[self.kind]}{{{self.spec['name']}}}"


def get_grace_period(pod: JsonObject) -> float:
    """Return the seconds that a pod's containers get to stop."""
    grace = pod["metadata"].get("deletionGracePeriodSeconds")
    if grace is None:
        grace = pod["spec"].get("terminationGracePeriodSeconds")
    return float(DEFAULT_GRACE_SECONDS if grace is None else grace)


def _compute_exit(attempt: Attempt, stop: Stop | None, plan: AttemptPlan) -> tuple[float, int, str]:
    """Return the time, exit code and reason with which an attempt ends, by itself or because it is being stopped."""
    exits_at = attempt.started_at + plan.duration
    if stop is not None and not stop.held:
        terminates_at = stop.signal_at + plan.stop_after
        killed_at = max(stop.deadline, stop.signal_at + MIN_GRACE_SECONDS)
        if terminates_at <= killed_at and terminates_at < exits_at:
            return terminates_at, 0 if plan.handles_sigterm else EXIT_SIGTERM, ""
        if killed_at < exits_at:
            return killed_at, EXIT_SIGKILL, ""
    return exits_at, plan.exit_code, plan.reason
