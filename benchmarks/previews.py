"""Benchmark the preview API for small and large changes, and the capacity questions of the command."""

import asyncio
import resource
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import orjson

from benchmarks.bodies import CONFIG_MAPS, NODES, PODS, build_config_map, build_pod, encode_create_request
from benchmarks.clock import build_deployment
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import ROOT, Process, build_environment, find_interpreter
from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject

PREVIEWS = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"
BOARDS = 1000
EXISTING_PODS = 2000  # of many sizes, so that few nodes are in the same state
NEW_PODS = 2000
SMALL_CLUSTER_OPTIONS = ("--profile", "kubernetes", "--nodes", "30")
ONE_POD_GOAL = 200.0  # CPU milliseconds
MANY_PODS_GOAL = 4000.0


def generate_node_requests() -> Iterator[bytes]:
    ready = {"type": "Ready", "status": "True", "reason": "KubeletReady", "message": "ready"}
    for number in range(BOARDS):
        name = f"esp32-{number}"
        allocatable = {"cpu": "2", "memory": "288Ki", "esp32.io/gpio": "34", "esp32.io/i2c": "2", "esp32.io/uart": "2"}
        labels = {"kubernetes.io/hostname": name, "kube32.io/board": "esp32-s3"}
        status = {"capacity": {**allocatable, "memory": "384Ki"}, "allocatable": allocatable, "conditions": [ready]}
        obj = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}, "status": status}
        yield encode_create_request(NODES, obj)


def generate_pod_requests() -> Iterator[bytes]:
    for number in range(EXISTING_PODS):
        obj = build_pod(f"there-{number}", node=f"esp32-{number * 7 % BOARDS}", padding=1)
        requests = {"memory": f"{8 + number % 97}Ki", "esp32.io/gpio": str(number % 5)}
        obj["spec"]["containers"][0]["resources"] = {"requests": requests}
        yield encode_create_request(PODS, obj)


def build_wanted_pod() -> JsonObject:
    pod = {"apiVersion": "v1", "kind": "Pod", **build_pod("wanted")}
    for container in pod["spec"]["containers"]:
        container["resources"] = {"requests": {"memory": "20Ki"}}
    return pod


async def measure_preview(bench: Bench, server: Process, spec: JsonObject, node_results: int, count: int) -> float:
    """Return the CPU milliseconds per preview, after checking that it places its pods and has `node_results`."""
    body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "SchedulingPreview", "spec": spec}
    request = encode_request("POST", PREVIEWS, orjson.dumps(body))
    response = await send_request(server.port, request)
    if response.count(b'"feasible"') != node_results or b'"node":null' in response:
        raise RuntimeError(f"the preview did not place every pod with its node results: {response[:500]!r}")
    return (await bench.measure_requests(server, lambda run: [request] * count, 1)).cpu_per_op


async def measure_simulated_pod(bench: Bench, server: Process) -> float:
    return await measure_preview(bench, server, {"pods": [build_wanted_pod()]}, BOARDS, 3)


async def measure_kestrel_pod(bench: Bench, server: Process) -> float:
    return await measure_preview(bench, server, {"profile": "kestrel", "pods": [build_wanted_pod()]}, BOARDS, 3)


async def measure_new_pods(bench: Bench, server: Process, pods: int = NEW_PODS) -> float:
    return await measure_preview(bench, server, {"objects": [build_deployment(pods)], "limit": 1}, pods, 1)


async def populate(bench: Bench, server: Process) -> None:
    await send_request(server.port, encode_create_request(CONFIG_MAPS, build_config_map("settings")))
    await drive(server.port, generate_node_requests(), 8)
    await drive(server.port, generate_pod_requests(), 8)
    await bench.settle(1.0)


async def measure_previews(bench: Bench) -> list[Measurement]:
    async with bench.run_server() as server:
        await populate(bench, server)
        simulated = await measure_simulated_pod(bench, server)
        kestrel = await measure_kestrel_pod(bench, server)
    pods = bench.scale_count(NEW_PODS)
    async with bench.run_server(*SMALL_CLUSTER_OPTIONS) as server:
        await bench.settle(1.0)
        many = await measure_new_pods(bench, server, pods)
    title = f"simulated preview of one pod, {BOARDS:,} nodes in varied states"
    return [
        Measurement("preview-api", title, simulated, "ms", ONE_POD_GOAL, note=f"kestrel profile {kestrel:.1f} ms"),
        Measurement("preview-many", f"preview of {pods:,} new pods, 30 nodes", many, "ms", MANY_PODS_GOAL),
    ]


def build_workload(name: str, replicas: int, cpu: str) -> JsonObject:
    labels = {"app": name}
    container = {"name": "main", "image": "app:1", "resources": {"requests": {"cpu": cpu, "memory": "256Mi"}}}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


