"""A pytest plugin that keeps the tests inside the clone away from the user's clusters.

Our own suite runs without isolation, and a test that a user saves in the clone inherits that setting. pyproject.toml
loads this plugin, because tests/conftest.py does not apply to the clone's root or to the examples.

- $KUBECONFIG leads to a server that refuses every request, except while a fixture points it at a cluster.
- The variables that select another cluster are removed.
- This process cannot open the user's kubeconfigs, and a subprocess does not get one as its default.

Unlike isolation, this patches no socket, and never replaces a kubeconfig or a home directory that a test has chosen.
Nothing is undone when pytest ends, because threads and exit handlers outlive the tests.
"""

from __future__ import annotations

import atexit
import inspect
import json
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Generator
from contextlib import suppress
from functools import wraps
from glob import escape, glob
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from os import environ  # Subprocesses inherit these variables even while a test has replaced `os.environ`.
from pathlib import Path
from socketserver import ThreadingTCPServer
from stat import S_ISREG
from subprocess import Popen
from threading import Thread
from typing import Any, NoReturn

import pytest

from kube32_sim.apimachinery.util.unmocked import unmocked_os
from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from kube32_sim.testing.environment import CLUSTER_SELECTORS, HOST
from kube32_sim.testing.isolation.defaults import set_kubeconfig_variable
from kube32_sim.testing.isolation.guard import IsolationError
from kube32_sim.testing.isolation.user_clusters import split_kubeconfigs
from kube32_sim.testing.options import ISOLATE_SETTING, read_switch

ADVICE = (
    "kube32-sim's own test suite does not use isolation, and a test inside the clone inherits its settings. "
    "Here, only a client that is created inside a test with the kube32 fixture reaches the simulator. "
    "Your own tests belong in a directory outside the clone, such as ~/demo, with a pytest.ini that sets "
    "kube32_isolate = true; see docs/how-to/testing.md."
)
_FILES_VARIABLE = "KUBE32_SIM_GUARDED_FILES"  # An xdist worker does not inherit the user's own $KUBECONFIG.
_POD_TOKEN = "/var/run/secrets/kubernetes.io/serviceaccount/token"
_CLIENT_NAMES = re.compile(r"(?i)kube.?config|kubectl|kubernetes|helm|kr8s|lightkube")

_refusals: list[str] = []  # since the last report


@pytest.hookimpl(wrapper=True)  # A wrapper runs before --kube32-cluster sets its own $KUBECONFIG.
def pytest_load_initial_conftests(early_config: pytest.Config) -> Generator[None, None, None]:
    """Install the guard, unless the command line turns on isolation, which has to read the user's kubeconfigs."""
    if read_switch(early_config, ISOLATE_SETTING, default=None) is False:
        guard = ClusterGuard()
        guard.install()
        early_config.pluginmanager.register(guard)
    return (yield)


