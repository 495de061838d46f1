"""Tests for the garbage collector's propagation policies and its handling of invalid owners."""

import pytest
from kube32_controllers.common.garbage_collector import PRUNE_THRESHOLD, GarbageCollector
from kube32_controllers.common.util.pod_control import BURST

from kube32_sim.apimachinery import resources
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.patch.merge import apply_merge_patch
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.client.runtime.controller import Delete, Emit, Patch
from kube32_sim.storage.memory import MemoryStore
from tests.support.control_plane import control_plane

CONFIG, NODES, WIDGETS = ("", "configmaps"), ("", "nodes"), ("example.com", "widgets")
WIDGET_TYPE = ResourceType(
    "example.com", "v1", "Widget", "widgets", "widget", namespaced=True, schema="", group_resource=WIDGETS
)


class CollectorHarness:
    """A store with a garbage collector, which records the keys that the collector enqueues."""

    def __init__(self):
        self.table = build_builtin_table()
        self.store = MemoryStore(self.table, VirtualClock())
        self.collector = GarbageCollector(self.store, self.table, computed=[("discovery.k8s.io", "endpointslices")])
        self.keys = []
        self.store.subscribe(lambda event: self.keys.extend(self.collector.map_event_to_keys(event)))

    async def add(self, name, *owners, group_resource=CONFIG, namespace="default", **metadata):
        namespace = "" if group_resource == NODES else namespace
        meta = {"name": name, "uid": f"uid-{name}", **metadata}
        if namespace:
            meta["namespace"] = namespace
        if owners:
            meta["ownerReferences"] = list(owners)
        key = f"{namespace}/{name}" if namespace else name
        return (await self.store.create(group_resource, key, {"metadata": meta})).stored

    async def change(self, stored, **metadata):
        def changed(current):
            return apply_merge_patch(current.copy(), {"metadata": metadata})

        await self.store.update(stored.group_resource, stored.key, changed)

    async def remove(self, stored):
        await self.store.delete(stored.group_resource, stored.key, lambda _: None)

    def pop_keys(self):
        keys, self.keys = self.keys, []
        return keys

    def reconcile(self, key):
        return self.collector.reconcile(key, None, 0.0).actions


@pytest.fixture
def harness():
    return CollectorHarness()


def owner(name, *, uid=None, kind="ConfigMap", block=False, api_version="v1"):
    return {
        "apiVersion": api_version,
        "kind": kind,
        "name": name,
        "uid": uid or f"uid-{name}",
        "blockOwnerDeletion": block,
    }


def delete(name, propagation="Background"):
    return Delete(CONFIG_MAPS, "default", name, f"uid-{name}", propagation=propagation)


DELETING = {"deletionTimestamp": "2026-01-01T00:00:00Z"}
IN_FOREGROUND = {**DELETING, "finalizers": ["foregroundDeletion"]}


async def test_object_with_existing_owner_is_not_enqueued(harness):
    await harness.add("o")
    stored = await harness.add("d", owner("o"))
    await harness.change(stored, labels={"a": "b"})
    assert harness.pop_keys() == []
    assert harness.reconcile("uid-d") == ()


@pytest.mark.parametrize(
    ("finalizer", "policy"), [("a/b", "Background"), ("orphan", "Orphan"), ("foregroundDeletion", "Foreground")]
)
async def test_dependents_of_deleted_owner_are_deleted(harness, finalizer, policy):
    parent = await harness.add("o")
    await harness.add("d", owner("o"), finalizers=[finalizer])
    await harness.add("leaf", owner("d"))
    await harness.remove(parent)
    assert harness.pop_keys() == ["uid-d"]
    assert harness.reconcile("uid-d") == (delete("d", policy),)


