"""Define immutable stored objects and events, which are encoded once and shared by all readers.

`raw` is the object's JSON without apiVersion and kind. It always starts with the resourceVersion:

    {"metadata":{"resourceVersion":"42","name":"web",…},"spec":…}

Changing the revision or extracting the metadata therefore needs only slicing. A decoded object is several times larger
than its bytes, so `DecodeCache` retains only the most recent ones.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence
from operator import itemgetter
from sys import intern
from typing import Any, Literal, NamedTuple

import orjson

from kube32_sim.apimachinery.types import GroupResource, JsonObject

_VERSIONED_PREFIX = b'{"metadata":{"resourceVersion":"%d",'
_UNVERSIONED_PREFIX = b'{"metadata":{'
_UID = itemgetter("uid")
_META_START = len(b'{"metadata":')
_MANAGED_FIELDS_MARKER = b'"managedFields":['
_TIME_MARKER = b'"time":"'
"""These markers cannot match inside a JSON string, in which quotes are escaped."""
HEARTBEAT_BYTES = 256  # approximate memory use of one heartbeat in the history

EventType = Literal["ADDED", "MODIFIED", "DELETED"]


class Heartbeat(NamedTuple):
    """A periodically renewed timestamp in an object's spec or status.

    Attributes:
        field: Name of the JSON field, such as `renewTime`.
        text: The current timestamp.
        occurrences: Number of times that the field appears in the object with this timestamp. With 0, a heartbeat
            changes only the object's revision.
    """

    field: str
    text: str
    occurrences: int = 1


def _find_timestamp_offset(raw: bytes, metadata_end: int) -> int:
    """Return the offset of the last managedFields timestamp, or 0 if there is none."""
    entries = raw.rfind(_MANAGED_FIELDS_MARKER, 0, metadata_end)
    offset = -1 if entries < 0 else raw.rfind(_TIME_MARKER, entries, metadata_end)
    return 0 if offset < 0 else offset + len(_TIME_MARKER)


def _truncate_to_seconds(text: str) -> bytes:
    """Truncate an RFC 3339 timestamp to whole seconds, the precision of managedFields."""
    return text.encode()[:19] + b"Z"


NO_LABELS: dict[str, str] = {}


class DecodeCache:
    """First-in, first-out cache of decoded objects, limited by count and by total encoded size.

    The newest object is retained even if it exceeds `limit_bytes`.
    """

    def __init__(self, limit: int = 1024, limit_bytes: int = 16 << 20) -> None:
        self._limit = limit
        self._limit_bytes = limit_bytes
        self._bytes = 0
        self._sizes: OrderedDict[StoredObject, int] = OrderedDict()

    def add(self, stored: StoredObject, obj: JsonObject) -> None:
        stored.decoded = obj
        size = stored.json_size
        self._bytes += size - self._sizes.get(stored, 0)
        self._sizes[stored] = size
        while len(self._sizes) > self._limit or (self._bytes > self._limit_bytes and len(self._sizes) > 1):
            self.discard(next(iter(self._sizes)))

    def discard(self, stored: StoredObject) -> None:
        """Release a decoded object that is unlikely to be read again, so that it does not displace others."""
        stored.decoded = None
        self._bytes -= self._sizes.pop(stored, 0)


class ObjectAttributes(NamedTuple):
    """The attributes that are needed to index a stored object without decoding it.

    `metadata_end` is the byte offset in the object's `raw` JSON at which the metadata ends.
    """

    uid: str
    labels: dict[str, str]
    fields: dict[str, str]
    owners: Sequence[str]
    deleting: bool
    metadata_end: int


class EncodedObject(NamedTuple):
    """An encoded object that has no revision yet. Created by `encode_object`.

    `values` holds the values of the selectable fields. The metadata ends at offset `metadata_end` in `content`.
    """

    content: bytes
    uid: str
    labels: dict[str, str]
    values: tuple[str, ...]
    owners: tuple[str, ...]
    deleting: bool
    metadata_end: int


def encode_object(
    obj: JsonObject, labels: dict[str, str], values: tuple[str, ...], encode: Callable[[JsonObject], bytes]
) -> EncodedObject:
    """Encode an object that has no apiVersion, kind or resourceVersion. May reorder its metadata in place."""
    metadata = obj["metadata"]
    entries = metadata.pop("managedFields", None)
    if entries:
        metadata["managedFields"] = entries
    content = encode(obj if next(iter(obj)) == "metadata" else {"metadata": metadata, **obj})
    owners = tuple([owner["uid"] for owner in metadata.get("ownerReferences") or ()])
    end = _META_START + len(orjson.dumps(metadata))
    return EncodedObject(content, metadata.get("uid", ""), labels, values, owners, "deletionTimestamp" in metadata, end)


class StoredObject:
    """An immutable revision of an object, which is decoded only on demand.

    Attributes:
        raw: JSON without apiVersion and kind, starting with metadata.resourceVersion.
        owners: The UIDs in ownerReferences.
        values: The selectable fields, in the order of `paths`.
        table_row: A cache for the Table printer.
    """

    __slots__ = (
        "_cache",
        "_meta_end",
        "_summaries",
        "decoded",
        "deleting",
        "group_resource",
        "key",
        "labels",
        "name",
        "namespace",
        "owners",
        "paths",
        "raw",
        "revision",
        "table_row",
        "uid",
        "values",
    )

    _summaries: dict[Callable[[JsonObject], Any], Any]  # unset until it is needed

    def __init__(
        self,
        group_resource: GroupResource,
        key: str,
        obj: JsonObject,
        revision: int,
        paths: tuple[str, ...],
        values: tuple[str, ...],
        cache: DecodeCache,
    ) -> None:
        metadata = obj["metadata"]
        metadata.pop("resourceVersion", None)
        entries = metadata.pop("managedFields", None)
        if entries:
            metadata["managedFields"] = entries  # `_find_timestamp_offset` needs them to come last
        meta = orjson.dumps(metadata)
        others = obj.copy()
        del others["metadata"]
        rest = orjson.dumps(others)
        head = _VERSIONED_PREFIX % revision
        self._meta_end = len(head) + len(meta) - 1
        self.raw = b"".join((head, meta[1:], b"," if len(rest) > 2 else b"", rest[1:]))
        metadata["resourceVersion"] = str(revision)
        self.group_resource = group_resource
        self.key = key
        self.namespace: str = intern(metadata.get("namespace", ""))
        self.name: str = metadata["name"]
        self.uid: str = metadata.get("uid", "")
        self.revision = revision
        self.labels: dict[str, str] = metadata.get("labels") or NO_LABELS
        self.paths = paths
        self.values = values
        self.owners = tuple(map(_UID, metadata.get("ownerReferences", ())))
        self.deleting = "deletionTimestamp" in metadata
        self.table_row: Any = None
        self._cache = cache
        self.decoded: JsonObject | None = None
        cache.add(self, obj)

    @classmethod
    def restore(
        cls,
        group_resource: GroupResource,
        key: str,
        revision: int,
        raw: bytes,
        attributes: ObjectAttributes,
        paths: tuple[str, ...],
        cache: DecodeCache,
    ) -> StoredObject:
        """Rebuild an object from its persisted bytes and attributes without decoding it."""
        stored = object.__new__(cls)
        namespace, _, name = key.rpartition("/")
        stored.group_resource = group_resource
        stored.key = key
        stored.revision = revision
        stored.raw = raw
        stored.namespace = intern(namespace)
        stored.name = name
        stored.uid, labels, fields, owners, stored.deleting, stored._meta_end = attributes
        stored.labels = labels or NO_LABELS
        stored.paths = paths
        stored.values = tuple(fields.values())
        stored.owners = tuple(owners)
        stored.table_row = stored.decoded = None
        stored._cache = cache
        return stored

    @classmethod
    def from_encoded(
        cls,
        group_resource: GroupResource,
        key: str,
        revision: int,
        encoded: EncodedObject,
        paths: tuple[str, ...],
        cache: DecodeCache,
    ) -> StoredObject:
        """Create a stored object from its encoded form without decoding it."""
        stored = object.__new__(cls)
        namespace, _, name = key.rpartition("/")
        head = _VERSIONED_PREFIX % revision
        stored.group_resource = group_resource
        stored.key = key
        stored.revision = revision
        stored.raw = head + encoded.content[len(_UNVERSIONED_PREFIX) :]
        stored._meta_end = encoded.metadata_end + len(head) - len(_UNVERSIONED_PREFIX)
        stored.namespace = intern(namespace)
        stored.name = name
        _, stored.uid, stored.labels, stored.values, stored.owners, stored.deleting, _ = encoded
        stored.paths = paths
        stored.table_row = stored.decoded = None
        stored._cache = cache
        return stored

    def get_attributes(self) -> ObjectAttributes:
        fields = dict(zip(self.paths, self.values, strict=True))
        return ObjectAttributes(self.uid, self.labels, fields, self.owners, self.deleting, self._meta_end)

    @property
    def fields(self) -> dict[str, str]:
        fields = dict(zip(self.paths, self.values, strict=True))
        fields["metadata.name"] = self.name
        fields["metadata.namespace"] = self.namespace
        return fields

    def get_field_value(self, path: str) -> str:
        return self.values[self.paths.index(path)]

    def get_object(self) -> JsonObject:
        """Return the shared decoded object, which must not be mutated."""
        obj = self.decoded
        if obj is None:
            obj = orjson.loads(self.raw)
            self._cache.add(self, obj)
        return obj

    def copy(self) -> JsonObject:
        """Return a new decoded copy that the caller may mutate."""
        obj: JsonObject = orjson.loads(self.raw)
        return obj

    def copy_without_managed_fields(self) -> JsonObject:
        """Like `copy`, but skip the managedFields, which take longer to decode than the rest of most objects."""
        obj: JsonObject = orjson.loads(self.get_raw_without_managed_fields())
        return obj

    def get_raw_without_managed_fields(self) -> bytes:
        raw, end = self.raw, self._meta_end
        start = raw.rfind(b"," + _MANAGED_FIELDS_MARKER, 0, end)  # They come last in the metadata.
        return raw if start < 0 else raw[:start] + raw[end - 1 :]

    def summarize[T](self, function: Callable[[JsonObject], T]) -> T:
        """Return `function(self.get_object())`, which is computed once and retained for as long as this revision.

        `function` must be pure and long-lived, and its result should be small.
        """
        try:
            summary: T = self._summaries[function]
        except AttributeError, KeyError:
            summary = function(self.get_object())
            self._summaries = {**getattr(self, "_summaries", {}), function: summary}
        return summary

    def has_summary(self, function: Callable[[JsonObject], object]) -> bool:
        return function in getattr(self, "_summaries", ())

    def get_raw_metadata(self) -> bytes:
        return self.raw[_META_START : self._meta_end]

    def with_revision(self, revision: int) -> StoredObject:
        """Return the same content under a later revision, for use in a DELETED event."""
        head = _VERSIONED_PREFIX % revision
        old_head = len(_VERSIONED_PREFIX % self.revision)
        other = object.__new__(StoredObject)
        other.raw = head + self.raw[old_head:]
        other._meta_end = self._meta_end + len(head) - old_head
        self._copy_attributes(other, revision)
        return other

    def get_unversioned_json(self) -> bytes:
        """Return the encoded object without its resourceVersion."""
        return b"".join((_UNVERSIONED_PREFIX, self.raw[len(_VERSIONED_PREFIX % self.revision) :]))

    def assign_revision(self, revision: int, cache: DecodeCache) -> None:
        """Set the committed revision in place. Call this only before the object is visible to readers."""
        head = _VERSIONED_PREFIX % revision
        old_head = len(_VERSIONED_PREFIX % self.revision)
        self.raw = head + self.raw[old_head:]
        self._meta_end += len(head) - old_head
        self.revision = revision
        self._cache = cache
        if self.decoded is not None:
            self.decoded["metadata"]["resourceVersion"] = str(revision)
            cache.add(self, self.decoded)

    def has_heartbeat(self, heartbeat: Heartbeat) -> bool:
        """Return whether the object contains the heartbeat's timestamp the expected number of times.

        If managedFields contains timestamps, the last one must also match the heartbeat to the second.
        """
        text = f'"{heartbeat.field}":"{heartbeat.text}"'
        if self.raw.count(text.encode(), self._meta_end) != heartbeat.occurrences:
            return False
        offset = _find_timestamp_offset(self.raw, self._meta_end) if heartbeat.occurrences else 0
        return not offset or self.raw.startswith(_truncate_to_seconds(heartbeat.text), offset)

    def with_heartbeat(self, revision: int, heartbeat: Heartbeat, text: str) -> HeartbeatRevision:
        """Return a new revision in which `text` replaces the heartbeat timestamp.

        `text` must have the same length as `heartbeat.text`.
        """
        other = object.__new__(HeartbeatRevision)
        other.base = self
        other.base_heartbeat = heartbeat
        other.text = text
        self._copy_attributes(other, revision)
        return other

    def _copy_attributes(self, other: StoredObject, revision: int) -> None:
        other.group_resource = self.group_resource
        other.key = self.key
        other.namespace = self.namespace
        other.name = self.name
        other.uid = self.uid
        other.labels = self.labels
        other.paths = self.paths
        other.values = self.values
        other.owners = self.owners
        other.deleting = self.deleting
        other._cache = self._cache
        other.revision = revision
        other.table_row = None
        other.decoded = None

    @property
    def json_size(self) -> int:
        """The length of `raw`."""
        return len(self.raw)

    @property
    def size(self) -> int:
        """The number of bytes that this revision counts toward the limit of the watch history."""
        return self.json_size


class HeartbeatRevision(StoredObject):
    """A revision that differs from `base` only in its heartbeat timestamp.

    These revisions are numerous and rarely read, so their bytes are built on demand.
    """

    __slots__ = ("base", "base_heartbeat", "text")

    base: StoredObject
    base_heartbeat: Heartbeat
    text: str

    @property
    def raw(self) -> bytes:  # type: ignore[override]
        base = self.base
        field = self.base_heartbeat.field
        raw = base.raw
        end = base._meta_end
        offset = _find_timestamp_offset(raw, end) if self.base_heartbeat.occurrences else 0
        before = f'"{field}":"{self.base_heartbeat.text}"'
        after = f'"{field}":"{self.text}"'
        head = _VERSIONED_PREFIX % self.revision
        old_head = len(_VERSIONED_PREFIX % base.revision)
        rest = raw[end:].replace(before.encode(), after.encode())
        if not offset:
            return b"".join((head, raw[old_head:end], rest))
        second = _truncate_to_seconds(self.text)
        return b"".join((head, raw[old_head:offset], second, raw[offset + len(second) : end], rest))

    @property
    def _meta_end(self) -> int:  # type: ignore[override]
        return self.base._meta_end + len(str(self.revision)) - len(str(self.base.revision))

    def with_heartbeat(self, revision: int, heartbeat: Heartbeat, text: str) -> HeartbeatRevision:
        """Return a new revision in which `text` replaces the heartbeat timestamp.

        If the heartbeat field is unchanged, the result shares this revision's base, so that `raw` does not recurse
        through a growing chain of revisions.
        """
        if heartbeat.field != self.base_heartbeat.field:
            return super().with_heartbeat(revision, heartbeat, text)
        return self.base.with_heartbeat(revision, self.base_heartbeat, text)

    @property
    def json_size(self) -> int:
        return self.base.json_size + self._meta_end - self.base._meta_end

    @property
    def size(self) -> int:
        return HEARTBEAT_BYTES


class Event:
    """An entry in the store's event log.

    Attributes:
        stored: The new state. For DELETED, the last state under this event's revision.
        previous: The earlier state, or None for ADDED.
        heartbeat: The new timestamp if this event is only a heartbeat, otherwise "".
    """

    __slots__ = ("heartbeat", "previous", "revision", "stored", "time", "type")

    def __init__(
        self, kind: EventType, stored: StoredObject, previous: StoredObject | None, time: float, heartbeat: str = ""
    ) -> None:
        self.type: EventType = kind
        self.heartbeat = heartbeat
        self.stored = stored
        self.previous = previous
        self.revision = stored.revision
        self.time = time

    @property
    def retained_bytes(self) -> int:
        """The size in bytes of the superseded or deleted revisions that this event keeps in memory."""
        last = self.stored.size if self.type == "DELETED" else 0
        return last + (self.previous.size if self.previous is not None else 0)
