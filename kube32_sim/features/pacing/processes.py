"""List and kill the descendants of this process, and measure whether they and its threads are computing.

On Linux, this reads /proc, which is fast and shows whether a thread wants a CPU. Elsewhere, it uses psutil.
"""

import os
import signal
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Set
from contextlib import suppress
from io import FileIO  # A test may have mocked `open`.
from typing import NamedTuple

from kube32_sim.apimachinery.clock.real import IDLE_POLL_SECONDS
from kube32_sim.apimachinery.mock_defenses.unmocked import IS_LINUX, unmocked_os

COMPUTING_SHARE = 0.2  # of one CPU; a thread or process that uses more than this is computing
# Code is ignored once it has computed for this many seconds without a result. A thread that does so while programs
# start is probably unrelated, and gets less. A child process does not, because it may be loading its libraries.
MAX_BUSY_PROGRAM = 10.0
MAX_BUSY_THREAD = 2.5
MIN_BREAK = 0.15  # seconds without any computing, after which ignored code counts again
_TICKS_PER_SECOND = 100  # the unit of times in /proc, which Linux fixes on every supported processor
_THREAD_COUNT = 17  # the position of that field in /proc/PID/stat, after the command name


class _Stat(NamedTuple):
    """The state of a process, or of one of its threads. The last three fields are known only on Linux."""

    pid: int
    seconds: float  # of CPU time
    wants_cpu: bool = False
    parent: int = 0
    start_ticks: int = 0


def _read_file(path: str) -> bytes | None:
    """Return the content of a file in /proc, or None if it is missing, as when its process has ended."""
    with suppress(OSError), FileIO(path) as file:
        return file.read()
    return None


def _read_stat(pid: int, path: str) -> _Stat | None:
    """Return the state of a process or thread, or None if it has ended, even if nobody has collected its exit code."""
    # Skip to the last parenthesis, because the command name before it may contain spaces and parentheses.
    fields = (_read_file(f"{path}/stat") or b"").rpartition(b")")[2].split()
    # While a Go program such as kubectl exits, its first thread is a zombie, but the others keep its pipes open.
    if not fields or (fields[0] == b"Z" and fields[_THREAD_COUNT] == b"1"):
        return None
    seconds = (int(fields[11]) + int(fields[12])) / _TICKS_PER_SECOND
    return _Stat(pid, seconds, wants_cpu=fields[0] == b"R", parent=int(fields[1]), start_ticks=int(fields[19]))


def wants_cpu(thread: threading.Thread) -> bool:
    """Return whether a thread of this process is running or ready to run. That is known only on Linux."""
    stat = _read_stat(os.getpid(), f"/proc/self/task/{thread.native_id}") if IS_LINUX else None
    return stat is not None and stat.wants_cpu


def _list_ids(directory: str) -> set[int]:
    with suppress(OSError):
        return {int(name) for name in unmocked_os.listdir(directory) if name.isdecimal()}
    return set()


def list_children(pid: int = 0, *, ignored: Set[int] = frozenset()) -> set[int]:
    """Return the IDs of the running children of a process, which by default is this one, other than `ignored`."""
    pid = pid or os.getpid()
    if not IS_LINUX:
        import psutil

        children = set()
        with suppress(psutil.Error):
            for child in psutil.Process(pid).children():
                with suppress(psutil.Error):
                    # Windows starts conhost.exe to provide a console.
                    if child.status() != psutil.STATUS_ZOMBIE and read_process_name(child.pid) != "conhost.exe":
                        children.add(child.pid)
        return children - ignored
    try:
        # Most tests have no child at all, which one system call shows. WNOWAIT leaves an exit code to its owner.
        if pid == os.getpid():
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return set()
    lists = [_read_file(f"/proc/{pid}/task/{thread}/children") for thread in _list_ids(f"/proc/{pid}/task")]
    # A kernel can be built without these files. All processes must then be examined.
    ids = _list_ids("/proc") if set(lists) == {None} else map(int, b"".join(filter(None, lists)).split())
    return {each for each in set(ids) - ignored if (stat := _read_stat(each, f"/proc/{each}")) and stat.parent == pid}


def read_process_name(pid: int) -> str:
    """Return the name of a process's command, or "unknown" if it has ended."""
    if IS_LINUX:
        return os.fsdecode(_read_file(f"/proc/{pid}/comm") or b"unknown").strip()
    import psutil

    with suppress(psutil.Error, OSError):
        return str(psutil.Process(pid).name())
    return "unknown"


