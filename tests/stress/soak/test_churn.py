"""Soak tests that churn does not leak memory, tasks, connections or internal state.

The virtual clock runs days in seconds. `tests/support/churn.py` drives the cluster and `memory_usage.py` measures it.
"""

import asyncio
import gc
import json
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.util.event_loops import create_event_loop
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.churn import ChurnRound
from tests.support.memory_usage import Census, census, changed_counts, in_use, resident_bytes
from tests.support.objects import pod
from tests.support.seeds import choose_size
from tests.support.servers import run_to_completion

pytestmark = pytest.mark.slow

DURATION = choose_size(2, long=7) * 24 * 3600.0
WARM_UP = 10  # rounds until memory usage is stable
PAUSE = "6h"


@pytest.fixture
def refreeze_gc() -> Iterator[None]:
    """Freeze the heap again after a census has unfrozen it (see tests/conftest.py)."""
    yield
    gc.collect()
    gc.freeze()


def cluster(profile: str, store: str, folder: Path) -> Engine:
    url = store if store == "memory" else f"{store}:{folder / 'state'}"
    return Engine(
        profile=profile, nodes=4, board="generic" if profile == "kube32" else None, clock="virtual", store=url
    )


async def churn(cluster: Engine, numbers: range, pause: str) -> None:
    for number in numbers:
        await ChurnRound(cluster, number).run()
        await cluster.advance(pause)


async def replace_last_seen_pods(cluster: Engine) -> None:
    """Run and delete the same pod on each node, because an idle kubelet's loop variables refer to its last pod."""
    for node in (await cluster.client.list(NODES)).items:
        await cluster.client.create(PODS, "default", pod("last", spec={"nodeName": node["metadata"]["name"]}))
        await cluster.advance("10s")
        await cluster.client.delete(PODS, "default", "last")
        await cluster.advance("1m")


async def reset_scheduler_snapshot(cluster: Engine) -> None:
    """Schedule a pod after a node was removed, which empties the `kubernetes` scheduler's size-limited caches."""
    await cluster.client.create(NODES, "", {"metadata": {"name": "last"}})
    await cluster.client.delete(NODES, "", "last")
    await cluster.client.create(PODS, "default", pod("last"))
    await cluster.advance("10s")
    await cluster.client.delete(PODS, "default", "last")
    await cluster.advance("1m")


async def take_idle_census(cluster: Engine) -> Census:
    """Take a census after expiring events, clearing the history and journal, and flushing the store."""
    await reset_scheduler_snapshot(cluster)
    await replace_last_seen_pods(cluster)
    await cluster.advance("2h")
    cluster.store.compact(cluster.store.revision)
    cluster.journal.clear()
    cluster.runtime.faultless_specs.clear()  # This cache has a size limit, which test_start_checks.py checks.
    await cluster.store.persist_time(cluster.clock.now())
    return census()


@pytest.mark.usefixtures("refreeze_gc")
@pytest.mark.parametrize(("profile", "store"), [("kube32", "memory"), ("kube32", "sqlite"), ("kubernetes", "sqlite")])
async def test_churn_leaks_no_state(profile: str, store: str, tmp_path: Path) -> None:
    async with cluster(profile, store, tmp_path) as sim:
        await churn(sim, range(1000, 1001), "1m")
        before = await take_idle_census(sim)
        await churn(sim, range(2000, 2002), "5h")
        after = await take_idle_census(sim)
    leaked = changed_counts(before, after)
    assert not leaked, f"internal state leaked: {leaked}"


async def run_soak(profile: str, store: str, folder: Path) -> None:
    """Churn for `DURATION`, and print the changed counts and the memory usage before and after."""
    async with cluster(profile, store, folder) as sim:
        await churn(sim, range(1000, 1000 + WARM_UP), PAUSE)
        before, memory = await take_idle_census(sim), [*in_use(), resident_bytes()]
        start, number = sim.clock.now(), 2000
        while sim.clock.now() < start + DURATION:
            await churn(sim, range(number, number + 1), PAUSE)
            number += 1
        print(json.dumps([changed_counts(before, await take_idle_census(sim)), memory, [*in_use(), resident_bytes()]]))


@pytest.mark.parametrize(
    ("profile", "store"),
    [("kube32", "sqlite"), ("kubernetes", "memory"), *choose_size([], long=[("kube32", "memory")])],
)
def test_days_of_churn_keep_memory_stable(profile: str, store: str, tmp_path: Path) -> None:
    """Runs in a dedicated process, on the same event loop implementation as `serve`."""
    command = [sys.executable, "-m", "tests.stress.soak.test_churn", profile, store, str(tmp_path)]
    leaked, before, after = json.loads(run_to_completion(command))
    assert not leaked, f"internal state leaked: {leaked}"
    growth = [later / earlier - 1 for earlier, later in zip(before, after, strict=True)]
    assert max(map(abs, growth)) <= 0.05, f"memory changed from {before} to {after}"


if __name__ == "__main__":
    with asyncio.Runner(loop_factory=create_event_loop) as runner:
        runner.run(run_soak(sys.argv[1], sys.argv[2], Path(sys.argv[3])))
