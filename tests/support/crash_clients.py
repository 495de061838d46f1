"""Clients for crash tests, and a model of the data that must survive a crash.

Each writer owns its objects. Acknowledged writes must be durable, and in-flight writes must be atomic.
"""

import asyncio
import random
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

import aiohttp
import orjson

from kube32_sim.apimachinery.types import JsonObject

Data = dict[str, str]

MAPS = "/api/v1/namespaces/default/configmaps"
OBJECTS_PER_WRITER = 12
CONNECTION_ERRORS = (aiohttp.ClientError, ConnectionError, asyncio.IncompleteReadError)


class ObjectState(NamedTuple):
    revision: int
    uid: str
    data: Data


class ObservedChange(NamedTuple):
    """The change made at one revision."""

    type: str
    name: str
    data: Data


@dataclass
class DurabilityModel:
    """Everything that clients have written and observed.

    Attributes:
        objects: The last acknowledged state of each object, or None if it was deleted.
        in_flight: The data of each unacknowledged write, or None for a deletion.
        history: Observed changes by revision, which must never change.
    """

    objects: dict[str, ObjectState | None] = field(default_factory=dict)
    in_flight: dict[str, Data | None] = field(default_factory=dict)
    history: dict[int, ObservedChange] = field(default_factory=dict)
    uids: dict[str, str] = field(default_factory=dict)
    read: dict[int, tuple[str, Data]] = field(default_factory=dict)  # GET results by revision
    read_at: int = 0  # revision of the latest list
    acknowledged: int = 0
    unanswered: int = 0

    def record_change(self, revision: int, change: ObservedChange) -> None:
        """Record a change, and assert that it matches earlier observations of its revision."""
        known = self.history.setdefault(revision, change)
        assert known == change, f"revision {revision} was {known}, and is {change}"

    @property
    def newest(self) -> int:
        """The newest revision that any client has observed."""
        return max(self.read_at, *self.history, 0)

    def check_reads(self) -> None:
        """Assert that every read matches a change in the history."""
        for revision, (name, data) in self.read.items():
            change = self.history.get(revision)
            assert change is not None, f"{name} was read at revision {revision}, which is not in the history"
            assert (change.name, change.data) == (name, data), f"revision {revision} is {change}"
        self.read.clear()

    def acknowledge(self, name: str, response: JsonObject, kind: str) -> None:
        """Record an acknowledged write."""
        state = state_of(response)
        before = self.objects.get(name)
        if kind == "ADDED":
            assert self.uids.setdefault(state.uid, name) == name, "UID was reused for another object"
        else:
            assert before is not None
            assert before.uid == state.uid
        if before is not None:
            assert state.revision >= before.revision
        if before is None or before.revision != state.revision or kind == "DELETED":
            self.objects[name] = None if kind == "DELETED" else state
            if kind != "DELETED":  # A deletion returns a Status, not the object.
                self.record_change(state.revision, ObservedChange(kind, name, state.data))
        self.in_flight.pop(name, None)
        self.acknowledged += 1

    def check(self, actual: dict[str, ObjectState]) -> None:
        """Assert that acknowledged writes survived a crash and that in-flight writes were atomic."""
        for name, state in self.objects.items():
            current = actual.get(name)
            if current == state:
                continue
            assert name in self.in_flight, f"{name} was acknowledged as {state}, and is {current}"
            requested = self.in_flight[name]
            if requested is None:
                assert current is None, f"{name} is neither deleted nor {state}, but {current}"
                continue
            assert current is not None, f"{name} should be {state} or {requested}, but is missing"
            assert current.data == requested, f"{name} should be {state} or {requested}, but is {current}"
            assert current.revision > (state.revision if state is not None else 0)
            assert state is None or current.uid == state.uid
        for name, current in actual.items():
            if name not in self.objects:
                assert self.in_flight.get(name) == current.data, f"{name} was never written, but is {current}"
            last = max((revision for revision, change in self.history.items() if change.name == name), default=0)
            assert current.revision >= last, f"{name} is older than an observed revision"
            if current.revision == last:
                assert self.history[last].data == current.data
        for name in self.objects.keys() - actual.keys():
            self.objects[name] = None
        self.objects.update(actual)
        self.unanswered += len(self.in_flight)
        self.in_flight.clear()


def state_of(obj: JsonObject) -> ObjectState:
    metadata = obj["metadata"]
    return ObjectState(int(metadata["resourceVersion"]), metadata["uid"], obj.get("data") or {})


