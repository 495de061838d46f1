"""Measure and kill a process together with its descendants.

On Linux, this reads /proc, which is fast and shows whether a thread wants a CPU. Elsewhere, it uses psutil.
"""

from __future__ import annotations

import ctypes
import os
import signal
import sys
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery.util.clock import RealClock

if TYPE_CHECKING or sys.platform != "linux":
    import psutil

PR_SET_CHILD_SUBREAPER = 36
# The time between two samples counts as at most this many seconds. A longer gap means that the sampling process was not
# running either, so the gap must not count against the test.
MAX_INTERVAL = 0.2
COMPUTING_SHARE = 0.2  # of one CPU; where thread states are unknown, a tree that uses more than this is computing


class _Stat(NamedTuple):
    state: str
    parent: int
    cpu_ticks: int


def _read_stat(path: str) -> _Stat | None:
    try:
        descriptor = os.open(f"{path}/stat", os.O_RDONLY)
        try:
            # Skip to the last parenthesis, because the command name before it may contain spaces and parentheses.
            fields = os.read(descriptor, 512).rpartition(b")")[2].split()
        finally:
            os.close(descriptor)
        return _Stat(fields[0].decode(), int(fields[1]), int(fields[11]) + int(fields[12]))
    except (OSError, IndexError):  # The process has ended.
        return None


def _list_ids(directory: str) -> set[int]:
    try:
        return {int(name) for name in os.listdir(directory) if name.isdecimal()}
    except OSError:
        return set()


def _list_processes() -> set[int]:
    if sys.platform == "linux":
        return _list_ids("/proc")
    return set(psutil.pids())


def _find_parent(pid: int) -> int | None:
    """Return the ID of a process's parent, or None if the process has ended."""
    if sys.platform == "linux":
        stat = _read_stat(f"/proc/{pid}")
        return stat.parent if stat else None
    with suppress(psutil.Error):
        return int(psutil.Process(pid).ppid())
    return None


def _read_newest_id() -> bytes | None:
    """Return the ID of the machine's newest process, or None if the system does not tell."""
    with suppress(OSError), open("/proc/loadavg", "rb", buffering=0) as file:
        return file.read().split()[-1]
    return None


def adopt_orphans() -> None:
    """Make this process the parent of its orphaned descendants, so that daemons stay in its tree."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


class ProcessTree:
    """A process that leads its own process group, and its descendants."""

    def __init__(self, root: int) -> None:
        self._root = root
        self._members = {root}
        # A process with a lower ID started before the root, so it cannot be a descendant and need not be examined.
        self._seen = {pid for pid in _list_processes() if pid < root}
        self._newest: bytes | None = None

    def list_members(self) -> set[int]:
        """Return the process IDs. Each process on the machine is examined only once, because this runs often."""
        newest = _read_newest_id()
        if newest is not None and newest == self._newest and len(self._members) == 1:
            return self._members
        self._newest = newest
        current = _list_processes()
        parents = {pid: _find_parent(pid) for pid in current - self._seen}
        self._seen = current
        members = (self._members & current) | {self._root}
        while children := {pid for pid, parent in parents.items() if parent in members} - members:
            members |= children
        self._members = members
        return members

    def kill(self) -> None:
        """Kill the descendants, and then the process group."""
        self._seen = set()
        self._newest = None
        stopped = {os.getpid()}
        # Stop them all first, so that none can start another.
        while running := self.list_members() - stopped:
            for pid in running:
                _send_signal(pid, signal.SIGSTOP)
            stopped |= running
        for pid in stopped - {os.getpid()}:
            _send_signal(pid, signal.SIGKILL)
        _send_signal(-self._root, signal.SIGKILL)


def _send_signal(pid: int, number: int) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.kill(pid, number)


class Stopwatch:
    """Measures the time that a process tree would have taken on a machine with nothing else to do.

    While a thread wants a CPU, only the CPU time that the tree gets counts. Otherwise, real time counts.

    Attributes:
        elapsed: The seconds up to the last sample.
        is_computing: Whether a thread wanted a CPU at the last sample.
    """

    def __init__(self, tree: ProcessTree, *, ignore_own_thread: bool = False) -> None:
        """Start measuring. With `ignore_own_thread`, leave out the thread that calls `sample`."""
        self.elapsed = 0.0
        self.is_computing = True
        self._tree = tree
        self._ignore_own_thread = ignore_own_thread
        self._clock = RealClock()
        self._sampled_at = self._clock.monotonic()
        self._cpu_seconds: dict[int, float] = {}

    def sample(self) -> float:
        """Update the attributes, and return the seconds since the previous sample."""
        now = self._clock.monotonic()
        seconds = min(now - self._sampled_at, MAX_INTERVAL)
        self._sampled_at = now
        cpu_seconds, wants_cpu = _read_usage(self._tree.list_members(), self._ignore_own_thread)
        used = sum(total - self._cpu_seconds.get(key, 0) for key, total in cpu_seconds.items())
        self._cpu_seconds = cpu_seconds
        self.is_computing = used > COMPUTING_SHARE * seconds if wants_cpu is None else wants_cpu
        if self.is_computing:
            seconds = min(seconds, max(0, used))
        self.elapsed += seconds
        return seconds


def _read_usage(pids: set[int], ignore_own_thread: bool) -> tuple[dict[int, float], bool | None]:
    """Return the CPU seconds by thread or process ID, and whether a thread wants a CPU, or None if that is unknown."""
    if sys.platform == "linux":
        ignored = {threading.get_native_id()} if ignore_own_thread else set()
        threads = {
            thread: stat
            for pid in pids
            for thread in _list_ids(f"/proc/{pid}/task") - ignored
            if (stat := _read_stat(f"/proc/{pid}/task/{thread}")) and stat.state != "Z"
        }
        ticks_per_second = os.sysconf("SC_CLK_TCK")
        by_thread = {thread: stat.cpu_ticks / ticks_per_second for thread, stat in threads.items()}
        return by_thread, any(stat.state == "R" for stat in threads.values())
    # macOS shows the threads of another process only to root, and reports even a sleeping process as running.
    by_process = {}
    for pid in pids:
        if pid == os.getpid():
            by_process[pid] = time.process_time() - (time.thread_time() if ignore_own_thread else 0)
        else:
            with suppress(psutil.Error):
                times = psutil.Process(pid).cpu_times()
                by_process[pid] = times.user + times.system
    return by_process, None
