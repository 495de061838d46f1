"""The `kubernetes` scheduler in a cluster: binding, retries, preemption and volumes."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from kube32_sim.apimachinery.meta import find_condition, get_event_time
from kube32_sim.client import (
    BUDGETS,
    CLAIMS,
    EXPLANATIONS,
    NAMESPACES,
    PODS,
    SERVICES,
    STORAGE_CLASSES,
    VOLUMES,
)
from kube32_sim.cluster.engine import Engine
from tests.integration.scheduler.harness import (
    HOSTNAME,
    REQUIRED,
    SCHEDULER_ONLY,
    SchedulerHarness,
    affinity_spec,
    build_scheduler_config,
    scheduling_message,
    start_harness,
)
from tests.support import objects


@pytest.fixture
async def harness() -> AsyncIterator[SchedulerHarness]:
    async with start_harness(profile="kubernetes") as instance:
        yield instance


async def placements(harness: SchedulerHarness, *names: str) -> list[str]:
    """Let the scheduler react without advancing the clock, and return the nodes of the pods."""
    await harness.cluster.advance(0)
    return [await harness.node_of(name) for name in names]


@pytest.mark.parametrize("option", ["profile", "scheduler_profile"])
async def test_pod_is_bound_immediately_after_creation(option: str) -> None:
    async with Engine(clock="virtual", **{option: "kubernetes"}) as cluster:
        harness = SchedulerHarness(cluster)
        await cluster.advance(1)
        assert "nodeName" not in (await cluster.client.create(PODS, "default", objects.pod("p")))["spec"]
        [node] = await placements(harness, "p")
        [event] = await harness.events("Scheduled")
        assert event["message"] == f"Successfully assigned default/p to {node}"


async def test_unschedulable_pod_is_retried_on_change_or_after_five_minutes(harness: SchedulerHarness) -> None:
    await harness.pod("p", cpu="3")
    await harness.cluster.advance(299)
    message = (
        "0/1 nodes are available: 1 Insufficient cpu. no new claims to deallocate, "
        "preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling."
    )
    assert scheduling_message(await harness.get("p")) == message
    assert [event["message"] for event in await harness.events("FailedScheduling")] == [message]
    await harness.cluster.advance(2)
    assert [event["series"]["count"] for event in await harness.events("FailedScheduling")] == [2]
    await harness.node("n2", cpu="4")
    assert await placements(harness, "p") == ["n2"]


async def test_events_lack_the_deprecated_fields(harness: SchedulerHarness) -> None:
    await harness.pod("p", cpu="3")
    await harness.cluster.advance(301)
    await harness.node("n2", cpu="4")
    assert await placements(harness, "p") == ["n2"]
    (failed,) = await harness.events("FailedScheduling")
    (scheduled,) = await harness.events("Scheduled")
    for event in (failed, scheduled):
        assert event["source"] == {}
        assert event["firstTimestamp"] is None
        assert event["lastTimestamp"] is None
        assert "count" not in event
    assert "series" not in scheduled
    assert get_event_time(failed) == failed["series"]["lastObservedTime"].partition(".")[0] + "Z"


async def test_explanation_lists_rejection_reason_per_node(harness: SchedulerHarness) -> None:
    await harness.node("n2", unschedulable=True)
    await harness.pod("p", cpu="3")
    assert await placements(harness, "p") == [""]
    explanation = await harness.client.create(
        EXPLANATIONS, "", {"spec": {"pod": {"namespace": "default", "name": "p"}}}
    )
    reasons = [node["reason"] for node in explanation["status"]["nodes"]]
    assert reasons == ["Insufficient cpu", "node(s) were unschedulable"]


async def test_relabeled_pod_is_retried(harness: SchedulerHarness) -> None:
    await harness.pod("loner", nodeName="n1", **affinity_spec(HOSTNAME, app="web"))
    await harness.pod("p", labels={"app": "web"})
    assert await placements(harness, "p") == [""]
    await harness.client.patch(PODS, "default", "p", {"metadata": {"labels": None}})
    assert await placements(harness, "p") == ["n1"]


async def test_relabeled_namespace_triggers_retry(harness: SchedulerHarness) -> None:
    await harness.pod("db", nodeName="n1")
    term = {"labelSelector": {}, "namespaceSelector": {"matchLabels": {"team": "a"}}, "topologyKey": HOSTNAME}
    await harness.pod("p", affinity={"podAffinity": {REQUIRED: [term]}})
    assert await placements(harness, "p") == [""]
    await harness.client.patch(NAMESPACES, "", "default", {"metadata": {"labels": {"team": "a"}}})
    assert await placements(harness, "p") == ["n1"]


async def test_gated_pod_waits_until_gates_are_removed(harness: SchedulerHarness) -> None:
    await harness.pod("p", schedulingGates=[{"name": "example.com/wait"}])
    assert await placements(harness, "p") == [""]
    assert not await harness.events("FailedScheduling")
    await harness.client.patch(PODS, "default", "p", {"spec": {"schedulingGates": None}})
    assert await placements(harness, "p") == ["n1"]


async def test_resource_claims_block_only_their_own_pod(harness: SchedulerHarness) -> None:
    claims = [{"name": "gpu", "resourceClaimName": "gpu"}]
    await harness.pod("existing", nodeName="n1", resourceClaims=claims)
    await harness.pod("claiming", resourceClaims=claims)
    await harness.pod("plain")
    assert await placements(harness, "claiming", "plain") == ["", "n1"]
    assert not find_condition(await harness.get("claiming"), "PodScheduled")


async def test_preemptor_reserves_node_until_victim_is_deleted(harness: SchedulerHarness) -> None:
    await harness.pod("victim", level="low", nodeName="n1")
    uid = (await harness.pod("p", cpu="2", level="high"))["metadata"]["uid"]
    await harness.pod("small")
    assert await placements(harness, "p", "small") == ["", ""]
    assert (await harness.nominated("p"), await harness.terminating()) == ("n1", ["victim"])
    assert scheduling_message(await harness.get("p")).endswith("due to a terminating pod on the nominated node.")
    assert find_condition(await harness.get("victim"), "DisruptionTarget")["reason"] == "PreemptionByScheduler"
    assert [event["message"] for event in await harness.events("Preempted")] == [f"Preempted by pod {uid} on node n1"]
    await harness.force_delete("victim")
    assert await placements(harness, "p", "small") == ["n1", ""]


async def test_preemptor_can_be_preempted_once_bound(harness: SchedulerHarness) -> None:
    await harness.pod("low", level="low", nodeName="n1")
    for victim, preemptor in (("low", "middle"), ("middle", "high")):
        await harness.pod(preemptor, cpu="2", level=preemptor)
        assert await placements(harness, preemptor) == [""]
        assert await harness.terminating() == [victim]
        await harness.force_delete(victim)
        assert await placements(harness, preemptor) == ["n1"]


async def test_higher_priority_preemptor_takes_over_nomination(harness: SchedulerHarness) -> None:
    await harness.pod("victim", level="low", nodeName="n1")
    for level in ("middle", "high"):
        await harness.pod(level, cpu="2", level=level)
        assert await placements(harness, level) == [""]
    assert [await harness.nominated(name) for name in ("middle", "high")] == ["", "n1"]


@pytest.mark.parametrize("enough_candidates", [1, 100])
async def test_preemption_avoids_violating_disruption_budget(enough_candidates: int) -> None:
    args = {"minCandidateNodesAbsolute": enough_candidates}
    config = build_scheduler_config({"pluginConfig": [{"name": "DefaultPreemption", "args": args}]})
    async with start_harness(profile="kubernetes", scheduler_config=config) as harness:
        await harness.node("n2")
        await harness.pod("protected", level="low", labels={"app": "db"}, nodeName="n1")
        await harness.pod("other", level="middle", nodeName="n2")
        spec = {"maxUnavailable": 0, "selector": {"matchLabels": {"app": "db"}}}
        await harness.client.create(BUDGETS, "default", {"metadata": {"name": "db"}, "spec": spec})
        await harness.pod("p", cpu="2", level="high")
        assert await placements(harness, "p") == [""]
        assert await harness.terminating() == ["other"]


@pytest.mark.parametrize(("allowed", "victims"), [(1, ["other"]), (2, ["db-0", "db-1"])])
async def test_preemption_spends_allowed_disruptions(
    harness: SchedulerHarness, allowed: int, victims: list[str]
) -> None:
    await harness.node("n2")
    for name in ("db-0", "db-1"):
        await harness.pod(name, level="low", labels={"app": "db"}, nodeName="n1")
    await harness.pod("other", level="middle", nodeName="n2")
    spec = {"maxUnavailable": allowed, "selector": {"matchLabels": {"app": "db"}}}
    await harness.client.create(BUDGETS, "default", {"metadata": {"name": "db"}, "spec": spec})
    status = {"disruptionsAllowed": allowed}
    await harness.client.patch(BUDGETS, "default", "db", {"status": status}, subresource="status")
    await harness.pod("p", cpu="2", level="high")
    assert await placements(harness, "p") == [""]
    assert await harness.terminating() == victims


async def test_only_first_pod_of_a_group_may_ignore_its_own_affinity(harness: SchedulerHarness) -> None:
    await harness.node("n2")
    together = affinity_spec(HOSTNAME, "podAffinity", app="db")
    for name in ("first", "second", "third"):
        await harness.pod(name, labels={"app": "db"}, **together)
        await harness.cluster.advance(0)
    assert await placements(harness, "first", "second", "third") == ["n1", "n1", ""]


@pytest.mark.parametrize(("mode", "expected"), [("ReadWriteOnce", ["n1", "n1"]), ("ReadWriteOncePod", ["n1", ""])])
async def test_only_exclusive_claim_is_limited_to_one_pod(
    harness: SchedulerHarness, mode: str, expected: list[str]
) -> None:
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": [mode], "hostPath": {"path": "/data"}}
    await harness.client.create(VOLUMES, "", {"metadata": {"name": "disk"}, "spec": spec})
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    await harness.pod("first", volumes=volumes)
    assert await placements(harness, "first") == [""]
    assert 'persistentvolumeclaim "data" not found' in scheduling_message(await harness.get("first"))
    claim = objects.claim_manifest("data", volumeName="disk", accessModes=[mode])
    claim["metadata"]["annotations"] = {"pv.kubernetes.io/bind-completed": "yes"}
    await harness.client.create(CLAIMS, "default", claim)
    await harness.cluster.advance(0)
    await harness.pod("second", volumes=volumes)
    assert await placements(harness, "first", "second") == expected


async def test_only_same_host_port_conflicts(harness: SchedulerHarness) -> None:
    for name, port in (("first", 80), ("other", 81), ("same", 80)):
        containers = [objects.container(ports=[{"containerPort": 80, "hostPort": port}])]
        await harness.pod(name, containers=containers)
        await harness.cluster.advance(0)
    assert await placements(harness, "first", "other", "same") == ["n1", "n1", ""]


async def test_service_spreads_pods_after_restart_until_it_is_deleted(tmp_path: Path) -> None:
    options, labels = {**SCHEDULER_ONLY, "profile": "kubernetes", "store": f"sqlite:{tmp_path}/db"}, {"app": "web"}
    async with Engine(**options) as cluster:
        harness = SchedulerHarness(cluster)
        await harness.node("large", cpu="64")
        await harness.node("small", cpu="8")
        await cluster.client.create(SERVICES, "default", objects.service("web", labels))
        for name in "abc":
            await harness.pod(name, labels=labels, nodeName="large")
    async with Engine(**options) as cluster:
        harness = SchedulerHarness(cluster)
        await harness.pod("d", labels=labels)
        assert await placements(harness, "d") == ["small"]
        await harness.force_delete("d")
        await cluster.client.delete(SERVICES, "default", "web")
        await harness.pod("e", labels=labels)
        assert await placements(harness, "e") == ["large"]


async def test_delayed_claims_reserve_a_volume_or_request_one(harness: SchedulerHarness) -> None:
    client = harness.client
    mode = {"provisioner": "example.com/disk", "volumeBindingMode": "WaitForFirstConsumer"}
    await client.create(STORAGE_CLASSES, "", {"metadata": {"name": "late"}, **mode})
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/data"}}
    await client.create(VOLUMES, "", {"metadata": {"name": "disk"}, "spec": {**spec, "storageClassName": "late"}})
    await client.patch(VOLUMES, "", "disk", {"status": {"phase": "Available"}}, subresource="status")
    for name in ("first", "second"):
        await harness.pod(name, volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": name}}])
        assert await placements(harness, name) == [""]
        await client.create(CLAIMS, "default", objects.claim_manifest(name, storageClassName="late"))
        assert await placements(harness, name) == [""]  # No controller binds the claim.
    assert (await client.get(VOLUMES, "", "disk"))["spec"]["claimRef"]["name"] == "first"
    annotations = (await client.get(CLAIMS, "default", "second"))["metadata"]["annotations"]
    assert annotations["volume.kubernetes.io/selected-node"] == "n1"
