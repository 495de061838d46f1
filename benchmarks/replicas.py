"""Benchmark replicas that share one etcd: reads, watch lag, idle kubelets and leader failover.

All processes share this machine's cores, so CPU time is more meaningful than throughput.
"""

import asyncio
import os
import re
import signal
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import cast

import orjson

from benchmarks.bodies import CONFIG_MAPS, build_config_map, encode_create_request
from benchmarks.load import LENGTH, drive, encode_request, send_request
from benchmarks.measurement import Bench, Measurement, measure_cost
from benchmarks.processes import Process

COUNT = 3
RATE = 500  # writes per second while measuring lag
BOARDS = 1000  # split across two processes
SECONDS = 10.0  # duration of the idle CPU measurement
LEASE = 15  # default lease duration in seconds, counted from the last renewal
NAME = re.compile(rb'"name":"(lag-\d+)"')


async def _wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.perf_counter() + 60
    while not condition():
        if time.perf_counter() > deadline:
            raise TimeoutError("the condition was not met within 60 s")
        await asyncio.sleep(0.005)


@dataclass
class ReplicaGroup:
    """The ID of etcd's CPU clock, and the replicas that use that etcd."""

    etcd: int
    replicas: list[Process]

    async def wait_for_leader(self) -> tuple[Process, list[Process]]:
        """Wait for an election, and return the leader and the followers."""
        await _wait_until(lambda: any(map(_is_leader, self.replicas)))
        (leader,) = filter(_is_leader, self.replicas)
        return leader, [replica for replica in self.replicas if replica is not leader]


def _is_leader(replica: Process) -> bool:
    return "became leader" in replica.read_log()


@asynccontextmanager
async def _start_replicas(bench: Bench, count: int, *options: str) -> AsyncIterator[ReplicaGroup]:
    from tests.support.etcd import running_etcd

    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="benchmarks-etcd-")))
        etcd = stack.enter_context(running_etcd(folder))
        arguments = ("--store", etcd.url, "--nodes", "0", *options)
        replicas = [await stack.enter_async_context(bench.run_server(*arguments)) for _ in range(count)]
        group = ReplicaGroup((~etcd.pid << 3) | 2, replicas)
        await group.wait_for_leader()
        yield group


async def measure_reads(bench: Bench) -> list[Measurement]:
    """Measure the CPU cost of a GET on one replica, and on all three at once."""
    count, raw_request = bench.scale_count(6000), encode_request("GET", f"{CONFIG_MAPS}/one")
    async with _start_replicas(bench, COUNT) as group:
        await send_request(group.replicas[0].port, encode_create_request(CONFIG_MAPS, build_config_map("one")))
        await bench.settle(1)
        alone = await bench.measure_requests(group.replicas[0], lambda run: [raw_request] * count)
        costs = await asyncio.gather(
            *(measure_cost(item, drive(item.port, [raw_request] * count, 32)) for item in group.replicas)
        )
    together = sum(item.cpu for item in costs) / (COUNT * count) * 1000
    rate = COUNT * count / max(item.load.seconds for item in costs)
    title = f"GET one ConfigMap, {COUNT} replicas at once: CPU of a read"
    note = (
        f"single: {alone.cpu_per_op:.3f} ms, {alone.load.rate:,.0f}/s; {rate:,.0f}/s on {_count_cores()} shared cores"
    )
    return [Measurement("replicas-read", title, together, "ms", note=note)]


def _count_cores() -> int:
    return len(os.sched_getaffinity(0))


class _Writer(asyncio.Protocol):
    """A connection that sends one write at a time."""

    def __init__(self) -> None:
        self._transport: asyncio.Transport | None = None
        self._response: asyncio.Future[float] | None = None
        self._read = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    async def write(self, raw_request: bytes) -> float:
        """Send a request and return the time at which its response arrived."""
        assert self._transport is not None
        self._response, self._read = asyncio.get_running_loop().create_future(), b""
        self._transport.write(raw_request)
        return await self._response

    def data_received(self, data: bytes) -> None:
        self._read += data
        head, found, body = self._read.partition(b"\r\n\r\n")
        length = LENGTH.search(head + b"\r\n")
        if found and length is not None and len(body) >= int(length[1]) and self._response is not None:
            self._response.set_result(time.perf_counter())

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()


class _Watch(asyncio.Protocol):
    """A watch that records when each object's event arrived."""

    def __init__(self) -> None:
        self.received_at: dict[bytes, float] = {}

    def data_received(self, data: bytes) -> None:
        now = time.perf_counter()
        for name in NAME.findall(data):
            self.received_at.setdefault(name, now)


