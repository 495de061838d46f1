"""Benchmark the single-object requests that the comparison in `kube_apiserver.py` does not cover."""

from __future__ import annotations

from collections.abc import Iterator

import orjson

from benchmarks.bodies import (
    APPLY,
    APPS,
    CONFIG_MAPS,
    application,
    config_map,
    create,
)
from benchmarks.load import drive, request
from benchmarks.measurement import Bench, Cost, Measurement, cost, lowest_cost


async def create_latency(bench: Bench) -> list[Measurement]:
    """Measure the median latency of creating a small ConfigMap over one connection."""

    def bodies(run: int) -> Iterator[bytes]:
        return (create(CONFIG_MAPS, config_map(f"map-{run}-{number}")) for number in range(bench.amount(2000)))

    async with bench.server() as server:
        best = await bench.repeated(server, bodies, 1)
    title = "create ConfigMap, 1 connection, p50"
    return [Measurement("create-latency", title, 1000 * best.load.quantile(0.5), "ms", 0.5, note=best.note)]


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
    return [Measurement("delete", title, best.cpu_per_op, "ms", 0.25, baseline=baseline, note=best.note)]
