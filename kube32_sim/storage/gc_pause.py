"""Pause Python's cyclic garbage collector during bulk allocation."""

import gc
import threading
from collections.abc import Iterator
from contextlib import contextmanager


class _Pauses:
    """The state of the `pause_gc` blocks that are open in all tasks and threads."""

    lock = threading.RLock()  # A collection can finalize a coroutine that is inside a block.
    count = 0
    was_enabled = False


@contextmanager
def pause_gc() -> Iterator[None]:
    """Disable the cyclic garbage collector, and restore its previous state when the last overlapping block exits.

    When many objects are loaded at once, collections would otherwise take about half of the time.
    """
    with _Pauses.lock:
        _Pauses.count += 1
        _Pauses.was_enabled |= gc.isenabled()
        gc.disable()
    try:
        yield
    finally:
        with _Pauses.lock:
            _Pauses.count -= 1
            if not _Pauses.count and _Pauses.was_enabled:
                _Pauses.was_enabled = False
                gc.enable()