def run_command(*arguments: str | Path, expected: str = "") -> float:
    """Return the CPU seconds of a kube32-sim command, after checking that it prints the `expected` text."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = [find_interpreter(ROOT), "-P", "-m", "kube32_sim", *map(str, arguments)]
    result = subprocess.run(command, env=build_environment(ROOT), capture_output=True, text=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if expected not in result.stdout:
        raise RuntimeError(f"expected {expected!r} in the output: {result.stdout[:500]}{result.stderr[:500]}")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def save_cluster(path: Path, nodes: int, workloads: Sequence[JsonObject]) -> None:
    """Save the snapshot of Linux nodes with four CPUs each that run the workloads."""
    with Cluster(clock="virtual", profile="kubernetes", nodes=nodes) as cluster:
        cluster.advance(5)
        cluster.apply(workloads)
        cluster.advance(20)
        run_command("snapshot", "save", path, "--server", cluster.url)


def save_manifests(path: Path, *workloads: JsonObject) -> None:
    path.write_bytes(orjson.dumps({"apiVersion": "v1", "kind": "List", "items": workloads}))


def ask_questions(folder: Path, *, scale: int) -> list[Measurement]:
    """Ask the capacity questions. At a `scale` of 10, the clusters have 40 and 150 nodes."""
    full, roomy, app, one = (folder / name for name in ("full.jsonl", "roomy.jsonl", "app.json", "one.json"))
    agent: JsonObject = build_workload("agent", 1, "100m") | {"kind": "DaemonSet"}
    del agent["spec"]["replicas"]
    large = (build_workload(f"a{index}", 10, ("500m", "700m", "900m")[index % 3]) for index in range(2 * scale))
    small = (build_workload(f"a{index}", 5, ("200m", "500m", "700m")[index % 3]) for index in range(9 * scale))
    save_cluster(full, 4 * scale, [agent, *large])
    save_cluster(roomy, 15 * scale, list(small))
    sizes = (("x", 3, "1"), ("y", 2, "1500m"), ("z", 1, "300m"))
    save_manifests(app, *(build_workload(name, replicas * scale, cpu) for name, replicas, cpu in sizes))
    save_manifests(one, build_workload("x", 1, "1"))

    def ask(name: str, title: str, *arguments: str | Path, expected: str) -> Measurement:
        return Measurement(name, title, run_command("preview", *arguments, expected=expected), "s", note="CPU time")

    too_much = ("--nodes", full, "-f", app)
    return [
        ask(
            "preview-explain",
            f"--explain for a file that does not fit, {4 * scale} nodes",
            *(*too_much, "--explain", f"y-{2 * scale - 1}"),
            expected="does not fit",
        ),
        ask(
            "preview-nodes",
            f"--nodes-needed for that file, {4 * scale} nodes",
            *(*too_much, "--nodes-needed"),
            expected="All pods fit with",
        ),
        ask(
            "preview-survive",
            f"--how-many --survive node, {15 * scale} nodes, {9 * scale} Deployments",
            *("--nodes", roomy, "-f", one, "--how-many", "--survive", "node"),
            expected="The cluster survives",
        ),
    ]


def build_nodes(count: int, types: Sequence[str], zones: str) -> Iterator[JsonObject]:
    """Yield the Nodes of a fleet file, in which each zone gets each type in turn."""
    for number in range(count):
        labels = {"topology.kubernetes.io/zone": zones[number // len(types) % len(zones)]}
        annotations = {"sim.kube32.io/runs-as": types[number % len(types)]}
        metadata = {"name": f"n{number:02}", "labels": labels, "annotations": annotations}
        yield {"apiVersion": "v1", "kind": "Node", "metadata": metadata}


class Purchase(NamedTuple):
    """A question for `--nodes-needed`. Each of the `workloads` is a number of replicas and their requests."""

    name: str
    nodes: int
    types: Sequence[str]
    zones: str
    workloads: Sequence[tuple[int, JsonObject]]
    survive: str | None = None


def on_boards(*sizes: tuple[int, int]) -> list[tuple[int, JsonObject]]:
    return [(replicas, {"memory": f"{kibibytes}Ki"}) for replicas, kibibytes in sizes]


TWO_TYPES = ("esp32-s3", "esp32-c3")
THREE_TYPES = ("esp32", "esp32-s3", "esp32-c6")
PURCHASES = (
    Purchase("boards-8", 8, TWO_TYPES, "a", on_boards((8, 96), (8, 64), (10, 40)), "node"),
    Purchase("boards-10", 10, ("esp32", *TWO_TYPES), "ab", on_boards((10, 100), (14, 48), (12, 24)), "node"),
    Purchase("zones-4", 16, TWO_TYPES, "abcd", on_boards((14, 96), (16, 64), (20, 32)), "zone"),
    Purchase("zones-3", 16, THREE_TYPES, "abc", on_boards((10, 120), (20, 50), (20, 20)), "zone"),
    Purchase("linux-20", 20, ["linux"], "a", [(20, {"cpu": f"{cpu}m"}) for cpu in (1300, 200, 900, 700, 1700, 350)]),
    Purchase("linux-40", 40, ["linux"], "a", [(40, {"cpu": f"{cpu}m"}) for cpu in range(150, 1050, 90)]),
)


def ask_for_purchase(folder: Path, purchase: Purchase) -> Measurement:
    fleet = folder / "fleet.json"
    app = folder / "app.json"
    save_manifests(fleet, *build_nodes(purchase.nodes, purchase.types, purchase.zones))
    workloads = []
    for index, (replicas, requests) in enumerate(purchase.workloads):
        workloads.append(build_workload(f"d{index}", replicas, "0"))
        workloads[-1]["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": requests}
    save_manifests(app, *workloads)
    options = ["--nodes-needed", *(["--survive", purchase.survive] if purchase.survive else [])]
    seconds = run_command("preview", "--nodes", fleet, "-f", app, *options, expected="Add these nodes")
    pods = sum(replicas for replicas, _ in purchase.workloads)
    title = f"{' '.join(options)}, {purchase.nodes} nodes, {pods} pods"
    return Measurement(f"preview-{purchase.name}", title, seconds, "s", note="CPU time")


async def measure_purchases(bench: Bench) -> list[Measurement]:
    with TemporaryDirectory() as folder:
        purchases = PURCHASES[:1] if bench.quick else PURCHASES
        return [await asyncio.to_thread(ask_for_purchase, Path(folder), purchase) for purchase in purchases]


async def measure_questions(bench: Bench) -> list[Measurement]:
    with TemporaryDirectory() as folder:
        return await asyncio.to_thread(ask_questions, Path(folder), scale=1 if bench.quick else 10)
