"""Benchmark the preview API for one pod on 1,000 nodes, with per-node results."""

from __future__ import annotations

from collections.abc import Iterator

import orjson

from benchmarks.bodies import CONFIG_MAPS, NODES, PODS, build_config_map, build_pod, encode_create_request
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process

PREVIEWS = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"
BOARDS = 1000
EXISTING_PODS = 2000  # of many sizes, so that few nodes are in the same state
GOAL = 10.0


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


def encode_preview_request(run: int, number: int, profile: str, memory: str) -> bytes:
    obj = build_pod(f"wanted-{run}-{number}")
    for container in obj["spec"]["containers"]:
        container["resources"] = {"requests": {"memory": memory}}
    spec = {"profile": profile, "pods": [obj]}
    body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "SchedulingPreview", "spec": spec}
    return encode_request("POST", PREVIEWS, orjson.dumps(body))


async def measure_preview(bench: Bench, server: Process, profile: str, memory: str, usual: int) -> float:
    """Return the CPU milliseconds per preview."""
    count = bench.scale_count(usual)
    response = await send_request(server.port, encode_preview_request(0, 0, profile, memory))
    if response.count(b'"feasible"') != BOARDS:
        raise RuntimeError(f"the response does not include every node: {response[:500]!r}")

    def build_requests(run: int) -> Iterator[bytes]:
        return (encode_preview_request(run, number, profile, memory) for number in range(count))

    return (await bench.measure_requests(server, build_requests, 1)).cpu_per_op


async def populate(bench: Bench, server: Process) -> None:
    await send_request(server.port, encode_create_request(CONFIG_MAPS, build_config_map("settings")))
    await drive(server.port, generate_node_requests(), 8)
    await drive(server.port, generate_pod_requests(), 8)
    await bench.settle(1.0)


async def measure_previews(bench: Bench) -> list[Measurement]:
    async with bench.run_server() as server:
        await populate(bench, server)
        fits = await measure_preview(bench, server, "kube32", "20Ki", 400)
        unschedulable = await measure_preview(bench, server, "kube32", "200Ki", 400)
        kestrel = await measure_preview(bench, server, "kestrel", "20Ki", 100)
    title = f"preview of one pod, {BOARDS:,} nodes in varied states"
    note = f"unschedulable {unschedulable:.1f} ms; kestrel profile {kestrel:.1f} ms"
    return [Measurement("preview-api", title, fits, "ms", GOAL, note=note)]
