"""Test the StatefulSet controller with the scheduler, kubelets and garbage collector."""

import pytest
from kube32_controllers.upstream.statefulset.controller import STATEFUL_SETS as SETS

from kube32_sim.client import CLAIMS, DAEMONSETS, EXPLANATIONS, PODS, QUOTAS, VOLUMES
from kube32_sim.client import CONTROLLER_REVISIONS as REVISIONS
from tests.integration.controllers.upstream_cluster import upstream_cluster
from tests.support import objects

RUNNING = {"cache-0": "Running", "cache-1": "Running"}
GATE = "example.com/healthy"
STORAGE = {"volumeClaimTemplates": [objects.claim_manifest("data")]}


def template(image):
    return objects.pod_template("cache", containers=[objects.container(image=image)])


def cache(replicas=2, **spec):
    return objects.workload("cache", replicas=replicas, serviceName="cache", template=template("v1"), **spec)


async def images(sim):
    return list((await sim.read(PODS, "spec", "containers", 0, "image")).values())


async def test_pods_run_with_stable_identities(sim):
    await sim.create(SETS, cache())
    assert await sim.phases(PODS) == RUNNING
    spec = (await sim.read(PODS, "spec"))["cache-1"]
    assert (spec["hostname"], spec["subdomain"]) == ("cache-1", "cache")
    (revision,) = await sim.read(REVISIONS)
    counts = dict.fromkeys(("replicas", "readyReplicas", "availableReplicas", "currentReplicas", "updatedReplicas"), 2)
    revisions = {"currentRevision": revision, "updateRevision": revision, "collisionCount": 0}
    assert await sim.read(SETS, "status") == {"cache": {"observedGeneration": 1, **counts, **revisions}}
    await sim.client.patch(PODS, "default", "cache-1", {"metadata": {"labels": {"apps.kubernetes.io/pod-index": None}}})
    await sim.patch(SETS, "cache", ordinals={"start": 1})
    assert "SuccessfulUpdate" in await sim.reasons()
    assert await sim.read(PODS, "metadata", "labels", "apps.kubernetes.io/pod-index") == {
        "cache-1": "1",
        "cache-2": "2",
    }


@pytest.mark.parametrize(("policy", "created", "left"), [("OrderedReady", 1, 2), ("Parallel", 2, 1)])
async def test_only_ordered_policy_waits_for_the_previous_pod(sim, policy, created, left):
    await sim.create(SETS, cache(podManagementPolicy=policy, minReadySeconds=20))
    assert len(await images(sim)) == created
    assert await sim.read(SETS, "status", "availableReplicas") == {"cache": 0}
    await sim.advance(40)
    assert await sim.read(SETS, "status", "availableReplicas") == {"cache": 2}
    await sim.client.patch(PODS, "default", "cache-1", {"metadata": {"finalizers": ["example.com/hold"]}})
    await sim.patch(SETS, "cache", replicas=0)
    assert len(await images(sim)) == left


async def test_pods_below_partition_keep_the_current_revision(sim):
    await sim.create(SETS, cache(updateStrategy={"rollingUpdate": {"partition": 1}}, revisionHistoryLimit=0))
    await sim.patch(SETS, "cache", template=template("v2"))
    await sim.delete(PODS, "cache-0")
    assert await images(sim) == ["v1", "v2"]
    await sim.patch(SETS, "cache", updateStrategy={"rollingUpdate": {"partition": 0}})
    assert await images(sim) == ["v2", "v2"]
    assert [*await sim.read(REVISIONS)] == [(await sim.read(SETS, "status", "currentRevision"))["cache"]]


async def test_parallel_update_starts_at_the_highest_ordinal_and_waits_until_it_is_available(sim):
    await sim.create(SETS, cache(podManagementPolicy="Parallel", minReadySeconds=20), wait=30)
    await sim.patch(SETS, "cache", template=template("v2"))
    assert await images(sim) == ["v1", "v2"]


async def test_on_delete_updates_only_deleted_and_finished_pods(sim):
    await sim.create(SETS, cache(3, updateStrategy={"type": "OnDelete"}))
    await sim.patch(SETS, "cache", template=template("v2"))
    await sim.delete(PODS, "cache-0")
    await sim.client.patch(PODS, "default", "cache-1", {"status": {"phase": "Failed"}}, subresource="status")
    await sim.advance(10)
    assert await images(sim) == ["v2", "v2", "v1"]


