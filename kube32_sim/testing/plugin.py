"""Provide pytest fixtures that run a simulated cluster in the test process. See docs/how-to/testing.md.

    def test_deployment_becomes_available(kube32):
        kube32.apply("manifests/web.yaml")
        kube32.wait_for("deployment/web", "condition=Available")

Apart from the declarations of its options, the simulator is not imported until a test uses one of the fixtures.
"""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from kube32_sim.options import OptionError
from kube32_sim.testing import ApiWarning
from kube32_sim.testing.clients import use_kubeconfig
from kube32_sim.testing.options import (
    ACCEPT_MARKER,
    FIXTURE,
    RUN_PLUGIN,
    SETTINGS,
    add_exploration_options,
    build_options,
)

if TYPE_CHECKING:
    from kube32_sim.cluster.sync import BlockingCluster

NAME = FIXTURE


@dataclass(slots=True)
class _FixtureCluster:
    """A cluster that a fixture started, and the count of its request log when the current test began."""

    fixture: str
    cluster: BlockingCluster
    first_request: int = 0


_CLUSTERS = pytest.StashKey[list[_FixtureCluster]]()
_FAILURE = pytest.StashKey[str]()  # the text of a failed test's report


class _PlainImporter:
    """Finds the simulator's modules before pytest's import hook does.

    Pytest rewrites the assertions in every module of a distribution that has a plugin. For the simulator, that would
    take several seconds in each new environment.
    """

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        if name.startswith(("kube32_sim.", "kube32_controllers.")):
            return PathFinder.find_spec(name, path)
        return None


@pytest.hookimpl(tryfirst=True)  # A conftest.py may import the simulator.
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    importer = _PlainImporter()
    sys.meta_path.insert(0, importer)
    early_config.add_cleanup(partial(sys.meta_path.remove, importer))


def pytest_addoption(parser: pytest.Parser) -> None:
    for name, option in SETTINGS.items():
        parser.addini(f"{NAME}_{name}", f"kube32-sim: {option.help}", default="")
    add_exploration_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    text = "kube32(**options): configure the kube32 fixture's cluster with fields of kube32_sim.ServeOptions"
    config.addinivalue_line("markers", text)
    text = f"{ACCEPT_MARKER}(*patterns, reason=''): accept the findings of --kube32-explore whose fault IDs match"
    config.addinivalue_line("markers", text)
    config.stash[_CLUSTERS] = []
    if config.option.kube32_explore or config.option.kube32_fault is not None:
        from kube32_sim.testing.exploration.explorer import Explorer  # This imports the simulator.

        config.pluginmanager.register(Explorer(config), "kube32-explorer")


def pytest_runtest_setup(item: pytest.Item) -> None:
    names = getattr(item, "fixturenames", ())
    marked = any(marker.name == NAME for marker in item.own_markers)
    if marked and f"{NAME}_session" in names and not {NAME, f"{NAME}_factory"} & set(names):
        reason = f"@pytest.mark.{NAME} does not apply to {NAME}_session; configure that fixture with pytest settings"
        pytest.fail(f"{reason}, such as {NAME}_nodes", pytrace=False)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the state of the test's clusters to the report of a failure."""
    report: pytest.TestReport = (yield).get_result()
    if not report.failed:
        return
    for entry in item.config.stash[_CLUSTERS]:
        if entry.cluster.is_closed or entry.fixture not in getattr(item, "fixturenames", ()):
            continue
        from kube32_sim.testing.report import describe_cluster

        try:
            lines = entry.cluster.run(describe_cluster(entry.cluster.cluster, entry.first_request, report.longreprtext))
            lines = list(map(entry.cluster.operations.reword_hints, lines))
        except Exception as error:  # An exception in this hook would abort the whole run.
            lines = [f"  cannot describe the cluster: {error!r}"]
        if lines:
            report.sections.append((f"kube32-sim: cluster of the {entry.fixture} fixture", "\n".join(lines)))
        item.stash[_FAILURE] = "\n".join([item.stash.get(_FAILURE, report.longreprtext), *lines])


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item) -> None:
    """Show the API's warnings in pytest's summary, because most clients hide them."""
    clusters = item.config.stash[_CLUSTERS]
    texts: list[str] = []
    for entry in clusters:
        request_log = entry.cluster.cluster.log_requests()
        entry.first_request = request_log.count
        texts += map(entry.cluster.operations.reword_hints, request_log.pop_warnings())
        if entry.cluster.is_closed:  # A test whose fault was never injected passes for the wrong reason.
            texts += entry.cluster.cluster.faults.describe_unused_rules()
    clusters[:] = [entry for entry in clusters if not entry.cluster.is_closed]
    for text in texts:
        # The report of a failure already says which commands were not run. A warning starts with its subject.
        _, _, message = text.partition(": ")
        if " is not run: " not in message or message not in item.stash.get(_FAILURE, ""):
            _issue_warning(item, text)


