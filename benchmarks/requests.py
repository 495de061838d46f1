"""Benchmark single-object requests, mostly over 32 connections."""

from __future__ import annotations

import re
from collections.abc import Iterator

import orjson

from benchmarks.bodies import (
    APPLY,
    APPS,
    CONFIG_MAPS,
    LEASES,
    MERGE,
    PODS,
    application,
    config_map,
    create,
    create_nodes,
    lease,
    pod,
    status_patch,
)
from benchmarks.load import Load, Source, connect, drive, request, send_request
from benchmarks.measurement import Bench, Cost, Measurement, cost, lowest_cost

VERSION = re.compile(rb'"resourceVersion":"(\d+)"')


async def get(bench: Bench) -> list[Measurement]:
    """Measure getting one pod."""
    async with bench.server() as server:
        await drive(server.port, create_nodes(1), 1)
        await send_request(server.port, create(PODS, pod("one", node="node-0000")))
        raw_request = request("GET", f"{PODS}/one")
        size = len(await send_request(server.port, raw_request))
        baseline = await bench.baseline_get(size)
        best = await bench.repeated(server, lambda run: [raw_request] * bench.amount(6000))
    title = f"GET one pod ({size / 1000:.1f} KB), 32 connections"
    return [
        Measurement(
            "get", title, best.cpu_per_op, "ms", 0.10, baseline=baseline, reference="2,440/s, 0.65 ms", note=best.note
        )
    ]


async def create_configmap(bench: Bench) -> list[Measurement]:
    """Measure creating a small ConfigMap, over 32 connections and over one."""
    size = len(create(CONFIG_MAPS, config_map("x")))

    def bodies(prefix: str, count: int) -> list[bytes]:
        return [create(CONFIG_MAPS, config_map(f"{prefix}-{number}")) for number in range(count)]

    async with bench.server() as server:
        baseline = await bench.baseline_post(size)
        many = await bench.repeated(server, lambda run: bodies(f"many-{run}", bench.amount(4000)))
        baseline_one = await bench.baseline_post(size, connections=1)
        one = await bench.repeated(server, lambda run: bodies(f"one-{run}", bench.amount(2000)), 1)
    p50 = 1000 * one.load.quantile(0.5)
    return [
        Measurement(
            "create-configmap",
            "create ConfigMap, 32 connections",
            many.cpu_per_op,
            "ms",
            0.20,
            baseline=baseline,
            reference="1,790/s, 0.99 ms",
            note=many.note,
        ),
        Measurement(
            "create-configmap-1",
            "create ConfigMap, 1 connection, p50",
            p50,
            "ms",
            0.5,
            baseline=None,
            reference="529/s, p50 about 1.9 ms",
            note=f"{one.note}, {one.cpu_per_op:.3f} ms CPU ({one.cpu_per_op / baseline_one:.1f} x baseline)",
        ),
    ]


async def create_pod(bench: Bench) -> list[Measurement]:
    """Measure creating a 2.5 KB pod that is scheduled onto one of 100 nodes within the request."""
    async with bench.server() as server:
        await drive(server.port, create_nodes(100), 8)
        count = bench.amount(3000)
        baseline = await bench.baseline_post()

        def bodies(run: int) -> Iterator[bytes]:
            return (create(PODS, pod(f"pod-{run}-{number}")) for number in range(count))

        best = await bench.repeated(server, bodies)
        response = await send_request(server.port, request("GET", f"{PODS}/pod-0-0"))
        if b'"nodeName":"node-' not in response:
            raise RuntimeError(f"the pod was not scheduled: {response.decode()}")
    title = "create Pod, scheduled on 100 nodes, 32 connections"
    return [
        Measurement(
            "create-pod",
            title,
            best.cpu_per_op,
            "ms",
            0.5,
            baseline=baseline,
            reference="670/s, 2.7 ms",
            note=best.note,
        )
    ]


