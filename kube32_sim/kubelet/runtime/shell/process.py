"""Drive a script's thread from the event loop, and enforce the limits on CPU time and live shells."""

from __future__ import annotations

import asyncio
import math
import mmap
import sys
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable

from kube32_sim.apimachinery.util.clock import Clock, RealClock, Signal, yield_to_loop
from kube32_sim.kubelet.runtime.shell.execution import (
    Abandoned,
    Execution,
    Exited,
    Outcome,
    ReadInput,
    RefreshVolume,
    Request,
    Sleep,
)
from kube32_sim.kubelet.runtime.shell.files import Volume
from kube32_sim.storage.logs import Stream

BLOCKING_SECONDS = 0.05  # real time for which the event loop waits for a script before it serves others
POLL_SECONDS = 0.005
RUNAWAY_PAUSE_SECONDS = 0.05  # real time for which no script starts a step after one has exceeded a limit
MAX_CPU_SECONDS = 2.0  # between two waits
MAX_CPU_SHARE = 0.01  # of the cluster's time, in addition to `MAX_CPU_SECONDS`
MAX_MEMORY_GROWTH_BYTES = 128 << 20  # between two waits; bashkit limits variables, but not arguments
MAX_SLOW_SCRIPTS = 1  # that can run while others take turns
MAX_LIVE_SHELLS = 5000
MAX_REPLAYED_WAITS = 200  # of a loop without an exit
_DESCRIPTORS_PER_SHELL = 3
_RESERVED_DESCRIPTORS = 200

_live_threads: set[threading.Thread] = set()  # of all clusters, which share the process's file descriptors


def _can_start_shell() -> bool:
    """Return whether there is room for another shell, raising the soft limit on open files if necessary."""
    if len(_live_threads) >= MAX_LIVE_SHELLS or sys.platform == "win32":
        return len(_live_threads) < MAX_LIVE_SHELLS
    import resource  # Windows has no such module.

    # Leave as many descriptors for connections as the shells take.
    needed = 2 * _DESCRIPTORS_PER_SHELL * (len(_live_threads) + 1) + _RESERVED_DESCRIPTORS
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < needed:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (needed, hard))
        except (OSError, ValueError):
            return needed // 2 + _RESERVED_DESCRIPTORS < soft
    return True


def _measure_resident_bytes() -> int:
    """Return the memory that the whole process uses, or 0 on a system other than Linux."""
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * mmap.PAGESIZE
    except OSError:
        return 0


class ShellHost:
    """Lets the scripts of one cluster run in turns, so that the event loop serves requests between any two.

    Attributes:
        slow_scripts: The number of scripts that the event loop has stopped waiting for.
        runaway_commands: The hashes of commands that were slow and then exceeded a limit.
    """

    def __init__(self) -> None:
        self.slow_scripts = 0
        self.runaway_commands: set[int] = set()
        self._queue: deque[Signal] = deque()
        self._loop_has_run = True

    async def begin_turn(self, signal: Signal) -> None:
        """Wait for a turn. Unlike with a lock, the caller counts as idle meanwhile. Always call `end_turn` later."""
        self._queue.append(signal)
        if len(self._queue) > 1:
            await signal.wait()
        elif not self._loop_has_run:
            await yield_to_loop()
        self._loop_has_run = False
        asyncio.get_running_loop().call_soon(self._note_loop_has_run)

    @property
    def has_waiting_scripts(self) -> bool:
        return len(self._queue) > 1

    def _note_loop_has_run(self) -> None:
        self._loop_has_run = True

    def end_turn(self, signal: Signal) -> None:
        """End a turn, or give up waiting for it. Do nothing if it has already ended."""
        if self._queue and self._queue[0] is signal:
            self._queue.popleft()
            if self._queue:
                self._queue[0].set()
        elif signal in self._queue:
            self._queue.remove(signal)


