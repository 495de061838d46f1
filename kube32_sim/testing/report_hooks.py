"""The hooks that fail a test for what its clusters have noticed, and add explanations and warnings to its report."""

from __future__ import annotations

import sys
import warnings
from collections.abc import Generator, Iterator, Mapping
from contextlib import suppress
from functools import partial
from traceback import format_exception
from typing import Any

import pytest

from kube32_sim.testing import ApiWarning
from kube32_sim.testing.clusters import CLUSTERS, FixtureCluster, describe_unskipped_timers, list_parameters
from kube32_sim.testing.isolation.plugin import ensure_isolation
from kube32_sim.testing.options import (
    FIXTURE,
    SESSION_FIXTURE,
    SHARED_CLOCK_PLUGIN,
    TEMPLATE_FIXTURE,
    WARNINGS,
    add_warning,
)

_PUBLIC_FIXTURES = (FIXTURE, SESSION_FIXTURE, TEMPLATE_FIXTURE, f"{FIXTURE}_factory")
_FAILURE = pytest.StashKey[str]()  # the text of a failed test's report
HAS_USED_MARKERS = pytest.StashKey[bool]()
_IGNORED_PARAMETER = (
    "the {name} fixture ignores the parameter that it gets with indirect=True. To configure a cluster for each case, "
    f"use the {FIXTURE} fixture, and parametrize another argument with values such as "
    f"pytest.param(3, marks=pytest.mark.{FIXTURE}(nodes=3))."
)


@pytest.hookimpl(hookwrapper=True, specname="pytest_load_initial_conftests")
def pytest_explain_failed_conftest(early_config: pytest.Config) -> Generator[None, Any]:
    """Add a hint to the error of a conftest.py, for which pytest makes no report."""
    outcome = yield
    if outcome.excinfo and (error := outcome.excinfo[1].__cause__):
        failure = "".join(format_exception(error))
        if hint := ensure_isolation(early_config).explain_failure(failure):
            error.add_note(hint)


@pytest.hookimpl(hookwrapper=True, tryfirst=True)  # An inner wrapper adds the captured output.
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, Any]:
    outcome = yield
    if outcome.excinfo is None and outcome.get_result().failed:
        _add_configuration_hint(collector.config, outcome.get_result())


def _add_configuration_hint(config: pytest.Config, report: pytest.CollectReport | pytest.TestReport) -> None:
    failure = "\n".join([report.longreprtext, report.capstdout, report.capstderr, report.caplog])
    if hint := ensure_isolation(config).explain_failure(failure):
        report.sections.append(("kube32-sim", hint))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Add the state of the test's clusters to the report of a failure, and warn about options without effect."""
    report: pytest.TestReport = (yield).get_result()
    has_run = report.when == "call" and not report.skipped
    if has_run and item.get_closest_marker(FIXTURE) and HAS_USED_MARKERS not in item.stash:
        text = "@pytest.mark.kube32: this test starts no cluster, so the marker has no effect; add the kube32 fixture"
        add_warning(item.config, text)
    if has_run:
        _warn_about_ignored_parameters(item)
    if report.skipped:  # The test may have ended before it could create what it had prepared for.
        for entry in item.config.stash[CLUSTERS]:
            entry.pop_ineffective_calls()
    if not report.failed:
        return
    from kube32_sim.testing.hints import explain_missing_fields, explain_scope_mismatch

    _add_configuration_hint(item.config, report)
    if hint := explain_scope_mismatch(report.longreprtext):
        report.sections.append(("kube32-sim", hint))
    _add_cluster_sections(item, report, getattr(item, "funcargs", None) or {})
    # A controller may have caught the error and only logged it, so search its output too.
    output = "\n".join([report.longreprtext, *(text for _, text in report.sections)])
    if any(entry.engine.options.strict for entry in item.config.stash[CLUSTERS]) and (
        hint := explain_missing_fields(output)
    ):
        report.sections.append(("kube32-sim", hint))


def _warn_about_ignored_parameters(item: pytest.Item) -> None:
    """Warn if a test passes a parameter to one of our fixtures. A project's override of one may use the parameter."""
    if not isinstance(item, pytest.Function) or not hasattr(item, "callspec"):
        return
    for name, value in item.callspec.params.items():
        if name not in _PUBLIC_FIXTURES:
            continue  # A project that does not use our fixtures must not depend on the private name below.
        # pytest has no public way to find a fixture's definitions. The last one is the closest to the test.
        definitions = item._fixtureinfo.name2fixturedefs.get(name, ())
        is_ours = bool(definitions) and definitions[-1].func.__module__ == f"{__package__}.plugin"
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
            is_used = not {entry.fixture, TEMPLATE_FIXTURE}.isdisjoint(list_parameters(item))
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
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, Any]:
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
def pytest_runtest_makereport_unawaited(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any]:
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
        if warning := entry.engine.pop_closed_write_warning():
            texts.append(warning)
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
