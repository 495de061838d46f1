"""Start, watch and stop the process of a script."""

from __future__ import annotations

import os
import pickle
import socket
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, suppress
from io import FileIO  # A test may have mocked `open`, or any function that is imported by name here.
from json import loads
from pathlib import Path
from shutil import rmtree
from subprocess import PIPE, Popen
from tempfile import mkdtemp
from threading import Event, RLock

import pytest

import kube32_sim
from kube32_sim.apimachinery.mock_defenses.unmocked import timedelta
from kube32_sim.apimachinery.util.durations import format_duration, to_seconds
from kube32_sim.apimachinery.util.usage_errors import UsageValueError
from kube32_sim.testing.clusters import excuse_closed_writes
from kube32_sim.testing.executables.lookup import describe_locations, find_file
from kube32_sim.testing.isolation.plugin import ensure_isolation
from kube32_sim.testing.options import add_warning
from kube32_sim.testing.processes import (
    EXIT_REMEDY,
    GRACE_PERIOD,
    KILLED_AFTER_GRACE,
    WAIT_TIMEOUT,
    describe_failed_exit,
)
from kube32_sim.testing.shared_clock.channels import name_listener, send_without_delay
from kube32_sim.testing.shared_clock.driver import Driver
from kube32_sim.testing.shared_clock.link import REPORTS_FILE, Launch, ReportKind, ScriptLink
from kube32_sim.testing.shared_clock.sockets import open_socket_pair
from kube32_sim.testing.shared_clock.threads import POLL_SECONDS, Wait
from kube32_sim.testing.shared_clock.timeline import get_real_time

if sys.platform == "win32":
    from kube32_sim.testing.windows_jobs import CREATE_SUSPENDED, kill_job, resume_in_job
else:
    from kube32_sim.testing.processes import ProcessTree

__tracebackhide__ = True

# The child must import this copy of the package, which may be only on pytest's path. time-machine would import pytest
# if it could, which takes several times as long as the rest of the start.
_BOOTSTRAP = "; ".join(
    (
        "import sys",
        f"sys.path.insert(0, {str(Path(kube32_sim.__file__).parents[1])!a})",
        "import kube32_sim",
        "del sys.path[0]",
        "sys.modules['pytest'] = None",
        f"from {__package__}.script_main import main",
        "del sys.modules['pytest']",
        "main()",
    )
)


def find_script(name: str, root: Path) -> Path:
    """Look for a script in the current directory, as `python` would, and in pytest's root directory."""
    if name.startswith("-"):
        raise UsageValueError(f'cannot start {name}: pass the path of a script, or "-m" and then the name of a module')
    if path := find_file(name, root):
        return path
    remedy = "" if Path(name).suffix == ".py" else f'; to run a module, call start("-m", "{Path(name).name}")'
    raise UsageValueError(f"cannot start {name}: there is no script at {describe_locations(name, root)}{remedy}")


