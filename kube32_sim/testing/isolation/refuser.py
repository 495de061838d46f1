"""Answer on the process's address until the first cluster starts, so that other processes learn why they are refused.

A project that never starts a cluster has this too. So it needs no event loop, and its thread stays out of the tests'
sight: `threading` does not list it, it takes no signals, and it is gone while the process forks.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import _socket
import os
from _socket import socket as RawSocket  # noqa: N812 - Tests, the guard and the shared clock patch `socket.socket`.
from _thread import RLock, _ThreadHandle, get_native_id, start_joinable_thread
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from json import dumps
from select import select
from socket import socket, socketpair
from types import BuiltinFunctionType

from kube32_sim.apimachinery.mock_defenses.unmocked import IS_LINUX, IS_WINDOWS, is_file, unmocked_os

# Only Windows needs the function of `socket`, which calls `socket.socket`.
_open_pair: Callable[[], tuple[RawSocket, RawSocket]] = getattr(_socket, "socketpair", socketpair)
_SILENCE_SECONDS = 1.0  # how long a client that sends nothing can delay the others
_CHUNK_BYTES = 1 << 16


def can_refuse_on(listener: socket) -> bool:
    """Return whether threads and sockets are the real ones. gevent or eventlet may have patched them before us."""
    return isinstance(start_joinable_thread, BuiltinFunctionType) and isinstance(listener, RawSocket)


def build_refusal(reason: str) -> bytes:
    """Return an HTTP response with status 503."""
    text = f"kube32-sim: {reason}"
    status = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "ServiceUnavailable"}
    body = dumps(status | {"code": 503, "message": text})
    # Some clients show only the status line or only the body. Of a failed discovery, kubectl shows only warnings.
    return (
        f'HTTP/1.1 503 {text}\r\nWarning: 299 - "{text}"\r\nContent-Type: application/json\r\n'
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n{body}"
    ).encode()


@contextmanager
def _block_signals() -> Iterator[None]:
    if IS_WINDOWS:
        yield
        return
    previous = _signal.pthread_sigmask(_signal.SIG_BLOCK, ())
    try:
        _signal.pthread_sigmask(_signal.SIG_BLOCK, _signal.valid_signals())  # This can raise KeyboardInterrupt.
        yield
    finally:
        _signal.pthread_sigmask(_signal.SIG_SETMASK, previous)


class Refuser:
    """Listens on a bound socket, and refuses one connection after the other.

    Args:
        refuse: Is called for each connection, and returns the reason.

    Attributes:
        resumes_after_fork: If false, a fork gets the listener for itself until `start` is called again.
    """

    def __init__(self, listener: socket, refuse: Callable[[], str]) -> None:
        self.resumes_after_fork = True
        self._listener = listener
        self._refuse = refuse
        self._lock = RLock()  # Any thread may fork.
        self._thread: _ThreadHandle | None = None
        self._native_id = 0
        self._is_closed = False
        self._stop_sender, self._stop_receiver = _open_pair()
        RawSocket.setblocking(self._stop_receiver, True)
        RawSocket.setblocking(listener, False)
        RawSocket.listen(listener)
        if not IS_WINDOWS:
            # Python warns about a fork of a process with several threads.
            os.register_at_fork(before=self._stop, after_in_parent=self._resume, after_in_child=self._abandon)

    def start(self) -> None:
        with self._lock:
            if self._thread is None and not self._is_closed:
                # A test may block a signal in all of its own threads, in order to wait for it. The new thread inherits
                # this mask. If it set the mask itself, it could take that signal first, and so end the process.
                with _block_signals():
                    self._thread = start_joinable_thread(self._run)

    def close(self) -> None:
        """Stop for good, and leave the listener open."""
        self._is_closed = True
        self._stop()
        self._stop_sender.close()
        self._stop_receiver.close()

    def _stop(self) -> None:
        with self._lock:
            if self._thread is None:
                return
            with suppress(OSError):
                RawSocket.send(self._stop_sender, b"\0")
            self._thread.join()
            self._thread = None
            # Linux lets `join` return a moment before it stops counting the thread.
            while IS_LINUX and is_file(f"/proc/self/task/{self._native_id}/stat"):
                unmocked_os.sched_yield()

    def _resume(self) -> None:
        if self.resumes_after_fork:
            self.start()

    def _abandon(self) -> None:
        """Forget the parent's thread, which another thread may have restarted just before the fork."""
        self._lock, self._thread = RLock(), None
        self.close()

    def _run(self) -> None:
        self._native_id = get_native_id()
        with suppress(OSError, ValueError):  # A test may have closed all file descriptors.
            while self._stop_receiver not in select([self._stop_receiver, self._listener], [], [])[0]:
                with suppress(OSError):  # The client has left or is silent.
                    self._answer()
            RawSocket.recv(self._stop_receiver, 1)

    def _answer(self) -> None:
        descriptor, _ = self._listener._accept()  # type: ignore[attr-defined]
        with closing(RawSocket(fileno=descriptor)) as connection:
            response = build_refusal(self._refuse())
            connection.settimeout(_SILENCE_SECONDS)
            connection.recv(_CHUNK_BYTES)  # Go's client rejects a response that comes before its request.
            connection.sendall(response)
            # Let the client close the connection. If it is still sending, it would otherwise lose the response.
            while connection.recv(_CHUNK_BYTES):
                pass
