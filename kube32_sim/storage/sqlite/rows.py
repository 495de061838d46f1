"""Encode and verify log rows, each of which records one write.

A row is (revision, header, raw, crc). The header, stored in the column `about`, lets startup index objects without
decoding them. It is a JSON list of the kind of write, the group-resource, the key and the time, followed by:

    A, M    the `ObjectAttributes` of the added or modified object in `raw`
    D       nothing, because a deleted object's final state is in its previous row
    H       a heartbeat's base revision, new timestamp, field name, base timestamp and number of occurrences
"""

from typing import Any
from zlib import crc32

import orjson

from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.storage.objects import Event, HeartbeatRevision

Row = tuple[int, bytes, bytes, int]
_EVENT_CODES = {"ADDED": "A", "MODIFIED": "M", "DELETED": "D"}
_MASK = 0xFFFFFFFF


class CorruptRecordError(Exception):
    """A record in the file is missing or fails its integrity check."""


def format_group_resource(group_resource: GroupResource) -> str:
    return f"{group_resource[0]}/{group_resource[1]}"


def parse_group_resource(text: str) -> GroupResource:
    group, _, plural = text.partition("/")
    return group, plural


def compute_checksum(revision: int, header: bytes, raw: bytes) -> int:
    """Return the CRC-32 of a row. Raise `CorruptRecordError` if a column has the wrong type."""
    if type(header) is not bytes or type(raw) is not bytes:
        raise CorruptRecordError("a BLOB column contains a value of another type")
    return crc32(raw, crc32(header, revision & _MASK))


def encode_row(event: Event) -> Row:
    stored = event.stored
    raw = b""
    kind = _EVENT_CODES[event.type]
    details = tuple[Any, ...]()
    if kind != "D":
        if isinstance(stored, HeartbeatRevision):
            kind = "H"
            details = (stored.base.revision, stored.text, *stored.base_heartbeat)
        else:
            raw = stored.raw
            details = stored.get_attributes()
    header = orjson.dumps((kind, format_group_resource(stored.group_resource), stored.key, event.time, *details))
    return stored.revision, header, raw, compute_checksum(stored.revision, header, raw)


def decode_row(revision: int, header: bytes, raw: bytes, crc: int) -> list[Any]:
    """Return a row's decoded header. Raise `CorruptRecordError` on a checksum mismatch."""
    if compute_checksum(revision, header, raw) != crc:
        raise CorruptRecordError(f"checksum mismatch at revision {revision}")
    decoded: list[Any] = orjson.loads(header)
    return decoded
