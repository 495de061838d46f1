"""Benchmark Kestrel on replays and large clusters, and the simulator's node selection.

CLI commands and the import are measured as wall time of a subprocess. Everything else is measured as CPU time.
"""

import json
import random
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.measurement import Bench, Measurement
from kube32_sim.kestrel import run
from kube32_sim.kestrel.models import PodSpec, Request
from kube32_sim.scheduler.kube32.algorithm import Kube32Algorithm
from kube32_sim.scheduler.kube32.model import compute_pod_request

Operations = list[Any]
Measure = Callable[[Bench], Awaitable[list[Measurement]]]

GOLDEN = Path(__file__).parent.parent / "tests" / "unit" / "kestrel" / "golden" / "bulk"
REPLAYS = ((90, 1300, 5, 12), (110, 1400, 4, 8), (130, 1700, 3, 7))  # nodes, pods, zones, pod groups
FIRST_CALL = """
import json, sys, time
from kube32_sim import kestrel
operations = json.load(sys.stdin)
before = time.process_time()
results = kestrel.run(operations)
json.dump([time.process_time() - before, results], sys.stdout)
"""
"""A program that prints the CPU time, including lazy imports, and the results of its first `run` call."""
PRIORITIES = [0, 10, 100, 1000]
CLUSTER_CAPACITY_RATES = {100: 750.0, 1000: 480.0}
"""Identical pods per second that cluster-capacity schedules on two cores, by node count, including startup."""
GROWTH, REFERENCE_GROWTH = (100, 300, 1000, 3000, 5000), (100, 300)
WARM_UP = 2000


def measure_best_cpu_time(work: Callable[[], object], runs: int) -> float:
    """Return the CPU seconds of the fastest run."""
    cpu_time = []
    for _ in range(runs):
        before = time.process_time()
        work()
        cpu_time.append(time.process_time() - before)
    return min(cpu_time)


def build_cluster_operations(
    nodes: int, pods: int, *, cpu: int, mem: int, groups: int = 48, zones: int = 20, seed: int = 7
) -> Operations:
    """Build operations for nodes (4 cores, 8 GiB) and pods of up to `cpu` millicores and `mem` MiB."""
    bulk = {
        "prefix": "p",
        "count": pods,
        "seed": seed,
        "groups": groups,
        "cpu": cpu,
        "mem": mem,
        "priorities": PRIORITIES,
    }
    return [
        ["bulk_nodes", {"prefix": "n", "count": nodes, "zones": zones, "cpu": 4000, "mem": 8192}],
        ["bulk_submit", bulk],
    ]


async def measure_golden_cases(bench: Bench) -> list[Measurement]:
    """Measure the golden bulk cases."""
    cases = [json.loads(path.read_text())["ops"] for path in sorted(GOLDEN.glob("*.json"))]
    cpu_time = sum(measure_best_cpu_time(partial(run, operations), bench.runs) for operations in cases)
    return [Measurement("golden", "replays with known results, all six", cpu_time, "s", 3, note="10,900 pods")]


async def measure_first_call(bench: Bench) -> list[Measurement]:
    """Compare the first `run` call of a new process with the reference, on randomly seeded replays with preemption."""
    from tests.unit.kestrel.reference import run as reference

    results = []
    for nodes, pods, zones, groups in REPLAYS:
        seed, count = random.randrange(10**6), bench.scale_count(pods)
        operations = build_cluster_operations(nodes, count, cpu=1000, mem=2000, groups=groups, zones=zones, seed=seed)
        before = time.process_time()
        expected = reference(operations)
        slow = time.process_time() - before
        fast = min(_time_first_call(operations, expected) for _ in range(bench.runs))
        title = f"first call, {nodes} nodes, {count:,} pods: speedup over the reference"
        note = f"{1000 * fast:.0f} ms; reference: {slow:.1f} s; seed {seed}, {expected[1]['evictions']} evicted"
        results.append(Measurement(f"first-call-{nodes}", title, slow / fast, "x", 100, True, note=note))
    return results


