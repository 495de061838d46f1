"""Isolate a pytest run unless it has opted out, and fail the tests that break it."""

from __future__ import annotations

import os
import re
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from functools import partial
from os import getpid  # A test may mock it in `os`.
from pathlib import Path
from threading import Thread
from typing import TYPE_CHECKING, Any

import pytest

from kube32_sim.testing.environment import HOST, write_variables
from kube32_sim.testing.isolation.address import ProcessAddress
from kube32_sim.testing.isolation.asking import AskingTests
from kube32_sim.testing.isolation.defaults import Defaults, Target, set_kubeconfig_variable
from kube32_sim.testing.isolation.guard import REMEDIES, Guard
from kube32_sim.testing.isolation.leftover_threads import LeftoverThreads, Owner
from kube32_sim.testing.isolation.libraries import ClientSettings
from kube32_sim.testing.isolation.turned_away import TurnedAwayCheck
from kube32_sim.testing.isolation.user_clusters import UserClusters, split_kubeconfigs
from kube32_sim.testing.isolation.workers import WorkerReports, WorkerSettings, watch_workers
from kube32_sim.testing.isolation.wrappers import REFUSAL
from kube32_sim.testing.options import (
    FIXTURE,
    IN_CLUSTER_SETTING,
    ISOLATE_SETTING,
    PRIVATE_HOME_SETTING,
    SESSION_FIXTURE,
    add_warning,
    read_switch,
)
from kube32_sim.testing.patch_repair import ensure_patch_repair

if TYPE_CHECKING:
    from kube32_sim.cluster.python_api.running import RunningCluster

_ISOLATION = pytest.StashKey["Isolation"]()
_UNSET_HINT = (
    "Isolation sets KUBECONFIG. If this test expects that variable to be unset, begin the test with "
    'monkeypatch.delenv("KUBECONFIG", raising=False).'
)
# Only a failure needs these patterns, so `re` compiles them on first use.
# Any project's traceback may show our own variable and its value, as part of `os.environ`.
_CLIENT_TEXT = "(?i)(?<!/)kube.?config(?!': )"
# A failed assertion about any variable shows all the others too, and their values are no evidence of a client.
_PRINTED_ENVIRONMENT = r"\benviron\(\{.*"

_running: list[Isolation] = []  # A test may run pytest again in its own process, as pytester does.
_ended: list[Isolation] = []  # The isolation of these runs lasts, because no other run has taken the process back.


def ensure_isolation(config: pytest.Config) -> Isolation:
    """Return the session's `Isolation`. The first call creates it, and begins isolation unless the setting is false."""
    if _ISOLATION not in config.stash:
        config.stash[_ISOLATION] = Isolation(config)
    return config.stash[_ISOLATION]


