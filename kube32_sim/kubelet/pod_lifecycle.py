"""Model the lifecycle of a pod as a pure state machine.

`start_pod` creates a `PodState`, and `advance` applies each due transition in order, so the result does not depend on
how often it is called. `pod_status` converts between this state and the pod's status.

Containers start and init containers complete immediately. Annotations control run time and exit code (see `behavior`).
SIGTERM stops a container immediately after any preStop sleep. As with a real kubelet, the first restart is immediate,
and the backoff then doubles from 10 seconds to 5 minutes.

A board ignores the fields that `trim_pod_for_board` removes, and every restart waits for backoff and readmission.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.kubelet.admission import (
    CAPABILITY_FAILURE,
    CONFIG_ERROR,
    FAILED_MOUNT,
    IMAGE_ERROR,
    RETRY_SECONDS,
    Rejection,
)
from kube32_sim.kubelet.behavior import PodBehavior, get_run_duration, parse_behavior

INITIAL_BACKOFF = 10.0
MAX_BACKOFF = 300.0
BACKOFF_RESET_SECONDS = 600.0  # a longer run resets the backoff
EXIT_SIGKILL = 137
EXIT_SIGTERM = 143
EXIT_POWER_LOSS = 255  # reported when no kubelet observed the exit
BROWNOUT_MESSAGE = "Brownout detector was triggered"  # printed by an ESP32 when low voltage resets it
POWER_LOSS_FAILURE = Rejection("Terminated", "Pod was lost because the node was powered off")

_BOARD_EXIT_REASONS = {128: "StartError", EXIT_SIGKILL: "OOMKilled"}
_BOARD_CONTAINER_FIELDS = ("name", "image", "env", "envFrom", "stdinOnce")


@dataclass(frozen=True, slots=True)
class TerminatedState:
    """The exit code, times and termination message of a finished run. `reason` overrides Completed or Error."""

    code: int
    started: float
    finished: float
    message: str = ""
    reason: str = ""


@dataclass(frozen=True, slots=True)
class ContainerState:
    """The state of one container: running, terminated, waiting for a restart or, if none of these, not yet started.

    Attributes:
        terminated: The final run, after which the container is not restarted.
        last_terminated: The run before the latest or pending restart.
        backoff: Delay of the latest restart in seconds, or None before the first.
        waiting_until: End of the current backoff, if any.
        image: On a board, the image with which the container last started, even if the spec has changed since.
    """

    name: str
    running_since: float | None = None
    terminated: TerminatedState | None = None
    last_terminated: TerminatedState | None = None
    restarts: int = 0
    backoff: float | None = None
    waiting_until: float | None = None
    image: str = ""


@dataclass(frozen=True, slots=True)
class PodState:
    """The kubelet's state for one pod, current as of `updated_at`.

    Attributes:
        stopping_since: When deletion started.
        failure: Set after a final rejection, an exceeded deadline or power loss.
        on_board: Whether the pod runs on a board, and therefore follows kube32's rules.
        admit_at: Time of the next admission attempt, if the containers wait for one.
        blocked: The rejection from the last admission attempt, if admission will be retried.
    """

    started: float
    updated_at: float
    init_containers: tuple[ContainerState, ...]
    containers: tuple[ContainerState, ...]
    stopping_since: float | None = None
    failure: Rejection | None = None
    on_board: bool = False
    admit_at: float | None = None
    blocked: Rejection | None = None

    @property
    def is_terminal(self) -> bool:
        """Whether the pod has failed or all of its containers have terminated permanently."""
        return self.failure is not None or all(container.terminated for container in self.containers)


@dataclass(frozen=True, slots=True)
class PodLifecycleEvent:
    """An Event to record. `field` is the container's field path, or "" for the pod itself."""

    type: str
    reason: str
    message: str
    field: str = ""


@dataclass(frozen=True, slots=True)
class AdvanceResult:
    """A pod's new state and events, the time of its next transition, and whether it can be deleted."""

    state: PodState
    events: tuple[PodLifecycleEvent, ...] = ()
    requeue_at: float | None = None
    can_delete: bool = False


def trim_pod_for_board(pod: JsonObject) -> JsonObject:
    """Return a pod with only the parts of its spec that affect its lifecycle on a board."""
    spec = pod["spec"]
    first = spec["containers"][0]
    container = {field: first[field] for field in _BOARD_CONTAINER_FIELDS if field in first}
    return {**pod, "spec": {"containers": [container], "restartPolicy": spec.get("restartPolicy", "Always")}}


