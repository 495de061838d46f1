"""Property tests that a list followed by a watch reproduces the final list."""

import asyncio
from collections.abc import Sequence
from contextlib import AsyncExitStack
from typing import NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, NODES, Client, Resource, WatchEvent
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.properties import property_settings
from tests.support.stores import check_consistency
from tests.support.waiting import WAIT_TIMEOUT

END = "end"  # annotation that marks a reflector's last event


class WatchTarget(NamedTuple):
    """A resource with label and field selectors, and the fields that make an object match them."""

    resource: Resource
    labels: str
    fields: str
    matching: JsonObject


TARGETS = (
    WatchTarget(CONFIG_MAPS, "", "", {}),
    WatchTarget(CONFIG_MAPS, "app=a", "", {"labels": {"app": "a"}}),
    WatchTarget(CONFIG_MAPS, "app!=a", "", {}),
    WatchTarget(CONFIG_MAPS, "app in (a, b)", "", {"labels": {"app": "b"}}),
    WatchTarget(CONFIG_MAPS, "!app", "", {}),
    WatchTarget(CONFIG_MAPS, "app=a", "metadata.name!=two", {"labels": {"app": "a"}}),
    WatchTarget(NODES, "", "spec.unschedulable=true", {"unschedulable": True}),
    WatchTarget(NODES, "app", "spec.unschedulable=false", {"labels": {"app": "a"}}),
)


class Write(NamedTuple):
    verb: str
    resource: Resource
    name: str
    labels: JsonObject
    unschedulable: bool


class StartWatch(NamedTuple):
    """A step that starts a watch from the revision `ago` writes earlier."""

    target: WatchTarget
    ago: int


class Compact(NamedTuple):
    """A step that compacts all but the last `kept` revisions."""

    kept: int


Step = Write | StartWatch | Compact

writes = st.builds(
    Write,
    st.sampled_from(["update", "update", "patch", "strategic", "delete"]),
    st.sampled_from([CONFIG_MAPS, NODES]),
    st.sampled_from(["one", "two"]),
    st.sampled_from([{}, {"app": "a"}, {"app": "b"}, {"other": "c"}]),
    st.booleans(),
)
watch_starts = st.builds(StartWatch, st.sampled_from(TARGETS), st.integers(0, 6))
control_steps = st.one_of(watch_starts, watch_starts, st.builds(Compact, st.integers(0, 4)))
histories = st.lists(
    st.lists(writes, min_size=1, max_size=6).flatmap(lambda made: control_steps.map(lambda one: [one, *made])),
    min_size=3,
    max_size=6,
).map(lambda parts: [step for part in parts for step in part])


class Reflector:
    """A client that lists and then watches, keeping the objects in `cache`."""

    def __init__(self, client: Client, target: WatchTarget, number: int) -> None:
        self.cache: dict[str, JsonObject] = {}
        self.revision = 0
        self.target = target
        self.number = number
        self._client = client

    async def list_objects(self, at: str = "") -> dict[str, JsonObject]:
        """List at a revision, or at the latest one if that has been compacted."""
        target = self.target
        try:
            result = await self._client.list(
                target.resource, "", label_selector=target.labels, field_selector=target.fields, at=at
            )
        except ApiError as error:
            if not at or error.reason != "Expired":
                raise
            return await self.list_objects()
        self.revision = int(result.resource_version)
        return {item["metadata"]["name"]: without_type_meta(item) for item in result.items}

    async def start(self, at: int, stack: AsyncExitStack) -> asyncio.Task[None]:
        self.cache = await self.list_objects(str(at))
        target = self.target
        watch = self._client.watch(
            target.resource,
            resource_version=str(self.revision),
            label_selector=target.labels,
            field_selector=target.fields,
        )
        events = await stack.enter_async_context(watch)

        async def consume() -> None:
            async for event in events:
                if event.type != "BOOKMARK" and self._handle_event(event):
                    return

        return asyncio.create_task(consume())

    def _handle_event(self, event: WatchEvent) -> bool:
        """Apply an event to the cache, and return whether it was the last one."""
        obj = event.object
        name, revision = obj["metadata"]["name"], int(obj["metadata"]["resourceVersion"])
        assert revision > self.revision
        assert (event.type == "ADDED") == (name not in self.cache), event
        self.revision = revision
        if event.type == "DELETED":
            del self.cache[name]
        else:
            self.cache[name] = without_type_meta(obj)
        return bool((obj["metadata"].get("annotations") or {}).get(END) == str(self.number))


def without_type_meta(obj: JsonObject) -> JsonObject:
    return {name: value for name, value in obj.items() if name not in ("kind", "apiVersion")}


def body(resource: Resource, name: str, labels: JsonObject, unschedulable: bool) -> JsonObject:
    obj: JsonObject = {"metadata": {"name": name, "labels": labels}}
    return obj | ({"spec": {"unschedulable": unschedulable}} if resource == NODES else {})


async def write(client: Client, step: Write) -> None:
    """Perform a write, or create the object if it does not exist."""
    namespace = "default" if step.resource == CONFIG_MAPS else ""
    obj = body(step.resource, step.name, step.labels, step.unschedulable)
    try:
        if step.verb == "update":
            await client.update(step.resource, namespace, obj)
        elif step.verb == "delete":
            await client.delete(step.resource, namespace, step.name)
        else:
            kind = "merge" if step.verb == "patch" else "strategic"
            await client.patch(step.resource, namespace, step.name, obj, kind=kind)
    except ApiError as error:
        if error.reason != "NotFound":
            raise
        await client.create(step.resource, namespace, obj)


async def run_history(history: Sequence[Step], over_http: bool) -> None:
    options = ServeOptions(port=0, nodes=0, controllers="none", clock="virtual")
    async with Engine(options) as cluster, AsyncExitStack() as stack:
        client: Client = await stack.enter_async_context(HttpClient(cluster.access)) if over_http else cluster.client
        reflectors: list[tuple[Reflector, asyncio.Task[None]]] = []
        first = cluster.store.revision
        for step in history:
            if isinstance(step, Write):
                await write(client, step)
            elif isinstance(step, Compact):
                cluster.store.compact(max(cluster.store.revision - step.kept, first))
            else:
                reflector = Reflector(client, step.target, len(reflectors))
                task = await reflector.start(max(cluster.store.revision - step.ago, first), stack)
                reflectors.append((reflector, task))
        for reflector, task in reflectors:
            await finish(client, reflector, task)
        check_consistency(cluster.store)


async def finish(client: Client, reflector: Reflector, task: asyncio.Task[None]) -> None:
    """Send a reflector its last event, and check that its cache equals a fresh list."""
    target, number = reflector.target, str(reflector.number)
    obj = body(target.resource, f"last-{number}", {}, target.matching.get("unschedulable", False))
    obj["metadata"] |= {"labels": target.matching.get("labels", {}), "annotations": {END: number}}
    await client.create(target.resource, "default" if target.resource == CONFIG_MAPS else "", obj)
    async with asyncio.timeout(WAIT_TIMEOUT):
        await task
    assert reflector.cache == await reflector.list_objects(str(reflector.revision))
    assert reflector.cache == await reflector.list_objects()


@pytest.mark.slow
@property_settings(40)
@given(histories)
def test_watch_events_reproduce_list_in_process(history: list[Step]) -> None:
    asyncio.run(run_history(history, over_http=False))


@pytest.mark.slow
@property_settings(15)
@given(histories)
def test_watch_events_reproduce_list_over_http(history: list[Step]) -> None:
    asyncio.run(run_history(history, over_http=True))
