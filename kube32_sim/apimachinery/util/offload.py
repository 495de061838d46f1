"""Run expensive synchronous steps in a worker thread, so that the event loop can keep serving other requests.

An offloaded step may use only its own data, immutable data and functions decorated with `run_on_event_loop`. The
cluster can change while it runs, so the caller must check that the result is still valid before storing it.

Tasks that a virtual clock tracks, such as controllers, never offload, because their order must be reproducible.
"""

import asyncio
import threading
from collections.abc import Callable
from contextvars import ContextVar, copy_context
from dataclasses import dataclass
from functools import wraps
from typing import Any
from weakref import WeakValueDictionary

from kube32_sim.apimachinery.clock.base import is_tracked_in_lockstep
from kube32_sim.apimachinery.util.metrics import stopwatch

LARGE_INPUT_BYTES = 32 << 10
MAX_INLINE_WORK = 50_000  # in the units of `report_work`
MAX_RESTARTED_STEPS = 2  # restarted steps that can run concurrently for one event loop
HANDOFF_INTERVAL, HANDOFF_TIMEOUT = 0.02, 0.002  # seconds; see `_hand_off_gil`


class _StepInterruptedError(Exception):
    """A step is too expensive for the event loop, or its caller was cancelled."""


@dataclass(slots=True)
class _StepState:
    """The state of a running step. `loop` is the caller's event loop if the step runs in a worker thread."""

    remaining_work: float
    loop: asyncio.AbstractEventLoop | None = None
    next_handoff: float = 0.0


_CURRENT_STEP: ContextVar[_StepState | None] = ContextVar("current_step", default=None)
_RESTART_SLOTS: WeakValueDictionary[asyncio.AbstractEventLoop, asyncio.Semaphore] = WeakValueDictionary()


async def run_step[T](step: Callable[..., T], *args: Any, size: int = 0) -> T:
    """Return `step(*args)`, offloading it if `size`, the length of its input in bytes, is large.

    A step that exceeds `MAX_INLINE_WORK` on the event loop is interrupted and restarted in a worker thread, so a step
    that calls `report_work` must be safe to repeat. Restarted steps can run for many seconds, so they wait in a queue
    instead of occupying every worker thread.
    """
    if size >= LARGE_INPUT_BYTES:
        return await offload(step, *args)
    token = _CURRENT_STEP.set(_StepState(MAX_INLINE_WORK))
    try:
        return step(*args)
    except _StepInterruptedError:
        pass
    finally:
        _CURRENT_STEP.reset(token)
    if is_tracked_in_lockstep():
        return step(*args)
    async with _RESTART_SLOTS.setdefault(asyncio.get_running_loop(), asyncio.Semaphore(MAX_RESTARTED_STEPS)):
        return await offload(step, *args)


async def offload[T](step: Callable[..., T], *args: Any) -> T:
    """Return `step(*args)`, computed in a worker thread unless a clock in lockstep tracks the calling task.

    If the caller is cancelled, the step stops at its next call to `report_work`.
    """
    if is_tracked_in_lockstep():
        return step(*args)
    loop = asyncio.get_running_loop()
    context = copy_context()
    state = _StepState(float("inf"), loop)
    context.run(_CURRENT_STEP.set, state)
    try:
        return await loop.run_in_executor(None, lambda: context.run(step, *args))
    finally:
        state.remaining_work = -1


def report_work(units: int) -> None:
    """Add to the running step's work, in units of about a microsecond.

    Call this for work that the input size does not predict. It interrupts a step that exceeds `MAX_INLINE_WORK` on the
    event loop, and an offloaded step whose caller was cancelled.
    """
    state = _CURRENT_STEP.get()
    if state is None:
        return
    if state.loop is None:
        state.remaining_work -= units
    if state.remaining_work < 0:
        raise _StepInterruptedError
    if state.loop is not None and stopwatch() >= state.next_handoff:
        _hand_off_gil(state.loop)
        state.next_handoff = stopwatch() + HANDOFF_INTERVAL


def _hand_off_gil(loop: asyncio.AbstractEventLoop) -> None:
    """Block the worker thread briefly, until the event loop has run.

    CPython forces a thread to give up the GIL only after it has held it without interruption. NumPy releases the GIL
    too briefly for the event loop's thread to take it, so a step that uses NumPy could starve the loop for seconds.
    """
    resumed = threading.Event()
    loop.call_soon_threadsafe(resumed.set)
    resumed.wait(HANDOFF_TIMEOUT)


def run_on_event_loop[**P, T](function: Callable[P, T]) -> Callable[P, T]:
    """Decorate a function that uses mutable cluster state, so that calls from offloaded steps run on the event loop."""

    async def call(*args: P.args, **kwargs: P.kwargs) -> T:
        _CURRENT_STEP.set(None)
        return function(*args, **kwargs)

    @wraps(function)
    def dispatch(*args: P.args, **kwargs: P.kwargs) -> T:
        state = _CURRENT_STEP.get()
        if state is None or state.loop is None:
            return function(*args, **kwargs)
        report_work(0)  # The loop of a cancelled caller may have stopped.
        return asyncio.run_coroutine_threadsafe(call(*args, **kwargs), state.loop).result()

    return dispatch
