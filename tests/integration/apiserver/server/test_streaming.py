"""Test that HTTP watches deliver every event exactly once, and how they start and end."""

import asyncio
import random
from collections.abc import AsyncIterator
from typing import Any

import pytest

from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.endpoints import watch
from kube32_sim.apiserver.server import app
from kube32_sim.client import CONFIG_MAPS, NAMESPACES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Limits
from tests.integration.apiserver.server.helpers import create_config_maps
from tests.support.apiserver import bare_cluster
from tests.support.loop_time import skip_time
from tests.support.objects import config_map, pod, with_metadata
from tests.support.waiting import NEVER, WAIT_TIMEOUT, eventually
from tests.support.wire import RawConnection, connected

PATH = "/api/v1/namespaces/default/configmaps"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
Event = dict[str, Any]
Events = AsyncIterator[Event]


async def put(cluster: Engine, name: str, size: int = 0, **labels: str) -> int:
    """Create or update a ConfigMap and return its new revision."""
    obj = with_metadata(config_map(name, text="x" * size), labels=labels)
    if cluster.store.get(("", "configmaps"), f"default/{name}") is None:
        stored = await cluster.client.create(CONFIG_MAPS, "default", obj)
    else:
        stored = await cluster.client.update(CONFIG_MAPS, "default", obj)
    return int(stored["metadata"]["resourceVersion"])


async def wait_for_watchers(cluster: Engine, count: int) -> None:
    await eventually(lambda: cluster.broadcaster.count_watchers() == count, f"{count} watches are open")


async def drop(cluster: Engine, name: str) -> None:
    await cluster.client.delete(CONFIG_MAPS, "default", name)


def revision(event: Event) -> int:
    return int(event["object"]["metadata"]["resourceVersion"])


def type_and_name(event: Event) -> tuple[str, str]:
    return event["type"], event["object"]["metadata"].get("name", "")


async def take(events: Events, count: int) -> list[Event]:
    return [await anext(events) for _ in range(count)]


async def iterate(count: int) -> None:
    """Let the event loop run `count` iterations."""
    for _ in range(count):
        await yield_to_loop()


async def drain(events: Events) -> list[Event]:
    return [event async for event in events]


async def mutate(cluster: Engine, rng: random.Random, steps: int, size: int) -> None:
    for _ in range(steps):
        name = f"m{rng.randrange(40)}"
        if rng.random() < 0.3 and cluster.store.get(("", "configmaps"), f"default/{name}") is not None:
            await drop(cluster, name)
        else:
            await put(cluster, name, size + rng.randrange(100), app=rng.choice("xy"))
        await asyncio.sleep(0)


def apply_events(events: list[Event], state: dict[str, str] | None = None) -> dict[str, str]:
    """Replay events into a name-to-revision map, asserting that their order is consistent."""
    cache, last = dict(state or {}), 0
    for event in events:
        kind, name = type_and_name(event)
        if kind == "BOOKMARK":
            last = max(last, revision(event))
            continue
        if last:
            assert revision(event) > last, f"{kind} {name} comes after a bookmark that covers it"
        if kind == "DELETED":
            del cache[name]
        else:
            assert (name in cache) == (kind == "MODIFIED"), (kind, name)
            cache[name] = event["object"]["metadata"]["resourceVersion"]
    return cache


async def read_slowly(wire: RawConnection, query: str, rng: random.Random) -> list[Event]:
    received = []
    async for event in await wire.watch(f"{PATH}?watch=true&{query}"):
        received.append(event)
        if rng.random() < 0.05:
            await iterate(8)
        if event["object"]["metadata"].get("name") == "the-end":
            break
    return received


