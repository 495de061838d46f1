"""Interpret exceptions, and record the errors that the code under test reports without raising them to the test."""

from __future__ import annotations

import logging
import re
import threading
import traceback
from collections.abc import Iterator
from types import FrameType
from typing import Any

from kube32_sim.testing.exploration.outcome import CONNECTION_ERROR, LoggedError, Outcome

CLIENT_LIBRARIES = frozenset(
    "kubernetes kubernetes_asyncio kr8s lightkube pykube aiohttp httpcore httpx requests urllib3 websocket".split()  # noqa: SIM905
)
MAX_TEXT_LENGTH = 200
# Subclasses do not count, because code derives errors such as `NotFound(KeyError)` in order to raise them on purpose.
PROGRAMMING_ERRORS = (TypeError, KeyError, AttributeError, IndexError, NameError, UnboundLocalError, ZeroDivisionError)
# The base classes for a broken connection in Python, urllib3, httpx and aiohttp, which need not be installed.
_CONNECTION_ERRORS = {"ConnectionError", "ProtocolError", "TransportError", "ClientConnectionError"}
_CRASH_LINE = re.compile(rf"({'|'.join(kind.__name__ for kind in PROGRAMMING_ERRORS)}): |panic: runtime error")
# The end of a Python traceback, and the error level in the formats of Python's logging, klog, zap and logfmt.
_ERROR_LINE = re.compile(r"^[\w.]*(Error|Exception)\b|^Traceback |\b(ERROR|CRITICAL|FATAL)\b|^E\d{4} |level\W+error")


def get_package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def is_in_client_library(frame: FrameType) -> bool:
    """Return whether a frame belongs to an installed client library. A checkout of one is the code under test."""
    return get_package(frame) in CLIENT_LIBRARIES and "-packages" in frame.f_code.co_filename


def summarize(error: BaseException) -> str:
    lines = f"{type(error).__name__}: {error}".splitlines()
    return " ".join(" ".join(lines[:2]).split())[:MAX_TEXT_LENGTH]


def is_programming_error(error: BaseException) -> bool:
    """Return whether an exception is a programming error. One that is raised `from` another is deliberate."""
    if type(error) not in PROGRAMMING_ERRORS or error.__cause__ is not None or error.__suppress_context__:
        return False
    # A client library that fails while it handles an error is only passing that error on. The official client raises
    # AttributeError like this whenever the request for an exec session is refused.
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    return error.__context__ is None or not any(map(is_in_client_library, frames[-1:]))


def find_status(error: BaseException) -> int | None:
    """Return the HTTP status or `CONNECTION_ERROR` of an exception or of the nearest one that it wraps, if any."""
    for link in _walk_chain(error):
        for holder in (link, getattr(link, "response", None)):
            for name in ("status", "status_code"):
                if isinstance(status := getattr(holder, name, None), int) and status >= 400:
                    return status
        if any(base.__name__ in _CONNECTION_ERRORS for base in type(link).__mro__):
            return CONNECTION_ERROR
    return None


def _walk_chain(error: BaseException | None) -> Iterator[BaseException]:
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        yield error
        error = error.__cause__ or error.__context__


def find_crash_in_output(output: object) -> str:
    """Return the last line of a program's error output if it shows that a programming error ended it, or else ""."""
    text = output.decode(errors="replace") if isinstance(output, bytes) else str(output)
    line = text.rstrip().rpartition("\n")[2]
    return line[:MAX_TEXT_LENGTH] if _CRASH_LINE.match(line) else ""


class ErrorRecorder:
    """Adds `LoggedError`s to an outcome. Any thread may call its methods.

    Attributes:
        is_recording: Is cleared before the teardown, in which clients often log that their connections have closed.
    """

    def __init__(self, outcome: Outcome) -> None:
        self.is_recording = True
        self._outcome = outcome

    def add(self, error: LoggedError) -> None:
        if self.is_recording:
            self._outcome.errors.append(error._replace(step=len(self._outcome.timeline)))

    def scan_output(self, output: str) -> None:
        """Record the errors in the output of a program."""
        for line in output.splitlines():
            is_crash = bool(_CRASH_LINE.match(line))
            if is_crash or _ERROR_LINE.search(line):
                # Words with a digit or hyphen are mostly times and generated names, which differ between runs.
                source = " ".join(word for word in line.split() if not re.search(r"[\d-]", word))
                self.add(LoggedError(source, line[:MAX_TEXT_LENGTH], is_crash=is_crash))

    def note_exit(self) -> None:
        """Take the latest error for the reason why a local program has just exited."""
        if self.is_recording and self._outcome.errors:
            self._outcome.errors[-1] = self._outcome.errors[-1]._replace(is_fatal=True)

    def observe_logging(self) -> None:
        # Wrap the factory of records, because a handler would miss the loggers that do not propagate to the root.
        create_record = logging.getLogRecordFactory()

        def create_and_record(*args: Any, **options: Any) -> logging.LogRecord:
            record = create_record(*args, **options)
            error = record.exc_info[1] if isinstance(record.exc_info, tuple) else None
            if (record.levelno or 0) < logging.ERROR or record.name.startswith("aiohttp.server"):
                return record
            if record.name.startswith(("kube32_sim", "kube32_controllers")):
                if error is not None and is_programming_error(error) and self.is_recording:
                    self._outcome.simulator_error = summarize(error)
            else:
                source = f"{record.pathname}:{record.lineno} {type(error).__name__}"
                if error is None:
                    self.add(LoggedError(source, str(record.msg)[:MAX_TEXT_LENGTH]))
                else:
                    self.add(LoggedError(source, summarize(error), is_crash=is_programming_error(error)))
            return record

        logging.setLogRecordFactory(create_and_record)

    def observe_threads(self) -> None:
        report = threading.excepthook

        def record_and_report(ending: threading.ExceptHookArgs) -> None:
            if (error := ending.exc_value) is not None:
                logged = LoggedError(type(error).__name__, summarize(error), is_crash=is_programming_error(error))
                self.add(logged._replace(is_fatal=True, thread=threading.current_thread().name))
            report(ending)

        threading.excepthook = record_and_report
