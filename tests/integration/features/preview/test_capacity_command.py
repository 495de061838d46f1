"""Tests for `kube32-sim preview` with `--explain`, `--how-many` and `--survive`."""

from functools import partial
from pathlib import Path

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.integration.features.preview.exports import owned_by, updated, write_yaml
from tests.integration.features.preview.helpers import machine
from tests.support import objects
from tests.support.servers import running_server

HOW_MANY_WEB = ("-f", "web.yaml", "--how-many")
ZONE = "topology.kubernetes.io/zone"


def board_in_zone(name: str, zone: str, **labels: str) -> JsonObject:
    amounts = {"memory": "100Ki", "esp32.io/gpio": "8", "cpu": "2"}
    return machine(name, {ZONE: zone, **labels}, amounts)


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Write two 100Ki nodes, a bound pod, an unschedulable pod and two Deployments."""
    bound = {**objects.sized_pod("old", "40Ki", nodeName="a"), "status": {"phase": "Pending"}}
    big = {**objects.sized_pod("big", "120Ki"), "status": {"phase": "Pending"}}
    nodes = [board_in_zone("a", "left"), board_in_zone("b", "right", board="s3"), bound, big]
    write_yaml(tmp_path / "nodes.yaml", *nodes)
    write_yaml(tmp_path / "web.yaml", objects.sized_deployment("web", 4, "50Ki"))
    write_yaml(tmp_path / "db.yaml", objects.sized_deployment("db", 2, "30Ki"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.fixture
def preview(files, run_cli):
    return partial(run_cli, "preview", "--nodes", "nodes.yaml")


def preview_json(preview, *arguments: str) -> JsonObject:
    result = preview(*arguments, "-o", "json")
    document = result.json()
    assert result.exit_code == (0 if document["status"].get("fits", True) else 1)
    assert document["apiVersion"] == "sim.kube32.io/v1alpha1"
    return document


@pytest.mark.parametrize("name", ["web-3", "default/web-3", "pod/web-3"])
def test_explain_accounts_for_earlier_pods_in_manifests(name: str, preview) -> None:
    result = preview_json(preview, "-f", "web.yaml", "--explain", name)
    assert result["kind"] == "PlacementExplanation"
    assert result["spec"] == {"profile": "kube32", "pod": "web-3", "namespace": "default"}
    status = result["status"]
    assert status["fits"] is False
    assert status["node"] is None
    assert status["changes"][0] == {
        "steps": [{"action": "change", "kind": "request", "object": "pod/default/web-3"}, {"action": "applyManifests"}],
        "kind": "request",
        "object": "pod/default/web-3",
        "field": "spec.containers[0].resources.requests[memory]",
        "from": "50Ki",
        "to": "10Ki",
        "nodes": ["a"],
        "text": "request 40Ki less memory",
    }
    kinds = [change["kind"] for change in status["changes"]]
    # No other pod of `web` is suggested, because scaling it down would remove the pending pod itself.
    assert kinds == ["request", "delete", "board"]
    assert status["pair"] == []


def test_explain_reports_maximum_request_for_pod_that_fits(preview) -> None:
    status = preview_json(preview, "-f", "web.yaml", "--explain", "web-0")["status"]
    assert status["fits"] is True
    assert status["node"] == "b"
    field = "spec.containers[0].resources.requests[memory]"
    # web-1 takes the other half of the node.
    assert status["limits"] == [{"field": field, "resource": "memory", "now": "50Ki", "most": "50Ki"}]
    result = preview("-f", "web.yaml", "--explain", "web-0")
    assert result.exit_code == 0
    assert result.stdout.startswith("default/web-0 fits on b.\n")


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_explain_suggests_change_for_pending_cluster_pod(profile: str, preview) -> None:
    result = preview("--explain", "big", "--profile", profile)
    assert result.exit_code == 1
    first, _, heading, change, *_ = result.stdout.splitlines()
    assert first == "default/big does not fit: 0/2 nodes are available: 2 Insufficient memory."
    assert heading.split() == ["CHANGE", "FROM", "TO", "FITS", "ON"]
    assert change.split() == ["request", "20Ki", "less", "memory", "120Ki", "100Ki", "b"]
    *_, heading, change = preview("--explain", "big", "--profile", profile, "-o", "wide").stdout.splitlines()[:4]
    assert heading.split()[-2:] == ["OBJECT", "FIELD"]
    assert change.split()[-2:] == ["pod/default/big", "spec.containers[0].resources.requests[memory]"]


def test_explain_suggests_two_changes_when_no_single_change_helps(files: Path, preview) -> None:
    candidate = objects.sized_pod("huge", "900Ki", nodeSelector={"board": "p4"})
    write_yaml(files / "huge.yaml", candidate)
    status = preview_json(preview, "-f", "huge.yaml", "--explain", "huge")["status"]
    assert status["changes"] == []
    assert [(change["kind"], change["to"]) for change in status["pair"]] == [("request", "100Ki"), ("selector", None)]
    result = preview("-f", "huge.yaml", "--explain", "huge")
    assert result.exit_code == 1
    assert "No single change helps. The pod fits with both of these changes:" in result.stdout


def test_explain_suggests_two_changes_for_oversized_pod_and_cordoned_node(files: Path, preview) -> None:
    cordoned = {**board_in_zone("b", "right", board="s3"), "spec": {"unschedulable": True}}
    write_yaml(files / "nodes.yaml", board_in_zone("a", "left"), cordoned)
    write_yaml(files / "s3.yaml", objects.sized_pod("s3", "900Ki", nodeSelector={"board": "s3"}))
    for profile in ("kube32", "kestrel"):
        pair = preview_json(preview, "-f", "s3.yaml", "--explain", "s3", "--profile", profile)["status"]["pair"]
        assert [change["kind"] for change in pair] == ["request", "selector"]
    write_yaml(files / "nodes.yaml", cordoned)
    for profile in ("kube32", "kestrel"):
        pair = preview_json(preview, "-f", "s3.yaml", "--explain", "s3", "--profile", profile)["status"]["pair"]
        kinds = ["request", "uncordon"]
        assert [(change["kind"], change["nodes"]) for change in pair] == [(kind, ["b"]) for kind in kinds]


def test_explain_suggests_fixes_for_cordoned_and_unready_node(files: Path, preview) -> None:
    dead = updated(board_in_zone("a", "left"), "spec", unschedulable=True)
    dead["status"]["conditions"] = [{"type": "Ready", "status": "Unknown"}]
    write_yaml(files / "nodes.yaml", dead)
    write_yaml(files / "huge.yaml", objects.sized_pod("huge", "90Ki", nodeSelector={ZONE: "left"}))
    (change,) = preview_json(preview, "-f", "huge.yaml", "--explain", "huge")["status"]["changes"]
    assert change["text"] == "add one atoms3-lite board in zone left"
    write_yaml(files / "huge.yaml", objects.sized_pod("huge", "90Ki", nodeSelector={"kubernetes.io/hostname": "a"}))
    pair = preview_json(preview, "-f", "huge.yaml", "--explain", "huge")["status"]["pair"]
    assert [(change["kind"], change["object"]) for change in pair] == [("uncordon", "node/a"), ("ready", "node/a")]


def test_explain_reports_when_no_change_helps(files: Path, preview) -> None:
    write_yaml(files / "lost.yaml", objects.sized_pod("lost", "900Ki", nodeSelector={"board": "p4", "color": "red"}))
    result = preview("-f", "lost.yaml", "--explain", "lost")
    assert result.exit_code == 1
    assert result.stdout.endswith("No single change helps, and no pair of changes was found.\n")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["-f", "web.yaml", "--explain", "other"], "no pod other in the manifests (new pods: default/web-3, "),
        (["--explain", "other"], "no pod default/other in the cluster (Pending pods: default/big)"),
        (["--explain", "old"], "pod default/old is already bound to node a"),
        (["--explain", "a/b/c"], "'a/b/c' is not a valid pod name; use NAME or NAMESPACE/NAME"),
        ([*HOW_MANY_WEB, "--count", "cache=3"], "--count: cache: no such workload"),
        ([*HOW_MANY_WEB, "--count", "web=0"], "--count: the total must be between 1 and 50000 pods, got 0"),
    ],
)
def test_invalid_pod_or_count_exits_with_1(arguments: list[str], message: str, preview) -> None:
    result = preview(*arguments)
    assert result.exit_code == 1
    assert result.stdout == ""
    assert message in result.stderr


@pytest.mark.slow
def test_explain_and_how_many_work_against_running_server(tmp_path: Path, run_cli) -> None:
    write_yaml(tmp_path / "web.yaml", objects.sized_deployment("web", 1, "100Ki"))
    with running_server(tmp_path, "--nodes", "2", "--board", "esp32-c3", "--authorization-mode", "RBAC") as server:
        http = server.http()
        http.post("/api/v1/namespaces/default/pods", objects.sized_pod("big", "300Ki"))
        connection = ("--kubeconfig", str(server.kubeconfig))
        result = run_cli("preview", "--explain", "pod/big", *connection)
        assert result.exit_code == 1
        change = result.stdout.splitlines()[3]
        assert change.split()[:6] == ["request", "76Ki", "less", "memory", "300Ki", "224Ki"]
        question = ("--how-many", "--survive", "node", "--workers-only")
        result = run_cli("preview", "-f", tmp_path / "web.yaml", *question, *connection)
        assert result.exit_code == 0
        lines = [line.split() for line in result.stdout.splitlines()]
        assert lines[:2] == [["TEMPLATE", "MORE", "SURVIVE"], ["Deployment/web", "4", "2"]]
        http.close()


def test_how_many_option_prints_count_and_limiting_factor(preview) -> None:
    result = preview(*HOW_MANY_WEB)
    assert result.exit_code == 0
    lines = result.stdout.splitlines()
    assert [line.split() for line in lines[:2]] == [["TEMPLATE", "MORE"], ["Deployment/web", "3"]]
    assert lines[2] == "Limiting factor: insufficient memory on 2 nodes."
    assert lines[5].split() == ["memory", "200Ki", "160Ki", "10Ki", "95%"]


def test_how_many_option_keeps_existing_pods_of_workload(files: Path, preview) -> None:
    owned = {**objects.sized_pod("web-x", "90Ki", nodeName="b"), "status": {"phase": "Pending"}}
    owned = owned_by(owned, "Deployment", "web", "apps/v1")
    write_yaml(files / "nodes.yaml", board_in_zone("a", "left"), board_in_zone("b", "right"), owned)
    result = preview_json(preview, *HOW_MANY_WEB)
    assert result["status"]["capacity"]["templates"][0]["more"] == 2


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_how_many_option_reports_each_workload(profile: str, preview) -> None:
    result = preview_json(preview, *HOW_MANY_WEB, "-f", "db.yaml", "--count", "web=2", "--profile", profile)
    assert (result["kind"], result["spec"]) == ("CapacityPreview", {"profile": profile})
    capacity = result["status"]["capacity"]
    rows = [(row["name"], row["wanted"], row["fit"], row["perRound"], row["more"]) for row in capacity["templates"]]
    assert rows == [("Deployment/web", 2, 2, 1, 1), ("Deployment/db", 2, 1, 1, 1)]
    assert capacity["stop"]["template"] == "Deployment/db"


def test_wide_output_includes_per_node_tables(preview) -> None:
    result = preview(*HOW_MANY_WEB, "-f", "db.yaml", "--survive", "node", "-o", "wide")
    assert result.exit_code == 1
    out = result.stdout
    assert "NODE   DEPLOYMENT/WEB   DEPLOYMENT/DB   MEMORY%\n" in out
    assert "REASON                NODES\nInsufficient memory   2\n" in out
    assert "NODE   DISPLACED   STRANDED   PODS THAT WOULD NOT RUN\n" in out


def test_how_many_option_reports_unlimited_capacity(files: Path, preview) -> None:
    write_yaml(files / "nodes.yaml", machine("a"), machine("b"))
    write_yaml(files / "idle.yaml", objects.deployment_manifest("idle"))
    arguments = ("-f", "idle.yaml", "--how-many", "--survive", "node", "--profile", "kestrel")
    status = preview_json(preview, *arguments)["status"]
    assert status["capacity"]["bounded"] is False
    assert status["capacity"]["rounds"] is None
    assert status["survival"]["bounded"] is False
    assert status["survival"]["rounds"] is None
    result = preview(*arguments)
    assert result.exit_code == 0
    out = result.stdout
    assert "these pods use no resource that the kestrel profile tracks" in out
    assert "The cluster survives the loss of any node with any number of additional pods" in out


@pytest.mark.parametrize("output", ["table", "wide"])
@pytest.mark.parametrize("options", [[], ["--how-many"]])
def test_zone_names_are_escaped_for_terminal(options: list[str], output: str, files: Path, preview) -> None:
    write_yaml(files / "nodes.yaml", board_in_zone("a", "z\x1b[2J"), board_in_zone("b", "z\x1b[2J"))
    result = preview("-f", "db.yaml", *options, "--survive", "zone", "-o", output)
    assert result.exit_code == 1
    assert "\\x1b[2J" in result.stdout
    assert "\x1b" not in result.stdout


@pytest.mark.parametrize("domain", ["node", "zone"])
def test_how_many_and_survive_options_report_failure_tolerant_capacity(domain: str, preview) -> None:
    document = preview_json(preview, "-f", "db.yaml", "--how-many", "--count", "db=1", "--survive", domain)
    survival = document["status"]["survival"]
    assert survival["of"] == domain
    assert survival["survives"] is True
    assert survival["rounds"] == 2
    assert survival["worst"]["stranded"]


def test_survive_option_reports_whether_pods_fit_after_failure(preview) -> None:
    result = preview("-f", "db.yaml", "--survive", "node")
    assert result.exit_code == 0
    assert result.stdout.startswith("The cluster survives the loss of any node: all pods fit on the other nodes.\n")
    result = preview("-f", "web.yaml", "--survive", "zone")
    assert result.exit_code == 1
    out = result.stdout
    assert out.startswith(
        "No. These pods would not run even without a failure: default/web-3.\n2 of 2 zone failures would strand pods"
    )


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_survive_option_does_not_move_daemonset_pods(profile: str, files: Path, preview) -> None:
    daemonset = {**objects.sized_deployment("agent", 1, "20Ki"), "kind": "DaemonSet"}
    del daemonset["spec"]["replicas"]
    write_yaml(files / "agent.yaml", daemonset)
    document = preview_json(preview, "-f", "agent.yaml", "--survive", "node", "--profile", profile)
    survival = document["status"]["survival"]
    assert survival["survives"] is True
    assert [loss["moved"] for loss in survival["losses"]] == [1, 0]  # only the existing pod moves
