"""Test that `why` explains the workloads of kube32 0.2.0 by that release's rules."""

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.acting.scenarios import WASM_IMAGE, build_workload


@pytest.fixture
def cluster():
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=2") as cluster:
        yield cluster


def test_pod_of_a_deployment_is_named_once_although_it_has_two_owners(cluster, run_cli):
    cluster.apply(build_workload("Deployment", "web", "64Mi", image=WASM_IMAGE))
    cluster.advance(10)
    name = cluster.list("pods")[0]["metadata"]["name"]
    assert f"pod {name}: Pending" in run_cli("why", "deployment/web", "--server", cluster.url).stdout


@pytest.mark.parametrize(("kind", "stays"), [("StatefulSet", True), ("Deployment", False)])
def test_only_the_pod_of_a_stateful_set_stays_on_a_lost_board(cluster, run_cli, kind, stays):
    cluster.apply(build_workload(kind, "web", "16Ki", image=WASM_IMAGE))
    cluster.advance(10)
    cluster.fault(f"node/{cluster.list('pods')[0]['spec']['nodeName']}")
    cluster.advance(25)
    output = run_cli("why", f"{kind.lower()}/web", "--server", cluster.url).stdout
    assert ("kube32 never moves a StatefulSet's pod" in output) == stays
    assert ("will be evicted" in output) != stays
