"""Provide pytest fixtures that run a simulated cluster in the test process. See docs/how-to/testing.md.

    def test_deployment_becomes_available(kube32):
        kube32.apply("manifests/web.yaml")
        kube32.wait_for("deployment/web", "condition=Available")

Apart from the declarations of its options, the simulator is not imported until a test uses one of the fixtures.
"""

from __future__ import annotations

import inspect
import logging
import sys
import warnings
from collections.abc import Generator, Iterator, Mapping
from contextlib import ExitStack, nullcontext, suppress
from functools import partial
from traceback import format_exception
from typing import TYPE_CHECKING, Any

import pytest

from kube32_sim.apimachinery.mock_defenses.fake_files import PYFAKEFS_REFUSAL, is_pyfakefs_active
from kube32_sim.testing import ApiWarning, Kube32Factory
from kube32_sim.testing.clusters import (
    CLUSTERS,
    PRELOADED_LIBRARIES,
    FixtureCluster,
    describe_unskipped_timers,
    set_in_test_function,
    start_cluster,
    warn_about_shared_clusters,
)
from kube32_sim.testing.isolation.plugin import ensure_isolation
from kube32_sim.testing.options import (
    FIXTURE,
    KIND_PLUGIN,
    SESSION_FIXTURE,
    SETTINGS,
    SHARED_CLOCK_PLUGIN,
    SUITE_PLUGIN,
    TEMPLATE_FIXTURE,
    WARNINGS,
    add_options,
    add_warning,
    wants_shared_clock,
)
from kube32_sim.testing.suite import SuiteCluster

if TYPE_CHECKING:
    from kube32_sim.cluster.python_api import Kube32

NAME = FIXTURE
_PUBLIC_FIXTURES = (FIXTURE, SESSION_FIXTURE, TEMPLATE_FIXTURE, f"{FIXTURE}_factory")
_FAILURE = pytest.StashKey[str]()  # the text of a failed test's report
_HAS_USED_MARKERS = pytest.StashKey[bool]()
_IS_WATCHED = pytest.StashKey[bool]()  # for requests to the session's cluster
_IGNORED_PARAMETER = (
    "the {name} fixture ignores the parameter that it gets with indirect=True. To configure a cluster for each case, "
    f"use the {NAME} fixture, and parametrize another argument with values such as "
    f"pytest.param(3, marks=pytest.mark.{NAME}(nodes=3))."
)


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
def pytest_load_initial_conftests(early_config: pytest.Config, parser: pytest.Parser, args: list[str]) -> None:
    _ensure_shared_clock(early_config)
    _, unknown_options = parser.parse_known_and_unknown_args(args)
    arguments = early_config.known_args_namespace.file_or_dir
    ensure_isolation(early_config).begin_if_used(arguments, may_be_values=bool(unknown_options))
    if early_config.known_args_namespace.kube32_kind:
        from kube32_sim.testing.kind.plugin import KindStandIn  # This loads the whole simulator.

        early_config.pluginmanager.register(KindStandIn(early_config), KIND_PLUGIN)
    if early_config.known_args_namespace.kube32_cluster:
        early_config.pluginmanager.register(SuiteCluster(early_config), SUITE_PLUGIN)


@pytest.hookimpl(hookwrapper=True, specname="pytest_load_initial_conftests")
def pytest_explain_failed_conftest(early_config: pytest.Config) -> Generator[None, Any, None]:
    """Add a hint to the error of a conftest.py, for which pytest makes no report."""
    outcome = yield
    if outcome.excinfo and (error := outcome.excinfo[1].__cause__):
        failure = "".join(format_exception(error))
        if hint := ensure_isolation(early_config).explain_failure(failure, is_at_import=True):
            error.add_note(hint)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)  # An inner wrapper adds the captured output.
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, Any, None]:
    outcome = yield
    if outcome.excinfo is None and outcome.get_result().failed:
        _add_configuration_hint(collector.config, outcome.get_result())


