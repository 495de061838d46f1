"""Compare the request throughput of both profiles with a real kube-apiserver and etcd.

All three servers use TLS and token authentication, run no controllers and receive the same requests. They take turns,
so that a change in the machine's speed affects all of them.
"""

import argparse
import os
import platform
import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from itertools import count, islice
from pathlib import Path
from ssl import SSLContext
from typing import NamedTuple

import uvloop

from benchmarks.bodies import (
    CONFIG_MAPS,
    MERGE,
    PODS,
    TABLE,
    build_config_map,
    build_pod,
    build_renewal_source,
    encode_create_request,
    encode_status_patch,
)
from benchmarks.charts import PROFILE_COLORS, open_svg_chart
from benchmarks.load import Source, build_shared_source, connect, encode_request, with_token
from benchmarks.processes import ROOT, ProcessManager, read_cpu_seconds
from benchmarks.watchers import WatcherGroup
from tests.support.programs import ETCD, KUBE_APISERVER
from tests.support.real_control_plane import running_control_plane

PAGE = ROOT / "docs" / "design" / "performance.md"
CHART = ROOT / "docs" / "pictures" / "kube-apiserver.svg"
GENERATED_SECTION = re.compile(r"(?<=<!-- begin kube-apiserver -->\n).*(?=<!-- end kube-apiserver -->)", re.DOTALL)

REAL_SERVER = "kube-apiserver"
CONNECTIONS = 32
STORED_PODS = 5000
WATCHERS = 500
ROUNDS = 3
QUICK_DIVISOR = 50
MIN_ETCD_FOR_LISTS = (3, 5, 13)
"""With older releases, kube-apiserver may read lists from etcd instead of its watch cache, which is much slower."""


class Sample(NamedTuple):
    """Requests per second, and milliseconds of server CPU time per request."""

    rate: float
    cpu_ms: float


Results = dict[str, dict[str, Sample]]
"""The median samples by workload title and server name."""


@dataclass
class Server:
    """A server under test.

    Attributes:
        pids: The processes whose CPU time is measured.
        pods: The number of pods, named `stored-N`, that exist before the first workload.
        serials: Numbers that make each name and patch unique.
        lease_versions: The latest resourceVersion of each Lease.
    """

    name: str
    port: int
    pids: Sequence[int]
    tls: SSLContext
    token: str
    pods: int = 0
    serials: Iterator[int] = field(default_factory=count)
    lease_versions: dict[str, str] = field(default_factory=dict)

    async def run(self, sources: Sequence[Source], watchers: WatcherGroup | None = None) -> Sample:
        """Measure one connection per source, until all responses and all events expected by `watchers` arrive."""

        def authenticate(source: Source) -> Source:
            return lambda body: (raw := source(body)) and with_token(raw, self.token)

        connections = await connect(self.port, [authenticate(source) for source in sources], self.tls)
        cpu_before = sum(map(read_cpu_seconds, self.pids))
        load = await connections.run(until=watchers.wait if watchers else None)
        return Sample(load.rate, 1000 * (sum(map(read_cpu_seconds, self.pids)) - cpu_before) / load.count)

    async def send(self, requests: list[bytes], connections: int = CONNECTIONS) -> Sample:
        """Measure requests that are distributed over several connections."""
        return await self.run([build_shared_source(requests)] * connections)

    def take_serials(self, amount: int) -> Iterable[int]:
        return islice(self.serials, amount)


async def list_pods(server: Server, amount: int) -> Sample:
    return await server.send([encode_request("GET", PODS)] * amount, connections=1)


async def list_pods_as_table(server: Server, amount: int) -> Sample:
    return await server.send([encode_request("GET", PODS, accept=TABLE)] * amount, connections=1)


async def get_pods(server: Server, amount: int) -> Sample:
    return await server.send(
        [encode_request("GET", f"{PODS}/stored-{n % server.pods}") for n in server.take_serials(amount)]
    )


async def create_config_maps(server: Server, amount: int) -> Sample:
    return await server.send(
        [encode_create_request(CONFIG_MAPS, build_config_map(f"map-{n}")) for n in server.take_serials(amount)]
    )


