"""Test taints, eviction and assumed Secrets under the `kubernetes` profile."""

import pytest
from kube32_controllers.upstream.node_zones import ZoneRateLimiter

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import (
    CLUSTER_ROLE_BINDINGS,
    CLUSTER_ROLES,
    DEPLOYMENTS,
    EVENTS,
    JOBS,
    NODES,
    PODS,
    QUOTAS,
    ROLE_BINDINGS,
    ROLES,
    SERVICE_ACCOUNTS,
    Resource,
)
from tests.integration.controllers.upstream_cluster import UpstreamCluster, patch_node, pods, start_with_volume
from tests.support.objects import deployment, job, node, pod, pod_template


async def taints(sim: UpstreamCluster, name: str = "linux-0") -> set[str]:
    spec = (await sim.client.get(NODES, "", name))["spec"]
    return {f"{taint['key'].removeprefix('node.kubernetes.io/')}:{taint['effect']}" for taint in spec.get("taints", ())}


async def test_taints_follow_conditions_and_cordoning(sim: UpstreamCluster) -> None:
    conditions = [{"type": "Ready", "status": "False"}, {"type": "DiskPressure", "status": "True"}]
    await sim.client.create(NODES, "", node("n", conditions=conditions))
    await patch_node(sim, "n", spec={"unschedulable": True})
    assert await taints(sim, "n") == {
        "not-ready:NoSchedule",
        "not-ready:NoExecute",
        "disk-pressure:NoSchedule",
        "unschedulable:NoSchedule",
    }
    await patch_node(sim, "n", spec={"unschedulable": False})
    for _ in range(3):  # Status reports count as heartbeats.
        ready = {"type": "Ready", "status": "True", "lastHeartbeatTime": sim.cluster.clock.now_rfc3339()}
        await patch_node(sim, "n", status={"conditions": [ready]})
        await sim.advance(40)
        assert await taints(sim, "n") == set()
    await sim.advance(11)
    assert await taints(sim, "n") == {"unreachable:NoSchedule", "unreachable:NoExecute"}


async def test_no_execute_taint_deletes_pods_as_tolerations_expire(sim: UpstreamCluster) -> None:
    for name, fields in {
        "other": {"value": "x"},
        "a": {"tolerationSeconds": 10},
        "b": {"tolerationSeconds": 20},
        "c": {},
    }.items():
        spec = {"nodeName": "linux-0", "tolerations": [{"key": "k", "value": "v", "effect": "NoExecute"} | fields]}
        await sim.client.create(PODS, "default", pod(name, spec=spec))
    await sim.advance(30)
    await patch_node(sim, spec={"taints": [{"key": "k", "value": "v", "effect": "NoExecute"}]})
    await sim.advance(9)
    assert set(await pods(sim)) == {"a", "b", "c"}
    await sim.advance(1)
    await patch_node(sim, spec={"taints": None})
    await sim.advance(30)
    assert set(await pods(sim)) == {"b", "c"}


async def test_pod_of_lost_node_is_replaced_and_terminates_until_out_of_service(sim: UpstreamCluster) -> None:
    await sim.create(DEPLOYMENTS, deployment("web"), wait=1)
    await patch_node(sim, metadata={"annotations": {FAULT: "stopped"}})
    await sim.advance(345)
    (name,) = await pods(sim)
    await sim.advance(60)
    old = (await pods(sim, "spec.nodeName=linux-0"))[name]
    assert "deletionTimestamp" in old["metadata"]
    assert old["status"]["conditions"][-1]["reason"] == "DeletionByTaintManager"
    await patch_node(sim, spec={"taints": [{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]})
    assert [item["spec"]["nodeName"] for item in (await pods(sim)).values()] == ["linux-1"]


async def test_pod_that_is_stuck_on_a_lost_node_leaves_its_quota_to_a_replacement(sim: UpstreamCluster) -> None:
    quota = {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "1"}}}
    await sim.client.create(QUOTAS, "default", quota)
    await sim.create(DEPLOYMENTS, deployment("web", 1), wait=5)
    await patch_node(sim, metadata={"annotations": {FAULT: "stopped"}})
    await sim.advance("10m")
    assert sorted(item["spec"]["nodeName"] for item in (await pods(sim)).values()) == ["linux-0", "linux-1"]


