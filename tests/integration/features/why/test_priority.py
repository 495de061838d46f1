"""Test that the explanation of a pending pod says what its priority has done, or why it can do nothing."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import DEPLOYMENTS, NODES, PODS, PRIORITY_CLASSES
from tests.support.explanations import explain
from tests.support.handles import BlockingClient
from tests.support.objects import container, deployment, pod, pod_template

URGENT = {"priorityClassName": "urgent"}


def create_pod(cluster, name, memory, **spec):
    containers = [container(resources={"limits": {"memory": memory}})]
    BlockingClient(cluster).create(PODS, "default", pod(name, spec={"containers": containers, **spec}))


def start_logger(cluster, memory, **spec):
    BlockingClient(cluster).create(PRIORITY_CLASSES, "", {"metadata": {"name": "urgent"}, "value": 1000})
    polite = {"metadata": {"name": "polite"}, "value": 1000, "preemptionPolicy": "Never"}
    BlockingClient(cluster).create(PRIORITY_CLASSES, "", polite)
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
        BlockingClient(cluster).patch(NODES, "", f"{node_type}-0", {"metadata": {"annotations": {FAULT: "slow:8s"}}})
        cluster.advance("1s")
        create_pod(cluster, "alarm", memory, **URGENT)
        assert expected in explain(cluster, "Pod", "alarm")["problems"]
        cluster.advance("3s")
        assert explain(cluster, "Pod", "alarm")["problems"] == [expected]


@pytest.mark.parametrize(
    ("profile", "node_type", "memory"), [("kestrel", "cardputer", "80Ki"), ("kubernetes", "linux", "9Gi")]
)
def test_preview_suggests_no_change_while_the_victim_stops(run_cli, profile, node_type, memory):
    with Cluster(profile=profile, clock="virtual", nodes=f"{node_type}=1") as cluster:
        start_logger(cluster, memory)
        BlockingClient(cluster).patch(NODES, "", f"{node_type}-0", {"metadata": {"annotations": {FAULT: "slow:8s"}}})
        cluster.advance("1s")
        create_pod(cluster, "alarm", memory, **URGENT)
        cluster.advance("3s")
        result = run_cli("preview", "--server", cluster.url, "--explain", "default/alarm")
    assert result.stdout.startswith(f"default/alarm fits on {node_type}-0.")
    assert f"the pod waits for default/logger to stop on {node_type}-0" in result.stderr
    assert "found no node" not in result.stderr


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


def test_workload_names_the_victim_of_its_pod():
    template = pod_template("alarm", containers=[container(resources={"limits": {"memory": "80Ki"}})], **URGENT)
    with Cluster(profile="kestrel", clock="virtual", nodes="cardputer=1") as cluster:
        start_logger(cluster, "80Ki")
        cluster.fault("node/cardputer-0", "slow:8s")
        cluster.advance("1s")
        BlockingClient(cluster).create(DEPLOYMENTS, "default", deployment("alarm", template=template))
        cluster.advance("3s")
        problems = explain(cluster, "Deployment", "alarm")["problems"]
    assert any(problem.endswith("waits for default/logger to stop on cardputer-0") for problem in problems)
