"""Test each store backend against a reference model, and test its history limits."""

import random
from unittest.mock import Mock

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.clone import ClonedStore
from kube32_sim.storage.interface import CompactedError
from tests.support.objects import stored_config_map
from tests.support.seeds import seeds
from tests.support.store_model import MAPS, NAMESPACES, NODES, PODS, Model, step
from tests.support.stores import check_consistency, create_map, dump_store, retained_events


@pytest.mark.parametrize("seed", seeds(range(12)))
async def test_store_matches_reference_model(make_store, seed: int) -> None:
    rng = random.Random(seed)
    store, model = make_store(), Model()
    model.remember(store.revision)
    for _ in range(150):
        await step(rng, store, model)
        check_consistency(store)
    for group_resource in (PODS, MAPS):
        for namespace in ("", *NAMESPACES):
            assert [s.copy() for s in store.list(group_resource, namespace)] == model.listed(group_resource, namespace)
            for revision in rng.sample(sorted(model.past), 10):
                snapshot = [s.copy() for s in store.iter_at_revision(group_resource, namespace, revision)]
                assert snapshot == model.listed(group_resource, namespace, revision)
    for node in NODES:
        expected = [obj for obj in model.listed(PODS, "") if obj["spec"]["nodeName"] == node]
        assert [s.copy() for s in store.list_by_field(PODS, "spec.nodeName", node)] == expected
    for owner in range(3):
        uid = f"owner-{owner}"
        expected_keys = {
            key
            for key, obj in model.now.items()
            if any(o["uid"] == uid for o in obj["metadata"].get("ownerReferences", ()))
        }
        assert {(s.group_resource, s.key) for s in store.list_by_owner(uid)} == expected_keys


@pytest.mark.parametrize("seed", seeds(range(6)))
async def test_replaying_events_from_any_revision_yields_current_list(make_store, seed: int) -> None:
    rng = random.Random(seed)
    store, model = make_store(), Model()
    model.remember(store.revision)
    for _ in range(120):
        await step(rng, store, model)
    for revision in model.past:
        state = {s.key: s.copy() for s in store.iter_at_revision(PODS, "", revision)}
        last = revision
        for event in store.list_events_since(PODS, revision):
            assert event.revision > last
            last = event.revision
            assert (event.stored.key in state) == (event.type != "ADDED")
            if event.type == "DELETED":
                del state[event.stored.key]
            else:
                state[event.stored.key] = event.stored.copy()
        assert [state[key] for key in sorted(state)] == model.listed(PODS, "")


async def test_pagination_is_consistent_during_writes(make_store) -> None:
    rng = random.Random(5)
    store, model = make_store(), Model()
    for _ in range(80):
        await step(rng, store, model)
    revision = store.revision
    expected = [s.raw for s in store.iter_at_revision(PODS, "", revision)]
    after, pages = None, []
    while True:
        assert store.count_after(PODS, "", after or "", revision) == len(
            list(store.iter_at_revision(PODS, "", revision, after))
        )
        page = [s for _, s in zip(range(2), store.iter_at_revision(PODS, "", revision, after), strict=False)]
        if not page:
            break
        pages += page
        after = page[-1].key
        for _ in range(5):
            await step(rng, store, model)
    assert [s.raw for s in pages] == expected


async def test_next_page_does_not_repeat_the_last_object_if_it_has_changed(make_store) -> None:
    store = make_store()
    for name in ("a", "b"):
        await create_map(store, name)
    revision = store.revision
    last = next(store.iter_at_revision(MAPS, "", revision))
    await store.delete(MAPS, last.key, lambda stored: None)
    assert [stored.name for stored in store.iter_at_revision(MAPS, "", revision, last.key)] == ["b"]
    assert store.count_after(MAPS, "", last.key, revision) == 1


async def test_history_is_compacted_by_count_and_age(make_store) -> None:
    clock = VirtualClock()
    store = make_store(clock, history_events=5)
    for number in range(10):
        await create_map(store, str(number))
    check_consistency(store)
    assert len(store.list_events_since(MAPS, store.revision - 5)) == 5
    with pytest.raises(CompactedError) as caught:
        store.list_events_since(MAPS, store.revision - 6)
    assert caught.value.oldest == store.revision - 5
    assert len(list(store.iter_at_revision(MAPS, "", store.revision - 5))) == 5
    with pytest.raises(CompactedError):
        list(store.iter_at_revision(MAPS, "", 2))
    assert store.list_events_since(PODS, 1) == []  # other resources are unaffected
    await clock.advance(601)
    await create_map(store, "late")
    assert [event.stored.name for event in store.list_events_since(MAPS, store.revision - 1)] == ["late"]
    with pytest.raises(CompactedError):
        store.list_events_since(MAPS, store.revision - 2)


async def test_history_is_compacted_by_size(make_store) -> None:
    store = make_store(history_bytes=10_000)
    created = await create_map(store, "x", k="x" * 20_000)
    await store.delete(MAPS, "a/x", lambda current: None)
    with pytest.raises(CompactedError):
        store.list_events_since(MAPS, created.revision)


