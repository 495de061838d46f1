"""Refuse input before parsing it exhausts memory, because orjson crashes the process if an allocation fails."""

from collections.abc import Iterable, Iterator

from kube32_sim.apimachinery.inputs.text import InputError

MAX_PARSING_MEMORY = 2 << 30  # With the program itself, this fits into 3 GB.
# The bytes that are needed for what a token starts, in JSON or YAML: a collection, an entry or an API object.
_MEMORY_BY_TOKEN = {b"{": 200, b"[": 100, b":\n": 200, b"- ": 100, b",": 40, b":": 60, b"metadata": 2000}
_TEXT_COPIES = 5  # of all but the indentation, while a file is decoded, parsed and encoded again
_MAX_GROWTH = 64  # bytes of memory for each byte of the densest JSON
_HEADROOM_INTERVAL_BYTES = 1 << 20
_EXPORT_ADVICE = "save a snapshot instead, or keep the whole export as it was printed, in JSON or YAML"


def check_estimate(data: bytes, advice: str = _EXPORT_ADVICE) -> None:
    """Raise InputError if parsing all of the text at once would need too much memory.

    A limit on bytes cannot do this: kubectl's indented JSON takes three times its size once parsed, and dense JSON
    sixty times.
    """
    memory = sum(size * data.count(token) for token, size in _MEMORY_BY_TOKEN.items())
    memory += len(data) + _TEXT_COPIES * (len(data) - data.count(b" "))
    if memory > MAX_PARSING_MEMORY:
        raise InputError(
            f"its objects would need more than the limit of {MAX_PARSING_MEMORY >> 20} MiB of memory; {advice}"
        )


def check_headroom(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Pass on pieces of text, and raise MemoryError if the process has no room left to parse the next ones."""
    unchecked = 0
    for piece in pieces:
        unchecked += len(piece)
        if unchecked > _HEADROOM_INTERVAL_BYTES:
            bytes(unchecked * _MAX_GROWTH)  # This only reserves addresses, so it is cheap.
            unchecked = 0
        yield piece
