"""How objects leave: as themselves, as rows of a Table, or as their metadata alone; in answers, lists and watches.

A `ResponseFormat` turns stored objects into JSON.  Each stored revision carries its JSON, so the plain form is
concatenation; `StoredObject.table_row` keeps the printed row between Tables.  `WatchEncoder` are what watches send of
it, as JSON or in protobuf; all other answers are encoded at the end (`responses.encode_response`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any, Protocol

import orjson

from kube32_sim.apimachinery import tables
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis import conversion
from kube32_sim.apiserver.endpoints.responses import LazyList, protobuf_frame
from kube32_sim.apiserver.registry.field_manager import new_empty_object
from kube32_sim.apiserver.registry.lists import Page
from kube32_sim.storage.objects import StoredObject


@lru_cache(maxsize=4096)
def _type_meta_prefix(kind: str, api_version: str) -> bytes:
    return b'{"kind":"%b","apiVersion":"%b",' % (kind.encode(), api_version.encode())


class VersioningCodec:
    """The JSON of stored objects as a row of the table shows them (two rows may show the same objects)."""

    def __init__(self, table: ResourceTable) -> None:
        self._table = table

    def is_storage_version(self, resource_type: ResourceType) -> bool:
        """Whether objects are stored in the row's own version, or look the same in it, or are not stored at all."""
        if resource_type.custom is not None:
            return resource_type.custom.as_stored
        return not resource_type.stored or self._table.by_group_resource(resource_type.group_resource) is resource_type

    def encode_item(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        """As an item of a list: built-in kinds go without apiVersion and kind there."""
        if resource_type.names_in_list:
            return self.encode_object(resource_type, stored)
        if self.is_storage_version(resource_type):
            return stored.raw
        return orjson.dumps(conversion.from_storage_version(resource_type, stored.object()))

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        raw = (
            stored.raw
            if self.is_storage_version(resource_type)
            else orjson.dumps(conversion.from_storage_version(resource_type, stored.object()))
        )
        return _type_meta_prefix(resource_type.kind, resource_type.api_version) + raw[1:]

    def stored(self, resource_type: ResourceType, obj: JsonObject) -> JsonObject:
        """An object given in the row's version in the form it is stored in."""
        return obj if self.is_storage_version(resource_type) else conversion.to_storage_version(resource_type, obj)

    def view(self, resource_type: ResourceType, obj: JsonObject) -> JsonObject:
        """A plain object in the row's version, with apiVersion and kind."""
        shown = obj if self.is_storage_version(resource_type) else conversion.from_storage_version(resource_type, obj)
        return {"kind": resource_type.kind, "apiVersion": resource_type.api_version, **shown}


class ResponseFormat(Protocol):
    key: Any
    """Equal for forms that encode alike."""
    first_differs: bool
    """Whether the first event of a stream is encoded differently."""
    items_key: str
    """What the objects of a list are called in this form."""

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes: ...

    def encode_unstored(self, resource_type: ResourceType, obj: JsonObject) -> bytes:
        """An object that is not stored: the outcome of a dry run, or one that is made when somebody asks."""

    def encode_list(self, resource_type: ResourceType, page: Page) -> bytes: ...

    def items(self, resource_type: ResourceType, page: Page) -> Iterator[bytes]:
        """The objects of `many`, one by one."""

    def encode_event(self, resource_type: ResourceType, kind: str, stored: StoredObject, *, first: bool) -> bytes:
        """The object of a watch event; first: it is the first of its stream."""

    def encode_bookmark(self, resource_type: ResourceType, metadata: JsonObject) -> bytes:
        """The object of a bookmark, of which only the metadata says something."""


def build_lazy_list(response_format: ResponseFormat, resource_type: ResourceType, page: Page) -> LazyList:
    """The list that `many` makes, its objects one by one."""
    empty = response_format.encode_list(resource_type, replace(page, items=())).removesuffix(b"\n")
    head = empty.removesuffix(b',"%b":[]}' % response_format.items_key.encode()) + b"}"
    return LazyList(head, response_format.items_key, response_format.items(resource_type, page))


def _build_bookmark_object(resource_type: ResourceType, metadata: JsonObject) -> JsonObject:
    """An object with nothing in it, which Go writes with spec and status, and with null for lists."""
    obj: JsonObject = {
        "kind": resource_type.kind,
        "apiVersion": resource_type.api_version,
        "metadata": {},
        **new_empty_object(resource_type),
    }
    obj["metadata"] = metadata
    return obj


class JsonFormat:
    key = "json"
    first_differs = False
    items_key = "items"

    def __init__(self, shapes: VersioningCodec) -> None:
        self._codec = shapes

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        return self._codec.encode_object(resource_type, stored)

    def encode_unstored(self, resource_type: ResourceType, obj: JsonObject) -> bytes:
        return orjson.dumps(self._codec.view(resource_type, obj))

    def encode_list(self, resource_type: ResourceType, page: Page) -> bytes:
        return b",".join(self.parts(resource_type, page))

    def parts(self, resource_type: ResourceType, page: Page) -> list[bytes]:
        """What is to be sent with commas in between."""
        meta = tables.list_meta(str(page.revision), page.continue_token, page.remaining)
        if resource_type.names_in_list and not page.continue_token:
            meta = b'{"continue":"",' + meta[1:]  # Go leaves it out of typed lists only
        head = (
            _type_meta_prefix(resource_type.list_kind, resource_type.api_version)
            + b'"metadata":'
            + meta
            + b',"items":['
        )
        if self._codec.is_storage_version(resource_type) and not resource_type.names_in_list:
            items = [stored.raw for stored in page.items]
        else:
            items = [self._codec.encode_item(resource_type, stored) for stored in page.items]
        if not items:
            return [head + b"]}\n"]
        items[0] = head + items[0]
        items[-1] += b"]}\n"
        return items

    def items(self, resource_type: ResourceType, page: Page) -> Iterator[bytes]:
        return (self._codec.encode_item(resource_type, stored) for stored in page.items)

    def encode_event(self, resource_type: ResourceType, kind: str, stored: StoredObject, *, first: bool) -> bytes:
        return self._codec.encode_object(resource_type, stored)

    def encode_bookmark(self, resource_type: ResourceType, metadata: JsonObject) -> bytes:
        return orjson.dumps(_build_bookmark_object(resource_type, metadata))


class MetadataFormat:
    """PartialObjectMetadata; version: of meta.k8s.io, v1 or v1beta1."""

    first_differs = False
    items_key = "items"

    def __init__(self, version: str) -> None:
        self.key = ("metadata", version)
        self._version = version

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        return tables.partial_object(stored.metadata_raw(), self._version)

    def encode_unstored(self, resource_type: ResourceType, obj: JsonObject) -> bytes:
        return tables.partial_object(orjson.dumps(obj["metadata"]), self._version)

    def encode_list(self, resource_type: ResourceType, page: Page) -> bytes:
        metadatas = [stored.metadata_raw() for stored in page.items]
        return tables.partial_list(metadatas, str(page.revision), page.continue_token, page.remaining, self._version)

    def items(self, resource_type: ResourceType, page: Page) -> Iterator[bytes]:
        return (self.encode_object(resource_type, stored) for stored in page.items)

    def encode_event(self, resource_type: ResourceType, kind: str, stored: StoredObject, *, first: bool) -> bytes:
        return self.encode_object(resource_type, stored)

    def encode_bookmark(self, resource_type: ResourceType, metadata: JsonObject) -> bytes:
        return tables.partial_object(orjson.dumps(metadata), self._version)


class TableFormat:
    """Rows as kubectl prints them; include: what each row carries of its object."""

    first_differs = True
    items_key = "rows"

    def __init__(self, shapes: VersioningCodec, clock: Clock, include: tables.IncludePolicy, version: str) -> None:
        self.key = ("table", include, version)
        self._codec = shapes
        self._clock = clock
        self._include = include
        self._version = version

    def _columns(self, resource_type: ResourceType) -> tables.Columns:
        if resource_type.columns is None:
            raise ValueError(f"{resource_type.plural} has no columns")
        return resource_type.columns

    def _template(self, resource_type: ResourceType, stored: StoredObject) -> tables.RowTemplate:
        """Printed is the object as it is stored, in whichever version it is asked for."""
        kept = stored.table_row
        if kept is not None and kept[0] is resource_type:
            return kept[1]  # type: ignore[no-any-return]
        template = tables.row_template(self._columns(resource_type), stored.object())
        stored.table_row = (resource_type, template)
        return template

    def _embedded_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        if self._include == "Metadata":
            return stored.metadata_raw()
        return self._codec.encode_object(resource_type, stored) if self._include == "Object" else b""

    def _table(self, resource_type: ResourceType, stored: StoredObject, columns: tables.Columns | None) -> bytes:
        return tables.table_object(
            self._template(resource_type, stored),
            self._embedded_object(resource_type, stored),
            columns,
            str(stored.revision),
            self._include,
            self._clock.now(),
            self._version,
        )

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        return self._table(resource_type, stored, self._columns(resource_type))

    def encode_unstored(self, resource_type: ResourceType, obj: JsonObject) -> bytes:
        columns = self._columns(resource_type)
        part = orjson.dumps(obj["metadata"] if self._include == "Metadata" else self._codec.view(resource_type, obj))
        template, revision = tables.row_template(columns, obj), obj["metadata"].get("resourceVersion", "")
        return tables.table_object(template, part, columns, revision, self._include, self._clock.now(), self._version)

    def encode_list(self, resource_type: ResourceType, page: Page) -> bytes:
        rows = [
            (self._template(resource_type, stored), self._embedded_object(resource_type, stored))
            for stored in page.items
        ]
        return tables.table_list(
            rows,
            self._columns(resource_type),
            str(page.revision),
            self._include,
            self._clock.now(),
            continue_=page.continue_token,
            remaining=page.remaining,
            version=self._version,
        )

    def items(self, resource_type: ResourceType, page: Page) -> Iterator[bytes]:
        now = self._clock.now()
        for stored in page.items:
            template, part = self._template(resource_type, stored), self._embedded_object(resource_type, stored)
            yield tables.table_row(template, part, self._include, now, self._version)

    def encode_event(self, resource_type: ResourceType, kind: str, stored: StoredObject, *, first: bool) -> bytes:
        return self._table(resource_type, stored, self._columns(resource_type) if first else None)

    def encode_bookmark(self, resource_type: ResourceType, metadata: JsonObject) -> bytes:
        columns = self._columns(resource_type)
        marking = _build_bookmark_object(resource_type, metadata)
        part = orjson.dumps(metadata if self._include == "Metadata" else marking)
        template, revision = tables.row_template(columns, marking), metadata["resourceVersion"]
        return tables.table_object(template, part, None, revision, self._include, self._clock.now(), self._version)


class WatchEncoder:
    """Watch frames of one row in one form (a `watching.Encoder`): one JSON line an event, or a piece of protobuf.

    chunked: they are sent in HTTP/1.1's chunked transfer coding, else as they are.
    """

    def __init__(
        self, resource_type: ResourceType, response_format: ResponseFormat, chunked: bool, protobuf: bool = False
    ) -> None:
        self.key: Any = (
            resource_type.group,
            resource_type.version,
            resource_type.plural,
            response_format.key,
            chunked,
            protobuf,
        )
        self._resource_type = resource_type
        self._format = response_format
        self._chunked = chunked
        self.frame = protobuf_frame if protobuf else json_frame
        """What is sent of an event and the JSON of its object."""

    def encode(self, kind: str, stored: StoredObject) -> bytes:
        return self.frame(kind, self._format.encode_event(self._resource_type, kind, stored, first=False))

    def first(self, kind: str, stored: StoredObject) -> bytes:
        return self.frame(kind, self._format.encode_event(self._resource_type, kind, stored, first=True))

    def bookmark(self, metadata: JsonObject) -> bytes:
        return self.frame("BOOKMARK", self._format.encode_bookmark(self._resource_type, metadata))

    def mark_caught_up(self, anything: bool) -> None:
        """The stream's past has been sent; anything: there was something in it."""

    def join(self, frames: Sequence[bytes]) -> bytes:
        """The frames as they go on the wire, shared by every stream of the group."""
        data = b"".join(frames)
        return encode_http_chunk(data) if self._chunked else data


class PerStreamWatchEncoder(WatchEncoder):
    """Frames of a form whose first event of a stream is special (a Table's carries the columns): one stream's own."""

    def __init__(
        self, resource_type: ResourceType, response_format: ResponseFormat, chunked: bool, protobuf: bool = False
    ) -> None:
        super().__init__(resource_type, response_format, chunked, protobuf)
        self.key = (*self.key, id(self))
        self._started = False

    def encode(self, kind: str, stored: StoredObject) -> bytes:
        first, self._started = not self._started, True
        return self.frame(kind, self._format.encode_event(self._resource_type, kind, stored, first=first))

    def mark_caught_up(self, anything: bool) -> None:
        self._started = anything


def create_watch_encoder(
    resource_type: ResourceType, response_format: ResponseFormat, chunked: bool, protobuf: bool = False
) -> WatchEncoder:
    return (PerStreamWatchEncoder if response_format.first_differs else WatchEncoder)(
        resource_type, response_format, chunked, protobuf
    )


def json_frame(kind: str, obj: bytes) -> bytes:
    return b'{"type":"%b","object":%b}\n' % (kind.encode(), obj)


def encode_http_chunk(data: bytes) -> bytes:
    """Data as a chunk of HTTP/1.1's chunked transfer coding."""
    return b"%x\r\n%b\r\n" % (len(data), data)
