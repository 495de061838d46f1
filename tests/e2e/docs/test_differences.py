"""Verify the limitations listed in docs/reference/differences.md."""

from typing import TYPE_CHECKING

from kube32_sim.apis.sim import annotations as sim_annotations
from kube32_sim.client import NODES, PODS
from tests.support import objects
from tests.support.http import Http
from tests.support.kubectl import Kubectl

if TYPE_CHECKING:
    from kube32_sim.cluster.engine import Engine

NO_NODE = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "nowhere", "operator": "Exists"}]}]}
# A real cluster would neither schedule nor start this pod.
UNSATISFIABLE_SPEC = {
    "volumes": [
        {"name": "a", "configMap": {"name": "missing"}},
        {"name": "b", "persistentVolumeClaim": {"claimName": "missing"}},
    ],
    "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": NO_NODE}},
    "containers": [
        {
            "name": "c",
            "image": "nowhere.example.com/nothing",
            "readinessProbe": {"exec": {"command": ["false"]}},
            "resources": {"requests": {"cpu": "1000", "ephemeral-storage": "1Ti"}},
        }
    ],
}


def test_pods_run_without_volumes_images_or_probes(http: Http, namespace: str, kubectl: Kubectl) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    http.post(
        pods,
        objects.with_kind(
            "Pod", objects.pod("unsatisfiable", labels={"app": "unsatisfiable"}, spec=UNSATISFIABLE_SPEC)
        ),
    )
    kubectl("wait", "--for=condition=Ready", "pod/unsatisfiable")
    assert http.request("GET", f"{pods}/unsatisfiable/proxy")[0] == 501


def test_endpoint_slice_writes_are_rejected(http: Http, namespace: str) -> None:
    manual = {"metadata": {"name": "manual"}, "addressType": "IPv4", "endpoints": []}
    slices = f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices"
    assert http.request("POST", slices, manual)[0] == 405


def test_deployment_creates_no_replica_sets(kubectl: Kubectl) -> None:
    kubectl("create", "deployment", "web", "--image=i")
    kubectl("rollout", "status", "deployment/web")
    assert kubectl("get", "replicasets") == ""
    assert "No rollout history found" in kubectl("rollout", "history", "deployment/web")


async def test_node_failure_evicts_pod_but_manual_no_execute_taint_does_not(virtual_cluster: Engine) -> None:
    client, clock = virtual_cluster.client, virtual_cluster.clock
    created = await client.create(PODS, "default", objects.with_kind("Pod", objects.pod("it", labels={"app": "it"})))
    node = created["spec"]["nodeName"]
    taint = {"spec": {"taints": [{"key": "manual", "effect": "NoExecute"}]}}
    await client.patch(NODES, "", node, taint)
    await clock.advance(600)
    before = await client.get(PODS, "default", "it")
    assert (before["spec"]["nodeName"], before["status"]["phase"]) == (node, "Running")

    await client.patch(NODES, "", node, {"metadata": {"annotations": {sim_annotations.FAULT: "stopped"}}})
    await clock.advance(300)
    lost = await client.get(PODS, "default", "it")
    assert lost["spec"]["nodeName"] == node
    assert [lost["status"][key] == before["status"][key] for key in ("phase", "containerStatuses")] == [True, True]
    await clock.advance(60)
    moved = await client.get(PODS, "default", "it")
    assert moved["metadata"]["uid"] == created["metadata"]["uid"]
    assert moved["spec"]["nodeName"] not in ("", node)
    assert moved["status"]["phase"] == "Running"
