"""Test board types that users define in a file."""

from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION
from kube32_sim.cli.main import run
from kube32_sim.client import NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.kubelet.node_types import detect_node_type, load_node_types
from kube32_sim.kubelet.takeover.nodes import resolve_node_type
from kube32_sim.options import OptionError
from tests.support.objects import node, pod, with_kind
from tests.support.restart import RestartableCluster
from tests.support.servers import CLONE

EXAMPLE = CLONE / "examples/boards.toml"
NAME = "weather-station"
VALID = '[b]\nmemory = "64Ki"\n'


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[b", "not valid TOML"),
        ("[generic]", "generic is a built-in type"),
        ("[My_Board]", "type name 'My_Board' must be at most 50 lowercase"),
        ('memory = "1Ki"', "memory: must be a table"),
        ("[b]", "b.memory: must be set"),
        ('[b]\nmemory = "64KB"', "b.memory: must be a multiple of 1Ki up to 1Ti, such as \"256Ki\", not '64KB'"),
        (VALID + "gpio = 3", "b.gpio: unknown field"),
        (VALID + 'reserved = "64Ki"', "b.reserved: must leave memory"),
        (VALID + 'psram = "-1Mi"', "b.psram: "),
        (VALID + "sd = 100", "b.sd: "),
        (VALID + "cores = 0", "b.cores: "),
        (VALID + "rmt-tx = true", "b.rmt-tx: "),
        (VALID + "arch = 3", "b.arch: must be a string"),
        (VALID + "pins = 3", "b.pins: must be a list"),
        (VALID + 'pins = [1, "7-4"]', "b.pins[1]: "),
        (VALID + "pins = [64]", "b.pins[0]: "),
        (VALID + 'pins = ["a"]', "b.pins[0]: "),
        (VALID + 'adc = [2, "1-3"]', "b.adc: must list each pin only once"),
        (VALID + "i2c = 2", "b.i2c: must be a table"),
        (VALID + "i2c = { a = [] }", "b.i2c.a: must be a bus number"),
        (VALID + "pins = [1]\nuart = { 1 = [1, 2] }", "b.uart.1: must be two of the board's pins"),
        (VALID + "pins = [1]\nuart = { 1 = [1] }", "b.uart.1: must be two of the board's pins"),
        (VALID + 'labels = { a = "b c" }', "b.labels.a: "),
        (VALID + 'labels = { "a b" = "c" }', "b.labels.a b: "),
        (VALID + 'labels = { "kube32.io/board" = "x" }', "b.labels.kube32.io/board: is reserved"),
        (VALID + 'labels = { "kubernetes.io/hostname" = "x" }', "b.labels.kubernetes.io/hostname: is reserved"),
    ],
)
def test_invalid_file_is_rejected_before_startup(tmp_path: Path, text: str, message: str) -> None:
    path = tmp_path / "boards.toml"
    path.write_text(text)
    with pytest.raises(OptionError) as raised:
        Cluster(nodes=0, board_file=path)
    assert str(raised.value).startswith(f"--board-file {path}: {message}")


async def test_node_enforces_the_definition_after_the_file_is_deleted(tmp_path: Path) -> None:
    path = tmp_path / "boards.toml"
    path.write_text(EXAMPLE.read_text())
    async with Engine(nodes=f"{NAME}=1", board_file=path, clock="virtual") as cluster:
        path.unlink()
        for pin in (7, 8):
            requests = {"memory": "8Ki", f"esp32.io/gpio-{pin}": "1"}
            await cluster.client.create(PODS, "default", pod(f"pin-{pin}", requests=requests))
        await cluster.advance("1m")
        assert [item["status"]["phase"] for item in (await cluster.client.list(PODS)).items] == ["Running", "Failed"]
        assert (await cluster.client.get(NODES, "", f"{NAME}-0"))["status"]["allocatable"]["memory"] == "168Ki"


async def test_node_stores_its_definition_until_its_type_changes(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, nodes=2, board=NAME, board_file=EXAMPLE) as server:
        stored = await (await server.restart()).client.get(NODES, "", "esp32-node-02")
        assert stored["metadata"]["labels"]["location"] == "outdoor"
        assert resolve_node_type(stored, {}) == load_node_types(EXAMPLE)[NAME]
        cluster = await server.restart(board="generic", board_file=None)
        changed = await cluster.client.get(NODES, "", "esp32-node-02")
        assert "location" not in changed["metadata"]["labels"]
        assert BOARD_DEFINITION not in changed["metadata"]["annotations"]
        assert "hardware.kube32.io/sd" not in changed["status"]["capacity"]


@pytest.mark.parametrize("definition", ["{", "[]", '{"memory": null}'])
def test_invalid_board_definition_annotation_yields_no_node_type(definition: str) -> None:
    metadata = {"labels": {"kube32.io/board": NAME}, "annotations": {BOARD_DEFINITION: definition}}
    assert detect_node_type(node("a", metadata=metadata)) is None


@pytest.mark.parametrize(
    ("board", "pin", "options", "expected"),
    [("cardputer", 3, ["--explain", "p"], f"add one {NAME} board"), (NAME, 8, [], "CapabilityAdmissionFailed")],
)
def test_preview_uses_board_file_definition(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], board: str, pin: int, options: list[str], expected: str
) -> None:
    manifest = with_kind("Pod", pod("p", requests={f"esp32.io/gpio-{pin}": "1"}))
    manifest["spec"]["nodeSelector"] = {"kube32.io/board": NAME}
    nodes, pods = tmp_path / "nodes.yaml", tmp_path / "pods.yaml"
    nodes.write_text(yaml.dump(with_kind("Node", node("a", metadata={"labels": {"kube32.io/board": board}}))))
    pods.write_text(yaml.dump(manifest))
    for extra in ([], ["--board-file", str(EXAMPLE)]):
        run(["preview", "--nodes", str(nodes), "-f", str(pods), *options, *extra])
        assert (expected in "".join(capsys.readouterr())) == bool(extra)
