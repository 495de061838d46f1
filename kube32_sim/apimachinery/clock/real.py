"""The clock that follows the system time."""

import asyncio
from collections.abc import Callable

from kube32_sim.apimachinery.clock import process
from kube32_sim.apimachinery.clock.base import Clock, ClockNotVirtualError, ClockPauses
from kube32_sim.apimachinery.clock.timers import (
    Callback,
    SkippableWork,
    do_nothing,
)
from kube32_sim.apimachinery.mock_defenses.unmocked import read_date, unmocked_time

IDLE_POLL_SECONDS = 0.02  # interval for polling a condition on a real clock


class RealClock(Clock):
    """A clock that follows the system time. If the process shares a cluster's clock, durations follow that instead."""

    mode = "Real"

    def now(self) -> float:
        # Under a shared clock, the process's date is that clock's. Certificates, for example, still need the real date.
        return read_date() if process.installed is None else process.installed.get_system_date()

    def monotonic(self) -> float:
        return unmocked_time.monotonic()  # type: ignore[no-any-return]

    async def sleep(self, seconds: float) -> None:
        self.task_counter.decrement()
        try:
            await asyncio.tasks.sleep(seconds)  # A test's mock of `asyncio.sleep` leaves this name alone.
        finally:
            self.task_counter.increment()

    def call_at(self, when: float, callback: Callable[[], None]) -> Callable[[], None]:
        delay = max(0.0, when - self.now())
        return asyncio.get_running_loop().call_later(delay, self.crashes.run_timer, callback).cancel

    def call_periodically(
        self, first: float, period: float, callback: Callback, work: SkippableWork | None = None, node: str = ""
    ) -> Callback:
        due = first
        cancel: Callback = do_nothing

        def fire() -> None:
            nonlocal due, cancel
            now = self.now()
            # Keep the phase, unless the process was suspended or the system clock was changed.
            due = due + period if abs(now - due) < period else now + period
            cancel = self.call_at(due, fire)
            callback()

        def cancel_next() -> None:
            cancel()

        cancel = self.call_at(due, fire)
        return cancel_next

    async def wait_until_idle(self) -> None:
        return

    async def settle(self) -> None:
        await self.task_counter.wait_until_settled()
        self.crashes.raise_if_crashed()

    async def advance(self, seconds: float, pauses: ClockPauses | None = None) -> float:
        raise ClockNotVirtualError

    async def step(self, until: float, *, skip_idle: bool = False) -> bool:
        self.crashes.raise_if_crashed()
        if self.now() >= until:
            return False
        await asyncio.tasks.sleep(min(IDLE_POLL_SECONDS, until - self.now()))
        return True
