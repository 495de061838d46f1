"""Benchmark starting a Deployment's pods on in-process kubelets, in both profiles."""

import json

from benchmarks.bodies import encode_create_request
from benchmarks.clock import DEPLOYMENTS, NODE_OPTIONS, advance, build_deployment
from benchmarks.load import encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process

NODES = 100
WARM_UP_PODS = 10


async def _start_pods(server: Process, replicas: int) -> None:
    """Scale the Deployment, and wait until its pods are ready."""
    patch = json.dumps({"spec": {"replicas": replicas}}).encode()
    await send_request(
        server.port, encode_request("PATCH", f"{DEPLOYMENTS}/web", patch, "application/merge-patch+json")
    )
    await advance(server, 5)
    status = json.loads(await send_request(server.port, encode_request("GET", f"{DEPLOYMENTS}/web")))["status"]
    if status.get("readyReplicas") != replicas:
        raise RuntimeError(f"not all {replicas} pods became ready: {status}")


async def measure_pod_starts(bench: Bench) -> list[Measurement]:
    """Measure the CPU time and memory per pod, including its Events, for 1,000 pods on 100 nodes."""
    count = bench.scale_count(1000)
    results = []
    for profile, options in NODE_OPTIONS.items():
        async with bench.run_server("--clock", "virtual", "--nodes", str(NODES), *options) as server:
            await send_request(server.port, encode_create_request(DEPLOYMENTS, build_deployment(0)))
            await _start_pods(server, WARM_UP_PODS)
            cpu_before = server.read_cpu_seconds()
            memory_before = server.read_memory()[0]
            await _start_pods(server, WARM_UP_PODS + count)
            cpu = 1000 * (server.read_cpu_seconds() - cpu_before) / count
            memory = 1024 * (server.read_memory()[0] - memory_before) / count
        subject = f"{count:,} pods started, {profile}"
        results.append(Measurement(f"start-cpu-{profile}", f"{subject}, CPU per pod", cpu, "ms"))
        results.append(Measurement(f"start-memory-{profile}", f"{subject}, memory per pod", memory, "KB"))
    return results
