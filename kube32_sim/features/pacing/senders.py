"""Find out which thread or task of this process has sent a request.

Python's audit events show who opens a connection, and who sends on one with `http.client`. The server sees the same
connection's port. An audit hook only observes, but it cannot be removed, so it ignores all other events quickly.
"""

from __future__ import annotations

import asyncio
import sys
import threading
from contextlib import suppress
from functools import cache
from ssl import SSLSocket
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from kube32_sim.features.pacing.concurrent_code import THREAD_NAME, Code, is_pool_worker


class Sender(NamedTuple):
    """Where a request came from.

    Attributes:
        code: A thread, or a task of the main thread. For another process, all child processes that it may have been.
        task: The task, in whichever thread.
        is_certain: If false, `code` may have worked for someone else, because it is a pool's worker or has only opened
            a connection that was then reused.
        agent: The request's User-Agent.
    """

    code: frozenset[Code]
    task: asyncio.Task[Any] | None = None
    is_certain: bool = True
    agent: str = ""

    @property
    def is_main_thread(self) -> bool:
        return threading.main_thread() in self.code

    @property
    def is_process(self) -> bool:
        return all(isinstance(each, int) for each in self.code)

    def is_among(self, code: set[Code]) -> bool:
        """Return whether the sender is part of `code`, and still running."""
        return bool(self.code) and self.code <= code and not (self.task and self.task.done())


_ports: set[int] = set()
_senders: WeakKeyDictionary[Any, Sender] = WeakKeyDictionary()  # by socket, until the server has seen the request


class ObservedPort:
    """Observes the connections of this process to a server's port, until `stop` is called.

    If the server runs in the background thread, a request from that thread fails instead of waiting for ever.
    """

    def __init__(self, port: int, *, needs_senders: bool) -> None:
        self._port = port
        if needs_senders or threading.current_thread().name == THREAD_NAME:
            _ports.add(port)
            _install_hook()

    async def stop(self) -> None:
        _ports.discard(self._port)


def pop_sender(client_port: int) -> Sender | None:
    """Return who has used a connection since the last call for it, or None if no audit event has shown that."""
    for reference in _senders.keyrefs():
        with suppress(OSError, AttributeError, TypeError):  # The socket is closed, not connected yet, or a fake.
            if (connection := reference()) and connection.getsockname()[1:2] == (client_port,):
                return _senders.pop(connection)
    return None


@cache
def _install_hook() -> None:
    sys.addaudithook(_observe)


def _observe(event: str, arguments: tuple[Any, ...]) -> None:
    if event not in {"socket.connect", "socket.__new__", "http.client.send"} or not _ports:
        return
    subject = arguments[0]
    if event == "socket.connect" and isinstance(arguments[1], tuple) and _ports.intersection(arguments[1][1:2]):
        _note_use(subject)
    elif event == "http.client.send" and getattr(subject, "port", None) in _ports:
        _note_use(subject.sock)
    elif isinstance(subject, SSLSocket):  # It takes over the connection of a socket that has connected.
        _senders[subject] = _identify_caller()


def _note_use(connection: Any) -> None:
    # The server's own connections do not block.
    if threading.current_thread().name == THREAD_NAME and connection.gettimeout() != 0:
        connection.close()  # Callers close it only after an OSError, but they would also retry after one.
        raise RuntimeError(
            "this request was sent from the cluster's own thread, so the cluster cannot answer it; if the garbage "
            "collector has run a __del__ method there, close that object before the test ends"
        )
    with suppress(TypeError):  # A mock or a socket of the C module may not support weak references.
        _senders[connection] = _identify_caller()


def _identify_caller() -> Sender:
    thread = threading.current_thread()
    task = None
    with suppress(RuntimeError):  # The thread has no event loop.
        task = asyncio.current_task()
    if task and task.get_name().startswith("anyio._core._sockets."):  # httpx connects in a short task of anyio's.
        parent_id = sys.modules["anyio"].get_current_task().parent_id
        task = next((each for each in asyncio.all_tasks() if id(each) == parent_id), task)
    code = task if task and thread is threading.main_thread() else thread
    return Sender(frozenset({code}), task, is_certain=not is_pool_worker(thread))
