"""Refuse a request that a function of `wait_for` sends to its cluster, which would otherwise wait for itself forever.

The pytest plugin's isolation refuses such a request too, but it patches `socket`, which a library must not do. A
profile function sees the same calls, affects only the cluster's thread, and is removed when the function returns.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from kube32_sim.apimachinery.util.threads import OWN_REQUEST_ERROR

# A request begins with one of these methods of a socket, or of the object that adds TLS to it.
_SENDING_METHODS = ("send", "sendall", "write", "do_handshake")


@contextmanager
def refuse_requests(port: int) -> Iterator[None]:
    """Make this thread's requests to a port of this host raise RuntimeError, unless the thread is being profiled."""
    if sys.getprofile() is not None:  # A profiler that is written in C could not be put back.
        yield
        return
    sys.setprofile(partial(_check_call, port))
    try:
        yield
    finally:
        sys.setprofile(None)


def _check_call(port: int, _frame: object, event: str, method: Any) -> None:
    if event != "c_call" or method.__name__ not in _SENDING_METHODS:
        return
    connection = getattr(method.__self__, "owner", method.__self__)  # A TLS object's owner is its socket.
    with suppress(OSError):  # If the socket is not connected, the method itself reports that.
        is_tcp = isinstance(connection, socket.SocketType) and connection.family in (socket.AF_INET, socket.AF_INET6)
        if is_tcp and connection.getpeername()[:2] == (connection.getsockname()[0], port):
            raise RuntimeError(OWN_REQUEST_ERROR)  # Clients would retry after an OSError.
