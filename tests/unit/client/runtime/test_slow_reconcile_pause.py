"""Test that a controller's pause after a slow reconciliation blocks neither the default clock nor a shutdown."""

import asyncio
from collections.abc import AsyncIterator
from types import SimpleNamespace

import pytest

from kube32_sim.apimachinery.clock import real
from kube32_sim.apimachinery.clock.host import HostClock
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.client.runtime import pass_timing
from kube32_sim.client.runtime.controller import ReconcileResult
from tests.support.waiting import NEVER, WAIT_TIMEOUT
from tests.unit.client.runtime.helpers import FakeController, RunnerEnvironment

DAY = 24 * 3600


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Let the host's date move only when a test changes `date`, so that the machine's speed decides nothing."""
    host = SimpleNamespace(date=EPOCH)
    monkeypatch.setattr(real, "read_date", lambda: host.date)
    return host


@pytest.fixture
async def env(host: SimpleNamespace, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[RunnerEnvironment]:
    """A store and the default clock for running fake controllers."""
    monkeypatch.setattr(pass_timing, "MAX_PAUSE_SECONDS", 0.01)
    env = RunnerEnvironment(HostClock())
    env.clock.start()
    yield env
    for each in env.runners:
        await each.stop()
    await env.clock.stop()


async def start_slow_controller(
    env: RunnerEnvironment, host: SimpleNamespace, *, keys: tuple[str, ...], seconds: float
) -> FakeController:
    """Start a controller whose first key takes `seconds`, and return once it pauses or has nothing left to do."""
    has_reconciled = asyncio.Event()

    def reconcile(key: str, now: float) -> ReconcileResult:
        if not has_reconciled.is_set():
            host.date += seconds
            has_reconciled.set()
        return ReconcileResult()

    for key in keys:
        await env.put(key)
    controller = FakeController(reconcile)
    env.run(controller, None)
    await has_reconciled.wait()
    assert len(controller.seen) == 1
    return controller


@pytest.mark.parametrize("seconds", [0, 60], ids=["settle", "advance"])
async def test_first_advance_waits_for_a_pause_and_returns(env, host, seconds: float) -> None:
    controller = await start_slow_controller(env, host, keys=("a", "b"), seconds=1)
    async with asyncio.timeout(WAIT_TIMEOUT):
        await env.clock.advance(seconds)
    assert len(controller.seen) == 2


async def test_first_step_of_a_wait_waits_for_a_pause_and_returns(env, host) -> None:
    controller = await start_slow_controller(env, host, keys=("a", "b"), seconds=1)
    async with asyncio.timeout(WAIT_TIMEOUT):
        await env.clock.step(host.date + 60)
    assert len(controller.seen) == 2


async def test_controller_pauses_only_once_while_the_clock_is_held(env, host, monkeypatch) -> None:
    pauses = []

    async def sleep(clock: real.RealClock, seconds: float) -> None:
        pauses.append(seconds)

    monkeypatch.setattr(real.RealClock, "sleep", sleep)
    controller = await start_slow_controller(env, host, keys=("a",), seconds=1)
    for key in ("b", "c", "d"):
        await env.put(key)
    async with asyncio.timeout(WAIT_TIMEOUT):
        await env.clock.settle()
    assert len(controller.seen) == 4
    assert len(pauses) == 1


async def test_pause_does_not_grow_if_the_date_is_set_back(env, host) -> None:
    controller = await start_slow_controller(env, host, keys=("a",), seconds=DAY)
    host.date -= DAY
    await env.put("b")
    async with asyncio.timeout(WAIT_TIMEOUT):
        await env.clock.settle()
    assert len(controller.seen) == 2


async def test_shutdown_does_not_wait_for_a_pause(env, host, monkeypatch) -> None:
    monkeypatch.setattr(pass_timing, "MAX_PAUSE_SECONDS", NEVER)
    controller = await start_slow_controller(env, host, keys=("a", "b"), seconds=NEVER)
    async with asyncio.timeout(WAIT_TIMEOUT):
        await env.runners[0].stop()
    assert len(controller.seen) == 1
    assert not env.clock.task_counter.is_busy
