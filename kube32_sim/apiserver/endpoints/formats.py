"""Encode stored objects as plain JSON, Tables or PartialObjectMetadata, for responses and watch events.

Every stored revision carries its JSON, so the plain format mostly concatenates bytes. Table rows are cached in
`StoredObject.table_row`. Every format produces JSON, which `responses.encode_response`, `list_stream` or `WatchEncoder`
then converts to the encoding that the client requested.
"""

from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache
from typing import Any, Protocol

import orjson

from kube32_sim.apimachinery import tables
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.meta import strip_managed_fields
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import conversion
from kube32_sim.apiserver.endpoints.responses import LazyList, encode_protobuf_frame, encode_websocket_message
from kube32_sim.apiserver.registry.field_manager import build_empty_object, was_applied
from kube32_sim.apiserver.registry.lists import Page
from kube32_sim.storage.objects import StoredObject


@lru_cache(maxsize=4096)
def _encode_type_meta_prefix(kind: str, api_version: str) -> bytes:
    return b'{"kind":"%b","apiVersion":"%b",' % (kind.encode(), api_version.encode())


class VersioningCodec:
    """Converter between stored objects and the API version of a resource type.

    With `omits_managed_fields`, no result has managedFields, as on kube32. `unless_applied` keeps those of an object
    that has been applied on the server.
    """

    def __init__(
        self, table: ResourceTable, *, omits_managed_fields: bool = False, unless_applied: bool = False
    ) -> None:
        self._table = table
        self.omits_managed_fields = omits_managed_fields
        self._unless_applied = unless_applied
        self.key: Hashable = (omits_managed_fields, unless_applied)  # equal for codecs that produce identical output

    def _is_storage_version(self, resource_type: ResourceType) -> bool:
        """Return whether objects can be served in this resource type's version without conversion."""
        if resource_type.custom is not None:
            return resource_type.custom.matches_storage_schema
        return (
            not resource_type.is_stored
            or self._table.get_by_group_resource(resource_type.group_resource) is resource_type
        )

    def serves_stored_bytes(self, resource_type: ResourceType) -> bool:
        """Return whether the stored JSON of a resource type's objects can be served as it is."""
        return not self.omits_managed_fields and self._is_storage_version(resource_type)

    def _hide_managed_fields(self, obj: JsonObject) -> JsonObject:
        return obj if self._unless_applied and was_applied(obj) else strip_managed_fields(obj)

    def _convert(self, resource_type: ResourceType, obj: JsonObject) -> JsonObject:
        if self.omits_managed_fields:
            obj = self._hide_managed_fields(obj)
        return obj if self._is_storage_version(resource_type) else conversion.from_storage_version(resource_type, obj)

    def _encode_without_type(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        if self.serves_stored_bytes(resource_type):
            return stored.raw
        return orjson.dumps(self._convert(resource_type, stored.get_object()))

    def encode_metadata(self, stored: StoredObject) -> bytes:
        if self.omits_managed_fields:
            return orjson.dumps(self._hide_managed_fields(stored.get_object())["metadata"])
        return stored.get_raw_metadata()

    def encode_item(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        """Encode a list item. Items of built-in kinds omit apiVersion and kind."""
        if resource_type.unstructured:
            return self.encode_object(resource_type, stored)
        return self._encode_without_type(resource_type, stored)

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        raw = self._encode_without_type(resource_type, stored)
        return _encode_type_meta_prefix(resource_type.kind, resource_type.api_version) + raw[1:]

    def to_versioned(self, resource_type: ResourceType, obj: JsonObject) -> JsonObject:
        """Convert a stored object to the resource type's version, and add apiVersion and kind."""
        converted = self._convert(resource_type, obj)
        return {"kind": resource_type.kind, "apiVersion": resource_type.api_version, **converted}


class ResponseFormat(Protocol):
    """Interface for encoding objects, lists and watch events in one JSON representation."""

    key: Any  # equal for formats that produce identical output
    items_key: str  # the list field that holds the objects

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes: ...

    def encode_unstored(self, resource_type: ResourceType, obj: JsonObject) -> bytes:
        """Encode an object that is not in the store, such as a dry-run result or a computed object."""

    def encode_list(self, resource_type: ResourceType, page: Page) -> bytes: ...

    def encode_items(self, resource_type: ResourceType, page: Page) -> Iterator[bytes]:
        """Yield the encoded items of a list."""

    def encode_bookmark(self, resource_type: ResourceType, metadata: JsonObject) -> bytes:
        """Encode the object of a bookmark event, in which only the metadata is meaningful."""


def build_lazy_list(response_format: ResponseFormat, resource_type: ResourceType, page: Page) -> LazyList:
    """Return the equivalent of `encode_list` as a LazyList, whose items are encoded on demand."""
    empty = response_format.encode_list(resource_type, replace(page, items=())).removesuffix(b"\n")
    head = empty.rpartition(b',"%b":' % response_format.items_key.encode())[0] + b"}"
    return LazyList(head, response_format.items_key, response_format.encode_items(resource_type, page))


def _build_bookmark_object(resource_type: ResourceType, metadata: JsonObject) -> JsonObject:
    """Build the zero value of a kind as Go serializes it, with the given metadata."""
    header = {"kind": resource_type.kind, "apiVersion": resource_type.api_version, "metadata": {}}
    return {**header, **build_empty_object(resource_type), "metadata": metadata}


class JsonFormat:
    """Response format for complete objects."""

    items_key = "items"

    def __init__(self, codec: VersioningCodec) -> None:
        self.key = ("json", codec.key)
        self._codec = codec

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        return self._codec.encode_object(resource_type, stored)

    def encode_unstored(self, resource_type: ResourceType, obj: JsonObject) -> bytes:
        return orjson.dumps(self._codec.to_versioned(resource_type, obj))

    def encode_list(self, resource_type: ResourceType, page: Page) -> bytes:
        return b",".join(self.encode_list_parts(resource_type, page))

    def encode_list_parts(self, resource_type: ResourceType, page: Page) -> list[bytes]:
        """Encode a list as fragments that must be joined with commas."""
        meta = tables.encode_list_meta(str(page.revision), page.continue_token, page.remaining)
        if resource_type.unstructured and not page.continue_token:
            meta = b'{"continue":"",' + meta[1:]  # Go omits an empty `continue` only in typed lists
        type_meta = _encode_type_meta_prefix(resource_type.list_kind, resource_type.api_version)
        head = type_meta + b'"metadata":' + meta + b',"items":['
        if self._codec.serves_stored_bytes(resource_type) and not resource_type.unstructured:
            items = [stored.raw for stored in page.items]
        else:
            items = [self._codec.encode_item(resource_type, stored) for stored in page.items]
        if not items:
            return [head + b"]}\n"]
        items[0] = head + items[0]
        items[-1] += b"]}\n"
        return items

    def encode_items(self, resource_type: ResourceType, page: Page) -> Iterator[bytes]:
        return (self._codec.encode_item(resource_type, stored) for stored in page.items)

    def encode_bookmark(self, resource_type: ResourceType, metadata: JsonObject) -> bytes:
        return orjson.dumps(_build_bookmark_object(resource_type, metadata))


class MetadataFormat:
    """Response format for PartialObjectMetadata. `version` is the meta.k8s.io version, `v1` or `v1beta1`."""

    items_key = "items"

    def __init__(self, codec: VersioningCodec, version: str) -> None:
        self.key = ("metadata", version, codec.key)
        self._codec = codec
        self._version = version

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        return tables.encode_partial_object(self._codec.encode_metadata(stored), self._version)

    def encode_unstored(self, resource_type: ResourceType, obj: JsonObject) -> bytes:
        metadata = self._codec.to_versioned(resource_type, obj)["metadata"]
        return tables.encode_partial_object(orjson.dumps(metadata), self._version)

    def encode_list(self, resource_type: ResourceType, page: Page) -> bytes:
        metadatas = [self._codec.encode_metadata(stored) for stored in page.items]
        return tables.encode_partial_list(
            metadatas, str(page.revision), page.continue_token, page.remaining, self._version
        )

    def encode_items(self, resource_type: ResourceType, page: Page) -> Iterator[bytes]:
        return (self.encode_object(resource_type, stored) for stored in page.items)

    def encode_bookmark(self, resource_type: ResourceType, metadata: JsonObject) -> bytes:
        return tables.encode_partial_object(orjson.dumps(metadata), self._version)


class TableFormat:
    """Response format for the Tables that kubectl prints. `include` selects what each row embeds.

    With `upper_case`, the column names are in upper case, as kube32 sends them.
    """

    items_key = "rows"

    def __init__(
        self,
        codec: VersioningCodec,
        clock: Clock,
        include: tables.IncludePolicy,
        version: str,
        *,
        upper_case: bool = False,
    ) -> None:
        self.key = ("table", include, version, upper_case, codec.key)
        self._upper_case = upper_case
        self._codec = codec
        self._clock = clock
        self._include = include
        self._version = version

    def _get_columns(self, resource_type: ResourceType) -> tables.Columns:
        if resource_type.columns is None:
            raise ValueError(f"no table columns are defined for {resource_type.plural}")
        return tables.to_upper_case(resource_type.columns) if self._upper_case else resource_type.columns

    def _get_row_template(self, resource_type: ResourceType, stored: StoredObject) -> tables.RowTemplate:
        """Return an object's table row template, computing it from the storage version if it is not cached."""
        cached = stored.table_row
        if cached is not None and cached[0] is resource_type:
            return cached[1]  # type: ignore[no-any-return]
        template = tables.build_row_template(self._get_columns(resource_type), stored.get_object())
        stored.table_row = (resource_type, template)
        return template

    def _encode_embedded_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        if self._include == "Metadata":
            return self._codec.encode_metadata(stored)
        return self._codec.encode_object(resource_type, stored) if self._include == "Object" else b""

    def _encode_table(self, resource_type: ResourceType, stored: StoredObject, columns: tables.Columns | None) -> bytes:
        return tables.encode_single_row_table(
            self._get_row_template(resource_type, stored),
            self._encode_embedded_object(resource_type, stored),
            columns,
            str(stored.revision),
            self._include,
            self._clock.now(),
            self._version,
        )

    def encode_object(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        return self._encode_table(resource_type, stored, self._get_columns(resource_type))

    def encode_unstored(self, resource_type: ResourceType, obj: JsonObject) -> bytes:
        columns = self._get_columns(resource_type)
        versioned = self._codec.to_versioned(resource_type, obj)
        embedded = orjson.dumps(versioned["metadata"] if self._include == "Metadata" else versioned)
        template = tables.build_row_template(columns, obj)
        revision = obj["metadata"].get("resourceVersion", "")
        return tables.encode_single_row_table(
            template, embedded, columns, revision, self._include, self._clock.now(), self._version
        )

    def encode_list(self, resource_type: ResourceType, page: Page) -> bytes:
        rows = [
            (self._get_row_template(resource_type, stored), self._encode_embedded_object(resource_type, stored))
            for stored in page.items
        ]
        return tables.encode_table(
            rows,
            self._get_columns(resource_type),
            str(page.revision),
            self._include,
            self._clock.now(),
            continue_=page.continue_token,
            remaining=page.remaining,
            version=self._version,
        )

    def encode_items(self, resource_type: ResourceType, page: Page) -> Iterator[bytes]:
        now = self._clock.now()
        for stored in page.items:
            template = self._get_row_template(resource_type, stored)
            embedded = self._encode_embedded_object(resource_type, stored)
            yield tables.encode_table_row(template, embedded, self._include, now, self._version)

    def encode_without_columns(self, resource_type: ResourceType, stored: StoredObject) -> bytes:
        """Encode an object for a watch that has already received the column definitions."""
        return self._encode_table(resource_type, stored, None)

    def encode_bookmark(self, resource_type: ResourceType, metadata: JsonObject) -> bytes:
        columns = self._get_columns(resource_type)
        bookmark = _build_bookmark_object(resource_type, metadata)
        embedded = orjson.dumps(metadata if self._include == "Metadata" else bookmark)
        template = tables.build_row_template(columns, bookmark)
        revision = metadata["resourceVersion"]
        return tables.encode_single_row_table(
            template, embedded, None, revision, self._include, self._clock.now(), self._version
        )


class WatchEncoder:
    """Encoder that frames watch events as JSON lines or protobuf, for one resource type and format.

    If `chunked` is true, the output uses HTTP/1.1 chunked transfer encoding. If `websocket` is true, each event is one
    WebSocket message.
    """

    def __init__(
        self,
        resource_type: ResourceType,
        response_format: ResponseFormat,
        chunked: bool,
        protobuf: bool = False,
        websocket: bool = False,
    ) -> None:
        gvr = resource_type.group, resource_type.version, resource_type.plural
        # Only the first Table of a stream has the column definitions, so streams of Tables cannot share their output.
        owner = id(self) if isinstance(response_format, TableFormat) else None
        self.key: Any = (*gvr, response_format.key, chunked, protobuf, websocket, owner)
        self._has_started = False
        self._resource_type = resource_type
        self._format = response_format
        self._chunked = chunked
        if websocket:
            self.frame = _encode_protobuf_message if protobuf else _encode_json_message
        else:
            self.frame = encode_protobuf_frame if protobuf else encode_json_frame

    def encode(self, kind: str, stored: StoredObject, *, first: bool = False) -> bytes:
        """Encode an event. `first` marks the first initial event, which precedes live ones encoded earlier."""
        if self._has_started and not first and isinstance(self._format, TableFormat):
            return self.frame(kind, self._format.encode_without_columns(self._resource_type, stored))
        self._has_started = True
        return self.frame(kind, self._format.encode_object(self._resource_type, stored))

    def encode_bookmark(self, metadata: JsonObject) -> bytes:
        return self.frame("BOOKMARK", self._format.encode_bookmark(self._resource_type, metadata))

    def join(self, frames: Sequence[bytes]) -> bytes:
        """Concatenate event frames, wrapping them in one HTTP chunk if chunked encoding is enabled."""
        data = b"".join(frames)
        return encode_http_chunk(data) if self._chunked else data


def encode_json_frame(kind: str, obj: bytes) -> bytes:
    return b'{"type":"%b","object":%b}\n' % (kind.encode(), obj)


def _encode_json_message(kind: str, obj: bytes) -> bytes:
    return encode_websocket_message(encode_json_frame(kind, obj), binary=False)


def _encode_protobuf_message(kind: str, obj: bytes) -> bytes:
    """Encode an event without the four-byte length prefix, because the WebSocket message delimits it."""
    return encode_websocket_message(encode_protobuf_frame(kind, obj)[4:], binary=True)


def encode_http_chunk(data: bytes) -> bytes:
    """Wrap data in an HTTP/1.1 chunk."""
    return b"%x\r\n%b\r\n" % (len(data), data)
