"""Track what HTTP clients watch, read and write, so that a ticking clock can wait for them.

The dashboard and the simulator's own commands are left out. So are kubelets; see `features/external_kubelets.py`.
"""

from __future__ import annotations

import asyncio
import re
import sys
from collections import defaultdict
from dataclasses import dataclass
from functools import partial
from math import inf
from weakref import WeakKeyDictionary

import orjson
from aiohttp import hdrs, web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, ENDPOINTS, EVENTS, LEASES, NODES
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.features.boards.external_faults import is_from_kubelet, is_kubelet_work
from kube32_sim.features.pacing.processes import list_children
from kube32_sim.features.pacing.senders import Sender, pop_sender
from kube32_sim.features.strict.surface import is_exempt
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

MAX_READS = 1000  # different reads to remember
MAX_FAILED_POLLS = 3  # after this many in a row, a poller is not expected to see a change
POLL_ROUND_SECONDS = 1.0  # real time after a poll in which a write is taken to belong to the same loop
_TIMESTAMPS = re.compile(rb'"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:[\d.:+Z-]+"|"\d{10}(?:\.\d+)?"')  # RFC 3339 or Unix

ReadKey = tuple[str, ...]
Subject = tuple[GroupResource, str] | None
"""A resource and a namespace, which is "" for all of them. None stands for everything except Events."""


@dataclass(slots=True, eq=False, kw_only=True)
class Read:
    """A read that a client may repeat. A watch that has ended is one too, because its client may open it again.

    Attributes:
        key: The User-Agent, the path and the selectors.
        subject: What must change for the response to differ.
        revision: The store's revision when the request began, or when the watch ended.
        time: When the request ended, on the monotonic real clock.
        is_confirmed: It arrived while the test was blocked, or repeats a read that did. So it is not the test's own.
        is_repeated: It has come again while an advance would still have waited for it.
        is_periodic: It has been repeated although nothing had changed, so it is no reaction to a watch event.
        failures: How often in a row it has ended in a server error or a lost connection.
        idle_seconds: For how long since then advances have paused while all programs were idle.
        is_missed: An advance has given up waiting for it.
    """

    key: ReadKey
    connection: asyncio.BaseTransport | None
    sender: Sender
    subject: Subject
    revision: int
    time: float
    is_watch: bool
    is_confirmed: bool
    is_repeated: bool
    is_periodic: bool = False
    failures: int = 0
    idle_seconds: float = 0.0
    is_missed: bool = False


def _changes_only_timestamps(event: Event) -> bool:
    if event.type != "MODIFIED" or event.previous is None:
        return False
    return _encode_without_times(event.stored.get_object()) == _encode_without_times(event.previous.get_object())


def _encode_without_times(obj: JsonObject) -> bytes:
    metadata = {**obj["metadata"], "resourceVersion": None, "managedFields": None}
    return _TIMESTAMPS.sub(b"", orjson.dumps({**obj, "metadata": metadata}, option=orjson.OPT_SORT_KEYS))


def get_user_agent(context: RequestContext) -> str:
    return context.request.headers.get(hdrs.USER_AGENT, "")


def _build_read_key(context: RequestContext) -> ReadKey:
    selectors = (*context.query.get("labelSelector", ()), *context.query.get("fieldSelector", ()))
    return (get_user_agent(context), context.info.path, *selectors)


