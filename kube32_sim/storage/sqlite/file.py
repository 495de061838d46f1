"""Verify, open, lock, read and write the SQLite file.

To write, call `stage` and then `commit` or `rollback`, from one thread at a time.
"""

import errno
import logging
import os
import sqlite3
import stat
import sys
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.atomic_files import ForeignFileError, check_replaceable, is_read_only
from kube32_sim.storage.interface import StoreError
from kube32_sim.storage.sqlite.rows import CorruptRecordError, Row, compute_checksum

log = logging.getLogger(__name__)

# The header is checked before SQLite opens a file, so that other programs' files are never modified. See "The Database
# Header" in https://www.sqlite.org/fileformat.html.

APPLICATION_ID = 0x6B333273  # "k32s"
FORMAT_VERSION = 1  # stored as user_version
_MAGIC = b"SQLite format 3\0"
_HEADER_BYTES = 100
_WAL_MAGICS = (b"\x37\x7f\x06\x82", b"\x37\x7f\x06\x83")
_JOURNAL_MAGICS = (b"\xd9\xd5\x05\xf9\x20\xa1\x63\xd7", bytes(8))  # It is zero until the journal has been synced.
_PAGE_SIZES = (4096, 8192)  # SQLite's default, and ours


FileId = tuple[int, int]  # (device, inode)


def check_or_create(path: Path, open_files: Collection[FileId]) -> FileId:
    """Verify or create a store file and return its (device, inode) pair. May raise `StoreError` or `OSError`.

    A file in `open_files` is rejected without being opened. Its POSIX lock belongs to this process, so the lock would
    not block a second open, and closing the second descriptor would release the lock.
    """
    if not path.parent.is_dir():
        raise StoreError(f"--store: directory {path.parent} does not exist; create it, or use another file")
    # SQLite deletes or overwrites whatever it finds under these names, next to the target of a link.
    target = Path(os.path.realpath(path))
    wal = Path(f"{target}-wal")
    journal = Path(f"{target}-journal")
    try:
        check_replaceable(wal, _check_wal)
        check_replaceable(journal, _check_journal if path.exists() else lambda _: "belongs to no store")
    except ForeignFileError as error:
        raise StoreError(f"--store: {error}, but the store needs that name; move it, or use another file") from None
    if _is_nonempty(wal) and not _is_nonempty(path):
        raise StoreError(
            f"--store: {path} is missing or empty, but {wal} contains acknowledged writes (nothing was "
            "changed); restore the database file, or delete the WAL file to start with an empty store"
        )
    created = not path.exists() and _create_file(target)
    info = path.stat()
    if stat.S_ISDIR(info.st_mode):
        raise StoreError(f"--store: {path} is a directory; specify a file")
    if not stat.S_ISREG(info.st_mode):
        raise StoreError(f"--store: {path} is not a regular file; use another path")
    identity = info.st_dev, info.st_ino
    if identity in open_files:
        raise StoreError(f"--store: {path} is already in use by this process; use another file")
    if is_read_only(path):  # Root can open it for writing all the same.
        raise StoreError(f"--store: {path} is read-only; make it writable, or use a copy")
    if not created:
        _check_header(path, _read_header(path), has_journal=journal.exists())
    return identity


def _check_wal(stream: BinaryIO) -> str | None:
    return None if stream.read(4) in _WAL_MAGICS else "is not a write-ahead log"


def _check_journal(stream: BinaryIO) -> str | None:
    header = stream.read(28)
    is_ours = header[:8] in _JOURNAL_MAGICS and int.from_bytes(header[24:28], "big") in _PAGE_SIZES
    return None if is_ours else "is not the journal of a kube32-sim store"


def _is_nonempty(path: Path) -> bool:
    return path.exists() and path.stat().st_size > 0


def _create_file(path: Path) -> bool:
    """Durably create an empty file that only its owner can access. Return false if it already exists."""
    try:
        os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600))
    except FileExistsError:
        return False
    if sys.platform != "win32":  # Windows cannot open a directory. NTFS syncs a file's name together with its data.
        directory = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)
    return True


def _read_header(path: Path) -> bytes:
    with path.open("r+b") as file:  # fails early for a read-only file
        return file.read(_HEADER_BYTES)


def _check_header(path: Path, header: bytes, *, has_journal: bool) -> None:
    if not header:
        return
    if not header.startswith(_MAGIC) or len(header) < _HEADER_BYTES:
        raise StoreError(f"--store: {path} is not a kube32-sim store, or its header is corrupt; use another file")
    if has_journal and header[40:44] == bytes(4):
        return  # There has never been a table, so initialization was interrupted, and SQLite will roll it back.
    _check_format(path, int.from_bytes(header[68:72], "big"), int.from_bytes(header[60:64], "big"))


