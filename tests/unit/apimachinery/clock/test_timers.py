"""Test the order and the cancellation of timers."""

from unittest.mock import Mock, call

from kube32_sim.apimachinery.clock.timers import SWEEP_THRESHOLD, TimerQueue
from kube32_sim.apimachinery.clock.virtual import EPOCH, VirtualClock


async def test_cancelled_timers_are_removed_before_their_deadline() -> None:
    clock, fired = VirtualClock(), []
    for number in range(10_000):
        clock.call_at(EPOCH + 1e6 + number, lambda: fired.append("never"))()
        if number % 100 == 0:
            clock.call_at(EPOCH + 2e6 - number, lambda number=number: fired.append(number))  # type: ignore[misc]
    assert len(clock._due) <= 100 + SWEEP_THRESHOLD + 1
    await clock.advance(3e6)
    assert fired == list(range(9900, -1, -100))
    assert not clock._due


def test_timer_queue_fires_callbacks_once_in_deadline_order() -> None:
    queue, fired = TimerQueue(), []
    cancel = [
        queue.add(deadline, deadline, lambda deadline=deadline: fired.append(deadline))
        for deadline in (3.0, 1.0, 2.0, 1.0)
    ]  # type: ignore[misc]
    cancel[2]()
    cancel[2]()
    while (timer := queue.pop_due(3.0)) is not None:
        timer[1]()
    assert fired == [1.0, 1.0, 3.0]
    cancel[0]()
    assert len(queue) == 0


async def test_periodic_timer_is_skipped_until_its_work_is_busy() -> None:
    clock, fired = VirtualClock(0), []
    work = Mock(get_busy_time=lambda: 95)
    cancel = clock.call_periodically(10, 10, lambda: fired.append(clock.now()), work)
    assert not clock.has_work_due(94)
    assert clock.has_work_due(95)
    await clock.advance(55)
    await clock.advance(55)
    cancel()
    await clock.advance(55)
    assert work.skip_until.mock_calls == [call(50), call(90)]
    assert fired == [100, 110]


async def test_last_work_time_ignores_heartbeats_and_routine_work() -> None:
    clock, fired = VirtualClock(0), []
    work = Mock(get_busy_time=lambda: 1000, get_period=lambda: 10)
    clock.call_at(5, lambda: fired.append("work"))
    clock.call_for_routine_work(10, lambda: fired.append("routine"), work)
    clock.call_periodically(12, 10, lambda: fired.append("heartbeat"))
    await clock.advance(15)
    assert fired == ["work", "routine", "heartbeat"]
    assert clock.last_work_time == 5


async def test_routine_work_is_skipped_until_one_period_before_the_next_event() -> None:
    clock, retry = VirtualClock(0), Mock()
    work = Mock(get_busy_time=lambda: 1000, get_period=lambda: 10)
    clock.call_for_routine_work(10, retry, work)
    clock.call_at(100, Mock())
    await clock.advance(200)
    work.skip_until.assert_called_once_with(90)
    retry.assert_called_once()
    assert not clock.has_work_due(1000)
