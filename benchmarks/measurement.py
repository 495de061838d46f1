"""Measure the best of several short runs, and compare it with a minimal baseline server."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from benchmarks.load import Load, drive, request
from benchmarks.processes import Process, Processes

BARE = ("--nodes", "0", "--not-ready-timeout", "24h")
"""Options for a server with all controllers and no kubelets, whose nodes stay Ready without heartbeats."""


@dataclass(frozen=True, slots=True)
class Measurement:
    """One row of the results table.

    Attributes:
        goal: The worst acceptable value, or None.
        baseline: The baseline's value, in the same unit.
        note: Other observations, such as throughput and latency.
    """

    name: str
    title: str
    value: float
    unit: str
    goal: float | None = None
    higher_is_better: bool = False
    baseline: float | None = None
    note: str = ""

    @property
    def goal_met(self) -> bool | None:
        if self.goal is None:
            return None
        return self.value >= self.goal if self.higher_is_better else self.value <= self.goal

    @property
    def ratio(self) -> float | None:
        """The cost relative to the baseline."""
        if not self.baseline:
            return None
        return self.baseline / self.value if self.higher_is_better else self.value / self.baseline


@dataclass(frozen=True, slots=True)
class Cost:
    """The result of one load run, and the CPU seconds that the server used for it."""

    load: Load
    cpu: float

    @property
    def cpu_per_op(self) -> float:
        """CPU milliseconds per operation."""
        return 1000 * self.cpu / self.load.count

    @property
    def note(self) -> str:
        load = self.load
        return f"{load.rate:,.0f}/s, p50 {1000 * load.quantile(0.5):.2f} ms, p99 {1000 * load.quantile(0.99):.2f} ms"


async def cost(process: Process, work: Awaitable[Load]) -> Cost:
    before = process.cpu()
    load = await work
    return Cost(load, process.cpu() - before)


async def lowest_cost(runs: int, measure: Callable[[int], Awaitable[Cost]]) -> Cost:
    """Call `measure` with each run number, and return the run with the lowest CPU cost."""
    return min([await measure(run) for run in range(runs)], key=lambda result: result.cpu_per_op)


@dataclass
class Bench:
    """The context passed to every benchmark. `quick` shortens the runs for smoke tests."""

    quick: bool
    processes: Processes = field(default_factory=Processes)
    _baseline: Process | None = None

    @property
    def runs(self) -> int:
        return 1 if self.quick else 4

    def amount(self, usual: int) -> int:
        """Return the number of operations to run: in quick mode a twentieth of `usual`, but at least 64."""
        return max(64, usual // 20) if self.quick else usual

    @asynccontextmanager
    async def server(self, *options: str) -> AsyncIterator[Process]:
        process = await self.processes.serve(*(options or BARE))
        try:
            yield process
        finally:
            await self.processes.stop(process)

    async def baseline(self) -> Process:
        if self._baseline is None:
            self._baseline = await self.processes.start("benchmarks.baseline")
        return self._baseline

    async def _baseline_cost(self, raw_request: bytes, count: int, connections: int) -> float:
        process = await self.baseline()

        async def measure(run: int) -> Cost:
            return await cost(process, drive(process.port, [raw_request] * count, connections))

        return (await lowest_cost(max(2, self.runs), measure)).cpu_per_op

    async def baseline_get(self, size: int, *, count: int = 2000, connections: int = 32) -> float:
        """Return the baseline's CPU milliseconds for sending `size` precomputed bytes."""
        return await self._baseline_cost(request("GET", f"/bytes/{size}"), count, connections)

    async def baseline_post(self, size: int) -> float:
        """Return the baseline's CPU milliseconds for decoding and echoing a JSON body of about `size` bytes."""
        body = b'{"items":[' + b",".join([b'{"name":"x","value":"0123456789"}'] * (size // 34)) + b"]}"
        return await self._baseline_cost(request("POST", "/json", body), 2000, 32)

    async def repeated(
        self, server: Process, requests: Callable[[int], Iterable[bytes]], connections: int = 32
    ) -> Cost:
        """Send `requests(run)` in each run, and return the run with the lowest CPU cost."""

        async def measure(run: int) -> Cost:
            prepared = list(requests(run))
            return await cost(server, drive(server.port, prepared, connections))

        return await lowest_cost(self.runs, measure)

    async def settle(self, seconds: float) -> None:
        """Wait for background activity to subside."""
        await asyncio.sleep(0.2 if self.quick else seconds)

    async def close(self) -> None:
        await self.processes.close()
