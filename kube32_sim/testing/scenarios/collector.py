"""Collect each document of a `*.scenario.yaml` file as a pytest test."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest

from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apimachinery.util.terminal import escape_unprintable
from kube32_sim.options import CommandError
from kube32_sim.testing.scenarios.parser import read_scenarios
from kube32_sim.testing.scenarios.runner import ScenarioReport, run
from kube32_sim.testing.scenarios.steps import Scenario


class ScenarioFailedError(Exception):
    """A scenario step failed."""

    def __init__(self, report: ScenarioReport) -> None:
        super().__init__(report.scenario.name)
        self.report = report

    def format_lines(self) -> Iterator[str]:
        """Yield the report: one line per executed step, followed by the failure details."""
        for outcome in self.report.outcomes:
            elapsed = f"+{format_duration(round(outcome.elapsed, 3))}"
            yield escape_unprintable(
                f"{elapsed:>9}  {'FAILED' if outcome.failure_message else 'ok':<6}  {outcome.step.text}"
            )
            for line in outcome.failure_message.splitlines():
                yield escape_unprintable(f"{' ' * 19}{line}")


class ScenarioFile(pytest.File):
    """The pytest collector for a scenario file."""

    def collect(self) -> Iterator[pytest.Item]:
        try:
            scenarios = read_scenarios(self.path)
        except CommandError as error:
            raise self.CollectError(str(error)) from None
        for scenario in scenarios:
            yield ScenarioItem.from_parent(self, name=scenario.name, scenario=scenario)


class ScenarioItem(pytest.Item):
    """A pytest test that runs one scenario."""

    def __init__(self, *, scenario: Scenario, **kwargs: Any) -> None:
        super().__init__(**kwargs)
        self._scenario = scenario

    def runtest(self) -> None:
        report = asyncio.run(run(self._scenario))
        if report.failed_steps:
            raise ScenarioFailedError(report)

    def repr_failure(self, excinfo: pytest.ExceptionInfo[BaseException], style: Any = None) -> Any:
        if isinstance(excinfo.value, ScenarioFailedError):
            return "\n".join(excinfo.value.format_lines())
        return super().repr_failure(excinfo, style)

    def reportinfo(self) -> tuple[Any, int | None, str]:
        return self.path, None, self.name
