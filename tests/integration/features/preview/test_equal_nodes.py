"""`--survive node` fails only one of several nodes that differ in nothing but their names."""

import pytest

from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from tests.integration.features.preview.exports import running
from tests.integration.features.preview.helpers import HOSTNAME, SURVIVE, machine, requesting, status_of


def list_fatal_failures(result) -> list[str]:
    return [loss["name"] for loss in status_of(result)["survival"]["losses"] if loss["stranded"]]


def test_equal_nodes_share_one_trial(preview_files, monkeypatch):
    failed = []
    silence_kubelets = ClusterCopy.silence_kubelets

    def record_failure(cluster, nodes):
        failed.extend(nodes)
        return silence_kubelets(cluster, nodes)

    monkeypatch.setattr(ClusterCopy, "silence_kubelets", record_failure)
    names = [f"node-{number}" for number in range(5)]
    result = preview_files([*map(machine, names), *running("web", names)], [], *SURVIVE)
    assert [loss["moved"] for loss in status_of(result)["survival"]["losses"]] == [1, 1, 1, 1, 1]
    assert failed == ["node-0"]


@pytest.mark.parametrize("selector", [{HOSTNAME: "node-1"}, {"disk": "ssd"}])
def test_node_that_a_selector_singles_out_has_its_own_trial(preview_files, selector):
    nodes = [machine("node-0"), machine("node-1", selector)]
    result = preview_files([*nodes, *running("web", ["node-0", "node-1"], nodeSelector=selector)], [], *SURVIVE)
    assert list_fatal_failures(result) == ["node-1"]


def test_larger_node_with_equal_pods_has_its_own_trial(preview_files):
    nodes = [machine("node-0"), machine("node-1", amounts={"cpu": "8", "memory": "32Gi", "pods": "10"})]
    result = preview_files([*nodes, *running("web", ["node-0", "node-1"], containers=requesting("3"))], [], *SURVIVE)
    assert list_fatal_failures(result) == ["node-1"]
