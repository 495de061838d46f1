"""The pytest plugin that `--kube32-kind` registers, which installs the stand-in and carries out its commands."""

from __future__ import annotations

import atexit
import json
import os
import shlex
import shutil
import socket
import sys
import tempfile
import threading
from argparse import Namespace
from collections.abc import Generator
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from kube32_sim.apimachinery.mock_defenses.fake_files import PYFAKEFS_REFUSAL, is_pyfakefs_active
from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.client.kubeconfig import Access, build_kubeconfig, save_kubeconfig
from kube32_sim.options import OptionError
from kube32_sim.options.platforms import require_posix
from kube32_sim.testing.clusters import FixtureCluster, start_cluster
from kube32_sim.testing.isolation.defaults import Target
from kube32_sim.testing.isolation.plugin import ensure_isolation
from kube32_sim.testing.kind import command
from kube32_sim.testing.kind.bootstrap import bootstrap
from kube32_sim.testing.kind.command import KindError
from kube32_sim.testing.kind.config import DEFAULT_NAME, plan_cluster
from kube32_sim.testing.kind.kubeconfigs import edit_kubeconfig
from kube32_sim.testing.options import SESSION_FIXTURE, SUITE_PLUGIN, add_warning, wants_shared_clock

KIND_VERSION = "0.32.0"
_OPTIONS = {"profile": "kubernetes", "tls_self_signed": True, "nodes": 0}
_MAX_TEMP_DIR_LENGTH = 70  # The path of a Unix socket is limited to 104 bytes on macOS.


class _Reply(NamedTuple):
    output: str = ""
    notice: str = ""  # for standard error, unless the command is quiet
    error: str = ""


class _KindCluster(NamedTuple):
    cluster: FixtureCluster
    access: Access
    nodes: list[str]


