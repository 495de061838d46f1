"""Test where kube32 0.2 departs from upstream's controllers. Most tests have Kubernetes as their twin."""

from contextlib import asynccontextmanager

import pytest

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.client import AUTOSCALERS, DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS, REPLICA_SETS, STATEFUL_SETS
from kube32_sim.cluster.engine import Engine
from tests.integration.controllers.upstream_cluster import UpstreamCluster, patch_node, pods
from tests.support import objects

RELEASE = {"firmware": "0.2"}
KUBERNETES = {"profile": "kubernetes"}
FIRST, SECOND = "esp32-node-01", "esp32-node-02"
ON_SECOND = {"nodeSelector": {"kubernetes.io/hostname": SECOND}}
STOP_SECONDS = 20


@asynccontextmanager
async def start(options):
    """Start two boards, on which a deleted pod takes `STOP_SECONDS` to stop."""
    async with Engine(nodes=2, board="generic", clock="virtual", pod_stop_latency=STOP_SECONDS, **options) as cluster:
        yield UpstreamCluster(cluster)


def template(image="v1", **spec):
    container = objects.container(image=image, resources={"requests": {"memory": "16Ki"}})
    return objects.pod_template("web", containers=[container], **spec)


def web(**spec):
    return objects.workload("web", **{"template": template(), **spec})


async def count_pods(sim):
    """Return the numbers of active and of terminating pods."""
    terminating = ["deletionTimestamp" in pod["metadata"] for pod in (await pods(sim)).values()]
    return terminating.count(False), terminating.count(True)


async def list_images(sim):
    return sorted((await sim.read(PODS, "spec", "containers", 0, "image")).values())


async def delete_first_pod(sim):
    await sim.client.delete(PODS, "default", min(await pods(sim)))
    await sim.advance(1)


async def cut_off_second_node(sim):
    await patch_node(sim, SECOND, metadata={"annotations": {"sim.kube32.io/fault": "partitioned"}})


