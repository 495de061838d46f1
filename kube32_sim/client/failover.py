"""Fail over between the API server replicas of one cluster.

The replicas share one etcd and therefore their resourceVersions, so a watch can resume on another replica. The client
fails over if a server is unreachable, is silent for a whole request timeout, or keeps failing reads or writes, which
suggests that it has lost its connection to etcd.
"""

import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from typing import TYPE_CHECKING, Any, Concatenate, Self

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Client, UnreachableError, WatchEvent

if TYPE_CHECKING:
    from kube32_sim.client.http import HttpClient


FAILOVER_TIMEOUT = 3.0  # seconds of server errors before failing over
OUTAGE_FAILOVER_TIMEOUT = 30.0  # used if all other replicas failed too, since switching would only add load

log = logging.getLogger(__name__)


def _with_failover[**P, T](
    method: Callable[Concatenate[Client, P], Awaitable[T]], *, is_read: bool = False
) -> Callable[Concatenate[FailoverClient, P], Coroutine[Any, Any, T]]:
    """Build a method that forwards a `Client` call to the current replica."""

    async def forward(self: FailoverClient, /, *args: P.args, **kwargs: P.kwargs) -> T:
        response: T = await self._call(
            lambda client: getattr(client, method.__name__)(*args, **kwargs), is_read=is_read
        )
        return response

    return forward


class FailoverClient:
    """A `Client` that uses one replica until it fails, then moves on to the next in round-robin order.

    A call that fails during a failover is retried on the next replica, so a write can be applied twice. Kubelets
    tolerate this. After a broken connection, the call is first retried once on the same replica. If a call raises an
    error, the error comes from the last replica that was tried.
    """

    def __init__(self, clients: Sequence[HttpClient], clock: Clock) -> None:
        self._clients = clients
        self._clock = clock
        self._unavailable: set[int] = set()  # replicas that failed since the last successful write
        self._switch_to(0)

    def _switch_to(self, index: int) -> None:
        now = self._clock.monotonic()
        self._index = index
        self._last_response = now
        self._last_success = {True: now, False: now}  # keyed by is_read
        self._failing_since: dict[bool, float] = {}  # keyed by is_read

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        for client in self._clients:
            await client.close()

    async def _call[T](self, call: Callable[[HttpClient], Awaitable[T]], *, is_read: bool = False) -> T:
        broken: set[int] = set()
        for _ in range(2 * len(self._clients) - 1):
            index = self._index
            started = self._clock.monotonic()
            try:
                response = await call(self._clients[index])
            except (ApiError, UnreachableError) as error:
                if not self._handle_failure(index, is_read, started, error, broken):
                    raise
            else:
                self._record_response(index, is_read, succeeded=True)
                return response
        return await call(self._clients[self._index])

    def _handle_failure(
        self, index: int, is_read: bool, started: float, error: ApiError | UnreachableError, broken: set[int]
    ) -> bool:
        """Fail over if necessary, and return whether to retry the call.

        `broken` collects the replicas whose connection broke during this call.
        """
        if isinstance(error, ApiError):
            self._record_response(index, is_read, succeeded=error.code < 500)
            if error.code < 500:
                return False
        if index != self._index:
            return True  # another call has already failed over
        if isinstance(error, ApiError):
            unavailable = self._should_fail_over(is_read, started)
        elif _failed_before_timeout(error):
            unavailable = index in broken
            broken.add(index)
            if not unavailable:
                return True
        else:
            unavailable = self._last_response < started or self._should_fail_over(is_read, started)
        if unavailable:
            self._fail_over(_describe_error(error))
        return unavailable

    def _record_response(self, index: int, is_read: bool, *, succeeded: bool) -> None:
        if index != self._index:
            return
        self._last_response = self._clock.monotonic()
        if not succeeded:
            return
        self._last_success[is_read] = self._last_response
        self._failing_since.pop(is_read, None)
        if self._unavailable and not is_read:
            if len(self._unavailable) == len(self._clients):
                log.info("%s is available again", self._clients[index].url)
            self._unavailable.clear()

    def _should_fail_over(self, is_read: bool, started: float) -> bool:
        failing_since = self._failing_since.setdefault(is_read, max(started, self._last_success[is_read]))
        all_unavailable = len(self._unavailable | {self._index}) == len(self._clients)
        return self._clock.monotonic() - failing_since >= (
            OUTAGE_FAILOVER_TIMEOUT if all_unavailable else FAILOVER_TIMEOUT
        )

    def _fail_over(self, reason: str) -> None:
        """Switch to the next replica and close the watches on the current one."""
        index = self._index
        next_index = (self._index + 1) % len(self._clients)
        if index not in self._unavailable:
            self._unavailable.add(index)
            if len(self._unavailable) < len(self._clients):
                url = self._clients[index].url
                next_url = self._clients[next_index].url
                log.warning("%s is unavailable: %s; failing over to %s", url, reason, next_url)
            else:
                log.warning("all %d servers are unavailable: %s; retrying", len(self._clients), reason)
        self._switch_to(next_index)
        self._clients[index].close_watches()

    get = _with_failover(Client.get, is_read=True)
    list = _with_failover(Client.list, is_read=True)
    create = _with_failover(Client.create)
    update = _with_failover(Client.update)
    patch = _with_failover(Client.patch)
    delete = _with_failover(Client.delete)

    async def request(self, method: str, path: str) -> JsonObject:
        return await self._call(lambda client: client.request(method, path), is_read=method == "GET")

    @asynccontextmanager
    async def watch(self, *args: Any, **kwargs: Any) -> AsyncIterator[AsyncIterator[WatchEvent]]:
        """Open a watch that ends without an error if the connection breaks, so that the caller can resume it."""

        async def open_watch(client: HttpClient) -> tuple[HttpClient, AsyncIterator[WatchEvent]]:
            return client, await stack.enter_async_context(client.watch(*args, **kwargs))

        async with AsyncExitStack() as stack:
            client, events = await self._call(open_watch, is_read=True)
            yield _iter_until_disconnect(events) if client is self._clients[self._index] else _yield_no_events()


def _describe_error(error: ApiError | UnreachableError) -> str:
    """Return an error's message without the request's method and URL."""
    return error.message if isinstance(error, ApiError) else str(error).partition(": ")[2] or str(error)


def _failed_before_timeout(error: UnreachableError) -> bool:
    """Return whether the connection was refused or broke, as opposed to timing out."""
    return not isinstance(error.__cause__, TimeoutError)


async def _iter_until_disconnect(events: AsyncIterator[WatchEvent]) -> AsyncIterator[WatchEvent]:
    try:
        async for event in events:
            yield event
    except UnreachableError as error:
        if error.__cause__ is None:
            raise  # a malformed response, not a disconnect
        log.debug("%s", error)


async def _yield_no_events() -> AsyncIterator[WatchEvent]:
    """Yield no events, for a watch whose replica failed while it was being opened."""
    return
    yield
