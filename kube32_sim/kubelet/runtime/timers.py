"""Order a kubelet's timers after those of its scripts."""

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.timers import Callback


def call_after_scripts(clock: Clock, when: float, callback: Callback) -> Callback:
    """Schedule a callback like `Clock.call_at`, but after the scripts that wake at the same time have had their turns.

    A clock fires simultaneous timers in the order in which they were set. Without this rule, whether a probe sees a
    script's change to a file would depend on which of the two began to wait first.
    """
    cancel: Callback

    def move_to_the_back() -> None:
        nonlocal cancel
        cancel = clock.call_at(when, callback)

    def cancel_current() -> None:
        cancel()

    cancel = clock.call_at(when, move_to_the_back)
    return cancel_current
