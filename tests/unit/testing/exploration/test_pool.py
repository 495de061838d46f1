"""Test when a run counts as hanging."""

from multiprocessing import Pipe
from unittest.mock import Mock

import pytest

from kube32_sim.testing.exploration import pool
from kube32_sim.testing.exploration.child import STARTED


def test_time_limit_begins_when_the_run_has_started(monkeypatch: pytest.MonkeyPatch) -> None:
    stopwatch = Mock(elapsed=100)
    monkeypatch.setattr(pool, "Stopwatch", lambda tree: stopwatch)
    monkeypatch.setattr(pool, "ProcessTree", Mock())
    parent, child = Pipe()
    launcher = Mock(start=lambda *_: (1, parent), reap=lambda *_: None)
    with parent, child:
        run = pool._Run(Mock(limit=10), launcher, item=Mock())
        child.send(STARTED)
        assert run.poll() is None

        stopwatch.elapsed = 110
        assert run.poll() is None
        assert child.poll(), "the run is asked to describe itself"

        stopwatch.elapsed += pool.REPORT_TIMEOUT
        assert run.poll().outcome.failure.kind == "hang"
        run.kill()
