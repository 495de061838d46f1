"""Decide when a kubelet renews its Lease and reports its Node's status.

Routine heartbeats are written synchronously from periodic timers, which a simulated clock can skip while nothing else
happens. Anything unusual, such as a changed object or a webhook, falls back to a regular request in a task.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import inf

from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apimachinery.util.timers import Callback, do_nothing
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.kubelet.node.status import NodeStatusManager
from kube32_sim.kubelet.retry import try_call
from kube32_sim.kubelet.state.kubelet import INITIAL_RETRY_DELAY, MAX_RETRY_DELAY

USAGE_REPORT_DELAY = 1.5
"""Seconds that a board waits before it reports newly used resources.

The scheduler scores a board by its last status report. As on real boards, the delay lets pods that are created together
be scored against the same report.
"""


class LeaseRenewer:
    """Renews a node's Lease every `interval` seconds. Implements the node controller's `LocalLease`."""

    def __init__(self, node: NodeStatusManager, clock: Clock, interval: float) -> None:
        self.interval = interval
        self._node = node
        self._clock = clock
        self._request_needed = clock.new_signal()
        self._renew_at: float | None = None
        self._requested_at = inf  # when the renewal that `run` is working on became due
        self._last_was_routine = False
        self._listeners: dict[Callback, None] = {}

    async def run(self, first_renewal: float) -> None:
        """Renew the Lease from the Unix time `first_renewal` until cancelled."""
        self._renew_at = first_renewal
        cancel = self._clock.call_periodically(first_renewal, self.interval, self._on_timer, self._can_skip)
        try:
            while True:
                await self._request_needed.wait()
                self._requested_at = min(self._requested_at, self._clock.now())
                await try_call(self._node.renew, f"renewing the lease of {self._node.name}")
                self._requested_at = inf
        finally:
            cancel()
            self._renew_at = None
            self._on_irregular_renewal()

    def get_next_renewal_time(self) -> float | None:
        """Return the time at which the next renewal is expected. It is in the past if a renewal is overdue.

        The result is infinity if a fault prevents renewals, and None if the node is unregistered, deleted or booting.
        """
        fault = self._node.fault
        if fault.silences_node:
            return inf
        if self._renew_at is None or self._node.is_silent:
            return None
        latency = fault.seconds if fault.kind == "slow" else 0
        return min(self._requested_at, self._renew_at) + latency

    @property
    def is_routine(self) -> bool:
        """Whether the last renewal was written synchronously, and the next one is expected to be."""
        return self._last_was_routine and not self._node.is_silent and self._node.can_renew_nowait

    def call_when_irregular(self, callback: Callback) -> Callback:
        """Call `callback` whenever a renewal is missed or needs a request, until the returned function is called."""
        self._listeners[callback] = None
        return partial(self._listeners.pop, callback)

    def _can_skip(self) -> bool:
        if self._node.is_silent:
            return not self._last_was_routine  # The listeners must hear of the first missed renewal on time.
        return self.is_routine

    def _on_timer(self) -> None:
        now = self._clock.now()
        due = self._renew_at or now
        self._renew_at = now + self.interval
        if self._node.is_silent:
            self._on_irregular_renewal()
        elif self._node.renew_nowait():
            self._last_was_routine = True
        else:
            self._requested_at = min(self._requested_at, due)
            self._request_needed.set()
            self._on_irregular_renewal()

    def _on_irregular_renewal(self) -> None:
        self._last_was_routine = False
        for listener in tuple(self._listeners):
            listener()


class StatusReporter:
    """Reports a node's status when its free resources change, and otherwise every `interval` seconds.

    Args:
        wake: Makes the kubelet sync its pods and then call `sync`.
        is_work_due: Returns whether a pod or the node has work due now, which the report must wait for.
    """

    def __init__(
        self, node: NodeStatusManager, clock: Clock, interval: float, wake: Callback, is_work_due: Callable[[], bool]
    ) -> None:
        self._node = node
        self._clock = clock
        self._interval = interval
        self._wake = wake
        self._is_work_due = is_work_due
        self._report_at = 0.0
        self._is_due = False  # the timer has fired, and left the report to `sync`
        self._is_current = False  # the last report succeeded, and no other is pending
        self._is_quiet = False  # nothing has happened on the node since its last heartbeat
        self._backoff = INITIAL_RETRY_DELAY
        self._cancel_timer: Callback = do_nothing

    def start(self, first_report: float, *, is_current: bool = False) -> None:
        """Report from the Unix time `first_report` on. `is_current` says that the stored status is up to date."""
        self._is_current = is_current
        self._schedule(first_report)

    def stop(self) -> None:
        self._cancel_timer()

    def note_activity(self) -> None:
        """Keep the next heartbeat from being skipped, because it makes the scheduler reassess a node that changed."""
        self._is_quiet = False

    def _schedule(self, report_at: float) -> None:
        self._cancel_timer()
        self._report_at = report_at
        self._is_due = False
        self._cancel_timer = self._clock.call_periodically(report_at, self._interval, self._on_timer, self._can_skip)

    def _can_skip(self) -> bool:
        return self._is_quiet and (self._node.is_silent or self._node.can_report_nowait)

    def _on_timer(self) -> None:
        is_routine = self._is_current and not self._is_due and not self._is_work_due()
        self._is_quiet = is_routine and (self._node.is_silent or self._node.report_nowait())
        if self._is_quiet:
            self._report_at = self._clock.now() + self._interval
        else:
            self._is_due = True
            self._wake()

    async def sync(self, free: Amounts) -> None:
        """Report the status if a report is due or `free`, the node's allocatable resources, has changed."""
        self.note_activity()
        now = self._clock.now()
        # The next report is more than one interval away only if the clock was set back.
        if self._is_due or not now < self._report_at <= now + self._interval:
            await self._report(free)
            return
        reported = self._node.reported
        if free == reported:
            return
        has_only_shrunk = reported and all(amount <= reported.get(name, 0) for name, amount in free.items())
        if not has_only_shrunk:
            await self._report(free)
        elif not self._node.report_deferred:
            self._node.report_deferred = True
            self._is_current = False
            self._schedule(now + min(USAGE_REPORT_DELAY, self._interval))

    async def _report(self, free: Amounts) -> None:
        now = self._clock.now()
        # Round down after a deferred report: a fork derives the next report time from a timestamp in whole seconds.
        reported_at = now // 1 if self._node.report_deferred else now
        self._node.report_deferred = False
        self._cancel_timer()  # No heartbeat may overtake the request.
        description = f"reporting the status of node {self._node.name}"
        self._is_current = await try_call(partial(self._node.report, free), description)
        if self._is_current:
            self._schedule(reported_at + self._interval)
            self._backoff = INITIAL_RETRY_DELAY
        else:
            self._schedule(now + self._backoff)
            self._backoff = min(MAX_RETRY_DELAY, self._backoff * 2)
