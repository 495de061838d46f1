"""Runs a scenario in a private cluster on a virtual clock."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.clock import RealClock
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.cluster.sync.operations import ClusterOperations
from kube32_sim.options import ServeOptions
from kube32_sim.testing.scenarios.steps import Scenario, Step, StepFailedError


@dataclass(frozen=True, slots=True)
class StepResult:
    """Of a step.  elapsed: seconds since the beginning, when it was done.  problem: "" where all went well."""

    step: Step
    elapsed: float
    problem: str = ""


@dataclass(slots=True)
class ScenarioReport:
    """duration: seconds of real time."""

    scenario: Scenario
    outcomes: list[StepResult] = field(default_factory=list)
    duration: float = 0.0

    @property
    def failed(self) -> Sequence[StepResult]:
        return [one for one in self.outcomes if one.problem]

    @property
    def skipped(self) -> int:
        """Steps that were not done since one before had failed."""
        return len(self.scenario.steps) - len(self.outcomes)


async def run(scenario: Scenario, told: Callable[[StepResult], object] = id) -> ScenarioReport:
    """Run it up to the first step that fails.  told: called after each step."""
    report, real = ScenarioReport(scenario), RealClock()
    begun = real.monotonic()
    async with Cluster(ServeOptions(port=0, clock="virtual"), **scenario.options) as cluster:
        await cluster.settle()
        operations, start = ClusterOperations(cluster), cluster.clock.now()
        for step in scenario.steps:
            problem = await _run_step(step, operations, start)
            outcome = StepResult(step, round(cluster.clock.now() - start, 6), problem)
            report.outcomes.append(outcome)
            told(outcome)
            if problem:
                break
    report.duration = real.monotonic() - begun
    return report


async def _run_step(step: Step, operations: ClusterOperations, start: float) -> str:
    """What went wrong, or ""."""
    clock = operations.cluster.clock
    if step.at is not None:
        left = start + step.at - clock.now()
        if left < -1e-6:
            passed = format_duration(round(clock.now() - start, 3))
            return f"at: {format_duration(step.at)} has passed already: it is {passed} since the beginning"
        if left > 0:
            await operations.advance(left)
    await operations.settle()
    try:
        await step.action.execute(operations)
    except StepFailedError as error:
        return str(error)
    except ApiError as error:
        return f"it was refused: {error.message}"
    except ValueError as error:
        return str(error)
    return ""
