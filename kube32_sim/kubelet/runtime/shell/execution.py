"""The state that a script's thread shares with the event loop, and the handover between the two."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from kube32_sim.kubelet.runtime.shell.files import ContainerFiles, Volume
from kube32_sim.storage.logs import Stream

MAX_OUTPUT_BYTES = 10_000_000  # for a whole script; bashkit drops what follows without notice
MAX_BURST_BYTES = 2 << 20  # between two waits of a container's own script
MAX_BURST_CHUNKS = 20_000  # changes between stdout and stderr, each of which is a write to the log
MAX_SKIPPED_SLEEPS = 10
MAX_BACKLOG_BYTES = 16 << 10


@dataclass(frozen=True, slots=True)
class ProcessContext:
    """What all processes in one attempt of a container have in common.

    Attributes:
        user: None if it is only known not to be root.
        groups: The primary group, followed by the supplemental ones.
    """

    variables: Mapping[str, str]
    files: ContainerFiles
    hostname: str
    full_hostname: str
    user: int | None
    groups: tuple[int, ...]


class Sleep(NamedTuple):
    """The script waits until a Unix time, which may be infinite."""

    until: float


class ReadInput(NamedTuple):
    """The script waits for more of its standard input."""


class RefreshVolume(NamedTuple):
    """The script is about to read a volume that follows API objects."""

    volume: Volume


class Exited(NamedTuple):
    """The script has ended, or does nothing but wait for `delay` seconds, which may be infinite, before it ends.

    Attributes:
        start_error: Why the container runtime could not even start the command.
    """

    code: int
    delay: float = 0.0
    start_error: str = ""


class Abandoned(NamedTuple):
    """The sandbox cannot tell what the script does from here on.

    Attributes:
        reason: A clause such as "the sandbox has no program named curl".
        endless: The script exceeded a limit in a loop that has no exit.
    """

    reason: str
    endless: bool = False

    @property
    def exceeded_limit(self) -> bool:
        return "limit" in self.reason


Output = list[tuple[Stream, bytearray]]
Outcome = Exited | Abandoned
Request = Sleep | ReadInput | RefreshVolume | Outcome


class Execution:
    """One run of a command. Only one side, the script's thread or the event loop, uses it at a time.

    Attributes:
        container_name: Set only for a container's own command.
        interactive: Someone is watching, as with `exec`. Missing programs and files are then ordinary errors.
        unknown_path: The first path that an interactive script looked for, and that a real container might have.
        assumed_missing_path: A file that the script tested for and then created, and that a real container might have.
        time: The script's Unix time. It can be ahead of the clock, or behind it while a resumed script catches up.
        output: What the script has printed at `time`, and the event loop has not seen yet.
        log_output: Likewise, what a probe, hook or `exec` has written to the main process's output.
        backlog: The output of earlier times, if the script is ahead of the clock.
        may_run_ahead: Nothing but files can affect the script. Until it uses one, it need not wait when it sleeps.
        sent_signals: The signals that the script has sent to the container's main process, by name.
        received_signal: The name of a signal that the script must handle.
        traps: The signals for which the script may have a trap, each with whether the trap ignores the signal.
        endless: The script has a loop without an exit.
        repeatable: Running the command again gives the same result unless files are written.
        on_abort: Functions that cancel the script's shells.
    """

    def __init__(
        self,
        command: Sequence[str],
        context: ProcessContext,
        *,
        time: float,
        seed: int,
        container_name: str = "",
        interactive: bool = False,
        has_stdin: bool = False,
    ) -> None:
        self.command = command
        self.context = context
        self.time = time
        self.seed = seed
        self.container_name = container_name
        self.interactive = interactive
        self.unknown_path = ""
        self.assumed_missing_path = ""
        self.has_stdin = has_stdin
        self.stdin = bytearray()
        self.stdin_closed = not has_stdin
        self.output: Output = []
        self.log_output: Output = []
        self.backlog: list[tuple[float, Output]] = []
        self.may_run_ahead = False
        self.sent_signals: list[str] = []
        self.received_signal = ""
        self.traps: dict[str, bool] = {}
        self.endless = False
        self.repeatable = True
        self.changed_files = False
        self.cpu_seconds = 0.0
        self.outcome: Outcome | None = None
        self.request: Request = Sleep(-math.inf)
        self.on_abort: list[Callable[[], None]] = []
        self._printed = 0
        self._burst = 0
        self._script_turn = threading.Lock()
        self._script_turn.acquire()
        self._loop_turn = threading.Lock()
        self._loop_turn.acquire()

    def print(self, data: bytes, stream: Stream = "stdout", *, to_log: bool = False) -> None:
        if self.outcome is not None or not data:
            return
        output = self.log_output if to_log else self.output
        if output and output[-1][0] == stream:
            output[-1][1].extend(data)
        else:
            output.append((stream, bytearray(data)))
        self._printed += len(data)
        self._burst += len(data)
        too_fast = self._burst > MAX_BURST_BYTES and not self.interactive
        if too_fast or self._printed > MAX_OUTPUT_BYTES or len(output) > MAX_BURST_CHUNKS:
            self.exceed_limit("output")

    def end(self, outcome: Outcome) -> None:
        """Set the outcome unless there is one, and make the script unwind. Both sides may call this at any time."""
        if self.outcome is None:
            self.outcome = outcome
            for cancel in tuple(self.on_abort):
                cancel()

    def abandon(self, reason: str) -> None:
        self.end(Abandoned(reason))

    def exceed_limit(self, resource: str) -> None:
        self.end(Abandoned(f"the script exceeded the sandbox's limit on {resource}", endless=self.endless))

    def run_ahead(self, until: float) -> bool:
        """Skip a sleep, unless the script has to wait for the clock. This saves most switches between threads."""
        full = len(self.backlog) >= MAX_SKIPPED_SLEEPS or self._burst > MAX_BACKLOG_BYTES
        if full or not self.may_run_ahead or self.sent_signals or until == math.inf:
            return False
        self.backlog.append((self.time, self.output))
        self.output = []
        self.time = until
        return True

    def wait_for_clock(self) -> None:
        """Block the script's thread until the clock has reached the script's time."""
        if self.backlog:
            self.suspend(Sleep(self.time))

    def suspend(self, request: Request) -> None:
        """Hand over to the event loop, and block the script's thread until the request has been served."""
        if self.outcome is not None:
            return
        self._burst = 0
        self.request = request
        self._loop_turn.release()
        self._script_turn.acquire()

    def finish(self, outcome: Outcome) -> None:
        """Hand over to the event loop for the last time."""
        self.request = self.outcome = self.outcome or outcome
        if self._loop_turn.locked():
            self._loop_turn.release()

    def resume(self) -> None:
        """Let the script's thread continue. Called by the event loop."""
        if self._script_turn.locked():
            self._script_turn.release()

    def wait_for_request(self, timeout: float) -> bool:
        """Block the event loop until the script hands over. Return False after `timeout` real seconds."""
        return self._loop_turn.acquire(timeout=timeout)