def _find_subject(context: RequestContext) -> Subject:
    # kube32 computes Endpoints when they are read, and a node's Lease shows a failure by not changing.
    resource = context.resource_type.group_resource
    is_derived = resource in (ENDPOINTS, ENDPOINT_SLICES, LEASES) or not context.resource_type.is_stored
    return None if is_derived else (resource, context.info.namespace)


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
        last_progress: When a client last wrote, or read some of its watch's backlog, on the same clock.
        last_writer: The User-Agent of the last write that was activity.
        blocked_calls: The number of advances and waits that the test is blocked in.
        streams: The open watches, followed logs and sessions.
        kubelets: The User-Agent and the sender of each node's last Lease renewal, if the test has started that code.
    """

    def __init__(self, store: Store) -> None:
        self.last_activity = -inf
        self.last_progress = -inf
        self.in_progress = 0
        self.last_writer = ""
        self.blocked_calls = 0
        self.streams: dict[RequestContext, Sender] = {}
        self.kubelets: dict[str, tuple[str, Sender]] = {}
        self._store = store
        self._streams: defaultdict[GroupResource, set[RequestContext]] = defaultdict(set)
        self._senders: WeakKeyDictionary[asyncio.Task[None], Sender] = WeakKeyDictionary()  # by the connection's task
        self._reads: dict[ReadKey, list[Read]] = {}  # one for each connection; the oldest key is first
        self._changes: dict[Subject, int] = {}  # the revision of the last change, by subject
        self._is_subscribed = False
        self._backlog_bytes = 0
        self._last_poll = -inf
        # On other systems, the check would slow down the start of every cluster, so all children count as new.
        self._children_at_start = list_children() if sys.platform == "linux" else set()

    def list_new_children(self) -> set[int]:
        """Return the IDs of the child processes that are newer than the cluster, and so may be its clients."""
        return list_children() - self._children_at_start

    def note_deliveries(self) -> None:
        """Count it as activity if events are on their way to a client, unless it has stopped reading its watch."""
        watches = [each.watch for each in self.streams if each.watch and not each.is_silent]
        backlogs = [watch.get_backlog_bytes() for watch in watches if watch.has_unsent_events()]
        # Without a backlog, the server itself is holding the events back, as for a fault or a conversion webhook.
        if 0 in backlogs or sum(backlogs) < self._backlog_bytes:
            self.last_activity = self.last_progress = stopwatch()
        self._backlog_bytes = sum(backlogs)

    def list_reads(self, since: float = -inf) -> list[Read]:
        """Return the reads that ended after a time on the monotonic real clock, and have not been repeated since."""
        return [read for reads in self._reads.values() for read in reads if read.time > since]

    def is_outdated(self, read: Read) -> bool:
        """Return whether repeating a read may show a change."""
        return read.revision < self._changes.get(read.subject, 0)

    def get_node_revision(self) -> int:
        """Return the revision of the last change of a Node."""
        return self._changes.get((NODES, ""), 0)

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        return partial(self._handle, handler)

    async def _handle(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        info = context.info
        self._note_sender(context)
        self._note_kubelet(context)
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
        if not self.blocked_calls and self._get_sender(context).is_main_thread:  # This is the test itself.
            return await handler(context, accept)
        return await self._handle_read(handler, context, accept)

    def _note_sender(self, context: RequestContext) -> None:
        """Record who has sent a request, if that is known. Every request must pass here, to use up its audit event."""
        connection = context.request.task
        peer = context.request.get_extra_info("peername")
        if sender := peer and pop_sender(peer[1]):
            self._senders[connection] = sender
        elif (opener := self._senders.get(connection)) and not opener.is_process:
            self._senders[connection] = opener._replace(is_certain=False)

    def _get_sender(self, context: RequestContext) -> Sender:
        connection = context.request.task
        if connection not in self._senders:  # It comes from another process.
            self._senders[connection] = Sender(frozenset(self.list_new_children()))
        return self._senders[connection]

    def _note_kubelet(self, context: RequestContext) -> None:
        is_renewal = context.info.namespace == LEASE_NAMESPACE and context.info.verb in ("update", "patch")
        if is_renewal and (sender := self._get_sender(context)).code and not sender.is_main_thread:
            self.kubelets[context.info.name] = get_user_agent(context), sender

    async def _handle_write(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        revision = self._store.revision
        self.in_progress += 1
        try:
            return await handler(context, accept)
        finally:
            self.in_progress -= 1
            # A loop that writes the desired state after each poll would otherwise never be idle.
            is_routine = self._is_unchanged_since(revision) and stopwatch() < self._last_poll + POLL_ROUND_SECONDS
            if not is_routine and not await is_kubelet_work(self._store, context):
                self.last_activity = self.last_progress = stopwatch()
                self.last_writer = get_user_agent(context)

    def _is_unchanged_since(self, revision: int) -> bool:
        return self._changes.get(None, 0) <= revision

    async def _handle_read(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        revision = self._store.revision
        previous = self._find_previous_read(context)
        shows_news = previous is None or self.is_outdated(previous)
        self.in_progress += shows_news
        code = 500
        try:
            response = await handler(context, accept)
            code = response.status
            return response
        except ApiError as error:
            code = error.code
            raise
        finally:
            self.in_progress -= shows_news
            read = self._add_read(context, revision, previous)
            if shows_news:
                self.last_activity = read.time
            if previous is not None:
                self._note_repetition(read, previous, has_failed=code >= 500 or code == 429)

    def _note_repetition(self, read: Read, previous: Read, *, has_failed: bool) -> None:
        self._last_poll = read.time
        read.is_periodic = previous.is_periodic or self._is_unchanged_since(previous.revision)
        read.failures = previous.failures + 1 if has_failed else 0
        if 0 < read.failures <= MAX_FAILED_POLLS:
            read.revision = previous.revision

    async def _handle_stream(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        # The stream continues the list or the watch before it, which the client will therefore not repeat.
        previous = self._remove_previous_read(context)
        if previous is None or self.is_outdated(previous):
            self.last_activity = stopwatch()
        streams = self._streams[context.resource_type.group_resource]
        streams.add(context)
        self.streams[context] = self._get_sender(context)
        try:
            return await handler(context, accept)
        finally:
            streams.remove(context)
            del self.streams[context]
            if context.info.verb == "watch":
                self._add_read(context, self._store.revision, previous)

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

    def _add_read(self, context: RequestContext, revision: int, previous: Read | None) -> Read:
        self._remove_previous_read(context)
        sender = self._get_sender(context)
        repeated = previous if previous and not previous.is_missed else None
        read = Read(
            key=_build_read_key(context),
            connection=context.request.transport,
            # Whoever sends the same read again on a connection is taken to be who sent it there before.
            sender=previous.sender if previous and previous.sender == sender._replace(is_certain=True) else sender,
            subject=_find_subject(context),
            revision=revision,
            time=stopwatch(),
            is_watch=context.info.verb == "watch",
            is_confirmed=self.blocked_calls > 0 or bool(repeated and repeated.is_confirmed),
            is_repeated=repeated is not None,
        )
        self._reads[read.key] = [*self._reads.pop(read.key, ()), read]
        if len(self._reads) > MAX_READS:
            del self._reads[next(iter(self._reads))]
        return read

    def _note_change(self, event: Event) -> None:
        resource = event.stored.group_resource
        if resource in (NODES, LEASES) and _changes_only_timestamps(event):
            return
        # A poller may record the time of each poll in what it polls, which is its heartbeat.
        if not (self.in_progress and _changes_only_timestamps(event)):
            self._changes[resource, ""] = self._changes[resource, event.stored.namespace] = event.revision
            if resource != EVENTS:
                self._changes[None] = event.revision
        streams = self._streams.get(resource, ())
        if any(each.watch is None or each.watch.selection.translate_event(event) for each in streams):
            self.last_activity = stopwatch()
