"""Test the SQLite store when its database or WAL file is removed, replaced or truncated."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from kube32_sim.apimachinery.util.clock import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.interface import StoreError, StoreUnavailableError
from kube32_sim.storage.sqlite import journal
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.stores import dump_store
from tests.support.waiting import eventually

MAPS = ("", "configmaps")


def open_store(path: Path) -> SqliteStore:
    return SqliteStore(path, build_builtin_table(), VirtualClock())


def wal_of(path: Path) -> Path:
    return path.with_name(f"{path.name}-wal")


async def write(store: SqliteStore, name: str, size: int = 0) -> None:
    """Create a ConfigMap and wait until it is durable."""
    metadata = {"name": name, "namespace": "a", "uid": f"uid-{name}"}
    await store.create(MAPS, f"a/{name}", {"metadata": metadata, "data": {"room": "x" * size}})
    await store.wait_until_durable(store.revision)


def remove_both(path: Path) -> None:
    path.unlink()
    wal_of(path).unlink()


def remove_file(path: Path) -> None:
    path.unlink()


def remove_wal(path: Path) -> None:
    wal_of(path).unlink()


def replace_file(path: Path) -> None:
    shutil.copy(path, path.with_name("copy"))
    path.with_name("copy").replace(path)


def replace_wal(path: Path) -> None:
    shutil.copy(wal_of(path), path.with_name("copy"))
    path.with_name("copy").replace(wal_of(path))


def truncate_wal(path: Path) -> None:
    os.truncate(wal_of(path), 0)


def truncate_file(path: Path) -> None:
    os.truncate(path, path.stat().st_size // 2)


@pytest.mark.parametrize(
    ("tamper", "message"),
    [
        (remove_both, "was removed while it was in use"),
        (remove_file, "store was removed while it was in use"),
        (remove_wal, "store-wal was removed while it was in use"),
        (replace_file, "store was replaced by another file while it was in use"),
        (replace_wal, "store-wal was replaced by another file while it was in use"),
        (truncate_wal, "store-wal was truncated while it was in use"),
        (truncate_file, "store was truncated while it was in use"),
    ],
)
async def test_writes_fail_after_files_are_tampered_with(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, tamper: Callable[[Path], None], message: str
) -> None:
    monkeypatch.setattr(journal, "RETRY_INTERVAL", 0.01)
    path = tmp_path / "store"
    store = open_store(path)
    await write(store, "before")
    contents = dump_store(store)
    tamper(path)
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
    contents = dump_store(store)
    await store.close()
    reopened = open_store(path)
    assert dump_store(reopened) == contents
    await reopened.close()


async def test_clean_close_preserves_data_after_wal_removal(tmp_path: Path) -> None:
    path = tmp_path / "store"
    store = open_store(path)
    await write(store, "before")
    remove_wal(path)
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
