"""Tests for the store of container logs."""

from collections.abc import Iterable
from copy import deepcopy

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.storage import logs
from kube32_sim.storage.logs import AttemptLog, LogChunk, LogLimits, LogStore, select_last_lines
from tests.support.objects import with_metadata
from tests.support.stores import MakeStore

POD = {"metadata": {"namespace": "default", "name": "p", "uid": "1"}, "spec": {"nodeName": "n"}}


def read(store: LogStore, attempt: int, container: str = "c") -> bytes | None:
    log = store.get(POD, container).get_attempt(attempt)
    return None if log is None else b"".join(chunk.text for chunk in log.chunks)


def test_only_the_last_two_attempts_are_kept() -> None:
    store = LogStore()
    for attempt in range(3):
        store.write(POD, "c", attempt, b"%d\n" % attempt, 0.0)
    store.write(POD, "c", 0, b"late\n", 0.0)
    assert [read(store, attempt) for attempt in range(3)] == [None, b"1\n", b"2\n"]
    assert [store.get_tail(POD, "c", attempt) for attempt in range(3)] == [b"", b"1\n", b"2\n"]


async def test_logs_exist_only_as_long_as_their_pod(make_store: MakeStore) -> None:
    pods = make_store()
    store = LogStore(pods)
    await pods.create(PODS, "default/p", deepcopy(POD))
    store.write(POD, "c", 0, b"a\n", 0.0)
    assert read(store, 0) == b"a\n"
    await pods.replace(PODS, "default/p", lambda current: None, with_metadata(POD, uid="2"))
    await pods.wait_until_durable(pods.revision)
    store.write(POD, "c", 0, b"late\n", 0.0)
    assert store.get(POD, "c") is None


@pytest.mark.parametrize(("count", "tail"), [(0, b""), (1, b"c"), (2, b"b\nc"), (4, b"a\nb\nc")])
def test_unfinished_last_line_counts_as_a_line(count: int, tail: bytes) -> None:
    selected = select_last_lines([LogChunk(b"a\nb", 0.0), LogChunk(b"\nc", 1.0)], count)
    assert b"".join(chunk.text for chunk in selected) == tail


@pytest.mark.slow
@given(st.lists(st.text("a\n", min_size=1)), st.integers(0, 6))
def test_last_lines_do_not_depend_on_how_output_was_split(pieces: list[str], count: int) -> None:
    lines = "".join(pieces).encode().splitlines(keepends=True)
    selected = select_last_lines([LogChunk(piece.encode(), 0.0) for piece in pieces], count)
    assert b"".join(chunk.text for chunk in selected) == b"".join(lines[max(0, len(lines) - count) :])


@pytest.mark.parametrize(("text", "kept"), [(b"one\ntwo\nsix\n", b"two\nsix\n"), (b"0123456789", b"23456789")])
def test_oversized_write_keeps_its_end(text: bytes, kept: bytes) -> None:
    log = AttemptLog(0)
    log.append(LogChunk(text, 0.0))
    log.trim(LogLimits(max_bytes=8, max_chunks=10))
    assert [chunk.text for chunk in log.chunks] == [kept]
    assert log.size == 8
    assert log.truncated


def test_cluster_limit_shortens_the_largest_log(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logs, "MAX_TOTAL_BYTES", 10_000)
    store = LogStore()
    store.write(POD, "quiet", 0, b"hello\n", 0.0)
    for second in range(100):
        store.write(POD, "noisy", 0, b"x" * 999 + b"\n", second)
    assert read(store, 0, "quiet") == b"hello\n"
    assert 1000 <= len(read(store, 0, "noisy")) < 10_000


def test_restored_logs_are_independent() -> None:
    original = LogStore()
    original.write(POD, "c", 0, b"a\n", 0.0)
    duplicate = LogStore()
    duplicate.restore(original.export())
    duplicate.write(POD, "c", 0, b"b\n", 0.0)
    assert read(original, 0) == b"a\n"
    assert read(duplicate, 0) == b"a\nb\n"


def list_line_times(chunks: Iterable[LogChunk]) -> list[float]:
    return [chunk.get_line_time(index) for chunk in chunks for index in range(chunk.text.count(b"\n"))]


def test_each_line_is_later_than_the_last_and_keeps_its_time_in_any_part_of_the_log() -> None:
    log = AttemptLog(0)
    followed = [
        log.append(LogChunk(text, EPOCH + seconds, stream))
        for text, seconds, stream in [
            (b"a\nb\n", 0, "stdout"),
            (b"c\n", 0, "stdout"),
            (b"d\ne\n", 0, "stderr"),
            (b"f\n", -5, "stdout"),  # The system clock was set back.
            (b"g\nh\n", 1, "stdout"),
        ]
    ]
    assert [chunk.text for chunk in log.chunks] == [b"a\nb\nc\n", b"d\ne\n", b"f\n", b"g\nh\n"]
    times = list_line_times(log.chunks)
    assert [round((time - EPOCH) * 1e6) for time in times] == [0, 1, 2, 3, 4, 5, 1_000_000, 1_000_001]
    assert list_line_times(followed) == times
    assert list_line_times(select_last_lines(log.chunks, 4)) == times[-4:]
    log.trim(LogLimits(max_bytes=14, max_chunks=10))
    assert list_line_times(log.chunks) == times[-7:]


@pytest.mark.parametrize("limits", [LogLimits(max_bytes=10, max_chunks=9), LogLimits(max_bytes=99, max_chunks=2)])
def test_either_limit_drops_the_oldest_line_entirely(limits: LogLimits) -> None:
    store = LogStore()
    for second, line in enumerate([b"one\n", b"two\n", b"six\n"]):
        store.extend(POD, "c", 0, [LogChunk(line, second)], limits)
    assert read(store, 0) == b"two\nsix\n"


def test_follower_receives_the_output_of_its_container_until_it_stops() -> None:
    store, received = LogStore(), []
    stop = store.follow("1", "c", lambda attempt, chunk: received.append((attempt, chunk.text)))
    store.write(POD, "c", 3, b"a", 0.0)
    store.write(POD, "other", 3, b"b", 0.0)
    stop()
    assert received == [(3, b"a")]
    assert store.followers == {}
