"""Test canaries on simulated boards. `tests/conformance/kube32/scenarios/canaries.py` compares with kube32."""

import json

import pytest

from kube32_sim import ApiError, Cluster
from tests.conformance.kube32.client import Client
from tests.conformance.kube32.scenarios.canaries import DIGEST, rollout, stage_image
from tests.support.wired_pods import build_pin_pod, place

SECOND = {"kubernetes.io/hostname": "generic-1"}


@pytest.fixture
def cluster():
    with Cluster(clock="virtual", firmware="0.2", nodes="generic=3") as cluster:
        stage(cluster)
        yield cluster


def stage(cluster):
    client = Client()
    client.port = cluster.port
    stage_image(client)


def list_updated(cluster):
    nodes = (node["metadata"] for node in cluster.list("nodes"))
    return [node["name"] for node in nodes if node["annotations"]["kube32.io/firmware-sha256"] == DIGEST]


def test_paused_canary_updates_only_its_board_once_it_is_resumed(cluster, run_cli):
    cluster.apply(rollout(paused=True, nodeSelector=SECOND))
    cluster.advance("1h")
    assert list_updated(cluster) == []
    assert "resume the rollout with" in run_cli("why", "firmwarerollout/v2", "--server", cluster.url).stdout

    cluster.patch("firmwarerollout/v2", {"spec": {"paused": False}})
    cluster.wait_for("firmwarerollout/v2", "jsonpath={.status.phase}=Complete")
    assert list_updated(cluster) == ["generic-1"]


def test_blocked_rollout_outlasts_its_timeout_and_continues_with_its_board(cluster, run_cli):
    cluster.fault("generic-1", "stopped")
    cluster.advance("1m")
    cluster.apply(rollout(nodeSelector=SECOND, nodeTimeoutSeconds=60))
    cluster.advance("1h")
    output = run_cli("why", "firmwarerollout/v2", "--server", cluster.url).stdout
    assert "Blocked, 0 of 1 node updated" in output
    assert "waiting for node generic-1 to be Ready" in output
    assert "download image" not in output

    cluster.heal("generic-1")
    cluster.wait_for("firmwarerollout/v2", "jsonpath={.status.phase}=Complete")


def test_rollout_continues_once_its_budget_is_deleted(cluster):
    place(cluster, build_pin_pod("web", nodeSelector=SECOND))
    spec = {"selector": {"matchLabels": {"app": "web"}}, "maxUnavailable": 1}
    cluster.apply({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "web"}, "spec": spec})
    cluster.apply(rollout(nodeSelector=SECOND))
    cluster.advance("10m")
    assert "cannot tell how many pods to expect" in cluster.get("firmwarerollout/v2")["status"]["message"]

    cluster.delete("pdb/web")
    cluster.wait_for("firmwarerollout/v2", "jsonpath={.status.phase}=Complete")


def test_board_of_another_chip_than_the_control_plane_fails_the_rollout_before_any_update(cluster):
    cluster.patch("node/generic-0", {"metadata": {"annotations": {"kube32.io/firmware-chip": "esp32s3"}}})
    cluster.patch("node/generic-2", {"metadata": {"annotations": {"kube32.io/firmware-chip": "esp32c3"}}})
    cluster.apply(rollout())
    cluster.advance("10m")
    cluster.assert_object("firmwarerollout/v2", {"status": {"phase": "Failed", "node": "generic-2"}})
    assert list_updated(cluster) == []


@pytest.mark.parametrize("method", ["apply", "create"])
@pytest.mark.parametrize("spec", [{"nodeSelector": {}}, {"nodeSelector": None}, {"nodeselector": SECOND}])
def test_handle_refuses_a_selector_that_would_be_dropped(cluster, method, spec):
    with pytest.raises(ApiError, match=r"spec\.node[sS]elector"):
        getattr(cluster, method)(rollout(**spec))
    assert cluster.list("firmwarerollouts") == []


def test_applied_unknown_field_gets_422_as_on_kube32(cluster):
    with pytest.raises(ApiError, match=r"spec\.pause: Forbidden: unknown field") as refusal:
        cluster.apply(rollout(pause=True))
    assert refusal.value.code == 422


def test_snapshot_with_an_empty_selector_is_refused_by_its_field(cluster, run_cli, tmp_path):
    (tmp_path / "rollout.json").write_text(json.dumps(rollout(nodeSelector={})))
    result = run_cli("snapshot", "load", "--server", cluster.url, str(tmp_path / "rollout.json"))
    assert result.exit_code == 1
    assert "spec.nodeSelector" in result.stderr


def test_older_firmware_warns_and_updates_every_board(caplog):
    with Cluster(clock="virtual", firmware="0.1", nodes="generic=2") as cluster:
        stage(cluster)
        cluster.apply(rollout(paused=True, nodeSelector=SECOND))
        assert "spec.paused: boards with this firmware ignore it" in caplog.text
        assert "spec.nodeSelector: boards with this firmware ignore it" in caplog.text
        cluster.advance("10m")
        assert list_updated(cluster) == ["generic-0", "generic-1"]


@pytest.mark.parametrize(
    ("firmware", "features"), [("0.1", None), ("0.2", ["nodeSelector", "paused", "podDisruptionBudget"])]
)
def test_staged_firmware_tells_the_cli_whether_the_server_has_canaries(firmware, features):
    with Cluster(clock="virtual", firmware=firmware, nodes=0) as cluster:
        client = Client()
        client.port = cluster.port
        assert client.get("/apis/kube32.io/v1/firmware")["status.rolloutFeatures"] == features
