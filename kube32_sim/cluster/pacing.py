"""Say which programs follow the cluster, and decide how fast its clock may move during a wait so that they can."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.util.clock import (
    MAX_TIME,
    Clock,
    RealClock,
    VirtualClock,
    round_to_micros,
)
from kube32_sim.apimachinery.util.clock_driver import ClockDriver
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apimachinery.util.terminal import format_noun_and_names
from kube32_sim.apimachinery.util.ticking_clock import TickingClock
from kube32_sim.apiserver.server.handler import ApiHandler
from kube32_sim.cluster.concurrent_code import (
    BLOCKING_METHOD,
    Code,
    CodeAtStart,
    classify_pool_workers,
    describe_blocking_call,
    get_sleep_duration,
    list_tasks_beside_cluster,
    may_be_reading_watch,
)
from kube32_sim.cluster.parts import SimulationParts
from kube32_sim.cluster.quiet import MAX_IDLE_SAMPLE
from kube32_sim.features.client_activity import Read, ReadKey
from kube32_sim.features.external_kubelets import progress_log
from kube32_sim.storage.interface import Store

if TYPE_CHECKING:
    from kube32_sim.apimachinery.util.processes import CpuMonitor

MAX_SPEEDUP = 20.0  # simulated seconds per real second while other programs follow; they react in about 50 ms
MAX_REAL_WAIT = 60.0  # real seconds for which a wait on a ticking clock gives other programs time to act
SHORT_REAL_WAIT = 5.0  # replaces it if the caller repeats a wait for as long as it may still succeed
RECENT_SECONDS = 10.0  # real time for which a client counts as running after a request, or before its first one
MAX_POLL_INTERVAL = 2.25  # idle seconds, beyond the reaction time, within which a poller repeats its read
MAX_POLL_AGE = 4.0  # replaces it outside a pause, where the time that a poller spends computing is not measured
RESERVED_SHARE = 1 / 6  # simulated seconds that are kept back for each real second that other programs have left
UNHURRIED_SECONDS = 5.0  # the end of a wait on a virtual clock, which passes in real time while local programs run
EXPIRY_MARGIN = 0.001  # seconds before a node's expiry at which the clock waits for evidence


class OtherPrograms:
    """The programs that follow a cluster, or could change it.

    Attributes:
        reaction_time: The real seconds for which they must be idle before an advance goes on.
        handled_activity: The last of the clients' activity that an advance has waited for, on the monotonic real clock.
    """

    def __init__(
        self, *, clock: Clock, store: Store, simulation: SimulationParts, handler: ApiHandler, reaction_time: float
    ) -> None:
        self.clock = clock
        self.store = store
        self.kubelets = simulation.external_kubelets
        self.clients = simulation.clients
        self.leases = simulation.lease_watches
        self.reaction_time = reaction_time
        self.handled_activity = -inf
        self._runtime = simulation.runtime
        self._handler = handler
        self._real = RealClock()
        self._code_at_start = CodeAtStart()
        self._tasks_at_start = {asyncio.current_task(), *list_tasks_beside_cluster()}
        self._started_code: set[Code] = set()
        self._missed_polls: set[ReadKey] = set()
        self._cpu: CpuMonitor | None = None

    @property
    def has_local_program(self) -> bool:
        return self._runtime.local_programs is not None and self._runtime.local_programs.has_running

    @property
    def needs_real_time(self) -> bool:
        """Whether a local program is starting, stopping or meant to finish."""
        return self._runtime.local_programs is not None and self._runtime.local_programs.needs_real_time

    @property
    def is_following(self) -> bool:
        """Whether a program reacts to the cluster's changes as they happen."""
        if self.has_local_program or self._handler.streams or self.kubelets.list_live_nodes():
            return True
        now = self._real.monotonic()
        return bool(self._list_recent_reads(now) and self.list_polls(self.list_code(), now))

    def describe(self) -> str | None:
        """Name one of the programs that have connected, if there is one."""
        if self.has_local_program:
            return "a local program"
        if self._handler.streams:
            return "a client with an open watch"
        if nodes := self.kubelets.list_live_nodes():
            return f"the kubelet of {format_noun_and_names('node', nodes)}"
        if self._real.monotonic() < self._handler.last_request_time + RECENT_SECONDS:
            return "a client that had sent a request"
        return None

    def list_code(self) -> set[Code]:
        """Return the threads, tasks and child processes that the caller has started since the cluster."""
        # A pool's thread can be older than the function that it runs, and outlives it.
        busy_workers, idle_workers = classify_pool_workers()
        tasks = list_tasks_beside_cluster() - self._tasks_at_start
        return (self._code_at_start.list_newer_code() | tasks | busy_workers) - idle_workers

    def list_starting(self, code: set[Code]) -> set[Code]:
        """Return the part of `code` that has yet to be given time to connect."""
        return code - self._started_code

    def note_started(self, code: set[Code]) -> None:
        if self.list_starting(code):  # New code may poll what the test has read before.
            self._missed_polls.clear()
        self._started_code = code

    def _list_recent_reads(self, started: float) -> list[Read]:
        reads = self.clients.list_reads(since=started - MAX_POLL_AGE - self.reaction_time)
        return list(filter(self._is_expected, reads))

    def list_polls(self, code: set[Code], started: float) -> list[Read]:
        """Return the reads that are expected to be repeated, in an advance that began at the real time `started`.

        A request does not say who sent it, and a poller may have read only once so far. So if the test has started any
        `code`, every recent read counts, until an advance has waited for it in vain and takes it to be the test's own.
        """
        reads = self._list_recent_reads(started)
        if code:
            return [read for read in reads if read.time > started or read.key not in self._missed_polls]
        # Any watcher may reconnect, and gets the reaction time for that.
        watches = (read for read in reads if read.is_watch and read.time > started - self.reaction_time)
        return [read for read in watches if read.idle_seconds <= self.reaction_time]

    def count_idle_time(self, code: set[Code], polls: list[Read], seconds: float) -> None:
        """Record that a pause has lasted for more idle `seconds`, and give up on the polls that will not come."""
        if not polls or not seconds:
            return
        are_all_watching = 0 < len(code) <= len(self.clients.list_streams()) and all(map(may_be_reading_watch, code))
        for poll in polls:
            poll.idle_seconds += inf if are_all_watching and not poll.is_periodic else seconds
        # The test may have read the same path as a poller, which must still be waited for.
        expected = {poll.key for poll in polls if self._is_expected(poll)}
        self._missed_polls = self._missed_polls.union(poll.key for poll in polls) - expected

    def _is_expected(self, read: Read) -> bool:
        return read.idle_seconds <= MAX_POLL_INTERVAL + self.reaction_time

    def subtract_computing(self, code: set[Code], seconds: float) -> float:
        """Return the part of the last `seconds` in which no thread or newer child of this process was computing."""
        if self._cpu is None:
            # Import this only for the first pause, so that clusters without other programs start faster.
            from kube32_sim.apimachinery.util.processes import CpuMonitor

            self._cpu = CpuMonitor(self._code_at_start.children, _report_busy_code)
        # The official client imports much of itself on first use, which can take longer than a thread may stay busy.
        progress = (self.clients.last_progress, len(sys.modules))
        loop = asyncio.get_running_loop()
        return self._cpu.measure_idle_time(
            seconds,
            progress=progress,
            has_children=any(isinstance(item, int) for item in code),
            shares_thread=any(isinstance(item, asyncio.Task) and item.get_loop() is loop for item in code),
        )

    def report_blocked_tasks(self, warn: Callable[[str], None]) -> None:
        """Warn if the current call keeps the caller's own tasks from following the cluster."""
        method = BLOCKING_METHOD.get()
        self.kubelets.blocking_call = None if method is None else describe_blocking_call(method)
        if self.kubelets.blocking_call and self.reaction_time:
            warn(self.kubelets.blocking_call)


