"""The event loop that clusters of blocking programs run in: one thread for all of them, while anybody needs it."""

from __future__ import annotations

import asyncio
import atexit
import os
import threading
from collections.abc import Coroutine
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, TypeVar

T = TypeVar("T")

THREAD_NAME = "kube32-sim"
"""Of the thread."""
SHUTDOWN_TIMEOUT = 1.0
"""Seconds that tasks which nobody has ended get at the end of the loop."""


def _new_loop() -> asyncio.AbstractEventLoop:
    with suppress(ImportError):
        import uvloop

        return uvloop.new_event_loop()
    return asyncio.new_event_loop()


class BackgroundLoop:
    """Runs from the moment it is made until `stop`."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self._loop = _new_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name=THREAD_NAME, daemon=True)
        self._thread.start()

    def submit(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Start it there.  Cancelling the future cancels the work."""
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Wait for its answer.  RuntimeError within the loop itself, which would wait for ever."""
        if threading.current_thread() is self._thread:
            work.close()
            raise RuntimeError("this runs in the cluster's own event loop, which it would hold up: await what it needs")
        future = self.submit(work)
        try:
            return future.result()
        finally:
            future.cancel()  # where the wait was broken off; nothing otherwise

    def stop(self) -> None:
        if self._loop.is_closed():
            return
        self.run(self._cancel_tasks())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _cancel_tasks(self) -> None:
        left = asyncio.all_tasks() - {asyncio.current_task()}
        for task in left:
            task.cancel()
        if left:
            await asyncio.wait(left, timeout=SHUTDOWN_TIMEOUT)  # some ask themselves whether to end
        await self._loop.shutdown_asyncgens()
        await self._loop.shutdown_default_executor()


_lock = threading.Lock()
_shared_loop: BackgroundLoop | None = None
_ref_count = 0


def acquire_loop() -> BackgroundLoop:
    """The loop of this process, begun for the first who wants it; each `acquire_loop` needs its `release_loop`."""
    global _shared_loop, _ref_count  # noqa: PLW0603
    with _lock:
        if _shared_loop is None or _shared_loop.pid != os.getpid():  # a fork has no threads but one
            _shared_loop, _ref_count = BackgroundLoop(), 0
            atexit.register(_shared_loop.stop)
        _ref_count += 1
        return _shared_loop


def release_loop() -> None:
    """The last one ends the loop and its thread."""
    global _shared_loop, _ref_count  # noqa: PLW0603
    with _lock:
        _ref_count -= 1
        if _ref_count == 0 and _shared_loop is not None:
            atexit.unregister(_shared_loop.stop)
            _shared_loop.stop()
            _shared_loop = None
