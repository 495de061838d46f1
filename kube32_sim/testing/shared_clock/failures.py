"""Describe the exception with which a program has failed."""

from __future__ import annotations

import threading
import traceback
from pathlib import Path

from kube32_sim.testing import patches

HIDDEN_FILES = (str(Path(__file__).parent), patches.__file__, threading.__file__, "<frozen runpy>")


def is_clean_exit(error: BaseException) -> bool:
    return isinstance(error, SystemExit) and error.code in (None, 0)


def describe_failure(error: BaseException) -> str:
    """Return a traceback without the frames that only run the program."""
    try:
        summary = traceback.TracebackException.from_exception(error)
    except ImportError:
        # Python 3.15 imports the parent of a missing module to suggest a fix, which fails for the hidden uvloop.
        return "".join(traceback.format_tb(error.__traceback__, limit=-1)) + f"{type(error).__name__}: {error}"
    summary.stack[:] = [frame for frame in summary.stack if not frame.filename.startswith(HIDDEN_FILES)]
    return "".join(summary.format()).rstrip()
