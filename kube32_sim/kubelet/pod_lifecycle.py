"""The life of a pod on a board, as a pure state machine: what its containers have done, and what is due next.

A `PodState` is what a kubelet remembers of a pod.  `begin` starts one, `advance` moves it on to a point in time, from
due moment to due moment, so that it comes to the same whether it is looked at often or once.  `pod_status.py` prints
a life as `status` (and reads one back); `kubelet.py` keeps the lives of one board and talks to the API server.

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
from kube32_sim.kubelet.behavior import PodBehavior, behaviour_of, lasts

BACK_OFF = 10.0
MAX_BACK_OFF = 300.0
BACK_OFF_FORGOTTEN = 600.0
"""A container that ran this long starts its back-off anew."""
KILLED = 143
"""Exit code of a process that SIGTERM ended."""
POWER_LOST = 255
"""Exit code of a container that ended without a kubelet to see it."""
BROWNOUT = "Brownout detector was triggered"
"""What an ESP32 prints when its supply voltage has dropped, and it resets."""
LOST = Rejection("Terminated", "The board was switched off, and nothing is left of the pod")


@dataclass(frozen=True, slots=True)
class TerminatedState:
    """One finished run of a container.  message: what is known of its end besides."""

    code: int
    started: float
    finished: float
    message: str = ""


@dataclass(frozen=True, slots=True)
class ContainerState:
    """running: since when.  ended: the run that was the final one.  last: the latest run before a restart.

    waiting_until: when the back-off ends; None unless in back-off.  back_off: seconds that the latest restart waited,
    None before the first.
    A container with none of running, ended and waiting_until was never started.
    """

    name: str
    running: float | None = None
    ended: TerminatedState | None = None
    last: TerminatedState | None = None
    restarts: int = 0
    back_off: float | None = None
    waiting_until: float | None = None


@dataclass(frozen=True, slots=True)
class PodState:
    """seen: how far the life has been followed.  stopping: since when the pod is being deleted.

    failed: why the pod as a whole failed: refused at admission, past its deadline, or lost with its board.
    """

    started: float
    seen: float
    init: tuple[ContainerState, ...]
    containers: tuple[ContainerState, ...]
    stopping: float | None = None
    failed: Rejection | None = None

    @property
    def over(self) -> bool:
        """Nothing runs, and nothing will again."""
        return self.failed is not None or all(container.ended for container in self.containers)


@dataclass(frozen=True, slots=True)
class PodLifecycleEvent:
    """Something to tell as an event.  field: path of the container concerned, "" for the pod itself."""

    type: str
    reason: str
    message: str
    field: str = ""


@dataclass(frozen=True, slots=True)
class Advanced:
    """requeue_at: when to look again though nothing changes.  gone: stopped, the object can be removed."""

    life: PodState
    happenings: tuple[PodLifecycleEvent, ...] = ()
    requeue_at: float | None = None
    gone: bool = False


def begin(pod: JsonObject, now: float) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """A pod that the board takes on: its init containers are done, the others run."""
    spec = pod["spec"]
    happenings: list[PodLifecycleEvent] = []
    init = []
    for container in spec.get("initContainers") or ():
        happenings.extend(_starting(pod, container))
        if is_sidecar(container):
            init.append(ContainerState(container["name"], running=now))
        else:
            init.append(ContainerState(container["name"], ended=TerminatedState(0, now, now)))
    for container in spec["containers"]:
        happenings.extend(_starting(pod, container))
    containers = tuple(ContainerState(container["name"], running=now) for container in spec["containers"])
    return PodState(now, now, tuple(init), containers), tuple(happenings)


def refuse(pod: JsonObject, now: float, why: Rejection) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """A pod that the board does not take on: it has failed, and no container was started."""
    spec = pod["spec"]
    init = tuple(ContainerState(container["name"]) for container in spec.get("initContainers") or ())
    containers = tuple(ContainerState(container["name"]) for container in spec["containers"])
    message = why.message.removeprefix("Pod was rejected: ")
    return PodState(now, now, init, containers, failed=why), (PodLifecycleEvent("Warning", why.reason, message),)


def advance(pod: JsonObject, life: PodState, now: float) -> Advanced:
    """Follow a life up to `now`."""
    happenings: list[PodLifecycleEvent] = []
    behaviour = behaviour_of(pod)
    if life.stopping is None and pod["metadata"].get("deletionTimestamp"):
        life = replace(life, stopping=now)
        happenings.extend(killing(pod, life))
    while (due := _due(pod, life, behaviour)) is not None and due <= now:
        life = _step(pod, life, behaviour, max(due, life.seen), happenings)
    life = replace(life, seen=max(now, life.seen))
    if life.stopping is not None and life.over:
        return Advanced(life, tuple(happenings), gone=True)
    moments = [moment for moment in (due, _next_ready(life, behaviour)) if moment is not None]
    return Advanced(life, tuple(happenings), min(moments, default=None))


def lose(life: PodState, off: float, now: float) -> tuple[PodState, PodLifecycleEvent]:
    """The board was off since `off` and is back: it knows nothing of its pods any more, and they are to be removed."""
    lost = replace(
        life,
        init=tuple(_lost(container, off) for container in life.init),
        containers=tuple(_lost(container, off) for container in life.containers),
        stopping=now,
        failed=LOST,
        seen=now,
    )
    return lost, PodLifecycleEvent("Warning", LOST.reason, LOST.message)


def _lost(container: ContainerState, off: float) -> ContainerState:
    if container.running is None:
        return _stopped(container, off)
    ended = TerminatedState(POWER_LOST, container.running, max(off, container.running))
    return replace(container, running=None, ended=ended)


def reset(pod: JsonObject, life: PodState, off: float, now: float) -> tuple[PodState, tuple[PodLifecycleEvent, ...]]:
    """The chip was reset at `off` and has booted: what ran is started again where the pod's policy has it so.

    `life` has been followed up to `off`.  As with a kubelet's machine that was restarted, back-off begins anew.
    """
    if life.over:
        return life, ()
    happenings = [
        PodLifecycleEvent("Normal", "SandboxChanged", "Pod sandbox changed, it will be killed and re-created.")
    ]
    spec = pod["spec"]

    def again(container: JsonObject, before: ContainerState) -> ContainerState:
        ended = before.last if before.running is None else TerminatedState(POWER_LOST, before.running, off, BROWNOUT)
        if before.ended is not None or ended is None:
            return before
        if not (is_sidecar(container) or runs_again(pod, container, ended.code)) or life.stopping is not None:
            return replace(before, running=None, waiting_until=None, ended=ended, last=None)
        happenings.extend(_starting(pod, container))
        return ContainerState(before.name, running=now, last=ended, restarts=before.restarts + 1)

    init = tuple(again(*pair) for pair in zip(spec.get("initContainers") or (), life.init, strict=True))
    containers = tuple(again(*pair) for pair in zip(spec["containers"], life.containers, strict=True))
    after = replace(life, init=init, containers=containers, seen=now)
    if after.over:
        return _stop(after, now), ()
    return after, tuple(happenings)


def is_sidecar(container: JsonObject) -> bool:
    """An init container that keeps running beside the others."""
    return container.get("restartPolicy") == "Always"


def _due(pod: JsonObject, life: PodState, behaviour: PodBehavior) -> float | None:
    """When the next thing happens in this life."""
    return None if life.over else min(_moments(pod, life, behaviour), default=None)


def _moments(pod: JsonObject, life: PodState, behaviour: PodBehavior) -> Iterator[float]:
    if life.stopping is not None:
        yield life.stopping + _pre_stop_seconds(pod)
    deadline = _deadline(pod, life)
    if deadline is not None:
        yield deadline
    for spec, container in zip(pod["spec"]["containers"], life.containers, strict=True):
        if container.waiting_until is not None and life.stopping is None:
            yield container.waiting_until
        seconds = lasts(pod, spec, behaviour)
        if container.running is not None and seconds is not None:
            yield container.running + seconds


def _next_ready(life: PodState, behaviour: PodBehavior) -> float | None:
    moments = [c.running + behaviour.ready_after for c in life.containers if c.running is not None]
    return min((moment for moment in moments if moment > life.seen), default=None)


def _deadline(pod: JsonObject, life: PodState) -> float | None:
    seconds = pod["spec"].get("activeDeadlineSeconds")
    return None if seconds is None else life.started + float(seconds)


def _pre_stop_seconds(pod: JsonObject) -> float:
    """How long a pod that is deleted goes on: the longest sleep of its preStop hooks, within its grace period."""
    grace = pod["metadata"].get("deletionGracePeriodSeconds", 30)
    sleeps = [0.0]
    for container in pod["spec"]["containers"]:
        sleep = ((container.get("lifecycle") or {}).get("preStop") or {}).get("sleep") or {}
        sleeps.append(float(sleep.get("seconds", 0)))
    return min(float(grace), max(sleeps))


def _step(
    pod: JsonObject, life: PodState, behaviour: PodBehavior, now: float, happenings: list[PodLifecycleEvent]
) -> PodState:
    """What is due at one moment."""
    if life.stopping is not None and life.stopping + _pre_stop_seconds(pod) <= now:
        return _stop(life, now)
    deadline = _deadline(pod, life)
    if deadline is not None and deadline <= now:
        message = "Pod was active on the node longer than the specified deadline"
        happenings.append(PodLifecycleEvent("Normal", "DeadlineExceeded", message))
        happenings.extend(killing(pod, life))
        return replace(_stop(life, now), failed=Rejection("DeadlineExceeded", message))
    containers = tuple(
        _container_step(pod, spec, container, behaviour, now, happenings)
        for spec, container in zip(pod["spec"]["containers"], life.containers, strict=True)
    )
    life = replace(life, containers=containers, seen=now)
    return _stop(life, now) if life.over else life  # sidecars end with the containers


def _container_step(
    pod: JsonObject,
    spec: JsonObject,
    container: ContainerState,
    behaviour: PodBehavior,
    now: float,
    happenings: list[PodLifecycleEvent],
) -> ContainerState:
    if container.waiting_until is not None and container.waiting_until <= now:
        happenings.extend(_starting(pod, spec))
        return replace(container, running=now, waiting_until=None, restarts=container.restarts + 1)
    seconds = lasts(pod, spec, behaviour)
    if container.running is None or seconds is None or container.running + seconds > now:
        return container
    ended = TerminatedState(behaviour.exit_code, container.running, now)
    if runs_again(pod, spec, ended.code):
        return _restart(pod, spec, container, ended, happenings)
    return replace(container, running=None, ended=ended)


def runs_again(pod: JsonObject, spec: JsonObject, code: int) -> bool:
    """Whether a container that ended with this code is started again: by a rule of its own, its own policy, or the
    pod's, the first that there is."""
    if pod["metadata"].get("deletionTimestamp"):
        return False
    own = spec.get("restartPolicy")
    if own is not None and any(_applies(rule, code) for rule in spec.get("restartPolicyRules") or ()):
        return True
    policy = own or pod["spec"].get("restartPolicy", "Always")
    return policy == "Always" or (policy == "OnFailure" and code != 0)


