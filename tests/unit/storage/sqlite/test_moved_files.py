"""Test the SQLite store when its database or WAL file is removed, replaced or truncated."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from kube32_sim.storage.interface import StoreError, StoreUnavailableError
from kube32_sim.storage.sqlite import journal
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.stores import create_map, dump_store
from tests.support.waiting import eventually
from tests.unit.storage.sqlite.helpers import assert_survives_reopening, open_store

MAPS = ("", "configmaps")


def wal_of(path: Path) -> Path:
    return path.with_name(f"{path.name}-wal")


async def write(store: SqliteStore, name: str, size: int = 0) -> None:
    """Create a ConfigMap and wait until it is durable."""
    await create_map(store, name, room="x" * size)
    await store.wait_until_durable(store.revision)


def replace_file(path: Path) -> None:
    shutil.copy(path, path.with_name("copy"))
    path.with_name("copy").replace(path)


def truncate_file(path: Path) -> None:
    os.truncate(path, path.stat().st_size // 2)


@pytest.mark.parametrize(
    ("tamper", "names", "message"),
    [
        (Path.unlink, ["store", "store-wal"], "was removed while it was in use"),
        (Path.unlink, ["store"], "store was removed while it was in use"),
        (Path.unlink, ["store-wal"], "store-wal was removed while it was in use"),
        (replace_file, ["store"], "store was replaced by another file while it was in use"),
        (replace_file, ["store-wal"], "store-wal was replaced by another file while it was in use"),
        (lambda path: os.truncate(path, 0), ["store-wal"], "store-wal was truncated while it was in use"),
        (truncate_file, ["store"], "store was truncated while it was in use"),
    ],
)
async def test_writes_fail_after_files_are_tampered_with(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, tamper: Callable[[Path], None], names: list[str], message: str
) -> None:
    monkeypatch.setattr(journal, "RETRY_INTERVAL", 0.01)
    path = tmp_path / "store"
    store = open_store(path)
    await write(store, "before")
    contents = dump_store(store)
    for name in names:
        tamper(tmp_path / name)
    with pytest.raises(StoreUnavailableError, match=message):
        await write(store, "after")
    assert message in store.health_error
    cancel = store.journal._cancel_retry
    await eventually(lambda: store.journal._cancel_retry not in (None, cancel), "the store has retried")
    with pytest.raises(StoreUnavailableError, match=message):
        await write(store, "after")
    assert dump_store(store) == contents
    await store.close()


async def test_store_recovers_when_file_is_restored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal, "RETRY_INTERVAL", 0.01)
    path = tmp_path / "store"
    store = open_store(path)
    path.rename(tmp_path / "elsewhere")
    with pytest.raises(StoreUnavailableError):
        await write(store, "first")
    (tmp_path / "elsewhere").rename(path)
    await eventually(lambda: not store.health_error, "the store is writable again")
    await write(store, "second")
    await assert_survives_reopening(store, path)


async def test_clean_close_preserves_data_after_wal_removal(tmp_path: Path) -> None:
    path = tmp_path / "store"
    store = open_store(path)
    await write(store, "before")
    wal_of(path).unlink()
    await store.close()
    reopened = open_store(path)
    assert [stored.name for stored in reopened.list(MAPS)] == ["before"]
    await reopened.close()


async def test_wal_checkpoints_are_not_mistaken_for_tampering(tmp_path: Path) -> None:
    store = open_store(tmp_path / "store")
    store.journal._file.database.execute("PRAGMA wal_autocheckpoint = 8")
    for number in range(60):
        await write(store, f"map-{number}", 20_000)
    for number in range(60):
        await store.delete(MAPS, f"a/map-{number}", lambda _: None)
        await store.wait_until_durable(store.revision)
    await store.close()


@pytest.mark.parametrize("empty", [False, True])
async def test_wal_without_database_is_rejected_and_preserved(tmp_path: Path, empty: bool) -> None:
    path, orphan = tmp_path / "store", tmp_path / "left"
    store = open_store(path)
    await write(store, "acknowledged")
    shutil.copy(wal_of(path), wal_of(orphan))
    shutil.copy(path, tmp_path / "file")
    await store.close()
    content = wal_of(orphan).read_bytes()
    if empty:
        orphan.touch()
    with pytest.raises(StoreError, match=f"{orphan} is missing or empty, but {wal_of(orphan)} contains.*restore the"):
        open_store(orphan)
    assert wal_of(orphan).read_bytes() == content
    assert orphan.exists() == empty
    shutil.copy(tmp_path / "file", orphan)
    reopened = open_store(orphan)
    assert [stored.name for stored in reopened.list(MAPS)] == ["acknowledged"]
    await reopened.close()


async def test_empty_wal_without_database_is_ignored(tmp_path: Path) -> None:
    wal_of(tmp_path / "store").touch()
    await open_store(tmp_path / "store").close()
