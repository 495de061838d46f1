"""Test taints, eviction and kubelets under the `kubernetes` profile."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from kube32_controllers.upstream.node_zones import ZoneRateLimiter

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS, FAULT, RUNS_AS
from kube32_sim.client import (
    CLAIMS,
    CLUSTER_ROLE_BINDINGS,
    CLUSTER_ROLES,
    CONFIG_MAPS,
    DEPLOYMENTS,
    EVENTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    QUOTAS,
    ROLE_BINDINGS,
    ROLES,
    SERVICE_ACCOUNTS,
    Resource,
)
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.kubelet.pods.missing_objects import CERTIFICATES
from tests.support.objects import claim_manifest, config_map, container, deployment, job, node, pod, pod_template


@pytest_asyncio.fixture
async def cluster() -> AsyncIterator[Cluster]:
    async with Cluster(profile="kubernetes", clock="virtual") as started:
        await started.settle()
        yield started


async def patch_node(cluster: Cluster, name: str = "linux-0", **patch: Any) -> None:
    await cluster.client.patch(NODES, "", name, patch, subresource="status" if "status" in patch else "")
    await cluster.settle()


async def taints(cluster: Cluster, name: str = "linux-0") -> set[str]:
    spec = (await cluster.client.get(NODES, "", name))["spec"]
    return {f"{taint['key'].removeprefix('node.kubernetes.io/')}:{taint['effect']}" for taint in spec.get("taints", ())}


async def pods(cluster: Cluster, selector: str = "") -> dict[str, JsonObject]:
    return {item["metadata"]["name"]: item for item in (await cluster.client.list(PODS, field_selector=selector)).items}


async def start_with_volume(
    cluster: Cluster, volume: JsonObject, name: str = "p", account: str = "default"
) -> JsonObject:
    spec = {
        "nodeName": "linux-0",
        "serviceAccountName": account,
        "volumes": [{"name": "v", **volume}],
        "containers": [container(volumeMounts=[{"name": "v", "mountPath": "/v"}])],
    }
    await cluster.client.create(PODS, "default", pod(name, spec=spec))
    await cluster.advance(1)
    return dict((await pods(cluster))[name]["status"])


async def test_taints_follow_conditions_and_cordoning(cluster: Cluster) -> None:
    conditions = [{"type": "Ready", "status": "False"}, {"type": "DiskPressure", "status": "True"}]
    await cluster.client.create(NODES, "", node("n", conditions=conditions))
    await patch_node(cluster, "n", spec={"unschedulable": True})
    assert await taints(cluster, "n") == {
        "not-ready:NoSchedule",
        "not-ready:NoExecute",
        "disk-pressure:NoSchedule",
        "unschedulable:NoSchedule",
    }
    await patch_node(cluster, "n", spec={"unschedulable": False})
    for _ in range(3):  # Status reports count as heartbeats.
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": cluster.clock.now_rfc3339()}
        await patch_node(cluster, "n", status={"conditions": [ready]})
        await cluster.advance(40)
        assert await taints(cluster, "n") == set()
    await cluster.advance(11)
    assert await taints(cluster, "n") == {"unreachable:NoSchedule", "unreachable:NoExecute"}


async def test_no_execute_taint_deletes_pods_as_tolerations_expire(cluster: Cluster) -> None:
    for name, fields in {
        "other": {"value": "x"},
        "a": {"tolerationSeconds": 10},
        "b": {"tolerationSeconds": 20},
        "c": {},
    }.items():
        spec = {"nodeName": "linux-0", "tolerations": [{"key": "k", "value": "v", "effect": "NoExecute"} | fields]}
        await cluster.client.create(PODS, "default", pod(name, spec=spec))
    await cluster.advance(30)
    await patch_node(cluster, spec={"taints": [{"key": "k", "value": "v", "effect": "NoExecute"}]})
    await cluster.advance(9)
    assert set(await pods(cluster)) == {"a", "b", "c"}
    await cluster.advance(1)
    await patch_node(cluster, spec={"taints": None})
    await cluster.advance(30)
    assert set(await pods(cluster)) == {"b", "c"}


async def test_pod_of_lost_node_is_replaced_and_terminates_until_out_of_service(cluster: Cluster) -> None:
    await cluster.client.create(DEPLOYMENTS, "default", deployment("web"))
    await cluster.advance(1)
    await patch_node(cluster, metadata={"annotations": {FAULT: "stopped"}})
    await cluster.advance(345)
    (name,) = await pods(cluster)
    await cluster.advance(60)
    old = (await pods(cluster, "spec.nodeName=linux-0"))[name]
    assert "deletionTimestamp" in old["metadata"]
    assert old["status"]["conditions"][-1]["reason"] == "DeletionByTaintManager"
    await patch_node(cluster, spec={"taints": [{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]})
    assert [item["spec"]["nodeName"] for item in (await pods(cluster)).values()] == ["linux-1"]


async def test_pod_that_is_stuck_on_a_lost_node_leaves_its_quota_to_a_replacement(cluster: Cluster) -> None:
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "1"}}}
    await cluster.client.create(QUOTAS, "default", quota)
    await cluster.client.create(DEPLOYMENTS, "default", deployment("web", 1))
    await cluster.advance(5)
    await patch_node(cluster, metadata={"annotations": {FAULT: "stopped"}})
    await cluster.advance("10m")
    assert sorted(item["spec"]["nodeName"] for item in (await pods(cluster)).values()) == ["linux-0", "linux-1"]


async def test_eviction_pauses_while_no_node_is_ready(cluster: Cluster) -> None:
    for name in ("linux-0", "linux-1"):
        await patch_node(cluster, name, metadata={"annotations": {FAULT: "partitioned"}})
    await cluster.advance(60)
    assert await taints(cluster) == {"unreachable:NoSchedule"}
    await patch_node(cluster, "linux-1", metadata={"annotations": {FAULT: None}})
    assert "unreachable:NoExecute" in await taints(cluster)


@pytest.mark.parametrize(("runs_as", "cpu"), [("linux", "4"), ("{}", "64")])
async def test_annotation_gives_hand_written_node_a_kubelet(cluster: Cluster, runs_as: str, cpu: str) -> None:
    metadata = {"name": "big", "labels": {"size": "big"}, "annotations": {RUNS_AS: runs_as}}
    await cluster.client.create(
        NODES, "", {"metadata": metadata, "status": {"capacity": {"cpu": "64", "memory": "1Ti", "pods": "10"}}}
    )
    await cluster.advance(60)
    await cluster.client.create(
        PODS, "default", pod("p", requests={"cpu": cpu, "memory": "1Gi"}, spec={"nodeSelector": {"size": "big"}})
    )
    await cluster.advance(1)
    assert (await pods(cluster))["p"]["status"]["phase"] == "Running"


async def test_pod_waits_for_required_volume_sources(cluster: Cluster) -> None:
    missing: dict[str, JsonObject] = {
        'configmap "c" not found': {"configMap": {"name": "c"}},
        'secret "s" not found': {"projected": {"sources": [{"secret": {"name": "s"}}]}},
        "non-existent config key: k": {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "k", "path": "k"}]}},
        'persistentvolumeclaims "c" not found': {"persistentVolumeClaim": {"claimName": "c"}},
    }
    for number, (message, volume) in enumerate(missing.items()):
        status = await start_with_volume(cluster, volume, f"p{number}")
        assert status["containerStatuses"][0]["state"] == {"waiting": {"reason": "ContainerCreating"}}
        events = await cluster.client.list(EVENTS, field_selector=f"reason=FailedMount,involvedObject.name=p{number}")
        assert events.items[0]["message"].endswith(message)
    await start_with_volume(cluster, {"secret": {"secretName": "s", "optional": True}}, "optional")
    async with cluster.copy() as copy:
        await copy.advance(1)
        await copy.client.create(CONFIG_MAPS, "default", config_map("c"))
        await copy.client.delete(PODS, "default", "p3")
        await copy.advance(2)
        assert set(await pods(copy, "status.phase=Running")) == {"optional", "p0"}
        assert set(await pods(copy, "status.phase!=Running")) == {"p1", "p2"}


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("verb", "kind", "workload", "creator", "running"),
    [
        ("create", "Role", PODS, "a1", {"a2"}),
        ("create", "Role", PODS, "plain", {"plain"}),
        ("create", "ClusterRole", JOBS, "a1", {"a2"}),
        ("create", "ClusterRole", PODS, "a1", set()),
        ("get", "Role", PODS, "a1", set()),
    ],
)
async def test_secret_is_assumed_only_for_the_installation_that_could_create_it(
    cluster: Cluster, verb: str, kind: str, workload: Resource, creator: str, running: set[str]
) -> None:
    for name, instance in {"a1": "a", "a2": "a", "b1": "b", "plain": ""}.items():
        metadata = {"name": name, "labels": {"app.kubernetes.io/instance": instance}}
        await cluster.client.create(SERVICE_ACCOUNTS, "default", {"metadata": metadata})
    roles, bindings, scope = (
        (ROLES, ROLE_BINDINGS, "default") if kind == "Role" else (CLUSTER_ROLES, CLUSTER_ROLE_BINDINGS, "")
    )
    template = pod_template("hook", serviceAccountName=creator, restartPolicy="Never")
    hook: dict[tuple[Resource, str], JsonObject] = {
        (roles, scope): {"rules": [{"apiGroups": [""], "resources": ["secrets"], "verbs": [verb]}]},
        (bindings, scope): {
            "roleRef": {"kind": kind, "name": "hook"},
            "subjects": [{"kind": "ServiceAccount", "name": creator, "namespace": "default"}],
        },
        (workload, "default"): job("hook", template) if workload == JOBS else template,
    }
    for collection, body in hook.items():
        await cluster.client.create(*collection, {**body, "metadata": {"name": "hook"}})
        await cluster.settle()
    for collection in hook:
        await cluster.client.delete(*collection, "hook")
    for account in ("a2", "b1", "plain", "default"):
        await start_with_volume(cluster, {"secret": {"secretName": "s"}}, account, account)
    assert set(await pods(cluster, "status.phase=Running")) == running


async def test_certificate_secret_is_assumed_to_exist_unless_namespace_opts_out(cluster: Cluster) -> None:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    spec = {
        "group": "cert-manager.io",
        "scope": "Namespaced",
        "names": {"plural": "certificates", "kind": "Certificate"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    crds = Resource("apiextensions.k8s.io", "v1", "customresourcedefinitions")
    await cluster.client.create(crds, "", {"metadata": {"name": "certificates.cert-manager.io"}, "spec": spec})
    certificate = {"apiVersion": "cert-manager.io/v1", "kind": "Certificate", "spec": {"secretName": "tls"}}
    await cluster.client.create(CERTIFICATES, "default", {**certificate, "metadata": {"name": "c"}})
    cases = [(None, "tls", "Running"), (None, "s", "Pending"), ("false", "tls", "Pending"), ("true", "s", "Running")]
    for number, (override, secret, phase) in enumerate(cases):
        await cluster.client.patch(NAMESPACES, "", "default", {"metadata": {"annotations": {ASSUME_SECRETS: override}}})
        assert (await start_with_volume(cluster, {"secret": {"secretName": secret}}, f"p{number}"))["phase"] == phase


async def test_pod_waits_for_its_own_bound_ephemeral_claim(cluster: Cluster) -> None:
    claim = claim_manifest("foreign-v", storageClassName="none")
    await cluster.client.create(CLAIMS, "default", claim)
    held = {"name": "deleted-v", "finalizers": ["example.com/hold"]}
    await cluster.client.create(CLAIMS, "default", claim | {"metadata": held})
    await cluster.client.delete(CLAIMS, "default", "deleted-v")
    for name, message in {"own": "is not bound", "foreign": "(pod is not owner)", "deleted": "being deleted"}.items():
        status = await start_with_volume(cluster, {"ephemeral": {"volumeClaimTemplate": {"spec": claim["spec"]}}}, name)
        assert (status["phase"], "hostIP" in status, "podIP" in status) == ("Pending", True, False)
        events = await cluster.client.list(EVENTS, field_selector=f"reason=FailedMount,involvedObject.name={name}")
        assert events.items[-1]["message"].endswith(message)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"resources": {"requests": {"cpu": "2001m"}}}, "OutOfcpu"),
        ({"resources": {"requests": {"ephemeral-storage": "51Gi"}}}, "OutOfephemeral-storage"),
        ({"ports": [{"containerPort": 80, "hostPort": 80}]}, "NodePorts"),
    ],
)
async def test_kubelet_rejects_pod_while_another_holds_its_resources(
    cluster: Cluster, fields: JsonObject, reason: str
) -> None:
    spec = {"nodeName": "linux-0", "containers": [container(**fields)]}
    for name in ("a", "b"):
        await cluster.client.create(PODS, "default", pod(name, spec=spec))
    await cluster.settle()
    await cluster.client.delete(PODS, "default", "a")
    await cluster.client.create(PODS, "default", pod("c", spec=spec))
    await cluster.advance(1)
    statuses = [item["status"] for item in (await pods(cluster)).values()]
    assert [(status["phase"], status.get("reason")) for status in statuses] == [("Failed", reason), ("Running", None)]


async def test_kubelet_enforces_node_affinity_and_pod_limit(cluster: Cluster) -> None:
    metadata = {"name": "n", "annotations": {RUNS_AS: "{}"}}
    await cluster.client.create(NODES, "", {"metadata": metadata, "status": {"capacity": {"pods": "1"}}})
    terms = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "k", "operator": "Exists"}]}]}
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    specs: list[JsonObject] = [{"nodeSelector": {"k": "v"}}, {"affinity": affinity}, {}, {}]
    for number, spec in enumerate(specs):
        await cluster.client.create(PODS, "default", pod(f"p{number}", spec={"nodeName": "n", **spec}))
        await cluster.advance(1)
    reasons = [item["status"].get("reason") for item in (await pods(cluster)).values()]
    assert reasons == ["NodeAffinity", "NodeAffinity", None, "OutOfpods"]


@pytest.mark.parametrize("resource", ["example.com/gpu", "esp32.io/uart"])
async def test_allocatable_follows_extended_resource_in_capacity(cluster: Cluster, resource: str) -> None:
    spec = {"containers": [container(resources={"limits": {resource: "1", "memory": "1Gi"}})]}
    for name in ("a", "b", "c"):
        await cluster.client.create(PODS, "default", pod(name, spec=spec))
    for amount, running in (("1", 1), ("2", 2), (None, 2)):
        await patch_node(cluster, status={"capacity": {resource: amount}})
        await cluster.advance(15)
        allocatable = (await cluster.client.get(NODES, "", "linux-0"))["status"]["allocatable"]
        assert (allocatable.get(resource), allocatable["memory"]) == (amount, "15Gi")
        assert len(await pods(cluster, "status.phase=Running")) == running


async def test_pod_of_deleted_job_still_finishes(cluster: Cluster) -> None:
    await cluster.client.create(JOBS, "default", job("j", pod_template("j", restartPolicy="Never")))
    await cluster.settle()
    await cluster.client.delete(JOBS, "default", "j", options={"propagationPolicy": "Orphan"})
    await cluster.advance(2)
    assert len(await pods(cluster, "status.phase=Succeeded")) == 1


@pytest.mark.parametrize(("healthy", "tainted"), [(3, [1, 2, 3]), (1, [1, 1, 1]), (0, [1, 2, 3])])
async def test_zone_taints_one_node_every_ten_seconds_unless_most_but_not_all_have_failed(
    cluster: Cluster, healthy: int, tainted: list[int]
) -> None:
    metadata = {"labels": {"topology.kubernetes.io/zone": "east"}}
    for number in range(3 + healthy):
        await cluster.client.create(NODES, "", node(f"n{number}", metadata=metadata))
    for number in range(3):
        await patch_node(cluster, f"n{number}", status={"conditions": [{"type": "Ready", "status": "False"}]})
    for count in tainted:
        await cluster.advance(9)
        assert sum(["not-ready:NoExecute" in await taints(cluster, f"n{number}") for number in range(3)]) == count


def test_large_unhealthy_zone_is_tainted_ten_times_more_slowly() -> None:
    limiter = ZoneRateLimiter(10)
    for number in range(51):
        limiter.observe(f"n{number}", node(f"n{number}"), ready=number > 40)
    assert [limiter.acquire("n0", 0), limiter.acquire("n1", 99), limiter.acquire("n1", 100)] == [None, 100, None]


@pytest.mark.parametrize(
    ("size", "failed", "expected"), [(1, 0, False), (3, 1, True), (20, 9, True), (20, 10, False), (50, 40, False)]
)
def test_next_failed_node_is_tainted_unless_its_small_zone_becomes_unhealthy(
    size: int, failed: int, expected: bool
) -> None:
    limiter = ZoneRateLimiter(10)
    for number in range(size):
        limiter.observe(f"n{number}", node(f"n{number}"), ready=number >= failed)
    assert limiter.would_taint(f"n{failed}") is expected


async def test_node_without_status_has_a_minute_to_start(cluster: Cluster) -> None:
    await cluster.client.create(NODES, "", {"metadata": {"name": "n"}})
    await cluster.advance(59)
    assert await taints(cluster, "n") == set()
    await cluster.advance(2)
    assert "unreachable:NoSchedule" in await taints(cluster, "n")


async def test_pod_of_node_that_reports_failure_stays_ready_until_node_is_out_of_service(cluster: Cluster) -> None:
    ready = [{"type": "Ready", "status": "True"}]
    await cluster.client.create(NODES, "", node("n"))
    await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}, finalizers=["example.com/hold"]))
    await cluster.client.patch(PODS, "default", "p", {"status": {"conditions": ready}}, subresource="status")
    for status in ("False", "True", "False"):
        await patch_node(cluster, "n", status={"conditions": [{"type": "Ready", "status": status}]})
        await cluster.advance(1)
    events = await cluster.client.list(EVENTS, field_selector="involvedObject.name=p")
    assert [event["message"] for event in events.items] == ["Cancelling deletion of Pod default/p"]
    assert (await pods(cluster))["p"]["status"]["conditions"][0]["status"] == "True"
    await patch_node(
        cluster, "n", spec={"taints": [{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]}
    )
    assert (await pods(cluster))["p"]["status"]["phase"] == "Failed"


async def test_toleration_of_late_pod_counts_from_its_binding(cluster: Cluster) -> None:
    await patch_node(cluster, spec={"taints": [{"key": "a", "effect": "NoExecute"}]})
    tolerations = [{"key": "a", "effect": "NoExecute", "operator": "Exists", "tolerationSeconds": 60}]
    spec = {"tolerations": tolerations, "nodeSelector": {"late": "true"}}
    await cluster.client.create(PODS, "default", pod("p", spec=spec))
    await cluster.advance(100)
    await patch_node(cluster, metadata={"labels": {"late": "true"}})
    await cluster.advance(59)
    assert "deletionTimestamp" not in (await pods(cluster))["p"]["metadata"]
    await cluster.advance(40)
    assert not await pods(cluster)


async def test_disruption_target_is_reset_if_pod_is_not_deleted(cluster: Cluster) -> None:
    await cluster.client.create(PODS, "default", pod("p"))
    await cluster.advance(5)
    target = {"type": "DisruptionTarget", "status": "True", "lastTransitionTime": cluster.clock.now_rfc3339()}
    patch = {"status": {"conditions": [target]}}
    await cluster.client.patch(PODS, "default", "p", patch, subresource="status", kind="strategic")
    for seconds, expected in ((119, "True"), (2, "False")):
        await cluster.advance(seconds)
        conditions = (await cluster.client.get(PODS, "default", "p"))["status"]["conditions"]
        assert [item["status"] for item in conditions if item["type"] == "DisruptionTarget"] == [expected]
