"""The files and processes of one attempt, in the form in which a fork inherits them."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import NamedTuple

from kube32_sim.kubelet.runtime.interface import HookKind, ProbeKind
from kube32_sim.shell import Container, Fork, Session, Volume

TERMINATION_LOG = "termination-log"


class LazyVolume(NamedTuple):
    """The name of a pod's volume that is filled on demand, and a hash of the files with which it was last filled."""

    name: str
    digest: int | None = None


@dataclass(slots=True)
class RunningProbe:
    """An exec probe that has not finished. It times out at the Unix time `deadline`."""

    session: Session
    deadline: float
    output: bytes = b""
    has_read_api_objects: bool = False


@dataclass(slots=True)
class ShellState:
    """What the shell knows about one attempt of a container.

    Attributes:
        variables: The manifest's variables, to which `$(VAR)` can refer. None is an unknown value.
        root: The image's files and the writable layer.
        kubelet_files: The volume with `TERMINATION_LOG`, which the kubelet creates anew for each attempt.
        main: The container's own command, if the shell runs it.
        hooks: The lifecycle hooks that have started.
        sessions: All sessions that have processes, in the order of their start. The values are unused.
    """

    container: Container
    variables: dict[str, str | None]
    root: Volume
    kubelet_files: Volume
    lazy_volumes: dict[Volume, LazyVolume]
    main: Session | None = None
    hooks: dict[HookKind, Session] = field(default_factory=dict)
    probes: dict[ProbeKind, RunningProbe] = field(default_factory=dict)
    sessions: dict[Session, None] = field(default_factory=dict)

    def add_unknown_writer(self) -> None:
        """Record that a command which is not simulated may write to the container's own files from now on."""
        self.root.has_unknown_writer = True
        self.root.notify()

    def read_termination_message(self, max_bytes: int) -> str:
        return (self.kubelet_files.read_file(TERMINATION_LOG, max_bytes) or b"").decode(errors="replace")

    def release(self) -> None:
        """Kill all processes, and give the container's own files back to the cluster's budget."""
        self.container.kill()
        for volume in (self.root, self.kubelet_files):
            volume.clear()

    def copy(self, fork: Fork) -> ShellState:
        return replace(
            self,
            container=fork.copy_container(self.container),
            root=fork.copy_volume(self.root),
            kubelet_files=fork.copy_volume(self.kubelet_files),
            lazy_volumes={fork.copy_volume(volume): lazy for volume, lazy in self.lazy_volumes.items()},
            main=self.main and fork.copy_session(self.main),
            hooks={kind: fork.copy_session(session) for kind, session in self.hooks.items()},
            probes={kind: replace(run, session=fork.copy_session(run.session)) for kind, run in self.probes.items()},
            sessions=dict.fromkeys(map(fork.copy_session, self.sessions)),
        )