@pytest.mark.sample(1)
@pytest.mark.parametrize("size", [10, 20_000])
@pytest.mark.parametrize("selector", ["", "&labelSelector=app=x"])
async def test_concurrent_writes_cause_no_lost_or_duplicate_events(bare: Engine, size: int, selector: str) -> None:
    rng = random.Random(size)
    await mutate(bare, rng, 60, size)
    writing = asyncio.create_task(mutate(bare, rng, 150, size))
    readers: list[tuple[str, dict[str, str], asyncio.Task[list[Event]]]] = []
    async with asyncio.TaskGroup() as group:
        for number in range(12):
            await iterate(8)
            listed = await bare.client.list(CONFIG_MAPS, "default", label_selector=selector.partition("=")[2])
            state = {o["metadata"]["name"]: o["metadata"]["resourceVersion"] for o in listed.items}
            query, initial_state = [
                ("", {}),
                ("resourceVersion=0", {}),
                (f"resourceVersion={listed.resource_version}", state),
                ("sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true", {}),
            ][number % 4]

            async def reader(query: str = query) -> list[Event]:
                async with connected(bare.port, receive_buffer=4096) as wire:
                    return await read_slowly(wire, query + selector, random.Random(1))

            readers.append((query, initial_state, group.create_task(reader())))
        await writing
        await wait_for_watchers(bare, 12)
        await put(bare, "the-end", app="x")
    final = await bare.client.list(CONFIG_MAPS, "default", label_selector=selector.partition("=")[2])
    expected = {o["metadata"]["name"]: o["metadata"]["resourceVersion"] for o in final.items}
    for query, initial_state, task in readers:
        assert apply_events(task.result(), initial_state) == expected, query


async def test_initial_events_end_bookmark_precedes_later_writes(bare: Engine) -> None:
    await create_config_maps(bare, 200, 60_000)  # enough to fill the socket buffers
    query = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true"
    async with connected(bare.port, receive_buffer=4096) as wire:
        events = await wire.watch(f"{PATH}?{query}")
        first = await take(events, 1)
        await put(bare, "meanwhile")  # the initial events are still being sent
        later = await take(events, 201)
    assert type_and_name(later[-2])[0] == "BOOKMARK"
    assert later[-2]["object"]["metadata"]["annotations"] == {"k8s.io/initial-events-end": "true"}
    assert type_and_name(later[-1]) == ("ADDED", "meanwhile")
    apply_events(first + later)


async def test_bookmarks_never_run_ahead_of_the_events(
    bare: Engine, wire: RawConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "BOOKMARK_SECONDS", 0.0)
    events = await wire.watch(f"{PATH}?watch=true&allowWatchBookmarks=true")
    seen = [await anext(events)]
    for number in range(200):
        await put(bare, f"m{number}")
        await asyncio.sleep(0)
    async for event in events:
        seen.append(event)
        if type_and_name(event) == ("ADDED", "m199"):
            break
    kinds = [event["type"] for event in seen]
    assert kinds.count("ADDED") == 200
    assert "BOOKMARK" in kinds
    revisions = [revision(event) for event in seen]
    assert revisions == sorted(revisions)
    apply_events(seen)


async def test_bookmark_carries_latest_global_revision(
    bare: Engine, wire: RawConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "BOOKMARK_SECONDS", 0.01)
    events = await wire.watch(f"{PATH}?watch=true&allowWatchBookmarks=true")
    await bare.client.create(NAMESPACES, "", {"metadata": {"name": "elsewhere"}})
    newest = bare.store.revision
    async with asyncio.timeout(WAIT_TIMEOUT):
        while True:
            event = await anext(events)
            assert event["type"] == "BOOKMARK"
            assert event["object"]["kind"] == "ConfigMap"
            if revision(event) == newest:
                break


async def test_bookmarks_are_not_sent_unless_requested(
    bare: Engine, wire: RawConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "BOOKMARK_SECONDS", 0.0)
    query = "watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&timeoutSeconds=1"
    await put(bare, "a")
    assert [type_and_name(event) for event in await drain(await wire.watch(f"{PATH}?{query}"))] == [("ADDED", "a")]


async def test_send_initial_events_false_skips_existing_objects(bare: Engine, wire: RawConnection) -> None:
    await put(bare, "a")
    query = "watch=true&sendInitialEvents=false&resourceVersionMatch=NotOlderThan"
    events = await wire.watch(f"{PATH}?{query}")
    await put(bare, "b")
    assert type_and_name(await anext(events)) == ("ADDED", "b")


