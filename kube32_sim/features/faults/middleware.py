"""Inject API faults into requests and watch streams (see docs/faults.md).

They meet clients outside, over HTTP: loops and boards in this process call the registry and hear nothing of them.  Nor
do types of the simulator's own, the simulator's own commands, and what is no request about a resource: a scenario can
always be looked at and taken away.

Delays are the clients' time, so they are real; they are waited for before the request takes a seat, so that who is
delayed keeps nobody else waiting.
"""

from __future__ import annotations

import asyncio
import struct
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from socket import SO_LINGER, SOL_SOCKET
from typing import Any

import orjson
from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apis.sim import GROUP
from kube32_sim.apiserver.endpoints.formats import WatchEncoder
from kube32_sim.apiserver.endpoints.request_context import RequestContext, sanitize_text
from kube32_sim.apiserver.endpoints.watch import WatchStream
from kube32_sim.apiserver.registry.lists import CONTINUE_TOO_OLD, LIST_TOO_OLD, decode_continue, encode_continue
from kube32_sim.features.faults.resource import ActiveScenario, InjectedFault
from kube32_sim.features.faults.scenario import Effect, RequestAttributes, WatchFault
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.objects import StoredObject

# Watches that end as a fault wants it: after so many events or seconds, quietly, with an error, or cut off. What a real
# server would not do is not done either: no event is left out before the end, and the bookmark that ends the initial
# events always comes.

WATCH_TOO_OLD = "The resourceVersion for the provided watch is too old."
_LINGER_ZERO = struct.pack("ii", 1, 0)


def reset_connection(request: web.BaseRequest) -> None:
    """End a connection so that its other side is told `connection reset by peer`."""
    transport = request.transport
    if transport is None:
        return
    connection = transport.get_extra_info("socket")
    with suppress(OSError, AttributeError):
        connection.setsockopt(SOL_SOCKET, SO_LINGER, _LINGER_ZERO)
    transport.abort()


class ExpiredStream(WatchStream):
    """A watch whose start is not in the history any more."""

    def _initial_events(self) -> list[tuple[str, StoredObject]]:
        raise CompactedError(self._options.since or 0, self._broadcaster.position)


class _LimitedFrames:
    """Frames of one stream, of which there are only so many: then nothing more is made of events."""

    def __init__(self, frames: WatchEncoder, maximum: int, enough: Callable[[], None]) -> None:
        self._frames = frames
        self._remaining = maximum
        self._on_limit = enough
        self.key: Any = (frames.key, id(self))
        self.frame, self.bookmark, self.mark_caught_up = frames.frame, frames.bookmark, frames.mark_caught_up

    def encode(self, kind: str, stored: StoredObject) -> bytes:
        return self._counted(self._frames.encode, kind, stored)

    def first(self, kind: str, stored: StoredObject) -> bytes:
        return self._counted(self._frames.first, kind, stored)

    def _counted(self, make: Callable[[str, StoredObject], bytes], kind: str, stored: StoredObject) -> bytes:
        if self._remaining == 0:
            return b""
        self._remaining -= 1
        if self._remaining == 0:
            self._on_limit()
        return make(kind, stored)

    def join(self, frames: Sequence[bytes]) -> bytes:
        """Nothing of nothing: an empty chunk would be the end of the answer."""
        return self._frames.join(frames) if any(frames) else b""


class FaultyStream(WatchStream):
    """A watch that ends as `breaking` says."""

    def __init__(self, breaking: WatchFault, *args: Any) -> None:
        super().__init__(*args)
        self._fault = breaking
        self._due = False
        if breaking.drops_bookmarks:
            self._options = replace(self._options, bookmarks=False)
        if breaking.events is not None:
            self._encoder = _LimitedFrames(self._encoder, breaking.events, self._on_limit)  # type: ignore[assignment]

    def _on_limit(self) -> None:
        self._due = True
        if self._live:
            asyncio.get_running_loop().call_soon(self._break)

    async def _catch_up(self, response: web.StreamResponse, past: list[tuple[str, StoredObject]]) -> None:
        await super()._catch_up(response, past)
        seconds = self._fault.seconds
        if self._due:
            self._break()
        elif seconds is not None:
            # before the others: the last one is that of the bookmarks
            self._timers.insert(0, self._real_clock.call_at(self._real_clock.now() + seconds, self._break))

    def _break(self) -> None:
        if self._done.done():
            return
        self._broadcaster.flush()  # what has happened until now is told before the end
        if self._fault.ending == "Reset":
            reset_connection(self._request)
        elif self._fault.ending == "Expired":
            status: JsonObject = errors.expired(WATCH_TOO_OLD).status()
            self._deliver(self._encoder.join([self._encoder.frame("ERROR", orjson.dumps(status))]))
        self.end()