def _time_first_call(operations: Operations, expected: list[Any]) -> float:
    output = subprocess.check_output([sys.executable, "-c", FIRST_CALL], input=json.dumps(operations), text=True)
    cpu_time, results = json.loads(output)
    assert results == expected, f"Kestrel and the reference disagree on {operations}"
    return float(cpu_time)


def build_large_cluster_benchmark(name: str, title: str, nodes: int, pods: int, size: int) -> Measure:
    async def measure(bench: Bench) -> list[Measurement]:
        count = bench.scale_count(pods)
        results: list[Any] = []
        operations = build_cluster_operations(nodes, count, cpu=size, mem=2 * size)
        cpu_time = measure_best_cpu_time(lambda: results.extend(run(operations)), 1)
        summary = results[1]
        note = f"{1e6 * cpu_time / count:.0f} µs/pod; {summary['bound']:,} bound, {summary['evictions']:,} evicted"
        return [Measurement(name, title, cpu_time, "s", 15, note=note)]

    return measure


async def measure_growth(bench: Bench) -> list[Measurement]:
    """Measure the marginal cost of a pod on clusters of 100 to 5,000 nodes with two pods per node."""
    from tests.unit.kestrel.reference import run as reference

    cost = {nodes: _measure_marginal_cost(run, nodes, bench.scale_count(2000), bench.runs) for nodes in GROWTH}
    slow = {nodes: _measure_marginal_cost(reference, nodes, 30, 1) for nodes in REFERENCE_GROWTH}
    note = ", ".join(f"{nodes:,}: {1e6 * t:.0f} µs" for nodes, t in cost.items())
    note += "; reference: " + ", ".join(f"{nodes:,}: {1e3 * t:.0f} ms" for nodes, t in slow.items())
    ratio = cost[GROWTH[-1]] / cost[GROWTH[0]]
    return [Measurement("growth", "cost per pod, 5,000 vs. 100 nodes", ratio, "x", 5, note=note)]


def _measure_marginal_cost(implementation: Callable[[Operations], object], nodes: int, count: int, runs: int) -> float:
    before = build_cluster_operations(nodes, 2 * nodes, cpu=600, mem=1200)
    more = {**build_cluster_operations(0, count, cpu=60, mem=120)[1][1], "prefix": "more"}
    base = measure_best_cpu_time(lambda: implementation(before), runs)
    return (measure_best_cpu_time(lambda: implementation([*before, ["bulk_submit", more]]), runs) - base) / count


def build_identical_pod_operations(nodes: int) -> Operations:
    spec = {"requests": {"cpu": 150, "mem": 100}}
    bulk = {"prefix": "n", "count": nodes, "zones": 4, "cpu": 32000, "mem": 65536}
    return [["bulk_nodes", bulk], *(["submit", f"p-{number}", spec] for number in range(1500))]


async def measure_identical_pods(bench: Bench) -> list[Measurement]:
    """Measure 1,500 identical pods through the library and through the CLI."""
    results = []
    for nodes, peer in CLUSTER_CAPACITY_RATES.items():
        operations = build_identical_pod_operations(nodes)
        cpu_time = measure_best_cpu_time(lambda operations=operations: run(operations), bench.runs)  # type: ignore[misc]
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            json.dump(operations, file)
            file.flush()
            wall_time = measure_best_wall_time("preview", "--operations", file.name, runs=2 * bench.runs)
        title = f"1,500 equal pods, {nodes:,} nodes"
        note = f"the command, start included: {1500 / wall_time:,.0f} pods/s"
        results.append(Measurement(f"equal-{nodes}", title, 1500 / cpu_time, "pods/s", 20 * peer, True, note=note))
    return results