async def test_eviction_pauses_while_no_node_is_ready(sim: UpstreamCluster) -> None:
    for name in ("linux-0", "linux-1"):
        await patch_node(sim, name, metadata={"annotations": {FAULT: "partitioned"}})
    await sim.advance(60)
    assert await taints(sim) == {"unreachable:NoSchedule"}
    await patch_node(sim, "linux-1", metadata={"annotations": {FAULT: None}})
    assert "unreachable:NoExecute" in await taints(sim)


@pytest.mark.sample(3)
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
    sim: UpstreamCluster, verb: str, kind: str, workload: Resource, creator: str, running: set[str]
) -> None:
    for name, instance in {"a1": "a", "a2": "a", "b1": "b", "plain": ""}.items():
        metadata = {"name": name, "labels": {"app.kubernetes.io/instance": instance}}
        await sim.client.create(SERVICE_ACCOUNTS, "default", {"metadata": metadata})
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
        await sim.client.create(*collection, {**body, "metadata": {"name": "hook"}})
        await sim.cluster.settle()
    for collection in hook:
        await sim.client.delete(*collection, "hook")
    for account in ("a2", "b1", "plain", "default"):
        await start_with_volume(sim, {"secret": {"secretName": "s"}}, account, account)
    assert set(await pods(sim, "status.phase=Running")) == running


async def test_pod_of_deleted_job_still_finishes(sim: UpstreamCluster) -> None:
    await sim.client.create(JOBS, "default", job("j", pod_template("j", restartPolicy="Never")))
    await sim.cluster.settle()
    await sim.client.delete(JOBS, "default", "j", options={"propagationPolicy": "Orphan"})
    await sim.advance(2)
    assert len(await pods(sim, "status.phase=Succeeded")) == 1


@pytest.mark.parametrize(("healthy", "tainted"), [(3, [1, 2, 3]), (1, [1, 1, 1]), (0, [1, 2, 3])])
async def test_zone_taints_one_node_every_ten_seconds_unless_most_but_not_all_have_failed(
    sim: UpstreamCluster, healthy: int, tainted: list[int]
) -> None:
    metadata = {"labels": {"topology.kubernetes.io/zone": "east"}}
    for number in range(3 + healthy):
        await sim.client.create(NODES, "", node(f"n{number}", metadata=metadata))
    for number in range(3):
        await patch_node(sim, f"n{number}", status={"conditions": [{"type": "Ready", "status": "False"}]})
    for count in tainted:
        await sim.advance(9)
        assert sum(["not-ready:NoExecute" in await taints(sim, f"n{number}") for number in range(3)]) == count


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


async def test_node_without_status_has_a_minute_to_start(sim: UpstreamCluster) -> None:
    await sim.create(NODES, {"metadata": {"name": "n"}}, wait=59)
    assert await taints(sim, "n") == set()
    await sim.advance(2)
    assert "unreachable:NoSchedule" in await taints(sim, "n")


