"""Test that `WatchBroadcaster` delivers each matching change exactly once and in order."""

import random
from functools import partial
from unittest.mock import Mock

import pytest

from kube32_sim.apimachinery import selectors
from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.errors import bad_request
from kube32_sim.apimachinery.field_selectors import compile_field_selector
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.registry.lists import build_selection
from kube32_sim.storage.watch import SENDS_PER_ITERATION, Selection, WatchBroadcaster
from tests.support.seeds import seeds
from tests.support.strategies import get_type

PODS = ("", "pods")


class TupleEncoder:
    """An encoder that produces (type, key, revision) tuples."""

    key = "plain"

    def encode(self, kind, stored):
        return kind, stored.key, stored.revision

    def join(self, frames):
        return list(frames)


class WatchHarness:
    def __init__(self, make_store) -> None:
        self.clock = VirtualClock()
        self.store = make_store(self.clock)
        self.broadcaster = WatchBroadcaster(self.store, self.clock)
        self.resource_type = get_type("", "pods")

    def selection(self, namespace="", labels="", fields="") -> Selection:
        return build_selection(
            self.resource_type,
            namespace,
            selectors.parse_label_selector(labels),
            compile_field_selector(fields, self.resource_type),
        )

    def watch(self, selection: Selection, seen: list, **options):
        return self.broadcaster.add_watcher(
            PODS, selection, TupleEncoder(), seen.extend, options.pop("overflow", lambda: None), **options
        )

    def follow(self, **criteria) -> list:
        """Start a live watch, and return the list that receives its events."""
        seen: list = []
        self.watch(self.selection(**criteria), seen).go_live()
        return seen

    async def settle(self) -> None:
        await self.clock.task_counter.wait_until_settled()

    async def put(self, namespace, name, node="", app="x"):
        obj = {
            "metadata": {"name": name, "namespace": namespace, "uid": f"{namespace}-{name}", "labels": {"app": app}},
            "spec": {"nodeName": node},
        }
        key = f"{namespace}/{name}"
        if self.store.get(PODS, key) is None:
            await self.store.create(PODS, key, obj)
        else:
            await self.store.update(PODS, key, lambda stored: obj)

    async def drop(self, namespace, name):
        if self.store.get(PODS, f"{namespace}/{name}") is not None:
            await self.store.delete(PODS, f"{namespace}/{name}", lambda stored: None)


@pytest.fixture
def harness(make_store) -> WatchHarness:
    return WatchHarness(make_store)


async def test_events_of_one_loop_iteration_are_batched_in_order(harness: WatchHarness) -> None:
    batches: list = []
    watcher = harness.broadcaster.add_watcher(PODS, harness.selection(), TupleEncoder(), batches.append, lambda: None)
    watcher.go_live()
    await harness.put("a", "one")
    await harness.put("a", "one", app="y")
    await harness.drop("a", "one")
    assert batches == []
    await harness.settle()
    assert [[kind for kind, _, _ in batch] for batch in batches] == [["ADDED", "MODIFIED", "DELETED"]]


async def test_large_group_receives_consecutive_writes_in_shared_batches(harness: WatchHarness) -> None:
    received: list[list] = [[] for _ in range(10 * SENDS_PER_ITERATION)]
    for batches in received:
        harness.broadcaster.add_watcher(
            PODS, harness.selection(), TupleEncoder(), batches.append, lambda: None
        ).go_live()
    await harness.put("a", "0")
    await yield_to_loop()
    assert sum(map(len, received)) == SENDS_PER_ITERATION
    for number in range(1, 5):
        await harness.put("a", str(number))
        await yield_to_loop()
    await harness.settle()
    for batches in received:
        assert [[key for _, key, _ in batch] for batch in batches] == [["a/0"], ["a/1", "a/2", "a/3", "a/4"]]