def _issue_warning(item: pytest.Item, text: str) -> None:
    path, line, _ = item.location
    issue = partial(warnings.warn_explicit, text, ApiWarning, path, (line or 0) + 1)
    try:
        issue()
    except ApiWarning:
        # A blanket `-W error` is meant for Python's warnings. The same test would pass against a real cluster.
        if any(action == "error" and category is ApiWarning for action, _, category, *_ in warnings.filters):
            raise
        with warnings.catch_warnings():
            warnings.simplefilter("always")
            issue()


def _read_marker_options(request: pytest.FixtureRequest) -> list[Mapping[str, Any]]:
    markers = list(request.node.iter_markers(NAME))
    if any(marker.args for marker in markers):
        pytest.fail(f"@pytest.mark.{NAME} takes only keyword arguments, such as {NAME}(nodes=3)", pytrace=False)
    return [marker.kwargs for marker in markers]


def _start_cluster(
    request: pytest.FixtureRequest, markers: list[Mapping[str, Any]], kubeconfig: Path
) -> BlockingCluster:
    from kube32_sim.cluster.cluster import Cluster
    from kube32_sim.storage.interface import StoreError
    from kube32_sim.testing.hints import replace_flags, reword_hints

    settings = {name: str(request.config.getini(f"{NAME}_{name}")) for name in SETTINGS}
    run = request.config.pluginmanager.get_plugin(RUN_PLUGIN) if request.fixturename == NAME else None
    try:
        options = build_options(settings, markers, kubeconfig)
        cluster: BlockingCluster = Cluster(options).__enter__() if run is None else run.start_cluster(options)
    except (OptionError, StoreError) as error:
        reason = replace_flags(str(error))
    else:
        cluster.operations.reword_hints = partial(reword_hints, fixture=request.fixturename or NAME)
        request.config.stash[_CLUSTERS].append(_FixtureCluster(request.fixturename or NAME, cluster))
        return cluster
    pytest.fail(reason, pytrace=False)


def _close_cluster(cluster: BlockingCluster) -> None:
    """Stop a cluster, and raise `BackgroundTaskError` if a crash makes the test's result unreliable."""
    cluster.close()
    cluster.cluster.clock.crashes.raise_if_crashed()
    cluster.cluster.executor.raise_function_error()


@pytest.fixture(scope="session")
def _kube32_loop() -> Iterator[None]:
    """Share one event loop thread among the clusters of all tests."""
    from kube32_sim.cluster.sync import acquire_loop, release_loop

    acquire_loop()
    yield
    release_loop()


@pytest.fixture
def kube32(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, _kube32_loop: None
) -> Iterator[BlockingCluster]:
    """Start a cluster for this test and point $KUBECONFIG at it.

    The clock is ticking by default. Set options with `@pytest.mark.kube32(...)`.
    """
    cluster = _start_cluster(request, _read_marker_options(request), tmp_path / "kubeconfig")
    try:
        use_kubeconfig(cluster.kubeconfig, monkeypatch)
        yield cluster
    finally:
        _close_cluster(cluster)


@pytest.fixture(scope="session")
def kube32_session(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, _kube32_loop: None
) -> Iterator[BlockingCluster]:
    """Start one cluster for the whole session, configured by the pytest settings.

    $KUBECONFIG points at this cluster, except in tests that also use the `kube32` fixture.
    """
    cluster = _start_cluster(request, [], tmp_path_factory.mktemp(NAME) / "kubeconfig")
    try:
        with pytest.MonkeyPatch.context() as monkeypatch:
            use_kubeconfig(cluster.kubeconfig, monkeypatch)
            yield cluster
    finally:
        _close_cluster(cluster)


@pytest.fixture
def kube32_factory(
    request: pytest.FixtureRequest, tmp_path: Path, _kube32_loop: None
) -> Iterator[Callable[..., BlockingCluster]]:
    """Return a function that starts extra clusters, such as `kube32_factory(nodes=1)`. $KUBECONFIG is unchanged."""
    clusters: list[BlockingCluster] = []
    cleanup = ExitStack()

    def start(**options: Any) -> BlockingCluster:
        path = tmp_path / f"{NAME}-{len(clusters)}" / "kubeconfig"
        clusters.append(_start_cluster(request, [options, *_read_marker_options(request)], path))
        cleanup.callback(_close_cluster, clusters[-1])
        return clusters[-1]

    with cleanup:
        yield start


def pytest_assertrepr_compare(op: str, left: object, right: object) -> list[str] | None:
    """List the fields that differ when a comparison with `matching(...)` fails."""
    module = sys.modules.get("kube32_sim.cluster.sync.matching")
    if module is None or op != "==":
        return None
    actual, matcher = (left, right) if isinstance(right, module.Matching) else (right, left)
    if not isinstance(matcher, module.Matching):
        return None
    differences = list(module.find_differences(matcher.expected, actual))
    kind = "object"
    name = ""
    if isinstance(actual, dict):
        kind = str(actual.get("kind") or kind)
        name = str((actual.get("metadata") or {}).get("name") or "")
    return [f"{kind} {name}".strip() + " == matching(...)", *module.format_differences(differences)]