def _add_configuration_hint(config: pytest.Config, report: pytest.CollectReport | pytest.TestReport) -> None:
    failure = "\n".join([report.longreprtext, report.capstdout, report.capstderr, report.caplog])
    if hint := ensure_isolation(config).explain_failure(failure, is_at_import=report.when == "collect"):
        report.sections.append(("kube32-sim", hint))


def _ensure_shared_clock(config: pytest.Config) -> None:
    if wants_shared_clock(config) and not config.pluginmanager.has_plugin(SHARED_CLOCK_PLUGIN):
        from kube32_sim.testing.shared_clock.plugin import SharedClockPlugin  # Only this setting may load the package.

        config.pluginmanager.register(SharedClockPlugin(config), SHARED_CLOCK_PLUGIN)


def pytest_addoption(parser: pytest.Parser) -> None:
    for name, option in SETTINGS.items():
        parser.addini(f"{NAME}_{name}", f"kube32-sim: {option.help}", default="")
    add_options(parser)


def pytest_configure(config: pytest.Config) -> None:
    text = "kube32(**options): configure the kube32 fixture's cluster with fields of kube32_sim.ServeOptions"
    config.addinivalue_line("markers", text)
    config.stash.setdefault(CLUSTERS, [])
    # If a conftest.py loads the plugin, the earlier hook is not called. Its options may also change the arguments.
    _ensure_shared_clock(config)
    ensure_isolation(config).begin_if_used(config.getoption("file_or_dir"))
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
    marked = any(marker.name == NAME for marker in item.own_markers)
    if marked and f"{NAME}_session" in names and not {NAME, f"{NAME}_factory"} & set(names):
        reason = f"@pytest.mark.{NAME} does not apply to {NAME}_session; configure that fixture with pytest settings"
        pytest.fail(f"{reason}, such as {NAME}_nodes", pytrace=False)


