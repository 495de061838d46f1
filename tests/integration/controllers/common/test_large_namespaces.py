"""Check that no event loop iteration decodes all pods of a large namespace."""

from contextlib import asynccontextmanager

import pytest
from kube32_controllers.common import namespace as namespace_controller

from kube32_sim.apiserver.admission.plugins import pod_security
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client import (
    AUTOSCALERS,
    BUDGETS,
    CONFIG_MAPS,
    DEPLOYMENTS,
    ENDPOINTS,
    NAMESPACES,
    PODS,
    QUOTAS,
    REPLICA_SETS,
    ROLE_BINDINGS,
    ROLES,
    SERVICES,
    Resource,
)
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.batches import run_in_small_steps
from tests.support.objects import namespaced_config_map
from tests.support.snapshots import load_objects, owner_reference

COUNT = 700
LABELS = {"app": "web"}
TERMINATING = {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}


def ready_pod(number, **metadata):
    address = f"10.1.{number // 250}.{number % 250 + 1}"
    status = {"phase": "Running", "podIP": address, "conditions": [{"type": "Ready", "status": "True"}]}
    pod = objects.named_pod(f"web-{number}", nodeName="missing") | {"status": status}
    return objects.with_metadata(pod, namespace="large", labels=LABELS, **metadata)


@asynccontextmanager
async def large_namespace(profile="kubernetes", others=(), **metadata):
    """Yield a cluster whose namespace `large` contains `others` and COUNT ready pods on a node that does not exist."""
    pods = [ready_pod(number, **metadata) for number in range(COUNT)]
    controllers = "*,-scheduler,-pod-garbage-collector"
    async with Engine(profile=profile, nodes=0, clock="virtual", controllers=controllers) as cluster:
        await load_objects(cluster, [*others, *pods], {"complete": True, "foreign": False, "profile": profile})
        await cluster.settle()
        yield cluster


async def create(cluster, resource, wait=0, **fields):
    await run_in_small_steps(
        cluster, cluster.client.create(resource, "large", {"metadata": {"name": "web"}, **fields}), wait
    )


async def read(cluster, resource):
    return await run_in_small_steps(cluster, cluster.client.get(resource, "large", "web"))


@pytest.mark.slow
@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_quota_budget_and_service_follow_a_large_set_of_pods(profile):
    async def read_counts():
        return (
            int((await read(cluster, QUOTAS))["status"]["used"]["pods"]),
            (await read(cluster, BUDGETS))["status"]["currentHealthy"],
            len((await read(cluster, ENDPOINTS))["subsets"][0]["addresses"]),
        )

    async with large_namespace(profile) as cluster:
        await create(cluster, QUOTAS, spec={"hard": {"pods": "1k"}})
        await create(cluster, BUDGETS, spec={"minAvailable": 1, "selector": {"matchLabels": LABELS}})
        await create(cluster, SERVICES, spec={"selector": LABELS, "ports": [{"port": 80}]})
        assert await read_counts() == (COUNT, COUNT, COUNT)
        await run_in_small_steps(
            cluster, cluster.client.delete(PODS, "large", "web-7", options={"gracePeriodSeconds": 0})
        )
        await create(cluster, PODS, spec=objects.pod_spec())
        assert await read_counts() == (COUNT, COUNT - 1, COUNT - 1)


async def test_autoscaler_reads_pods_in_batches():
    async with large_namespace() as cluster:
        await create(cluster, DEPLOYMENTS, spec=objects.deployment("web", paused=True)["spec"])
        target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
        await create(cluster, AUTOSCALERS, wait=20, spec={"scaleTargetRef": target, "maxReplicas": 2})
        assert (await read(cluster, AUTOSCALERS))["status"]["conditions"][-1]["reason"] == "FailedGetResourceMetric"