def start_on_board(
    pod: JsonObject, now: float, previous: PodState | None
) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """Return the state and events of a pod whose container starts or restarts after a board has admitted it."""
    spec = pod["spec"]["containers"][0]
    name, image = spec["name"], spec.get("image", "")
    container, started = ContainerState(name, running_since=now, image=image), now
    if previous is not None and (before := previous.containers[0]).last_terminated is not None:
        container = replace(before, running_since=now, waiting_until=None, restarts=before.restarts + 1, image=image)
        started = previous.started
    events = (
        PodLifecycleEvent("Normal", "Pulled", f'Container image "{image}" already present on machine'),
        PodLifecycleEvent("Normal", "Created", f"Created container {name}"),
        PodLifecycleEvent("Normal", "Started", f"Started container {name}"),
    )
    return PodState(started, now, (), (container,), on_board=True), events


def start_pod(pod: JsonObject, now: float) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """Return the state and events of an admitted pod, with init containers done and the others running."""
    spec = pod["spec"]
    events: list[PodLifecycleEvent] = []
    init = []
    for container in spec.get("initContainers") or ():
        events.extend(_build_start_events(container, init=True))
        if is_sidecar(container):
            init.append(ContainerState(container["name"], running_since=now))
        else:
            init.append(ContainerState(container["name"], terminated=TerminatedState(0, now, now)))
    for container in spec["containers"]:
        events.extend(_build_start_events(container))
    containers = tuple(ContainerState(container["name"], running_since=now) for container in spec["containers"])
    return PodState(now, now, tuple(init), containers), tuple(events)


def reject_pod(
    pod: JsonObject, now: float, rejection: Rejection, previous: PodState | None = None, *, on_board: bool = False
) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """Return the failed or waiting state of a rejected pod, and the warning events to record.

    There is no event if the pod was already waiting with the same rejection message.
    """
    spec, reason = pod["spec"], rejection.reason
    if previous is None:
        init = tuple(ContainerState(container["name"]) for container in spec.get("initContainers") or ())
        containers = tuple(ContainerState(container["name"]) for container in spec["containers"])
        previous = PodState(now, now, init, containers, on_board=on_board)
    if reason in (CAPABILITY_FAILURE, CONFIG_ERROR, IMAGE_ERROR):
        event = PodLifecycleEvent("Warning", "Failed", f"Error: {rejection.message}")
    else:
        event = PodLifecycleEvent("Warning", reason, rejection.message.removeprefix("Pod was rejected: "))
    if reason not in RETRY_SECONDS:
        return replace(previous, failure=rejection, blocked=None, admit_at=None), (event,)
    repeated = previous.blocked is not None and previous.blocked.message == rejection.message
    delay = RETRY_SECONDS[reason]
    if reason == FAILED_MOUNT:  # A claim is often bound just after its pod is scheduled.
        delay = min(delay, max(0.1, now - previous.started))
    return replace(previous, blocked=rejection, admit_at=now + delay), () if repeated else (event,)


def advance(pod: JsonObject, state: PodState, now: float) -> AdvanceResult:
    """Return a pod's new state and events after applying all transitions that are due by `now`."""
    events: list[PodLifecycleEvent] = []
    behavior = parse_behavior(pod)
    if state.stopping_since is None and pod["metadata"].get("deletionTimestamp"):
        state = replace(state, stopping_since=now)
        events.extend(build_killing_events(pod, state))
    while (due := _find_next_transition_time(pod, state, behavior)) is not None and due <= now:
        state = _step_pod(pod, state, behavior, max(due, state.updated_at), events)
    state = replace(state, updated_at=max(now, state.updated_at))
    if state.stopping_since is not None and state.is_terminal:
        return AdvanceResult(state, tuple(events), can_delete=True)
    times = [time for time in (due, state.admit_at, _find_next_ready_time(state, behavior)) if time is not None]
    return AdvanceResult(state, tuple(events), min(times, default=None))


