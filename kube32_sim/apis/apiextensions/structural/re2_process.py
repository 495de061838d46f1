"""Run a large RE2 program in a child process.

RE2's wrapper holds the GIL while it compiles, which takes minutes for some short patterns that Go accepts. A worker
thread would therefore still block the event loop, and could not be cancelled.
"""

from __future__ import annotations

import os
import pickle
import sys
import threading
import weakref
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import suppress
from subprocess import PIPE, Popen

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.util.offload import MAX_INLINE_WORK, report_work
from kube32_sim.apis.apiextensions.structural import re2_program
from kube32_sim.apis.apiextensions.structural.re2_program import Span

_CANCELLATION_CHECK_INTERVAL = 0.1  # seconds

Response = tuple[str, float, list[Span]]  # the compile error, the compile time and the matches


class RE2Process:
    """A thread-safe handle for one pattern's child process.

    The process starts on first use, and is killed when the handle is garbage collected or a caller is cancelled. In the
    second case, the next caller restarts it.
    """

    def __init__(self, pattern: bytes, max_memory: int) -> None:
        self._program = pattern, max_memory
        self._lock = threading.Lock()
        self._child: Popen[bytes] | None = None

    def compile(self) -> tuple[str, float]:
        """Return RE2's error message, or "" if the pattern is valid, and the CPU seconds that compiling took."""
        return self._call(b"", 0)[:2]

    def iter_spans(self, text: bytes) -> Iterator[Span]:
        """Yield the successive matches. They are fetched in growing batches, because most callers need only one."""
        seen, count = 0, 1
        while len(spans := self._call(text, count)[2]) == count:
            yield from spans[seen:]
            seen, count = count, count * 16
        yield from spans[seen:]

    def _call(self, text: bytes, count: int) -> Response:
        """Send a request to the child process. Raise a 503 ApiError if the process cannot start or exits."""
        report_work(MAX_INLINE_WORK + 1)  # The event loop must not wait for the child.
        while not self._lock.acquire(timeout=_CANCELLATION_CHECK_INTERVAL):
            report_work(0)
        try:
            return self._call_locked(pickle.dumps((text, count)))
        except (OSError, EOFError, pickle.UnpicklingError) as error:
            reason = error if self._child is None else f"exit status {self._child.returncode}"
            raise errors.service_unavailable(f"the process for a large regular expression failed: {reason}") from None
        finally:
            self._lock.release()

    def _call_locked(self, request: bytes) -> Response:
        if self._child is None or self._child.poll() is not None:  # After os.fork, the child appears to have exited.
            self._child, self._executor = None, ThreadPoolExecutor(1)  # The child exits with this executor's thread.
            self._child = self._executor.submit(_start).result()
            weakref.finalize(self, _stop, self._child)
            request = pickle.dumps(self._program) + request
        response = self._executor.submit(_exchange, self._child, request)
        try:
            while not wait([response], _CANCELLATION_CHECK_INTERVAL).done:
                report_work(0)
            return response.result()
        except BaseException:
            _stop(self._child)
            raise


def _start() -> Popen[bytes]:
    return Popen([sys.executable, "-P", re2_program.__file__, str(os.getpid())], stdin=PIPE, stdout=PIPE)


def _exchange(child: Popen[bytes], request: bytes) -> Response:
    assert child.stdin
    assert child.stdout
    child.stdin.write(request)
    child.stdin.flush()
    response: Response = pickle.load(child.stdout)
    return response


def _stop(child: Popen[bytes]) -> None:
    with suppress(OSError), child:  # closes the pipes and waits
        child.kill()
