"""Measure the best of several short runs, and compare it with a minimal baseline server."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from benchmarks.load import LoadResult, drive, encode_request
from benchmarks.processes import Process, ProcessManager

NO_KUBELET_OPTIONS = ("--nodes", "0", "--not-ready-timeout", "24h")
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
    def is_goal_met(self) -> bool | None:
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
class LoadCost:
    """The result of one load run, and the CPU seconds that the server used for it."""

    load: LoadResult
    cpu: float

    @property
    def cpu_per_op(self) -> float:
        """CPU milliseconds per operation."""
        return 1000 * self.cpu / self.load.count

    @property
    def note(self) -> str:
        load = self.load
        p50, p99 = load.get_latency_quantile(0.5), load.get_latency_quantile(0.99)
        return f"{load.rate:,.0f}/s, p50 {1000 * p50:.2f} ms, p99 {1000 * p99:.2f} ms"


async def measure_cost(process: Process, work: Awaitable[LoadResult]) -> LoadCost:
    before = process.read_cpu_seconds()
    load = await work
    return LoadCost(load, process.read_cpu_seconds() - before)


async def measure_lowest_cost(runs: int, measure: Callable[[int], Awaitable[LoadCost]]) -> LoadCost:
    """Call `measure` with each run number, and return the run with the lowest CPU cost."""
    return min([await measure(run) for run in range(runs)], key=lambda result: result.cpu_per_op)


@dataclass
class Bench:
    """The context passed to every benchmark.

    Attributes:
        quick: Shortens the runs for smoke tests.
        on_result: Shows a result of a long benchmark before that has returned.
    """

    quick: bool
    on_result: Callable[[Measurement], None] = lambda _: None
    processes: ProcessManager = field(default_factory=ProcessManager)
    _baseline: Process | None = None

    @property
    def runs(self) -> int:
        return 1 if self.quick else 4

    def scale_count(self, usual: int) -> int:
        """Return the number of operations to run: in quick mode a twentieth of `usual`, but at least 64."""
        return max(64, usual // 20) if self.quick else usual

    @asynccontextmanager
    async def run_server(self, *options: str) -> AsyncIterator[Process]:
        process = await self.processes.serve(*(options or NO_KUBELET_OPTIONS))
        try:
            yield process
        finally:
            await self.processes.stop(process)

    async def ensure_baseline(self) -> Process:
        if self._baseline is None:
            self._baseline = await self.processes.start("benchmarks.baseline")
        return self._baseline

    async def _measure_baseline(self, raw_request: bytes, count: int, connections: int) -> float:
        process = await self.ensure_baseline()

        async def measure(run: int) -> LoadCost:
            return await measure_cost(process, drive(process.port, [raw_request] * count, connections))

        return (await measure_lowest_cost(max(2, self.runs), measure)).cpu_per_op

    async def measure_baseline_get(self, size: int, *, count: int = 2000, connections: int = 32) -> float:
        """Return the baseline's CPU milliseconds for sending `size` precomputed bytes."""
        return await self._measure_baseline(encode_request("GET", f"/bytes/{size}"), count, connections)

    async def measure_baseline_post(self, size: int) -> float:
        """Return the baseline's CPU milliseconds for decoding and echoing a JSON body of about `size` bytes."""
        body = b'{"items":[' + b",".join([b'{"name":"x","value":"0123456789"}'] * (size // 34)) + b"]}"
        return await self._measure_baseline(encode_request("POST", "/json", body), 2000, 32)

    async def measure_requests(
        self, server: Process, requests: Callable[[int], Iterable[bytes]], connections: int = 32
    ) -> LoadCost:
        """Send `requests(run)` in each run, and return the run with the lowest CPU cost."""

        async def measure(run: int) -> LoadCost:
            prepared = list(requests(run))
            return await measure_cost(server, drive(server.port, prepared, connections))

        return await measure_lowest_cost(self.runs, measure)

    async def settle(self, seconds: float) -> None:
        """Wait for background activity to subside."""
        await asyncio.sleep(0.2 if self.quick else seconds)

    async def close(self) -> None:
        await self.processes.close()
