"""Keep a test that asks for a simulated cluster away from the user's own clusters.

This protects against mistakes, and is not a sandbox. It has two parts: `defaults` makes everything from which clients
pick a cluster lead to the simulator, and `connections` refuses to reach the user's clusters. `Isolation` decides when
both are in effect:

- during a test that uses one of the plugin's fixtures, from its first fixture's setup to its last one's teardown;
- during the teardown of a fixture that was set up under isolation, whichever test happens to trigger it;
- with `--kube32-cluster` or `--kube32-kind`, until the process exits.
"""

from __future__ import annotations

import os
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest
from _pytest.fixtures import FixtureDef  # pytest exports this class only since version 8.1.

from kube32_sim.testing.isolation.connections import ConnectionGuard
from kube32_sim.testing.isolation.defaults import Defaults, Target, read_variables, use_kubeconfig
from kube32_sim.testing.options import FIXTURE, ISOLATE_SETTING, SESSION_FIXTURE, TEMPLATE_FIXTURE

if TYPE_CHECKING:
    from kube32_sim.cluster.sync import BlockingCluster

CLUSTER_FIXTURES = {FIXTURE, SESSION_FIXTURE, f"{FIXTURE}_factory"}
_ISOLATION = pytest.StashKey["Isolation"]()


def ensure_isolation(config: pytest.Config) -> Isolation:
    """Return the session's `Isolation`. The first call creates it, and notes where the user's clusters are."""
    if _ISOLATION not in config.stash:
        config.stash[_ISOLATION] = Isolation(config)
    return config.stash[_ISOLATION]


def _awaits_copy(request: Any) -> bool:
    """Return whether a test's copy has yet to start, and none of its function fixtures asks for the template itself."""
    if getattr(request.node, "funcargs", {}).get(TEMPLATE_FIXTURE) is None or FIXTURE in request._fixture_defs:
        return False
    return find_template_users(request.node) == {FIXTURE}


def find_template_users(item: Any) -> set[str]:
    """Return the names of a test's function-scoped fixtures that ask for the template, as `kube32` does."""
    return {
        name
        for name, (*_, fixture) in item._fixtureinfo.name2fixturedefs.items()
        if fixture.scope == "function" and {SESSION_FIXTURE, TEMPLATE_FIXTURE}.intersection(fixture.argnames)
    }