def measure_best_wall_time(*arguments: str, runs: int) -> float:
    """Return the wall time of the fastest run of a kube32-sim command."""
    times = []
    for _ in range(runs):
        before = time.perf_counter()
        subprocess.run([sys.executable, "-m", "kube32_sim", *arguments], check=True, stdout=subprocess.DEVNULL)
        times.append(time.perf_counter() - before)
    return min(times)


async def measure_node_selection(bench: Bench) -> list[Measurement]:
    """Measure node selection and reservation for pods with distinct requests."""
    results = []
    for nodes, goal in ((1000, 0.2), (5000, 0.6)):
        count = bench.scale_count(2000)
        cpu_time = 1000 * _time_placements(nodes, count) / count
        title = f"choose one of {nodes:,} nodes in the simulator, pods all different"
        results.append(Measurement(f"choose-{nodes}", title, cpu_time, "ms", goal))
    return results


def _time_placements(nodes: int, pods: int) -> float:
    """Return the CPU seconds to place `pods` pods, after `WARM_UP` others."""
    algorithm = Kube32Algorithm()
    cache = algorithm.cache
    for number in range(nodes):
        cache.put_node(_build_board(f"n{number:05}"), number + 1)
    requests = [compute_pod_request(_build_pod_spec(number)) for number in range(WARM_UP + pods)]

    def place(batch: list[Request]) -> None:
        for request in batch:
            node = algorithm.decide(PodSpec(request)).node
            assert node is not None
            cache.table.reserve(cache.table.nodes[node], request.amounts)

    place(requests[:WARM_UP])
    return measure_best_cpu_time(partial(place, requests[WARM_UP:]), 1)


def _build_board(name: str) -> dict[str, Any]:
    capacity = {"memory": "320Mi", "esp32.io/gpio": "34", "esp32.io/psram": "8Mi"}
    status = {"allocatable": capacity, "capacity": capacity, "conditions": [{"type": "Ready", "status": "True"}]}
    return {"metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}}, "status": status}


def _build_pod_spec(number: int) -> dict[str, Any]:
    return {"containers": [{"name": "app", "resources": {"requests": {"memory": str(20_000 + number)}}}]}


async def measure_preview_command(bench: Bench) -> list[Measurement]:
    """Measure `preview -f` for ten pods against a running server, and the import time of Kestrel."""
    manifest = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "web"},
        "spec": {"replicas": 10, "selector": {"matchLabels": {"app": "web"}}, "template": _build_template()},
    }
    async with bench.run_server("--nodes", "2") as server:
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            json.dump(manifest, file)
            file.flush()
            url = f"http://127.0.0.1:{server.port}"
            wall_time = measure_best_wall_time("preview", "-f", file.name, "--server", url, runs=2 * bench.runs)
    bare = min(_time_python("pass") for _ in range(2 * bench.runs))
    imported = min(_time_python("from kube32_sim.kestrel import run") for _ in range(2 * bench.runs)) - bare
    return [
        Measurement("preview", "preview of a manifest of 10 pods, start to end", wall_time, "s", 0.5),
        Measurement("import", "import of kube32_sim.kestrel", imported, "s", 0.15, note=f"Python itself: {bare:.3f} s"),
    ]


def _build_template() -> dict[str, Any]:
    return {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "web:1"}]}}


def _time_python(code: str) -> float:
    before = time.perf_counter()
    subprocess.run([sys.executable, "-c", code], check=True)
    return time.perf_counter() - before


KESTREL: dict[str, Measure] = {
    "kestrel-golden": measure_golden_cases,
    "kestrel-first-call": measure_first_call,
    "kestrel-overload": build_large_cluster_benchmark(
        "overload", "1,000 nodes, 20,000 pods, 48 groups, overloaded", 1000, 20_000, 1000
    ),
    "kestrel-large": build_large_cluster_benchmark("large", "5,000 nodes, 50,000 pods", 5000, 50_000, 300),
    "kestrel-growth": measure_growth,
    "kestrel-equal": measure_identical_pods,
    "kestrel-choose": measure_node_selection,
    "preview": measure_preview_command,
}
