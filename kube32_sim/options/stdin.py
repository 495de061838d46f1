"""Read the file that an option names as `-`."""

from __future__ import annotations

import sys

from kube32_sim.options.errors import CommandError


def read_stdin() -> bytes:
    """Return all of standard input, or raise CommandError if it is closed."""
    if sys.stdin is None:
        raise CommandError("standard input is closed")
    return sys.stdin.buffer.read()
