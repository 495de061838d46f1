"""A fork's controllers continue from their parents' state, so the two clusters act at the same times."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import pytest

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import (
    AUTOSCALERS,
    CLAIMS,
    CSI_DRIVERS,
    DAEMONSETS,
    DEPLOYMENTS,
    EVENTS,
    JOBS,
    LEASES,
    NODES,
    PODS,
    QUOTAS,
    STATEFUL_SETS,
    VOLUME_ATTACHMENTS,
    VOLUMES,
)
from kube32_sim.cluster.cluster import Cluster
from tests.support.objects import claim_manifest, container, deployment, job, pod_spec, pod_template, workload

Step = Callable[[Cluster], Awaitable[None]]


def name_pods_by_time(cluster: Cluster) -> None:
    """Give new pods the same names in a cluster and its fork, which otherwise draw different random ones."""
    cluster.ids.name_override = lambda _, obj: f"{obj['metadata']['generateName']}{cluster.clock.now():.0f}"


async def observe(cluster: Cluster) -> JsonObject:
    async def list_all(resource):
        return (await cluster.client.list(resource)).items

    fields = ("firstTimestamp", "lastTimestamp", "reason", "message", "count")
    return {
        "events": sorted([item["involvedObject"]["name"], *map(item.get, fields)] for item in await list_all(EVENTS)),
        "pods": {get_name(pod): pod["status"].get("conditions") for pod in await list_all(PODS)},
        "nodes": [(node["spec"], node["status"]) for node in await list_all(NODES)],
        "attachments": [item["metadata"].get("deletionTimestamp") for item in await list_all(VOLUME_ATTACHMENTS)],
    }


async def create_pod(cluster: Cluster, name: str = "p", **spec: object) -> None:
    await cluster.client.create(PODS, "default", {"metadata": {"name": name}, "spec": pod_spec(**spec)})


async def stop_node(cluster: Cluster, name: str = "linux-0") -> None:
    await cluster.client.patch(NODES, "", name, {"metadata": {"annotations": {FAULT: "stopped"}}})


async def create_unschedulable_pod(cluster: Cluster) -> None:
    await create_pod(cluster, nodeSelector={"pool": "none"})


async def create_deployment(cluster: Cluster) -> None:
    await cluster.client.create(DEPLOYMENTS, "default", deployment("web"))


async def stop_two_nodes(cluster: Cluster) -> None:
    await stop_node(cluster, "linux-0")
    await stop_node(cluster, "linux-1")


async def create_node_without_kubelet(cluster: Cluster) -> None:
    await cluster.client.create(NODES, "", {"metadata": {"name": "manual"}})


async def renew_its_lease(cluster: Cluster) -> None:
    lease = {"metadata": {"name": "manual"}, "spec": {"renewTime": "2026-01-01T00:00:40.000000Z"}}
    await cluster.client.create(LEASES, "kube-node-lease", lease)


async def taint_node(cluster: Cluster) -> None:
    toleration = {"key": "repair", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 30}
    await create_pod(cluster, nodeName="linux-0", tolerations=[toleration])
    await cluster.client.patch(NODES, "", "linux-0", {"spec": {"taints": [{"key": "repair", "effect": "NoExecute"}]}})


async def bind_pod_to_missing_node(cluster: Cluster) -> None:
    await create_pod(cluster, nodeName="missing")


async def queue_pods_for_one_port(cluster: Cluster) -> None:
    for name in "cba":
        port = container(ports=[{"containerPort": 80, "hostPort": 80}])
        await create_pod(cluster, name, containers=[port], nodeSelector={"pool": "new"})


async def label_node(cluster: Cluster) -> None:
    await cluster.client.patch(NODES, "", "linux-0", {"metadata": {"labels": {"pool": "new"}}})


async def exceed_quota(cluster: Cluster) -> None:
    await cluster.client.create(QUOTAS, "default", {"metadata": {"name": "q"}, "spec": {"hard": {"pods": "0"}}})
    await cluster.settle()
    await cluster.client.create(STATEFUL_SETS, "default", workload("db"))


async def delete_quota(cluster: Cluster) -> None:
    await cluster.client.delete(QUOTAS, "default", "q")


async def create_unused_claim(cluster: Cluster) -> None:
    await cluster.client.create(CLAIMS, "default", claim_manifest("data"))


async def delete_failed_job_pod(cluster: Cluster) -> None:
    template = pod_template("etl", restartPolicy="Never", containers=[container(image="busybox", command=["false"])])
    await cluster.client.create(JOBS, "default", job("etl", template))
    await cluster.advance(4)
    (failed,) = (await cluster.client.list(PODS)).items
    await cluster.client.delete(PODS, "default", get_name(failed))


async def create_rejected_daemon_set(cluster: Cluster) -> None:
    template = pod_template("agent", os={"name": "windows"}, nodeSelector={"kubernetes.io/hostname": "linux-0"})
    await cluster.client.create(DAEMONSETS, "default", workload("agent", template=template))


async def autoscale_idle_pods(cluster: Cluster) -> None:
    template = pod_template("db", containers=[container(resources={"requests": {"cpu": "1"}})])
    await cluster.client.create(STATEFUL_SETS, "default", workload("db", replicas=3, template=template))
    target = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db"}
    cpu = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 1000}}
    spec = {"maxReplicas": 3, "scaleTargetRef": target, "metrics": [{"type": "Resource", "resource": cpu}]}
    autoscaler = {"metadata": {"name": "db"}, "spec": spec}
    await cluster.client.create(AUTOSCALERS, "default", autoscaler)


async def strand_attached_volume(cluster: Cluster) -> None:
    await cluster.client.create(CSI_DRIVERS, "", {"metadata": {"name": "disk.example.com"}, "spec": {}})
    source = {"driver": "disk.example.com", "volumeHandle": "a"}
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "csi": source}
    await cluster.client.create(VOLUMES, "", {"metadata": {"name": "disk"}, "spec": spec})
    await cluster.client.create(CLAIMS, "default", claim_manifest("data", storageClassName="", volumeName="disk"))
    await create_pod(
        cluster,
        nodeName="linux-0",
        containers=[container(volumeMounts=[{"name": "data", "mountPath": "/data"}])],
        volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    )
    await cluster.advance(10)
    await stop_node(cluster)
    await cluster.settle()
    await cluster.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})


@pytest.mark.parametrize(
    ("profile", "prepare", "seconds", "first_write"),
    [
        ("kube32", create_unschedulable_pod, 12.5, None),
        ("kube32", create_deployment, 0.25, None),
        ("kube32", create_node_without_kubelet, 7, None),
        ("kube32", create_node_without_kubelet, 40, renew_its_lease),
        ("kubernetes", create_unschedulable_pod, 12.5, None),
        ("kubernetes", create_node_without_kubelet, 0, None),
        ("kubernetes", create_node_without_kubelet, 30, None),
        ("kubernetes", stop_two_nodes, 53, None),
        ("kubernetes", taint_node, 20, None),
        ("kubernetes", bind_pod_to_missing_node, 45, None),
        ("kubernetes", queue_pods_for_one_port, 5, label_node),
        ("kubernetes", exceed_quota, 7, None),
        ("kubernetes", exceed_quota, 100, delete_quota),
        ("kubernetes", create_unused_claim, 5, None),
        ("kubernetes", delete_failed_job_pod, 1, None),
        ("kubernetes", create_rejected_daemon_set, 20, None),
        ("kubernetes", autoscale_idle_pods, 200, None),
        ("kubernetes", strand_attached_volume, 200, None),
    ],
)
async def test_controllers_of_a_fork_continue_like_their_parents(
    profile: str, prepare: Step, seconds: float, first_write: Step | None
) -> None:
    async with Cluster(profile=profile, board="linux", nodes=3, clock="virtual", seed=1) as parent:
        await parent.advance(1)
        await prepare(parent)
        await parent.advance(seconds)
        # The first fork never starts its controllers, but must still pass their state on.
        async with parent.fork() as idle, idle.fork() as fork:
            for side in (parent, fork):
                name_pods_by_time(side)
                if first_write is not None:
                    await first_write(side)
            for step in (0.5, 20, 300):
                await parent.advance(step)
                await fork.advance(step)
                assert await observe(fork) == await observe(parent)
