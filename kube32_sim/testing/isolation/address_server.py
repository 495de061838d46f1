"""Accept the connections of the process's address, and give each to a cluster or refuse it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from socket import SHUT_RDWR, socket
from typing import TYPE_CHECKING, Any

from kube32_sim.apimachinery.mock_defenses.greenlets import describe_green_patches
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.server.acceptor import Acceptor
from kube32_sim.cluster.event_loop import acquire_loop, release_loop
from kube32_sim.testing.isolation.refuser import build_refusal

if TYPE_CHECKING:
    from kube32_sim.apiserver.server.connections import Connection
    from kube32_sim.cluster.python_api.running import RunningCluster


class _Refusal(asyncio.Protocol):
    """Answers a request with a 503."""

    transport: asyncio.Transport | None = None
    has_ended = False

    def __init__(self, reason: str) -> None:
        self._response = build_refusal(reason)

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def connection_lost(self, exc: Exception | None) -> None:
        self.has_ended = True

    def data_received(self, data: bytes) -> None:
        # Let the client close the connection. If it is still sending, it would otherwise lose the response.
        if self.transport is not None and self._response:
            self.transport.write(self._response)
            self._response = b""


def _disconnect(transport: asyncio.Transport) -> None:
    """End a connection, even if a forked process has inherited its socket, so that closing that would not be enough."""
    # uvloop allows `shutdown` only on a duplicate, and has no socket once the transport is closed.
    if (accepted := transport.get_extra_info("socket")) is not None and hasattr(os, "fork"):
        with suppress(OSError), accepted.dup() as duplicate:
            duplicate.shutdown(SHUT_RDWR)
    transport.abort()


class AddressServer:
    """Listens on a bound socket, in the event loop of the blocking clusters.

    Args:
        choose_cluster: Returns the cluster for a new connection, or else the reason to refuse it.
    """

    def __init__(self, listener: socket, choose_cluster: Callable[[], RunningCluster | str]) -> None:
        self._choose_cluster = choose_cluster
        self._connections: list[Connection | _Refusal] = []
        self._loop = acquire_loop()
        self._acceptor = self._loop.run(self._listen(listener))

    def end_connections(self) -> None:
        self._loop.run(self._abort_connections())

    def close(self) -> None:
        # If a fixture has applied gevent's or eventlet's patches meanwhile, a wait for the loop would never end.
        if describe_green_patches() is None:
            self._loop.run(self._stop())
            release_loop()

    async def _listen(self, listener: socket) -> Acceptor:
        acceptor = Acceptor(self._create_connection)
        acceptor.listen([listener])
        return acceptor

    def _create_connection(self) -> asyncio.Protocol:
        chosen = self._choose_cluster()
        connection = _Refusal(chosen) if isinstance(chosen, str) else chosen.engine.server.create_connection()
        self._connections = [*(each for each in self._connections if not each.has_ended), connection]
        return connection

    async def _abort_connections(self) -> None:
        connections, self._connections = self._connections, []
        # A connection that has just been created gets its transport in the loop's next round.
        await yield_to_loop()
        for connection in connections:
            if connection.transport is not None:
                _disconnect(connection.transport)

    async def _stop(self) -> None:
        await self._acceptor.stop()
        await self._abort_connections()
