"""Report unexpected exceptions in background work, where no caller would see them."""

import asyncio
import logging
from collections.abc import Callable
from traceback import walk_tb
from typing import Any

log = logging.getLogger(__name__)


class BackgroundTaskError(RuntimeError):
    """A controller, a kubelet or other background work of the simulator crashed. `__cause__` is its exception."""


class CrashMonitor:
    """Logs the crashes of one cluster's background work, and remembers the first.

    A crash leaves work undone, so the cluster's state cannot be trusted from then on, even if a retry succeeds.
    """

    def __init__(self) -> None:
        self._first_crash: tuple[str, BaseException] | None = None
        self._logged_origins: set[object] = set()

    @property
    def has_crashed(self) -> bool:
        return self._first_crash is not None

    def report(self, description: str, error: BaseException) -> None:
        """Log and record that the work named by `description`, such as `a timer`, raised `error`.

        One bug can hit every retry of thousands of objects. An exception of the same type from the same lines of code
        is therefore logged as an error only once.
        """
        origin = type(error), frozenset((frame.f_code, line) for frame, line in walk_tb(error.__traceback__))
        level = logging.DEBUG if origin in self._logged_origins else logging.ERROR
        self._logged_origins.add(origin)
        log.log(level, "%s crashed", description, exc_info=error)
        if self._first_crash is None:
            self._first_crash = description, error

    def watch(self, task: asyncio.Task[Any]) -> None:
        """Report a crash if the task ends with an exception."""
        task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: asyncio.Task[Any]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self.report(f'the background task "{task.get_name()}"', error)

    def run_timer(self, callback: Callable[[], object]) -> None:
        """Call a timer's callback, and report an exception as a crash instead of raising it."""
        try:
            callback()
        except Exception as error:
            self.report("a timer", error)

    def raise_if_crashed(self) -> None:
        """Raise `BackgroundTaskError` for the first crash, if there was one."""
        if self._first_crash is None:
            return
        description, error = self._first_crash
        raise BackgroundTaskError(
            f"{description} crashed with {type(error).__name__}: {error}; "
            "this is a bug in kube32-sim, and the results of this simulation cannot be trusted; please report it"
        ) from error