def _check_format(path: Path, application_id: int, version: int) -> None:
    if application_id != APPLICATION_ID:
        raise StoreError(f"--store: {path} is another program's database; use another file")
    if version != FORMAT_VERSION:
        raise StoreError(
            f"--store: {path} has format {version}, but this version of kube32-sim supports only {FORMAT_VERSION}; "
            "use the version that wrote it, or use another file"
        )


_SCHEMA = f"""
PRAGMA page_size = 8192;
BEGIN EXCLUSIVE;
CREATE TABLE log (revision INTEGER PRIMARY KEY, about BLOB NOT NULL, raw BLOB NOT NULL, crc INTEGER NOT NULL);
CREATE TABLE state (id INTEGER PRIMARY KEY, about BLOB NOT NULL, crc INTEGER NOT NULL);
CREATE TABLE private (name TEXT PRIMARY KEY, value BLOB NOT NULL, crc INTEGER NOT NULL) WITHOUT ROWID;
CREATE TABLE filler (id INTEGER PRIMARY KEY, room BLOB NOT NULL);
PRAGMA application_id = {APPLICATION_ID};
PRAGMA user_version = {FORMAT_VERSION};
COMMIT;
"""
_CHECKPOINT_PAGES = 4096  # WAL size that triggers a checkpoint
_CACHE_KIB = 64 << 10  # large enough that staged rows stay in memory until the commit
_SETTINGS = (
    "locking_mode = EXCLUSIVE",
    "synchronous = FULL",
    "fullfsync = ON",  # On macOS, a plain fsync leaves the data in the drive's cache. Other systems ignore this.
    f"cache_size = -{_CACHE_KIB}",
)
_PROBE_BYTES = 64 << 10  # size of the test write that checks for free disk space
_BUSY_TIMEOUT = 1.0  # seconds to wait for an exiting process to release the file

_READ_ONLY_ERRNOS = (errno.EROFS, errno.EACCES, errno.EPERM)

_open_files: set[FileId] = set()


class FileMovedError(Exception):
    """An open store file was deleted, replaced or truncated, so further writes would be lost."""


