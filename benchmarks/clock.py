"""Benchmark the virtual clock with idle months and a node failure, and the default clock against the real one."""

import json
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from statistics import median

import aiohttp

from benchmarks.bodies import (
    CONFIG_MAPS,
    PODS,
    build_config_map,
    build_renewal_source,
    encode_create_request,
    generate_node_requests,
)
from benchmarks.load import LoadResult, connect, drive, encode_request, send_request
from benchmarks.measurement import NO_KUBELET_OPTIONS, Bench, Measurement, measure_cost
from benchmarks.processes import Process

ADVANCE = "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
NODES = "/api/v1/nodes"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
QUOTAS = "/api/v1/namespaces/default/resourcequotas"
MONTH = 30 * 24 * 3600
NODE_OPTIONS = {"kube32": ("--board", "esp32-s3"), "kubernetes": ("--profile", "kubernetes")}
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


async def measure_idle_month(bench: Bench) -> list[Measurement]:
    """Measure the CPU time of 30 idle days with 100 nodes and 500 pods, in both profiles, with and without a watch."""
    return [
        await _measure_idle_month(bench, profile, is_watched=is_watched)
        for profile in NODE_OPTIONS
        for is_watched in (False, True)
    ]


async def _measure_idle_month(bench: Bench, profile: str, *, is_watched: bool) -> Measurement:
    async with bench.run_server("--clock", "virtual", "--nodes", "100", *NODE_OPTIONS[profile]) as server:
        await send_request(server.port, encode_create_request(DEPLOYMENTS, build_deployment(500)))
        await advance(server, 60)
        async with aiohttp.ClientSession(f"http://127.0.0.1:{server.port}") as session, AsyncExitStack() as stack:
            if is_watched:
                watch = await stack.enter_async_context(session.get(f"{NODES}?watch=true"))
                for _ in range(100):
                    await watch.content.readline()
            start = server.read_cpu_seconds()
            await advance(server, MONTH)  # includes deleting the Events of the rollout
            after_first = server.read_cpu_seconds()
            await advance(server, MONTH)
            after_second = server.read_cpu_seconds()
    name = f"month-{profile}" + ("-watched" if is_watched else "")
    title = f"30 idle days of 100 nodes and 500 pods, {profile}" + (", Nodes watched" if is_watched else "")
    note = f"the next 30 days: {1000 * (after_second - after_first):.0f} ms"
    return Measurement(name, title, after_first - start, "s CPU", goal=1.0, note=note)


async def measure_blocked_months(bench: Bench) -> list[Measurement]:
    """Measure the CPU time of 30 days on 100 nodes with an unschedulable pod, and with a workload over its quota."""
    spec = {"nodeSelector": {"disk": "ssd"}, "containers": [{"name": "web", "image": "web:1"}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec}
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"}, "spec": {"hard": {"pods": "2"}}}
    cases = {
        "unschedulable": ("an unschedulable pod", [encode_create_request(PODS, pod)]),
        "quota": (
            "a Deployment over its quota",
            [encode_create_request(QUOTAS, quota), encode_create_request(DEPLOYMENTS, build_deployment(3))],
        ),
    }
    results = []
    for profile, options in NODE_OPTIONS.items():
        for case, (subject, requests) in cases.items():
            async with bench.run_server("--clock", "virtual", "--nodes", "100", *options) as server:
                for request in requests:
                    await send_request(server.port, request)
                start = server.read_cpu_seconds()
                await advance(server, MONTH)
                seconds = server.read_cpu_seconds() - start
            title = f"30 days of 100 nodes and {subject}, {profile}"
            results.append(Measurement(f"month-{case}-{profile}", title, seconds, "s CPU", goal=2.0))
    return results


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


async def measure_default_clock(bench: Bench) -> list[Measurement]:
    """Compare the CPU time of writes on the default clock, which nobody advances, with that on the real clock."""
    count = bench.scale_count(320)
    connections = 8
    nodes = [f"node-{number:04}" for number in range(count)]
    lease_versions: dict[int, dict[str, str]] = {}  # by the server's port

    async def create(port: int, run: int) -> LoadResult:
        maps = (build_config_map(f"map-{run}-{number}") for number in range(count))
        return await drive(port, [encode_create_request(CONFIG_MAPS, each) for each in maps], connections)

    async def renew(port: int, run: int) -> LoadResult:
        versions = lease_versions.setdefault(port, {})
        shares = [nodes[index::connections] for index in range(connections)]
        sources = [build_renewal_source(versions, share, range(run, run + 1)) for share in shares]
        return await (await connect(port, sources)).run()

    async def compare(name: str, title: str, work: Callable[[int, int], Awaitable[LoadResult]]) -> Measurement:
        """Return the median ratio of many short pairs of runs, in which the servers take turns to go first."""
        ratios = []
        for run in range(25 * bench.runs):
            order = (default, real) if run % 2 else (real, default)
            costs = {server.port: await measure_cost(server, work(server.port, run)) for server in order}
            ratios.append(costs[default.port].cpu / costs[real.port].cpu)
        return Measurement(name, f"{title}: CPU on the default clock / on the real one", median(ratios), "x", 1.05)

    async with bench.run_server() as default, bench.run_server(*NO_KUBELET_OPTIONS, "--clock=real") as real:
        for server in (default, real):
            await drive(server.port, generate_node_requests(count), connections)
        return [
            await compare("default-clock-create", "create ConfigMap", create),
            await compare("default-clock-lease", "renew a node's Lease", renew),
        ]
