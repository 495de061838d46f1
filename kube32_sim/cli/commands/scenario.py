"""Implement `kube32-sim scenario`, which runs scenario files and reports the results."""

from __future__ import annotations

import argparse
import asyncio
from collections.abc import Iterator, Sequence
from pathlib import Path
from xml.etree import ElementTree

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.terminal import escape_unprintable, pluralize
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.cli.commands.output import format_document, require_stdout, write_stdout
from kube32_sim.options import CommandError
from kube32_sim.testing.scenarios.parser import find_scenario_files, read_scenarios
from kube32_sim.testing.scenarios.runner import ScenarioReport, StepResult
from kube32_sim.testing.scenarios.runner import run as run_scenario
from kube32_sim.testing.scenarios.steps import Scenario


def run(parsed: argparse.Namespace) -> int:
    """Run the scenarios. Return 0 if all pass or 1 if any fails, and raise CommandError for invalid files."""
    require_stdout()
    scenarios = _load_scenarios(parsed.files)
    if parsed.check:
        _print_line(f"{pluralize(len(scenarios), 'scenario')} validated")
        return 0
    reports = []
    for scenario in scenarios:
        quiet = parsed.quiet or parsed.output
        if not quiet:
            _print_line(scenario.name)
        report = asyncio.run(run_scenario(scenario, (lambda _: None) if quiet else _print_step))
        reports.append(report)
        if parsed.quiet and not parsed.output and report.failed_steps:
            _print_line(scenario.name)
            for outcome in report.failed_steps:
                _print_step(outcome)
    if parsed.junit:
        Path(parsed.junit).write_text(format_junit(reports), encoding="utf-8")
    failed = [report for report in reports if report.failed_steps]
    if parsed.output:
        _print_reports(parsed.output, reports)
    else:
        _print_line(_format_summary(reports, failed))
    return 1 if failed else 0


def _load_scenarios(paths: Sequence[str]) -> list[Scenario]:
    """Load all scenario files, reporting their errors together."""
    scenarios = list[Scenario]()
    problems = []
    for path in find_scenario_files(paths):
        try:
            scenarios += read_scenarios(path)
        except CommandError as error:
            problems.append(str(error))
    if problems:
        raise CommandError("\n".join(problems))
    return scenarios


def _print_line(line: str) -> None:
    write_stdout(f"{escape_unprintable(line)}\n")


def _print_step(outcome: StepResult) -> None:
    mark = "FAILED" if outcome.failure_message else "ok"
    _print_line(f"  {_format_elapsed(outcome):>9}  {mark:<6}  {outcome.step.text}")
    for line in outcome.failure_message.splitlines():
        _print_line(f"{' ' * 21}{line}")


def _format_elapsed(outcome: StepResult) -> str:
    return f"+{format_duration(round(outcome.elapsed, 3))}"


def _format_summary(reports: Sequence[ScenarioReport], failed: Sequence[ScenarioReport]) -> str:
    duration = sum(report.duration for report in reports)
    if failed:
        names = ", ".join(report.scenario.name for report in failed)
        return f"{len(failed)} of {pluralize(len(reports), 'scenario')} failed in {duration:.1f}s: {names}"
    return f"{pluralize(len(reports), 'scenario')} passed in {duration:.1f}s"


def _print_reports(output: str, reports: Sequence[ScenarioReport]) -> None:
    obj = {
        "apiVersion": API_VERSION,
        "kind": "ScenarioReport",
        "items": [_serialize_report(report) for report in reports],
    }
    write_stdout(format_document(obj, output))


def _serialize_report(report: ScenarioReport) -> JsonObject:
    steps = [
        {
            "step": result.step.text,
            "where": result.step.location,
            "after": result.elapsed,
            "passed": not result.failure_message,
        }
        | ({"problem": result.failure_message} if result.failure_message else {})
        for result in report.outcomes
    ]
    return {
        "name": report.scenario.name,
        "file": str(report.scenario.path),
        "passed": not report.failed_steps,
        "steps": steps,
        "leftOut": report.skipped_count,
    }


def format_junit(reports: Sequence[ScenarioReport]) -> str:
    """Format the reports as JUnit XML, with one test case per scenario."""
    failures = sum(bool(report.failed_steps) for report in reports)
    duration = sum(report.duration for report in reports)
    counts = {"tests": str(len(reports)), "failures": str(failures), "errors": "0", "time": f"{duration:.3f}"}
    suite = ElementTree.Element("testsuite", {"name": "kube32-sim scenario", **counts})
    for report in reports:
        scenario = report.scenario
        attributes = {"classname": str(scenario.path), "name": scenario.name, "time": f"{report.duration:.3f}"}
        case = ElementTree.SubElement(suite, "testcase", attributes)
        for line in _format_failure_lines(report):
            ElementTree.SubElement(case, "failure", {"message": line[0]}).text = line[1]
    ElementTree.indent(suite)
    return ElementTree.tostring(suite, encoding="unicode", xml_declaration=True) + "\n"


def _format_failure_lines(report: ScenarioReport) -> Iterator[tuple[str, str]]:
    for result in report.failed_steps:
        details = "\n".join(map(escape_unprintable, result.failure_message.splitlines()))
        yield escape_unprintable(f"{result.step.location} {result.step.text}, {_format_elapsed(result)}"), details