async def test_pod_of_node_that_reports_failure_stays_ready_until_node_is_out_of_service(sim: UpstreamCluster) -> None:
    ready = [{"type": "Ready", "status": "True"}]
    await sim.client.create(NODES, "", node("n"))
    await sim.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}, finalizers=["example.com/hold"]))
    await sim.client.patch(PODS, "default", "p", {"status": {"conditions": ready}}, subresource="status")
    for status in ("False", "True", "False"):
        await patch_node(sim, "n", status={"conditions": [{"type": "Ready", "status": status}]})
        await sim.advance(1)
    events = await sim.client.list(EVENTS, field_selector="involvedObject.name=p")
    assert [event["message"] for event in events.items] == ["Cancelling deletion of Pod default/p"]
    assert (await pods(sim))["p"]["status"]["conditions"][0]["status"] == "True"
    await patch_node(sim, "n", spec={"taints": [{"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}]})
    assert (await pods(sim))["p"]["status"]["phase"] == "Failed"


async def test_toleration_of_late_pod_counts_from_its_binding(sim: UpstreamCluster) -> None:
    await patch_node(sim, spec={"taints": [{"key": "a", "effect": "NoExecute"}]})
    tolerations = [{"key": "a", "effect": "NoExecute", "operator": "Exists", "tolerationSeconds": 60}]
    spec = {"tolerations": tolerations, "nodeSelector": {"late": "true"}}
    await sim.create(PODS, pod("p", spec=spec), wait=100)
    await patch_node(sim, metadata={"labels": {"late": "true"}})
    await sim.advance(59)
    assert "deletionTimestamp" not in (await pods(sim))["p"]["metadata"]
    await sim.advance(40)
    assert not await pods(sim)


async def test_disruption_target_is_reset_if_pod_is_not_deleted(sim: UpstreamCluster) -> None:
    await sim.create(PODS, pod("p"), wait=5)
    target = {"type": "DisruptionTarget", "status": "True", "lastTransitionTime": sim.cluster.clock.now_rfc3339()}
    patch = {"status": {"conditions": [target]}}
    await sim.client.patch(PODS, "default", "p", patch, subresource="status", kind="strategic")
    for seconds, expected in ((119, "True"), (2, "False")):
        await sim.advance(seconds)
        conditions = (await sim.client.get(PODS, "default", "p"))["status"]["conditions"]
        assert [item["status"] for item in conditions if item["type"] == "DisruptionTarget"] == [expected]


async def test_deployment_replaces_pods_of_deleted_node(sim: UpstreamCluster) -> None:
    await sim.create(DEPLOYMENTS, deployment("w", 2), wait=10)
    before = list(await pods(sim))
    await sim.client.delete(NODES, "", "linux-0")
    await sim.advance(39)
    assert list(await pods(sim)) == before
    await sim.advance(50)
    after = await sim.read(PODS, "spec", "nodeName")
    assert list(after.values()) == ["linux-1", "linux-1"]
    assert len(set(before) & set(after)) == 1


async def test_pods_bound_to_nonexistent_node_are_failed_and_deleted(sim: UpstreamCluster) -> None:
    await sim.client.create(PODS, "default", pod("p", spec={"nodeName": "nowhere"}))
    await sim.create(PODS, pod("held", spec={"nodeName": "nowhere"}, finalizers=["example.com/hold"]), wait=39)
    assert list(await pods(sim)) == ["held", "p"]
    await sim.advance(50)
    held = await sim.client.get(PODS, "default", "held")
    assert held["status"]["phase"] == "Failed"
    target = next(condition for condition in held["status"]["conditions"] if condition["type"] == "DisruptionTarget")
    assert (target["reason"], target["message"]) == ("DeletionByPodGC", "PodGC: node no longer exists")
    await sim.advance(100)
    assert await sim.client.get(PODS, "default", "held") == held
    await sim.client.patch(PODS, "default", "held", {"metadata": {"finalizers": None}})
    assert list(await pods(sim)) == []


async def test_pods_keep_running_if_node_is_recreated_in_time(sim: UpstreamCluster) -> None:
    await sim.create(PODS, pod("p", spec={"nodeName": "linux-0"}), wait=30)
    before = await sim.client.get(PODS, "default", "p")
    spec = (await sim.client.get(NODES, "", "linux-0"))["spec"]
    await sim.client.delete(NODES, "", "linux-0")
    await sim.advance(30)
    await sim.create(NODES, {"metadata": {"name": "linux-0"}, "spec": spec}, wait=200)
    after = await sim.client.get(PODS, "default", "p")
    assert (after["metadata"]["uid"], after["status"]["phase"]) == (before["metadata"]["uid"], "Running")
    assert after["status"]["containerStatuses"] == before["status"]["containerStatuses"]
