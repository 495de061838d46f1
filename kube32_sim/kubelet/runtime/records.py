"""What the runtime knows about a pod beyond its status. A restart loses it."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from math import inf
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior
from kube32_sim.kubelet.runtime.interface import Attempt, HookKind, HookResult, ProbeKind, ProbeResult
from kube32_sim.kubelet.runtime.mounted_sources import HeldSource, SourceKey, SourceVersions
from kube32_sim.kubelet.runtime.program import ProgramExit, StartFailure
from kube32_sim.kubelet.runtime.volumes import WritableVolume

if TYPE_CHECKING:
    from kube32_sim.kubelet.runtime.local.rules import LocalRule
    from kube32_sim.kubelet.runtime.scripts.inputs import ShellInputs
    from kube32_sim.kubelet.runtime.scripts.state import ShellState

EnvironmentSources = Mapping[tuple[str, str], JsonObject]  # the `data` of ConfigMaps and Secrets, by resource and name

# Most containers have no hooks and no exec probes. Their records share one empty mapping to save memory, so the fields
# that start with it are replaced instead of modified.
_EMPTY: Mapping[Any, Any] = {}


@dataclass(slots=True)
class ProbeRun:
    """The latest run of an exec probe, or of a probe that is sent to a local program.

    Attributes:
        due: The Unix time at which the probe was due.
        result: None until the probe has finished.
        is_outdated: Files have changed since the probe started, so another run could have another result.
    """

    due: float
    result: ProbeResult | None = None
    is_outdated: bool = False


@dataclass(slots=True)
class AttemptRecord:
    """One attempt of a container.

    Attributes:
        behavior: The ContainerBehavior that matched when the attempt started, as it was then.
        local_rule: The rule by which the attempt runs as a process on the host, if any.
        sent_probes: The probes that are really sent to that process.
        is_readiness_held: That process has not started yet, or may be about to crash on a port of the host.
        obstacle: Why the command is not run, as a clause that can follow "because", or "" if it is simulated.
        start_failure: Why the program could not be started. It overrides all sources of behavior.
        given_up_at: The Unix time at which the obstacle arose, if the program had started.
        is_startup_crash: Its behavior makes it fail at startup, so its assumed startup and readiness probes fail too.
        is_script_starting: Its pod has probes, and its script has not yet had its first turn, in which it might exit or
            turn out not to be simulated.
        lacks_history: The attempt started before a restart or a snapshot load, so what it did until then is unknown.
        failed_probe: The probe that failed until then, and keeps failing if it can no longer be evaluated.
        has_unknown_files: Something that is not simulated may have written to the container's own files.
        may_have_server: Something that was skipped or assumed, such as a hook, may have started a server in it.
        exit: Set once the program has exited. A ContainerBehavior can keep the container running after that.
        sigterm_at: The Unix time at which the program got SIGTERM.
        failed_request: If its script's latest request could not connect, the Service that it needs and why that failed.
        log_bytes: How much the attempt has logged.
        repeated_log_bytes: How much of the output that a resumed attempt writes again is still in its log, as it is in
            a copy of a template.
        probes: The latest run of each probe that is executed or sent.
        hooks: The results of the lifecycle hooks that have ended.
        environment_sources: The data that the variables refer to, as it was before the attempt started, if known.
        original_sources: The mounted objects that have changed since the attempt started, as they were then.
        shell_inputs: What `shell` is created from, once that has been read.
        shell: The files and processes, from the first command that the shell runs until the attempt ends.
    """

    attempt: Attempt
    behavior: ContainerBehavior | None
    local_rule: LocalRule | None = None
    sent_probes: tuple[ProbeKind, ...] = ()
    is_readiness_held: bool = False
    obstacle: str = ""
    start_failure: StartFailure | None = None
    given_up_at: float | None = None
    is_startup_crash: bool = False
    is_script_starting: bool = False
    lacks_history: bool = False
    failed_probe: ProbeKind | None = None
    has_unknown_files: bool = False
    may_have_server: bool = False
    is_running: bool = True
    exit: ProgramExit | None = None
    sigterm_at: float | None = None
    failed_request: str | None = None
    log_bytes: int = 0
    repeated_log_bytes: int = 0
    probes: Mapping[ProbeKind, ProbeRun] = field(default_factory=lambda: _EMPTY)
    hooks: Mapping[HookKind, HookResult] = field(default_factory=lambda: _EMPTY)
    environment_sources: EnvironmentSources | None = None
    original_sources: SourceVersions = field(default_factory=lambda: _EMPTY)
    shell_inputs: ShellInputs | None = None
    shell: ShellState | None = None

    def forget_files(self) -> None:
        self.has_unknown_files = True
        if self.shell is not None:
            self.shell.add_unknown_writer()


@dataclass(slots=True)
class PodRecord:
    """One pod on one node.

    Attributes:
        attempts: The latest attempt of each container that has started, by name.
        volumes: The writable volumes that belong to the pod and have been used, by name.
        notices: What the user has been told is not run, by container name and by what it is, such as "command".
        new_notices: The messages of the NotSimulated Events that the kubelet has not collected yet.
        has_lost_state: A restart or a snapshot load has lost files or scripts.
        pod_ip: The pod's address, or "" until the kubelet has assigned one.
        environment_sources: The data that the kubelet read when it last checked the containers' variables.
        start_failures: The containers that could not start when the kubelet last checked, by name.
        lacks_handler: The module that a board has loaded cannot answer probes. None if it has loaded none.
        synced_at: The Unix time of the latest sync of the volumes that was not a periodic one.
        held_sources: The mounted objects whose changes the volumes may not show yet.
        earlier_failures: How many pods of the pod's Job had failed before it, or None until that matters.
        is_release_hook: The pod belongs to a Helm hook other than a test, or None until that matters.
    """

    attempts: dict[str, AttemptRecord] = field(default_factory=dict)
    volumes: dict[str, WritableVolume] = field(default_factory=dict)
    notices: dict[tuple[str, str], str] = field(default_factory=dict)
    new_notices: tuple[str, ...] = ()
    has_lost_state: bool = False
    pod_ip: str = ""
    environment_sources: EnvironmentSources | None = None
    start_failures: Mapping[str, StartFailure] | None = None
    lacks_handler: bool | None = None
    synced_at: float = 0.0
    held_sources: Mapping[SourceKey, HeldSource] = field(default_factory=lambda: _EMPTY)
    earlier_failures: int | None = None
    is_release_hook: bool | None = None

    def list_held_versions(self, now: float) -> SourceVersions:
        """Return the outdated versions of ConfigMaps and Secrets that the pod's volumes show at `now`."""
        return {key: held.version for key, held in self.held_sources.items() if now < held.until}

    def hold_source(self, key: SourceKey, previous: JsonObject | None, now: float, until: float) -> None:
        """Record that a mounted object has changed from `previous`, and that the volumes show that at `until`."""
        version = self.list_held_versions(now).get(key, previous)
        self.held_sources = {**self.held_sources, key: HeldSource(version, until)}
        for attempt in self.attempts.values():
            if attempt.is_running:
                attempt.original_sources = {key: version, **attempt.original_sources}

    def sync_volumes(self, now: float) -> None:
        """Show the current ConfigMaps and Secrets in the volumes, except for required ones that have been deleted."""
        self.synced_at = now
        if self.held_sources:
            self.held_sources = {key: held for key, held in self.held_sources.items() if held.until == inf}
