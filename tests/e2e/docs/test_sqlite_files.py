"""Verify the statements about SQLite files in docs/how-to/server.md."""

import sqlite3
import stat
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from kube32_sim.cli.main import run as run_command
from tests.support.servers import Server, killable_server, running_server

pytestmark = pytest.mark.slow

API_ONLY = ("--controllers", "none", "--nodes", "0")


def test_credentials_survive_kill_and_store_files_are_private(tmp_path: Path) -> None:
    options = ("--store", f"sqlite:{tmp_path / 'store'}", "--tls-self-signed")
    credentials = []
    for _ in range(2):
        with killable_server(tmp_path, *options) as server:
            config = yaml.safe_load(server.kubeconfig.read_text())
            authority = config["clusters"][0]["cluster"]["certificate-authority-data"]
            credentials.append((authority, config["users"][0]["user"]["token"]))
    assert credentials[0] == credentials[1]
    for file in tmp_path.glob("store*"):
        assert stat.S_IMODE(file.stat().st_mode) == 0o600, file


def test_copy_of_database_and_wal_restores_killed_server(tmp_path: Path) -> None:
    options = (*API_ONLY, "--store", f"sqlite:{tmp_path / 'store'}")
    with killable_server(tmp_path, *options) as server, closing(server.http()) as http:
        http.post("/api/v1/namespaces", {"metadata": {"name": "kept"}})
    copied = tmp_path / "copy"
    for file in ("store", "store-wal"):
        (tmp_path / file.replace("store", "copy")).write_bytes((tmp_path / file).read_bytes())
    with running_server(tmp_path, *API_ONLY, "--store", f"sqlite:{copied}") as server:
        assert_namespace_restored(server)
    assert not copied.with_name("copy-wal").exists()  # a clean shutdown merges the WAL
    with running_server(tmp_path, *API_ONLY, "--store", f"sqlite:{copied}") as server:
        assert_namespace_restored(server)


def assert_namespace_restored(server: Server) -> None:
    with closing(server.http()) as http:
        assert http.get("/api/v1/namespaces/kept")["status"]["phase"] == "Active"


def capture_startup_error(path: Path, capsys: pytest.CaptureFixture[str]) -> str:
    """Start the server on an unusable store and return its error message."""
    kubeconfig = str(path.parent / "other-kubeconfig")
    code = run_command(["serve", "--port", "0", "--kubeconfig", kubeconfig, *API_ONLY, "--store", f"sqlite:{path}"])
    out, error = capsys.readouterr()
    assert (code, out) == (1, "")
    assert error.startswith("kube32-sim: --store: ")
    assert error.count("\n") == 1, error
    return error.strip().removeprefix("kube32-sim: --store: ")


def flip_bit(path: Path) -> None:
    content = bytearray(path.read_bytes())
    offset = content.index(b'"kube-node-lease"')
    content[offset + 3] ^= 1
    path.write_bytes(content)


def set_future_format(path: Path) -> None:
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA user_version = 99")


def replace_with_foreign_database(path: Path) -> None:
    path.unlink()
    with closing(sqlite3.connect(path)) as database:
        database.execute("CREATE TABLE theirs (id INTEGER)")


CORRUPTIONS: list[tuple[str, Callable[[Path], object]]] = [
    ("is corrupt (", flip_bit),
    ("is not a kube32-sim store", lambda path: path.write_text("Dear diary, " * 100)),
    ("is another program's database", replace_with_foreign_database),
    ("has format 99", set_future_format),
]


def test_newer_format_is_detected_in_wal(tmp_path: Path, store: bytes, capsys: pytest.CaptureFixture[str]) -> None:
    path, copy = tmp_path / "store", tmp_path / "copy"
    path.write_bytes(store)
    with closing(sqlite3.connect(path)) as database:
        database.execute("PRAGMA user_version = 99")
        for end in ("", "-wal"):
            (tmp_path / f"copy{end}").write_bytes((tmp_path / f"store{end}").read_bytes())
    assert copy.read_bytes() == store
    assert "has format 99" in capture_startup_error(copy, capsys)
    with closing(sqlite3.connect(copy)) as database:
        assert database.execute("PRAGMA user_version").fetchone() == (99,)
        assert database.execute("SELECT count(*) FROM log").fetchone()[0] > 100


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    directory = tmp_path_factory.mktemp("store")
    with running_server(directory, *API_ONLY, "--store", f"sqlite:{directory / 'store'}"):
        pass
    return (directory / "store").read_bytes()


@pytest.mark.parametrize(("fragment", "corrupt"), CORRUPTIONS, ids=[fragment for fragment, _ in CORRUPTIONS])
def test_invalid_store_is_reported_and_left_unchanged(
    tmp_path: Path, store: bytes, fragment: str, corrupt: Callable[[Path], object], capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "store"
    path.write_bytes(store)
    corrupt(path)
    before = path.read_bytes()
    message = capture_startup_error(path, capsys)
    assert fragment in message
    assert path.read_bytes() == before


def test_locked_store_and_missing_directory_are_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "store"
    with running_server(tmp_path, *API_ONLY, "--store", f"sqlite:{path}") as server:
        message = capture_startup_error(path, capsys)
        with closing(server.http()) as http:
            assert http.get("/readyz") == "ok"
    messages = [message, capture_startup_error(tmp_path / "nowhere" / "store", capsys)]
    for message, fragment in zip(messages, ("is in use by another process", "does not exist"), strict=True):
        assert fragment in message
