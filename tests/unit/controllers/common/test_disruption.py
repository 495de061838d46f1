"""Tests for the controller that maintains the status of PodDisruptionBudgets."""

import pytest
from kube32_controllers.common.disruption import (
    REPLICA_SETS,
    ControllerScale,
    DisruptionController,
    reconcile_budget,
    summarize_pod,
)

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apis.kube32 import RESTORE_FROM
from kube32_sim.client import BUDGETS, DEPLOYMENTS, EVENTS, JOBS, PODS
from kube32_sim.client.runtime.controller import Emit, Update
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.objects import deployment, with_metadata
from tests.support.workload_objects import NOW, FakeLister, make_deployment, owned_pod

OWNER = make_deployment(4)
ZEROS = {"currentHealthy": 0, "desiredHealthy": 0, "expectedPods": 0, "disruptionsAllowed": 0}


def budget(status=None, **spec):
    metadata = {"name": "web", "namespace": "default", "uid": "uid-pdb", "resourceVersion": "9", "generation": 2}
    selector = {"matchLabels": {"app": "web"}}
    return {"metadata": metadata, "spec": {"selector": selector, **spec}, "status": ZEROS if status is None else status}


def pods(healthy, unhealthy=0, owner=OWNER, kind="Deployment"):
    return [owned_pod(owner, kind, ready=number < healthy) for number in range(healthy + unhealthy)]


def scales(replicas):
    return {"uid-web": ControllerScale("uid-web", replicas)}


def reconcile(pdb, selected, known_scales=None, now=NOW):
    summaries = list(map(summarize_pod, selected))
    result = reconcile_budget(pdb, summaries, scales(4) if known_scales is None else known_scales, now)
    updates = [action for action in result.actions if isinstance(action, Update)]
    events = [(action.reason, action.message) for action in result.actions if isinstance(action, Emit)]
    return (updates[0].obj["status"] if updates else None), events, result.requeue_at


def counts(status):
    return tuple(status[name] for name in ("expectedPods", "currentHealthy", "desiredHealthy", "disruptionsAllowed"))


@pytest.mark.parametrize(
    ("spec", "healthy", "unhealthy", "expected"),
    [
        ({"minAvailable": 2}, 4, 0, (4, 4, 2, 2)),
        ({"minAvailable": 2}, 3, 2, (5, 3, 2, 1)),
        ({"minAvailable": 2}, 1, 0, (1, 1, 2, 0)),
        ({"minAvailable": 0}, 0, 1, (1, 0, 0, 0)),
        ({"minAvailable": "50%"}, 4, 0, (4, 4, 2, 2)),
        ({"minAvailable": "60%"}, 4, 0, (4, 4, 3, 1)),
        ({"minAvailable": "50%"}, 2, 0, (4, 2, 2, 0)),
        ({"maxUnavailable": 1}, 4, 0, (4, 4, 3, 1)),
        ({"maxUnavailable": 1}, 3, 1, (4, 3, 3, 0)),
        ({"maxUnavailable": "30%"}, 4, 0, (4, 4, 2, 2)),
        ({"maxUnavailable": 9}, 4, 0, (4, 4, 0, 4)),
        ({"maxUnavailable": 0}, 4, 0, (4, 4, 4, 0)),
        ({}, 4, 0, (0, 4, 0, 0)),
    ],
)
def test_status_counts_follow_spec_and_pod_health(spec, healthy, unhealthy, expected):
    status, events, requeue_at = reconcile(budget(**spec), pods(healthy, unhealthy))
    assert counts(status) == expected
    assert (events, requeue_at) == ([], None)
    allowed = expected[3] > 0
    assert status["conditions"] == [
        {
            "type": "DisruptionAllowed",
            "status": "True" if allowed else "False",
            "reason": "SufficientPods" if allowed else "InsufficientPods",
            "message": "",
            "lastTransitionTime": format_rfc3339(NOW),
            "observedGeneration": 2,
        }
    ]
    assert status["observedGeneration"] == 2


