"""Pass requests to the fault injector only while a scenario is active."""

from collections.abc import Awaitable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.paths import Endpoint, RequestInfo, RequestTarget
from kube32_sim.apimachinery.remote_command import STREAM_SUBRESOURCES
from kube32_sim.apimachinery.users import User
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.features.faults.resource import ActiveScenario, FaultScenarioResource
from kube32_sim.storage.interface import Store

if TYPE_CHECKING:
    from kube32_sim.features.faults.scenario import Rule


class FaultMiddleware:
    """Injects the faults of the active scenario, if any, into requests."""

    def __init__(self, faults: FaultScenarioResource, store: Store) -> None:
        self._faults = faults
        self._store = store
        # A new rule also hits the streams that are already open, oldest first, so they are always tracked.
        self._open_streams: dict[RequestContext, None] = {}
        faults.inject_into_open_streams = self._inject_into_open_streams

    def _inject_into_open_streams(self, scenario: ActiveScenario, rules: Sequence[Rule]) -> list[str]:
        from kube32_sim.features.faults.middleware import inject_into_open_streams

        return inject_into_open_streams(scenario, rules, self._store, self._open_streams)

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        if endpoint.verb == "watch" or endpoint.subresource in STREAM_SUBRESOURCES:
            handler = partial(self._track_stream, handler)

        # Not a coroutine function, so that requests pay for no extra coroutine while no scenario is active.
        def handle(context: RequestContext, accept: str) -> Awaitable[Any]:
            scenario = self._faults.active
            if scenario is None:
                return handler(context, accept)
            from kube32_sim.features.faults.middleware import inject_faults

            return inject_faults(scenario, self._store, self._open_streams, context, lambda: handler(context, accept))

        return handle

    def intercept_non_resource(self, request: Any, info: RequestInfo, user: User) -> Any:
        """Implement `NonResourceInterceptor`. This layer may not import aiohttp, so it cannot name the HTTP types."""
        if self._faults.active is None:
            return None
        from kube32_sim.features.faults.middleware import fail_discovery_in_outage

        return fail_discovery_in_outage(self._faults.active, request, info, user)

    async def _track_stream(self, handler: HandlerFunc, context: RequestContext, accept: str) -> Any:
        self._open_streams[context] = None
        try:
            return await handler(context, accept)
        finally:
            del self._open_streams[context]
