"""Let the deadlines of the code under test pass without waiting for them."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable

from kube32_sim.features.pacing.concurrent_code import THREAD_NAME


def skip_client_time(seconds: float) -> None:
    """Move the clocks of the `time` module forward for good, in all threads but the simulator's.

    This reaches polling loops with a deadline, and asyncio's timers once their loop wakes up. It does not reach other
    processes, `datetime.now`, blocking calls with a timeout, or functions that were imported from `time` by name.
    """

    def shift(read: Callable[[], float]) -> Callable[[], float]:
        return lambda: read() + (0.0 if threading.current_thread().name.startswith(THREAD_NAME) else seconds)

    for name in ("time", "monotonic", "perf_counter"):
        setattr(time, name, shift(getattr(time, name)))


def cap_socket_timeouts(maximum: float) -> None:
    """Shorten the timeouts that this process sets on sockets from now on. A socket without a timeout keeps none.

    Airflow reads a followed log with a timeout of several minutes. It recovers from a dead connection, but too late for
    a run's limit, and `skip_client_time` cannot end a read that has begun.
    """
    set_timeout = socket.socket.settimeout

    def set_capped_timeout(connection: socket.socket, seconds: float | None) -> None:
        set_timeout(connection, None if seconds is None else min(seconds, maximum))

    socket.socket.settimeout = set_capped_timeout  # type: ignore[method-assign, assignment]
