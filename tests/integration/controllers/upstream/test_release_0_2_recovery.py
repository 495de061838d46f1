"""Test how the workloads of firmware 0.2 deal with failed pods, existing claims and disturbed rollouts."""

from contextlib import asynccontextmanager

import pytest

from kube32_sim.client import CLAIMS, DAEMONSETS, DEPLOYMENTS, EVENTS, PODS, REPLICA_SETS, STATEFUL_SETS
from kube32_sim.cluster.engine import Engine
from tests.integration.controllers.upstream_cluster import UpstreamCluster, pods
from tests.support import objects

ORIGIN = "kube32.io/stateful-claim"
SMALL = {"memory": "16Ki"}
TOO_LARGE = {"memory": "1Gi"}
REJECTED = {**SMALL, "hardware.kube32.io/sd": "1"}  # The scheduler does not check that the board has a card.


@asynccontextmanager
async def start():
    async with Engine(firmware="0.2", nodes=1, board="generic", clock="virtual") as cluster:
        yield UpstreamCluster(cluster)


def template(image="v1", requests=SMALL, **container):
    main = objects.container(image=image, resources={"requests": requests}, **container)
    return objects.pod_template("web", containers=[main])


def web(resource, **spec):
    required = {"serviceName": "web"} if resource == STATEFUL_SETS else {}
    return objects.workload("web", **{"template": template(), **required, **spec})


def claim(name, size="32Ki", **spec):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}, **spec}
    return {"metadata": {"name": name}, "spec": spec}


def web_with_claim(replicas=1, **claim_spec):
    mounting = template(volumeMounts=[{"name": "data", "mountPath": "/data"}])
    return web(STATEFUL_SETS, replicas=replicas, template=mounting, volumeClaimTemplates=[claim("data", **claim_spec)])


async def list_images(sim):
    return sorted((await sim.read(PODS, "spec", "containers", 0, "image")).values())


async def read_refusal(sim):
    [message] = {e["message"] for e in (await sim.client.list(EVENTS)).items if e["reason"] == "FailedCreate"}
    return message


async def measure_stays(sim, count):
    """Return for how many seconds each of the next pods exists."""
    stays = {}
    while len(stays) <= count:
        [uid] = (await sim.read(PODS, "metadata", "uid")).values()
        stays[uid] = stays.get(uid, 0) + 5
        await sim.advance(5)
    return list(stays.values())[:count]


each_tied_kind = pytest.mark.parametrize("resource", [STATEFUL_SETS, DAEMONSETS], ids=lambda each: each.plural)


@each_tied_kind
async def test_rejected_pod_stays_for_a_doubling_delay(resource):
    async with start() as sim:
        await sim.create(resource, web(resource, template=template(requests=REJECTED)), wait=2)
        assert list((await sim.phases(PODS)).values()) == ["Failed"]
        stays = await measure_stays(sim, 8)
    assert stays == pytest.approx([5, 10, 20, 40, 80, 160, 300, 300], abs=5)


@each_tied_kind
async def test_new_template_ends_the_backoff_and_resets_it(resource):
    async with start() as sim:
        await sim.create(resource, web(resource, template=template(requests=REJECTED)), wait=400)
        await sim.patch(resource, "web", wait=2, template=template("v2", REJECTED))
        assert await list_images(sim) == ["v2"]
        assert await measure_stays(sim, 1) == [5]


@each_tied_kind
async def test_available_pod_resets_the_backoff(resource):
    async with start() as sim:
        await sim.create(resource, web(resource))
        for _ in range(3):
            [name] = await pods(sim)
            await sim.client.patch(PODS, "default", name, {"status": {"phase": "Failed"}}, subresource="status")
            await sim.advance(4)
            assert list((await sim.phases(PODS)).values()) == ["Failed"]
            await sim.advance(5)
            assert list((await sim.phases(PODS)).values()) == ["Running"]


async def test_stateful_set_runs_on_a_claim_that_was_made_in_advance_only_once_it_is_annotated():
    async with start() as sim:
        await sim.create(CLAIMS, claim("data-web-0"))
        await sim.create(STATEFUL_SETS, web_with_claim())
        assert await pods(sim) == {}
        assert "data-web-0 does not match, because this StatefulSet has not created it" in await read_refusal(sim)

        await sim.client.patch(CLAIMS, "default", "data-web-0", {"metadata": {"annotations": {ORIGIN: "web/data"}}})
        await sim.advance(10)
        assert await sim.phases(PODS) == {"web-0": "Running"}


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"size": "64Ki"}, "it has 32Ki, but the template requests 64Ki"),
        ({"storageClassName": "kube32-sd"}, "another storage class"),
        ({"accessModes": ["ReadWriteOncePod"]}, "another access mode"),
    ],
)
async def test_stateful_set_has_no_pod_if_a_kept_claim_does_not_satisfy_its_template(change, reason):
    async with start() as sim:
        await sim.create(STATEFUL_SETS, web_with_claim())
        await sim.delete(STATEFUL_SETS, "web")
        await sim.create(STATEFUL_SETS, web_with_claim(**change))
        assert await pods(sim) == {}
        assert reason in await read_refusal(sim)


