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
POD_BYTES = 2500


@dataclass(frozen=True, slots=True)
class Figure:
    """One row of the results table.

    Attributes:
        goal: The worst acceptable value, or None.
        bound: The baseline's value, in the same unit.
        real: The result of a real control plane, as text.
        note: Other observations, such as throughput and latency.
    """

    name: str
    what: str
    value: float
    unit: str
    goal: float | None = None
    more_is_better: bool = False
    bound: float | None = None
    real: str = ""
    note: str = ""

    @property
    def met(self) -> bool | None:
        if self.goal is None:
            return None
        return self.value >= self.goal if self.more_is_better else self.value <= self.goal

    @property
    def ratio(self) -> float | None:
        """The cost relative to the baseline."""
        if not self.bound:
            return None
        return self.bound / self.value if self.more_is_better else self.value / self.bound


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


async def cheapest(runs: int, measure: Callable[[int], Awaitable[Cost]]) -> Cost:
    """Call `measure` with each run number, and return the run with the lowest CPU cost."""
    return min([await measure(run) for run in range(runs)], key=lambda result: result.cpu_per_op)


@dataclass
class Bench:
    """The context passed to every benchmark. `quick` shortens the runs for smoke tests."""

    quick: bool
    processes: Processes = field(default_factory=Processes)
    _bound: Process | None = None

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

    async def bound(self) -> Process:
        if self._bound is None:
            self._bound = await self.processes.start("benchmarks.bound")
        return self._bound

    async def _bound_cost(self, raw_request: bytes, count: int, connections: int) -> float:
        process = await self.bound()

        async def measure(run: int) -> Cost:
            return await cost(process, drive(process.port, [raw_request] * count, connections))

        return (await cheapest(max(2, self.runs), measure)).cpu_per_op

    async def bound_get(self, size: int, *, count: int = 2000, connections: int = 32) -> float:
        """Return the baseline's CPU milliseconds for sending `size` precomputed bytes."""
        return await self._bound_cost(request("GET", f"/bytes/{size}"), count, connections)

    async def bound_post(self, size: int = POD_BYTES, *, connections: int = 32) -> float:
        """Return the baseline's CPU milliseconds for decoding and echoing a JSON body of about `size` bytes."""
        body = b'{"items":[' + b",".join([b'{"name":"x","value":"0123456789"}'] * (size // 34)) + b"]}"
        return await self._bound_cost(request("POST", "/json", body), 2000, connections)

    async def repeated(
        self, server: Process, requests: Callable[[int], Iterable[bytes]], connections: int = 32
    ) -> Cost:
        """Send `requests(run)` in each run, and return the run with the lowest CPU cost."""

        async def measure(run: int) -> Cost:
            prepared = list(requests(run))
            return await cost(server, drive(server.port, prepared, connections))

        return await cheapest(self.runs, measure)

    async def settle(self, seconds: float) -> None:
        """Wait for background activity to subside."""
        await asyncio.sleep(0.2 if self.quick else seconds)

    async def close(self) -> None:
        await self.processes.close()
