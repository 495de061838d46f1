"""Report unexpected exceptions in background work, where no caller would see them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Any

log = logging.getLogger(__name__)


class BackgroundTaskError(RuntimeError):
    """A background task, timer or store listener of the simulator crashed. `__cause__` is its exception."""


class CrashMonitor:
    """Logs the crashes of one cluster's background work, and remembers the first.

    Crashed work is not restarted, so the cluster's state cannot be trusted from then on.
    """

    def __init__(self) -> None:
        self._first_crash: tuple[str, BaseException] | None = None

    @property
    def has_crashed(self) -> bool:
        return self._first_crash is not None

    def report(self, description: str, error: BaseException) -> None:
        """Log and record that the work named by `description`, such as `a timer`, raised `error`."""
        log.error("%s crashed", description, exc_info=error)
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
            "this is a bug in kube32-sim, and the cluster is unreliable until it is restarted"
        ) from error