async def test_watchers_can_join_and_leave_while_a_batch_is_being_sent(harness: WatchHarness) -> None:
    received: list[list] = [[] for _ in range(3 * SENDS_PER_ITERATION)]
    watchers = [harness.watch(harness.selection(), seen) for seen in received]
    for watcher in watchers:
        watcher.go_live()
    await harness.put("a", "first")
    await yield_to_loop()
    watchers[-1].stop()
    await harness.put("a", "second")
    joined = harness.follow()
    await harness.put("a", "third")
    await harness.settle()
    assert received.pop() == []
    assert [key for _, key, _ in joined] == ["a/third"]
    for seen in received:
        assert [key for _, key, _ in seen] == ["a/first", "a/second", "a/third"]


async def test_events_are_buffered_until_watcher_goes_live(harness: WatchHarness) -> None:
    seen: list = []
    await harness.put("a", "before")
    watcher = harness.watch(harness.selection(), seen)
    await harness.put("a", "during")
    await harness.settle()
    assert seen == []
    watcher.go_live()
    await harness.put("a", "after")
    await harness.settle()
    assert [key for _, key, _ in seen] == ["a/during", "a/after"]


async def test_new_watcher_skips_pending_earlier_events(harness: WatchHarness) -> None:
    first = harness.follow()
    await harness.put("a", "one")
    second = harness.follow()  # the same group, whose frame of "one" is still pending
    await harness.put("a", "two")
    await harness.settle()
    assert [key for _, key, _ in first] == ["a/one", "a/two"]
    assert [key for _, key, _ in second] == ["a/two"]


async def test_entering_and_leaving_selection_emits_added_and_deleted(harness: WatchHarness) -> None:
    by_label = harness.follow(labels="app=x")
    by_node = harness.follow(fields="spec.nodeName=n1")
    await harness.put("a", "p", node="n1", app="x")
    await harness.put("a", "p", node="n2", app="y")
    left_at = harness.store.revision
    await harness.put("a", "p", node="n1", app="x")
    await harness.settle()
    for seen in (by_label, by_node):
        assert [kind for kind, _, _ in seen] == ["ADDED", "DELETED", "ADDED"]
        assert seen[1][2] == left_at  # the DELETED event has the revision of the update


async def test_node_selector_is_evaluated_only_for_its_node(harness: WatchHarness, monkeypatch) -> None:
    evaluated = []
    matches = Selection.matches

    def counting(selection, stored):
        evaluated.append(selection.indexed_match)
        return matches(selection, stored)

    for number in range(50):
        harness.watch(harness.selection(fields=f"spec.nodeName=n{number}"), []).go_live()
    monkeypatch.setattr(Selection, "matches", counting)
    await harness.put("a", "p", node="n7")
    assert set(evaluated) == {("spec.nodeName", "n7")}


async def test_overflowing_watcher_is_dropped_once(harness: WatchHarness) -> None:
    overflows: list = []
    harness.watch(harness.selection(), [], overflow=lambda: overflows.append(1), limit=3)
    for number in range(10):
        await harness.put("a", f"p{number}")
        await harness.settle()
    assert overflows == [1]
    assert PODS not in harness.broadcaster._groups


async def test_stopped_watchers_are_removed(harness: WatchHarness) -> None:
    watchers = [
        harness.watch(harness.selection(namespace=ns, fields=f), [])
        for ns in ("", "a")
        for f in ("", "metadata.name=p")
    ]
    assert harness.broadcaster.count_watchers() == 4
    for watcher in watchers:
        watcher.stop()
        watcher.stop()
    assert harness.broadcaster.count_watchers() == 0
    assert PODS not in harness.broadcaster._groups


