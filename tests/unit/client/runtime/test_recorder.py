"""Tests for recording and deduplicating Events."""

import pytest

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.virtual import EPOCH, VirtualClock
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.client import UnreachableError
from kube32_sim.client.runtime import recorder as recording
from kube32_sim.client.runtime.controller import Emit
from kube32_sim.client.runtime.recorder import EventRecorder
from kube32_sim.storage.interface import StoreUnavailableError
from tests.support.events import POD, FakeEventClient, emit


@pytest.fixture
def client():
    return FakeEventClient()


@pytest.fixture
def clock():
    return VirtualClock()


@pytest.fixture
async def recorder(client, clock):
    running = EventRecorder(client, clock)
    running.start()
    yield running
    await running.stop()


async def test_recorded_event_has_expected_fields(recorder, client, clock):
    await clock.advance(1.5)
    recorder.record(emit())
    await clock.settle()
    ((namespace, name),) = client.events
    assert (namespace, name) == ("d", f"p.{int((EPOCH + 1.5) * 1e9):x}")
    assert client.events["d", name] == {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"name": name, "namespace": "d"},
        "involvedObject": POD,
        "reason": "Started",
        "message": "m",
        "source": {"component": "kubelet"},
        "firstTimestamp": "2026-01-01T00:00:01Z",
        "lastTimestamp": "2026-01-01T00:00:01Z",
        "count": 1,
        "type": "Normal",
        "reportingComponent": "kubelet",
        "reportingInstance": "",
        "eventTime": None,
    }


async def test_repeat_updates_count_and_last_timestamp(recorder, client, clock):
    for version in ("7", "8", "9"):
        recorder.record(emit(about={**POD, "resourceVersion": version}))
        await clock.advance(10.0)
    (event,) = client.events.values()
    assert (event["count"], event["firstTimestamp"][-4:], event["lastTimestamp"][-4:]) == (3, ":00Z", ":20Z")


@pytest.mark.parametrize(("length", "message"), [(1024, "x" * 1024), (1025, "x" * 1020 + " ...")], ids=["fits", "cut"])
def test_note_of_event_with_action_has_at_most_1024_bytes(length, message):
    scheduling = Emit(POD, "Warning", "FailedScheduling", "x" * length, "scheduler", action="Scheduling")
    assert recording.build_event(scheduling, "e", EPOCH, EPOCH, 1)["message"] == message


@pytest.mark.parametrize(
    "other",
    [
        emit("other"),
        emit(reason="Other"),
        emit(about={**POD, "uid": "v"}),
        emit(about={**POD, "fieldPath": "spec.containers{c}"}),
        Emit(POD, "Normal", "Started", "m", "other-component"),
        Emit(POD, "Warning", "Started", "m", "kubelet"),
    ],
)
async def test_different_events_are_not_deduplicated(recorder, client, clock, other):
    recorder.record(emit())
    recorder.record(other)
    await clock.settle()
    assert [count for _, count in client.message_counts()] == [1, 1]


async def test_events_of_cluster_scoped_objects_use_default_namespace(recorder, client, clock):
    recorder.record(emit(about={"kind": "Node", "apiVersion": "v1", "name": "n", "uid": "u"}))
    await clock.settle()
    assert [namespace for namespace, _ in client.events] == ["default"]


async def test_event_names_are_unique_and_within_length_limit(recorder, client, clock):
    long = {**POD, "name": "x" * 253}
    for number in range(50):
        recorder.record(emit(str(number), about=long))
    await clock.settle()
    assert len(client.events) == 50
    assert all(len(name) <= 253 for _, name in client.events)


async def test_burst_is_coalesced_into_one_write_in_order(recorder, client, clock):
    for _ in range(1000):
        recorder.record(emit("a"))
    recorder.record(emit("b"))
    await clock.settle()
    assert client.message_counts() == [("a", 1000), ("b", 1)]
    assert client.writes == 2


async def test_deleted_event_is_recreated(recorder, client, clock):
    recorder.record(emit())
    await clock.settle()
    client.events.clear()
    recorder.record(emit())
    await clock.settle()
    assert client.message_counts() == [("m", 1)]


