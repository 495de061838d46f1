"""Start, watch and stop the process of an executable."""

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen, TimeoutExpired  # A test may mock these in `subprocess`.
from threading import RLock

import pytest

from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.util.durations import format_duration, to_seconds
from kube32_sim.testing import processes
from kube32_sim.testing.options import add_warning

if sys.platform == "win32":
    from kube32_sim.testing.windows_jobs import CREATE_SUSPENDED, kill_job, resume_in_job

__tracebackhide__ = True

# Only another process can clean up after pytest has got SIGKILL. This one leads the program's process group, and kills
# that group when its standard input closes.
_WATCHDOG = ("/bin/sh", "-c", "trap '' HUP INT TERM; read -r line; kill -s KILL 0")

type ExcuseWrites = Callable[[Callable[[], bool]], AbstractContextManager[None]]


class RunningExecutable:
    """A process that runs in real time. It writes to pytest's own output streams, so pytest captures that.

    Args:
        excuse_writes: Drops a block's warnings about closed connections, if its argument says that it killed a client.
        check: Whether an exit status other than 0, or a signal, is a failure.

    Attributes:
        failure: Describes how the program has failed, until a test has reported that.
        ending: Describes an end that is no failure, but may explain one of the test.

    Raises:
        OSError: The system cannot run the file.
    """

    def __init__(
        self,
        config: pytest.Config,
        command: Sequence[str],
        excuse_writes: ExcuseWrites,
        *,
        env: Mapping[str, str],
        check: bool,
    ) -> None:
        self.name = Path(command[0]).name
        self.failure: str | None = None
        self.ending: str | None = None
        self._config = config
        self._excuse_writes = excuse_writes
        self._checks_exit = check
        self._is_stopping = self._has_ended = False
        self._lock = RLock()  # A wait calls `check` in the cluster's thread.
        with ExitStack() as cleanup:
            self._spawn(command, {**os.environ, **env}, cleanup)
            self._cleanup = cleanup.pop_all()

    def __repr__(self) -> str:
        return f"<program {self.name}>"

    def check(self) -> None:
        """If the process has exited, note how, and end what it has left running."""
        with self._lock:
            if self._has_ended or (status := self._process.poll()) is None:
                return
            self._has_ended = True
            self._cleanup.close()
            if self._is_stopping:
                return
            if status and self._checks_exit:
                reason = processes.describe_failed_exit(status)
                self.failure = f"the program {self.name} failed:\n{reason}\n{processes.EXIT_REMEDY}"
            else:
                self.ending = f"has exited by itself, with status {status}"

    def raise_if_failed(self) -> None:
        self.check()
        if self.failure:
            pytest.fail(self.failure, pytrace=False)

    def wait(self, timeout: str | float | timedelta | None = None) -> int:
        """Wait in real time until the program has ended, and return its exit status."""
        seconds = processes.WAIT_TIMEOUT if timeout is None else to_seconds(timeout)
        if not self._wait_for_exit(seconds):
            raise TimeoutError(f"the program {self.name} is still running after {format_duration(seconds)}")
        self.raise_if_failed()
        self.ending = None
        return self._process.returncode

    def stop(self) -> None:
        """Send SIGTERM, kill the program after 30 real seconds, and return once it has ended."""
        try:
            if self._begin_stop():
                with self._excuse_writes(lambda: bool(self._process.poll())):
                    self._terminate()
                    has_ended = self._wait_for_exit(processes.GRACE_PERIOD)
                if not has_ended:
                    self.ending = processes.KILLED_AFTER_GRACE
                    add_warning(self._config, f"the program {self.name} {self.ending}; make it exit at that signal")
        finally:
            self.kill()

    def kill(self) -> None:
        """Kill the program and its children, and return once it has ended."""
        if self._begin_stop():
            with self._excuse_writes(lambda: True), self._lock:
                self._cleanup.close()
            self.check()

    def _begin_stop(self) -> bool:
        """Record a failure up to now, excuse any later exit, and return whether the program is running."""
        self.check()
        self._is_stopping = True
        return not self._has_ended

    def _wait_for_exit(self, seconds: float) -> bool:
        with suppress(TimeoutExpired):
            self._process.wait(seconds)
        return self._process.returncode is not None

    if sys.platform != "win32":

        def _spawn(self, command: Sequence[str], env: dict[str, str], cleanup: ExitStack) -> None:
            # In its own group, the program's children can be killed with it, and Ctrl-C reaches only pytest.
            watchdog = cleanup.enter_context(Popen(_WATCHDOG, stdin=PIPE, process_group=0))
            self._process = cleanup.enter_context(Popen(command, env=env, stdin=DEVNULL, process_group=watchdog.pid))
            self._tree = processes.ProcessTree(self._process, watchdog.pid)
            cleanup.callback(self._tree.kill)

        def _terminate(self) -> None:
            self._tree.terminate()

    else:

        def _spawn(self, command: Sequence[str], env: dict[str, str], cleanup: ExitStack) -> None:
            variables = {name.upper(): value for name, value in env.items()}
            process = Popen(command, env=variables, stdin=DEVNULL, stdout=1, stderr=2, creationflags=CREATE_SUSPENDED)
            self._process = cleanup.enter_context(process)
            cleanup.callback(kill_job, resume_in_job(process.pid))

        def _terminate(self) -> None:
            self._process.terminate()  # Windows has no signal that another program's handler would get.
