"""Tests for `kube32-sim preview` with `--explain`, `--how-many` and `--survive`."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cli import main
from tests.integration.features.preview.helpers import machine
from tests.support import objects
from tests.support.servers import running_server


def node(name: str, zone: str, memory: str = "100Ki", **labels: str) -> JsonObject:
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {
            "name": name,
            "labels": {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone, **labels},
        },
        "status": {
            "allocatable": {"memory": memory, "esp32.io/gpio": "8", "cpu": "2"},
            "conditions": [{"type": "Ready", "status": "True"}],
        },
    }


def deployment(name: str, replicas: int, memory: str) -> JsonObject:
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": objects.sized_pod(name, memory)["spec"]}
    return objects.with_kind("Deployment", objects.deployment(name, replicas, template=template))


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Write two 100Ki nodes, a bound pod, an unschedulable pod and two Deployments."""
    bound = {**objects.sized_pod("old", "40Ki", nodeName="a"), "status": {"phase": "Pending"}}
    big = {**objects.sized_pod("big", "120Ki"), "status": {"phase": "Pending"}}
    nodes = [node("a", "left"), node("b", "right", board="s3"), bound, big]
    write(tmp_path / "nodes.yaml", *nodes)
    write(tmp_path / "web.yaml", deployment("web", 4, "50Ki"))
    write(tmp_path / "db.yaml", deployment("db", 2, "30Ki"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def write(path: Path, *objects: JsonObject) -> None:
    path.write_text(yaml.safe_dump_all(objects))


def preview(*arguments: str) -> int:
    return main.run(["preview", *arguments, "--nodes", "nodes.yaml"])


def preview_json(capsys: pytest.CaptureFixture[str], *arguments: str) -> JsonObject:
    code = preview(*arguments, "-o", "json")
    result: JsonObject = json.loads(capsys.readouterr().out)
    assert code == (0 if result["status"].get("fits", True) else 1)
    assert result["apiVersion"] == "sim.kube32.io/v1alpha1"
    return result


@pytest.mark.usefixtures("files")
@pytest.mark.parametrize("name", ["web-3", "default/web-3", "pod/web-3"])
def test_explain_accounts_for_earlier_pods_in_manifests(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    result = preview_json(capsys, "-f", "web.yaml", "--explain", name)
    assert result["kind"] == "PlacementExplanation"
    assert result["spec"] == {"profile": "kube32", "pod": "web-3", "namespace": "default"}
    status = result["status"]
    assert (status["fits"], status["node"]) == (False, None)
    assert status["changes"][0] == {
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


@pytest.mark.usefixtures("files")
def test_explain_reports_maximum_request_for_pod_that_fits(capsys: pytest.CaptureFixture[str]) -> None:
    status = preview_json(capsys, "-f", "web.yaml", "--explain", "web-0")["status"]
    assert (status["fits"], status["node"]) == (True, "b")
    field = "spec.containers[0].resources.requests[memory]"
    assert status["limits"] == [
        {"field": field, "resource": "memory", "now": "50Ki", "most": "50Ki"}
    ]  # web-1 is there too
    assert preview("-f", "web.yaml", "--explain", "web-0") == 0
    assert capsys.readouterr().out.startswith("default/web-0 fits on b.\n")


@pytest.mark.usefixtures("files")
@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_explain_suggests_change_for_pending_cluster_pod(profile: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert preview("--explain", "big", "--profile", profile) == 1
    first, _, heading, change, *_ = capsys.readouterr().out.splitlines()
    assert first == "default/big does not fit: 0/2 nodes are available: 2 Insufficient memory."
    assert heading.split() == ["CHANGE", "FROM", "TO", "FITS", "ON"]
    assert change.split() == ["request", "20Ki", "less", "memory", "120Ki", "100Ki", "b"]


def test_explain_suggests_two_changes_when_no_single_change_helps(
    files: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    candidate = objects.sized_pod("huge", "900Ki", nodeSelector={"board": "p4"})
    write(files / "huge.yaml", candidate)
    status = preview_json(capsys, "-f", "huge.yaml", "--explain", "huge")["status"]
    assert status["changes"] == []
    assert [(change["kind"], change["to"]) for change in status["pair"]] == [("request", "100Ki"), ("selector", None)]
    assert preview("-f", "huge.yaml", "--explain", "huge") == 1
    assert "No single change helps. The pod fits with both of these changes:" in capsys.readouterr().out


def test_explain_suggests_two_changes_for_oversized_pod_and_cordoned_node(
    files: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cordoned = {**node("b", "right", board="s3"), "spec": {"unschedulable": True}}
    write(files / "nodes.yaml", node("a", "left"), cordoned)
    write(files / "s3.yaml", objects.sized_pod("s3", "900Ki", nodeSelector={"board": "s3"}))
    for profile in ("kube32", "kestrel"):
        pair = preview_json(capsys, "-f", "s3.yaml", "--explain", "s3", "--profile", profile)["status"]["pair"]
        assert [change["kind"] for change in pair] == ["request", "selector"]
    write(files / "nodes.yaml", cordoned)
    for profile in ("kube32", "kestrel"):
        pair = preview_json(capsys, "-f", "s3.yaml", "--explain", "s3", "--profile", profile)["status"]["pair"]
        kinds = ["request", "uncordon"]
        assert [(change["kind"], change["nodes"]) for change in pair] == [(kind, ["b"]) for kind in kinds]


def test_explain_suggests_fixes_for_cordoned_and_unready_node(files: Path, capsys: pytest.CaptureFixture[str]) -> None:
    dead = {**node("a", "left"), "spec": {"unschedulable": True}}
    dead["status"]["conditions"] = [{"type": "Ready", "status": "Unknown"}]
    write(files / "nodes.yaml", dead)
    write(files / "huge.yaml", objects.sized_pod("huge", "90Ki", nodeSelector={"topology.kubernetes.io/zone": "left"}))
    (change,) = preview_json(capsys, "-f", "huge.yaml", "--explain", "huge")["status"]["changes"]
    assert change["text"] == "add one atoms3-lite board in zone left"
    write(files / "huge.yaml", objects.sized_pod("huge", "90Ki", nodeSelector={"kubernetes.io/hostname": "a"}))
    pair = preview_json(capsys, "-f", "huge.yaml", "--explain", "huge")["status"]["pair"]
    assert [(change["kind"], change["object"]) for change in pair] == [("uncordon", "node/a"), ("ready", "node/a")]


def test_explain_reports_when_no_change_helps(files: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(files / "lost.yaml", objects.sized_pod("lost", "900Ki", nodeSelector={"board": "p4", "color": "red"}))
    assert preview("-f", "lost.yaml", "--explain", "lost") == 1
    assert capsys.readouterr().out.endswith("No single change helps, and no pair of changes was found.\n")


@pytest.mark.sample(2)
@pytest.mark.usefixtures("files")
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["-f", "web.yaml", "--explain", "other"], "no pod other in the manifests (new pods: default/web-3, "),
        (["--explain", "other"], "no pod default/other in the cluster (Pending pods: default/big)"),
        (["--explain", "old"], "pod default/old is already bound to node a"),
        (["--explain", "a/b/c"], "'a/b/c' is not a valid pod name; use NAME or NAMESPACE/NAME"),
        (["-f", "web.yaml", "--how-many", "--count", "cache=3"], "--count: cache: no such workload"),
        (
            ["-f", "web.yaml", "--how-many", "--count", "web=0"],
            "--count: the total must be between 1 and 50000 pods, got 0",
        ),
    ],
)
def test_invalid_pod_or_count_exits_with_1(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert preview(*arguments) == 1
    out, err = capsys.readouterr()
    assert out == ""
    assert message in err


@pytest.mark.slow
def test_explain_and_how_many_work_against_running_server(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(tmp_path / "web.yaml", deployment("web", 1, "100Ki"))
    with running_server(tmp_path, "--nodes", "2", "--board", "esp32-c3", "--authorization-mode", "RBAC") as server:
        http = server.http()
        http.post("/api/v1/namespaces/default/pods", objects.sized_pod("big", "300Ki"))
        connection = ("--kubeconfig", str(server.kubeconfig))
        assert main.run(["preview", "--explain", "pod/big", *connection]) == 1
        change = capsys.readouterr().out.splitlines()[3]
        assert change.split()[:6] == ["request", "76Ki", "less", "memory", "300Ki", "224Ki"]
        assert (
            main.run(["preview", "-f", str(tmp_path / "web.yaml"), "--how-many", "--survive", "node", *connection]) == 0
        )
        lines = [line.split() for line in capsys.readouterr().out.splitlines()]
        assert lines[:2] == [["TEMPLATE", "MORE", "SURVIVE"], ["Deployment/web", "4", "2"]]
        http.close()


@pytest.mark.usefixtures("files")
def test_how_many_option_prints_count_and_limiting_factor(capsys: pytest.CaptureFixture[str]) -> None:
    assert preview("-f", "web.yaml", "--how-many") == 0
    lines = capsys.readouterr().out.splitlines()
    assert [line.split() for line in lines[:2]] == [["TEMPLATE", "MORE"], ["Deployment/web", "3"]]
    assert lines[2] == "Limiting factor: insufficient memory on 2 nodes."
    assert lines[5].split() == ["memory", "200Ki", "160Ki", "10Ki", "95%"]


def test_how_many_option_keeps_existing_pods_of_workload(files: Path, capsys: pytest.CaptureFixture[str]) -> None:
    owned = {**objects.sized_pod("web-x", "90Ki", nodeName="b"), "status": {"phase": "Pending"}}
    owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "1", "controller": True}
    owned["metadata"]["ownerReferences"] = [owner]
    write(files / "nodes.yaml", node("a", "left"), node("b", "right"), owned)
    result = preview_json(capsys, "-f", "web.yaml", "--how-many")
    assert result["status"]["capacity"]["templates"][0]["more"] == 2


@pytest.mark.usefixtures("files")
@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_how_many_option_reports_each_workload(profile: str, capsys: pytest.CaptureFixture[str]) -> None:
    result = preview_json(
        capsys, "-f", "web.yaml", "-f", "db.yaml", "--how-many", "--count", "web=2", "--profile", profile
    )
    assert (result["kind"], result["spec"]) == ("CapacityPreview", {"profile": profile})
    capacity = result["status"]["capacity"]
    rows = [(row["name"], row["wanted"], row["fit"], row["perRound"], row["more"]) for row in capacity["templates"]]
    assert rows == [("Deployment/web", 2, 2, 1, 1), ("Deployment/db", 2, 1, 1, 1)]
    assert capacity["stop"]["template"] == "Deployment/db"


@pytest.mark.usefixtures("files")
def test_wide_output_includes_per_node_tables(capsys: pytest.CaptureFixture[str]) -> None:
    assert preview("-f", "web.yaml", "-f", "db.yaml", "--how-many", "--survive", "node", "-o", "wide") == 1
    out = capsys.readouterr().out
    assert "NODE   DEPLOYMENT/WEB   DEPLOYMENT/DB   MEMORY%\n" in out
    assert "REASON                NODES\nInsufficient memory   2\n" in out
    assert "NODE   DISPLACED   STRANDED   PODS WITHOUT A NODE\n" in out


def test_how_many_option_reports_unlimited_capacity(files: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(files / "nodes.yaml", machine("a"), machine("b"))
    write(files / "idle.yaml", objects.sized_pod("idle", "0"))
    arguments = ("-f", "idle.yaml", "--how-many", "--survive", "node", "--profile", "kestrel")
    status = preview_json(capsys, *arguments)["status"]
    assert (status["capacity"]["bounded"], status["capacity"]["rounds"]) == (False, None)
    assert (status["survival"]["bounded"], status["survival"]["rounds"]) == (False, None)
    assert preview(*arguments) == 0
    out = capsys.readouterr().out
    assert "these pods use no resource that the kestrel profile tracks" in out
    assert "The cluster survives the loss of any node with any number of additional pods" in out


@pytest.mark.parametrize("output", ["table", "wide"])
def test_zone_names_are_escaped_for_terminal(output: str, files: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(files / "nodes.yaml", node("a", "z\x1b[2J"), node("b", "z\x1b[2J"))
    assert preview("-f", "db.yaml", "--survive", "zone", "-o", output) == 1
    assert preview("-f", "db.yaml", "--how-many", "--survive", "zone", "-o", output) == 1
    out = capsys.readouterr().out
    assert "\\x1b[2J" in out
    assert "\x1b" not in out


@pytest.mark.usefixtures("files")
@pytest.mark.parametrize("domain", ["node", "zone"])
def test_how_many_and_survive_options_report_failure_tolerant_capacity(
    domain: str, capsys: pytest.CaptureFixture[str]
) -> None:
    survival = preview_json(capsys, "-f", "db.yaml", "--how-many", "--count", "db=1", "--survive", domain)["status"][
        "survival"
    ]
    assert (survival["of"], survival["survives"], survival["rounds"]) == (domain, True, 2)
    assert survival["worst"]["stranded"]


@pytest.mark.usefixtures("files")
def test_survive_option_reports_whether_pods_fit_after_failure(capsys: pytest.CaptureFixture[str]) -> None:
    assert preview("-f", "db.yaml", "--survive", "node") == 0
    assert capsys.readouterr().out.startswith(
        "The cluster survives the loss of any node: all pods fit on the other nodes.\n"
    )
    assert preview("-f", "web.yaml", "--survive", "zone") == 1
    out = capsys.readouterr().out
    assert out.startswith(
        "Pods that do not fit even without a failure: default/web-3.\n2 of 2 zone failures would leave pods pending"
    )


@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
def test_survive_option_does_not_move_daemonset_pods(
    profile: str, files: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    daemonset = {**deployment("agent", 1, "20Ki"), "kind": "DaemonSet"}
    del daemonset["spec"]["replicas"]
    write(files / "agent.yaml", daemonset)
    survival = preview_json(capsys, "-f", "agent.yaml", "--survive", "node", "--profile", profile)["status"]["survival"]
    assert survival["survives"] is True
    assert [loss["moved"] for loss in survival["losses"]] == [1, 0]  # only the existing pod moves


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--explain x --operations y", "--explain cannot be used with --operations"),
        ("--how-many --operations y", "--how-many cannot be used with --operations"),
        ("--drain a --drain b", "--drain is given more than once; to drain several nodes, use a selector"),
        ("--survive zone --survive node", "--survive is given more than once"),
        ("--explain a --explain b", "--explain is given more than once"),
        ("--drain a --survive node", "--survive cannot be used with --drain"),
        ("-f x --explain y --how-many", "--how-many cannot be used with --explain"),
        ("-f x --explain y --survive node", "--survive cannot be used with --explain"),
        ("-f x --count y=3", "--count requires --how-many"),
        ("-f x --how-many --count y=3 --count y=4", "--count: y is given more than once"),
        ("-f x --how-many --count y", 'invalid value "y" for --count: must be NAME=N, such as web=50'),
        ("-f x --how-many --count y=60000", 'invalid value "y=60000" for --count: the count must be at most 50000'),
        ("--how-many", "--how-many requires -f"),
        ("-f x --survive rack", 'invalid value "rack" for --survive'),
        ("-f x --explain /", "--explain requires a pod"),
        ("-f - --how-many --nodes -", "cannot both read from standard input"),
    ],
)
def test_invalid_option_combinations_exit_with_2(
    arguments: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as raised:
        main.run(["preview", *arguments.split()])
    assert raised.value.code == 2
    assert message in capsys.readouterr().err
