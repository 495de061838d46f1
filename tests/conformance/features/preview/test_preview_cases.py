"""Test previews that once reported success for a change that fails on a real cluster, or the reverse."""

import json
from pathlib import Path

import pytest
import yaml

from kube32_sim.cli import main
from kube32_sim.testing import Kube32
from tests.conformance.field_cases.helpers import apply_case, find_case
from tests.integration.features.preview.exports import write_export
from tests.integration.features.preview.helpers import requesting, status_of, web
from tests.support.objects import container, pod, pod_manifest, with_kind


@pytest.fixture
def cluster(cluster: Kube32) -> Kube32:
    cluster.advance(5)
    return cluster


@pytest.fixture
def preview(cluster, tmp_path, run_cli):
    """Return a function that previews manifest text with JSON output."""

    def run(text, *options):
        (tmp_path / "app.yaml").write_text(text)
        source = [] if "--nodes" in options else ["--server", cluster.url]
        manifests = ["-f", str(tmp_path / "app.yaml")] if text else []
        return run_cli("preview", *manifests, *source, "-o", "json", *options)

    return run


def list_placed(status):
    return {placement["pod"]: placement["node"] is not None for placement in status["placements"]}


def test_survive_does_not_move_a_pod_away_from_its_volume(cluster, preview):
    before = status_of(preview(find_case("survive-ignores-new-volumes").read_text(), "--survive", "node"))["survival"]
    apply_case(cluster, "survive-ignores-new-volumes")
    assert before["worst"]["stranded"] == ["default/db-0"]
    assert status_of(preview("", "--survive", "node"))["survival"] == before


@pytest.mark.parametrize("name", ["cluster.jsonl.gz", "cluster.yaml"])
def test_snapshot_includes_the_overhead_of_a_runtime_class(cluster, preview, tmp_path, run_cli, name):
    runtime_class, app = yaml.safe_load_all(find_case("offline-preview-drops-overhead").read_text())
    cluster.apply(runtime_class)
    assert run_cli("snapshot", "save", tmp_path / name, "--server", cluster.url).exit_code == 0
    result = preview(json.dumps(app), "--nodes", tmp_path / name)
    assert result.exit_code == 1
    assert sum(list_placed(status_of(result)).values()) == 2
    assert "was not found" not in result.stderr


def test_snapshot_that_lost_objects_is_refused(cluster, preview, tmp_path, run_cli):
    file = tmp_path / "cluster.jsonl"
    assert run_cli("snapshot", "save", file, "--server", cluster.url).exit_code == 0
    file.write_bytes(b"".join(file.read_bytes().splitlines(keepends=True)[:-1]))
    result = preview(json.dumps(pod_manifest()), "--nodes", file)
    assert result.exit_code == 1
    assert "the snapshot is incomplete" in result.stderr
    assert not result.stdout


def test_runtime_class_that_the_export_lacks_is_named(cluster, preview, tmp_path):
    _, app = yaml.safe_load_all(find_case("offline-preview-drops-overhead").read_text())
    nodes = [{"apiVersion": "v1", "kind": "Node", **node} for node in cluster.list("nodes")]
    (tmp_path / "nodes.yaml").write_text(yaml.safe_dump_all(nodes))
    err = preview(json.dumps(app), "--nodes", str(tmp_path / "nodes.yaml")).stderr
    assert 'RuntimeClass "sandbox" was not found' in err
    assert "a snapshot of the cluster has all kinds" in err


def test_explain_suggests_nothing_that_a_daemon_set_would_undo(cluster, preview):
    apply_case(cluster, "explain-ignores-daemonsets")
    big = pod_manifest(containers=[container(resources={"requests": {"cpu": "3200m"}})])
    changes = status_of(preview(json.dumps(big), "--explain", "p"))["changes"]
    assert [change["text"] for change in changes] == ["request 400m less cpu"]


