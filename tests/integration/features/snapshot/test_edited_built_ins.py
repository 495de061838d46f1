"""Test that a load replaces built-in objects only if that undoes nobody's edit."""

import json

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.leniency import LAST_APPLIED

NODE = "node/linux-0"
TAINT = {"key": "team", "value": "a", "effect": "NoSchedule"}
LABEL = {"metadata": {"labels": {"zone": "cellar"}}}
DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"


@pytest.fixture
def snapshot(run_cli, tmp_path):
    """Return a function that runs `snapshot save` or `snapshot load` on a cluster, always with the same file."""
    return lambda action, cluster, *flags: run_cli(
        "snapshot", action, tmp_path / "state.jsonl", "--server", cluster.url, *flags
    )


@pytest.fixture
def cluster(snapshot):
    """An untouched cluster. Another one, which also had the ConfigMap `saved`, has been saved."""
    with Cluster(profile="kubernetes", nodes=1, clock="virtual", seed=1) as source:
        source.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "saved"}})
        source.advance("1h")
        assert snapshot("save", source).exit_code == 0
    with Cluster(profile="kubernetes", nodes=1, clock="virtual", seed=2) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("target", "patch", "path"),
    [
        (NODE, LABEL, ".metadata.labels.zone"),
        (NODE, {"metadata": {"labels": {"kubernetes.io/os": None}}}, ".metadata.labels.kubernetes.io/os"),
        (NODE, {"spec": {"unschedulable": True}}, ".spec.unschedulable"),
        (NODE, {"spec": {"taints": [TAINT]}}, ".spec.taints"),
        ("namespace/default", LABEL, ".metadata.labels.zone"),
        ("serviceaccount/default", {"imagePullSecrets": [{"name": "registry"}]}, ".imagePullSecrets"),
        ("storageclass/standard", {"metadata": {"annotations": {DEFAULT_CLASS: "false"}}}, DEFAULT_CLASS),
        ("storageclass/standard", {"metadata": {"annotations": {DEFAULT_CLASS: None}}}, DEFAULT_CLASS),
        ("clusterrolebinding/system:discovery", {"subjects": [{"kind": "User", "name": "ann"}]}, ".subjects"),
        ("priorityclass/system-node-critical", {"description": "ours"}, ".description"),
        ("flowschema/catch-all", LABEL, ".metadata.labels.zone"),
    ],
)
def test_edit_fails_the_load_and_nothing_changes(cluster, snapshot, target, patch, path):
    cluster.patch(target, patch)
    cluster.settle()
    edited, now = cluster.get(target), cluster.now
    result = snapshot("load", cluster)
    assert result.exit_code == 1
    assert "would undo changes to" in result.stderr
    assert path in result.stderr
    assert cluster.get(target) == edited
    assert cluster.now == now
    assert "saved" not in [item["metadata"]["name"] for item in cluster.list("configmaps")]


def test_taint_is_kept_after_a_controller_has_rewritten_the_list(cluster, snapshot):
    cluster.patch(NODE, {"spec": {"taints": [TAINT], "unschedulable": True}})
    cluster.settle()
    cluster.patch(NODE, {"spec": {"unschedulable": None}})
    cluster.settle()
    assert "would undo changes to .spec.taints" in snapshot("load", cluster).stderr


def test_edit_of_a_node_from_an_export_fails_the_load(cluster, snapshot, run_cli, tmp_path):
    node = cluster.get(NODE)
    del node["metadata"]["managedFields"]
    (tmp_path / "export.json").write_text(json.dumps(node))
    for _ in range(2):
        assert run_cli("snapshot", "load", tmp_path / "export.json", "--server", cluster.url).exit_code == 0
    cluster.patch(NODE, LABEL)
    assert ".metadata.labels.zone" in snapshot("load", cluster).stderr


def test_fault_fails_the_load(cluster, snapshot, run_cli):
    assert run_cli("faults", "node", "linux-0", "stopped", "--server", cluster.url).exit_code == 0
    assert "would undo changes to .metadata.annotations.sim.kube32.io/fault" in snapshot("load", cluster).stderr


