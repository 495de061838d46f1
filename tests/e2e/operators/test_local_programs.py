"""Test what local programs cost and leave behind, in a separate Python process."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

from tests.support.local_programs import is_alive
from tests.support.servers import CLONE, command_environment
from tests.support.waiting import WAIT_TIMEOUT, until

# Like `multiprocessing`, it forks a child that outlives it and inherits the sockets to the supervisors.
SERVER = """
import os, signal
from kube32_sim import Cluster
from tests.support.local_programs import FAMILY, IMAGE, build_local_pod
from tests.support.waiting import until

with Cluster(tls_self_signed=True, clock="virtual") as cluster:
    cluster.run_locally(image=IMAGE)
    cluster.create(build_local_pod(f"trap '' TERM HUP; {FAMILY}; wait"))
    cluster.wait_for("pod/p", "condition=Ready")
    processes = until(lambda: cluster.logs("p"), "the program prints its IDs")
    if child := os.fork():
        print(child, processes, end="", flush=True)
    signal.pause()
"""
WITHOUT_RULES = """
import sys
from kube32_sim import Cluster
from tests.support.local_programs import build_local_pod

with Cluster(tls_self_signed=True, clock="virtual") as cluster:
    cluster.create(build_local_pod("true"))
    cluster.wait_for("pod/p", "jsonpath={.status.phase}=Succeeded")
print([name for name in sys.modules if name.startswith("kube32_sim.kubelet.runtime.local")])
"""


def test_nothing_survives_a_server_that_gets_sigkill(tmp_path: Path) -> None:
    command = [sys.executable, "-W", "ignore", "-c", SERVER]
    environment = command_environment(TMPDIR=str(tmp_path))
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=CLONE, env=environment) as server:
        assert server.stdout is not None
        try:
            forked, *processes = server.stdout.readline().split()
            assert [is_alive(process) for process in processes] == [True] * 3
            assert list(tmp_path.iterdir())
        finally:
            server.kill()
    try:
        until(lambda: not any(map(is_alive, processes)), "the processes have ended")
        until(lambda: not list(tmp_path.iterdir()), "the files are removed")
    finally:
        os.kill(int(forked), signal.SIGKILL)


def test_cluster_without_rules_does_not_import_local_programs() -> None:
    command = [sys.executable, "-c", WITHOUT_RULES]
    assert (
        subprocess.check_output(command, text=True, cwd=CLONE, env=command_environment(), timeout=WAIT_TIMEOUT)
        == "[]\n"
    )
