"""Limits on steps and bytes. A step is about as much work as a simple command. No limit depends on real time."""

from dataclasses import dataclass, field

from kube32_sim.shell.errors import NotSimulated

# The most steps that a session may take between two waits.
MAX_BURST_STEPS = 500_000
# The most memory that a session's variables and buffers may take.
MAX_SESSION_BYTES = 32 << 20
# The largest word, variable or line.
MAX_VALUE_BYTES = 4 << 20
# The most words that a command may have, or lines that a utility may hold in memory.
MAX_FIELDS = 200_000
MAX_SCRIPT_BYTES = 256 << 10
MAX_PROCESSES = 256
MAX_VOLUME_BYTES = 64 << 20
# The capacity of a pipe, as on Linux. It is also the most that one read returns.
BUFFER_BYTES = 64 << 10
# Copying this many bytes counts as a step. Code that examines each character in Python charges more.
BYTES_PER_STEP = 2048


def exceeded(limit: str) -> NotSimulated:
    return NotSimulated(f"it exceeds the limit of {limit}")


def check_size(size: int) -> None:
    """Raise NotSimulated if a word or line of this many bytes is too large."""
    if size > MAX_VALUE_BYTES:
        raise exceeded(f"{MAX_VALUE_BYTES >> 20} MiB for one value")


def check_script_size(text: str) -> None:
    if len(text) > MAX_SCRIPT_BYTES:
        raise exceeded(f"{MAX_SCRIPT_BYTES >> 10} KiB for a script")


@dataclass(slots=True)
class Quota:
    """A number of bytes that several users share."""

    limit: int
    used: int = 0

    def take(self, size: int) -> bool:
        """Count `size` more bytes if they fit, and return whether they did. A negative size gives bytes back."""
        if size > 0 and self.used + size > self.limit:
            return False
        self.used += size
        return True


@dataclass(slots=True)
class StepRate:
    """A token bucket of steps, which refills with simulated time."""

    capacity: int
    per_second: int
    _used: float = 0.0
    _updated: float = 0.0

    def take(self, steps: int, now: float) -> bool:
        """Count `steps` more steps if they fit, and return whether they did."""
        if now > self._updated:
            self._used = max(0.0, self._used - (now - self._updated) * self.per_second)
            self._updated = now
        if self._used + steps > self.capacity:
            return False
        self._used += steps
        return True


@dataclass(slots=True)
class Budget:
    """What all the scripts of a cluster may use together.

    A script that needs little memory and few steps between two waits draws on neither `memory` nor `steps`, so
    runaway scripts cannot starve it.
    """

    files: Quota = field(default_factory=lambda: Quota(256 << 20))
    memory: Quota = field(default_factory=lambda: Quota(128 << 20))
    steps: StepRate = field(default_factory=lambda: StepRate(capacity=4_000_000, per_second=20_000))
