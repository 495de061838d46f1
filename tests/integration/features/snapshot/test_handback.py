"""Test that a kubelet script gets its node back from the simulated kubelet that a snapshot load started."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.client import NODES, PODS
from kube32_sim.testing import Kube32
from tests.support.handles import BlockingClient, get_engine, run_in_cluster
from tests.support.kubelet_script import Script
from tests.support.objects import manifest, named_pod, with_metadata
from tests.support.snapshots import load_objects
from tests.support.wire import connected

LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/desk"
RENEWAL = {"spec": {"renewTime": "2026-01-01T00:00:01.000000Z"}}


def desk(ready: str = "True") -> JsonObject:
    status = {"conditions": [{"type": "Ready", "status": ready}], "capacity": {"memory": "1Mi"}}
    return manifest("Node", "desk", status=status)


def load(cluster: Kube32, node: JsonObject) -> None:
    run_in_cluster(cluster, load_objects(get_engine(cluster), [node]))
    cluster.advance(1)


def run_pod(cluster: Kube32) -> str:
    """Bind a pod to the node, and return its phase a little later."""
    pod = named_pod("p")
    pod["spec"]["nodeName"] = "desk"
    cluster.create(pod)
    cluster.advance(5)
    return str(BlockingClient(cluster).get(PODS, "default", "p")["status"]["phase"])


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(nodes=0, clock="virtual") as cluster:
        yield cluster


def test_script_alone_runs_the_node_after_it_renews_the_lease(cluster: Kube32) -> None:
    load(cluster, desk())
    Script(cluster.port, 15).renew()
    assert run_pod(cluster) == "Pending"
    assert is_node_ready(BlockingClient(cluster).get(NODES, "", "desk"))
    cluster.advance(15)
    assert not is_node_ready(BlockingClient(cluster).get(NODES, "", "desk"))


def test_fault_that_the_load_added_does_not_keep_the_script_out(cluster: Kube32) -> None:
    load(cluster, desk("Unknown"))
    Script(cluster.port, 15).renew()
    assert not BlockingClient(cluster).get(NODES, "", "desk")["metadata"].get("annotations")


def test_node_is_given_back_after_a_restart_and_stays_so_after_another(tmp_path: Path) -> None:
    options: JsonObject = {"nodes": 0, "clock": "virtual", "store": f"sqlite:{tmp_path / 'state.db'}"}
    with Cluster(**options) as cluster:
        load(cluster, desk())
    with Cluster(**options) as cluster:
        Script(cluster.port, 15).renew()
    with Cluster(**options) as cluster:
        assert run_pod(cluster) == "Pending"


def test_node_that_was_written_to_be_simulated_is_not_given_away(cluster: Kube32) -> None:
    load(cluster, with_metadata(desk(), annotations={"sim.kube32.io/runs-as": "esp32-c3"}))
    Script(cluster.port, 15).renew()
    assert run_pod(cluster) == "Running"


@pytest.mark.parametrize(
    ("query", "patch", "phase"),
    [
        ("", RENEWAL, "Pending"),
        ("?dryRun=All", RENEWAL, "Running"),
        ("", {"spec": {"renewTime": "soon"}}, "Running"),
        ("", {"metadata": {"labels": {"a": "b"}}}, "Running"),
    ],
)
def test_only_a_patch_that_renews_the_lease_ends_the_takeover(
    cluster: Kube32, query: str, patch: JsonObject, phase: str
) -> None:
    async def send() -> None:
        async with connected(cluster.port) as wire:
            await wire("PATCH", LEASE + query, patch, Content_Type="application/merge-patch+json")

    load(cluster, desk())
    run_in_cluster(cluster, send())
    assert run_pod(cluster) == phase
