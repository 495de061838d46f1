"""Measure and kill a process together with its descendants. Without Linux's /proc, only the process itself is seen."""

from __future__ import annotations

import ctypes
import os
import signal
import sys
from contextlib import suppress
from typing import NamedTuple

from kube32_sim.apimachinery.util.clock import RealClock

PR_SET_CHILD_SUBREAPER = 36
MAX_INTERVAL = 0.2  # seconds; a longer interval between two samples means that the observer was not running either


class _Stat(NamedTuple):
    state: str
    parent: int
    cpu_ticks: int


def _read_stat(path: str) -> _Stat | None:
    try:
        descriptor = os.open(f"{path}/stat", os.O_RDONLY)
        try:
            fields = os.read(descriptor, 512).rpartition(b")")[2].split()  # The command name may contain anything.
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


def adopt_orphans() -> None:
    """Make this process the parent of its orphaned descendants, so that daemons stay in its tree."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


class ProcessTree:
    """A process that leads its own process group, and its descendants."""

    def __init__(self, root: int) -> None:
        self._root = root
        self._members = {root}
        self._seen = {pid for pid in _list_ids("/proc") if pid < root}  # These are older than the root.
        self._newest = b"unknown"

    @staticmethod
    def _read_newest_id() -> bytes:
        with suppress(OSError), open("/proc/loadavg", "rb", buffering=0) as file:
            return file.read().split()[-1]
        return b""

    def list_members(self) -> set[int]:
        """Return the process IDs. Each process on the machine is examined only once, because this runs often."""
        newest = self._read_newest_id()
        if newest == self._newest and len(self._members) == 1:
            return self._members
        self._newest = newest
        current = _list_ids("/proc")
        parents = {pid: stat.parent for pid in current - self._seen if (stat := _read_stat(f"/proc/{pid}"))}
        self._seen = current
        members = (self._members & current) | {self._root}
        while children := {pid for pid, parent in parents.items() if parent in members} - members:
            members |= children
        self._members = members
        return members

    def kill(self) -> None:
        """Kill the descendants, and then the process group."""
        self._seen = set()
        self._newest = b"unknown"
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

    def __init__(self, tree: ProcessTree, *, ignored_threads: frozenset[int] = frozenset()) -> None:
        self.elapsed = 0.0
        self.is_computing = True
        self._tree = tree
        self._ignored_threads = ignored_threads
        self._clock = RealClock()
        self._sampled_at = self._clock.monotonic()
        self._cpu_ticks: dict[int, int] = {}
        self._tick_seconds = 1 / os.sysconf("SC_CLK_TCK")

    def sample(self) -> float:
        """Update the attributes, and return the seconds since the previous sample."""
        now = self._clock.monotonic()
        seconds = min(now - self._sampled_at, MAX_INTERVAL)
        self._sampled_at = now
        threads = {
            thread: stat
            for pid in self._tree.list_members()
            for thread in _list_ids(f"/proc/{pid}/task") - self._ignored_threads
            if (stat := _read_stat(f"/proc/{pid}/task/{thread}")) and stat.state != "Z"
        }
        used = sum(stat.cpu_ticks - self._cpu_ticks.get(thread, 0) for thread, stat in threads.items())
        self._cpu_ticks = {thread: stat.cpu_ticks for thread, stat in threads.items()}
        self.is_computing = any(stat.state == "R" for stat in threads.values())
        if self.is_computing:
            seconds = min(seconds, max(0, used) * self._tick_seconds)
        self.elapsed += seconds
        return seconds
