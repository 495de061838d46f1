"""Find out how many kubelet scripts one server keeps Ready, by adding scripts until a node fails.

Each script is the unchanged `examples/esp32_kubelet.py`. Like kube32's kubelet, it lists its pods every second, sends
a heartbeat every five, connects for each request and gives up on a response after three seconds. The scripts run as
threads of a few processes, because thousands of interpreters would not fit into memory.

A second, smaller fleet runs beside a client that creates ConfigMaps as fast as it can over many open connections.

A node has failed if it is not Ready at the end of a period, or has ever stopped being Ready, however briefly.
"""

import asyncio
import itertools
import json
import runpy
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import AsyncExitStack, redirect_stdout
from dataclasses import dataclass
from math import inf
from statistics import median
from typing import Any

import aiohttp
from prometheus_client.parser import text_string_to_metric_families

from benchmarks.bodies import CONFIG_MAPS, NODES, build_config_map, encode_create_request
from benchmarks.load import drive
from benchmarks.measurement import Bench, Measurement
from benchmarks.processes import ROOT, Process
from kube32_sim.apimachinery.types import JsonObject

SCRIPTS_PER_PROCESS = 250
MAX_SCRIPTS = 10_000
POLL_SECONDS, HEARTBEAT_SECONDS = 1.0, 5.0
POLLS_PER_HEARTBEAT = round(HEARTBEAT_SECONDS / POLL_SECONDS)
REQUESTS_PER_HEARTBEAT = 3  # the Lease, the Node's status and the metrics
STEADY_SCRIPTS = 50
STEADY_GOAL = 2.3  # times the CPU time of the bare server
OBSERVED_SECONDS = 20.0  # This is longer than a Lease lasts, so a node whose heartbeats stop fails within its step.
BUSY_SCRIPTS, BUSY_CONNECTIONS = 500, 32
NOT_READY_EVENTS = "/api/v1/events?fieldSelector=reason=NodeNotReady"
WATCH_SECONDS = 24 * 3600  # longer than any run


@dataclass(frozen=True, slots=True)
class Observation:
    """What a fleet did during one period. The intervals are the average seconds between one script's requests."""

    cpu_percent: float
    failed_nodes: int
    poll_interval: float
    renewal_interval: float
    timeouts: int

    def __str__(self) -> str:
        return (
            f"{self.failed_nodes:,} nodes failed; each script polled every {self.poll_interval:.1f} s and renewed "
            f"every {self.renewal_interval:.1f} s; {self.timeouts:,} requests timed out"
        )


