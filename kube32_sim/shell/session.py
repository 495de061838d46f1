"""Run one command in a container, with the processes that it starts."""

import posixpath
from bisect import bisect_right
from collections.abc import Callable, Mapping, Sequence
from math import inf

from kube32_sim.shell.errors import NotSimulated, StartError, UnknownFailure, unsupported
from kube32_sim.shell.redaction import PUBLIC_TEXT, PublicText
from kube32_sim.shell.system.assumptions import AssumptionKind
from kube32_sim.shell.system.container import Container
from kube32_sim.shell.system.limits import BUFFER_BYTES, exceeded
from kube32_sim.shell.system.loader import PROGRAM_DIRECTORIES, start_command
from kube32_sim.shell.system.processes import Kernel, Program
from kube32_sim.shell.system.signals import KILLED, SIGKILL, SIGNALS
from kube32_sim.shell.system.streams import TIME_TOLERANCE, Output
from kube32_sim.shell.system.terminal import Console
from kube32_sim.shell.system.volumes import Volume
from kube32_sim.shell.text import from_unicode

# Each wake-up counts as this many steps, because the caller must set a timer and schedule a turn for it.
_WAKE_STEPS = 5


def _load_programs() -> Mapping[str, Program]:
    from kube32_sim.shell.programs import PROGRAMS

    return PROGRAMS


def is_simulated_program(word: str) -> bool:
    """Return whether a word names a simulated shell or utility, alone or in a standard directory."""
    directory, name = posixpath.split(word)
    return (not directory or directory in PROGRAM_DIRECTORIES) and name in _load_programs()


def list_simulated_programs() -> list[str]:
    """Return the names of the simulated shells and utilities."""
    return list(_load_programs())


