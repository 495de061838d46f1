"""Compare the SQLite store with the in-memory store.

The two servers are loaded alternately under the same conditions, and their best runs are compared. CPU time includes
all threads and the kernel.
"""

import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from benchmarks.bodies import (
    CONFIG_MAPS,
    MERGE,
    PODS,
    build_config_map,
    build_pod,
    build_renewal_source,
    encode_create_request,
    encode_status_patch,
    generate_node_requests,
)
from benchmarks.load import LoadResult, connect, drive, encode_request, send_request
from benchmarks.measurement import NO_KUBELET_OPTIONS, Bench, LoadCost, Measurement, measure_cost
from benchmarks.processes import Process

OBJECTS = 100_000
WRITERS = 32
STORES = ("memory", "sqlite")

Work = Callable[[str, int, int], Awaitable[LoadResult]]  # takes (store name, port, run number)


async def _run_alternating(bench: Bench, servers: dict[str, Process], work: Work) -> dict[str, list[LoadCost]]:
    by_store: dict[str, list[LoadCost]] = {store: [] for store in servers}
    for run in range(max(2, bench.runs)):
        for store, server in servers.items():
            by_store[store].append(await measure_cost(server, work(store, server.port, run)))
    return by_store


def _compare(name: str, title: str, by_store: dict[str, list[LoadCost]]) -> list[Measurement]:
    """Return SQLite's throughput and CPU cost relative to the in-memory store."""
    rates = {store: max(costs, key=lambda run: run.load.rate) for store, costs in by_store.items()}
    min_cpu = {store: min(run.cpu_per_op for run in costs) for store, costs in by_store.items()}
    memory, sqlite = rates["memory"], rates["sqlite"]
    note = f"sqlite {sqlite.note}; memory {memory.note}"
    cpu = f"sqlite {min_cpu['sqlite']:.3f} ms, memory {min_cpu['memory']:.3f} ms"
    rate = sqlite.load.rate / memory.load.rate
    return [
        Measurement(f"durable-{name}", f"{title}: rate with sqlite / in memory", rate, "x", 0.5, True, note=note),
        Measurement(f"durable-{name}-cpu", "the same: CPU", min_cpu["sqlite"] / min_cpu["memory"], "x", 1.5, note=cpu),
    ]


async def measure_durable_writes(bench: Bench) -> list[Measurement]:
    """Measure ConfigMap creates, pod status patches and Lease renewals on both stores."""
    with tempfile.TemporaryDirectory(prefix="benchmarks-") as folder:
        async with (
            bench.run_server() as memory,
            bench.run_server(*NO_KUBELET_OPTIONS, "--store", f"sqlite:{folder}/state") as sqlite,
        ):
            servers = dict(zip(STORES, (memory, sqlite), strict=True))
            results = await _measure_creates(bench, servers)
            results += await _measure_patches(bench, servers)
            return results + await _measure_renewals(bench, servers)


async def _measure_creates(bench: Bench, servers: dict[str, Process]) -> list[Measurement]:
    def create_workload(connections: int, count: int) -> Work:
        async def run_load(store: str, port: int, run: int) -> LoadResult:
            names = (f"map-{connections}-{run}-{number}" for number in range(count))
            return await drive(
                port, [encode_create_request(CONFIG_MAPS, build_config_map(name)) for name in names], connections
            )

        return run_load

    concurrent = await _run_alternating(bench, servers, create_workload(WRITERS, bench.scale_count(4000)))
    serial = await _run_alternating(bench, servers, create_workload(1, bench.scale_count(500)))
    best = {store: min(costs, key=lambda cost: cost.load.get_latency_quantile(0.5)) for store, costs in serial.items()}
    p50 = 1000 * best["sqlite"].load.get_latency_quantile(0.5)
    note = f"{best['sqlite'].note}; memory {best['memory'].note}"
    latency = Measurement("durable-create-1", "create ConfigMap with sqlite, 1 connection, p50", p50, "ms", note=note)
    return [*_compare("create", "create ConfigMap, 32 connections", concurrent), latency]