class Fleet:
    """The scripts of one server. They run until `stack` is closed."""

    def __init__(self, bench: Bench, server: Process, stack: AsyncExitStack, node_events: aiohttp.StreamReader) -> None:
        self._bench = bench
        self._server = server
        self._stack = stack
        self._processes: list[Process] = []
        self._lost_readiness: set[str] = set()  # node names
        self._watcher = asyncio.create_task(self._record_lost_readiness(node_events))
        stack.callback(self._watcher.cancel)
        self.size = 0

    @classmethod
    async def start(cls, bench: Bench, server: Process, stack: AsyncExitStack) -> Fleet:
        """Return an empty fleet. It watches the Nodes, because one that reports itself NotReady gets no Event."""
        url = f"http://127.0.0.1:{server.port}{NODES}?watch=true&timeoutSeconds={WATCH_SECONDS}"
        request = aiohttp.request("GET", url, raise_for_status=True, timeout=aiohttp.ClientTimeout(total=None))
        watch = await stack.enter_async_context(request)
        return cls(bench, server, stack, watch.content)

    async def grow_to(self, size: int) -> None:
        """Start further scripts, and give them the time to join."""
        while self.size < size:
            count = min(SCRIPTS_PER_PROCESS, size - self.size)
            arguments = (str(self._server.port), f"desk-{self.size}", str(count))
            process = await self._bench.processes.start("benchmarks.kubelet_scripts", *arguments, address=False)
            self._stack.push_async_callback(self._bench.processes.stop, process)
            self._processes.append(process)
            self.size += count
        await asyncio.sleep(HEARTBEAT_SECONDS + POLL_SECONDS)

    async def observe(self, seconds: float) -> Observation:
        server = self._server
        requests_before, timeouts_before = await _count_requests(server), self._count_timeouts()
        cpu_before, started = server.read_cpu_seconds(), time.perf_counter()
        await asyncio.sleep(seconds)
        requests = await _count_requests(server) - requests_before
        elapsed = time.perf_counter() - started
        return Observation(
            cpu_percent=100 * (server.read_cpu_seconds() - cpu_before) / elapsed,
            timeouts=self._count_timeouts() - timeouts_before,
            failed_nodes=self.size - await self._count_nodes_that_stayed_ready(),
            poll_interval=self.size * elapsed / requests["pods"] if requests["pods"] else inf,
            renewal_interval=self.size * elapsed / requests["leases"] if requests["leases"] else inf,
        )

    async def _record_lost_readiness(self, node_events: aiohttp.StreamReader) -> None:
        has_been_ready: set[str] = set()  # A script registers its node as NotReady, which is not a failure.
        async for line in node_events:
            event = json.loads(line)
            if event["type"] == "ERROR":
                raise RuntimeError(event["object"]["message"])
            name = event["object"]["metadata"]["name"]
            if _is_ready(event["object"]):
                has_been_ready.add(name)
            elif name in has_been_ready:
                self._lost_readiness.add(name)

    async def _count_nodes_that_stayed_ready(self) -> int:
        nodes = json.loads(await _get(self._server, NODES))["items"]
        events = json.loads(await _get(self._server, NOT_READY_EVENTS))["items"]
        if self._watcher.done():
            raise RuntimeError("the watch of Nodes has ended, so failures may be missed") from self._watcher.exception()
        ready = {node["metadata"]["name"] for node in nodes if _is_ready(node)}
        expired = {event["involvedObject"]["name"] for event in events}
        return len(ready - expired - self._lost_readiness)

    def _count_timeouts(self) -> int:
        return sum(process.read_log().count("timed out") for process in self._processes)


async def measure_fleets(bench: Bench) -> list[Measurement]:
    beside_busy_client = await measure_fleet_beside_busy_client(bench, bench.scale_count(BUSY_SCRIPTS))
    bench.on_result(beside_busy_client)
    return [beside_busy_client, *await measure_largest_fleet(bench)]


async def measure_fleet_beside_busy_client(bench: Bench, size: int) -> Measurement:
    """Return how many nodes of a fleet fail while another client keeps the server busy."""
    seconds = 2.0 if bench.quick else OBSERVED_SECONDS
    async with bench.run_server("--nodes", "0") as server, AsyncExitStack() as stack:
        fleet = await Fleet.start(bench, server, stack)
        await fleet.grow_to(size)
        busy_client = drive(server.port, _iter_creates(seconds), BUSY_CONNECTIONS)
        load, observed = await asyncio.gather(busy_client, fleet.observe(seconds))
    title = f"{size:,} kubelet scripts beside a busy client: failed nodes"
    note = f"{observed}; the client created {load.rate:,.0f} ConfigMaps/s"
    return Measurement("kubelet-scripts-busy", title, observed.failed_nodes, "nodes", 0, note=note)


async def measure_largest_fleet(bench: Bench) -> list[Measurement]:
    """Return the server's load for each size of the fleet, and the largest size at which no node has failed."""
    step = bench.scale_count(SCRIPTS_PER_PROCESS)
    results, largest = [], 0
    async with bench.run_server("--nodes", "0") as server, AsyncExitStack() as stack:
        fleet = await Fleet.start(bench, server, stack)
        for size in [step] if bench.quick else range(step, MAX_SCRIPTS + 1, step):
            await fleet.grow_to(size)
            observed = await fleet.observe(2.0 if bench.quick else OBSERVED_SECONDS)
            title = f"{size:,} kubelet scripts: CPU use of one core"
            results.append(Measurement(f"kubelet-scripts-{size}", title, observed.cpu_percent, "%", note=str(observed)))
            bench.on_result(results[-1])
            if observed.failed_nodes:
                break
            largest = size
    title = "kubelet scripts that all stay Ready"
    return [*results, Measurement("kubelet-scripts", title, largest, "scripts", 150, higher_is_better=True)]