async def test_role_that_creates_secrets_reads_pods_in_batches():
    async with large_namespace() as cluster:
        await create(cluster, ROLES, rules=[{"apiGroups": [""], "resources": ["secrets"], "verbs": ["create"]}])
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "web"}
        await create(cluster, ROLE_BINDINGS, roleRef=role, subjects=[{"kind": "ServiceAccount", "name": "web"}])


async def test_requests_about_all_pods_decode_few_at_a_time(monkeypatch):
    monkeypatch.setattr(pod_security, "MAX_CHECKED_PODS", 100)
    async with large_namespace() as cluster, HttpClient(cluster.access) as client:
        level = {"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "baseline"}}}
        await run_in_small_steps(cluster, client.patch(NAMESPACES, "", "large", level))
        await run_in_small_steps(cluster, client.list(Resource("metrics.k8s.io", "v1beta1", "pods")))


async def test_pod_security_checks_one_pod_of_each_owner_first(monkeypatch):
    monkeypatch.setattr(pod_security, "MAX_CHECKED_PODS", 2)
    violating = objects.with_metadata(objects.named_pod("zeta", hostPID=True), namespace="large")
    others = [namespaced_config_map("root", "large", uid="u0"), violating]
    async with large_namespace(others=others, ownerReferences=[owner_reference("root", "u0")]) as cluster:
        request = WriteRequest(cluster.registry.table.get_by_group_resource(("", "namespaces")), "", "large")
        namespace = cluster.registry.get(request).copy()
        namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] = "baseline"
        warnings = []
        await cluster.registry.update(request._replace(warn=warnings.extend), namespace)
        assert warnings[-1] == "zeta: host namespaces"


async def test_namespace_controller_counts_finalizers_in_batches(monkeypatch):
    monkeypatch.setattr(namespace_controller, "DELETE_BATCH_SIZE", 100)
    # Like upstream, the `kubernetes` profile reports no finalizers while pods remain.
    async with large_namespace("kube32", finalizers=["example.com/f"], **TERMINATING) as cluster:
        await run_in_small_steps(cluster, cluster.client.delete(NAMESPACES, "", "large"), wait=10)
        conditions = (await cluster.client.get(NAMESPACES, "", "large"))["status"]["conditions"]
        assert conditions[-1]["message"].endswith(f"example.com/f in {COUNT} resource instances")


@pytest.mark.parametrize("blocking", [False, True])
async def test_foreground_deletion_does_not_decode_terminating_dependents(blocking):
    owners = [
        namespaced_config_map("root", "large", uid="u0"),
        namespaced_config_map("web", "large", uid="u1", ownerReferences=[owner_reference("root", "u0")]),
    ]
    references = [owner_reference("web", "u1") | {"blockOwnerDeletion": blocking}]
    async with large_namespace(others=owners, ownerReferences=references, **TERMINATING) as cluster:
        options = {"propagationPolicy": "Foreground"}
        await run_in_small_steps(cluster, cluster.client.delete(CONFIG_MAPS, "large", "web", options=options))
        assert (cluster.store.get_by_uid("u1") is not None) is blocking


async def test_scaling_down_reads_pods_of_sibling_replica_sets_in_batches():
    def build_replica_set(name, replicas):
        parent = owner_reference("root", "u0") | {"controller": True}
        metadata = {"name": name, "namespace": "large", "uid": name, "ownerReferences": [parent]}
        return objects.replica_set(name, replicas) | {
            "apiVersion": "apps/v1",
            "kind": "ReplicaSet",
            "metadata": metadata,
        }

    others = [
        namespaced_config_map("root", "large", uid="u0"),
        build_replica_set("web", COUNT),
        build_replica_set("old", 2),
    ]
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "web", "controller": True}
    async with large_namespace(others=others, ownerReferences=[owner]) as cluster:
        assert len(cluster.store.list_by_owner("old")) == 2
        await run_in_small_steps(cluster, cluster.client.patch(REPLICA_SETS, "large", "old", {"spec": {"replicas": 1}}))
        assert len(cluster.store.list_by_owner("old")) == 1
