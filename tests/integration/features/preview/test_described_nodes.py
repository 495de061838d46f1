"""A preview sees the boards that `serve` would start for Nodes that name their type."""

from kube32_sim import Cluster
from tests.integration.features.preview.helpers import status_of
from tests.support import objects
from tests.support.fleets import described_node, write_fleet
from tests.support.objects import sized_pod
from tests.support.servers import CLONE


def test_example_fleet_passes_the_gate(run_cli):
    result = run_cli("preview", "--nodes", CLONE / "examples/fleet/fleet.yaml", "-f", CLONE / "manifests/blinky.yaml")
    assert result.exit_code == 0, result.stderr
    assert "Using --profile kube32 because the cluster has kube32 boards" in result.stderr


def test_pod_fits_only_on_a_type_with_enough_memory(passing_preview, failing_preview):
    passing_preview([described_node("a", "esp32-s3")], [sized_pod("p", "250Ki")])
    failing_preview([described_node("a", "esp32-c3")], [sized_pod("p", "250Ki")])


def test_node_among_the_manifests_is_a_board_of_its_type(passing_preview):
    passing_preview([described_node("a", "cardputer")], [described_node("b", "esp32-s3"), sized_pod("p", "250Ki")])


def test_unknown_type_is_an_error_that_lists_the_known_ones(failing_preview):
    stderr = failing_preview([described_node("a", "esp32c3")], [sized_pod("p", "1Ki")])
    assert 'unknown type "esp32c3"; use one of generic, cardputer' in stderr


def test_cluster_without_nodes_gives_a_true_reason_for_the_profile(run_cli, tmp_path):
    result = run_cli("preview", "--nodes", "0", "-f", write_fleet(tmp_path / "pod.yaml", sized_pod("p", "1Ki")))
    assert "Using --profile kube32 because it is the default, and the cluster has no nodes" in result.stderr


def test_export_without_pods_counts_the_boards_as_empty(preview_files, tmp_path):
    with Cluster(
        clock="virtual", nodes=write_fleet(tmp_path / "fleet.yaml", described_node("a", "esp32-c6"))
    ) as cluster:
        cluster.apply(sized_pod("old", "120Ki"))
        cluster.advance(30)
        export = cluster.get("node/a")
    assert export["status"]["allocatable"]["memory"] == "240Ki"
    assert status_of(preview_files([export], [sized_pod("p", "120Ki")], "--how-many"))["capacity"]["rounds"] == 3


def test_a_failed_pod_that_keeps_the_place_of_a_replica_gets_a_warning(run_cli, tmp_path):
    resources = {"requests": {"memory": "16Ki"}, "limits": {"memory": "1Gi"}}
    template = objects.pod_template("app", containers=[objects.container(resources=resources)])
    app = objects.deployment_manifest("app", 1, template=template)
    with Cluster(clock="virtual") as cluster:
        cluster.apply(app)
        cluster.advance(30)
        assert cluster.list("pods")[0]["status"]["phase"] == "Failed"
        result = run_cli("preview", "--server", cluster.url, "-f", write_fleet(tmp_path / "app.yaml", app))
    assert "Deployment/app keeps pods that are not ready" in result.stderr
