"""Replace a file so that readers never see a part of it."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO


@contextmanager
def open_atomically(path: Path, *, sync: bool = False) -> Iterator[BinaryIO]:
    """Open a temporary file that replaces `path`, or the target of that symlink, if the block succeeds.

    The file has mode 0600, which protects credentials and Secrets. With `sync`, it reaches the disk first.
    """
    path = Path(os.path.realpath(path))
    handle, temporary = tempfile.mkstemp(dir=path.parent, prefix=f".{path.name}.")
    try:
        with os.fdopen(handle, "wb") as stream:
            yield stream
            if sync:
                stream.flush()
                os.fsync(stream.fileno())
        os.replace(temporary, path)
    except BaseException:
        os.unlink(temporary)
        raise
