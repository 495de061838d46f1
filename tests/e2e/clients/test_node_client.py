"""Compatibility with the @kubernetes/client-node client."""

import json
import subprocess
from pathlib import Path

import pytest

from kube32_sim.version import KUBERNETES
from tests.support import programs
from tests.support.waiting import WAIT_TIMEOUT

pytestmark = pytest.mark.slow

STEPS = ["version", "list", "patch", "apply", "objects of any kind", "watch", "informer", "delete"]


def run_client_script(kubeconfig: Path, namespace: str) -> None:
    result = subprocess.run(
        [programs.node(), str(programs.NODE_PROJECT / "session.mjs"), str(kubeconfig), namespace],
        check=False,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=WAIT_TIMEOUT,
    )
    assert (result.returncode, result.stderr) == (0, ""), result.stdout + result.stderr
    steps = [json.loads(line) for line in result.stdout.splitlines()]
    assert [step["step"] for step in steps] == STEPS
    assert steps[0]["result"].startswith(KUBERNETES)


def test_node_client_completes_all_operations(full_server, namespace):
    run_client_script(full_server.kubeconfig, namespace)


def test_node_client_works_with_tls_and_token(start_server):
    with start_server("--tls-self-signed", "--reconcile-interval", "100ms") as server:
        run_client_script(server.kubeconfig, "kube-public")