@pytest.mark.parametrize(
    "reference", [owner("never"), owner("o", uid="uid-earlier"), owner("x", uid="uid-o"), owner("o", kind="Secret")]
)
async def test_object_created_with_an_absent_owner_is_deleted(harness, reference):
    await harness.add("o")
    await harness.add("d", reference)
    assert harness.pop_keys() == ["uid-d"]
    assert harness.reconcile("uid-d") == (delete("d"),)


async def test_dangling_reference_is_removed_if_another_owner_exists(harness):
    await harness.add("o")
    await harness.add("d", owner("o"), owner("gone"))
    (patch,) = harness.reconcile(harness.pop_keys()[0])
    assert isinstance(patch, Patch)
    assert patch.patch["metadata"]["ownerReferences"] == [owner("o")]
    assert patch.patch["metadata"]["uid"] == "uid-d"


async def test_owner_of_unserved_kind_is_assumed_to_exist(harness):
    await harness.add("d", owner("x", kind="Widget", api_version="example.com/v1"))
    assert harness.reconcile(harness.pop_keys()[0]) == ()


@pytest.mark.parametrize(
    ("uid", "name", "collected"), [("uid-x", "x", True), ("uid-y", "y", False), ("uid-x", "y", False)]
)
async def test_deleted_owner_stays_absent_after_its_kind_is_removed(harness, uid, name, collected):
    harness.table.add(WIDGET_TYPE)
    widget = await harness.add("x", group_resource=WIDGETS)
    await harness.add("d", owner("x", kind="Widget", api_version="example.com/v1"))
    await harness.add("e", owner(name, uid=uid, kind="Widget", api_version="example.com/v1"))
    harness.pop_keys()
    await harness.remove(widget)
    harness.table.remove(WIDGET_TYPE)
    assert harness.pop_keys()[:1] == ["uid-d"]
    assert harness.reconcile("uid-d") == (delete("d"),)
    assert harness.reconcile("uid-e") == ((delete("e"),) if collected else ())


async def test_absent_owner_cache_keeps_entries_with_dependents(harness):
    harness.table.add(WIDGET_TYPE)
    widget = await harness.add("x", group_resource=WIDGETS)
    await harness.add("left", owner("x", kind="Widget", api_version="example.com/v1"))
    await harness.remove(widget)
    harness.table.remove(WIDGET_TYPE)
    for number in range(PRUNE_THRESHOLD + 100):
        parent = await harness.add(f"o{number}")
        dependent = await harness.add(f"d{number}", owner(f"o{number}"))
        await harness.remove(parent)
        await harness.remove(dependent)
    assert len(harness.collector._absent_owners) <= PRUNE_THRESHOLD
    assert harness.reconcile("uid-left") == (delete("left"),)


async def test_cluster_scoped_owner_can_own_namespaced_objects(harness):
    node = await harness.add("n", group_resource=NODES)
    await harness.add("d", owner("n", kind="Node"))
    assert harness.pop_keys() == []
    await harness.remove(node)
    assert harness.reconcile(harness.pop_keys()[0]) == (delete("d"),)


async def test_cross_namespace_owner_counts_as_absent_and_emits_event(harness):
    await harness.add("o", namespace="other")
    await harness.add("d", owner("o"))
    event, deletion = harness.reconcile(harness.pop_keys()[0])
    assert isinstance(event, Emit)
    assert event.reason == "OwnerRefInvalidNamespace"
    assert deletion == delete("d")


async def test_cluster_scoped_object_with_namespaced_owner_is_not_deleted(harness):
    await harness.add("n", owner("gone"), group_resource=NODES)
    (event,) = harness.reconcile(harness.pop_keys()[0])
    assert event.reason == "OwnerRefInvalidNamespace"


