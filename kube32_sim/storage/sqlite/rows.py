"""What a row of the log says: one write, in bytes that are made once and checked when they are read.

A row is (revision, about, raw, crc).  `about` is a JSON list: the kind of write, the type's place (`apps/deployments`),
the key, the time, and then by kind

    A, M    uid, labels, {selectable field: value}, uids of owners, whether it is being deleted, where metadata end;
            raw is the object
    D       nothing: the last state is the one before, under this revision
    H       a heartbeat (`HeartbeatRevision`): revision of the base, new text, field, text in the base, how often it is
    there

Nothing is decoded at a start that is not needed to find objects.
"""

from __future__ import annotations

from typing import Any
from zlib import crc32

import orjson

from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.storage.objects import Event, HeartbeatRevision

Row = tuple[int, bytes, bytes, int]
_EVENT_CODES = {"ADDED": "A", "MODIFIED": "M", "DELETED": "D"}
_MASK = 0xFFFFFFFF


class CorruptRecordError(Exception):
    """What is read is not what was written; the message says what."""


def format_group_resource(group_resource: GroupResource) -> str:
    return f"{group_resource[0]}/{group_resource[1]}"


def parse_group_resource(place: str) -> GroupResource:
    group, _, plural = place.partition("/")
    return group, plural


def compute_checksum(revision: int, about: bytes, raw: bytes) -> int:
    """A checksum of a row; raises Damaged for what is no row."""
    if type(about) is not bytes or type(raw) is not bytes:
        raise CorruptRecordError("there is text where there should be bytes")
    return crc32(raw, crc32(about, revision & _MASK))


def encode_row(event: Event) -> Row:
    stored, raw = event.stored, b""
    kind, more = _EVENT_CODES[event.type], tuple[Any, ...]()
    if kind != "D":
        if isinstance(stored, HeartbeatRevision):
            heartbeat = stored.base_heartbeat
            kind, more = (
                "H",
                (stored.base.revision, stored.text, heartbeat.field, heartbeat.text, heartbeat.occurrences),
            )
        else:
            raw, more = stored.raw, stored.attributes()
    about = orjson.dumps((kind, format_group_resource(stored.group_resource), stored.key, event.time, *more))
    return stored.revision, about, raw, compute_checksum(stored.revision, about, raw)


def decode_row(revision: int, about: bytes, raw: bytes, crc: int) -> list[Any]:
    """What a row is about; raises Damaged."""
    if compute_checksum(revision, about, raw) != crc:
        raise CorruptRecordError(f"the row of revision {revision} is damaged")
    found: list[Any] = orjson.loads(about)
    return found
