"""Tell the connections within this process from those to other processes."""

from __future__ import annotations

import os
import selectors
import socket
import sys
from _socket import socket as RawSocket  # noqa: N812 - tests and pytest-socket replace `socket.socket`.
from contextlib import suppress
from functools import cache
from typing import Any

_LOOPBACK_PREFIXES = ("127.", "::1", "::ffff:127.")
# Without this type, wrapping a file descriptor would make it non-blocking if the process has a default timeout.
_KEEP_MODE = socket.SOCK_STREAM | getattr(socket, "SOCK_NONBLOCK", 0)

_listeners: dict[int, object] = {}  # the ports and paths on which this process listens, by file descriptor
_clients: dict[int, frozenset[object]] = {}  # both ends of each connection to one of them, by file descriptor


def _get_port_or_path(address: Any) -> object:
    return address[1] if isinstance(address, tuple) else address


def note_listener(listener: socket.socket) -> None:
    _listeners[listener.fileno()] = _get_port_or_path(listener.getsockname())


def note_closing(connection: socket.socket) -> None:
    """Forget a listener. A test may have opened it only to find a free port for a database."""
    _listeners.pop(connection.fileno(), None)


def _is_listening_on(address: Any) -> bool:
    return _get_port_or_path(address) in _listeners.copy().values()


def note_client(client: socket.socket, address: Any) -> None:
    """Record a socket that has connected, or has begun to, if `address` belongs to this process."""
    with suppress(OSError):  # The attempt has failed.
        local = client.getsockname()
        is_local = not isinstance(local, tuple) or local[0].startswith(_LOOPBACK_PREFIXES)
        if is_local and _is_listening_on(address):
            _clients[client.fileno()] = frozenset(map(_get_port_or_path, (local, address)))
            send_without_delay(client)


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
    if sys.platform != "linux":
        sender, receiver = _open_probe()
        sender.send(b"\0")
        receiver.recv(1)


class Channel:
    """The addresses of a socket on which a thread waits.

    Attributes:
        key: The socket's entry in a selector, if it has one.
    """

    def __init__(self, source: RawSocket | int, key: selectors.SelectorKey | None = None) -> None:
        self.key = key
        self._peer: Any = None
        self._local: Any = None
        try:
            connection = RawSocket(type=_KEEP_MODE, fileno=source) if isinstance(source, int) else source
        except OSError:
            # A serial port or a terminal leads outside. If a pipe leads to a child, that process holds the clock.
            self._is_internal = isinstance(source, int) and not os.isatty(source)
            return
        with suppress(OSError):  # A listener has no peer.
            self._local = connection.getsockname()
            self._peer = connection.getpeername()
        if connection is not source:
            connection.detach()
        self._is_internal = self._peer is None and _is_listening_on(self._local)

    def describe_peer(self) -> str:
        return "{}:{}".format(*self._peer) if isinstance(self._peer, tuple) else str(self._peer or "an unknown peer")

    def is_internal(self) -> bool:
        """Return whether this is a listener, or a connection whose other end is in this process.

        A server can accept a connection before its client has recorded it, so only a positive answer is final.
        """
        if not self._is_internal:
            ends = frozenset(map(_get_port_or_path, (self._local, self._peer)))
            is_socket_pair = ends == {""}
            self._is_internal = is_socket_pair or ends in _clients.copy().values()
        return self._is_internal