def _list_tree(roots: Iterable[int]) -> set[int]:
    return {pid for root in roots for pid in (root, *_list_tree(list_children(root)))}


def _read_start_time(pid: int) -> float | None:
    """Return a value that tells a process from a later one with the same ID, or None if it has ended."""
    if IS_LINUX:
        stat = _read_stat(pid, f"/proc/{pid}")
        return stat.start_ticks if stat else None
    import psutil

    with suppress(psutil.Error):
        return float(psutil.Process(pid).create_time())
    return None


def list_descendants(pid: int) -> dict[int, float | None]:
    """Return the start time of each descendant of a process, by ID. Once the process has ended, it has none."""
    return {each: _read_start_time(each) for each in _list_tree(list_children(pid))}


if sys.platform != "win32":

    def kill_descendants(descendants: dict[int, float | None]) -> None:
        """Kill what is left of a result of `list_descendants`, with its own descendants and process groups."""
        running = [pid for pid, start in descendants.items() if start is not None and start == _read_start_time(pid)]
        for pid in _list_tree(running):
            for kill in (os.killpg, os.kill):
                with suppress(OSError):  # It leads no group, has ended, or belongs to another user.
                    kill(pid, signal.SIGKILL)


class CpuMonitor:
    """Measures when the other threads and the descendants of this process are idle, apart from those that never are.

    Args:
        on_constant: Is called with each thread or process ID that turns out to be constantly busy.
    """

    def __init__(self, on_constant: Callable[[threading.Thread | int], None]) -> None:
        self._on_constant = on_constant
        self._usages: dict[int, _Stat] = {}  # at the last sample
        self._busy_seconds: defaultdict[int, float] = defaultdict(float)  # since the last progress or break
        self._ignored: set[int] = set()
        self._break_seconds = 0.0
        self._progress: object = None

    def measure_idle_time(self, seconds: float, *, progress: object, children: list[int], is_starting: bool) -> float:
        """Return the part of the `seconds` since the last call in which no thread used a CPU or waited for one.

        A new value of `progress` shows that the computing has had a result.
        """
        usages = _read_usage(_list_tree(children))
        used = {key: usage.seconds - self._usages.get(key, usage).seconds for key, usage in usages.items()}
        self._usages = usages
        busy = {key for key, usage in usages.items() if usage.wants_cpu or used[key] > COMPUTING_SHARE * seconds}
        self._break_seconds = 0.0 if busy else self._break_seconds + min(seconds, IDLE_POLL_SECONDS)
        if self._break_seconds >= MIN_BREAK:
            self._ignored.clear()
        if progress != self._progress or self._break_seconds >= MIN_BREAK:
            self._progress = progress
            self._busy_seconds.clear()
        idle = seconds
        for key in busy - self._ignored:
            usage = usages[key]
            idle -= seconds if usage.wants_cpu or not IS_LINUX else used[key]
            # Charge each busy thread with the time of all. Python's threads take turns, and would otherwise add up.
            self._busy_seconds[key] += min(seconds, sum(used.values()))
            limit = MAX_BUSY_THREAD if is_starting and usage.pid == os.getpid() else MAX_BUSY_PROGRAM
            if self._busy_seconds[key] > limit:
                self._ignored.add(key)
                self._on_constant(next((t for t in threading.enumerate() if t.native_id == key), usage.pid))
        return max(0.0, idle)


def _read_usage(children: set[int]) -> dict[int, _Stat]:
    """Return the CPU use of `children` and this process's other threads, by thread ID on Linux, or else by PID."""
    if IS_LINUX:
        return {
            thread: stat
            for pid in (os.getpid(), *children)
            for thread in _list_ids(f"/proc/{pid}/task") - {threading.get_native_id()}
            if (stat := _read_stat(pid, f"/proc/{pid}/task/{thread}"))
        }
    import psutil

    # macOS shows the threads of another process only to root, and reports even a sleeping process as running.
    by_process = {os.getpid(): _Stat(os.getpid(), time.process_time() - time.thread_time())}
    for pid in children:
        with suppress(psutil.Error):
            times = psutil.Process(pid).cpu_times()
            by_process[pid] = _Stat(pid, times.user + times.system)
    return by_process
