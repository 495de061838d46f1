"""Tests for the controller that maintains the status of ResourceQuotas."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from kube32_controllers.common import resource_quota
from kube32_controllers.common.resource_quota import ResourceQuotaController, reconcile_quota

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.core.quota_usage import get_usage_summarizer
from kube32_sim.client import DEPLOYMENTS, PODS, QUOTAS, SERVICES
from kube32_sim.client.runtime.controller import ReconcileResult
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from kube32_sim.storage.memory import MemoryStore
from tests.support import objects

CLAIMS = ("", "persistentvolumeclaims")


def quota(status=None, hard=None, **spec):
    metadata = {"name": "q", "namespace": "ns", "uid": "u", "resourceVersion": "7"}
    return {"metadata": metadata, "spec": {"hard": hard or {"pods": "4"}, **spec}, "status": status or {}}


def pod_using(cpu="100m", memory="1Mi", phase="Running", **status):
    resources = {"requests": {"cpu": cpu, "memory": memory}, "limits": {"cpu": "1"}}
    spec = {"containers": [{"name": "c", "resources": resources}]}
    return objects.pod("p", spec=spec, status={"phase": phase, **status})


def compute_usage(hard, objects, **spec):
    usages = {key: list(map(get_usage_summarizer(key), items)) for key, items in objects.items()}
    (update,) = reconcile_quota(quota(hard=hard, **spec), usages, 0.0).actions
    assert (update.resource, update.namespace, update.subresource) == (QUOTAS, "ns", "status")
    assert update.obj["status"]["hard"] == hard
    return update.obj["status"].get("used", {})


def test_usage_sums_unfinished_pods():
    pods = {("", "pods"): [pod_using(), pod_using("1", "2Mi"), pod_using("7", phase="Succeeded")]}
    hard = dict.fromkeys(("pods", "count/pods", "cpu", "requests.cpu", "memory", "limits.cpu", "limits.memory"), "9")
    assert compute_usage(hard, pods) == {
        "pods": "2",
        "count/pods": "3",
        "cpu": "1100m",
        "requests.cpu": "1100m",
        "memory": "3Mi",
        "limits.cpu": "2",
        "limits.memory": "0",
    }


def test_usage_counts_services_claims_and_generic_objects():
    services = [
        {"metadata": {"name": "a"}, "spec": {"type": "LoadBalancer", "ports": [{}, {}]}},
        {"metadata": {"name": "b"}, "spec": {"type": "ClusterIP", "ports": [{}]}},
    ]
    fast = "fast.storageclass.storage.k8s.io/"
    claim = {"storageClassName": "fast", "resources": {"requests": {"storage": "3Gi"}}}
    plain = {"resources": {"requests": {"storage": "1Gi"}}}
    objects = {
        ("", "services"): services,
        CLAIMS: [{"metadata": {"name": name}, "spec": spec} for name, spec in (("a", claim), ("b", plain))],
        ("apps", "deployments"): [{"metadata": {"name": "a"}}],
    }
    expected = {
        "services": "2",
        "services.loadbalancers": "1",
        "services.nodeports": "2",
        "persistentvolumeclaims": "2",
        "requests.storage": "4Gi",
        f"{fast}persistentvolumeclaims": "1",
        f"{fast}requests.storage": "3Gi",
        "count/deployments.apps": "1",
    }
    assert compute_usage(dict.fromkeys(expected, "9"), objects) == expected


def test_usage_respects_scopes_and_skips_unknown_resources():
    pods = {("", "pods"): [pod_using(qosClass="BestEffort"), pod_using(qosClass="Burstable")]}
    assert compute_usage({"pods": "9"}, pods, scopes=["BestEffort"]) == {"pods": "1"}
    assert compute_usage({"count/tales.example.com": "9", "wishes": "3"}, {}) == {}


def test_unchanged_status_is_not_written():
    done = {"hard": {"pods": "4"}, "used": {"pods": "0"}}
    assert reconcile_quota(quota(done), {("", "pods"): []}, 0.0) == ReconcileResult()
    assert reconcile_quota(quota(done, {"pods": "5"}), {("", "pods"): []}, 0.0) != ReconcileResult()


def test_only_usage_changes_enqueue_quota():
    controller = ResourceQuotaController(MemoryStore(build_builtin_table(), VirtualClock()), build_builtin_table())

    def stored(obj, namespace="ns", group_resource=("", "pods")):
        name = obj["metadata"]["name"]
        return SimpleNamespace(group_resource=group_resource, namespace=namespace, name=name, get_object=lambda: obj)

    def keys(kind, now, before=None):
        return list(controller.map_event_to_keys(SimpleNamespace(type=kind, stored=now, previous=before)))

    assert keys("ADDED", stored(pod_using())) == []
    assert keys("ADDED", stored(quota(), group_resource=("", "resourcequotas"))) == ["ns/q"]
    assert keys("ADDED", stored(pod_using())) == ["ns/q"]
    assert keys("ADDED", stored(pod_using(), "other")) == []
    assert keys("MODIFIED", stored(pod_using("2", phase="Pending")), stored(pod_using("1"))) == []
    assert keys("MODIFIED", stored(pod_using(phase="Failed")), stored(pod_using())) == ["ns/q"]
    assert keys("DELETED", stored(pod_using()), stored(pod_using())) == ["ns/q"]
    assert keys("DELETED", stored(pod_using(phase="Failed")), stored(pod_using(phase="Failed"))) == []
    assert keys("ADDED", stored({"metadata": {"name": "s"}}, group_resource=("", "services"))) == []
    assert keys("DELETED", stored(quota(), group_resource=("", "resourcequotas"))) == []
    assert keys("ADDED", stored(pod_using())) == []


def quota_manifest(hard):
    return {"metadata": {"name": "q"}, "spec": {"hard": hard}}


async def test_status_tracks_created_and_deleted_objects(virtual_cluster):
    client, clock = virtual_cluster.client, virtual_cluster.clock

    async def get_status():
        await clock.settle()
        return (await client.get(QUOTAS, "default", "q"))["status"]

    hard = {"pods": "4", "services": "5", "count/deployments.apps": "1", "limits.cpu": "2"}
    await client.create(QUOTAS, "default", quota_manifest(hard))
    assert await get_status() == {
        "hard": hard,
        "used": {"pods": "0", "services": "1", "count/deployments.apps": "0", "limits.cpu": "0"},
    }
    template = objects.pod_template("web", containers=[objects.container(resources={"limits": {"cpu": "250m"}})])
    await client.create(DEPLOYMENTS, "default", objects.deployment("web", 3, template=template))
    await clock.advance(30)
    expected = {"pods": "3", "services": "1", "count/deployments.apps": "1", "limits.cpu": "750m"}
    assert (await get_status())["used"] == expected
    await client.delete(SERVICES, "default", "kubernetes")
    assert (await get_status())["used"] == expected | {"services": "0"}
    await client.delete(DEPLOYMENTS, "default", "web")
    await clock.advance(60)
    assert (await client.list(PODS, "default")).items == []
    assert (await get_status())["used"] == dict.fromkeys(expected, "0")
    await client.patch(QUOTAS, "default", "q", {"spec": {"hard": {"pods": "9", "services": None}}})
    assert (await get_status())["hard"] == {"pods": "9", "count/deployments.apps": "1", "limits.cpu": "2"}
    before = (await client.get(QUOTAS, "default", "q"))["metadata"]["resourceVersion"]
    await clock.advance(600)
    assert (await client.get(QUOTAS, "default", "q"))["metadata"]["resourceVersion"] == before


async def test_terminating_pod_causes_a_recount_only_if_it_stops_counting_first(monkeypatch):
    recounts = Mock(wraps=reconcile_quota)
    monkeypatch.setattr(resource_quota, "reconcile_quota", recounts)
    async with Engine(nodes=0, clock="virtual", profile="kubernetes", controllers="resourcequota") as cluster:
        client = cluster.client
        await client.create(QUOTAS, "default", quota_manifest({"pods": "9"}))
        for name in ("slow", "slower", "fast"):
            await client.create(PODS, "default", objects.pod(name, spec={"nodeName": "lost"}))

        async def count_recounts_of_deletion(name, grace_period):
            await cluster.settle()
            recounts.reset_mock()
            await client.delete(PODS, "default", name, options={"gracePeriodSeconds": grace_period})
            await cluster.settle()
            return recounts.call_count

        assert await count_recounts_of_deletion("slow", 20) == 1
        assert await count_recounts_of_deletion("slower", 30) == 0
        assert await count_recounts_of_deletion("fast", 10) == 1
        for used in ("2", "1", "0"):  # A pod counts for twice its grace period.
            await cluster.advance(20)
            assert (await client.get(QUOTAS, "default", "q"))["status"]["used"] == {"pods": used}


@pytest.mark.parametrize(("controllers", "filled"), [("none", False), ("namespace", True)])
async def test_controller_runs_unless_all_controllers_are_disabled(controllers, filled):
    async with Engine(ServeOptions(port=0, nodes=0, clock="virtual", controllers=controllers)) as cluster:
        for name in ("q", "empty"):
            obj = quota_manifest({"pods": "1"} if name == "q" else {}) | {"metadata": {"name": name}}
            await cluster.client.create(QUOTAS, "default", obj)
        await cluster.clock.advance(60)
        stored_quota = await cluster.client.get(QUOTAS, "default", "q")
        assert bool(stored_quota.get("status")) is filled
        assert not (await cluster.client.get(QUOTAS, "default", "empty")).get("status")
