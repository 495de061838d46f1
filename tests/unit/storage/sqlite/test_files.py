"""Test that an unusable store file causes a one-line error and is left unmodified."""

import os
import random
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.storage.interface import StoreError
from kube32_sim.storage.sqlite.file import APPLICATION_ID, FORMAT_VERSION, FileMovedError, StoreFile
from tests.support.seeds import seeds
from tests.support.servers import command_environment
from tests.support.store_model import Model, step
from tests.support.stores import dump_store
from tests.unit.storage.sqlite.helpers import open_store


async def populate_store(path: Path, seed: int = 1, steps: int = 60) -> dict[str, Any]:
    """Populate and close a store, and return a dump of its contents."""
    store, rng, model = open_store(path), random.Random(seed), Model()
    for _ in range(steps):
        await step(rng, store, model)
    await store.get_or_create_private("key", lambda: b"secret")
    contents = dump_store(store)
    await store.close()
    return contents


def open_error(path: Path) -> str:
    before = path.read_bytes() if path.is_file() and os.access(path, os.R_OK) else None
    with pytest.raises(StoreError) as caught:
        open_store(path)
    message = str(caught.value)
    assert str(path) in message or str(path.parent) in message
    assert "\n" not in message
    if before is not None:
        assert path.read_bytes() == before
    return message


def execute(path: Path, *statements: str) -> None:
    """Change a database as another program would."""
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        for statement in statements:
            database.execute(statement)


def open_in_subprocess(path: Path) -> str:
    """Try to open the store in a subprocess, and return its stderr."""
    code = "import sys, pathlib, tests.unit.storage.sqlite.helpers as t; t.open_store(pathlib.Path(sys.argv[1]))"
    command = [sys.executable, "-c", code, str(path)]
    environment = command_environment()
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False).stderr


async def test_new_file_is_private_and_has_application_id(tmp_path: Path) -> None:
    await populate_store(tmp_path / "store")
    assert (tmp_path / "store").stat().st_mode & 0o777 == 0o600
    with sqlite3.connect(tmp_path / "store") as database:
        assert database.execute("PRAGMA application_id").fetchone()[0] == APPLICATION_ID
        assert database.execute("PRAGMA user_version").fetchone()[0] == FORMAT_VERSION
        assert database.execute("PRAGMA journal_mode").fetchone()[0] == "wal"
    database.close()
    assert os.listdir(tmp_path) == ["store"]


@pytest.mark.parametrize("target_exists", [True, False])
async def test_store_behind_a_link_is_written_and_reopened(tmp_path: Path, target_exists: bool) -> None:
    target = tmp_path / "disk/store"
    target.parent.mkdir()
    if target_exists:
        await open_store(target).close()
    (link := tmp_path / "link").symlink_to("disk/store")
    contents = await populate_store(link)
    reopened = open_store(link)
    assert dump_store(reopened) == contents
    await reopened.close()
    assert link.is_symlink()
    assert target.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("target", ["notes.txt", "missing/store", "link"])
def test_error_names_the_link_that_the_user_gave(tmp_path: Path, target: str) -> None:
    (tmp_path / "notes.txt").write_text("remember the milk")
    (link := tmp_path / "link").symlink_to(target)
    assert open_error(link).startswith(f"--store: {link} ")


@pytest.mark.parametrize("moves_target", [True, False])
def test_write_fails_once_the_link_leads_elsewhere(tmp_path: Path, moves_target: bool) -> None:
    (link := tmp_path / "link").symlink_to("old")
    with closing(StoreFile(link)) as file:
        file.probe()
        if moves_target:  # The log stays under the old name, where a restart would not find it.
            (tmp_path / "old").rename(tmp_path / "new")
        link.unlink()
        link.symlink_to("new")
        with pytest.raises(FileMovedError):
            file.probe()


