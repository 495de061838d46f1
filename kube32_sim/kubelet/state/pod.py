"""Where a pod and its containers are in their lifecycle. These types are immutable, and times are Unix timestamps."""

from collections.abc import Iterable
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.runtime.interface import Attempt, AttemptPlan, ProbeKind, ProbeRequest
from kube32_sim.kubelet.state.rejection import Rejection

CRASH_LOOP_BACK_OFF = "CrashLoopBackOff"
STATUS_UNKNOWN = "ContainerStatusUnknown"
IMAGE_PULL_BACK_OFF = "ImagePullBackOff"
INVALID_IMAGE_NAME = "InvalidImageName"
NEVER_PULL = "ErrImageNeverPull"
PULL_ERROR_SECONDS = 2.0  # time until the next sync of a real kubelet replaces ErrImagePull with ImagePullBackOff

EXIT_SIGKILL = 137
EXIT_SIGTERM = 143
EXIT_POWER_LOSS = 255  # reported when no kubelet observed the exit


PROBE_FIELDS: dict[ProbeKind, str] = {
    "startup": "startupProbe",
    "readiness": "readinessProbe",
    "liveness": "livenessProbe",
}


class TerminatedState(NamedTuple):
    """The outcome of a finished attempt. `reason` overrides Completed or Error."""

    code: int
    started: float
    finished: float
    message: str = ""
    reason: str = ""
    container_id: str = ""


class Waiting(NamedTuple):
    """Why a container whose turn has come is not running.

    Attributes:
        reason: The reason to report, or "" for ContainerCreating or PodInitializing.
        image: The image that the wait applies to. A new image ends the wait.
        until: The end of the wait, or None if it ends when its cause does.
        pulling_since: The start of the image pull that is in progress, if any.
        pull_backoff: The delay after the latest failed pull, in seconds.
        failing_since: When a ContainerBehavior began to keep the container from being created.
    """

    reason: str
    message: str = ""
    image: str = ""
    until: float | None = None
    pulling_since: float | None = None
    pull_backoff: float = 0.0
    failing_since: float | None = None


class Stop(NamedTuple):
    """A request to stop a running container.

    Attributes:
        signal_at: When the container gets SIGTERM, after any preStop hook.
        deadline: The end of the grace period.
        held: The container is a sidecar that gets no signal until the containers that started after it have exited.
        restart: Start the container again regardless of its restart policy, because its definition has changed.
        in_pre_stop: The container's preStop command is running. `signal_at` is the deadline until it has ended.
    """

    signal_at: float
    deadline: float
    held: bool = False
    restart: bool = False
    in_pre_stop: bool = False


class Termination(NamedTuple):
    """The kubelet's own decision, made at `requested_at`, to end a pod.

    Attributes:
        grace: The seconds that the containers get to stop, unless the pod's grace period is shorter.
        is_disruption: The pod is not to blame, and gets the DisruptionTarget condition.
    """

    reason: str
    message: str
    requested_at: float
    grace: float
    is_disruption: bool


class ProbeState(NamedTuple):
    """The state of one probe of a running container.

    Attributes:
        passing: The probe's verdict, after applying its thresholds.
        successes: The number of consecutive successes.
        failures: The number of consecutive failures.
        due: The time of the next probe, or None while probing could not change anything.
        requested: The runtime is running the probe that was due at `due`.
    """

    kind: ProbeKind
    passing: bool
    successes: int = 0
    failures: int = 0
    due: float | None = None
    requested: bool = False


class ContainerState(NamedTuple):
    """The state of one container: running, waiting, terminated or, if none of these, not yet at its turn.

    Attributes:
        terminated: The attempt that has ended. It is the final one, unless `restart_at` is set.
        last_terminated: The attempt before the latest or pending restart.
        backoff: Delay of the latest restart in seconds, or None before the first.
        image: The image with which the container last started, even if the spec has changed since.
        in_post_start: The container's postStart hook is running, or has failed.
        injected_exit: How a fault has ended the running attempt, whatever the runtime says.
        restart_at: When the container starts again. It is set only until the exit has been reported.
    """

    name: str
    running: Attempt | None = None
    waiting: Waiting | None = None
    terminated: TerminatedState | None = None
    last_terminated: TerminatedState | None = None
    restarts: int = 0
    backoff: float | None = None
    image: str = ""
    ready: bool = False
    probes: tuple[ProbeState, ...] = ()
    stop: Stop | None = None
    in_post_start: bool = False
    injected_exit: AttemptPlan | None = None
    restart_at: float | None = None

    @property
    def started(self) -> bool:
        """Whether the container is running and has passed its postStart hook and startup probe, if it has them."""
        if self.running is None or self.in_post_start:
            return False
        return all(probe.passing for probe in self.probes if probe.kind == "startup")

    @property
    def succeeded(self) -> bool:
        return self.terminated is not None and self.terminated.code == 0

    def end_attempt(self, terminated: TerminatedState) -> ContainerState:
        """Return the state of the container after it has terminated."""
        return ContainerState(
            self.name,
            terminated=terminated,
            last_terminated=self.last_terminated,
            restarts=self.restarts,
            backoff=self.backoff,
            image=self.image,
        )

    def wait_for_restart(self, terminated: TerminatedState, until: float, backoff: float | None) -> ContainerState:
        """Return the state of the container after an attempt that is followed by another one at `until`."""
        return ContainerState(
            self.name,
            waiting=Waiting(CRASH_LOOP_BACK_OFF, image=self.image, until=until),
            last_terminated=terminated,
            restarts=self.restarts,
            backoff=backoff,
            image=self.image,
        )

    def cancel_restart(self) -> ContainerState:
        """Return the state of a container that is not running after any pending restart has been cancelled."""
        if self.terminated is not None or self.last_terminated is None:
            return self
        return self.end_attempt(self.last_terminated)._replace(last_terminated=None)