class RunningScript:
    """A Python process that shares the clock. It writes to pytest's own output streams, so pytest captures that.

    Args:
        arguments: What would follow `python` in a command.
        check: Whether an exit status other than 0, a signal or a task's unretrieved exception is a failure.
        on_failure: Is called in any thread once `failure` has been set.

    Attributes:
        failure: Describes how the script has first failed, until a test has reported that.
        missing_module: Python's reason, if it could not find the module of `-m`.
    """

    def __init__(
        self,
        driver: Driver,
        config: pytest.Config,
        *,
        arguments: Sequence[str],
        env: Mapping[str, str],
        check: bool,
        on_failure: Callable[[], None],
    ) -> None:
        self.name = arguments[1] if arguments[0] == "-m" else Path(arguments[0]).name
        self.failure: str | None = None
        self.missing_module: str | None = None
        self._ending: str | None = None
        self._task_crash = ""  # The script may still retrieve it.
        self._driver = driver
        self._config = config
        self._isolation = ensure_isolation(config)
        self._on_failure = on_failure
        self._checks_exit = check
        self._has_failed = self._is_stopping = self._is_signalled = False
        self._first_destination: str | None = None
        self._has_found_test = False  # whether it has connected to the pytest process, or to another script
        self._has_ended = Event()
        self._lock = RLock()
        self._partial_report = b""
        with ExitStack() as cleanup, driver.table.use_real_waits():
            self._launch(arguments, env, cleanup)
            self._cleanup = cleanup.pop_all()
        driver.add_script(self.link)

    def __repr__(self) -> str:
        return f"<program {self.name}>"

    def _launch(self, arguments: Sequence[str], env: Mapping[str, str], cleanup: ExitStack) -> None:
        directory = Path(mkdtemp(prefix="kube32-script-"))
        cleanup.callback(rmtree, directory, ignore_errors=True)
        self._reports = cleanup.enter_context(FileIO(directory / REPORTS_FILE, "w+"))
        own_end, far_end = ends = open_socket_pair()
        for end in ends:
            send_without_delay(end)
            cleanup.callback(end.close)
        # With -P, a file such as operator.py in the current directory cannot replace a module that we import.
        connection = self._spawn(["-u", "-P", "-c", _BOOTSTRAP, *arguments], {**os.environ, **env}, far_end)
        cleanup.enter_context(self._process)
        cleanup.callback(self._kill_processes)
        self._isolation.clusters.own_pids.add(self._process.pid)
        cleanup.callback(self._isolation.clusters.own_pids.discard, self._process.pid)
        self.link = ScriptLink(own_end, directory, name=self.name, pid=self._process.pid, check=self.check)
        cleanup.callback(self.link.close)
        self._driver.share_time(self.link)
        import_paths = list(map(str, self._config.getini("pythonpath")))
        launch = Launch(
            directory,
            connection,
            import_paths,
            isolation=self._isolation.get_script_settings(),
            in_cluster=self._isolation.prepare_in_cluster_settings(),
            check=self._checks_exit,
        )
        self._write(pickle.dumps(launch))

    def _write(self, data: bytes) -> None:
        assert self._process.stdin is not None
        with suppress(OSError, ValueError):  # The script has exited.
            self._process.stdin.write(data)

    def check(self) -> None:
        """Act on the script's new reports, and on its exit."""
        with self._lock:
            if self._has_ended.is_set():
                return
            status = self._process.poll()  # Ask first, so that the reports of a script that has exited are complete.
            *lines, self._partial_report = (self._partial_report + self._reports.readall()).split(b"\n")
            for line in lines:
                self._handle_report(*loads(line))
            if status is None:
                return
            if self._task_crash:
                self._fail(self._task_crash, is_from_before_stop=True)
            if status != 0:
                self._fail_for_exit(describe_failed_exit(status))
            if not self._has_failed and not self._is_stopping:
                self._ending = f"has exited by itself, with status {status}"
            self._cleanup.close()
            self._has_ended.set()
            self._driver.remove_script(self.link)

    def _handle_report(self, kind: ReportKind, text: str) -> None:
        match kind:
            case "crash" if self._is_stopping:
                add_warning(self._config, f"the program {self.name} crashed while it was being stopped:\n{text}")
            case "crash" | "abort":
                self._fail(text)
            case "task":
                # A crash that is first reported during the stop may be a result of it.
                self._task_crash = "" if self._is_stopping else text
            case "exit":
                self._fail_for_exit(text)
            case "destination":
                self._first_destination = self._first_destination or text
                self._has_found_test |= self._driver.is_shared([name_listener(text.rpartition(":")[2])])
            case "missing-module":
                self.missing_module = text
                self._fail(text)
            case "refusal":
                self._isolation.guard.record_refusal(text)
            case "substitute":
                self._isolation.guard.backups.note_substitute(text)
            case "warning":
                add_warning(self._config, text)
            case "signalled":
                self._is_signalled = True

    def _fail(self, reason: str, *, is_from_before_stop: bool = False) -> None:
        if not self._has_failed and (is_from_before_stop or not self._is_stopping):
            self._has_failed = True
            self.failure = f"the program {self.name} failed:\n{reason}"
            self._on_failure()

    def _fail_for_exit(self, reason: str) -> None:
        if self._checks_exit:
            self._fail(f"{reason}\n{EXIT_REMEDY}")

    def list_observations(self) -> list[str]:
        """Return what the script has done that is no failure, but may explain one of the test."""
        lines = [f"the program {self.name} {self._ending}"] if self._ending else []
        if self._first_destination and not self._has_found_test:
            lines.append(
                f"hint: the program {self.name} tried to connect to {self._first_destination}, and never to the "
                "cluster, whose port differs in each run; pass kube32.url to it, or let it load its kubeconfig"
            )
        return lines

    def wait(self, timeout: str | float | timedelta | None = None) -> int:
        """Wait in cluster time until the script has ended, and return its exit status."""
        seconds = WAIT_TIMEOUT if timeout is None else to_seconds(timeout)
        with self._driver.allow_skipping():
            has_ended = self._has_ended.wait(seconds)
        if not has_ended:
            raise TimeoutError(f"the program {self.name} is still running after {format_duration(seconds)}")
        self._ending = None
        if self.failure:
            pytest.fail(self.failure, pytrace=False)
        return self._process.returncode

    def stop(self) -> None:
        """Send SIGTERM, kill the script after 30 seconds of cluster time, and return once it has ended."""
        try:
            if self._begin_stop():
                with excuse_closed_writes(self._config, self._was_killed):
                    self._terminate()
                    with self._driver.allow_skipping():
                        has_ended = self._has_ended.wait(GRACE_PERIOD)
                if not has_ended:
                    self._ending = KILLED_AFTER_GRACE
                    add_warning(self._config, f"the program {self.name} {self._ending}; make it exit at that signal")
        finally:
            self.kill()

    def kill(self) -> None:
        """Kill the script and its children, and return once it has ended."""
        if self._begin_stop():
            with excuse_closed_writes(self._config, lambda: True):
                self._kill_processes()
                self._process.wait()
            self.check()

    def _was_killed(self) -> bool:
        """Return whether a signal has ended the script, and not its own handler."""
        return (self._process.poll() or 0) < 0

    def _begin_stop(self) -> bool:
        """Record the failures up to now, excuse any later exit, and return whether the script is running."""
        self.check()
        self._is_stopping = True
        return not self._has_ended.is_set()

    if sys.platform != "win32":

        def _spawn(self, arguments: list[str], env: dict[str, str], far_end: socket.socket) -> int | bytes:
            # In its own group, the script's children can be killed with it, and Ctrl-C reaches only pytest.
            descriptor = far_end.fileno()
            self._process = Popen(
                [sys.executable, *arguments], bufsize=0, env=env, stdin=PIPE, pass_fds=[descriptor], process_group=0
            )
            self._tree = ProcessTree(self._process, self._process.pid)
            far_end.close()
            return descriptor

        def _terminate(self) -> None:
            self._tree.terminate()

        def _kill_processes(self) -> None:
            self._tree.kill()

    else:

        def _spawn(self, arguments: list[str], env: dict[str, str], far_end: socket.socket) -> int | bytes:
            # A virtual environment's python.exe only launches the interpreter. Bypass it, as multiprocessing does.
            interpreter = vars(sys)["_base_executable"]
            if interpreter != sys.executable:
                env["__PYVENV_LAUNCHER__"] = sys.executable
            self._process = Popen(
                [interpreter, *arguments],
                bufsize=0,
                env={name.upper(): value for name, value in env.items()},
                stdin=PIPE,
                stdout=1,
                stderr=2,
                creationflags=CREATE_SUSPENDED,
            )
            self._job = resume_in_job(self._process.pid)
            with far_end:
                return far_end.share(self._process.pid)

        def _terminate(self) -> None:
            """Make the script raise SIGTERM itself, and hold the clock until it has."""
            self._write(b"\0")
            end = get_real_time() + GRACE_PERIOD
            while not (self._is_signalled or self._has_ended.is_set()) and get_real_time() < end:
                Wait().block(POLL_SECONDS)
                self.check()

        def _kill_processes(self) -> None:
            kill_job(self._job)
