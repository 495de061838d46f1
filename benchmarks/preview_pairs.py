"""Compare the CPU time of previews in this checkout and in another, such as the previous release."""

from __future__ import annotations

import argparse
import asyncio
import resource
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import orjson

from benchmarks.bodies import build_config_map
from benchmarks.measurement import Bench
from benchmarks.previews import (
    SMALL_CLUSTER_OPTIONS,
    measure_kestrel_pod,
    measure_new_pods,
    measure_simulated_pod,
    populate,
)
from benchmarks.processes import ROOT, ProcessManager, build_environment, find_interpreter
from kube32_sim.apimachinery.types import JsonObject

NODES = 1000
REPLICAS = 30  # of each Deployment in the export
CREATED = "2026-01-01T00:00:00Z"
READY = [{"type": "Ready", "status": "True", "lastTransitionTime": CREATED}]
LIMIT = 1.1  # for the ratio to the baseline; on a noisy machine, use more --runs


def build_object(api_version: str, kind: str, name: str, metadata: JsonObject, **fields: JsonObject) -> JsonObject:
    stored = {"name": name, "uid": f"uid-{name}", "creationTimestamp": CREATED, **metadata}
    return {"apiVersion": api_version, "kind": kind, "metadata": stored, **fields}


def build_owner_references(owner: JsonObject) -> list[JsonObject]:
    identity = {field: owner["metadata"][field] for field in ("name", "uid")}
    return [{"apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": True, **identity}]


