"""Measure whether the threads and descendants of this process are computing.

On Linux, this reads /proc, which is fast and shows whether a thread wants a CPU. Elsewhere, it uses psutil.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from io import FileIO  # A test may have mocked `open`.
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery.clock.real import IDLE_POLL_SECONDS
from kube32_sim.apimachinery.util.unmocked import unmocked_os

if TYPE_CHECKING or sys.platform != "linux":
    import psutil

COMPUTING_SHARE = 0.2  # of one CPU; where thread states are unknown, a process that uses more than this is computing
# A thread is constantly busy once it has computed for this many seconds without a break. One that has been idle
# before is probably reacting, and gets longer. So does a child process, which may still be loading its libraries.
MAX_BUSY_THREAD = 2.5
MAX_BUSY_PROGRAM = 10.0
MIN_BREAK = 0.15  # seconds
MIN_CPU_SECONDS = 0.001  # in one sample; less than this is an error of measurement
MAX_SERVER_SECONDS = 0.004  # in one sample; the calling thread uses this much CPU time even if its other tasks are idle


class _Usage(NamedTuple):
    pid: int
    seconds: float
    wants_cpu: bool = False  # known only on Linux


class _Stat(NamedTuple):
    state: str
    parent: int
    cpu_ticks: int


def _read_stat(path: str) -> _Stat | None:
    try:
        descriptor = unmocked_os.open(f"{path}/stat", os.O_RDONLY)
        try:
            # Skip to the last parenthesis, because the command name before it may contain spaces and parentheses.
            fields = unmocked_os.read(descriptor, 512).rpartition(b")")[2].split()
        finally:
            unmocked_os.close(descriptor)
        return _Stat(fields[0].decode(), int(fields[1]), int(fields[11]) + int(fields[12]))
    except (OSError, IndexError):  # The process has ended.
        return None


def _list_ids(directory: str) -> set[int]:
    try:
        return {int(name) for name in unmocked_os.listdir(directory) if name.isdecimal()}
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
    with suppress(OSError), FileIO("/proc/loadavg") as file:
        return file.read().split()[-1]
    return None


class ProcessTree:
    """A process and its descendants."""

    def __init__(self, root: int, ignored: Collection[int]) -> None:
        """Follow `root`. `list_members` leaves out the processes in `ignored`, and their descendants."""
        self._root = root
        self._members = {root}
        self._seen = set(ignored)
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


@dataclass(slots=True)
class _ThreadHistory:
    cpu_seconds: float
    busy_for: float = 0.0  # seconds since its last break
    idle_for: float = 0.0
    has_rested: bool = False
    is_constant: bool = False


class CpuMonitor:
    """Measures when the other threads and the descendants of this process are idle, apart from those that never are.

    Args:
        ignored: The IDs of child processes to leave out.
        on_constant: Is called with a description of each thread or process that turns out to be constantly busy.
    """

    def __init__(self, ignored: Collection[int], on_constant: Callable[[str], None]) -> None:
        self._tree = ProcessTree(os.getpid(), ignored)
        self._on_constant = on_constant
        self._threads: dict[int, _ThreadHistory] = {}
        self._progress: object = None
        self._own_seconds = 0.0

    def measure_idle_time(self, seconds: float, *, progress: object, has_children: bool, shares_thread: bool) -> float:
        """Return the part of the `seconds` since the last call in which no thread used a CPU or waited for one.

        A new value of `progress` shows that the computing has had a result, and counts as a break. With
        `shares_thread`, what the calling thread has computed between the calls counts too.
        """
        own_seconds = time.thread_time()
        # Beside a busy thread, each system call must wait for the GIL afterwards, so avoid listing all processes.
        pids = self._tree.list_members() if has_children else {os.getpid()}
        usages = _read_usage(pids)
        if shares_thread and own_seconds - self._own_seconds > MAX_SERVER_SECONDS:
            usages[threading.get_native_id()] = _Usage(os.getpid(), own_seconds, wants_cpu=True)
        self._own_seconds = time.thread_time()
        self._threads = {key: self._threads.get(key) or _ThreadHistory(usage.seconds) for key, usage in usages.items()}
        used = {key: usage.seconds - self._threads[key].cpu_seconds for key, usage in usages.items()}
        # Charge each busy thread with the time of all. Python's threads take turns, and would otherwise add up.
        charge = min(seconds, sum(used.values()))
        idle = seconds
        for key, usage in usages.items():
            thread = self._threads[key]
            thread.cpu_seconds = usage.seconds
            is_busy = usage.wants_cpu or used[key] > MIN_CPU_SECONDS
            thread.idle_for = 0.0 if is_busy else thread.idle_for + min(seconds, IDLE_POLL_SECONDS)
            if thread.idle_for >= MIN_BREAK:
                self._threads[key] = _ThreadHistory(usage.seconds, has_rested=True)
            elif is_busy and not thread.is_constant:
                seems_to_want_cpu = sys.platform != "linux" and used[key] > COMPUTING_SHARE * seconds
                idle -= seconds if usage.wants_cpu or seems_to_want_cpu else used[key]
                thread.busy_for = thread.busy_for + charge if progress == self._progress else 0.0
                is_child = usage.pid != os.getpid()
                if thread.busy_for > (MAX_BUSY_PROGRAM if is_child or thread.has_rested else MAX_BUSY_THREAD):
                    thread.is_constant = True
                    self._on_constant(f"process {usage.pid}" if is_child else _describe_thread(key))
        self._progress = progress
        return max(0.0, idle)


def _describe_thread(native_id: int) -> str:
    return next((f"thread {each.name!r}" for each in threading.enumerate() if each.native_id == native_id), "a thread")


def _read_usage(pids: set[int]) -> dict[int, _Usage]:
    """Return the use of the CPU by thread ID on Linux, and by process ID elsewhere, without the calling thread."""
    if sys.platform == "linux":
        ignored = {threading.get_native_id()}
        ticks_per_second = os.sysconf("SC_CLK_TCK")
        return {
            thread: _Usage(pid, stat.cpu_ticks / ticks_per_second, wants_cpu=stat.state == "R")
            for pid in pids
            for thread in _list_ids(f"/proc/{pid}/task") - ignored
            if (stat := _read_stat(f"/proc/{pid}/task/{thread}")) and stat.state != "Z"
        }
    # macOS shows the threads of another process only to root, and reports even a sleeping process as running.
    by_process = {}
    for pid in pids:
        if pid == os.getpid():
            by_process[pid] = _Usage(pid, time.process_time() - time.thread_time())
        else:
            with suppress(psutil.Error):
                times = psutil.Process(pid).cpu_times()
                by_process[pid] = _Usage(pid, times.user + times.system)
    return by_process