async def measure_steady_requests(bench: Bench) -> list[Measurement]:
    """Compare the CPU time of an idle script's requests with that of a bare server, which gets the same bodies."""
    example = _load_kubelet_class()

    class BaselineKubelet(example):  # type: ignore[misc,valid-type]
        def send(self, method: str, path: str, body: object = None, tolerate: object = ()) -> object:
            return super().send(method, "/json", body or {"items": []})

    def run_periods(kubelets: list[Any]) -> None:
        for kubelet in kubelets:
            for _ in range(POLLS_PER_HEARTBEAT):
                kubelet.sync()
            kubelet.heartbeat()

    async with bench.run_server() as server:
        baseline = await bench.ensure_baseline()
        fleets = {
            process: [kind(f"127.0.0.1:{process.port}", f"desk-{number}") for number in range(STEADY_SCRIPTS)]
            for process, kind in ((server, example), (baseline, BaselineKubelet))
        }
        with redirect_stdout(None):
            for kubelet in fleets[server]:
                kubelet.register()
        seconds: dict[Process, list[float]] = {process: [] for process in fleets}
        for _ in range(5 * bench.runs):  # The servers take turns, so that both see changes in the machine's speed.
            for process, kubelets in fleets.items():
                before = process.read_cpu_seconds()
                await asyncio.to_thread(run_periods, kubelets)
                seconds[process].append(process.read_cpu_seconds() - before)
    requests = STEADY_SCRIPTS * (POLLS_PER_HEARTBEAT + REQUESTS_PER_HEARTBEAT)
    cost, baseline_cost = (1000 * median(seconds[process]) / requests for process in (server, baseline))
    title = "steady request of a kubelet script, 1 connection each"
    return [Measurement("kubelet-requests", title, cost, "ms", STEADY_GOAL * baseline_cost, baseline=baseline_cost)]


def _iter_creates(seconds: float) -> Iterator[bytes]:
    end = time.perf_counter() + seconds
    for number in itertools.count():
        if time.perf_counter() >= end:
            return
        yield encode_create_request(CONFIG_MAPS, build_config_map(f"map-{number}"))


async def _get(server: Process, path: str) -> bytes:
    async with aiohttp.request("GET", f"http://127.0.0.1:{server.port}{path}", raise_for_status=True) as response:
        return await response.read()


async def _count_requests(server: Process) -> Counter[str]:
    """Return the number of requests that the server has answered for each resource."""
    counts: Counter[str] = Counter()
    for family in text_string_to_metric_families((await _get(server, "/metrics")).decode()):
        for sample in family.samples:
            if sample.name == "apiserver_request_total":
                counts[sample.labels["resource"]] += int(sample.value)
    return counts


def _is_ready(node: JsonObject) -> bool:
    conditions = node.get("status", {}).get("conditions", [])
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)


def _load_kubelet_class() -> Any:
    return runpy.run_path(str(ROOT / "examples" / "esp32_kubelet.py"))["Kubelet"]


def run_scripts(port: int, prefix: str, count: int) -> None:
    """Start the scripts over one heartbeat period, so that their requests are spread evenly."""
    kubelet_class = _load_kubelet_class()
    sys.stdout = sys.stderr  # Nobody reads the pipe of stdout, so it would fill up and block the scripts.
    for number in range(count):
        kubelet = kubelet_class(f"127.0.0.1:{port}", f"{prefix}-{number}")
        threading.Thread(target=kubelet.run, args=[POLL_SECONDS]).start()
        time.sleep(HEARTBEAT_SECONDS / count)


if __name__ == "__main__":
    run_scripts(int(sys.argv[1]), sys.argv[2], int(sys.argv[3]))
