"""Let the deadlines of the code under test pass without waiting for them."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable

from kube32_sim.cluster.sync.event_loop import THREAD_NAME


def skip_client_time(seconds: float) -> None:
    """Move the clocks of the `time` module forward for good, in all threads but the simulator's.

    This reaches polling loops with a deadline, and asyncio's timers once their loop wakes up. It does not reach other
    processes, `datetime.now`, blocking calls with a timeout, or functions that were imported from `time` by name.
    """

    def shift(read: Callable[[], float]) -> Callable[[], float]:
        return lambda: read() + (0.0 if threading.current_thread().name.startswith(THREAD_NAME) else seconds)

    for name in ("time", "monotonic", "perf_counter"):
        setattr(time, name, shift(getattr(time, name)))