class Writer:
    """Client that writes until the server exits, setting `wrote` after each acknowledged write."""

    def __init__(self, number: int, seed: str, model: DurabilityModel) -> None:
        self._number = number
        self._random = random.Random(f"{seed}/{number}")
        self._model = model
        self._count = 0

    async def write(self, url: str, wrote: asyncio.Event) -> None:
        async with aiohttp.ClientSession(url) as session:
            with suppress(*CONNECTION_ERRORS):
                while True:
                    await self._write_once(session)
                    wrote.set()

    async def _write_once(self, session: aiohttp.ClientSession) -> None:
        rng, model = self._random, self._model
        name = f"w{self._number}-{rng.randrange(OBJECTS_PER_WRITER)}"
        before = model.objects.get(name)
        fresh = {"n": str(rng.random()), "padding": "x" * rng.choice((0, 10, 3000, 40_000))}
        if before is None:
            model.in_flight[name] = fresh
            response = await self._request(session, "POST", MAPS, {"metadata": {"name": name}, "data": fresh})
            model.acknowledge(name, response, "ADDED")
            return
        method = rng.choice(("PUT", "PUT", "PATCH", "PATCH", "DELETE"))
        path = f"{MAPS}/{name}"
        if method == "DELETE":
            model.in_flight[name] = None
            await self._request(session, "DELETE", path, None)
            model.acknowledge(name, _to_object(before), "DELETED")
        elif method == "PUT":
            model.in_flight[name] = fresh
            body = {"metadata": {"name": name, "resourceVersion": str(before.revision)}, "data": fresh}
            model.acknowledge(name, await self._request(session, "PUT", path, body), "MODIFIED")
        else:
            changes = {f"k{rng.randrange(3)}": str(rng.random())}
            model.in_flight[name] = {**before.data, **changes}
            model.acknowledge(name, await self._request(session, "PATCH", path, {"data": changes}), "MODIFIED")

    async def _request(
        self, session: aiohttp.ClientSession, method: str, path: str, body: JsonObject | None
    ) -> JsonObject:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = None if body is None else orjson.dumps(body)
        async with session.request(method, path, data=data, headers={"Content-Type": kind}) as response:
            text = await response.read()
            assert response.status in (200, 201), f"{method} {path}: {response.status} {text!r}"
            result: JsonObject = orjson.loads(text)
            return result


def _to_object(state: ObjectState) -> JsonObject:
    return {"metadata": {"resourceVersion": str(state.revision), "uid": state.uid}, "data": state.data}


async def watch(url: str, since: int, model: DurabilityModel, until: int | None = None) -> None:
    """Record the events after `since` until the server exits or revision `until` is reached."""
    query = f"{MAPS}?watch=1&resourceVersion={since}&allowWatchBookmarks=true"
    last = since
    async with aiohttp.ClientSession(url, read_bufsize=1 << 22) as session:
        with suppress(*CONNECTION_ERRORS):
            async with session.get(query, timeout=aiohttp.ClientTimeout(total=None)) as stream:
                assert stream.status == 200, await stream.text()
                rest = b""
                async for chunk in stream.content.iter_any():
                    *lines, rest = (rest + chunk).split(b"\n")
                    for event in map(orjson.loads, lines):
                        last = _record_event(event, last, model)
                    if until is not None and last >= until:
                        return
    assert until is None, f"the watch ended at {last}, and not at {until}"


def _record_event(event: JsonObject, last: int, model: DurabilityModel) -> int:
    assert event["type"] != "ERROR", event
    revision = int(event["object"]["metadata"]["resourceVersion"])
    if event["type"] != "BOOKMARK":
        assert revision > last, f"revision {revision} comes after {last}"
        state = state_of(event["object"])
        model.record_change(revision, ObservedChange(event["type"], event["object"]["metadata"]["name"], state.data))
    return max(last, revision)


async def read(url: str, model: DurabilityModel) -> None:
    """Get objects with in-flight writes and list a few, until the server exits."""
    async with aiohttp.ClientSession(url) as session:
        with suppress(*CONNECTION_ERRORS):
            while True:
                for name in tuple(model.in_flight):
                    async with session.get(f"{MAPS}/{name}") as response:
                        if response.status == 200:
                            state = state_of(orjson.loads(await response.read()))
                            model.read[state.revision] = name, state.data
                async with session.get(f"{MAPS}?limit=3") as response:
                    model.read_at = int(orjson.loads(await response.read())["metadata"]["resourceVersion"])


async def list_objects(url: str) -> tuple[int, dict[str, ObjectState]]:
    """Return the current revision and all of the writers' objects by name."""
    async with aiohttp.ClientSession(url) as session, session.get(MAPS) as response:
        result = orjson.loads(await response.read())
    objects = {obj["metadata"]["name"]: state_of(obj) for obj in result["items"]}
    return int(result["metadata"]["resourceVersion"]), {
        name: state for name, state in objects.items() if name.startswith("w")
    }
