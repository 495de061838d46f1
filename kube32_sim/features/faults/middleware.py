"""Inject API faults into requests and watch streams (see docs/how-to/faults.md).

Faults affect only resource requests over HTTP, not in-process controllers and kubelets. The `sim.kube32.io` group and
the kube32-sim CLI are exempt, so that a scenario can always be inspected and removed.

Delays use real time. A delayed request holds no in-flight slot, so it does not block other clients.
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
from kube32_sim.apiserver.registry.lists import (
    CONTINUE_TOO_OLD,
    LIST_TOO_OLD,
    decode_continue_token,
    encode_continue_token,
)
from kube32_sim.features.faults.resource import ActiveScenario, InjectedFault
from kube32_sim.features.faults.scenario import FaultEffect, RequestAttributes, WatchFault
from kube32_sim.storage.interface import CompactedError
from kube32_sim.storage.objects import StoredObject

WATCH_TOO_OLD = "The resourceVersion for the provided watch is too old."
_LINGER_ZERO = struct.pack("ii", 1, 0)


def reset_connection(request: web.BaseRequest) -> None:
    """Abort the connection so that the client sees `connection reset by peer`."""
    transport = request.transport
    if transport is None:
        return
    connection = transport.get_extra_info("socket")
    with suppress(OSError, AttributeError):
        connection.setsockopt(SOL_SOCKET, SO_LINGER, _LINGER_ZERO)
    transport.abort()


class ExpiredStream(WatchStream):
    """A watch that fails as if its start revision had been compacted."""

    def _list_initial_events(self) -> list[tuple[str, StoredObject]]:
        raise CompactedError(self._options.since or 0, self._broadcaster.position)


class _LimitedEncoder:
    """A watch encoder that calls `on_limit` after `max_events` events and drops all later ones."""

    def __init__(self, encoder: WatchEncoder, max_events: int, on_limit: Callable[[], None]) -> None:
        self._encoder = encoder
        self._remaining = max_events
        self._on_limit = on_limit
        self.key: Any = (encoder.key, id(self))
        self.frame = encoder.frame
        self.encode_bookmark = encoder.encode_bookmark
        self.mark_caught_up = encoder.mark_caught_up

    def encode(self, kind: str, stored: StoredObject) -> bytes:
        return self._encode_within_limit(self._encoder.encode, kind, stored)

    def encode_first(self, kind: str, stored: StoredObject) -> bytes:
        return self._encode_within_limit(self._encoder.encode_first, kind, stored)

    def _encode_within_limit(
        self, encode: Callable[[str, StoredObject], bytes], kind: str, stored: StoredObject
    ) -> bytes:
        if self._remaining == 0:
            return b""
        self._remaining -= 1
        if self._remaining == 0:
            self._on_limit()
        return encode(kind, stored)

    def join(self, frames: Sequence[bytes]) -> bytes:
        """Join frames, but never produce an empty chunk, which would terminate the response."""
        return self._encoder.join(frames) if any(frames) else b""


class FaultyStream(WatchStream):
    """A watch that is closed, reset or expired as a `WatchFault` specifies.

    As on a real server, no event is skipped before the stream ends, and the bookmark that ends the initial events is
    always sent.
    """

    def __init__(self, fault: WatchFault, *args: Any) -> None:
        super().__init__(*args)
        self._fault = fault
        self._limit_reached = False
        if fault.drops_bookmarks:
            self._options = replace(self._options, bookmarks=False)
        if fault.events is not None:
            self._encoder = _LimitedEncoder(self._encoder, fault.events, self._on_limit)  # type: ignore[assignment]

    def _on_limit(self) -> None:
        self._limit_reached = True
        if self._live:
            asyncio.get_running_loop().call_soon(self._terminate)

    async def _send_initial_events(
        self, response: web.StreamResponse, initial_events: list[tuple[str, StoredObject]]
    ) -> None:
        await super()._send_initial_events(response, initial_events)
        seconds = self._fault.seconds
        if self._limit_reached:
            self._terminate()
        elif seconds is not None:
            # Insert at the front, because the bookmark timer must stay last.
            self._timers.insert(0, self._real_clock.call_at(self._real_clock.now() + seconds, self._terminate))

    def _terminate(self) -> None:
        if self._done.done():
            return
        self._broadcaster.flush()  # deliver pending events first
        if self._fault.ending == "Reset":
            reset_connection(self._request)
        elif self._fault.ending == "Expired":
            status: JsonObject = errors.resource_expired(WATCH_TOO_OLD).to_status()
            self._deliver(self._encoder.join([self._encoder.frame("ERROR", orjson.dumps(status))]))
        self.end()


FAULT_HEADER = "Sim-Kube32-Fault"  # response header that lists the rules that fired
MAX_USER_AGENT_LENGTH = 256
CLI_USER_AGENT_PREFIX = "kube32-sim/"
TOO_MANY_REQUESTS_MESSAGE = "Too many requests, please try again later."
LEADER_CHANGED = "etcdserver: leader changed"
UNAVAILABLE_MESSAGE = "the server is currently unable to handle the request"

NextHandler = Callable[[], Awaitable[web.StreamResponse]]


async def inject_faults(scenario: ActiveScenario, context: RequestContext, handler: NextHandler) -> web.StreamResponse:
    """Handle a request, applying the faults that the scenario selects for it.

    Injected failures raise ApiError or ConnectionResetError.
    """
    if context.resource_type.group == GROUP or _get_user_agent(context).startswith(CLI_USER_AGENT_PREFIX):
        return await handler()
    fault = scenario.evaluate(_build_request_attributes(context), sanitize_text(context.info.path))
    if not fault.rules:
        return await handler()
    header = FAULT_HEADER, ", ".join(fault.rules)
    try:
        response = await _apply_fault(fault, context, handler, header)
    except ApiError as error:
        error.headers = (*error.headers, header)
        raise
    if not response.prepared:
        response.headers[FAULT_HEADER] = header[1]
    return response


async def _apply_fault(
    fault: InjectedFault, context: RequestContext, handler: NextHandler, header: tuple[str, str]
) -> web.StreamResponse:
    real_clock = RealClock()
    if fault.delay_before:
        await real_clock.sleep(fault.delay_before)
    effect = fault.failure
    if effect is not None and not effect.after_request:
        _inject_error(effect, context)
    context.stream_headers.add(*header)
    if fault.watch_fault is not None and context.stream is None:
        context.stream = partial(FaultyStream, fault.watch_fault)
    response = await handler()
    if fault.delay_after:
        await real_clock.sleep(fault.delay_after)
    if effect is not None and effect.after_request:
        _inject_error(effect, context)
    return response


def _inject_error(effect: FaultEffect, context: RequestContext) -> None:
    """Raise the error that `effect` specifies, or arrange for a watch to receive a 410 inside its stream."""
    if effect.reset:
        reset_connection(context.request)
        raise ConnectionResetError("injected connection reset")
    if effect.status == 410 and context.info.verb == "watch":
        context.stream = ExpiredStream
        return
    raise _build_error(effect, context)


def _build_error(effect: FaultEffect, context: RequestContext) -> ApiError:
    resource_type = context.resource_type
    code = effect.status
    if code == 409:
        return errors.conflict(resource_type.group, resource_type.plural, context.info.name, errors.OPTIMISTIC_LOCK_MSG)
    if code == 410:
        return _build_expired_error(context)
    if code == 429:
        return errors.too_many_requests(
            TOO_MANY_REQUESTS_MESSAGE, 1 if effect.retry_after is None else effect.retry_after
        )
    if code == 500:
        return errors.internal_error(LEADER_CHANGED)
    return errors.service_unavailable(UNAVAILABLE_MESSAGE, effect.retry_after) if code == 503 else errors.timeout()


def _build_expired_error(context: RequestContext) -> ApiError:
    """Build the 410 error for a list whose revision has been compacted.

    If the request has a continue token, the error includes a new token that resumes at the latest revision.
    """
    token = _get_query_param(context, "continue")
    if not token:
        return errors.resource_expired(LIST_TOO_OLD)
    return errors.resource_expired(CONTINUE_TOO_OLD, encode_continue_token(-1, decode_continue_token(token)[1]))


def _build_request_attributes(context: RequestContext) -> RequestAttributes:
    info = context.info
    resource = (
        f"{context.resource_type.plural}/{info.subresource}" if info.subresource else context.resource_type.plural
    )
    agent = _get_user_agent(context)
    user = context.user.name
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
    """Return whether the request needs a specific past revision, which compaction could have removed."""
    version = _get_query_param(context, "resourceVersion")
    token = _get_query_param(context, "continue")
    if context.info.verb == "watch":
        return version not in ("", "0") and _get_query_param(context, "sendInitialEvents") != "true"
    if context.info.verb != "list":
        return False
    if token:
        with suppress(ApiError):  # the regular handler reports an invalid token
            return decode_continue_token(token)[0] > 0
        return False
    version_match = _get_query_param(context, "resourceVersionMatch")
    return version not in ("", "0") and (
        version_match == "Exact" or (not version_match and _get_query_param(context, "limit") not in ("", "0"))
    )


def _get_query_param(context: RequestContext, parameter: str) -> str:
    return (context.query.get(parameter) or ("",))[0]


def _get_user_agent(context: RequestContext) -> str:
    """Return the User-Agent header, truncated and sanitized to valid UTF-8."""
    return sanitize_text(context.request.headers.get("User-Agent", "")[:MAX_USER_AGENT_LENGTH])
