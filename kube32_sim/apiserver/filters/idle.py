"""Delay requests until the simulator is idle, so that sequential requests on a virtual clock are reproducible."""

import asyncio

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apiserver.endpoints.request_context import RequestContext
from kube32_sim.apiserver.filters.inflight import QUEUE_TIMEOUT_DIVISOR, parse_timeout

BUSY_WARNING = (
    "the simulator's controllers are still busy, so this response may differ between runs; "
    "to wait for them, advance the clock by 0s or raise --request-timeout"
)


class IdleWaiter:
    """Waits for the controllers and kubelets, but never so long that clients cannot undo what keeps them busy."""

    def __init__(self, clock: Clock, request_timeout: float) -> None:
        self._clock = clock
        self._request_timeout = request_timeout
        self._abandoned_period: int | None = None  # the value of `times_idle` when a request last gave up

    async def wait(self, context: RequestContext) -> bool:
        """Wait for up to a quarter of the request's timeout, and return False if the simulator is still busy.

        After one request has given up, later ones do not wait until the simulator has been idle again.
        """
        counter = self._clock.task_counter
        if not self._clock.is_lockstep or not counter.is_busy:
            return True
        if self._abandoned_period == counter.times_idle:
            return False
        requested = parse_timeout(context.query)
        timeout = min(requested or self._request_timeout, self._request_timeout)
        try:
            async with asyncio.timeout(timeout / QUEUE_TIMEOUT_DIVISOR):
                await self._clock.wait_until_idle()
        except TimeoutError:
            if timeout == self._request_timeout:  # An impatient client must not make other clients' runs differ.
                self._abandoned_period = counter.times_idle
            return False
        return True
