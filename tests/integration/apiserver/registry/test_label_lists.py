"""Check that optimized label selector lists match a full scan."""

import random

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.registry.lists import build_selection, list_page
from kube32_sim.storage.memory import MemoryStore

MAPS = ("", "configmaps")
CONFIG_MAP_TYPE = build_builtin_table().get_by_group_resource(MAPS)
SELECTORS = ("", "a=1", "a==1,b=2", "b!=1", "a=1,b!=2", "a in (1)", "a=", "c=1", "b,a=2", "!a")


@pytest.fixture
async def store() -> MemoryStore:
    """A store with three unevenly sized namespaces, written in random order and partly deleted."""
    rng = random.Random(7)
    populated = MemoryStore(build_builtin_table(), VirtualClock())
    keys = [f"{prefix}/m{number:02}" for prefix, count in (("n", 60), ("m", 9), ("nn", 9)) for number in range(count)]
    rng.shuffle(keys)
    for key in keys:
        namespace, _, name = key.partition("/")
        labels = {label: rng.choice(("1", "2", "")) for label in "ab" if rng.random() < 0.8}
        metadata = {"name": name, "namespace": namespace, "uid": key, "labels": labels}
        await populated.create(MAPS, key, {"metadata": metadata})
    for key in keys[::7]:
        await populated.delete(MAPS, key, lambda _: None)
    return populated


@pytest.mark.parametrize("text", SELECTORS)
@pytest.mark.parametrize("namespace", ["", "n", "m", "nn", "absent"])
async def test_label_list_matches_full_scan(store: MemoryStore, namespace: str, text: str) -> None:
    labels = parse_label_selector(text)
    expected = [s.key for s in store.list(MAPS, namespace) if labels.matches(s.labels)]
    selection = build_selection(CONFIG_MAP_TYPE, namespace, labels)
    unpaged = list_page(store, CONFIG_MAP_TYPE, selection)
    assert [stored.key for stored in unpaged.items] == expected
    assert (unpaged.revision, unpaged.continue_token, unpaged.remaining) == (store.revision, "", None)
    paged, token = [], ""
    while True:
        page = list_page(store, CONFIG_MAP_TYPE, selection, limit=4, continue_token=token)
        paged += [stored.key for stored in page.items]
        token = page.continue_token
        if not token:
            break
    assert paged == expected


@pytest.mark.parametrize("namespace", ["", "n", "m", "nn", "absent"])
async def test_remaining_count_excludes_returned_items(store: MemoryStore, namespace: str) -> None:
    total = len(store.list(MAPS, namespace))
    assert store.count_in_namespace(MAPS, namespace) == total
    page = list_page(store, CONFIG_MAP_TYPE, build_selection(CONFIG_MAP_TYPE, namespace), limit=3)
    assert page.remaining == (total - 3 if total > 3 else None)
