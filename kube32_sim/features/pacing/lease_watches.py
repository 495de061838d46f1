"""Keep a simulated clock from skipping the renewals of node Leases that a client watches.

Such a client looks for gaps between renewals, and would otherwise find one on every healthy node.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from math import inf

from aiohttp import web

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import PeriodicTimer
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.group_resources import LEASES
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.kubelet.node.heartbeats import LeaseRenewer
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

MAX_RENEWALS = 20_000  # in one advance or wait


class LeaseWatches:
    """Middleware that tells the clock which renewals are watched.

    Attributes:
        renewals: The number of renewals that watches have received during advances and waits.
    """

    def __init__(self, store: Store, clock: Clock) -> None:
        self.renewals = 0
        self._store = store
        self._clock = clock
        self._watches: set[RequestContext] = set()
        self._limit = inf  # on `renewals`
        self._skipped_since = inf  # Unix time

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        is_lease_watch = endpoint.verb == "watch" and target.resource_type.group_resource == LEASES
        return partial(self._handle, handler) if is_lease_watch else handler

    async def _handle(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        if context.info.namespace not in ("", LEASE_NAMESPACE):
            return await handler(context, accept)
        if not self._watches:
            self._clock.is_observed = self._is_observed
            self._unsubscribe = self._store.subscribe(self._count_renewal, (), [LEASES])
        self._watches.add(context)
        try:
            self._clock.deferred_writes.flush()  # An advance that is in progress has put the renewals off.
            return await handler(context, accept)
        finally:
            self._watches.remove(context)
            if not self._watches:
                self._clock.is_observed = None
                self._unsubscribe()

    def _is_watched(self, lease: StoredObject | None) -> bool:
        return lease is not None and any(
            not each.watch or each.watch.selection.matches(lease) for each in self._watches
        )

    def _count_renewal(self, event: Event) -> None:
        if self._limit < inf and self._is_watched(event.stored):
            self.renewals += 1

    def _is_observed(self, timer: PeriodicTimer) -> bool:
        is_renewing = isinstance(timer.work, LeaseRenewer) and timer.work.is_routine
        if not is_renewing or not self._is_watched(self._store.get(LEASES, f"{LEASE_NAMESPACE}/{timer.node}")):
            return False
        if self.renewals >= self._limit:
            self._skipped_since = min(self._skipped_since, self._clock.now())
        return self.renewals < self._limit

    @contextmanager
    def limit_renewals(self, warn: Callable[[str], None]) -> Iterator[None]:
        """Let the clock skip the watched renewals beyond `MAX_RENEWALS` in the block, and warn if it does."""
        if self._limit < inf:  # Concurrent advances and waits share the limit of the first.
            yield
            return
        self._limit = self.renewals + MAX_RENEWALS
        try:
            yield
        finally:
            if self._skipped_since < inf:
                warn(
                    f"a client watches the nodes' Leases, and has been sent {MAX_RENEWALS:,} renewals; those after "
                    f"{format_rfc3339(self._skipped_since)} were skipped, so it sees a gap on healthy nodes; advance "
                    "in shorter steps, or close the watch"
                )
            self._limit = self._skipped_since = inf
