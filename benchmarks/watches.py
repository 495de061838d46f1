"""Benchmark event delivery to 500 watchers, with and without a per-node field selector."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from itertools import count

from benchmarks.bodies import (
    CONFIG_MAPS,
    MERGE,
    PODS,
    build_config_map,
    build_pod,
    encode_create_request,
    generate_node_requests,
)
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import Bench, Measurement, measure_cost
from benchmarks.processes import Process
from benchmarks.watchers import WatcherGroup

WATCHERS = 500
DELIVERY_BUDGET = 0.05  # CPU milliseconds; less than evaluating 500 selectors would take


async def measure_delivery(
    process: Process, group: WatcherGroup, writes: list[bytes], events_per_write: int, writers: int = 32
) -> tuple[float, float]:
    """Send writes and wait for all of their events. Return the CPU seconds and the elapsed seconds."""
    group.expect(len(writes) * events_per_write)
    before, start = process.read_cpu_seconds(), time.perf_counter()
    await drive(process.port, writes, writers)
    await group.wait()
    seconds = time.perf_counter() - start
    return process.read_cpu_seconds() - before, seconds


@dataclass(frozen=True, slots=True)
class FanOutResult:
    """The CPU microseconds per delivery, excluding the writes, and the deliveries per second."""

    cpu_per_op: float
    rate: float


async def close_watchers(bench: Bench, group: WatcherGroup) -> None:
    """Close the watchers, and wait so that the next run does not pay for the server's cleanup."""
    group.close()
    await bench.settle(0.3)


async def measure_fan_out(
    bench: Bench,
    process: Process,
    build_writes: Callable[[], list[bytes]],
    watch: bytes,
    writers: int,
) -> FanOutResult:
    """Measure the delivery cost by comparing the best runs with and without watchers."""
    alone = []
    watched = []
    seconds = []
    for _ in range(bench.runs):
        requests = build_writes()
        alone.append((await measure_cost(process, drive(process.port, requests, writers))).cpu)
        group = WatcherGroup()
        await group.open(process.port, [watch] * WATCHERS)
        used, elapsed = await measure_delivery(process, group, build_writes(), WATCHERS, writers)
        await close_watchers(bench, group)
        watched.append(used)
        seconds.append(elapsed)
    deliveries = len(requests) * WATCHERS
    return FanOutResult(1e6 * (min(watched) - min(alone)) / deliveries, deliveries / min(seconds))


async def measure_unfiltered_watches(bench: Bench) -> list[Measurement]:
    """Measure 500 watchers of all ConfigMaps, with 32 concurrent writers and with one."""
    events = bench.scale_count(400)
    numbers = count()

    def build_requests() -> list[bytes]:
        return [encode_create_request(CONFIG_MAPS, build_config_map(f"map-{next(numbers)}")) for _ in range(events)]

    async with bench.run_server() as server:
        probe = await send_request(server.port, build_requests()[0])
        watch = encode_request(
            "GET", f"{CONFIG_MAPS}?watch=true&sendInitialEvents=false&resourceVersionMatch=NotOlderThan"
        )
        baseline_process = await bench.ensure_baseline()
        emit, stream = encode_request("POST", "/emit", probe), encode_request("GET", "/stream")
        results = []
        for writers in (32, 1):
            baseline = await measure_fan_out(bench, baseline_process, lambda: [emit] * events, stream, writers)
            results.append((await measure_fan_out(bench, server, build_requests, watch, writers), baseline))
    (many, many_baseline), (one, one_baseline) = results
    size = f"{len(probe) / 1000:.1f} KB per event"
    note = f"{size}; {many.rate:,.0f} deliveries/s, none dropped"
    title = "one delivery with 500 unfiltered watchers"
    return [
        Measurement(
            "watch-all",
            f"{title}, 32 writers",
            many.cpu_per_op,
            "µs",
            3,
            baseline=many_baseline.cpu_per_op,
            note=note,
        ),
        Measurement(
            "watch-all-1",
            f"{title}, 1 writer",
            one.cpu_per_op,
            "µs",
            3,
            baseline=one_baseline.cpu_per_op,
            note=f"{size}; {one.rate:,.0f} deliveries/s, none dropped",
        ),
        Measurement(
            "watch-rate",
            "deliveries to 500 unfiltered watchers",
            many.rate,
            "/s",
            200_000,
            True,
            baseline=many_baseline.rate,
        ),
    ]


async def measure_per_node_watches(bench: Bench) -> list[Measurement]:
    """Measure the cost of a write that matches one of 500 per-node pod watches."""
    writes = bench.scale_count(3000)
    numbers = count()

    def build_requests() -> list[bytes]:
        marks = (next(numbers) for _ in range(writes))
        body = b'{"metadata":{"annotations":{"mark":"~%d"}}}'
        return [encode_request("PATCH", f"{PODS}/pod-{mark % WATCHERS}", body % mark, MERGE) for mark in marks]

    async with bench.run_server() as server:
        await drive(server.port, generate_node_requests(WATCHERS), 8)
        pods = (encode_create_request(PODS, build_pod(f"pod-{n}", node=f"node-{n:04}")) for n in range(WATCHERS))
        await drive(server.port, pods, 8)
        await drive(server.port, build_requests(), 32)
        alone, watched = [], []
        for _ in range(bench.runs):
            alone.append((await measure_cost(server, drive(server.port, build_requests(), 32))).cpu)
            revision = parse_resource_version(await send_request(server.port, encode_request("GET", f"{PODS}?limit=1")))
            path = f"{PODS}?watch=true&resourceVersion={revision}&fieldSelector=spec.nodeName%3Dnode-"
            group = WatcherGroup()
            await group.open(server.port, [encode_request("GET", f"{path}{number:04}") for number in range(WATCHERS)])
            watched.append((await measure_delivery(server, group, build_requests(), 1))[0])
            await close_watchers(bench, group)
    value, baseline = 1000 * min(watched) / writes, 1000 * min(alone) / writes
    title = "one write with 500 per-node pod watchers"
    note = "baseline: the same write without watchers"
    goal = baseline + DELIVERY_BUDGET
    return [Measurement("watch-node", title, value, "ms", goal, baseline=baseline, note=note)]


def parse_resource_version(body: bytes) -> str:
    return body.split(b'"resourceVersion":"', 1)[1].split(b'"', 1)[0].decode()
