"""Find and kill the processes of local programs, and remove their files."""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress

ROOT_VARIABLE = "KUBE32_SIM_ROOT"


def clean_up(directory: str) -> None:
    """Kill the programs of a cluster whose server has died, and remove its directory."""
    kill_strays(directory)
    remove_tree(directory)


def remove_tree(path: str | os.PathLike[str]) -> None:
    """Remove a directory of any depth, even if it has read-only parts, such as Go's module cache. Follow no links."""
    with suppress(RecursionError):
        shutil.rmtree(path, ignore_errors=True)
    if os.path.isdir(path) and not os.path.islink(path):
        for command in (["chmod", "-R", "u+rwx"], ["rm", "-rf"]):
            with suppress(OSError):
                subprocess.run([*command, path], stderr=subprocess.DEVNULL, check=False)


def format_mount_label(directory: str) -> str:
    """Return the name for the root mount of the program in `directory`. It starts with the label of each parent."""
    return "kube32-sim:" + os.fsencode(f"{directory}/").hex()


def kill_strays(directory: str) -> None:
    """Kill the processes of the programs whose files are in `directory`, without their supervisors' help.

    Such a process has no known ancestor any more. It is recognized by its root mount or, if it has no namespaces, by a
    variable that it has inherited. This works only on Linux.
    """
    marks = {
        "mountinfo": f" - tmpfs {format_mount_label(directory)}".encode(),
        "environ": os.fsencode(f"{ROOT_VARIABLE}={directory}/"),
    }

    def find_strays() -> set[int]:
        return {pid for name, mark in marks.items() for pid, data in _read_process_files(name) if mark in data}

    killed: set[int] = set()
    while strays := find_strays() - killed:  # A process may start another one just before it is killed.
        for pid in strays:
            try_to_kill(pid)
        killed |= strays


def try_to_kill(pid: int) -> bool:
    """Send SIGKILL. Return False if the process is gone or has changed its user, as `sudo` does."""
    try:
        os.kill(pid, signal.SIGKILL)
    except PermissionError, ProcessLookupError:
        return False
    return True


def read_children() -> dict[int, list[int]]:
    """Return the children of each process, by ID. The result is empty on systems other than Linux."""
    children: dict[int, list[int]] = {}
    for pid, stat in _read_process_files("stat"):
        if fields_after_name := stat.rpartition(b")")[2].split():
            children.setdefault(int(fields_after_name[1]), []).append(pid)
    return children


def _read_process_files(name: str) -> Iterator[tuple[int, bytes]]:
    for pid in filter(str.isdigit, os.listdir("/proc") if sys.platform == "linux" else ()):
        with suppress(OSError), open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
            yield int(pid), file.read()
