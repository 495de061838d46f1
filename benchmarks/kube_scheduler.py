"""Compare the `kubernetes` profile with a real control plane on creating and scheduling 2,000 pods on 1,000 nodes."""

import asyncio
import tempfile
import time
from pathlib import Path
from ssl import SSLContext
from typing import Any

from benchmarks.bodies import NODES, PODS, build_node, build_pod, encode_create_request
from benchmarks.load import drive, encode_request, send_request, with_token
from benchmarks.measurement import NO_KUBELET_OPTIONS, Bench, Measurement

HOSTNAME, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
APPS, ZONES = 20, 10
TIMEOUT = 600.0


def _build_node(number: int) -> dict[str, Any]:
    obj = build_node(f"node-{number:04}")
    obj["metadata"]["labels"][ZONE] = f"zone-{number % ZONES}"
    resources = {"cpu": "8", "memory": "32Gi", "pods": "110"}
    obj["status"] |= {"capacity": resources, "allocatable": resources}
    return obj


def _build_pod(number: int, constrained: bool) -> dict[str, Any]:
    """Build a pod. If `constrained`, the pods of an app spread evenly over the zones and never share a node."""
    labels = {"app": f"app-{number % APPS}"}
    obj = build_pod(f"pod-{number}", labels=labels)
    for container in obj["spec"]["containers"]:
        container["resources"] = {"requests": {"cpu": "100m", "memory": "128Mi"}}
    if constrained:
        selector = {"labelSelector": {"matchLabels": labels}}
        spread = {"topologyKey": ZONE, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule", **selector}
        terms = {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": HOSTNAME, **selector}]}
        obj["spec"] |= {"topologySpreadConstraints": [spread], "affinity": {"podAntiAffinity": terms}}
    return obj


async def _measure(bench: Bench, constrained: bool, port: int, tls: SSLContext, token: str) -> float:
    """Return the pods per second from the first create request until no pod is pending."""

    async def get(path: str) -> bytes:
        return await send_request(port, with_token(encode_request("GET", path), token), tls)

    await drive(
        port,
        [
            with_token(encode_create_request(NODES, _build_node(number)), token)
            for number in range(bench.scale_count(1000))
        ],
        8,
        tls,
    )
    await bench.settle(2.0)
    creates = [
        with_token(encode_create_request(PODS, _build_pod(number, constrained)), token)
        for number in range(bench.scale_count(2000))
    ]
    last, pending = f"{PODS}/pod-{len(creates) - 1}", f"{PODS}?fieldSelector=spec.nodeName%3D"
    start = time.perf_counter()
    await drive(port, creates, 32, tls)
    while b'"nodeName"' not in await get(last) or b'"containers"' in await get(pending):  # Listing costs more.
        if time.perf_counter() - start > TIMEOUT:
            raise RuntimeError(f"the pods were not scheduled within {TIMEOUT} s")
        await asyncio.sleep(0.1)
    return len(creates) / (time.perf_counter() - start)


async def compare(bench: Bench) -> list[Measurement]:
    """Measure both control planes, one after the other. The goal is twice the rate of the real one."""
    from tests.support.real_control_plane import running_control_plane

    results = []
    for name, constraints in (("plain", ""), ("spread", ", with spreading and anti-affinity")):
        # The simulator stores in memory, so etcd should not wait for a disk either.
        with tempfile.TemporaryDirectory(prefix="benchmarks-kubernetes-", dir="/dev/shm") as directory:
            with running_control_plane(Path(directory)) as plane, plane.running_scheduler():
                real = await _measure(bench, bool(constraints), plane.port, plane.tls, plane.token)
            async with bench.run_server(
                *NO_KUBELET_OPTIONS, "--profile", "kubernetes", *plane.simulator_flags()
            ) as server:
                rate = await _measure(bench, bool(constraints), server.port, plane.tls, plane.token)
        title = (
            f"{bench.scale_count(2000):,} pods on {bench.scale_count(1000):,} nodes, profile kubernetes{constraints}"
        )
        note = f"{rate / real:.1f} times the real control plane's {real:,.0f} pods/s"
        results.append(Measurement(f"schedule-{name}", title, rate, "pods/s", 2 * real, True, note=note))
    return results