async def test_namespace_excludes_others_that_start_with_its_name(make_store) -> None:
    store = make_store()
    for name in ("a", "a-b", "a0", "ab"):
        await store.create(MAPS, f"{name}/x", {"metadata": {"name": "x", "namespace": name, "uid": name}})
    assert [stored.key for stored in store.list(MAPS, "a")] == ["a/x"]
    assert store.count_in_namespace(MAPS, "a") == 1
    assert store.count_in_namespace(MAPS, "") == 4


async def test_compaction_keeps_newer_events(make_store) -> None:
    store = make_store()
    for name in "abc":
        await create_map(store, name)
    store.compact(store.revision - 1)
    check_consistency(store)
    assert [event.stored.name for event in store.list_events_since(MAPS, store.revision - 1)] == ["c"]
    with pytest.raises(CompactedError):
        store.list_events_since(MAPS, store.revision - 2)
    with pytest.raises(CompactedError):
        store.list_events_since(PODS, 1)


async def test_deleted_object_has_revision_of_deletion(make_store) -> None:
    store = make_store()
    created = (await store.create(MAPS, "x/a", {"metadata": {"name": "a", "namespace": "x", "uid": "u"}})).stored
    final = (await store.delete(MAPS, "x/a", lambda stored: None)).stored
    assert final.revision == created.revision + 1
    assert final.get_object() == {
        "metadata": {**created.get_object()["metadata"], "resourceVersion": str(final.revision)}
    }
    assert final.get_raw_metadata().startswith(b'{"resourceVersion":"%d"' % final.revision)


@pytest.mark.logs_exception
async def test_listener_exception_does_not_fail_write(make_store, caplog) -> None:
    store = make_store()
    received = []

    def failing(event) -> None:
        raise RuntimeError("boom")

    store.subscribe(failing)
    stop = store.subscribe(lambda event: received.append(event.stored.name), [MAPS])
    await create_map(store, "a")
    stop()
    await create_map(store, "b")
    assert received == ["a"]
    assert "boom" in caplog.text


async def test_superseded_revisions_and_events_do_not_stay_decoded(make_store) -> None:
    store = make_store()
    metadata = {"name": "a", "namespace": "x", "uid": "u"}
    first = await store.create(MAPS, "x/a", {"metadata": {**metadata}})
    second = await store.update(MAPS, "x/a", lambda stored: {"metadata": {**metadata}, "data": {"k": "v"}})
    event = await store.create(("", "events"), "x/a", {"metadata": {**metadata, "uid": "e"}})
    assert [result.stored.decoded is not None for result in (first, second, event)] == [False, True, False]


async def test_decoded_object_cache_is_limited_by_total_size(make_store) -> None:
    store = make_store(history_bytes=1 << 20)
    states = [await create_map(store, f"a{number}", k="x" * (1 << 20)) for number in range(20)]
    decoded = [state for state in states if state.decoded is not None]
    assert decoded[-1] is states[-1]
    assert sum(len(state.raw) for state in decoded) <= 16 << 20


async def test_history_size_limit_counts_deleted_objects(make_store) -> None:
    """The history retains two copies of a deleted object: its last version and the one in the event."""
    store = make_store(history_bytes=10_000)
    for number in range(40):
        obj = {"metadata": {"name": "a", "namespace": "a", "uid": str(number)}, "data": {"k": "x" * 1000}}
        await store.create(MAPS, "a/a", obj)
        await store.delete(MAPS, "a/a", lambda _: None)
        check_consistency(store)
    retained = {id(s): len(s.raw) for e in retained_events(store, MAPS) for s in (e.stored, e.previous) if s}
    assert sum(retained.values()) < 12_500


async def test_failed_check_prevents_deletion(make_store) -> None:
    store = make_store()
    created = await create_map(store, "x")
    with pytest.raises(PermissionError):
        await store.delete(MAPS, "a/x", Mock(side_effect=PermissionError))
    assert store.get(MAPS, "a/x") is created


@pytest.mark.parametrize(("value", "changed"), [(1, False), (True, True), (1.0, False)])
async def test_update_is_a_change_only_if_the_json_differs(make_store, value, changed: bool) -> None:
    store = make_store()
    await store.create(MAPS, "a/x", stored_config_map("x", k=1))
    result = await store.update(MAPS, "a/x", lambda current: stored_config_map("x", k=value))
    assert result.changed == changed


async def test_clone_starts_equal_and_does_not_see_later_writes(make_store) -> None:
    rng = random.Random(1)
    store, model = make_store(history_events=10), Model()
    for _ in range(40):
        await step(rng, store, model)
    before = dump_store(store)
    clone = ClonedStore(store, build_builtin_table(), VirtualClock(), omit_private=lambda name: False)
    for _ in range(40):
        await step(rng, store, model)
    assert dump_store(clone) == before