@pytest.hookimpl(hookwrapper=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> Generator[None, Any, None]:
    with set_in_test_function(pyfuncitem.config, True):
        yield


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the state of the test's clusters to the report of a failure, and warn about options without effect."""
    report: pytest.TestReport = (yield).get_result()
    has_run = report.when == "call" and not report.skipped
    if has_run and item.get_closest_marker(NAME) and _HAS_USED_MARKERS not in item.stash:
        text = f"@pytest.mark.{NAME}: this test starts no cluster, so the marker has no effect; add the {NAME} fixture"
        add_warning(item.config, text)
    if has_run:
        _warn_about_ignored_parameters(item)
    if report.skipped:  # The test may have ended before it could create what it had prepared for.
        for entry in item.config.stash[CLUSTERS]:
            entry.pop_ineffective_calls()
    if not report.failed:
        return
    from kube32_sim.testing.hints import explain_scope_mismatch  # Only a failure needs this module.

    _add_configuration_hint(item.config, report)
    if hint := explain_scope_mismatch(report.longreprtext):
        report.sections.append(("kube32-sim", hint))
    _add_cluster_sections(item, report, getattr(item, "funcargs", None) or {})


def _warn_about_ignored_parameters(item: pytest.Item) -> None:
    """Warn if a test passes a parameter to one of our fixtures. A project's override of one may use the parameter."""
    if not isinstance(item, pytest.Function) or not hasattr(item, "callspec"):
        return
    for name, value in item.callspec.params.items():
        if name not in _PUBLIC_FIXTURES:
            continue  # A project that does not use our fixtures must not depend on the private name below.
        # pytest has no public way to find a fixture's definitions. The last one is the closest to the test.
        definitions = item._fixtureinfo.name2fixturedefs.get(name, ())
        is_ours = bool(definitions) and definitions[-1].func.__module__ == __name__
        if is_ours and value is not None:  # None asks for nothing, and may only carry the marks of a `pytest.param`.
            add_warning(item.config, _IGNORED_PARAMETER.format(name=name))


def _iter_used_clusters(item: pytest.Item, fixture_values: Mapping[str, object]) -> Iterator[FixtureCluster]:
    """Yield the running clusters that a test uses."""
    for entry in item.config.stash[CLUSTERS]:
        has_requests = entry.engine.history.log_requests().count > entry.first_request
        is_used = entry.fixture in getattr(item, "fixturenames", ()) or (
            (item.config.option.kube32_cluster or item.config.option.kube32_kind) and has_requests
        )
        # A test on a copy depends on the template's fixture, but the template's state says nothing about its failure.
        if isinstance(item, pytest.Function) and entry.handle is fixture_values.get(TEMPLATE_FIXTURE):
            is_used = not {entry.fixture, TEMPLATE_FIXTURE}.isdisjoint(inspect.signature(item.function).parameters)
        if is_used and not entry.running.is_closed:
            yield entry


@pytest.hookimpl(trylast=True, specname="pytest_runtest_call")
def pytest_runtest_call_crashes(item: pytest.Item) -> None:
    """Fail a test that has passed on a crashed cluster. A shared cluster's teardown would blame only the last test."""
    __tracebackhide__ = True
    for entry in _iter_used_clusters(item, getattr(item, "funcargs", None) or {}):
        entry.engine.clock.crashes.raise_if_crashed()


def _add_cluster_sections(item: pytest.Item, report: pytest.TestReport, fixture_values: Mapping[str, object]) -> None:
    """Add a section to the report for each running cluster that the test uses."""
    for entry in _iter_used_clusters(item, fixture_values):
        # A late import saves about 600 ms for pytest runs that start no cluster.
        from kube32_sim.testing.report import describe_cluster

        try:
            lines = entry.running.run(describe_cluster(entry.engine, entry.first_request, report.longreprtext))
            lines = list(map(entry.running.operations.reword_hints, lines))
            # A wait that has timed out may have given the same hint.
            lines = [line for line in lines if not (line.startswith("  hint: ") and line in report.longreprtext)]
        except Exception as error:  # An exception in this hook would abort the whole run.
            lines = [f"  cannot describe the cluster: {error!r}"]
        if lines:
            report.sections.append((f"kube32-sim: {entry.title}", "\n".join(lines)))
        item.stash[_FAILURE] = "\n".join([item.stash.get(_FAILURE, report.longreprtext), *lines])


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, Any, None]:
    """Explain a test that Ctrl-C has interrupted, for which pytest makes no report. Its fixtures are still running."""
    fixture_values = getattr(item, "funcargs", None)  # pytest fills this dict, but drops it before the hook resumes.
    outcome = yield
    is_interrupted = outcome.excinfo is not None and isinstance(outcome.excinfo[1], KeyboardInterrupt)
    clusters = item.config.stash[CLUSTERS]
    if is_interrupted and clusters:
        with suppress(KeyboardInterrupt):  # A second Ctrl-C gives up on a cluster that does not answer.
            _print_report(item, fixture_values or {})


def _print_report(item: pytest.Item, fixture_values: Mapping[str, object]) -> None:
    """Print the sections that a failure would get. Logging would not do, because a suite may have disabled it."""
    report = pytest.TestReport.from_item_and_call(item, pytest.CallInfo.from_call(lambda: None, "call"))
    _add_cluster_sections(item, report, fixture_values)
    if shared_clock := item.config.pluginmanager.get_plugin(SHARED_CLOCK_PLUGIN):
        shared_clock.add_sections(report)
    terminal = item.config.pluginmanager.get_plugin("terminalreporter")
    for title, text in report.sections:
        is_hidden = title.startswith("Captured") and item.config.getoption("showcapture", None) != "all"
        if terminal and not is_hidden:
            terminal.write_sep("-", title)
            terminal.write_line(text.rstrip("\n"))


