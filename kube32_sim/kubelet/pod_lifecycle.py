"""The life of a pod on a board, as a pure state machine: what its containers have done, and what is due next.

A `PodState` is what a kubelet remembers of a pod.  `start_pod` starts one, `advance` moves it on to a point in time,
from due moment to due moment, so that it comes to the same whether it is looked at often or once.  `pod_status.py`
prints a life as `status` (and reads one back); `kubelet.py` keeps the lives of one board and talks to the API server.

Containers start at once; init containers are done at once, in their order.  How long the others run and how they end
is in the pod's annotations (`behavior.py`).  SIGTERM ends a container at once, after the sleep of a preStop hook.
Restarts wait as a kubelet's do: the first not at all, then 10 s, doubled up to 5 min.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.kubelet.admission import Rejection
from kube32_sim.kubelet.behavior import PodBehavior, parse_behavior, run_duration

INITIAL_BACKOFF = 10.0
MAX_BACKOFF = 300.0
BACKOFF_RESET_SECONDS = 600.0
"""A container that ran this long starts its back-off anew."""
EXIT_SIGTERM = 143
"""Exit code of a process that SIGTERM ended."""
EXIT_POWER_LOSS = 255
"""Exit code of a container that ended without a kubelet to see it."""
BROWNOUT_MESSAGE = "Brownout detector was triggered"
"""What an ESP32 prints when its supply voltage has dropped, and it resets."""
POWER_LOSS_FAILURE = Rejection("Terminated", "The board was switched off, and nothing is left of the pod")


@dataclass(frozen=True, slots=True)
class TerminatedState:
    """One finished run of a container.  message: what is known of its end besides."""

    code: int
    started: float
    finished: float
    message: str = ""


@dataclass(frozen=True, slots=True)
class ContainerState:
    """running_since: since when.  terminated: the run that was the final one.  last_terminated: the latest run before a
    restart.

    waiting_until: when the back-off ends; None unless in back-off.  backoff: seconds that the latest restart waited,
    None before the first.
    A container with none of running, ended and waiting_until was never started.
    """

    name: str
    running_since: float | None = None
    terminated: TerminatedState | None = None
    last_terminated: TerminatedState | None = None
    restarts: int = 0
    backoff: float | None = None
    waiting_until: float | None = None


@dataclass(frozen=True, slots=True)
class PodState:
    """seen: how far the life has been followed.  stopping_since: since when the pod is being deleted.

    failure: why the pod as a whole failed: refused at admission, past its deadline, or lost with its board.
    """

    started: float
    seen: float
    init: tuple[ContainerState, ...]
    containers: tuple[ContainerState, ...]
    stopping_since: float | None = None
    failure: Rejection | None = None

    @property
    def is_terminal(self) -> bool:
        """Nothing runs, and nothing will again."""
        return self.failure is not None or all(container.terminated for container in self.containers)


@dataclass(frozen=True, slots=True)
class PodLifecycleEvent:
    """Something to tell as an event.  field: path of the container concerned, "" for the pod itself."""

    type: str
    reason: str
    message: str
    field: str = ""


@dataclass(frozen=True, slots=True)
class AdvanceResult:
    """requeue_at: when to look again though nothing changes.  can_delete: stopped, the object can be removed."""

    state: PodState
    events: tuple[PodLifecycleEvent, ...] = ()
    requeue_at: float | None = None
    can_delete: bool = False


def start_pod(pod: JsonObject, now: float) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """A pod that the board takes on: its init containers are done, the others run."""
    spec = pod["spec"]
    events: list[PodLifecycleEvent] = []
    init = []
    for container in spec.get("initContainers") or ():
        events.extend(_start_events(pod, container))
        if is_sidecar(container):
            init.append(ContainerState(container["name"], running_since=now))
        else:
            init.append(ContainerState(container["name"], terminated=TerminatedState(0, now, now)))
    for container in spec["containers"]:
        events.extend(_start_events(pod, container))
    containers = tuple(ContainerState(container["name"], running_since=now) for container in spec["containers"])
    return PodState(now, now, tuple(init), containers), tuple(events)


def reject_pod(pod: JsonObject, now: float, why: Rejection) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """A pod that the board does not take on: it has failed, and no container was started."""
    spec = pod["spec"]
    init = tuple(ContainerState(container["name"]) for container in spec.get("initContainers") or ())
    containers = tuple(ContainerState(container["name"]) for container in spec["containers"])
    message = why.message.removeprefix("Pod was rejected: ")
    return PodState(now, now, init, containers, failure=why), (PodLifecycleEvent("Warning", why.reason, message),)


def advance(pod: JsonObject, state: PodState, now: float) -> AdvanceResult:
    """Follow a life up to `now`."""
    events: list[PodLifecycleEvent] = []
    behavior = parse_behavior(pod)
    if state.stopping_since is None and pod["metadata"].get("deletionTimestamp"):
        state = replace(state, stopping_since=now)
        events.extend(killing_events(pod, state))
    while (due := _next_transition_time(pod, state, behavior)) is not None and due <= now:
        state = _step_pod(pod, state, behavior, max(due, state.seen), events)
    state = replace(state, seen=max(now, state.seen))
    if state.stopping_since is not None and state.is_terminal:
        return AdvanceResult(state, tuple(events), can_delete=True)
    moments = [moment for moment in (due, _next_ready_time(state, behavior)) if moment is not None]
    return AdvanceResult(state, tuple(events), min(moments, default=None))


def fail_after_power_loss(state: PodState, off: float, now: float) -> tuple[PodState, PodLifecycleEvent]:
    """The board was off since `off` and is back: it knows nothing of its pods any more, and they are to be removed."""
    lost = replace(
        state,
        init=tuple(_power_off_container(container, off) for container in state.init),
        containers=tuple(_power_off_container(container, off) for container in state.containers),
        stopping_since=now,
        failure=POWER_LOSS_FAILURE,
        seen=now,
    )
    return lost, PodLifecycleEvent("Warning", POWER_LOSS_FAILURE.reason, POWER_LOSS_FAILURE.message)


def _power_off_container(container: ContainerState, off: float) -> ContainerState:
    if container.running_since is None:
        return _stop_container(container, off)
    terminated = TerminatedState(EXIT_POWER_LOSS, container.running_since, max(off, container.running_since))
    return replace(container, running_since=None, terminated=terminated)


def restart_after_reset(
    pod: JsonObject, state: PodState, off: float, now: float
) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """The chip was reset at `off` and has booted: what ran is started again where the pod's policy has it so.

    `state` has been followed up to `off`.  As with a kubelet's machine that was restarted, back-off begins anew.
    """
    if state.is_terminal:
        return state, ()
    events = [PodLifecycleEvent("Normal", "SandboxChanged", "Pod sandbox changed, it will be killed and re-created.")]
    spec = pod["spec"]

    def again(container: JsonObject, before: ContainerState) -> ContainerState:
        terminated = (
            before.last_terminated
            if before.running_since is None
            else TerminatedState(EXIT_POWER_LOSS, before.running_since, off, BROWNOUT_MESSAGE)
        )
        if before.terminated is not None or terminated is None:
            return before
        if (
            not (is_sidecar(container) or should_restart(pod, container, terminated.code))
            or state.stopping_since is not None
        ):
            return replace(before, running_since=None, waiting_until=None, terminated=terminated, last_terminated=None)
        events.extend(_start_events(pod, container))
        return ContainerState(before.name, running_since=now, last_terminated=terminated, restarts=before.restarts + 1)

    init = tuple(again(*pair) for pair in zip(spec.get("initContainers") or (), state.init, strict=True))
    containers = tuple(again(*pair) for pair in zip(spec["containers"], state.containers, strict=True))
    after = replace(state, init=init, containers=containers, seen=now)
    if after.is_terminal:
        return _stop_pod(after, now), ()
    return after, tuple(events)


def is_sidecar(container: JsonObject) -> bool:
    """An init container that keeps running beside the others."""
    return container.get("restartPolicy") == "Always"


def _next_transition_time(pod: JsonObject, state: PodState, behavior: PodBehavior) -> float | None:
    """When the next thing happens in this life."""
    return None if state.is_terminal else min(_transition_times(pod, state, behavior), default=None)


def _transition_times(pod: JsonObject, state: PodState, behavior: PodBehavior) -> Iterator[float]:
    if state.stopping_since is not None:
        yield state.stopping_since + _pre_stop_seconds(pod)
    deadline = _deadline(pod, state)
    if deadline is not None:
        yield deadline
    for spec, container in zip(pod["spec"]["containers"], state.containers, strict=True):
        if container.waiting_until is not None and state.stopping_since is None:
            yield container.waiting_until
        seconds = run_duration(pod, spec, behavior)
        if container.running_since is not None and seconds is not None:
            yield container.running_since + seconds


def _next_ready_time(state: PodState, behavior: PodBehavior) -> float | None:
    moments = [c.running_since + behavior.ready_after for c in state.containers if c.running_since is not None]
    return min((moment for moment in moments if moment > state.seen), default=None)


def _deadline(pod: JsonObject, state: PodState) -> float | None:
    seconds = pod["spec"].get("activeDeadlineSeconds")
    return None if seconds is None else state.started + float(seconds)


def _pre_stop_seconds(pod: JsonObject) -> float:
    """How long a pod that is deleted goes on: the longest sleep of its preStop hooks, within its grace period."""
    grace = pod["metadata"].get("deletionGracePeriodSeconds", 30)
    sleeps = [0.0]
    for container in pod["spec"]["containers"]:
        sleep = ((container.get("lifecycle") or {}).get("preStop") or {}).get("sleep") or {}
        sleeps.append(float(sleep.get("seconds", 0)))
    return min(float(grace), max(sleeps))


def _step_pod(
    pod: JsonObject, state: PodState, behavior: PodBehavior, now: float, events: list[PodLifecycleEvent]
) -> PodState:
    """What is due at one moment."""
    if state.stopping_since is not None and state.stopping_since + _pre_stop_seconds(pod) <= now:
        return _stop_pod(state, now)
    deadline = _deadline(pod, state)
    if deadline is not None and deadline <= now:
        message = "Pod was active on the node longer than the specified deadline"
        events.append(PodLifecycleEvent("Normal", "DeadlineExceeded", message))
        events.extend(killing_events(pod, state))
        return replace(_stop_pod(state, now), failure=Rejection("DeadlineExceeded", message))
    containers = tuple(
        _step_container(pod, spec, container, behavior, now, events)
        for spec, container in zip(pod["spec"]["containers"], state.containers, strict=True)
    )
    state = replace(state, containers=containers, seen=now)
    return _stop_pod(state, now) if state.is_terminal else state  # sidecars end with the containers


def _step_container(
    pod: JsonObject,
    spec: JsonObject,
    container: ContainerState,
    behavior: PodBehavior,
    now: float,
    events: list[PodLifecycleEvent],
) -> ContainerState:
    if container.waiting_until is not None and container.waiting_until <= now:
        events.extend(_start_events(pod, spec))
        return replace(container, running_since=now, waiting_until=None, restarts=container.restarts + 1)
    seconds = run_duration(pod, spec, behavior)
    if container.running_since is None or seconds is None or container.running_since + seconds > now:
        return container
    terminated = TerminatedState(behavior.exit_code, container.running_since, now)
    if should_restart(pod, spec, terminated.code):
        return _restart(pod, spec, container, terminated, events)
    return replace(container, running_since=None, terminated=terminated)


def should_restart(pod: JsonObject, spec: JsonObject, code: int) -> bool:
    """Whether a container that ended with this code is started again: by a rule of its own, its own policy, or the
    pod's, the first that there is."""
    if pod["metadata"].get("deletionTimestamp"):
        return False
    own = spec.get("restartPolicy")
    if own is not None and any(_rule_matches(rule, code) for rule in spec.get("restartPolicyRules") or ()):
        return True
    policy = own or pod["spec"].get("restartPolicy", "Always")
    return policy == "Always" or (policy == "OnFailure" and code != 0)


