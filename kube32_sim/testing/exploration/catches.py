"""Record the errors that a test catches, which show that the code under test has reported them."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any

from kube32_sim.testing.exploration.errors import get_package, summarize
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import Outcome


@contextmanager
def record_catches(test: TestObserver, outcome: Outcome) -> Iterator[None]:
    """Fill in `outcome.caught` while the test function runs, unless a debugger is tracing this thread.

    A helper's `except` clause does not count, because that helper may be code under test that swallows the error.
    """

    def record(error: BaseException | None, *, is_expected: bool = False) -> None:
        # Python also traces the exceptions with which each `await` and each iteration ends.
        if isinstance(error, Exception) and not isinstance(error, StopIteration | StopAsyncIteration | AssertionError):
            outcome.caught.append(test.classify(error, len(outcome.timeline))._replace(is_expected=is_expected))

    def trace(frame: FrameType, event: str, argument: Any) -> Any:
        if frame.f_code is test.code:
            frame.f_trace_lines = False
            if event == "exception":
                _, error, traceback = argument
                record(error.with_traceback(traceback))
            return trace
        if frame.f_code.co_name == "__exit__" and get_package(frame) in ("_pytest", "unittest"):
            # This is the end of `pytest.raises` or `assertRaises`, possibly in a helper.
            record(sys.exception(), is_expected=True)
        return None

    # A thread has only one trace function. That of coverage.py can go, because a run is killed before it saves data.
    previous = sys.gettrace()
    if previous is None or type(getattr(previous, "__self__", previous)).__module__.startswith("coverage"):
        sys.settrace(trace)
    try:
        yield
    except BaseException as error:
        outcome.caught = [caught for caught in outcome.caught if caught.text != summarize(error)]
        raise
    finally:
        if sys.gettrace() is trace:
            sys.settrace(previous)
