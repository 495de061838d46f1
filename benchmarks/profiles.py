"""Compare the startup time, idle memory and pytest fixture of the `kubernetes` profile with those of `kube32`."""

import statistics
import time
from collections.abc import Awaitable, Callable

from benchmarks.fixtures import run_suite
from benchmarks.load import encode_request, send_request
from benchmarks.measurement import Bench, Measurement

MAX_RATIO = 1.25


async def _measure_startup(bench: Bench, profile: str) -> float:
    async with bench.run_server("--profile", profile) as server:
        await send_request(server.port, encode_request("GET", "/api/v1/namespaces"))
        return time.perf_counter() - server.started


async def _measure_memory(bench: Bench, profile: str) -> float:
    async with bench.run_server("--profile", profile) as server:
        await bench.settle(12.0)
        return server.read_memory()[0]


async def _measure_fixture(bench: Bench, profile: str) -> float:
    return 1000 * statistics.median(wall for wall, _ in await run_suite(30, profile))


async def _compare(
    bench: Bench, name: str, unit: str, measure: Callable[[Bench, str], Awaitable[float]], rounds: int
) -> Measurement:
    """Alternate between the profiles, and report the median of `kubernetes` with that of `kube32` as the baseline."""
    pairs = [
        (await measure(bench, "kube32"), await measure(bench, "kubernetes"))
        for _ in range(1 if bench.quick else rounds)
    ]
    default, upstream = map(statistics.median, zip(*pairs, strict=True))
    title = f"kubernetes profile: {name}"
    return Measurement(f"profile-{name}", title, upstream, unit, MAX_RATIO * default, baseline=default)


async def compare_profiles(bench: Bench) -> list[Measurement]:
    """Run all three comparisons."""
    return [
        await _compare(bench, "startup", "s", _measure_startup, rounds=11),
        await _compare(bench, "memory", "MB", _measure_memory, rounds=1),
        await _compare(bench, "fixture", "ms", _measure_fixture, rounds=7),
    ]
