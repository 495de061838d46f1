"""A pytest plugin that keeps the tests inside the clone away from the user's clusters.

Our own suite runs without isolation, and a test that a user saves in the clone inherits that setting. pyproject.toml
loads this plugin, because tests/conftest.py does not apply to the clone's root or to the examples.

- $KUBECONFIG leads to a server that refuses every request, except while a fixture points it at a cluster.
- The variables that select another cluster are removed.
- This process cannot open the user's kubeconfigs, and a subprocess is not given one.

Unlike isolation, this patches no socket, and never replaces a kubeconfig or a home directory that a test has chosen.
Nothing is undone when pytest ends, because threads and exit handlers outlive the tests.

These are not covered:

- A kubeconfig outside ~/.kube, its direct subdirectories and the exported $KUBECONFIG.
- A client that is given a cluster's address, or a cluster that a test adds to its fixture's kubeconfig.
- A subprocess that selects a cluster by itself, as with `env -u KUBECONFIG kubectl`.
- A subprocess whose environment the test changes before uvloop or `multiprocessing` starts it.
- A run that overrides `addopts`, which loads this plugin.
"""

import atexit
import inspect
import json
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Generator, Iterator, Mapping
from contextlib import suppress
from functools import wraps
from glob import escape, glob
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from os import environ  # Subprocesses inherit these variables even while a test has replaced `os.environ`.
from os.path import join, normpath  # A test may mock these in `os.path`.
from pathlib import Path
from socketserver import ThreadingTCPServer
from stat import S_ISREG
from subprocess import Popen
from threading import Thread
from typing import Any, NoReturn

import pytest

from kube32_sim.apimachinery.mock_defenses.unmocked import unmocked_os
from kube32_sim.apimachinery.util.threads import THREAD_NAME
from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from kube32_sim.testing.environment import HOST, is_cluster_selector
from kube32_sim.testing.isolation.defaults import set_kubeconfig_variable
from kube32_sim.testing.isolation.guard import IsolationError, _list_paths
from kube32_sim.testing.isolation.kubeconfig_files import read_urls
from kube32_sim.testing.isolation.user_clusters import split_kubeconfigs
from kube32_sim.testing.options import ISOLATE_SETTING, read_switch

ADVICE = (
    "kube32-sim's own test suite does not use isolation, and a test inside the clone inherits its settings. "
    "Here, only a client that is created inside a test with the kube32 fixture reaches the simulator. "
    "Your own tests belong in a directory outside the clone, such as ~/demo; see docs/how-to/testing.md."
)
_FILES_VARIABLE = "KUBE32_SIM_GUARDED_FILES"  # An xdist worker does not inherit the user's own $KUBECONFIG.
_POD_TOKEN = "/var/run/secrets/kubernetes.io/serviceaccount/token"
_CLIENT_NAMES = re.compile(r"(?i)kube.?config|kubectl|kubernetes[._/]|helm|kr8s|lightkube")

_refusals: list[str] = []  # since the last report


