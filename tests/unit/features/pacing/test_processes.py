"""Test how an advance finds the descendants of a process."""

from __future__ import annotations

import os
import signal
import subprocess

from kube32_sim.features.pacing.processes import ProcessTree
from tests.support.waiting import until


def test_tree_notices_a_new_descendant() -> None:
    script = "read line; sleep 600 & wait"
    with subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE, start_new_session=True) as shell:
        assert shell.stdin is not None
        tree = ProcessTree(shell.pid, ignored=())
        try:
            assert tree.list_members() == {shell.pid}
            shell.stdin.close()
            until(lambda: len(tree.list_members()) == 2, "the tree includes the shell's child")
        finally:
            os.killpg(shell.pid, signal.SIGKILL)
