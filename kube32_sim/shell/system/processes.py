"""The processes of one session, which are coroutines that resume in a fixed order."""

import errno
import hashlib
from collections import deque
from collections.abc import Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import Any

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system.assumptions import Assumptions
from kube32_sim.shell.system.container import Container, Member
from kube32_sim.shell.system.files import FileAccess, Files, OpenMode
from kube32_sim.shell.system.image import Toolset
from kube32_sim.shell.system.limits import BUFFER_BYTES, BYTES_PER_STEP, MAX_PROCESSES, exceeded
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.system.mounts import UNKNOWN_DIRECTORY, create_error
from kube32_sim.shell.system.signals import KILLED, SIGKILL, SIGPIPE, SIGWINCH
from kube32_sim.shell.system.streams import Device, FileStream, Output, Stream, WaitQueue
from kube32_sim.shell.text import is_digits

Main = Callable[["Process"], Coroutine[Any, Any, int]]
Program = Callable[["Process", list[str]], Coroutine[Any, Any, int]]
"""A utility or shell. It takes the arguments after its name, and returns the exit code."""

_PROCESS_BYTES = 4096
_SPAWN_STEPS = 3
# Implementations of pgrep cut long command lines at different lengths, but all of them read this much.
_LISTED_BYTES = 1000
# A polling loop repeats these writes up to 300 times at once, which must stay below the limit on output.
_MAX_RECENT_WRITES = 12
_MAX_RECENT_WRITE_BYTES = 1000
_STANDARD_PATHS = {"/dev/stdin": 0, "/dev/stdout": 1, "/dev/stderr": 2}
_MAIN_OUTPUT_PATHS = {"/proc/1/fd/1": 1, "/proc/1/fd/2": 2}


class _KilledError(Exception):
    """Unwinds the running process, which a signal has killed."""

    def __init__(self, number: int) -> None:
        self.number = number