class ClusterGuard:
    """Replaces the user's defaults, and fails each test that would have used them."""

    def __init__(self) -> None:
        self._home = os.path.expanduser("~")
        self._user_files = {
            *glob(os.path.join(escape(self._home), ".kube", "*")),
            *map(os.path.realpath, split_kubeconfigs(environ.get("KUBECONFIG", ""))),
            *split_kubeconfigs(environ.get(_FILES_VARIABLE, "")),
            _POD_TOKEN,  # With this, a client in a pod can use kubernetes.default.svc without any variable.
        }
        self._kubeconfig = _start_refusing_server()

    def install(self) -> None:
        environ[_FILES_VARIABLE] = os.pathsep.join(self._user_files)
        for name in filter(CLUSTER_SELECTORS.fullmatch, list(environ)):
            del environ[name]
        set_kubeconfig_variable(self._kubeconfig, pytest.MonkeyPatch())
        self._guard_files()
        self._guard_subprocesses()

    def _guard_files(self) -> None:
        """Add an audit hook, which sees every way to open a file, and which no mock can remove."""

        def check_event(event: str, arguments: tuple[Any, ...]) -> None:
            if event == "open" and self._is_user_file(arguments[0]):
                _refuse(f"this test tried to open {arguments[0]}, which may lead to a real cluster")

        sys.addaudithook(check_event)

    def _guard_subprocesses(self) -> None:
        """Check each subprocess's $KUBECONFIG, and set it if the program would fall back to the real ~/.kube."""
        start = Popen.__init__
        signature = inspect.signature(start)

        @wraps(start)
        def start_guarded(*args: Any, **named: Any) -> None:
            call = signature.bind(*args, **named)
            given = call.arguments.get("env")
            items = environ.items() if given is None else given.items()
            variables = {os.fsdecode(name): os.fsdecode(value) for name, value in items}
            kubeconfigs = split_kubeconfigs(variables.get("KUBECONFIG", ""))
            for path in filter(self._is_user_file, kubeconfigs):
                _refuse(f"the KUBECONFIG of a subprocess named {path}, which may lead to a real cluster")
            # Without $HOME, Python finds the real home in the user database.
            has_real_home = os.path.normpath(variables.get("HOME", self._home)) == os.path.normpath(self._home)
            if has_real_home and not kubeconfigs:
                call.arguments["env"] = variables | {"KUBECONFIG": self._kubeconfig}
            start(*call.args, **call.kwargs)

        Popen.__init__ = start_guarded

    def _is_user_file(self, path: Any) -> bool:
        """Return whether a path leads to a file of the user's. Look each time, because the user may replace one."""
        identity = _identify_file(path)
        return identity is not None and identity in map(_identify_file, self._user_files)

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_make_collect_report(self) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
        report = yield
        _amend_report(report)
        return report

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        _amend_report(report)
        return report


def _identify_file(path: Any) -> tuple[int, int] | None:
    """Return a value that all paths of a regular file share. Return None for anything else, such as /dev/null."""
    with suppress(OSError, ValueError):
        status = unmocked_os.stat(path)
        if S_ISREG(status.st_mode):
            return status.st_dev, status.st_ino
    return None


def _refuse(attempt: str) -> NoReturn:
    _refusals.append(attempt)
    raise IsolationError(f"{attempt}. {ADVICE}")


def _amend_report(report: pytest.CollectReport | pytest.TestReport) -> None:
    """Fail a test after a refusal, even if it has ignored the error, and add the advice to a client's failure."""
    if _refusals:
        report.longrepr = f"kube32-sim: {_refusals[0]}. {ADVICE}\n\n{report.longreprtext}".rstrip()
        report.outcome = "failed"
        vars(report).pop("wasxfail", None)
        _refusals.clear()
    elif report.failed and _CLIENT_NAMES.search(report.longreprtext):
        # A client that misses its context or a pod's variables fails before there is anything to refuse.
        report.sections.append(("kube32-sim: if you have added this test", ADVICE))


def _start_refusing_server() -> str:
    """Start a server that refuses every request, and return the path of its kubeconfig.

    An empty kubeconfig would send kubectl to localhost:8080, where `kubectl proxy` may serve a real cluster. With a
    closed port, a test that ignores kubectl's exit code would pass.
    """
    server = ThreadingTCPServer((HOST, 0), _RefusingHandler)
    server.daemon_threads = True
    Thread(target=server.serve_forever, kwargs={"poll_interval": None}, name="cluster-guard", daemon=True).start()
    directory = tempfile.mkdtemp(prefix="kube32-guard-")
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    return str(write_kubeconfig(Path(directory, "kubeconfig"), Access(f"http://{HOST}:{server.server_address[1]}")))


class _RefusingHandler(BaseHTTPRequestHandler):
    def refuse(self) -> None:
        _refusals.append(f"a client sent {self.command} {self.path} with the default kubeconfig, which has no cluster")
        self.rfile.read(int(self.headers.get("Content-Length", 0)))  # Unread data would reset the connection.
        code = HTTPStatus.FORBIDDEN  # Clients do not retry after this status.
        status = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "message": ADVICE}
        self.send_response_only(code)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(status).encode())

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = refuse  # noqa: N815 - the base class's names