FAULT_HEADER = "Sim-Kube32-Fault"
"""Of answers that a fault was about: the names of its rules."""
MAX_USER_AGENT_LENGTH = 256
CLI_USER_AGENT_PREFIX = "kube32-sim/"
"""How the user agents of the simulator's own commands begin."""
TOO_MANY_REQUESTS_MESSAGE = "Too many requests, please try again later."
LEADER_CHANGED = "etcdserver: leader changed"
UNAVAILABLE_MESSAGE = "the server is currently unable to handle the request"

NextHandler = Callable[[], Awaitable[web.StreamResponse]]


async def inject_faults(running: ActiveScenario, context: RequestContext, work: NextHandler) -> web.StreamResponse:
    """The answer to a request as faults have it.  Raises what the work raises, ApiError, and ConnectionResetError."""
    if context.resource_type.group == GROUP or _user_agent(context).startswith(CLI_USER_AGENT_PREFIX):
        return await work()
    fault = running.evaluate(_request_attributes(context), sanitize_text(context.info.path))
    if not fault.rules:
        return await work()
    header = FAULT_HEADER, ", ".join(fault.rules)
    try:
        response = await _apply_fault(fault, context, work, header)
    except ApiError as error:
        error.headers = (*error.headers, header)
        raise
    if not response.prepared:
        response.headers[FAULT_HEADER] = header[1]
    return response


async def _apply_fault(
    fault: InjectedFault, context: RequestContext, work: NextHandler, header: tuple[str, str]
) -> web.StreamResponse:
    clients = RealClock()
    if fault.before:
        await clients.sleep(fault.before)
    effect = fault.failure
    if effect is not None and not effect.after:
        _fail(effect, context)
    context.stream_headers.add(*header)
    if fault.watch_fault is not None and context.stream is None:
        context.stream = partial(FaultyStream, fault.watch_fault)
    response = await work()
    if fault.delay_after:
        await clients.sleep(fault.delay_after)
    if effect is not None and effect.after:
        _fail(effect, context)
    return response


def _fail(effect: Effect, context: RequestContext) -> None:
    """Raise what a request is to fail with; a watch of the past is told in its stream that this is gone."""
    if effect.reset:
        reset_connection(context.request)
        raise ConnectionResetError("a fault that was asked for")
    if effect.status == 410 and context.info.verb == "watch":
        context.stream = ExpiredStream
        return
    raise _build_error(effect, context)


def _build_error(effect: Effect, context: RequestContext) -> ApiError:
    resource_type, code = context.resource_type, effect.status
    if code == 409:
        return errors.conflict(resource_type.group, resource_type.plural, context.info.name, errors.OPTIMISTIC_LOCK_MSG)
    if code == 410:
        return _expired_error(context)
    if code == 429:
        return errors.too_many_requests(
            TOO_MANY_REQUESTS_MESSAGE, 1 if effect.retry_after is None else effect.retry_after
        )
    if code == 500:
        return errors.internal_error(LEADER_CHANGED)
    return errors.unavailable(UNAVAILABLE_MESSAGE, effect.retry_after) if code == 503 else errors.timeout()


def _expired_error(context: RequestContext) -> ApiError:
    """As where what was there at a list's revision has been compacted: the rest can be had, inconsistently."""
    token = _query_param(context, "continue")
    if not token:
        return errors.expired(LIST_TOO_OLD)
    return errors.expired(CONTINUE_TOO_OLD, encode_continue(-1, decode_continue(token)[1]))


def _request_attributes(context: RequestContext) -> RequestAttributes:
    info = context.info
    resource = (
        f"{context.resource_type.plural}/{info.subresource}" if info.subresource else context.resource_type.plural
    )
    agent, user = _user_agent(context), context.user.name
    return RequestAttributes(
        info.verb,
        context.resource_type.group,
        resource,
        info.namespace,
        info.name,
        agent,
        user,
        _reads_history(context),
    )


def _reads_history(context: RequestContext) -> bool:
    """Whether what is asked for may have been compacted: nothing newer would do instead."""
    version, token = _query_param(context, "resourceVersion"), _query_param(context, "continue")
    if context.info.verb == "watch":
        return version not in ("", "0") and _query_param(context, "sendInitialEvents") != "true"
    if context.info.verb != "list":
        return False
    if token:
        with suppress(ApiError):  # which is not a token: told as without faults
            return decode_continue(token)[0] > 0
        return False
    exact = _query_param(context, "resourceVersionMatch")
    return version not in ("", "0") and (
        exact == "Exact" or (not exact and _query_param(context, "limit") not in ("", "0"))
    )


def _query_param(context: RequestContext, parameter: str) -> str:
    return (context.query.get(parameter) or ("",))[0]


def _user_agent(context: RequestContext) -> str:
    """Nobody's is longer; what is no UTF-8 in it cannot be told."""
    return sanitize_text(context.request.headers.get("User-Agent", "")[:MAX_USER_AGENT_LENGTH])
