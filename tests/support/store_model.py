"""A reference model of a store, and random operations to apply to both."""

from __future__ import annotations

import random
from copy import deepcopy

import orjson
import pytest

from kube32_sim.apimachinery.meta import field_reader
from kube32_sim.apis.builtin import builtin_table
from kube32_sim.storage.interface import Change, HeartbeatWriter, KeyExistsError, KeyNotFoundError, Remove
from kube32_sim.storage.memory import MemoryStore
from kube32_sim.storage.objects import Heartbeat, encode_object

PODS, MAPS = ("", "pods"), ("", "configmaps")
NAMESPACES = ("a", "a-b", "b")
NODES = ("", "n1", "n2")
TABLE = builtin_table()


def new_object(rng: random.Random, storage, namespace: str, name: str) -> dict:
    metadata = {"name": name, "namespace": namespace, "uid": f"uid-{rng.getrandbits(64)}"}
    if rng.random() < 0.5:
        metadata["labels"] = {"app": rng.choice("xyz")}
    if rng.random() < 0.3:
        metadata["ownerReferences"] = [{"uid": f"owner-{rng.randrange(3)}", "kind": "X", "name": "x"}]
    if storage == PODS:
        status = {"phase": "Pending", "startTime": "t0000"}
        return {"metadata": metadata, "spec": {"nodeName": rng.choice(NODES)}, "status": status}
    return {"metadata": metadata, "data": {"k": str(rng.random()), "startTime": "t0000"}}


class Model:
    """What the store should hold: every revision's whole state, kept plainly."""

    def __init__(self) -> None:
        self.now: dict[tuple, dict] = {}
        self.past: dict[int, dict[tuple, dict]] = {}
        self.pulses: dict[tuple, HeartbeatWriter] = {}

    def remember(self, revision: int) -> None:
        self.past[revision] = deepcopy(self.now)

    def listed(self, storage, namespace: str, revision: int | None = None) -> list[dict]:
        state = self.now if revision is None else self.past[revision]
        found = [(key, obj) for (kind, key), obj in state.items() if kind == storage]
        return [
            obj for key, obj in sorted(found, key=lambda p: p[0]) if not namespace or key.startswith(f"{namespace}/")
        ]


async def create(rng: random.Random, store: MemoryStore, storage, key: str, obj: dict) -> Change:
    """Whether an object is encoded already makes no difference."""
    if rng.random() < 0.5:
        return await store.create(storage, key, obj)
    labels, values = obj["metadata"].get("labels") or {}, field_reader(TABLE.by_group_resource(storage))(obj)
    change = await store.create_encoded(storage, key, encode_object(obj, labels, values, orjson.dumps))
    assert change.stored.values == values
    assert change.stored.copy() == {
        **obj, "metadata": {**obj["metadata"], "resourceVersion": str(change.stored.revision)}
    }  # fmt: skip
    return change


async def step(rng: random.Random, store: MemoryStore, model: Model) -> None:
    storage = rng.choice((PODS, PODS, MAPS))
    namespace, name = rng.choice(NAMESPACES), f"o{rng.randrange(6)}"
    key = f"{namespace}/{name}"
    there = model.now.get((storage, key))
    action = rng.random()
    if action < 0.45:
        obj = new_object(rng, storage, namespace, name)
        if there is not None:
            with pytest.raises(KeyExistsError):
                await create(rng, store, storage, key, obj)
            return
        change = await create(rng, store, storage, key, obj)
        model.now[storage, key] = change.stored.copy()
    elif there is None:
        with pytest.raises(KeyNotFoundError):
            await store.update(storage, key, lambda stored: None)
        with pytest.raises(KeyNotFoundError):
            await store.delete(storage, key, lambda stored: None)
        return
    elif action < 0.6:
        if not beat(rng, store, model, storage, key):
            return
    elif action < 0.75:
        obj = new_object(rng, storage, namespace, name)
        obj["metadata"]["uid"] = there["metadata"]["uid"]
        change = await store.update(storage, key, lambda stored: obj)
        model.now[storage, key] = change.stored.copy()
    elif action < 0.8:
        before = store.revision
        same = deepcopy(there)
        assert not (await store.update(storage, key, lambda stored: same)).changed
        assert store.revision == before
        return
    elif action < 0.9:
        await store.update(storage, key, lambda stored: Remove())
        del model.now[storage, key]
    else:
        await store.delete(storage, key, lambda stored: None)
        del model.now[storage, key]
    model.remember(store.revision)


def beat(rng: random.Random, store: MemoryStore, model: Model, storage, key: str) -> bool:
    """Write a heartbeat, by a pulse that may be of an earlier state of the object; answers whether that changed it."""
    if store.optimistic:
        return False  # it has none
    obj = deepcopy(model.now[storage, key])
    part = obj["status" if storage == PODS else "data"]
    text, before = f"t{rng.randrange(10_000):04}", store.revision
    alive = obj["metadata"]["resourceVersion"]
    pulse = model.pulses.get((storage, key))
    if pulse is None or rng.random() < 0.1:
        pulse = store.heartbeat_writer(storage, key, int(alive), Heartbeat("startTime", part["startTime"]))
        assert pulse is not None
        model.pulses[storage, key] = pulse
    if str(pulse.revision) != alive:
        assert not pulse.beat(text)
        assert store.revision == before
        del model.pulses[storage, key]
        return False
    assert pulse.beat(text)
    if text == part["startTime"]:
        assert store.revision == before
        return False
    part["startTime"] = text
    assert store.revision > before  # by more than one where others were undone
    obj["metadata"]["resourceVersion"] = str(store.revision)
    model.now[storage, key] = obj
    return True
