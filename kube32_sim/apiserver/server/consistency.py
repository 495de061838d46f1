"""Show a request only state that is current and durable, and the same in every run on a virtual clock."""

from collections.abc import Awaitable
from functools import partial

from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import EVENTS, NODES, PODS
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apis import sim
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS, ResourceHandler
from kube32_sim.apiserver.filters.idle import BUSY_WARNING, IdleWaiter
from kube32_sim.apiserver.registry.registry import Registry


def _needs_latest_state(context: RequestContext) -> bool:
    """Return whether a request reads stored objects and, by naming no resourceVersion, asks for the most recent."""
    if context.info.verb == "deletecollection":
        return True
    has_version = any(context.query.get("resourceVersion") or ())
    # Images, firmware and metrics are computed from stored objects. The simulator's own types report local state.
    reads_store = context.resource_type.is_stored or context.resource_type.group != sim.GROUP
    return context.info.verb in READ_VERBS and reads_store and not has_version


class ConsistencyGuard:
    """Makes the handlers of resources wait for the store and the clock."""

    def __init__(self, registry: Registry, resource_handler: ResourceHandler, request_timeout: float) -> None:
        self._registry = registry
        self._resource_handler = resource_handler
        self._idle_waiter = IdleWaiter(registry.clock, request_timeout)

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        is_advance = endpoint.subresource == "advance" and not target.resource_type.is_stored
        idle_waiter = None if is_advance else self._idle_waiter  # An advance waits for all work by itself.
        handler = partial(self._handle_durably, handler, idle_waiter)
        # Operators keep watches open throughout a test, and most of those cannot see a deferred write. That
        # includes watches of Leases, because the clock does not put off the renewals that they select.
        is_blind = endpoint.verb == "watch" and target.resource_type.group_resource not in (NODES, EVENTS)
        if not is_advance and not is_blind:
            handler = partial(self._forbid_deferring, handler)
        elif target.resource_type.group_resource == PODS:
            handler = partial(self._watch_pods, handler)
        return handler

    async def _watch_pods(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        with self._registry.clock.deferred_writes.decide_unseen_pods(lambda _: False):
            return await handler(context, accept)

    def _forbid_deferring(
        self, handler: HandlerFunc, context: RequestContext, accept: str
    ) -> Awaitable[web.StreamResponse]:
        # Until a clock runs in lockstep, it puts off no writes. A watch may still be open when that changes.
        may_see_deferral = self._registry.clock.is_lockstep or context.info.verb == "watch"
        return (
            self._handle_without_deferring(handler, context, accept) if may_see_deferral else handler(context, accept)
        )

    async def _handle_without_deferring(
        self, handler: HandlerFunc, context: RequestContext, accept: str
    ) -> web.StreamResponse:
        with self._registry.clock.deferred_writes.forbid():
            return await handler(context, accept)

    async def _handle_durably(
        self, handler: HandlerFunc, idle_waiter: IdleWaiter | None, context: RequestContext, accept: str
    ) -> web.StreamResponse:
        """Handle a resource request and return the response once the state that it exposes is durable.

        A read is retried if it saw a write that was later rolled back.
        """
        store = self._registry.store
        if store.is_optimistic and _needs_latest_state(context):
            await store.catch_up()
        while True:
            try:
                if context.info.verb not in READ_VERBS:
                    await store.wait_until_writable()
                if idle_waiter is not None and not await idle_waiter.wait(context):
                    context.stale_reason = BUSY_WARNING
                response = await handler(context, accept)
            except ApiError as error:
                if await self._resource_handler.wait_for_durable_error(context, error):
                    raise
                continue
            if not store.defers_durability or await self._resource_handler.wait_for_durable_response(context, response):
                return response
