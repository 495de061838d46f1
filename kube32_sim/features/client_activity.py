"""Track what HTTP clients watch, read and write, so that a ticking clock can wait for them.

The dashboard and the simulator's own commands are left out. So are kubelets; see `external_kubelets.py`.
"""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from dataclasses import dataclass
from functools import partial
from math import inf

import orjson
from aiohttp import hdrs, web

from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, ENDPOINTS, EVENTS, LEASES, NODES
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.features.boards.external_faults import is_from_kubelet, is_kubelet_work
from kube32_sim.features.strict.surface import is_exempt
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

MAX_READS = 1000  # different reads to remember
_HEARTBEAT_FIELDS = re.compile(rb'"(?:renewTime|lastHeartbeatTime)":"[^"]*"')

ReadKey = tuple[str, ...]


@dataclass(slots=True, eq=False, kw_only=True)
class Read:
    """A read that a client may repeat. A watch that has ended is one too, because its client may open it again.

    Attributes:
        key: The User-Agent, the path and the selectors.
        subject: The resource whose changes alter the response, or None if any change may.
        revision: The store's revision when the request began, or when the watch ended.
        time: When the request ended, on the monotonic real clock.
        is_periodic: It has been repeated although nothing had changed, so it is no reaction to a watch event.
        idle_seconds: For how long since then advances have paused while all programs were idle.
    """

    key: ReadKey
    connection: asyncio.BaseTransport | None
    subject: GroupResource | None
    revision: int
    time: float
    is_periodic: bool
    idle_seconds: float = 0.0


def _is_heartbeat(event: Event) -> bool:
    """Return whether an ordinary write has changed only the timestamps that show that its author is alive."""
    if event.type != "MODIFIED" or event.previous is None or event.stored.group_resource not in (NODES, LEASES):
        return False
    return _encode_without_heartbeat(event.stored.get_object()) == _encode_without_heartbeat(
        event.previous.get_object()
    )


def _encode_without_heartbeat(obj: JsonObject) -> bytes:
    metadata = {**obj["metadata"], "resourceVersion": None, "managedFields": None}
    return _HEARTBEAT_FIELDS.sub(b"", orjson.dumps({**obj, "metadata": metadata}, option=orjson.OPT_SORT_KEYS))


def _build_read_key(context: RequestContext) -> ReadKey:
    selectors = (*context.query.get("labelSelector", ()), *context.query.get("fieldSelector", ()))
    return (context.request.headers.get(hdrs.USER_AGENT, ""), context.info.path, *selectors)


def _find_subject(context: RequestContext) -> GroupResource | None:
    # kube32 computes Endpoints when they are read, and a node's Lease shows a failure by not changing.
    resource = context.resource_type.group_resource
    is_derived = resource in (ENDPOINTS, ENDPOINT_SLICES, LEASES) or not context.resource_type.is_stored
    return None if is_derived else resource


def _is_from_program(context: RequestContext) -> bool:
    info = context.info
    # Leader election and kubelets read and renew their own Leases forever, whether or not they have work to do.
    is_observer = info.verb in ("list", "watch") or (info.verb == "get" and info.namespace == LEASE_NAMESPACE)
    if context.resource_type.group_resource == LEASES and not is_observer:
        return False
    return not is_exempt(context.request, info) and not is_from_kubelet(context)


