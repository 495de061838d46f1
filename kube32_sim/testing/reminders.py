"""Show the simulator's reminders once in pytest's summary.

A reminder is about a mistake that the server cannot rule out. Correct code gets it too, so it never fails a test.
"""

from __future__ import annotations

import logging
import warnings
from functools import partial

import pytest

from kube32_sim.testing import ApiWarning

_PLUGIN = "kube32-reminders"


class _ReminderHandler(logging.Handler):
    """A log handler and pytest plugin, which turns each logged reminder into a warning at the end of the test."""

    def __init__(self) -> None:
        super().__init__()
        self._texts: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self._texts.append(record.getMessage())

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_teardown(self) -> None:
        while self._texts:
            # Pytest prints warnings with the same text and location once, even if several xdist workers send them.
            issue = partial(warnings.warn_explicit, self._texts.pop(), ApiWarning, "kube32-sim", 0)
            try:
                issue()
            except ApiWarning:  # A filter may hide a reminder, but may not turn it into an error.
                with warnings.catch_warnings():
                    warnings.simplefilter("always")
                    issue()


def ensure_reminders(config: pytest.Config) -> None:
    """Start collecting reminders, unless that has been done."""
    if config.pluginmanager.has_plugin(_PLUGIN):
        return
    handler = _ReminderHandler()
    config.pluginmanager.register(handler, _PLUGIN)
    logger = logging.getLogger("kube32_sim.reminders")
    logger.setLevel(logging.WARNING)  # A project's `log_level` must not hide these messages.
    logger.addHandler(handler)
    config.add_cleanup(partial(logger.removeHandler, handler))
