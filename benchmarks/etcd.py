"""Benchmark the etcd store's write throughput, replica lag and read scaling.

etcd shares this machine and uses most of the CPU, so writes are reported relative to plain aetcd puts.
"""

import asyncio
import os
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from benchmarks.bodies import CONFIG_MAPS, build_config_map, encode_create_request
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import NO_KUBELET_OPTIONS, Bench, Measurement

if TYPE_CHECKING:
    from kube32_sim.storage.etcd.store import EtcdStore
    from kube32_sim.storage.objects import Event

MAPS = ("", "configmaps")
CONCURRENCY = 32
VALUE_BYTES = 1300  # about the size of a ConfigMap with managedFields
RATE = 500  # writes per second while measuring lag
REPLICAS = 3
MIN_CORES = REPLICAS + 2  # one each for the replicas, the load generator and etcd


@asynccontextmanager
async def _run_etcd() -> AsyncIterator[Any]:
    from tests.support.etcd import running_etcd

    with tempfile.TemporaryDirectory(prefix="benchmarks-etcd-") as folder, running_etcd(Path(folder)) as running:
        yield running


async def _open_store(etcd: Any, prefix: str) -> EtcdStore:
    from kube32_sim.apimachinery.clock.real import RealClock
    from kube32_sim.apis.builtin import build_builtin_table
    from kube32_sim.storage.etcd.store import EtcdStore

    return await EtcdStore.open(build_builtin_table(), RealClock(), [etcd.endpoint], prefix)


def _build_object(name: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "default", "uid": name, "labels": {"app": "web"}}
    return {"metadata": metadata, "data": {"key": "x" * (VALUE_BYTES - 120)}}


async def _measure_write_rate(count: int, write: Callable[[str], Awaitable[object]]) -> float:
    """Return the writes per second that `CONCURRENCY` writers achieve on distinct keys."""
    names = iter([f"{number:06}" for number in range(count)])

    async def run_writer() -> None:
        for name in names:
            await write(name)

    start = time.perf_counter()
    await asyncio.gather(*(run_writer() for _ in range(CONCURRENCY)))
    return count / (time.perf_counter() - start)


