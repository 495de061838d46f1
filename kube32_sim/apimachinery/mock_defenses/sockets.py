"""Create sockets although a test in the same process has replaced `socket.socket`, as pytest-socket does."""

import _socket
import errno
import socket
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

# This module may be imported while a mock is in place, so find the class through its base instead of by its name.
Socket: type[socket.socket] = next(each for each in _socket.socket.__subclasses__() if each.__module__ == "socket")  # type: ignore[assignment]

_UNAVAILABLE_ADDRESS_ERRNOS = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)


@contextmanager
def use_real_socket_class() -> Iterator[None]:
    """Set a mock of `socket.socket` aside. This affects all threads, so the block must not wait for anything."""
    replacement, socket.socket = socket.socket, Socket  # type: ignore[misc]
    try:
        yield
    finally:
        socket.socket = replacement  # type: ignore[misc]


def bind_sockets(host: str, port: int) -> list[socket.socket]:
    """Return a bound TCP socket for each address of `host` that this machine has, or raise OSError."""
    # pytest-socket also replaces `socket.getaddrinfo`.
    found = _socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    listeners, errors = [], []
    with ExitStack() as on_failure:
        for family, kind, protocol, _, address in dict.fromkeys(found):
            try:
                listeners.append(on_failure.enter_context(_bind(Socket(family, kind, protocol), address)))
            except OSError as error:
                # `localhost` can resolve to `::1` on a machine without IPv6.
                if error.errno not in _UNAVAILABLE_ADDRESS_ERRNOS:
                    raise
                errors.append(error)
        if not listeners:
            raise errors[0]
        on_failure.pop_all()
    return listeners


def _bind(listener: socket.socket, address: tuple[object, ...]) -> socket.socket:
    """Bind a socket and return it. Close it if that fails."""
    try:
        if sys.platform != "win32":  # On Windows, this option would let two servers bind the same port.
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if listener.family == socket.AF_INET6:
            listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        listener.bind(address)
    except OSError as error:
        listener.close()
        error.strerror = f"cannot bind to {address[:2]}: {str(error.strerror).lower()}"
        raise
    return listener