class Process:
    """A process.

    Attributes:
        environment: Variables by name. A value of None is unknown.
        is_environment_complete: The image sets no variables besides those in `environment`.
        status: The exit code, or 128 plus the signal that killed the process. None while it runs.
        caught: The signals that are added to `pending` instead of taking their default action.
        is_background: Ctrl-C does not reach the process.
        group: The leader of the process group, unless that is the session's.
        error_prefix: What error messages start with. That is `$0` for a shell, and the first argument for GNU's
            utilities. BusyBox uses `name`, which has no directory.
        command_line: The arguments of the program that the process runs, starting with its name.
        replacement: The child that runs the shell's last command, if the real shell might have replaced itself with
            that command instead. A signal for the shell might then have reached the command.
        deadline: The time at which the process wakes, if nothing else wakes it.
        requests: How many requests the process and its descendants have made to the network.
    """

    def __init__(self, kernel: Kernel, main: Main, streams: Mapping[int, Stream], parent: Process | None) -> None:
        self.kernel = kernel
        self.meter = kernel.meter
        self.parent = parent
        self.streams = dict(streams)
        for stream in streams.values():
            stream.references += 1
        container = kernel.container
        self.files: Files = parent.files if parent else Files(kernel.access, kernel.initial_directory)
        self.environment: Mapping[str, str | None] = parent.environment if parent else container.environment
        self.is_environment_complete: bool = (parent or container).is_environment_complete
        self.ignored: frozenset[int] = parent.ignored if parent else frozenset()
        self.is_background: bool = parent.is_background if parent else False
        self.name: str = parent.name if parent else ""
        self.error_prefix: str = parent.error_prefix if parent else ""
        self.replacement: Process | None = None
        self.command_line: Sequence[str] = parent.command_line if parent else ()
        self.executed_programs = 0
        self.group: Process | None = parent.group if parent else None
        self.caught: frozenset[int] = frozenset()
        self.pending: list[int] = []
        self.status: int | None = None
        self.was_killed = False
        self.deadline = inf
        self.requests = 0
        # A process gets an ID only when a script asks for it.
        self.pid = 0
        self._main = main
        self._coroutine: Coroutine[Any, Any, int] | None = None
        self._queue: WaitQueue | None = None
        self._interruption: NotSimulated | None = None
        self._memory = 0

    @property
    def toolset(self) -> Toolset | None:
        return self.kernel.container.image.toolset

    def spawn(self, main: Main, streams: Mapping[int, Stream] | None = None) -> Process:
        """Start a child, which inherits the descriptors except for those in `streams`. It runs once this one waits."""
        self.meter.charge(_SPAWN_STEPS)
        return self.kernel.start(main, {**self.streams, **streams} if streams else self.streams, self)

    async def wait_for(self, child: Process) -> int:
        while child.status is None:
            await self.suspend()
        return child.status

    async def suspend(self, queue: WaitQueue | None = None, deadline: float = inf) -> None:
        """Wait for the queue, the deadline, a caught signal or the end of a child."""
        self.kernel.has_slept |= deadline < inf
        self.deadline = deadline
        await (queue or self.kernel.idle).wait()

    async def sleep(self, seconds: float) -> None:
        deadline = self.meter.now + seconds
        while self.meter.now < deadline:
            await self.suspend(deadline=deadline)

    def count_request(self) -> None:
        self.kernel.last_request_time = self.meter.now
        self.requests += 1
        if self.parent is not None:
            self.parent.count_request()

    def allocate(self, size: int) -> None:
        """Count memory until the process ends. A negative size gives some back."""
        if self.status is None:
            self._memory += size
            self.meter.allocate(size)

    def get_stream(self, descriptor: int) -> Stream:
        if descriptor not in self.streams:
            raise unsupported(f"using the closed descriptor {redact(str(descriptor))}")
        return self.streams[descriptor]

    def set_stream(self, descriptor: int, stream: Stream | None) -> None:
        """Point a descriptor at a stream, or close it."""
        previous = self.streams.pop(descriptor, None)
        if stream is not None:
            stream.references += 1
            self.streams[descriptor] = stream
        if previous is not None:
            previous.release()

    async def open(self, path: str, mode: OpenMode, permission: int = 0o666) -> Stream:
        """Return a stream with one reference, which the caller must release."""
        return (await self._open(path, mode, permission)).retain()

    async def read(self, stream: Stream, size: int = BUFFER_BYTES, delimiter: str = "") -> str:
        if stream.is_position_unknown:
            raise NotSimulated("it reads input of which another program has consumed an unknown part")
        text = await stream.read(min(size, BUFFER_BYTES), delimiter)
        await self.meter.step(1 + len(text) // BYTES_PER_STEP)
        return text

    async def write(self, text: str, target: int | Stream = 1) -> None:
        stream = self.get_stream(target) if isinstance(target, int) else target
        for start in range(0, len(text), BUFFER_BYTES):
            chunk = text[start : start + BUFFER_BYTES]
            await self.meter.step(len(chunk) // BYTES_PER_STEP)
            try:
                await stream.write(chunk)
            except BrokenPipeError:
                if SIGPIPE in self.ignored or SIGPIPE in self.caught or self.pid == 1:
                    raise unsupported("writing to a closed pipe without being killed") from None
                raise _KilledError(SIGPIPE) from None

    async def report(self, message: str) -> None:
        """Write a diagnostic after the program's name. Like real programs, ignore a failure to do so."""
        if 2 in self.streams:
            with suppress(OSError):
                await self.write(f"{self.error_prefix}: {message}\n", 2)

    def signal(self, number: int) -> None:
        if self.status is not None or number in self.ignored:
            return
        if self.replacement is not None and number in self.replacement.caught:
            raise NotSimulated("a signal's effect depends on whether the shell replaces itself with its last command")
        if number in self.caught:
            if number not in self.pending:
                self.pending.append(number)
            self.wake()
        elif self.pid != 1 and number != SIGWINCH:
            self.kill(number)

    def kill(self, number: int = SIGKILL) -> None:
        if self is self.kernel.running:
            raise _KilledError(number)
        self.was_killed = True
        self._exit(KILLED + number)

    def interrupt(self, error: NotSimulated) -> None:
        """Raise an error in the process, at the point where it waits."""
        self._interruption = error
        self.wake()

    def wake(self) -> None:
        if self._queue is not None:
            self._stop_waiting()
            self.kernel.ready.append(self)

    def resume(self) -> bool:
        """Run until the process waits or ends. Return True if it has only paused."""
        if self._coroutine is None:
            self._coroutine = self._main(self)
        interruption, self._interruption = self._interruption, None
        try:
            queue = self._coroutine.throw(interruption) if interruption else self._coroutine.send(None)
        except StopIteration as stop:
            self._exit(stop.value & 0xFF)
        except _KilledError as killed:
            self.was_killed = True
            self._exit(KILLED + killed.number)
        except RecursionError:
            # The limits on nesting prevent this, unless the caller's own stack is very deep.
            raise exceeded("nested commands") from None
        else:
            if queue is None:
                return True
            self._queue = queue
            queue.waiters[self.wake] = None
        return False

    def _stop_waiting(self) -> None:
        if self._queue is not None:
            del self._queue.waiters[self.wake]
            self._queue = None
        self.deadline = inf

    def _exit(self, status: int) -> None:
        if self.status is not None:
            return
        self.status = status
        self._stop_waiting()
        if self._coroutine is not None:
            self._coroutine.close()
        self._coroutine = None
        # Other processes may still refer to this one for its status. Drop the function, so that the shell and the
        # variables that it refers to can be freed.
        del self._main
        for descriptor in tuple(self.streams):
            self.set_stream(descriptor, None)
        self.meter.allocate(-self._memory)
        self.kernel.remove(self)
        if self.parent is not None:
            self.parent.wake()
        self.parent = None
        self.environment = {}

    async def _open(self, path: str, mode: OpenMode, permission: int) -> Stream:
        absolute = self.files.make_absolute(path)
        if absolute == "/dev/null":
            return Device()
        if absolute in _MAIN_OUTPUT_PATHS and mode != "read":
            return _MainOutput(self.kernel, _MAIN_OUTPUT_PATHS[absolute])
        directory, _, name = absolute.rpartition("/")
        is_numbered = directory in ("/dev/fd", "/proc/self/fd") and is_digits(name)
        descriptor = int(name) if is_numbered else _STANDARD_PATHS.get(absolute)
        if descriptor is not None:
            if descriptor not in self.streams:
                raise create_error(errno.ENOENT)
            if isinstance(self.streams[descriptor], FileStream):
                raise unsupported(f"reopening a file through {quote(path)}")
            return self.streams[descriptor]
        handle, real_path = await self.files.open(path, mode, permission)
        if handle is not None:
            return FileStream(self.files, handle, real_path, mode)
        if real_path == "/dev/null":
            return Device()
        return Device((lambda size: "\0" * size) if real_path == "/dev/zero" else self.kernel.generate_random)


class Kernel:
    """Schedules the processes of one session, and connects them to their container.

    Attributes:
        root: The process that runs the session's command.
        interactive_shell: The shell that reads commands from a user, if any. When one is not simulated, that shell
            prints the reason and continues. Without one, the session ends.
        volatile_calls: Counts the calls that may do something else when repeated, such as reading the clock.
        recent_output: The latest writes to the console, without a gap, which a polling loop may repeat.
        request_turns: The highest `Destination.turns` so far.
        header_reads: Counts the successful replies whose headers, which are unknown, the script could read.
        failed_request: See `Session.failed_request`.
    """

    root: Process

    def __init__(
        self,
        container: Container,
        session: Member,
        programs: Mapping[str, Program],
        now: float,
        seed: str,
        on_file_change: Callable[[], None],
        *,
        is_main: bool,
    ) -> None:
        self.container = container
        self.session = session
        self.programs = programs
        self.initial_directory = container.working_directory or UNKNOWN_DIRECTORY
        self.meter = Meter(container.budget, now)
        self.assumptions = Assumptions()
        self.access = FileAccess(container.mounts, container.user, self.meter, self.assumptions, is_main)
        self.processes: dict[Process, None] = {}
        self.ready: deque[Process] = deque()
        self.running: Process | None = None
        self.idle = WaitQueue()
        self.process_exit = WaitQueue()
        self.file_change = WaitQueue()
        self.has_slept = False
        self.last_request_time: float | None = None
        self.volatile_calls = 0
        self.console_writes = 0
        self.recent_output: tuple[Output, ...] = ()
        self.request_turns = 1
        self.header_reads = 0
        self.failed_request: str | None = None
        self.interactive_shell: Process | None = None
        self._on_file_change = on_file_change
        self._seed = seed
        self._random_calls = 0

    def start(self, main: Main, streams: Mapping[int, Stream], parent: Process | None = None) -> Process:
        if len(self.processes) >= MAX_PROCESSES:
            raise exceeded(f"{MAX_PROCESSES} processes")
        process = Process(self, main, streams, parent)
        if parent is None:
            self.root = process
            process.pid = 1 if self.access.is_main and not self.container.shares_process_namespace else 0
        self.processes[process] = None
        self.ready.append(process)
        process.allocate(_PROCESS_BYTES)
        return process

    def remove(self, process: Process) -> None:
        del self.processes[process]
        self.process_exit.wake()
        if process.pid > 1:
            self.container.pids.pop(process.pid, None)

    def run(self) -> bool:
        """Resume processes until all wait or the container's command ends. Return True if one has paused instead."""
        while self.ready and not (self.access.is_main and self.root.status is not None):
            process = self.ready.popleft()
            if process.status is not None:
                continue
            self.running = process
            try:
                is_paused = process.resume()
            except NotSimulated as error:
                self.running = None
                self._report_to_user(process, error)
                continue
            finally:
                self.running = None
            if is_paused:
                self.ready.appendleft(process)
                return True
        return False

    def find_deadline(self) -> float:
        return min((process.deadline for process in self.processes), default=inf)

    def wake_sleepers(self) -> None:
        for process in self.processes:
            if process.deadline <= self.meter.now:
                process.wake()

    def note_output(self, descriptor: int, text: str, *, is_verbatim: bool) -> None:
        """Record a write to the console. A terminal does not pass text on verbatim."""
        self.console_writes += 1
        if is_verbatim and self.last_request_time is not None and len(text) <= _MAX_RECENT_WRITE_BYTES:
            output = Output(descriptor, text.encode("latin-1"), self.meter.now)
            self.recent_output = (*self.recent_output, output)[-_MAX_RECENT_WRITES:]
        else:
            self.recent_output = ()

    def read_clock(self) -> float:
        self.volatile_calls += 1
        return self.meter.now

    def generate_random(self, size: int) -> str:
        self.volatile_calls += 1
        self._random_calls += 1
        self.meter.charge(size // BYTES_PER_STEP)
        return hashlib.shake_128(f"{self._seed}/{self._random_calls}".encode()).digest(size).decode("latin-1")

    def assign_pid(self, process: Process) -> int:
        """Return the ID of a process, which gets one on first use."""
        if not process.pid:
            process.pid = self.container.next_pid
            self.container.next_pid += 1
            if process.status is None:
                self.container.pids[process.pid] = self.session
        return process.pid

    def send_signal(self, number: int, pid: int) -> bool:
        """Signal a process of the container, and return whether it exists. Signal 0 only tests for it."""
        self.volatile_calls += 1
        if not any(process.pid == pid for process in self.processes):
            return self._signal_other_session(number, pid)
        if number:
            self.deliver(number, pid)
        return True

    def find_processes(self, text: str) -> list[int]:
        """Return the IDs of the container's processes, except the running one, whose command line contains a text."""
        self.volatile_calls += 1
        if 1 not in self.container.pids:
            raise NotSimulated("it lists processes, and process 1 is not simulated")
        others = (session for session in self.container.sessions if session is not self.session)
        pids = [pid for session in others for pid in session.list_pids(text)]
        return sorted((*pids, *map(self.assign_pid, self._match_processes(text))))

    def list_pids(self, text: str) -> list[int]:
        """Return this session's part of `find_processes` for another session."""
        pids = [process.pid for process in self._match_processes(text)]
        # A process has an ID only once its own session has asked for it. The list is also unknown while processes here
        # are about to run.
        if self.ready or not all(pids):
            raise NotSimulated("it lists the processes of another command, which are unknown")
        return pids

    def deliver(self, number: int, pid: int | None) -> None:
        """Signal one of this session's processes, by default the first."""
        for process in tuple(self.processes):
            if process.pid == pid or (pid is None and process is self.root):
                process.signal(number)

    def watch_files(self) -> None:
        """Wake `file_change` from now on whenever one of the container's files changes, or its network."""
        self.volatile_calls += 1
        self.container.watch(self._on_file_change)

    def shut_down(self) -> None:
        for process in tuple(self.processes):
            process.kill()
        self.ready.clear()
        for handle in tuple(self.access.open_files):
            self.access.close(handle)
        self.access.stale_volume = None
        self.container.unwatch(self._on_file_change)
        self.meter.release()

    def _match_processes(self, text: str) -> list[Process]:
        matches = []
        for process in self.processes:
            position = " ".join(process.command_line).replace("\n", " ").find(text)
            if position < 0 or process is self.running:
                continue
            if not process.executed_programs or process.replacement or position + len(text) > _LISTED_BYTES:
                raise NotSimulated(f"which processes match {quote(text)} depends on the shell or on timing")
            matches.append(process)
        return matches

    def _signal_other_session(self, number: int, pid: int) -> bool:
        owner = self.container.pids.get(pid)
        if owner is None and not self.container.has_assigned(pid):
            raise NotSimulated(f"it signals process {redact(str(pid))}, which is unknown")
        if owner is not None and number:
            owner.send_signal(number, pid)
        return owner is not None

    def _report_to_user(self, failed: Process, error: NotSimulated) -> None:
        shell = self.interactive_shell
        if shell is None or shell is failed or shell.status is not None:
            raise error
        for process in tuple(self.processes):
            if process is failed or not (process.is_background or process is shell or process is self.root):
                process.kill()
        shell.interrupt(error)


class _MainOutput(Stream):
    """The standard output or error of process 1, through which hooks and probes can write to the container's log."""

    def __init__(self, kernel: Kernel, descriptor: int) -> None:
        self._kernel = kernel
        self._descriptor = descriptor

    async def write(self, text: str) -> None:
        self._kernel.volatile_calls += 1
        self._kernel.meter.charge(1 + text.count("\n"))
        main = self._kernel.container.pids.get(1)
        if main is None:
            raise NotSimulated("it writes to the output of process 1, which is not simulated")
        main.append_output(self._descriptor, text.encode("latin-1"), self._kernel.meter.now)
