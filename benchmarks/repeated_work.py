"""Benchmark the work that could be repeated for every test, or while nothing changes.

The clusters run in this process, as they do in a test.
"""

import asyncio
import itertools
import time
from collections.abc import Awaitable
from statistics import median

import yaml

from benchmarks.growth.case import PROFILES, Profile
from benchmarks.growth.objects import build_pod, build_template
from benchmarks.measurement import Bench, Measurement
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations

Pair = tuple[float, float]  # the CPU seconds of a workload and of its baseline
PAIRS = 5
_crd_numbers = itertools.count()


async def time_cpu(*steps: Awaitable[object]) -> float:
    """Await the steps in order, and return the CPU seconds that they took."""
    start = time.process_time()
    for step in steps:
        await step
    return time.process_time() - start


def compare(name: str, title: str, profile: Profile, pairs: list[Pair], goal: float | None) -> Measurement:
    """Return the median ratio of the pairs."""
    ratios = [seconds / baseline for seconds, baseline in pairs]
    seconds, baseline = map(median, zip(*pairs, strict=True))
    note = f"{min(ratios):.2f} to {max(ratios):.2f}; {1000 * seconds:.1f} ms over {1000 * baseline:.1f} ms of CPU"
    return Measurement(f"{name}-{profile}", f"{title}, {profile}", median(ratios), "x", goal, note=note)


def build_large_crd() -> JsonObject:
    """Build a CRD that this process has not seen before, with about as many fields as one that embeds a pod spec."""
    number = next(_crd_numbers)

    def build_schema(depth: int) -> JsonObject:
        description = f"A field of the widget {number}, which is described at the length that is usual for one. " * 2
        if depth == 0:
            return {"type": "string", "description": description}
        properties = {f"field{index}": build_schema(depth - 1) for index in range(6)}
        return {"type": "object", "description": description, "properties": properties}

    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": build_schema(4)}}
    names = {"plural": f"widget{number}s", "kind": f"Widget{number}"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"widget{number}s.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": names, "versions": [version]},
    }


async def time_apply(profile: Profile, manifests: str) -> float:
    async with Engine(profile=profile, clock="virtual") as cluster:
        return await time_cpu(ClusterOperations(cluster).apply(manifests), cluster.settle())


async def measure_repeated_crds(bench: Bench) -> list[Measurement]:
    """Compare applying 12 large CRDs to a second cluster with applying them to the first."""
    results = []
    for profile in PROFILES:
        pairs = []
        for _ in range(1 if bench.quick else PAIRS):
            crds = [build_large_crd() for _ in range(1 if bench.quick else 12)]
            manifests = yaml.dump_all(crds, Dumper=yaml.CSafeDumper)
            first = await time_apply(profile, manifests)
            pairs.append((await time_apply(profile, manifests), first))
        results.append(compare("repeated-crds", "12 large CRDs, later over first test", profile, pairs, 0.3))
    return results


async def time_idle_cluster(seconds: int, victims: int) -> float:
    """Return the CPU seconds for some real time in which Kestrel's victims wait for room, and nothing changes."""
    async with Engine(profile="kestrel", nodes="linux=5", clock="ticking") as cluster:
        operations = ClusterOperations(cluster)
        await operations.apply([build_pod(f"low-{number}", build_template(memory="64Mi")) for number in range(victims)])
        await cluster.advance("1m")
        for node in await operations.list("nodes"):
            urgent = build_pod(node["metadata"]["name"], build_template(memory=node["status"]["allocatable"]["memory"]))
            urgent["spec"]["priorityClassName"] = "system-cluster-critical"
            await operations.apply(urgent)
        await cluster.advance("5m")
        if len(await operations.list("pods", fields="status.phase=Pending")) != victims:
            raise RuntimeError("not all victims are waiting")
        return await time_cpu(asyncio.sleep(seconds))


async def measure_waiting_victims(bench: Bench) -> list[Measurement]:
    """Measure the share of one CPU that an idle cluster uses while 500 victims wait, and while none does."""
    seconds, victims = (1, 10) if bench.quick else (60, 500)
    busy, idle = [100 * await time_idle_cluster(seconds, count) / seconds for count in (victims, 0)]
    title = f"an idle cluster with {victims} waiting victims, kestrel"
    return [Measurement("waiting-victims", title, busy, "% CPU", None, note=f"{idle:.2f}% without victims")]