class Process:
    """A running command. `run` must be called in a task that was started with `Clock.spawn`."""

    def __init__(
        self,
        execution: Execution,
        *,
        host: ShellHost,
        clock: Clock,
        write_output: Callable[[bytes, Stream, float], None],
        write_log: Callable[[bytes, Stream, float], None],
        read_input: Callable[[], Awaitable[bytes]],
        refresh_volume: Callable[[Volume], Awaitable[None]],
        signal_container: Callable[[str], None],
        notify_files_changed: Callable[[], None],
    ) -> None:
        self.execution = execution
        self._host = host
        self._clock = clock
        self._write_output = write_output
        self._write_log = write_log
        self._read_input = read_input
        self._refresh_volume = refresh_volume
        self._signal_container = signal_container
        self._notify_files_changed = notify_files_changed
        self._wakeup = clock.new_signal()
        self._started_at = execution.time
        self._thread: threading.Thread | None = None
        self._has_waited = False
        self._replayed_waits = 0

    def send_signal(self, name: str) -> None:
        """Interrupt the script's current or next sleep. Like any process 1, it ignores signals without a trap."""
        ignored = self.execution.traps.get(name, True)
        if not ignored:
            self.execution.received_signal = name
            self._wakeup.set()

    async def run(self, deadline: float = math.inf) -> Outcome | None:
        """Run the command until it ends. Return None if it would still be sleeping at the Unix time `deadline`."""
        try:
            while True:
                request = await self._step()
                if isinstance(request, RefreshVolume):
                    await self._refresh_volume(request.volume)
                    continue
                await self._publish(request, deadline)
                if isinstance(request, ReadInput):
                    await self._receive_input()
                elif isinstance(request, Sleep):
                    if request.until > deadline:
                        return None
                    await self._sleep(request.until)
                else:
                    return request
        finally:
            self._stop()

    async def _step(self) -> Request:
        """Let the script run until its next request.

        A quick step blocks the event loop, so that it takes effect at the same point in every run.
        """
        execution = self.execution
        host = self._host
        turn = self._clock.new_signal()
        try:
            await host.begin_turn(turn)
            if self._thread is not None:
                execution.resume()
            elif not self._start_thread():
                return Abandoned("too many scripts are running at once")
            # The replicas of a runaway script must not each block the event loop.
            suspect = hash(tuple(execution.command)) in host.runaway_commands
            if execution.wait_for_request(POLL_SECONDS if suspect else BLOCKING_SECONDS):
                await self._pause_after_runaway()
                return execution.request
            # Each further thread that competes for the GIL would slow down the event loop.
            if host.slow_scripts < MAX_SLOW_SCRIPTS:
                host.end_turn(turn)
            host.slow_scripts += 1
            try:
                with self._clock.track_external_wait():
                    request = await self._wait_for_slow_step()
            finally:
                host.slow_scripts -= 1
            await self._pause_after_runaway()
            return request
        finally:
            host.end_turn(turn)

    async def _pause_after_runaway(self) -> None:
        """Let requests finish. One takes many iterations of the event loop, and a script could block each of them."""
        outcome = self.execution.outcome
        if isinstance(outcome, Abandoned) and outcome.exceeded_limit and self._host.has_waiting_scripts:
            with self._clock.track_external_wait():
                await RealClock().sleep(RUNAWAY_PAUSE_SECONDS)

    async def _wait_for_slow_step(self) -> Request:
        execution = self.execution
        runaway_commands = self._host.runaway_commands
        command = hash(tuple(execution.command))
        # Unlike elapsed time, CPU time does not depend on the load of the machine.
        started = time.process_time()
        initial_memory = _measure_resident_bytes()
        real_clock = RealClock()
        while not execution.wait_for_request(0) and execution.outcome is None:
            # The other replicas of a runaway script get less time.
            limit = BLOCKING_SECONDS if command in runaway_commands else MAX_CPU_SECONDS
            if time.process_time() - started > limit:
                execution.exceed_limit("CPU time")
            elif _measure_resident_bytes() - initial_memory > MAX_MEMORY_GROWTH_BYTES:
                execution.exceed_limit("memory")
            else:
                await real_clock.sleep(POLL_SECONDS)
        if isinstance(execution.outcome, Abandoned) and time.process_time() - started > MAX_CPU_SECONDS / 4:
            runaway_commands.add(command)
        return execution.outcome or execution.request

    def _start_thread(self) -> bool:
        # Loading bashkit takes 0.1 s and 15 MB, and most clusters never run a script.
        from kube32_sim.kubelet.runtime.shell.interpreter import run_command

        thread = threading.Thread(target=run_command, args=(self.execution,), name="container-shell", daemon=True)
        if not _can_start_shell():
            return False
        try:
            thread.start()
        except RuntimeError:
            return False
        self._thread = thread
        _live_threads.add(thread)
        return True

    def _stop(self) -> None:
        if self._thread is not None:
            self.execution.end(Exited(137))
            self.execution.resume()
            self._thread.join(POLL_SECONDS)
            _live_threads.discard(self._thread)

    async def _publish(self, request: Request, deadline: float) -> None:
        """Pass on the effects of a step, each at its time."""
        execution = self.execution
        if execution.changed_files:
            execution.changed_files = False
            self._notify_files_changed()
        on_time = isinstance(request, Sleep) and request.until > self._clock.now()
        execution.may_run_ahead = on_time and deadline == math.inf and not execution.traps and not execution.has_stdin
        if execution.backlog:
            for moment, output in execution.backlog:
                await self._wait_until(moment)
                for stream, data in output:
                    self._write_output(bytes(data), stream, moment)
            execution.backlog = []
            await self._wait_until(execution.time)
        output = execution.output
        execution.output = []
        # A script that is abandoned before it first waits counts as not run.
        if self._has_waited or execution.interactive or not isinstance(request, Abandoned) or request.endless:
            for stream, data in output:
                self._write_output(bytes(data), stream, execution.time)
        for stream, data in execution.log_output:
            self._write_log(bytes(data), stream, execution.time)
        execution.log_output = []
        self._has_waited = True
        while execution.sent_signals:
            self._signal_container(execution.sent_signals.pop(0))

    async def _receive_input(self) -> None:
        data = await self._read_input()
        self.execution.stdin += data
        self.execution.stdin_closed = not data
        self.execution.time = self._clock.now()
        self._started_at -= 1  # Each piece of input earns CPU time, as a second of waiting does.

    async def _sleep(self, until: float) -> None:
        execution = self.execution
        now = self._clock.now()
        if execution.cpu_seconds > MAX_CPU_SECONDS + MAX_CPU_SHARE * (execution.time - self._started_at):
            execution.exceed_limit("CPU time")
        elif until > now:
            await self._wait_until(until)
            execution.time = min(until, self._clock.now()) if execution.received_signal else until
        else:
            # The script is catching up with the clock, usually after a fork or a restart.
            self._replayed_waits += 1
            period = until - execution.time
            if execution.endless and self._replayed_waits > MAX_REPLAYED_WAITS and period > 0:
                until += (now - until) // period * period
            execution.time = until

    async def _wait_until(self, until: float) -> None:
        if self.execution.received_signal or until <= self._clock.now():
            return
        self._wakeup = self._clock.new_signal()  # The old one may have been set while the script was not sleeping.
        cancel = self._clock.call_at(until, self._wakeup.set) if until < math.inf else None
        try:
            await self._wakeup.wait()
        finally:
            if cancel is not None:
                cancel()
