"""Keep a thread that a stop has spared from taking the work of a later program.

A thread that waits on a queue or an event may be a library's helper, which later tests need, or a worker that each test
starts again. It is the latter once a later program's thread waits in the same place. The old thread is then suspended.
An exception would not do, because its handlers and `finally` blocks would run in the middle of the later test.
"""

from __future__ import annotations

import queue
from collections.abc import Iterable
from inspect import currentframe
from types import CodeType

from kube32_sim.testing.shared_clock.failures import HIDDEN_FILES
from kube32_sim.testing.shared_clock.threads import Place, ThreadTable, TrackedThread, Wait

__tracebackhide__ = True

_WAIT_FILES = (queue.__file__, *HIDDEN_FILES)


class WorkWait(Wait):
    """A wait on a `SimpleQueue` or a `Condition`. Creating it suspends the spared threads that it replaces."""

    def __init__(self, thread: TrackedThread, source: object, timeout: float | None) -> None:
        super().__init__()
        self._thread = thread
        self._source = source
        if thread.program and timeout is None:
            self.place = Place(source, _find_waiting_function())
            _replace_spared_threads(thread, self.place)

    def release(self) -> None:
        """End the wait, or raise RuntimeError, after which `Condition.notify` drops this waiter and wakes the next."""
        if _is_barred(self._thread, self._source):
            raise RuntimeError("the thread has been suspended")
        super().release()


def _find_waiting_function() -> CodeType | None:
    """Return the function that has called a method such as `Queue.get` or `Event.wait`."""
    frame = currentframe()
    while frame and frame.f_code.co_filename.startswith(_WAIT_FILES):
        frame = frame.f_back
    return frame.f_code if frame else None


def note_spared_threads(table: ThreadTable, threads: Iterable[TrackedThread]) -> None:
    """Record where the threads of a stopped program are waiting. A later program may be waiting there already."""
    for tracked in threads:
        if wait := tracked.wait:
            tracked.spared_in = wait.place
    for tracked, wait in table.read_waits().items():
        if wait and wait.place:
            _replace_spared_threads(tracked, wait.place)


def _replace_spared_threads(successor: TrackedThread, place: Place) -> None:
    if successor.program is None or successor.spared_in:
        return
    for old in successor.table.read_waits():
        if old.spared_in == place and old.program and old.program.number < successor.program.number:
            old.suspend()


def _is_barred(tracked: TrackedThread, source: object) -> bool:
    """Return whether a program's thread may take nothing more from a queue or a condition.

    A spared thread may need other waits in order to finish an item that it took before it was replaced.
    """
    if tracked.program is None or not tracked.is_suspended:
        return False
    return tracked.spared_in is None or tracked.spared_in.source is source


def block_if_replaced(tracked: TrackedThread, source: object) -> None:
    """Never return if a later program's thread has taken the caller's place on a queue or a condition."""
    if _is_barred(tracked, source):
        tracked.wait_forever()