async def test_rollback_renumbers_the_old_revision(sim):
    await sim.create(SETS, cache(1))
    ((name, data),) = (await sim.read(REVISIONS, "data")).items()
    await sim.patch(SETS, "cache", template=template("v2"))
    old = dict(data["spec"]["template"])
    assert old.pop("$patch") == "replace"
    assert list(old["spec"]["containers"][0]) == sorted(old["spec"]["containers"][0])
    await sim.patch(SETS, "cache", template=old)
    numbers = await sim.read(REVISIONS, "revision")
    assert (await images(sim), numbers[name], len(numbers)) == (["v1"], 3, 2)


async def test_orphaned_pods_and_revisions_are_adopted(sim):
    await sim.create(SETS, cache())
    await sim.delete(SETS, "cache", propagationPolicy="Orphan")
    await sim.create(PODS, objects.pod("other-0", labels={"app": "cache"}))
    before = await sim.read(PODS, "metadata", "uid")
    await sim.create(SETS, cache())
    assert await sim.read(PODS, "metadata", "uid") == before
    await sim.delete(SETS, "cache")
    assert ([*await sim.read(PODS)], await sim.read(REVISIONS)) == (["other-0"], {})


async def test_unowned_objects_with_same_names_are_not_modified(sim):
    await sim.create(SETS, cache(0))
    (name,) = await sim.read(REVISIONS)
    await sim.delete(SETS, "cache")
    await sim.create(REVISIONS, {"metadata": {"name": name}, "data": {"spec": 1}, "revision": 1})
    await sim.create(PODS, objects.pod("cache-0"))
    await sim.create(SETS, cache())
    assert await sim.read(SETS, "status", "collisionCount") == {"cache": 1}
    assert [*await sim.read(PODS)] == ["cache-0"]
    await sim.delete(PODS, "cache-0")
    assert await sim.phases(PODS) == RUNNING


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("deleting", "scaled", "deleted"),
    [((), 2, [0, 1]), (["whenScaled"], 1, [0]), (["whenDeleted"], 2, []), (["whenScaled", "whenDeleted"], 1, [])],
)
async def test_claims_follow_retention_policy(sim, deleting, scaled, deleted):
    await sim.create(SETS, cache(**STORAGE, persistentVolumeClaimRetentionPolicy=dict.fromkeys(deleting, "Delete")))
    volumes = await sim.read(CLAIMS, "spec", "volumeName")
    await sim.delete(PODS, "cache-1")
    assert (await sim.phases(PODS), await sim.read(CLAIMS, "spec", "volumeName")) == (RUNNING, volumes)
    await sim.patch(SETS, "cache", replicas=1)
    assert len(await sim.read(VOLUMES)) == scaled
    await sim.delete(SETS, "cache")
    assert await sim.read(CLAIMS, "metadata", "labels") == {f"data-cache-{n}": {"app": "cache"} for n in deleted}


async def test_rejected_claim_blocks_its_pod(sim):
    quota = objects.manifest("ResourceQuota", "q", spec={"hard": {"persistentvolumeclaims": "1"}})
    await sim.create(QUOTAS, quota)
    await sim.create(SETS, cache(**STORAGE, podManagementPolicy="Parallel"))
    assert await sim.phases(PODS) == {"cache-0": "Running"}
    assert "FailedCreate" in await sim.reasons()


async def test_explanation_links_pod_to_predecessor_with_same_ordinal(sim):
    await sim.create(SETS, cache())
    await sim.client.delete(PODS, "default", "cache-1")
    await sim.delete(PODS, "cache-0")
    explanation = await sim.client.create(EXPLANATIONS, "", {"spec": {"pod": {"name": "cache-0"}}})
    assert "has no pod with ordinal 0" in str(explanation["status"])
    assert "cache-1" not in str(explanation["status"])


