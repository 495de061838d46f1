"""Make sure that a cluster's programs and files end with its server, even if the supervisors are killed too."""

import fcntl
import os
import shlex
import socket
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from kube32_sim.kubelet.runtime.local.helper.cleanup import clean_up
from kube32_sim.kubelet.runtime.local.helper.main import build_command

DIRECTORY_PREFIX = "kube32-sim-programs-"
MARKER = ".kube32-sim"  # This file shows that a directory is ours, and that its server has locked it.
# The janitor is a detached shell whose command line names nothing, so it survives both the killing of the server's
# process tree and `pkill python`. Its `read` fails if the server has ended without sending a line.
_SCRIPT = 'exec 3<&0; { read -r line <&3 || eval "exec $CLEAN_UP"; } &'
_channels: set[socket.socket] = set()


class Janitor:
    """A process that cleans up after the server's death. If it dies too, the user's next janitor does its work."""

    def __init__(self, directory: Path) -> None:
        """Watch over a new directory."""
        self._lock = os.open(directory, os.O_RDONLY)
        # The lock tells other servers that the directory is in use. If the file system has no locks, their attempts to
        # take it fail too, so they still leave the directory alone.
        with suppress(OSError):
            fcntl.flock(self._lock, fcntl.LOCK_EX)
        (directory / MARKER).touch()
        self._channel, other_end = socket.socketpair()
        _channels.add(self._channel)
        variables = {name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH") if name in os.environ}
        with other_end:
            subprocess.run(
                ["/bin/sh", "-c", _SCRIPT],
                stdin=other_end.fileno(),
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                cwd="/",
                env={**variables, "CLEAN_UP": shlex.join(build_command("cleanup", directory))},
                start_new_session=True,
                check=False,
            )
        _clean_up_abandoned_directories()

    def dismiss(self) -> None:
        """End the process, because the server has cleaned up by itself."""
        _channels.discard(self._channel)
        with self._channel, suppress(OSError):
            self._channel.send(b"\n")
        os.close(self._lock)


def _clean_up_abandoned_directories() -> None:
    for directory in Path(tempfile.gettempdir()).resolve().glob(f"{DIRECTORY_PREFIX}*"):
        with suppress(OSError):
            descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
            try:
                if os.fstat(descriptor).st_uid == os.geteuid() and MARKER in os.listdir(descriptor):
                    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    clean_up(str(directory))
            finally:
                os.close(descriptor)


def _close_channels() -> None:
    """Close the copies that a forked child has inherited, which would hide the server's death from its janitors."""
    while _channels:
        _channels.pop().close()


os.register_at_fork(after_in_child=_close_channels)
