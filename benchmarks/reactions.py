"""Benchmark advances of a ticking clock that a program follows with the official client."""

import asyncio
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from benchmarks.clock import build_deployment
from benchmarks.measurement import Bench, Measurement
from kube32_sim import Cluster
from kube32_sim.testing import Kube32

QUIET_ADVANCES = 200
STARTUP_SECONDS = 2.0  # The first advance always gives new threads this long.


def start_watch(cluster: Kube32, kind: str) -> None:
    """Read a watch of `pods`, `nodes` or `leases` in a thread, until the cluster stops."""
    from kubernetes import client, watch  # The other benchmarks do not need the official client.

    api = client.ApiClient(client.Configuration(host=cluster.url))
    calls: dict[str, Callable[..., Any]] = {
        "pods": client.CoreV1Api(api).list_pod_for_all_namespaces,
        "nodes": client.CoreV1Api(api).list_node,
        "leases": client.CoordinationV1Api(api).list_lease_for_all_namespaces,
    }

    def read() -> None:
        with suppress(Exception):  # The server ends the connection when it stops.
            for _ in watch.Watch().stream(calls[kind], timeout_seconds=3600):  # type: ignore[no-untyped-call]
                if cluster.is_closed:
                    return

    threading.Thread(target=read, daemon=True).start()
    cluster.wait_for_watch(kind)


def _time_advance(cluster: Kube32, duration: str) -> float:
    start = time.perf_counter()
    cluster.advance(duration)
    return time.perf_counter() - start


def _spin(cluster: Kube32) -> None:
    while not cluster.is_closed:
        pass


def time_eviction(*watched: str, is_busy: bool = False) -> float:
    """Return the real seconds of six minutes in which one pod is evicted."""
    with Cluster(clock="ticking") as cluster:
        cluster.apply(build_deployment(1))
        (pod,) = cluster.wait_for("pods", "condition=Ready")
        for kind in watched:
            start_watch(cluster, kind)
        if is_busy:
            threading.Thread(target=_spin, args=(cluster,), daemon=True).start()
        cluster.fault(pod["spec"]["nodeName"], "stopped")
        return _time_advance(cluster, "6m")


def time_quiet_hour(*watched: str) -> float:
    """Return the mean real seconds of an hour in which nothing changes, once the watchers have started."""
    with Cluster(clock="ticking", nodes=12) as cluster:
        for kind in watched:
            start_watch(cluster, kind)
        cluster.advance("2h")
        return sum(_time_advance(cluster, "1h") for _ in range(QUIET_ADVANCES)) / QUIET_ADVANCES


def time_watched_leases() -> float:
    with Cluster(clock="ticking", nodes=12) as cluster:
        start_watch(cluster, "leases")
        return _time_advance(cluster, "24h")


def _measure() -> list[Measurement]:
    watched = time_eviction("pods", "nodes")
    busy = time_eviction("pods", "nodes", is_busy=True)
    return [
        Measurement("advance-alone", "six minutes with one eviction, no program", 1000 * time_eviction(), "ms"),
        Measurement("advance-quiet", "an hour without a change, Nodes watched", 1000 * time_quiet_hour("nodes"), "ms"),
        Measurement(
            "advance-watched",
            "six minutes with one eviction, pods and Nodes watched",
            watched,
            "s",
            goal=STARTUP_SECONDS + 2.0,
        ),
        Measurement("advance-busy", "what an unrelated busy thread adds to that", busy - watched, "s", goal=5.0),
        Measurement("advance-leases", "a day of 12 boards, Leases watched", time_watched_leases(), "s", goal=10.0),
    ]


async def measure_reactions(bench: Bench) -> list[Measurement]:
    """Measure the real time of advances with and without a program that watches."""
    return await asyncio.to_thread(_measure)
