"""Find the calls of the awaitable handle that were never awaited. Python only warns, so such a test would pass."""

import asyncio
import inspect
import threading
from collections.abc import Callable, Coroutine
from types import CoroutineType
from typing import Any, NamedTuple, cast


class _Call(NamedTuple):
    description: str
    thread: threading.Thread
    loop: asyncio.AbstractEventLoop | None


class UnawaitedCalls:
    """Remembers the coroutine of each call until it starts."""

    def __init__(self) -> None:
        self._calls: dict[Coroutine[Any, Any, Any], _Call] = {}

    def track[T](
        self, function: Callable[[], Coroutine[Any, Any, T]], name: str, location: str
    ) -> Coroutine[Any, Any, T]:
        """Return a coroutine that awaits `function()`, for a call of the method `name`."""

        async def run() -> T:
            __tracebackhide__ = True
            self._calls.pop(coroutine, None)
            return await function()

        coroutine = cast("CoroutineType[Any, Any, T]", run())
        coroutine.__name__ = name
        coroutine.__qualname__ = f"AsyncKube32.{name}"
        self._calls[coroutine] = _Call(f"{location}: {name}()", threading.current_thread(), asyncio._get_running_loop())
        return coroutine

    def pop_problems(self, *, is_final: bool) -> list[str]:
        """Describe the calls that were not awaited, closed or given to a task, and forget them.

        Unless this is the final check, keep those of other running threads, which may be just about to await them.
        """
        problems = []
        for coroutine, call in self._calls.copy().items():
            if not is_final and call.thread is not threading.current_thread() and call.thread.is_alive():
                continue
            self._calls.pop(coroutine, None)
            has_task = call.loop and any(task.get_coro() is coroutine for task in asyncio.all_tasks(call.loop))
            if not has_task and inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
                coroutine.close()  # Python would otherwise repeat the problem as a warning.
                problems.append(f"{call.description} was never awaited, so it did nothing; put `await` before the call")
        return list(dict.fromkeys(problems))
