"""Prepare the process of a script, and run the script as `python` would. Each import here slows down every start."""

from __future__ import annotations

import _thread
import atexit
import builtins
import os
import pickle
import signal
import socket
import sys
from _socket import socket as RawSocket  # noqa: N812
from collections.abc import Callable
from functools import lru_cache, partial, wraps
from importlib.machinery import SourceFileLoader
from json import dumps
from pathlib import Path
from types import ModuleType
from typing import Any

from kube32_sim.features.pacing import processes
from kube32_sim.testing.isolation.guard import Guard
from kube32_sim.testing.isolation.in_cluster import imitate_pod
from kube32_sim.testing.isolation.user_clusters import UserClusters
from kube32_sim.testing.shared_clock import stdlib
from kube32_sim.testing.shared_clock.channels import list_own_ends, name_listener
from kube32_sim.testing.shared_clock.failures import describe_failure, is_clean_exit
from kube32_sim.testing.shared_clock.follower import AnsweringThread, FollowingTimeline
from kube32_sim.testing.shared_clock.link import REPORTS_FILE, Launch, ReportKind, map_time
from kube32_sim.testing.shared_clock.sockets import find_ready, wait_for_selector
from kube32_sim.testing.shared_clock.stacks import serve_stacks
from kube32_sim.testing.shared_clock.tasks import TaskCrashes, watch_tasks
from kube32_sim.testing.shared_clock.threads import ThreadTable

if sys.platform == "linux":
    import fcntl

Report = Callable[[ReportKind, str], None]


def main() -> None:
    """Run the script or the `-m` module in `sys.argv`."""
    launch: Launch = pickle.load(sys.stdin.buffer)
    reports = os.open(launch.directory / REPORTS_FILE, os.O_WRONLY | os.O_APPEND)
    pid = os.getpid()

    def report(kind: ReportKind, text: str) -> None:
        if kind not in ("exit", "abort") or os.getpid() == pid:  # The exit status of a fork is for the script to judge.
            os.write(reports, f"{dumps([kind, text])}\n".encode())

    _end_with_parent(report)
    atexit.register(_end_descendants, pid)
    serve_stacks(launch.directory)
    _share_clock(launch, report)
    _report_destinations(report)
    _refuse_exec(report)
    if launch.isolation:
        _isolate(*launch.isolation, report)
    if settings := launch.in_cluster:
        imitate_pod(lambda: settings, launch.directory)
    sys.modules["uvloop"] = None  # type: ignore[assignment]  # kopf would choose that loop, which holds the clock.
    sys.modules["__main__"] = module = ModuleType("__main__")
    vars(module)["__builtins__"] = builtins
    del sys.argv[0]
    script = None if sys.argv[0] == "-m" else Path(sys.argv[0])
    sys.path[:0] = [str(script.resolve().parent if script else Path.cwd()), *launch.import_paths]
    try:
        if script:
            _run_script(script)
        elif problem := stdlib.run_main_module(sys.argv.pop(1)):
            report("missing-module", problem)
    except BaseException as error:
        if not is_clean_exit(error):
            kind: ReportKind = "crash" if isinstance(error, Exception) else "abort"
            report(
                "exit" if isinstance(error, SystemExit) else kind,
                describe_failure(error) + _suggest_module(error, script) + _explain_hidden_uvloop(error),
            )
        if sys.excepthook is sys.__excepthook__:
            sys.excepthook = lambda *_: None  # The test's report would show the traceback twice.
        raise


