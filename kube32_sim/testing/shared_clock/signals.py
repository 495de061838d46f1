"""Count a thread as running while it handles a signal, and make `signal.pause` a wait that the clock knows."""

from __future__ import annotations

import signal
import sys
import threading
from functools import wraps
from types import FrameType
from typing import Any

from kube32_sim.testing import patches
from kube32_sim.testing.shared_clock.threads import ThreadTable, Wait

__tracebackhide__ = True

MAX_ECHO_SECONDS = 0.02  # real time, after which a paused thread that has not reacted counts as busy


class _Pause(Wait):
    """A call of `signal.pause` in the main thread."""

    _echo: Wait | None = None

    def is_over(self) -> bool:
        """Wake the thread and wait until it blocks again, because it may not have seen a signal that has been sent."""
        if threading.current_thread() is not threading.main_thread():
            self._echo = echo = Wait()
            self.wake()
            if not echo.block(MAX_ECHO_SECONDS):
                return True
        return super().is_over()

    def block(self, seconds: float) -> bool:
        if self._echo:
            self._echo.release()
        return super().block(seconds)


class _Handler:
    """Wraps a signal handler, which Python calls in the middle of the main thread's wait."""

    def __init__(self, table: ThreadTable, original: Any) -> None:
        self._table = table
        self.original = original

    def __call__(self, number: int, frame: FrameType | None) -> None:
        tracked = self._table.current.thread
        self._table.timeline.now()  # In a script, this moves the date.
        if tracked is None or (wait := tracked.wait) is None:
            self.original(number, frame)
            return
        with tracked.publish(None):
            self.original(number, frame)
            if isinstance(wait, _Pause):
                wait.release()
        wait.wake()  # A wait in the handler may have let this one's deadline pass.


def _unwrap(handler: Any) -> Any:
    return handler.original if isinstance(handler, _Handler) else handler


def patch_signals(table: ThreadTable) -> None:
    """Wrap the handlers that are set from now on, without their owners seeing that."""
    set_handler, get_handler = signal.signal, signal.getsignal

    @wraps(set_handler)
    def set_wrapped_handler(signalnum: int, handler: Any) -> Any:
        return _unwrap(set_handler(signalnum, _Handler(table, handler) if callable(handler) else handler))

    @wraps(get_handler)
    def get_original_handler(signalnum: int) -> Any:
        return _unwrap(get_handler(signalnum))

    patches.replace(signal, "signal", set_wrapped_handler)
    patches.replace(signal, "getsignal", get_original_handler)
    if sys.platform != "win32":
        pause = signal.pause

        @wraps(pause)
        def pause_on_clock() -> None:
            if tracked := table.current.thread:
                tracked.wait_for(_Pause() if tracked.thread is threading.main_thread() else Wait(), None)
            else:
                pause()

        patches.replace(signal, "pause", pause_on_clock)
