"""The order in which scripts run, and the limits that keep them from disturbing the cluster."""

import asyncio
import time  # noqa: TID251 - to simulate a slow machine
from typing import Any

import aiohttp
import pytest

from kube32_sim.apimachinery.mock_defenses.unmocked import unmocked_time
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.runtime.scripts import runner
from kube32_sim.shell import Session
from tests.support.pod_cluster import PodCluster, running_pod_cluster
from tests.support.scripts import EMPTY_DIR, SHARED, list_notices, script
from tests.support.waiting import eventually

HOST_PATH = [{"name": "shared", "hostPath": {"path": "/mnt/data", "type": "DirectoryOrCreate"}}]


def count_to(number: int) -> str:
    return f"i=0; while [ $i -lt {number} ]; do i=$((i + 1)); done"


async def record_history() -> list[Any]:
    """Run scripts that compete for shared files, and return every write to the store and every log."""
    history: list[Any] = []
    async with running_pod_cluster(seed=1) as pods:
        pods.cluster.store.subscribe(lambda event: history.append((event.type, event.stored.get_object())))
        probe = {"exec": {"command": ["grep", "-q", "c2", "/shared/order"]}, "periodSeconds": 1}
        for name, work in (("a", 300), ("b", 5), ("c", 60)):
            turn = (
                f"{count_to(work)}; echo {name}$n $RANDOM >> /shared/order; mkdir /shared/$n 2>/dev/null && echo won $n"
            )
            main = script(f"for n in 1 2 3; do {turn}; sleep 1; done; exit 1", readinessProbe=probe, **SHARED)
            reader = script("sleep 1; tail -n +1 -f /shared/order", "reader", **SHARED)
            spec = {"containers": [main, reader], "volumes": HOST_PATH}
            await pods.client.create(PODS, "default", {"metadata": {"name": name}, "spec": spec})
        await pods.advance(5)
        assert not await list_notices(pods)
        return [*history, *[await pods.read_log(each, name) for name in "abc" for each in ("main", "reader")]]


async def test_history_depends_neither_on_the_slices_nor_on_their_speed(monkeypatch: pytest.MonkeyPatch) -> None:
    expected = await record_history()
    assert expected[-1].count("\n") >= 9
    for steps in (7, 1_000_000):
        monkeypatch.setattr(runner, "SLICE_STEPS", steps)
        assert await record_history() == expected

    # On an overloaded machine, much real time passes during each slice.
    run = Session.run
    monotonic = time.monotonic
    delay = 0.0

    def run_slowly(session: Session, now: float, steps: int) -> bool:
        nonlocal delay
        delay += 0.2
        return run(session, now, steps)

    monkeypatch.setattr(runner, "SLICE_STEPS", 300)
    monkeypatch.setattr(Session, "run", run_slowly)
    monkeypatch.setattr(unmocked_time, "monotonic", lambda: monotonic() + delay)
    assert await record_history() == expected


async def test_script_runs_until_it_blocks_before_another_continues(pods: PodCluster) -> None:
    first = script(f"sleep 1; echo a >> /shared/f; {count_to(1000)}; echo b >> /shared/f", "first", **SHARED)
    await pods.create(first, script("sleep 1; cat /shared/f", **SHARED), volumes=EMPTY_DIR, restartPolicy="Never")
    await pods.advance(1)
    assert await pods.read_log() == "a\nb\n"


@pytest.mark.parametrize("clock", ["real", "ticking", "virtual"])
async def test_requests_are_served_while_a_script_computes(clock: str) -> None:
    async with Engine(profile="kubernetes", clock=clock, nodes=1) as cluster:
        spec = {"containers": [script("echo started; while :; do :; done")], "terminationGracePeriodSeconds": 0}
        await cluster.settle()
        await cluster.client.create(PODS, "default", {"metadata": {"name": "p"}, "spec": spec})
        advance = asyncio.create_task(cluster.advance(1) if clock == "virtual" else cluster.settle())
        pod = await cluster.client.get(PODS, "default", "p")
        await eventually(
            lambda: cluster.logs.get_tail({**pod, "spec": {"nodeName": "linux-0"}}, "main", 0), "it starts"
        )
        async with aiohttp.ClientSession(cluster.url) as http, http.get("/api/v1/events") as response:
            assert "NotSimulated" not in await response.text()
        await cluster.client.delete(PODS, "default", "p")
        await advance


@pytest.mark.slow
async def test_loop_of_50_000_iterations_is_within_the_limit(pods: PodCluster) -> None:
    assert await pods.run_once(script(f"{count_to(50_000)}; exit 3")) == "Error:3"


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("while :; do :; done", marks=pytest.mark.slow),
        "[ `seq -s' -o ' 30000` ]",
        "f() { f | f & }; f; sleep 1",
        "a=x; while :; do a=$a$a; done",
        "yes",
    ],
)
async def test_runaway_script_affects_only_its_own_container(text: str) -> None:
    async with running_pod_cluster(on_unsimulated="fail") as pods:
        await pods.create(script(text), script("sleep 1; exit 3", "other"), restartPolicy="Never", wait=1)
        assert await pods.get_state("other") == "Error:3"
        assert await pods.get_state() in ("NotSimulated:127", "Completed:0" if "seq" in text else "")


async def test_files_of_all_pods_share_one_limit_and_are_freed_with_their_pods(pods: PodCluster) -> None:
    quota = pods.cluster.runtime.get_script_runner().budget.files
    quota.limit = 1 << 20
    text = "yes | head -c 300000 > /tmp/a; cp /tmp/a /shared/a; sleep infinity"
    for name in "ab":
        await pods.create(script(text, **SHARED), name=name, volumes=EMPTY_DIR)
    (notice,) = await list_notices(pods)
    assert "the files of all containers exceed the limit" in notice
    for name in "ab":
        await pods.delete(name, gracePeriodSeconds=0)
    assert quota.used == 0


@pytest.mark.logs_exception
async def test_bug_in_the_shell_affects_only_its_container(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Session, "run", lambda *arguments: 1 / 0)
    async with running_pod_cluster(on_unsimulated="fail") as pods:
        assert await pods.run_once(script("true")) == "NotSimulated:127"