def test_status_and_transition_time_change_only_when_needed():
    selected = pods(4)
    first, _, _ = reconcile(budget(minAvailable=2), selected)
    assert reconcile(budget(first, minAvailable=2), selected, now=NOW + 60)[0] is None
    less, _, _ = reconcile(budget(first, minAvailable=3), selected, now=NOW + 60)
    assert counts(less) == (4, 4, 3, 1)
    assert less["conditions"] == first["conditions"]
    none, _, _ = reconcile(budget(less, minAvailable=4), selected, now=NOW + 90)
    assert none["conditions"][0]["lastTransitionTime"] == format_rfc3339(NOW + 90)


def test_other_conditions_are_kept_and_missing_time_is_set():
    foreign = {"type": "Mine", "status": "True", "reason": "Because", "message": ""}
    bare = {"type": "DisruptionAllowed", "status": "True", "reason": "SufficientPods", "message": ""}
    status, _, _ = reconcile(budget({**ZEROS, "conditions": [bare, foreign]}, minAvailable=2), pods(4))
    allowed, other = status["conditions"]
    assert (allowed["lastTransitionTime"], other) == (format_rfc3339(NOW), foreign)


def test_status_update_has_resource_version_precondition():
    (update,) = reconcile_budget(budget(minAvailable=2), list(map(summarize_pod, pods(4))), {}, NOW).actions
    assert (update.resource, update.namespace, update.subresource) == (BUDGETS, "default", "status")
    assert update.obj["metadata"]["resourceVersion"] == "9"


def test_disrupted_pods_are_excluded_for_two_minutes():
    first, second, third = selected = pods(3)
    names = [pod["metadata"]["name"] for pod in selected]
    second["metadata"]["deletionTimestamp"] = format_rfc3339(NOW + 30)
    disrupted = {
        names[0]: format_rfc3339(NOW - 20),
        names[1]: format_rfc3339(NOW - 20),
        "gone": format_rfc3339(NOW - 5),
    }
    pdb = budget({**ZEROS, "disruptedPods": disrupted}, minAvailable=1)
    status, _, requeue_at = reconcile(pdb, selected)
    assert status["disruptedPods"] == {names[0]: format_rfc3339(NOW - 20)}
    assert counts(status) == (3, 1, 1, 0)
    assert requeue_at == NOW + 100
    later, _, requeue_at = reconcile(budget(status, minAvailable=1), [first, third], now=NOW + 100)
    assert "disruptedPods" not in later
    assert counts(later) == (2, 2, 1, 1)
    assert requeue_at is None


@pytest.mark.parametrize(
    ("metadata", "seconds", "healthy", "warnings"),
    [
        ({}, 119, 0, []),
        ({}, 120, 1, ["NotDeleted"]),
        ({"deletionTimestamp": format_rfc3339(NOW)}, 120, 0, []),
        ({"annotations": {RESTORE_FROM: "c"}}, 119, 1, []),
        ({"annotations": {RESTORE_FROM: "c"}}, 120, 1, []),
    ],
)
def test_evicted_pod_that_neither_terminates_nor_moves_is_reported(metadata, seconds, healthy, warnings):
    pod = with_metadata(owned_pod(OWNER, "Deployment", ready=True, name="p"), **metadata)
    lister = FakeLister({PODS: [pod], BUDGETS: [budget({"disruptedPods": {"p": format_rfc3339(NOW)}})]})
    update, *events = (
        DisruptionController(build_builtin_table()).reconcile("default/web", lister, NOW + seconds).actions
    )
    assert update.obj["status"]["currentHealthy"] == healthy
    assert [event.reason for event in events] == warnings


