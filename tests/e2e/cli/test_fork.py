"""Test the output, kubeconfig files and exit codes of `kube32-sim fork`."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import yaml

from kube32_sim.cli import main
from tests.support.kubectl import Kubectl
from tests.support.servers import Server, admin_token_file, running_server

CommandResult = tuple[int, str, str]


@pytest.fixture(scope="module")
def virtual_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Start a shared server with TLS and RBAC. Each test must delete its own forks."""
    directory = tmp_path_factory.mktemp("forked")
    options = ("--clock", "virtual", "--nodes", "1", "--tls-self-signed", "--authorization-mode", "RBAC")
    with running_server(directory, *options) as server:
        yield server


@pytest.fixture
def fork(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, virtual_server: Server
) -> Callable[..., CommandResult]:
    """Return a function that runs `kube32-sim fork` with the server's kubeconfig."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("KUBECONFIG", str(virtual_server.kubeconfig))
    monkeypatch.delenv("KUBE32_SIM_PROGRAM", raising=False)

    def run(*arguments: str) -> CommandResult:
        try:
            code = main.run(["fork", *arguments])
        except SystemExit as stop:
            code = int(stop.code or 0)
        return code, *capsys.readouterr()

    return run


def test_fork_can_be_created_used_listed_and_deleted(
    fork: Callable[..., CommandResult], virtual_server: Server, tmp_path: Path
) -> None:
    code, out, err = fork("one")
    kubeconfig = tmp_path / ".kube/kube32-sim-one"
    assert (code, err) == (0, "")
    first, kubectl_hint, clock = out.splitlines()
    assert first.startswith(f"fork one of {virtual_server.url}, as of 2026-01-01T00:0")
    assert kubectl_hint == f"kubectl: export KUBECONFIG={kubeconfig} && kubectl get nodes"
    assert clock == "The clock is virtual. To advance it, run:  kube32-sim clock advance 10s"
    assert kubeconfig.stat().st_mode & 0o777 == 0o600

    kubectl, original = Kubectl(kubeconfig, tmp_path), Kubectl(virtual_server.kubeconfig, tmp_path)
    assert "esp32-node-01" in kubectl("get", "nodes")
    kubectl("create", "configmap", "mine")
    assert "not found" in original.fails("get", "configmap", "mine")
    assert "one" in original("get", "forks")

    code, out, _ = fork("--list")
    assert code == 0
    assert [line.split()[0] for line in out.splitlines()] == ["NAME", "one"]
    items = json.loads(fork("--list", "-o", "json")[1])["items"]
    assert items[0]["status"]["server"].rpartition(":")[0] == virtual_server.url.rpartition(":")[0]

    assert fork("--delete", "one") == (0, "fork one deleted\n", "")
    assert not kubeconfig.exists()
    assert fork("--list") == (0, "No forks found\n", "")


def test_fork_without_name_gets_generated_name_and_prints_yaml(
    fork: Callable[..., CommandResult], tmp_path: Path
) -> None:
    file = tmp_path / "somewhere/there"
    code, out, _ = fork("-o", "yaml", "--kubeconfig", str(file))
    created = yaml.safe_load(out)
    assert (code, created["kind"], created["metadata"]["name"]) == (0, "Fork", "fork-1")
    assert yaml.safe_load(file.read_text())["clusters"][0]["cluster"]["server"] == created["status"]["server"]
    assert fork("--delete", "fork-1")[0] == 0
    assert file.exists()  # a kubeconfig at an explicit path is not deleted


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (("Not_a_name",), 1, "metadata.name"),
        (("--port", "70000"), 2, "--port"),
        (("--port", "x"), 2, "--port"),
        (("one", "--list"), 2, "cannot be used with --list"),
        (("one", "--delete", "two"), 2, "cannot be used with --delete"),
        (("--delete", "nobody"), 1, "not found"),
        (("--server", "http://127.0.0.1:1"), 1, "cannot reach the simulator"),
    ],
)
def test_failed_command_prints_error_and_creates_no_fork(
    fork: Callable[..., CommandResult], arguments: tuple[str, ...], code: int, message: str
) -> None:
    exit_code, out, err = fork(*arguments)
    assert (exit_code, out) == (code, "")
    assert message in err.splitlines()[-1]
    assert fork("--list")[1] == "No forks found\n"


def test_fork_does_not_overwrite_parent_or_foreign_kubeconfig(
    fork: Callable[..., CommandResult], virtual_server: Server, tmp_path: Path
) -> None:
    before = virtual_server.kubeconfig.read_text()
    code, _, err = fork("one", "--kubeconfig", str(virtual_server.kubeconfig))
    assert code == 1
    assert "specify another file" in err
    assert virtual_server.kubeconfig.read_text() == before
    foreign = tmp_path / "foreign"
    foreign.write_text("clusters: [{name: theirs, cluster: {server: https://x}}]")
    code, _, err = fork("one", "--kubeconfig", str(foreign))
    assert code == 1
    assert "will not be overwritten" in err
    assert fork("--list")[1] == "No forks found\n"


@pytest.mark.slow
def test_fork_accepts_tokens_of_parent(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    options = ("--clock", "virtual", "--nodes", "0", "--token-file", str(admin_token_file(tmp_path)))
    with running_server(tmp_path, *options) as server:
        monkeypatch.setenv("KUBECONFIG", str(server.kubeconfig))
        assert main.run(["fork", "one"]) == 0
        capsys.readouterr()
        monkeypatch.setenv("KUBECONFIG", str(tmp_path / ".kube/kube32-sim-one"))
        assert main.run(["clock", "show"]) == 0
        assert capsys.readouterr().out.startswith("virtual clock")
