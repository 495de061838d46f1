"""Reproduce the messages that docs/troubleshooting.md quotes. test_walkthroughs.py runs the page's commands."""

import shlex
import socket
from pathlib import Path

import pytest

from kube32_sim import Cluster
from tests.support.documents import Page, blocks, find_missing_lines, run, user_environment

pytestmark = pytest.mark.slow

PROBE = """
import pytest
from kubernetes import client, config

def test_probe():
    try:
        config.load_kube_config()
        client.CoreV1Api().list_node()
    except Exception:
        pytest.skip("no cluster")
"""
MISTAKES = """
import asyncio
import urllib.request
import pytest
from kubernetes import client, config

SPEC = {"restartPolicy": "Never", "containers": [{"name": "etl", "image": "etl:1", "command": ["python", "etl.py"]}]}
POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "etl"}, "spec": SPEC}

def test_client_without_configuration():
    client.CoreV1Api(client.ApiClient(client.Configuration())).list_node()

def test_client_with_in_cluster_configuration():
    config.load_incluster_config()

def test_client_that_speaks_https(kube32):
    urllib.request.urlopen(f"https://127.0.0.1:{kube32.port}")

@pytest.mark.kube32(profile="kubernetes")
def test_behavior_that_does_not_match(kube32):
    kube32.set_behavior(image="etl", exit_code=0)
    kube32.apply(POD)
    kube32.advance("10s")
    assert kube32.get("pod/etl")["status"]["phase"] == "Succeeded"

@pytest.mark.kube32(profile="kubernetes", clock="virtual")
def test_polling_on_virtual_clock(kube32):
    kube32.apply(POD)
    api = client.CoreV1Api(config.new_client_from_config())
    assert "Running" in [api.read_namespaced_pod("etl", "default").status.phase for _ in range(3)]

@pytest.mark.kube32(pod_start_latency="1m")
def test_polling_without_pauses(kube32):
    kube32.apply(POD | {"metadata": {"name": "led"}})
    api = client.CoreV1Api(config.new_client_from_config())
    assert "Running" in [api.read_namespaced_pod("led", "default").status.phase for _ in range(30)]

@pytest.fixture(scope="module")
def shared(kube32): ...

def test_fixture_of_a_module(shared): ...

def test_loop_over_volumes(kube32):
    kube32.apply(POD)
    pod = client.CoreV1Api(config.new_client_from_config()).read_namespaced_pod("etl", "default")
    assert [volume.name for volume in pod.spec.volumes] == []

def test_asynchronous_election(kube32):
    from kubernetes import aio
    from kubernetes.aio.leaderelection import electionconfig, leaderelection
    from kubernetes.aio.leaderelection.resourcelock.leaselock import LeaseLock

    async def main():
        async with aio.client.ApiClient(aio.client.Configuration(host=kube32.url)) as api:
            async def do_nothing(): ...
            settings = electionconfig.Config(LeaseLock("app", "default", "me", api), 15, 10, 2, do_nothing, do_nothing)
            await asyncio.wait_for(leaderelection.LeaderElection(settings).run(), 60)
    asyncio.run(main())

@pytest.mark.kube32(clock="virtual")
def test_blocking_wait_in_coroutine(kube32):
    async def main():
        task = asyncio.create_task(kube32.aio.apply(POD))
        kube32.wait_for("pod/etl", "create", timeout="1s")
    asyncio.run(main())

@pytest.mark.kube32(nodes=0, clock="virtual")
def test_kubelet_that_only_renews_its_lease(kube32):
    api = config.new_client_from_config()
    status = {"capacity": {"memory": "256Ki"}, "conditions": [{"type": "Ready", "status": "True"}]}
    client.CoreV1Api(api).create_node({"metadata": {"name": "desk"}, "status": status})
    for pause in ("1m", "5s", "5s"):
        lease = {"metadata": {"name": "desk"}, "spec": {"leaseDurationSeconds": 15}}
        client.CoordinationV1Api(api).replace_namespaced_lease("desk", "kube-node-lease", lease)
        kube32.advance(pause)

@pytest.mark.kube32(nodes=0, clock="virtual")
def test_node_without_a_lease(kube32):
    kube32.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "desk"}})
    kube32.wait_for("node/desk", "condition=Ready")

@pytest.mark.kube32(nodes=0, clock="virtual")
def test_advance_outlasts_a_lease(kube32):
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "desk"}}
    kube32.create(lease, namespace="kube-node-lease")
    kube32.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "desk"}})
    kube32.advance("1m")
    kube32.wait_for("node/desk", "condition=Ready")
"""


def test_quoted_messages_are_real(tmp_path: Path) -> None:
    environment = user_environment(tmp_path, tmp_path / "none") | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    environment.pop("KUBERNETES_SERVICE_HOST", None)
    (tmp_path / "test_mistakes.py").write_text(MISTAKES, encoding="utf-8")
    (tmp_path / "test_fixture.py").write_text("def test_fixture(kube32): ...", encoding="utf-8")
    (tmp_path / "test_probe.py").write_text(PROBE, encoding="utf-8")
    failing_pytest = "cd; ! python -m pytest --tb=short --basetemp=temp"

    output = run(f"{failing_pytest} test_fixture.py", environment)
    output += run(f"{failing_pytest} -p kube32_sim.testing.plugin test_mistakes.py", environment)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        output += run(f"! python3 run.py serve --port {listener.getsockname()[1]}", environment)
    with Cluster(nodes=0) as first:
        output += run(f"! python3 run.py serve --port 0 --kubeconfig {shlex.quote(str(first.kubeconfig))}", environment)
        with_cluster = environment | {"KUBECONFIG": str(first.kubeconfig)}
        output += run(f"{failing_pytest} -p kube32_sim.testing.plugin test_probe.py", with_cluster)

    quotes = "".join(blocks(Page("docs/troubleshooting.md").text, "text"))
    assert find_missing_lines(quotes, output) == [], output
