"""A reference model of a store, and random operations to apply to both."""

import random
from copy import deepcopy

import orjson
import pytest

from kube32_sim.apimachinery.meta import build_field_reader
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.interface import (
    HeartbeatWriter,
    KeyExistsError,
    KeyNotFoundError,
    RemoveMarker,
    StoreWriteResult,
)
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.objects import Heartbeat, encode_object

PODS, MAPS = ("", "pods"), ("", "configmaps")
NAMESPACES = ("a", "a-b", "b")
NODES = ("", "n1", "n2")
TABLE = build_builtin_table()


def new_object(rng: random.Random, group_resource, namespace: str, name: str) -> dict:
    metadata = {"name": name, "namespace": namespace, "uid": f"uid-{rng.getrandbits(64)}"}
    if rng.random() < 0.5:
        metadata["labels"] = {"app": rng.choice("xyz")}
    if rng.random() < 0.3:
        metadata["ownerReferences"] = [{"uid": f"owner-{rng.randrange(3)}", "kind": "X", "name": "x"}]
    if group_resource == PODS:
        status = {"phase": "Pending", "startTime": "t0000"}
        return {"metadata": metadata, "spec": {"nodeName": rng.choice(NODES)}, "status": status}
    return {"metadata": metadata, "data": {"k": str(rng.random()), "startTime": "t0000"}}


class Model:
    """The expected contents of the store, with a full copy for every revision."""

    def __init__(self) -> None:
        self.now: dict[tuple, dict] = {}
        self.past: dict[int, dict[tuple, dict]] = {}
        self.heartbeat_writers: dict[tuple, HeartbeatWriter] = {}

    def remember(self, revision: int) -> None:
        self.past[revision] = deepcopy(self.now)

    def listed(self, group_resource, namespace: str, revision: int | None = None) -> list[dict]:
        state = self.now if revision is None else self.past[revision]
        entries = [(key, obj) for (kind, key), obj in state.items() if kind == group_resource]
        return [
            obj for key, obj in sorted(entries, key=lambda p: p[0]) if not namespace or key.startswith(f"{namespace}/")
        ]


async def create(rng: random.Random, store: MemoryStore, group_resource, key: str, obj: dict) -> StoreWriteResult:
    """Create an object, randomly using either `create` or `create_encoded`."""
    if rng.random() < 0.5:
        return await store.create(group_resource, key, obj)
    labels, values = (
        obj["metadata"].get("labels") or {},
        build_field_reader(TABLE.get_by_group_resource(group_resource))(obj),
    )
    change = await store.create_encoded(group_resource, key, encode_object(obj, labels, values, orjson.dumps))
    assert change.stored.values == values
    assert change.stored.copy() == {
        **obj, "metadata": {**obj["metadata"], "resourceVersion": str(change.stored.revision)}
    }  # fmt: skip
    return change


async def step(rng: random.Random, store: MemoryStore, model: Model) -> None:
    group_resource = rng.choice((PODS, PODS, MAPS))
    namespace, name = rng.choice(NAMESPACES), f"o{rng.randrange(6)}"
    key = f"{namespace}/{name}"
    existing = model.now.get((group_resource, key))
    action = rng.random()
    if action < 0.45:
        obj = new_object(rng, group_resource, namespace, name)
        if existing is not None:
            with pytest.raises(KeyExistsError):
                await create(rng, store, group_resource, key, obj)
            return
        change = await create(rng, store, group_resource, key, obj)
        model.now[group_resource, key] = change.stored.copy()
    elif existing is None:
        with pytest.raises(KeyNotFoundError):
            await store.update(group_resource, key, lambda stored: None)
        with pytest.raises(KeyNotFoundError):
            await store.delete(group_resource, key, lambda stored: None)
        return
    elif action < 0.6:
        if not write_heartbeat(rng, store, model, group_resource, key):
            return
    elif action < 0.75:
        obj = new_object(rng, group_resource, namespace, name)
        obj["metadata"]["uid"] = existing["metadata"]["uid"]
        change = await store.update(group_resource, key, lambda stored: obj)
        model.now[group_resource, key] = change.stored.copy()
    elif action < 0.8:
        before = store.revision
        same = deepcopy(existing)
        assert not (await store.update(group_resource, key, lambda stored: same)).changed
        assert store.revision == before
        return
    elif action < 0.9:
        await store.update(group_resource, key, lambda stored: RemoveMarker())
        del model.now[group_resource, key]
    else:
        await store.delete(group_resource, key, lambda stored: None)
        del model.now[group_resource, key]
    model.remember(store.revision)


def write_heartbeat(rng: random.Random, store: MemoryStore, model: Model, group_resource, key: str) -> bool:
    """Write a heartbeat with a possibly stale writer, and return whether the object changed."""
    if store.is_optimistic:
        return False  # Optimistic stores have no heartbeat writers.
    obj = deepcopy(model.now[group_resource, key])
    part = obj["status" if group_resource == PODS else "data"]
    text, before = f"t{rng.randrange(10_000):04}", store.revision
    current_revision = obj["metadata"]["resourceVersion"]
    writer = model.heartbeat_writers.get((group_resource, key))
    if writer is None or rng.random() < 0.1:
        writer = store.create_heartbeat_writer(
            group_resource, key, int(current_revision), Heartbeat("startTime", part["startTime"])
        )
        assert writer is not None
        model.heartbeat_writers[group_resource, key] = writer
    if str(writer.revision) != current_revision:
        assert not writer.beat(text)
        assert store.revision == before
        del model.heartbeat_writers[group_resource, key]
        return False
    assert writer.beat(text)
    if text == part["startTime"]:
        assert store.revision == before
        return False
    part["startTime"] = text
    assert store.revision > before  # may skip revisions that were rolled back
    obj["metadata"]["resourceVersion"] = str(store.revision)
    model.now[group_resource, key] = obj
    return True
