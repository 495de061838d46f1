"""Test that `why` names the finalizers that hold an object or its pods."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.client import DAEMONSETS, DEVICES, NODES, PODS
from kube32_sim.testing import Kube32
from tests.support import objects
from tests.support.explanations import explain, format_kubectl
from tests.support.handles import BlockingClient

HOLD = ["example.com/hold"]
WAITING = "being deleted: waiting for finalizer example.com/hold"


@pytest.fixture(params=["kube32", "kubernetes"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Kube32]:
    with Cluster(clock="virtual", nodes=1, profile=request.param) as started:
        yield started


def build_workload(kind: str, **template_metadata: object) -> dict:
    template = objects.pod_template("web", restartPolicy="Never" if kind == "Job" else "Always")
    template["metadata"] |= template_metadata
    if kind == "Job":
        return objects.with_kind(kind, objects.job("web", template))
    return objects.workload("web", template=template) | {"apiVersion": "apps/v1", "kind": kind}


@pytest.mark.parametrize("kind", ["DaemonSet", "Deployment", "Job"])
def test_ended_pod_of_a_workload_is_explained_by_its_finalizer(cluster: Kube32, kind: str) -> None:
    cluster.apply(build_workload(kind, finalizers=HOLD))
    cluster.advance(5)
    (pod,) = cluster.list("pods")
    name = pod["metadata"]["name"]
    cluster.delete(f"pod/{name}")
    cluster.advance(40)

    status = explain(cluster, "Pod", name)
    assert status["problems"] == [WAITING]
    assert f"`{format_kubectl(cluster)} patch pod -n default {name} --type=merge" in status["hints"][0]
    assert f"pod {name}: {WAITING}" in explain(cluster, kind, "web")["problems"]
    assert f"pod {name}: {WAITING}" in explain(cluster, "Node", pod["spec"]["nodeName"])["problems"]


@pytest.mark.parametrize("kind", ["DaemonSet", "Deployment", "Job", "Node", "ReplicaSet", "Service", "StatefulSet"])
def test_deleted_object_is_explained_by_its_own_finalizer(cluster: Kube32, kind: str) -> None:
    others = {"Node": objects.node("web"), "Service": objects.service("web", None)}
    body = others[kind] | {"apiVersion": "v1", "kind": kind} if kind in others else build_workload(kind)
    cluster.apply(objects.with_metadata(body, finalizers=HOLD))
    assert "finalizer" not in str(explain(cluster, kind, "web").get("problems"))

    cluster.delete(f"{kind.lower()}/web")
    status = explain(cluster, kind, "web")
    assert status["problems"][0] == WAITING
    assert f"`{format_kubectl(cluster)} patch {kind.lower()} " in status["hints"][0]


def test_deleted_device_is_explained_by_its_finalizer() -> None:
    with Cluster(clock="virtual") as cluster:
        spec = {"driver": "chip-temp", "nodeName": "esp32-node-01"}
        BlockingClient(cluster).create(
            DEVICES, "default", {"metadata": {"name": "probe", "finalizers": HOLD}, "spec": spec}
        )
        cluster.delete("device/probe")
        assert explain(cluster, "Device", "probe")["problems"][0] == WAITING


def test_pod_without_a_node_is_explained_by_its_finalizer(cluster: Kube32) -> None:
    BlockingClient(cluster).create(
        PODS, "default", objects.pod("p", spec={"nodeSelector": {"a": "b"}}, finalizers=HOLD)
    )
    cluster.delete("pod/p")
    assert explain(cluster, "Pod", "p")["problems"] == [WAITING]


def test_foreground_deletion_is_not_to_be_skipped(cluster: Kube32) -> None:
    cluster.apply(build_workload("DaemonSet", finalizers=HOLD))
    cluster.advance(5)
    BlockingClient(cluster).delete(DAEMONSETS, "default", "web", options={"propagationPolicy": "Foreground"})
    cluster.advance(40)
    (hint,) = explain(cluster, "DaemonSet", "web")["hints"]
    assert " patch pod " in hint


def test_foreground_deletion_waits_for_the_pods_of_a_stopped_node(cluster: Kube32) -> None:
    cluster.apply(build_workload("DaemonSet"))
    cluster.advance(5)
    cluster.fault(cluster.list("pods")[0]["spec"]["nodeName"], "stopped")
    BlockingClient(cluster).delete(DAEMONSETS, "default", "web", options={"propagationPolicy": "Foreground"})
    cluster.advance(5)
    (hint,) = explain(cluster, "DaemonSet", "web")["hints"]
    assert hint == "the finalizer foregroundDeletion is removed when the object's dependents are gone"


@pytest.mark.parametrize(("strict", "is_named"), [(False, True), (True, False)])
def test_pod_that_its_kubelet_must_stop_names_its_finalizer_unless_that_is_ignored(
    strict: bool, is_named: bool
) -> None:
    with Cluster(clock="virtual", nodes=0, strict=strict) as cluster:
        BlockingClient(cluster).create(NODES, "", objects.node("desk"))
        BlockingClient(cluster).create(PODS, "default", objects.pod("p", spec={"nodeName": "desk"}, finalizers=HOLD))
        cluster.delete("pod/p")
        (problem,) = explain(cluster, "Pod", "p")["problems"]
        assert "waiting for the kubelet of node desk" in problem
        assert ("example.com/hold" in problem) == is_named
