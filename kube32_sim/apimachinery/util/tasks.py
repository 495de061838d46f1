"""Small helpers for asyncio's tasks and futures."""

import asyncio
from typing import Any, Protocol


class Stoppable(Protocol):
    """A component that must be stopped on shutdown."""

    async def stop(self) -> None: ...


async def yield_to_loop() -> None:
    """Let other ready tasks run once. The caller still counts as busy."""
    await asyncio.tasks.sleep(0)  # A test's mock of `asyncio.sleep` leaves this name alone.


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel tasks and wait until they have ended, ignoring their exceptions. A None is skipped."""
    started = [task for task in tasks if task is not None]
    for task in started:
        task.cancel()
    await asyncio.gather(*started, return_exceptions=True)


async def finish_despite_cancellation(future: asyncio.Future[None]) -> None:
    """Await a future. If the caller is cancelled meanwhile, raise that only once the future is done."""
    cancellation = None
    while not future.done():
        try:
            await asyncio.wait([future])
        except asyncio.CancelledError as error:
            cancellation = error
    future.result()
    if cancellation is not None:
        raise cancellation


def resolve_future(future: asyncio.Future[None]) -> None:
    """Complete a future, unless it is already complete or cancelled."""
    if not future.done():
        future.set_result(None)
