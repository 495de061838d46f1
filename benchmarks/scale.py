"""Measure the CPU time, memory and responsiveness of a server while it starts many pods on many Linux nodes."""

import argparse
import asyncio
import shlex
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import aiohttp

from benchmarks.bodies import APPS
from benchmarks.processes import ROOT, Process, ProcessManager

PROFILES = ("kube32", "kubernetes")
SIZES = ("500:5000", "2000:20000", "5000:50000")
REPLICAS = 500  # per Deployment
PROBE_SECONDS, POLL_SECONDS, PROGRESS_SECONDS = 0.1, 1.0, 30.0
EVENTS = "/api/v1/namespaces/default/events"
HEADER = (
    "| Server | Nodes | Pods | Time | CPU per pod | Peak memory | Per pod | Slowest GET | Events | NotReady |\n"
    + "| --- " * 10
    + "|"
)


@dataclass(slots=True)
class ScaleResult:
    """The measurements of one run.

    Attributes:
        seconds: Time from creating the first Deployment until all pods are ready.
        cpu: CPU seconds that the server used in that time.
        memory: Peak resident memory of the server in megabytes.
        slowest_get: Highest latency of a GET of one object, in seconds.
        events: Number of stored Events at the end.
        not_ready: Number of NodeNotReady Events.
    """

    server: str
    nodes: int
    pods: int
    seconds: float = 0.0
    cpu: float = 0.0
    memory: float = 0.0
    slowest_get: float = 0.0
    events: int = 0
    not_ready: int = 0

    def format_row(self) -> str:
        """Format the result as a Markdown table row that matches `HEADER`."""
        return (
            f"| {self.server} | {self.nodes:,} | {self.pods:,} | {self.seconds:.0f} s "
            f"| {1000 * self.cpu / self.pods:.2f} ms | {self.memory:,.0f} MB | {1024 * self.memory / self.pods:.1f} KB "
            f"| {self.slowest_get:.2f} s | {self.events:,} | {self.not_ready} |"
        )


def build_deployment(name: str, replicas: int, command: Sequence[str] = ()) -> dict[str, Any]:
    """Build a Deployment whose pods have one container with small resource requests."""
    resources = {"requests": {"cpu": "10m", "memory": "16Mi"}}
    container: dict[str, Any] = {"name": "app", "image": "nginx:1.27", "resources": resources}
    if command:
        container["command"] = list(command)
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


async def _get(session: aiohttp.ClientSession, path: str) -> Any:
    async with session.get(path) as response:
        return await response.json()


async def _probe_latency(session: aiohttp.ClientSession, result: ScaleResult) -> None:
    while True:
        started = time.perf_counter()
        await _get(session, "/api/v1/namespaces/default")
        result.slowest_get = max(result.slowest_get, time.perf_counter() - started)
        await asyncio.sleep(PROBE_SECONDS)


async def _start_pods(
    session: aiohttp.ClientSession, server: Process, result: ScaleResult, command: Sequence[str]
) -> None:
    """Create the Deployments, wait until all pods are ready, and record the resource usage in `result`."""
    started, cpu_before = time.perf_counter(), server.read_cpu_seconds()
    for number, first in enumerate(range(0, result.pods, REPLICAS)):
        deployment = build_deployment(f"app-{number}", min(REPLICAS, result.pods - first), command)
        async with session.post(APPS, json=deployment) as response:
            await response.read()
    ready, printed_at = 0, 0.0
    while ready < result.pods:
        await asyncio.sleep(POLL_SECONDS)
        ready = sum(item["status"].get("readyReplicas", 0) for item in (await _get(session, APPS))["items"])
        result.seconds, result.cpu = time.perf_counter() - started, server.read_cpu_seconds() - cpu_before
        result.memory = server.read_peak_memory()
        if result.seconds >= printed_at + PROGRESS_SECONDS:
            printed_at = result.seconds
            print(f"{ready:,} pods ready, {result.cpu:.0f} s of CPU, {result.memory:,.0f} MB", file=sys.stderr)


async def measure(
    name: str, root: Path, nodes: int, pods: int, *options: str, command: Sequence[str] = ()
) -> ScaleResult:
    """Run `serve` from the checkout at `root` with the given options, and measure it while it starts the pods."""
    result, processes = ScaleResult(name, nodes, pods), ProcessManager(root)
    try:
        server = await processes.serve("--nodes", f"linux={nodes}", *options)
        session = aiohttp.ClientSession(f"http://127.0.0.1:{server.port}", raise_for_status=True)
        async with session, asyncio.TaskGroup() as tasks:
            probe = tasks.create_task(_probe_latency(session, result))
            await _start_pods(session, server, result, command)
            probe.cancel()
            result.events = 1 + (await _get(session, f"{EVENTS}?limit=1"))["metadata"].get("remainingItemCount", 0)
            result.not_ready = len((await _get(session, f"{EVENTS}?fieldSelector=reason=NodeNotReady"))["items"])
        print(server.read_log(), end="", file=sys.stderr)
    finally:
        await processes.close()
    return result


def draw_chart(path: Path, results: list[ScaleResult]) -> None:
    """Plot each server's CPU time and peak memory against the number of pods."""
    from benchmarks.charts import PROFILE_COLORS, open_svg_chart

    with open_svg_chart(path, panels=2) as (cpu, memory):
        for server in dict.fromkeys(result.server for result in results):
            runs = sorted((result for result in results if result.server == server), key=lambda result: result.pods)
            pods, color = [run.pods / 1000 for run in runs], PROFILE_COLORS.get(server, "gray")
            cpu.plot(pods, [run.cpu for run in runs], "o-", label=server, color=color)
            memory.plot(pods, [run.memory for run in runs], "o-", color=color)
        for axes, label in ((cpu, "CPU time to start all pods, s"), (memory, "Peak resident memory, MB")):
            axes.set(xlabel="Pods, thousands", ylabel=label, xlim=(0, None), ylim=(0, None))


def parse_size(text: str) -> tuple[int, int]:
    """Parse `NODES:PODS`."""
    nodes, pods = text.split(":")
    return int(nodes), int(pods)


def main() -> None:
    """Measure each selected server at each size, and print a table row after every run."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.scale", description=__doc__)
    parser.add_argument("--sizes", nargs="+", type=parse_size, metavar="NODES:PODS", help=f"default: {' '.join(SIZES)}")
    parser.add_argument("--profiles", nargs="*", choices=PROFILES, default=PROFILES, help="default: both")
    parser.add_argument("--command", type=shlex.split, default=(), help="the containers' command; default: none")
    parser.add_argument("--baseline", type=Path, metavar="DIR", help="also measure this checkout")
    parser.add_argument("--chart", type=Path, metavar="FILE", help="write an SVG chart of the results")
    arguments = parser.parse_args()
    servers = [(profile, ROOT, ["--profile", profile]) for profile in arguments.profiles]
    if arguments.baseline:
        if not (arguments.baseline / "kube32_sim").is_dir():
            parser.error(f"--baseline: {arguments.baseline} is not a checkout of kube32-sim")
        baseline = arguments.baseline.resolve()
        servers += [(f"baseline {profile}", baseline, ["--profile", profile]) for profile in arguments.profiles]
    print(HEADER, flush=True)
    results = []
    for nodes, pods in arguments.sizes or map(parse_size, SIZES):
        for name, root, options in servers:
            results.append(asyncio.run(measure(name, root, nodes, pods, *options, command=arguments.command)))
            print(results[-1].format_row(), flush=True)
            if arguments.chart:
                draw_chart(arguments.chart, results)


if __name__ == "__main__":
    main()
