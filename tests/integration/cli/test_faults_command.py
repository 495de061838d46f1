"""Test the output and exit codes of `kube32-sim faults`."""

import io
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.commands import CommandResult, RunCommand
from tests.support.faults import SCENARIO, list_faults, rule, scenario
from tests.support.http import Http
from tests.support.objects import named_pod, pod

NODES = "/api/v1/nodes"
CARDPUTERS = "kube32.io/board=cardputer"


@pytest.fixture
def fleet() -> Iterator[Kube32]:
    with Cluster(nodes=3, clock="virtual") as cluster:
        yield cluster


@pytest.fixture
def http(fleet: Kube32) -> Iterator[Http]:
    with closing(Http(fleet.url)) as client:
        yield client


@pytest.fixture
def faults(fleet: Kube32, run_cli: RunCommand) -> RunCommand:
    """Return a function that runs `kube32-sim faults` against the server."""
    return lambda *arguments: run_cli("faults", *arguments, "--server", fleet.url)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "faults.yaml"
    path.write_text(yaml.safe_dump(scenario(rule("busy", {"status": 429}, every=2), seed=4)))
    return path


def test_board_command_sets_and_clears_node_faults(faults: RunCommand, fleet: Kube32) -> None:
    assert faults("node", "esp32-node-01", "esp32-node-02", "slow:1ms") == CommandResult(
        0, stdout="node/esp32-node-01 slow:1ms\nnode/esp32-node-02 slow:1ms\n"
    )
    assert list_faults(fleet) == ["slow:1ms", "slow:1ms", None]
    assert faults("node", "esp32-node-01", "esp32-node-02", "none") == CommandResult(
        0, stdout="node/esp32-node-01 healed\nnode/esp32-node-02 healed\n"
    )
    assert list_faults(fleet) == [None, None, None]


@pytest.mark.parametrize("target", [["esp32-node-01", "esp32-node-02"], ["-l", "kube32.io/board"]])
def test_stopping_the_control_plane_board_says_that_the_simulation_goes_on(
    faults: RunCommand, target: list[str]
) -> None:
    (note,) = faults("node", *target, "stopped:2m").stderr.splitlines()
    assert note.startswith("Note: esp32-node-01 hosts the control plane, but the simulated control plane keeps running")


def test_commands_select_show_and_clear_node_faults(fleet, faults):
    injected = faults("node", "-l", CARDPUTERS, "flapping")
    assert injected.stdout == "node/esp32-node-02 flapping\nnode/esp32-node-03 flapping\n"
    assert injected.stderr == ""
    fleet.fault("esp32-node-03", "slow")
    fleet.advance(25)
    assert faults("show").stdout.splitlines()[:3] == [
        "NODE            FAULT      STATE",
        "esp32-node-02   flapping   online until 2026-01-01T00:00:40Z",
        "esp32-node-03   slow       active",
    ]
    assert [item["fault"] for item in faults("show", "-o", "json").json()["nodeFaults"]] == ["flapping", "slow"]
    assert faults("clear").stdout.startswith("node/esp32-node-02 healed\nnode/esp32-node-03 healed\n")
    assert list_faults(fleet) == [None, None, None]


@pytest.mark.parametrize(
    ("arguments", "exit_code", "message"),
    [
        ("node -l room=attic stopped", 1, 'no node matches the selector "room=attic"'),
        (f"node -l {CARDPUTERS} esp32-node-01 stopped", 2, "cannot be combined"),
        ("node -l hub=a stopped 1h", 2, 'invalid value "1h" for FAULT'),
        ("node esp32-node2 stopped", 1, 'nothing was changed; did you mean "esp32-node-02"?'),
        ("node node/absent stopped", 1, "node not found: absent;"),
        ("node --selector= stopped", 2, "required: NODE or --selector, and FAULT"),
        ("node esp32-node-01 flapping:4s", 2, "from 5s to 24h, as in flapping:20s"),
        ("node esp32-node-01 stopped:soon", 2, "from 1s to 720h, as in stopped:2m"),
        ("node esp32-node-01 absent stopped", 1, "kube32-sim: node not found: absent; nothing was changed\n"),
        ("node esp32-node-01 disk-pressure", 1, "cannot inject disk-pressure into node esp32-node-01: it is a board"),
        ("node esp32-node-01 broken", 2, '"broken" for FAULT: must be one of none, partitioned, partitioned:'),
    ],
)
def test_invalid_command_changes_nothing(fleet, faults, arguments, exit_code, message):
    result = faults(*arguments.split())
    assert result.exit_code == exit_code
    assert message in result.stderr
    assert list_faults(fleet) == [None, None, None]


