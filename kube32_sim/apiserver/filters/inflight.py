"""Limit the number, body size and duration of in-flight requests, and throttle writes.

A request takes a seat before its verb runs and gives it back with its answer; where all are taken it waits its turn,
first come, first served.  Who waits too long, or where too many wait already, is told to come again (429).  Reads and
writes have seats of their own: writers who wait for webhooks keep nobody from reading.  Watches and followed logs take
none (`apiserver.endpoints.watch.StreamTracker` counts them), nor does an advance of the clock, which may last, nor the
reading of one object, which never does.

Time here is the clients': whatever time it is in the cluster, theirs passes.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict, deque
from collections.abc import Awaitable, Callable, Mapping

from aiohttp import web

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.paths import Query
from kube32_sim.apimachinery.util.durations import parse_duration
from kube32_sim.apiserver.endpoints.request_context import RequestContext, read_body
from kube32_sim.apiserver.endpoints.verbs import READ_VERBS
from kube32_sim.options import Limits, flag_name

# Taking turns on one event loop: a crowd of writers keeps nobody from reading. All that is ready in a turn of the loop
# is done before the loop looks for what has arrived. Of two hundred writes that would be a tenth of a second, in which
# nobody who came later gets a word in. So only some begin in each turn; the others wait, first come, first served, and
# what arrives meanwhile and is no write overtakes them.

WRITES_PER_ITERATION = 8
"""Writes that begin in one turn: some two milliseconds."""


class WriteThrottle:
    def __init__(self, each: int = WRITES_PER_ITERATION) -> None:
        self._limit = each
        self._remaining = each
        """How many may begin in this turn yet."""
        self._waiting: deque[asyncio.Future[None]] = deque()
        self._ticking = False

    async def take(self) -> None:
        """Go on at once, or where enough have in this turn already, in a later one."""
        if self._remaining and not self._waiting:
            self._remaining -= 1
            if not self._ticking:
                self._schedule_tick()
            return
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(turn)
        await turn

    def _schedule_tick(self) -> None:
        self._ticking = True
        asyncio.get_running_loop().call_soon(self._tick)

    def _tick(self) -> None:
        """The next turn: those who have gone away meanwhile do not count."""
        self._ticking = False
        self._remaining = self._limit
        while self._remaining and self._waiting:
            turn = self._waiting.popleft()
            if not turn.done():
                turn.set_result(None)
                self._remaining -= 1
        if self._remaining < self._limit:
            self._schedule_tick()


HandlerFunc = Callable[[RequestContext, str], Awaitable[web.StreamResponse]]
QUEUE_LENGTH_PER_SEAT = 25
"""As many requests may wait for a seat for each seat that there is: connections are the scarcer thing."""
QUEUE_TIMEOUT_DIVISOR = 4
"""A request may wait this part of its time for a seat (as upstream's priority and fairness)."""
MAX_INFLIGHT_BODY_BYTES = 256 << 20
"""Bytes of bodies that do not come in one piece with their head, over all requests under way."""
MIN_TIMEOUT = 1e-4
"""Seconds in which nothing can be answered: who wants it sooner is told so at once, whatever the machine."""
CHECK_INTERVAL = 1.0
"""Seconds between two looks for what takes too long."""


class ConcurrencyLimiter:
    """So many of one sort may be worked on at a time."""

    def __init__(self, maximum: int, wait_seconds: float, option: str) -> None:
        """Admit `maximum` requests, as set by the flag `option`. Others wait for up to `wait_seconds`."""
        self.free = maximum
        self._timeout = wait_seconds
        self._limit = maximum
        self._option = option
        self._queue: OrderedDict[asyncio.Future[None], None] = OrderedDict()
        """Those who wait, the first first; one who has given up may still be in it, or be out of it already."""

    @property
    def in_use(self) -> int:
        return self._limit - self.free

    async def wait(self) -> None:
        """For a seat that somebody gives back; raises ApiError 429."""
        if len(self._queue) >= QUEUE_LENGTH_PER_SEAT * self._limit:
            raise self._rejection_error()
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._queue[turn] = None
        try:
            async with asyncio.timeout(self._timeout):
                await turn
        except BaseException as error:
            if turn.done() and not turn.cancelled():
                self.release()  # it had come just before
            else:
                self._queue.pop(turn, None)  # `leave` may have passed him over since he was called off
            if isinstance(error, TimeoutError):
                raise self._rejection_error() from None
            raise

    def release(self) -> None:
        while self._queue:
            turn, _ = self._queue.popitem(last=False)
            if not turn.done():
                turn.set_result(None)
                return
        self.free += 1

    def _rejection_error(self) -> errors.ApiError:
        return errors.too_many_requests(
            f"too many requests: {self._limit} are worked on ({self._option}), and others wait; please try again later",
            bound=self._option,
        )


class Deadline:
    """One request's.

    at: on the event loop's clock.  alarm: of an earlier one, which the client wants.  late: it has passed, and the task
    was cancelled for it.
    """

    __slots__ = ("expired", "expires_at", "request", "task", "timer")

    def __init__(self, request: web.BaseRequest, task: asyncio.Task[object] | None, at: float) -> None:
        self.request = request
        self.task = task
        self.expires_at = at
        self.timer: asyncio.TimerHandle | None = None
        self.expired = False

    def expire(self) -> None:
        self.expired = True
        if self.task is not None:
            self.task.cancel()

    def timeout_error(self) -> errors.ApiError | ConnectionError:
        """Instead of the cancellation: the answer, or where that has begun, its end."""
        if self.task is not None:
            self.task.uncancel()
        if self.request.writer.output_size == 0:
            error = errors.timeout()
            if self.timer is None:  # else it is the client who wants no more
                error.limit = flag_name("request_timeout")
            return error
        if self.request.transport is not None:
            self.request.transport.abort()
        return ConnectionResetError("the answer was not read in time")


class DeadlineTracker:
    """Of all requests that are no watches: looked at now and then, which costs a request next to nothing."""

    def __init__(self, seconds: float) -> None:
        self.seconds = seconds
        self._in_flight: dict[Deadline, None] = {}
        """The first to end first."""
        self._check_scheduled = False

    def __len__(self) -> int:
        return len(self._in_flight)

    def start(self, request: web.BaseRequest, seconds: float = 0.0) -> Deadline:
        """seconds: as the client wants, within what may be; 0: that."""
        loop = asyncio.get_running_loop()
        made = Deadline(request, asyncio.current_task(), loop.time() + self.seconds)
        self._in_flight[made] = None
        if not self._check_scheduled:
            self._schedule_check(loop)
        if 0 < seconds < self.seconds:
            made.timer = loop.call_later(seconds, self._expire, made)
        return made

    def stop(self, deadline: Deadline) -> None:
        self._in_flight.pop(deadline, None)
        if deadline.timer is not None:
            deadline.timer.cancel()

    def _expire(self, deadline: Deadline) -> None:
        if self._in_flight.pop(deadline, deadline) is None:
            deadline.expire()

    def _schedule_check(self, loop: asyncio.AbstractEventLoop) -> None:
        self._check_scheduled = True
        loop.call_later(min(CHECK_INTERVAL, self.seconds / 4), self._check)

    def _check(self) -> None:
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
    """Bytes of those bodies that arrive by and by: half-open connections with large ones must not fill the memory."""

    def __init__(self, each: int) -> None:
        self._max_body_bytes = each
        self.free = max(MAX_INFLIGHT_BODY_BYTES, each)

    def reserve(self, request: web.BaseRequest) -> int:
        """How much: what the client says, or as much as may be; raises ApiError 429."""
        length = request.content_length
        wanted = self._max_body_bytes if length is None else min(length, self._max_body_bytes)
        if wanted > self.free:
            reason = "too many bodies of requests are under way; please try again later"
            raise errors.too_many_requests(reason, bound="the bound on bodies under way")
        self.free -= wanted
        return wanted


class InflightLimiter:
    def __init__(self, limits: Limits) -> None:
        timeout = limits.request_timeout / QUEUE_TIMEOUT_DIVISOR
        self.reads = ConcurrencyLimiter(limits.max_requests_inflight, timeout, flag_name("max_requests_inflight"))
        self.writes = ConcurrencyLimiter(
            limits.max_mutating_requests_inflight, timeout, flag_name("max_mutating_requests_inflight")
        )
        self.deadlines = DeadlineTracker(limits.request_timeout)
        self.write_throttle = WriteThrottle()
        self.body_budget = BodyBudget(limits.max_request_body_bytes)

    def counts(self) -> Mapping[str, int]:
        """How many requests are worked on, by kind as metrics name it."""
        return {"mutating": self.writes.in_use, "readOnly": self.reads.in_use}

    async def run(self, context: RequestContext, accept: str, work: HandlerFunc) -> web.StreamResponse:
        """Have a request worked on in its turn and its time; raises ApiError 429 or 504, and what the work raises."""
        if (context.info.verb == "get" and not context.query) or is_long_running(
            context
        ):  # one object is answered at once
            return await work(context, accept)
        seats = self.reads if context.info.verb in READ_VERBS else self.writes
        deadline, room, seated = self._start_deadline(context), 0, False
        try:
            if seats is self.writes and not context.request.content.is_eof():
                room = self.body_budget.reserve(context.request)
                await read_body(context.request)
            if seats.free:
                seats.free -= 1
            else:
                await seats.wait()
            seated = True
            if seats is self.writes:
                await self.write_throttle.take()
            return await work(context, accept)
        except asyncio.CancelledError:
            if deadline.expired:
                raise deadline.timeout_error() from None
            raise
        finally:
            self.deadlines.stop(deadline)
            self.body_budget.free += room
            if seated:
                seats.release()

    def _start_deadline(self, context: RequestContext) -> Deadline:
        seconds = parse_timeout(context.query) if "timeout" in context.query else 0.0
        if 0 < seconds < MIN_TIMEOUT:
            raise errors.timeout()
        return self.deadlines.start(context.request, seconds)


def parse_timeout(query: Query) -> float:
    """Seconds; 0: whatever the server allows.  Raises ApiError 400 in upstream's words."""
    text = query["timeout"][0]
    if not text or text == "0" or text.startswith("-"):
        return 0.0
    if not text.replace(".", "").isdecimal():
        try:
            return parse_duration(text.removeprefix("+"))
        except ValueError:
            reason = "invalid duration"
    else:
        reason = "missing unit in duration"
    raise errors.bad_request(f"invalid timeout specified in the request URL - time: {reason} {errors.go_value(text)}")


def is_long_running(context: RequestContext) -> bool:
    """Whether a request may take as long as it likes."""
    info = context.info
    if info.verb == "watch" or info.subresource == "log":
        return True
    return info.subresource == "advance" and not context.resource_type.stored
