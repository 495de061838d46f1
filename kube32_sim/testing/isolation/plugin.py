"""Begin isolation when a pytest run needs it, and fail the tests that break it."""

from __future__ import annotations

import os
import re
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from kube32_sim.testing.isolation.defaults import Defaults, Target, set_kubeconfig_variable, use_kubeconfig
from kube32_sim.testing.isolation.guard import REMEDIES, Guard
from kube32_sim.testing.isolation.user_clusters import NOWHERE_ADDRESS, UserClusters, split_kubeconfigs
from kube32_sim.testing.options import (
    FIXTURE,
    ISOLATE_SETTING,
    PRIVATE_HOME_SETTING,
    SESSION_FIXTURE,
    add_warning,
    read_switch,
)

if TYPE_CHECKING:
    from kube32_sim.cluster.python_api import BlockingCluster

_ISOLATION = pytest.StashKey["Isolation"]()
_IS_ISOLATED = "kube32_is_isolated"  # An xdist worker sets this in its reports and in its final output.
_AUTO_ADVICE = (
    " Also set kube32_isolate = true, because the default, auto, does not protect code that runs at import, or a run "
    "that collects no test with a kube32 fixture."
)


def ensure_isolation(config: pytest.Config) -> Isolation:
    """Return the session's `Isolation`. The first call creates it, and begins isolation if the setting is true."""
    if _ISOLATION not in config.stash:
        config.stash[_ISOLATION] = Isolation(config)
    return config.stash[_ISOLATION]


def _has_cluster_fixture(item: pytest.Item) -> bool:
    return not {FIXTURE, SESSION_FIXTURE, f"{FIXTURE}_factory"}.isdisjoint(getattr(item, "fixturenames", ()))


