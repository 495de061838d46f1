"""Encode Table responses for `kubectl get`, and metadata-only responses.

Computing a row is expensive and its ages change every second, so callers cache a `RowTemplate` per revision: the
encoded row with placeholders for ages. The columns of each kind are defined in `apis/printers/`.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cache, cached_property, lru_cache
from typing import Any, Literal

import orjson

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.errors import bad_request
from kube32_sim.apimachinery.types import JsonObject

IncludePolicy = Literal["None", "Metadata", "Object"]

RowTemplate = tuple[Any, ...]
"""A table row, encoded up to its `"object":` key. JSON fragments alternate with the Unix times to render as ages."""


@dataclass(frozen=True, slots=True)
class Age:
    """A cell that shows the time elapsed since the RFC 3339 timestamp `since`.

    `before` and `after` are literal text to print before and after the age.
    """

    since: str
    before: str = ""
    after: str = ""


Cell = Age | str | float | bool | None


@dataclass(frozen=True, slots=True)
class ColumnDefinition:
    """A table column. Priority 1 is shown only with `-o wide`. The format "name" marks the name column."""

    name: str
    description: str = ""
    type: str = "string"
    format: str = ""
    priority: int = 0


def _get_no_conditions(_: JsonObject) -> Sequence[JsonObject]:
    return ()


@dataclass(frozen=True, eq=False)
class Columns:
    """A kind's column definitions, with functions that compute an object's cells and row conditions."""

    definitions: tuple[ColumnDefinition, ...]
    cells: Callable[[JsonObject], Sequence[Cell]]
    conditions: Callable[[JsonObject], Sequence[JsonObject]] = _get_no_conditions

    @cached_property
    def encoded(self) -> bytes:
        """The JSON of a Table's `columnDefinitions`."""
        keys = ("name", "type", "format", "description", "priority")
        return orjson.dumps([{key: getattr(definition, key) for key in keys} for definition in self.definitions])


@lru_cache(maxsize=64)
def to_upper_case(columns: Columns) -> Columns:
    """Return the same columns with their names in upper case."""
    definitions = tuple(replace(definition, name=definition.name.upper()) for definition in columns.definitions)
    return Columns(definitions, columns.cells, columns.conditions)


