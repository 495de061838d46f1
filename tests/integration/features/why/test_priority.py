"""Test that the explanation of a pending pod says what its priority has done, or why it can do nothing."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import NODES, PODS, PRIORITY_CLASSES
from tests.support.explanations import explain
from tests.support.objects import container, pod

URGENT = {"priorityClassName": "urgent"}


def create_pod(cluster, name, memory, **spec):
    containers = [container(resources={"limits": {"memory": memory}})]
    cluster.client.create(PODS, "default", pod(name, spec={"containers": containers, **spec}))


def start_logger(cluster, memory, **spec):
    cluster.client.create(PRIORITY_CLASSES, "", {"metadata": {"name": "urgent"}, "value": 1000})
    polite = {"metadata": {"name": "polite"}, "value": 1000, "preemptionPolicy": "Never"}
    cluster.client.create(PRIORITY_CLASSES, "", polite)
    create_pod(cluster, "logger", memory, **spec)
    cluster.advance("11s")


@pytest.mark.parametrize(
    ("profile", "node_type", "memory"), [("kestrel", "cardputer", "80Ki"), ("kubernetes", "linux", "9Gi")]
)
def test_preemptor_names_its_victim_and_node(profile, node_type, memory):
    expected = (
        "with its priority of 1000, the pod preempts pods of a lower priority, "
        f"and waits for default/logger to stop on {node_type}-0"
    )
    with Cluster(profile=profile, clock="virtual", nodes=f"{node_type}=1") as cluster:
        start_logger(cluster, memory)
        cluster.client.patch(NODES, "", f"{node_type}-0", {"metadata": {"annotations": {FAULT: "slow:8s"}}})
        cluster.advance("1s")
        create_pod(cluster, "alarm", memory, **URGENT)
        assert expected in explain(cluster, "Pod", "alarm")["problems"]
        cluster.advance("3s")
        assert explain(cluster, "Pod", "alarm")["problems"] == [expected]


@pytest.mark.parametrize(
    ("profile", "logger", "memory", "alarm", "obstacle"),
    [
        ("kube32", {}, "80Ki", URGENT, "the kube32 scheduler never preempts; use --profile kestrel"),
        ("kestrel", {}, "80Ki", {"priorityClassName": "polite"}, "its preemptionPolicy is Never"),
        ("kestrel", URGENT, "80Ki", URGENT, "no pod on a node has a lower priority"),
        ("kestrel", {}, "200Ki", URGENT, "it would fit on no node even if pods of a lower priority were evicted"),
    ],
)
def test_priority_that_cannot_help_says_why(profile, logger, memory, alarm, obstacle):
    with Cluster(profile=profile, clock="virtual", nodes="cardputer=1") as cluster:
        start_logger(cluster, "80Ki", **logger)
        create_pod(cluster, "alarm", memory, **alarm)
        problems = explain(cluster, "Pod", "alarm")["problems"]
    assert problems[-1] == f"the pod's priority of 1000 cannot make room by preemption: {obstacle}"
