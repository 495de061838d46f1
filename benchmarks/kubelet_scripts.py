"""Find out how many kubelet scripts one server keeps Ready, by adding scripts until a node fails.

Each script is the unchanged `examples/esp32_kubelet.py`. Like kube32's kubelet, it lists its pods every second, sends
a heartbeat every five, connects for each request and gives up on a response after three seconds. The scripts run as
threads of a few processes, because thousands of interpreters would not fit into memory.
"""

from __future__ import annotations

import asyncio
import json
import runpy
import sys
import threading
import time
from contextlib import AsyncExitStack

import aiohttp
from prometheus_client.parser import text_string_to_metric_families

from benchmarks.bodies import NODES
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import ROOT, Process

SCRIPTS_PER_PROCESS = 250
MAX_SCRIPTS = 10_000
POLL_SECONDS, HEARTBEAT_SECONDS = 1.0, 5.0
OBSERVED_SECONDS = 20.0  # This is longer than a Lease lasts, so a node whose heartbeats stop fails within its step.
NOT_READY_EVENTS = "/api/v1/events?fieldSelector=reason=NodeNotReady"


async def measure_largest_fleet(bench: Bench) -> list[Measurement]:
    """Return the server's load for each size of the fleet, and the largest size at which no node has failed."""
    step = bench.scale_count(SCRIPTS_PER_PROCESS)
    results, largest = [], 0
    async with bench.run_server("--nodes", "0") as server, AsyncExitStack() as stack:
        for size in [step] if bench.quick else range(step, MAX_SCRIPTS + 1, step):
            arguments = (str(server.port), f"desk-{size}", str(step))
            process = await bench.processes.start("benchmarks.kubelet_scripts", *arguments, address=False)
            stack.push_async_callback(bench.processes.stop, process)
            await asyncio.sleep(HEARTBEAT_SECONDS + POLL_SECONDS)
            cpu_percent, polls_per_second = await _sample_load(server, 2.0 if bench.quick else OBSERVED_SECONDS)
            healthy = await _count_nodes_that_stayed_ready(server)
            note = f"{healthy:,} stayed Ready; each polled every {size / polls_per_second:.1f} s"
            title = f"{size:,} kubelet scripts: CPU use of one core"
            results.append(Measurement(f"kubelet-scripts-{size}", title, cpu_percent, "%", note=note))
            bench.on_result(results[-1])
            if healthy < size:
                break
            largest = size
    title = "kubelet scripts that all stay Ready"
    return [*results, Measurement("kubelet-scripts", title, largest, "scripts", 150, higher_is_better=True)]


async def _get(server: Process, path: str) -> bytes:
    async with aiohttp.request("GET", f"http://127.0.0.1:{server.port}{path}", raise_for_status=True) as response:
        return await response.read()


async def _sample_load(server: Process, seconds: float) -> tuple[float, float]:
    """Return the server's CPU use in percent of one core, and the lists of pods that it serves per second."""
    polls_before = await _count_polls(server)
    cpu_before, started = server.read_cpu_seconds(), time.perf_counter()
    await asyncio.sleep(seconds)
    polls = await _count_polls(server) - polls_before
    elapsed = time.perf_counter() - started
    return 100 * (server.read_cpu_seconds() - cpu_before) / elapsed, polls / elapsed


async def _count_polls(server: Process) -> float:
    families = text_string_to_metric_families((await _get(server, "/metrics")).decode())
    return sum(
        sample.value
        for family in families
        for sample in family.samples
        if sample.name == "apiserver_request_total" and sample.labels["resource"] == "pods"
    )


async def _count_nodes_that_stayed_ready(server: Process) -> int:
    ready = {
        node["metadata"]["name"]
        for node in json.loads(await _get(server, NODES))["items"]
        for condition in node["status"]["conditions"]
        if condition["type"] == "Ready" and condition["status"] == "True"
    }
    failed = {event["involvedObject"]["name"] for event in json.loads(await _get(server, NOT_READY_EVENTS))["items"]}
    return len(ready - failed)


def run_scripts(port: int, prefix: str, count: int) -> None:
    """Start the scripts over one heartbeat period, so that their requests are spread evenly."""
    kubelet_class = runpy.run_path(str(ROOT / "examples" / "esp32_kubelet.py"))["Kubelet"]
    sys.stdout = sys.stderr  # Nobody reads the pipe of stdout, so it would fill up and block the scripts.
    for number in range(count):
        kubelet = kubelet_class(f"127.0.0.1:{port}", f"{prefix}-{number}")
        threading.Thread(target=kubelet.run, args=[POLL_SECONDS]).start()
        time.sleep(HEARTBEAT_SECONDS / count)


if __name__ == "__main__":
    run_scripts(int(sys.argv[1]), sys.argv[2], int(sys.argv[3]))
