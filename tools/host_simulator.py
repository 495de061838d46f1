"""Run kube32's host simulator as a scenario's server, cut off from every network."""

import fcntl
import itertools
import os
import socket
import struct
import subprocess
import time
from pathlib import Path

from tests.conformance.kube32.client import Response
from tests.conformance.kube32.objects import DAEMON_SETS, DEPLOYMENTS, JOBS, PODS, get_name, is_terminating
from tests.conformance.kube32.server import Server, Setup
from tests.support.waiting import WAIT_TIMEOUT

_SET_INTERFACE_FLAGS = 0x8914  # SIOCSIFFLAGS
_INTERFACE_UP = 0x1  # IFF_UP
_QUIET_SECONDS = 1.5


class PrivateNetwork:
    """Moves this process, for good, into a new network namespace that has only loopback.

    kube32's program listens on every address without authentication, and announces itself by multicast, so real boards
    nearby could join it. Create this before any thread starts. It raises OSError if user namespaces are not allowed.
    """

    def __init__(self) -> None:
        os.unshare(os.CLONE_NEWUSER | os.CLONE_NEWNET)
        with socket.socket() as control:
            fcntl.ioctl(control, _SET_INTERFACE_FLAGS, struct.pack("16sH22x", b"lo", _INTERFACE_UP))
        self._ports = itertools.count(10000)  # No other program is here, and the kernel assigns only higher ports.

    def allocate_port(self) -> int:
        return next(self._ports)


class HostSimulator(Server):
    """One process of kube32's program, whose home and data are in the scenario's directory."""

    poll_seconds = 0.25

    def __init__(self, setup: Setup, directory: Path, *, program: Path, network: PrivateNetwork) -> None:
        super().__init__(setup, directory)
        self._program = program
        self._network = network

    def _build_command(self) -> list[str]:
        options = {
            "role": "standalone" if self.setup.has_kubelets else "control-plane",
            "data-dir": self.directory / "data",
            "port": self.port,
            "ipc-port": self._network.allocate_port(),
            "pod-port": self._network.allocate_port(),
            **{name.replace("_", "-"): round(seconds * 1000) for name, seconds in self.setup.timings.items()},
        }
        command = [str(self._program)]
        for name, value in options.items():
            command += [f"--{name}", str(value)]
        return [*command, "--enable-flash"] if self.setup.is_persistent else command

    def start(self) -> None:
        self.port = self._network.allocate_port()
        log = self.directory / "log"
        with log.open("ab") as output:
            self._process = subprocess.Popen(
                self._build_command(),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=self.directory,
                env={"HOME": str(self.directory)},
            )
        self.wait_for(lambda: self._process.poll() is not None or self._is_ready(), WAIT_TIMEOUT)
        if not self._is_ready():
            self.stop()
            raise ChildProcessError(f"{self._program} did not start:\n{log.read_text(errors='replace')}")

    @property
    def pid(self) -> int:
        return self._process.pid

    def _is_ready(self) -> bool:
        try:
            return self.get("/readyz").code == 200
        except OSError:
            return False

    def stop(self) -> None:
        self._process.terminate()  # It saves its store first.
        try:
            self._process.wait(WAIT_TIMEOUT)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()

    def now(self) -> float:
        return time.time()  # noqa: TID251 - kube32 runs in real time

    def wait(self, seconds: float) -> None:
        time.sleep(seconds)

    def settle(self) -> None:
        """Wait for several passes of the controllers in which no pod or workload changes."""
        previous = None
        for _ in range(20):
            current = [
                (get_name(obj), is_terminating(obj), obj["spec"], obj.get("status"))
                for path in (PODS, DEPLOYMENTS, DAEMON_SETS, JOBS)
                for obj in self.list_items(path)  # kube32 rewrites a waiting pod in every pass, so versions change.
            ]
            if current == previous:
                return
            previous = current
            self.wait(_QUIET_SECONDS)
        raise AssertionError("the controllers do not come to rest")

    def expect_warning(self, response: Response, text: str, *, firmwares: tuple[str, ...] | None = None) -> None:
        """Do nothing, because kube32 sends no warnings."""
