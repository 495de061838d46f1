"""Run each check with its own cluster and its own copy of the script, and describe the results."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.testing.kubelet_checks.bench import DEFAULT_LEASE_SECONDS, Bench, CheckError
from kube32_sim.testing.kubelet_checks.checks import CHECKS, join
from kube32_sim.testing.kubelet_checks.script import Script

MAX_OUTPUT_LINES = 10
MAX_WARNINGS = 5


@dataclass
class CheckResult:
    """The outcome of a check. The first line of `message` is a summary, and any others are evidence."""

    name: str
    result: Literal["Passed", "Failed", "Skipped"]
    message: str = ""


@dataclass
class CheckRunner:
    """One run of checks against a command, whose words may contain `{url}` and `{name}`.

    Attributes:
        timeout: The real seconds to wait for each step, or None for the default.
        jobs: The number of checks at a time, or None for all.
        on_finished: Is called with the name of each check that has run to its end.
    """

    command: list[str]
    timeout: float | None = None
    jobs: int | None = None
    strict: bool = False
    on_finished: Callable[[str], None] = lambda name: None
    _join_failures: dict[str, str] = field(default_factory=dict, init=False)

    async def run(self, names: Sequence[str]) -> list[CheckResult]:
        """Return the results in order. Of the checks whose script did not join, the first fails and the rest skip."""
        slots = asyncio.Semaphore(self.jobs or len(names))

        async def run_in_turn(name: str) -> CheckResult:
            async with slots:
                return await self._run_check(name)

        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(run_in_turn(name)) for name in names]
        results = {name: task.result() for name, task in zip(names, tasks, strict=True)}
        if first := next((name for name in names if name in self._join_failures), None):
            message = self._join_failures[first]
            if self.jobs != 1 and any(each.result != "Skipped" for each in results.values()):
                message += "\nHint: another copy of the script did join; if it binds a port or a file, use --jobs 1"
            results[first] = CheckResult(first, "Failed", message)
        return list(results.values())

    async def _run_check(self, name: str) -> CheckResult:
        if self._join_failures:
            return CheckResult(name, "Skipped")
        async with self._open_bench() as bench:
            try:
                await join(bench)
            except CheckError as error:
                self._join_failures[name] = _describe_failure(bench, error)
                return CheckResult(name, "Skipped")
            try:
                await CHECKS[name](bench)
                result = CheckResult(name, "Passed")
            except (CheckError, ApiError) as error:  # The check's own request fails if the script deletes its object.
                result = CheckResult(name, "Failed", _describe_failure(bench, error))
        self.on_finished(name)
        return result

    @asynccontextmanager
    async def _open_bench(self) -> AsyncIterator[Bench]:
        # With this eviction timeout, a node is tainted NoExecute as soon as its Lease expires.
        async with Cluster(
            nodes=0, clock="real", strict=self.strict, eviction_timeout=DEFAULT_LEASE_SECONDS
        ) as cluster:
            with TemporaryDirectory(prefix="kube32-sim-check-", ignore_cleanup_errors=True) as directory:
                script = Script(self.command, cluster.access, Path(directory))
                try:
                    yield Bench(cluster, script, self.timeout)
                finally:
                    await script.kill()


def _describe_failure(bench: Bench, error: CheckError | ApiError) -> str:
    summary = str(error)
    if isinstance(error, CheckError) and bench.script.exit_code is not None:
        summary = f"the script exited with status {bench.script.exit_code}; {error.remedy}"
    lines = [summary, f"Expected: {bench.expected}"]
    requests = bench.requests.list_requests()
    if rejected := next((request for request in reversed(requests) if request.message), None):
        lines.append(f"Last rejected request: {rejected.verb} {rejected.uri}: {rejected.code} {rejected.message}")
    warnings = dict.fromkeys(text for request in requests for text in request.warnings)
    lines += [f"Warning: {text}" for text in warnings][-MAX_WARNINGS:]
    if output := bench.script.output.decode(errors="replace").expandtabs().splitlines():
        lines += ["Last output:", *(f"  {line}" for line in output[-MAX_OUTPUT_LINES:])]
    return "\n".join(lines)