def _rule_matches(rule: JsonObject, code: int) -> bool:
    """Whether a rule, all of which restart, is about this exit code."""
    codes = rule.get("exitCodes") or {}
    among = code in (codes.get("values") or ())
    return among if codes.get("operator") == "In" else not among


def _restart(
    pod: JsonObject,
    spec: JsonObject,
    container: ContainerState,
    terminated: TerminatedState,
    events: list[PodLifecycleEvent],
) -> ContainerState:
    """Start a container again, at once or after its back-off."""
    wait = _next_backoff(container, terminated.finished - terminated.started)
    if wait == 0.0:
        events.extend(_start_events(pod, spec))
        return replace(
            container,
            running_since=terminated.finished,
            last_terminated=terminated,
            restarts=container.restarts + 1,
            backoff=wait,
        )
    message = f"Back-off restarting failed container {container.name} in pod {format_pod(pod)}"
    events.append(PodLifecycleEvent("Warning", "BackOff", message, _field_path(pod, spec)))
    return replace(
        container,
        running_since=None,
        last_terminated=terminated,
        waiting_until=terminated.finished + wait,
        backoff=wait,
    )


def _next_backoff(container: ContainerState, ran: float) -> float:
    if container.backoff is None or ran > BACKOFF_RESET_SECONDS:
        return 0.0
    return min(MAX_BACKOFF, container.backoff * 2 or INITIAL_BACKOFF)