async def patch_status(bench: Bench) -> list[Measurement]:
    """Measure merge patches that each change a pod's status."""
    async with bench.server() as server:
        await drive(server.port, create_nodes(10), 8)
        pods = 500
        await drive(server.port, (create(PODS, pod(f"pod-{n}", node=f"node-{n % 10:04}")) for n in range(pods)), 8)
        count = bench.amount(4000)
        baseline = await bench.baseline_post(len(status_patch(0)))

        def bodies(run: int) -> Iterator[bytes]:
            for number in range(count):
                body = status_patch(run * count + number)
                yield request("PATCH", f"{PODS}/pod-{number % pods}/status", body, MERGE)

        best = await bench.repeated(server, bodies)
    title = "merge patch of a pod's status, 32 connections"
    return [
        Measurement(
            "patch-status",
            title,
            best.cpu_per_op,
            "ms",
            0.5,
            baseline=baseline,
            reference="467/s, 4.1 ms",
            note=best.note,
        )
    ]


async def apply(bench: Bench) -> list[Measurement]:
    """Measure server-side apply on 200 Deployments, with and without a change."""
    names = 200

    def apply_request(number: int, image: int) -> bytes:
        body = orjson.dumps(application(f"app-{number % names}", f"v{image}"))
        return request("PATCH", f"{APPS}/app-{number % names}?fieldManager=bench", body, APPLY)

    async with bench.server("--controllers", "none") as server:
        count = bench.amount(2000)
        baseline = await bench.baseline_post(len(apply_request(0, 0)))
        changing = await bench.repeated(
            server, lambda run: (apply_request(n, 1 + run * count + n) for n in range(count))
        )
        await drive(server.port, (apply_request(number, 0) for number in range(names)), 8)
        same = await bench.repeated(server, lambda run: (apply_request(number, 0) for number in range(count)))
    title = "server-side apply of a Deployment, 32 connections"
    return [
        Measurement("apply", title, changing.cpu_per_op, "ms", None, baseline=baseline, note=changing.note),
        Measurement(
            "apply-same",
            "server-side apply without changes",
            same.cpu_per_op,
            "ms",
            None,
            baseline=baseline,
            note=same.note,
        ),
    ]


def renewals(versions: dict[str, str], names: list[str], seconds: range) -> Source:
    """Return a request source that creates Leases and renews them with the latest resourceVersion."""
    steps = iter([(name, second) for second in seconds for name in names])
    in_flight: list[str] = []

    def source(body: bytes) -> bytes | None:
        if in_flight:
            match = VERSION.search(body)
            assert match is not None, body
            versions[in_flight.pop()] = match[1].decode()
        name, second = next(steps, ("", 0))
        if not name:
            return None
        in_flight.append(name)
        if name not in versions:
            return request("POST", LEASES, lease(name, second))
        return request("PUT", f"{LEASES}/{name}", lease(name, second, versions[name]))

    return source


async def lease_put(bench: Bench) -> list[Measurement]:
    """Measure renewing 960 Leases with PUT, as kubelets do."""
    names = [f"node-{number}" for number in range(bench.amount(960))]
    versions: dict[str, str] = {}

    async def renew(port: int, seconds: range) -> Load:
        sources = [renewals(versions, names[offset::32], seconds) for offset in range(32)]
        return await (await connect(port, sources)).run()

    async with bench.server() as server:
        await renew(server.port, range(1))
        size = len(await send_request(server.port, request("GET", f"{LEASES}/{names[0]}")))
        baseline = await bench.baseline_post(size)

        async def measure(run: int) -> Cost:
            return await cost(server, renew(server.port, range(1 + 4 * run, 5 + 4 * run)))

        best = await lowest_cost(bench.runs, measure)
    title = "renew a Lease (PUT), 32 connections"
    return [
        Measurement(
            "lease", title, best.cpu_per_op, "ms", 0.25, baseline=baseline, reference="1,080/s, 1.8 ms", note=best.note
        )
    ]


async def delete(bench: Bench) -> list[Measurement]:
    """Measure deleting a ConfigMap."""
    count = bench.amount(3000)
    async with bench.server() as server:
        baseline = await bench.baseline_get(200)

        async def measure(run: int) -> Cost:
            names = [f"map-{run}-{number}" for number in range(count)]
            await drive(server.port, (create(CONFIG_MAPS, config_map(name)) for name in names), 8)
            deletes = [request("DELETE", f"{CONFIG_MAPS}/{name}") for name in names]
            return await cost(server, drive(server.port, deletes, 32))

        best = await lowest_cost(bench.runs, measure)
    title = "delete one ConfigMap, 32 connections"
    return [
        Measurement(
            "delete", title, best.cpu_per_op, "ms", 0.25, baseline=baseline, reference="1,460/s, 1.2 ms", note=best.note
        )
    ]