async def test_foreground_deletion_waits_for_blocking_dependents(harness):
    top = await harness.add("o")
    blocking = await harness.add("b", owner("o", block=True))
    await harness.add("n", owner("o"))
    await harness.change(top, **IN_FOREGROUND)
    assert harness.pop_keys() == ["uid-o"]
    assert harness.reconcile("uid-o") == (delete("b"), delete("n"))
    await harness.change(blocking, finalizers=["x.example/y"], **DELETING)
    assert harness.reconcile("uid-o") == (delete("n"),)
    harness.pop_keys()
    await harness.remove(blocking)
    assert harness.pop_keys() == ["uid-o"]
    *_, last = harness.reconcile("uid-o")
    assert isinstance(last, Patch)
    assert last.patch["metadata"]["finalizers"] is None


async def test_foreground_deletion_keeps_other_finalizers(harness):
    await harness.add("o", finalizers=["a.example/b", "foregroundDeletion"], **DELETING)
    (patch,) = harness.reconcile("uid-o")
    assert patch.patch["metadata"]["finalizers"] == ["a.example/b"]


async def test_foreground_deletion_propagates_recursively(harness):
    await harness.add("o", **IN_FOREGROUND)
    await harness.add("m", owner("o", block=True))
    await harness.add("leaf", owner("m"))
    assert harness.reconcile("uid-o") == (delete("m", "Foreground"),)
    assert harness.pop_keys() == ["uid-o", "uid-m"]


async def test_orphan_deletion_removes_references_before_finalizer(harness):
    parent = await harness.add("o", finalizers=["orphan"], **DELETING)
    stored = await harness.add("d", owner("o"))
    (patch,) = harness.reconcile("uid-o")
    assert (patch.name, patch.patch["metadata"]["ownerReferences"]) == ("d", None)
    harness.pop_keys()
    await harness.change(stored, ownerReferences=None)
    assert harness.pop_keys() == ["uid-o"]
    (patch,) = harness.reconcile("uid-o")
    assert (patch.name, patch.patch["metadata"]["finalizers"]) == ("o", None)
    assert patch.patch["metadata"]["resourceVersion"] == str(parent.revision)


async def test_terminating_objects_are_skipped(harness):
    await harness.add("d", owner("gone"), finalizers=["x.example/y"], **DELETING)
    assert harness.reconcile("uid-d") == ()
    await harness.add("leaf", owner("d"))
    assert harness.reconcile("uid-leaf") == (), "a terminating owner still exists"


async def test_computed_objects_are_skipped(harness):
    await harness.add("s", owner("gone", kind="Service"), group_resource=("discovery.k8s.io", "endpointslices"))
    assert harness.pop_keys() == []
    assert harness.reconcile("uid-s") == ()


@pytest.mark.parametrize("finalizer", ["orphan", "foregroundDeletion"])
async def test_computed_dependent_does_not_hold_up_a_deletion(harness, finalizer):
    await harness.add("o", finalizers=[finalizer], **DELETING)
    await harness.add("s", owner("o", block=True), group_resource=("discovery.k8s.io", "endpointslices"))
    assert [action.name for action in harness.reconcile("uid-o")] == ["o"]


@pytest.fixture
def forgetful_table(monkeypatch):
    monkeypatch.setattr(resources, "MAX_REMOVED_TYPES", 0)


@pytest.mark.parametrize(("finalizer", "written"), [("orphan", ["d"]), ("foregroundDeletion", ["d", "o"])])
async def test_dependent_whose_kind_is_forgotten_is_skipped(forgetful_table, harness, finalizer, written):
    harness.table.add(WIDGET_TYPE)
    await harness.add("o", finalizers=[finalizer], **DELETING)
    await harness.add("widget", owner("o", block=True), group_resource=WIDGETS)
    await harness.add("d", owner("o"))
    harness.table.remove(WIDGET_TYPE)
    assert [action.name for action in harness.reconcile("uid-o")] == written


async def test_first_sweep_finds_existing_dangling_objects(harness):
    await harness.add("o")
    await harness.add("fine", owner("o"))
    await harness.add("dangling", owner("gone"))
    fresh = GarbageCollector(harness.store, harness.table)
    assert [key for key in fresh.sweep(None, 0.0) if key] == ["uid-dangling"]
    assert list(fresh.sweep(None, 0.0)) == []


