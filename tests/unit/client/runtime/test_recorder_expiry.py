"""Test that the recorder releases old events."""

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.client.runtime.recorder import TTL, EventRecorder, _build_event_key
from tests.support.events import FakeEventClient, emit


async def test_event_recorder_drops_expired_entries() -> None:
    clock = VirtualClock()
    recorder = EventRecorder(FakeEventClient(), clock)
    for number in range(100):
        recorder.record(emit(str(number)))
    await clock.advance(TTL / 2)
    recorder.record(emit("0"))
    await clock.advance(TTL / 2 + 1)
    recorder.record(emit("new"))
    assert list(recorder._entries) == [_build_event_key(emit("0")), _build_event_key(emit("new"))]
