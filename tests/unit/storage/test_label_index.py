"""A selection by labels equals a scan, whatever has changed in between."""

import random

from kube32_sim.apimachinery.selector_index import SelectorIndex
from kube32_sim.apimachinery.selectors import NOTHING, parse_label_selector
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage import changes
from kube32_sim.storage.interface import RemoveMarker

TEXTS = ["", "a=1", "a=1,b=2", "a in (0)", "a in (0,1)", "a!=1", "b=0,!a", "b"]
SELECTORS = [NOTHING, *map(parse_label_selector, TEXTS)]


def build_labels(rng):
    return {key: str(rng.randrange(3)) for key in "ab" if rng.random() < 0.8}


async def test_store_selects_what_a_scan_finds(monkeypatch):
    monkeypatch.setattr(changes, "MAX_CHANGES", 8)  # The index sometimes has to start again.
    rng = random.Random(1)
    maps = CONFIG_MAPS.group_resource
    async with Engine(clock="virtual", nodes=0) as cluster:
        store = cluster.store
        for _ in range(600):
            metadata = {
                "namespace": rng.choice(["x", "xy"]),
                "name": str(rng.randrange(60)),
                "labels": build_labels(rng),
            }
            key = f"{metadata['namespace']}/{metadata['name']}"
            obj = {"metadata": metadata | {"uid": key}}
            if store.get(maps, key) is None:
                await store.create(maps, key, obj)
            else:
                replacement = obj if rng.random() < 0.8 else RemoveMarker()
                await store.update(maps, key, lambda _, replacement=replacement: replacement)
            if rng.random() < 0.5:
                namespace, selector = rng.choice(["", "x", "xy"]), rng.choice(SELECTORS)
                expected = [stored for stored in store.list(maps, namespace) if selector.matches(stored.labels)]
                assert store.select(maps, namespace, selector) == expected


def test_index_finds_the_selectors_that_match_in_their_order():
    rng = random.Random(1)
    index, selectors = SelectorIndex(), {}
    for _ in range(500):
        key = rng.randrange(20)
        if rng.random() < 0.3:
            index.discard(key)
            selectors.pop(key, None)
        else:
            selectors[key] = (rng.choice("xy"), rng.choice(SELECTORS))
            index.put(key, *selectors[key])
        labels = build_labels(rng)
        expected = [key for key, (where, selector) in selectors.items() if where == "x" and selector.matches(labels)]
        assert index.match("x", labels) == expected