class StoreFile:
    """An open, exclusively locked SQLite store file.

    `is_new` is true if the file had no data when it was opened. The constructor raises `StoreError` if the file cannot
    be used.
    """

    def __init__(self, path: Path) -> None:
        full = path.absolute()
        self.path = full.parent.resolve() / full.name if ".." in full.parts else full
        # Open the target of a link, so that SQLite keeps its log next to that on every system.
        is_link = os.path.islink(self.path)
        self._target = os.path.realpath(self.path) if is_link else str(self.path)
        self._identity = (0, 0)
        self._paths = [self._target, f"{self._target}-wal"]
        if is_link:
            self._paths.append(str(self.path))  # If the link changes, a restart would not find later writes.
        self._sizes: dict[str, tuple[FileId, int]] = {}  # identity and size after the last commit
        try:
            self._open()
        except (sqlite3.Error, UnicodeDecodeError, OSError) as error:
            self.close()
            raise StoreError(self._describe_error(error)) from error
        except StoreError:
            self.close()
            raise

    def _open(self) -> None:
        self._database: sqlite3.Connection | None = None
        existed = self.path.exists()
        identity = check_or_create(self.path, _open_files)
        database = self._database = sqlite3.connect(
            self._target, timeout=_BUSY_TIMEOUT, isolation_level=None, check_same_thread=False
        )
        for setting in _SETTINGS:
            database.execute(f"PRAGMA {setting}")
        database.execute("BEGIN EXCLUSIVE")  # the lock is held until the file is closed
        database.execute("COMMIT")
        self._identity = identity
        _open_files.add(identity)
        if self._read_pragma("application_id") == 0 and not self._has_rows("sqlite_master"):
            database.executescript(_SCHEMA)
        # Check again, because SQLite may have restored the header from a rollback journal.
        _check_format(self.path, self._read_pragma("application_id"), self._read_pragma("user_version"))
        self.is_new = not self._has_rows("state") and not self._has_rows("log")
        if existed and self.is_new:
            log.warning(
                "--store: %s exists but is empty; starting a new cluster. If it held a cluster, stop the server and "
                "restore a backup",
                self.path,
            )
        database.execute("PRAGMA journal_mode = WAL")
        database.execute(f"PRAGMA wal_autocheckpoint = {_CHECKPOINT_PAGES}")

    def _read_pragma(self, name: str) -> int:
        return int(self.database.execute(f"PRAGMA {name}").fetchone()[0])

    def _has_rows(self, table: str) -> bool:
        return self.database.execute(f"SELECT 1 FROM {table} LIMIT 1").fetchone() is not None

    @property
    def database(self) -> sqlite3.Connection:
        if self._database is None:
            raise sqlite3.ProgrammingError("the store is closed")
        return self._database

    def _describe_error(self, error: Exception) -> str:
        text = str(error)
        if "locked" in text:
            return f"--store: {self.path} is in use by another process; stop that process, or use another file"
        if isinstance(error, OSError):
            hint = "; the store must be writable, so use another file" if error.errno in _READ_ONLY_ERRNOS else ""
            return f"--store: {self.path} cannot be opened: {error.strerror or error}{hint}"
        if isinstance(error, sqlite3.OperationalError) and "malformed" not in text:
            hint = "; free up disk space or use another file" if " full" in text else ""
            return f"--store: {self.path} cannot be opened: {text}{hint}"
        return format_corruption_error(self.path, text)

    def read_log(self) -> Iterator[tuple[int, bytes, bytes, int]]:
        """Return the log rows in revision order."""
        return self.database.execute("SELECT revision, about, raw, crc FROM log ORDER BY revision")

    def read_state(self) -> JsonObject:
        """Return the state record. Raise `CorruptRecordError` if it is missing or corrupt."""
        for row_id, header, crc in self.database.execute("SELECT id, about, crc FROM state"):
            if row_id == 1 and compute_checksum(1, header, b"") == crc:
                state: JsonObject = orjson.loads(header)
                return state
        raise CorruptRecordError("the state record is missing or has a checksum mismatch")

    def read_private(self) -> dict[str, bytes]:
        values = {}
        for name, value, crc in self.database.execute("SELECT name, value, crc FROM private"):
            if compute_checksum(0, name.encode(), value) != crc:
                raise CorruptRecordError(f"checksum mismatch in private value {name}")
            values[name] = value
        return values

    def stage(self, deleted: Iterable[int], private: Iterable[tuple[str, bytes]]) -> int:
        """Begin a transaction with the given changes, and return the number of rows actually deleted."""
        database = self.database
        database.execute("BEGIN IMMEDIATE")
        count = database.executemany(
            "DELETE FROM log WHERE revision = ?", ((revision,) for revision in deleted)
        ).rowcount
        for name, value in private:
            database.execute(
                "INSERT INTO private VALUES (?, ?, ?)", (name, value, compute_checksum(0, name.encode(), value))
            )
        return max(count, 0)

    def stage_rows(self, rows: Iterable[Row]) -> None:
        self.database.executemany("INSERT INTO log VALUES (?, ?, ?, ?)", rows)

    def stage_state(self, state: JsonObject) -> None:
        header = orjson.dumps(state)
        self.database.execute(
            "INSERT OR REPLACE INTO state VALUES (1, ?, ?)", (header, compute_checksum(1, header, b""))
        )

    def probe(self) -> None:
        """Check that the file is writable by committing and then deleting a filler row."""
        self.database.execute("BEGIN IMMEDIATE")
        self.database.execute("INSERT OR REPLACE INTO filler VALUES (1, zeroblob(?))", (_PROBE_BYTES,))
        self.commit()
        self.database.execute("DELETE FROM filler")

    def commit(self) -> None:
        """Commit the transaction and sync it to disk.

        Raise `FileMovedError` instead if the database or its WAL file was deleted, replaced or truncated since the
        previous commit.
        """
        for path, (identity, size) in self._sizes.items():
            _check_file_intact(path, identity, size)
        self.database.execute("COMMIT")
        self._sizes = {path: _get_identity_and_size(path) for path in self._paths}

    def rollback(self) -> None:
        with suppress(sqlite3.Error):
            if self.database.in_transaction:
                self.database.execute("ROLLBACK")

    def close(self) -> None:
        database = self._database
        self._database = None
        if database is not None:
            with suppress(sqlite3.Error):
                database.close()
        _open_files.discard(self._identity)


def _get_identity_and_size(path: str) -> tuple[FileId, int]:
    info = os.stat(path)  # faster than pathlib, and this runs on every commit
    return (info.st_dev, info.st_ino), info.st_size


def _check_file_intact(path: str, identity: FileId, size: int) -> None:
    try:
        current = _get_identity_and_size(path)
    except OSError as error:
        raise FileMovedError(f"{path} was removed while it was in use ({error.strerror})") from error
    if current[0] != identity:
        raise FileMovedError(f"{path} was replaced by another file while it was in use")
    if current[1] < size:
        raise FileMovedError(f"{path} was truncated while it was in use")


def format_corruption_error(path: Path, text: str) -> str:
    return f"--store: {path} is corrupt ({text}) and was left unchanged; restore a backup, or use another file"