def _stop_pod(state: PodState, now: float) -> PodState:
    """End what still runs.  A container that waits for its restart has ended already: that run was its last."""
    return replace(
        state,
        init=tuple(_stop_container(container, now) for container in state.init),
        containers=tuple(_stop_container(container, now) for container in state.containers),
        seen=now,
    )


def _stop_container(container: ContainerState, now: float) -> ContainerState:
    if container.running_since is not None:
        return replace(
            container, running_since=None, terminated=TerminatedState(EXIT_SIGTERM, container.running_since, now)
        )
    if container.waiting_until is not None:
        return replace(container, waiting_until=None, terminated=container.last_terminated, last_terminated=None)
    return container


def _start_events(pod: JsonObject, spec: JsonObject) -> Iterator[PodLifecycleEvent]:
    field = _field_path(pod, spec)
    present = f'Container image "{spec.get("image", "")}" already present on machine and can be accessed by the pod'
    yield PodLifecycleEvent("Normal", "Pulled", present, field)
    yield PodLifecycleEvent("Normal", "Created", "Container created", field)
    yield PodLifecycleEvent("Normal", "Started", "Container started", field)


def killing_events(pod: JsonObject, state: PodState) -> Iterator[PodLifecycleEvent]:
    """What is told of a pod whose containers are being stopped."""
    spec = pod["spec"]
    specs = (*(spec.get("initContainers") or ()), *spec["containers"])
    for container, life_of_it in zip(specs, (*state.init, *state.containers), strict=True):
        if life_of_it.running_since is not None:
            message = f"Stopping container {container['name']}"
            yield PodLifecycleEvent("Normal", "Killing", message, _field_path(pod, container))


def _field_path(pod: JsonObject, spec: JsonObject) -> str:
    section = "containers" if spec in pod["spec"]["containers"] else "initContainers"
    return f"spec.{section}{{{spec['name']}}}"


def format_pod(pod: JsonObject) -> str:
    """As kubelet messages name a pod: `name_namespace(uid)`."""
    meta = pod["metadata"]
    return f"{meta['name']}_{meta.get('namespace', '')}({meta.get('uid', '')})"


def backoff_message(pod: JsonObject, container: ContainerState) -> str:
    """status message of a container that waits to be restarted."""
    wait = format_duration(container.backoff or 0.0)
    return f"back-off {wait} restarting failed container={container.name} pod={format_pod(pod)}"
