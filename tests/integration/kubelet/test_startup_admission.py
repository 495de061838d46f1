"""The server starts even if admission rejects kubelet writes. Kubelets log the reason and retry."""

import asyncio
import logging
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import forbidden
from kube32_sim.client import NODES, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.local_kubelets import LocalKubelets
from kube32_sim.kubelet import process
from kube32_sim.kubelet.kubelet import Kubelet
from kube32_sim.options import HeartbeatConfig
from tests.support.etcd import Etcd
from tests.support.loop_time import pace_event_loop
from tests.support.node_health import get_renew_time
from tests.support.policies import binding, policy
from tests.support.restart import RestartableCluster
from tests.support.waiting import WAIT_TIMEOUT, eventually
from tests.support.webhook import VALIDATING, WebhookServer, rule

POLICIES = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicies")
BINDINGS = Resource("admissionregistration.k8s.io", "v1", "validatingadmissionpolicybindings")
NODE_WRITES = rule(["nodes", "nodes/status"], ["UPDATE"])
LEASE_WRITES = rule(["leases"], ["CREATE", "UPDATE"], "coordination.k8s.io")
EVERYTHING = rule(["*/*"], ["*"], "*", "*")


async def add_unreachable_webhook(cluster: Engine, webhook_rule: dict[str, Any]) -> None:
    hook = {
        "name": "away.example.com",
        "clientConfig": {"url": "https://127.0.0.1:1/x"},
        "rules": [webhook_rule],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    await cluster.client.create(VALIDATING, "", {"metadata": {"name": "away"}, "webhooks": [hook]})


def registration_warnings(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [text for record in caplog.records if "not registered yet" in (text := record.getMessage())]


@pytest.mark.sample(1)
@pytest.mark.parametrize("webhook_rule", [NODE_WRITES, LEASE_WRITES, EVERYTHING], ids=["nodes", "leases", "everything"])
async def test_unreachable_webhook_does_not_block_startup(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, webhook_rule: dict[str, Any]
) -> None:
    pace_event_loop()
    async with RestartableCluster(tmp_path, nodes=2, clock="real") as server:
        await add_unreachable_webhook(server.cluster, webhook_rule)
        async with asyncio.timeout(WAIT_TIMEOUT):
            cluster = await server.restart()
        (line,) = registration_warnings(caplog)
        assert line.startswith("2 of 2 nodes are not registered yet and will retry: esp32-node-01: ")
        assert "away.example.com" in line
        (local,) = (part for part in cluster._stop_stack if isinstance(part, LocalKubelets))
        kubelets = list(local._kubelets._kubelets.values())
        assert not any(kubelet.registered.is_set() for kubelet in kubelets)
        await cluster.client.delete(VALIDATING, "", "away")
        await eventually(lambda: all(kubelet.registered.is_set() for kubelet in kubelets), "all nodes are registered")


async def test_denying_policy_does_not_block_startup(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with RestartableCluster(tmp_path, nodes=1) as server:
        client = server.cluster.client
        await client.create(POLICIES, "", policy({"expression": "false", "message": "not now"}, rules=[NODE_WRITES]))
        await client.create(BINDINGS, "", binding(name="never"))
        async with asyncio.timeout(WAIT_TIMEOUT):
            cluster = await server.restart()
        (line,) = registration_warnings(caplog)
        assert "not now" in line
        await cluster.client.delete(BINDINGS, "", "never")
        before = await get_renew_time(cluster, "esp32-node-01")
        await cluster.advance("20s")
        assert await get_renew_time(cluster, "esp32-node-01") > before


async def test_hanging_webhook_does_not_block_startup(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(process, "REGISTRATION_TIMEOUT", 0.1)
    release = asyncio.Event()

    async def admit(_: Any) -> dict[str, Any]:
        await release.wait()
        return {"allowed": True}

    async with WebhookServer().serving() as hook, RestartableCluster(tmp_path, nodes=2, clock="real") as server:
        await hook.configure(server.cluster, VALIDATING, "silent", NODE_WRITES, handler=admit, timeoutSeconds=30)
        async with asyncio.timeout(WAIT_TIMEOUT):
            await server.restart()
        assert registration_warnings(caplog) == [
            "2 of 2 nodes are not registered yet and will retry: esp32-node-01: no response yet",
        ]
        release.set()


async def test_registration_warning_names_the_rejected_node(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def register(kubelet: Kubelet, mode: str) -> None:
        if kubelet.name == "esp32-node-02":
            raise forbidden("", "nodes", kubelet.name, "not now")
        kubelet.registration_attempted.set()  # Let the server start without a response.
        await asyncio.Event().wait()

    monkeypatch.setattr(Kubelet, "_register", register)
    async with Engine(port=0, nodes=2, clock="real"):
        (line,) = registration_warnings(caplog)
    assert line.endswith('will retry: esp32-node-02: nodes "esp32-node-02" is forbidden: not now')


@pytest.mark.slow
async def test_rejected_registration_does_not_block_leadership(etcd: Etcd, caplog: pytest.LogCaptureFixture) -> None:
    options: dict[str, Any] = {"port": 0, "clock": "real", "store": f"{etcd.url}/refused"}
    caplog.set_level(logging.INFO)
    async with Engine(nodes=0, **options) as cluster:
        await add_unreachable_webhook(cluster, rule(["nodes", "nodes/status"], ["CREATE", "UPDATE"]))
    async with Engine(nodes=1, **options) as cluster:
        await eventually(lambda: bool(registration_warnings(caplog)), "the rejection is logged")
        assert cluster.loops.candidate is not None
        assert cluster.loops.candidate.elector.is_leader
        await cluster.client.delete(VALIDATING, "", "away")
        nodes = ("", "nodes")
        await eventually(lambda: cluster.store.count(nodes) == 1, "the node is registered")
    assert [line.partition(":")[0] for line in registration_warnings(caplog)] == [
        "1 of 1 nodes are not registered yet and will retry"
    ]


async def test_external_kubelet_retries_rejected_registration(caplog: pytest.LogCaptureFixture) -> None:
    async with Engine(nodes=0, clock="real") as cluster:
        await add_unreachable_webhook(cluster, rule(["nodes"], ["CREATE"]))
        kubelets = asyncio.create_task(process.run_kubelets([cluster.access], ["desk"], "esp32-s3", HeartbeatConfig()))
        await eventually(lambda: bool(registration_warnings(caplog)), "the rejection is logged")
        await cluster.client.delete(VALIDATING, "", "away")
        await eventually(lambda: cluster.store.count(("", "nodes")) == 1, "the node is registered")
        kubelets.cancel()
        await asyncio.gather(kubelets, return_exceptions=True)
    (line,) = registration_warnings(caplog)
    assert "desk: " in line
    assert "away.example.com" in line


async def test_nodes_register_before_startup_completes_without_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    pace_event_loop()
    async with RestartableCluster(tmp_path, nodes=50, clock="real") as server:
        assert len((await server.cluster.client.list(NODES)).items) == 50
    assert registration_warnings(caplog) == []
