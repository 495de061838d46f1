"""Advance the clock, and pause it while other programs react to what has changed."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import closing, nullcontext
from math import ceil, inf

from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.apimachinery.clock.process import SETTING
from kube32_sim.apimachinery.clock.ticking import TickingClock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.features.external_kubelets import QUIET_WAIT, progress_log
from kube32_sim.features.pacing.client_activity import Read, get_user_agent
from kube32_sim.features.pacing.concurrent_code import describe_code
from kube32_sim.features.pacing.programs import OtherPrograms
from kube32_sim.features.pacing.quiet import MIN_QUIET, wait_until_quiet

log = logging.getLogger(__name__)

MAX_PAUSED_SECONDS = 60.0  # real time, for all pauses of one advance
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
    with programs.leases.limit_renewals(warn), nullcontext() if is_remote else programs.track_blocked_caller():
        if not isinstance(clock, TickingClock) or seconds <= 0:
            return await programs.kubelets.advance(seconds, report_failures)
        programs.report_blocked_tasks(warn)
        if not programs.reaction_time:
            return await programs.kubelets.advance(seconds, report_failures)
        with closing(AdvancePacer(clock, programs, warn, is_remote=is_remote)) as pacer:
            await pacer.begin()
            return await programs.kubelets.advance(seconds, report_failures, pacer if pacer.may_be_followed else None)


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
        self._code_at_start = self._code
        self._is_remote = is_remote
        self._startup_left = 0.0  # the idle seconds for which the first pause may still wait for new code
        self._notice = ""
        self._left_behind: Read | None = None
        self._started = self._sampled_at = stopwatch()
        self._seconds_left = MAX_PAUSED_SECONDS
        self._pause_count = 0
        self._pause_by = inf  # the Unix time that the clock must not pass without a pause
        self._checked_revision = -1
        self._renewals = programs.leases.renewals  # at the last pause
        self._node_revision = self._clients.get_node_revision()  # likewise

    @property
    def may_be_followed(self) -> bool:
        """Whether a program follows the advance, or may begin to."""
        return bool(self._code or self._clients.streams or self._list_polls())

    def close(self) -> None:
        """Let the clock tick again. It does not make up for the pauses, because no program could follow that."""
        if self._pause_count:
            self._driver.set_ceiling(inf)
        if self._notice == self._programs.kubelets.wait_notice:
            self._programs.kubelets.wait_notice = ""
        # The test was blocked, so it has not started the code that has appeared meanwhile.
        if newer := self._code - self._code_at_start:
            self._programs.count_startup_time(self._code, newer, inf)

    async def begin(self) -> None:
        """Wait for the programs that are still starting, or reacting to what happened before the advance."""
        programs = self._programs
        quiet = 0.0
        if programs.list_starting(self._code):
            self._startup_left = programs.startup_time
            quiet = MIN_QUIET
        if self._has_news():
            quiet = max(MIN_QUIET, self._clients.last_activity + programs.reaction_time - stopwatch())
        if quiet:
            await self._wait(quiet)
        self._startup_left = 0.0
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
        self._report_left_behind()
        if self._has_news():
            await self._wait(self._programs.reaction_time)
        elif self._renewals != self._programs.leases.renewals:
            await self._wait(MIN_QUIET)  # Renewals are no changes, but their watcher must get to read them.
        else:
            return False
        return True

    def _report_left_behind(self) -> None:
        """Warn, once, if a program has not looked again at something that has changed."""
        if self._left_behind is None and (read := self._programs.find_left_behind(self._code, self._started)):
            self._left_behind = read
            self._warn(
                f"a program was left behind: {' or '.join(sorted(map(describe_code, read.sender.code)))} read "
                f"{read.key[1]}, and did not look again while that changed, so the test may not show how it reacts; "
                "an advance waits only for programs that watch, or poll at least every two seconds. Run the program "
                f"in the test process with the pytest setting {SETTING}, or raise reaction_time to its interval"
            )

    def _list_polls(self) -> list[Read]:
        return self._programs.list_polls(self._code, self._started)

    def _has_news(self) -> bool:
        """Return whether a program has received a change since the last pause, or will with its next poll."""
        polls = self._list_polls()
        if not polls and not self._clients.streams:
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
        self._sampled_at = stopwatch()
        is_quiet = await wait_until_quiet(
            self._measure_idle_time,
            quiet=programs.reaction_time,
            timeout=self._seconds_left,
            quiet_for=programs.reaction_time - quiet,
        )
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
        self._seconds_left -= idle
        if not self._notice and MAX_PAUSED_SECONDS - self._seconds_left >= QUIET_WAIT:
            self._announce_long_wait()
        self._clients.note_deliveries()
        if not self._is_remote:
            self._code = programs.list_code()  # A program may have started more threads or tasks, or ended.
            idle = programs.subtract_computing(self._code, idle)
        # With SQLite, watches receive a change only once it is durable.
        is_server_busy = self._clock.task_counter.is_busy or programs.store.durable_revision < programs.store.revision
        if is_server_busy or self._clients.in_progress:
            idle = 0.0
        polls = self._list_polls()
        programs.count_poll_time(polls, idle)
        if self._startup_left > 0 and (starting := programs.list_starting(self._code)):
            programs.count_startup_time(self._code, starting, idle)
            self._startup_left -= idle
            idle = 0.0
        is_active = self._clients.last_activity > programs.handled_activity
        programs.handled_activity = self._clients.last_activity
        if is_active or any(map(self._clients.is_outdated, polls)):
            return None
        return idle

    def _announce_long_wait(self) -> None:
        """Name the programs that the advance is waiting for, in the log and in the Clock's status."""
        agents = [*map(get_user_agent, self._clients.streams), *(poll.key[0] for poll in self._list_polls())]
        if self._clients.last_progress > self._started:  # A busy writer is the likeliest cause, so it comes first.
            agents.insert(0, self._clients.last_writer)
        names = [*(f"client {agent!r}" for agent in dict.fromkeys(agents) if agent), *map(describe_code, self._code)]
        self._notice = self._programs.kubelets.wait_notice = (
            f"the clock is waiting for {format_names(names) or 'a client without a User-Agent'} to be idle, for up to "
            f"{format_duration(ceil(self._seconds_left))} more of real time; to avoid this, stop a program that is "
            "never idle, or lower reaction_time (--reaction-time)"
        )
        progress_log.warning("%s", self._notice)