class Isolation:
    """A pytest plugin that begins isolation. With `kube32_isolate = false`, it only sets $KUBECONFIG."""

    def __init__(self, config: pytest.Config) -> None:
        flags = vars(config.known_args_namespace)
        runs_whole_suite = bool(flags.get("kube32_cluster") or flags.get("kube32_kind"))
        setting = read_switch(config, ISOLATE_SETTING, default=runs_whole_suite or None)
        self._is_enabled = setting is not False
        wants_private_home = read_switch(config, PRIVATE_HOME_SETTING, default=runs_whole_suite)
        self._has_private_home = self._is_enabled and bool(wants_private_home)
        self.clusters = UserClusters()
        self._config = config
        self._defaults = Defaults(config.option, has_private_home=self._has_private_home)
        self.guard = Guard(self.clusters, lambda: self._defaults.target.kubeconfig, partial(add_warning, config))
        self.guard.first_advice = _AUTO_ADVICE if setting is None else ""
        self._has_begun = False
        self._items: list[pytest.Item] = []  # including those that are deselected later
        if self._is_enabled:
            config.pluginmanager.register(self, "kube32-isolation")
        if setting:
            self._begin()

    def _begin(self) -> None:
        if self._is_enabled and not self._has_begun:
            self._has_begun = True
            self.clusters.refresh()
            self.clusters.export_sources()
            self._defaults.enter(self.clusters.named_kubeconfigs)
            self.guard.install()

    def get_script_settings(self) -> tuple[UserClusters, Path] | None:
        """Return the user's clusters and the simulator's kubeconfig for a script's guard, or None if it needs none."""
        return (self.clusters, self._defaults.target.kubeconfig) if self._has_begun else None

    def expand_home(self, text: str) -> str:
        """Make `~/` or `$HOME/` in an option or setting, such as `sqlite:~/db`, lead to the real home."""
        if not self._has_private_home:
            return text
        return re.sub(r"(?<![^:])(~|\$HOME|\$\{HOME\})(?=[/\\])", lambda _: self.clusters.home, text)

    def isolate_process(self, target: Target) -> None:
        """Set a default for all tests."""
        use_kubeconfig(target.kubeconfig, pytest.MonkeyPatch())
        self.retarget_process(target)

    def retarget_process(self, target: Target | None) -> None:
        """Set where the defaults lead while no fixture has a cluster. None means nowhere."""
        if self._has_begun:
            self._defaults.set_process_target(target)
            if target is not None:  # The clusters that the kind stand-in has just written to this file must last.
                self.guard.backups.discard(str(target.kubeconfig))

    def allow(self, cluster: BlockingCluster) -> None:
        """Allow connections to a cluster that the plugin has just started, and begin isolation if necessary."""
        self.clusters.note_bound_port("127.0.0.1", cluster.port)
        self.guard.cluster_ports.add(cluster.port)
        self._begin()
        if self._has_begun:
            self.guard.install()  # Starting the first cluster has imported uvloop, which must be guarded too.

    @contextmanager
    def use_cluster(self, cluster: BlockingCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
        """Make a fixture's cluster the default. `monkeypatch` records the changes only if isolation is disabled."""
        if self._is_enabled:
            with self._defaults.lead_to(Target(cluster.kubeconfig, cluster.cluster.access)):
                yield
            # Each new connection reads the named files again, so do not let one for each test accumulate.
            self.clusters.named_kubeconfigs.discard(str(cluster.kubeconfig))
        else:
            use_kubeconfig(cluster.kubeconfig, monkeypatch)
            yield

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_cmdline_main(self) -> Generator[None, Any, None]:
        """Adjust the options, which had not been parsed if isolation began earlier."""
        options = vars(self._config.option)
        # A report such as that of `--junitxml=~/report.xml` would be removed with the private home.
        options.update({name: self.expand_home(value) for name, value in options.items() if type(value) is str})
        if self._has_begun:
            self._defaults.redirect_options()
        yield

    def pytest_collectstart(self) -> None:
        """Note what the previous module has selected, because nothing watches the variables before isolation begins."""
        self.clusters.note_variables(os.environ)

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        self._items.append(item)

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self) -> None:
        """Begin isolation if a test needs it, and undo what the imported modules have done to select a cluster."""
        items = (item for item in self._items if _has_cluster_fixture(item) or item.get_closest_marker(FIXTURE))
        if not self._has_begun and next(items, None) is None:
            return
        chosen = self._defaults.read_changed_kubeconfig()
        self._begin()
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
        self.pytest_collection_modifyitems()  # Other plugins may have added markers or fixtures since.
        getattr(self._config, "workeroutput", {})[_IS_ISOLATED] = self._has_begun

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Isolate xdist's main process, which collects nothing but runs the exit handlers of a conftest.py."""
        if getattr(report, _IS_ISOLATED, False):
            self._begin()

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        """Isolate xdist's main process even if all tests were deselected, so that no report has arrived."""
        if getattr(node, "workeroutput", {}).get(_IS_ISOLATED):
            self._begin()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_setup(self) -> Generator[None, Any, None]:
        if self._has_begun:
            self.guard.has_seen_io = False
            self.guard.backups.undo_mistakes()
            self._defaults.repair()
            # The suite may have imported more libraries since the last test.
            self.guard.install()
            self._defaults.configure_clients(keep_loaded=True)
        yield

    def pytest_fixture_post_finalizer(self) -> None:
        if self._has_begun:
            self._defaults.repair()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
        """Fail a test that tried to reach a user's cluster, even if it caught the error, skipped or was to fail."""
        message = self.guard.pop_refusals()
        if message and call.excinfo is None:
            call.excinfo = pytest.CallInfo.from_call(partial(pytest.fail, message, pytrace=False), call.when).excinfo
        report = (yield).get_result()
        if message and not (report.failed and message in report.longreprtext):
            report.longrepr = f"{message}\n\n{report.longreprtext}" if report.failed else message
            report.outcome = "failed"
            vars(report).pop("wasxfail", None)
        if self._has_begun:
            setattr(report, _IS_ISOLATED, True)
            if not message and hasattr(report.longrepr, "addsection") and self._may_lack_cluster(item, report):
                report.longrepr.addsection(
                    "kube32-sim: isolation",
                    f"The defaults lead to a fixture's cluster, or else nowhere ({NOWHERE_ADDRESS}). {REMEDIES}",
                )

    def _may_lack_cluster(self, item: pytest.Item, report: pytest.TestReport) -> bool:
        """Return whether isolation could explain a failure."""
        text = report.longreprtext + report.capstdout + report.capstderr
        if re.search(rf"{NOWHERE_ADDRESS}\b", text):
            return True
        # A test may hide kubectl's output, and a client that misses its context fails before it connects.
        has_cluster = _has_cluster_fixture(item) or self._defaults.process_target is not None
        return not has_cluster and (self.guard.has_seen_io or bool(re.search("(?i)kube.?config", text)))
