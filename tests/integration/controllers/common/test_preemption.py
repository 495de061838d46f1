"""Test what the scheduler's controller writes when a pod preempts others."""

from collections.abc import AsyncIterator

import pytest

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client import NODES, PODS
from tests.integration.scheduler.harness import SchedulerHarness, scheduling_message, start_harness
from tests.support import objects


@pytest.fixture
async def harness() -> AsyncIterator[SchedulerHarness]:
    async with start_harness(scheduler_profile="kestrel") as instance:
        yield instance


async def test_higher_priority_pod_preempts_lower_priority_pod(harness: SchedulerHarness) -> None:
    await harness.pod("old", cpu="2", level="low")
    since = (await harness.client.list(PODS)).resource_version
    urgent = await harness.pod("urgent", cpu="2", level="high")
    assert scheduling_message(urgent) == "0/1 nodes are available: 1 Insufficient cpu."
    assert urgent["status"]["nominatedNodeName"] == "n1"
    await harness.cluster.advance("1s")
    old = await harness.get("old")
    assert old["metadata"]["deletionGracePeriodSeconds"] == 30
    target = find_condition(old, "DisruptionTarget")
    assert (target["status"], target["reason"]) == ("True", "PreemptionByScheduler")
    assert target["message"] == "default-scheduler: preempting to accommodate a higher priority pod"
    assert await harness.node_of("urgent") == ""
    await harness.force_delete("old")
    await harness.cluster.advance("1s")
    bound = await harness.get("urgent")
    assert bound["spec"]["nodeName"] == "n1"
    assert "nominatedNodeName" not in bound["status"]
    (event,) = await harness.events("Preempted")
    assert (event["type"], event["involvedObject"]["name"]) == ("Normal", "old")
    assert event["message"] == f"Preempted by pod {urgent['metadata']['uid']} on node n1"
    failures = await harness.events("FailedScheduling")
    assert {event["involvedObject"]["name"]: event["count"] for event in failures} == {"urgent": 1, "old": 1}
    seen = []
    async with harness.client.watch(PODS, "default", resource_version=since) as changes:
        async for change in changes:
            seen.append((change.type, change.object["metadata"]["name"]))
            if change.type == "MODIFIED" and change.object["spec"].get("nodeName") and seen[-1][1] == "urgent":
                break
    expected = [("ADDED", "urgent"), ("MODIFIED", "old"), ("DELETED", "old"), ("ADDED", "old"), ("MODIFIED", "urgent")]
    assert list(dict.fromkeys(seen)) == expected


async def test_deleting_node_clears_nomination(harness: SchedulerHarness) -> None:
    await harness.pod("old", cpu="2")
    await harness.pod("urgent", cpu="2", level="high")
    await harness.client.delete(NODES, "", "n1")
    await harness.cluster.advance("2s")
    assert await harness.nominated("urgent") == ""
    assert scheduling_message(await harness.get("urgent")) == "no nodes available to schedule pods"


async def test_dry_run_does_not_preempt(harness: SchedulerHarness) -> None:
    await harness.pod("old", cpu="2")
    body = objects.pod("urgent", requests={"cpu": "2"}, spec={"priorityClassName": "high"})
    registry = harness.cluster.registry
    request = WriteRequest(registry.table.get_by_group_resource(("", "pods")), "default", dry_run=True)
    created = (await registry.create(request, body)).get_object()
    assert created["status"]["nominatedNodeName"] == "n1"
    await harness.cluster.advance("2s")
    assert await harness.terminating() == []
    assert await harness.nominated("old") == ""
