"""The interface between a container and its program, which `scripts/program.py` and `local/program.py` implement."""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.remote_command import ProcessStreams
from kube32_sim.storage.logs import LogChunk

MAX_TERMINATION_MESSAGE_LENGTH = 4096
SIGTERM = 15
START_ERROR_EXIT_CODE = 128
RUNC_ERROR_PREFIX = (
    "failed to create containerd task: failed to create shim task: OCI runtime create failed: runc create failed: "
    "unable to start container process: "
)


class ProgramExit(NamedTuple):
    """How a container's program ended at the Unix time `time`.

    Attributes:
        reason: Overrides the termination reason that follows from `code`.
        message: Overrides the termination message that the container wrote.
    """

    code: int
    time: float
    reason: str = ""
    message: str = ""


class StartFailure(NamedTuple):
    """How an attempt ends whose program cannot be started. `reason` and `message` are as in `ProgramExit`."""

    code: int
    reason: str = ""
    message: str = ""
    log: str = ""


class Program(Protocol):
    """Process 1 of one attempt of a container. Its results go to the program's `ProgramListener`."""

    def start(self) -> None:
        """Start the program, or continue it if an earlier kubelet started the attempt."""

    def signal(self, number: int) -> None: ...

    def kill(self) -> None:
        """End the program and all its processes, because the attempt has ended. It may have exited already."""

    async def forward_input(self, streams: ProcessStreams, *, close: bool) -> None:
        """Pass on an attached client's input, or return at once to discard it. With `close`, close stdin afterwards."""


class ProgramListener(Protocol):
    """Receives what a program does. Reports are ignored once the attempt has ended."""

    def write_log(self, chunks: Sequence[LogChunk]) -> None:
        """Log what the program has printed. No chunk is empty."""

    def report_exit(self, ended: ProgramExit) -> None: ...

    def give_up(self, reason: str) -> None:
        """Report that the program is not simulated from now on. `reason` is a clause that can follow "because"."""
