"""A selector that uses a label that the controller sets must not make the controller create pods without limit."""

import pytest

from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, EVENTS, JOBS, PODS, REPLICA_SETS, STATEFUL_SETS
from tests.support.scenario import template, workload

INDEXED = {"manualSelector": True, "completionMode": "Indexed", "completions": 1}


def build_workload(label, restart_policy="Always", **spec):
    pods = template("web", restartPolicy=restart_policy)
    pods["metadata"]["labels"][label] = "7"
    return workload("web", pods, **spec)


@pytest.mark.parametrize(
    ("resource", "obj", "reason"),
    [
        (DEPLOYMENTS, build_workload("pod-template-hash"), "ReplicaSetCreateError"),
        (DAEMONSETS, build_workload("controller-revision-hash"), "FailedCreate"),
        (DAEMONSETS, build_workload("pod-template-generation"), "FailedCreate"),
        (JOBS, build_workload("batch.kubernetes.io/job-completion-index", "Never", **INDEXED), "FailedCreate"),
    ],
)
async def test_conflicting_selector_is_reported_and_creates_nothing(sim, resource, obj, reason):
    await sim.create(resource, obj, wait=30)
    assert await sim.read(PODS) == await sim.read(REPLICA_SETS) == {}
    assert "active" not in (await sim.read(resource, "status"))["web"]
    events = [event for event in (await sim.read(EVENTS)).values() if event["involvedObject"]["name"] == "web"]
    assert {(event["type"], event["reason"]) for event in events} == {("Warning", reason)}
    assert "`selector` conflicts with a label" in events[0]["message"]


async def test_template_label_that_is_not_selected_is_overwritten(sim):
    await sim.create(DEPLOYMENTS, build_workload("pod-template-hash", selector={"matchLabels": {"app": "web"}}))
    assert list((await sim.phases(PODS)).values()) == ["Running"]


async def test_stateful_set_with_conflicting_selector_is_limited_by_pod_names(sim):
    await sim.create(STATEFUL_SETS, build_workload("controller-revision-hash"), wait=30)
    assert list(await sim.read(PODS)) == ["web-0"]


async def test_kube32_deployment_finds_its_pods_without_the_selector(virtual_cluster):
    await virtual_cluster.client.create(DEPLOYMENTS, "default", build_workload("pod-template-hash"))
    await virtual_cluster.advance(30)
    assert len((await virtual_cluster.client.list(PODS)).items) == 1