@pytest.mark.parametrize(("options", "counts"), [(RELEASE, (1, 1)), (KUBERNETES, (2, 1))])
@pytest.mark.parametrize("resource", [DEPLOYMENTS, REPLICA_SETS], ids=lambda resource: resource.plural)
async def test_terminating_pod_keeps_its_place_without_surge(options, counts, resource):
    strategy = {"strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 1}}} if resource == DEPLOYMENTS else {}
    async with start(options) as sim:
        await sim.create(resource, web(replicas=2, **strategy))
        await delete_first_pod(sim)
        assert await count_pods(sim) == counts
        await sim.advance(STOP_SECONDS)
        assert await count_pods(sim) == (2, 0)


@pytest.mark.parametrize(
    ("options", "resource", "kept"),
    [
        (RELEASE, DEPLOYMENTS, [FIRST, FIRST]),
        (RELEASE, REPLICA_SETS, [FIRST, SECOND]),
        (KUBERNETES, DEPLOYMENTS, [SECOND, SECOND]),
    ],
)
async def test_nodes_of_the_pods_that_a_scale_down_keeps(options, resource, kept):
    async with start(options) as sim:
        # Three old pods run on the first node, and two new ones on the second.
        await patch_node(sim, SECOND, spec={"unschedulable": True})
        await sim.create(resource, web(replicas=3))
        await sim.advance(60)
        await patch_node(sim, FIRST, spec={"unschedulable": True})
        await patch_node(sim, SECOND, spec={"unschedulable": False})
        for replicas in (5, 2):
            await sim.client.patch(resource, "default", "web", {"spec": {"replicas": replicas}})
            await sim.advance(60)
        assert sorted((await sim.read(PODS, "spec", "nodeName")).values()) == kept


async def test_surge_leaves_a_place_for_the_replacement_of_a_terminating_pod():
    async with start(RELEASE) as sim:
        await sim.create(DEPLOYMENTS, web(replicas=2))
        await delete_first_pod(sim)
        assert await count_pods(sim) == (2, 1)


async def test_rollout_never_has_more_pods_than_replicas_plus_surge():
    async with start(RELEASE) as sim:
        await sim.create(DEPLOYMENTS, web(replicas=3, strategy={"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}))
        await sim.patch(DEPLOYMENTS, "web", wait=0, template=template("v2"))
        totals = set()
        for _ in range(15):
            await sim.advance(5)
            totals.add(len(await pods(sim)))
        assert max(totals) == 4
        assert await list_images(sim) == ["v2", "v2", "v2"]


@pytest.mark.parametrize(("options", "active"), [(RELEASE, 1), (KUBERNETES, 3)])
async def test_paused_deployment_neither_scales_nor_replaces_pods(options, active):
    async with start(options) as sim:
        await sim.create(DEPLOYMENTS, web(replicas=2))
        await sim.patch(DEPLOYMENTS, "web", paused=True, replicas=3)
        await delete_first_pod(sim)
        await sim.advance(60)
        assert await count_pods(sim) == (active, 0)
        await sim.patch(DEPLOYMENTS, "web", paused=False)
        assert await count_pods(sim) == (3, 0)


async def test_resuming_alone_replaces_the_pods_that_were_lost_during_a_pause():
    async with start(RELEASE) as sim:
        await sim.create(DEPLOYMENTS, web(replicas=2))
        await sim.patch(DEPLOYMENTS, "web", paused=True)
        await delete_first_pod(sim)
        await sim.advance(60)
        await sim.patch(DEPLOYMENTS, "web", paused=False)
        assert await count_pods(sim) == (2, 0)


async def test_failed_pod_is_deleted_when_it_is_replaced_after_a_growing_delay():
    async with Engine(nodes=0, clock="virtual", **RELEASE) as cluster:
        sim = UpstreamCluster(cluster)
        await sim.create(DEPLOYMENTS, web(replicas=1))
        for delay in (2, 4, 8, 16, 32, 60, 60):
            [name] = await pods(sim)
            await sim.client.patch(PODS, "default", name, {"status": {"phase": "Failed"}}, subresource="status")
            await sim.advance(delay - 0.5)
            assert list(await pods(sim)) == [name]
            await sim.advance(1)
            assert list((await sim.phases(PODS)).values()) == ["Pending"]


@pytest.mark.parametrize(
    ("options", "owners"),
    [(RELEASE, [("ReplicaSet", True), ("Deployment", None)]), (KUBERNETES, [("ReplicaSet", True)])],
)
async def test_owners_of_a_deployments_pod(options, owners):
    async with start(options) as sim:
        await sim.create(DEPLOYMENTS, web(replicas=1))
        [references] = (await sim.read(PODS, "metadata", "ownerReferences")).values()
        assert [(each["kind"], each.get("controller")) for each in references] == owners
        await sim.delete(DEPLOYMENTS, "web")
        await sim.advance(STOP_SECONDS)
        assert await pods(sim) == {}


@pytest.mark.parametrize(("options", "images"), [(RELEASE, ["v1", "v1"]), (KUBERNETES, ["v1", "v2"])])
async def test_undo_repairs_a_stuck_stateful_set(options, images):
    async with start(options) as sim:
        await sim.create(STATEFUL_SETS, web(replicas=2, serviceName="web"))
        await sim.patch(STATEFUL_SETS, "web", wait=60, template=template("v2", nodeSelector={"no": "node"}))
        assert await sim.phases(PODS) == {"web-0": "Running", "web-1": "Pending"}
        await sim.patch(STATEFUL_SETS, "web", wait=60, template=template(nodeSelector=None))
        assert await list_images(sim) == images


async def test_daemon_pod_is_pinned_by_hostname_and_counted_only_once_it_is_bound():
    async with start(RELEASE) as sim:
        huge = objects.container(resources={"requests": {"memory": "1Gi"}})
        await sim.create(DAEMONSETS, web(template=objects.pod_template("web", containers=[huge])))
        selectors = (await sim.read(PODS, "spec", "nodeSelector")).values()
        assert sorted(selector["kubernetes.io/hostname"] for selector in selectors) == [FIRST, SECOND]
        [status] = (await sim.read(DAEMONSETS, "status")).values()
        assert status["desiredNumberScheduled"] == 2
        assert status["currentNumberScheduled"] == 0


@pytest.mark.parametrize(("options", "failed"), [(RELEASE, 0), (KUBERNETES, 1)])
async def test_deleted_pod_of_a_job_is_no_failure(options, failed):
    async with start(options) as sim:
        annotated = template(restartPolicy="Never")
        annotated["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "600"}
        await sim.create(JOBS, objects.job("web", annotated))
        await delete_first_pod(sim)
        assert await count_pods(sim) == (0, 1)
        await sim.advance(STOP_SECONDS + 15)
        assert await count_pods(sim) == (1, 0)
        assert (await sim.read(JOBS, "status"))["web"].get("failed", 0) == failed


@pytest.mark.parametrize(("options", "failed"), [(RELEASE, 0), (KUBERNETES, 1)])
async def test_pod_that_is_stopped_at_a_jobs_deadline_is_no_failure(options, failed):
    async with start(options) as sim:
        annotated = template(restartPolicy="Never")
        annotated["metadata"]["annotations"] = {"sim.kube32.io/run-seconds": "600"}
        await sim.create(JOBS, objects.job("web", annotated, activeDeadlineSeconds=5), wait=60)
        job = await sim.client.get(JOBS, "default", "web")
        assert find_condition(job, "Failed")["reason"] == "DeadlineExceeded"
        assert job["status"].get("failed", 0) == failed


@pytest.mark.parametrize(
    ("options", "conditions"), [(RELEASE, ["Complete"]), (KUBERNETES, ["SuccessCriteriaMet", "Complete"])]
)
async def test_conditions_of_a_successful_job(options, conditions):
    async with start(options) as sim:
        await sim.create(JOBS, objects.job("web", template(restartPolicy="Never")), wait=60)
        found = await sim.read(JOBS, "status", "conditions")
        assert [condition["type"] for condition in found["web"]] == conditions


@pytest.mark.parametrize(("options", "replicas"), [(RELEASE, 4), (KUBERNETES, 1)])
async def test_autoscaler_does_not_shrink_while_a_pod_has_no_reading(options, replicas):
    target = {"type": "AverageValue", "averageValue": "100Mi"}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "maxReplicas": 4,
        "metrics": [{"type": "Resource", "resource": {"name": "memory", "target": target}}],
    }
    large = objects.container(resources={"requests": {"memory": "600Ki"}})
    async with start(options) as sim:
        await patch_node(sim, SECOND, spec={"unschedulable": True})  # Two of the pods then stay Pending.
        await sim.create(DEPLOYMENTS, web(replicas=4, template=objects.pod_template("web", containers=[large])))
        await sim.create(AUTOSCALERS, {"metadata": {"name": "web"}, "spec": spec}, wait=600)
        assert await sim.read(DEPLOYMENTS, "spec", "replicas") == {"web": replicas}
        await patch_node(sim, SECOND, spec={"unschedulable": False})
        await sim.advance(600)
        assert await sim.read(DEPLOYMENTS, "spec", "replicas") == {"web": 1}


@pytest.mark.parametrize(("firmware", "ready"), [("0.2", "False"), ("0.1", "True")])
async def test_pods_of_a_lost_node_are_not_ready_until_it_returns(firmware, ready):
    async with start({"firmware": firmware}) as sim:
        await sim.create(PODS, objects.sized_pod("led", **ON_SECOND))
        await cut_off_second_node(sim)
        await sim.advance(20)
        assert find_condition((await pods(sim))["led"], "Ready")["status"] == ready
        await patch_node(sim, SECOND, metadata={"annotations": {"sim.kube32.io/fault": None}})
        await sim.advance(20)
        assert find_condition((await pods(sim))["led"], "Ready")["status"] == "True"


async def test_pod_of_a_lost_node_runs_elsewhere_with_the_same_uid():
    async with start(RELEASE) as sim:
        await patch_node(sim, FIRST, spec={"unschedulable": True})
        await sim.create(DEPLOYMENTS, web(replicas=1))
        uids = await sim.read(PODS, "metadata", "uid")
        await patch_node(sim, FIRST, spec={"unschedulable": False})
        await cut_off_second_node(sim)
        await sim.advance(400)
        assert await sim.read(PODS, "metadata", "uid") == uids
        assert list((await sim.read(PODS, "spec", "nodeName")).values()) == [FIRST]
        assert await sim.read(DEPLOYMENTS, "status", "readyReplicas") == {"web": 1}


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
async def test_pod_of_a_stateful_set_stays_on_a_lost_and_then_deleted_node(profile):
    async with start({"profile": profile, **RELEASE}) as sim:
        await sim.create(STATEFUL_SETS, web(replicas=1, serviceName="web", template=template(**ON_SECOND)))
        uids = await sim.read(PODS, "metadata", "uid")
        await cut_off_second_node(sim)
        await sim.advance(600)
        await sim.delete(NODES, SECOND)
        await sim.advance(600)
        assert await sim.read(PODS, "metadata", "uid") == uids
        assert await sim.read(PODS, "spec", "nodeName") == {"web-0": SECOND}


async def delete_held_pod(sim):
    name = min(await pods(sim))
    await sim.client.patch(PODS, "default", name, {"metadata": {"finalizers": ["example.com/hold"]}})
    await sim.client.delete(PODS, "default", name)
    await sim.advance(400)
    return (await pods(sim))[name]["status"]


@pytest.mark.parametrize(("firmware", "reason"), [("0.2", "Terminated"), ("0.1", None)])
async def test_pod_that_a_finalizer_holds_fails_once_it_has_stopped(firmware, reason):
    async with start({"firmware": firmware}) as sim:
        await sim.create(DEPLOYMENTS, web(replicas=1))
        status = await delete_held_pod(sim)
        assert status["phase"] == "Failed"
        assert status.get("reason") == reason


async def test_pod_that_a_finalizer_holds_fails_although_its_board_never_started_it():
    async with start({**RELEASE, "pod_start_latency": 60}) as sim:
        await sim.create(REPLICA_SETS, web(replicas=1))
        assert (await delete_held_pod(sim))["reason"] == "Terminated"
        assert await count_pods(sim) == (1, 1)


async def test_pod_that_a_finalizer_holds_on_a_lost_node_fails_and_is_replaced():
    async with start(RELEASE) as sim:
        await sim.create(REPLICA_SETS, web(replicas=1, template=template(**ON_SECOND)))
        await cut_off_second_node(sim)
        assert (await delete_held_pod(sim))["reason"] == "NodeLost"
        assert await count_pods(sim) == (1, 1)


async def test_daemon_pod_on_a_deleted_node_stays_terminating():
    async with start(RELEASE) as sim:
        await sim.create(DAEMONSETS, web())
        await cut_off_second_node(sim)
        await sim.delete(NODES, SECOND)
        await sim.advance(600)
        assert await count_pods(sim) == (1, 1)


@pytest.mark.parametrize(("firmware", "left"), [("0.2", []), ("0.1", ["led"])])
async def test_users_no_execute_taint_deletes_pods(firmware, left):
    async with start({"firmware": firmware}) as sim:
        await sim.create(PODS, objects.sized_pod("led", **ON_SECOND))
        await patch_node(sim, SECOND, spec={"taints": [{"key": "repair", "effect": "NoExecute"}]})
        await sim.advance(STOP_SECONDS + 5)
        assert list(await pods(sim)) == left