class ClientActivity:
    """Middleware that records what clients do, and which changes they have been shown.

    Attributes:
        last_activity: When a client last wrote, or received something new, on the monotonic real clock.
        in_progress: The number of unanswered requests, other than streams and polls that will show nothing new.
        last_write: When a client last wrote, on the same clock.
    """

    def __init__(self, store: Store) -> None:
        self.last_activity = -inf
        self.last_write = -inf
        self.in_progress = 0
        self._store = store
        self._streams: defaultdict[GroupResource, set[RequestContext]] = defaultdict(set)
        self._reads: dict[ReadKey, list[Read]] = {}  # one for each connection; the oldest key is first
        self._changes: dict[GroupResource | None, int] = {}  # the revision of the last change, by subject
        self._is_subscribed = False

    def list_streams(self) -> list[RequestContext]:
        """Return the open watches, followed logs and sessions."""
        return [context for contexts in self._streams.values() for context in contexts]

    def has_unsent_events(self) -> bool:
        """Return whether events are on their way to a client, on a connection that no fault has silenced."""
        return any(each.watch and not each.is_silent and each.watch.has_unsent_events() for each in self.list_streams())

    def list_reads(self, since: float) -> list[Read]:
        """Return the reads that ended after a time on the monotonic real clock, and have not been repeated since."""
        return [read for reads in self._reads.values() for read in reads if read.time > since]

    def is_outdated(self, read: Read) -> bool:
        """Return whether repeating a read may show a change."""
        return read.revision < self._changes.get(read.subject, 0)

    def get_node_revision(self) -> int:
        """Return the revision of the last change of a Node."""
        return self._changes.get(NODES, 0)

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        return partial(self._handle, handler)

    async def _handle(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        info = context.info
        if not _is_from_program(context):
            return await handler(context, accept)
        is_session = info.subresource in ("exec", "attach")
        if info.verb not in READ_VERBS and not is_session:
            return await self._handle_write(handler, context, accept)
        if await is_kubelet_work(self._store, context):
            return await handler(context, accept)
        if not self._is_subscribed:  # Subscribe only now, so that a cluster without readers pays nothing.
            self._is_subscribed = True
            self._store.subscribe(self._note_change)
        is_followed = context.query.get("follow", ("0",))[0].lower() not in ("0", "false")
        if info.verb == "watch" or is_session or is_followed:
            return await self._handle_stream(handler, context, accept)
        return await self._handle_read(handler, context, accept)

    async def _handle_write(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        self.in_progress += 1
        try:
            return await handler(context, accept)
        finally:
            self.in_progress -= 1
            if not await is_kubelet_work(self._store, context):
                self.last_activity = self.last_write = stopwatch()

    async def _handle_read(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        revision = self._store.revision
        previous = self._find_previous_read(context)
        shows_news = previous is None or self.is_outdated(previous)
        is_periodic = previous is not None and (previous.is_periodic or previous.revision >= self._changes.get(None, 0))
        self.in_progress += shows_news
        try:
            return await handler(context, accept)
        finally:
            self.in_progress -= shows_news
            if shows_news:
                self.last_activity = stopwatch()
            self._add_read(context, revision, is_periodic=is_periodic)

    async def _handle_stream(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        # The stream continues the list or the watch before it, which the client will therefore not repeat.
        previous = self._remove_previous_read(context)
        if previous is None or self.is_outdated(previous):
            self.last_activity = stopwatch()
        streams = self._streams[context.resource_type.group_resource]
        streams.add(context)
        try:
            return await handler(context, accept)
        finally:
            streams.remove(context)
            if context.info.verb == "watch":
                self._add_read(context, self._store.revision, is_periodic=False)

    def _find_previous_read(self, context: RequestContext) -> Read | None:
        """Return the read that a request repeats. The same read on another open connection may be another program's."""
        for read in self._reads.get(_build_read_key(context), ()):
            if read.connection is None or read.connection is context.request.transport or read.connection.is_closing():
                return read
        return None

    def _remove_previous_read(self, context: RequestContext) -> Read | None:
        if previous := self._find_previous_read(context):
            self._reads[previous.key].remove(previous)
        return previous

    def _add_read(self, context: RequestContext, revision: int, *, is_periodic: bool) -> None:
        self._remove_previous_read(context)
        read = Read(
            key=_build_read_key(context),
            connection=context.request.transport,
            subject=_find_subject(context),
            revision=revision,
            time=stopwatch(),
            is_periodic=is_periodic,
        )
        self._reads[read.key] = [*self._reads.pop(read.key, ()), read]
        if len(self._reads) > MAX_READS:
            del self._reads[next(iter(self._reads))]

    def _note_change(self, event: Event) -> None:
        if _is_heartbeat(event):
            return
        resource = event.stored.group_resource
        self._changes[resource] = event.revision
        if resource != EVENTS:
            self._changes[None] = event.revision
        streams = self._streams.get(resource, ())
        if any(each.watch is None or each.watch.selection.translate_event(event) for each in streams):
            self.last_activity = stopwatch()
