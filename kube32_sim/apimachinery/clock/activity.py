"""Count busy tasks, so that a clock knows when the work that a timer caused has finished.

A task that was started with `Clock.spawn` is busy unless it is waiting in `Clock.sleep` or on a `Signal`, as work
queues and in-process watches do.
"""

import asyncio


class ActiveTaskCounter:
    """Counter of busy tasks, used to wait until the simulator is idle.

    A task that waits for an external program, such as a webhook, counts as busy. `wait_until_idle` ignores such tasks,
    because that program may itself be calling the API.
    """

    def __init__(self) -> None:
        self._busy = 0
        self._external = 0
        self.times_idle = 0  # constant during one uninterrupted period of work
        self._waiters: list[asyncio.Future[None]] = []
        self._settle_waiters: list[asyncio.Future[None]] = []  # also wait for external calls
        self._last_in_line: list[asyncio.Future[None]] = []  # busy tasks that wait for the other tasks

    def increment(self) -> None:
        self._busy += 1

    def decrement(self) -> None:
        self._busy -= 1
        self._wake()

    def begin_external_wait(self) -> None:
        self._external += 1
        self._wake()

    def end_external_wait(self) -> None:
        self._external -= 1

    def _wake(self) -> None:
        if self._last_in_line and self._busy <= self._external + len(self._last_in_line):
            _wake_waiters(self._last_in_line)
        if self._busy <= self._external:
            self.times_idle += 1
            _wake_waiters(self._waiters)
        if self._busy == 0:
            _wake_waiters(self._settle_waiters)

    @property
    def is_busy(self) -> bool:
        return self._busy > 0

    @property
    def is_computing(self) -> bool:
        """Whether any task is busy with something other than waiting for an external program."""
        return self._busy > self._external

    async def wait_until_settled(self) -> None:
        """Wait until every task is idle. Unlike `wait_until_idle`, also wait for calls to external programs."""
        while self._busy > 0:
            await _wait_until_woken(self._settle_waiters)

    async def wait_for_others(self) -> None:
        """Wait until every other task is idle or waiting for an external program. The caller still counts as busy."""
        if self._busy > self._external + len(self._last_in_line) + 1:
            await _wait_until_woken(self._last_in_line)

    async def wait_until_idle(self) -> None:
        """Wait until every task is idle or waiting for an external program.

        Tasks may have become busy again by the time the caller resumes.
        """
        if self._busy > self._external:
            await _wait_until_woken(self._waiters)


def _wake_waiters(waiters: list[asyncio.Future[None]]) -> None:
    for waiter in waiters:
        if not waiter.done():
            waiter.set_result(None)
    waiters.clear()


async def _wait_until_woken(waiters: list[asyncio.Future[None]]) -> None:
    waiter = asyncio.get_running_loop().create_future()
    waiters.append(waiter)
    await waiter


class Signal:
    """A single-waiter event. `set` counts the waiter as busy immediately, before it resumes."""

    def __init__(self, counter: ActiveTaskCounter) -> None:
        self._task_counter = counter
        self._future: asyncio.Future[None] | None = None
        self._set = False

    def set(self) -> None:
        self._set = True
        if self._future is not None and not self._future.done():
            self._task_counter.increment()
            self._future.set_result(None)

    async def wait(self) -> None:
        """Wait until the signal is set, then clear it. Only one task may wait at a time."""
        if not self._set:
            future = self._future = asyncio.get_running_loop().create_future()
            self._task_counter.decrement()
            try:
                await future
            finally:
                if not future.done() or future.cancelled():
                    self._task_counter.increment()
                self._future = None
        self._set = False
