"""Run a scenario in its own cluster on a virtual clock unless it asks for a ticking one."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.options import ServeOptions
from kube32_sim.testing.scenarios.operations import ScenarioOperations
from kube32_sim.testing.scenarios.steps import Scenario, Step, StepFailedError


@dataclass(frozen=True, slots=True)
class StepResult:
    """The outcome of a step, `elapsed` virtual seconds into the scenario. `failure_message` is empty on success."""

    step: Step
    elapsed: float
    failure_message: str = ""


@dataclass(slots=True)
class ScenarioReport:
    """The results of a scenario run. `duration` is in seconds of real time."""

    scenario: Scenario
    outcomes: list[StepResult] = field(default_factory=list)
    duration: float = 0.0

    @property
    def failed_steps(self) -> Sequence[StepResult]:
        return [outcome for outcome in self.outcomes if outcome.failure_message]

    @property
    def skipped_count(self) -> int:
        """The number of steps that did not run because an earlier one failed."""
        return len(self.scenario.steps) - len(self.outcomes)


async def run(scenario: Scenario, on_step: Callable[[StepResult], object] = id) -> ScenarioReport:
    """Run a scenario up to the first failing step, calling `on_step` with each result."""
    report = ScenarioReport(scenario)
    real_clock = RealClock()
    started = real_clock.monotonic()
    async with Cluster(ServeOptions(port=0, clock="virtual"), **scenario.options) as cluster:
        await cluster.settle()
        operations = ScenarioOperations(cluster)
        start = cluster.clock.now()
        for step in scenario.steps:
            problem = await _run_step(step, operations, start)
            outcome = StepResult(step, round(cluster.clock.now() - start, 6), problem)
            report.outcomes.append(outcome)
            on_step(outcome)
            if problem:
                break
    report.duration = real_clock.monotonic() - started
    return report


async def _run_step(step: Step, operations: ScenarioOperations, start: float) -> str:
    """Run one step and return its failure message, or "" on success."""
    clock = operations.cluster.clock
    if step.at is not None:
        delay = start + step.at - clock.now()
        if delay < -1e-6 and not clock.speed:  # A ticking clock passes the time by itself.
            elapsed = format_duration(round(clock.now() - start, 3))
            return f"at: {format_duration(step.at)} is in the past: the scenario is already at {elapsed}"
        if delay > 0:
            await operations.advance(delay)
    await operations.settle()
    try:
        await step.action.execute(operations)
    except (StepFailedError, ValueError) as error:
        return str(error)
    except ApiError as error:
        return f"request rejected: {error.message}"
    return ""
