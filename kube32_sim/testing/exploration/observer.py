"""Follow a test function, and tell whether a failure is its own or that of the code under test."""

from __future__ import annotations

import asyncio
import dis
import os
import re
import subprocess
import sys
import sysconfig
import threading
import traceback
import unittest
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import cache
from http.client import HTTPConnection
from itertools import dropwhile, takewhile
from pathlib import Path
from types import CodeType, FrameType

import pytest

from kube32_sim.cluster.python_api import ClientRequest
from kube32_sim.testing.exploration import errors
from kube32_sim.testing.exploration.errors import get_package, is_in_client_library
from kube32_sim.testing.exploration.outcome import (
    AFTER_TEST,
    BEFORE_TEARDOWN,
    BEFORE_TEST,
    OTHER_THREAD,
    TEST_THREAD,
    Author,
    Failure,
    Sender,
)

Frames = Sequence[tuple[FrameType, int]]  # with their line numbers, outermost first

TEST_TOOLS = frozenset(["kube32_sim", "_pytest", "pytest", "pluggy", "pytest_asyncio", "anyio", "xdist", "__main__"])
# The wrappers of these packages appear on the stack between a caller and the function that it meant to call.
DECORATORS = frozenset(["pydantic", "tenacity", "backoff"])
COMMAND_LINE_CLIENTS = ("kubectl", "helm")
WRITE_METHODS = ("POST", "PUT", "PATCH", "DELETE")
_STANDARD_LIBRARY = sysconfig.get_path("stdlib")
_TEST_DIRECTORY = re.compile(r"(.*[-_])?tests?|e2e")
_HELPER_MODULE = re.compile(r"(.*_)?(helpers?|utils?)|test_.*|.*_test")


def _is_tool(frame: FrameType) -> bool:
    path = frame.f_code.co_filename
    is_standard = path.startswith(_STANDARD_LIBRARY) and "site-packages" not in path
    return is_standard or path.startswith("<") or get_package(frame) in TEST_TOOLS | DECORATORS


def _list_callers(frames: Frames) -> Frames:
    """Return the frames of the test and the code under test, up to where a stack enters a client library."""
    callers = takewhile(lambda entry: not is_in_client_library(entry[0]), frames)
    return [entry for entry in callers if not _is_tool(entry[0])]


def _locate(frames: Frames) -> str:
    if not (callers := _list_callers(frames)):
        return ""
    frame, line = callers[-1]
    path = re.split(r"(?:site|dist)-packages/", os.path.relpath(frame.f_code.co_filename))[-1]
    return f"{path}:{line} in {frame.f_code.co_name}"


@cache
def _is_test_file(path: str, test_path: str) -> bool:
    """Return whether a file belongs to the test suite, judging by the usual names of its files and directories."""
    file, test = Path(path), Path(test_path)
    if (
        file == test
        or file.name == "conftest.py"
        or (file.parent == test.parent and _HELPER_MODULE.fullmatch(file.stem))
    ):
        return True
    directory = next((parent for parent in test.parents[:3] if _TEST_DIRECTORY.fullmatch(parent.name)), None)
    if directory is None or not file.is_relative_to(directory) or "-packages" in str(file.relative_to(directory)):
        return False
    return any(map(_HELPER_MODULE.fullmatch, file.relative_to(directory).with_suffix("").parts))


def _get_method(frame: FrameType) -> object:
    """Return the HTTP method of the request whose response a frame is waiting for, or None."""
    if frame.f_globals.get("__name__") == "http.client":
        connection = frame.f_locals.get("self")
        return getattr(connection, "_method", None) if isinstance(connection, HTTPConnection) else None
    if not is_in_client_library(frame):
        return None
    method = frame.f_locals.get("method") or getattr(frame.f_locals.get("request"), "method", None)
    return method.upper() if isinstance(method, str) else None


def _is_command_line_client(process: object) -> bool:
    """Return whether a `Popen`, a `CompletedProcess` or a `CalledProcessError` is that of kubectl or Helm."""
    command = getattr(process, "cmd", None) or getattr(process, "args", None)
    words = command.split() if isinstance(command, str) else command
    return isinstance(words, list | tuple) and bool(words) and Path(str(words[0])).name in COMMAND_LINE_CLIENTS


