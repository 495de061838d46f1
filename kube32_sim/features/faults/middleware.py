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
from kube32_sim.apiserver.endpoints.formats import Frames
from kube32_sim.apiserver.endpoints.request_context import RequestContext, told
from kube32_sim.apiserver.endpoints.watch import Stream
from kube32_sim.apiserver.registry.lists import CONTINUE_TOO_OLD, LIST_TOO_OLD, decode_continue, encode_continue
from kube32_sim.features.faults.resource import ActiveScenario, InjectedFault
from kube32_sim.features.faults.scenario import Breaking, Effect, Request
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.objects import StoredObject

# Watches that end as a fault wants it: after so many events or seconds, quietly, with an error, or cut off. What a real
# server would not do is not done either: no event is left out before the end, and the bookmark that ends the initial
# events always comes.

WATCH_TOO_OLD = "The resourceVersion for the provided watch is too old."
_CUT_AT_ONCE = struct.pack("ii", 1, 0)


def reset(request: web.BaseRequest) -> None:
    """End a connection so that its other side is told `connection reset by peer`."""
    transport = request.transport
    if transport is None:
        return
    connection = transport.get_extra_info("socket")
    with suppress(OSError, AttributeError):
        connection.setsockopt(SOL_SOCKET, SO_LINGER, _CUT_AT_ONCE)
    transport.abort()


class ExpiredStream(Stream):
    """A watch whose start is not in the history any more."""

    def _past(self) -> list[tuple[str, StoredObject]]:
        raise CompactedError(self._options.since or 0, self._hub.position)


class _Counting:
    """Frames of one stream, of which there are only so many: then nothing more is made of events."""

    def __init__(self, frames: Frames, most: int, enough: Callable[[], None]) -> None:
        self._frames = frames
        self._left = most
        self._enough = enough
        self.key: Any = (frames.key, id(self))
        self.frame, self.bookmark, self.begin = frames.frame, frames.bookmark, frames.begin

    def encode(self, kind: str, stored: StoredObject) -> bytes:
        return self._counted(self._frames.encode, kind, stored)

    def first(self, kind: str, stored: StoredObject) -> bytes:
        return self._counted(self._frames.first, kind, stored)

    def _counted(self, make: Callable[[str, StoredObject], bytes], kind: str, stored: StoredObject) -> bytes:
        if self._left == 0:
            return b""
        self._left -= 1
        if self._left == 0:
            self._enough()
        return make(kind, stored)

    def join(self, frames: Sequence[bytes]) -> bytes:
        """Nothing of nothing: an empty chunk would be the end of the answer."""
        return self._frames.join(frames) if any(frames) else b""


class BrokenStream(Stream):
    """A watch that ends as `breaking` says."""

    def __init__(self, breaking: Breaking, *args: Any) -> None:
        super().__init__(*args)
        self._breaking = breaking
        self._due = False
        if breaking.drops_bookmarks:
            self._options = replace(self._options, bookmarks=False)
        if breaking.events is not None:
            self._frames = _Counting(self._frames, breaking.events, self._enough)  # type: ignore[assignment]

    def _enough(self) -> None:
        self._due = True
        if self._live:
            asyncio.get_running_loop().call_soon(self._break)

    async def _catch_up(self, response: web.StreamResponse, past: list[tuple[str, StoredObject]]) -> None:
        await super()._catch_up(response, past)
        seconds = self._breaking.seconds
        if self._due:
            self._break()
        elif seconds is not None:
            # before the others: the last one is that of the bookmarks
            self._timers.insert(0, self._patience.call_at(self._patience.now() + seconds, self._break))

    def _break(self) -> None:
        if self._done.done():
            return
        self._hub.flush()  # what has happened until now is told before the end
        if self._breaking.ending == "Reset":
            reset(self._request)
        elif self._breaking.ending == "Expired":
            status: JsonObject = errors.expired(WATCH_TOO_OLD).status()
            self._deliver(self._frames.join([self._frames.frame("ERROR", orjson.dumps(status))]))
        self.end()


