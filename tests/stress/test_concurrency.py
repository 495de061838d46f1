"""Check with 50 writers and 50 watchers that every matching change is delivered once and in order.

The expected history is derived only from the responses to the writes.
"""

import asyncio
import random
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager, suppress
from typing import Any

import aiohttp
import pytest

from tests.support.concurrent_clients import GROUPS, NAMESPACES, NODES, SHARED_PODS, Watcher, Writer, pods_path
from tests.support.objects import pod
from tests.support.servers import Server
from tests.support.waiting import WAIT_TIMEOUT, WORKLOAD_TIMEOUT, eventually, observe_for
from tests.support.watch_oracle import Selection, WatchOracle

ACTIONS = 60
"""Number of actions per writer."""
WRITERS = 50
WATCHERS = 50

QUIET_SECONDS = 0.3  # time to wait for unexpected extra events


def selections() -> list[tuple[str, dict[str, str], Selection]]:
    """Return a path, a query and the equivalent predicate for each watcher."""
    all_pods = "/api/v1/pods"
    cases: list[tuple[str, dict[str, str], Selection]] = []
    for number in range(WATCHERS // 5):
        namespace, group, node = NAMESPACES[number % len(NAMESPACES)], GROUPS[number], NODES[number]
        name, two = f"shared-{number % SHARED_PODS}", {group, GROUPS[number - 1]}
        cases += [
            (all_pods, {}, lambda state: True)
            if number % 2
            else (all_pods, {"labelSelector": f"group notin ({group})"}, lambda s, g=group: s.labels["group"] != g),
            (pods_path(namespace), {}, lambda s, n=namespace: s.key[0] == n),
            (all_pods, {"labelSelector": f"group in ({','.join(two)})"}, lambda s, t=two: s.labels["group"] in t),
            (all_pods, {"fieldSelector": f"spec.nodeName={node}"}, lambda s, n=node: s.node == n),
            (
                pods_path(namespace),
                {"fieldSelector": f"metadata.name={name}"},
                lambda s, k=(namespace, name): s.key == k,
            ),
        ]
    return cases


async def join(watcher: Watcher, number: int, start_revision: int, writer: Writer) -> None:
    """Start a watcher: half start immediately, and the rest join mid-run in one of three ways."""
    if number % 2 == 0:
        await watcher.watch_from(start_revision)
    progress = random.Random(number).uniform(0.05, 0.6) * ACTIONS
    await eventually(lambda: writer.effective + writer.rejected >= progress, "the writers progress", WORKLOAD_TIMEOUT)
    strategies: list[Callable[[], Coroutine[Any, Any, None]]] = [
        watcher.list_and_watch,
        watcher.watch_with_initial_events,
        lambda: watcher.watch_from(start_revision),
    ]
    await strategies[number // 2 % 3]()


@pytest.fixture
def server(start_server: Callable[..., AbstractContextManager[Server]]):
    with start_server("--controllers", "none", "--nodes", "0") as server:
        yield server


@pytest.mark.slow
async def test_every_watcher_sees_every_change_once_and_in_order(server: Server) -> None:
    oracle = WatchOracle()
    connector = aiohttp.TCPConnector(limit=0)
    timeout = aiohttp.ClientTimeout(total=None)
    async with aiohttp.ClientSession(server.url, connector=connector, timeout=timeout) as session:
        start_revision = await create_namespaces(session)
        watchers = [Watcher(path, query, selection, session) for path, query, selection in selections()]
        writers = [Writer(number, session, oracle) for number in range(WRITERS)]
        watching = [
            asyncio.create_task(join(watcher, number, start_revision, writers[number]))
            for number, watcher in enumerate(watchers)
        ]
        try:
            await asyncio.gather(*(writer.write(ACTIONS) for writer in writers))
            await wait_until_caught_up(watchers, oracle, watching)
        finally:
            for task in watching:
                task.cancel()
            await asyncio.gather(*watching, return_exceptions=True)
    check(watchers, oracle, start_revision)
    assert all(writer.effective > 5 for writer in writers)
    assert sum(writer.rejected for writer in writers) > WRITERS


async def create_namespaces(session: aiohttp.ClientSession) -> int:
    """Create the namespaces and return the starting revision."""
    for name in NAMESPACES:
        async with session.post("/api/v1/namespaces", json={"metadata": {"name": name}}) as response:
            assert response.status == 201, await response.text()
            start_revision = int((await response.json())["metadata"]["resourceVersion"])
    return start_revision


async def wait_until_caught_up(
    watchers: list[Watcher], oracle: WatchOracle, watching: list[asyncio.Task[None]]
) -> None:
    """Wait until each watcher has all expected events, and a little longer to catch extra ones."""
    await eventually(lambda: all(watcher.start for watcher in watchers), "all watchers have started")
    with suppress(TimeoutError):  # `check` reports the missing events
        async with asyncio.timeout(WAIT_TIMEOUT):
            for watcher in watchers:
                await watcher.wait_for_events(sum(1 for _ in oracle.events(watcher.start, watcher.selection)))
    await asyncio.to_thread(observe_for, QUIET_SECONDS)
    for task in watching:
        assert not task.done(), task.result()


def check(watchers: list[Watcher], oracle: WatchOracle, start_revision: int) -> None:
    revisions = oracle.revisions()
    assert revisions == list(range(start_revision + 1, start_revision + 1 + len(revisions))), (
        "a revision has no matching response"
    )
    for watcher in watchers:
        if watcher.initial is not None:
            assert watcher.initial == oracle.at(watcher.start, watcher.selection), (
                f"{watcher} has the wrong initial state"
            )
        expected = list(oracle.events(watcher.start, watcher.selection))
        first = next(
            (n for n, (left, right) in enumerate(zip(expected, watcher.seen, strict=False)) if left != right), None
        )
        assert first is None, f"{watcher}: event {first} should be {expected[first]}, was {watcher.seen[first]}"
        assert len(watcher.seen) == len(expected), f"{watcher} saw {len(watcher.seen)} events of {len(expected)}"


def sample_oracle() -> WatchOracle:
    oracle = WatchOracle()
    oracle.record_write(pod("a", namespace="n", resourceVersion="3", labels={"group": "red"}))
    oracle.record_write(pod("a", namespace="n", resourceVersion="2", labels={"group": "blue"}))
    oracle.record_delete(pod("a", namespace="n", resourceVersion="6", labels={"group": "blue"}))
    oracle.record_write(pod("a", namespace="n", resourceVersion="4", labels={"group": "blue"}))
    oracle.record_write(pod("a", namespace="n", resourceVersion="4", labels={"group": "blue"}))
    return oracle


def test_oracle_maps_selector_transitions_to_added_and_deleted() -> None:
    a = ("n", "a")
    blue = sample_oracle().events(1, lambda state: state.labels["group"] == "blue")
    assert [event[:2] for event in blue] == [
        ("ADDED", 2), ("DELETED", 3), ("ADDED", 4), ("MODIFIED", 5), ("DELETED", 6),
    ]  # fmt: skip
    assert sample_oracle().at(3, lambda state: True) == {a: 3}
    assert sample_oracle().at(6, lambda state: True) == {}


@pytest.mark.parametrize(
    "corrupt",
    [
        lambda seen: seen.pop(1),
        lambda seen: seen.pop(),
        lambda seen: seen.insert(2, seen[1]),
        lambda seen: seen.append(seen[-1]),
        lambda seen: seen.reverse(),
        lambda seen: seen.__setitem__(1, ("ADDED", *seen[1][1:])),
    ],
    ids=["lost", "last lost", "doubled", "last doubled", "out of order", "wrong type"],
)
async def test_check_detects_corrupted_event_streams(corrupt: Callable[[list[Any]], object]) -> None:
    oracle = sample_oracle()
    async with aiohttp.ClientSession() as session:
        watcher = Watcher("/", {}, lambda state: True, session)
    watcher.start = 1
    watcher.seen = list(oracle.events(1, watcher.selection))
    check([watcher], oracle, 1)
    corrupt(watcher.seen)
    with pytest.raises(AssertionError):
        check([watcher], oracle, 1)
