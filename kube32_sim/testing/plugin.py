"""Provide pytest fixtures that run a simulated cluster in the test process. See docs/how-to/testing.md.

    def test_deployment_becomes_available(kube32):
        kube32.apply("manifests/web.yaml")
        kube32.wait_for("deployment/web", "condition=Available")

The simulator is not imported until a test uses one of the fixtures.
"""

from __future__ import annotations

import logging
import sys
from collections.abc import Generator, Iterator, Mapping
from contextlib import ExitStack, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from kube32_sim.apimachinery.mock_defenses.fake_files import PYFAKEFS_REFUSAL, is_pyfakefs_active
from kube32_sim.testing import Kube32Factory
from kube32_sim.testing.clusters import (
    CLUSTERS,
    PRELOADED_LIBRARIES,
    FixtureCluster,
    set_in_test_function,
    start_cluster,
    warn_about_shared_clusters,
)
from kube32_sim.testing.executables.plugin import (  # noqa: F401 - pytest looks for hooks in this module.
    pytest_check_executables,
    pytest_report_executables,
)
from kube32_sim.testing.isolation.plugin import ensure_isolation
from kube32_sim.testing.options import (
    FIXTURE,
    KIND_PLUGIN,
    SESSION_FIXTURE,
    SHARED_CLOCK_PLUGIN,
    SUITE_PLUGIN,
    TEMPLATE_FIXTURE,
    add_options,
    has_cluster_settings,
    wants_shared_clock,
)
from kube32_sim.testing.owners import pytest_track_fixture, pytest_track_test  # noqa: F401 - These are hooks too.
from kube32_sim.testing.report_hooks import (  # noqa: F401 - pytest looks for hooks in this module.
    HAS_USED_MARKERS,
    pytest_assertrepr_compare,
    pytest_explain_failed_conftest,
    pytest_make_collect_report,
    pytest_runtest_call_crashes,
    pytest_runtest_makereport,
    pytest_runtest_makereport_unawaited,
    pytest_runtest_protocol,
    pytest_runtest_teardown,
)

if TYPE_CHECKING:
    from kube32_sim.cluster.python_api import Kube32

_IS_WATCHED = pytest.StashKey[bool]()  # for requests to the session's cluster


class _ProgressHandler(logging.Handler):
    """Says at once why a test is blocked. Pytest would show captured output only after the test has ended."""

    def __init__(self, config: pytest.Config) -> None:
        super().__init__()
        self._capture = config.pluginmanager.getplugin("capturemanager")

    def emit(self, record: logging.LogRecord) -> None:
        with self._capture.global_and_fixture_disabled() if self._capture else nullcontext():
            print(f"\nkube32-sim: {record.getMessage()}", file=sys.stderr, flush=True)


def pytest_sessionstart(session: pytest.Session) -> None:
    logger = logging.getLogger("kube32_sim.progress")
    logger.setLevel(logging.WARNING)  # A project's `log_level` must not hide these messages.
    handler = _ProgressHandler(session.config)
    logger.addHandler(handler)
    session.config.add_cleanup(partial(logger.removeHandler, handler))


@pytest.hookimpl(tryfirst=True)  # Run before any conftest.py, which may import the simulator or create a client.
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    _ensure_shared_clock(early_config)
    ensure_isolation(early_config)
    if early_config.known_args_namespace.kube32_kind:
        from kube32_sim.testing.kind.plugin import KindStandIn  # This loads the whole simulator.

        early_config.pluginmanager.register(KindStandIn(early_config), KIND_PLUGIN)
    if early_config.known_args_namespace.kube32_cluster:
        from kube32_sim.testing.suite import SuiteCluster

        early_config.pluginmanager.register(SuiteCluster(early_config), SUITE_PLUGIN)


def _ensure_shared_clock(config: pytest.Config) -> None:
    if wants_shared_clock(config) and not config.pluginmanager.has_plugin(SHARED_CLOCK_PLUGIN):
        from kube32_sim.testing.shared_clock.plugin import SharedClockPlugin  # Only this setting may load the package.

        config.pluginmanager.register(SharedClockPlugin(config), SHARED_CLOCK_PLUGIN)


def pytest_addoption(parser: pytest.Parser) -> None:
    add_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    text = "kube32(**options): configure the kube32 fixture's cluster with fields of kube32_sim.ServeOptions"
    config.addinivalue_line("markers", text)
    config.stash.setdefault(CLUSTERS, [])
    # If a conftest.py loads the plugin, the earlier hook is not called.
    _ensure_shared_clock(config)
    ensure_isolation(config)
    if config.option.help or has_cluster_settings(config):
        from kube32_sim.testing.cluster_options import declare_settings

        declare_settings(config)
    for flag, plugin in (("--kube32-cluster", SUITE_PLUGIN), ("--kube32-kind", KIND_PLUGIN)):
        if config.getoption(flag) and not config.pluginmanager.has_plugin(plugin):
            raise pytest.UsageError(
                f"{flag} must set KUBECONFIG before any conftest.py is imported, but the plugin was loaded later; "
                f"add -p {__name__}"
            )


