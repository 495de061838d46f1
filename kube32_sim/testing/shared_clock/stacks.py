"""Show where the threads of a script are. faulthandler can do that even if the script never releases the GIL."""

from __future__ import annotations

import faulthandler
import os
import signal
from contextlib import suppress
from io import FileIO  # A test may have mocked `open`.
from pathlib import Path

from kube32_sim.apimachinery.mock_defenses.unmocked import IS_WINDOWS
from kube32_sim.testing.shared_clock.failures import HIDDEN_FILES
from kube32_sim.testing.shared_clock.threads import POLL_SECONDS, Wait
from kube32_sim.testing.shared_clock.timeline import get_real_time

STACKS_FILE = "stacks"
MAX_DUMP_SECONDS = 1.0  # real time; a frozen script never writes its stacks
_LAST_FRAME = 'File "<string>", line 1 in <module>'  # The main thread comes last, and has begun with `python -c`.


def serve_stacks(directory: Path) -> None:
    """Make this process write its stacks when it gets SIGURG, which by default is ignored and so can do no harm."""
    if not IS_WINDOWS:
        faulthandler.register(signal.SIGURG, os.open(directory / STACKS_FILE, os.O_WRONLY | os.O_CREAT | os.O_APPEND))


def describe_stacks(pid: int, directory: Path) -> str:
    """Return the stack of each of a script's threads, in lines that follow a message, or "" if they are unknown."""
    dump = ""
    if not IS_WINDOWS:
        with suppress(OSError), FileIO(directory / STACKS_FILE, "r+") as file:  # The script may have ended.
            file.truncate()
            os.kill(pid, signal.SIGURG)
            end = get_real_time() + MAX_DUMP_SECONDS
            while not dump.endswith(f"{_LAST_FRAME}\n") and get_real_time() < end:
                Wait().block(POLL_SECONDS)
                dump += file.readall().decode(errors="replace")
    hidden = (_LAST_FRAME, *(f'File "{path}' for path in HIDDEN_FILES))
    lines = []
    for thread in dump.split("\n\n"):
        # A thread without other frames is one of ours.
        if frames := [line for line in thread.splitlines()[1:] if not line.lstrip().startswith(hidden)]:
            lines += ["a thread of the program (most recent call first):", *frames]
    return "".join(f"\n  {line}" for line in lines)
