"""Hooks that record the CPU time of each test. tests/conftest.py imports them.

Unlike a test's duration, its CPU time does not depend on what else is running. It includes the subprocesses that end
during the test, so a shared server is charged to the last test that uses it. `--junitxml` has each test's time as the
property `cpu_seconds`, and `--durations=N` also lists the N most expensive test functions.
"""

import os
import time
from collections import Counter
from collections.abc import Generator

import pytest

_PROPERTY = "cpu_seconds"
_START = pytest.StashKey[float]()


def _read_cpu_seconds() -> float:
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    item.stash[_START] = _read_cpu_seconds()
    yield


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    yield
    item.user_properties.append((_PROPERTY, round(_read_cpu_seconds() - item.stash[_START], 4)))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if config.option.durations is None:
        return
    seconds: Counter[str] = Counter()
    for report in terminalreporter.getreports(""):  # These are the set-ups and teardowns that passed.
        function = report.nodeid.partition("[")[0]
        seconds[function] += dict(report.user_properties).get(_PROPERTY, 0.0)
    terminalreporter.section(f"most CPU time, with all cases of a test added up ({seconds.total():.0f}s in all)")
    for function, total in seconds.most_common(config.option.durations or None):
        terminalreporter.line(f"{total:7.2f}s {function}")