@pytest.hookimpl(specname="pytest_runtest_setup")
def pytest_restore_preloaded_libraries() -> None:
    """Put back the preloaded libraries that a mock has unloaded, because nobody could import them again.

    This happens if a mock of `sys.modules` began before our first fixture, as that of a class can.
    """
    for name, module in PRELOADED_LIBRARIES.items():
        sys.modules.setdefault(name, module)


def pytest_runtest_setup(item: pytest.Item) -> None:
    names = getattr(item, "fixturenames", ())
    marked = any(marker.name == FIXTURE for marker in item.own_markers)
    if marked and f"{FIXTURE}_session" in names and not {FIXTURE, f"{FIXTURE}_factory"} & set(names):
        reason = (
            f"@pytest.mark.{FIXTURE} does not apply to {FIXTURE}_session; configure that fixture with pytest settings"
        )
        pytest.fail(f"{reason}, such as {FIXTURE}_nodes", pytrace=False)


@pytest.hookimpl(hookwrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, Any]:
    with set_in_test_function(pyfuncitem.config, True):
        yield


def _read_marker_options(request: pytest.FixtureRequest) -> list[Mapping[str, Any]]:
    """Return the options of a test's markers, beginning with the closest."""
    request.node.stash[HAS_USED_MARKERS] = True
    markers: list[pytest.Mark] = []
    for node, marker in request.node.iter_markers_with_node(FIXTURE):
        # Most versions of pytest list a base class's markers first, so put all of the class's in order here. A marker
        # that is then listed twice changes nothing, and one that a hook has added keeps its place.
        declared = _list_class_markers(node.obj) if isinstance(node, pytest.Class) else []
        markers += declared if marker in declared else [marker]
    if any(marker.args for marker in markers):
        pytest.fail(f"@pytest.mark.{FIXTURE} takes only keyword arguments, such as {FIXTURE}(nodes=3)", pytrace=False)
    return [marker.kwargs for marker in markers]


def _list_class_markers(test_class: type) -> list[pytest.Mark]:
    """Return our markers on a class and its bases, in the method resolution order."""
    markers = []
    for owner in test_class.__mro__:
        own = _select_markers(vars(owner).get("pytestmark", []))
        inherited = _select_markers(getattr(super(owner, owner), "pytestmark", []))
        # In `pytestmark = [*Base.pytestmark, ...]`, the inherited markers must not beat those that follow them.
        markers += own[len(inherited) :] if own[: len(inherited)] == inherited else own
    return markers


def _select_markers(pytestmark: Any) -> list[pytest.Mark]:
    """Return our markers in a `pytestmark` attribute, which holds a mark, a decorator or a list of them."""
    entries = pytestmark if isinstance(pytestmark, list) else [pytestmark]
    return [each.mark if isinstance(each, pytest.MarkDecorator) else each for each in entries if each.name == FIXTURE]


def _refuse_under_pyfakefs() -> None:
    if is_pyfakefs_active():
        pytest.fail(PYFAKEFS_REFUSAL, pytrace=False)


@pytest.hookimpl(hookwrapper=True, tryfirst=True, specname="pytest_fixture_setup")  # Inner wrappers add finalizers.
def pytest_forget_refusal(fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None, Any]:
    """Drop the cached error of a fixture that was refused, which pytest would repeat in tests without pyfakefs."""
    outcome = yield
    if outcome.excinfo and any(argument is PYFAKEFS_REFUSAL for argument in outcome.excinfo[1].args):
        fixturedef.finish(request)


