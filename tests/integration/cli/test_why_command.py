"""Test the output and exit codes of `kube32-sim why`."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.apimachinery.output.commands import Commands
from kube32_sim.cli.commands.why import MAX_NODES, _format_node_reasons
from kube32_sim.testing import Kube32
from tests.support.commands import CommandResult, RunCommand
from tests.support.objects import named_pod
from tests.support.servers import CLONE


@pytest.fixture(scope="module")
def server() -> Iterator[Kube32]:
    """Start a server with two nodes, a virtual clock and a running pod named `one`."""
    with Cluster(clock="virtual", board="esp32-s3") as cluster:
        cluster.create(named_pod("one"))
        cluster.advance("1s")
        yield cluster


@pytest.fixture
def why(run_cli: RunCommand, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> RunCommand:
    """Return a function that runs `kube32-sim why` with an empty home directory."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    return partial(run_cli, "why")


def test_why_command_prints_causal_chain(server: Kube32, why: RunCommand) -> None:
    result = why("pod/one", "--server", server.url)
    assert result.exit_code == 0
    assert result.stderr == ""
    head, _, title, created, creator, scheduled, binding, _, container, hint = result.stdout.splitlines()
    assert hint.startswith("Hint: real boards run only WebAssembly")
    assert container.startswith("Container c: the program in its image is not run: the image's entrypoint is unknown")
    assert head.startswith("pod/one in default: ")
    assert title == "History, oldest step first:"
    assert created == "  1  2026-01-01T00:00:00Z (1s ago)  Created"
    assert creator.startswith("     created by ")
    assert scheduled == "  2  2026-01-01T00:00:00Z (1s ago)  Scheduled, as a result of step 1"
    assert binding.strip().startswith("default-scheduler: bound to esp32-node-01 with score ")


@pytest.mark.parametrize("name", ["one", "pods/one", "po/one", "Pod/one", "pod one"])
def test_why_command_accepts_kubectl_style_pod_references(server: Kube32, why: RunCommand, name: str) -> None:
    assert why(*name.split(), "--server", server.url).exit_code == 0


def test_json_and_yaml_output_agree(server: Kube32, why: RunCommand) -> None:
    text = why("one", "-o", "json", "--server", server.url).stdout
    yaml_text = why("one", "-o", "yaml", "-n", "default", "--server", server.url).stdout
    explanation = json.loads(text)
    assert (explanation["kind"], explanation["spec"]["pod"]["name"]) == ("Explanation", "one")
    assert yaml.safe_load(yaml_text)["status"]["causes"] == explanation["status"]["causes"]


def test_unknown_pod_gets_suggestion(server: Kube32, why: RunCommand) -> None:
    error = 'kube32-sim: pods "onne" not found in namespace default or in the recorded history; did you mean one?\n'
    assert why("onne", "--server", server.url) == CommandResult(1, stderr=error)


@pytest.mark.parametrize(
    ("reference", "message"),
    [
        (
            "cm/web",
            "cm/web: the kind must be one of pod, deployment, replicaset, replicationcontroller, statefulset, "
            "daemonset, job, cronjob, service, node, device, firmwarerollout",
        ),
        (
            "ns/barn",
            "ns/barn: why does not explain namespaces; a deleted one waits for its pods, so ask about one of those",
        ),
        ("pod/", "'pod/' is missing a pod name; use pod/NAME"),
    ],
)
def test_why_command_rejects_reference_that_is_not_a_pod(why: RunCommand, reference: str, message: str) -> None:
    result = why(reference)
    assert result.exit_code == 2
    assert result.stdout == ""
    assert result.stderr.splitlines()[-1] == f"kube32-sim why: error: {message}"


def test_unreachable_server_is_reported(why: RunCommand) -> None:
    result = why("one", "--server", "http://127.0.0.1:9")
    assert result.exit_code == 1
    assert result.stderr.count("\n") == 1
    assert result.stderr.startswith("kube32-sim: cannot reach the simulator: ")


def test_reasons_are_aggregated_for_many_nodes() -> None:
    nodes = [{"name": f"n{number}", "reason": "full" if number else "odd"} for number in range(MAX_NODES + 1)]
    pending = {"namespace": "default", "name": "p"}
    *_, first, second, more = _format_node_reasons({"pod": pending, "nodes": nodes, "nodesLeftOut": 5}, Commands())
    assert first.strip() == "10 nodes: full (n1, n2, n3, n4, n5 and 5 more)"
    assert second.strip() == "1 node: odd (n0)"
    assert more.strip() == "and 5 more"
    assert _format_node_reasons({"pod": pending, "nodes": nodes[:10]}, Commands())[-1].split() == ["n9", "full"]
    assert _format_node_reasons({"pod": pending, "nodes": nodes[:11]}, Commands())[-1].split() == [
        "1",
        "node:",
        "odd",
        "(n0)",
    ]


def test_namespace_defaults_to_kubeconfig_context(server: Kube32, why: RunCommand, tmp_path: Path) -> None:
    config = yaml.safe_load(Path(server.kubeconfig).read_text("utf-8"))
    config["contexts"][0]["context"]["namespace"] = "lab"
    file = tmp_path / "config"
    file.write_text(yaml.safe_dump(config), "utf-8")
    result = why("one", "--kubeconfig", str(file))
    assert result.exit_code == 1
    assert "not found in namespace lab" in result.stderr
    assert why("one", "-n", "default", "--kubeconfig", str(file)).exit_code == 0


def test_history_of_a_flapping_node_is_shortened_but_keeps_its_cause(why: RunCommand) -> None:
    with Cluster(clock="virtual") as cluster:
        cluster.fault("esp32-node-02", "flapping")
        cluster.advance("20m")
        text = why("node/esp32-node-02", "--server", cluster.url).stdout
    (expiry,) = (line for line in text.splitlines() if "LeaseExpired" in line)
    assert expiry.endswith("as a result of step 2, 30 times since 2026-01-01T00:00:15Z")
    assert len(text.splitlines()) < 20
    assert "(none) -> flapping" in text
    assert "node esp32-node-02 (flapping) comes back online at " in text.partition("Due next:\n")[2]
    assert "use -o yaml to see the older ones" in text


def test_preemption_is_listed_once(run_cli: RunCommand) -> None:
    with Cluster(clock="virtual", profile="kestrel") as cluster:
        for name in ("bus-logger.yaml", "bus-alarm.yaml"):
            cluster.apply(CLONE / "examples" / name)
            cluster.advance(10)
        output = run_cli("why", "logger", "--server", cluster.url).stdout
    assert output.count("for the higher-priority pod default/alarm") == 1