HEADER = "Sim-Kube32-Fault"
"""Of answers that a fault was about: the names of its rules."""
LONGEST_AGENT = 256
OUR_COMMANDS = "kube32-sim/"
"""How the user agents of the simulator's own commands begin."""
TOO_MANY = "Too many requests, please try again later."
LEADER_CHANGED = "etcdserver: leader changed"
UNABLE = "the server is currently unable to handle the request"

Work = Callable[[], Awaitable[web.StreamResponse]]


async def under_faults(running: ActiveScenario, call: RequestContext, work: Work) -> web.StreamResponse:
    """The answer to a request as faults have it.  Raises what the work raises, ApiError, and ConnectionResetError."""
    if call.row.group == GROUP or _agent(call).startswith(OUR_COMMANDS):
        return await work()
    met = running.meet(_request(call), told(call.info.path))
    if not met.rules:
        return await work()
    header = HEADER, ", ".join(met.rules)
    try:
        response = await _met(met, call, work, header)
    except ApiError as error:
        error.headers = (*error.headers, header)
        raise
    if not response.prepared:
        response.headers[HEADER] = header[1]
    return response


async def _met(met: InjectedFault, call: RequestContext, work: Work, header: tuple[str, str]) -> web.StreamResponse:
    clients = RealClock()
    if met.before:
        await clients.sleep(met.before)
    effect = met.failing
    if effect is not None and not effect.after:
        _fail(effect, call)
    call.stream_headers.add(*header)
    if met.breaking is not None and call.stream is None:
        call.stream = partial(BrokenStream, met.breaking)
    response = await work()
    if met.after:
        await clients.sleep(met.after)
    if effect is not None and effect.after:
        _fail(effect, call)
    return response


def _fail(effect: Effect, call: RequestContext) -> None:
    """Raise what a request is to fail with; a watch of the past is told in its stream that this is gone."""
    if effect.reset:
        reset(call.request)
        raise ConnectionResetError("a fault that was asked for")
    if effect.status == 410 and call.info.verb == "watch":
        call.stream = ExpiredStream
        return
    raise _failure(effect, call)


def _failure(effect: Effect, call: RequestContext) -> ApiError:
    row, code = call.row, effect.status
    if code == 409:
        return errors.conflict(row.group, row.plural, call.info.name, errors.MODIFIED)
    if code == 410:
        return _expired(call)
    if code == 429:
        return errors.too_many_requests(TOO_MANY, 1 if effect.retry_after is None else effect.retry_after)
    if code == 500:
        return errors.internal_error(LEADER_CHANGED)
    return errors.unavailable(UNABLE, effect.retry_after) if code == 503 else errors.timeout()


def _expired(call: RequestContext) -> ApiError:
    """As where what was there at a list's revision has been compacted: the rest can be had, inconsistently."""
    token = _first(call, "continue")
    if not token:
        return errors.expired(LIST_TOO_OLD)
    return errors.expired(CONTINUE_TOO_OLD, encode_continue(-1, decode_continue(token)[1]))


def _request(call: RequestContext) -> Request:
    info = call.info
    resource = f"{call.row.plural}/{info.subresource}" if info.subresource else call.row.plural
    agent, user = _agent(call), call.user.name
    return Request(info.verb, call.row.group, resource, info.namespace, info.name, agent, user, _asks_for_past(call))


def _asks_for_past(call: RequestContext) -> bool:
    """Whether what is asked for may have been compacted: nothing newer would do instead."""
    version, token = _first(call, "resourceVersion"), _first(call, "continue")
    if call.info.verb == "watch":
        return version not in ("", "0") and _first(call, "sendInitialEvents") != "true"
    if call.info.verb != "list":
        return False
    if token:
        with suppress(ApiError):  # which is not a token: told as without faults
            return decode_continue(token)[0] > 0
        return False
    exact = _first(call, "resourceVersionMatch")
    return version not in ("", "0") and (exact == "Exact" or (not exact and _first(call, "limit") not in ("", "0")))


def _first(call: RequestContext, parameter: str) -> str:
    return (call.query.get(parameter) or ("",))[0]


def _agent(call: RequestContext) -> str:
    """Nobody's is longer; what is no UTF-8 in it cannot be told."""
    return told(call.request.headers.get("User-Agent", "")[:LONGEST_AGENT])
