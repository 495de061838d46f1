"""Tests for the output and exit codes of `kube32-sim preview`."""

import json
import shlex
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
import yaml

from kube32_sim.cli.commands import preview_simulation
from kube32_sim.kestrel.operations import count_steps
from tests.integration.features.preview.helpers import machine, status_of, web
from tests.support import objects
from tests.support.servers import CLONE, command_environment, run_python, running_server

NODE = machine("n1", amounts={"memory": "100Ki", "esp32.io/gpio": "8", "cpu": "240"})
DEPLOYMENT = web(3, containers=[objects.container(resources={"requests": {"memory": "45Ki", "cpu": "1"}})])


@pytest.fixture
def preview(files, run_cli):
    return partial(run_cli, "preview")


@pytest.fixture
def files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Write nodes.yaml, fits.yaml and app.yaml, whose third pod does not fit, to a temporary working directory."""
    (tmp_path / "app.yaml").write_text(yaml.safe_dump(DEPLOYMENT))
    (tmp_path / "nodes.yaml").write_text(yaml.safe_dump(NODE))
    (tmp_path / "fits.yaml").write_text(yaml.safe_dump(DEPLOYMENT).replace("45Ki", "30Ki"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_count_steps_counts_invalid_bulk_operation_as_one() -> None:
    bulk = {"prefix": "n", "count": 10**400, "zones": 1, "cpu": 1}
    assert (
        count_steps([["bulk_nodes", bulk], ["bulk_nodes", {**bulk, "count": 7, "mem": 1}], ["x"], 3]) == 1 + 7 + 1 + 1
    )


def test_default_output_is_placement_table(preview) -> None:
    result = preview("-f", "app.yaml", "--nodes", "nodes.yaml")
    assert result.exit_code == 1
    assert result.stderr.splitlines() == [
        "Using --profile kube32 because the cluster has kube32 boards",
        "kube32-sim: 1 of 3 pods would not be placed",
    ]
    assert result.stdout.splitlines() == [
        "POD     NODE     SCORE    MESSAGE",
        "web-0   n1       77",
        "web-1   n1       55",
        "web-2   <none>   <none>   0/1 nodes are available: 1 Insufficient memory.",
    ]


def test_json_output_includes_per_node_results(preview) -> None:
    result = preview("-f", "app.yaml", "--nodes", "nodes.yaml", "-o", "json")
    assert result.exit_code == 1
    document = result.json()
    assert (document["kind"], document["spec"]) == ("SchedulingPreview", {"profile": "kube32"})
    first, _, last = document["status"]["placements"]
    assert (first["pod"], first["node"], first["score"]) == ("web-0", "n1", 77)
    (node_result,) = first["nodes"]
    assert node_result["feasible"] is True
    assert node_result["percentages"] == {"memory": 55, "esp32.io/gpio": 100}
    (node_result,) = last["nodes"]
    assert node_result["reason"] == "Insufficient memory"
    assert node_result["detail"] == "45Ki requested, 10Ki free of 100Ki"


def test_kestrel_profile_places_pods(preview) -> None:
    result = preview("-f", "app.yaml", "--nodes", "nodes.yaml", "--profile", "kestrel")
    assert result.exit_code == 1
    nodes = [line.split()[1] for line in result.stdout.splitlines()[1:]]
    assert nodes == ["n1", "n1", "<none>"]


def test_verify_is_not_an_option(preview) -> None:
    result = preview("-f", "app.yaml", "--nodes", "nodes.yaml", "--verify")
    assert result.exit_code == 2
    assert "--verify" in result.stderr


def test_missing_or_invalid_nodes_file_exits_with_1(files: Path, preview) -> None:
    result = preview("-f", "app.yaml", "--nodes", "none.yaml")
    assert result.exit_code == 1
    assert "none.yaml" in result.stderr
    (files / "pods.yaml").write_text(yaml.safe_dump_all([{**NODE, "kind": "Service"}, objects.named_pod("p")]))
    result = preview("-f", "app.yaml", "--nodes", "pods.yaml")
    assert result.exit_code == 1
    assert "the file contains no Node" in result.stderr


def test_json_output_rejects_too_many_node_results(preview, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preview_simulation, "MAX_NODE_RESULTS", 2)
    result = preview("-f", "app.yaml", "--nodes", "nodes.yaml", "-o", "json")
    assert result.exit_code == 1
    assert "per-node results: 3 pods on 1 nodes would produce 3" in result.stderr
    assert preview("-f", "fits.yaml", "--nodes", "nodes.yaml").exit_code == 0


def test_limit_shows_only_best_nodes(files: Path, preview, monkeypatch: pytest.MonkeyPatch) -> None:
    nodes = [{**NODE, "metadata": {**NODE["metadata"], "name": name}} for name in ("n3", "n2", "n1")]  # type: ignore[dict-item]
    (files / "nodes.yaml").write_text(yaml.safe_dump_all(nodes))
    arguments = ("-f", "app.yaml", "--nodes", "nodes.yaml")
    result = preview(*arguments, "-o", "json", "--limit", "1")
    assert result.exit_code == 0
    placements = status_of(result)["placements"]
    assert [node["name"] for placement in placements for node in placement["nodes"]] == ["n1", "n2", "n3"]
    assert {placement["nodesOmitted"] for placement in placements} == {2}
    result = preview(*arguments, "-o", "wide", "--limit", "2")
    assert result.exit_code == 0
    assert result.stdout.count("  and 1 more node\n") == 3
    result = preview(*arguments, "-o", "yaml")
    assert result.exit_code == 0
    assert "*id" not in result.stdout
    monkeypatch.setattr(preview_simulation, "MAX_NODE_RESULTS", 3)
    assert preview(*arguments, "-o", "wide", "--limit", "1").exit_code == 0
    result = preview(*arguments, "-o", "wide")
    assert result.exit_code == 1
    assert "use -o table or --limit" in result.stderr


def test_error_messages_escape_terminal_sequences(files: Path, preview) -> None:
    malicious = {**DEPLOYMENT, "metadata": {"name": "a\x1b]0;pwned\x07b"}}
    (files / "app.yaml").write_text(json.dumps(malicious))
    (files / "nodes.yaml").write_text(json.dumps({**NODE, "\x1b[2J": 1}))
    rejected = preview("-f", "app.yaml", "--nodes", "nodes.yaml")
    accepted = preview("-f", "fits.yaml", "--nodes", "nodes.yaml")
    assert rejected.exit_code == 1
    assert accepted.exit_code == 0
    err = rejected.stderr + accepted.stderr
    assert "\\x1b]0;pwned\\x07b" in err
    assert "\\x1b[2J" in err
    assert "\x1b" not in err


def test_incomplete_owner_references_are_accepted(files: Path, preview) -> None:
    pod = objects.named_pod("p", nodeSelector={"fits": "nowhere"})
    pod["metadata"]["ownerReferences"] = [{"kind": "ReplicaSet", "controller": True}]
    (files / "nodes.yaml").write_text(yaml.safe_dump_all([NODE, pod]))
    result = preview("-f", "fits.yaml", "--nodes", "nodes.yaml")
    assert result.exit_code == 0, result.stderr


def test_unreachable_server_exits_with_1(preview) -> None:
    result = preview("-f", "app.yaml", "--server", "http://127.0.0.1:9")
    assert result.exit_code == 1
    assert result.stderr.startswith("kube32-sim: cannot reach the cluster: ")


@pytest.mark.slow
def test_preview_against_server_creates_no_pods(files: Path) -> None:
    with running_server(files, "--board", "esp32-s3") as server:
        http = server.http()
        before = http.get("/api/v1/pods")["items"]
        process = run_python("-m", "kube32_sim", "preview", "-f", "app.yaml", "--server", server.url)
        assert http.get("/api/v1/pods")["items"] == before
        http.close()
    assert process.returncode == 0, process.stderr
    assert [line.split()[1] for line in process.stdout.splitlines()[1:]] == [
        "esp32-node-01",
        "esp32-node-02",
        "esp32-node-01",
    ]


@pytest.mark.parametrize(
    ("manifest", "card", "code", "is_rejected"),
    [("05-reserved-pin", "0", 1, True), ("06-sd-volume", "0", 1, True), ("06-sd-volume", "1Gi", 0, False)],
)
def test_admission_failure_sets_exit_code(
    files: Path, preview, manifest: str, card: str, code: int, is_rejected
) -> None:
    board = yaml.safe_load((files / "nodes.yaml").read_text())
    board["metadata"]["labels"]["kube32.io/board"] = "generic"
    board["status"]["allocatable"]["hardware.kube32.io/sd"] = card
    (files / "nodes.yaml").write_text(yaml.safe_dump(board))
    result = preview("-f", f"{CLONE}/tests/conformance/kube32/manifests/{manifest}.yaml", "--nodes", "nodes.yaml")
    assert result.exit_code == code
    assert ("CapabilityAdmissionFailed" in result.stdout) == is_rejected


@pytest.mark.slow
def test_broken_pipe_prints_no_traceback(files: Path) -> None:
    (files / "ops.json").write_text(json.dumps([["pending"]] * 100_000))
    command_line = f"{shlex.quote(sys.executable)} -m kube32_sim preview --operations ops.json | head -c 1"
    environment = command_environment()
    process = subprocess.run(
        command_line, cwd=files, env=environment, shell=True, capture_output=True, text=True, check=False
    )
    assert process.stdout == "["
    assert process.stderr == ""
