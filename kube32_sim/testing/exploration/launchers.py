"""Start the process of a run.

A test that uses the `kube32` fixture creates its clients after the cluster, so its run can be a fork of pytest's
process. A suite under `--kube32-cluster` may have read the cluster's address at import, so each of its runs starts
pytest anew. Those runs are forked from a server process that has imported only pytest, the simulator and libraries.
"""

from __future__ import annotations

import gc
import os
import subprocess
import sys
import traceback
import warnings
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from multiprocessing.connection import Connection, Pipe
from multiprocessing.reduction import recv_handle, send_handle
from typing import NamedTuple, Protocol

import pytest

from kube32_sim.testing.exploration.child import ChildRun
from kube32_sim.testing.exploration.cluster import RunPlan
from kube32_sim.testing.exploration.new_session import TestAddress, run_in_new_session
from kube32_sim.testing.exploration.preloading import list_preloadable_modules, preload
from kube32_sim.testing.options import FIXTURE
from kube32_sim.testing.suite import SuiteCluster

_SERVER_PROGRAM = f"import sys; sys.path[:] = sys.argv[2:]; from {__name__} import serve; serve(int(sys.argv[1]))"


class Launcher(Protocol):
    """Starts the processes of runs."""

    def start(self, item: pytest.Function, plan: RunPlan, directory: str) -> tuple[int, Connection]:
        """Start a run whose temporary files go into `directory`, and return its process ID and a connection to it."""

    def reap(self, pid: int, options: int) -> int | None:
        """Call `os.waitpid`, and return the exit code, or None if the process is still running."""

    def preload(self, modules: Sequence[str]) -> None:
        """Import modules that later runs inherit."""


class ForkLauncher:
    """Forks each run from pytest's process."""

    def __init__(self) -> None:
        self._connections: list[Connection] = []

    def start(self, item: pytest.Function, plan: RunPlan, directory: str) -> tuple[int, Connection]:
        connection, child_connection = Pipe()
        self._connections = [other for other in (*self._connections, connection) if not other.closed]
        with child_connection:
            pid = _fork(lambda: ChildRun(plan, FIXTURE, child_connection, directory).run(item), self._connections)
        return pid, connection

    def reap(self, pid: int, options: int) -> int | None:
        return _reap(pid, options)

    def preload(self, modules: Sequence[str]) -> None:
        preload(modules)


class _Start(NamedTuple):
    address: TestAddress
    plan: RunPlan
    directory: str


class _Reap(NamedTuple):
    pid: int
    options: int


class _Preload(NamedTuple):
    modules: Sequence[str]


class SessionLauncher:
    """Runs each test in a new pytest session, which a server process forks. The server exits with pytest."""

    def __init__(self, config: pytest.Config, suite: SuiteCluster) -> None:
        self._connection, server_connection = Pipe()
        descriptor = server_connection.fileno()
        capture = config.pluginmanager.getplugin("capturemanager")
        if capture is not None:
            capture.suspend_global_capture(in_=True)  # The server must inherit the real stdin, for a run's debugger.
        with server_connection:
            self._server = subprocess.Popen(
                [sys.executable, "-c", _SERVER_PROGRAM, str(descriptor), *suite.import_path],
                cwd=config.invocation_params.dir,
                env=suite.environment,
                pass_fds=[descriptor],
                start_new_session=True,  # After Ctrl-C, the server is still needed to reap the runs.
            )
        config.add_cleanup(self._close)
        self.preload(list_preloadable_modules())

    def _close(self) -> None:
        self._connection.close()
        self._server.kill()
        self._server.wait()

    def start(self, item: pytest.Function, plan: RunPlan, directory: str) -> tuple[int, Connection]:
        connection, child_connection = Pipe()
        with child_connection:
            self._connection.send(_Start(TestAddress.from_item(item), plan, directory))
            send_handle(self._connection, child_connection.fileno(), self._server.pid)
            return self._connection.recv(), connection

    def reap(self, pid: int, options: int) -> int | None:
        # If Ctrl-C has interrupted an earlier message, the server has exited, and the system reaps its runs.
        with suppress(EOFError, OSError):
            self._connection.send(_Reap(pid, options))
            code: int | None = self._connection.recv()
            return code
        return None

    def preload(self, modules: Sequence[str]) -> None:
        self._connection.send(_Preload(modules))


def serve(descriptor: int) -> None:
    """Carry out the requests of a `SessionLauncher` until it closes the connection."""
    with Connection(descriptor) as connection, suppress(EOFError, OSError):
        while True:
            match connection.recv():
                case _Start() as request:
                    connection.send(_start_session(request, connection))
                case _Reap(pid, options):
                    connection.send(_reap(pid, options))
                case _Preload(modules):
                    preload(modules)


def _start_session(request: _Start, launcher: Connection) -> int:
    address, plan, directory = request
    with Connection(recv_handle(launcher)) as connection:
        os.set_inheritable(connection.fileno(), False)
        return _fork(lambda: run_in_new_session(address, plan, connection, directory), [launcher])


def _fork(run: Callable[[], None], parent_connections: Iterable[Connection]) -> int:
    """Call `run` in a new process, and return the ID of that process."""
    sys.stdout.flush()
    sys.stderr.flush()
    # Python warns about forking while other threads exist, as in an xdist worker. The child uses none of their locks.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        pid = os.fork()
    if pid:
        return pid
    try:
        # The garbage collector writes to each object that it visits, which would copy all of the parent's memory.
        gc.freeze()
        # A run learns of the parent's death when its connection closes, so no other process may keep that open.
        for connection in parent_connections:
            connection.close()
        run()
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(1)  # The child must not return into the parent's stack, or run the parent's exit handlers.


def _reap(pid: int, options: int) -> int | None:
    exited, status = os.waitpid(pid, options)
    return os.waitstatus_to_exitcode(status) if exited else None
