"""Test that the explanation of a pending pod shows its request beside what is free."""

import pytest

from kube32_sim import Cluster
from kube32_sim.client import NODES, PODS
from kube32_sim.testing import Kube32
from tests.support.explanations import explain
from tests.support.handles import BlockingClient
from tests.support.objects import container, pod


def start_pod(cluster: Kube32, name: str, amounts: dict[str, str], **spec: str) -> None:
    echo = container(image="wasm://embedded/echo", resources={"requests": amounts, "limits": amounts})
    BlockingClient(cluster).create(PODS, "default", pod(name, spec={"containers": [echo], **spec}))
    cluster.advance(10)


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_pins_are_compared_with_the_best_board_that_is_not_cordoned(profile: str) -> None:
    with Cluster(clock="virtual", profile=profile, nodes=3, board="generic") as cluster:
        BlockingClient(cluster).patch(NODES, "", "esp32-node-03", {"spec": {"unschedulable": True}})
        start_pod(cluster, "a", {"esp32.io/gpio": "4"}, nodeName="esp32-node-01")
        start_pod(cluster, "b", {"esp32.io/gpio": "2"}, nodeName="esp32-node-02")
        start_pod(cluster, "late", {"esp32.io/gpio": "99"})
        free = cluster.get("node/esp32-node-02")["status"]["allocatable"]["esp32.io/gpio"]
        assert explain(cluster, "Pod", "late")["problems"] == [
            f"not enough esp32.io/gpio: the pod needs 99, and node esp32-node-02 comes closest with {free} free"
        ]


def test_cpu_and_memory_of_a_linux_node_are_shown_as_quantities() -> None:
    with Cluster(clock="virtual", profile="kubernetes", nodes=1) as cluster:
        start_pod(cluster, "late", {"cpu": "99500m", "memory": "1Ti"})
        assert explain(cluster, "Pod", "late")["problems"] == [
            "not enough cpu: the pod needs 99500m, and node linux-0 comes closest with 4 free",
            "not enough memory: the pod needs 1Ti, and node linux-0 comes closest with 15Gi free",
        ]
