"""Test the summaries that the server adds to objects for the dashboard."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from kube32_sim import Cluster
from tests.support.http import Http
from tests.support.objects import deployment, node, pod, service, workload
from tests.support.summaries import with_summary

PODS = "/api/v1/namespaces/default/pods"


@pytest.fixture(scope="module")
def api() -> Iterator[Http]:
    with Cluster(clock="virtual", nodes=1) as cluster, closing(Http(cluster.url)) as http:
        http.post(PODS, pod("lamp", requests={"memory": "40Ki", "esp.io/gpio": "2"}))
        cluster.advance("10s")
        yield http


def test_pod_summary_has_the_columns_of_kubectl_and_the_requests(api: Http) -> None:
    summary = api.get(f"{PODS}/lamp?simSummary=true")["summary"]
    assert summary["columns"]["Status"] == "Running"
    assert summary["boardRequests"] == {"memory": 40960, "esp32.io/gpio": 2}


def test_lists_and_watches_have_summaries(api: Http) -> None:
    assert api.get("/api/v1/nodes?simSummary=true")["items"][0]["summary"]["isBoard"]
    event = api.get(f"{PODS}?simSummary=true&watch=true&timeoutSeconds=1")
    assert event["object"]["summary"]["columns"]["Ready"] == "1/1"


def test_other_clients_get_no_summary(api: Http) -> None:
    api.get(f"{PODS}?simSummary=true")
    assert "summary" not in api.get(PODS)["items"][0]


@pytest.mark.parametrize("path", ["/api/v1/nodes/esp32-node-01", f"{PODS}/lamp"])
def test_summary_replaces_only_the_managed_fields(api: Http, path: str) -> None:
    expected, summarized = api.get(path), api.get(f"{path}?simSummary=true")
    del expected["metadata"]["managedFields"], summarized["summary"]
    assert summarized == expected


def test_node_summary_follows_changes_between_heartbeats() -> None:
    with Cluster(clock="virtual", nodes=1) as cluster, closing(Http(cluster.url)) as http:

        def read_node_after_heartbeats():
            cluster.advance("1m")
            return http.get("/api/v1/nodes/esp32-node-01?simSummary=true")

        first, second = read_node_after_heartbeats(), read_node_after_heartbeats()
        assert second["summary"] == first["summary"]
        assert second["status"]["conditions"] != first["status"]["conditions"]
        cluster.fault("esp32-node-01", "stopped")
        assert read_node_after_heartbeats()["summary"]["columns"]["Status"] == "NotReady"


def test_clock_counts_changes_to_polled_objects_and_ignores_heartbeats(api: Http) -> None:
    clock = "/apis/sim.kube32.io/v1alpha1/clocks/cluster"
    before = api.get(f"{clock}?simSummary=true")["summary"]["changes"]
    api.post(f"{clock}/advance", {"spec": {"duration": "1m"}})
    assert api.get(f"{clock}?simSummary=true")["summary"]["changes"] == before
    api.post("/api/v1/namespaces/default/services", service("lamp", {"app": "lamp"}))
    assert api.get(f"{clock}?simSummary=true")["summary"]["changes"] > before


@pytest.mark.parametrize("plural", ["namespaces/default/roles", "clusterroles"])
def test_clock_counts_changes_to_permissions(api: Http, plural: str) -> None:
    clock = "/apis/sim.kube32.io/v1alpha1/clocks/cluster?simSummary=true"
    before = api.get(clock)["summary"]["changes"]
    api.post(f"/apis/rbac.authorization.k8s.io/v1/{plural}", {"metadata": {"name": "reader"}})
    assert api.get(clock)["summary"]["changes"] > before


@pytest.mark.parametrize(
    ("firmware", "board", "has_own_psram"),
    [(None, "generic", False), ("0.2", "esp32-s3-psram8", False), (None, "esp32-s3-psram8", True)],
)
def test_board_has_a_capacity_of_psram_only_if_that_is_not_its_heap(
    firmware: str | None, board: str, has_own_psram: bool
) -> None:
    with Cluster(clock="virtual", firmware=firmware, nodes=f"{board}=1") as cluster, closing(Http(cluster.url)) as http:
        (item,) = http.get("/api/v1/nodes?simSummary=true")["items"]
    assert "esp32.io/psram" in item["status"]["capacity"]
    assert ("esp32.io/psram" in item["summary"]["capacity"]) == has_own_psram


def test_list_omits_a_replica_set_only_while_a_deployment_controls_it() -> None:
    apps = "/apis/apps/v1/namespaces/default"
    with Cluster(profile="kubernetes", clock="virtual") as cluster, closing(Http(cluster.url)) as http:

        def list_apps():
            cluster.advance("10s")
            items = http.get(f"{apps}/replicasets?simSummary=true")["items"]
            return [item["spec"]["selector"]["matchLabels"]["app"] for item in items if not item.get("isOmitted")]

        http.post(f"{apps}/replicasets", workload("bare"))
        http.post(f"{apps}/deployments", deployment("web"))
        assert list_apps() == ["bare"]
        http("DELETE", f"{apps}/deployments/web?propagationPolicy=Orphan")
        assert list_apps() == ["bare", "web"]


@pytest.mark.parametrize(
    ("annotations", "reason", "state", "step"),
    [
        ({}, "UpToDate", "", ""),
        ({"firmware": "old"}, "UpToDate", "", ""),
        ({"firmware": "new"}, "UpToDate", "updating", "Pending"),
        ({"firmware": "new"}, "Downloading", "updating", "Downloading"),
        ({"firmware": "old", "firmware-state": "Verifying"}, "UpToDate", "updating", "Verifying"),
        ({"firmware": "new", "firmware-failed": "new"}, "RolledBack", "rolled-back", ""),
        ({"firmware": "new", "firmware-failed": "new"}, "UpdateFailed", "failed", ""),
        ({"firmware": "newer", "firmware-failed": "new"}, "RolledBack", "updating", "Pending"),
    ],
)
def test_board_summary_has_the_state_of_its_firmware_update(
    annotations: dict[str, str], reason: str, state: str, step: str
) -> None:
    reported = {"firmware-version": "v1", "firmware-sha256": "old", **annotations}
    metadata = {"annotations": {f"kube32.io/{key}": value for key, value in reported.items()}}
    progress = {"type": "FirmwareUpdate", "status": str(reason == "Downloading"), "reason": reason}
    firmware = with_summary("Node", node("n", metadata=metadata, conditions=[progress]))["summary"]["firmware"]
    assert firmware["version"] == "v1"
    assert firmware["state"] == state
    assert firmware["step"] == step


def test_image_without_a_version_is_named_by_its_digest() -> None:
    annotations = {"kube32.io/firmware-version": "unknown", "kube32.io/firmware-sha256": "1f37" * 16}
    summary = with_summary("Node", node("n", metadata={"annotations": annotations}))["summary"]
    assert summary["firmware"]["version"] == "1f371f371f37"


def test_node_that_reports_no_firmware_has_none_in_its_summary() -> None:
    assert with_summary("Node", node("n"))["summary"]["firmware"] is None