def _list_examined_values(frame: FrameType, line: int) -> list[object]:
    """Return the local variables that a line reads, and the items of those that are collections.

    pytest keeps each intermediate value of an `assert` statement in a local variable, so those are included.
    """
    names: list[str] = []
    for instruction in dis.get_instructions(frame.f_code):
        reads_local = "LOAD_FAST" in instruction.opname or instruction.opname == "LOAD_DEREF"
        if reads_local and instruction.positions and instruction.positions.lineno == line:
            names += instruction.argval if isinstance(instruction.argval, tuple) else [instruction.argval]
    values = []
    for value in map(frame.f_locals.get, dict.fromkeys(names)):
        if isinstance(value, dict):
            values += list(value.values())
        else:
            values += value if isinstance(value, list | tuple) else [value]
    return values


def _is_failed_program(value: object) -> bool:
    """Return whether a value is the result of a subprocess or of click's test runner, with a nonzero exit code."""
    attributes = getattr(value, "__dict__", {})
    return any(isinstance(code, int) and code != 0 for code in map(attributes.get, ("returncode", "exit_code")))


class TestObserver:
    """Follows the execution of a test function. Other threads may call its methods.

    *Test code* is the test function and the helpers in the suite's files, apart from helpers that send writes. All
    other code outside of libraries is the code under test.

    Attributes:
        code: The test function's code, once the test has been collected.
        task: The asyncio task that runs the test function, if any.
        disrupted_threads: The `Sender.thread` of each request that the fault has hit.
    """

    __test__ = False

    def __init__(self) -> None:
        self.code: CodeType | None = None
        self.task: asyncio.Task[object] | None = None
        self.disrupted_threads: set[int | None] = set()
        self._thread_numbers: dict[threading.Thread, int] = {}
        self._frame: FrameType | None = None
        self._thread = threading.get_ident()
        self._line_outside_body: int | None = BEFORE_TEST
        self._writers: set[CodeType] = set()

    @property
    def is_in_body(self) -> bool:
        return self._line_outside_body is None

    @contextmanager
    def observe_call(self) -> Iterator[None]:
        """Return a context in which to call the test function."""
        self._thread = threading.get_ident()
        with suppress(RuntimeError):  # A test that is not async has no event loop.
            self.task = asyncio.current_task()
        self._line_outside_body = None
        # Catch the function's frame as it starts. It cannot be looked up later, because the frame of a suspended
        # coroutine is on no thread's stack.
        sys.setprofile(self._catch_frame)
        start = threading.Thread.start

        def note_and_start(thread: threading.Thread) -> None:
            self._note_new_thread(thread)
            start(thread)

        try:
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(threading.Thread, "start", note_and_start)
                yield
        finally:
            sys.setprofile(None)
            self._line_outside_body = BEFORE_TEARDOWN

    def _note_new_thread(self, thread: threading.Thread) -> None:
        """Give a new number to a thread that the test is starting. Any other thread gets the number of its parent."""
        if threading.get_ident() == self._thread and self._list_authors(self._list_current_frames()) == {"test"}:
            self._thread_numbers[thread] = len(self._thread_numbers) + 1
        elif number := self._thread_numbers.get(threading.current_thread()):
            self._thread_numbers[thread] = number

    def begin_teardown(self) -> None:
        self._line_outside_body = AFTER_TEST

    def _catch_frame(self, frame: FrameType, event: str, argument: object) -> None:
        if frame.f_code is self.code:
            self._frame = frame
            sys.setprofile(None)

    def get_line(self) -> int:
        """Return the line that the test function is executing, or BEFORE_TEST, BEFORE_TEARDOWN or AFTER_TEST."""
        if self._line_outside_body is not None:
            return self._line_outside_body
        return BEFORE_TEST if self._frame is None else self._frame.f_lineno or BEFORE_TEST

    def _list_current_frames(self) -> Frames:
        """Return the test function's frame and those that it is calling or awaiting, or else its thread's stack."""
        stack = []
        for frame, line in traceback.walk_stack(sys._current_frames().get(self._thread)):
            stack.append((frame, line))
            if frame is self._frame:
                return stack[::-1]
        awaits = list(dropwhile(lambda entry: entry[0] is not self._frame, _walk_awaits(self.task)))
        return awaits or stack[::-1]

    def locate(self) -> str:
        """Return the innermost function outside of libraries in which the test is blocked."""
        return _locate(self._list_current_frames())

    def is_in_test_code(self) -> bool:
        """Return whether the test function is running, and is not in a call to the code under test."""
        return self.is_in_body and self._has_only_test_code(self._list_current_frames())

    def is_running_command_line_client(self) -> bool:
        """Return whether the test is waiting for kubectl or Helm."""
        frames = (frame for frame, _ in self._list_current_frames() if get_package(frame) == "subprocess")
        return any(_is_command_line_client(frame.f_locals.get("self")) for frame in frames)

    def _has_only_test_code(self, frames: Frames) -> bool:
        callees = [frame.f_code for frame, _ in _list_callers(frames)][1:]  # The first is a test or fixture.
        test_path = "" if self.code is None else self.code.co_filename
        return all(_is_test_file(code.co_filename, test_path) and code not in self._writers for code in callees)

    def _list_senders(self, methods: Sequence[str]) -> list[tuple[int, Frames]]:
        """Return the number and the stack of each thread that awaits a response, or whose test task does."""
        numbers = {thread.ident: self._thread_numbers.get(thread, OTHER_THREAD) for thread in threading.enumerate()}
        numbers[self._thread] = TEST_THREAD
        stacks = [(self._thread, self._list_current_frames())]
        stacks += [(thread, list(traceback.walk_stack(top))[::-1]) for thread, top in sys._current_frames().items()]
        senders: dict[int, Frames] = {}
        for thread, stack in stacks:
            # Skip the server's own thread, whose aiohttp frames look like those of a client.
            if thread != threading.get_ident() and any(_get_method(frame) in methods for frame, _ in stack):
                senders.setdefault(thread, stack)
        return [(numbers.get(thread, OTHER_THREAD), stack) for thread, stack in senders.items()]

    def note_writers(self) -> None:
        """Remember the functions that are sending a write. They are code under test even in the test's own file."""
        for _, stack in self._list_senders(WRITE_METHODS):
            self._writers.update(frame.f_code for frame, _ in stack if frame.f_code is not self.code)

    def identify_sender(self, *, is_write: bool) -> Sender:
        """Return where the current request comes from, as far as the stacks of this process show it."""
        senders = self._list_senders(WRITE_METHODS if is_write else ("GET",))
        if len(senders) == 1:
            thread, stack = senders[0]
            return Sender(self._format_call_site(stack), thread)
        if not senders and self.is_in_body and not self.is_in_test_code():
            # The code may have handed the request to kubectl, or to an event loop in another thread, as kr8s does.
            return Sender(self._format_call_site(self._list_current_frames()))
        return Sender()

    def _format_call_site(self, stack: Frames) -> str:
        """Return all calls between the test and the client, because many programs send everything from one function."""
        callers = _list_callers(stack)
        below_test = [entry for entry in callers if entry[0].f_code is not self.code]
        # A direct user of http.client may be in either `request` or `getresponse` by now, so its line is left out.
        direct_users = [frame.f_back for frame, _ in stack if get_package(frame) == "http"]
        return " ".join(
            f"{frame.f_code.co_filename}:{frame.f_code.co_name if frame in direct_users else line}"
            for frame, line in below_test or callers
        )

    def identify_author(self) -> Author:
        """Return who is sending the current write, judging by the stack of the thread that awaits its response.

        A thread that runs only test code may still be the code under test, which can be defined in the test's file. So
        it counts as the test if it is a timer, or if the test is meanwhile calling code outside of its own files.

        A thread that the test started may run an operator, or make the change that the code awaits, even with one of
        the code's functions. It is taken for the latter if the fault hit only the test's own thread. If the fault hit
        a thread of the code, such as an informer that feeds the operator, it must also run nothing but test code.
        """
        senders = self._list_senders(WRITE_METHODS)
        if len(senders) != 1:
            return "unknown"
        thread, stack = senders[0]
        authors = self._list_authors(stack)
        unrelated_threads = {TEST_THREAD} if "code" in authors else {TEST_THREAD, OTHER_THREAD}
        if thread > 0 and self.disrupted_threads and self.disrupted_threads <= unrelated_threads:
            return "test"
        if any(frame.f_code is threading.Timer.run.__code__ for frame, _ in stack):
            return "unknown" if "code" in authors else "test"
        if authors == {"test"} and self.is_in_body and "code" in self._list_authors(self._list_current_frames()):
            return "test"
        code_threads = (TEST_THREAD, OTHER_THREAD, *self.disrupted_threads)
        return "code" if authors == {"code"} and thread in code_threads else "unknown"

    def _list_authors(self, frames: Frames) -> set[Author]:
        """Return whose files a stack runs before it enters a client library."""
        files = (frame.f_code.co_filename for frame, _ in _list_callers(frames))
        return {"test" if self.code and _is_test_file(file, self.code.co_filename) else "code" for file in files}

    def classify(self, error: BaseException, step: int) -> Failure:
        """Describe the exception that failed the test or one of its fixtures."""
        frames = list(traceback.walk_tb(error.__traceback__))
        # The hook wrappers of any pytest plugin may precede the test function, and are not code under test.
        from_test = list(dropwhile(lambda entry: entry[0].f_code is not self.code, frames))
        line = from_test[0][1] if from_test else self.get_line()
        frames = from_test or frames
        if isinstance(error, pytest.skip.Exception | pytest.xfail.Exception | unittest.SkipTest):
            return Failure("skip", errors.summarize(error), _locate(frames), step, line)

        is_assertion = isinstance(error, AssertionError | pytest.fail.Exception) and self._has_only_test_code(frames)
        own_frames = [entry for entry in frames if not _is_tool(entry[0])]
        examined = _list_examined_values(*own_frames[-1]) if is_assertion and own_frames else []
        if is_assertion:
            # The assertion may have failed only because the code under test raised an exception, as in `assert not
            # errors`, or when `pytest.raises` gets the wrong message. Classify that exception instead.
            received = (value for value in (error.__context__, *examined) if isinstance(value, Exception))
            if (cause := next(received, None)) is not None:
                error = cause
                frames = [frames[0], *traceback.walk_tb(error.__traceback__)]
        while isinstance(error, BaseExceptionGroup):
            error = error.exceptions[0]
            frames += traceback.walk_tb(error.__traceback__)

        failure = Failure("error", errors.summarize(error), _locate(frames), step, line, errors.find_status(error))
        if not self._has_only_test_code(frames):
            return failure._replace(kind="crash") if errors.is_programming_error(error) else failure
        if (program := next(filter(_is_failed_program, (error, *examined)), None)) is not None:
            return _classify_failed_program(program, failure)
        examines_requests = any(isinstance(value, ClientRequest) for value in examined)
        failure = failure._replace(is_in_test_code=True, examines_requests=examines_requests)
        return self._classify_in_test_code(error, frames, failure)

    def _classify_in_test_code(self, error: BaseException, frames: Frames, failure: Failure) -> Failure:
        if failure.status == 404 or any(is_in_client_library(frame) for frame, _ in frames):
            return failure._replace(kind="own-request")
        if isinstance(error, TimeoutError | subprocess.TimeoutExpired):
            return failure._replace(kind="timeout")
        origin = frames[-1][0]
        is_raised_by_test = origin.f_code is self.code or get_package(origin) in TEST_TOOLS
        # A KeyError in test code is a check too, as in `widget["status"]` for a status that was never written.
        if is_raised_by_test or isinstance(error, AssertionError) or errors.is_programming_error(error):
            return failure._replace(kind="check")
        return failure


def _classify_failed_program(program: object, failure: Failure) -> Failure:
    if _is_command_line_client(program):
        return failure._replace(kind="own-request", is_in_test_code=True)
    attributes = vars(program)
    crash = errors.find_crash_in_output(attributes.get("stderr"))
    if isinstance(error := attributes.get("exception"), Exception) and errors.is_programming_error(error):
        crash = errors.summarize(error)
    return failure._replace(kind="crash", text=crash) if crash else failure


def _walk_awaits(task: object) -> Iterator[tuple[FrameType, int]]:
    while isinstance(task, asyncio.Task):
        awaitable: object = task.get_coro()
        while (frame := getattr(awaitable, "cr_frame", None)) is not None:
            yield frame, frame.f_lineno
            awaitable = getattr(awaitable, "cr_await", None)
        task = getattr(task, "_fut_waiter", None)
