"""Test the thread that answers on the process's address before a cluster starts."""

import signal
import socket
import sys
from contextlib import closing

import pytest

from kube32_sim.testing.isolation.refuser import Refuser


def get_blocked_signals():
    return signal.pthread_sigmask(signal.SIG_BLOCK, ())


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no signal masks")
def test_thread_takes_no_signal_from_its_first_instruction(monkeypatch):
    in_thread = set()
    monkeypatch.setattr(Refuser, "_run", lambda _: in_thread.update(get_blocked_signals()))
    before = get_blocked_signals()
    with socket.create_server(("127.0.0.1", 0)) as listener, closing(Refuser(listener, str)) as refuser:
        refuser.start()
        assert get_blocked_signals() == before
    assert {signal.SIGUSR1, signal.SIGINT, signal.SIGTERM} <= in_thread
