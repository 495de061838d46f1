"""A picture kept true over HTTP: what a cluster has is listed and watched, and again where the server was away."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock, parse_time, rfc3339
from kube32_sim.cli.top.cache import ClusterCache
from kube32_sim.client import CLOCKS, NODES, PODS, Client, Resource, UnreachableError, WatchEvent
from kube32_sim.features.clock import NAME

INITIAL_BACKOFF, MAX_BACKOFF = 0.5, 10.0


class ClusterWatcher:
    """Nodes and pods of a cluster, put into a picture.  trouble: by what is followed, why it is not.

    heard: set when there is something new to be seen.
    """

    def __init__(self, client: Client, cache: ClusterCache) -> None:
        self._client = client
        self._cache = cache
        self._real = RealClock()
        self._revisions: dict[str, str] = {}
        self._clock_offset: float | None = None
        """Of the real time, the cluster's clock, in seconds; None where it has none to look at."""
        self._virtual: float | None = None
        self.errors: dict[str, str] = {}
        self.changed = asyncio.Event()

    async def initial_sync(self) -> None:
        """Everything as it is now; raises ApiError and Unreachable."""
        await self._list(NODES, self._cache.replace_nodes)
        await self._list(PODS, self._cache.replace_pods)
        await self.look()

    async def _list(self, resource: Resource, take: Callable[[Iterable[JsonObject]], None]) -> None:
        found = await self._client.list(resource)
        take(found.items)
        self._revisions[resource.plural] = found.resource_version

    async def look(self) -> None:
        """What time it is; another cluster than a simulator's has no clock of its own."""
        try:
            status = (await self._client.get(CLOCKS, "", NAME))["status"]
            now = parse_time(status["now"])
        except (ApiError, UnreachableError, KeyError, TypeError, ValueError):
            return
        self._virtual = now if status["mode"] == "Virtual" else None
        self._clock_offset = now - self._real.now()

    @property
    def has_real_clock(self) -> bool:
        return self._virtual is None

    def now(self) -> str:
        """What time it is in the cluster (RFC 3339); "" where that is not known."""
        if self._virtual is not None:
            return rfc3339(self._virtual)
        return "" if self._clock_offset is None else rfc3339(self._real.now() + self._clock_offset)

    def clock(self) -> str:
        """The same in words."""
        return self.now() + (" (virtual)" if self._virtual is not None else "")

    async def run(self) -> None:
        """For ever."""
        cache = self._cache
        async with asyncio.TaskGroup() as group:
            group.create_task(self._list_and_watch(NODES, cache.replace_nodes, cache.on_node_event))
            group.create_task(self._list_and_watch(PODS, cache.replace_pods, cache.on_pod_event))

    async def _list_and_watch(
        self, resource: Resource, take: Callable[[Iterable[JsonObject]], None], hear: Callable[[WatchEvent], None]
    ) -> None:
        pause = INITIAL_BACKOFF
        while True:
            started = self._real.now()
            try:
                if not self._revisions.get(resource.plural):
                    await self._list(resource, take)
                self._set_error(resource, "")
                await self._watch(resource, hear)
                reason = ""
            except (ApiError, UnreachableError) as error:
                self._revisions[resource.plural] = ""
                reason = error.message if isinstance(error, ApiError) else str(error)
                if isinstance(error, ApiError) and error.code == 410:
                    continue
            pause = INITIAL_BACKOFF if self._real.now() - started > 1.0 else min(MAX_BACKOFF, 2 * pause)
            if reason:
                self._set_error(resource, f"{reason}; trying again")
                await self._real.sleep(pause)
            elif pause > INITIAL_BACKOFF:
                await self._real.sleep(pause)

    async def _watch(self, resource: Resource, hear: Callable[[WatchEvent], None]) -> None:
        plural = resource.plural
        async with self._client.watch(resource, resource_version=self._revisions[plural]) as events:
            async for event in events:
                if event.type == "ERROR":
                    code, message = event.object.get("code"), str(event.object.get("message"))
                    raise ApiError(code if isinstance(code, int) else 410, "", message, None)
                if event.type != "BOOKMARK":
                    before = self._cache.changes
                    hear(event)
                    if self._cache.changes != before:
                        self.changed.set()
                self._revisions[plural] = event.object["metadata"]["resourceVersion"]

    def _set_error(self, resource: Resource, trouble: str) -> None:
        if self.errors.get(resource.plural, "") != trouble:
            self.errors[resource.plural] = trouble
            self.changed.set()
