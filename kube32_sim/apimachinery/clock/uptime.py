"""Measure real time without the periods in which this process was suspended, as by Ctrl-Z."""

import asyncio
import time

from kube32_sim.apimachinery.clock.base import Clock

PULSE_SECONDS = 0.5


class Uptime:
    """A monotonic real clock that stops if the event loop misses a pulse without computing.

    A process cannot observe that it is being suspended, so up to two pulses of each suspension still pass.
    """

    def __init__(self, real: Clock) -> None:
        self._real = real
        self._pulse: tuple[float, float, float] | None = None  # its real time, CPU time and uptime
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Begin to leave out suspensions. Until then, and after `stop`, this is the ordinary monotonic clock."""
        now = self._real.monotonic()
        self._pulse = (now, time.process_time(), self._convert(now))
        self._timer = asyncio.get_running_loop().call_later(PULSE_SECONDS, self.start)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._pulse = None

    def read(self) -> float:
        """Return the time in seconds. This changes nothing, so other threads may call it."""
        return self._convert(self._real.monotonic())

    def _convert(self, now: float) -> float:
        if (pulse := self._pulse) is None:
            return now
        real_time, cpu_time, uptime = pulse
        elapsed = now - real_time
        if elapsed > 2 * PULSE_SECONDS:
            elapsed = min(elapsed, 2 * PULSE_SECONDS + time.process_time() - cpu_time)
        return uptime + elapsed
