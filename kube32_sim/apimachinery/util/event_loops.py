"""Create the event loops in which clusters run, and work around the defects of each platform's loop."""

import asyncio
import socket
import sys
from typing import Any

from kube32_sim.apimachinery.clock import process
from kube32_sim.apimachinery.mock_defenses.sockets import Socket, use_real_socket_class
from kube32_sim.apimachinery.mock_defenses.unmocked import hide_time_mocks, unmocked_time

# ERROR_UNEXP_NET_ERR, ERROR_NETNAME_DELETED, ERROR_CONNECTION_ABORTED, WSAECONNABORTED, WSAECONNRESET and WSAENOTCONN
_WINDOWS_DISCONNECT_CODES = (59, 64, 1236, 10053, 10054, 10057)

if sys.platform == "win32":

    class _Proactor(asyncio.IocpProactor):
        """A proactor that ignores a client that disconnects before it is accepted.

        Otherwise, asyncio takes the error for one of the listening socket, and closes that for good (CPython #93821).
        """

        def accept(self, listener: socket.socket) -> asyncio.Future[Any]:
            return asyncio.ensure_future(self._accept_next(listener))

        async def _accept_next(self, listener: socket.socket) -> Any:
            while True:
                try:
                    return await super().accept(listener)
                except OSError as error:
                    if not _is_windows_disconnect(error):
                        raise

        def _get_accept_socket(self, family: int) -> socket.socket:
            """Return the socket for the next connection. The original method calls `socket.socket`."""
            connection = Socket(family)
            connection.setblocking(False)
            return connection


@use_real_socket_class()  # A new loop opens a socket pair, and uvloop saves the class when it is imported.
def create_event_loop() -> asyncio.AbstractEventLoop:
    """Return a new event loop. It is uvloop's faster one, except on Windows or with a shared clock."""
    loop: asyncio.AbstractEventLoop
    if process.installed is not None:
        loop = asyncio.SelectorEventLoop()  # Only this loop's timers and waits follow a shared clock.
    elif sys.platform == "win32":
        # The selector loop, which some test suites make the default, fails with more than 512 sockets.
        loop = asyncio.ProactorEventLoop(_Proactor())
    else:
        try:
            with hide_time_mocks():
                import uvloop  # Windows has no uvloop.
        except ImportError:
            loop = asyncio.new_event_loop()
        else:
            loop = uvloop.new_event_loop()
    if isinstance(loop, asyncio.BaseEventLoop):
        # Unlike uvloop, asyncio's own loops call `time.monotonic`, which a test may mock.
        loop.time = unmocked_time.monotonic  # type: ignore[method-assign]
    loop.set_exception_handler(_handle_loop_error)
    return loop


def _is_windows_disconnect(error: object) -> bool:
    return getattr(error, "winerror", None) in _WINDOWS_DISCONNECT_CODES


def _handle_loop_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Log an error, unless the loop itself has stumbled over a connection that was already closed."""
    message, error = context["message"], context.get("exception")
    # If a connection is cancelled just as its TLS handshake ends, uvloop still writes to the closed socket.
    if message == "Fatal error on SSL protocol" and "the handler is closed" in str(error):
        return
    # The Windows loop shuts down a socket that the peer has reset, and leaves the error of a failed accept in a task.
    is_loops_own = "_call_connection_lost" in message or "accept_coro" in repr(context.get("future"))
    if is_loops_own and _is_windows_disconnect(error):
        return
    loop.default_exception_handler(context)
