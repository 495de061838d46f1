"""Follow a test function, and tell whether a failure is its own or that of the code under test."""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
import sysconfig
import threading
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import takewhile
from types import CodeType, FrameType

import pytest

from kube32_sim.testing.exploration.outcome import AFTER_TEST, BEFORE_TEST, Failure

Frames = Sequence[tuple[FrameType, int]]  # with their line numbers, outermost first

CLIENT_LIBRARIES = frozenset(
    "kubernetes kubernetes_asyncio kr8s lightkube pykube aiohttp httpcore httpx requests urllib3 websocket".split()  # noqa: SIM905
)
TEST_TOOLS = frozenset(["kube32_sim", "_pytest", "pytest", "pluggy", "pytest_asyncio", "anyio", "xdist", "__main__"])
DECORATORS = frozenset(["pydantic", "tenacity", "backoff"])  # They appear between a caller and its callee.
MAX_TEXT_LENGTH = 200
_STANDARD_LIBRARY = sysconfig.get_path("stdlib")
# An assertion that fails on a program's exit code or an error message has received the code's report of an error.
_ERROR_REPORT = re.compile(
    r"CompletedProcess\(|<Popen|<Result |Internal ?(Server ?)?Error|Too ?Many ?Requests|Connection (reset|aborted)",
    re.IGNORECASE,
)


def _get_package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _is_tool(frame: FrameType) -> bool:
    path = frame.f_code.co_filename
    is_standard = path.startswith(_STANDARD_LIBRARY) and "site-packages" not in path
    return is_standard or path.startswith("<") or _get_package(frame) in TEST_TOOLS | DECORATORS


def _locate(frames: Frames) -> str:
    callers = takewhile(lambda entry: _get_package(entry[0]) not in CLIENT_LIBRARIES, frames)
    for frame, line in reversed(list(callers)):
        if not _is_tool(frame):
            path = re.split(r"(?:site|dist)-packages/", os.path.relpath(frame.f_code.co_filename))[-1]
            return f"{path}:{line} in {frame.f_code.co_name}"
    return ""


class TestObserver:
    """Follows the execution of a test function. Other threads may call its methods."""

    __test__ = False

    def __init__(self, test: CodeType) -> None:
        self._test = test
        self._frame: FrameType | None = None
        self._has_ended = False
        self._writers: set[CodeType] = set()

    @contextmanager
    def observe_call(self) -> Iterator[None]:
        """Return a context in which to call the test function."""
        sys.setprofile(self._catch_frame)  # The frame of a suspended coroutine is on no thread's stack.
        try:
            yield
        finally:
            sys.setprofile(None)
            self._has_ended = True

    def _catch_frame(self, frame: FrameType, event: str, argument: object) -> None:
        if frame.f_code is self._test:
            self._frame = frame
            sys.setprofile(None)

    def get_line(self) -> int:
        """Return the line that the test function is executing, or BEFORE_TEST or AFTER_TEST."""
        if self._has_ended:
            return AFTER_TEST
        return BEFORE_TEST if self._frame is None else self._frame.f_lineno or BEFORE_TEST

    def note_writers(self) -> None:
        """Remember the functions that are sending a write. They are code under test even in the test's own file."""
        for top in sys._current_frames().values():
            frames = [frame for frame, _ in traceback.walk_stack(top)]
            if any(_get_package(frame) in CLIENT_LIBRARIES for frame in frames):
                self._writers.update(frame.f_code for frame in frames)

    def classify(self, error: BaseException, step: int) -> Failure:
        """Describe the exception that failed the test or one of its fixtures."""
        frames = list(traceback.walk_tb(error.__traceback__))
        line = next((line for frame, line in frames if frame.f_code is self._test), self.get_line())
        if isinstance(error, AssertionError) and error.__context__ and error.__context__.__traceback__:
            error = error.__context__  # as when `pytest.raises` gets an error with another message
            frames = list(traceback.walk_tb(error.__traceback__))
        text = f"{type(error).__name__}: {error}"
        summary = " ".join(" ".join(text.splitlines()[:2]).split())[:MAX_TEXT_LENGTH]
        failure = Failure("error", summary, _locate(frames), step, line)
        if isinstance(error, pytest.skip.Exception | pytest.xfail.Exception):
            return failure._replace(kind="skip")

        # The hook wrappers of any pytest plugin may come before the test.
        start = next((index for index, (frame, _) in enumerate(frames) if frame.f_code is self._test), 0)
        callees = [frame for frame, _ in frames[start:] if not _is_tool(frame)][1:]  # The first is a test or fixture.
        libraries = [frame for frame in callees if _get_package(frame) in CLIENT_LIBRARIES]
        if not all(self._is_helper(frame.f_code) for frame in callees if frame not in libraries):
            return failure
        if libraries:
            return failure._replace(kind="own-request") if callees[0] in libraries else failure
        if isinstance(error, TimeoutError | subprocess.TimeoutExpired):
            return failure._replace(kind="timeout")
        origin = frames[-1][0]
        is_check = (
            origin.f_code is self._test or _get_package(origin) in TEST_TOOLS or isinstance(error, AssertionError)
        )
        return failure._replace(kind="check") if is_check and not _ERROR_REPORT.search(text) else failure

    def _is_helper(self, code: CodeType) -> bool:
        is_test_file = code.co_filename == self._test.co_filename or code.co_filename.endswith("/conftest.py")
        return is_test_file and code not in self._writers

    def locate(self) -> str:
        """Return the innermost function outside of libraries in which the test is blocked."""
        top = sys._current_frames().get(threading.main_thread().ident or 0)
        frames = list(traceback.walk_stack(top))[::-1]
        for frame, _ in frames:
            loop = frame.f_locals.get("self") if frame.f_code.co_name == "run_until_complete" else None
            if not isinstance(loop, asyncio.AbstractEventLoop):
                continue
            for task in asyncio.all_tasks(loop):
                awaits = list(_walk_awaits(task))
                if any(frame is self._frame for frame, _ in awaits):
                    return _locate(awaits)
        return _locate(frames)


def _walk_awaits(task: object) -> Iterator[tuple[FrameType, int]]:
    while isinstance(task, asyncio.Task):
        awaitable: object = task.get_coro()
        while (frame := getattr(awaitable, "cr_frame", None)) is not None:
            yield frame, frame.f_lineno
            awaitable = getattr(awaitable, "cr_await", None)
        task = getattr(task, "_fut_waiter", None)
