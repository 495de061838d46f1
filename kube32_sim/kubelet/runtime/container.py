"""One attempt of a container, and the view of its pod that the sandbox needs."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import inf
from typing import Literal, NamedTuple, Protocol

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior
from kube32_sim.storage.logs import Stream

HookKind = Literal["postStart", "preStop"]
EnvironmentSources = Mapping[tuple[str, str], JsonObject]  # the `data` of ConfigMaps and Secrets, by resource and name

START_ERROR = "StartError"  # the termination reason of a command that cannot be executed


class HookResult(NamedTuple):
    """Whether a lifecycle hook has succeeded, and the Unix time at which it ended."""

    success: bool
    time: float


_NO_HOOKS: Mapping[HookKind, HookResult | None] = {}  # shared, because most containers have none


class ProbeResult(NamedTuple):
    """The answer to a probe.

    Attributes:
        output: The text for the Unhealthy Event.
        stable: The answer stays the same until the sandbox calls `PodHandle.notify_files_changed`. The kubelet does not
            repeat a stable probe before then.
        errored: The probe could not be attempted, which never restarts a container.
    """

    success: bool
    output: str = ""
    stable: bool = True
    errored: bool = False


class ScriptExit(NamedTuple):
    """The exit code of a container's script, the Unix time at which it exited, and any special reason."""

    code: int
    time: float
    reason: str = ""


class PodHandle(Protocol):
    """A pod on a local node, as its containers and its sandbox see it."""

    pod_ip: str

    @property
    def host_ip(self) -> str: ...

    @property
    def clock(self) -> Clock: ...

    @property
    def pod(self) -> JsonObject:
        """The latest revision of the pod. Do not modify it, and do not keep it: decoded pods are large."""

    @property
    def containers(self) -> Mapping[str, Container]:
        """The latest attempt of each container that has started, by name and in start order."""

    def get_container_spec(self, name: str) -> JsonObject: ...

    def write_log(self, container: Container, data: bytes, stream: Stream, time: float) -> None:
        """Append a script's output to a container's log, unless another source sets the log."""

    def warn(self, text: str) -> None:
        """Tell the user that a real node would treat the pod differently."""

    def wake(self) -> None:
        """Make the kubelet sync the pod."""

    def warn_if_never_ending(self, container: Container) -> None:
        """Warn if a pod that is meant to finish never will, because a container's command is not run."""

    def notify_files_changed(self) -> None:
        """Report that the pod's files have changed, so that exec probes may have a different answer."""


class Container:
    """One attempt of a container. The sandbox reports what the container's script does through this object.

    Attributes:
        restart_count: The number of earlier attempts in this pod.
        started_at: The Unix time at which the attempt started.
        resumed: An earlier kubelet started the attempt, before a fork or a restart.
        running: The attempt has not ended.
        behavior: The ContainerBehavior that matched when the attempt started, as it was then.
        environment_sources: The data that its variables refer to, as it was before the attempt started, if known.
        logged_until: The log already has the output up to this Unix time, so a resumed script must not repeat it.
        runs_script: No other source keeps the command from running, and the sandbox has not fallen back.
        fallback_reason: Why the command is not run, as a clause such as "the sandbox has no program named curl".
        hooks: The lifecycle hooks that have started, each with its result once it has ended.
        script_exit: Set once the script has exited. A `ContainerBehavior` can keep the container running after that.
        termination_message: The contents of the container's `terminationMessagePath`.
    """

    __slots__ = (
        "_stop_callbacks",
        "behavior",
        "container_id",
        "environment_sources",
        "fallback_reason",
        "fell_back_at",
        "hooks",
        "logged_until",
        "name",
        "owner",
        "restart_count",
        "resumed",
        "running",
        "runs_script",
        "script_exit",
        "started_at",
        "termination_message",
    )

    def __init__(
        self, owner: PodHandle, name: str, restart_count: int, started_at: float, *, resumed: bool = False
    ) -> None:
        self.owner = owner
        self.name = name
        self.restart_count = restart_count
        self.started_at = started_at
        self.resumed = resumed
        self.running = True
        self.runs_script = False
        self.container_id = ""
        self.behavior: ContainerBehavior | None = None
        self.environment_sources: EnvironmentSources | None = None
        self.hooks = _NO_HOOKS
        self.logged_until = -inf
        self.fallback_reason = ""
        self.fell_back_at: float | None = None
        self.script_exit: ScriptExit | None = None
        self.termination_message = ""
        self._stop_callbacks: tuple[Callable[[], object], ...] = ()

    @property
    def spec(self) -> JsonObject:
        """The container's entry in the pod's `containers`, `initContainers` or `ephemeralContainers`."""
        return self.owner.get_container_spec(self.name)

    def write(self, data: bytes, stream: Stream, time: float) -> None:
        """Log what the script printed at a Unix time."""
        self.owner.write_log(self, data, stream, time)

    def exit(self, code: int, time: float, termination_message: str = "", reason: str = "") -> None:
        """Report that the script has exited. Do nothing if the attempt has already ended."""
        if self.running and self.script_exit is None:
            self.script_exit = ScriptExit(code, time, reason)
            self.termination_message = termination_message
            self.owner.wake()

    def fall_back(self, reason: str) -> None:
        """Report that the script cannot be run, or cannot continue. The default behavior applies instead."""
        self.runs_script = False
        self.fallback_reason = reason
        self.fell_back_at = self.owner.clock.now()
        self.owner.warn_if_never_ending(self)
        self.owner.wake()

    def on_stop(self, callback: Callable[[], object]) -> None:
        """Call `callback` when the attempt ends."""
        self._stop_callbacks += (callback,)

    def mark_stopped(self) -> None:
        """Record that the attempt has ended. Only the runtime calls this."""
        self.running = False
        for callback in self._stop_callbacks:
            callback()
        self._stop_callbacks = ()
