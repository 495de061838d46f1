"""Small helpers for asyncio's tasks and futures."""

from __future__ import annotations

import asyncio
from typing import Any


async def yield_to_loop() -> None:
    """Let other ready tasks run once. The caller still counts as busy."""
    await asyncio.sleep(0)


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel tasks and wait until they have ended, ignoring their exceptions. A None is skipped."""
    started = [task for task in tasks if task is not None]
    for task in started:
        task.cancel()
    await asyncio.gather(*started, return_exceptions=True)


def resolve_future(future: asyncio.Future[None]) -> None:
    """Complete a future, unless it is already complete or cancelled."""
    if not future.done():
        future.set_result(None)