def fail_after_power_loss(state: PodState, stopped_at: float, now: float) -> tuple[PodState, PodLifecycleEvent]:
    """Return the state and warning event of a pod whose node lost power at `stopped_at`.

    The pod is marked as failed and as stopping, so that the kubelet deletes it.
    """
    lost = replace(
        state,
        init_containers=tuple(_power_off_container(container, stopped_at) for container in state.init_containers),
        containers=tuple(_power_off_container(container, stopped_at) for container in state.containers),
        stopping_since=now,
        failure=POWER_LOSS_FAILURE,
        admit_at=None,
        blocked=None,
        updated_at=now,
    )
    return lost, PodLifecycleEvent("Warning", POWER_LOSS_FAILURE.reason, POWER_LOSS_FAILURE.message)


def _power_off_container(container: ContainerState, stopped_at: float) -> ContainerState:
    if container.running_since is None:
        return _stop_container(container, stopped_at)
    terminated = TerminatedState(EXIT_POWER_LOSS, container.running_since, max(stopped_at, container.running_since))
    return replace(container, running_since=None, terminated=terminated)


def compute_state_after_board_reboot(state: PodState, stopped_at: float, now: float, message: str = "") -> PodState:
    """Return a pod's state after its board has rebooted.

    An unfinished pod waits to be admitted again, regardless of its restart policy. A finished pod is unchanged.
    """
    if state.is_terminal:
        return state
    (container,) = state.containers
    last = container.last_terminated
    if (since := container.running_since) is not None:
        last = TerminatedState(EXIT_POWER_LOSS, since, max(stopped_at, since), message)
    if last is not None:
        container = ContainerState(container.name, last_terminated=last, restarts=container.restarts, waiting_until=now)
    return replace(state, containers=(container,), admit_at=now, updated_at=now)


def restart_after_reset(
    pod: JsonObject, state: PodState, reset_at: float, now: float, message: str = BROWNOUT_MESSAGE
) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """Return a pod's state and events after its node has rebooted. `state` must be advanced to `reset_at`.

    On a board, an unfinished pod waits to be admitted again. On other nodes, containers restart as their restart
    policies allow. The restart backoff is reset in both cases.
    """
    if state.on_board:
        return compute_state_after_board_reboot(state, reset_at, now, message), ()
    if state.is_terminal or state.blocked is not None:
        return state, ()
    events = [PodLifecycleEvent("Normal", "SandboxChanged", "Pod sandbox changed, it will be killed and re-created.")]
    spec = pod["spec"]

    def restart(container: JsonObject, before: ContainerState, *, init: bool = False) -> ContainerState:
        terminated = before.last_terminated
        if before.running_since is not None:
            terminated = TerminatedState(EXIT_POWER_LOSS, before.running_since, reset_at, message)
        if before.terminated is not None or terminated is None:
            return before
        restartable = is_sidecar(container) or should_restart(pod, container, terminated.code)
        if not restartable or state.stopping_since is not None:
            return replace(before, running_since=None, waiting_until=None, terminated=terminated, last_terminated=None)
        events.extend(_build_start_events(container, init))
        return ContainerState(before.name, running_since=now, last_terminated=terminated, restarts=before.restarts + 1)

    init = tuple(
        restart(*pair, init=True) for pair in zip(spec.get("initContainers") or (), state.init_containers, strict=True)
    )
    containers = tuple(restart(*pair) for pair in zip(spec["containers"], state.containers, strict=True))
    after = replace(state, init_containers=init, containers=containers, updated_at=now)
    if after.is_terminal:
        return _stop_pod(after, now), ()
    return after, tuple(events)


def is_sidecar(container: JsonObject) -> bool:
    """Return whether an init container is a sidecar."""
    return container.get("restartPolicy") == "Always"


def _find_next_transition_time(pod: JsonObject, state: PodState, behavior: PodBehavior) -> float | None:
    return None if state.is_terminal else min(_iter_transition_times(pod, state, behavior), default=None)


def _iter_transition_times(pod: JsonObject, state: PodState, behavior: PodBehavior) -> Iterator[float]:
    if state.stopping_since is not None:
        yield state.stopping_since + _compute_pre_stop_seconds(pod, state)
    deadline = _compute_deadline(pod, state)
    if deadline is not None:
        yield deadline
    for spec, container in zip(pod["spec"]["containers"], state.containers, strict=True):
        if container.waiting_until is not None and state.stopping_since is None and not state.on_board:
            yield container.waiting_until
        seconds = get_run_duration(pod, spec, behavior)
        if container.running_since is not None and seconds is not None:
            yield container.running_since + seconds


