"""Ports for servers whose address must be known before they start. Other servers listen on port 0."""

import atexit
import socket
import sys


def reserve_port() -> int:
    """Return a loopback port that refuses connections until a server binds it with SO_REUSEADDR.

    On Linux the port stays bound until the tests exit, so the kernel does not assign it to another process while the
    server starts or restarts. Other systems do not allow the second bind.
    """
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    port: int = reservation.getsockname()[1]
    if sys.platform == "linux":
        atexit.register(reservation.close)
    else:
        reservation.close()
    return port
