"""Benchmark startup time and memory use."""

import statistics
import time

from benchmarks.bodies import PODS, build_pod, encode_create_request, generate_node_requests
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import NO_KUBELET_OPTIONS, Bench, Measurement
from benchmarks.processes import Process

STORED_POD_BYTES = 4400


async def measure_startup(bench: Bench) -> list[Measurement]:
    """Measure the time from process start to the first list response."""
    listing = encode_request("GET", "/api/v1/namespaces")
    times, cpu_times = [], []
    for _ in range(bench.runs + 1):
        async with bench.run_server("--nodes", "2") as server:
            await send_request(server.port, listing)
            times.append(time.perf_counter() - server.started)
            cpu_times.append(server.read_cpu_seconds())
    baselines = []
    for _ in range(bench.runs + 1):
        process = await bench.processes.start("benchmarks.baseline")
        await send_request(process.port, encode_request("GET", "/bytes/100"))
        baselines.append(time.perf_counter() - process.started)
        await bench.processes.stop(process)
    note = f"median {statistics.median(times):.2f} s of {len(times)}, {min(cpu_times):.2f} s CPU"
    title = "startup to first list response, two boards"
    return [Measurement("start", title, min(times), "s", 0.7, baseline=min(baselines), note=note)]


async def measure_idle_memory(bench: Bench) -> list[Measurement]:
    """Measure the resident memory of an idle server with two nodes."""
    async with bench.run_server("--nodes", "2") as server:
        await send_request(server.port, encode_request("GET", "/api/v1/namespaces"))
        await bench.settle(12.0)
        resident, proportional = server.read_memory()
    baseline = (await bench.ensure_baseline()).read_memory()[0]
    note = f"proportional {proportional:.0f} MB"
    return [
        Measurement(
            "memory",
            "idle resident memory, two boards",
            resident,
            "MB",
            90,
            baseline=baseline,
            note=note,
        )
    ]


async def calibrate_padding(server: Process) -> int:
    """Return the padding that brings the size of a stored pod to `STORED_POD_BYTES`."""
    guess = STORED_POD_BYTES // 2
    await send_request(server.port, encode_create_request(PODS, build_pod("probe", node="node-0000", padding=guess)))
    actual = len(await send_request(server.port, encode_request("GET", f"{PODS}/probe")))
    await send_request(server.port, encode_request("DELETE", f"{PODS}/probe?gracePeriodSeconds=0"))
    return guess + STORED_POD_BYTES - actual


async def measure_pod_memory(bench: Bench) -> list[Measurement]:
    """Measure the resident memory per stored pod, using 10,000 pods padded to 4.4 KB."""
    count = bench.scale_count(10_000)
    async with bench.run_server(*NO_KUBELET_OPTIONS) as server:
        await drive(server.port, generate_node_requests(100), 8)
        padding = await calibrate_padding(server)
        before = server.read_memory()[0]
        bodies = (
            encode_create_request(PODS, build_pod(f"pod-{n:05}", node=f"node-{n % 100:04}", padding=padding))
            for n in range(count)
        )
        await drive(server.port, bodies, 8)
        await bench.settle(3.0)
        added = 1024 * (server.read_memory()[0] - before) / count
    note = f"{count:,} pods of {STORED_POD_BYTES / 1000} KB"
    baseline = STORED_POD_BYTES / 1024
    return [Measurement("pod-memory", "memory per stored pod", added, "KB", 14, baseline=baseline, note=note)]