def test_pod_command_kills_a_container_of_a_running_pod(faults: RunCommand, fleet: Kube32) -> None:
    fleet.create(named_pod("web", restartPolicy="Never"), namespace="kube-public")
    fleet.advance(1)
    result = faults("pod", "web", "evict", "-n", "kube-public")
    assert result.exit_code == 1
    assert "cannot inject evict into pod web: its node esp32-node-0" in result.stderr
    output = "pod/web crash:3 in container c\n"
    assert faults("pod", "web", "crash:3", "-c", "c", "-n", "kube-public") == CommandResult(0, stdout=output)
    (failed,) = fleet.wait_for("pod/web", "jsonpath={.status.phase}=Failed", namespace="kube-public")
    assert failed["status"]["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 3
    error = "kube32-sim: cannot inject oom into pod web: it is not running: its phase is Failed\n"
    assert faults("pod", "web", "oom", "-n", "kube-public") == CommandResult(1, stderr=error)


@pytest.mark.parametrize(
    ("arguments", "output", "reason"),
    [
        (["pod", "p", "evict"], "pod/p evict\n", "Evicted"),
        (["node", "linux-0", "memory-pressure"], "node/linux-0 memory-pressure\n", "Evicted"),
        (["node", "linux-0", "disk-pressure"], "node/linux-0 disk-pressure\n", "Evicted"),
        (["node", "linux-0", "shutdown"], "node/linux-0 shutdown\n", "Terminated"),
    ],
)
def test_linux_fault_ends_a_pod(arguments: list[str], output: str, reason: str, run_cli: RunCommand) -> None:
    with Cluster(profile="kubernetes", nodes=1, clock="virtual") as cluster:
        cluster.create({"apiVersion": "v1", "kind": "Pod", **pod("p")})
        cluster.advance(1)
        assert run_cli("faults", *arguments, "--server", cluster.url) == CommandResult(0, stdout=output)
        cluster.advance(1)
        status = cluster.get("pod/p")["status"]
        assert (status["phase"], status["reason"]) == ("Failed", reason)


def test_pressure_warns_that_kube32_taints_no_node(run_cli: RunCommand) -> None:
    with Cluster(nodes="linux=1", clock="virtual") as cluster:
        result = run_cli("faults", "node", "linux-0", "disk-pressure", "--server", cluster.url)
        assert result.exit_code == 0
        assert result.stderr.startswith("Warning: kube32 does not taint a node under pressure")


def test_set_warns_about_a_resource_that_is_not_served(faults: RunCommand, http: Http, file: Path) -> None:
    file.write_text(json.dumps(scenario(rule(match={"resources": ["podz"]}))))
    result = faults("set", file)
    assert result.exit_code == 0
    assert result.stderr.startswith('Warning: no resource "podz" is served')


def test_fault_scenario_can_be_set_shown_and_cleared(faults: RunCommand, http: Http, file: Path) -> None:
    assert faults("show") == CommandResult(0, stdout="no API faults are set\n")
    result = faults("set", file)
    assert result.exit_code == 0
    assert result.stdout.splitlines()[0].startswith("seed 4, 0 requests since ")
    assert [http.request("GET", f"{NODES}/esp32-node-01")[0] for _ in range(4)] == [200, 429, 200, 429]
    result = faults("show")
    assert result.stdout.splitlines()[1:] == ["RULE   EFFECT   MATCHED   HIT", "busy   429      4         2"]
    assert json.loads(faults("show", "-o", "json").stdout)["status"]["transcript"][0]["n"] == 2
    assert yaml.safe_load(faults("show", "-o", "yaml").stdout)["kind"] == "FaultScenario"
    assert faults("clear") == CommandResult(0, stdout="no API faults are set\n")
    assert faults("clear") == CommandResult(0, stdout="no API faults are set\n")
    assert http.request("GET", SCENARIO)[0] == 404
    assert json.loads(faults("show", "-o", "json").stdout)["items"] == []


def test_set_reads_scenario_from_stdin(
    faults: RunCommand, http: Http, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(file.read_bytes())))
    assert faults("set", "-").exit_code == 0
    assert http.get(SCENARIO)["spec"]["seed"] == 4