async def test_only_relevant_events_wake_the_runner(harness):
    woken = []
    stop = harness.collector.source.subscribe((), woken.append)
    await harness.add("o")
    assert woken == []
    await harness.add("d", owner("gone"))
    assert len(woken) == 1
    assert "uid-d" in list(harness.collector.sweep(None, 0.0))
    stop()
    await harness.add("e", owner("gone"))
    assert len(woken) == 1


async def test_foreground_ownership_cycle_is_unblocked(harness):
    await harness.add("a", owner("c", block=True), owner("other", block=True), **IN_FOREGROUND)
    await harness.add("b", owner("a", block=True), **IN_FOREGROUND)
    last = await harness.add("c", owner("b", block=True))
    assert harness.reconcile("uid-a") == ()
    await harness.change(last, **IN_FOREGROUND)
    harness.pop_keys()
    (patch,) = harness.reconcile("uid-a")
    assert patch.patch["metadata"]["ownerReferences"] == [owner("c"), owner("other")]
    await harness.change(harness.store.get_by_uid("uid-a"), ownerReferences=patch.patch["metadata"]["ownerReferences"])
    assert "uid-c" in harness.pop_keys()
    (patch,) = harness.reconcile("uid-c")
    assert patch.patch["metadata"]["finalizers"] is None
    assert harness.reconcile("uid-b") == ()


async def test_objects_outside_cycle_keep_blocking(harness):
    await harness.add("top", **IN_FOREGROUND)
    await harness.add("a", owner("b", block=True), owner("top", block=True), **IN_FOREGROUND)
    await harness.add("b", owner("a", block=True), **IN_FOREGROUND)
    await harness.add("leaf", owner("b", block=True), **IN_FOREGROUND)
    await harness.add("pod", owner("leaf", block=True), **DELETING)
    assert harness.reconcile("uid-top") == ()
    assert harness.reconcile("uid-leaf") == ()


async def test_many_dependents_are_deleted_in_batches(harness):
    await harness.add("o", **IN_FOREGROUND)
    for number in range(BURST + 1):
        await harness.add(f"d{number:03}", owner("o"))
    result = harness.collector.reconcile("uid-o", None, 5.0)
    assert len(result.actions) == BURST
    assert result.requeue_at == 6.0


@pytest.mark.parametrize("members", ["a", "ab", "abc"])
@pytest.mark.parametrize("at_once", [False, True])
async def test_ownership_cycle_is_fully_deleted(members, at_once):
    async with control_plane() as plane:
        collector = GarbageCollector(plane.store, build_builtin_table())
        plane.view = collector.source
        plane.run(collector, None)
        uids = {}
        for name in members:
            created = await plane.client.create(CONFIG_MAPS, "default", {"metadata": {"name": name}})
            uids[name] = created["metadata"]["uid"]
        for name, before in zip(members, members[-1] + members, strict=False):
            reference = owner(before, uid=uids[before], block=True)
            await plane.client.patch(CONFIG_MAPS, "default", name, {"metadata": {"ownerReferences": [reference]}})
        for name in members if at_once else members[:1]:
            await plane.client.delete(CONFIG_MAPS, "default", name, options={"propagationPolicy": "Foreground"})
        await plane.clock.advance(2.0)
        assert plane.store.list(CONFIG, "default") == []


@pytest.mark.parametrize("blocks", [True, False])
async def test_foreground_deletion_waits_only_for_dependents_that_block_this_owner(harness, blocks):
    await harness.add("other")
    await harness.add(
        "child", owner("parent", block=blocks), owner("other", block=True), finalizers=["a/b"], **DELETING
    )
    parent = await harness.add("parent", **IN_FOREGROUND)
    actions = [action for key in harness.pop_keys() for action in harness.reconcile(key)]
    assert any(isinstance(action, Patch) and action.name == parent.name for action in actions) is not blocks
