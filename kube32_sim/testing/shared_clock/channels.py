"""Tell the connections between the processes that share the clock from those that lead outside.

Each process records its *ends*. A listener on port 80 is named "80>*", and a connection from port 5000 to it "5000>80".
A socket leads to whichever process has its far end.
"""

from __future__ import annotations

import asyncio
import os
import selectors
import socket
from _socket import socket as RawSocket  # noqa: N812 - tests and pytest-socket replace `socket.socket`.
from contextlib import suppress
from functools import cache
from typing import Any

from kube32_sim.apimachinery.mock_defenses.unmocked import IS_LINUX

_LOOPBACK_PREFIXES = ("127.", "::1", "::ffff:127.")
# Without this type, wrapping a file descriptor would make it non-blocking if the process has a default timeout.
_KEEP_MODE = socket.SOCK_STREAM | getattr(socket, "SOCK_NONBLOCK", 0)

_listeners: dict[int, str] = {}  # by file descriptor
_connections: dict[int, str] = {}  # likewise; an entry stays after `close`, because `makefile` can keep a socket open


def _name_end(local: Any, peer: Any = "*") -> str:
    return ">".join(str(address[1] if isinstance(address, tuple) else address) for address in (local, peer))


def _is_local(address: Any) -> bool:
    return not isinstance(address, tuple) or str(address[0]).startswith(_LOOPBACK_PREFIXES)


def list_own_ends() -> list[str]:
    return [*_listeners.copy().values(), *_connections.copy().values()]


def name_listener(port: object) -> str:
    return _name_end(port)


def note_listener(listener: socket.socket) -> None:
    _listeners[listener.fileno()] = _name_end(listener.getsockname())


def note_closing(connection: socket.socket) -> None:
    """Forget a listener. A test may have opened it only to find a free port for a database."""
    _listeners.pop(connection.fileno(), None)


def note_connection(connection: socket.socket, peer: Any) -> None:
    """Record a socket that has been accepted, has connected or has begun to, unless it leads to another host."""
    with suppress(OSError):  # The attempt has failed.
        if _is_local(local := connection.getsockname()):
            _connections[connection.fileno()] = _name_end(local, peer)
            send_without_delay(connection)


def send_without_delay(connection: socket.socket) -> None:
    """Switch off Nagle's algorithm. While the kernel holds data back, both ends would look idle."""
    with suppress(OSError):  # It is no TCP socket.
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)


@cache
def _open_probe() -> tuple[RawSocket, RawSocket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        sender = socket.create_connection(listener.getsockname())
        return RawSocket(fileno=sender.detach()), RawSocket(fileno=listener.accept()[0].detach())


def flush_loopback() -> None:
    """Wait until what has been sent over loopback has arrived. Only Linux delivers it before `send` returns."""
    if not IS_LINUX:
        sender, receiver = _open_probe()
        sender.send(b"\0")
        receiver.recv(1)


class Channel:
    """The addresses of a socket on which a thread waits.

    Attributes:
        key: The socket's entry in a selector, if it has one.
        far_ends: The names under which the peer would have recorded its end.
        is_anonymous: Whether this is a pipe or a socket pair, whose other end a child may have inherited.
    """

    def __init__(self, source: RawSocket | int, key: selectors.SelectorKey | None = None) -> None:
        self.key = key
        self._peer: Any = None
        self.far_ends: list[str] = []
        local = None
        try:
            connection = RawSocket(type=_KEEP_MODE, fileno=source) if isinstance(source, int) else source
        except OSError:
            # A serial port or a terminal leads outside. If a pipe leads to a child, that process holds the clock.
            self._is_internal = self.is_anonymous = isinstance(source, int) and not os.isatty(source)
            return
        with suppress(OSError):  # A listener has no peer.
            local = connection.getsockname()
            self._peer = connection.getpeername()
        if connection is not source:
            connection.detach()
        self.is_anonymous = local == self._peer == ""
        is_listener = self._peer is None and _name_end(local) in _listeners.copy().values()
        self._is_internal = self.is_anonymous or is_listener
        if self._peer is not None and _is_local(self._peer):
            self.far_ends = [_name_end(self._peer), _name_end(self._peer, local)]

    @property
    def is_loop_waker(self) -> bool:
        """Whether this is the socket pair with which other threads wake one of asyncio's loops."""
        match self.key and self.key.data:
            case (asyncio.Handle() as reader, _):
                return getattr(reader._callback, "__name__", "") == "_read_from_self"  # type: ignore[attr-defined]
        return False

    def describe_peer(self) -> str:
        return "{}:{}".format(*self._peer) if isinstance(self._peer, tuple) else str(self._peer or "an unknown peer")

    def is_internal(self) -> bool:
        """Return whether this is a listener, or a connection whose other end is in this process.

        A server can accept a connection before its client has recorded it, so only a positive answer is final.
        """
        if not self._is_internal:
            self._is_internal = not set(self.far_ends).isdisjoint(list_own_ends())
        return self._is_internal
