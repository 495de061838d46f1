"""What the scripts and the other executables of `kube32.start` have in common: how they fail, and how they end."""

import os
import signal
import sys
from collections.abc import Mapping
from contextlib import suppress
from subprocess import Popen

from kube32_sim.apimachinery.util.usage_errors import UsageTypeError

__tracebackhide__ = True

GRACE_PERIOD = 30.0  # seconds between SIGTERM and the kill, as for a pod
WAIT_TIMEOUT = 600.0  # seconds; the default of `wait`, as of `wait_for`
EXIT_REMEDY = "hint: if the test expects this exit, pass check=False to start(), and assert the result of wait()"
KILLED_AFTER_GRACE = f"was killed, because it was still running {GRACE_PERIOD:g}s after SIGTERM"


def parse_variables(env: Mapping[str, object] | None) -> dict[str, str]:
    """Return the `env` of `start` with strings as its values."""
    if not isinstance(env, Mapping | None) or None in (env or {}).values():
        raise UsageTypeError('env must map the names of variables to their values, as in env={"NODE": "desk"}')
    return {name: str(value) for name, value in (env or {}).items()}


def describe_failed_exit(status: int) -> str:
    """Describe a `Popen.returncode` other than 0."""
    if status > 0:
        return f"it exited with status {status}"
    return f"it was ended by signal {-status} ({signal.strsignal(-status)})"


if sys.platform != "win32":
    from kube32_sim.features.pacing.processes import kill_descendants, list_descendants

    class ProcessTree:
        """A process, the process group in which it was started, and its descendants."""

        def __init__(self, process: Popen[bytes], group: int) -> None:
            self._process = process
            self._group = group
            self._descendants: dict[int, float | None] = {}

        def terminate(self) -> None:
            """Send SIGTERM to the process alone."""
            self._note_descendants()
            self._process.terminate()

        def kill(self) -> None:
            self._note_descendants()
            with suppress(OSError):  # All have ended.
                os.killpg(self._group, signal.SIGKILL)
            self._process.kill()  # It may have left its group.
            kill_descendants(self._descendants)

        def _note_descendants(self) -> None:
            """Remember the descendants while they can be found, because some may have a session of their own."""
            if self._process.poll() is None:
                self._descendants |= list_descendants(self._process.pid)
