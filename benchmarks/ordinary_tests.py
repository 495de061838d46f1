"""Benchmark the real time of short tests as users write them, with each supported client and on both clocks."""

import re
from math import inf

from benchmarks.fixtures import run_pytest
from benchmarks.measurement import Bench, Measurement

FIRST_ADVANCE_GOAL = 0.1
WAITING_LOOPS_GOAL = 0.3

# Each function lists the pods in its own way. The tests are async, so that they can call either kind.
SUITE = """
import asyncio, inspect, os
import kr8s, kr8s.asyncio, kubernetes, kubernetes_asyncio, lightkube
import pytest
from lightkube.resources.core_v1 import Pod

POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}}
POD["spec"] = {"containers": [{"name": "a", "image": "a"}]}
WAIT = {"name": "a", "image": "busybox", "command": ["sh", "-c", "until nc -z db 80; do echo waiting; sleep 2; done"]}
kept = []  # A client's pool would end with it.

def stopwatch():
    return os.times().elapsed  # The shared clock replaces the functions of `time`.

def official(**options):
    kept.append(kubernetes.config.new_client_from_config())
    return kubernetes.client.CoreV1Api(kept[-1]).list_namespaced_pod("default", **options)

async def official_asyncio():
    async with await kubernetes_asyncio.config.new_client_from_config() as api:
        await kubernetes_asyncio.client.CoreV1Api(api).list_namespaced_pod("default")

async def consume(pods):
    return [pod async for pod in pods]

CLIENTS = {
    "none": lambda: None,
    "to_thread": lambda: asyncio.to_thread(int),
    "getaddrinfo": lambda: asyncio.get_running_loop().getaddrinfo("127.0.0.1", 80),
    "kubernetes": official,
    "async_req": lambda: official(async_req=True).get(),
    "kubernetes_asyncio": official_asyncio,
    "kr8s": lambda: list(kr8s.get("pods")),
    "kr8s.asyncio": lambda: consume(kr8s.asyncio.get("pods")),
    "lightkube": lambda: list(lightkube.Client().list(Pod)),
    "lightkube.AsyncClient": lambda: consume(lightkube.AsyncClient().list(Pod)),
}

async def call(client):
    if inspect.isawaitable(result := CLIENTS[client]()):
        await result

@pytest.mark.asyncio
@pytest.mark.parametrize("client", CLIENTS)
async def test_first_advance(kube32, client):
    await call(client)
    start = stopwatch()
    await kube32.aio.advance("5m")
    print("result first-advance", client, stopwatch() - start)

@pytest.mark.asyncio
@pytest.mark.parametrize("client", CLIENTS)
async def test_typical(kube32, client):
    start = stopwatch()
    await kube32.aio.create(POD)
    await call(client)
    await kube32.aio.wait_for("pod/p", "condition=Ready")
    await call(client)
    await kube32.aio.advance("5m")
    await kube32.aio.delete("pod/p")
    await call(client)
    await kube32.aio.wait_for("pod/p", "delete")
    print("result typical-test", client, stopwatch() - start)

@pytest.mark.kube32(profile="kubernetes")
def test_waiting_loops(kube32):
    for name in "abc":
        kube32.create(POD | {"metadata": {"name": name}, "spec": {"containers": [WAIT]}})
    kube32.wait_for("pods", "condition=Ready")
    start = stopwatch()
    for _ in range(30):
        kube32.advance("5m")
    print("result waiting-loops nc", stopwatch() - start)
"""
TITLES = {
    "first-advance": "first advance after {subject}, {clock} clock",
    "typical-test": "create, wait, advance and delete with {subject}, {clock} clock",
    "waiting-loops": "30 advances of 5m beside three loops that wait with {subject} and print, {clock} clock",
}
GOALS = {"first-advance": FIRST_ADVANCE_GOAL, "waiting-loops": WAITING_LOOPS_GOAL}


async def measure_ordinary_tests(bench: Bench) -> list[Measurement]:
    """Measure each part of the suite, and keep the best of several runs."""
    best: dict[tuple[str, str, str], float] = {}
    for clock in ("ticking", "shared") * bench.runs:
        output = await run_pytest(SUITE, "-p", "asyncio", "-o", f"kube32_clock={clock}")
        for name, subject, seconds in re.findall(r"result (\S+) (\S+) (\S+)", output):
            key = (name, subject, clock)
            best[key] = min(float(seconds), best.get(key, inf))
    return [
        Measurement(name, TITLES[name].format(subject=subject, clock=clock), seconds, "s", GOALS.get(name))
        for (name, subject, clock), seconds in best.items()
    ]