def test_explain_evicts_no_other_replica_and_invents_no_lack_of_room(cluster, preview):
    apply_case(cluster, "explain-misleads")
    result = preview("", "--explain", "db-2")
    assert result.exit_code == 1
    assert [change["kind"] for change in status_of(result)["changes"]] == ["board"]
    assert result.stderr == ""


def test_how_many_invents_no_lack_of_room(preview):
    result = preview(find_case("explain-misleads").read_text(), "--how-many")
    assert result.exit_code == 0
    assert status_of(result)["capacity"]["rounds"] == 2
    assert "no room" not in result.stderr


def test_assumed_secret_is_not_hidden_behind_another(tmp_path, run_cli):
    text = find_case("missing-secret-is-silently-assumed").read_text()
    other = text.rpartition("---")[2].replace("name: web", "name: api").replace("databse", "tls")
    (tmp_path / "app.yaml").write_text(f"{text}---{other}")
    result = run_cli("preview", "--nodes", "linux=1", "-f", tmp_path / "app.yaml")
    assert 'the missing Secret "databse", the missing Secret "tls"' in result.stderr


def test_hooks_are_not_placed_next_to_the_release(preview):
    result = preview(find_case("preview-runs-all-hooks-at-once").read_text())
    assert result.exit_code == 0
    assert list_placed(status_of(result)) == {"migrate-0": True, "api-0": True, "api-1": True}


def test_autoscaler_minimum_is_applied(preview):
    result = preview(find_case("preview-ignores-autoscaler-minimum").read_text())
    assert result.exit_code == 1
    assert list(list_placed(status_of(result)).values()) == [True, True, False, False, False]


def test_stateful_set_with_a_pending_pod_stays_stuck(cluster, preview):
    apply_case(cluster, "preview-stuck-statefulset")
    result = preview(find_case("preview-stuck-statefulset").read_text().replace('"50"', '"1"'))
    assert result.exit_code == 1
    assert status_of(result)["workloads"][0]["stuck"] is True


def test_update_of_an_immutable_field_is_rejected(cluster, preview):
    apply_case(cluster, "preview-rejected-update")
    result = preview(find_case("preview-rejected-update").read_text().replace("10Gi", "20Gi"))
    assert result.exit_code == 1
    assert "updates to statefulset spec for fields other than" in result.stderr


def test_storage_quota_prevents_a_pod(preview):
    result = preview(find_case("preview-storage-quota").read_text())
    assert result.exit_code == 1
    assert list_placed(status_of(result)) == {"db-0": True, "db-1": True, "db-2": False}
    assert "exceeded quota: storage" in status_of(result)["placements"][2]["message"]


def test_drain_waits_for_a_terminating_pod(cluster, preview):
    apply_case(cluster, "drain-ignores-terminating-pods")
    cluster.delete("pod/stuck")
    cluster.advance(5)
    result = preview("", "--drain", "linux-0")
    (blocked,) = status_of(result)["drain"]["blocked"]
    assert result.exit_code == 1
    assert blocked["pod"] == "default/stuck"
    assert "finalizers example.com/cleanup" in blocked["message"]


def test_nodes_needed_adds_nodes_to_every_zone(cluster, preview):
    for node, zone in (("linux-0", "a"), ("linux-1", "b")):
        cluster.patch(f"node/{node}", {"metadata": {"labels": {"topology.kubernetes.io/zone": zone}}})
    result = preview(find_case("nodes-needed-zone-spread").read_text(), "--nodes-needed")
    assert result.exit_code == 0
    assert {item["like"]: item["count"] for item in status_of(result)["nodesNeeded"]["nodes"]} == {
        "linux-0": 3,
        "linux-1": 3,
    }


