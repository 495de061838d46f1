"""Keep a thread that a stop has spared from taking the work of a later program.

A thread that waits on a queue or an event may be a library's helper, which later tests need, or a worker that each test
starts again. It is the latter once a later program's thread waits in the same place. The old thread is then suspended.
An exception would not do, because its handlers and `finally` blocks would run in the middle of the later test.
"""

from __future__ import annotations

import queue
from collections.abc import Iterable
from inspect import currentframe

from kube32_sim.testing.shared_clock.failures import HIDDEN_FILES
from kube32_sim.testing.shared_clock.threads import Place, ThreadTable, TrackedThread, Wait

__tracebackhide__ = True

_WAIT_FILES = (queue.__file__, *HIDDEN_FILES)
_WORK_METHODS = {"Queue.get", "SimpleQueue.get", "Event.wait"}


class _WorkWait(Wait):
    """A wait of a program's thread on a `SimpleQueue` or a `Condition`."""

    def __init__(self, thread: TrackedThread, source: object) -> None:
        super().__init__()
        self._thread = thread
        self._source = source

    def release(self) -> None:
        """End the wait, or raise RuntimeError, after which `Condition.notify` drops this waiter and wakes the next."""
        if _is_suspended_on(self._thread, self._source):
            raise RuntimeError("the thread has been suspended")
        super().release()


def begin_wait(thread: TrackedThread, source: object, timeout: float | None) -> Wait:
    """Return a wait on a `SimpleQueue` or a `Condition`, and suspend the spared threads that wait in the same place."""
    if thread.program is None:
        return Wait()
    wait = _WorkWait(thread, source)
    if timeout is None and (place := _find_place(source)):
        wait.place = place
        _replace_spared_threads(thread, place)
    return wait


def _find_place(source: object) -> Place | None:
    """Return where the caller waits, or None for another condition, on which threads may expect different things."""
    methods = set()
    frame = currentframe()
    while frame and frame.f_code.co_filename.startswith(_WAIT_FILES):
        methods.add(frame.f_code.co_qualname)
        frame = frame.f_back
    return Place(source, frame.f_code if frame else None) if methods & _WORK_METHODS else None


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


def _is_suspended_on(tracked: TrackedThread, source: object) -> bool:
    """Return whether a program's thread may take nothing more from a queue or a condition.

    One that has resisted the stop takes nothing from any. One that was spared and then replaced loses only its own
    place, because it may need other waits in order to finish an item that it has already taken.
    """
    if tracked.program is None or not tracked.is_suspended:
        return False
    return tracked.spared_in is None or tracked.spared_in.source is source


def block_if_replaced(tracked: TrackedThread, source: object) -> None:
    """Never return if a later program's thread has taken the caller's place on a queue or a condition."""
    if _is_suspended_on(tracked, source):
        tracked.wait_forever()