async def test_revision_from_an_older_cluster_is_reused(sim):
    await sim.create(SETS, cache(0))
    old = (await sim.read(SETS, "spec", "template"))["cache"]
    await sim.delete(SETS, "cache")
    data = {"spec": {"template": {**old, "metadata": {**old["metadata"], "creationTimestamp": None}}}}
    await sim.create(REVISIONS, {"metadata": {"name": "old", **old["metadata"]}, "data": data, "revision": 1})
    await sim.create(SETS, cache(0))
    assert await sim.read(SETS, "status", "updateRevision") == {"cache": "old"}


@pytest.mark.slow
async def test_restart_resumes_a_rollout(tmp_path):
    async with upstream_cluster(store=f"sqlite:{tmp_path}/db") as sim:
        await sim.create(SETS, cache(**STORAGE, minReadySeconds=3))
        await sim.patch(SETS, "cache", wait=0.1, template=template("v2"))
        assert (await images(sim))[0] == "v1"
    async with upstream_cluster(store=f"sqlite:{tmp_path}/db") as sim:
        await sim.advance(20)
        assert (await images(sim), len(await sim.read(VOLUMES))) == (["v2", "v2"], 2)


async def test_update_is_incomplete_while_surplus_pods_terminate(sim):
    await sim.create(SETS, cache(1))
    before = await sim.read(SETS, "status", "currentRevision")
    await sim.client.patch(PODS, "default", "cache-0", {"metadata": {"finalizers": ["example.com/hold"]}})
    await sim.patch(SETS, "cache", replicas=0, template=template("v2"))
    assert await sim.read(SETS, "status", "currentRevision") == before


@pytest.mark.parametrize(("resource", "revisions"), [(SETS, [1, 2, 3]), (DAEMONSETS, [1, 3])])
async def test_revision_in_use_counts_toward_history_limit_only_for_daemonsets(sim, resource, revisions):
    await sim.create(resource, objects.workload("cache", revisionHistoryLimit=1, updateStrategy={"type": "OnDelete"}))
    for image in ("v2", "v3"):
        await sim.patch(resource, "cache", template=template(image))
    assert sorted((await sim.read(REVISIONS, "revision")).values()) == revisions


async def set_healthy(sim, name, healthy):
    condition = {"type": GATE, "status": str(healthy)}
    await sim.client.patch(
        PODS, "default", name, {"status": {"conditions": [condition]}}, subresource="status", kind="strategic"
    )
    await sim.advance(15)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("unhealthy", "left"),
    [
        (["cache-0"], ["cache-0", "cache-1", "cache-2"]),
        (["cache-1", "cache-2"], ["cache-0", "cache-1", "cache-2"]),
        (["cache-1"], ["cache-0"]),
        (["cache-2"], ["cache-0"]),
    ],
)
async def test_ordered_scale_down_waits_unless_it_deletes_the_first_unhealthy_pod(sim, unhealthy, left):
    gated = objects.pod_template("cache", readinessGates=[{"conditionType": GATE}])
    await sim.create(SETS, objects.workload("cache", replicas=3, template=gated))
    for ordinal in range(3):
        await set_healthy(sim, f"cache-{ordinal}", True)
    for name in unhealthy:
        await set_healthy(sim, name, False)
    await sim.patch(SETS, "cache", replicas=1)
    assert [*await sim.phases(PODS)] == left
    if len(left) > 1:
        await set_healthy(sim, unhealthy[0], True)
        assert [*await sim.phases(PODS)] == ["cache-0"]


async def test_missing_claim_of_pending_pod_is_recreated(sim):
    unschedulable = objects.pod_template("cache", nodeSelector={"missing": "label"})
    await sim.create(SETS, objects.workload("cache", template=unschedulable, **STORAGE))
    before = await sim.read(CLAIMS, "metadata", "uid")
    await sim.delete(CLAIMS, "data-cache-0")
    after = await sim.read(CLAIMS, "metadata", "uid")
    assert after.keys() == before.keys()
    assert after != before


async def test_only_revisions_beyond_history_limit_are_deleted(sim):
    await sim.create(SETS, cache(0, revisionHistoryLimit=2))
    for image in ("v2", "v3", "v4"):
        await sim.patch(SETS, "cache", template=template(image))
    assert sorted((await sim.read(REVISIONS, "revision")).values()) == [2, 3, 4]
