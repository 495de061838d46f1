"""Test that compressed Events behave like other stored objects."""

import orjson
import pytest

from kube32_sim.storage import compression
from tests.support.stores import MakeStore, check_consistency

EVENTS = ("", "events")


async def test_events_beyond_threshold_are_compressed_without_loss(
    make_store: MakeStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(compression.COMPRESSION_THRESHOLDS, EVENTS, 2)
    monkeypatch.setattr(compression, "OBJECTS_PER_DICTIONARY", 2)
    store = make_store()
    events = [
        {"metadata": {"name": name, "namespace": "d", "uid": name}, "message": f"é{name}" * 4**number}
        for number, name in enumerate("abcdefg")
    ]
    created = [
        (await store.create(EVENTS, f"d/{name}", event)).stored for name, event in zip("abcdefg", events, strict=True)
    ]
    assert [isinstance(stored, compression.CompressedObject) for stored in created] == [False] * 2 + [True] * 5
    assert [stored.copy() for stored in created] == events
    assert all(stored.json_size == len(stored.raw) for stored in created)

    await store.update(EVENTS, "d/d", lambda current: current.copy() | {"count": 2})
    deleted = (await store.delete(EVENTS, "d/d", lambda current: None)).stored
    assert deleted.copy()["count"] == 2
    assert orjson.loads(deleted.get_raw_metadata())["resourceVersion"] == str(store.revision)
    check_consistency(store)