def _end_with_parent(report: Report) -> None:
    """Kill this process and its children once the pipe at its standard input closes, and give the script no input."""
    pipe = os.dup(0)
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)
    if sys.platform == "linux":
        # The kernel sends this signal even if the script is frozen, or never releases the GIL.
        fcntl.fcntl(pipe, fcntl.F_SETOWN, -os.getpgrp())
        fcntl.fcntl(pipe, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(pipe, fcntl.F_SETFL, os.O_ASYNC)
        if find_ready([pipe], (), 0):  # It has closed already.
            sys.exit(1)
    else:
        _thread.start_new_thread(_watch_parent, (pipe, report))


def _end_descendants(pid: int) -> None:
    """Kill the script's descendants as it exits. After that, pytest could not find those that have left its group."""
    if sys.platform != "win32" and os.getpid() == pid:  # A fork inherits this exit handler.
        processes.kill_descendants(processes.list_descendants(pid))


def _watch_parent(pipe: int, report: Report) -> None:
    # Windows cannot send SIGTERM to another process, so the parent writes a byte instead.
    while os.read(pipe, 1):
        signal.raise_signal(signal.SIGTERM)
        report("signalled", "")
    if sys.platform != "win32":  # There, a job object does this.
        os.killpg(0, signal.SIGKILL)


def _share_clock(launch: Launch, report: Report) -> None:
    connection: RawSocket
    if sys.platform == "win32":
        assert isinstance(launch.connection, bytes)
        connection = socket.fromshare(launch.connection)
    else:
        connection = RawSocket(fileno=int(launch.connection))
        os.set_inheritable(connection.fileno(), False)
        os.register_at_fork(after_in_child=connection.close)
    table = ThreadTable(FollowingTimeline(map_time(launch.directory)))
    table.on_thread_error = partial(_report_thread_error, report)
    tracked = AnsweringThread(table, connection)
    table.current.thread = table.threads[tracked.thread] = tracked
    report_tasks = _watch_tasks(report, check=launch.check)

    def report_and_wait(*args: Any, **named: Any) -> Any:
        report_tasks()  # A signal may end the script in this wait, without running its exit handlers.
        return wait_for_selector(*args, **named)

    atexit.register(report_tasks)
    stdlib.patch_standard_library(table, report_and_wait)
    stdlib.join_threads_at_exit(tracked)
    vars(_thread)["start_new_thread"] = stdlib.start_daemon_thread  # Scripts for MicroPython have no `threading`.


def _watch_tasks(report: Report, *, check: bool) -> Callable[[], None]:
    """Return a function that reports the first unretrieved crash of a task, or "", if that has changed."""
    reported: str | None = None

    def report_change() -> None:
        nonlocal reported
        known = reported
        # Look again after each report, because another thread may have retrieved the exception and said so first.
        while (crash := crashes.describe_first()) != known:
            known = reported = crash
            report("task", crash or "")

    crashes: TaskCrashes = TaskCrashes(
        lambda: report("crash", crashes.describe_first() or ""), report_change, check=check
    )
    watch_tasks(lambda: crashes)
    return report_change


def _report_destinations(report: Report) -> None:
    """Report the addresses of other processes to which the script tries to connect, or which it cannot resolve."""
    connect, resolve = socket.socket.connect, socket.getaddrinfo
    report_once = lru_cache(report)

    @wraps(connect)
    def report_and_connect(connection: socket.socket, address: Any) -> None:
        is_tcp = isinstance(address, tuple) and connection.type == socket.SOCK_STREAM
        if is_tcp and name_listener(address[1]) not in list_own_ends():
            report_once("destination", f"{address[0]}:{address[1]}")
        connect(connection, address)

    def resolve_or_report(host: Any, port: Any, *args: Any, **named: Any) -> Any:
        try:
            return resolve(host, port, *args, **named)
        except socket.gaierror:
            report_once("destination", f"{host}:{port}")
            raise

    socket.socket.connect = report_and_connect  # type: ignore[assignment]
    socket.getaddrinfo = resolve_or_report


def _refuse_exec(report: Report) -> None:
    """Fail a script that replaces its own program. The new one would have neither the clock nor isolation."""
    pid = os.getpid()

    def refuse(original: Callable[..., object], *args: object) -> None:
        if os.getpid() != pid:  # A fork may do this, because it holds the clock like any other child.
            original(*args)
        report("crash", "it called os.exec*(), which leaves the shared clock; to restart it, use kill() and start()")
        os._exit(1)

    vars(os).update(execv=partial(refuse, os.execv), execve=partial(refuse, os.execve))


def _isolate(clusters: UserClusters, kubeconfig: Path, report: Report) -> None:
    guard = Guard(clusters, lambda: kubeconfig, partial(report, "warning"))
    guard.remedies = (
        "If the script takes a server's address, pass kube32.url to it, as in kube32.start(SCRIPT, kube32.url). "
        + guard.remedies
    )
    guard.record_refusal = partial(report, "refusal")
    guard.backups.note_substitute = partial(report, "substitute")
    guard.backups.save_original(kubeconfig)
    guard.install()


def _run_script(path: Path) -> None:
    """Run a file in `__main__`. `runpy` would take that module away at its end, although threads may go on."""
    namespace = vars(sys.modules["__main__"])
    namespace.update(__file__=str(path), __loader__=SourceFileLoader("__main__", str(path)))
    exec(compile(path.read_bytes(), path, "exec", dont_inherit=True), namespace)


def _suggest_module(error: BaseException, script: Path | None) -> str:
    """Return a line that names `-m` if a file of a package could not import something, and otherwise ""."""
    if not (script and isinstance(error, ImportError) and script.with_name("__init__.py").exists()):
        return ""
    if error.name not in (None, script.parent.name):
        return ""
    module = f"{script.parent.name}.{script.stem}".removesuffix(".__main__")
    return f'\nhint: this file is part of a package; run it with kube32.start("-m", "{module}")'


def _explain_hidden_uvloop(error: BaseException) -> str:
    """Return a line with remedies if an import of uvloop has failed, and otherwise ""."""
    if not _is_caused_by_uvloop_import(error):
        return ""
    return (
        "\nhint: kube32.start hides uvloop, because that loop would hold the shared clock; catch the ImportError and "
        'use asyncio.run, or run the script with subprocess.Popen under @pytest.mark.kube32(clock="ticking")'
    )


def _is_caused_by_uvloop_import(error: BaseException) -> bool:
    """Check an error and its context, because a script may exit with its own advice to install uvloop."""
    missing = [each.name or "" for each in (error, error.__context__) if isinstance(each, ModuleNotFoundError)]
    return any(name.partition(".")[0] == "uvloop" for name in missing)


def _report_thread_error(report: Report, error: BaseException) -> None:
    if not isinstance(error, SystemExit):
        report("crash", describe_failure(error) + _explain_hidden_uvloop(error))