async def measure_writes(bench: Bench) -> list[Measurement]:
    """Measure store creates relative to plain aetcd puts, and the POST rate of a server on etcd."""
    import aetcd

    count, samples = bench.scale_count(4000), []
    # A store refuses an etcd that holds other keys, so the plain puts go to a second one.
    async with _run_etcd() as etcd, _run_etcd() as plain_etcd:
        client = aetcd.Client(*plain_etcd.endpoint)
        await client.connect()
        for run in range(2 * bench.runs - 1):

            async def put(name: str, run: int = run) -> None:
                await client.put(f"/alone/{run}/{name}".encode(), b"x" * VALUE_BYTES)

            baseline = await _measure_write_rate(count, put)
            store = await _open_store(etcd, f"/writes-{run}")

            async def create_object(name: str, store: EtcdStore = store) -> None:
                await store.create(MAPS, f"default/{name}", _build_object(name))

            store_rate = await _measure_write_rate(count, create_object)
            await store.close()
            samples.append((100 * store_rate / baseline, store_rate, baseline))
        await client.close()
        async with bench.run_server("--store", f"{etcd.url}/served", *NO_KUBELET_OPTIONS) as server:
            bodies = [encode_create_request(CONFIG_MAPS, build_config_map(f"c-{number}")) for number in range(count)]
            served = await drive(server.port, bodies, CONCURRENCY)
    share, store_rate, baseline = sorted(samples)[len(samples) // 2]  # use the median, because both rates are noisy
    note = f"{store_rate:,.0f}/s vs. {baseline:,.0f}/s of aetcd alone; " + ", ".join(
        f"{sample[0]:.0f} %" for sample in samples
    )
    percentiles = (
        f"p50 {1000 * served.get_latency_quantile(0.5):.1f} ms, p99 {1000 * served.get_latency_quantile(0.99):.1f} ms"
    )
    return [
        Measurement("etcd-writes", f"etcd: creates, {CONCURRENCY} at once", share, "% of puts", 60, True, note=note),
        Measurement(
            "etcd-served",
            f"etcd: POST ConfigMap, {CONCURRENCY} connections",
            served.rate,
            "/s",
            higher_is_better=True,
            note=percentiles,
        ),
    ]


async def measure_lag(bench: Bench) -> list[Measurement]:
    """Measure the delay until a second store sees an acknowledged write, at a steady write rate."""
    count = bench.scale_count(3 * RATE)
    written, lags = {}, []
    async with _run_etcd() as etcd:
        writer, replica = await _open_store(etcd, "/lag"), await _open_store(etcd, "/lag")
        await writer.create(MAPS, "default/first", _build_object("first"))
        await replica.wait_until_synced(writer.revision, 10)  # etcd takes about 0.1 s to sync a new watcher
        received: dict[str, float] = {}

        def on_event(event: Event) -> None:
            received[event.stored.name] = time.perf_counter()

        replica.subscribe(on_event, [MAPS])

        async def create_object(name: str) -> None:
            await writer.create(MAPS, f"default/{name}", _build_object(name))
            written[name] = time.perf_counter()

        start, tasks = time.perf_counter(), []
        for number in range(count):
            tasks.append(asyncio.create_task(create_object(f"{number:06}")))
            await asyncio.sleep(max(0.0, start + (number + 1) / RATE - time.perf_counter()))
        await asyncio.gather(*tasks)
        await replica.wait_until_synced(writer.revision, 10)
        lags = sorted(max(0.0, received[name] - at) for name, at in written.items())
        await writer.close()
        await replica.close()
    at = {part: 1000 * lags[min(count - 1, int(part * count))] for part in (0.5, 0.99)}
    title = f"etcd: replica lag at {RATE} writes/s, p99"
    return [
        Measurement("etcd-lag", title, at[0.99], "ms", 50, note=f"p50 {at[0.5]:.2f} ms, max {1000 * lags[-1]:.1f} ms")
    ]


async def measure_reads(bench: Bench) -> list[Measurement]:
    """Compare the GET throughput of three replicas with that of one, and consistent reads with cached ones."""
    count, get_request = bench.scale_count(6000), encode_request("GET", f"{CONFIG_MAPS}/one")
    options = ("--controllers", "none", *NO_KUBELET_OPTIONS)
    async with _run_etcd() as etcd:
        store_options = ("--store", f"{etcd.url}/reads")
        async with (
            bench.run_server(*store_options, *options) as first,
            bench.run_server(*store_options, *options) as second,
            bench.run_server(*store_options, *options) as third,
        ):
            ports = [first.port, second.port, third.port]
            await send_request(first.port, encode_create_request(CONFIG_MAPS, build_config_map("one")))
            revision = (
                (await send_request(first.port, get_request))
                .partition(b'"resourceVersion":"')[2]
                .partition(b'"')[0]
                .decode()
            )
            for port in ports:
                await send_request(port, encode_request("GET", f"{CONFIG_MAPS}?resourceVersion={revision}"))
            baseline = await _measure_combined_rate([first.port], get_request, count)
            combined = await _measure_combined_rate(ports, get_request, count)
            consistency = [await _measure_consistency_cost(first.port, count, each) for each in (1, CONCURRENCY)]
    cores = len(os.sched_getaffinity(0))
    goal = 2.4 if cores >= MIN_CORES else None
    note = f"{combined:,.0f}/s vs. {baseline:,.0f}/s; {cores} cores for servers, load and etcd"
    return [
        Measurement(
            "etcd-reads", f"etcd: reads of {REPLICAS} replicas", combined / baseline, "x one", goal, True, note=note
        ),
        *consistency,
    ]


async def _measure_consistency_cost(port: int, count: int, clients: int) -> Measurement:
    """Compare the wall time of a GET that asks etcd with that of one that `resourceVersion=0` takes from the cache."""
    times = []
    for query in ("", "?resourceVersion=0"):
        start = time.perf_counter()
        await drive(port, [encode_request("GET", f"{CONFIG_MAPS}/one{query}")] * count, clients)
        times.append(1000 * (time.perf_counter() - start) / count)
    consistent, cached = times
    title = f"etcd: consistent GET, {clients} at a time"
    return Measurement(f"etcd-consistent-{clients}", title, consistent, "ms", None, note=f"cached: {cached:.3f} ms")


async def _measure_combined_rate(ports: Sequence[int], get_request: bytes, count: int) -> float:
    """Return the combined requests per second of the servers."""
    start = time.perf_counter()
    await asyncio.gather(*(drive(port, [get_request] * count, CONCURRENCY) for port in ports))
    return len(ports) * count / (time.perf_counter() - start)
