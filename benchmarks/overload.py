"""Benchmark the latency of one reader while other clients overload the server.

The baseline has 10 writers that create ConfigMaps as fast as they can. The overload has 200 writers and 200 connections
that never finish their headers. Both have 1,000 idle watchers.
"""

import asyncio
import sys
import time
from itertools import count

from benchmarks.bodies import CONFIG_MAPS, build_config_map, encode_create_request
from benchmarks.load import LoadResult, Source, connect, encode_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import ROOT, Process
from benchmarks.watchers import WatcherGroup

FEW_WRITERS, MANY_WRITERS = 10, 200
WATCHERS, HALF_OPEN = 1000, 200
PATH = "/api/v1/namespaces/default"


def _build_write_source(name: str, end: float) -> Source:
    numbers = count()

    def next_request(body: bytes) -> bytes | None:
        return (
            encode_create_request(CONFIG_MAPS, build_config_map(f"{name}-{next(numbers)}"))
            if time.perf_counter() < end
            else None
        )

    return next_request


async def _measure_latency(server: Process, writers: int, name: str, seconds: float) -> tuple[list[float], LoadResult]:
    """Return the reader's p50 and p99 latency in milliseconds, and the writers' results."""
    probe = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "benchmarks.probe", str(server.port), str(seconds), PATH),
        cwd=ROOT,
        stdout=asyncio.subprocess.PIPE,
    )
    end = time.perf_counter() + seconds + 1.0
    clients = await connect(server.port, [_build_write_source(f"{name}-{number}", end) for number in range(writers)])
    (out, _), load = await asyncio.gather(probe.communicate(), clients.run())
    return [1000 * float(text) for text in out.split()[:2]], load


async def _open_stalled_connections(port: int) -> list[asyncio.StreamWriter]:
    writers = []
    for _ in range(HALF_OPEN):
        _, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET /api HTTP/1.1\r\nHost: 127.0.0.1\r\nX-")
        writers.append(writer)
    return writers


async def measure_overload(bench: Bench) -> list[Measurement]:
    seconds = 1.0 if bench.quick else 5.0
    baselines, overloads, loads = [], [], []
    async with bench.run_server() as server:
        watchers = WatcherGroup()
        watch_request = encode_request("GET", "/api/v1/namespaces/kube-system/configmaps?watch=1")
        await watchers.open(server.port, [watch_request] * bench.scale_count(WATCHERS))
        for run in range(max(2, bench.runs)):
            baselines.append((await _measure_latency(server, FEW_WRITERS, f"calm-{run}", seconds))[0])
            stalled = await _open_stalled_connections(server.port)
            latency, load = await _measure_latency(server, MANY_WRITERS, f"crowd-{run}", seconds)
            overloads.append(latency)
            loads.append(load)
            for writer in stalled:
                writer.close()
        memory = server.read_memory()[0]
        watchers.close()
    base, peak = min(baselines, key=lambda pair: pair[1]), min(overloads, key=lambda pair: pair[1])
    note = f"{peak[1]:.1f} ms (p50 {peak[0]:.1f}); baseline {base[1]:.1f} ms (p50 {base[0]:.1f}); {memory:.0f} MB"
    rate = max(load.rate for load in loads)
    title = f"p99 of another client's GET, {MANY_WRITERS} vs. {FEW_WRITERS} writers"
    return [Measurement("overload", title, peak[1] / base[1], "x", 5.0, note=f"{note}; {rate:,.0f} writes/s")]
