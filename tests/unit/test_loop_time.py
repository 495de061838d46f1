"""The paced event loop clock, which keeps timeouts in tests independent of the machine's speed."""

import asyncio

from tests.support.loop_time import STEP, pace_event_loop, skip_time
from tests.support.waiting import NEVER, observe_for


async def test_stalled_iteration_does_not_expire_a_timeout() -> None:
    pace_event_loop()
    async with asyncio.timeout(10 * STEP):
        observe_for(20 * STEP)
        await skip_time(0)


async def test_skip_time_runs_only_due_timers() -> None:
    fired: list[int] = []
    for seconds in (NEVER, 2 * NEVER):
        asyncio.get_running_loop().call_later(seconds, fired.append, seconds)
    await skip_time(NEVER)
    assert fired == [NEVER]
