"""A virtual clock that also moves by itself."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from math import inf

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import MAX_TIME, round_to_micros
from kube32_sim.apimachinery.clock.uptime import Uptime
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, yield_to_loop

MIN_SLEEP = 0.01  # real seconds; at a high speed, this leaves the CPU to clients and lets heartbeats be skipped
MAX_SLEEP = 60.0  # real seconds
MAX_BATCH_SECONDS = 0.02  # real seconds for which timers fire before others get a turn
MAX_WAIT_FOR_IDLE = 1.0  # real seconds for which busy tasks can hold up the next timer


class TickingClock(VirtualClock):
    """A clock that moves `speed` seconds per real second once started, and can also be advanced.

    Timers fire as on a `VirtualClock`: in order, at their exact times, and after the work of the previous timer has
    finished. If the CPU cannot keep up, the clock falls behind and catches up later. No timeout expires as a result.
    Real time in which the process is suspended does not pass at all.

    Args:
        start: Unix time to start at, or None for the system time.
        speed: Simulated seconds per real second.
    """

    mode = "Ticking"
    _burst_seconds = 0.1  # Time passes while pods are created, so no two of their timers are simultaneous.

    def __init__(self, start: float | None = None, speed: float = 1.0) -> None:
        self._real = RealClock()
        super().__init__(round_to_micros(self._real.now()) if start is None else start)
        self.speed = speed
        self.uptime = Uptime(self._real)
        self._starts_at_system_time = start is None
        self._offset = 0.0  # the time that the clock should show, minus the scaled uptime
        self._limit = -inf  # `now` does not pass this time: the next timer, or -inf while the clock is held
        self._limit_changed = asyncio.Event()
        self._ceilings: dict[object, float] = {}  # by owner; `_ceiling` is the lowest of them
        self._paused_seconds = 0.0  # simulated time that did not pass because the clock was at a ceiling
        self._is_overloaded = False
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        if self._starts_at_system_time:
            self.jump_forward(self._real.now())
        self.uptime.start()
        self._offset = self._now + self._paused_seconds - self.speed * self.uptime.read()
        self._task = asyncio.get_running_loop().create_task(self._run(), name="ticking clock")
        self.crashes.watch(self._task)
        self._release()

    async def stop(self) -> None:
        task = self._task
        self._task = None
        self._hold()
        self.uptime.stop()
        await cancel_and_wait(task)

    def now(self) -> float:
        """Return the current Unix time. This changes nothing, so other threads may call it."""
        if self._limit == -inf:  # An advance reads the held clock for every heartbeat, and real time is costly to read.
            return self._now
        return max(self._now, min(self._get_target_time(), self._limit))

    def monotonic(self) -> float:
        """Return the time of the last timer or advance. As on a virtual clock, computing takes no time."""
        return self._now

    def _get_target_time(self) -> float:
        return min(MAX_TIME, max(self._ceiling, self._now), self._get_free_running_time())

    def _get_free_running_time(self) -> float:
        return round_to_micros(self._offset - self._paused_seconds + self.speed * self.uptime.read())

    def set_ceiling(self, owner: object, time: float) -> None:
        """Keep the clock from ticking or stepping past a Unix time, until `owner` sets another. Infinity removes it.

        A time in the past pauses the clock where it is. The clock does not make up for a pause afterwards, and
        `advance` ignores ceilings.
        """
        self._now = self.now()
        if self._task is not None:
            self._paused_seconds += max(0.0, self._get_free_running_time() - max(self._ceiling, self._now))
        if time == inf:
            self._ceilings.pop(owner, None)
        else:
            self._ceilings[owner] = round_to_micros(time)
        self._ceiling = max(self._now, min(self._ceilings.values(), default=inf))
        self._limit_changed.set()

    def restore(self, stored: float) -> None:
        # A clock that follows the system time also counts the time for which the cluster was down.
        super().restore(max(stored, self._now) if self._starts_at_system_time else stored)

    def jump_forward(self, now: float) -> None:
        self._offset += max(0.0, now - self.now())
        super().jump_forward(now)

    def _on_timer_added(self, when: float) -> None:
        if when < self._limit:
            self._limit = when
            self._limit_changed.set()

    def _hold(self) -> None:
        """Stop `now` from following real time."""
        self._now = self.now()
        self._limit = -inf

    def _release(self) -> None:
        """Let `now` follow real time up to the next timer, if the clock is running."""
        if self._task is not None:
            self._limit = self._get_next_timer_time()
            self._limit_changed.set()

    @asynccontextmanager
    async def _take_control(self) -> AsyncIterator[None]:
        async with self._advance_lock:
            self._hold()
            before = self._now
            offset = self._offset
            try:
                yield
            finally:
                self._offset = offset + self._now - before  # An advance adds to the time that passes by itself.
                self._release()

    async def _run(self) -> None:
        while True:
            if self._limit <= self._get_target_time():
                await self._catch_up()
            self._limit_changed.clear()
            delay = (self._limit - self._get_target_time()) / self.speed
            if delay < -MIN_SLEEP:  # The clock is behind.
                await yield_to_loop()
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(min(max(delay, MIN_SLEEP), MAX_SLEEP)):
                    await self._limit_changed.wait()

    async def _catch_up(self) -> None:
        """Fire the timers that are due, but return after `MAX_BATCH_SECONDS` so that an advance gets its turn."""
        async with self._advance_lock:
            self._hold()
            until = self._get_target_time()
            # Give up waiting for one batch at most. At a high speed, the timers would otherwise keep the tasks busy.
            self._is_overloaded = False
            try:
                await self._wait_for_work()
                batch_ends = self._real.monotonic() + MAX_BATCH_SECONDS
                await self._move(
                    lambda: min(until, self._ceiling),
                    self._wait_for_work,
                    is_done=lambda: self._real.monotonic() >= batch_ends,
                )
            finally:
                self._release()

    async def _wait_for_work(self) -> None:
        """Wait until the tasks are idle. A slow webhook or an endless stream of work does not stop the clock."""
        if not self.task_counter.is_computing:
            self._is_overloaded = False
        elif not self._is_overloaded:
            try:
                async with asyncio.timeout(MAX_WAIT_FOR_IDLE):
                    await self.task_counter.wait_until_idle()
            except TimeoutError:
                self._is_overloaded = True
