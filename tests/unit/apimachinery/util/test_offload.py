"""Test steps that run in a worker thread."""

import asyncio
import sys
import threading

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.util.offload import (
    offload,
    report_work,
    run_on_event_loop,
)


async def test_offloaded_step_lets_the_loop_run_without_forced_thread_switches() -> None:
    loop, served = asyncio.get_running_loop(), list[bool]()

    def step() -> bool:
        loop.call_soon_threadsafe(loop.call_later, 0.01, served.append, True)
        for _ in range(20_000_000):
            if served:
                return True
            report_work(1)
        return False

    interval = sys.getswitchinterval()
    sys.setswitchinterval(600)
    try:
        assert await offload(step)
    finally:
        sys.setswitchinterval(interval)


async def test_offloaded_step_calls_decorated_function_on_the_event_loop() -> None:
    assert await offload(run_on_event_loop(threading.current_thread)) is threading.current_thread()


async def test_virtual_clock_task_does_not_offload_to_worker_thread() -> None:
    assert await VirtualClock().spawn(offload(threading.current_thread), "controller") is threading.current_thread()