@pytest.mark.parametrize("seed", seeds(range(10)))
async def test_watch_events_reproduce_list_after_random_writes(harness: WatchHarness, seed: int) -> None:
    rng = random.Random(seed)
    queries = [
        ("", "", ""),
        ("a", "", ""),
        ("", "app=x", ""),
        ("", "", "spec.nodeName=n1"),
        ("a", "app!=y", "metadata.name=p1"),
    ]
    watchers: list = []
    for _ in range(150):
        if rng.random() < 0.1:
            selection = harness.selection(*rng.choice(queries))
            state = {s.key: s.revision for s in harness.store.list(PODS) if selection.matches(s)}
            seen: list = []
            watcher = harness.watch(selection, seen)
            watcher.go_live()
            watchers.append((selection, state, seen, watcher))
        namespace, name = rng.choice("ab"), f"p{rng.randrange(4)}"
        if rng.random() < 0.7:
            await harness.put(namespace, name, node=rng.choice(("", "n1", "n2")), app=rng.choice("xy"))
        else:
            await harness.drop(namespace, name)
        if rng.random() < 0.05 and watchers:
            watchers.pop(rng.randrange(len(watchers)))[3].stop()
    await harness.settle()
    assert watchers
    for selection, state, seen, _ in watchers:
        revisions = [revision for _, _, revision in seen]
        assert revisions == sorted(set(revisions))
        for kind, key, revision in seen:
            if kind == "DELETED":
                del state[key]
            else:
                assert (key in state) == (kind == "MODIFIED")
                state[key] = revision
        assert state == {s.key: s.revision for s in harness.store.list(PODS) if selection.matches(s)}


class FailingEncoder(TupleEncoder):
    key = "failing"

    def encode(self, kind, stored):
        if stored.name == "b":
            raise ValueError(stored.name)
        return super().encode(kind, stored)


@pytest.mark.logs_exception
async def test_encoding_error_disconnects_only_watchers_of_that_encoding(harness: WatchHarness, caplog) -> None:
    disconnected: list[str] = []
    for name in ("one", "two"):
        disconnect = partial(disconnected.append, name)
        harness.broadcaster.add_watcher(PODS, Selection(), FailingEncoder(), Mock(), disconnect).go_live()
    seen = harness.follow()
    for name in "abc":
        await harness.put("a", name)
    await harness.settle()
    assert disconnected == ["one", "two"]
    assert [key for _, key, _ in seen] == ["a/a", "a/b", "a/c"]
    assert harness.broadcaster.count_watchers() == 1
    assert "encoding a watch event for pods a/b crashed" in caplog.text
    assert harness.clock.crashes.has_crashed


async def test_object_that_an_encoder_rejects_ends_the_watch_without_a_crash(harness: WatchHarness) -> None:
    encoder, disconnect = Mock(encode=Mock(side_effect=bad_request("odd"))), Mock()
    harness.broadcaster.add_watcher(PODS, Selection(), encoder, Mock(), disconnect).go_live()
    await harness.put("a", "a")
    await harness.settle()
    disconnect.assert_called_once()
    assert not harness.clock.crashes.has_crashed


@pytest.mark.logs_exception
async def test_delivery_error_disconnects_only_that_watcher(harness: WatchHarness, caplog) -> None:
    deliver, disconnect = Mock(side_effect=RuntimeError), Mock()
    harness.broadcaster.add_watcher(PODS, Selection(), TupleEncoder(), deliver, disconnect).go_live()
    seen = harness.follow()
    for name in "ab":
        await harness.put("a", name)
        await harness.settle()
    disconnect.assert_called_once()
    assert [key for _, key, _ in seen] == ["a/a", "a/b"]
    assert "failed to send events to a watcher of pods" in caplog.text
    assert not harness.clock.crashes.has_crashed


async def test_backlog_limit_counts_events_not_batches(harness: WatchHarness) -> None:
    overflow = Mock()
    harness.watch(Selection(), [], overflow=overflow, limit=5)
    for name in "abcde":
        await harness.put("a", name)
    await harness.settle()
    overflow.assert_not_called()
    await harness.put("a", "f")
    await harness.settle()
    overflow.assert_called_once()


async def test_each_watcher_receives_only_its_selection(harness: WatchHarness) -> None:
    in_namespace = harness.follow(namespace="a")
    named = harness.follow(namespace="b", fields="metadata.name=p")
    bound = harness.follow(fields="spec.nodeName!=")
    elsewhere = harness.follow(fields="spec.nodeName!=n1")
    await harness.put("a", "p", node="n1")
    await harness.put("b", "p")
    await harness.settle()
    assert in_namespace == bound == [("ADDED", "a/p", 2)]
    assert named == elsewhere == [("ADDED", "b/p", 3)]
    assert harness.broadcaster.events_sent == {PODS: 4}