def build_workload_spec(labels: dict[str, str], image: str) -> JsonObject:
    container = {"name": "main", "image": image, "resources": {"requests": {"cpu": "100m", "memory": "256Mi"}}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    return {"replicas": REPLICAS, "selector": {"matchLabels": labels}, "template": template}


def generate_export(deployments: int, nodes: int = NODES) -> Iterator[JsonObject]:
    """Yield Linux nodes, and Deployments with their ReplicaSets and running pods."""
    amounts = {"cpu": "8", "memory": "32Gi", "pods": "110"}
    for number in range(nodes):
        name = f"node-{number}"
        status: JsonObject = {"capacity": amounts, "allocatable": amounts, "conditions": READY}
        yield build_object("v1", "Node", name, {"labels": {"kubernetes.io/hostname": name}}, spec={}, status=status)
    counts = dict.fromkeys(("replicas", "readyReplicas", "availableReplicas"), REPLICAS) | {"observedGeneration": 1}
    for number in range(deployments):
        name = f"app-{number}"
        metadata: JsonObject = {"namespace": "default", "generation": 1}
        spec = build_workload_spec({"app": name}, "app:1")
        status = {**counts, "updatedReplicas": REPLICAS}
        deployment = build_object("apps/v1", "Deployment", name, metadata, spec=spec, status=status)
        yield deployment
        labels = {"app": name, "pod-template-hash": "abc"}
        metadata = {**metadata, "labels": labels, "ownerReferences": build_owner_references(deployment)}
        spec = build_workload_spec(labels, "app:1")
        replica_set = build_object("apps/v1", "ReplicaSet", f"{name}-abc", metadata, spec=spec, status=counts)
        yield replica_set
        metadata = {"namespace": "default", "labels": labels, "ownerReferences": build_owner_references(replica_set)}
        for index in range(REPLICAS):
            pod_spec = {**spec["template"]["spec"], "nodeName": f"node-{(number * REPLICAS + index) % nodes}"}
            status = {"phase": "Running", "conditions": READY}
            yield build_object("v1", "Pod", f"{name}-abc-{index}", metadata, spec=pod_spec, status=status)


def write_objects(path: Path, *items: JsonObject) -> str:
    path.write_bytes(b"\n---\n".join(map(orjson.dumps, items)))
    return str(path)


async def measure_command(root: Path, *arguments: str, status: int = 0) -> float:
    """Return the CPU milliseconds of a `preview` command, which must print an answer and exit with `status`."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = [find_interpreter(root), "-P", "-m", "kube32_sim", "preview", *arguments]
    result = await asyncio.to_thread(subprocess.run, command, env=build_environment(root), capture_output=True)
    if result.returncode != status or not result.stdout:
        raise RuntimeError(f"the preview failed in {root}: {result.stderr.decode()}")
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1000 * (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)


async def compare(title: str, runs: int, measurements: Sequence[Callable[[], Awaitable[float]]]) -> bool:
    """Alternate between this checkout and the baseline, print the best times, and return whether `LIMIT` is met."""
    results = [[await measure() for measure in measurements] for _ in range(runs)]
    current, baseline = map(min, zip(*results, strict=True))
    ratio = current / baseline
    print(f"{title:<52} {current:9.1f} ms {baseline:9.1f} ms {ratio:6.2f} {LIMIT:6.2f}", flush=True)
    return bool(ratio <= LIMIT)


async def compare_servers(roots: list[Path], runs: int) -> list[bool]:
    simulated = []
    kestrel = []
    many = []
    async with AsyncExitStack() as stack:
        for root in roots:
            bench = Bench(quick=True, processes=ProcessManager(root))
            stack.push_async_callback(bench.close)
            small = await stack.enter_async_context(bench.run_server(*SMALL_CLUSTER_OPTIONS))
            large = await stack.enter_async_context(bench.run_server())
            await populate(bench, large)
            simulated.append(partial(measure_simulated_pod, bench, large))
            kestrel.append(partial(measure_kestrel_pod, bench, large))
            many.append(partial(measure_new_pods, bench, small))
        return [
            await compare("one pod, 1,000 boards, simulated", runs, simulated),
            await compare("one pod, 1,000 boards, Kestrel", runs, kestrel),
            await compare("2,000 new pods, 30 nodes", runs, many),
        ]


async def compare_files(roots: list[Path], folder: Path, runs: int) -> list[bool]:
    def build_commands(deployments: int, *manifests: JsonObject) -> list[Callable[[], Awaitable[float]]]:
        export = write_objects(folder / "export.yaml", *generate_export(deployments))
        path = write_objects(folder / "manifest.yaml", *manifests)
        return [partial(measure_command, root, "-f", path, "--nodes", export) for root in roots]

    spec = build_workload_spec({"app": "app-0"}, "app:2")
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "wanted"}, "spec": spec["template"]["spec"]}
    update = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "app-0"}, "spec": spec}
    return [
        await compare("one pod, export of 1,000 nodes", runs, build_commands(0, pod, build_config_map("unrelated"))),
        await compare(
            "rolling update, export of 1,000 nodes, 30,000 pods",
            runs,
            build_commands(30_000 // REPLICAS, update),
        ),
    ]


async def compare_questions(roots: list[Path], folder: Path, runs: int) -> list[bool]:
    """Compare each of the other questions, and a change that affects every running workload, on one export."""

    def write_deployment(name: str, replicas: int, cpu: str) -> str:
        spec = {**build_workload_spec({"app": name}, "app:1"), "replicas": replicas}
        spec["template"]["spec"]["containers"][0]["resources"]["requests"]["cpu"] = cpu
        deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}
        return write_objects(folder / f"{name}.yaml", deployment)

    export = write_objects(folder / "export.yaml", *generate_export(deployments=50, nodes=50))
    small = write_deployment("small", replicas=3, cpu="500m")
    large = write_deployment("large", replicas=3, cpu="6")  # Each pod fits only on an empty node.
    limits = {"hard": {"pods": "5000"}}
    quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "pods"}, "spec": limits}
    questions = {  # The values are the command's arguments and its exit status.
        "--drain": (["--drain", "node-0"], 0),
        "--survive": (["--survive", "node"], 0),
        "--how-many": (["-f", small, "--how-many"], 0),
        "--nodes-needed": (["-f", large, "--nodes-needed"], 0),
        "--explain": (["-f", large, "--explain", "large-0"], 1),
        "a new quota": (["-f", small, write_objects(folder / "quota.yaml", quota)], 0),
    }
    met = []
    for title, (arguments, status) in questions.items():
        commands = [partial(measure_command, root, *arguments, "--nodes", export, status=status) for root in roots]
        met.append(await compare(f"{title}, export of 50 nodes, 1,500 pods", runs, commands))
    return met


async def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.preview_pairs", description=__doc__)
    parser.add_argument("--baseline", type=Path, metavar="DIR", required=True, help="the other checkout")
    parser.add_argument("--runs", type=int, default=3, help="runs of each checkout, of which the best counts")
    arguments = parser.parse_args()
    if not (arguments.baseline / "kube32_sim").is_dir():
        parser.error(f"--baseline: {arguments.baseline} is not a checkout of kube32-sim")
    roots = [ROOT, arguments.baseline.resolve()]
    print(f"{'CPU time':<52} {'measured':>12} {'baseline':>12} {'ratio':>6} {'limit':>6}")
    with tempfile.TemporaryDirectory(prefix="benchmarks-") as folder:
        met = await compare_servers(roots, arguments.runs)
        met += await compare_files(roots, Path(folder), arguments.runs)
        met += await compare_questions(roots, Path(folder), arguments.runs)
    return 0 if all(met) else 1


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
