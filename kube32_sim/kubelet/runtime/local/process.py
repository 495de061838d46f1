"""Start a supervisor (see `supervisor.py`), and pass on its program's output and result."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from kube32_sim.apimachinery.remote_command import KILLED_EXIT_CODE
from kube32_sim.kubelet.runtime.local import supervisor
from kube32_sim.storage.logs import Stream

_READ_BYTES = 1 << 20  # Linux's largest pipe buffer, so that one read empties a pipe


class LaunchError(Exception):
    """A local program cannot be started. The message is that of the container's status."""


class SupervisedProcess:
    """A supervisor and its program.

    Attributes:
        started: Done when the program runs, or when it has ended without having run.
        ended: Done when the supervisor and all its descendants have ended. The result is the program's exit code.
        start_error: Why the program could not be started, or "".
    """

    def __init__(
        self, directory: Path, launch_file: Path | None = None, write: Callable[[bytes, Stream], None] | None = None
    ) -> None:
        """Start the program that `launch_file` describes, if any. `directory` is removed if this process dies."""
        self._loop = asyncio.get_running_loop()
        self.started: asyncio.Future[None] = self._loop.create_future()
        self.ended: asyncio.Future[int] = self._loop.create_future()
        self.start_error = ""
        self._write = write
        self._replies = b""
        self._program: int | None = None
        self._channel, other_end = socket.socketpair()
        arguments = [str(os.getpid()), str(other_end.fileno()), str(directory), str(launch_file or "")]
        try:
            # In a session of its own, the supervisor survives signals to the server's process group, such as Ctrl-C.
            self._process = subprocess.Popen(
                [sys.executable, "-I", "-S", supervisor.__file__, *arguments],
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

    def send_signal(self, number: int) -> None:
        """Signal the program, unless it has ended. SIGKILL also ends its descendants."""
        with suppress(OSError):
            self._channel.send(bytes([number]))

    def _read_output(self, stream: Stream) -> None:
        try:
            data = os.read(self._pipes[stream], _READ_BYTES)
        except BlockingIOError:
            return
        if not data:
            self._loop.remove_reader(self._pipes[stream])
        elif self._write is not None:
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
            if self._program is not None:  # Something has killed the supervisor before it could do this.
                with suppress(OSError):
                    os.killpg(self._program, signal.SIGKILL)
            self._finish(KILLED_EXIT_CODE)

    def _finish(self, code: int) -> None:
        self._loop.remove_reader(self._channel.fileno())
        with self._process:  # This closes the pipes, and waits for the supervisor, which is exiting.
            for stream, descriptor in self._pipes.items():
                self._read_output(stream)
                self._loop.remove_reader(descriptor)
        self._channel.close()  # Any earlier, the supervisor would take the server for dead.
        if not self.started.done():
            self.started.set_result(None)
        self.ended.set_result(code)
