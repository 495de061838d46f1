"""Advance the clock, and pause it while other programs react to what has changed."""

import logging
from collections.abc import Callable
from contextlib import ExitStack, closing
from math import ceil, inf

from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.apimachinery.clock.ticking import TickingClock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apimachinery.util.progress import progress_log
from kube32_sim.features.clock.external_kubelets import QUIET_WAIT
from kube32_sim.features.pacing.client_activity import get_user_agent
from kube32_sim.features.pacing.concurrent_code import describe_code
from kube32_sim.features.pacing.programs import MAX_IDLE_SAMPLE, MIN_QUIET, OtherPrograms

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
    with programs.leases.limit_renewals(warn), programs.clients.record_polls(), ExitStack() as stack:
        pauses = None
        if isinstance(clock, TickingClock) and seconds > 0:
            programs.report_blocked_tasks(warn)
            if programs.reaction_time:
                if not is_remote:
                    await programs.wait_for_queued_jobs()
                pacer = stack.enter_context(closing(AdvancePacer(clock, programs, warn, is_remote=is_remote)))
                pauses = pacer if await pacer.begin() else None
        if seconds > 0 and clock.mode != "Real" and not is_remote:
            programs.note_skip()
        end = clock.now() + seconds
        stack.enter_context(clock.deferred_writes.decide_unseen_pods(lambda until: until < end))
        return await programs.kubelets.advance(seconds, report_failures, pauses)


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
        self._is_remote = is_remote
        self._code = set() if is_remote else programs.list_code()
        # New code may start more of it without end, so the first pause waits for only this many idle seconds in all.
        self._startup_left = programs.startup_time if self._code - programs.started_code else 0.0
        self._notice = ""
        self._clients.last_writer = ""
        self._started = stopwatch()
        self._seconds_left = MAX_PAUSED_SECONDS
        self._pause_count = 0
        self._pause_by = inf  # the Unix time that the clock must not pass without a pause
        self._renewals = programs.leases.renewals  # at the last pause
        self._node_revision = self._clients.revisions[NODES, ""]  # likewise

    def close(self) -> None:
        """Let the clock tick again. It does not make up for the pauses, because no program could follow that."""
        self._driver.set_ceiling(inf)
        if self._notice == self._programs.kubelets.wait_notice:
            self._programs.kubelets.wait_notice = ""
        # The test was blocked, so code that has appeared meanwhile is no new program for the next advance to wait for.
        if not self._is_remote:
            # A pool's thread that is between two jobs of a program must not start anew with the next one.
            resting = self._programs.started_code & self._programs.list_idle_helpers()
            self._programs.started_code = self._code | resting

    async def begin(self) -> bool:
        """Wait for the programs that are still starting or reacting, and return whether any may follow the advance."""
        if self._startup_left or self._has_news():
            await self._wait(max(MIN_QUIET, self._programs.reaction_time if self._has_news() else 0.0))
        self._startup_left = 0.0
        return bool(self._code or self._clients.streams or self._programs.list_polls(self._code, self._started))

    def get_pause_time(self) -> float:
        now = self._clock.now()
        if self._pause_by == inf and self._seconds_left > 0 and self._has_news():
            self._pause_by = now + (SHORT_SHARED_SECONDS if self._pause_count < SHORT_PERIODS else LONG_SHARED_SECONDS)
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

    def _has_news(self) -> bool:
        """Return whether a program has received a change since the last pause, or will with its next poll."""
        polls = self._programs.list_polls(self._code, self._started)
        if not polls and not self._clients.streams:
            return False
        # A watcher of Leases learns that a node has failed or returned from the renewals, which are no changes.
        has_renewals = self._renewals != self._programs.leases.renewals
        return (
            self._clients.last_activity > self._programs.handled_activity
            or (has_renewals and self._node_revision != self._clients.revisions[NODES, ""])
            or any(map(self._clients.is_outdated, polls))
        )

    async def _wait(self, quiet: float) -> None:
        """Wait until programs have been idle for `quiet` seconds, or for the reaction time after any new activity."""
        programs = self._programs
        self._driver.set_ceiling(self._clock.now())
        self._pause_count += 1
        programs.handled_activity = self._clients.last_activity
        self._clients.note_deliveries()
        sampled_at = stopwatch()
        while quiet > 0 and self._seconds_left > 0:
            await self._driver.pause()
            if programs.kubelets.is_stopped:
                raise RuntimeError("the cluster was stopped while an advance waited for a program to react")
            seconds = stopwatch() - sampled_at
            sampled_at += seconds
            self._seconds_left -= seconds
            quiet = self._count_down(quiet, seconds)
            if not self._notice and MAX_PAUSED_SECONDS - self._seconds_left >= QUIET_WAIT:
                self._announce_long_wait()
        self._renewals = programs.leases.renewals
        self._node_revision = self._clients.revisions[NODES, ""]
        if self._seconds_left <= 0:
            self._warn(
                f"the advance paused for {format_duration(MAX_PAUSED_SECONDS)} of real time to let programs react, and "
                f"did not wait for them from {format_rfc3339(self._clock.now())} on, so they may have missed changes; "
                "advance in shorter steps, stop a program that is never idle, or lower reaction_time (--reaction-time)"
            )

    def _count_down(self, quiet: float, seconds: float) -> float:
        """Return how much of the `quiet` period is left, after what programs have done in the last `seconds`."""
        programs = self._programs
        self._clients.note_deliveries()
        if not self._is_remote:
            self._code = programs.list_code()  # A program may have started more threads or tasks, or ended.
            seconds = programs.subtract_computing(self._code, seconds, is_starting=self._startup_left > 0)
        # With SQLite, watches receive a change only once it is durable.
        is_server_busy = self._clock.task_counter.is_busy or programs.store.durable_revision < programs.store.revision
        idle = 0.0 if is_server_busy or self._clients.in_progress else min(seconds, MAX_IDLE_SAMPLE)
        polls = programs.list_polls(self._code, self._started)
        programs.count_poll_time(polls, idle)
        is_starting = self._startup_left > 0 and not self._code <= programs.started_code
        self._startup_left -= idle
        if self._clients.last_activity > programs.handled_activity or any(map(self._clients.is_outdated, polls)):
            programs.handled_activity = self._clients.last_activity
            return max(programs.reaction_time, MIN_QUIET)
        return max(quiet - idle, MIN_QUIET if is_starting else 0.0)

    def _announce_long_wait(self) -> None:
        """Name the programs that the advance is waiting for, in the log and in the Clock's status."""
        # A busy writer is the likeliest cause, so it comes first.
        agents = [self._clients.last_writer, *sorted(map(get_user_agent, self._clients.streams))]
        names = [*(f"client {agent!r}" for agent in dict.fromkeys(agents) if agent), *map(describe_code, self._code)]
        self._notice = self._programs.kubelets.wait_notice = (
            f"the clock is waiting for {format_names(names) or 'a client without a User-Agent'} to be idle, for up to "
            f"{format_duration(ceil(self._seconds_left))} more of real time; to avoid this, stop a program that is "
            "never idle, or lower reaction_time (--reaction-time)"
        )
        progress_log.warning("%s", self._notice)
