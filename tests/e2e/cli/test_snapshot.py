"""Test `kube32-sim snapshot` against a server process."""

import stat
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import orjson
import pytest

from kube32_sim.version import KUBERNETES
from tests.support.commands import RunCommand
from tests.support.objects import namespaced_config_map
from tests.support.servers import Server, command_environment, running_server
from tests.support.snapshots import KIND


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Start a shared server. Loaded objects remain for later tests."""
    with running_server(tmp_path_factory.mktemp("loaded"), "--clock", "virtual", "--nodes", "1") as server:
        yield server


@pytest.fixture
def snapshot(run_cli: RunCommand, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> RunCommand:
    """Return a function that runs `kube32-sim snapshot` with an empty home directory."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG", raising=False)
    return partial(run_cli, "snapshot")


def test_real_cluster_dump_can_be_loaded_and_saved(server: Server, snapshot: RunCommand, tmp_path: Path) -> None:
    server_args = ("--server", server.url)
    result = snapshot("load", KIND, "--dry-run", *server_args)
    assert result.exit_code == 0
    assert result.stdout == "48 objects would be loaded\n"
    result = snapshot("load", KIND, *server_args)
    assert result.exit_code == 0
    assert result.stdout == "48 objects loaded, 8 of them replacing existing objects\n"
    assert "kube32-sim: 5 ReplicaSet pods are now owned by their Deployments" in result.stderr.splitlines()
    result = snapshot("load", KIND, *server_args)
    assert result.exit_code == 1
    assert result.stdout == ""
    assert result.stderr.splitlines()[0] == f"kube32-sim: {KIND}, document 1, items[4]: Namespace shop already exists"
    hint = "use --on-conflict skip to keep existing objects, or --on-conflict replace to overwrite them"
    assert result.stderr.splitlines()[-1] == f"kube32-sim: nothing was loaded; {hint}"
    assert snapshot("load", KIND, "--on-conflict", "skip", *server_args).exit_code == 0

    file = tmp_path / "state.jsonl"
    result = snapshot("save", str(file), *server_args)
    assert result.exit_code == 0
    assert result.stdout == ""
    assert result.stderr.splitlines()[0].endswith(f"saved in {file}")
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    objects = [orjson.loads(line) for line in file.read_bytes().splitlines()]
    assert {"Oven", "Secret", "Lease", "Pod"} <= {obj["kind"] for obj in objects}
    assert objects[0]["spec"] | {"resourceVersion": "", "time": ""} == {
        "objects": len(objects) - 1,
        "time": "",
        "server": f"{KUBERNETES}+kube32-sim",
        "resourceVersion": "",
        "profile": "kube32",
        "foreign": False,
        "complete": True,
    }
    assert len(objects) == int(result.stderr.splitlines()[0].split()[0]) + 1
    assert len({obj["metadata"]["uid"] for obj in objects[1:]}) == len(objects) - 1

    assert snapshot("save", str(file), "--without-secrets", *server_args).exit_code == 0
    assert b'"kind":"Secret"' not in file.read_bytes()
    assert b'"complete":false' in file.read_bytes()


def test_save_writes_snapshot_to_stdout_and_summary_to_stderr(server: Server) -> None:
    command = [sys.executable, "-m", "kube32_sim", "snapshot", "save", "-", "--server", server.url]
    result = subprocess.run(command, capture_output=True, env=command_environment(), check=True)
    first, *objects = map(orjson.loads, result.stdout.splitlines())
    assert first["kind"] == "Snapshot"
    assert result.stderr.decode().startswith(f"{len(objects)} objects as of ")


def test_invalid_input_and_unreachable_server_are_reported(
    snapshot: RunCommand, server: Server, tmp_path: Path
) -> None:
    server_args = ("--server", server.url)
    bad = tmp_path / "bad.jsonl"
    bad.write_bytes(orjson.dumps(namespaced_config_map("Bad")) + b"\n")
    for arguments, expected in {
        ("load", str(bad), *server_args): f"{bad}, line 1: metadata.name: Invalid value",
        ("load", str(tmp_path / "gone"), *server_args): "gone: No such file or directory",
        ("save", str(tmp_path / "no" / "where"), *server_args): "No such file or directory",
        ("load", KIND, "--server", "http://127.0.0.1:9"): "cannot reach the server",
        ("save", "-", "--kubeconfig", str(tmp_path / "none")): "none",
    }.items():
        result = snapshot(*arguments)
        assert result.exit_code == 1, arguments
        assert result.stdout == "", arguments
        assert expected in result.stderr.splitlines()[0], result.stderr.splitlines()
    assert snapshot("load", "--server", server.url).exit_code == 2
    assert snapshot("lode").exit_code == 2


def test_load_fails_if_no_object_is_loadable(server: Server, snapshot: RunCommand, tmp_path: Path) -> None:
    server_args = ("--server", server.url)
    unknown_kind_file = tmp_path / "strange.jsonl"
    unknown_kind_file.write_bytes(
        orjson.dumps(namespaced_config_map("x") | {"apiVersion": "nowhere.example.com/v1", "kind": "Thing"})
    )
    for flags in ((), ("--dry-run",)):
        result = snapshot("load", str(unknown_kind_file), *flags, *server_args)
        assert result.exit_code == 1
        assert result.stdout.split()[0] == "0"
        assert "Thing" in result.stderr.splitlines()[0]
        assert result.stderr.splitlines()[-1] == "kube32-sim: no object in the snapshot can be loaded (1 skipped)"
    assert snapshot("load", str(unknown_kind_file), "--on-conflict", "skip", *server_args).exit_code == 0


@pytest.mark.slow
def test_closed_stdout_pipe_prints_no_error(server: Server) -> None:
    for arguments in (("snapshot", "save", "-", "--server", server.url), ("--help",), ("serve", "--help")):
        command = [sys.executable, "-m", "kube32_sim", *arguments]
        environment = command_environment(
            PYTHONUNBUFFERED=""
        )  # With default buffering, the broken pipe is detected only at exit.
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment) as process:
            assert process.stdout is not None
            assert process.stderr is not None
            process.stdout.close()
            assert process.stderr.read() == b""
            assert process.wait() == 1
