"""Set the speed of the cluster's clock during a run, so that neither the machine's load nor long waits affect it."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from math import inf

from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.features.pacing.processes import ProcessTree, Stopwatch
from kube32_sim.testing.exploration.injector import Injector
from kube32_sim.testing.exploration.recorder import Recorder

# The pacer checks the clients' activity and moves the cluster's clock at this interval, in real seconds.
TICK = 0.025
# The pacer uses this longer interval once nothing has happened for a second.
SLOW_TICK = 0.1
# While clients wait, the pacer speeds the cluster's clock up to this multiple of real time. A client that seems idle
# may be sleeping before a retry, and without a limit, hours of cluster time would pass meanwhile.
MAX_SPEEDUP = 100.0
# After the loss of a node, the clock may skip this many seconds at once, to reach the eviction of the node's pods.
MAX_EVICTION_DELAY = 600.0


async def pause(seconds: float) -> None:
    """Wait in real time. Unlike `RealClock.step`, wait for as long as requested."""
    await RealClock().sleep(seconds)


class Pacer:
    """Replaces the ticking of a clock. Time stands still while clients wait for a CPU, and is skipped while they idle.

    Each skip ends at the next change of an object, so that clients get to see every state.

    Attributes:
        holds: While this is positive, no time is skipped.
        fixture_waits: The number of the fixture's waits in progress. They do not count as the test's own waiting.
        max_idle_skip: Skipping ends once no object has changed for this many seconds on the cluster's clock.
        fault_at: The value of `elapsed` when the fault was injected, or when the outage ended.
        quiet_since: Its value at the last change of an object, or the last request that was not a repeated poll.
        client_seen_at: Its last value at which a client had a stream open, or had just sent a request.
    """

    def __init__(self, recorder: Recorder, injector: Injector | None, skip_after: float | None) -> None:
        """Create a pacer, in the cluster's thread, that skips no time in the first `skip_after` seconds.

        If `skip_after` is None, the pacer only measures, and leaves the clock alone.
        """
        self.holds = 0
        self.fixture_waits = 0
        self.max_idle_skip = inf
        self.fault_at = 0.0
        self.client_seen_at = 0.0
        self._recorder = recorder
        self._injector = injector
        self._moves_clock = skip_after is not None
        self._skip_after = skip_after or 0.0
        self._clock = recorder.cluster.clock
        self._driver = ClockDriver(self._clock)
        self._tree = ProcessTree(os.getpid())
        self._stopwatch = Stopwatch(self._tree, ignore_own_thread=True)
        self.quiet_since = 0.0

    @property
    def elapsed(self) -> float:
        """The seconds since the cluster started, without the time that clients spent waiting for a CPU."""
        return self._stopwatch.elapsed

    def has_child_process(self) -> bool:
        return len(self._tree.list_members()) > 1

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> None:
        """Wait until a condition holds, or `elapsed` has grown by `seconds`."""
        until = self.elapsed + seconds
        while self.elapsed < until and not condition():
            await pause(SLOW_TICK)

    async def run(self) -> None:
        if self._moves_clock:
            await self._clock.stop()
        recorder = self._recorder
        was_computing = True
        while True:
            activity = recorder.activity
            requests = recorder.request_count
            await pause(SLOW_TICK if self.elapsed - self.quiet_since > 1 else TICK)
            seconds = self._stopwatch.sample()
            if not self.fixture_waits:
                recorder.count_waiting_time(seconds)
            if recorder.outcome.fault_step is None or (self._injector is not None and self._injector.has_outage):
                self.fault_at = self.elapsed
            if recorder.is_watching or recorder.request_count != requests:
                self.client_seen_at = self.elapsed
            is_idle = not (was_computing or self._stopwatch.is_computing or recorder.open_requests)
            was_computing = self._stopwatch.is_computing
            is_quiet = recorder.activity == activity
            if not is_quiet:
                self.quiet_since = self.elapsed
            if self._injector is not None:
                await self._injector.on_tick(is_quiet and (is_idle or recorder.is_polling))
            is_waiting = recorder.is_polling or (is_idle and recorder.open_streams > 0)
            if self._moves_clock and isinstance(self._clock, VirtualClock):
                with suppress(BackgroundTaskError):  # The fixture's teardown raises this error again.
                    await self._move_clock(seconds, is_waiting and recorder.activity == activity)

    async def _move_clock(self, seconds: float, is_client_waiting: bool) -> None:
        programs = self._recorder.cluster.runtime.local_programs
        needs_real_time = self.holds or self.elapsed < self._skip_after or (programs and programs.needs_real_time)
        is_client_waiting &= self._clock.now() - self._recorder.changed_at < self.max_idle_skip
        # An external kubelet sends its heartbeats in real time, so skipping ahead would make its node NotReady.
        if needs_real_time or not is_client_waiting or self._recorder.cluster.external_kubelets.list_live_nodes():
            if self._clock.speed:
                await self._driver.skip(seconds * self._clock.speed)
            return
        if self._injector is not None and self._injector.awaits_eviction:
            span = MAX_EVICTION_DELAY
        else:
            span = seconds * max(MAX_SPEEDUP, self._clock.speed)
        activity = self._recorder.activity
        await self._driver.skip(span, is_done=lambda: self._recorder.activity != activity)
