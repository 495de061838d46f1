"""Test the NodeForecasts from which the dashboard takes its countdowns."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.testing import Kube32
from tests.support.http import Http
from tests.support.objects import named_pod, node, with_kind

BOARD = "esp32-node-02"


@pytest.fixture
def cluster() -> Iterator[Kube32]:
    with Cluster(clock="virtual", start_time="2026-01-01T00:00:00Z") as cluster:
        yield cluster


def get_status(cluster: Kube32) -> JsonObject:
    """Return the status of the only NodeForecast."""
    (forecast,) = cluster.list("nodeforecasts")
    status: JsonObject = forecast["status"]
    return status


def list_countdowns(cluster: Kube32) -> list[tuple[str, int]]:
    now = cluster.now.timestamp()
    return [(entry["type"], round(parse_time(entry["time"]) - now)) for entry in get_status(cluster)["deadlines"]]


def join_script(cluster: Kube32) -> None:
    """Register a node with a 15-second Lease. Like a board that has just booted, it believes that the year is 1970."""
    cluster.create(with_kind("Node", node("desk")))
    metadata = {"name": "desk", "namespace": "kube-node-lease"}
    spec = {"leaseDurationSeconds": 15, "renewTime": "1970-01-01T00:00:07.000000Z"}
    cluster.create({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec})
    cluster.settle()


def test_healthy_simulated_nodes_have_no_forecast(cluster: Kube32) -> None:
    assert cluster.list("nodeforecasts") == []
    cluster.advance("1h")
    assert cluster.list("nodeforecasts") == []


def test_deadlines_of_a_stopped_node_disappear_as_they_pass(cluster: Kube32) -> None:
    cluster.create(named_pod("p", nodeName=BOARD))
    cluster.fault(BOARD, "stopped")
    assert list_countdowns(cluster) == [("NotReady", 15), ("Taint", 30), ("Eviction", 330)]
    cluster.advance("15s")
    assert list_countdowns(cluster) == [("Taint", 15), ("Eviction", 315)]
    cluster.advance("16s")
    assert list_countdowns(cluster) == [("Eviction", 299)]
    cluster.advance("300s")
    assert list_countdowns(cluster) == []


def test_nothing_is_due_after_a_timed_fault_ends(cluster: Kube32) -> None:
    cluster.create(named_pod("p", nodeName=BOARD))
    cluster.fault(BOARD, "partitioned", "20s")
    cluster.settle()
    assert list_countdowns(cluster) == [("NotReady", 15), ("Online", 20)]


def test_script_is_late_in_the_last_third_of_its_lease(cluster: Kube32) -> None:
    join_script(cluster)
    cluster.advance("10s")
    assert get_status(cluster) == {"external": True, "late": False, "renewTime": "2026-01-01T00:00:00.000000Z"}
    cluster.advance("1s")
    assert list_countdowns(cluster) == [("NotReady", 4)]


def test_table_shows_the_last_renewal_and_the_next_deadline(cluster: Kube32) -> None:
    cluster.fault(BOARD, "stopped")
    accept = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    with closing(Http(cluster.url)) as api:
        _, table = api.request("GET", f"/apis/sim.kube32.io/v1alpha1/nodeforecasts/{BOARD}", headers=accept)
    (row,) = table["rows"]
    assert row["cells"] == [BOARD, "2026-01-01T00:00:00.000000Z", "NotReady at 2026-01-01T00:00:15.000000Z"]


def test_nothing_is_forecast_without_a_node_controller() -> None:
    with Cluster(clock="virtual", controllers="none") as cluster:
        join_script(cluster)
        assert cluster.list("nodeforecasts") == []
