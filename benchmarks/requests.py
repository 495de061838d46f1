"""Benchmark the single-object requests that the comparison in `kube_apiserver.py` does not cover."""

from collections.abc import Iterator

import orjson

from benchmarks.bodies import (
    APPLY,
    APPS,
    CONFIG_MAPS,
    build_config_map,
    build_deployment,
    encode_create_request,
)
from benchmarks.load import drive, encode_request
from benchmarks.measurement import Bench, LoadCost, Measurement, measure_cost, measure_lowest_cost


async def measure_create_latency(bench: Bench) -> list[Measurement]:
    """Measure the median latency of creating a small ConfigMap over one connection."""

    def build_requests(run: int) -> Iterator[bytes]:
        return (
            encode_create_request(CONFIG_MAPS, build_config_map(f"map-{run}-{number}"))
            for number in range(bench.scale_count(2000))
        )

    async with bench.run_server() as server:
        best = await bench.measure_requests(server, build_requests, 1)
    title = "create ConfigMap, 1 connection, p50"
    return [Measurement("create-latency", title, 1000 * best.load.get_latency_quantile(0.5), "ms", 0.5, note=best.note)]


async def measure_apply(bench: Bench) -> list[Measurement]:
    """Measure server-side apply on 200 Deployments, with and without a change."""
    names = 200

    def encode_apply_request(number: int, image: int) -> bytes:
        body = orjson.dumps(build_deployment(f"app-{number % names}", f"v{image}"))
        return encode_request("PATCH", f"{APPS}/app-{number % names}?fieldManager=bench", body, APPLY)

    async with bench.run_server("--controllers", "none") as server:
        count = bench.scale_count(2000)
        baseline = await bench.measure_baseline_post(len(encode_apply_request(0, 0)))
        changing = await bench.measure_requests(
            server, lambda run: (encode_apply_request(n, 1 + run * count + n) for n in range(count))
        )
        await drive(server.port, (encode_apply_request(number, 0) for number in range(names)), 8)
        same = await bench.measure_requests(
            server, lambda run: (encode_apply_request(number, 0) for number in range(count))
        )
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


async def measure_delete(bench: Bench) -> list[Measurement]:
    """Measure deleting a ConfigMap."""
    count = bench.scale_count(3000)
    async with bench.run_server() as server:
        baseline = await bench.measure_baseline_get(200)

        async def measure(run: int) -> LoadCost:
            names = [f"map-{run}-{number}" for number in range(count)]
            await drive(server.port, (encode_create_request(CONFIG_MAPS, build_config_map(name)) for name in names), 8)
            deletes = [encode_request("DELETE", f"{CONFIG_MAPS}/{name}") for name in names]
            return await measure_cost(server, drive(server.port, deletes, 32))

        best = await measure_lowest_cost(bench.runs, measure)
    title = "delete one ConfigMap, 32 connections"
    return [Measurement("delete", title, best.cpu_per_op, "ms", 0.25, baseline=baseline, note=best.note)]
