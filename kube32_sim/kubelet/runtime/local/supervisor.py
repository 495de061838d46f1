"""Run one program, and make sure that neither it nor its descendants outlive the server.

The server runs this file as a script, because only another process can clean up after the server has got SIGKILL. It
must therefore import only the standard library.

The arguments are the server's process ID, a socket's descriptor, the cluster's directory and, optionally, a JSON file
with the program's `command`, `cwd` and `env`. Without a program, it only removes the directory if the server dies. Each
byte from the socket is a signal for the program. The replies are lines: `started PID` and then `exited CODE`, or
`failed REASON`.
"""

from __future__ import annotations

import ctypes
import json
import os
import selectors
import shutil
import signal
import subprocess
import sys
from contextlib import suppress

_PARENT_POLL_SECONDS = 0.25  # A process that the server has forked can keep the socket open after the server's death.
_PR_SET_PDEATHSIG = 1
_PR_SET_CHILD_SUBREAPER = 36


def remove_tree(path: str | os.PathLike[str]) -> None:
    """Remove a directory, even if it contains read-only ones, such as Go's module cache. Follow no links."""
    for parent, names, _ in os.walk(path):
        for name in names:
            directory = os.path.join(parent, name)
            if not os.path.islink(directory):
                with suppress(OSError):
                    os.chmod(directory, 0o700)
    shutil.rmtree(path, ignore_errors=True)


class _Supervisor:
    def __init__(self, server: int, channel: int) -> None:
        self._server = server
        self._channel = channel
        self._is_disconnected = False
        self._signals, wakeup = os.pipe()
        os.set_blocking(wakeup, False)
        # The socket keeps the number that it has in the server, which may be too high for `select.select`.
        self._selector = selectors.DefaultSelector()
        for descriptor in (self._channel, self._signals):
            self._selector.register(descriptor, selectors.EVENT_READ)
        signal.set_wakeup_fd(wakeup)
        for number in (signal.SIGCHLD, signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda number, frame: None)

    @property
    def is_server_gone(self) -> bool:
        return self._is_disconnected or os.getppid() != self._server

    def run(self, launch_file: str) -> None:
        """Run a program until it exits, the server kills it or the server dies. Then kill its descendants."""
        _set_process_option(_PR_SET_CHILD_SUBREAPER, 1)  # Orphans, such as daemons, become children of this process.
        try:
            with open(launch_file, encoding="utf-8") as file:
                launch = json.load(file)
            program = subprocess.Popen(
                launch["command"],
                cwd=launch["cwd"],
                env=launch["env"],
                process_group=0,
                preexec_fn=lambda: _set_process_option(_PR_SET_PDEATHSIG, signal.SIGKILL),  # noqa: PLW1509
            )
        except (OSError, ValueError) as error:
            self._reply(f"failed {error}")
            return
        self._reply(f"started {program.pid}")
        try:
            self._follow(program)
        finally:
            with suppress(OSError):
                os.killpg(program.pid, signal.SIGKILL)
            program.kill()  # It may have left its process group.
            code = program.wait()
            _kill_children()
        self._reply(f"exited {128 - code if code < 0 else code}")

    def _follow(self, program: subprocess.Popen[bytes]) -> None:
        """Forward signals to the program and reap adopted orphans, until the program exits or must be killed."""
        while signal.SIGKILL not in (numbers := self.read_signals()):
            for number in numbers:
                os.kill(program.pid, number)
            # `os.waitid` could leave the program for `Popen` to reap, but macOS has it only from Python 3.13.
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                pid, status = ended
                if pid == program.pid:
                    program.returncode = os.waitstatus_to_exitcode(status)
                    return

    def read_signals(self) -> bytes:
        """Wait briefly, and return the signals that are due to the program. SIGKILL means that it is time to end."""
        ready = [key.fd for key, _ in self._selector.select(_PARENT_POLL_SECONDS)]
        numbers = b""
        if self._channel in ready:
            with suppress(ConnectionError):
                numbers = os.read(self._channel, 64)
            self._is_disconnected = not numbers
        if self._signals in ready:
            numbers += bytes(number for number in os.read(self._signals, 64) if number != signal.SIGCHLD)
        return bytes([signal.SIGKILL]) if self.is_server_gone else numbers

    def _reply(self, line: str) -> None:
        with suppress(ConnectionError):
            os.write(self._channel, line.replace("\n", " ").encode(errors="replace") + b"\n")


def _set_process_option(option: int, value: int) -> None:
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(option, ctypes.c_ulong(value))


def _kill_children() -> None:
    """Kill all descendants. The children of each killed process are adopted, and are killed in the next round."""
    while killed := [child for child in _list_children() if _try_to_kill(child)]:
        for child in killed:
            os.waitpid(child, 0)


def _try_to_kill(process: int) -> bool:
    try:
        os.kill(process, signal.SIGKILL)
    except PermissionError:  # It has changed its user, as `sudo` does.
        return False
    return True


def _list_children() -> list[int]:
    children = []
    for name in filter(str.isdigit, os.listdir("/proc") if sys.platform == "linux" else ()):
        with suppress(OSError, IndexError), open(f"/proc/{name}/stat", "rb") as file:
            fields_after_name = file.read().rpartition(b")")[2].split()
            if int(fields_after_name[1]) == os.getpid():
                children.append(int(name))
    return children


def main(server: str, channel: str, directory: str, launch_file: str = "") -> None:
    supervisor = _Supervisor(int(server), int(channel))
    if launch_file:
        supervisor.run(launch_file)
    else:
        while signal.SIGKILL not in supervisor.read_signals():
            pass
    # Every supervisor does this, because a program may write files until its own supervisor has killed it.
    if supervisor.is_server_gone:
        remove_tree(directory)


if __name__ == "__main__":
    main(*sys.argv[1:])
    os._exit(0)  # The server's event loop waits for this process, so skip the interpreter's shutdown.
