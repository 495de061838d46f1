"""Tests for the virtual and real clocks."""

import asyncio
import math
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from kube32_sim.apimachinery.clock import ticking, uptime
from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.clock.timestamps import (
    MAX_TIME,
    format_http_date,
    format_rfc3339,
    format_rfc3339_micro,
    parse_time,
)
from kube32_sim.apimachinery.clock.virtual import EPOCH, VirtualClock
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from tests.support.waiting import WAIT_TIMEOUT, eventually


async def test_sleepers_wake_by_due_time_then_registration_order() -> None:
    clock, woken = VirtualClock(), []

    async def sleeper(name: str, seconds: float) -> None:
        await clock.sleep(seconds)
        woken.append((name, clock.now() - EPOCH))

    for name, seconds in (("late", 3.0), ("first", 1.0), ("second", 1.0), ("now", 0.0)):
        clock.spawn(sleeper(name, seconds), name)
    await clock.advance(2.0)
    assert woken == [("now", 0.0), ("first", 1.0), ("second", 1.0)]
    assert clock.now() == EPOCH + 2.0
    await clock.advance(1.0)
    assert woken[-1] == ("late", 3.0)


async def test_each_wakeup_settles_before_next_one() -> None:
    clock, order = VirtualClock(), []
    signal = clock.new_signal()

    async def sender() -> None:
        for _ in range(2):
            await clock.sleep(1.0)
            order.append("sent")
            signal.set()

    async def listener() -> None:
        while True:
            await signal.wait()
            await asyncio.sleep(0)  # the task stays active across a loop iteration
            order.append("received")

    async def other() -> None:
        await clock.sleep(1.0)
        order.append("other")

    clock.spawn(sender(), "sender")
    task = clock.spawn(listener(), "listener")
    clock.spawn(other(), "other")
    await clock.advance(2.0)
    assert order == ["sent", "received", "other", "sent", "received"]
    task.cancel()


async def test_timers_with_equal_deadline_fire_in_registration_order() -> None:
    clock, fired = VirtualClock(), []
    for number in range(1000):
        clock.call_at(EPOCH + 5.0, lambda number=number: fired.append(number))  # type: ignore[misc]
    await clock.advance(5.0)
    assert fired == list(range(1000))


async def test_cancelled_timers_and_sleepers_do_not_fire() -> None:
    clock, fired = VirtualClock(), []
    cancel = clock.call_at(EPOCH + 1.0, lambda: fired.append("cancelled"))
    cancel()

    async def sleeper() -> None:
        await clock.sleep(1.0)
        fired.append("slept")

    task = clock.spawn(sleeper(), "sleeper")
    await clock.settle()
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    await clock.advance(10.0)
    assert fired == []
    assert clock.now() == EPOCH + 10.0


async def test_timer_in_past_fires_immediately() -> None:
    clock, fired = VirtualClock(), []
    clock.call_at(EPOCH - 100.0, lambda: fired.append(clock.now()))
    await clock.settle()
    assert fired == [EPOCH]


@pytest.mark.parametrize("seconds", [-1.0, math.nan, math.inf, -math.inf])
async def test_advance_rejects_negative_and_non_finite_durations(seconds: float) -> None:
    clock = VirtualClock()
    with pytest.raises(ValueError, match="must be finite and non-negative"):
        await clock.advance(seconds)
    assert clock.now() == EPOCH


async def test_real_clock_fires_timers_and_wakes_sleepers() -> None:
    clock = RealClock()
    called = asyncio.Event()
    before = clock.now()
    clock.call_at(before + 0.01, called.set)
    cancel = clock.call_at(before + 0.005, lambda: pytest.fail("was cancelled"))
    cancel()
    await asyncio.wait_for(called.wait(), WAIT_TIMEOUT)
    assert clock.now() > before

    async def sleeper() -> None:
        await clock.sleep(0.001)

    await asyncio.wait_for(clock.spawn(sleeper(), "sleeper"), WAIT_TIMEOUT)
    await asyncio.wait_for(clock.task_counter.wait_until_settled(), WAIT_TIMEOUT)


def test_timestamps_format_and_parse_as_rfc3339() -> None:
    assert format_rfc3339(EPOCH + 1.999) == "2026-01-01T00:00:01Z"
    assert format_rfc3339_micro(EPOCH + 0.25) == "2026-01-01T00:00:00.250000Z"
    assert parse_time("2026-01-01T02:00:00+02:00") == EPOCH
    with pytest.raises(ValueError, match="nonsense"):
        parse_time("nonsense")


def test_http_date_pads_the_day_with_a_zero() -> None:
    assert format_http_date(EPOCH + 1.5) == "Thu, 01 Jan 2026 00:00:01 GMT"


@pytest.mark.parametrize("late", [MAX_TIME + 0.5, 9.3e18, math.inf])
async def test_timers_after_max_time_never_fire(late: float) -> None:
    clock, woken = VirtualClock(), []
    clock.call_at(late, lambda: woken.append("late"))()
    clock.call_at(late, lambda: woken.append("late"))
    clock.call_at(MAX_TIME, lambda: woken.append("last"))
    await clock.advance(MAX_TIME - EPOCH)
    await clock.settle()
    assert (woken, clock.now()) == (["last"], MAX_TIME)
    assert clock.now_rfc3339() == "9999-12-31T23:59:59Z"


