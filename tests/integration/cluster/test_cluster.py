"""Test the embedded cluster's lifecycle, isolation and virtual clock."""

import asyncio
import logging
import subprocess
import sys
from dataclasses import replace
from importlib.util import find_spec

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.client import DEPLOYMENTS, ENDPOINTS, EVENTS, LEASES, NODES, PODS, SERVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.profile import KUBE32
from kube32_sim.options import ServeOptions
from tests.support import objects
from tests.support.http import Http
from tests.support.node_health import get_ready_status, set_node_fault
from tests.support.objects import DEPLOYMENT, deployment
from tests.support.stores import check_consistency


@pytest.fixture(autouse=True)
def no_warnings(caplog):
    """Fail the test if a warning is logged."""
    yield
    records = [*caplog.get_records("setup"), *caplog.get_records("call"), *caplog.records]
    assert [record.getMessage() for record in records if record.levelno >= logging.WARNING] == []


async def test_deployment_becomes_available_after_clock_advances(virtual_cluster):
    client, clock = virtual_cluster.client, virtual_cluster.clock
    started = clock.now()
    await client.create(DEPLOYMENTS, "default", DEPLOYMENT)
    await clock.advance(30)
    assert clock.now() == started + 30
    pods = (await client.list(PODS, "default")).items
    assert [pod["status"]["phase"] for pod in pods] == ["Running", "Running"]
    assert {pod["spec"]["nodeName"] for pod in pods} == {"esp32-node-01", "esp32-node-02"}
    assert (await client.get(DEPLOYMENTS, "default", "web"))["status"]["availableReplicas"] == 2


async def test_node_leases_renew_only_as_clock_advances(virtual_cluster):
    client, clock = virtual_cluster.client, virtual_cluster.clock
    before = await client.get(LEASES, "kube-node-lease", "esp32-node-01")
    await clock.settle()
    assert await client.get(LEASES, "kube-node-lease", "esp32-node-01") == before
    await clock.advance(3600)
    renewed = (await client.get(LEASES, "kube-node-lease", "esp32-node-01"))["spec"]["renewTime"]
    assert renewed > before["spec"]["renewTime"]
    assert renewed.startswith(("2026-01-01T00:59:5", "2026-01-01T01:00:0"))
    for node in ("esp32-node-01", "esp32-node-02"):
        assert await get_ready_status(virtual_cluster, node) == "True"


async def test_pods_move_off_stopped_node(virtual_cluster):
    client, clock = virtual_cluster.client, virtual_cluster.clock
    await client.create(DEPLOYMENTS, "default", DEPLOYMENT)
    await clock.advance(10)
    await set_node_fault(virtual_cluster, "esp32-node-01", "stopped")
    await clock.advance(60)
    assert await get_ready_status(virtual_cluster, "esp32-node-01") == "Unknown"
    await clock.advance(600)
    pods = (await client.list(PODS, "default")).items
    assert [pod["spec"].get("nodeName") for pod in pods] == ["esp32-node-02", "esp32-node-02"]
    reasons = {event["reason"] for event in (await client.list(EVENTS)).items}
    assert {"NodeNotReady", "Evicted"} <= reasons


async def test_cluster_serves_http_and_releases_port_and_tasks_on_exit():
    async with Engine(ServeOptions(port=0, nodes=1, clock="virtual")) as cluster:
        client = Http(cluster.url)
        nodes = await asyncio.to_thread(client.get, "/api/v1/nodes")
        assert [node["metadata"]["name"] for node in nodes["items"]] == ["esp32-node-01"]
        client.close()
    others = asyncio.all_tasks() - {asyncio.current_task()}
    assert others == set(), others
    with pytest.raises(ConnectionRefusedError):
        await asyncio.to_thread(Http(cluster.url).get, "/api/v1/nodes")


async def run_deployment(cluster, replicas):
    """Create a Deployment once the nodes have started, and return each pod's name, UID and node."""
    await cluster.clock.wait_until_idle()
    await cluster.client.create(DEPLOYMENTS, "default", deployment("web", replicas))
    await cluster.clock.advance(30)
    pods = (await cluster.client.list(PODS, "default")).items
    return [(pod["metadata"]["name"], pod["metadata"]["uid"], pod["spec"]["nodeName"]) for pod in pods]