class Session:
    """A container's command, an exec command, a probe or a hook, with the processes that it starts.

    Work takes no simulated time. Signals, input and the passing of time take effect only once every process waits, so
    results do not depend on how `run` is sliced. Nothing runs outside `run`.

    Attributes:
        result: The exit code, or why there is none. None until the command's own process has ended.
        background_error: Why the processes that outlived the command were given up, if they were.
        is_finished: No process is left. Background processes can outlive a command that is not process 1.
        wake_time: The Unix time at which `run` must be called next, or infinity.
        needs_exit_code: Clear this if it matters only whether the command succeeds. `result` may then be 1 for a
            failure whose exit code is unknown.
        pending_output: What the skipped rounds of a polling loop print, in order. It becomes output as time passes,
            but does not wake the session.
        on_wake: Called when `run` has new work for another reason than time, and when the session is killed. It must
            only take note, and not call `run`.
    """

    def __init__(
        self,
        container: Container,
        command: Sequence[str],
        now: float,
        *,
        template: Sequence[str] | None = None,
        is_main: bool = False,
        has_input: bool = False,
        has_terminal: bool = False,
        max_burst_output: int = 4 << 20,
    ) -> None:
        """Prepare to run a command, which starts in the first call of `run`.

        Args:
            template: The command before the caller put variables into it. Redacted messages repeat only this.
            is_main: The command's exit kills every process in the container. Unless the container shares a process
                namespace, the command is process 1, and ignores signals that it does not handle.
            has_input: Standard input stays open until `close_input`. Otherwise it is /dev/null.
            has_terminal: The streams are a terminal, which echoes and edits input. All output has descriptor 1.
            max_burst_output: The limit on bytes of output between two waits.
        """
        self.container = container
        self.command = tuple(command)
        self.template = self.command if template is None else template
        self.is_main = is_main
        self.has_input = has_input
        self.max_burst_output = max_burst_output
        self.on_wake: Callable[[], None] = lambda: None
        self.result: int | NotSimulated | StartError | None = None
        self.background_error: NotSimulated | None = None
        self.is_finished = False
        self.needs_exit_code = True
        self.wake_time = now
        self.pending_output: list[Output] = []

        self._output: list[Output] = []
        self._output_bytes = 0
        self._signals: list[tuple[int, int | None]] = []
        self._input = ""
        self._is_input_closed = False
        self._have_files_changed = False

        container.started_sessions += 1
        container.sessions[self] = None
        if is_main and not container.shares_process_namespace:
            container.pids[1] = self
        seed = f"{container.seed}/{container.started_sessions}"
        self._kernel = Kernel(container, self, _load_programs(), now, seed, self._note_file_change, is_main=is_main)
        self._console = Console(self._kernel, self._emit, max_burst_output, has_input, has_terminal)
        arguments = [from_unicode(word) for word in command]
        self._kernel.start(lambda process: start_command(process, arguments), self._console.open_streams())

    @property
    def stale_volume(self) -> Volume | None:
        """The volume that the caller must fill before the session can continue. See `Volume.is_stale`."""
        return self._kernel.access.stale_volume

    @property
    def has_written(self) -> bool:
        """Whether the command has changed a file."""
        return self._kernel.access.has_written

    @property
    def is_repeatable(self) -> bool:
        """Whether running the command again would give the same result as long as `Container.version` is the same.

        It would not if the command has changed a file, waited, sent a signal, used the time or a random number, or
        called a Service whose pods answer differently.
        """
        kernel = self._kernel
        return not (kernel.has_slept or kernel.volatile_calls or self.has_written or kernel.request_turns > 1)

    @property
    def has_used_network(self) -> bool:
        return self._kernel.last_request_time is not None

    @property
    def failed_request(self) -> str | None:
        """If the latest request could not connect, the Service that it needs and why that failed."""
        return self._kernel.failed_request

    @property
    def assumptions(self) -> Mapping[AssumptionKind, Sequence[str]]:
        """What the command has assumed about its image so far, as clauses that can follow "assumes that"."""
        return self._kernel.assumptions.by_kind

    @property
    def handles_signals(self) -> bool:
        """Whether a process has a trap for a signal other than SIGINT, which shells catch anyway."""
        return any(process.caught - {SIGNALS["INT"]} for process in self._kernel.processes)

    @property
    def steps(self) -> int:
        """The number of steps so far. A step takes about 20 microseconds."""
        return self._kernel.meter.steps

    @property
    def time(self) -> float:
        """The Unix time up to which the session has run. Once it has finished, this is when it did."""
        return self._kernel.meter.now

    @property
    def input_space(self) -> int:
        """The bytes that `write_input` accepts now. Only `run` makes more room."""
        return BUFFER_BYTES - len(self._input)

    def run(self, now: float, steps: int = 2000) -> bool:
        """Run for about `steps` steps, and return whether there is more to do at once.

        If `now` is after `wake_time`, the session catches up: each process wakes at the time that it asked for.
        """
        kernel = self._kernel
        first_step = kernel.meter.steps
        kernel.meter.pause_at = first_step + steps
        token = PUBLIC_TEXT.set(self._track_secrets())
        try:
            while not self.is_finished:
                is_paused = kernel.run()
                self._check_exit()
                if self.is_finished:
                    break
                # If the output buffer has just filled up, return so that the caller can read it. The writer then
                # continues at the same simulated time, instead of blocking.
                may_be_read = self._console.is_full and bool(self._output) and kernel.meter.steps > first_step
                if is_paused or may_be_read:
                    return True
                if not self._handle_events(now):
                    self.wake_time = kernel.find_deadline()
                    break
        except (NotSimulated, StartError) as error:
            self._finish(error.with_traceback(None))
        finally:
            PUBLIC_TEXT.reset(token)
        return False

    def _track_secrets(self) -> PublicText | None:
        """Return what messages may repeat, or None if the container can read no Secret.

        If it can, mark all its volumes, because the command may copy the Secret to one that other containers mount.
        """
        volumes = self.container.mounts.volumes
        if not any(volume.holds_secrets for volume in volumes):
            return None
        for volume in volumes:
            volume.holds_secrets = True
        return PublicText(lambda: [from_unicode(" ".join(self.template)), *self.container.iter_public_text()])

    def read_output(self) -> list[Output]:
        """Remove and return the output so far. Processes block once about 64 KiB are unread."""
        output = self._output
        self._output = []
        self._output_bytes = 0
        if output and self._console.is_full and not self.is_finished:
            self.on_wake()
        return output

    def write_input(self, data: bytes) -> int:
        """Add as much of `data` to standard input as `input_space` allows, and return how many bytes that was."""
        if self.is_finished or self._is_input_closed or not self.has_input:
            return len(data)
        accepted = data[: self.input_space]
        if accepted:
            self._input += accepted.decode("latin-1")
            self.on_wake()
        return len(accepted)

    def close_input(self) -> None:
        self._is_input_closed = True
        self.on_wake()

    def send_signal(self, number: int, pid: int | None = None) -> None:
        """Send a signal to the command's own process, or to `pid`. To send SIGKILL from outside, use `kill`."""
        if not self.is_finished and (number, pid) not in self._signals:
            self._signals.append((number, pid))
            self.on_wake()

    def list_pids(self, text: str) -> list[int]:
        """Return the IDs of the processes whose command line contains a text, or raise NotSimulated."""
        return self._kernel.list_pids(text)

    def append_output(self, descriptor: int, data: bytes, time: float) -> None:
        """Add output on behalf of another session, which has written to /proc/1/fd."""
        if self._output_bytes > self.max_burst_output:
            raise exceeded(f"{self.max_burst_output >> 20} MiB of output between two waits")
        self.release_output(time)
        if data:
            self._output.append(Output(descriptor, data, time))
            self._output_bytes += len(data)
        self.on_wake()

    def release_output(self, time: float) -> None:
        """Print the part of `pending_output` that is due at a Unix time."""
        count = bisect_right(self.pending_output, time + TIME_TOLERANCE, key=lambda output: output.time)
        self._output += self.pending_output[:count]
        del self.pending_output[:count]

    def kill(self) -> None:
        """End all the session's processes at once, and free its share of the budget. The exit code is 137."""
        if not self.is_finished:
            self._finish(KILLED + SIGKILL)
            self.on_wake()

    def time_out(self) -> None:
        """Kill a command that has taken too long. If an assumption may be the cause, it is not simulated."""
        if self._kernel.assumptions.suspect:
            self.give_up(self._kernel.assumptions.create_error())
            self.on_wake()
        self.kill()

    def give_up(self, error: NotSimulated) -> None:
        """End all the session's processes, because the caller cannot provide what they need."""
        if not self.is_finished:
            self._finish(error)

    def _emit(self, descriptor: int, text: str) -> None:
        if text:
            self._output.append(Output(descriptor, text.encode("latin-1"), self.time))
            self._output_bytes += len(text)

    def _note_file_change(self) -> None:
        self._have_files_changed = True
        self.on_wake()

    def _handle_events(self, now: float) -> bool:
        """Let time pass or apply what happened outside. Return False if there is nothing to do."""
        deadline = self._kernel.find_deadline()
        if deadline > now:
            if not self._has_events():
                return False
            self._apply_events(now)
        elif self._console.is_full and not self._output:
            # The caller has emptied a full output buffer. Let the blocked writer continue before the time advances to
            # the next sleeper.
            self._wake_at(self.time)
            self._console.drain()
        else:
            self._wake_at(deadline)
            self._kernel.wake_sleepers()
        return True

    def _wake_at(self, time: float, *, has_input: bool = False) -> None:
        """Count a wake-up. If time has passed or input has arrived, the limits between two waits apply anew."""
        meter = self._kernel.meter
        if time > meter.now or has_input:
            meter.now = time
            if self.pending_output:
                self.release_output(time)
            self._console.end_burst()
            if not meter.end_burst() and self._kernel.interactive_shell is None:
                raise exceeded("steps per second")
        meter.steps += _WAKE_STEPS

    def _apply_events(self, now: float) -> None:
        """Pass on the signals, input, free output space and file changes since the processes began to wait."""
        is_drained = self._console.is_full and not self._output
        text = self._input if self._console.accepts_input else ""
        self._input = self._input[len(text) :]
        self._wake_at(max(now, self.time), has_input=bool(text))
        while self._signals:
            number, pid = self._signals.pop(0)
            if number not in SIGNALS.values():
                raise unsupported(f"signal {number}")
            self._kernel.deliver(number, pid)
        self._console.receive(text, is_closed=self._is_input_closed and not self._input)
        if is_drained:
            self._console.drain()
        if self._have_files_changed:
            self._have_files_changed = False
            self._kernel.file_change.wake()

    def _has_events(self) -> bool:
        console = self._console
        return (
            bool(self._signals)
            or self._have_files_changed
            or (console.is_full and not self._output)
            or (console.accepts_input and (bool(self._input) or self._is_input_closed))
        )

    def _check_exit(self) -> None:
        kernel = self._kernel
        status = kernel.root.status
        if status is None:
            return
        if status and kernel.assumptions.suspect and self.result is None and not kernel.root.was_killed:
            raise kernel.assumptions.create_error()
        if isinstance(status, UnknownFailure) and self.needs_exit_code:
            raise status.create_error()
        self.result = int(status)
        if self.is_main or not kernel.processes:
            self._finish(self.result)

    def _finish(self, result: int | NotSimulated | StartError) -> None:
        if self.result is None:
            self.result = result
        elif isinstance(result, NotSimulated):
            self.background_error = result
        self.is_finished = True
        self.wake_time = inf
        self._kernel.shut_down()
        container = self.container
        del container.sessions[self]
        container.pids = {pid: session for pid, session in container.pids.items() if session is not self}
        if self.is_main and isinstance(result, int):
            container.kill()