def test_budget_is_requeued_when_its_first_disrupted_pod_expires():
    selected = [owned_pod(OWNER, "Deployment", ready=True, name=name) for name in "ab"]
    disrupted = {"a": format_rfc3339(NOW - 20), "b": format_rfc3339(NOW - 90)}
    _, _, requeue_at = reconcile(budget({"disruptedPods": disrupted}), selected)
    assert requeue_at == NOW + 30


def test_each_controller_scale_is_counted_once():
    other = {"metadata": {"name": "db", "uid": "uid-db"}}
    selected = (
        pods(4) + pods(2, owner=other, kind="ReplicaSet") + pods(2, owner={"metadata": {"name": "x", "uid": "x"}})
    )
    known_scales = {**scales(4), "uid-db": ControllerScale("uid-db", 3), "x": ControllerScale("uid-db", 3)}
    assert counts(reconcile(budget(maxUnavailable=1), selected, known_scales)[0]) == (7, 8, 6, 2)


@pytest.mark.parametrize(
    ("known_scales", "message"),
    [
        ({}, 'found no controllers for pod "it"'),
        ({"uid-web": "jobs.batch does not implement it"}, "jobs.batch does not implement it"),
    ],
)
def test_failed_scale_lookup_allows_no_disruptions(known_scales, message):
    selected = [owned_pod(OWNER, "Deployment", ready=True, name="it")]
    status, events, _ = reconcile(budget({**ZEROS, "disruptionsAllowed": 3}, maxUnavailable=1), selected, known_scales)
    assert status["disruptionsAllowed"] == 0
    assert "observedGeneration" not in status, "evictions must see the status as out of date"
    condition = status["conditions"][0]
    assert (condition["status"], condition["reason"], condition["message"]) == ("False", "SyncFailed", message)
    assert events == [
        ("CalculateExpectedPodCountFailed", f"Failed to calculate the number of expected pods: {message}")
    ]
    assert counts(reconcile(budget(minAvailable=0), selected, known_scales)[0])[3] == 1, "an integer needs no scale"


def test_unmanaged_pods_are_excluded_from_expected_count_and_emit_event():
    unmanaged = owned_pod(OWNER, "Deployment", ready=True)
    del unmanaged["metadata"]["ownerReferences"]
    status, events, _ = reconcile(budget(maxUnavailable=1), [*pods(4), unmanaged])
    assert counts(status) == (4, 5, 3, 2)
    assert [reason for reason, _ in events] == ["UnmanagedPods"]
    assert "(selector: &LabelSelector{MatchLabels:map[string]string{app: web,}" in events[0][1]


def test_budget_without_pods_allows_nothing_and_emits_event():
    status, events, _ = reconcile(budget(minAvailable=0), [])
    assert counts(status) == (0, 0, 0, 0)
    assert events == [("NoPods", "No matching pods found")]


def expected_pods_or_error(pod, objects):
    lister = FakeLister({PODS: [pod], BUDGETS: [budget(maxUnavailable=1)], **objects})
    (action, *_) = DisruptionController(build_builtin_table()).reconcile("default/web", lister, NOW).actions
    status = action.obj["status"]
    return status["conditions"][0]["message"] or status["expectedPods"]


