"""Decide when a kubelet renews its Lease and reports its Node's status.

Routine heartbeats are written synchronously from periodic timers, which a simulated clock can skip while the node is
idle: both classes are `SkippableWork`. Anything unusual, such as a changed object or a webhook, falls back to a regular
request in a task.
"""

from collections.abc import Callable
from functools import partial
from math import inf

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import Callback, do_nothing
from kube32_sim.apimachinery.group_resources import LEASES, NODES
from kube32_sim.kubelet.node.status import NodeStatusManager
from kube32_sim.kubelet.retry import INITIAL_RETRY_DELAY, MAX_RETRY_DELAY, try_call
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.kubelet.state.node import RenewalState, ReportState

USAGE_REPORT_DELAY = 1.5
"""Seconds that a board waits before it reports newly used resources.

The scheduler scores a board by its last status report. As on real boards, the delay lets pods that are created together
be scored against the same report.
"""


class LeaseRenewer:
    """Renews a node's Lease every `interval` seconds. Implements the node controller's `LocalLease`."""

    def __init__(self, node: NodeStatusManager, clock: Clock, interval: float, state: RenewalState) -> None:
        self.interval = interval
        self._node = node
        self._clock = clock
        self._state = state
        self._request_needed = clock.new_signal()
        self._is_quiet = False
        self._listeners: dict[Callback, None] = {}

    async def run(self) -> None:
        """Renew the Lease until cancelled, beginning at the state's `renew_at`."""
        state = self._state
        assert state.renew_at is not None
        cancel = self._clock.call_periodically(state.renew_at, self.interval, self._on_timer, self, self._node.name)
        try:
            while True:
                await self._request_needed.wait()
                state.requested_at = min(state.requested_at, self._clock.now())
                await self.renew()
                state.requested_at = inf
        finally:
            cancel()
            state.renew_at = None
            self._on_irregular_renewal()

    async def renew(self) -> None:
        """Renew the Lease once with a request, after the node's latency. A failure is only logged."""
        await self._node.wait_for_latency()
        await try_call(self._clock, self._node.renew, f"renewing the lease of {self._node.name}")

    def get_next_renewal_time(self) -> float | None:
        """Return the time at which the next renewal is expected. It is in the past if a renewal is overdue.

        The result is infinity if a fault prevents renewals, and None if the node is unregistered, deleted or booting.
        """
        if self._node.fault.silences_node:
            return inf
        if self._state.renew_at is None or self._node.is_silent:
            return None
        return min(self._state.requested_at, self._state.renew_at) + self._node.latency

    @property
    def is_routine(self) -> bool:
        """Whether the last renewal was written synchronously, and the next one is expected to be."""
        return self._state.was_routine and not self._node.is_silent and self._node.can_renew_nowait

    def call_when_irregular(self, callback: Callback) -> Callback:
        """Call `callback` whenever a renewal is missed or needs a request, until the returned function is called."""
        self._listeners[callback] = None
        return partial(self._listeners.pop, callback)

    def note_activity(self) -> None:
        """Keep the next renewal from being skipped, because the node controller may be waiting for it."""
        self._is_quiet = False

    def skip_until(self, time: float) -> None:
        self._node.note_skipped_heartbeats(LEASES, self._state.renew_at or time, self.interval, before=time)
        if self._node.is_silent or self._node.renew_nowait(time):
            self._state.renew_at = time + self.interval

    def get_busy_time(self) -> float:
        if self._node.is_silent:
            # The node controller does not poll a healthy Lease, and learns of the first missed renewal through
            # `call_when_irregular`. The clock must not skip that renewal, but can skip the later missed ones.
            return -inf if self._state.was_routine else inf
        return inf if self._is_quiet and self.is_routine else -inf

    def _on_timer(self) -> None:
        now = self._clock.now()
        due = self._state.renew_at or now
        self._state.renew_at = now + self.interval
        if self._node.is_silent:
            self._on_irregular_renewal()
        elif self._node.renew_nowait(now):
            self._state.was_routine = self._is_quiet = True
        else:
            self._state.requested_at = min(self._state.requested_at, due)
            self._request_needed.set()
            self._on_irregular_renewal()

    def _on_irregular_renewal(self) -> None:
        self._state.was_routine = False
        for listener in tuple(self._listeners):
            listener()


