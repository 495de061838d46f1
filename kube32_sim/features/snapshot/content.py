"""Read the bytes of a snapshot or an export, which may be compressed. Only a snapshot may have any size."""

import gzip
import re
import zlib
from collections.abc import Iterable, Iterator
from io import BytesIO
from itertools import chain

from kube32_sim.apimachinery.inputs.text import (
    MAX_FILE_BYTES,
    InputError,
    check_file_size,
    decode_chunks,
    limit_size,
    open_input,
    read_chunks,
)

GZIP_MAGIC = b"\x1f\x8b"
HEADER_BYTES = 400
MAX_EXPORT_BYTES = 1 << 30
MAX_SAVED_OBJECT_BYTES = 256 << 20  # A server can be configured to store objects that are larger than a manifest.
# An export may decompress to the base size plus this many times its own size. Exports compress by a factor of 10 to 50,
# and a decompression bomb by 1,000.
_BASE_DECOMPRESSED_BYTES = 64 << 20
_MAX_COMPRESSION_RATIO = 100
# Every snapshot starts with its header, as JSON or as YAML.
_HEADER = re.compile(r'[-{"\s]*apiVersion[":\s]+sim\.kube32\.io/\w+[",\s]+kind[":\s]+Snapshot\b')


def is_snapshot(start: bytes) -> bool:
    """Return whether the start of an uncompressed file is the header of a snapshot."""
    try:
        return _HEADER.match(next(decode_chunks([start[:HEADER_BYTES]]), "")) is not None
    except InputError:
        return False


def read_content(file: str) -> bytes:
    """Return the content of a file as UTF-8, where `-` means stdin. Raise InputError on failure."""
    content = BytesIO()
    with open_input(file) as stream:
        try:
            content.writelines(map(str.encode, _decode_within_limits(file, read_chunks(stream))))
        except (gzip.BadGzipFile, EOFError, zlib.error) as error:
            raise InputError(f"the gzip data is corrupt: {error}") from None
    return content.getvalue()


def _decode_within_limits(file: str, chunks: Iterator[bytes]) -> Iterator[str]:
    first = next(chunks)
    max_bytes = MAX_EXPORT_BYTES
    if not is_snapshot(first):
        check_file_size(file, max_bytes)
    if first.startswith(GZIP_MAGIC):
        compressed = b"".join(limit_size(chain([first], chunks), max_bytes))
        max_bytes = min(_BASE_DECOMPRESSED_BYTES + _MAX_COMPRESSION_RATIO * len(compressed), max_bytes)
        chunks = read_chunks(gzip.GzipFile(fileobj=BytesIO(compressed)))
        first = next(chunks)
    if is_snapshot(first):
        return _limit_object_size(decode_chunks(chain([first], chunks)), MAX_SAVED_OBJECT_BYTES)
    # Check the size first, so that an endless file is refused for that reason, whatever it contains.
    return _limit_object_size(decode_chunks(limit_size(chain([first], chunks), max_bytes)), MAX_FILE_BYTES)


def _limit_object_size(texts: Iterable[str], max_bytes: int) -> Iterator[str]:
    """Pass on text for as long as objects keep coming, so that the larger limits apply only to many objects."""
    size = 0
    for text in texts:
        size = 0 if "metadata" in text else size + len(text)
        if size > max_bytes:
            raise InputError(f"an object is larger than the limit of {max_bytes >> 20} MiB")
        yield text