class PodState(NamedTuple):
    """The kubelet's state for one pod, current as of `updated_at`.

    Attributes:
        passed_init_containers: The number of init containers that have completed or, for sidecars, started.
        sandbox_at: When the pod's sandbox will be ready, while it is being created.
        stopping_since: When the kubelet began to stop the pod, because it was deleted, has failed or is done.
        is_phase_held: The pod's outcome is decided and shows in its conditions, but its phase does not change until
            the sandbox has stopped.
        is_terminal: No container is running, and none will start.
        finished_at: When a pod on a Linux node became terminal.
        failure: Set after a final rejection, an exceeded deadline or power loss.
        termination: Set once the pod is evicted or its node shuts down.
        admit_at: Time of the next admission attempt, if the pod or one of its containers waits for one. It is
            infinite while the attempts are paused.
        blocked: The rejection that keeps all containers from starting, if admission will be retried.
        config_errors: On a Linux node, the containers that cannot be configured or created.
        pending_resize: Why the resources in the spec have not been allocated, if they have not.
    """

    started: float
    updated_at: float
    init_containers: tuple[ContainerState, ...]
    containers: tuple[ContainerState, ...]
    ephemeral_containers: tuple[ContainerState, ...] = ()
    passed_init_containers: int = 0
    sandbox_at: float | None = None
    stopping_since: float | None = None
    is_phase_held: bool = False
    is_terminal: bool = False
    finished_at: float = 0.0
    failure: Rejection | None = None
    termination: Termination | None = None
    admit_at: float | None = None
    blocked: Rejection | None = None
    config_errors: tuple[Rejection, ...] = ()
    pending_resize: Rejection | None = None

    @property
    def is_initialized(self) -> bool:
        return self.passed_init_containers == len(self.init_containers)

    @property
    def all_containers(self) -> tuple[ContainerState, ...]:
        """The init, regular and ephemeral containers, in that order."""
        return self.init_containers + self.containers + self.ephemeral_containers

    def with_containers(self, containers: tuple[ContainerState, ...]) -> PodState:
        """Return the state with new values for `all_containers`. Additional entries are ephemeral containers."""
        first_regular = len(self.init_containers)
        first_ephemeral = first_regular + len(self.containers)
        return self._replace(
            init_containers=containers[:first_regular],
            containers=containers[first_regular:first_ephemeral],
            ephemeral_containers=containers[first_ephemeral:],
        )


class PodLifecycleEvent(NamedTuple):
    """An Event to record. `field` is the container's field path, or "" for the pod itself."""

    type: str
    reason: str
    message: str
    field: str = ""


class AdvanceResult(NamedTuple):
    """A pod's new state, and what the kubelet must do about it.

    Attributes:
        checkpoints: The earlier states whose statuses must be published before that of `state`, in order.
        starts: The attempts that started, in order. Some may have ended already.
        requeue_at: The time of the next transition, if one is scheduled.
    """

    state: PodState
    events: tuple[PodLifecycleEvent, ...] = ()
    starts: tuple[Attempt, ...] = ()
    probe_requests: tuple[ProbeRequest, ...] = ()
    requeue_at: float | None = None
    can_delete: bool = False
    checkpoints: tuple[PodState, ...] = ()


def is_waiting_for_hook(containers: Iterable[ContainerState]) -> bool:
    """Return whether a postStart hook blocks a pod. Until it ends, the kubelet starts, stops and reports nothing."""
    return any(container.in_post_start for container in containers)


def create_pod_state(pod: JsonObject, now: float) -> PodState:
    """Return the state of a pod in which no container has started."""
    spec = pod["spec"]
    return PodState(
        started=now,
        updated_at=now,
        init_containers=tuple(ContainerState(container["name"]) for container in spec.get("initContainers") or ()),
        containers=tuple(ContainerState(container["name"]) for container in spec["containers"]),
    )


def create_probe_states(spec: JsonObject, *, started: bool = False, ready: bool = False) -> tuple[ProbeState, ...]:
    """Return the unscheduled states of the probes that a container defines, with the startup probe first."""
    passing = {"startup": started, "readiness": ready, "liveness": True}
    return tuple(ProbeState(kind, passing[kind]) for kind, field in PROBE_FIELDS.items() if spec.get(field))


def interrupt_attempt(attempt: Attempt, code: int, now: float, message: str = "") -> TerminatedState:
    """Return the outcome of an attempt that was cut short at `now`."""
    finished = max(now, attempt.started_at)
    return TerminatedState(code, attempt.started_at, finished, message, container_id=attempt.container_id)


def format_pod(pod: JsonObject) -> str:
    """Format a pod as `name_namespace(uid)`, as in kubelet messages."""
    meta = pod["metadata"]
    return f"{meta['name']}_{meta.get('namespace', '')}({meta.get('uid', '')})"
