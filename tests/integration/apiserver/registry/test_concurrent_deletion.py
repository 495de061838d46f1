"""Test `ensure_deleted` when another client deleted the object first."""

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.registry.deletion import ensure_deleted
from kube32_sim.storage.memory import MemoryStore
from tests.support.objects import namespaced_config_map

MAPS = ("", "configmaps")


async def test_ensure_deleted_is_idempotent() -> None:
    store = MemoryStore(build_builtin_table(), VirtualClock())
    seen = (await store.create(MAPS, "default/m", namespaced_config_map("m", uid="one"))).stored
    last = await ensure_deleted(store, seen)
    assert (last.uid, last.revision, store.count(MAPS)) == ("one", store.revision, 0)
    assert await ensure_deleted(store, seen) is seen


async def test_ensure_deleted_keeps_recreated_object() -> None:
    store = MemoryStore(build_builtin_table(), VirtualClock())
    seen = (await store.create(MAPS, "default/m", namespaced_config_map("m", uid="one"))).stored
    await ensure_deleted(store, seen)
    await store.create(MAPS, "default/m", namespaced_config_map("m", uid="two"))
    assert await ensure_deleted(store, seen) is seen
    assert store.count(MAPS) == 1
