"""Benchmark the `snapshot load` and `snapshot save` commands with 100,000 objects."""

import asyncio
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import orjson

from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import ROOT, Process
from kube32_sim.apimachinery.types import JsonObject

OBJECTS = 100_000
TIME = "2026-01-01T00:00:00Z"
NAMESPACES, NODES = 100, 1000
GOAL = 5.0


def generate_objects(count: int) -> Iterator[JsonObject]:
    """Yield `count` objects: namespaces, then 30% running pods, 40% ConfigMaps, 20% Secrets and 10% Events."""
    for number in range(NAMESPACES):
        spec = {"finalizers": ["kubernetes"]}
        yield _build_object("Namespace", f"ns-{number}", number, spec=spec, status={"phase": "Active"})
    remaining = count - NAMESPACES
    for number in range(remaining):
        part = 10 * number // remaining
        if part < 3:
            yield build_running_pod(number)
        elif part < 7:
            yield _build_object("ConfigMap", f"config-{number}", number, data={"settings": "x" * 300})
        elif part < 9:
            yield _build_object("Secret", f"secret-{number}", number, type="Opaque", data={"key": "c2VzYW1z" * 20})
        else:
            yield _build_event(number)


def _build_object(kind: str, name: str, number: int, **rest: object) -> JsonObject:
    metadata: JsonObject = {"name": name, "creationTimestamp": TIME, "labels": {"app": "web"}}
    code = sum(map(ord, kind))
    metadata["uid"] = f"{code:08d}-0000-4000-8000-{number:012d}"
    if kind != "Namespace":
        metadata["namespace"] = f"ns-{number % NAMESPACES}"
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata, **rest}


def build_running_pod(number: int) -> JsonObject:
    container = {"name": "web", "image": "web:1", "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}}}
    spec = {"nodeName": f"node-{number % NODES}", "containers": [container], "restartPolicy": "Always"}
    address = f"10.1.{number // 250 % 250}.{number % 250 + 1}"
    ready = [
        {"type": kind, "status": "True", "lastProbeTime": None, "lastTransitionTime": TIME}
        for kind in ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
    ]
    container_status = {
        "name": "web",
        "image": "web:1",
        "imageID": "web",
        "ready": True,
        "restartCount": 0,
        "started": True,
    }
    state = {"state": {"running": {"startedAt": TIME}}, "lastState": {}}
    status = {"phase": "Running", "conditions": ready, "podIP": address, "podIPs": [{"ip": address}]}
    return _build_object(
        "Pod", f"pod-{number}", number, spec=spec, status=status | {"containerStatuses": [container_status | state]}
    )


def _build_event(number: int) -> JsonObject:
    involved = {"kind": "Pod", "name": f"pod-{number}", "namespace": f"ns-{number % NAMESPACES}"}
    fields = {"reason": "Started", "message": "Started container web", "type": "Normal", "count": 1}
    return _build_object(
        "Event", f"event-{number}", number, involvedObject=involved, firstTimestamp=TIME, lastTimestamp=TIME, **fields
    )


async def measure_snapshots(bench: Bench) -> list[Measurement]:
    """Measure both commands end to end, including interpreter startup and file I/O."""
    count = max(2 * NAMESPACES, bench.scale_count(OBJECTS))
    loads, saves = list[tuple[float, float]](), list[tuple[float, float]]()
    with tempfile.TemporaryDirectory(prefix="snapshots-") as folder:
        file = Path(folder) / "state.jsonl"
        file.write_bytes(
            b"".join(orjson.dumps(obj, option=orjson.OPT_APPEND_NEWLINE) for obj in generate_objects(count))
        )
        size = file.stat().st_size / 1e6
        for _ in range(min(3, bench.runs)):
            # The generated pods are bound to nodes that do not exist, so the scheduler would keep rescheduling them.
            async with bench.run_server("--nodes", "0", "--controllers", "*,-scheduler") as server:
                loads.append(await _time_command(server, "load", str(file)))
                await bench.settle(3)
                saves.append(await _time_command(server, "save", str(Path(folder) / "saved.jsonl")))
                resident = server.read_memory()[0]
    goal = GOAL * count / OBJECTS
    note = f"{count:,} objects, {size:.0f} MB; {min(loads)[1]:.1f} s server CPU; resident {resident:.0f} MB"
    return [
        Measurement("snapshot", "loading a snapshot", min(loads)[0], "s", goal, note=note),
        Measurement(
            "snapshot", "saving a snapshot", min(saves)[0], "s", goal, note=f"{min(saves)[1]:.1f} s server CPU"
        ),
    ]


async def _time_command(server: Process, *arguments: str) -> tuple[float, float]:
    """Run a snapshot command, and return its duration and the server's CPU time in seconds."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join((str(ROOT), str(ROOT / "controllers")))}
    server_option = ("--server", f"http://127.0.0.1:{server.port}")
    before, start = server.read_cpu_seconds(), time.perf_counter()
    child = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "kube32_sim", "snapshot", *arguments, *server_option,
        stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE, env=environment,
    )  # fmt: skip
    _, stderr = await child.communicate()
    if child.returncode:
        raise RuntimeError(stderr.decode())
    return time.perf_counter() - start, server.read_cpu_seconds() - before