async def test_stateful_set_runs_on_a_kept_claim_that_is_larger_than_its_template():
    async with start() as sim:
        await sim.create(STATEFUL_SETS, web_with_claim())
        await sim.delete(STATEFUL_SETS, "web")
        await sim.create(STATEFUL_SETS, web_with_claim(size="16Ki", storageClassName="kube32-local"))
        assert await sim.phases(PODS) == {"web-0": "Running"}


async def test_stateful_set_recognizes_its_claims_from_a_store_that_has_no_origins():
    async with start() as sim:
        await sim.create(STATEFUL_SETS, web_with_claim(replicas=2))
        await sim.patch(STATEFUL_SETS, "web", replicas=1)
        # The first claim is known only by its pod, as in a preview, and the second only by its managedFields.
        for name, metadata in (("data-web-0", {"managedFields": [{}]}), ("data-web-1", {})):
            await sim.client.patch(CLAIMS, "default", name, {"metadata": {"annotations": {ORIGIN: None}, **metadata}})
        await sim.advance(1)
        origins = await sim.read(CLAIMS, "metadata", "annotations", ORIGIN)
    assert origins == {"data-web-0": "web/data", "data-web-1": "web/data"}


async def test_stateful_set_without_a_partition_recreates_a_pod_from_the_new_template():
    async with start() as sim:
        spec = {"updateStrategy": {"type": "RollingUpdate"}, "podManagementPolicy": "Parallel"}
        await sim.create(STATEFUL_SETS, web(STATEFUL_SETS, replicas=3, **spec))
        await sim.patch(STATEFUL_SETS, "web", template=template("v2", TOO_LARGE))
        await sim.delete(PODS, "web-0")
        assert await list_images(sim) == ["v1", "v2", "v2"]


async def test_stateful_set_shrinks_although_several_surplus_pods_are_not_ready():
    async with start() as sim:
        await sim.create(STATEFUL_SETS, web(STATEFUL_SETS, replicas=2))
        await sim.patch(STATEFUL_SETS, "web", template=template("v2", TOO_LARGE))
        await sim.delete(PODS, "web-0")
        await sim.patch(STATEFUL_SETS, "web", replicas=0)
        assert await pods(sim) == {}


async def start_stuck_rollout(sim):
    """Leave two old pods running beside a new one that fits no board, and return the name of the old ReplicaSet."""
    await sim.create(DEPLOYMENTS, web(DEPLOYMENTS, replicas=2))
    [old] = await sim.read(REPLICA_SETS)
    await sim.patch(DEPLOYMENTS, "web", template=template("v2", TOO_LARGE))
    assert await list_images(sim) == ["v1", "v1", "v2"]
    return old


async def test_rollout_goes_on_if_it_is_scaled_and_changed_to_recreate_at_once():
    async with start() as sim:
        await start_stuck_rollout(sim)
        await sim.patch(DEPLOYMENTS, "web", replicas=3, strategy={"type": "Recreate", "rollingUpdate": None})
        assert await list_images(sim) == ["v2", "v2", "v2"]


async def test_scaling_up_during_a_rollout_adds_only_new_pods():
    async with start() as sim:
        await start_stuck_rollout(sim)
        await sim.patch(DEPLOYMENTS, "web", replicas=4)
        assert await list_images(sim) == ["v1", "v1", "v2", "v2", "v2"]


async def test_old_pod_that_is_lost_during_a_rollout_makes_way_for_a_new_one():
    async with start() as sim:
        old = await start_stuck_rollout(sim)
        await sim.delete(PODS, next(name for name in await pods(sim) if name.startswith(old)))
        assert await list_images(sim) == ["v1", "v2", "v2"]


async def test_pods_go_with_their_replica_set_despite_their_second_owner():
    async with start() as sim:
        await sim.delete(REPLICA_SETS, await start_stuck_rollout(sim))
        assert await list_images(sim) == ["v2", "v2"]


async def test_replica_set_that_was_scaled_to_zero_during_a_pause_is_emptied_afterwards():
    async with start() as sim:
        old = await start_stuck_rollout(sim)
        await sim.patch(DEPLOYMENTS, "web", paused=True)
        await sim.patch(REPLICA_SETS, old, replicas=0)
        await sim.patch(DEPLOYMENTS, "web", paused=False)
        assert await list_images(sim) == ["v2", "v2"]
