"""Benchmark scheduling 1,000 pods on up to 5,000 nodes, and rolling out a 200-replica Deployment."""

import asyncio
import time
from collections.abc import Awaitable, Callable

from benchmarks.bodies import PODS, build_pod, encode_create_request, generate_node_requests
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import NO_KUBELET_OPTIONS, Bench, LoadCost, Measurement, measure_cost, measure_lowest_cost
from benchmarks.processes import Process

DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
BOARDS = 40
REPLICAS = 200


def build_scheduling_benchmark(nodes: int, profile: str = "") -> Callable[[Bench], Awaitable[list[Measurement]]]:
    """Return a benchmark that schedules 1,000 pods on `nodes` nodes, optionally with another profile."""

    async def measure_all(bench: Bench) -> list[Measurement]:
        count = bench.scale_count(1000)
        options = (*NO_KUBELET_OPTIONS, "--scheduler-profile", profile) if profile else ()
        async with bench.run_server(*options) as server:
            await drive(server.port, generate_node_requests(nodes), 8)
            await bench.settle(1.0)

            async def measure(run: int) -> LoadCost:
                creates = [encode_create_request(PODS, build_pod(f"pod-{run}-{number}")) for number in range(count)]
                return await measure_cost(server, drive(server.port, creates, 32))

            best = await measure_lowest_cost(bench.runs, measure)
            response = await send_request(server.port, encode_request("GET", f"{PODS}/pod-0-{count - 1}"))
            if b'"nodeName":"node-' not in response:
                raise RuntimeError(f"the pod was not scheduled: {response.decode()}")
        goal = 800 if nodes == 1000 else None
        suffix = f", profile {profile}" if profile else ""
        title = f"{count:,} pods created and scheduled, {nodes:,} nodes{suffix}"
        note = f"{best.cpu_per_op:.2f} ms CPU per pod; {best.note}"
        name = f"schedule-{profile or nodes}"
        return [Measurement(name, title, best.load.rate, "pods/s", goal, True, note=note)]

    return measure_all


async def wait_for(port: int, path: str, predicate: Callable[[bytes], bool], pause: float, limit: float = 90.0) -> None:
    """Poll a path until `predicate` accepts the response body."""
    deadline = time.perf_counter() + limit
    while not predicate(await send_request(port, encode_request("GET", path))):
        if time.perf_counter() > deadline:
            raise RuntimeError(f"{path} did not reach the expected state within {limit} s")
        await asyncio.sleep(pause)


async def wait_for_boards(server: Process, count: int) -> None:
    await wait_for(server.port, "/api/v1/nodes", lambda body: body.count(b'"KubeletReady"') >= count, 0.5)


def encode_deployment(name: str) -> bytes:
    labels = {"app": name}
    containers = [
        {"name": "app", "image": "registry.example.org/firmware/app:v1", "resources": {"requests": {"memory": "16Ki"}}}
    ]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    spec = {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": template}
    return encode_create_request(
        DEPLOYMENTS, {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}
    )


async def measure_deployment(bench: Bench) -> list[Measurement]:
    """Measure a 200-replica Deployment on 40 external kubelets, from creation until it is available."""
    all_available = b'"availableReplicas":%d' % REPLICAS
    used, times = [], []
    async with bench.run_server() as server:
        boards = await bench.processes.start_kubelets(server, BOARDS)
        await wait_for_boards(server, BOARDS)
        await bench.settle(3.0)
        for run in range(min(3, bench.runs)):
            before, start = server.read_cpu_seconds(), time.perf_counter()
            await send_request(server.port, encode_deployment(f"web-{run}"))
            await wait_for(server.port, f"{DEPLOYMENTS}/web-{run}", lambda body: all_available in body, 0.1)
            used.append(1000 * (server.read_cpu_seconds() - before) / REPLICAS)
            times.append(time.perf_counter() - start)
        await bench.processes.stop(boards)
    note = f"available after {min(times):.1f} s"
    return [
        Measurement(
            "deployment",
            "Deployment of 200 to available, CPU per pod",
            min(used),
            "ms",
            1.5,
            note=note,
        )
    ]
