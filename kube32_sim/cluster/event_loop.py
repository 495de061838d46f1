"""Manage the reference-counted background event loop that all clusters of the Python API share."""

import asyncio
import atexit
import os
import threading
from collections.abc import Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from kube32_sim.apimachinery.mock_defenses.greenlets import describe_green_patches
from kube32_sim.apimachinery.util.event_loops import create_event_loop
from kube32_sim.apimachinery.util.threads import THREAD_NAME, WAIT_FUNCTION_ADVICE
from kube32_sim.options import OptionError

SHUTDOWN_TIMEOUT = 1.0  # seconds to wait for cancelled tasks


class BackgroundLoop:
    """An event loop that runs in a daemon thread until `stop` is called."""

    def __init__(self) -> None:
        self.pid = os.getpid()
        self.loop = create_event_loop()
        # The name lets a wait tell these workers from the threads of the code under test.
        self.loop.set_default_executor(ThreadPoolExecutor(thread_name_prefix=THREAD_NAME))
        self._thread = threading.Thread(target=self.loop.run_forever, name=THREAD_NAME, daemon=True)
        self._thread.start()

    def submit[T](self, coroutine: Coroutine[Any, Any, T]) -> Future[T]:
        """Schedule a coroutine on the loop. Cancelling the returned future cancels the coroutine."""
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop)

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine and return its result. Raise RuntimeError if called from the loop's own thread."""
        if threading.current_thread() is self._thread:
            coroutine.close()
            raise RuntimeError(
                f"a blocking call in the cluster's own event loop would deadlock. {WAIT_FUNCTION_ADVICE}"
            )
        future = self.submit(coroutine)
        try:
            return future.result()
        finally:
            future.cancel()  # has an effect only if the wait was interrupted

    def stop(self) -> None:
        # After gevent's or eventlet's patches, waiting for the thread would hang. It ends with the process.
        if self.loop.is_closed() or describe_green_patches():
            return
        self.run(self._cancel_tasks())
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()

    async def _cancel_tasks(self) -> None:
        pending = asyncio.all_tasks() - {asyncio.current_task()}
        for task in pending:
            task.cancel()
        if pending:
            await asyncio.wait(pending, timeout=SHUTDOWN_TIMEOUT)  # some tasks suppress cancellation
        await self.loop.shutdown_asyncgens()
        await self.loop.shutdown_default_executor()


_lock = threading.Lock()
_shared_loop: BackgroundLoop | None = None
_ref_count = 0


def acquire_loop() -> BackgroundLoop:
    """Return the shared loop, starting it if necessary. Pair each call with `release_loop`.

    Raises:
        OptionError: gevent or eventlet has patched the process in a way that would hang the loop.
    """
    global _shared_loop, _ref_count  # noqa: PLW0603
    if problem := describe_green_patches():
        raise OptionError(problem)
    with _lock:
        if _shared_loop is None or _shared_loop.pid != os.getpid():  # threads do not survive os.fork()
            _shared_loop = BackgroundLoop()
            _ref_count = 0
            atexit.register(_shared_loop.stop)
        _ref_count += 1
        return _shared_loop


def release_loop() -> None:
    """Release a reference to the shared loop, and stop the loop if it was the last one."""
    global _shared_loop, _ref_count  # noqa: PLW0603
    with _lock:
        _ref_count -= 1
        if _ref_count == 0 and _shared_loop is not None:
            atexit.unregister(_shared_loop.stop)
            _shared_loop.stop()
            _shared_loop = None