async def test_timeout_seconds_ends_the_stream_and_leaves_the_connection_usable(
    bare: Engine, wire: RawConnection
) -> None:
    await put(bare, "a")
    stream = await wire.watch(f"{PATH}?watch=true&timeoutSeconds=30&allowWatchBookmarks=true")
    await skip_time(29)
    assert bare.broadcaster.count_watchers() == 1
    await skip_time(1)
    await iterate(8)
    assert bare.broadcaster.count_watchers() == 0
    events = await drain(stream)
    assert type_and_name(events[0]) == ("ADDED", "a")
    assert events[-1]["type"] == "BOOKMARK"
    assert (await wire("GET", "/healthz")).body == b"ok"
    assert bare.broadcaster.count_watchers() == 0


async def test_nothing_is_written_after_the_end_of_a_stream(bare: Engine) -> None:
    """A slow reader delays the final chunk. Events during that delay must not be written."""
    async with connected(bare.port, receive_buffer=4096) as wire:
        events = await wire.watch(f"{PATH}?watch=true&timeoutSeconds={NEVER}")
        await create_config_maps(bare, 60, 60_000)
        await skip_time(NEVER)
        await iterate(8)
        await put(bare, "late", 10)
        await iterate(8)
        assert [type_and_name(event)[1] async for event in events] == [f"m{number}" for number in range(60)]
        assert (await wire("GET", "/healthz")).body == b"ok"


async def test_disconnect_removes_watcher(bare: Engine) -> None:
    async with connected(bare.port) as one, connected(bare.port) as two:
        await one.watch(f"{PATH}?watch=true")
        await two.watch(f"{PATH}?watch=true", Accept=TABLE)
        await wait_for_watchers(bare, 2)
        one.abort()
        two.abort()
        await wait_for_watchers(bare, 0)
    assert ("", "configmaps") not in bare.broadcaster._groups


@pytest.mark.sample(1)
@pytest.mark.parametrize("reading", [True, False], ids=["live", "catching up"])
async def test_stalled_watcher_is_disconnected_without_affecting_others(
    reading: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watch, "WRITE_TIMEOUT", NEVER)
    limits = Limits(max_watch_backlog_bytes=1 << 20)
    async with bare_cluster(limits=limits) as cluster, connected(cluster.port) as wire:
        await assert_only_stalled_watcher_is_dropped(cluster, wire, reading)


async def assert_only_stalled_watcher_is_dropped(bare: Engine, wire: RawConnection, reading: bool) -> None:
    if not reading:
        for number in range(100):
            await put(bare, f"before{number}", 60_000)
    start = bare.store.revision
    async with connected(bare.port, receive_buffer=4096) as stalled:
        await stalled.send_request("GET", f"{PATH}?watch=true")
        await wait_for_watchers(bare, 1)
        await iterate(200)  # Enough for the initial events to fill the socket buffers.
        events = await wire.watch(f"{PATH}?watch=true&resourceVersion={start}")
        for number in range(100):
            await put(bare, f"m{number}", 60_000)
            assert type_and_name(await anext(events)) == ("ADDED", f"m{number}")
        await wait_for_watchers(bare, 1)
        await put(bare, "after")
        assert type_and_name(await anext(events)) == ("ADDED", "after")
        await stalled.read_head()
        with pytest.raises((asyncio.IncompleteReadError, ConnectionError)):
            async for _ in stalled.events():
                pass


async def test_shutdown_ends_streams_without_waiting_for_stalled_readers(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 100, 60_000)
    async with connected(bare.port, receive_buffer=4096) as stalled:
        await stalled.send_request("GET", f"{PATH}?watch=true")
        events = await wire.watch(f"{PATH}?watch=true&resourceVersion={bare.store.revision}")
        await wait_for_watchers(bare, 2)
        async with asyncio.timeout(app.SHUTDOWN_SECONDS):  # On the paced clock of `bare`.
            await bare.stop()
        assert await drain(events) == []
    assert bare.broadcaster.count_watchers() == 0


