"""Track what HTTP clients watch, read and write, so that a ticking clock can wait for them.

The dashboard and the simulator's own commands are left out. So are kubelets; see `features/clock/external_kubelets.py`.
"""

import asyncio
import re
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from math import inf

import orjson
from aiohttp import hdrs, web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, ENDPOINTS, EVENTS, LEASES, NODES
from kube32_sim.apimachinery.paths import Endpoint, RequestTarget
from kube32_sim.apimachinery.remote_command import SESSION_SUBRESOURCES, STREAM_SUBRESOURCES
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.features.boards.external_faults import is_from_kubelet, is_kubelet_work
from kube32_sim.features.strict.surface import is_exempt
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

MAX_POLLS = 1000  # different polls to remember
MAX_FAILED_POLLS = 3  # after this many in a row, a poller is not expected to see a change
POLL_ROUND_SECONDS = 1.0  # real time after a poll in which a write is taken to belong to the same loop
_TIMESTAMPS = re.compile(rb'"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:[\d.:+Z-]+"|"\d{10}(?:\.\d+)?"')  # RFC 3339 or Unix

Subject = tuple[GroupResource, str] | None
"""A resource and a namespace, which is "" for all of them. None stands for everything except Events."""


@dataclass(slots=True, eq=False, kw_only=True)
class Poll:
    """A read that a client may repeat. A watch that has ended is one too, because its client may open it again.

    Attributes:
        key: The User-Agent, the path and the selectors.
        subject: What must change for the response to differ.
        revision: The store's revision when the request began, or when the watch ended.
        watch_end: When the watch ended, on the monotonic real clock, or -inf for another read.
        failures: How often in a row it has ended in a server error or a lost connection.
        idle_seconds: For how long since then advances have paused while all programs were idle.
    """

    key: tuple[str, ...]
    connection: asyncio.BaseTransport | None
    subject: Subject
    revision: int
    watch_end: float
    failures: int
    idle_seconds: float = 0.0

    def may_continue_on(self, connection: asyncio.BaseTransport | None) -> bool:
        """Return False while the poll has another open connection, so that a fast poller cannot hide a slow one."""
        return self.connection is None or self.connection is connection or self.connection.is_closing()


def _changes_only_timestamps(event: Event) -> bool:
    if event.type != "MODIFIED" or event.previous is None:
        return False
    return _encode_without_times(event.stored.get_object()) == _encode_without_times(event.previous.get_object())


def _encode_without_times(obj: JsonObject) -> bytes:
    metadata = {**obj["metadata"], "resourceVersion": None, "managedFields": None}
    return _TIMESTAMPS.sub(b"", orjson.dumps({**obj, "metadata": metadata}, option=orjson.OPT_SORT_KEYS))


def get_user_agent(context: RequestContext) -> str:
    return context.request.headers.get(hdrs.USER_AGENT, "")


def _build_poll_key(context: RequestContext) -> tuple[str, ...]:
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
    is_own_lease = context.resource_type.group_resource == LEASES and not is_observer
    return not (is_own_lease or is_exempt(context.request, info) or is_from_kubelet(context))


