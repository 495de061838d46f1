"""Verify, open, lock, read and write the SQLite file.

Knows SQL and nothing of stores.  Who writes does it from one thread at a time: `stage` and then `commit`, which waits
for the disk, or `rollback`.
"""

from __future__ import annotations

import errno
import os
import sqlite3
import stat
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.storage.interface import StoreError
from kube32_sim.storage.sqlite.rows import CorruptRecordError, Row, compute_checksum

# A look at a file before SQLite opens it, so that what is no store of ours is left as it is. The first 100 bytes of an
# SQLite file say what it is (https://www.sqlite.org/fileformat.html, "The Database Header").

APPLICATION_ID = 0x6B333273
"""The application id of a store ("k32s")."""
FORMAT_VERSION = 1
"""The user version: what this program writes and reads."""
_MAGIC = b"SQLite format 3\0"
_HEADER_BYTES = 100


FileId = tuple[int, int]
"""(device, inode)."""


def check_or_create(path: Path, taken: Collection[FileId]) -> FileId:
    """Make the file where there is none; answers which it is.  Raises StoreError, OSError.

    taken: what this process has open.  Locks are the process's: they would not keep it out, and who as much as reads
    such a file and closes it has given them up.
    """
    if not path.parent.is_dir():
        raise StoreError(f"--store: there is no directory {path.parent}; make it, or name another file")
    wal = path.with_name(f"{path.name}-wal")
    if _is_nonempty(wal) and not _is_nonempty(path):
        raise StoreError(
            f"--store: {path} is gone, and {wal} is left, which holds writes that were acknowledged; nothing was "
            "changed: put the file back beside it, or remove that one too to begin from nothing"
        )
    made = _create_file(path)
    found = path.stat()
    if stat.S_ISDIR(found.st_mode):
        raise StoreError(f"--store: {path} is a directory; name a file")
    if not stat.S_ISREG(found.st_mode):
        raise StoreError(f"--store: {path} is no ordinary file; name another one")
    identity = found.st_dev, found.st_ino
    if identity in taken:
        raise StoreError(f"--store: {path} is in use already, by this very process; name another file")
    if not made:
        _check_header(path, _read_header(path))
    return identity


def _is_nonempty(path: Path) -> bool:
    return path.exists() and path.stat().st_size > 0


def _create_file(path: Path) -> bool:
    """An empty file that only its owner reads; it is there for good before anything is written to it."""
    try:
        os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600))
    except FileExistsError:
        return False
    directory = os.open(path.parent, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)
    return True


def _read_header(path: Path) -> bytes:
    with path.open("r+b") as file:  # which tells where it can only be read
        return file.read(_HEADER_BYTES)


def _check_header(path: Path, head: bytes) -> None:
    if not head or path.with_name(f"{path.name}-journal").exists():
        return  # it was never finished: SQLite takes back what was begun
    if not head.startswith(_MAGIC) or len(head) < _HEADER_BYTES:
        raise StoreError(f"--store: {path} is no store of kube32-sim, or its beginning is damaged; name another file")
    mark, version = int.from_bytes(head[68:72], "big"), int.from_bytes(head[60:64], "big")
    if mark != APPLICATION_ID:
        raise StoreError(f"--store: {path} is a database of another program; name another file")
    if version != FORMAT_VERSION:
        raise unsupported_format_error(path, version)