@pytest.mark.parametrize("source", ["server", "snapshot"])
def test_budget_of_a_custom_resource_allows_the_drain(cluster, preview, tmp_path, run_cli, source):
    apply_case(cluster, "drain-budget-of-custom-resource")
    uid = cluster.get("broker/mq")["metadata"]["uid"]
    owner = {"apiVersion": "example.com/v1", "kind": "Broker", "name": "mq", "controller": True, "uid": uid}
    for name in ("mq-0", "mq-1"):
        cluster.patch(f"pod/{name}", {"metadata": {"ownerReferences": [owner]}})
    cluster.advance(5)
    options = []
    if source == "snapshot":
        options = ["--nodes", str(tmp_path / "cluster.jsonl")]
        assert run_cli("snapshot", "save", options[1], "--server", cluster.url).exit_code == 0
    result = preview("", "--drain", "linux-0", *options)
    assert result.exit_code == 0
    assert status_of(result)["drain"]["evicted"] == ["default/mq-0"]
    assert "replaced by Broker/mq" in result.stderr


def test_replacement_has_the_injected_sidecar(preview):
    result = preview("", "--nodes", str(find_case("replacement-lacks-injected-sidecar")), "--drain", "worker-0")
    assert result.exit_code == 1
    assert status_of(result)["drain"]["stranded"] == ["default/web-a"]
    assert "admission adds the same" in result.stderr
    result = preview("", "--nodes", str(find_case("replacement-lacks-injected-sidecar")), "--survive", "node")
    assert result.exit_code == 1
    assert status_of(result)["survival"]["survives"] is False


def test_new_nodes_run_the_static_pods(preview):
    app = web(5, containers=requesting("1"))
    result = preview(json.dumps(app), "--nodes", str(find_case("nodes-needed-ignores-static-pods")), "--nodes-needed")
    assert result.exit_code == 0
    assert status_of(result)["nodesNeeded"]["total"] == 4
    assert "kube-proxy-worker-0" in result.stderr


@pytest.mark.parametrize("annotation", ["scheduler.alpha.kubernetes.io/node-selector", "openshift.io/node-selector"])
def test_namespace_keeps_its_pods_in_its_pool(tmp_path, run_cli, annotation):
    export = (
        find_case("preview-ignores-namespace-selector")
        .read_text()
        .replace("scheduler.alpha.kubernetes.io/node-selector", annotation)
    )
    (tmp_path / "export.yaml").write_text(export)
    app = write_export(tmp_path / "web.json", [web(2, containers=requesting("3"))])
    result = run_cli("preview", "--nodes", tmp_path / "export.yaml", "-f", app, "-n", "team", "-o", "json")
    assert result.exit_code == 1
    assert [item["node"] for item in status_of(result)["placements"]] == ["team-0", None]
    assert f"the annotation {annotation} of namespace team" in result.stderr


@pytest.mark.parametrize("question", [[], ["--nodes-needed"], ["--how-many"], ["--survive", "node", "--workers-only"]])
def test_preview_of_boards_starts_with_the_servers_warnings(run_cli, question):
    result = run_cli(
        "preview", "-f", find_case("preview-drops-board-warnings"), "--nodes", "2", "--profile", "kube32", *question
    )
    module, affinity, *_ = result.stderr.splitlines()
    assert result.exit_code == 0
    assert module.startswith("Warning: Deployment/alarm: a board fails this pod with ErrImagePull")
    assert "kube32 before 0.2 ignores spec.template.spec.affinity" in affinity


@pytest.mark.parametrize(
    ("options", "exit_code", "prefix"),
    [([], 0, "Warning: ServiceAccount/app"), (["--strict"], 1, "(ServiceAccount app)")],
)
def test_unserved_kind_is_rejected_only_by_a_strict_preview(run_cli, options, exit_code, prefix):
    result = run_cli("preview", "-f", find_case("strict-preview-approves-unserved-kind"), "--nodes", "2", *options)
    assert result.exit_code == exit_code
    assert f"{prefix}: kube32 before 0.2 does not serve serviceaccounts" in result.stderr


def test_preview_counts_running_pods(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    new = tmp_path / "new.yaml"
    new.write_text(yaml.safe_dump(with_kind("Pod", pod("new", requests={"memory": "24Gi"}))))
    assert main.run(["preview", "-f", str(new), "--nodes", str(find_case("preview-ignores-running-pods"))]) == 1
    assert "1 Insufficient memory" in capsys.readouterr().out