def format_human_duration(seconds: float) -> str:
    """Format a duration in at most two units, like apimachinery's `duration.HumanDuration`."""
    whole_seconds = int(seconds)  # truncation tolerates up to two seconds of clock skew
    if whole_seconds < -1:
        return "<invalid>"
    if whole_seconds < 120:
        return f"{max(whole_seconds, 0)}s"
    minutes = whole_seconds // 60
    hours = whole_seconds // 3600
    days = whole_seconds // 86400
    if minutes < 10:
        return _format_two_units(minutes, "m", whole_seconds % 60, "s")
    if minutes < 180:
        return f"{minutes}m"
    if hours < 8:
        return _format_two_units(hours, "h", minutes % 60, "m")
    if hours < 48:
        return f"{hours}h"
    if days < 8:
        return _format_two_units(days, "d", hours % 24, "h")
    if days < 730:
        return f"{days}d"
    if days < 2920:
        return _format_two_units(days // 365, "y", days % 365, "d")
    return f"{days // 365}y"


def _format_two_units(large: int, large_unit: str, small: int, small_unit: str) -> str:
    return f"{large}{large_unit}{small}{small_unit}" if small else f"{large}{large_unit}"


@lru_cache(maxsize=50_000)  # The objects in a list have few distinct ages.
def _format_age(seconds: int) -> bytes:
    return format_human_duration(seconds).encode()


def to_epoch_seconds(time: str) -> float | None:
    """Convert a timestamp to Unix seconds. Return None if it is empty, invalid or Go's zero time."""
    try:
        seconds = parse_time(time)
    except ValueError, OverflowError:
        return None
    return seconds if seconds > -62_135_596_800 else None


def build_row_template(columns: Columns, obj: JsonObject) -> RowTemplate:
    """Build an object's row template, which can be cached for as long as the object is unchanged."""
    pieces: list[Any] = []
    text = b'{"cells":['
    for index, cell in enumerate(columns.cells(obj)):
        if index:
            text += b","
        if not isinstance(cell, Age):
            text += orjson.dumps(cell)
            continue
        since = to_epoch_seconds(cell.since)
        if since is None:
            text += orjson.dumps(f"{cell.before}<unknown>{cell.after}")
            continue
        pieces += (text + orjson.dumps(cell.before)[:-1], since)
        text = orjson.dumps(cell.after)[1:]
    conditions = columns.conditions(obj)
    text += b'],"conditions":' + orjson.dumps(conditions) + b',"object":' if conditions else b'],"object":'
    return (*pieces, text)


def render_row_prefix(template: RowTemplate, now: float) -> bytes:
    """Encode a row up to and including `"object":`, with ages relative to `now`."""
    pieces = list(template)
    for index in range(1, len(pieces), 2):
        pieces[index] = _format_age(int(now - pieces[index]))
    return b"".join(pieces)


def parse_include_policy(value: str) -> IncludePolicy:
    """Parse the `includeObject` query parameter, which defaults to Metadata."""
    if value == "" or value == "Metadata":
        return "Metadata"
    if value == "None":
        return "None"
    if value == "Object":
        return "Object"
    quoted = orjson.dumps(value).decode()
    raise bad_request(
        f"Unable to convert to Table as requested: includeObject: Invalid value: {quoted}: "
        "must be 'Metadata', 'Object', 'None', or empty"
    )


def encode_partial_object(metadata: bytes, version: str = "v1") -> bytes:
    """Wrap encoded metadata in a PartialObjectMetadata."""
    return b'{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/%b","metadata":%b}' % (
        version.encode(),
        metadata,
    )


def encode_list_meta(resource_version: str, continue_: str = "", remaining: int | None = None) -> bytes:
    """Encode a ListMeta. `remaining` is the optional remainingItemCount."""
    meta: JsonObject = {"resourceVersion": resource_version}
    if continue_:
        meta["continue"] = continue_
    if remaining is not None:
        meta["remainingItemCount"] = remaining
    return orjson.dumps(meta)


def encode_partial_list(
    metadatas: Iterable[bytes],
    resource_version: str,
    continue_: str = "",
    remaining: int | None = None,
    version: str = "v1",
) -> bytes:
    """Build a PartialObjectMetadataList from the encoded metadata of its items."""
    head = b'{"kind":"PartialObjectMetadataList","apiVersion":"meta.k8s.io/%b","metadata":%b,"items":' % (
        version.encode(),
        encode_list_meta(resource_version, continue_, remaining),
    )
    items = b",".join([encode_partial_object(metadata, version) for metadata in metadatas])
    return head + (b"[%b]}" % items if items else b"null}")


def _encode_header(columns: bytes, meta: bytes, version: str) -> bytes:
    return b'{"kind":"Table","apiVersion":"meta.k8s.io/%b","metadata":%b,"columnDefinitions":%b,"rows":[' % (
        version.encode(),
        meta,
        columns,
    )


def encode_table(
    rows: Iterable[tuple[RowTemplate, bytes]],
    columns: Columns,
    resource_version: str,
    include: IncludePolicy,
    now: float,
    *,
    continue_: str = "",
    remaining: int | None = None,
    version: str = "v1",
) -> bytes:
    """Encode a Table of objects in the given `version` of meta.k8s.io.

    Each row is a template and its encoded payload: the metadata if `include` is "Metadata", or the full object if it is
    "Object". The payload is ignored for "None".
    """
    head = _encode_header(columns.encoded, encode_list_meta(resource_version, continue_, remaining), version)
    encoded = [encode_table_row(template, payload, include, now, version) for template, payload in rows]
    return b"".join((head, b",".join(encoded), b"]}"))


@cache
def _build_row_affixes(include: IncludePolicy, version: str) -> tuple[bytes, bytes]:
    """Return the bytes that precede and follow a row's payload."""
    if include == "None":
        return b"null", b"}"
    if include == "Object":
        return b"", b"}"
    return b'{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/%b","metadata":' % version.encode(), b"}}"


def encode_table_row(
    template: RowTemplate, payload: bytes, include: IncludePolicy, now: float, version: str = "v1"
) -> bytes:
    """Encode one TableRow. See `encode_table` for `payload`."""
    before, after = _build_row_affixes(include, version)
    return b"".join((render_row_prefix(template, now), before, payload if include != "None" else b"", after))


def encode_single_row_table(
    template: RowTemplate,
    payload: bytes,
    columns: Columns | None,
    resource_version: str,
    include: IncludePolicy,
    now: float,
    version: str = "v1",
) -> bytes:
    """Encode a single-row Table for a response or watch event.

    Pass `columns=None` to omit the definitions, as in all watch events after the first. `resource_version` is empty for
    an object that is not stored.
    """
    encoded = columns.encoded if columns is not None else b"null"
    meta = b'{"resourceVersion":"%b"}' % resource_version.encode() if resource_version else b"{}"
    head = _encode_header(encoded, meta, version)
    return head + encode_table_row(template, payload, include, now, version) + b"]}"
