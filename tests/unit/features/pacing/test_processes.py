"""Test how an advance finds the descendants of a process."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from kube32_sim.features.pacing import processes
from kube32_sim.features.pacing.processes import list_children
from tests.support.waiting import until


@pytest.mark.parametrize("has_lists", [True, False])
def test_new_child_of_another_process_is_listed(has_lists: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if not has_lists:
        read_file = processes._read_file
        monkeypatch.setattr(processes, "_read_file", lambda path: None if "children" in path else read_file(path))
    script = "read line; sleep 600 & wait"
    with subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE, start_new_session=True) as shell:
        assert shell.stdin is not None
        try:
            assert list_children(shell.pid) == set()
            shell.stdin.close()
            until(lambda: len(list_children(shell.pid)) == 1, "the shell's child is listed")
        finally:
            os.killpg(shell.pid, signal.SIGKILL)


def test_child_that_has_exited_is_not_listed_and_keeps_its_exit_code() -> None:
    with subprocess.Popen([sys.executable, "-I", "-S", "-c", "input()"], stdin=subprocess.PIPE) as child:
        assert child.pid in list_children()
        os.kill(child.pid, signal.SIGKILL)
        until(lambda: child.pid not in list_children(), "the child has exited")
        assert child.wait() == -signal.SIGKILL


@pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")
def test_child_is_listed_until_its_last_thread_has_ended() -> None:
    script = "import ctypes, threading; threading.Thread(target=input).start(); ctypes.CDLL(None).pthread_exit(None)"
    with subprocess.Popen([sys.executable, "-I", "-S", "-c", script], stdin=subprocess.PIPE) as child:
        try:
            until(lambda: ") Z " in Path(f"/proc/{child.pid}/stat").read_text(), "the first thread has ended")
            assert child.pid in list_children()
        finally:
            child.kill()
