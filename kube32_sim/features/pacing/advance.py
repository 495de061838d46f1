"""Advance the clock, and pause it while other programs react to what has changed."""

from __future__ import annotations

import logging
from collections.abc import Callable
from math import inf
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.apimachinery.clock.real import IDLE_POLL_SECONDS
from kube32_sim.apimachinery.clock.ticking import TickingClock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.features.pacing.programs import OtherPrograms, find_startup_sleep
from kube32_sim.features.pacing.quiet import wait_until_quiet

if TYPE_CHECKING:
    from kube32_sim.features.pacing.client_activity import Read

log = logging.getLogger(__name__)

MAX_PAUSED_SECONDS = 60.0  # real time, for all pauses of one advance
MIN_QUIET = 2 * IDLE_POLL_SECONDS  # real seconds; enough to see whether a program is still computing
# Changes within this much cluster time share a pause. The first pauses use the short period, in which a program misses
# less. Later ones use the long period, so that the real time lasts for an advance with many changes.
SHORT_SHARED_SECONDS = 1.0
LONG_SHARED_SECONDS = 3.0
SHORT_PERIODS = 10


async def advance_clock(
    programs: OtherPrograms, seconds: float, warn: Callable[[str], None], *, is_remote: bool = False
) -> float:
    """Advance the clock like `Clock.advance`, and give other programs what they need to follow.

    Args:
        warn: Receives a message for each way in which a program could not follow.
        is_remote: The caller is an HTTP client, so the code in this process is not its own.
    """
    clock = programs.clock
    # A test may let a node fail on purpose, so the reason is only logged for it.
    report_failures = warn if is_remote else log.warning
    if clock.mode == "Shared":  # Programs run on this clock, so they need no pauses.
        programs.report_blocked_tasks(warn)
        return await clock.advance(seconds)
    with programs.leases.limit_renewals(warn):
        if not isinstance(clock, TickingClock) or seconds <= 0:
            return await programs.kubelets.advance(seconds, report_failures)
        programs.report_blocked_tasks(warn)
        if not programs.reaction_time:
            return await programs.kubelets.advance(seconds, report_failures)
        pacer = AdvancePacer(clock, programs, warn, is_remote=is_remote)
        try:
            await pacer.begin()
            return await programs.kubelets.advance(seconds, report_failures, pacer if pacer.may_be_followed else None)
        finally:
            pacer.close()