def _start_cluster(
    request: pytest.FixtureRequest,
    markers: list[Mapping[str, Any]],
    tmp_path_factory: pytest.TempPathFactory,
    template: object = None,
) -> FixtureCluster:
    _refuse_under_pyfakefs()  # This comes first, because pytest would keep a fake base directory for later tests.
    kubeconfig = tmp_path_factory.mktemp(FIXTURE) / "kubeconfig"
    try:
        return start_cluster(request.config, request.fixturename or FIXTURE, markers, kubeconfig, template=template)
    except pytest.UsageError as error:
        reason = str(error)
    # Fail outside the `except` block. Inside it, the exceptions would be chained, and pytest would print the message
    # twice.
    pytest.fail(reason, pytrace=False)


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Generator[None, Any]:
    """Keep clients from using a shared cluster unnoticed.

    A test with its own cluster is watched from its first fixture on, which may start before `kube32` and end after it.
    A template is closed to HTTP clients once its fixture has returned it, until just before that fixture's teardown.
    """
    has_own_cluster = FIXTURE in (request.fixturename, *request.fixturenames)
    needs_watch = request.scope == "function" and has_own_cluster and not request.node.stash.get(_IS_WATCHED, False)
    # The watch imports the simulator, which pyfakefs would unload, and a project with its own `kube32` does not need.
    if needs_watch and request.config.stash[CLUSTERS] and not is_pyfakefs_active():
        watch = ExitStack()
        request.node.addfinalizer(watch.close)
        request.node.stash[_IS_WATCHED] = True
        watch.callback(request.node.stash.__delitem__, _IS_WATCHED)  # A plugin may run the test again.
        watch.enter_context(warn_about_shared_clusters(request))
    with set_in_test_function(request.config, False):
        outcome = yield
    if request.fixturename == TEMPLATE_FIXTURE and outcome.excinfo is None and outcome.get_result() is not None:
        from kube32_sim.testing.templates import refuse_clients

        refuse_clients(outcome.get_result(), request)


@pytest.fixture(scope="session")
def _kube32_loop(pytestconfig: pytest.Config) -> Iterator[None]:
    """Share one event loop thread among the clusters of all tests, and load their code before a test's mocks."""
    # The end of pyfakefs would unload that code. With --kube32-cluster, the code is loaded and the thread runs already.
    if not pytestconfig.pluginmanager.has_plugin(SUITE_PLUGIN):
        _refuse_under_pyfakefs()
    from kube32_sim.apimachinery.mock_defenses.greenlets import describe_green_patches
    from kube32_sim.cluster.event_loop import acquire_loop, release_loop
    from kube32_sim.testing.preload import preload_modules

    if problem := describe_green_patches():
        pytest.fail(problem, pytrace=False)
    preload_modules()
    acquire_loop()
    yield
    release_loop()


@pytest.fixture(scope="session")
def kube32_template() -> Kube32 | None:
    """Override this fixture to return a prepared cluster. Each test's `kube32` then starts as a copy of it."""
    return None


@pytest.fixture
def kube32(
    request: pytest.FixtureRequest,
    tmp_path_factory: pytest.TempPathFactory,
    monkeypatch: pytest.MonkeyPatch,
    kube32_template: Kube32 | None,
    _kube32_loop: None,
) -> Iterator[Kube32]:
    """Start a cluster for this test and point $KUBECONFIG at it.

    By default, the cluster's clock runs in real time, and the test can also skip ahead. To change this or another
    option, use `@pytest.mark.kube32(...)`.
    """
    cluster = _start_cluster(request, _read_marker_options(request), tmp_path_factory, kube32_template)
    # If the wait fails, the cluster must keep running until the report has described it.
    request.addfinalizer(cluster.close)  # noqa: PT021
    if kube32_template is not None:
        from kube32_sim.testing.templates import wait_for_watches

        if problem := cluster.running.run(wait_for_watches(kube32_template, cluster.engine)):
            pytest.fail(problem, pytrace=False)
    with ensure_isolation(request.config).use_cluster(FIXTURE, cluster.running, monkeypatch):
        yield cluster.handle


@pytest.fixture(scope="session")
def kube32_session(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, _kube32_loop: None
) -> Iterator[Kube32]:
    """Start one cluster for the whole session, configured by the pytest settings.

    Once it has started, $KUBECONFIG points at the shared cluster, except during tests that use the `kube32` fixture.

    If you run pytest with `--kube32-cluster`, a shared cluster is already running, and this fixture returns it.
    """
    if (suite := request.config.pluginmanager.get_plugin(SUITE_PLUGIN)) is not None:
        yield suite.cluster.handle
        return
    cluster = _start_cluster(request, [], tmp_path_factory)
    try:
        with (
            pytest.MonkeyPatch.context() as patch,
            ensure_isolation(request.config).use_cluster(SESSION_FIXTURE, cluster.running, patch),
        ):
            yield cluster.handle
    finally:
        cluster.close()


@pytest.fixture
def kube32_factory(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, _kube32_loop: None
) -> Iterator[Kube32Factory]:
    """Return a function that starts extra clusters, such as `kube32_factory(nodes=1)`.

    $KUBECONFIG does not point at these clusters. Connect to one with its `kubeconfig` attribute.
    A call fails the test while pyfakefs is active.
    """
    cleanup = ExitStack()
    if not is_pyfakefs_active():
        tmp_path_factory.getbasetemp()  # Create it before the test can mock `os.getuid` or `tempfile`.

    def start(**options: Any) -> Kube32:
        cluster = _start_cluster(request, [options, *_read_marker_options(request)], tmp_path_factory)
        cleanup.callback(cluster.close)
        return cluster.handle

    with cleanup:
        yield start
