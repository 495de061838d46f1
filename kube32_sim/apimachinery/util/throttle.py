"""Spread a burst of writes over several event loop iterations."""

import asyncio
from collections import deque

from kube32_sim.apimachinery.util.tasks import resolve_future, yield_to_loop

WRITES_PER_ITERATION = 8  # about 2 ms of work


class WriteThrottle:
    """Limit on the writes started per event loop iteration, so that a burst of writes cannot starve reads.

    The loop runs all ready tasks before it polls for I/O, so without a limit new requests wait for the whole burst.
    """

    def __init__(self, limit: int = WRITES_PER_ITERATION) -> None:
        self._limit = limit
        self._remaining = limit  # writes that can still start in this iteration
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._ticking = False

    async def acquire(self) -> None:
        """Wait, in FIFO order, for an event loop iteration in which another write can start."""
        if self._remaining and not self._waiting:
            self._remaining -= 1
            if not self._ticking:
                self._schedule_tick()
            return
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(waiter)
        await waiter

    def admit_extra(self) -> None:
        """Let the next waiting write start, in addition to the limit. Call this for each read.

        Many reads make an iteration long, and the limit would then let them starve the writes, such as Lease renewals.
        """
        if self._waiting:
            resolve_future(self._waiting.popleft())

    async def wait_for_batch(self) -> None:
        """Yield to the event loop once if several writes were admitted in this iteration. Call this before responding.

        Sending the responses together after the writes takes about 10% less CPU time than responding after each write.
        """
        if self._limit - self._remaining > 1:
            await yield_to_loop()

    def _schedule_tick(self) -> None:
        self._ticking = True
        asyncio.get_running_loop().call_soon(self._tick)

    def _tick(self) -> None:
        """Reset the allowance and wake the next waiters, skipping those that were cancelled."""
        self._ticking = False
        self._remaining = self._limit
        while self._remaining and self._waiting:
            waiter = self._waiting.popleft()
            if not waiter.done():
                waiter.set_result(None)
                self._remaining -= 1
        if self._remaining < self._limit:
            self._schedule_tick()