def test_scale_is_resolved_from_top_level_controller():
    web = make_deployment(4)
    assert expected_pods_or_error(owned_pod(web, "Deployment"), {DEPLOYMENTS: [web]}) == 4
    assert expected_pods_or_error(owned_pod(web, "Deployment"), {DEPLOYMENTS: [make_deployment(0)]}) == 0
    copy = {"metadata": {**web["metadata"], "uid": "another"}, "spec": web["spec"]}
    assert (
        expected_pods_or_error(owned_pod(web, "Deployment", name="p"), {DEPLOYMENTS: [copy]})
        == 'found no controllers for pod "p"'
    )
    owned = owned_pod(web, "ReplicaSet")["metadata"]["ownerReferences"]
    replicas = {"metadata": {"name": "rs", "namespace": "default", "uid": "rs"}, "spec": {"replicas": 3}}
    pod = owned_pod(replicas, "ReplicaSet")
    assert expected_pods_or_error(pod, {REPLICA_SETS: [replicas], DEPLOYMENTS: [web]}) == 3
    owned[0]["kind"] = "Deployment"
    replicas["metadata"]["ownerReferences"] = owned
    assert expected_pods_or_error(pod, {REPLICA_SETS: [replicas], DEPLOYMENTS: [web]}) == 4
    job = {"metadata": {"name": "j", "namespace": "default", "uid": "j"}, "spec": {}}
    assert (
        expected_pods_or_error(owned_pod(job, "Job"), {JOBS: [job]})
        == "jobs.batch does not implement the scale subresource"
    )
    pod = owned_pod(job, "Tale")
    assert expected_pods_or_error(pod, {}) == 'no matches for kind "Tale" in version "apps/v1"'


def test_changes_enqueue_only_matching_budgets():
    other = with_metadata(budget(selector={"matchLabels": {"app": "other"}}), name="other")
    lister = FakeLister({BUDGETS: [budget(), other]})
    controller = DisruptionController(build_builtin_table())
    assert controller.map_to_keys(PODS, pods(1)[0], lister) == ["default/web"]
    assert controller.map_to_keys(DEPLOYMENTS, make_deployment(1), lister) == ["default/web"]
    assert controller.map_to_keys(BUDGETS, other, lister) == ("default/other",)
    assert controller.map_to_keys(PODS, pods(1)[0], FakeLister({})) == ()


async def evict(client, pod):
    name = pod["metadata"]["name"]
    await client.create(PODS, "default", {"metadata": {"name": name}}, subresource="eviction", name=name)


async def status_of(cluster):
    return (await cluster.client.get(BUDGETS, "default", "web"))["status"]


async def test_eviction_consumes_budget_until_pod_is_replaced(virtual_cluster):
    client, clock = virtual_cluster.client, virtual_cluster.clock
    await client.create(DEPLOYMENTS, "default", deployment("web", 3))
    spec = {"maxUnavailable": 1, "selector": {"matchLabels": {"app": "web"}}}
    await client.create(BUDGETS, "default", {"metadata": {"name": "web"}, "spec": spec})
    await clock.advance(60)
    assert counts(await status_of(virtual_cluster)) == (3, 3, 2, 1)
    first, second, _ = (await client.list(PODS, "default")).items
    await evict(client, first)
    with pytest.raises(ApiError) as caught:
        await evict(client, second)
    assert caught.value.code == 429
    await clock.settle()
    assert counts(await status_of(virtual_cluster)) == (3, 2, 2, 0)
    await clock.advance(60)
    assert counts(await status_of(virtual_cluster)) == (3, 3, 2, 1)
    await evict(client, second)
    await client.patch(DEPLOYMENTS, "default", "web", {"spec": {"replicas": 5}})
    await clock.settle()
    assert counts(await status_of(virtual_cluster))[0] == 5, "scaling is reflected immediately"
    await clock.advance(60)
    before = (await client.get(BUDGETS, "default", "web"))["metadata"]["resourceVersion"]
    await clock.advance(600)
    assert (await client.get(BUDGETS, "default", "web"))["metadata"]["resourceVersion"] == before
    assert [event for event in (await client.list(EVENTS)).items if event["reason"] == "UnmanagedPods"] == []


@pytest.mark.parametrize(("controllers", "filled"), [("none", False), ("namespace", True)])
async def test_controller_runs_unless_all_controllers_are_disabled(controllers, filled):
    async with Engine(ServeOptions(port=0, nodes=0, clock="virtual", controllers=controllers)) as cluster:
        spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "web"}}}
        await cluster.client.create(BUDGETS, "default", {"metadata": {"name": "web"}, "spec": spec})
        await cluster.clock.advance(60)
        assert ("observedGeneration" in await status_of(cluster)) is filled