def test_cli_is_exempt_from_scenario_that_fails_all_requests(faults: RunCommand, file: Path) -> None:
    file.write_text(json.dumps(scenario(rule(effect={"reset": True}))))
    assert faults("set", file).exit_code == 0
    assert faults("node", "esp32-node-01", "none").exit_code == 0
    assert faults("clear").exit_code == 0


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (
            json.dumps(scenario(rule(), rule("b", {"status": 418}))),
            "spec.rules[1].effect.status: Unsupported value: 418",
        ),
        (json.dumps(scenario(rule(bogus=1))), 'unknown field "spec.rules[0].bogus"'),
        (json.dumps(scenario(rule(probability=2))), "spec.rules[0].probability: Invalid value: 2"),
        (json.dumps({**scenario(rule()), "kind": "Pod"}), "Pod"),
        ("spec: [", "yaml: line 1"),
        ("", "the file must contain an object"),
        (
            "metadata: {name: flaky}\nspec: {rules: []}",
            'metadata.name: Invalid value: "flaky": must be cluster',
        ),
        ("spec: {rules: []}\n---\nspec: {}", "line 2: a second document starts here"),
        ("{}", "spec.rules: Required value: must contain at least one rule"),
    ],
)
def test_set_rejects_invalid_scenario(faults: RunCommand, http: Http, file: Path, text: str, problem: str) -> None:
    file.write_text(text)
    result = faults("set", file)
    assert result.exit_code == 2
    assert result.stdout == ""
    assert problem in result.stderr.splitlines()[-1], result.stderr
    assert http.request("GET", SCENARIO)[0] == 404


def test_set_reports_missing_file(faults: RunCommand, tmp_path: Path) -> None:
    result = faults("set", str(tmp_path / "missing.yaml"))
    assert result.exit_code == 2
    assert result.stderr.splitlines()[-1].endswith("missing.yaml: No such file or directory")


def test_unreachable_server_is_reported(run_cli: RunCommand) -> None:
    result = run_cli("faults", "clear", "--server", "http://127.0.0.1:9")
    assert result.exit_code == 1
    assert result.stderr.startswith("kube32-sim: cannot reach the simulator: ")


def test_serve_rejects_invalid_faults_file(file: Path, run_cli: RunCommand, tmp_path: Path) -> None:
    file.write_text(json.dumps(scenario(rule(effect={"status": 302}))))
    result = run_cli("serve", "--port", "0", "--kubeconfig", str(tmp_path / "k"), "--nodes", "0", "--faults", file)
    assert result.exit_code == 2
    assert "--faults" in (stderr := result.stderr.splitlines()[-1])
    assert "spec.rules[0].effect.status: Unsupported value: 302" in stderr


def test_set_reports_malformed_json_on_one_line(tmp_path: Path, run_cli: RunCommand) -> None:
    file = tmp_path / "half.json"
    file.write_text('{"kind":"Pod"\n', encoding="utf-8")
    result = run_cli("faults", "set", file)
    assert result.exit_code == 2
    usage, stderr = result.stderr.splitlines()
    assert usage.startswith("usage: ")
    assert "line 1: invalid JSON" in stderr


def test_set_reports_closed_stdin(monkeypatch: pytest.MonkeyPatch, run_cli: RunCommand) -> None:
    monkeypatch.setattr("sys.stdin", None)
    result = run_cli("faults", "set", "-")
    assert result.exit_code == 2
    assert "standard input is closed" in result.stderr
