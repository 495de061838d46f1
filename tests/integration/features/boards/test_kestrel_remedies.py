"""Test that the advice for a pod that needs Linux does not take a user of Kestrel to another scheduler."""

import json

import pytest

from kube32_sim import Cluster
from kube32_sim.testing.hints import reword_hints
from tests.support.explanations import explain
from tests.support.objects import container, named_pod, sized_pod

LARGE = sized_pod("p", "128Mi")


@pytest.mark.parametrize(
    "pod",
    [
        LARGE,
        named_pod("p", nodeSelector={"kubernetes.io/os": "linux"}),
        named_pod("p", containers=[container(), container(name="second")]),
    ],
    ids=["size", "selector", "containers"],
)
def test_warning_recommends_linux_nodes_on_which_the_pod_then_runs(pod, caplog):
    for nodes in (2, "linux=3"):
        with Cluster(profile="kestrel", clock="virtual", nodes=nodes) as cluster:
            cluster.apply(pod)
            cluster.advance("10s")
            phase = cluster.get("pod/p")["status"]["phase"]
    (warning,) = caplog.messages
    assert warning.endswith("--nodes linux=3")
    assert phase == "Running"


def test_why_recommends_linux_nodes():
    with Cluster(profile="kestrel", clock="virtual") as cluster:
        cluster.apply(LARGE)
        (hint,) = explain(cluster, "Pod", "p")["hints"]
    assert hint.endswith("start the simulator with --nodes linux=3")
    assert reword_hints(hint).endswith('use @pytest.mark.kube32(nodes="linux=3")')


def test_preview_recommends_linux_nodes(run_cli, tmp_path):
    (tmp_path / "pod.json").write_text(json.dumps(LARGE))
    result = run_cli("preview", "--profile", "kestrel", "--nodes", "2", "-f", tmp_path / "pod.json")
    assert result.stderr.count("--nodes linux=3") == 1
    assert "--profile kubernetes" not in result.stderr
