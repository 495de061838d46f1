"""Test how the shared clock tells an active thread from an idle one."""

from threading import Thread
from unittest.mock import Mock

from kube32_sim.testing.shared_clock.threads import ThreadGroup, TrackedThread, Wait


def test_helper_that_wakes_up_while_its_wait_is_polled_is_active() -> None:
    helper = TrackedThread(Mock(), Thread(), ThreadGroup())

    class DrainedWait(Wait):
        def is_over(self) -> bool:
            helper.wait = None  # It has read what woke it, and so the poll finds nothing.
            return False

    helper.wait = Wait()
    assert not helper.is_active
    helper.wait = DrainedWait()
    assert helper.is_active


def test_suspended_thread_is_not_active_even_while_it_runs() -> None:
    helper = TrackedThread(Mock(), Thread(), ThreadGroup())
    assert helper.is_active
    helper.suspend()
    assert not helper.is_active
