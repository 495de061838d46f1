"""Test what local programs need, cost and leave behind, in a separate Python process."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.support.local_programs import is_alive
from tests.support.servers import CLONE, command_environment, run_to_completion
from tests.support.waiting import WAIT_TIMEOUT, until

# Like `multiprocessing`, it forks a child that outlives it and inherits the sockets to the supervisors.
SERVER = """
import os, signal, sys
from kube32_sim import Cluster
from tests.support.local_programs import FAMILY, IMAGE, build_local_pod
from tests.support.waiting import until

with Cluster(tls_self_signed=True, clock="virtual", kubeconfig=sys.argv[1]) as cluster:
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
# The user 1000 of a new user namespace has no capabilities, but can read the same files as whoever runs the tests.
AS_UNPRIVILEGED_USER = ["unshare", "--map-user=1000", "--map-group=1000"]
# The limit belongs to the outer of two new user namespaces, so it does not affect the host. The inner one uses it up.
WITH_ONE_NAMESPACE_LEFT = [
    "unshare",
    "--map-root-user",
    "sh",
    "-ec",
    'echo 1 >/proc/sys/user/max_user_namespaces; exec "$@"',
    "sh",
]
LOCAL_TESTS = "tests/integration/kubelet/local"


def assert_tests_pass(prefix: list[str], directory: Path, markers: str) -> None:
    command = [*prefix, sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", f"--basetemp={directory}/t"]
    run_to_completion([*command, "-m", markers, "-k", "not etcd", LOCAL_TESTS])


@pytest.mark.slow
def test_local_programs_need_no_privileges(tmp_path: Path) -> None:
    assert_tests_pass(AS_UNPRIVILEGED_USER, tmp_path, markers="")


@pytest.mark.slow
def test_local_programs_run_where_namespaces_are_forbidden(tmp_path: Path) -> None:
    prefix = [*WITH_ONE_NAMESPACE_LEFT, *AS_UNPRIVILEGED_USER]
    assert subprocess.run([*prefix, "unshare", "--user", "true"], capture_output=True, check=False).returncode != 0
    assert_tests_pass(prefix, tmp_path, markers="not slow")


@pytest.mark.parametrize("with_supervisors", [False, True])
def test_nothing_survives_a_server_that_gets_sigkill(tmp_path: Path, tmp_path_factory, with_supervisors: bool) -> None:
    command = [sys.executable, "-W", "ignore", "-c", SERVER, tmp_path_factory.mktemp("kube") / "config"]
    environment = command_environment(TMPDIR=str(tmp_path))
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=CLONE, env=environment) as server:
        assert server.stdout is not None
        try:
            forked, *processes = server.stdout.readline().split()
            assert [is_alive(process) for process in processes] == [True] * 3
            assert list(tmp_path.iterdir())
            if with_supervisors:
                server.send_signal(signal.SIGSTOP)  # It must not get the chance to clean up after them.
                for child in psutil.Process(server.pid).children():
                    if child.pid != int(forked):
                        child.kill()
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
