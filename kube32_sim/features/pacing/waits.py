"""Decide how fast the clock may move during a wait, so that other programs can follow."""

from collections.abc import Callable
from math import inf

from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.apimachinery.clock.ticking import TickingClock
from kube32_sim.apimachinery.clock.timestamps import MAX_TIME, round_to_micros
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.features.pacing.programs import MIN_QUIET, RECENT_SECONDS, OtherPrograms
from kube32_sim.features.pacing.real_workers import has_busy_worker

MAX_SPEEDUP = 20.0  # simulated seconds per real second while other programs follow; they react in about 50 ms
MAX_REAL_WAIT = 60.0  # real seconds for which a wait on a ticking clock gives other programs time to act
MAX_WORKER_SECONDS = 60.0  # for which real workers hold one wait to real speed; a pod may never become ready
RESERVED_SHARE = 1 / 6  # simulated seconds that are kept back for each real second that other programs have left
UNHURRIED_SECONDS = 5.0  # the end of a wait on a virtual clock, which passes in real time while local programs run
EXPIRY_MARGIN = 0.001  # seconds before a node's expiry at which the clock waits for evidence


class WaitPacer:
    """Chooses the ceiling and the speed of the clock for each step of one wait. Call `close` when the wait ends.

    Args:
        timeout: Seconds on the cluster's clock.
        skip_idle: The wait cannot depend on heartbeats or other routine work.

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
    ) -> None:
        clock = programs.clock
        self.held_seconds = 0.0
        self.waited_for = ""
        self._clock = clock
        self._programs = programs
        self._skip_idle = skip_idle
        self._warn = warn
        self._has_checked_tasks = False
        self._has_skipped = False
        self._must_find_new_code = isinstance(clock, TickingClock) and programs.reaction_time > 0
        self._awaits_startup = False
        self._awaits_worker = False
        self._worker_seconds_left = MAX_WORKER_SECONDS
        self._read_uptime = programs.kubelets.read_uptime
        self._driver = ClockDriver(clock, skip_idle=skip_idle)
        self._driver.set_ceiling(clock.now())  # A fast clock could pass the timeout before the first step.
        self._start = clock.now()
        self._until = round_to_micros(min(self._start + timeout, MAX_TIME))
        self._real_start = self._read_uptime()
        self._real_until = self._real_start + min(timeout, MAX_REAL_WAIT)
        self._wait_notice = ""

    @property
    def elapsed(self) -> float:
        """The seconds that have passed on the cluster's clock."""
        return self._clock.now() - self._start

    @property
    def real_elapsed(self) -> float:
        return self._read_uptime() - self._real_start

    def close(self) -> None:
        """Let a ticking clock run freely again."""
        self._driver.set_ceiling(inf)

    async def step(self) -> bool:
        """Move the clock or let real time pass, and return False when the wait has timed out."""
        clock = self._clock
        programs = self._programs
        if self._must_find_new_code:
            self._must_find_new_code = False
            await programs.wait_for_queued_jobs()
            self._awaits_startup = programs.count_startup_in_wait(programs.list_code(), 0.0)
        step_start = self._read_uptime()
        is_held = isinstance(clock, VirtualClock) and programs.needs_real_time
        if isinstance(clock, TickingClock):
            self._awaits_worker = self._worker_seconds_left > 0 and has_busy_worker(programs.store, programs.kubelets)
            has_time_left = await self._step_ticking_clock(clock)
        else:
            if isinstance(clock, VirtualClock):
                is_ending = self._until - clock.now() <= UNHURRIED_SECONDS
                self._driver.set_speed(1.0 if is_ending and programs.has_local_program else self._get_speed_limit())
            has_time_left = await self._driver.step(self._until)
        seconds = self._read_uptime() - step_start
        self.held_seconds += seconds if is_held else 0.0
        self._worker_seconds_left -= seconds if self._awaits_worker else 0.0
        if not self._has_skipped and self.elapsed > self.real_elapsed + MIN_QUIET:
            self._has_skipped = True
            programs.note_skip()
        if self._awaits_startup:
            code = programs.list_code()
            idle = programs.subtract_computing(code, seconds, is_starting=True)
            self._awaits_startup = programs.count_startup_in_wait(code, idle) and not programs.is_following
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
        real_time_left = self._get_real_time_left()
        now = clock.now()
        expiry = self._programs.kubelets.get_unproven_expiry(self._real_start)
        self._programs.kubelets.report_dead_kubelets()
        limit = round_to_micros(min(self._until - real_time_left * RESERVED_SHARE, expiry - EXPIRY_MARGIN))
        has_work = not self._skip_idle or clock.has_work_due(limit)
        if now < limit and (has_work or not real_time_left):
            speed = self._get_speed_limit() if has_work or self._needs_real_time() else inf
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
            self._wait_notice = self._wait_notice or self._programs.kubelets.announce_long_wait(
                self._real_start, now + 2 * EXPIRY_MARGIN
            )
            await self._driver.pause()
        await clock.settle()
        return has_time_left

    def _get_real_time_left(self) -> float:
        """Return the real seconds for which the wait must go on, because another program could still act."""
        seconds = self._real_until - self._read_uptime()
        if seconds <= 0:
            return 0.0
        program = self._programs.describe()
        if program is None and self.real_elapsed < RECENT_SECONDS and self._programs.list_code():
            program = "a thread, task or process that had not sent a request"
        self.waited_for = program or self.waited_for
        return seconds if program else 0.0

    def _needs_real_time(self) -> bool:
        return self._awaits_worker or self._programs.needs_real_time

    def _get_speed_limit(self) -> float:
        """Return the most simulated seconds that may pass per real second."""
        if self._needs_real_time():
            return 1.0
        if self._programs.is_following:
            return MAX_SPEEDUP
        return 1.0 if self._awaits_startup else inf
