"""Benchmark the server load from 1,000 idle boards that renew leases every 5 s and report status every 10 s."""

import asyncio
import time

from benchmarks.bodies import NODES
from benchmarks.load import encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process
from benchmarks.scheduling import wait_for_boards


async def measure_boards(bench: Bench) -> list[Measurement]:
    return [*await measure_idle_boards(bench), await measure_built_in_boards(bench)]


async def measure_built_in_boards(bench: Bench) -> Measurement:
    """Measure the boards of `serve --nodes` while no client is connected."""
    count = bench.scale_count(1000)
    async with bench.run_server("--nodes", str(count)) as server:
        await bench.settle(12.0)
        before, start = server.read_cpu_seconds(), time.perf_counter()
        await bench.settle(25.0)
        cpu_percent = 100 * (server.read_cpu_seconds() - before) / (time.perf_counter() - start)
    return Measurement("boards-built-in", f"{count:,} idle built-in boards: CPU use of one core", cpu_percent, "%")


async def measure_idle_boards(bench: Bench) -> list[Measurement]:
    """Measure boards that `kube32-sim kubelet` runs in another process."""
    count = bench.scale_count(1000)
    async with bench.run_server("--nodes", "0") as server:
        start = time.perf_counter()
        process = await bench.processes.start_kubelets(server, count)
        await wait_for_boards(server, count)
        registered = time.perf_counter() - start
        await bench.settle(12.0)
        cpu_percent, latencies = await sample_load(server, 2.0 if bench.quick else 25.0)
        memory = server.read_memory()[0]
        await bench.processes.stop(process)
    p99 = 1000 * latencies[int(0.99 * len(latencies))]
    note = f"all registered after {registered:.1f} s; concurrent GET: p99 {p99:.1f} ms; resident {memory:.0f} MB"
    title = f"{count:,} idle boards: CPU use of one core"
    return [Measurement("boards", title, cpu_percent, "%", 40, note=note)]


async def sample_load(server: Process, seconds: float) -> tuple[float, list[float]]:
    """Return the server's CPU use in percent of one core, and the sorted latencies of periodic GETs."""
    get_node = encode_request("GET", f"{NODES}/board-0")
    latencies = []
    before, start = server.read_cpu_seconds(), time.perf_counter()
    while time.perf_counter() < start + seconds:
        sent = time.perf_counter()
        await send_request(server.port, get_node)
        latencies.append(time.perf_counter() - sent)
        await asyncio.sleep(0.1)
    cpu_percent = 100 * (server.read_cpu_seconds() - before) / (time.perf_counter() - start)
    return cpu_percent, sorted(latencies)