@pytest.hookimpl(wrapper=True)  # A wrapper runs before --kube32-cluster sets its own $KUBECONFIG.
def pytest_load_initial_conftests(early_config: pytest.Config) -> Generator[None]:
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
        directory = join(escape(self._home), ".kube")
        self._user_files = {
            *glob(f"{directory}/*", include_hidden=True),
            # Subdirectories also hold caches and programs.
            *filter(read_urls, glob(f"{directory}/*/*", include_hidden=True)),
            *map(os.path.realpath, split_kubeconfigs(environ.get("KUBECONFIG", ""))),
            *split_kubeconfigs(environ.get(_FILES_VARIABLE, "")),
        }
        self._url = _start_refusing_server()
        own_directory = tempfile.mkdtemp(prefix="kube32-guard-")
        atexit.register(shutil.rmtree, own_directory, ignore_errors=True)
        self._kubeconfig = join(own_directory, "kubeconfig")
        self._write_kubeconfig()

    def _write_kubeconfig(self) -> None:
        Path(self._kubeconfig).unlink(missing_ok=True)
        write_kubeconfig(Path(self._kubeconfig), Access(self._url))
        self._kubeconfig_version = _identify_file(self._kubeconfig)

    def install(self) -> None:
        environ[_FILES_VARIABLE] = os.pathsep.join(self._user_files)
        for name in filter(is_cluster_selector, list(environ)):
            del environ[name]
        set_kubeconfig_variable(self._kubeconfig, pytest.MonkeyPatch())
        self._add_audit_hook()
        self._patch_popen()

    def _add_audit_hook(self) -> None:
        """Check `os.system` and every way to open a file. Unlike a patch of `open`, the hook survives any mock."""

        def check_event(event: str, arguments: tuple[Any, ...]) -> None:
            if event == "open":
                # With a pod's token, a client can use kubernetes.default.svc without any variable.
                if self._is_forbidden(arguments[0], _POD_TOKEN):
                    _refuse(f"this test tried to open {arguments[0]}, which may lead to a real cluster")
            elif event == "os.system":
                self._check_command(arguments[0], environ)
                if self._falls_back_to_real_home(environ):
                    _refuse("os.system was called without KUBECONFIG, so its command could use ~/.kube/config")

        sys.addaudithook(check_event)

    def _patch_popen(self) -> None:
        """Check each subprocess, and set its $KUBECONFIG if it would otherwise use the real ~/.kube."""
        start = Popen.__init__
        signature = inspect.signature(start)

        @wraps(start)
        def start_guarded(process: Popen[Any], args: Any, *more: Any, **named: Any) -> None:
            args = list(args) if isinstance(args, Iterator) else args
            call = signature.bind(process, args, *more, **named)
            given = call.arguments.get("env")
            items = environ.items() if given is None else given.items()
            variables = {os.fsdecode(name): os.fsdecode(value) for name, value in items}
            if self._falls_back_to_real_home(variables):
                call.arguments["env"] = variables = variables | {"KUBECONFIG": self._kubeconfig}
            self._check_command(args, variables, os.fsdecode(call.arguments.get("cwd") or ""))
            start(*call.args, **call.kwargs)

        Popen.__init__ = start_guarded

    def _falls_back_to_real_home(self, variables: Mapping[str, str]) -> bool:
        home = variables.get("HOME", self._home)  # Without $HOME, Python finds the real one in the user database.
        return normpath(home) == normpath(self._home) and not split_kubeconfigs(variables.get("KUBECONFIG", ""))

    def _check_command(self, args: Any, variables: Mapping[str, str], directory: str = "") -> None:
        for path in (*split_kubeconfigs(variables.get("KUBECONFIG", "")), *_list_paths(args, variables)):
            if self._is_forbidden(join(directory, path)):
                _refuse(f"a subprocess was given {path}, which may lead to a real cluster")

    def _is_forbidden(self, path: Any, *more_files: str) -> bool:
        """Return whether a path leads to a file of the user's, to one of `more_files`, or to our changed kubeconfig.

        A command such as `aws eks update-kubeconfig` would add a real cluster to our kubeconfig. The user's files are
        identified anew each time, because a server or a login may replace one while the tests run.
        """
        identity = _identify_file(path)
        if identity is None or identity == self._kubeconfig_version:
            return False
        return identity in map(_identify_file, (self._kubeconfig, *self._user_files, *more_files))

    def pytest_runtest_logfinish(self) -> None:
        """Undo a test's change to our kubeconfig, which would otherwise fail the later tests."""
        if _identify_file(self._kubeconfig) != self._kubeconfig_version:
            self._write_kubeconfig()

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


def _identify_file(path: Any) -> tuple[int, ...] | None:
    """Return a value that all paths of a regular file share until it changes, or else None, even under pyfakefs."""
    with suppress(OSError, ValueError):
        status = unmocked_os.stat(path)
        if S_ISREG(status.st_mode):
            return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns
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
    """Start a server that refuses every request, and return its URL.

    An empty kubeconfig would send kubectl to localhost:8080, where `kubectl proxy` may serve a real cluster. With a
    closed port, a test that ignores kubectl's exit code would pass.
    """
    server = ThreadingTCPServer((HOST, 0), _RefusingHandler)
    server.daemon_threads = True
    name = f"{THREAD_NAME} guard"  # With another name, a wait would expect this thread to act on the cluster.
    Thread(target=server.serve_forever, kwargs={"poll_interval": None}, name=name, daemon=True).start()
    return f"http://{HOST}:{server.server_address[1]}"


class _RefusingHandler(BaseHTTPRequestHandler):
    def refuse(self) -> None:
        _refusals.append(f"a client sent {self.command} {self.path} without the kubeconfig of a fixture's cluster")
        self.rfile.read(int(self.headers.get("Content-Length", 0)))  # Unread data would reset the connection.
        code = HTTPStatus.FORBIDDEN  # Clients do not retry after this status.
        status = {"apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "message": ADVICE}
        self.send_response_only(code)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(status).encode())

    do_GET = do_HEAD = do_POST = do_PUT = do_PATCH = do_DELETE = refuse  # noqa: N815 - the base class's names
