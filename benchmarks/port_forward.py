"""Compare a forwarded port with a direct connection to the same local program."""

import asyncio
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks.measurement import Bench, Measurement
from kube32_sim import Cluster

ROUND_TRIPS = 2000
MEBIBYTES = 200
# The program replies to each line with as many bytes as it names.
SERVER = """
import socket
server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], flush=True)
while True:
    with server.accept()[0] as connection, connection.makefile("rb") as file:
        for line in file:
            connection.sendall(bytes(int(line)))
"""


def time_replies(port: int, size: int, count: int) -> list[float]:
    """Return the seconds that each of `count` replies takes on one connection."""
    seconds = []
    with socket.create_connection(("127.0.0.1", port)) as connection, connection.makefile("rb") as file:
        for _ in range(count):
            start = time.perf_counter()
            connection.sendall(b"%d\n" % size)
            if len(file.read(size)) != size:
                raise RuntimeError("the connection was closed")
            seconds.append(time.perf_counter() - start)
    return seconds


def measure_port(route: str, port: int) -> list[Measurement]:
    first = statistics.median(time_replies(port, 1, 1)[0] for _ in range(20))
    latency = statistics.median(time_replies(port, 1, ROUND_TRIPS))
    throughput = MEBIBYTES / sum(time_replies(port, 10 << 20, MEBIBYTES // 10))
    return [
        Measurement(f"port-forward-first-{route}", f"First reply of a local program ({route})", 1000 * first, "ms"),
        Measurement(f"port-forward-latency-{route}", f"Round trip to a local program ({route})", 1000 * latency, "ms"),
        Measurement(
            f"port-forward-rate-{route}",
            f"Download from a local program ({route})",
            throughput,
            "MiB/s",
            higher_is_better=True,
        ),
    ]


def compare_routes(directory: Path) -> list[Measurement]:
    from tests.support import local_programs, programs

    kubeconfig = directory / "kubeconfig"
    with Cluster(kubeconfig=kubeconfig, **local_programs.OPTIONS) as cluster:
        cluster.run_locally(image=local_programs.IMAGE)
        pod = local_programs.build_local_pod("", container={"command": [sys.executable, "-c", SERVER]})
        (port,) = local_programs.start(cluster, pod)
        flags = [f"--kubeconfig={kubeconfig}", f"--cache-dir={directory}", "--address=127.0.0.1"]
        command = [programs.DEFAULT_KUBECTL.path(), "port-forward", *flags, "pod/p", f":{port}"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as kubectl:
            try:
                assert kubectl.stdout is not None
                forwarded = kubectl.stdout.readline().split()[2].partition(":")[2]
                return measure_port("direct", int(port)) + measure_port("kubectl", int(forwarded))
            finally:
                kubectl.kill()


async def measure_port_forward(bench: Bench) -> list[Measurement]:
    with tempfile.TemporaryDirectory() as directory:
        return await asyncio.to_thread(compare_routes, Path(directory))
