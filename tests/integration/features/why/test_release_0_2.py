"""Test that `why` explains the workloads of kube32 0.2.0 by that release's rules."""

from contextlib import closing

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.acting.scenarios import WASM_IMAGE, build_workload
from tests.support.explanations import explain
from tests.support.http import Http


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


@pytest.mark.parametrize(("kind", "seconds"), [("StatefulSet", 5), ("DaemonSet", 5), ("Deployment", 2)])
def test_end_of_the_backoff_after_a_failed_pod_is_due_next(cluster, kind, seconds):
    cluster.apply(build_workload(kind, "web", "16Ki", image=WASM_IMAGE))
    cluster.advance(10)
    failed = cluster.list("pods")[0]["metadata"]
    with closing(Http(cluster.url)) as api:
        api("PATCH", f"/api/v1/namespaces/default/pods/{failed['name']}/status", {"status": {"phase": "Failed"}})
    cluster.settle()

    [line] = explain(cluster, kind, "web")["upcoming"]
    assert f"after pod {failed['name']} ends at " in line
    assert line.endswith(f"(in {seconds}s)")
    cluster.advance(seconds - 1)
    assert failed["uid"] in [pod["metadata"]["uid"] for pod in cluster.list("pods")]
    cluster.advance(1)
    assert failed["uid"] not in [pod["metadata"]["uid"] for pod in cluster.list("pods")]
