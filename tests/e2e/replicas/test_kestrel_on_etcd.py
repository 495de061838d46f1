"""Tests for the Kestrel scheduler profile on etcd, where the server checks each binding again."""

import asyncio
from typing import Any

from kube32_sim import Cluster
from kube32_sim.client import NODES, PODS, PRIORITY_CLASSES, Resource
from kube32_sim.cluster.engine import Engine
from tests.integration.scheduler import board_memory
from tests.integration.scheduler.board_memory import URGENT, build_pod, list_victims
from tests.support.etcd import Etcd
from tests.support.objects import pod
from tests.support.replicas import ELECTION
from tests.support.waiting import eventually


async def test_replicas_do_not_overcommit_node_and_leader_preempts(etcd: Etcd) -> None:
    options = {
        "store": f"{etcd.url}/kestrel",
        "nodes": 0,
        "controllers": "scheduler",
        "scheduler_profile": "kestrel",
        "reconcile_interval": 0.05,
        "election": ELECTION,
    }
    async with Engine(**options) as first, Engine(**options) as second:
        await first.client.create(PRIORITY_CLASSES, "", {"metadata": {"name": "high"}, "value": 100})
        await first.client.create(NODES, "", {"metadata": {"name": "n1", "labels": {"kubernetes.io/hostname": "n1"}}})
        allocatable = {"cpu": "3", "memory": "1Gi"}
        await first.client.patch(NODES, "", "n1", {"status": {"allocatable": allocatable}}, subresource="status")
        node = await first.client.get(NODES, "", "n1")
        await first.client.update(NODES, "", {**node, "spec": {}})
        await eventually(
            lambda: spec_of(second, NODES, "n1").get("taints", 0) is None, "the other server knows the node"
        )
        created = await asyncio.gather(
            *(
                (first, second)[number % 2].client.create(PODS, "default", pod(f"p{number}", requests={"cpu": "1"}))
                for number in range(8)
            )
        )
        assert sum("nodeName" in item["spec"] for item in created) == 3
        urgent = await second.client.create(
            PODS, "default", pod("urgent", requests={"cpu": "1"}, spec={"priorityClassName": "high"})
        )
        assert urgent["status"]["nominatedNodeName"] == "n1"

        def terminating() -> list[str]:
            pods = (stored.get_object()["metadata"] for stored in first.store.list(("", "pods")))
            return [metadata["name"] for metadata in pods if "deletionTimestamp" in metadata]

        await eventually(lambda: len(terminating()) == 1, "the leader deletes the victim")
        await second.client.delete(PODS, "default", terminating()[0], options={"gracePeriodSeconds": 0})
        await eventually(
            lambda: all(spec_of(each, PODS, "default/urgent").get("nodeName") == "n1" for each in (first, second)),
            "both servers see that the pod is bound",
        )
        pods = [stored.get_object() for stored in first.store.list(("", "pods"))]
        assert sum("nodeName" in item["spec"] for item in pods) == 3


def test_preemptor_is_bound_beside_a_pod_that_requests_memory_but_cannot_start(etcd: Etcd) -> None:
    """The eviction leaves 100Ki of the board's 200Ki, which is too little if the blocked pod's request counts."""
    blocked = build_pod("blocked", "60", URGENT)
    blocked["spec"]["containers"][0]["envFrom"] = [{"configMapRef": {"name": "missing"}}]
    with Cluster(profile="kestrel", store=f"{etcd.url}/charges", nodes="esp32=1") as cluster:
        cluster.apply([*board_memory.PRIORITY_CLASSES, build_pod("peer", "8/100", URGENT), build_pod("low", "40")])
        cluster.wait_for("pods", "condition=Ready")
        cluster.create(blocked)
        cluster.wait_for(
            "pod/blocked", "jsonpath={.status.containerStatuses[0].state.waiting.reason}=CreateContainerConfigError"
        )
        cluster.create(build_pod("urgent", "80", URGENT))
        cluster.wait_for("pod/urgent", "condition=Ready")
        assert list_victims(cluster.events()) == ["low"]


def spec_of(cluster: Engine, resource: Resource, key: str) -> dict[str, Any]:
    stored = cluster.store.get(("", resource.plural), key)
    return {} if stored is None else {"taints": None, **stored.get_object()["spec"]}