def _find_next_ready_time(state: PodState, behavior: PodBehavior) -> float | None:
    times = [c.running_since + behavior.ready_after for c in state.containers if c.running_since is not None]
    return min((time for time in times if time > state.updated_at), default=None)


def _compute_deadline(pod: JsonObject, state: PodState) -> float | None:
    seconds = pod["spec"].get("activeDeadlineSeconds")
    return None if seconds is None else state.started + float(seconds)


def _compute_pre_stop_seconds(pod: JsonObject, state: PodState) -> float:
    """Return the longest preStop sleep of a pod's containers, limited to its grace period.

    Return 0 if a temporary rejection is keeping the containers from starting.
    """
    if state.blocked is not None:
        return 0.0
    grace = pod["metadata"].get("deletionGracePeriodSeconds", 30)
    sleeps = [0.0]
    for container in pod["spec"]["containers"]:
        sleep = ((container.get("lifecycle") or {}).get("preStop") or {}).get("sleep") or {}
        sleeps.append(float(sleep.get("seconds", 0)))
    return min(float(grace), max(sleeps))


def _step_pod(
    pod: JsonObject, state: PodState, behavior: PodBehavior, now: float, events: list[PodLifecycleEvent]
) -> PodState:
    """Return a pod's state after the transitions that are due at `now`, and append their events to `events`."""
    if state.stopping_since is not None and state.stopping_since + _compute_pre_stop_seconds(pod, state) <= now:
        return _stop_pod(state, now)
    if state.on_board:
        return _exit_on_board(pod, state, behavior.exit_code, now, events)
    deadline = _compute_deadline(pod, state)
    if deadline is not None and deadline <= now:
        message = "Pod was active on the node longer than the specified deadline"
        events.append(PodLifecycleEvent("Normal", "DeadlineExceeded", message))
        events.extend(build_killing_events(pod, state))
        return replace(_stop_pod(state, now), failure=Rejection("DeadlineExceeded", message))
    containers = tuple(
        _step_container(pod, spec, container, behavior, now, events)
        for spec, container in zip(pod["spec"]["containers"], state.containers, strict=True)
    )
    state = replace(state, containers=containers, updated_at=now)
    return _stop_pod(state, now) if state.is_terminal else state  # Sidecars stop with the main containers.


def _exit_on_board(
    pod: JsonObject, state: PodState, code: int, now: float, events: list[PodLifecycleEvent]
) -> PodState:
    (container,), (spec,) = state.containers, pod["spec"]["containers"]
    terminated = TerminatedState(code, container.running_since or now, now, reason=_BOARD_EXIT_REASONS.get(code, ""))
    if should_restart(pod, spec, code):
        container = _restart_container(pod, spec, container, terminated, events, INITIAL_BACKOFF)
    else:
        event_type, reason = ("Warning", "Failed") if code else ("Normal", "Completed")
        events.append(PodLifecycleEvent(event_type, reason, f"Container {container.name} exited with code {code}"))
        container = replace(container, running_since=None, terminated=terminated)
    return replace(state, containers=(container,), admit_at=container.waiting_until, updated_at=now)


def _step_container(
    pod: JsonObject,
    spec: JsonObject,
    container: ContainerState,
    behavior: PodBehavior,
    now: float,
    events: list[PodLifecycleEvent],
) -> ContainerState:
    if container.waiting_until is not None and container.waiting_until <= now:
        events.extend(_build_start_events(spec))
        return replace(container, running_since=now, waiting_until=None, restarts=container.restarts + 1)
    seconds = get_run_duration(pod, spec, behavior)
    if container.running_since is None or seconds is None or container.running_since + seconds > now:
        return container
    terminated = TerminatedState(behavior.exit_code, container.running_since, now)
    if should_restart(pod, spec, terminated.code):
        return _restart_container(pod, spec, container, terminated, events)
    return replace(container, running_since=None, terminated=terminated)


def should_restart(pod: JsonObject, spec: JsonObject, code: int) -> bool:
    """Return whether to restart a container that exited with `code`. A terminating pod never restarts one.

    The container's `restartPolicyRules` take precedence, then its `restartPolicy`, then the pod's.
    """
    if pod["metadata"].get("deletionTimestamp"):
        return False
    container_policy = spec.get("restartPolicy")
    if container_policy is not None and any(_rule_matches(rule, code) for rule in spec.get("restartPolicyRules") or ()):
        return True
    policy = container_policy or pod["spec"].get("restartPolicy", "Always")
    return policy == "Always" or (policy == "OnFailure" and code != 0)