async def measure_watch_lag(bench: Bench) -> list[Measurement]:
    """Measure the delay between a write's response on one replica and its watch event on another."""
    count, writers = bench.scale_count(3 * RATE), 32
    async with _start_replicas(bench, 2) as group:
        first, other = group.replicas
        loop = asyncio.get_running_loop()
        transport, watch = await loop.create_connection(_Watch, "127.0.0.1", other.port)
        transport.write(encode_request("GET", f"{CONFIG_MAPS}?watch=1"))
        written: dict[bytes, float] = {}
        start, numbers = time.perf_counter(), iter(range(count))

        async def run_writer() -> None:
            _, connection = await loop.create_connection(_Writer, "127.0.0.1", first.port)
            for number in numbers:
                await asyncio.sleep(max(0.0, start + number / RATE - time.perf_counter()))
                body = encode_create_request(CONFIG_MAPS, build_config_map(f"lag-{number}"))
                written[b"lag-%d" % number] = await connection.write(body)
            connection.close()

        await asyncio.gather(*(run_writer() for _ in range(writers)))
        rate = count / (time.perf_counter() - start)
        await _wait_until(lambda: len(watch.received_at) == count)
        transport.close()
    lags = sorted(max(0.0, watch.received_at[name] - written_at) for name, written_at in written.items())
    p99 = 1000 * lags[int(0.99 * count)]
    note = f"at {rate:,.0f} writes/s; p50 {1000 * lags[count // 2]:.2f} ms, max {1000 * lags[-1]:.1f} ms"
    return [Measurement("replicas-lag", "watch lag on another replica after a write, p99", p99, "ms", 50, note=note)]


async def measure_idle_boards(bench: Bench) -> list[Measurement]:
    """Measure each process's CPU usage with 1,000 idle kubelets connected to the two followers."""
    count = bench.scale_count(BOARDS)
    async with _start_replicas(bench, COUNT) as group:
        leader, others = await group.wait_for_leader()
        started = time.perf_counter()
        boards = [
            await bench.processes.start_kubelets(replica, count // 2, name=name)
            for replica, name in zip(others, ("left", "right"), strict=True)
        ]
        while (
            _count_items(await send_request(leader.port, encode_request("GET", "/api/v1/nodes?limit=1")))
            < count // 2 * 2
        ):
            await bench.settle(0.2)
        registered = time.perf_counter() - started
        await bench.settle(20)
        shares = await _measure_cpu_usage(bench, group, [leader, *others, *boards])
        for process in boards:
            await bench.processes.stop(process)
    etcd_usage, leader_usage, *rest = shares
    names = (*("follower" for _ in others), *("boards" for _ in boards))
    details = ", ".join(f"{name} {share:.0f} %" for name, share in zip(names, rest, strict=True))
    note = f"etcd {etcd_usage:.0f} %, {details}; all registered after {registered:.1f} s"
    return [
        Measurement(
            "replicas-boards",
            f"{count:,} boards in two processes: the leader's share of a core",
            leader_usage,
            "%",
            note=note,
        )
    ]


def _count_items(body: bytes) -> int:
    """Return the total number of objects from the first page of a list."""
    page = orjson.loads(body)
    return len(page["items"]) + int(page["metadata"].get("remainingItemCount", 0))


async def _measure_cpu_usage(bench: Bench, group: ReplicaGroup, processes: Sequence[Process]) -> list[float]:
    """Return the CPU usage of etcd and of each process, in percent of a core."""
    before = [time.clock_gettime(group.etcd), *(process.read_cpu_seconds() for process in processes)]
    seconds = 1.0 if bench.quick else SECONDS
    await asyncio.sleep(seconds)
    after = [time.clock_gettime(group.etcd), *(process.read_cpu_seconds() for process in processes)]
    return [100 * (late - early) / seconds for early, late in zip(before, after, strict=True)]


async def measure_takeover(bench: Bench) -> list[Measurement]:
    """Measure the time until another replica leads after the leader receives SIGTERM or SIGKILL."""
    measurements = []
    for name, number, goal in (("stopped", signal.SIGTERM, 1.0), ("killed", signal.SIGKILL, LEASE + 1)):
        if bench.quick and number == signal.SIGKILL:
            continue
        async with _start_replicas(bench, 2) as group:
            leader, (other,) = await group.wait_for_leader()
            started = time.perf_counter()
            leader.send_signal(number)
            await _wait_until(lambda log=other.read_log: "became leader" in log())  # type: ignore[misc]
            seconds = time.perf_counter() - started
            measurements.append(
                Measurement(f"takeover-{name}", f"failover after the leader is {name}", seconds, "s", goal)
            )
    return measurements