async def test_watch_from_compacted_revision_returns_expired_event(bare: Engine, wire: RawConnection) -> None:
    await put(bare, "a")
    middle = await put(bare, "b")
    last = await put(bare, "c")
    bare.store.compact(middle)
    for path in (f"{PATH}?watch=true", "/api/v1/pods?watch=1", "/api/v1/watch/pods?x=y"):
        response = await wire("GET", f"{path}&resourceVersion={middle - 1}")
        assert response.status == 200
        event = response.json()
        status = event["object"]
        assert (event["type"], status["code"], status["reason"]) == ("ERROR", 410, "Expired")
        assert status["message"] == f"too old resource version: {middle - 1} ({middle})"
    events = await wire.watch(f"{PATH}?watch=true&resourceVersion={middle}")
    assert [type_and_name(event) for event in await take(events, 1)] == [("ADDED", "c")]
    assert last == bare.store.revision


async def test_exact_list_at_compacted_revision_returns_410(bare: Engine, wire: RawConnection) -> None:
    first = await put(bare, "a")
    second = await put(bare, "a", 5)
    exact = await wire("GET", f"{PATH}?resourceVersion={first}&resourceVersionMatch=Exact")
    assert exact.json()["items"][0]["metadata"]["resourceVersion"] == str(first)
    assert exact.json()["metadata"]["resourceVersion"] == str(first)
    paged = await wire("GET", f"{PATH}?resourceVersion={first}&limit=5")
    assert paged.json() == exact.json(), "a limit implies an exact match"
    bare.store.compact(second)
    expired = await wire("GET", f"{PATH}?resourceVersion={first}&resourceVersionMatch=Exact")
    assert (expired.status, expired.json()["reason"]) == (410, "Expired")
    newer = await wire("GET", f"{PATH}?resourceVersion={first}&resourceVersionMatch=NotOlderThan")
    assert newer.json()["items"][0]["metadata"]["resourceVersion"] == str(second)


async def test_selector_transitions_produce_added_and_deleted_events(bare: Engine, wire: RawConnection) -> None:
    events = await wire.watch(f"{PATH}?watch=true&labelSelector=app%20in%20(x,z),!gone")
    await put(bare, "a", app="y")
    await put(bare, "a", app="x")
    await put(bare, "a", app="z")
    left = await put(bare, "a", app="z", gone="")
    await put(bare, "a", app="x")
    await drop(bare, "a")
    seen = await take(events, 5)
    assert [event["type"] for event in seen] == ["ADDED", "MODIFIED", "DELETED", "ADDED", "DELETED"]
    assert revision(seen[2]) == left
    assert seen[2]["object"]["metadata"]["labels"] == {"app": "z"}  # the last state that matched the selector
    assert revision(seen[4]) == bare.store.revision


async def test_replayed_events_include_selector_transitions(bare: Engine, wire: RawConnection) -> None:
    start = bare.store.revision
    await put(bare, "a", app="x")
    await put(bare, "a", app="y")
    await put(bare, "b", app="y")
    await put(bare, "a", app="x")
    events = await wire.watch(f"{PATH}?watch=true&labelSelector=app=x&resourceVersion={start}")
    assert [event["type"] for event in await take(events, 3)] == ["ADDED", "DELETED", "ADDED"]


async def test_node_name_watch_sees_pod_once_bound(bare: Engine, wire: RawConnection) -> None:
    events = await wire.watch("/api/v1/pods?watch=true&fieldSelector=spec.nodeName=n1")
    target = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n1"}}
    await bare.client.create(PODS, "default", pod("p"))
    await bare.client.create(PODS, "default", target, subresource="binding", name="p")
    assert type_and_name(await anext(events)) == ("ADDED", "p")


