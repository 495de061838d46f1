"""The files and processes of one attempt."""

from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.shell import Container, Volume

TERMINATION_LOG = "termination-log"


class LazyVolume(NamedTuple):
    """The name of a pod's volume that is filled on demand, and a hash of the files with which it was last filled."""

    name: str
    digest: int | None = None


@dataclass(slots=True)
class ShellState:
    """What the shell knows about one attempt of a container.

    Attributes:
        variables: The manifest's variables, to which `$(VAR)` can refer. None is an unknown value.
        root: The image's files and the writable layer.
        kubelet_files: The volume with `TERMINATION_LOG`, which the kubelet creates anew for each attempt.
    """

    container: Container
    variables: dict[str, str | None]
    root: Volume
    kubelet_files: Volume
    lazy_volumes: dict[Volume, LazyVolume]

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
