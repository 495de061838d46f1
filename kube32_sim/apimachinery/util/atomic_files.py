"""Replace a file only if it is ours, and so that readers never see a part of it."""

import os
import stat
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from kube32_sim.apimachinery.util.special_files import describe_special_file

ContentCheck = Callable[[BinaryIO], str | None]
"""Returns None for a file of the kind that the caller writes, and otherwise a phrase such as "is not a snapshot"."""


class ForeignFileError(Exception):
    """A file is not ours to replace. The message names it, and the caller adds the remedy."""


def check_replaceable(path: Path, check_content: ContentCheck) -> None:
    """Raise ForeignFileError unless a file, or the target of that symlink, is missing, empty or of the caller's kind.

    A read-only file is never replaceable. Call this before replacing or deleting any path that the user has chosen.
    """
    # A path such as `missing/../notes.txt` does not exist as it is written, but the file that it resolves to may.
    target = Path(os.path.realpath(path))
    problem = None
    if kind := describe_special_file(path) or describe_special_file(target):
        problem = f"is {kind}"
    elif target.exists() and target.stat().st_size:
        with target.open("rb") as stream:
            problem = check_content(stream)
    if not problem and is_read_only(target):
        problem = "is read-only"
    if problem:
        raise ForeignFileError(f"{path} {problem} and will not be overwritten")


def is_read_only(path: Path) -> bool:
    """Return whether a file exists and is write-protected. The system would still let root, or a rename, replace it."""
    return path.exists() and not (path.stat().st_mode & stat.S_IWUSR and os.access(path, os.W_OK))


@contextmanager
def open_atomically(
    path: Path, check_content: ContentCheck, *, is_executable: bool = False, sync: bool = False
) -> Iterator[BinaryIO]:
    """Open a temporary file that replaces `path`, or the target of that symlink, if the block succeeds.

    Unless it `is_executable`, the file has mode 0600, which protects credentials and Secrets. With `sync`, it reaches
    the disk first.

    Raises:
        ForeignFileError: The file that exists before or after the block is not ours. See `check_replaceable`.
    """
    check_replaceable(path, check_content)
    path = Path(os.path.realpath(path))
    handle, temporary = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")
    try:
        with os.fdopen(handle, "wb") as stream:
            yield stream
            if sync:
                stream.flush()
                os.fsync(stream.fileno())
        if is_executable:
            os.chmod(temporary, 0o755)
        check_replaceable(path, check_content)  # Another program may have written the file while the block ran.
        os.replace(temporary, path)
    except BaseException:
        os.unlink(temporary)
        raise
