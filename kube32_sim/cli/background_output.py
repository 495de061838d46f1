"""Write to a standard stream from a thread, so that a pipe that nobody reads cannot block a server.

A `QueueHandler` would cover only log records. Python's warnings, tracebacks and a command's last error message would
still block.
"""

import atexit
import io
import logging
import os
import select
import stat
import sys
import threading
from collections import deque
from contextlib import suppress
from queue import SimpleQueue
from typing import Any, TextIO

from kube32_sim.apimachinery.output.terminal import pluralize

log = logging.getLogger(__name__)

MAX_PENDING_WRITES = 10_000
READER_TIMEOUT = 1.0  # seconds without progress after which `drain` assumes that nobody is reading


class _BackgroundWriter(io.RawIOBase):
    """A stream that queues its data for a thread, and drops it while the queue is full.

    `write` takes no lock, because a finalizer may log in the middle of another write. The thread uses an unbuffered
    file, because the interpreter could not exit while a blocked thread holds the lock of a standard stream's buffer.
    """

    def __init__(self, descriptor: int) -> None:
        self._file = open(descriptor, "wb", buffering=0, closefd=False)  # noqa: SIM115
        self._pending: deque[bytes] = deque()  # The first item stays here until it has been written.
        self._wakeups: SimpleQueue[None] = SimpleQueue()
        self._has_progressed = threading.Event()
        self._dropped_lines = 0
        threading.Thread(target=self._write_forever, name="output", daemon=True).start()
        atexit.register(self.drain)

    def writable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._file.fileno()

    def isatty(self) -> bool:
        return self._file.isatty()

    def write(self, data: Any) -> int:
        if len(self._pending) < MAX_PENDING_WRITES:
            self._pending.append(bytes(data))
            self._wakeups.put(None)
        else:
            self._dropped_lines += bytes(data).count(b"\n")
        return len(data)

    def drain(self) -> None:
        """Wait until all data has been written, or until the reader stops reading."""
        self._has_progressed.clear()
        while self._pending and self._has_progressed.wait(READER_TIMEOUT):
            self._has_progressed.clear()

    def _write_forever(self) -> None:
        while True:
            self._wakeups.get()
            with suppress(OSError):  # The reader has closed the pipe, which is no reason to stop serving.
                self._write_all(self._pending[0])
            if self._dropped_lines and len(self._pending) == 1:
                count, self._dropped_lines = self._dropped_lines, 0
                log.warning("dropped %s of output that nobody read in time", pluralize(count, "line"))
            self._pending.popleft()
            self._has_progressed.set()

    def _write_all(self, data: bytes) -> None:
        while data:
            if (count := self._file.write(data)) is None:  # The parent process has made the pipe non-blocking.
                select.select([], [self._file], [])
            data = data[count or 0 :]


def write_in_background(stream: TextIO) -> TextIO:
    """Return a replacement for a standard stream that never blocks, and that is drained when the process exits.

    A regular file has no reader to wait for. It is returned as it is, so that it is complete even after SIGKILL.
    """
    with suppress(AttributeError, OSError):  # The stream is None if it is closed, and a test's may have no descriptor.
        if not stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            writer: Any = _BackgroundWriter(stream.fileno())
            return io.TextIOWrapper(writer, stream.encoding, stream.errors, newline="\n", line_buffering=True)
    return stream


def drain_stderr() -> None:
    """Wait until the log has been written, or until its reader stops reading."""
    if isinstance(writer := getattr(sys.stderr, "buffer", None), _BackgroundWriter):
        writer.drain()