class KindStandIn:
    """Serves `kind` commands, one at a time, from before any conftest.py is imported until the process exits."""

    def __init__(self, config: pytest.Config) -> None:
        try:
            require_posix("--kube32-kind")
        except OptionError as error:
            raise pytest.UsageError(str(error)) from None
        self._config = config
        self._isolation = ensure_isolation(config)
        # An empty kubeconfig would not do, because clients then fall back to localhost:8080.
        self._placeholder = self._isolation.address.kubeconfig_text
        self._clusters: dict[str, _KindCluster] = {}
        self._unchecked: list[FixtureCluster] = []  # whose background errors have not been raised
        self._warned_about: set[str] = set()

        # Only this user can enter the directory, and so reach the socket. It outlives the suite's exit handlers, whose
        # `kind delete cluster` would otherwise find the real kind.
        parent = "/tmp" if len(tempfile.gettempdir()) > _MAX_TEMP_DIR_LENGTH else None
        self._directory = Path(tempfile.mkdtemp(prefix="kube32-kind-", dir=parent))
        atexit.register(shutil.rmtree, self._directory, ignore_errors=True)
        self._default_kubeconfig = self._directory / "kubeconfig"
        if not config.known_args_namespace.kube32_cluster:
            self._default_kubeconfig.write_text(self._placeholder)
            self._isolation.isolate_process(Target(self._default_kubeconfig))
        self._program = self._install_program()

    def _install_program(self) -> Path:
        listener = socket.create_server(str(self._directory / "socket"), family=socket.AF_UNIX)
        threading.Thread(target=self._serve, args=[listener], name="kube32-sim kind", daemon=True).start()
        words = shlex.join([sys.executable, "-I", "-S", command.__file__, listener.getsockname()])
        program = self._directory / "kind"
        program.write_text(f'#!/bin/sh\nexec {words} "$@"\n')
        program.chmod(0o700)
        # The shell would silently skip a program that it cannot run, and find the real kind.
        if not os.access(program, os.X_OK):
            raise pytest.UsageError(f"--kube32-kind: cannot run {program}; set TMPDIR to a directory without noexec")
        os.environ["PATH"] = os.pathsep.join([str(self._directory), *os.get_exec_path()])
        return program

    @pytest.hookimpl(tryfirst=True)
    def pytest_configure(self, config: pytest.Config) -> None:
        """Make pytest-kind use the stand-in. It ignores PATH, and would download the real kind."""
        if getattr(config.option, "kind_bin", "") is None:
            config.option.kind_bin = str(self._program)
            # Suites such as kr8s's construct a KindCluster themselves, and that class does not read the option.
            if module := sys.modules.get("pytest_kind.cluster"):
                module.KindCluster.ensure_kind = lambda cluster: setattr(cluster, "kind_path", self._program)

    @pytest.hookimpl(trylast=True)
    def pytest_runtest_teardown(self, nextitem: pytest.Item | None) -> None:
        for cluster in [cluster for cluster in self._unchecked if cluster.running.is_closed or nextitem is None]:
            self._unchecked.remove(cluster)
            cluster.running.raise_background_errors()

    @pytest.hookimpl(hookwrapper=True)
    def pytest_unconfigure(self) -> Generator[None, Any]:
        yield
        while self._clusters:
            self._clusters.popitem()[1].cluster.running.close()

    def _serve(self, listener: socket.socket) -> None:
        while True:
            # A command may be killed before it has read its reply.
            with suppress(OSError), listener.accept()[0] as connection, connection.makefile() as lines:
                try:
                    reply = self._run(Namespace(**json.loads(lines.readline())))
                except Exception as error:  # The command reports it, and this thread must survive to serve the next.
                    reply = _Reply(error=str(error) or repr(error))
                connection.sendall(json.dumps(reply).encode())

    def _run(self, request: Namespace) -> _Reply:
        name = request.name or DEFAULT_NAME
        match request.command:
            case "version":
                return _Reply(KIND_VERSION if request.quiet else f"kind v{KIND_VERSION} kube32-sim {sys.platform}")
            case "create cluster":
                return self._create(request)
            case "delete cluster":
                return self._delete(name, request.kubeconfigs)
            case "get clusters":
                return _Reply("\n".join(sorted(self._clusters)), "" if self._clusters else "No kind clusters found.")
            case "get nodes":
                clusters = [cluster for key, cluster in self._clusters.items() if request.all_clusters or key == name]
                nodes = "\n".join(node for cluster in clusters for node in cluster.nodes)
                return _Reply(nodes, "" if nodes else f'No kind nodes found for cluster "{name}".')
            case _ if name not in self._clusters:
                raise KindError(f'no nodes found for cluster "{name}"; create it with "kind create cluster"')
            case "get kubeconfig":
                return _Reply(yamltext.dumps(build_kubeconfig(self._clusters[name].access, f"kind-{name}")))
            case "export kubeconfig":
                return self._export(name, request.kubeconfigs)
            case "export logs":
                directory = request.directory or tempfile.mkdtemp(dir=self._directory)
                os.makedirs(directory, exist_ok=True)
                return _Reply(directory)
            case _:  # Simulated nodes have every image, so there is nothing to load.
                return _Reply()

    def _create(self, request: Namespace) -> _Reply:
        if is_pyfakefs_active():
            raise KindError(PYFAKEFS_REFUSAL)
        plan = plan_cluster(request)
        if plan.name in self._clusters:
            raise KindError(f'node(s) already exist for a cluster with the name "{plan.name}"')
        kubeconfig = Path(tempfile.mkdtemp(dir=self._directory), "kubeconfig")
        # Like `kube32_session`, these clusters are configured by settings, so their errors need the same hints.
        # A process can follow only one shared clock, and the others would stand still.
        options = {**_OPTIONS, "clock": "ticking"} if wants_shared_clock(self._config) else _OPTIONS
        cluster = start_cluster(self._config, SESSION_FIXTURE, [options], kubeconfig, kind_name=plan.name)
        try:
            access = bootstrap(cluster.handle, plan.nodes)
            self._clusters[plan.name] = _KindCluster(cluster, access, [node.name for node in plan.nodes])
            reply = self._export(plan.name, request.kubeconfigs)
        except BaseException:
            self._clusters.pop(plan.name, None)
            cluster.running.close()
            raise
        self._unchecked.append(cluster)
        if ignored := [item for item in plan.ignored if item not in self._warned_about]:
            self._warned_about.update(ignored)
            add_warning(self._config, f"kind create cluster: ignored {', '.join(ignored)}")
        return reply

    def _export(self, name: str, kubeconfigs: list[str]) -> _Reply:
        path = next(filter(os.path.isfile, kubeconfigs), kubeconfigs[-1])
        # Skipping the file would not be safe: the suite would go on to use the cluster that the file selects.
        if self._belongs_to_user(path):
            raise KindError(f"{path} is your own kubeconfig, which is never written; choose another with --kubeconfig")
        edit_kubeconfig(Path(path), f"kind-{name}", self._clusters[name].access, placeholder=self._placeholder)
        # The kubeconfig in the private home is a copy of the default one, so a choice must be made there to last.
        self._update_default(name, self._clusters[name].access, selects=Path(path) == Path.home() / ".kube/config")
        return _Reply(notice=f'Set kubectl context to "kind-{name}"')

    def _delete(self, name: str, kubeconfigs: list[str]) -> _Reply:
        if name in self._clusters:  # Otherwise, an entry of that name may be that of a real cluster.
            self._clusters.pop(name).cluster.running.close()
            for path in kubeconfigs:
                if not self._belongs_to_user(path):
                    edit_kubeconfig(Path(path), f"kind-{name}", None, placeholder=self._placeholder)
        self._update_default(name, None)
        return _Reply(notice=f'Deleting cluster "{name}" ...')

    def _belongs_to_user(self, path: str) -> bool:
        """Return whether a file is the user's kubeconfig. A suite may point $KUBECONFIG at a file for kind to write."""
        clusters = self._isolation.clusters
        is_initial = os.path.realpath(path) in map(os.path.realpath, clusters.initial_kubeconfigs)
        return is_initial or clusters.find_in_files([path]) is not None

    def _update_default(self, name: str, access: Access | None, *, selects: bool = False) -> None:
        """Add a cluster to the default kubeconfig or remove it, and make the other defaults follow the current context.

        This file lists every cluster, because a suite may prefer the $KUBECONFIG that we export to its own file.
        """
        suite = self._config.pluginmanager.get_plugin(SUITE_PLUGIN)
        path = suite.cluster.running.ensure_kubeconfig() if suite else self._default_kubeconfig
        content = edit_kubeconfig(path, f"kind-{name}", access, placeholder=self._placeholder, selects=selects)
        if not path.is_file():
            return  # An exit handler has run kind after the end of --kube32-cluster.
        if not content.get("contexts"):
            path.write_text(self._placeholder)
        elif (suite or access) and not content.get("current-context"):
            # Select the cluster of --kube32-cluster, or else the new one. Otherwise, kubectl would try localhost:8080.
            content["current-context"] = content["contexts"][0 if suite else -1]["name"]
            save_kubeconfig(path, content)
        current = self._clusters.get(content.get("current-context", "").removeprefix("kind-"))
        suite_cluster = suite.cluster.running if suite else None
        selected = current.cluster.running if current else suite_cluster
        target = Target(path, selected.engine.access if selected else None)
        self._isolation.retarget_process(target, suite_cluster or selected)
