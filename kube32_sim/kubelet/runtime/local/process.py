"""Start a supervisor (see `helper/supervisor.py`), and pass on its program's output and result."""

import asyncio
import json
import os
import signal
import socket
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from kube32_sim.apimachinery.remote_command import KILLED_EXIT_CODE
from kube32_sim.kubelet.runtime.local.helper.cleanup import kill_strays
from kube32_sim.kubelet.runtime.local.helper.main import build_command
from kube32_sim.kubelet.runtime.local.helper.supervisor import Launch
from kube32_sim.storage.logs import Stream

_WATCHDOG_SECONDS = 0.5
_KILL_SECONDS = 3.0  # how long a supervisor gets to kill its program, before the server kills both
_READ_BYTES = 1 << 20  # Linux's largest pipe buffer, so that one read empties a pipe


class LaunchError(Exception):
    """A local program cannot be started. The message is that of the container's status."""


class SupervisedProcess:
    """A supervisor and its program.

    Attributes:
        started: Done when the program runs, or when it has ended without having run.
        ended: Done when the supervisor and all its descendants have ended. The result is the program's exit code.
        pid: The ID of the supervisor.
        start_error: Why the program could not be started, or "".
    """

    def __init__(self, directory: Path, launch: Launch, write: Callable[[bytes, Stream], None]) -> None:
        """Start a program whose own files are in `directory`. The parent of that is removed if this process dies."""
        launch_file = directory / "launch.json"
        launch_file.write_text(json.dumps(launch), encoding="utf-8")
        self._directory = directory
        self._kill_timer: asyncio.TimerHandle | None = None
        self._loop = asyncio.get_running_loop()
        self.started: asyncio.Future[None] = self._loop.create_future()
        self.ended: asyncio.Future[int] = self._loop.create_future()
        self.start_error = ""
        self._write = write
        self._replies = b""
        self._program: int | None = None
        self._channel, other_end = socket.socketpair()
        try:
            # In a session of its own, the supervisor survives signals to the server's process group, such as Ctrl-C.
            self._process = subprocess.Popen(
                build_command("supervisor", os.getpid(), other_end.fileno(), directory.parent, launch_file),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                pass_fds=[other_end.fileno()],
                start_new_session=True,
            )
        except BaseException:
            self._channel.close()
            raise
        finally:
            other_end.close()
        assert self._process.stdout is not None
        assert self._process.stderr is not None
        self._pipes: dict[Stream, int] = {
            "stdout": self._process.stdout.fileno(),
            "stderr": self._process.stderr.fileno(),
        }
        for stream, descriptor in self._pipes.items():
            os.set_blocking(descriptor, False)
            self._loop.add_reader(descriptor, self._read_output, stream)
        self._channel.setblocking(False)
        self._loop.add_reader(self._channel.fileno(), self._read_replies)
        self.pid = self._process.pid
        self._watchdog = self._loop.call_later(_WATCHDOG_SECONDS, self._resume_supervisor)

    def send_signal(self, number: int) -> None:
        """Signal the program, unless it has ended. SIGKILL also ends its descendants."""
        with suppress(OSError):
            self._channel.send(bytes([number]))
        if number == signal.SIGKILL and self._kill_timer is None and not self.ended.done():
            self._kill_timer = self._loop.call_later(_KILL_SECONDS, self._abandon_supervisor)

    def _resume_supervisor(self) -> None:
        """Undo any SIGSTOP, because a stopped supervisor would neither pass on signals nor report an exit."""
        self._process.send_signal(signal.SIGCONT)
        self._watchdog = self._loop.call_later(_WATCHDOG_SECONDS, self._resume_supervisor)

    def _abandon_supervisor(self) -> None:
        """Do the work of a supervisor that has been killed or does not respond."""
        self._process.kill()
        if self._program is not None:
            with suppress(OSError):
                os.killpg(self._program, signal.SIGKILL)
        kill_strays(str(self._directory))
        self._finish(KILLED_EXIT_CODE)

    def _read_output(self, stream: Stream) -> None:
        try:
            data = os.read(self._pipes[stream], _READ_BYTES)
        except BlockingIOError:
            return
        if not data:
            self._loop.remove_reader(self._pipes[stream])
        else:
            self._write(data, stream)

    def _read_replies(self) -> None:
        try:
            data = self._channel.recv(4096)
        except ConnectionError:
            data = b""
        *lines, self._replies = (self._replies + data).split(b"\n")
        for line in lines:
            kind, _, value = line.decode().partition(" ")
            if kind == "started":
                self._program = int(value)
                self.started.set_result(None)
            else:
                self.start_error = value if kind == "failed" else ""
                self._finish(int(value) if kind == "exited" else KILLED_EXIT_CODE)
                return
        if not data:
            self._abandon_supervisor()

    def _finish(self, code: int) -> None:
        self._watchdog.cancel()
        if self._kill_timer is not None:
            self._kill_timer.cancel()
        # The supervisor has nothing left to do. Kill it, because waiting for one that has got SIGSTOP would block.
        self._process.kill()
        self._loop.remove_reader(self._channel.fileno())
        with self._process:  # This closes the pipes, and waits for the supervisor.
            for stream, descriptor in self._pipes.items():
                self._read_output(stream)
                self._loop.remove_reader(descriptor)
        # Close the socket only now. A running supervisor would conclude that the server has died, and remove the files
        # of all programs.
        self._channel.close()
        if not self.started.done():
            self.started.set_result(None)
        self.ended.set_result(code)
