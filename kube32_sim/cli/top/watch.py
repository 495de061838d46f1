"""Keep the cluster cache up to date with lists and watches, reconnecting after errors."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock, format_rfc3339, parse_time
from kube32_sim.cli.top.cache import ClusterCache
from kube32_sim.client import CLOCKS, NODES, PODS, Client, Resource, UnreachableError, WatchEvent
from kube32_sim.features.clock import NAME

INITIAL_BACKOFF = 0.5
MAX_BACKOFF = 10.0


class ClusterWatcher:
    """Watcher that feeds a cluster's nodes and pods into a `ClusterCache`.

    Attributes:
        errors: The current watch error for each resource, or "".
        changed: Set when the screen needs to be redrawn.
    """

    def __init__(self, client: Client, cache: ClusterCache) -> None:
        self._client = client
        self._cache = cache
        self._real_clock = RealClock()
        self._revisions: dict[str, str] = {}
        self._clock_offset: float | None = None  # cluster time minus real time in seconds, if known
        self._virtual_time: float | None = None  # of a virtual or ticking clock, which is read before each redraw
        self._mode = "real"
        self.errors: dict[str, str] = {}
        self.changed = asyncio.Event()

    async def load_initial_state(self) -> None:
        """List the nodes and pods and read the clock. Raises ApiError or UnreachableError."""
        await self._list(NODES, self._cache.replace_nodes)
        await self._list(PODS, self._cache.replace_pods)
        await self.sync_clock()

    async def _list(self, resource: Resource, on_list: Callable[[Iterable[JsonObject]], None]) -> None:
        result = await self._client.list(resource)
        on_list(result.items)
        self._revisions[resource.plural] = result.resource_version

    async def sync_clock(self) -> None:
        """Read the simulator's clock, ignoring errors because real clusters have no Clock resource."""
        try:
            status = (await self._client.get(CLOCKS, "", NAME))["status"]
            now = parse_time(status["now"])
        except (ApiError, UnreachableError, KeyError, TypeError, ValueError):
            return
        self._virtual_time = now if status["mode"] != "Real" else None
        self._mode = status["mode"].lower()
        self._clock_offset = now - self._real_clock.now()

    @property
    def has_real_clock(self) -> bool:
        return self._virtual_time is None

    def get_timestamp(self) -> str:
        """Return the cluster's time in RFC 3339 format, or "" if it is unknown."""
        if self._virtual_time is not None:
            return format_rfc3339(self._virtual_time)
        return "" if self._clock_offset is None else format_rfc3339(self._real_clock.now() + self._clock_offset)

    def format_time(self) -> str:
        """Return the cluster's time for display, marked if the clock is not real."""
        return self.get_timestamp() + (f" ({self._mode})" if self._virtual_time is not None else "")

    async def run(self) -> None:
        """Watch nodes and pods until cancelled."""
        cache = self._cache
        async with asyncio.TaskGroup() as group:
            group.create_task(self._list_and_watch(NODES, cache.replace_nodes, cache.on_node_event))
            group.create_task(self._list_and_watch(PODS, cache.replace_pods, cache.on_pod_event))

    async def _list_and_watch(
        self,
        resource: Resource,
        on_list: Callable[[Iterable[JsonObject]], None],
        on_event: Callable[[WatchEvent], None],
    ) -> None:
        backoff = INITIAL_BACKOFF
        while True:
            started = self._real_clock.now()
            try:
                if not self._revisions.get(resource.plural):
                    await self._list(resource, on_list)
                self._set_error(resource, "")
                await self._watch(resource, on_event)
                reason = ""
            except (ApiError, UnreachableError) as error:
                self._revisions[resource.plural] = ""
                reason = error.message if isinstance(error, ApiError) else str(error)
                if isinstance(error, ApiError) and error.code == 410:
                    continue
            backoff = INITIAL_BACKOFF if self._real_clock.now() - started > 1.0 else min(MAX_BACKOFF, 2 * backoff)
            if reason:
                self._set_error(resource, f"{reason}; trying again")
                await self._real_clock.sleep(backoff)
            elif backoff > INITIAL_BACKOFF:
                await self._real_clock.sleep(backoff)

    async def _watch(self, resource: Resource, on_event: Callable[[WatchEvent], None]) -> None:
        plural = resource.plural
        async with self._client.watch(resource, resource_version=self._revisions[plural]) as events:
            async for event in events:
                if event.type == "ERROR":
                    code = event.object.get("code")
                    message = str(event.object.get("message"))
                    raise ApiError(code if isinstance(code, int) else 410, "", message, None)
                if event.type != "BOOKMARK":
                    before = self._cache.changes
                    on_event(event)
                    if self._cache.changes != before:
                        self.changed.set()
                self._revisions[plural] = event.object["metadata"]["resourceVersion"]

    def _set_error(self, resource: Resource, message: str) -> None:
        if self.errors.get(resource.plural, "") != message:
            self.errors[resource.plural] = message
            self.changed.set()
