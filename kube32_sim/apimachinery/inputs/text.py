"""Read a user's file within a size limit, and decode it as UTF-8, or as UTF-16 if it has a byte order mark."""

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from io import Reader
from pathlib import Path

from kube32_sim.apimachinery.util.special_files import read_chunks_with_timeout

STDIN = "-"
MAX_FILE_BYTES = 32 << 20  # Parsing can take 60 times as much memory, and 3 GB must be enough.
BYTE_ORDER_MARK = "\ufeff"
_CHUNK_BYTES = 1 << 20


class InputError(ValueError):
    """A file is unreadable, too large or malformed. The caller adds the file's name to the message."""


def read_text(file: str | Path, *, may_time_out: bool = False) -> str:
    """Read a file as `read_bytes` does, and decode it. Raise InputError on failure."""
    return decode_text(read_bytes(file, may_time_out=may_time_out))


def read_bytes(file: str | Path, *, may_time_out: bool = False, max_bytes: int = MAX_FILE_BYTES) -> bytes:
    """Read a file of at most `max_bytes`. Raise InputError on failure.

    Args:
        file: A path, which may start with `~`. The string `-` means standard input.
        may_time_out: Give up on a pipe that sends nothing, instead of waiting for a slow command such as `helm`.
    """
    check_file_size(file, max_bytes)
    if may_time_out and file != STDIN and sys.platform != "win32":
        with _convert_os_errors():
            return b"".join(limit_size(read_chunks_with_timeout(os.path.expanduser(file)), max_bytes))
    with open_input(file) as stream:
        return b"".join(limit_size(read_chunks(stream), max_bytes))


@contextmanager
def open_input(file: str | Path) -> Iterator[Reader[bytes]]:
    """Open a file, or standard input for the string `-`. An OSError in the block becomes an InputError."""
    with _convert_os_errors():
        if file != STDIN:
            with open(os.path.expanduser(file), "rb") as stream:
                yield stream
        elif sys.stdin is None:
            raise InputError("standard input is closed")
        else:
            yield sys.stdin.buffer


@contextmanager
def _convert_os_errors() -> Iterator[None]:
    try:
        yield
    except (OSError, ValueError) as error:  # A NUL in the path raises ValueError.
        raise InputError(getattr(error, "strerror", None) or str(error)) from None


def read_chunks(stream: Reader[bytes]) -> Iterator[bytes]:
    """Yield the content of a stream, without reading again after its end, which would block on a terminal."""
    while len(chunk := stream.read(_CHUNK_BYTES)) == _CHUNK_BYTES:
        yield chunk
    yield chunk


def limit_size(chunks: Iterable[bytes], max_bytes: int = MAX_FILE_BYTES) -> list[bytes]:
    """Collect chunks, or raise InputError as soon as they exceed the limit."""
    collected = []
    size = 0
    for chunk in chunks:
        size += len(chunk)
        _check_size(size, max_bytes)
        collected.append(chunk)
    return collected


def check_file_size(file: str | Path, max_bytes: int = MAX_FILE_BYTES) -> None:
    """Raise InputError if a file is too large, without reading it. A pipe passes, so `limit_size` is still needed."""
    if file != STDIN:
        with _convert_os_errors():
            path = os.path.expanduser(file)
            size = os.path.getsize(path) if os.path.isfile(path) else 0
        _check_size(size, max_bytes)


def _check_size(size: int, max_bytes: int) -> None:
    if size > max_bytes:
        raise InputError(f"the content is larger than the limit of {max_bytes >> 20} MiB")


def decode_text(data: bytes) -> str:
    """Decode the content of a file. Raise InputError with the line if it has another encoding."""
    return "".join(decode_chunks([data]))


def decode_stream(stream: Reader[bytes]) -> str:
    """Like `read_text`, but for a file that is already open."""
    return "".join(decode_chunks(limit_size(read_chunks(stream))))


def decode_chunks(chunks: Iterable[bytes], errors: str = "strict") -> Iterator[str]:
    """Like `decode_text`, but piece by piece. `errors` is as for `bytes.decode`."""
    import webencodings

    line = 1
    try:
        for text in webencodings.iter_decode(chunks, "utf-8", errors)[0]:
            if "\0" in text:  # This is valid UTF-8, but only binary files and UTF-16 without a mark have it.
                raise _build_encoding_error(line, text.partition("\0")[0])
            line += text.count("\n")
            yield text
    except UnicodeDecodeError as error:
        raise _build_encoding_error(line, error.object[: error.start].decode(error.encoding)) from None


def _build_encoding_error(first_line: int, valid_text: str) -> InputError:
    line = first_line + valid_text.count("\n")
    return InputError(f"line {line}: the text is not UTF-8; save the file as UTF-8")