def _applies(rule: JsonObject, code: int) -> bool:
    """Whether a rule, all of which restart, is about this exit code."""
    codes = rule.get("exitCodes") or {}
    among = code in (codes.get("values") or ())
    return among if codes.get("operator") == "In" else not among


def _restart(
    pod: JsonObject,
    spec: JsonObject,
    container: ContainerState,
    ended: TerminatedState,
    happenings: list[PodLifecycleEvent],
) -> ContainerState:
    """Start a container again, at once or after its back-off."""
    wait = _back_off(container, ended.finished - ended.started)
    if wait == 0.0:
        happenings.extend(_starting(pod, spec))
        return replace(container, running=ended.finished, last=ended, restarts=container.restarts + 1, back_off=wait)
    message = f"Back-off restarting failed container {container.name} in pod {pod_title(pod)}"
    happenings.append(PodLifecycleEvent("Warning", "BackOff", message, _field(pod, spec)))
    return replace(container, running=None, last=ended, waiting_until=ended.finished + wait, back_off=wait)


def _back_off(container: ContainerState, ran: float) -> float:
    if container.back_off is None or ran > BACK_OFF_FORGOTTEN:
        return 0.0
    return min(MAX_BACK_OFF, container.back_off * 2 or BACK_OFF)


def _stop(life: PodState, now: float) -> PodState:
    """End what still runs.  A container that waits for its restart has ended already: that run was its last."""
    return replace(
        life,
        init=tuple(_stopped(container, now) for container in life.init),
        containers=tuple(_stopped(container, now) for container in life.containers),
        seen=now,
    )


