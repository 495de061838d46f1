"""Test how exploration finds and measures the processes of a run."""

from __future__ import annotations

import subprocess

from kube32_sim.features.pacing.processes import ProcessTree, Stopwatch
from tests.support.waiting import until


def test_stopwatch_notices_when_a_new_descendant_starts_computing() -> None:
    script = "read line; (while :; do :; done) & wait"
    with subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE, start_new_session=True) as shell:
        assert shell.stdin is not None
        tree = ProcessTree(shell.pid)
        stopwatch = Stopwatch(tree)

        def is_computing() -> bool:
            stopwatch.sample()
            return stopwatch.is_computing

        try:
            until(lambda: not is_computing(), "the shell waits for its input")
            shell.stdin.close()
            until(lambda: len(tree.list_members()) == 2 and is_computing(), "the subshell computes")
        finally:
            tree.kill()
