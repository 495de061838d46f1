"""Test that the log and `why` give the reason for a refused status report."""

from collections.abc import Iterator

import pytest

from kube32_sim.apiserver.registry import refused_reports
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.cluster import Cluster
from tests.support.explanations import explain
from tests.support.objects import node, pod
from tests.support.wire import request_once

POD = "/api/v1/namespaces/default/pods/meter"
NODE = "/api/v1/nodes/desk"


@pytest.fixture
def desk() -> Iterator[Cluster]:
    with Cluster(clock="virtual", nodes=0) as cluster:
        cluster.client.create(NODES, "", node("desk"))
        cluster.client.create(PODS, "default", pod("meter", labels={"key": "private"}, spec={"nodeName": "desk"}))
        yield cluster


def patch(cluster: Cluster, path: str, body: object) -> int:
    return cluster.run(request_once(cluster.port, "PATCH", path, body)).status


@pytest.mark.parametrize(
    ("body", "reason"),
    [({"status": {"podIP": "192.0.2.7:80"}}, "192.0.2.7:80"), ({"status": {"phase": 1}}, "phase"), (b"{", "400")],
)
def test_refusal_is_logged_once_and_explained_until_the_status_changes(desk, caplog, body, reason) -> None:
    for _ in range(2):
        patch(desk, f"{POD}/status", body)
    (line,) = caplog.messages
    assert line.startswith(f"PATCH {POD}/status: the server refused a status report")
    assert reason in line
    assert "private" not in line
    (problem,) = explain(desk, "Pod", "meter")["problems"]
    assert reason in problem

    patch(desk, f"{POD}/status", {"status": {"phase": "Running"}})
    assert "refused" not in str(explain(desk, "Pod", "meter"))


def test_status_that_is_sent_to_the_node_itself_counts_as_a_report(desk, caplog) -> None:
    assert patch(desk, NODE, {"status": {"capacity": {"memory": "-1"}}}) == 422
    assert "status.capacity" in caplog.text
    assert "status.capacity" in explain(desk, "Node", "desk")["problems"][0]


def test_other_errors_are_not_logged(desk, caplog) -> None:
    assert patch(desk, f"{POD}-gone/status", {"status": {}}) == 404
    assert patch(desk, f"{POD}/status", {"metadata": {"resourceVersion": "1"}}) == 409
    assert patch(desk, NODE, {"metadata": {"labels": {"a b": "c"}}}) == 422
    assert caplog.messages == []


def test_oldest_refusal_is_forgotten(desk, monkeypatch) -> None:
    monkeypatch.setattr(refused_reports, "MAX_REFUSALS", 1)
    patch(desk, f"{POD}/status", b"{")
    patch(desk, f"{NODE}/status", b"{")
    assert "refused" not in str(explain(desk, "Pod", "meter"))