@pytest.mark.parametrize(("policy", "zone"), [("skip", "cellar"), ("replace", None)])
def test_policy_decides_about_an_edit(cluster, snapshot, policy, zone):
    cluster.patch(NODE, LABEL)
    assert snapshot("load", cluster, "--on-conflict", policy).exit_code == 0
    assert cluster.get(NODE)["metadata"]["labels"].get("zone") == zone
    assert cluster.get("configmap/saved")


@pytest.mark.parametrize("text", ["[]", "null", "{", '{"spec": {"taints": 1}}', '{"metadata": null}'])
def test_broken_manifest_annotation_is_only_an_edit(cluster, snapshot, text):
    cluster.patch(NODE, {"metadata": {"annotations": {LAST_APPLIED: text}}})
    assert "would undo changes to" in snapshot("load", cluster).stderr


def test_edit_that_was_taken_back_is_no_conflict(cluster, snapshot):
    for patch in ({"spec": {"unschedulable": True}}, {"spec": {"unschedulable": None}}):
        cluster.patch(NODE, patch)
        cluster.settle()
    assert snapshot("load", cluster).exit_code == 0


def test_edit_that_the_snapshot_has_too_is_no_conflict(cluster, snapshot):
    cluster.patch(NODE, LABEL | {"spec": {"taints": [TAINT]}})
    assert snapshot("save", cluster).exit_code == 0
    assert snapshot("load", cluster).exit_code == 0


@pytest.mark.parametrize("strict", [False, True])
def test_edit_is_found_after_a_restart(snapshot, tmp_path, strict):
    options = {"store": f"sqlite:{tmp_path / 'db'}", "strict": strict}
    with Cluster(**options) as first:
        assert snapshot("save", first).exit_code == 0
        first.patch("node/esp32-node-02", LABEL)
    with Cluster(**options) as second:
        assert "would undo changes to .metadata.labels.zone" in snapshot("load", second).stderr


@pytest.fixture
def fleet(tmp_path):
    annotations = {"sim.kube32.io/runs-as": "esp32-c3"}
    metadata = {"name": "a", "labels": {"zone": "roof"}, "annotations": annotations}
    node = {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": metadata,
        "spec": {"taints": [TAINT], "unschedulable": True},
    }
    (tmp_path / "fleet.json").write_text(json.dumps(node))
    return tmp_path / "fleet.json"


@pytest.mark.parametrize(
    "patch",
    [{"metadata": {"labels": {"zone": None}}}, {"spec": {"taints": None}}, {"spec": {"unschedulable": None}}],
)
def test_removal_from_a_fleet_node_fails_the_load(snapshot, fleet, patch):
    with Cluster(nodes=fleet, clock="virtual") as cluster:
        assert snapshot("save", cluster).exit_code == 0
        cluster.patch("node/a", patch)
        assert "would undo changes to" in snapshot("load", cluster).stderr


@pytest.mark.parametrize(
    "options",
    [{}, {"strict": True}, {"profile": "kestrel"}, {"firmware": "0.1"}, {"profile": "kubernetes"}, {"nodes": "fleet"}],
    ids=str,
)
def test_untouched_cluster_takes_a_snapshot_with_edits(snapshot, fleet, options):
    options = options | ({"nodes": fleet} if "nodes" in options else {})
    with Cluster(clock="virtual", seed=1, **options) as source:
        name = source.list("nodes")[0]["metadata"]["name"]
        source.patch(f"node/{name}", LABEL | {"spec": {"taints": None, "unschedulable": None}})
        assert snapshot("save", source).exit_code == 0
    with Cluster(clock="virtual", seed=2, **options) as cluster:
        cluster.advance("10m")
        assert snapshot("load", cluster).exit_code == 0
        assert cluster.get(f"node/{name}")["metadata"]["labels"]["zone"] == "cellar"