def unsupported_format_error(path: Path, version: int) -> StoreError:
    return StoreError(
        f"--store: {path} has format {version}, and this version of kube32-sim knows only {FORMAT_VERSION}; "
        "use the version that wrote it, or name another file"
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
_CHECKPOINT_PAGES = 4096
"""Pages of the WAL after which they are moved to their places."""
_CACHE_KIB = 64 << 10
"""KiB of pages in memory: what is staged does not go to the disk before it is committed."""
_PROBE_BYTES = 64 << 10
"""Bytes that there must be room for before it is believed that there is room again."""
_BUSY_TIMEOUT = 1.0
"""Seconds in which another process that is just ending may let go of the file."""

_READ_ONLY_ERRNOS = (errno.EROFS, errno.EACCES, errno.EPERM)

_open_files: set[FileId] = set()
"""What this process has open."""


class FileMovedError(Exception):
    """The files are not those any more that were opened: what is written there, no start will find."""


class StoreFile:
    """Raises StoreError where it cannot be opened.  fresh: there is nothing in it yet."""

    def __init__(self, path: Path) -> None:
        full = path.absolute()
        self.path = full.parent.resolve() / full.name if ".." in full.parts else full
        self._identity = (0, 0)
        self._paths = str(self.path), f"{self.path}-wal"
        self._sizes: dict[str, tuple[FileId, int]] = {}
        """After the last commit: which files, and how long, which they are from then on at least."""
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
        identity = check_or_create(self.path, _open_files)
        database = self._database = sqlite3.connect(
            self.path, timeout=_BUSY_TIMEOUT, isolation_level=None, check_same_thread=False
        )
        for setting in ("locking_mode = EXCLUSIVE", "synchronous = FULL", f"cache_size = -{_CACHE_KIB}"):
            database.execute(f"PRAGMA {setting}")
        database.execute("BEGIN EXCLUSIVE")  # from here on the file is ours
        database.execute("COMMIT")
        self._identity = identity
        _open_files.add(identity)
        if self._pragma("application_id") == 0 and not self._has_rows("sqlite_master"):
            database.executescript(_SCHEMA)
        self._check_format()
        self.fresh = not self._has_rows("state") and not self._has_rows("log")
        database.execute("PRAGMA journal_mode = WAL")
        database.execute(f"PRAGMA wal_autocheckpoint = {_CHECKPOINT_PAGES}")

    def _pragma(self, name: str) -> int:
        return int(self.database.execute(f"PRAGMA {name}").fetchone()[0])

    def _has_rows(self, table: str) -> bool:
        return self.database.execute(f"SELECT 1 FROM {table} LIMIT 1").fetchone() is not None

    def _check_format(self) -> None:
        """As `check_or_create` does, of what a journal beside the file may have brought back."""
        if self._pragma("application_id") != APPLICATION_ID:
            raise StoreError(f"--store: {self.path} is a database of another program; name another file")
        version = self._pragma("user_version")
        if version != FORMAT_VERSION:
            raise unsupported_format_error(self.path, version)

    @property
    def database(self) -> sqlite3.Connection:
        if self._database is None:
            raise sqlite3.ProgrammingError("the store is closed")
        return self._database

    def _describe_error(self, error: Exception) -> str:
        text = str(error)
        if "locked" in text:
            return f"--store: {self.path} is in use by another process; stop that one, or name another file"
        if isinstance(error, OSError):
            instead = "; a store is written, too: name another file" if error.errno in _READ_ONLY_ERRNOS else ""
            return f"--store: {self.path} cannot be opened: {error.strerror or error}{instead}"
        if isinstance(error, sqlite3.OperationalError) and "malformed" not in text:
            instead = "; make room, or name another file" if " full" in text else ""
            return f"--store: {self.path} cannot be opened: {text}{instead}"
        return format_corruption_error(self.path, text)

    # reading

    def log(self) -> Iterator[tuple[int, bytes, bytes, int]]:
        """Rows in order of their revisions."""
        return self.database.execute("SELECT revision, about, raw, crc FROM log ORDER BY revision")

    def read_state(self) -> JsonObject:
        """What was last staged; raises Damaged."""
        for number, about, crc in self.database.execute("SELECT id, about, crc FROM state"):
            if number == 1 and compute_checksum(1, about, b"") == crc:
                found: JsonObject = orjson.loads(about)
                return found
        raise CorruptRecordError("the row of its state is damaged")

    def read_private(self) -> dict[str, bytes]:
        found = {}
        for name, value, crc in self.database.execute("SELECT name, value, crc FROM private"):
            if compute_checksum(0, name.encode(), value) != crc:
                raise CorruptRecordError(f"what is kept as {name} is damaged")
            found[name] = value
        return found

    # writing

    def stage(self, rows: Iterable[Row], gone: Iterable[int], private: Iterable[tuple[str, bytes]]) -> int:
        """Begin a transaction; answers how many of the rows that should go were there."""
        database = self.database
        database.execute("BEGIN IMMEDIATE")
        database.executemany("INSERT INTO log VALUES (?, ?, ?, ?)", rows)
        found = database.executemany("DELETE FROM log WHERE revision = ?", ((revision,) for revision in gone)).rowcount
        for name, value in private:
            database.execute(
                "INSERT INTO private VALUES (?, ?, ?)", (name, value, compute_checksum(0, name.encode(), value))
            )
        return max(found, 0)

    def stage_state(self, state: JsonObject) -> None:
        about = orjson.dumps(state)
        self.database.execute("INSERT OR REPLACE INTO state VALUES (1, ?, ?)", (about, compute_checksum(1, about, b"")))

    def probe(self) -> None:
        """Commit something of a size, and remove it again."""
        self.database.execute("BEGIN IMMEDIATE")
        self.database.execute("INSERT OR REPLACE INTO filler VALUES (1, zeroblob(?))", (_PROBE_BYTES,))
        self.commit()
        self.database.execute("DELETE FROM filler")

    def commit(self) -> None:
        """Raises FileMovedError where others have removed, replaced or cut off what it would be written to."""
        for path, (identity, size) in self._sizes.items():
            _check_file_intact(path, identity, size)
        self.database.execute("COMMIT")
        self._sizes = {path: _stat(path) for path in self._paths}

    def rollback(self) -> None:
        with suppress(sqlite3.Error):
            if self.database.in_transaction:
                self.database.execute("ROLLBACK")

    def close(self) -> None:
        database, self._database = self._database, None
        if database is not None:
            with suppress(sqlite3.Error):
                database.close()
        _open_files.discard(self._identity)


def _stat(path: str) -> tuple[FileId, int]:
    found = os.stat(path)  # of a str: this is done at every commit
    return (found.st_dev, found.st_ino), found.st_size


def _check_file_intact(path: str, identity: FileId, size: int) -> None:
    try:
        now = _stat(path)
    except OSError as error:
        raise FileMovedError(f"{path} is gone while it was in use ({error.strerror})") from error
    if now[0] != identity:
        raise FileMovedError(f"{path} was replaced by another file while it was in use")
    if now[1] < size:
        raise FileMovedError(f"{path} was cut off while it was in use")


def format_corruption_error(path: Path, text: str) -> str:
    return f"--store: {path} is damaged ({text}); nothing was changed: restore a copy of it, or name another file"
