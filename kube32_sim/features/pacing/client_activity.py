"""Track what HTTP clients watch, read and write, so that a ticking clock can wait for them.

The dashboard and the simulator's own commands are left out. So are kubelets; see `features/external_kubelets.py`.
"""

from __future__ import annotations

import asyncio
import re
import sys
from collections import Counter, deque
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
from kube32_sim.features.pacing.concurrent_code import is_running
from kube32_sim.features.pacing.processes import list_children
from kube32_sim.features.pacing.senders import Sender, pop_sender
from kube32_sim.features.strict.surface import is_exempt
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

MAX_READS = 1000  # different reads to remember
MAX_FAILED_POLLS = 3  # after this many in a row, a poller is not expected to see a change
POLL_ROUND_SECONDS = 1.0  # real time after a poll in which a write is taken to belong to the same loop
_TIMESTAMPS = re.compile(rb'"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:[\d.:+Z-]+"|"\d{10}(?:\.\d+)?"')  # RFC 3339 or Unix

Subject = tuple[GroupResource, str] | None
"""A resource and a namespace, which is "" for all of them. None stands for everything except Events."""


@dataclass(slots=True, eq=False, kw_only=True)
class Read:
    """A read that a client may repeat. A watch that has ended is one too, because its client may open it again.

    Attributes:
        key: The path and the selectors.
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

    key: tuple[str, ...]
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

    def is_from(self, sender: Sender, connection: asyncio.BaseTransport | None) -> bool:
        """Return whether this read is from the same program as a new request, as far as that can be told."""
        code = self.sender.code
        # The test may read the same path as a program, even with the same client object.
        is_other_code = code and self.sender.is_certain and code.isdisjoint(sender.code) and all(map(is_running, code))
        has_other_connection = (
            self.connection and self.connection is not connection and not self.connection.is_closing()
        )
        return self.sender.agent == sender.agent and not has_other_connection and not is_other_code


def _changes_only_timestamps(event: Event) -> bool:
    if event.type != "MODIFIED" or event.previous is None:
        return False
    return _encode_without_times(event.stored.get_object()) == _encode_without_times(event.previous.get_object())


def _encode_without_times(obj: JsonObject) -> bytes:
    metadata = {**obj["metadata"], "resourceVersion": None, "managedFields": None}
    return _TIMESTAMPS.sub(b"", orjson.dumps({**obj, "metadata": metadata}, option=orjson.OPT_SORT_KEYS))


def _build_read_key(context: RequestContext) -> tuple[str, ...]:
    return (context.info.path, *context.query.get("labelSelector", ()), *context.query.get("fieldSelector", ()))


def _find_subject(context: RequestContext) -> Subject:
    # kube32 computes Endpoints when they are read, and a node's Lease shows a failure by not changing.
    resource = context.resource_type.group_resource
    is_derived = resource in (ENDPOINTS, ENDPOINT_SLICES, LEASES) or not context.resource_type.is_stored
    return None if is_derived else (resource, context.info.namespace)


def _is_from_program(context: RequestContext) -> bool:
    info = context.info
    # Leader election and kubelets read and renew their own Leases forever, whether or not they have work to do.
    is_observer = info.verb in ("list", "watch") or (info.verb == "get" and info.namespace == LEASE_NAMESPACE)
    is_own_lease = context.resource_type.group_resource == LEASES and not is_observer
    return not (is_own_lease or is_exempt(context.request, info) or is_from_kubelet(context))


class ClientActivity:
    """Middleware that records what clients do, and which changes they have been shown.

    Attributes:
        last_activity: When a client last wrote, or received something new, on the monotonic real clock.
        in_progress: The number of unanswered requests, other than streams and polls that will show nothing new.
        last_writer: The User-Agent of the last write that was activity since an advance began, or "".
        blocked_calls: The number of advances and waits that the test is blocked in.
        streams: The open watches, followed logs and sessions.
        kubelets: The sender of each node's last Lease renewal, if the test has started that code.
        revisions: The revision of each subject's last change, or 0.
    """

    def __init__(self, store: Store) -> None:
        self.last_activity = -inf
        self.in_progress = 0
        self.last_writer = ""
        self.blocked_calls = 0
        self.streams: dict[RequestContext, Sender] = {}
        self.kubelets: dict[str, Sender] = {}
        self.revisions: Counter[Subject] = Counter()
        self._store = store
        self._senders: WeakKeyDictionary[asyncio.Task[None], Sender] = WeakKeyDictionary()  # by the connection's task
        self._reads: deque[Read] = deque(maxlen=MAX_READS)
        self._is_subscribed = False
        self._backlog_bytes = 0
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
            self.last_activity = stopwatch()
        self._backlog_bytes = sum(backlogs)

    def list_reads(self, since: float = -inf) -> list[Read]:
        """Return the reads that ended after a time on the monotonic real clock, and have not been repeated since."""
        return [read for read in self._reads if read.time > since]

    def is_outdated(self, read: Read) -> bool:
        """Return whether repeating a read may show a change."""
        return read.revision < self.revisions[read.subject]

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        return partial(self._handle, handler)

    async def _handle(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        info = context.info
        sender = self._senders[context.request.task] = self._identify_sender(context)
        is_renewal = info.namespace == LEASE_NAMESPACE and info.verb in ("update", "patch")
        if is_renewal and sender.code and not sender.is_main_thread:
            self.kubelets[info.name] = sender
        if not _is_from_program(context):
            return await handler(context, accept)
        is_session = info.subresource in ("exec", "attach")
        if info.verb not in READ_VERBS and not is_session:
            return await self._handle_write(handler, context, accept, sender)
        is_followed = context.query.get("follow", ("0",))[0].lower() not in ("0", "false")
        is_stream = info.verb == "watch" or is_session or is_followed
        is_tests_own = sender.is_main_thread and not self.blocked_calls
        if (is_tests_own and not is_stream) or await is_kubelet_work(self._store, context):
            return await handler(context, accept)
        if not self._is_subscribed:  # Subscribe only now, so that a cluster without readers pays nothing.
            self._is_subscribed = True
            self._store.subscribe(self._note_change)
        return await (self._handle_stream if is_stream else self._handle_read)(handler, context, accept, sender)

    def _identify_sender(self, context: RequestContext) -> Sender:
        """Return who has sent a request. Every request must pass here once, to use up its audit event."""
        peer = context.request.get_extra_info("peername")
        if not (sender := peer and pop_sender(peer[1])):
            # Without an event, the request either reuses a connection or comes from another process.
            opener = self._senders.get(context.request.task) or Sender(frozenset(self.list_new_children()))
            sender = opener._replace(is_certain=opener.is_process)
        return sender._replace(agent=context.request.headers.get(hdrs.USER_AGENT, ""))

    async def _handle_write(
        self, handler: HandlerFunc, context: RequestContext, accept: str, sender: Sender
    ) -> web.StreamResponse:
        revision = self._store.revision
        self.in_progress += 1
        try:
            return await handler(context, accept)
        finally:
            self.in_progress -= 1
            # A loop that writes the desired state after each poll would otherwise never be idle.
            is_routine = self.revisions[None] <= revision and any(
                read.is_repeated and not read.is_watch for read in self.list_reads(stopwatch() - POLL_ROUND_SECONDS)
            )
            if not is_routine and not await is_kubelet_work(self._store, context):
                self.last_activity = stopwatch()
                self.last_writer = sender.agent

    async def _handle_read(
        self, handler: HandlerFunc, context: RequestContext, accept: str, sender: Sender
    ) -> web.StreamResponse:
        revision = self._store.revision
        previous = self._find_previous_read(context, sender)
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
            read = self._add_read(context, sender, revision, previous)
            if shows_news:
                self.last_activity = read.time
            if previous is not None:
                self._note_repetition(read, previous, has_failed=code >= 500 or code == 429)

    def _note_repetition(self, read: Read, previous: Read, *, has_failed: bool) -> None:
        read.is_periodic = previous.is_periodic or self.revisions[None] <= previous.revision
        read.failures = previous.failures + 1 if has_failed else 0
        if 0 < read.failures <= MAX_FAILED_POLLS:
            read.revision = previous.revision

    async def _handle_stream(
        self, handler: HandlerFunc, context: RequestContext, accept: str, sender: Sender
    ) -> web.StreamResponse:
        # The stream continues the list or the watch before it, which the client will therefore not repeat.
        previous = self._remove_previous_read(context, sender)
        if previous is None or self.is_outdated(previous):
            self.last_activity = stopwatch()
        self.streams[context] = sender
        try:
            return await handler(context, accept)
        finally:
            del self.streams[context]
            if context.info.verb == "watch":
                self._add_read(context, sender, self._store.revision, previous)

    def _find_previous_read(self, context: RequestContext, sender: Sender) -> Read | None:
        key = _build_read_key(context)
        return next(
            (read for read in self._reads if read.key == key and read.is_from(sender, context.request.transport)), None
        )

    def _remove_previous_read(self, context: RequestContext, sender: Sender) -> Read | None:
        if previous := self._find_previous_read(context, sender):
            self._reads.remove(previous)
        return previous

    def _add_read(self, context: RequestContext, sender: Sender, revision: int, previous: Read | None) -> Read:
        self._remove_previous_read(context, sender)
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
        self._reads.append(read)
        return read

    def _note_change(self, event: Event) -> None:
        resource = event.stored.group_resource
        if resource in (NODES, LEASES) and _changes_only_timestamps(event):
            return
        # A poller may record the time of each poll in what it polls, which is its heartbeat.
        if not (self.in_progress and _changes_only_timestamps(event)):
            self.revisions[resource, ""] = self.revisions[resource, event.stored.namespace] = event.revision
            if resource != EVENTS:
                self.revisions[None] = event.revision
        streams = (each for each in self.streams if each.resource_type.group_resource == resource)
        if any(each.watch is None or each.watch.selection.translate_event(event) for each in streams):
            self.last_activity = stopwatch()