class AdvancePacer:
    """Decides when and for how long one advance pauses, as its `ClockPauses`. Call `close` when the advance ends."""

    def __init__(
        self, clock: TickingClock, programs: OtherPrograms, warn: Callable[[str], None], *, is_remote: bool
    ) -> None:
        self._clock = clock
        self._programs = programs
        self._clients = programs.clients
        self._warn = warn
        self._driver = ClockDriver(clock)
        self._code = set() if is_remote else programs.list_code()
        self._is_remote = is_remote
        self._started = stopwatch()
        self._seconds_left = MAX_PAUSED_SECONDS
        self._pause_count = 0
        self._pause_by = inf  # the Unix time that the clock must not pass without a pause
        self._checked_revision = -1
        self._renewals = programs.leases.renewals  # at the last pause
        self._node_revision = self._clients.get_node_revision()  # likewise
        self._sampled_at = self._started

    @property
    def may_be_followed(self) -> bool:
        """Whether a program follows the advance, or may begin to."""
        return bool(self._code or self._clients.list_streams() or self._list_polls())

    def close(self) -> None:
        """Let the clock tick again. It does not make up for the pauses, because no program could follow that."""
        if self._pause_count:
            self._driver.set_ceiling(inf)

    async def begin(self) -> None:
        """Wait for the programs that are still starting, or reacting to what happened before the advance."""
        programs = self._programs
        starting = programs.list_starting(self._code)
        if not self._is_remote:
            programs.note_started(self._code)
        quiet = programs.reaction_time if starting else 0.0
        if self._has_news():
            quiet = max(quiet, MIN_QUIET, self._clients.last_activity + programs.reaction_time - stopwatch())
        if quiet:
            await self._wait(quiet)
            sleep = find_startup_sleep(starting)
            if sleep >= quiet and self._seconds_left > 0:
                await self._wait(sleep)
        programs.handled_activity = self._clients.last_activity

    def get_pause_time(self) -> float:
        now = self._clock.now()
        revision = self._programs.store.revision
        if self._pause_by == inf and revision != self._checked_revision:
            self._checked_revision = revision
            if self._seconds_left > 0 and self._has_news():
                is_early = self._pause_count < SHORT_PERIODS
                self._pause_by = now + (SHORT_SHARED_SECONDS if is_early else LONG_SHARED_SECONDS)
        return self._pause_by if self._pause_by == inf or self._clock.has_work_due(self._pause_by) else now

    async def pause(self) -> bool:
        self._pause_by = inf
        if self._seconds_left <= 0:
            return False
        if self._has_news():
            await self._wait(self._programs.reaction_time)
        elif self._renewals != self._programs.leases.renewals:
            await self._wait(MIN_QUIET)  # Renewals are no changes, but their watcher must get to read them.
        else:
            return False
        return True

    def _list_polls(self) -> list[Read]:
        return self._programs.list_polls(self._code, self._started)

    def _has_news(self) -> bool:
        """Return whether a program has received a change since the last pause, or will with its next poll."""
        polls = self._list_polls()
        if not polls and not self._clients.list_streams():
            return False
        # A watcher of Leases learns that a node has failed or returned from the renewals, which are no changes.
        has_renewals = self._renewals != self._programs.leases.renewals
        return (
            self._clients.last_activity > self._programs.handled_activity
            or (has_renewals and self._node_revision != self._clients.get_node_revision())
            or any(map(self._clients.is_outdated, polls))
        )

    async def _wait(self, quiet: float) -> None:
        """Wait until programs have been idle for `quiet` seconds, or for the reaction time after any new activity."""
        programs = self._programs
        if not self._pause_count:
            self._driver.set_ceiling(self._clock.now())
        self._pause_count += 1
        programs.handled_activity = self._clients.last_activity
        started = self._sampled_at = stopwatch()
        is_quiet = await wait_until_quiet(
            self._measure_idle_time,
            quiet=programs.reaction_time,
            timeout=self._seconds_left,
            quiet_for=programs.reaction_time - quiet,
        )
        self._seconds_left -= stopwatch() - started
        self._renewals = programs.leases.renewals
        self._node_revision = self._clients.get_node_revision()
        if not is_quiet or self._seconds_left <= 0:
            self._seconds_left = 0
            self._warn(
                f"the advance paused for {format_duration(MAX_PAUSED_SECONDS)} of real time to let programs react, and "
                f"did not wait for them from {format_rfc3339(self._clock.now())} on, so they may have missed changes; "
                "advance in shorter steps, stop a program that is never idle, or lower reaction_time (--reaction-time)"
            )

    async def _measure_idle_time(self) -> float | None:
        """Return the seconds since the last call in which programs were idle, or None if their reaction starts over."""
        programs = self._programs
        if programs.kubelets.is_stopped:
            raise RuntimeError("the cluster was stopped while an advance waited for a program to react")
        now = stopwatch()
        idle = now - self._sampled_at
        self._sampled_at = now
        self._clients.note_deliveries()
        if not self._is_remote:
            self._code = programs.list_code()  # A program may have started more threads or tasks, or ended.
            idle = programs.subtract_computing(self._code, idle)
        # With SQLite, watches receive a change only once it is durable.
        is_server_busy = self._clock.task_counter.is_busy or programs.store.durable_revision < programs.store.revision
        if is_server_busy or self._clients.in_progress:
            idle = 0.0
        polls = self._list_polls()
        programs.count_idle_time(self._code, polls, idle)
        is_active = self._clients.last_activity > programs.handled_activity
        programs.handled_activity = self._clients.last_activity
        if is_active or any(map(self._clients.is_outdated, polls)):
            return None
        return idle
