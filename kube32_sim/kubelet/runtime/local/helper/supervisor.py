"""Run one program, and make sure that neither it nor its descendants outlive the server.

The supervisor is a process of its own, because only another process can clean up after the server has got SIGKILL. It
talks to the server over a socket. Each byte from the server is a signal for the program. The replies are lines:
`started PID` and then `exited CODE`, or `failed REASON`.
"""

import ctypes
import json
import os
import selectors
import signal
import subprocess
import sys
from contextlib import suppress
from typing import TypedDict

from kube32_sim.kubelet.runtime.local.helper import mounts, namespaces
from kube32_sim.kubelet.runtime.local.helper.cleanup import read_children, remove_tree, try_to_kill

_PR_SET_PDEATHSIG = 1
_PR_SET_CHILD_SUBREAPER = 36


class Launch(TypedDict):
    """What a supervisor runs.

    Attributes:
        view: None if the program gets no namespaces.
        network: The ID of the process that holds the pod's network, or None for the host's network.
    """

    command: list[str]
    cwd: str
    hostname: str
    env: dict[str, str]
    view: mounts.View | None
    network: int | None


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
                launch: Launch = json.load(file)
            program = subprocess.Popen(
                launch["command"],
                env=launch["env"],
                process_group=0,
                preexec_fn=lambda: self._prepare_child(launch),  # noqa: PLW1509
            )
        except (OSError, ValueError, subprocess.SubprocessError) as error:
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

    def _prepare_child(self, launch: Launch) -> None:
        """Give the new process its namespaces, just before it executes the program.

        The supervisor itself must stay outside: in there, removing the cluster's directory could reach mounted files.
        """
        try:
            if launch["network"] is not None:
                namespaces.join_network(launch["network"])
            if launch["view"] is not None:
                namespaces.enter_container_namespaces(launch["hostname"])
                mounts.build_view(launch["view"])
            os.chdir(launch["cwd"])  # The directory may be in a volume, so it must be entered after mounting.
        except OSError as error:
            self._reply(f"failed {error}")  # `Popen` does not pass on the text of an exception.
            raise
        _set_process_option(_PR_SET_PDEATHSIG, signal.SIGKILL)

    def _follow(self, program: subprocess.Popen[bytes]) -> None:
        """Forward signals to the program and reap adopted orphans, until the program exits or must be killed."""
        while signal.SIGKILL not in (numbers := self._read_signals()):
            for number in numbers:
                os.kill(program.pid, number)
            # Reap every child that has exited, and pass the program's exit code to `Popen` by hand.
            while (ended := os.waitpid(-1, os.WNOHANG))[0]:
                pid, status = ended
                if pid == program.pid:
                    program.returncode = os.waitstatus_to_exitcode(status)
                    return

    def _read_signals(self) -> bytes:
        """Wait briefly, and return the signals that are due to the program. SIGKILL means that it is time to end."""
        ready = [key.fd for key, _ in self._selector.select(namespaces.PARENT_POLL_SECONDS)]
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
    while killed := [child for child in read_children().get(os.getpid(), ()) if try_to_kill(child)]:
        for child in killed:
            os.waitpid(child, 0)


def supervise(server: str, channel: str, directory: str, launch_file: str) -> None:
    """Run the `Launch` in a JSON file, given the server's process ID, a socket and the cluster's directory."""
    supervisor = _Supervisor(int(server), int(channel))
    supervisor.run(launch_file)
    # A dead server cannot remove the cluster's directory. Every supervisor removes all of it, because other programs
    # may still write there after the first one has done so.
    if supervisor.is_server_gone:
        remove_tree(directory)
