"""Tests for loading the objects of a real kube32."""

from copy import deepcopy

import pytest

from kube32_sim.client import PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support.real_kube32 import (
    build_cluster,
    build_device_with_driver,
    build_manifest,
    build_node,
    build_running_pod,
    build_workload,
    store,
)
from tests.support.snapshots import load_objects

WORKLOADS = [build_workload("Deployment", "web"), build_workload("DaemonSet", "agent"), build_workload("Job", "task")]
each_kind_of_controller = pytest.mark.parametrize("firmware", ["0.1", "0.2"])


async def load_and_list_owners(objects, firmware):
    """Return the kinds of each pod's owners, a minute after the load."""
    async with Engine(nodes=0, clock="virtual", firmware=firmware) as cluster:
        await load_objects(cluster, objects)
        await cluster.advance("1m")
        pods = (await cluster.client.list(PODS)).items
    return {pod["metadata"]["name"]: [each["kind"] for each in pod["metadata"]["ownerReferences"]] for pod in pods}


@pytest.mark.parametrize(("firmware", "owner"), [("baseline", "Deployment"), ("0.2", "ReplicaSet")])
async def test_pods_stay_with_their_workloads(firmware, owner):
    owners = await load_and_list_owners(build_cluster(WORKLOADS), firmware)
    controllers = {name: kinds[0] for name, kinds in owners.items()}
    assert controllers == {"web-pod": owner, "agent-pod": "DaemonSet", "task-pod": "Job"}


@each_kind_of_controller
@pytest.mark.parametrize("kind", ["Deployment", "DaemonSet"])
async def test_unfinished_rollout_goes_on(kind, firmware):
    node, workload, pod = build_cluster([build_workload(kind, "app")])
    workload["metadata"]["generation"] = 2
    workload["spec"]["template"]["spec"]["containers"][0]["image"] += ":2"
    (name,) = await load_and_list_owners([node, workload, pod], firmware)
    assert name != "app-pod"


@pytest.mark.parametrize(("firmware", "owners"), [("0.1", ["Deployment"]), ("0.2", ["ReplicaSet", "Deployment"])])
async def test_pod_with_two_owners_names_its_deployment_once(firmware, owners):
    deployment = store(build_workload("Deployment", "web"))
    spec = deepcopy(deployment["spec"])
    for labels in (spec["selector"]["matchLabels"], spec["template"]["metadata"]["labels"]):
        labels["pod-template-hash"] = "p6hgbgg6"
    manifest = build_manifest("ReplicaSet", "web-p6hgbgg6", spec)
    manifest["metadata"]["labels"] = spec["template"]["metadata"]["labels"]
    replica_set = store(manifest, deployment)
    pod = build_running_pod("web-pod", spec["template"], {}, replica_set, deployment)
    assert await load_and_list_owners([build_node(), deployment, replica_set, pod], firmware) == {"web-pod": owners}


async def test_revision_without_defaults_still_describes_its_daemon_set():
    node, daemon_set, pod = build_cluster([build_workload("DaemonSet", "agent")])
    revision = store(build_manifest("ControllerRevision", "agent-x4qhqnn6lf", {}), daemon_set)
    del revision["spec"]
    revision["metadata"]["labels"] = pod["metadata"]["labels"]
    revision |= {"revision": 1, "data": {"spec": {"template": {"$patch": "replace", **daemon_set["spec"]["template"]}}}}
    assert await load_and_list_owners([node, daemon_set, revision, pod], "0.2") == {"agent-pod": ["DaemonSet"]}


async def test_driver_pod_stays_until_its_device_changes():
    async with Engine(nodes=0, clock="virtual", firmware="0.1") as cluster:
        await load_objects(cluster, [build_node(), *build_device_with_driver()])
        await cluster.advance("1m")
        assert (await cluster.client.get(PODS, "default", "t-driver"))["metadata"]["uid"] == "uid-Pod-t-driver"
        await cluster.client.patch(
            Resource("kube32.io", "v1", "devices"), "default", "t", {"spec": {"intervalMs": 500}}
        )
        await cluster.advance("1m")
        assert (await cluster.client.get(PODS, "default", "t-driver"))["metadata"]["uid"] != "uid-Pod-t-driver"