async def renew_leases(server: Server, amount: int) -> Sample:
    """Renew one Lease per connection. The first call also creates the Leases."""
    seconds = list(server.take_serials(amount // CONNECTIONS + 1))
    return await server.run(
        [build_renewal_source(server.lease_versions, [f"node-{n}"], seconds) for n in range(CONNECTIONS)]
    )


async def create_pods(server: Server, amount: int) -> Sample:
    return await server.send([encode_create_request(PODS, build_pod(f"pod-{n}")) for n in server.take_serials(amount)])


async def patch_pod_status(server: Server, amount: int) -> Sample:
    """Patch a tenth of the stored pods repeatedly, as kubelets report on the same pods many times."""
    paths = [f"{PODS}/stored-{n}/status" for n in range(server.pods // 10)]
    serials = server.take_serials(amount)
    return await server.send(
        [encode_request("PATCH", paths[n % len(paths)], encode_status_patch(n), MERGE) for n in serials]
    )


async def create_watched_config_maps(server: Server, amount: int) -> Sample:
    """Create ConfigMaps over one connection, and wait until every watcher has received every event."""
    path = f"{CONFIG_MAPS}?watch=true&sendInitialEvents=false&resourceVersionMatch=NotOlderThan&resourceVersion=0"
    creates = [encode_create_request(CONFIG_MAPS, build_config_map(f"map-{n}")) for n in server.take_serials(amount)]
    watchers = WatcherGroup()
    try:
        await watchers.open(server.port, [with_token(encode_request("GET", path), server.token)] * WATCHERS, server.tls)
        watchers.expect(amount * WATCHERS)
        return await server.run([build_shared_source(creates)], watchers)
    finally:
        watchers.close()


class Workload(NamedTuple):
    """One row of the comparison. `requests` is the number of requests per server and round."""

    title: str
    measure: Callable[[Server, int], Awaitable[Sample]]
    requests: int


LIST_WORKLOADS = (
    Workload(f"List {STORED_PODS:,} pods", list_pods, 4),
    Workload(f"List {STORED_PODS:,} pods as a Table", list_pods_as_table, 4),
)
OBJECT_WORKLOADS = (
    Workload("Get a Pod", get_pods, 4000),
    Workload("Create a ConfigMap", create_config_maps, 3000),
    Workload("Renew a Lease", renew_leases, 3000),
    Workload("Create a Pod", create_pods, 1200),
    Workload("Patch a Pod's status", patch_pod_status, 800),
    Workload(f"Write with {WATCHERS} watchers", create_watched_config_maps, 100),
)


def select_workloads(etcd_version: str) -> Sequence[Workload]:
    """Return the workloads that are fair to kube-apiserver. Lists come first, before more pods are created."""
    if tuple(map(int, etcd_version.split("."))) >= MIN_ETCD_FOR_LISTS:
        return LIST_WORKLOADS + OBJECT_WORKLOADS
    log(f"Skipping the lists, which etcd {etcd_version} would slow down; see --etcd")
    return OBJECT_WORKLOADS


@asynccontextmanager
async def run_servers(etcd: str) -> AsyncIterator[list[Server]]:
    """Run the real control plane with the executable `etcd`, and one simulator per profile."""
    with (
        tempfile.TemporaryDirectory(prefix="benchmarks-kubernetes-") as directory,
        running_control_plane(Path(directory), etcd_executable=etcd) as plane,
    ):
        servers, processes = (
            [Server(REAL_SERVER, plane.port, plane.pids, plane.tls, plane.token)],
            ProcessManager(),
        )
        try:
            for profile in PROFILE_COLORS:
                options = (f"--profile={profile}", "--controllers=none", "--nodes=0", *plane.simulator_flags())
                process = await processes.serve(*options)
                servers.append(Server(profile, process.port, [process.pid], plane.tls, plane.token))
            yield servers
        finally:
            await processes.close()


async def compare(etcd: str, workloads: Sequence[Workload], *, quick: bool) -> Results:
    """Run each workload on all servers in turn, and return the medians of the rounds after a warm-up round."""
    rounds, divisor = (1, QUICK_DIVISOR) if quick else (ROUNDS, 1)
    results: Results = {}
    log("Starting the servers")
    async with run_servers(etcd) as servers:
        for server in servers:
            server.pods = STORED_PODS // divisor
            log(f"Creating {server.pods:,} pods: {server.name}")
            await server.send([encode_create_request(PODS, build_pod(f"stored-{n}")) for n in range(server.pods)])
        for title, measure, requests in workloads:
            samples: dict[str, list[Sample]] = {server.name: [] for server in servers}
            for number in range(rounds + 1):
                for server in servers[::-1] if number % 2 else servers:
                    samples[server.name].append(await measure(server, max(1, requests // divisor)))
                rates = ", ".join(f"{name} {format_number(taken[-1].rate)}/s" for name, taken in samples.items())
                log(f"{title}, {f'round {number} of {rounds}' if number else 'warm-up'}: {rates}")
            results[title] = {
                name: Sample(*map(statistics.median, zip(*taken[1:], strict=True))) for name, taken in samples.items()
            }
    return results


def format_number(value: float) -> str:
    return f"{value:,.0f}" if value >= 10 else f"{value:.2f}"


def format_table(results: Results) -> str:
    """Format the results as Markdown, with each profile's throughput relative to kube-apiserver in parentheses."""
    headers = [
        "Operation",
        f"{REAL_SERVER}, requests/s",
        *(f"`{name}` profile" for name in PROFILE_COLORS),
        "CPU ms per request",
    ]
    rows = [headers, ["---"] * len(headers)]
    for title, samples in results.items():
        real, simulated = samples[REAL_SERVER], [samples[name] for name in PROFILE_COLORS]
        rates = (f"{format_number(sample.rate)} ({sample.rate / real.rate:.1f}x)" for sample in simulated)
        cpu = " / ".join(format_number(sample.cpu_ms) for sample in (real, *simulated))
        rows.append([title, format_number(real.rate), *rates, cpu])
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def draw_chart(results: Results, path: Path) -> None:
    """Draw each profile's throughput relative to kube-apiserver as horizontal bars."""
    bar_height = 0.4
    with open_svg_chart(path, height_inches=1 + 0.45 * len(results)) as (axes,):
        for index, (profile, color) in enumerate(PROFILE_COLORS.items()):
            positions = [row + (index - 0.5) * bar_height for row in range(len(results))]
            ratios = [samples[profile].rate / samples[REAL_SERVER].rate for samples in results.values()]
            bars = axes.barh(positions, ratios, bar_height, color=color, label=f"{profile} profile")
            axes.bar_label(bars, fmt="%.1fx", padding=3)
        axes.axvline(1, color="black", linestyle="--", linewidth=1, label=REAL_SERVER)
        axes.set_yticks(range(len(results)), list(results))
        axes.set_xlabel(f"Throughput relative to {REAL_SERVER}")
        axes.invert_yaxis()


def log(message: str) -> None:
    print(message, file=sys.stderr, flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.kube_apiserver", description=__doc__)
    parser.add_argument(
        "--etcd",
        metavar="EXECUTABLE",
        help=f"Use this etcd instead of conda-forge's {ETCD.version}. Lists are compared only with 3.5.13 or newer.",
    )
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--quick", action="store_true", help="Run reduced workloads as a smoke test.")
    mode.add_argument("--update-docs", action="store_true", help=f"Replace the table and chart in {PAGE.name}.")
    options = parser.parse_args()
    etcd = options.etcd or ETCD.path()
    try:
        (version,) = re.findall(r"etcd Version: ([\d.]+)", subprocess.check_output([etcd, "--version"], text=True))
    except OSError, ValueError, subprocess.CalledProcessError:
        parser.error(f'invalid value "{etcd}" for --etcd: must be an etcd executable')
    results = uvloop.run(compare(etcd, select_workloads(version), quick=options.quick))
    report = (
        f"{format_table(results)}\nMeasured with {REAL_SERVER} {KUBE_APISERVER.version}, etcd {version} and Python "
        f"{platform.python_version()} on {len(os.sched_getaffinity(0))} cores."
    )
    print(report)
    if options.update_docs:
        image = f"![Bar chart of the throughput ratios in the table below.](../pictures/{CHART.name})"
        PAGE.write_text(GENERATED_SECTION.sub(f"\n{image}\n\n{report}\n\n", PAGE.read_text()))
        draw_chart(results, CHART)


if __name__ == "__main__":
    main()
