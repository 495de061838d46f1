"""Benchmark the preview API for a small change to a large cluster, and for a large change to a small one."""

from collections.abc import Iterator

import orjson

from benchmarks.bodies import CONFIG_MAPS, NODES, PODS, build_config_map, build_pod, encode_create_request
from benchmarks.clock import build_deployment
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process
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
