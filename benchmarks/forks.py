"""Benchmark the creation time, memory use and first requests of forks."""

from __future__ import annotations

import json
import time
from urllib.parse import urlsplit

from benchmarks.bodies import CONFIG_MAPS, build_config_map, encode_create_request
from benchmarks.clock import DEPLOYMENTS, advance, build_deployment
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process

FORKS = "/apis/sim.kube32.io/v1alpha1/forks"
SIZES = (1_000, 10_000)
BOARDS, PODS = 100, 500
FORK_COUNT = 12  # memory is averaged over this many forks
GOAL_MILLISECONDS, GOAL_MEGABYTES = 100.0, 10.0


async def _fill(server: Process, count: int) -> int:
    """Populate the cluster with about `count` objects and return their number."""
    pods = min(PODS, count // 4)
    await send_request(server.port, encode_create_request(DEPLOYMENTS, build_deployment(pods)))
    await advance(server, 120)
    existing = BOARDS * 2 + pods * 6  # Nodes, Leases, pods and their events
    names = (f"config-{number}" for number in range(max(0, count - existing)))
    await drive(server.port, (encode_create_request(CONFIG_MAPS, build_config_map(name)) for name in names), 8)
    return max(count, existing)


async def _fork(server: Process, name: str) -> tuple[float, int]:
    """Create a fork and return the latency in milliseconds and its port."""
    body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Fork", "metadata": {"name": name}}
    start = time.perf_counter()
    response = await send_request(server.port, encode_create_request(FORKS, body))
    elapsed = 1000 * (time.perf_counter() - start)
    return elapsed, urlsplit(json.loads(response)["status"]["server"]).port or 0


async def _measure(bench: Bench, size: int) -> list[Measurement]:
    async with bench.run_server("--clock", "virtual", "--board", "esp32-s3", "--nodes", str(BOARDS)) as server:
        objects = await _fill(server, bench.scale_count(size))
        await _fork(server, "first")  # warm up lazy imports
        resident, used = server.read_memory()[0], server.read_cpu_seconds()
        created = [await _fork(server, f"fork-{number}") for number in range(FORK_COUNT)]
        memory_per_fork = (server.read_memory()[0] - resident) / FORK_COUNT
        cpu = 1000 * (server.read_cpu_seconds() - used) / FORK_COUNT
        start = time.perf_counter()
        await send_request(created[0][1], encode_request("GET", "/api/v1/nodes"))
        first = 1000 * (time.perf_counter() - start)
        before = server.read_memory()[0]
        start = time.perf_counter()
        await send_request(created[0][1], encode_create_request(CONFIG_MAPS, build_config_map("diverges")))
        await send_request(
            created[0][1], encode_request("GET", f"{CONFIG_MAPS}/diverges")
        )  # waits for the effects of the write
        write_ms = 1000 * (time.perf_counter() - start)
        grown = server.read_memory()[0] - before
    title, elapsed = f"a fork of {objects:,} objects and {BOARDS} boards", min(latency for latency, _ in created)
    note = f"{cpu:.1f} ms CPU; first read {first:.0f} ms, first write {write_ms:.0f} ms and {grown:.0f} MB more"
    return [
        Measurement(f"fork-{size}", f"{title}: creation time", elapsed, "ms", GOAL_MILLISECONDS, note=note),
        Measurement(f"fork-{size}-memory", f"{title}: memory until it diverges", memory_per_fork, "MB", GOAL_MEGABYTES),
    ]


async def measure_forks(bench: Bench) -> list[Measurement]:
    return [result for size in SIZES for result in await _measure(bench, size)]