class Isolation:
    """A pytest plugin that begins isolation. With `kube32_isolate = false`, it only sets $KUBECONFIG."""

    def __init__(self, config: pytest.Config) -> None:
        flags = vars(config.known_args_namespace)
        runs_whole_suite = bool(flags.get("kube32_cluster") or flags.get("kube32_kind"))
        self._is_in_cluster = bool(read_switch(config, IN_CLUSTER_SETTING, default=False))
        setting = read_switch(config, ISOLATE_SETTING, default=runs_whole_suite or self._is_in_cluster or None)
        self._is_enabled = setting is not False
        if self._is_in_cluster and not self._is_enabled:
            raise pytest.UsageError(
                f"{IN_CLUSTER_SETTING} = true needs isolation, but {ISOLATE_SETTING} is false; remove one of the two, "
                f"or add -o {IN_CLUSTER_SETTING}=false to a run that tests a real cluster"
            )
        if _ended and not _running and not self._is_enabled:
            raise pytest.UsageError(
                f"{ISOLATE_SETTING} is false, but an earlier pytest.main() has isolated this process, and isolation "
                "never ends; start this run in a process of its own"
            )
        wants_private_home = read_switch(config, PRIVATE_HOME_SETTING, default=runs_whole_suite)
        self._has_private_home = self._is_enabled and bool(wants_private_home)
        self.clusters = UserClusters()
        self._config = config
        warn = partial(add_warning, config)
        self.address = ProcessAddress(warn)
        config.add_cleanup(self.address.close)
        self._fixture_clusters: dict[str, RunningCluster] = {}  # by the name of the fixture
        self._process_cluster: RunningCluster | None = None  # that of --kube32-cluster or --kube32-kind
        self._threads = LeftoverThreads(self.address, warn)
        self._defaults = Defaults(config.option, self.address, has_private_home=self._has_private_home)
        self.guard = Guard(self.clusters, lambda: self._defaults.target.kubeconfig, warn)
        self.guard.check_own_port = self._check_own_port
        self.guard.has_inherited_proxy = self._defaults.has_inherited_proxy
        self._runs_whole_suite = runs_whole_suite
        self._asking = AskingTests(self._lead_wrappers)
        self._refusals_before_test = 0  # of `_count_lost_clients`
        self._reported_wrapper_refusals = 0
        self._worker_reports = WorkerReports()
        if self._is_enabled:
            config.pluginmanager.register(self, "kube32-isolation")
            config.pluginmanager.register(self._asking, "kube32-asking-tests")
            self._begin()
        if setting is None:
            check = TurnedAwayCheck(
                config,
                count_refusals=self._count_refusals,
                has_started_cluster=lambda: self.guard.has_seen_cluster,
                has_user_cluster=self.clusters.has_any,
                has_removed_service_host=lambda: self._defaults.has_removed_service_host,
            )
            config.pluginmanager.register(check, "kube32-turned-away")

    def _count_refusals(self) -> int:
        self._read_worker_reports()
        config_commands = self._defaults.wrappers.count_config_commands() if self._defaults.wrappers else 0
        return self._count_lost_clients() + self.guard.refusal_count + self._count_wrapper_refusals() + config_commands

    def _count_lost_clients(self) -> int:
        """Count the clients that have found no cluster or no context in the simulator's kubeconfig."""
        return self.address.refusal_count + self.guard.missed_context_count

    def _count_wrapper_refusals(self) -> int:
        return self._defaults.wrappers.count_refusals() if self._defaults.wrappers else 0

    def _lead_wrappers(self, has_asked: bool) -> None:
        if self._defaults.wrappers:
            self._defaults.wrappers.choose_kubeconfig(has_asked or self._runs_whole_suite)

    def _begin(self) -> None:
        self._config.add_cleanup(partial(self._end_run, dict(os.environ)))
        _running.append(self)
        self.clusters.export_sources()
        servers = self.clusters.list_servers_by_file()
        self._serve_address()
        self._defaults.enter(self.clusters.named_kubeconfigs)
        self.guard.backups.save_original(self._defaults.target.kubeconfig)
        self._defaults.wrap_programs(servers)
        self._lead_wrappers(self._asking.has_asked)
        self._install_patches()
        ensure_patch_repair(self._config)

    def _install_patches(self) -> None:
        """Patch the process, or take over the patches from another run in it."""
        self._patching_pid = getpid()
        self._defaults.configure_later_imports()
        self.guard.patch(pytest.FixtureRequest, ["_get_active_fixturedef"], self._asking.find_fixture)
        if self._is_in_cluster:
            self._defaults.redirect_in_cluster_config()
        self.guard.install()
        self.guard.patch(Thread, ["start"], self._threads.start_thread)
        watch_workers(self.guard, self._build_worker_settings)

    def _end_run(self, earlier_variables: dict[str, str]) -> None:
        """Hand the process back to the run whose test has started this one. Any other isolation never ends."""
        _running.remove(self)
        if _running:
            # The variables come first, or the other guard would take this run's address for a cluster of the user's.
            write_variables(self._defaults.list_changed_variables(), earlier_variables)
            _running[-1]._install_patches()
            _running[-1]._defaults.resume()
        else:
            _ended.append(self)

    def _build_worker_settings(self) -> WorkerSettings:
        return WorkerSettings(
            clusters=self.clusters,
            directory=self._defaults.directory,
            target=self._defaults.target.kubeconfig,
            kubeconfig=self._defaults.current_kubeconfig,
            client=self._defaults.prepare_worker_settings(),
            is_in_cluster=self._is_in_cluster,
            has_inherited_proxy=self._defaults.has_inherited_proxy,
        )

    def _read_worker_reports(self) -> None:
        for kind, text in self._worker_reports.read_new(self._defaults.directory):
            if kind == "refusal":
                self.guard.record_refusal(text)
            else:
                add_warning(self._config, text)

    def _allow_port(self, port: int) -> None:
        self.clusters.note_bound_port(HOST, port)
        self.guard.cluster_ports.add(port)

    def _serve_address(self) -> None:
        self.address.serve()
        self._allow_port(self.address.port)  # A fork may have reserved another one.
        self.clusters.own_pids.add(getpid())

    def _check_own_port(self, port: int) -> None:
        if port == self.address.port:
            self._threads.check_current_thread()
            self.address.check_is_served()

    def get_script_settings(self) -> tuple[UserClusters, Path] | None:
        """Return the user's clusters and the simulator's kubeconfig for a script's guard, or None if it needs none."""
        return (self.clusters, self._defaults.target.kubeconfig) if self._is_enabled else None

    def prepare_in_cluster_settings(self) -> ClientSettings | None:
        """Return what `load_incluster_config` is to load in a script, or None if it is to stay as it is."""
        return self._defaults.prepare_client_settings() if self._is_in_cluster else None

    def explain_failure(self, failure: str) -> str | None:
        """Return a hint if a failure's text or output shows that a program has not found its configuration."""
        from kube32_sim.testing.isolation.failure_hints import find_hint  # Only a failure needs this module.

        could_help = {
            PRIVATE_HOME_SETTING: self._is_enabled and not self._has_private_home,
            IN_CLUSTER_SETTING: not self._is_in_cluster,
        }
        return find_hint(failure, [setting for setting, is_useful in could_help.items() if is_useful])

    def expand_home(self, text: str) -> str:
        """Make `~/` or `$HOME/` in an option or setting, such as `sqlite:~/db`, lead to the real home."""
        if not self._has_private_home:
            return text
        return re.sub(r"(?<![^:])(~|\$HOME|\$\{HOME\})(?=[/\\])", lambda _: self.clusters.home, text)

    def isolate_process(self, target: Target, cluster: RunningCluster | None = None) -> None:
        """Set a default for all tests."""
        self._defaults.use_kubeconfig(target.kubeconfig, pytest.MonkeyPatch())
        self.retarget_process(target, cluster)

    def retarget_process(self, target: Target | None, cluster: RunningCluster | None = None) -> None:
        """Set where the defaults and the process's address lead while no fixture has a cluster."""
        if self._is_enabled:
            self._process_cluster = cluster
            self._redirect_address()
            self._defaults.set_process_target(target)
            if target is not None:  # The clusters that the kind stand-in has just written to this file must last.
                self.guard.backups.save_original(target.kubeconfig)

    def allow(self, cluster: RunningCluster) -> None:
        """Allow connections to a cluster that the plugin has just started."""
        self._allow_port(cluster.engine.port)
        self._asking.note_request()

    @contextmanager
    def use_cluster(self, fixture: str, cluster: RunningCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
        """Make a fixture's cluster the default. `monkeypatch` records the changes only if isolation is disabled."""
        path = cluster.ensure_kubeconfig()
        if not self._is_enabled:
            self._defaults.use_kubeconfig(path, monkeypatch)
            yield
            return
        target = Target(path, cluster.engine.access)
        if fixture == FIXTURE and not cluster.engine.options.requires_authentication:
            # A client that this test caches must find the cluster of the next test too.
            own_url = cluster.engine.access.server
            path.write_bytes(path.read_bytes().replace(own_url.encode(), self.address.url.encode()))
            target = Target(path)
        self.guard.backups.save_original(path)
        self._fixture_clusters[fixture] = cluster
        self._redirect_address()
        try:
            with self._defaults.lead_to(target):
                yield
        finally:
            if fixture == FIXTURE:
                # A thread whose watch is about to end would reconnect at once, and reach the session's cluster.
                self._threads.end_test()
            del self._fixture_clusters[fixture]
            self._redirect_address()
        # Each new connection reads the named files again, so do not let one for each test accumulate.
        self.clusters.named_kubeconfigs.discard(str(path))
        self.guard.backups.discard_original(path)

    def _redirect_address(self) -> None:
        clusters = self._fixture_clusters
        self.address.lead_to(clusters.get(FIXTURE) or clusters.get(SESSION_FIXTURE) or self._process_cluster)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_cmdline_main(self) -> Generator[None, Any]:
        """Adjust the options, which had not been parsed when isolation began."""
        options = vars(self._config.option)
        # A report such as that of `--junitxml=~/report.xml` would be removed with the private home.
        options.update({name: self.expand_home(value) for name, value in options.items() if type(value) is str})
        self._defaults.redirect_options()
        yield

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self) -> None:
        """Undo what the imported modules have done to select a cluster."""
        chosen = self._defaults.read_changed_kubeconfig()
        self._defaults.end_collection()
        if chosen is None:
            return
        paths = split_kubeconfigs(chosen or "~/.kube/config")
        if cluster := self.clusters.find_in_files(paths):
            self._defaults.enter(paths)
            text = f"KUBECONFIG was set back, because a conftest.py or test module made it lead to {cluster}"
            add_warning(self._config, f"{text}; remove that, or set kube32_isolate = false to test a real cluster")
        else:
            set_kubeconfig_variable(chosen, pytest.MonkeyPatch())  # It may lead to the suite's own server.

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_finish(self) -> None:
        self.pytest_collection_modifyitems()  # The hooks of other plugins may have selected one since.

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self) -> Generator[None, Any]:
        self.address.leave_to_next_fork()
        yield
        self.address.serve()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None, Any]:
        self._threads.end_test()
        self._threads.owner = Owner(item.nodeid)
        is_new_fork = self._patching_pid != getpid()
        if is_new_fork:  # pytest-forked runs a test in what we have taken for a worker.
            self._install_patches()
        self._serve_address()
        self._refusals_before_test = self._count_lost_clients()
        self._reported_wrapper_refusals = self._count_wrapper_refusals()
        self.guard.has_seen_io = False
        self.guard.backups.undo_mistakes()
        self._defaults.repair()
        if is_new_fork:  # It has just been given its own files.
            self.guard.backups.save_original(self._defaults.target.kubeconfig)
        self._defaults.configure_clients(keep_loaded=True)  # The previous test may have removed a configuration.
        yield

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, request: pytest.FixtureRequest) -> Generator[None, Any]:
        """Let the threads of a fixture with a wider scope outlive the test that happens to set it up."""
        owner = self._threads.owner
        if request.scope != "function":
            self._threads.owner = None
        yield
        self._threads.owner = owner

    def pytest_fixture_post_finalizer(self) -> None:
        self._defaults.repair()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None, Any]:
        """Fail a test that tried to reach a user's cluster, even if it caught the error, skipped or was to fail."""
        self._read_worker_reports()
        message = self.guard.pop_refusals()
        if message and call.excinfo is None:
            call.excinfo = pytest.CallInfo.from_call(partial(pytest.fail, message, pytrace=False), call.when).excinfo
        report = (yield).get_result()
        if message and not (report.failed and message in report.longreprtext):
            report.longrepr = f"{message}\n\n{report.longreprtext}" if report.failed else message
            report.outcome = "failed"
            vars(report).pop("wasxfail", None)
        if (count := self._count_wrapper_refusals()) > self._reported_wrapper_refusals:
            self._reported_wrapper_refusals = count
            if report.failed:
                report.sections.append(("kube32-sim: isolation", REFUSAL))
            else:
                add_warning(self._config, REFUSAL)
        elif not message and hasattr(report.longrepr, "addsection"):
            if self._may_lack_cluster(report):
                report.longrepr.addsection("kube32-sim: isolation", f"{REMEDIES} {_UNSET_HINT}")
            elif self._is_assertion_about_kubeconfig(call):
                report.longrepr.addsection("kube32-sim: isolation", _UNSET_HINT)

    def _is_assertion_about_kubeconfig(self, call: pytest.CallInfo[None]) -> bool:
        """Return whether a failed assertion shows the variable KUBECONFIG, or the value that isolation has given it."""
        if call.excinfo is None or not call.excinfo.errisinstance(AssertionError):
            return False
        message = re.sub(_PRINTED_ENVIRONMENT, "", str(call.excinfo.value))
        return "KUBECONFIG" in message or str(self._defaults.target.kubeconfig) in message

    def _may_lack_cluster(self, report: pytest.TestReport) -> bool:
        """Return whether isolation could explain a failure."""
        if self._count_lost_clients() > self._refusals_before_test:
            return True
        # A client that misses its context fails before it connects.
        text = re.sub(_PRINTED_ENVIRONMENT, "", report.longreprtext) + report.capstdout + report.capstderr
        has_cluster = self._asking.has_asked or self._defaults.process_target is not None
        # Any connection or program could be a client, but not in a project that shows no sign of using Kubernetes.
        may_have_client = self.guard.has_seen_io and self.guard.has_seen_cluster
        return not has_cluster and (may_have_client or re.search(_CLIENT_TEXT, text) is not None)