async def test_timers_never_fire_before_their_deadline() -> None:
    """A task that woke early would reschedule itself for the same time forever."""
    clock, woken = VirtualClock(), []
    for number in range(1000):
        when = EPOCH + 5.0 + number * 2.4e-7
        clock.call_at(when, lambda when=when: woken.append(clock.now() >= when))  # type: ignore[misc]
    clock.call_at(math.inf, lambda: woken.append(False))
    await clock.advance(6.0)
    assert woken == [True] * 1000
    assert clock.now() == EPOCH + 6.0


@pytest.mark.parametrize(("step", "number"), [(0.1, 1000), (0.2, 50), (1.1, 10), (0.001, 777), (0.000001, 50)])
async def test_small_advances_accumulate_without_drift(step: float, number: int) -> None:
    clock, fired = VirtualClock(), []
    clock.call_at(EPOCH + step * number, lambda: fired.append(clock.now()))
    for _ in range(number - 1):
        await clock.advance(step)
    assert fired == []
    await clock.advance(step)
    assert fired == [clock.now()]
    assert format_rfc3339_micro(clock.now()) == format_rfc3339_micro(round(EPOCH + step * number, 6))


async def test_external_wait_blocks_advance_but_not_wait_until_idle() -> None:
    clock = VirtualClock()
    responded = asyncio.Event()
    done: list[str] = []

    async def call_external() -> None:
        with clock.track_external_wait():
            await responded.wait()

    async def work() -> None:
        await asyncio.gather(call_external(), call_external())  # child tasks are attributed to their parent
        done.append("work")

    async def advance() -> None:
        await clock.advance(1)
        done.append("advance")

    clock.spawn(work(), "work")
    advancing = asyncio.create_task(advance())
    await clock.wait_until_idle()
    await yield_to_loop()
    assert done == []
    responded.set()
    await advancing
    assert done == ["work", "advance"]
    assert not clock.task_counter.is_busy


async def test_external_wait_in_untracked_task_does_not_block_advance() -> None:
    clock = VirtualClock()
    with clock.track_external_wait():
        await clock.advance(1)
    clock.spawn(clock.sleep(1), "sleeper")
    await clock.advance(1)
    assert not clock.task_counter.is_busy


@pytest.mark.logs_exception
async def test_first_crash_of_a_task_or_timer_is_raised(caplog: pytest.LogCaptureFixture) -> None:
    clock = VirtualClock()
    clock.spawn(AsyncMock(side_effect=KeyError)(), "worker")
    clock.call_at(EPOCH + 1, Mock(side_effect=ValueError))
    for move in (clock.advance, clock.step):
        with pytest.raises(BackgroundTaskError, match='"worker" crashed with KeyError'):
            await move(1)
    assert caplog.messages == ['the background task "worker" crashed', "a timer crashed"]


async def test_driver_fires_one_timer_in_each_step() -> None:
    clock, fired = VirtualClock(), []
    clock.call_periodically(EPOCH + 1, 2, lambda: fired.append(clock.now() - EPOCH))
    driver = ClockDriver(clock)
    assert await driver.step(EPOCH + 60)
    assert await driver.step(EPOCH + 60)
    assert clock.now() == EPOCH + 3
    assert await driver.step(EPOCH + 5)
    assert not await driver.step(EPOCH + 6)
    assert fired == [1, 3, 5]


async def test_ticking_clock_follows_real_time_except_at_its_ceiling(monkeypatch: pytest.MonkeyPatch) -> None:
    real, fired = VirtualClock(0), []
    monkeypatch.setattr(ticking, "RealClock", lambda: real)
    monkeypatch.setattr(uptime, "PULSE_SECONDS", 100)  # A jump of the real clock would otherwise be a suspension.
    clock = ticking.TickingClock(start=100, speed=2)
    clock.start()
    clock.call_at(101, lambda: fired.append(clock.now()))
    real.jump_forward(2)
    assert clock.now() == 101, "time waits for a timer that has not fired"
    await eventually(lambda: clock.now() == 104, "the clock catches up")
    assert fired == [101]

    assert await clock.advance(10) == 114
    clock.set_ceiling("test", 115)
    real.jump_forward(9)
    assert clock.now() == 115
    clock.set_ceiling("test", math.inf)
    real.jump_forward(10)
    await clock.stop()
    real.jump_forward(99)
    assert clock.now() == 117


@pytest.mark.parametrize(("cpu_seconds", "expected"), [(0, 1), (30, 30)])
async def test_uptime_leaves_out_a_suspension_but_not_a_long_computation(
    cpu_seconds: float, expected: float, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = VirtualClock(0)
    monkeypatch.setattr(uptime, "time", SimpleNamespace(process_time=lambda: cpu_seconds if real.now() else 0))
    clock = uptime.Uptime(real)
    clock.start()
    real.jump_forward(30)
    assert clock.read() == expected
    clock.stop()
