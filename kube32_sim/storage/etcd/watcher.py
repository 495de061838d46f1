"""Watch etcd, and reconnect when the watch ends or stalls.

A hung etcd keeps its connections open, so an idle watch is probed with progress requests.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from aetcd import rpc
from grpc import aio

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.tasks import cancel_and_wait, resolve_future
from kube32_sim.storage.etcd import requests
from kube32_sim.storage.etcd.connection import EtcdConnection, sleep, wait_with_timeout
from kube32_sim.storage.etcd.keys import KeyLayout
from kube32_sim.storage.etcd.requests import Message
from kube32_sim.storage.interface import StoreError

log = logging.getLogger(__name__)

INITIAL_BACKOFF = 0.1  # seconds; doubles after each failure
MAX_BACKOFF = 2.0

PROBE_INTERVAL = 1.0  # seconds
MAX_PROBES = 3  # unanswered probes before reconnecting


class _WatchEndedError(Exception):
    """The watch ended for the reason given in the message."""


class EtcdWatcher:
    """Background task that watches all keys under a prefix.

    Args:
        position: Returns the last revision that the cache has applied.
        on_response: Called with each watch response.
        relist: Awaited if etcd has compacted the events after `position`.
    """

    def __init__(
        self,
        connection: EtcdConnection,
        keys: KeyLayout,
        position: Callable[[], int],
        on_response: Callable[[Message], None],
        relist: Callable[[], Awaitable[None]],
    ) -> None:
        self.health_error = ""  # empty while the watch is healthy
        self.origin = b""  # expected value of the `ORIGIN` key
        self._connection = connection
        self._keys = keys
        self._position = position
        self._on_response = on_response
        self._relist = relist
        self._task: asyncio.Task[None] | None = None
        self._reconnect_waiters: set[asyncio.Future[None]] = set()
        self._idle_checks = 0  # probe intervals since the last response

    def start(self) -> asyncio.Task[None]:
        self._task = asyncio.get_running_loop().create_task(self._run(), name="etcd watch")
        return self._task

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    async def wait_for_reconnect(self, seconds: float) -> bool:
        """Wait until the watch is reestablished. Return false on timeout."""
        waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._reconnect_waiters.add(waiter)
        try:
            return await wait_with_timeout(waiter, seconds)
        finally:
            self._reconnect_waiters.discard(waiter)

    async def _run(self) -> None:
        delay = INITIAL_BACKOFF
        while True:
            before = self._position()
            member = self._connection.current
            try:
                await self._watch()
            except rpc.AioRpcError as error:
                self._mark_unhealthy(self._connection.translate_error(error).message)
            except ApiError as error:
                self._mark_unhealthy(error.message)
            except StoreError as error:
                self._mark_unhealthy(str(error))
            except _WatchEndedError as error:
                self._mark_unhealthy(f"cannot watch etcd at {self._connection.name}: {error}")
            except Exception as error:
                log.exception("unexpected error while watching etcd")
                self._mark_unhealthy(f"cannot watch etcd at {self._connection.name}: {error!r}")
            delay = INITIAL_BACKOFF if self._position() > before else min(2 * delay, MAX_BACKOFF)
            self._connection.fail_over(member)
            await sleep(delay)

    def _mark_unhealthy(self, reason: str) -> None:
        if not self.health_error:
            log.warning("%s; serving only watches and reads with a resourceVersion, from the cache", reason)
        self.health_error = reason

    async def _watch(self) -> None:
        """Run one watch until it ends, which always raises an exception."""
        position = self._position()
        stream: Any = self._connection.watch()
        try:
            async with asyncio.timeout(self._connection.timeout) as timeout:
                # Start at a revision that the cache already has, and not at the next one. Before 3.5.16, etcd silently
                # loses a deletion at the revision to which it compacted (etcd-io/etcd#18089). And 3.6 ignores progress
                # requests until it has reached the start revision, which an idle etcd never does.
                await stream.write(requests.build_watch_request(self._keys.root, self._keys.end, position))
                timeout.reschedule(None)
                probe_task = asyncio.get_running_loop().create_task(self._probe(stream, timeout), name="etcd probe")
                try:
                    await self._listen(stream, position)
                finally:
                    probe_task.cancel()
        except TimeoutError:
            raise _WatchEndedError("no response before the timeout") from None
        finally:
            stream.cancel()
        log.warning("etcd compacted events that this server has not seen; reloading all objects")
        await self._relist()
        raise _WatchEndedError("etcd compacted the revision that the watch needs")

    async def _listen(self, stream: Any, position: int) -> None:
        """Pass watch responses to `on_response`. Return only if etcd has compacted events that the watch needs."""
        while True:
            response = await stream.read()
            self._idle_checks = 0
            if response is aio.EOF:
                raise _WatchEndedError("etcd closed the watch")
            if response.created:  # verify only now, in case etcd was replaced just before the watch opened
                await self._verify_history(position)
                self._mark_healthy()
            if response.compact_revision:
                return
            if response.canceled:
                raise _WatchEndedError(response.cancel_reason or "etcd closed the watch")
            self._on_response(response)

    async def _probe(self, stream: Any, timeout: asyncio.Timeout) -> None:
        """Send progress requests while the watch is idle, and expire `timeout` if etcd stays silent.

        Silence is measured in probe intervals rather than elapsed time, so that a pause of this process is not mistaken
        for an etcd failure. Each request is sent from a separate task because sending can block.
        """
        self._idle_checks = 0
        request = None
        try:
            while self._idle_checks <= MAX_PROBES:
                if self._idle_checks and (request is None or request.done()):
                    request = asyncio.get_running_loop().create_task(
                        _request_progress(stream), name="etcd progress request"
                    )
                self._idle_checks += 1
                await sleep(PROBE_INTERVAL)
        finally:
            if request is not None:
                request.cancel()
        timeout.reschedule(asyncio.get_running_loop().time())

    async def _verify_history(self, position: int) -> None:
        """Raise `_WatchEndedError` if etcd's revision is below `position` or the stored cluster ID has changed.

        The read is linearizable, so a lagging member is not mistaken for data loss.
        """
        response = await self._connection.get_range(requests.build_key_request(self._keys.origin, with_value=True))
        revision = response.header.revision
        if revision < position:
            raise _WatchEndedError(
                f"etcd has lost data: its revision went back from {position} to {revision}; restart kube32-sim"
            )
        if [kv.value for kv in response.kvs] != [self.origin]:
            raise _WatchEndedError(
                "etcd has lost data: the key that identifies this cluster is missing or changed; restart kube32-sim"
            )

    def _mark_healthy(self) -> None:
        if self.health_error:
            log.warning("resumed watching etcd at %s", self._connection.name)
        self.health_error = ""
        for waiter in self._reconnect_waiters:
            resolve_future(waiter)


async def _request_progress(stream: Any) -> None:
    with suppress(rpc.AioRpcError, asyncio.InvalidStateError):  # the stream's reader gets the same error
        await stream.write(requests.build_progress_request())
