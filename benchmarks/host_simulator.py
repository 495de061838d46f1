"""Compare the simulator with kube32's host simulator, which KUBE32_BIN names: requests, and a test of a node failure.

Both run in a network namespace that has only loopback, so this needs Linux with user namespaces.
"""

import argparse
import asyncio
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import uvloop

from benchmarks.bodies import MERGE, encode_create_request
from benchmarks.kube_apiserver import Sample
from benchmarks.load import encode_request, send_request
from benchmarks.processes import ProcessManager, read_cpu_seconds
from kube32_sim import Cluster
from kube32_sim.options.serve import FirmwareName
from tests.conformance.kube32 import objects
from tests.conformance.kube32.server import NEVER, Setup
from tests.support.real_worker import build_worker_command, read_firmware
from tools.host_simulator import HostSimulator, PrivateNetwork

STORED_PODS = 50
CLIENTS = 4
ROUNDS = 5
REQUESTS = 500
NODES = ("a", "b")
DEPLOYMENT = objects.workload("Deployment", "web", replicas=1)
DEFAULT_TIMINGS = Setup(reconcile_interval=None, not_ready_timeout=None, eviction_timeout=None)

type BuildRequest = Callable[[int], bytes]
"""Returns a request, given a number that no other request has."""

OPERATIONS: dict[str, BuildRequest] = {
    "Get a Pod": lambda number: encode_request("GET", f"{objects.PODS}/stored-{number % STORED_PODS}"),
    f"List {STORED_PODS} pods": lambda number: encode_request("GET", objects.PODS),
    "Patch a Pod's status": lambda number: encode_request(
        "PATCH", f"{objects.PODS}/stored-{number % STORED_PODS}/status", b'{"status":{"message":"%d"}}' % number, MERGE
    ),
    "Create a ConfigMap": lambda number: encode_create_request(objects.CONFIG_MAPS, objects.config_map(f"m{number}")),
}


@contextmanager
def run_control_plane(program: Path, network: PrivateNetwork, setup: Setup) -> Iterator[HostSimulator]:
    with tempfile.TemporaryDirectory() as directory:
        server = HostSimulator(setup, Path(directory), program=program, network=network)
        server.start()
        try:
            yield server
        finally:
            server.stop()


async def measure_requests(port: int, pid: int, requests: Sequence[bytes]) -> Sample:
    """Send each request on a new connection, as a board's kubelet does. kube32 closes most plain ones anyway."""
    remaining = iter(requests)

    async def run_client() -> None:
        for request in remaining:
            await send_request(port, request)

    started, cpu_before = time.perf_counter(), read_cpu_seconds(pid)
    await asyncio.gather(*(run_client() for _ in range(CLIENTS)))
    seconds, cpu = time.perf_counter() - started, read_cpu_seconds(pid) - cpu_before
    return Sample(len(requests) / seconds, 1000 * cpu / len(requests))


def format_median(samples: Sequence[Sample]) -> str:
    rate, cpu_ms = map(statistics.median, zip(*samples, strict=True))
    return f"{rate:,.0f}/s, {cpu_ms:.2f} ms of CPU"


async def compare_requests(real: HostSimulator, firmware: FirmwareName) -> None:
    """Print a row for each operation. The servers take turns, so that a change in the machine's speed hits both."""
    processes = ProcessManager()
    try:
        ours = await processes.serve("--firmware", firmware, "--nodes", "0", "--not-ready-timeout", f"{NEVER}s")
        servers = [(server.port, server.pid) for server in (real, ours)]
        pods = [objects.pod(f"stored-{number}", {"memory": "16Ki"}, nodeName="a") for number in range(STORED_PODS)]
        for server in servers:
            await measure_requests(*server, [encode_create_request(objects.NODES, objects.node("a"))])
            await measure_requests(*server, [encode_create_request(objects.PODS, pod) for pod in pods])
        for title, build_request in OPERATIONS.items():
            samples: dict[tuple[int, int], list[Sample]] = {server: [] for server in servers}
            for first in range(0, ROUNDS * REQUESTS, REQUESTS):
                requests = [build_request(number) for number in range(first, first + REQUESTS)]
                for server in servers:
                    samples[server].append(await measure_requests(*server, requests))
            print(f"| {title} | {' | '.join(map(format_median, samples.values()))} |", flush=True)
    finally:
        await processes.close()


def time_real_failure(program: Path, network: PrivateNetwork) -> float:
    """Return the seconds for starting a cluster, killing the worker of a replica, and seeing that run elsewhere."""
    started = time.perf_counter()
    with run_control_plane(program, network, DEFAULT_TIMINGS) as server, ExitStack() as stack:
        workers = {}
        for name in NODES:
            command = build_worker_command(program, f"http://127.0.0.1:{server.port}", name, server.directory / name)
            home = {"HOME": str(server.directory)}
            worker = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=home)
            workers[name] = stack.enter_context(worker)
            stack.callback(worker.kill)

        def wait_for_replica(*, not_on: str | None = None) -> str:
            def find_node() -> str | None:
                running = (pod for pod in server.list_pods("web") if pod["status"].get("phase") == "Running")
                return next((node for node in map(objects.get_node, running) if node != not_on), None)

            if not (node := server.wait_for(find_node, NEVER)):
                raise RuntimeError("the replica does not run")
            return node

        server.create(objects.DEPLOYMENTS, DEPLOYMENT)
        lost = wait_for_replica()
        workers[lost].kill()
        wait_for_replica(not_on=lost)
    return time.perf_counter() - started


def time_simulated_failure(firmware: FirmwareName) -> float:
    """Return the seconds for the same test with a `Cluster`."""
    started = time.perf_counter()
    with Cluster(firmware=firmware, board="generic", nodes=len(NODES), clock="virtual") as cluster:
        cluster.apply(DEPLOYMENT)
        cluster.advance("10s")
        (pod,) = cluster.list("pods", fields="status.phase=Running")
        lost = pod["spec"]["nodeName"]
        cluster.fault(f"node/{lost}")
        cluster.advance("7m")
        if not cluster.list("pods", fields=f"status.phase=Running,spec.nodeName!={lost}"):
            raise RuntimeError("the replica does not run")
    return time.perf_counter() - started


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.host_simulator", description=__doc__)
    parser.parse_args()
    program = Path(os.environ.get("KUBE32_BIN", "")).absolute()
    if not program.is_file():
        parser.error("set KUBE32_BIN to the path of kube32's host simulator")
    firmware = read_firmware(program)
    network = PrivateNetwork()
    print(f"| Firmware {firmware} | kube32's host simulator | kube32-sim |\n| --- | --- | --- |")
    with run_control_plane(program, network, Setup(reconcile_interval=None)) as server:
        uvloop.run(compare_requests(server, firmware))
    ours = statistics.median(time_simulated_failure(firmware) for _ in range(ROUNDS))
    print(f"| A test of a node failure | {time_real_failure(program, network):.0f} s | {ours:.2f} s |")


if __name__ == "__main__":
    main()
