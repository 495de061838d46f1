"""Limit the number, body size and duration of in-flight requests, and throttle writes.

A request holds a seat while it is processed. If none is free, it joins a FIFO queue, and gets a 429 if the queue is
full or the wait is too long. Reads and writes have separate seats, so slow webhooks cannot block reads. Watches, logs,
exec, attach, clock advances and single-object GETs without query parameters are exempt. All timeouts use real time.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Mapping
from functools import partial

from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.paths import Endpoint, Query, RequestTarget
from kube32_sim.apimachinery.remote_command import STREAM_SUBRESOURCES
from kube32_sim.apimachinery.util.durations import parse_go_duration
from kube32_sim.apimachinery.util.throttle import WriteThrottle
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext, abort_connection, read_body
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.options import Limits, format_flag_name

QUEUE_LENGTH_PER_SEAT = 25  # generous, because the connection limit also bounds the queue
QUEUE_TIMEOUT_DIVISOR = 4  # a request can queue for a quarter of its timeout, as in upstream
MAX_INFLIGHT_BODY_BYTES = 256 << 20  # total for bodies that arrive after their headers
MIN_TIMEOUT = 1e-4  # seconds; shorter timeouts always fail, regardless of machine speed
CHECK_INTERVAL = 1.0  # seconds between scans for expired deadlines


class ConcurrencyLimiter:
    """Limiter for concurrent requests. Requests over the limit wait in a bounded FIFO queue."""

    def __init__(self, maximum: int, wait_seconds: float, option: str) -> None:
        """Allow `maximum` concurrent requests, and let further requests wait for up to `wait_seconds`.

        `option` is the name of the flag that sets the limit, for use in error messages.
        """
        self.free_seats = maximum
        self._timeout = wait_seconds
        self._limit = maximum
        self._option = option
        self._queue: OrderedDict[asyncio.Future[None], None] = OrderedDict()  # may contain cancelled waiters

    @property
    def seats_in_use(self) -> int:
        return self._limit - self.free_seats

    async def wait(self) -> None:
        """Wait until another request releases its seat, and take over that seat.

        Raise a 429 ApiError if the queue is full or the wait times out.
        """
        if len(self._queue) >= QUEUE_LENGTH_PER_SEAT * self._limit:
            raise self._build_rejection_error()
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._queue[waiter] = None
        try:
            async with asyncio.timeout(self._timeout):
                await waiter
        except BaseException as error:
            if waiter.done() and not waiter.cancelled():
                self.release()  # the seat was granted just before the interruption
            else:
                self._queue.pop(waiter, None)  # `release` may already have removed it
            if isinstance(error, TimeoutError):
                raise self._build_rejection_error() from None
            raise

    def release(self) -> None:
        while self._queue:
            waiter, _ = self._queue.popitem(last=False)
            if not waiter.done():
                waiter.set_result(None)
                return
        self.free_seats += 1

    def _build_rejection_error(self) -> errors.ApiError:
        return errors.too_many_requests(
            f"too many requests: {self._limit} are in flight ({self._option}); please try again later",
            limit=self._option,
        )


class Deadline:
    """The deadline of one request. `expires_at` is in event loop time; `timer` enforces a shorter client timeout."""

    __slots__ = ("expired", "expires_at", "request", "task", "timer")

    def __init__(self, request: web.BaseRequest, task: asyncio.Task[object] | None, expires_at: float) -> None:
        self.request = request
        self.task = task
        self.expires_at = expires_at
        self.timer: asyncio.TimerHandle | None = None
        self.expired = False

    def expire(self) -> None:
        self.expired = True
        if self.task is not None:
            self.task.cancel()

    def handle_timeout(self) -> errors.ApiError | ConnectionError:
        """Clear the task's cancellation and return the error to raise for a request that timed out.

        This is normally a 504 ApiError. If the response has already started, abort the connection and return a
        ConnectionResetError.
        """
        if self.task is not None:
            self.task.uncancel()
        if self.request.writer.output_size == 0:
            error = errors.timeout()
            if self.timer is None:  # otherwise the client's own timeout expired
                error.limit = format_flag_name("request_timeout")
            return error
        abort_connection(self.request)
        return ConnectionResetError("timed out sending the response")


class DeadlineTracker:
    """Enforcer of request timeouts. It scans periodically, which is cheaper than one timer per request."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self._in_flight: dict[Deadline, None] = {}  # ordered by expiry
        self._check_scheduled = False

    def start(self, request: web.BaseRequest, seconds: float = 0.0) -> Deadline:
        """Start a request's deadline. A nonzero `seconds` shortens the server's timeout but cannot extend it."""
        loop = asyncio.get_running_loop()
        deadline = Deadline(request, asyncio.current_task(loop), loop.time() + self.seconds)
        self._in_flight[deadline] = None
        if not self._check_scheduled:
            self._schedule_check(loop)
        if 0 < seconds < self.seconds:
            deadline.timer = loop.call_later(seconds, self._expire, deadline)
        return deadline

    def stop(self, deadline: Deadline) -> None:
        self._in_flight.pop(deadline, None)
        if deadline.timer is not None:
            deadline.timer.cancel()

    def _expire(self, deadline: Deadline) -> None:
        if self._in_flight.pop(deadline, deadline) is None:
            deadline.expire()

    def _schedule_check(self, loop: asyncio.AbstractEventLoop) -> None:
        self._check_scheduled = True
        loop.call_later(min(CHECK_INTERVAL, self.seconds / 4), self._expire_overdue_requests)

    def _expire_overdue_requests(self) -> None:
        self._check_scheduled = False
        loop = asyncio.get_running_loop()
        now = loop.time()
        for deadline in tuple(self._in_flight):
            if deadline.expires_at > now:
                break
            self._expire(deadline)
        if self._in_flight:
            self._schedule_check(loop)


