"""Pause the retries of pods that wait for something, such as a missing ConfigMap, so that idle time can be skipped.

An admission attempt depends only on stored objects. While none of them changes, every retry would fail in the same way.
After the next write, the retries continue at their original times.
"""

from collections.abc import Callable
from functools import partial
from math import inf

from kube32_sim.kubelet.runtime.manager import ContainerRuntime
from kube32_sim.kubelet.state.kubelet import PodEntry
from kube32_sim.kubelet.state.rejection import RETRY_SECONDS

# Seconds from a pod's arrival until its retries may pause. Resuming assumes a constant period, and the retries of a
# failed mount are more frequent at first.
MIN_WAIT = 60.0


class AdmissionRetries:
    """Pauses and resumes the admission attempts of one node's pods. `wake` tells the kubelet that a pod is due."""

    def __init__(self, runtime: ContainerRuntime, wake: Callable[[], None]) -> None:
        self._runtime = runtime
        self._clock = runtime.clock
        self._wake = wake

    def pause_if_futile(self, entry: PodEntry, now: float) -> None:
        """After an admission attempt at `now`, pause the retries if nothing was written since the previous attempt."""
        state = entry.state
        if state is None or state.admit_at is None or now < state.started + MIN_WAIT:
            return
        is_waiting = state.config_errors or (state.blocked is not None and state.blocked.reason in RETRY_SECONDS)
        if not is_waiting or (state.blocked is not None and state.blocked.until is not None):
            return
        # The first failed attempt may have missed a write that had not reached the kubelet yet. So only begin to listen
        # for writes now, and pause if the next attempt fails with no write in between.
        if not entry.awaits_write:
            entry.awaits_write = self._runtime.call_on_next_write(partial(self._resume, entry))
            return
        entry.paused_retries = (now, state.admit_at - now)
        entry.state = state._replace(admit_at=inf)

    def _resume(self, entry: PodEntry) -> None:
        """Continue a pod's retries at their original times, if they are paused, because something may have changed."""
        entry.awaits_write = False
        if entry.state is None or entry.state.admit_at != inf:
            return
        last_attempt, period = entry.paused_retries
        skipped = (self._clock.now() - last_attempt) // period
        next_attempt = last_attempt + (skipped + 1) * period
        entry.state = entry.state._replace(admit_at=next_attempt)
        entry.requeue(next_attempt)
        self._wake()
