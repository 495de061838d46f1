"""Test that the log and `why` give the reason for a status report that was refused or not understood."""

from collections.abc import Iterator

import pytest

from kube32_sim import Cluster
from kube32_sim.apiserver.registry import report_problems
from kube32_sim.client import NODES, PODS
from kube32_sim.testing import Kube32
from tests.support.explanations import explain
from tests.support.handles import BlockingClient, run_in_cluster
from tests.support.objects import node, pod
from tests.support.wire import connected, request_once

POD = "/api/v1/namespaces/default/pods/meter"
NODE = "/api/v1/nodes/desk"
READY = {"type": "Ready", "status": "True"}
RUNNING = {
    "phase": "Running",
    "conditions": [READY],
    "containerStatuses": [{"name": "c", "ready": True, "state": {"running": {}}}],
}


@pytest.fixture
def desk() -> Iterator[Kube32]:
    with Cluster(clock="virtual", nodes=0) as cluster:
        BlockingClient(cluster).create(NODES, "", node("desk"))
        BlockingClient(cluster).create(
            PODS, "default", pod("meter", labels={"key": "private"}, spec={"nodeName": "desk"})
        )
        yield cluster


def patch(cluster: Kube32, path: str, body: object, **headers: str) -> int:
    return run_in_cluster(cluster, request_once(cluster.port, "PATCH", path, body, **headers)).status


def list_problems(cluster: Kube32, kind: str, name: str) -> list[str]:
    """Return the problems of an object, without those of a node's pods."""
    return [line for line in explain(cluster, kind, name).get("problems", ()) if not line.startswith("pod ")]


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


@pytest.fixture
def room_for_one_object(monkeypatch) -> None:
    monkeypatch.setattr(report_problems, "MAX_OBJECTS", 1)


def test_oldest_refusal_is_forgotten(room_for_one_object, desk) -> None:
    patch(desk, f"{POD}/status", b"{")
    patch(desk, f"{NODE}/status", b"{")
    assert "refused" not in str(explain(desk, "Pod", "meter"))


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (
            {"status": RUNNING | {"phase": "running"}},
            'is "running", which is not understood; the kubelet must report "Running"',
        ),
        ({"status": {"phase": "Completed"}}, 'must report one of "Pending", "Running", "Succeeded"'),
        ({"status": {"conditions": [READY]}}, 'must also report the status.phase "Running"'),
        ({"status": RUNNING | {"conditions": [READY | {"status": "true"}]}}, 'must report "True"'),
        ({"status": RUNNING | {"conditions": [READY | {"type": "ready"}]}}, 'must report "Ready"'),
        ({"status": RUNNING | {"podIp": "192.0.2.7"}}, 'unknown field "status.podIp"'),
        (RUNNING, 'no "status" wrapper'),
    ],
)
def test_misunderstood_status_of_a_pod_is_explained_until_it_is_corrected(desk, body, expected) -> None:
    assert patch(desk, f"{POD}/status", body) == 200
    assert expected in list_problems(desk, "Pod", "meter")[0]

    patch(desk, f"{POD}/status", {"status": RUNNING})
    assert list_problems(desk, "Pod", "meter") == []


def test_unknown_field_does_not_hide_a_missing_ready_condition(desk) -> None:
    patch(desk, f"{POD}/status", {"status": {"phase": "Running", "temperature": 21}})
    dropped, missing = list_problems(desk, "Pod", "meter")
    assert "status.temperature" in dropped
    assert missing.endswith('status.conditions needs {"type": "Ready", "status": "True"}')


@pytest.mark.parametrize("content_type", ["application/json", "application/merge-patch+json"])
def test_status_that_is_sent_to_the_pod_itself_is_explained(desk, content_type) -> None:
    patch(desk, POD, {"status": RUNNING}, Content_Type=content_type)
    (problem,) = list_problems(desk, "Pod", "meter")
    assert "a patch of the pod itself cannot change its status" in problem


@pytest.mark.parametrize("path", [NODE, f"{NODE}/status"])
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ({"status": {"conditions": []}}, 'no Ready condition, so it is not ready; its kubelet must report {"type"'),
        ({"status": {"conditions": [READY | {"status": "true"}]}}, 'must report "True", because the case matters'),
        ({"status": {"allocatable": {"memory": "256KB"}}}, '"256KB" has an unrecognized suffix'),
        ({"conditions": [READY]}, 'no "status" wrapper'),
    ],
)
def test_misunderstood_status_of_a_node_is_explained_until_it_is_corrected(desk, path, body, expected) -> None:
    assert patch(desk, path, body) == 200
    (problem,) = list_problems(desk, "Node", "desk")
    assert expected in problem

    patch(desk, path, {"status": node("desk")["status"]})
    assert list_problems(desk, "Node", "desk") == []


def test_suffix_in_a_registration_is_explained_until_that_quantity_changes(desk) -> None:
    path = "/api/v1/nodes/shelf"
    run_in_cluster(
        desk, request_once(desk.port, "POST", "/api/v1/nodes", node("shelf", allocatable={"memory": "256KB"}))
    )
    patch(desk, path, {"status": {"conditions": [READY | {"reason": "KubeletReady"}]}})
    assert "256KB" in list_problems(desk, "Node", "shelf")[0]

    patch(desk, path, {"status": {"allocatable": {"memory": "256Ki"}}})
    patch(desk, path, {"status": {"allocatable": {"memory": "0"}}})
    assert list_problems(desk, "Node", "shelf") == []


