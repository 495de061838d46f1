"""Write snapshot files, optionally gzip-compressed. `-` means stdout."""

import gzip
import os
import re
import sys
import zlib
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from io import Writer
from pathlib import Path
from typing import BinaryIO

import orjson

from kube32_sim.apimachinery.serializer import yamltext
from kube32_sim.apimachinery.util.atomic_files import ForeignFileError, open_atomically
from kube32_sim.apimachinery.util.special_files import describe_special_file, open_for_writing
from kube32_sim.features.snapshot.content import GZIP_MAGIC, HEADER_BYTES, is_snapshot
from kube32_sim.options import CommandError

STDIO = "-"
YAML_DOCUMENT_END = b"..."  # Every document ends with this line, so that one that was cut off can be recognized.
_SQLITE_MAGIC = b"SQLite format 3\0"
_YAML_SUFFIXES = (".yaml", ".yml")
_COMPRESS_LEVEL = 1  # higher levels are slower and save little space


class ObjectWriter:
    """Writer that encodes each object as a JSON line or a YAML document."""

    def __init__(self, sink: Writer[bytes], *, as_yaml: bool) -> None:
        self._sink = sink
        self._yaml = as_yaml

    def write(self, obj: object) -> None:
        self.write_json(orjson.dumps(obj))

    def write_json(self, data: bytes) -> None:
        """Write an object that is already encoded as one line of JSON."""
        self._sink.write((_encode_yaml(orjson.loads(data)) if self._yaml else data) + b"\n")


def _encode_yaml(obj: object) -> bytes:
    return b"---\n" + yamltext.dumps(obj, allow_unicode=True).encode() + YAML_DOCUMENT_END


@contextmanager
def open_writer(file: str) -> Iterator[ObjectWriter]:
    """Open a snapshot file for writing. Raises CommandError on I/O errors.

    A regular file is replaced atomically when the block succeeds, and only if it is empty or a snapshot. Pipes and
    devices are written to directly.
    """
    base_name = file.removesuffix(".gz")
    as_yaml = base_name.endswith(_YAML_SUFFIXES)
    if file == STDIO:
        if sys.stdout is None:
            raise CommandError("cannot save the snapshot: standard output is closed")
        yield ObjectWriter(sys.stdout.buffer, as_yaml=False)
        sys.stdout.buffer.flush()
        return
    open_file = (
        open_for_writing if is_stream(file) else partial(open_atomically, check_content=_check_snapshot, sync=True)
    )
    try:
        _refuse_database(_resolve_path(file))
        with open_file(_resolve_path(file)) as stream, _compress_if_needed(stream, compress=base_name != file) as sink:
            yield ObjectWriter(sink, as_yaml=as_yaml)
    except ForeignFileError as error:
        raise CommandError(f"{error}; save to another file") from None
    except OSError as error:
        raise CommandError(f"{file}: {error.strerror or error}") from None


def _check_snapshot(stream: BinaryIO) -> str | None:
    start = stream.read(HEADER_BYTES)
    if start.startswith(GZIP_MAGIC):
        stream.seek(0)
        with suppress(OSError, EOFError, zlib.error), gzip.GzipFile(fileobj=stream) as decompressed:
            start = decompressed.read1(HEADER_BYTES)
    return None if is_snapshot(start) else "is not a snapshot"


def _refuse_database(path: Path) -> None:
    """Raise CommandError if the file is a SQLite database, or one that SQLite keeps next to a database.

    The files next to a database may be in use while they are empty or missing.
    """
    target = Path(os.path.realpath(path))
    database = Path(re.sub(r"-(wal|shm|journal)$", "", str(target)))
    for candidate, relation in ((target, "is"), (database, "is part of")):
        if not candidate.is_file():
            continue
        with candidate.open("rb") as stream:
            if stream.read(len(_SQLITE_MAGIC)) == _SQLITE_MAGIC:
                raise CommandError(f"{path} {relation} a SQLite database; save to another file, such as state.jsonl")


def is_stream(file: str) -> bool:
    """Return whether the file is stdout, a pipe or a device, to which writes cannot be rolled back."""
    return file == STDIO or bool(describe_special_file(_resolve_path(file)))


def _resolve_path(file: str) -> Path:
    return Path(file).expanduser().absolute()


def _compress_if_needed(stream: BinaryIO, *, compress: bool) -> AbstractContextManager[Writer[bytes]]:
    if not compress:
        return nullcontext(stream)
    return gzip.GzipFile(fileobj=stream, mode="wb", compresslevel=_COMPRESS_LEVEL, mtime=0)
