"""Concurrent writers and watchers, each with its own connection to the server."""

import asyncio
import itertools
import random
from collections.abc import AsyncIterator, Mapping
from typing import Any

import aiohttp
import orjson

from tests.support.objects import pod
from tests.support.watch_oracle import EventSummary, Selection, WatchOracle, revision

NAMESPACES = [f"crowd-{number}" for number in range(5)]
GROUPS = [f"g{number}" for number in range(10)]
NODES = [f"board-{number}" for number in range(10)]
SHARED_PODS = 40  # per namespace; all writers compete for them


class Writer:
    """Client that writes pods at random, including conflicting and no-op writes, and records the results."""

    def __init__(self, number: int, session: aiohttp.ClientSession, truth: WatchOracle) -> None:
        self._random = random.Random(number)
        self._private_names = (f"own-{number}-{count}" for count in itertools.count())
        self._session = session
        self._truth = truth
        self.effective = 0
        self.rejected = 0

    async def write(self, count: int) -> None:
        actions = [
            self._create,
            self._patch,
            self._patch,
            self._patch,
            self._update,
            self._delete,
            self._run_pod_lifecycle,
        ]
        for _ in range(count):
            await self._random.choice(actions)()

    def _pick_shared_pod(self) -> tuple[str, str]:
        namespace = self._random.choice(NAMESPACES)
        return namespace, f"shared-{self._random.randrange(SHARED_PODS)}"

    def _pod(self, name: str, node: str) -> dict[str, Any]:
        labels = {"group": self._random.choice(GROUPS)}
        return pod(name, labels=labels, spec={"nodeName": node} if node else {})

    async def _create(self) -> None:
        namespace, name = self._pick_shared_pod()
        await self._write("POST", pods_path(namespace), self._pod(name, self._random.choice(["", *NODES])))

    async def _patch(self) -> None:
        """Set a random group label, which is sometimes a no-op."""
        namespace, name = self._pick_shared_pod()
        labels = {"group": self._random.choice(GROUPS)}
        await self._write("PATCH", f"{pods_path(namespace)}/{name}", {"metadata": {"labels": labels}})

    async def _update(self) -> None:
        """Read, modify and update a pod, possibly conflicting with another writer."""
        namespace, name = self._pick_shared_pod()
        path = f"{pods_path(namespace)}/{name}"
        status, pod = await self._request("GET", path)
        if status == 200:
            pod["metadata"].setdefault("annotations", {})["count"] = str(self._random.random())
            await self._write("PUT", path, pod)

    async def _delete(self) -> None:
        namespace, name = self._pick_shared_pod()
        status, response = await self._request("DELETE", f"{pods_path(namespace)}/{name}?gracePeriodSeconds=0")
        self._count(status)
        if status == 200:
            self._truth.record_delete(response)

    async def _run_pod_lifecycle(self) -> None:
        """Create, bind and delete a pod that no other writer uses."""
        namespace, name = self._random.choice(NAMESPACES), next(self._private_names)
        path = f"{pods_path(namespace)}/{name}"
        await self._write("POST", pods_path(namespace), self._pod(name, ""))
        target = {"metadata": {"name": name}, "target": {"kind": "Node", "name": self._random.choice(NODES)}}
        status, response = await self._request("POST", f"{path}/binding", target)
        assert status == 201, response
        status, bound = await self._request("GET", path)
        assert status == 200, bound
        self._truth.record_write(bound)
        status, deleted = await self._request("DELETE", f"{path}?gracePeriodSeconds=0")
        assert status == 200, deleted
        self._truth.record_delete(deleted)
        self.effective += 2

    async def _write(self, method: str, path: str, body: Mapping[str, Any]) -> None:
        status, response = await self._request(method, path, body)
        self._count(status)
        if status in (200, 201):
            self._truth.record_write(response)

    def _count(self, status: int) -> None:
        assert status in (200, 201, 404, 409), status
        if status in (200, 201):
            self.effective += 1
        else:
            self.rejected += 1

    async def _request(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> tuple[int, Any]:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = None if body is None else orjson.dumps(body)
        async with self._session.request(method, path, data=data, headers={"Content-Type": content_type}) as response:
            return response.status, orjson.loads(await response.read())


class Watcher:
    """Client that records watch events across reconnects. `initial` maps keys to revisions as of `start`."""

    def __init__(
        self, path: str, query: Mapping[str, str], selection: Selection, session: aiohttp.ClientSession
    ) -> None:
        self.selection = selection
        self.initial: dict[tuple[str, str], int] | None = None
        self.start = 0
        self.seen: list[EventSummary] = []
        self._event_received = asyncio.Event()
        self._path, self._query, self._session = path, query, session

    def __str__(self) -> str:
        return f"watcher of {self._path} {dict(self._query)} from {self.start}"

    async def watch_from(self, start: int) -> None:
        self.start = start
        await self._watch_forever({"resourceVersion": str(start)})

    async def list_and_watch(self) -> None:
        async with self._session.get(self._path, params=self._query) as response:
            listed = orjson.loads(await response.read())
            assert response.status == 200, listed
        self.initial = {key_of(item): revision(item) for item in listed["items"]}
        await self.watch_from(revision(listed))

    async def watch_with_initial_events(self) -> None:
        """Receive the initial state as events up to a bookmark, like a WatchList reflector."""
        initial = {}
        query = {"sendInitialEvents": "true", "resourceVersionMatch": "NotOlderThan", "allowWatchBookmarks": "true"}
        async for event in self._events(query):
            if event["type"] == "BOOKMARK" and self.initial is None:
                self.initial, self.start = initial, revision(event["object"])
            elif self.initial is None:
                assert event["type"] == "ADDED", event
                initial[key_of(event["object"])] = revision(event["object"])
            else:
                self._record(event)
        await self._watch_forever({"resourceVersion": self._last_revision()})

    async def _watch_forever(self, query: Mapping[str, str]) -> None:
        """Watch until cancelled, resuming after each disconnect."""
        while True:
            async for event in self._events(query):
                self._record(event)
            query = {"resourceVersion": self._last_revision()}

    async def wait_for_events(self, count: int) -> None:
        while len(self.seen) < count:
            self._event_received.clear()
            await self._event_received.wait()

    def _last_revision(self) -> str:
        return str(self.seen[-1][1] if self.seen else self.start)

    def _record(self, event: Mapping[str, Any]) -> None:
        if event["type"] != "BOOKMARK":
            assert event["type"] != "ERROR", event
            self.seen.append((event["type"], revision(event["object"]), key_of(event["object"])))
            self._event_received.set()

    async def _events(self, query: Mapping[str, str]) -> AsyncIterator[Any]:
        async with self._session.get(self._path, params={"watch": "1", **self._query, **query}) as response:
            assert response.status == 200, await response.text()
            rest = b""
            async for chunk in response.content.iter_any():
                *lines, rest = (rest + chunk).split(b"\n")
                for line in lines:
                    yield orjson.loads(line)


def pods_path(namespace: str) -> str:
    return f"/api/v1/namespaces/{namespace}/pods"


def key_of(obj: Mapping[str, Any]) -> tuple[str, str]:
    return obj["metadata"]["namespace"], obj["metadata"]["name"]