class Isolation:
    """A pytest plugin that switches isolation on and off. With `kube32_isolate = false`, it only sets $KUBECONFIG."""

    def __init__(self, config: pytest.Config) -> None:
        try:
            self._is_enabled = config.getini(ISOLATE_SETTING)
        except (TypeError, ValueError, pytest.UsageError):
            raise pytest.UsageError(f"{ISOLATE_SETTING} must be true or false") from None
        self.guard = ConnectionGuard()
        self._defaults = Defaults(config.option, self.guard.kubeconfigs)
        self._is_active = False
        self._is_process_isolated = False
        self._test_fixtures: dict[str, FixtureDef[Any]] = {}  # of the current test, if it is isolated
        self._isolated_fixtures: set[FixtureDef[Any]] = set()  # set up under isolation, and not yet torn down
        self._cluster_users: set[FixtureDef[Any] | None] = set()  # those of them that depend on a cluster fixture
        if self._is_enabled:
            config.pluginmanager.register(self, "kube32-isolation")
            config.add_cleanup(self._observe_fixtures().undo)
            config.add_cleanup(partial(self._switch, False))  # Ctrl-C skips the teardown hook of the current test.

    def isolate_process(self, target: Target) -> None:
        """Isolate this process and the pytest processes that it starts, and make `target` their default.

        This is never undone. Otherwise, a suite that cleans up in an `atexit` handler would delete objects from the
        cluster in the user's own kubeconfig.
        """
        self.guard.export_sources()
        use_kubeconfig(target.kubeconfig, pytest.MonkeyPatch())
        if self._is_enabled:
            self._is_process_isolated = True
            self._defaults.process_target = target
            self._defaults.enter()
            self.guard.install()

    def retarget_process(self, target: Target) -> None:
        """Follow the kubeconfig of an isolated process to the cluster that it now selects."""
        if self._is_process_isolated:
            self._defaults.process_target = target
            self._defaults.configure_clients(keep_loaded=True)

    def allow(self, cluster: BlockingCluster) -> None:
        """Allow connections to a cluster that the plugin has just started."""
        self.guard.own_ports.add(cluster.port)
        if len(self.guard.own_ports) == 1 and (self._is_active or self._is_process_isolated):
            self.guard.install()  # Starting the first cluster has imported uvloop, which must be guarded too.

    @contextmanager
    def use_cluster(self, cluster: BlockingCluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
        """Make a fixture's cluster the default. `monkeypatch` records the changes only if isolation is disabled."""
        if not self._is_enabled:
            use_kubeconfig(cluster.kubeconfig, monkeypatch)
            yield
            return
        self._switch(True)
        with self._defaults.lead_to(Target(cluster.kubeconfig, cluster.cluster.access)):
            yield

    def _switch(self, is_active: bool) -> None:
        """Begin or end a period of isolation. In an isolated process, its end restores that process's defaults."""
        if is_active and not self._is_active:
            self.guard.note_sources()
            self.guard.install()
            self._defaults.enter()
        elif self._is_active and not is_active:
            self._defaults.restore()
            if not self._is_process_isolated:
                self.guard.uninstall()
        self._is_active = is_active

    def _observe_fixtures(self) -> pytest.MonkeyPatch:
        """Patch pytest, which has no hook for a request of a cached fixture, or for the start of a teardown."""
        original_get = pytest.FixtureRequest.getfixturevalue
        original_finish = FixtureDef.finish

        def getfixturevalue(request: pytest.FixtureRequest, argname: str) -> Any:
            __tracebackhide__ = True
            value = original_get(request, argname)
            # A session fixture may choose the simulator at run time. Later tests get its cached value, and nothing in
            # their lists of fixtures shows that they use a simulated cluster.
            if argname in CLUSTER_FIXTURES or request._fixture_defs.get(argname, argname) in self._cluster_users:
                self._cluster_users.add(getattr(request, "_fixturedef", None))
                self._test_fixtures = request._fixture_defs
                self._switch(True)
            return value

        def finish(fixture: FixtureDef[Any], request: Any) -> None:
            __tracebackhide__ = True
            was_active = self._is_active
            predates_isolation = fixture.cached_result is not None and fixture not in self._isolated_fixtures
            # The last test of a module also tears down the fixtures of earlier tests. Those that it does not use itself
            # need the state in which they were set up, for example to clean up a real cluster.
            if fixture.cached_result is not None:
                self._resume(fixture in self._isolated_fixtures or fixture in self._test_fixtures.values())
            try:
                original_finish(fixture, request)
            finally:
                self._isolated_fixtures.discard(fixture)
                self._cluster_users.discard(fixture)
                # Such a fixture may have put back the user's environment, as `mock.patch.dict(os.environ)` does. Begin
                # isolation anew, or the next fixture's `helm uninstall` would reach the user's cluster.
                if predates_isolation:
                    self._switch(False)
                self._resume(was_active)

        patches = pytest.MonkeyPatch()
        patches.setattr(pytest.FixtureRequest, "getfixturevalue", getfixturevalue)
        patches.setattr(FixtureDef, "finish", finish)
        return patches

    def _resume(self, is_active: bool) -> None:
        """Switch isolation on or off. If it was off, the current environment is the one to restore later."""
        if not self._is_active:
            self._defaults.outer_variables.clear()
            self._defaults.outer_variables.update(read_variables())
        self._switch(is_active)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_cmdline_main(self) -> Generator[None, Any, None]:
        if self._is_process_isolated:
            self._defaults.redirect_options()  # They had not been parsed when isolation began.
        yield

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> Generator[None, Any, None]:
        if self._is_process_isolated:
            self._defaults.configure_clients(keep_loaded=True)  # The suite may have imported a library since.
        self._resume(not CLUSTER_FIXTURES.isdisjoint(getattr(item, "fixturenames", ())))
        yield

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self, fixturedef: FixtureDef[Any], request: Any) -> Generator[None, Any, None]:
        # In `test_it(api, kube32)`, `api` would otherwise be a client of the template, and change all later copies.
        if self._is_active and _awaits_copy(request) and self._defaults.nowhere not in self._defaults.targets:
            stack = ExitStack()
            stack.enter_context(self._defaults.lead_to(self._defaults.nowhere))
            request.node.addfinalizer(stack.close)
        variables = read_variables()
        state = (self._is_active, len(self._defaults.targets))
        yield
        if self._is_active or fixturedef.argname in CLUSTER_FIXTURES:
            self._isolated_fixtures.add(fixturedef)
        # If a session fixture has set $KUBECONFIG to a staging cluster, the end of isolation must not send later tests
        # to the production cluster that the variable named before. So keep the change for as long as the fixture lives.
        if state == (self._is_active, len(self._defaults.targets)):
            for name in {name for name, _ in variables.items() ^ read_variables().items()}:
                patch = pytest.MonkeyPatch()
                patch.setitem(self._defaults.outer_variables, name, os.environ.get(name))
                request.addfinalizer(patch.undo)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_teardown(self) -> Generator[None, Any, None]:
        yield
        self._test_fixtures = {}
        self._switch(False)

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
        """Fail a test that tried to reach a user's cluster, even if it caught the error, skipped or was to fail."""
        message = self.guard.pop_refusals()
        if message and call.excinfo is None:
            call.excinfo = pytest.CallInfo.from_call(partial(pytest.fail, message, pytrace=False), call.when).excinfo
        report = (yield).get_result()
        if message and not (report.failed and message in report.longreprtext):
            report.longrepr = f"{message}\n\n{report.longreprtext}" if report.failed else message
            report.outcome = "failed"
            vars(report).pop("wasxfail", None)