@pytest.mark.parametrize(
    "path", ["/api/v1/watch/namespaces/default/configmaps/a", f"{PATH}?watch=1&fieldSelector=metadata.name%3Da"]
)
async def test_one_object_is_watched_by_name(bare: Engine, wire: RawConnection, path: str) -> None:
    await put(bare, "a")
    await put(bare, "b")
    events = await wire.watch(path)
    await put(bare, "b", 3)
    await drop(bare, "a")
    assert [type_and_name(event) for event in await take(events, 2)] == [("ADDED", "a"), ("DELETED", "a")]


@pytest.mark.parametrize(
    "path", ["/api/v1/watch/configmaps", "/api/v1/watch/namespaces/default/configmaps", "/api/v1/configmaps?watch"]
)
async def test_legacy_watch_paths_are_supported(bare: Engine, wire: RawConnection, path: str) -> None:
    await put(bare, "a")
    assert type_and_name(await anext(await wire.watch(path))) == ("ADDED", "a")


async def test_a_table_has_columns_in_the_first_event_only(bare: Engine) -> None:
    async with connected(bare.port) as early, connected(bare.port) as late, connected(bare.port) as plain:
        before = await early.watch(f"{PATH}?watch=true", Accept=TABLE)
        await put(bare, "a", 5)
        await put(bare, "b")
        after = await late.watch(f"{PATH}?watch=true", Accept=TABLE)
        objects = await plain.watch(f"{PATH}?watch=true&resourceVersion={bare.store.revision}")
        await put(bare, "c")
        for events in (before, after):
            tables = [event["object"] for event in await take(events, 3)]
            assert [table["kind"] for table in tables] == ["Table"] * 3
            assert [bool(table.get("columnDefinitions")) for table in tables] == [True, False, False]
            assert [table["rows"][0]["object"]["metadata"]["name"] for table in tables] == ["a", "b", "c"]
            assert tables[0]["rows"][0]["cells"][:2] == ["a", 1]
        assert (await anext(objects))["object"]["data"] == {"text": ""}


async def test_event_history_does_not_retain_encoded_frames(bare: Engine) -> None:
    """The history has a byte limit that cached frames would bypass."""
    async with connected(bare.port) as one, connected(bare.port) as two:
        first = await one.watch(f"{PATH}?watch=true", Accept=TABLE)
        second = await two.watch(f"{PATH}?watch=true")
        await put(bare, "a", 1_000)
        await anext(first)
        await anext(second)
    event = bare.store.list_events_since(("", "configmaps"), bare.store.revision - 1)[-1]
    retained = [
        getattr(event, slot) for slot in event.__slots__ if isinstance(getattr(event, slot), bytes | dict | list)
    ]
    assert not any(retained)


async def test_http_1_0_watch_is_not_chunked(bare: Engine, wire: RawConnection) -> None:
    await put(bare, "a")
    await wire.send(f"GET {PATH}?watch=true&timeoutSeconds=1 HTTP/1.0\r\n\r\n".encode())
    response = await wire.read_head()
    assert (response.status, response.header("transfer-encoding")) == (200, "")
    await put(bare, "b")
    lines = (await wire.rest()).splitlines()
    assert [line.startswith(b'{"type":"ADDED"') for line in lines] == [True, True]


class FakeStream:
    """A Widget stream that records whether it was ended."""

    group_resource = ("example.com", "widgets")
    ended = False

    def end(self) -> None:
        self.ended = True

    close = end


@pytest.mark.parametrize("deleted", [False, True], ids=["changed", "deleted"])
async def test_watches_end_immediately_on_crd_change_and_later_on_deletion(
    monkeypatch: pytest.MonkeyPatch, deleted: bool
) -> None:
    monkeypatch.setattr(watch, "TYPE_REMOVAL_GRACE_SECONDS", 0.0)
    streams, stream, later = watch.StreamTracker(), FakeStream(), FakeStream()
    streams.add(stream)
    streams.stop_for_resource(FakeStream.group_resource, deleted)
    assert stream.ended is not deleted, "only a deletion delays the end of the stream"
    streams.add(later)
    await eventually(lambda: stream.ended, "the stream ends")
    assert not later.ended, "a stream of the recreated type must stay open"