async def _measure_patches(bench: Bench, servers: dict[str, Process]) -> list[Measurement]:
    pods, count = 500, bench.scale_count(3000)
    for server in servers.values():
        await drive(server.port, generate_node_requests(10), 8)
        await drive(
            server.port,
            (encode_create_request(PODS, build_pod(f"pod-{n}", node=f"node-{n % 10:04}")) for n in range(pods)),
            8,
        )

    async def run_load(store: str, port: int, run: int) -> LoadResult:
        def build_requests() -> Iterator[bytes]:
            for number in range(count):
                body = encode_status_patch(run * count + number)
                yield encode_request("PATCH", f"{PODS}/pod-{number % pods}/status", body, MERGE)

        return await drive(port, list(build_requests()), WRITERS)

    return _compare(
        "patch", "merge patch of a pod's status, 32 connections", await _run_alternating(bench, servers, run_load)
    )


async def _measure_renewals(bench: Bench, servers: dict[str, Process]) -> list[Measurement]:
    names = [f"node-{number}" for number in range(bench.scale_count(960))]
    versions: dict[str, dict[str, str]] = {store: {} for store in servers}

    async def renew(store: str, port: int, seconds: range) -> LoadResult:
        sources = [build_renewal_source(versions[store], names[index::WRITERS], seconds) for index in range(WRITERS)]
        return await (await connect(port, sources)).run()

    for store, server in servers.items():
        await renew(store, server.port, range(1))

    async def run_load(store: str, port: int, run: int) -> LoadResult:
        return await renew(store, port, range(1 + 3 * run, 4 + 3 * run))

    return _compare("lease", "renew a Lease, 32 connections", await _run_alternating(bench, servers, run_load))


async def measure_durable_startup(bench: Bench) -> list[Measurement]:
    """Measure startup with 100,000 ConfigMaps in the file, and the cost of reads afterward."""
    count = OBJECTS // 20 if bench.quick else OBJECTS
    with tempfile.TemporaryDirectory(prefix="benchmarks-") as folder:
        options = (*NO_KUBELET_OPTIONS, "--store", f"sqlite:{folder}/state")
        async with bench.run_server() as memory:
            async with bench.run_server(*options) as sqlite:
                for server in (memory, sqlite):
                    bodies = (
                        encode_create_request(CONFIG_MAPS, build_config_map(f"map-{number:06}"))
                        for number in range(count)
                    )
                    await drive(server.port, bodies, WRITERS)
            size = _sum_file_sizes(folder)
            started = time.perf_counter()
            async with bench.run_server(*options) as restarted:
                await send_request(restarted.port, encode_request("GET", f"{CONFIG_MAPS}?limit=500"))
                elapsed = time.perf_counter() - started
                cpu, (rss, _) = restarted.read_cpu_seconds(), restarted.read_memory()
                note = f"file of {size / 1e6:.0f} MB, CPU {cpu:.1f} s, {rss:.0f} MB RSS"
                title = f"start with {count:,} objects in the file, to the first list response"
                results = [Measurement("durable-start", title, elapsed, "s", 5.0, note=note)]
                return results + await _measure_reads(bench, dict(zip(STORES, (memory, restarted), strict=True)), count)


def _sum_file_sizes(folder: str) -> int:
    return sum(file.stat().st_size for file in Path(folder).iterdir())


async def _measure_reads(bench: Bench, servers: dict[str, Process], count: int) -> list[Measurement]:
    results = []
    for name, title, paths, times in (
        ("get", "GET one object", [f"{CONFIG_MAPS}/map-{n:06}" for n in range(0, count, 97)], bench.scale_count(4000)),
        ("list", "list 500 objects", [f"{CONFIG_MAPS}?limit=500"], bench.scale_count(400)),
    ):
        requests = [encode_request("GET", paths[number % len(paths)]) for number in range(times)]

        async def run_load(store: str, port: int, run: int, requests: Sequence[bytes] = requests) -> LoadResult:
            return await drive(port, requests, WRITERS)

        by_store = await _run_alternating(bench, servers, run_load)
        cpu = _compare(name, title, by_store)[1]
        results.append(replace(cpu, title=f"{title} after the start: CPU with sqlite / in memory"))
    return results