class BodyBudget:
    """Memory budget for request bodies that arrive slowly, so that stalled uploads cannot exhaust memory."""

    def __init__(self, max_body_bytes: int) -> None:
        self._max_body_bytes = max_body_bytes
        self.free_bytes = max(MAX_INFLIGHT_BODY_BYTES, max_body_bytes)

    def reserve(self, request: web.BaseRequest) -> int:
        """Reserve memory for a request body and return the number of bytes reserved.

        A body without a Content-Length counts as the maximum body size. Raise a 429 ApiError if the remaining budget is
        too small.
        """
        length = request.content_length
        size = self._max_body_bytes if length is None else min(length, self._max_body_bytes)
        if size > self.free_bytes:
            reason = "too many request bodies are being uploaded; please try again later"
            raise errors.too_many_requests(reason, limit="in-flight request body limit")
        self.free_bytes -= size
        return size


class InflightLimiter:
    """The combined concurrency, body size and time limits of a server."""

    def __init__(self, limits: Limits) -> None:
        timeout = limits.request_timeout / QUEUE_TIMEOUT_DIVISOR
        self.reads = ConcurrencyLimiter(
            limits.max_requests_inflight, timeout, format_flag_name("max_requests_inflight")
        )
        self.writes = ConcurrencyLimiter(
            limits.max_mutating_requests_inflight, timeout, format_flag_name("max_mutating_requests_inflight")
        )
        self.deadlines = DeadlineTracker(limits.request_timeout)
        self.write_throttle = WriteThrottle()
        self.body_budget = BodyBudget(limits.max_request_body_bytes)

    def count_requests(self) -> Mapping[str, int]:
        """Return the number of in-flight requests by `request_kind` metric label."""
        return {"mutating": self.writes.seats_in_use, "readOnly": self.reads.seats_in_use}

    def wrap(self, handler: HandlerFunc, endpoint: Endpoint, target: RequestTarget) -> HandlerFunc:
        """Apply the limits to an endpoint's handler. It then raises a 429 ApiError on overload, or a 504 on timeout."""
        if is_long_running(endpoint, target):
            return handler
        limited = partial(self._run, handler, self.reads if endpoint.verb in READ_VERBS else self.writes)
        if endpoint.verb != "get":
            return limited
        # A plain GET of one object returns immediately, so it needs no seat.
        return lambda context, accept: limited(context, accept) if context.query else handler(context, accept)

    async def _run(
        self, handler: HandlerFunc, seats: ConcurrencyLimiter, context: RequestContext, accept: str
    ) -> web.StreamResponse:
        deadline = self._start_deadline(context)
        reserved = 0
        seated = False
        try:
            if seats is self.writes and not context.request.content.is_eof():
                reserved = self.body_budget.reserve(context.request)
                await read_body(context.request)
            if seats.free_seats:
                seats.free_seats -= 1
            else:
                await seats.wait()
            seated = True
            if seats is self.reads:
                self.write_throttle.admit_extra()
                return await handler(context, accept)
            await self.write_throttle.acquire()
            response = await handler(context, accept)
        except asyncio.CancelledError:
            if deadline.expired:
                raise deadline.handle_timeout() from None
            raise
        finally:
            self.deadlines.stop(deadline)
            self.body_budget.free_bytes += reserved
            if seated:
                seats.release()
        await self.write_throttle.wait_for_batch()
        return response

    def _start_deadline(self, context: RequestContext) -> Deadline:
        seconds = parse_timeout(context.query)
        if 0 < seconds < MIN_TIMEOUT:
            raise errors.timeout()
        return self.deadlines.start(context.request, seconds)


def parse_timeout(query: Query) -> float:
    """Return the `timeout` parameter in seconds, or 0 for the default. Raise a 400 ApiError if it is invalid."""
    text = query["timeout"][0] if "timeout" in query else ""
    try:
        return max(0, parse_go_duration(text)) / 1e9 if text else 0.0
    except ValueError as error:
        raise errors.bad_request(f"invalid timeout specified in the request URL - {error}") from None


def is_long_running(endpoint: Endpoint, target: RequestTarget) -> bool:
    """Return whether a request is exempt from the timeout and concurrency limits."""
    if endpoint.verb == "watch" or endpoint.subresource in STREAM_SUBRESOURCES:
        return True
    return endpoint.subresource == "advance" and not target.resource_type.is_stored
