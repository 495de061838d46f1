"""Test that a workload whose objects are deleted as soon as they exist cannot stop a virtual clock."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32
from tests.support.objects import claim_manifest, pod_template, workload

TAINTED = {"spec": {"taints": [{"key": "broken", "effect": "NoExecute"}]}}
BRIEF_TOLERATION = {"key": "broken", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 0}
ABSENT_OWNER = {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "gone"}


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="virtual", nodes="linux=3") as running:
        yield running


def build_workload(kind: str, **pod_spec: object) -> JsonObject:
    template = pod_template("web", terminationGracePeriodSeconds=0, **pod_spec)
    return {"apiVersion": "apps/v1", "kind": kind, **workload("web", template=template)}


def build_stateful_set(*claim_owners: JsonObject) -> JsonObject:
    stateful_set = build_workload("StatefulSet")
    claim = claim_manifest("data")
    claim["metadata"]["ownerReferences"] = list(claim_owners)
    stateful_set["spec"]["volumeClaimTemplates"] = [claim]
    return stateful_set


def count_evictions(cluster: Kube32) -> int:
    return sum(event["count"] for event in cluster.events() if event["reason"] == "TaintManagerEviction")


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
@pytest.mark.parametrize(
    ("scheduler", "pod_spec"),
    [
        ("kubernetes", {"nodeName": "linux-0"}),
        ("kubernetes", {"tolerations": [BRIEF_TOLERATION]}),
        ("kestrel", {"tolerations": [BRIEF_TOLERATION]}),
        ("kube32", {}),  # This scheduler ignores taints.
    ],
)
def test_taint_evicts_two_pods_per_second(kind: str, scheduler: str, pod_spec: JsonObject) -> None:
    with Cluster(profile="kubernetes", scheduler_profile=scheduler, clock="virtual", nodes="linux=1") as cluster:
        cluster.patch("node/linux-0", TAINTED)
        cluster.apply(build_workload(kind, **pod_spec))
        cluster.advance(4)
        assert count_evictions(cluster) == 10
        assert cluster.list("pods") == []


def test_pod_runs_a_second_after_the_taint_is_removed(cluster: Kube32) -> None:
    cluster.patch("node/linux-0", TAINTED)
    cluster.apply(build_workload("Deployment", nodeName="linux-0"))
    cluster.advance(3)
    cluster.patch("node/linux-0", {"spec": {"taints": None}})
    cluster.advance(1)
    assert len(cluster.list("pods")) == 1


def test_large_stateful_set_is_paced_although_only_its_first_pod_returns(cluster: Kube32) -> None:
    cluster.patch("node/linux-0", TAINTED)
    stateful_set = build_workload("StatefulSet", nodeName="linux-0")
    stateful_set["spec"]["replicas"] = 100
    cluster.apply(stateful_set)
    cluster.advance(4)
    assert count_evictions(cluster) == 10


def test_pod_that_is_evicted_from_one_node_after_another_is_replaced_at_once(cluster: Kube32) -> None:
    cluster.apply(build_workload("Deployment"))
    for node in ("linux-0", "linux-1", "linux-2"):
        cluster.settle()
        cluster.patch(f"node/{node}", TAINTED)
    cluster.settle()
    assert count_evictions(cluster) == 3
    assert len(cluster.list("pods")) == 1


def test_claim_with_an_absent_owner_is_not_recreated_forever(cluster: Kube32) -> None:
    cluster.apply(build_stateful_set(ABSENT_OWNER))
    cluster.advance(10)
    failures = [event["message"] for event in cluster.events("statefulset/web") if event["reason"] == "FailedCreate"]
    assert '"data-web-0" was created and deleted 100 times while no time passed' in failures[0]


def test_corrected_stateful_set_gets_its_claim_at_once(cluster: Kube32) -> None:
    cluster.apply(build_stateful_set(ABSENT_OWNER))
    cluster.settle()
    cluster.delete("statefulset/web")
    cluster.advance(2)
    cluster.apply(build_stateful_set())
    cluster.settle()
    assert len(cluster.list("persistentvolumeclaims")) == 1


def test_object_that_a_client_keeps_deleting_is_recreated_at_once(cluster: Kube32) -> None:
    for _ in range(120):
        cluster.delete("serviceaccount/default")
    cluster.settle()
    assert cluster.get("serviceaccount/default")