def find_startup_sleep(starting: set[Code]) -> float:
    """Return the seconds for which new code may sleep before its first poll, as `while not stop.wait(1)` does."""
    return max((seconds for seconds in map(get_sleep_duration, starting) if seconds <= MAX_POLL_INTERVAL), default=0.0)


def _report_busy_code(name: str) -> None:
    progress_log.warning(
        "%s uses the CPU without a break, so advances no longer wait for it; if it is the program under test, set "
        "reaction_time to the time that it needs",
        name,
    )


class WaitPacer:
    """Chooses the ceiling and the speed of the clock for each step of one wait. Call `close` when the wait ends.

    Args:
        timeout: Seconds on the cluster's clock.
        skip_idle: The wait cannot depend on heartbeats or other routine work.
        has_new_code: Returns whether the caller has started a thread, task or process, which may be about to connect.
        is_repeated: Returns whether the caller would repeat the wait after a timeout, and so gives real time itself.

    Attributes:
        held_seconds: For how long local programs have held the clock to real time.
        waited_for: Describes the last program that was given real time, or is "".
    """

    def __init__(
        self,
        programs: OtherPrograms,
        timeout: float,
        warn: Callable[[str], None],
        *,
        skip_idle: bool,
        has_new_code: Callable[[], bool],
        is_repeated: Callable[[], bool],
    ) -> None:
        clock = programs.clock
        self.held_seconds = 0.0
        self.waited_for = ""
        self._clock = clock
        self._programs = programs
        self._skip_idle = skip_idle
        self._has_new_code = has_new_code
        self._is_repeated = is_repeated
        self._warn = warn
        self._has_checked_tasks = False
        self._awaits_startup = isinstance(clock, TickingClock) and programs.reaction_time > 0
        self._idle_seconds = 0.0  # of the code that is starting
        self._sampled_at = stopwatch()
        self._real = RealClock()
        self._driver = ClockDriver(clock, skip_idle=skip_idle)
        self._driver.set_ceiling(clock.now())  # A fast clock could pass the timeout before the first step.
        self._start = clock.now()
        self._until = round_to_micros(min(self._start + timeout, MAX_TIME))
        self._real_start = self._real.monotonic()
        self._real_until = self._real_start + min(timeout, MAX_REAL_WAIT)
        self._wait_notice = ""

    @property
    def elapsed(self) -> float:
        """The seconds that have passed on the cluster's clock."""
        return self._clock.now() - self._start

    @property
    def real_elapsed(self) -> float:
        return self._real.monotonic() - self._real_start

    def close(self) -> None:
        """Let a ticking clock run freely again."""
        self._driver.set_ceiling(inf)

    async def step(self) -> bool:
        """Move the clock or let real time pass, and return False when the wait has timed out."""
        clock = self._clock
        step_start = self._real.monotonic()
        is_held = isinstance(clock, VirtualClock) and self._programs.needs_real_time
        if isinstance(clock, TickingClock):
            has_time_left = await self._step_ticking_clock(clock)
        elif isinstance(clock, VirtualClock):
            is_ending = self._until - clock.now() <= UNHURRIED_SECONDS
            speed = 1.0 if is_ending and self._programs.has_local_program else self._get_speed_limit()
            self._driver.set_speed(speed)
            has_time_left = await self._driver.step(self._until)
        else:
            has_time_left = await self._driver.step(self._until)
        if is_held:
            self.held_seconds += self._real.monotonic() - step_start
        return has_time_left

    async def _step_ticking_clock(self, clock: TickingClock) -> bool:
        """Skip ahead as far as that cannot harm another program, or else let the clock tick for a moment.

        What a program does often takes effect only after some cluster time, as when it creates a Deployment. While
        programs have real time left, the clock therefore skips ahead only to get to work that is due, and stays short
        of the timeout. It also does not skip past the expiry of an external node that has yet to show a heartbeat.
        """
        if not self._has_checked_tasks and self._programs.describe():
            self._has_checked_tasks = True
            self._programs.report_blocked_tasks(self._warn)
        if self._awaits_startup:
            self._count_startup_time()
        real_time_left = self._get_real_time_left()
        now = clock.now()
        expiry = self._programs.kubelets.get_unproven_expiry(self._real_start)
        self._programs.kubelets.report_dead_kubelets()
        limit = round_to_micros(min(self._until - real_time_left * RESERVED_SHARE, expiry - EXPIRY_MARGIN))
        has_work = not self._skip_idle or clock.has_work_due(limit)
        if now < limit and (has_work or not real_time_left):
            speed = self._get_speed_limit() if has_work or self._programs.needs_real_time else inf
            if real_time_left and not self._skip_idle:
                # Heartbeats are always due in such a wait, so it would use up its timeout at once. A kubelet script
                # that is still starting would then find that the pods of its node have been evicted.
                speed = min(speed, MAX_SPEEDUP)
            self._driver.set_ceiling(limit)
            self._driver.set_speed(speed)
            if not await self._driver.step(limit) and real_time_left:
                await self._driver.pause()  # The limit moves with real time, so this would otherwise be a busy loop.
            return True
        # A node that has already outlived its expiry fails whenever its real timeout ends, so the clock need not stop.
        # It is held to real speed, because a fast clock would use up the wait's timeout before that node has failed.
        stop_at = expiry - EXPIRY_MARGIN if now < expiry else self._start + self.real_elapsed
        self._driver.set_ceiling(min(self._until - real_time_left, stop_at))
        has_time_left = real_time_left > 0 or now < self._until
        if has_time_left:
            self._driver.set_speed(inf)  # The driver must not make up for this pause afterwards.
            if not self._wait_notice:
                self._wait_notice = self._programs.kubelets.announce_long_wait(
                    self._real_start, now + 2 * EXPIRY_MARGIN
                )
            await self._driver.pause()
        await clock.settle()
        return has_time_left

    def _get_real_time_left(self) -> float:
        """Return the real seconds for which the wait must go on, because another program could still act."""
        if self._is_repeated():
            self._real_until = min(self._real_until, self._real.monotonic() + SHORT_REAL_WAIT)
        seconds = self._real_until - self._real.monotonic()
        program = self._describe_program() if seconds > 0 else None
        self.waited_for = program or self.waited_for
        return seconds if program else 0.0

    def _describe_program(self) -> str | None:
        program = self._programs.describe()
        if program is None and self.real_elapsed < RECENT_SECONDS and self._has_new_code():
            return "a thread, task or process that had not sent a request"
        return program

    def _get_speed_limit(self) -> float:
        """Return the most simulated seconds that may pass per real second."""
        if self._programs.needs_real_time:
            return 1.0
        if self._programs.is_following:
            return MAX_SPEEDUP
        return 1.0 if self._awaits_startup else inf

    def _count_startup_time(self) -> None:
        """Count the idle time that new code gets to send its first request, in which no time is skipped."""
        programs = self._programs
        code = programs.list_code()
        starting = programs.list_starting(code)
        if programs.is_following or not starting:
            self._awaits_startup = False
            return
        now = stopwatch()
        idle = min(programs.subtract_computing(code, now - self._sampled_at), MAX_IDLE_SAMPLE)
        self._idle_seconds += idle
        self._sampled_at = now
        if idle and self._idle_seconds >= programs.reaction_time + find_startup_sleep(starting):
            programs.note_started(code)
