"""Test what `--survive` and `--drain` say if a pod that leaves its node preempts a pod of another node."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.testing import Kube32
from tests.conformance.field_cases.helpers import apply_case
from tests.support.objects import named_pod


@pytest.fixture(params=["kestrel", "kubernetes"])
def cluster(request) -> Iterator[Kube32]:
    with Cluster(profile=request.param, clock="virtual", nodes="linux=2") as running:
        apply_case(running, "survive-counts-victims-as-the-lost-nodes-pods")
        yield running


@pytest.fixture
def victim(cluster: Kube32) -> str:
    (pod,) = cluster.list("pods", labels="app=spare")
    return get_namespaced_name(pod)


def test_worst_case_does_not_count_a_victim_among_the_pods_of_the_node(cluster, victim, run_cli):
    result = run_cli("preview", "--server", cluster.url, "--survive", "node")
    assert result.exit_code == 1
    assert f"node linux-0: 1 pod would move, and 1 preempted pod would not run again ({victim})." in result.stdout


def test_worst_case_lists_the_stranded_pods_of_the_node_apart_from_the_victims(cluster, victim, run_cli):
    cluster.apply(named_pod("pinned", nodeSelector={"kubernetes.io/hostname": "linux-0"}))
    cluster.advance(5)
    result = run_cli("preview", "--server", cluster.url, "--survive", "node")
    assert (
        f"1 of its 2 pods would not run elsewhere (default/pinned), and 1 preempted pod would not run again ({victim})."
    ) in result.stdout


@pytest.mark.parametrize("question", ["--survive=node", "--drain=linux-0"])
def test_warning_names_the_stranded_victim_once(question, cluster, victim, run_cli):
    result = run_cli("preview", "--server", cluster.url, question)
    assert result.stderr.count(f"preempted pods would get no new node: {victim}\n") == 1
