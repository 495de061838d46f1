"""Test that a function of `wait_for` cannot make its cluster wait for itself, even without the plugin's isolation."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.handles import run_in_cluster

# This runs in a new process, because isolation never ends once an earlier test has begun it.
SCRIPT = """
import socket
from kubernetes import client, config
from kube32_sim import Cluster

def ask_cluster(_):
    return api.list_namespace(_request_timeout=5).items

def greet_another_server(_):
    with socket.create_connection(listener.getsockname()) as connection:
        return connection.send(b"hello")

for has_tls in (False, True):
    with Cluster(nodes=0, tls_self_signed=has_tls) as cluster, socket.create_server(("127.0.0.1", 0)) as listener:
        api = client.CoreV1Api(config.new_client_from_config(cluster.kubeconfig))
        for connection in ("new", "reused"):
            try:
                cluster.wait_for("namespace/default", ask_cluster)
            except RuntimeError as error:
                print(error)
            cluster.wait_for("namespace/default", greet_another_server)
            assert ask_cluster(None)  # As the error advises, this follows the wait.
"""


@pytest.fixture(scope="module")
def cluster() -> Iterator[Kube32]:
    with Cluster(clock="virtual") as started:
        yield started


@pytest.mark.slow
def test_request_of_a_function_fails_at_once_outside_pytest() -> None:
    result = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr
    assert result.stdout.count("wait_for runs there, and may only read its argument") == 4


def test_second_wait_replaces_a_call_from_a_function(cluster: Kube32) -> None:
    with pytest.raises(RuntimeError, match="give each object its own wait_for"):
        cluster.wait_for("node/esp32-node-01", lambda _: cluster.get("node/esp32-node-02"))
    assert cluster.wait_for("node/esp32-node-01", lambda node: node["status"])
    assert cluster.wait_for("node/esp32-node-02", lambda node: node["status"])


@pytest.mark.parametrize("profiler", [None, lambda *_: None], ids=["none", "profiled"])
def test_wait_leaves_the_profiler_of_the_clusters_thread_as_it_was(cluster: Kube32, profiler: Any) -> None:
    async def replace_profiler(new: Any) -> object:
        old = sys.getprofile()
        sys.setprofile(new)
        return old

    run_in_cluster(cluster, replace_profiler(profiler))
    cluster.wait_for("namespace/default", bool)
    assert run_in_cluster(cluster, replace_profiler(None)) is profiler