@pytest.hookimpl(hookwrapper=True, specname="pytest_runtest_makereport")
def pytest_runtest_makereport_unawaited(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
    """Fail a test that has forgotten an `await`. If it has failed already, show that as a likely cause."""
    is_about_to_run = call.when == "setup" and call.excinfo is None  # The test may await what a fixture has returned.
    clusters = [] if is_about_to_run else item.config.stash[CLUSTERS]
    message = "\n".join(text for entry in clusters for text in entry.running.unawaited.pop_problems(is_final=False))
    if message and call.excinfo is None:
        call.excinfo = pytest.CallInfo.from_call(partial(pytest.fail, message, pytrace=False), call.when).excinfo
    report: pytest.TestReport = (yield).get_result()
    if message and message not in report.longreprtext:
        report.sections.append(("kube32-sim", message))


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """Show the API's warnings in pytest's summary, because most clients hide them."""
    clusters = item.config.stash[CLUSTERS]
    texts = item.config.stash.get(WARNINGS, [])
    item.config.stash[WARNINGS] = []
    clock_warning = describe_unskipped_timers(clusters)
    for entry in clusters:
        request_log = entry.engine.history.log_requests()
        entry.first_request = request_log.count
        request_log.logs_read.clear()
        entry.engine.faults.injections.clear()
        entry.engine.programs.has_skipped_timers = False
        entry.engine.programs.unskipped_code.clear()
        texts += map(entry.running.operations.reword_hints, request_log.pop_warnings())
        texts += entry.pop_ineffective_calls()
        # The clusters of --kube32-cluster and --kube32-kind may still be running after the last test.
        if entry.running.is_closed or nextitem is None:
            # If a fault rule matched no request, the test has passed without exercising the failure that it is about.
            texts += entry.engine.faults.describe_unused_rules()
    clusters[:] = [entry for entry in clusters if not entry.running.is_closed]
    for text in texts:
        # Do not warn that a command was not run if the test's failure report already says so. A warning has the form
        # "subject: message", and the report contains only the message.
        _, _, message = text.partition(": ")
        if " is not run: " not in message or message not in item.stash.get(_FAILURE, ""):
            _issue_warning(item, text)
    if clock_warning:
        # pytest groups warnings only if their locations are equal too, so name the file that needs the setting.
        _issue_warning(item, clock_warning, path=str(item.config.inipath or "pytest.ini"))


def _issue_warning(item: pytest.Item, text: str, *, path: str | None = None) -> None:
    """Issue an `ApiWarning` about the test's first line, or about the whole file at `path`."""
    test_path, line, _ = item.location
    location = (path, 0) if path else (test_path, (line or 0) + 1)
    issue = partial(warnings.warn_explicit, text, ApiWarning, *location)
    try:
        issue()
    except ApiWarning:
        # A filter has turned the warning into an error. Fail only if that filter names ApiWarning, because a suite
        # that uses a blanket `-W error` passes on a real cluster, and should pass here too.
        if any(action == "error" and category is ApiWarning for action, _, category, *_ in warnings.filters):
            raise
        with warnings.catch_warnings():
            warnings.simplefilter("always")
            issue()


def _read_marker_options(request: pytest.FixtureRequest) -> list[Mapping[str, Any]]:
    """Return the options of a test's markers, beginning with the closest."""
    request.node.stash[_HAS_USED_MARKERS] = True
    markers: list[pytest.Mark] = []
    for node, marker in request.node.iter_markers_with_node(NAME):
        # Most versions of pytest list a base class's markers first, so put all of the class's in order here. A marker
        # that is then listed twice changes nothing, and one that a hook has added keeps its place.
        declared = _list_class_markers(node.obj) if isinstance(node, pytest.Class) else []
        markers += declared if marker in declared else [marker]
    if any(marker.args for marker in markers):
        pytest.fail(f"@pytest.mark.{NAME} takes only keyword arguments, such as {NAME}(nodes=3)", pytrace=False)
    return [marker.kwargs for marker in markers]


def _list_class_markers(test_class: type) -> list[pytest.Mark]:
    """Return our markers on a class and its bases, in the method resolution order."""
    markers = []
    for owner in test_class.__mro__:
        own = _select_markers(vars(owner).get("pytestmark", []))
        inherited = _select_markers(getattr(super(owner, owner), "pytestmark", []))
        # Before pytest 7.2, a decorator copies the inherited markers to the start of the class's own list.
        markers += own[len(inherited) :] if own[: len(inherited)] == inherited else own
    return markers


def _select_markers(pytestmark: Any) -> list[pytest.Mark]:
    """Return our markers in a `pytestmark` attribute, which holds a mark, a decorator or a list of them."""
    entries = pytestmark if isinstance(pytestmark, list) else [pytestmark]
    return [each.mark if isinstance(each, pytest.MarkDecorator) else each for each in entries if each.name == NAME]


def _refuse_under_pyfakefs() -> None:
    if is_pyfakefs_active():
        pytest.fail(PYFAKEFS_REFUSAL, pytrace=False)


@pytest.hookimpl(hookwrapper=True, tryfirst=True, specname="pytest_fixture_setup")  # Inner wrappers add finalizers.
def pytest_forget_refusal(fixturedef: Any, request: pytest.FixtureRequest) -> Generator[None, Any, None]:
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
    kubeconfig = tmp_path_factory.mktemp(NAME) / "kubeconfig"
    try:
        return start_cluster(request.config, request.fixturename or NAME, markers, kubeconfig, template=template)
    except pytest.UsageError as error:
        reason = str(error)
    # Fail outside the `except` block. Inside it, the exceptions would be chained, and pytest would print the message
    # twice.
    pytest.fail(reason, pytrace=False)


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(request: pytest.FixtureRequest) -> Generator[None, Any, None]:
    """Keep clients from using a shared cluster unnoticed.

    A test with its own cluster is watched from its first fixture on, which may start before `kube32` and end after it.
    A template is closed to HTTP clients once its fixture has returned it, until just before that fixture's teardown.
    """
    has_own_cluster = FIXTURE in (request.fixturename, *request.fixturenames)
    needs_watch = request.scope == "function" and has_own_cluster and not request.node.stash.get(_IS_WATCHED, False)
    if needs_watch and not is_pyfakefs_active():  # The watch imports the simulator, which pyfakefs would unload.
        watch = ExitStack()
        request.node.addfinalizer(watch.close)
        request.node.stash[_IS_WATCHED] = True
        watch.callback(request.node.stash.__delitem__, _IS_WATCHED)  # A plugin may run the test again.
        watch.enter_context(warn_about_shared_clusters(request))
    with set_in_test_function(request.config, False):
        outcome = yield
    if request.fixturename == TEMPLATE_FIXTURE and outcome.excinfo is None and outcome.get_result() is not None:
        # A late import saves about 600 ms for pytest runs that start no cluster.
        from kube32_sim.testing.templates import refuse_clients

        refuse_clients(outcome.get_result(), request)


@pytest.fixture(scope="session")
def _kube32_loop(pytestconfig: pytest.Config) -> Iterator[None]:
    """Share one event loop thread among the clusters of all tests, and load their code before a test's mocks."""
    # The end of pyfakefs would unload that code. With --kube32-cluster, the code is loaded and the thread runs already.
    if not pytestconfig.pluginmanager.has_plugin(SUITE_PLUGIN):
        _refuse_under_pyfakefs()
    # A late import saves about 600 ms for pytest runs that start no cluster.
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
        # A late import saves about 600 ms for pytest runs that start no cluster.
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


def pytest_assertrepr_compare(op: str, left: object, right: object) -> list[str] | None:
    """List the fields that differ when a comparison with `matching(...)` fails."""
    module = sys.modules.get("kube32_sim.cluster.python_api.matching")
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