async def test_event_that_keeps_repeating_is_counted_for_more_than_an_hour(recorder, client, clock):
    for _ in range(3):
        recorder.record(emit())
        await clock.advance(3599.0)
    assert client.message_counts() == [("m", 3)]


async def test_skipped_repeats_are_added_to_the_series_of_an_event_with_action(recorder, client, clock):
    scheduling = Emit(POD, "Warning", "FailedScheduling", "m", "scheduler", action="Scheduling")
    recorder.record(scheduling)
    await clock.advance(60.0)
    (first,) = client.events.values()
    assert "series" not in first
    recorder.repeat(scheduling, times=5, last_seen=EPOCH + 50)
    await clock.settle()
    (repeated,) = client.events.values()
    assert repeated["series"] == {"count": 6, "lastObservedTime": "2026-01-01T00:00:50.000000Z"}


async def test_repeat_after_an_hour_creates_new_event(recorder, client, clock):
    recorder.record(emit())
    await clock.advance(3600.0)
    recorder.record(emit())
    await clock.settle()
    assert client.message_counts() == [("m", 1), ("m", 1)]


@pytest.mark.parametrize(
    ("error", "logged"),
    [
        (errors.forbidden("", "events", "", "namespace d is being terminated"), ""),
        (errors.not_found("", "namespaces", "d"), ""),
        (errors.bad_request("odd"), "was rejected: odd"),
        (UnreachableError("down"), ""),
    ],
)
async def test_failed_event_is_dropped_and_later_events_are_written(recorder, client, clock, error, logged, caplog):
    client.write_error = error
    recorder.record(emit("a"))
    await clock.settle()
    assert logged in caplog.text
    assert bool(caplog.records) == bool(logged)
    client.write_error = None
    recorder.record(emit("a"))
    recorder.record(emit("b"))
    await clock.settle()
    assert client.message_counts() == [("a", 1), ("b", 1)]


@pytest.mark.logs_exception
async def test_unexpected_exception_is_a_crash_and_later_events_are_written(recorder, client, clock):
    client.write_error = LookupError("broken")
    recorder.record(emit("a"))
    with pytest.raises(BackgroundTaskError, match="the event recorder"):
        await clock.settle()
    client.write_error = None
    recorder.record(emit("a"))
    recorder.record(emit("b"))
    await clock.task_counter.wait_until_settled()
    assert client.message_counts() == [("a", 1), ("b", 1)]


async def test_events_lost_in_outage_are_logged_after_recovery(recorder, client, clock, caplog):
    client.write_error = StoreUnavailableError("etcd is away")
    for message in "abc":
        recorder.record(emit(message))
    await clock.settle()
    assert caplog.messages == []
    client.write_error = None
    for message in "de":
        recorder.record(emit(message))
    await clock.settle()
    assert caplog.messages == ["3 events were lost while the store was unavailable"]
    assert client.message_counts() == [("d", 1), ("e", 1)]


async def test_thousands_of_distinct_events_are_each_deduplicated(recorder, client, clock):
    for _ in range(3):
        for number in range(5000):
            recorder.record(emit(str(number)))
        await clock.settle()
    assert client.message_counts() == [(str(number), 3) for number in range(5000)]


async def test_cache_and_queue_sizes_are_limited(recorder, client, clock, monkeypatch, caplog):
    monkeypatch.setattr(recording, "MAX_CACHED_EVENTS", 10)
    monkeypatch.setattr(recording, "MAX_QUEUED_EVENTS", 20)
    for number in range(50):
        recorder.record(emit(str(number)))
    assert len(recorder._entries) <= 10
    assert len(recorder._queue) == 20
    await clock.settle()
    assert client.message_counts() == [(str(number), 1) for number in range(20)]
    assert "30 events were dropped" in caplog.text


async def test_idle_recorder_schedules_no_timer(recorder, client, clock):
    await clock.advance(100_000.0)
    assert not clock._due
    assert client.writes == 0
