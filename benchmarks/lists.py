"""Benchmark full, paginated, filtered and Table lists of 5,000 pods."""

from dataclasses import dataclass

from benchmarks.bodies import PODS, TABLE, build_pod, encode_create_request, generate_node_requests
from benchmarks.footprint import calibrate_padding
from benchmarks.load import drive, encode_request, send_request
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import Process

NODES = 500


@dataclass(frozen=True, slots=True)
class ListCase:
    """A list benchmark. `goal` is in CPU milliseconds, and `count` is the number of requests per run."""

    name: str
    title: str
    query: str
    goal: float
    count: int
    accept: str = ""


LISTINGS = (
    ListCase("list", "list 5,000 pods as JSON", "", 15, 4),
    ListCase("list-page", "the same, limit=500", "?limit=500", 2, 40),
    ListCase("list-label", "the same, label selector of 1 %", "?labelSelector=group%3Dg7", 1, 100),
    ListCase("list-field", "the same, spec.nodeName", "?fieldSelector=spec.nodeName%3Dnode-0007", 0.2, 400),
    ListCase("list-table", "list 5,000 pods as Table", "", 40, 3, TABLE),
)


async def fill(bench: Bench, server: Process) -> None:
    await drive(server.port, generate_node_requests(NODES), 8)
    padding = await calibrate_padding(server)
    pods = (
        build_pod(f"pod-{n:05}", node=f"node-{n % NODES:04}", labels={"group": f"g{n % 100}"}, padding=padding)
        for n in range(bench.scale_count(5000))
    )
    await drive(server.port, (encode_create_request(PODS, obj) for obj in pods), 8)
    await bench.settle(1.0)


async def measure_lists(bench: Bench) -> list[Measurement]:
    async with bench.run_server() as server:
        await fill(bench, server)
        return [await measure_listing(bench, server, listing) for listing in LISTINGS]


async def measure_listing(bench: Bench, server: Process, listing: ListCase) -> Measurement:
    list_request = encode_request("GET", PODS + listing.query, accept=listing.accept)
    await send_request(server.port, list_request)
    count = max(2, listing.count // 4) if bench.quick else listing.count
    best = await bench.measure_requests(server, lambda run: [list_request] * count, 1)
    size = best.load.bytes // best.load.count
    baseline = await bench.measure_baseline_get(size, count=count, connections=1)
    size_text = f"{size / 1e6:.1f} MB" if size > 1e6 else f"{size / 1e3:.0f} KB"
    title = f"{listing.title} ({size_text})"
    return Measurement(
        listing.name,
        title,
        best.cpu_per_op,
        "ms",
        listing.goal,
        baseline=baseline,
        note=best.note,
    )