class ClientActivity:
    """Middleware that records what clients do, and which changes they have been shown.

    Attributes:
        last_activity: When a client last wrote, or received something new, on the monotonic real clock.
        in_progress: The number of unanswered requests, other than streams and polls that will show nothing new.
        last_writer: The User-Agent of the last write that was activity since an advance began, or "".
        blocked_calls: The number of advances and waits in progress.
        streams: The open watches, followed logs and sessions.
        polls: The latest repetition of each poll.
        revisions: The revision of each subject's last change, or 0.
    """

    def __init__(self, store: Store, *, is_dormant: bool = False) -> None:
        """Create the middleware. While it `is_dormant`, until the first advance or wait, it records only streams."""
        self._is_dormant = is_dormant
        self.last_activity = -inf
        self.in_progress = 0
        self.last_writer = ""
        self.blocked_calls = 0
        self.streams: set[RequestContext] = set()
        self.polls: deque[Poll] = deque(maxlen=MAX_POLLS)
        self.revisions: Counter[Subject] = Counter()
        self._store = store
        self._last_repetition = -inf  # of any poll, on the monotonic real clock
        self._is_subscribed = False
        self._backlog_bytes = 0

    @contextmanager
    def record_polls(self) -> Iterator[None]:
        """Take the reads in the block for polls. The test is blocked meanwhile, so they are not its own."""
        self.blocked_calls += 1
        self._is_dormant = False
        if self.streams or self.polls:
            self._subscribe()
        try:
            yield
        finally:
            self.blocked_calls -= 1

    def note_deliveries(self) -> None:
        """Count it as activity if events are on their way to a client, unless it has stopped reading its watch."""
        watches = [each.watch for each in self.streams if each.watch and not each.is_silent]
        backlogs = [watch.get_backlog_bytes() for watch in watches if watch.has_unsent_events()]
        # Without a backlog, the server itself is holding the events back, as for a fault or a conversion webhook.
        if 0 in backlogs or sum(backlogs) < self._backlog_bytes:
            self.last_activity = stopwatch()
        self._backlog_bytes = sum(backlogs)

    def is_outdated(self, poll: Poll) -> bool:
        """Return whether repeating a poll may show a change."""
        return poll.revision < self.revisions[poll.subject]

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        if endpoint.verb == "watch" or endpoint.subresource in STREAM_SUBRESOURCES:
            return partial(self._handle, handler)
        return lambda context, accept: (
            handler(context, accept) if self._is_dormant else self._handle(handler, context, accept)
        )

    def _subscribe(self) -> None:
        """Begin to follow the store. This is put off so that a cluster without watchers and pollers pays nothing."""
        if not self._is_subscribed and not self._is_dormant:
            self._is_subscribed = True
            self._store.subscribe(self._note_change)

    async def _handle(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        info = context.info
        if not _is_from_program(context):
            return await handler(context, accept)
        is_session = info.subresource in SESSION_SUBRESOURCES
        if info.verb not in READ_VERBS and not is_session:
            return await self._handle_write(handler, context, accept)
        is_followed = context.query.get("follow", ("0",))[0].lower() not in ("0", "false")
        is_stream = info.verb == "watch" or is_session or is_followed
        if await is_kubelet_work(self._store, context):
            return await handler(context, accept)
        if is_stream or self.blocked_calls:
            self._subscribe()
        return await (self._handle_stream if is_stream else self._handle_read)(handler, context, accept)

    async def _handle_write(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        revision = self._store.revision
        self.in_progress += 1
        try:
            return await handler(context, accept)
        finally:
            self.in_progress -= 1
            # A loop that writes the desired state after each poll would otherwise never be idle.
            is_routine = self.revisions[None] <= revision and stopwatch() < self._last_repetition + POLL_ROUND_SECONDS
            if not is_routine and not await is_kubelet_work(self._store, context):
                self.last_activity = stopwatch()
                self.last_writer = get_user_agent(context)

    async def _handle_read(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        revision = self._store.revision
        previous = self._find_poll(context)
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
            if self.blocked_calls:
                if shows_news:
                    self.last_activity = stopwatch()
                if previous:
                    self._last_repetition = stopwatch()
                failures = previous.failures + 1 if previous and (code >= 500 or code == 429) else 0
                seen = previous.revision if previous and 0 < failures <= MAX_FAILED_POLLS else revision
                self._add_poll(context, seen, failures=failures)

    async def _handle_stream(self, handler: HandlerFunc, context: RequestContext, accept: str) -> web.StreamResponse:
        # The stream continues the list or the watch before it, which the client will therefore not repeat.
        previous = self._pop_poll(context)
        if previous is None or self.is_outdated(previous):
            self.last_activity = stopwatch()
        self.streams.add(context)
        try:
            return await handler(context, accept)
        finally:
            self.streams.remove(context)
            if context.info.verb == "watch":
                self._add_poll(context, self._store.revision, watch_end=stopwatch())

    def _find_poll(self, context: RequestContext) -> Poll | None:
        """Return the poll that a request repeats."""
        key = _build_poll_key(context)
        polls = (poll for poll in self.polls if poll.key == key)
        return next((poll for poll in polls if poll.may_continue_on(context.request.transport)), None)

    def _pop_poll(self, context: RequestContext) -> Poll | None:
        if poll := self._find_poll(context):
            self.polls.remove(poll)
        return poll

    def _add_poll(self, context: RequestContext, revision: int, *, failures: int = 0, watch_end: float = -inf) -> None:
        self._pop_poll(context)
        self.polls.append(
            Poll(
                key=_build_poll_key(context),
                connection=context.request.transport,
                subject=_find_subject(context),
                revision=revision,
                watch_end=watch_end,
                failures=failures,
            )
        )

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