async def test_store_stays_writable_if_its_linked_directory_moves(tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    (link := tmp_path / "link").symlink_to("old")
    store = open_store(link / "store")
    (tmp_path / "old").rename(tmp_path / "new")
    link.unlink()
    link.symlink_to("new")
    assert await store.get_or_create_private("key", lambda: b"secret") == b"secret"
    await store.close()


async def test_store_uses_full_sync_and_exclusive_locking(tmp_path: Path) -> None:
    store = open_store(tmp_path / "store")
    database = store.journal._file.database
    assert database.execute("PRAGMA synchronous").fetchone()[0] == 2  # FULL
    assert database.execute("PRAGMA locking_mode").fetchone()[0] == "exclusive"
    await store.close()


def test_invalid_path_or_non_database_file_is_rejected(tmp_path: Path) -> None:
    assert f"directory {tmp_path / 'none'} does not exist" in open_error(tmp_path / "none" / "store")
    assert "is a directory" in open_error(tmp_path)
    text = tmp_path / "notes.txt"
    text.write_text("remember the milk\n" * 20)
    assert "is not a kube32-sim store" in open_error(text)
    short = tmp_path / "short"
    short.write_bytes(b"SQLite format 3\0")
    assert "is not a kube32-sim store" in open_error(short)


def test_database_of_another_program_is_rejected(tmp_path: Path) -> None:
    for application_id in (0, 4711):
        path = tmp_path / f"other-{application_id}"
        execute(path, f"PRAGMA application_id = {application_id}", "CREATE TABLE bookmarks (url TEXT)")
        assert "another program's database" in open_error(path)


@pytest.mark.parametrize("suffix", ["-journal", "-wal"])
@pytest.mark.parametrize("store", ["missing", "existing", "linked"])
async def test_unrelated_file_under_a_name_that_sqlite_uses_is_kept(tmp_path: Path, suffix: str, store: str) -> None:
    path = tmp_path / "store"
    if store != "missing":
        await open_store(path).close()
    if store == "linked":
        (path := tmp_path / "link").symlink_to(tmp_path / "store")
    (diary := tmp_path / f"store{suffix}").write_text("dear diary\n" * 100)
    with pytest.raises(StoreError, match=f"{diary} .* will not be overwritten"):
        open_store(path)
    assert diary.read_text() == "dear diary\n" * 100
    assert path.exists() == (store != "missing")


async def test_unrelated_file_named_like_shared_memory_is_kept(tmp_path: Path) -> None:
    (tmp_path / "store-shm").write_text("notes")
    for _ in range(2):
        await open_store(tmp_path / "store").close()
    assert (tmp_path / "store-shm").read_text() == "notes"


def copy_during_transaction(source: Path, target: Path) -> None:
    """Copy a database and its rollback journal, as a crash would leave them."""
    with closing(sqlite3.connect(source, isolation_level=None)) as database:
        database.executescript("BEGIN; CREATE TABLE unfinished (a)")
        for suffix in ("", "-journal"):
            shutil.copy(f"{source}{suffix}", f"{target}{suffix}")


def test_crashed_database_of_another_program_is_not_recovered(tmp_path: Path) -> None:
    execute(tmp_path / "source", "CREATE TABLE bookmarks (url TEXT)")
    copy_during_transaction(tmp_path / "source", tmp_path / "other")
    assert "another program's database" in open_error(tmp_path / "other")
    assert (tmp_path / "other-journal").exists()


@pytest.mark.parametrize("statements", [(), ("PRAGMA user_version = 0",)], ids=["no pages", "one page"])
async def test_interrupted_initialization_is_repeated(tmp_path: Path, statements: tuple[str, ...]) -> None:
    execute(tmp_path / "source", *statements)
    copy_during_transaction(tmp_path / "source", tmp_path / "store")
    await populate_store(tmp_path / "store", steps=1)


async def test_newer_format_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "store"
    await populate_store(path)
    execute(path, "PRAGMA user_version = 7")
    message = open_error(path)
    assert "has format 7" in message
    assert "use the version that wrote it" in message


async def test_unreadable_file_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "store"
    await populate_store(path)

    def denied(*arguments: Any) -> None:
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr("kube32_sim.storage.sqlite.file._read_header", denied)  # chmod has no effect on root
    assert "Permission denied" in open_error(path)


async def test_store_cannot_be_opened_twice(tmp_path: Path) -> None:
    path = tmp_path / "store"
    store = open_store(path)
    with pytest.raises(StoreError, match="already in use"):
        open_store(path)
    link = tmp_path / "link"
    link.symlink_to(path)
    with pytest.raises(StoreError, match="already in use"):
        open_store(link)
    assert "is in use by another process; stop that process, or use another file" in open_in_subprocess(path)
    await store.close()
    await open_store(path).close()


@pytest.mark.parametrize("seed", seeds(range(20)))
async def test_random_corruption_is_detected_or_harmless(tmp_path: Path, seed: int) -> None:
    path, rng = tmp_path / "store", random.Random(seed)
    contents = await populate_store(path, seed % 4, 150)
    content = bytearray(path.read_bytes())
    if seed % 8 == 7:
        del content[rng.randrange(len(content)) :]
    else:
        for offset in [rng.randrange(len(content)) for _ in range(rng.choice((1, 3, 40)))]:
            content[offset] ^= rng.randrange(1, 256)
    path.write_bytes(content)
    try:
        store = open_store(path)
    except StoreError:
        assert path.read_bytes() == content
        return
    assert dump_store(store) == contents
    assert await store.get_or_create_private("key", lambda: b"another") == b"secret"
    await store.close()


async def test_modified_or_missing_rows_are_detected(tmp_path: Path) -> None:
    path = tmp_path / "store"
    await populate_store(path)
    original = path.read_bytes()
    for statement in (
        "UPDATE log SET raw = replace(raw, 'metadata', 'metadata') WHERE revision = (SELECT max(revision) FROM log)",
        "UPDATE log SET about = replace(about, 'pods', 'cows')",
        "UPDATE log SET revision = 4711 WHERE revision = (SELECT min(revision) FROM log)",
        "DELETE FROM log WHERE revision = (SELECT min(revision) FROM log)",
        "DELETE FROM log WHERE revision = (SELECT max(revision) FROM log)",
        "UPDATE state SET about = replace(about, 'revision', 'rewision')",
        "DELETE FROM state",
        "UPDATE private SET value = 'other'",
        "DELETE FROM private",
        "DROP TABLE log",
    ):
        path.write_bytes(original)
        execute(path, statement)
        assert "is corrupt" in open_error(path), statement


async def test_only_existing_empty_file_causes_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path = tmp_path / "store"
    for _ in range(2):
        await open_store(path).close()
    assert not caplog.records
    path.write_bytes(b"")
    await open_store(path).close()
    (record,) = caplog.records
    assert record.levelname == "WARNING"
    assert f"{path} exists but is empty; starting a new cluster" in record.message


async def test_partially_initialized_file_starts_empty(tmp_path: Path) -> None:
    path = tmp_path / "store"
    path.touch()
    for _ in range(2):
        store = open_store(path)
        assert store.revision == 1
        await store.close()
        execute(path, "DELETE FROM state")
