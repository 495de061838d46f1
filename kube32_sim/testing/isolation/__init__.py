"""Keep a pytest process that uses a simulated cluster away from the user's own clusters.

This protects against mistakes, and is not a sandbox. `defaults` makes everything from which clients pick a cluster lead
to the simulator, and `connections` refuses to reach the user's clusters. `Isolation` decides when both begin. They
never end, because threads, exit handlers and shared fixtures outlive a test.
"""

from __future__ import annotations

import re
from collections.abc import Generator
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from kube32_sim.testing.isolation.connections import NOWHERE_ADDRESS, REMEDIES, ConnectionGuard
from kube32_sim.testing.isolation.defaults import Defaults, Target, use_kubeconfig
from kube32_sim.testing.options import FIXTURE, SESSION_FIXTURE, add_warning, read_isolate_setting

if TYPE_CHECKING:
    from kube32_sim.cluster.sync import BlockingCluster

_ISOLATION = pytest.StashKey["Isolation"]()
_IS_ISOLATED = "kube32_is_isolated"  # An xdist worker sets this in its reports and in its final output.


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
        setting = read_isolate_setting(config)
        self.guard = ConnectionGuard(before_subprocess=self._reclaim_from_other_cluster)
        self._config = config
        self._defaults = Defaults(config.option)
        self._is_enabled = setting is not False
        self._has_begun = False
        self._items: list[pytest.Item] = []  # including those that are deselected later
        if self._is_enabled:
            config.pluginmanager.register(self, "kube32-isolation")
        if setting is True:
            self._begin()
            self.guard.follows_environment = True

    def _begin(self) -> None:
        if self._is_enabled and not self._has_begun:
            self._has_begun = True
            self._isolate()

    def _isolate(self) -> None:
        """Protect the clusters that the environment names now, and replace the defaults."""
        self.guard.note_sources()
        self.guard.install()
        self._defaults.enter(self.guard.kubeconfigs)
        self.guard.export_sources()

    def isolate_process(self, target: Target, *, is_fixed: bool) -> None:
        """Begin isolation with a default for all tests. If it `is_fixed`, a conftest.py cannot choose another."""
        self._begin()
        use_kubeconfig(target.kubeconfig, pytest.MonkeyPatch())
        self.guard.export_sources()
        self.guard.follows_environment = is_fixed and self._is_enabled
        self.retarget_process(target)

    def retarget_process(self, target: Target | None) -> None:
        """Set where the defaults lead while no fixture has a cluster. None means nowhere."""
        if self._has_begun:
            self._defaults.set_process_target(target)

    def allow(self, cluster: BlockingCluster) -> None:
        """Allow connections to a cluster that the plugin has just started, and begin isolation if necessary."""
        self.guard.own_ports.add(cluster.port)
        self._begin()
        if self._has_begun:
            self.guard.install()  # Starting the first cluster has imported uvloop, which must be guarded too.

    def use_cluster(self, cluster: BlockingCluster, monkeypatch: pytest.MonkeyPatch) -> AbstractContextManager[None]:
        """Make a fixture's cluster the default. `monkeypatch` records the changes only if isolation is disabled."""
        if self._is_enabled:
            return self._defaults.lead_to(Target(cluster.kubeconfig, cluster.cluster.access))
        use_kubeconfig(cluster.kubeconfig, monkeypatch)
        return nullcontext()

    def _reclaim_kubeconfig(self) -> None:
        """Set $KUBECONFIG back if a conftest.py or test module has changed it, before the next one is imported."""
        if self.guard.follows_environment and (paths := self.guard.list_foreign_kubeconfigs()):
            self._isolate()
            add_warning(
                self._config,
                f"KUBECONFIG was set back: a conftest.py or test module pointed it at {', '.join(paths)}, whose "
                "clusters are now refused; use os.environ.setdefault there",
            )

    pytest_plugin_registered = pytest_collectstart = _reclaim_kubeconfig

    def _reclaim_from_other_cluster(self) -> None:
        if self.guard.follows_environment and self.guard.has_foreign_servers():
            self._reclaim_kubeconfig()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_cmdline_main(self) -> Generator[None, Any, None]:
        if self._has_begun:
            self._defaults.redirect_options()  # They had not been parsed when isolation began.
        yield

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        self._items.append(item)

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_modifyitems(self) -> None:
        if any(_has_cluster_fixture(item) or item.get_closest_marker(FIXTURE) for item in self._items):
            self._begin()

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection_finish(self) -> None:
        self._reclaim_kubeconfig()
        self.guard.follows_environment = False
        if self._has_begun and self._defaults.process_target is None:
            self._isolate()  # Importing the tests may have selected a cluster in other ways, such as a .env file.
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
            self._defaults.repair()
            # The suite may have imported more libraries since the last test.
            self.guard.install()
            self._defaults.configure_clients(keep_loaded=True)
        self._pin_cluster(is_shared=True)  # A conftest.py may implement this hook too.
        yield
        self._pin_cluster(is_shared=False)

    def pytest_fixture_setup(self, fixturedef: Any) -> None:
        self._pin_cluster(fixturedef.scope != "function" or str(fixturedef.func.__module__).endswith("conftest"))

    def _pin_cluster(self, is_shared: bool) -> None:
        """Under --kube32-cluster, let the next step of a shared set-up choose an identity, but not a cluster."""
        self._reclaim_from_other_cluster()
        options = self._config.option
        self.guard.follows_environment = is_shared and options.kube32_cluster and not options.kube32_kind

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
