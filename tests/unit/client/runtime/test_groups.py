"""Tests of the lister's groups, which classify only the objects that have changed."""

import random

import pytest

from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.client.runtime.groups import Scope
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.storage import changes

STORED = CONFIG_MAPS.group_resource
SCOPES = [Scope(CONFIG_MAPS, "d", "o"), Scope(CONFIG_MAPS, "d", selector=parse_label_selector("color!=green"))]


def classify(stored):
    return stored.labels["color"] or None


async def put(store, name, color="red", owner="o", namespace="d"):
    metadata = {"name": name, "namespace": namespace, "uid": f"{namespace}-{name}", "labels": {"color": color}}
    obj = {"metadata": metadata | {"ownerReferences": [{"uid": owner}]}}
    key = f"{namespace}/{name}"
    await (store.update(STORED, key, lambda _: obj) if store.get(STORED, key) else store.create(STORED, key, obj))


def read(groups):
    return {name: {stored.key for stored in groups.select(name.__eq__)} for name in groups.list_classes()}


@pytest.mark.parametrize("scope", SCOPES)
async def test_only_the_changed_object_is_classified_again(env, scope):
    for number in range(100):
        await put(env.store, f"m{number}")
    lister, seen = StoreLister(env.store), []

    def record(stored):
        seen.append(stored.name)
        return classify(stored)

    lister.group(scope, record)
    seen.clear()
    await put(env.store, "m7", "blue")
    groups = lister.group(scope, record)
    assert seen == ["m7"]
    assert groups.count("red".__eq__) == 99


@pytest.mark.parametrize("seed", range(5))
async def test_groups_equal_those_of_a_new_lister_after_any_changes(env, monkeypatch, seed):
    monkeypatch.setattr(changes, "MAX_CHANGES", 20)
    rng, store = random.Random(seed), env.store
    lister = StoreLister(store)
    for _ in range(60):
        for _ in range(rng.choice((1, 3, 30))):
            name = f"m{rng.randrange(80)}"
            old = store.get(STORED, f"d/{name}")
            await put(
                store, name, rng.choice(("red", "red", "blue", "green", "")), rng.choice("ooox"), rng.choice("ddde")
            )
            if old and rng.random() < 0.1:
                await store.delete(STORED, old.key, lambda _: None)
            if old and rng.random() < 0.1:
                store.put_back(old)
        for scope in SCOPES:
            assert read(lister.group(scope, classify)) == read(StoreLister(store).group(scope, classify))