def _rule_matches(rule: JsonObject, code: int) -> bool:
    """Return whether a `restartPolicyRules` entry matches the exit code."""
    codes = rule.get("exitCodes") or {}
    listed = code in (codes.get("values") or ())
    return listed if codes.get("operator") == "In" else not listed


def _restart_container(
    pod: JsonObject,
    spec: JsonObject,
    container: ContainerState,
    terminated: TerminatedState,
    events: list[PodLifecycleEvent],
    first_delay: float = 0.0,
) -> ContainerState:
    """Return the state of an exited container after restarting it immediately or starting its backoff.

    The resulting events are appended to `events`. `first_delay` is the delay in seconds before the first restart.
    """
    delay = _compute_next_backoff(container, terminated.finished - terminated.started) or first_delay
    container = replace(container, last_terminated=terminated, backoff=delay)
    if delay == 0.0:
        events.extend(_build_start_events(spec))
        return replace(container, running_since=terminated.finished, restarts=container.restarts + 1)
    message = f"Back-off restarting failed container {container.name} in pod {format_pod(pod)}"
    events.append(PodLifecycleEvent("Warning", "BackOff", message, _format_field_path(spec)))
    return replace(container, running_since=None, waiting_until=terminated.finished + delay)


def _compute_next_backoff(container: ContainerState, run_seconds: float) -> float:
    if container.backoff is None or run_seconds >= BACKOFF_RESET_SECONDS:
        return 0.0
    return min(MAX_BACKOFF, container.backoff * 2 or INITIAL_BACKOFF)


def _stop_pod(state: PodState, now: float) -> PodState:
    """Return a pod's state with all containers terminated and all pending restarts cancelled."""
    code = EXIT_SIGKILL if state.on_board else EXIT_SIGTERM
    return replace(
        state,
        init_containers=tuple(_stop_container(container, now, code) for container in state.init_containers),
        containers=tuple(_stop_container(container, now, code) for container in state.containers),
        updated_at=now,
        admit_at=None,
        blocked=None,
    )


def _stop_container(container: ContainerState, now: float, code: int = EXIT_SIGTERM) -> ContainerState:
    if container.running_since is not None:
        return replace(container, running_since=None, terminated=TerminatedState(code, container.running_since, now))
    if container.waiting_until is not None:
        return replace(container, waiting_until=None, terminated=container.last_terminated, last_terminated=None)
    if container.terminated is None:  # The container never started.
        return replace(container, terminated=TerminatedState(EXIT_SIGKILL, now, now, reason="ContainerStatusUnknown"))
    return container


def _build_start_events(spec: JsonObject, init: bool = False) -> Iterator[PodLifecycleEvent]:
    field = _format_field_path(spec, init)
    present = f'Container image "{spec.get("image", "")}" already present on machine and can be accessed by the pod'
    yield PodLifecycleEvent("Normal", "Pulled", present, field)
    yield PodLifecycleEvent("Normal", "Created", "Container created", field)
    yield PodLifecycleEvent("Normal", "Started", "Container started", field)


def build_killing_events(pod: JsonObject, state: PodState) -> Iterator[PodLifecycleEvent]:
    """Yield a Killing event for each running container."""
    spec = pod["spec"]
    specs = (*(spec.get("initContainers") or ()), *spec["containers"])
    for index, (container, container_state) in enumerate(
        zip(specs, (*state.init_containers, *state.containers), strict=True)
    ):
        if container_state.running_since is not None:
            message = f"Stopping container {container['name']}"
            yield PodLifecycleEvent(
                "Normal", "Killing", message, _format_field_path(container, index < len(state.init_containers))
            )


def _format_field_path(spec: JsonObject, init: bool = False) -> str:
    section = "initContainers" if init else "containers"
    return f"spec.{section}{{{spec['name']}}}"


def format_pod(pod: JsonObject) -> str:
    """Format a pod as `name_namespace(uid)`, as in kubelet messages."""
    meta = pod["metadata"]
    return f"{meta['name']}_{meta.get('namespace', '')}({meta.get('uid', '')})"


def format_backoff_message(pod: JsonObject, container: ContainerState) -> str:
    """Return the CrashLoopBackOff message of a waiting container."""
    delay = format_duration(container.backoff or 0.0)
    return f"back-off {delay} restarting failed container={container.name} pod={format_pod(pod)}"
