"""Compile an RE2 program. When run as a script, this module is the child process of an `RE2Process`.

It imports nothing from the simulator, so that the child process starts quickly.
"""

from __future__ import annotations

import os
import pickle
import signal
import sys
import time
from contextlib import suppress
from itertools import islice
from typing import Any

Span = tuple[int, int]  # the start and end offsets of a match

_PR_SET_PDEATHSIG = 1


def compile_program(pattern: bytes, max_memory: int) -> tuple[Any, str]:
    """Return the compiled pattern and "", or None and RE2's error message."""
    import re2  # imported lazily, because many clusters use no patterns

    options = re2.Options()
    options.log_errors, options.never_capture, options.max_mem = False, True, max_memory
    try:
        return re2.compile(pattern, options), ""
    except re2.error as error:
        return None, error.args[0].decode()
    finally:
        re2.purge()  # Callers have their own cache.


def _exit_with_parent() -> None:
    """Have Linux kill this process when the thread that started it exits. RE2 may hold the GIL at that time."""
    if sys.platform == "linux":
        import ctypes  # only the child process needs it

        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL))
        if os.getppid() != int(sys.argv[1]):
            sys.exit()


def _serve() -> None:
    """Respond to each request on stdin with the compile error, the compile time and the first matches in a text."""
    program, started = pickle.load(sys.stdin.buffer), time.process_time()
    compiled, message = compile_program(*program)
    seconds = time.process_time() - started
    while True:
        text, count = pickle.load(sys.stdin.buffer)
        spans = [] if message else [match.span() for match in islice(compiled.finditer(text), count)]
        pickle.dump((message, seconds, spans), sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    with suppress(EOFError, BrokenPipeError, KeyboardInterrupt):
        _exit_with_parent()
        _serve()