def test_pending_pod_names_the_mistake_of_a_node(desk) -> None:
    patch(desk, NODE, {"status": {"allocatable": {"memory": "256KB"}}})
    BlockingClient(desk).create(PODS, "default", pod("waiting"))
    assert explain(desk, "Pod", "waiting")["hints"][0].startswith(
        'node desk: status.allocatable.memory: quantity "256KB"'
    )


def test_dry_run_is_no_report(desk) -> None:
    patch(desk, f"{NODE}?dryRun=All", {"conditions": [READY]})
    assert list_problems(desk, "Node", "desk") == []


@pytest.fixture
def guarded(tmp_path) -> Iterator[Kube32]:
    """Run a cluster in which the user `script`, whose token is its name, has no permissions."""
    tokens = tmp_path / "tokens.csv"
    tokens.write_text("admin,admin,1,system:masters\nscript,script,2\n")
    with Cluster(clock="virtual", nodes=0, token_file=tokens, authorization_mode="RBAC") as cluster:
        BlockingClient(cluster).create(NODES, "", node("desk"))
        BlockingClient(cluster).create(PODS, "default", pod("meter", spec={"nodeName": "desk"}))
        yield cluster


@pytest.mark.parametrize(
    ("kind", "name", "path"),
    [("Pod", "meter", f"{POD}/status"), ("Node", "desk", NODE), ("Node", "desk", f"{NODE}/status")],
)
def test_forbidden_report_is_explained_until_one_is_accepted(guarded, kind, name, path) -> None:
    assert patch(guarded, path, {"status": {}}, Authorization="Bearer script") == 403
    (problem,) = list_problems(guarded, kind, name)
    assert "refused a status report with 403" in problem
    assert 'User "script" cannot patch' in problem

    assert patch(guarded, path, {"status": {}}, Authorization="Bearer admin") == 200
    assert "refused" not in str(explain(guarded, kind, name))


def test_report_that_is_refused_before_its_body_arrives_is_explained(guarded) -> None:
    async def send_headers() -> int:
        async with connected(guarded.port) as wire:
            return (await wire("PATCH", NODE, Authorization="Bearer wrong", Content_Length="20")).status

    assert run_in_cluster(guarded, send_headers()) == 401
    assert "refused a status report with 401" in list_problems(guarded, "Node", "desk")[0]


def test_forbidden_write_that_is_no_report_is_not_explained(guarded) -> None:
    assert patch(guarded, NODE, {"metadata": {"labels": {"a": "b"}}}, Authorization="Bearer script") == 403
    assert patch(guarded, "/apis/unknown.io/v1/widgets/a/status", {}, Authorization="Bearer script") == 403
    assert list_problems(guarded, "Node", "desk") == []


def test_pods_whose_reports_are_forbidden_share_a_line(guarded) -> None:
    BlockingClient(guarded).create(PODS, "default", pod("meter2", spec={"nodeName": "desk"}))
    for path in (POD, f"{POD}2"):
        patch(guarded, f"{path}/status", {"status": {}}, Authorization="Bearer script")
    (problem,) = explain(guarded, "Node", "desk")["problems"]
    assert problem.endswith("; likewise pod meter2")


def test_node_shows_the_misspelled_phase_of_a_ready_pod(desk) -> None:
    patch(desk, f"{POD}/status", {"status": RUNNING | {"phase": "running"}})
    assert 'status.phase is "running"' in explain(desk, "Node", "desk")["problems"][0]


@pytest.mark.parametrize("name", ["desk", "esp32-node-01"])
def test_refused_edit_of_a_node_is_no_report(name, caplog) -> None:
    with Cluster(clock="virtual", nodes=1) as cluster:
        BlockingClient(cluster).create(NODES, "", node("desk"))
        edited = cluster.get(f"node/{name}")
        edited["metadata"]["labels"] = {"room": "not valid"}
        assert run_in_cluster(cluster, request_once(cluster.port, "PUT", f"/api/v1/nodes/{name}", edited)).status == 422
        assert list_problems(cluster, "Node", name) == []
    assert "status report" not in caplog.text


def test_refused_put_that_changes_only_the_status_is_a_report(guarded) -> None:
    report = guarded.get("node/desk") | {"status": {"conditions": []}}
    assert (
        run_in_cluster(guarded, request_once(guarded.port, "PUT", NODE, report, Authorization="Bearer script")).status
        == 403
    )
    assert "refused a status report" in list_problems(guarded, "Node", "desk")[0]


@pytest.mark.parametrize("path", [NODE, POD])
def test_label_that_is_named_like_a_status_field_is_no_report(desk, caplog, path) -> None:
    assert (
        patch(desk, path, {"metadata": {"labels": {"phase": "not valid"}}}, Content_Type="application/merge-patch+json")
        == 422
    )
    assert caplog.messages == []


def test_refusal_does_not_repeat_its_code(desk, caplog) -> None:
    patch(desk, f"{POD}/status", {"status": RUNNING}, **{"Content-Type": "text/xml"})
    assert "with 415: Unsupported Media Type" in caplog.text
