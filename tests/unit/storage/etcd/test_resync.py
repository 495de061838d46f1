"""Events synthesized for missed history are ordered and have unique revisions."""

from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.storage.etcd.cache import EtcdValue, compute_missed_events

MAPS = ("", "configmaps")


@given(
    before=st.sets(st.sampled_from("abcdef")),
    steps=st.lists(st.tuples(st.sampled_from("abcdefgh"), st.booleans())),
)
def test_missed_events_transform_cached_state_into_current_state(before: set, steps: list) -> None:
    since = 10
    cached = {(MAPS, key): slot + 1 for slot, key in enumerate(sorted(before))}
    current = {slot: EtcdValue(b"0", revision, revision) for slot, revision in cached.items()}
    for revision, (key, delete) in enumerate(steps, since + 1):
        slot = (MAPS, key)
        if not delete:
            created = current[slot].created if slot in current else revision
            current[slot] = EtcdValue(b"%d" % revision, created, revision)
        else:
            current.pop(slot, None)
    events = compute_missed_events(cached, current, since)
    revisions = [event.revision for event in events]
    assert revisions == sorted(set(revisions))
    assert all(since < revision <= since + len(steps) for revision in revisions)
    state = {slot: (b"0", revision) for slot, revision in cached.items()}
    for event in events:
        if event.content is None:
            del state[event.object_key]
        else:
            state[event.object_key] = (event.content, event.revision)
    assert state == {slot: (value.content, value.revision) for slot, value in current.items()}
    recreated = [slot for slot in cached if slot in current and current[slot].created > since]
    for slot in recreated:
        assert [event.content is None for event in events if event.object_key == slot] == [True, False]