def _stopped(container: ContainerState, now: float) -> ContainerState:
    if container.running is not None:
        return replace(container, running=None, ended=TerminatedState(KILLED, container.running, now))
    if container.waiting_until is not None:
        return replace(container, waiting_until=None, ended=container.last, last=None)
    return container


def _starting(pod: JsonObject, spec: JsonObject) -> Iterator[PodLifecycleEvent]:
    field = _field(pod, spec)
    present = f'Container image "{spec.get("image", "")}" already present on machine and can be accessed by the pod'
    yield PodLifecycleEvent("Normal", "Pulled", present, field)
    yield PodLifecycleEvent("Normal", "Created", "Container created", field)
    yield PodLifecycleEvent("Normal", "Started", "Container started", field)


def killing(pod: JsonObject, life: PodState) -> Iterator[PodLifecycleEvent]:
    """What is told of a pod whose containers are being stopped."""
    spec = pod["spec"]
    specs = (*(spec.get("initContainers") or ()), *spec["containers"])
    for container, life_of_it in zip(specs, (*life.init, *life.containers), strict=True):
        if life_of_it.running is not None:
            message = f"Stopping container {container['name']}"
            yield PodLifecycleEvent("Normal", "Killing", message, _field(pod, container))


def _field(pod: JsonObject, spec: JsonObject) -> str:
    section = "containers" if spec in pod["spec"]["containers"] else "initContainers"
    return f"spec.{section}{{{spec['name']}}}"


def pod_title(pod: JsonObject) -> str:
    """As kubelet messages name a pod: `name_namespace(uid)`."""
    meta = pod["metadata"]
    return f"{meta['name']}_{meta.get('namespace', '')}({meta.get('uid', '')})"


def back_off_message(pod: JsonObject, container: ContainerState) -> str:
    """status message of a container that waits to be restarted."""
    wait = format_duration(container.back_off or 0.0)
    return f"back-off {wait} restarting failed container={container.name} pod={pod_title(pod)}"
