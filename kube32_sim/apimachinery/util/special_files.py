"""Read and write special files such as pipes, terminals and devices.

These must be written in place, because an atomic rename would replace them. They are opened without blocking, so that a
pipe without a peer cannot hang the process. Windows has no such pipes, and no way to open a file without blocking.
"""

import errno
import os
import re
import select
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

TIMEOUT_SECONDS = 10.0  # how long to wait for data from a pipe
_CHUNK_SIZE = 65536
_FD_DIRECTORY_RE = re.compile(r"/proc/\d+(?:/task/\d+)?/fd|/dev/fd")  # The second is not a link on macOS.
_MAX_LINKS = 40
_KINDS = (
    (stat.S_ISDIR, "a directory"),
    (stat.S_ISCHR, "a device"),
    (stat.S_ISBLK, "a device"),
    (stat.S_ISFIFO, "a pipe"),
    (stat.S_ISSOCK, "a socket"),
)


def describe_special_file(path: Path) -> str:
    """Describe a special file, such as "a pipe", following symlinks. Return "" for a regular or missing file.

    A descriptor path such as `/dev/stdout` that refers to a regular file is described as "an open file".
    """
    try:
        mode = path.stat().st_mode
    except OSError, ValueError:
        return ""
    kinds = [kind for matches, kind in _KINDS if matches(mode)]
    return kinds[0] if kinds else "an open file" * _is_fd_path(path)


def _is_fd_path(path: Path) -> bool:
    for _ in range(_MAX_LINKS):
        path = path.parent.resolve() / path.name
        if _FD_DIRECTORY_RE.fullmatch(str(path.parent)):
            return True
        if not path.is_symlink():
            return False
        path = path.parent / path.readlink()
    return False


def open_for_writing(path: Path) -> BinaryIO:
    """Open an existing file for appending. Raise OSError on failure, including for a pipe without a reader."""
    if path.is_block_device():  # Appending to a disk writes at its start.
        raise OSError(errno.EEXIST, "this is a disk, which will not be overwritten", str(path))
    if sys.platform == "win32":
        return path.open("ab")
    try:
        fd = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_NONBLOCK | os.O_NOCTTY)
    except OSError as error:
        if error.errno == errno.ENXIO:
            raise OSError(errno.ENXIO, "the pipe has no reader: start the reader first", str(path)) from None
        raise
    os.set_blocking(fd, True)
    return os.fdopen(fd, "wb")


def read_chunks_with_timeout(path: str) -> Iterator[bytes]:
    """Yield the content of a file or pipe. Raise OSError on failure or if no data arrives for `TIMEOUT_SECONDS`."""
    if sys.platform == "win32":
        raise NotImplementedError("Windows cannot poll a file")
    fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY)
    try:
        poller = select.poll()
        poller.register(fd, select.POLLIN)
        while poller.poll(TIMEOUT_SECONDS * 1000):
            with suppress(BlockingIOError):
                if not (part := os.read(fd, _CHUNK_SIZE)):
                    return
                yield part
    finally:
        os.close(fd)
    raise OSError(errno.ETIMEDOUT, f"no data received for {TIMEOUT_SECONDS:.0f}s: check the pipe's writer", path)