class StatusReporter:
    """Reports a node's status when its free resources change, and otherwise every `interval` seconds.

    Args:
        wake: Makes the kubelet sync its pods and then call `report_if_due`.
        get_next_deadline: Returns when a pod or the node next has work, which a simultaneous report must wait for.
    """

    def __init__(
        self,
        node: NodeStatusManager,
        clock: Clock,
        interval: float,
        state: ReportState,
        wake: Callback,
        get_next_deadline: Callable[[], float],
    ) -> None:
        self._node = node
        self._clock = clock
        self._interval = interval
        self._state = state
        self._wake = wake
        self._get_next_deadline = get_next_deadline
        self._cancel_timer: Callback = do_nothing

    def start(self) -> None:
        """Set the timer for the state's `report_at`."""
        self._cancel_timer = self._clock.call_periodically(
            self._state.report_at, self._interval, self._on_timer, self, self._node.name
        )

    def stop(self) -> None:
        self._cancel_timer()

    def note_activity(self) -> None:
        """Keep the next heartbeat from being skipped, because it makes the scheduler reassess a node that changed."""
        self._state.is_quiet = False

    def _schedule(self, report_at: float) -> None:
        self._cancel_timer()
        self._state.report_at = report_at
        self._state.is_due = False
        self.start()

    def get_busy_time(self) -> float:
        is_idle = self._state.is_quiet and (self._node.is_silent or self._node.can_report_nowait)
        return self._get_next_deadline() if is_idle else -inf

    def skip_until(self, time: float) -> None:
        self._node.note_skipped_heartbeats(NODES, self._state.report_at, self._interval, before=time)
        if self._node.is_silent or self._node.report_nowait(time):
            self._state.report_at = time + self._interval

    def _on_timer(self) -> None:
        now = self._clock.now()
        is_routine = self._state.is_current and not self._state.is_due and now < self._get_next_deadline()
        self._state.is_quiet = is_routine and (self._node.is_silent or self._node.report_nowait(now))
        if self._state.is_quiet:
            self._state.report_at = now + self._interval
        else:
            self._state.is_due = True
            self._wake()

    async def report_if_due(self, free: FreeResources) -> None:
        """Report the status if that is due or the node's free resources have changed."""
        self.note_activity()
        now = self._clock.now()
        if not self._needs_report(free, now):
            return
        state = self._state
        # After a deferred report, the next one is due on a whole second, so that a kubelet which takes the node over
        # can derive the same schedule from `lastHeartbeatTime`.
        counts_from = now // 1 if self._node.state.is_report_deferred else now
        self._node.state.is_report_deferred = False
        # Stop the routine heartbeats for now, or one could be written while this older report is delayed.
        self._cancel_timer()
        await self._node.wait_for_latency()
        description = f"reporting the status of node {self._node.name}"
        state.is_current = await try_call(self._clock, partial(self._node.report, free), description)
        if state.is_current:
            self._schedule(counts_from + self._interval)
            state.backoff = INITIAL_RETRY_DELAY
        else:
            self._schedule(now + state.backoff)
            state.backoff = min(MAX_RETRY_DELAY, state.backoff * 2)

    def _needs_report(self, free: FreeResources, now: float) -> bool:
        """Return whether to report at once. If `free` has only shrunk, schedule a deferred report instead."""
        # The next report is more than one interval away only if the clock was set back.
        if self._state.is_due or not now < self._state.report_at <= now + self._interval:
            return True
        node = self._node.state
        if free == node.reported:
            return False
        if node.reported is None or free.has_more_than(node.reported):
            return True
        if not node.is_report_deferred:
            node.is_report_deferred = True
            self._state.is_current = False
            self._schedule(now + min(USAGE_REPORT_DELAY, self._interval))
        return False