async def test_clusters_in_one_process_are_isolated():
    options = ServeOptions(port=0, clock="virtual", seed=3)
    async with Engine(options) as alone:
        expected = await run_deployment(alone, 3)
    async with Engine(options) as primary, Engine(options) as other:
        await other.clock.advance(1000)
        first, second = await asyncio.gather(run_deployment(primary, 3), run_deployment(other, 2))
        assert first == expected
        assert len(second) == 2
        assert other.clock.now() - primary.clock.now() == 1000
        await other.client.patch(NODES, "", "esp32-node-01", {"spec": {"unschedulable": True}})
        assert "unschedulable" not in (await primary.client.get(NODES, "", "esp32-node-01"))["spec"]
        check_consistency(primary.store)
        check_consistency(other.store)


async def test_concurrent_clusters_use_their_own_options():
    bare = {"profile": "kubernetes", "nodes": 0, "controllers": "none", "service_cluster_ip_range": "10.7.0.0/24"}
    async with Engine(clock="virtual") as full, Engine(clock="virtual", **bare) as other:
        body = objects.service("s", {"a": "b"})
        assert (await full.client.create(SERVICES, "default", body))["spec"]["clusterIP"].startswith("10.96.")
        assert (await other.client.create(SERVICES, "default", body))["spec"]["clusterIP"].startswith("10.7.0.")
        node = {"metadata": {"name": "n"}}
        tainted = [(await c.client.create(NODES, "", node))["spec"].get("taints") for c in (full, other)]
        assert tainted == [None, [{"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]]
        pod = objects.pod("p")
        assert (await full.client.create(PODS, "default", pod))["spec"]["nodeName"].startswith("esp32-node-")
        assert "nodeName" not in (await other.client.create(PODS, "default", pod))["spec"]
        assert list(map(get_name, (await full.client.list(ENDPOINTS, "default")).items)) == ["kubernetes", "s"]
        assert list(map(get_name, (await other.client.list(ENDPOINTS, "default")).items)) == ["kubernetes"]
        with pytest.raises(ApiError, match="not support"):
            await full.client.create(ENDPOINTS, "default", {"metadata": {"name": "e"}})
        await other.client.create(ENDPOINTS, "default", {"metadata": {"name": "e"}})


async def test_failed_start_leaks_no_tasks():
    async with Engine(ServeOptions(port=0, nodes=0, controllers="none")) as first:
        before = asyncio.all_tasks()
        with pytest.raises(OSError, match="address already in use"):
            await Engine(ServeOptions(port=first.port, nodes=2)).start()
        assert asyncio.all_tasks() == before
        assert (await first.client.list(NODES)).items == []


async def test_stop_is_idempotent():
    cluster = Engine(ServeOptions(port=0, nodes=1, clock="virtual"))
    await cluster.start()
    await cluster.stop()
    await cluster.stop()


START_SCRIPT = """
import asyncio, sys
from kube32_sim.cluster.engine import Engine

async def start():
    async with Engine(nodes=1, clock="virtual"):
        print(*sys.modules)

asyncio.run(start())
"""
LAZY_MODULES = {
    "kube32_sim.apis.cel",
    "kube32_sim.apis.apiextensions.version",
    "kube32_sim.apiserver.admission.policy.compiled",
    "kube32_sim.apis.admissionregistration.expressions",
    "kube32_sim.apis.apiextensions.structural",
    "kube32_sim.apis.apiextensions.validation",
    *("cel_expr_python", "cryptography", "google.protobuf", "jwt", "prometheus_client", "re2", "rich", "tzdata"),
    "kube32_sim.kubelet.linux",
    "kube32_sim.scheduler.kestrel",
    "kube32_controllers.upstream",
}
"""Modules that load on first use of custom resources, policies, patterns, tokens, Kestrel or the other profile."""


def test_startup_does_not_import_lazy_modules():
    result = subprocess.run([sys.executable, "-c", START_SCRIPT], check=True, capture_output=True, text=True)
    loaded = set(result.stdout.split())
    assert "kube32_sim.apis.rbac.authorizer" in loaded
    assert all(map(find_spec, LAZY_MODULES))
    assert loaded & LAZY_MODULES == set()


def test_scheduler_profile_overrides_only_the_algorithm():
    profile = Engine(scheduler_profile="kestrel").profile
    assert profile.scheduler == "kestrel"
    assert replace(profile, scheduler=KUBE32.scheduler) == Engine().profile
