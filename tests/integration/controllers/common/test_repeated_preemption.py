"""Test that a preemption takes time if it evicts a victim's replacement, and that the user learns of the loop."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32
from tests.support.endless_preemption import (
    EXPLANATION,
    HIGH,
    HOSTNAME,
    ZONE,
    count_preemptions,
    prepare_loop,
)
from tests.support.explanations import explain
from tests.support.objects import deployment_manifest, pod_template, sized_pod


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(profile="kubernetes", clock="virtual", nodes="linux=2") as running:
        yield running


def build_batch(replicas: int, memory: str, **spec: object) -> JsonObject:
    return deployment_manifest(
        "batch", replicas, template=pod_template("batch", **sized_pod("", memory, **spec)["spec"])
    )


@pytest.mark.parametrize(("topology", "preemptions"), [(HOSTNAME, 11), (ZONE, 12)])
def test_advance_ends_after_one_preemption_per_second(cluster: Kube32, topology: str, preemptions: int) -> None:
    cluster.apply(prepare_loop(cluster, topology))
    cluster.advance(10)
    assert count_preemptions(cluster) == preemptions
    assert "nodeName" not in cluster.get("pod/urgent")["spec"]


@pytest.mark.slow
def test_loop_slows_down_after_two_minutes(cluster: Kube32) -> None:
    cluster.apply(prepare_loop(cluster, HOSTNAME))
    cluster.advance(220)
    assert count_preemptions(cluster) == 131


def test_victims_that_bypass_the_scheduler_are_preempted_once_per_second(cluster: Kube32) -> None:
    cluster.delete("node/linux-1")
    cluster.apply([HIGH, build_batch(1, "10Gi", nodeName="linux-0")])
    cluster.advance(5)
    cluster.apply(sized_pod("urgent", "10Gi", priorityClassName="high"))
    cluster.advance(10)
    assert count_preemptions(cluster) == 11


@pytest.mark.parametrize("priority", [-1, 1], ids=["replacement first", "replacement last"])
def test_round_waits_if_only_one_of_its_victims_is_a_replacement(cluster: Kube32, priority: int) -> None:
    cluster.apply(prepare_loop(cluster, HOSTNAME))
    cluster.advance(0.5)
    assert count_preemptions(cluster) == 1
    # The urgent pod avoids this Deployment's pod too, because it has the same label.
    other = {**build_batch(1, "1Gi", priorityClassName="other"), "metadata": {"name": "other"}}
    cluster.apply([{**HIGH, "metadata": {"name": "other"}, "value": priority}, other])
    cluster.advance(0.25)
    assert count_preemptions(cluster) == 1
    cluster.advance(0.5)
    assert count_preemptions(cluster) == 3


def test_preemptor_is_bound_once_the_replacements_stop(cluster: Kube32) -> None:
    cluster.apply(prepare_loop(cluster, HOSTNAME))
    cluster.advance(3)
    cluster.patch("deployment/batch", {"spec": {"replicas": 0}})
    cluster.advance(2)
    assert cluster.get("pod/urgent")["spec"]["nodeName"] == "linux-0"
    assert "may never" not in str(explain(cluster, "Pod", "urgent"))


def test_pod_that_loses_its_room_preempts_another_replica_at_once(cluster: Kube32) -> None:
    cluster.delete("node/linux-1")
    cluster.apply([HIGH, build_batch(2, "7Gi")])
    cluster.advance(5)
    cluster.apply(sized_pod("urgent", "7Gi", priorityClassName="high"))
    cluster.settle()
    assert count_preemptions(cluster) == 1
    # Take the room of the first victim while it is still stopping, so that the second replica must go too.
    first = next(pod for pod in cluster.list("pods") if "deletionTimestamp" in pod["metadata"])
    cluster.apply(sized_pod("critical", "7Gi", priorityClassName="system-cluster-critical"))
    cluster.delete(f"pod/{first['metadata']['name']}", grace_period=0)
    cluster.settle()
    assert count_preemptions(cluster) == 2
    assert "may never" not in str(explain(cluster, "Pod", "urgent"))


def test_why_says_that_the_pod_may_never_get_its_node(cluster: Kube32) -> None:
    cluster.apply(prepare_loop(cluster, HOSTNAME))
    cluster.advance(3)
    (hint,) = explain(cluster, "Pod", "urgent")["hints"]
    assert hint.startswith(EXPLANATION)


def test_timeout_of_a_wait_says_that_the_pod_may_never_get_its_node(cluster: Kube32) -> None:
    cluster.apply(prepare_loop(cluster, HOSTNAME))
    with pytest.raises(TimeoutError, match=f"hint: {EXPLANATION}"):
        cluster.wait_for("pod/urgent", "condition=Ready", timeout=5)
