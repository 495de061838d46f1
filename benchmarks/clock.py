"""Benchmark the virtual clock with a simulated day and a node failure."""

from __future__ import annotations

import json
import time

from benchmarks.bodies import encode_create_request
from benchmarks.load import encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process

ADVANCE = "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
NODES = "/api/v1/nodes"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
DAY = 24 * 3600
EVICTION_SECONDS = 331  # from the last lease renewal to eviction, plus one


def build_deployment(replicas: int) -> dict[str, object]:
    labels = {"app": "web"}
    container = {"name": "web", "image": "web:1", "resources": {"requests": {"memory": "16Ki"}}}
    spec = {
        "replicas": replicas,
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
    }
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec}


async def advance(server: Process, seconds: int) -> float:
    """Advance the virtual clock and return the real seconds that it took."""
    body = {
        "apiVersion": "sim.kube32.io/v1alpha1",
        "kind": "ClockAdvance",
        "spec": {"duration": f"{seconds}s"},
    }
    start = time.perf_counter()
    await send_request(server.port, encode_request("POST", ADVANCE, json.dumps(body).encode()))
    return time.perf_counter() - start


async def measure_simulated_day(bench: Bench) -> list[Measurement]:
    """Measure a simulated day with 100 idle boards and 500 running pods."""
    seconds = bench.scale_count(DAY)
    async with bench.run_server("--clock", "virtual", "--board", "esp32-s3", "--nodes", "100") as server:
        await send_request(server.port, encode_create_request(DEPLOYMENTS, build_deployment(500)))
        await advance(server, 700)  # fill the event history
        before = server.read_cpu_seconds()
        elapsed = await advance(server, seconds)
        writes = seconds * 100 * (1 / 5 + 1 / 10)
        cpu, (rss, _) = server.read_cpu_seconds() - before, server.read_memory()
        note = f"{1e6 * cpu / writes:.1f} µs CPU/heartbeat; resident {rss:.0f} MB"
    title = "a simulated day of 100 boards and 500 pods"
    return [Measurement("day", title, elapsed, "s", 60 * seconds / DAY, note=note)]


async def measure_node_failure(bench: Bench) -> list[Measurement]:
    """Measure the time to simulate a node partition until its pods are evicted (10 boards, 50 pods)."""
    times = []
    patch = json.dumps({"metadata": {"annotations": {"sim.kube32.io/fault": "partitioned"}}}).encode()
    for _ in range(bench.runs):
        async with bench.run_server("--clock", "virtual", "--board", "esp32-s3", "--nodes", "10") as server:
            await send_request(server.port, encode_create_request(DEPLOYMENTS, build_deployment(50)))
            await advance(server, 60)
            await send_request(
                server.port, encode_request("PATCH", f"{NODES}/esp32-node-01", patch, "application/merge-patch+json")
            )
            elapsed = await advance(server, EVICTION_SECONDS)
            response = await send_request(
                server.port, encode_request("GET", "/api/v1/pods?fieldSelector=spec.nodeName%3Desp32-node-01")
            )
            if json.loads(response)["items"]:
                raise RuntimeError("pods were not evicted from the failed node")
            times.append(elapsed)
    title = "node failure to pod eviction, 10 boards"
    note = f"median of {len(times)}: {sorted(times)[len(times) // 2]:.2f} s"
    return [Measurement("failure", title, min(times), "s", 1.0, note=note)]
