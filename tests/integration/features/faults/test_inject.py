"""Test which faults of pods and nodes are injected, and which are refused."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.faults.inject import FaultError, inject_node_fault
from tests.support.objects import container, named_pod, node, with_kind


def test_pod_fault_needs_a_running_container_and_a_reachable_simulated_kubelet() -> None:
    with Cluster(clock="virtual") as cluster:

        def assert_refused(reason: str, target: str, fault: str = "crash", container: str = "") -> None:
            with pytest.raises(ValueError, match=reason):
                cluster.fault(target, fault, container=container)

        cluster.create(with_kind("Node", node("desk")))
        cluster.create(named_pod("scripted", nodeName="desk"))
        cluster.create(named_pod("pending", nodeSelector={"room": "attic"}))
        cluster.create(named_pod("cut-off", nodeName="esp32-node-02"))
        containers = [container(), container(name="second")]  # A board runs only the first.
        cluster.create(named_pod("p", nodeName="esp32-node-01", restartPolicy="Never", containers=containers))
        cluster.advance(1)
        cluster.fault("esp32-node-02", "partitioned")
        assert_refused("does not run the kubelet of its node desk", "pod/scripted")
        assert_refused("has not been scheduled", "pod/pending")
        assert_refused("esp32-node-02 is partitioned", "pod/cut-off")
        cluster.patch("pod/cut-off", {"metadata": {"annotations": {"sim.kube32.io/fault": "oom"}}})
        assert_refused("has not yet carried out the fault oom", "pod/cut-off")
        assert_refused("is a board", "pod/p", "evict")
        assert_refused("invalid fault 'crash@c' for a pod", "pod/p", "crash@c")
        assert_refused("crash is a fault of pods", "esp32-node-01")
        assert_refused("invalid fault 'broken'", "esp32-node-01", "broken")
        assert_refused("applies to a whole pod", "pod/p", "evict", container="c")
        assert_refused('no container "typo"', "pod/p", container="typo")
        assert_refused('"second" is not running; choose one that is: c', "pod/p", container="second")
        cluster.fault("pod/p", "crash")
        cluster.advance(1)
        assert_refused("its phase is Failed", "pod/p")


async def test_node_fault_changes_nothing_unless_all_nodes_support_it(virtual_cluster: Engine) -> None:
    client = virtual_cluster.client
    await client.create(NODES, "", node("desk"))
    with pytest.raises(FaultError, match="cannot inject slow into node desk"):
        await inject_node_fault(client, ["esp32-node-01", "desk"], "slow")
    assert "sim.kube32.io/fault" not in get_annotations(await client.get(NODES, "", "esp32-node-01"))
