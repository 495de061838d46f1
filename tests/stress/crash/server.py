"""Run a server in a child process that reports its history and sends itself SIGKILL at a chosen write.

Children are forked from a process that has already imported the simulator, so a restart is cheap.
"""

import asyncio
import logging
import multiprocessing
import os
import signal
from collections.abc import Sequence
from itertools import count
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple

from kube32_controllers.kube32 import checkpoint

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet import kubelet
from kube32_sim.kubelet.board import firmware
from kube32_sim.options import ServeOptions
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually

PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload(["tests.stress.crash.preload"])


class Write(NamedTuple):
    """One event of the store's history."""

    revision: int
    type: str
    resource: Resource
    object: JsonObject


class CrashingServer:
    """A server process. `started_at` is its store's revision at the end of startup."""

    def __init__(self, options: ServeOptions, resources: Sequence[Resource], log: Path) -> None:
        """Start the process. Only writes to `resources` are reported and counted."""
        self._pipe, child = PROCESSES.Pipe()
        self.process = PROCESSES.Process(target=_run, args=(options, resources, log, child), daemon=True)
        with child:
            self.process.start()
        self.url, self.started_at = self._receive()

    def read_history(self, after: int, at_least: int) -> tuple[int, list[Write]]:
        """Wait for revision `at_least`, and return the latest revision and the durable writes after `after`."""
        self._pipe.send((_read_history, after, at_least))
        return self._receive()

    def crash_after(self, writes: int) -> None:
        """Make the process kill itself after this many more writes."""
        self._pipe.send((_crash_after, writes))

    def close(self) -> None:
        self.process.kill()
        self.process.join()
        self._pipe.close()

    def _receive(self) -> Any:
        assert self._pipe.poll(WAIT_TIMEOUT), "the server does not respond"
        return self._pipe.recv()


def _run(options: ServeOptions, resources: Sequence[Resource], log: Path, pipe: Connection) -> None:
    logging.basicConfig(filename=log)
    # etcd requires the real clock, so shorten the simulated delays and disable the timeout that load could trigger.
    firmware.DOWNLOAD_SECONDS = firmware.CONFIRM_SECONDS = firmware.MIN_STEP_SECONDS = kubelet.BOOT_SECONDS = 0.01
    checkpoint.MOVE_TIMEOUT = NEVER
    asyncio.run(_serve(options, resources, pipe))


async def _serve(options: ServeOptions, resources: Sequence[Resource], pipe: Connection) -> None:
    async with Engine(options) as cluster:
        pipe.send((cluster.url, cluster.store.revision))
        while True:
            command, *arguments = await asyncio.to_thread(pipe.recv)
            if result := await command(cluster, resources, *arguments):
                pipe.send(result)


async def _read_history(
    cluster: Engine, resources: Sequence[Resource], after: int, at_least: int
) -> tuple[int, list[Write]]:
    store = cluster.store
    await eventually(lambda: store.revision >= at_least, f"the store reaches the observed revision {at_least}")
    revision = store.revision
    writes = [
        Write(event.revision, event.type, resource, event.stored.get_object())
        for resource in resources
        for event in store.list_events_since(resource.group_resource, after)
    ]
    await store.wait_until_durable(revision)
    return revision, sorted(writes, key=lambda write: write.revision)


async def _crash_after(cluster: Engine, resources: Sequence[Resource], writes: int) -> None:
    seen = count(1)

    def on_write(_: object) -> None:
        if next(seen) == writes:
            os.kill(os.getpid(), signal.SIGKILL)

    cluster.store.subscribe(on_write, [resource.group_resource for resource in resources])
