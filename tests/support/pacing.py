"""Run small programs beside a cluster whose ticking clock moves only when it is advanced."""

import asyncio
import json
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any
from urllib.request import Request, urlopen

from kube32_sim import Cluster, ServeOptions
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.cluster.engine import Engine
from kube32_sim.testing import Kube32

BOARD = "esp32-node-02"


_STILL_CLOCK = ServeOptions(port=0, clock="ticking", clock_speed=1e-9, start_time="2026-01-01T00:00:00Z")


def build_cluster(**options: Any) -> Cluster:
    """Build a cluster whose clock does not noticeably move by itself."""
    return Cluster(_STILL_CLOCK, **options)


def build_engine(**options: Any) -> Engine:
    """Build the engine of such a cluster, for a test that runs it on its own event loop."""
    return Engine(_STILL_CLOCK, **options)


def get_readiness(node: JsonObject) -> str:
    return str(find_condition(node, "Ready")["status"])


def read_readiness(kube32: Kube32, name: str = BOARD) -> str:
    with urlopen(f"{kube32.url}/api/v1/nodes/{name}") as response:
        return get_readiness(json.load(response))


def annotate(kube32: Kube32, value: object) -> None:
    body = json.dumps({"metadata": {"annotations": {"note": str(value)}}}).encode()
    headers = {"Content-Type": "application/merge-patch+json"}
    urlopen(Request(f"{kube32.url}/api/v1/namespaces/default", body, headers, method="PATCH")).close()


@contextmanager
def repeat_in_thread(step: Callable[[], object], interval: float) -> Iterator[None]:
    stop = threading.Event()

    def run() -> None:
        step()
        while not stop.wait(interval):
            step()

    thread = threading.Thread(target=run, name="program")
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@asynccontextmanager
async def run_task(program: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    task = asyncio.create_task(program)
    try:
        yield
    finally:
        await cancel_and_wait(task)
