"""Test that SIGKILL during concurrent writes loses no acknowledged write and leaves no partial one.

Each round reuses the same store and kills the server at a seeded random point, sometimes during startup.
"""

import asyncio
import os
import random
import signal
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.crash_clients import DurabilityModel, Writer, list_objects, read, watch
from tests.support.seeds import choose_size
from tests.support.servers import clean_up_process, killable_server, running_server, start_command
from tests.support.stores import check_consistency
from tests.support.waiting import WAIT_TIMEOUT

pytestmark = pytest.mark.slow

BARE = ("--controllers", "none", "--nodes", "0")
WRITERS = 8
KILLS = choose_size(12, long=50)


async def verify_state(url: str, model: DurabilityModel, since: int) -> int:
    """Check the stored state and the history after `since` against the model. Return the latest revision."""
    revision, stored = await list_objects(url)
    assert revision >= model.newest, f"revisions went back from {model.newest} to {revision}"
    model.check(stored)
    newest = max((state.revision for state in stored.values()), default=0)
    if newest > since:
        replayed = DurabilityModel()
        async with asyncio.timeout(WAIT_TIMEOUT):
            await watch(url, since, replayed, until=newest)
        for number, change in replayed.history.items():
            model.record_change(number, change)
        observed = {number for number in model.history if since < number <= newest}
        assert observed <= replayed.history.keys(), "an observed event is missing from the history"
    model.check_reads()
    return revision


async def write_until_killed(url: str, pid: int, model: DurabilityModel, seed: str, since: int) -> None:
    wrote = asyncio.Event()
    rng = random.Random(seed)
    tasks = [asyncio.create_task(watch(url, since, model)), asyncio.create_task(read(url, model))]
    tasks += [asyncio.create_task(Writer(number, seed, model).write(url, wrote)) for number in range(WRITERS)]
    target = model.acknowledged + rng.randrange(5, 400)
    while model.acknowledged < target and not any(task.done() for task in tasks):
        wrote.clear()
        with suppress(TimeoutError):
            await asyncio.wait_for(wrote.wait(), WAIT_TIMEOUT)
    for _ in range(rng.randrange(50)):
        await asyncio.sleep(0)
    os.kill(pid, signal.SIGKILL)
    await asyncio.gather(*tasks)
    assert model.acknowledged >= target


def kill_during_startup(directory: Path, options: tuple[str, ...], seconds: float) -> None:
    command = ["serve", "--port", "0", "--kubeconfig", str(directory / "kubeconfig"), *options]
    process = start_command(command, directory / "server.log")
    try:
        with suppress(subprocess.TimeoutExpired):
            process.wait(seconds)
    finally:
        clean_up_process(process)


async def crash_repeatedly(directory: Path, rounds: int) -> DurabilityModel:
    model, since = DurabilityModel(), 1
    options = (*BARE, "--store", f"sqlite:{directory / 'store'}")
    for number in range(rounds):
        seed = f"round {number}"
        if number % 4 == 3:
            seconds = random.Random(seed).uniform(0.1, 1.2)
            await asyncio.to_thread(kill_during_startup, directory, options, seconds)
        with killable_server(directory, *options) as server:
            since = await verify_state(server.url, model, since)
            await write_until_killed(server.url, server.pid, model, seed, since)
    with running_server(directory, *options) as server:
        await verify_state(server.url, model, since)
    store = SqliteStore(directory / "store", build_builtin_table(), RealClock())
    check_consistency(store)
    await store.close()
    return model


async def test_acknowledged_writes_survive_many_crashes(tmp_path: Path) -> None:
    model = await crash_repeatedly(tmp_path, KILLS)
    assert model.acknowledged > 100 * KILLS
    assert model.unanswered > KILLS
