"""Parse snapshot files: the JSON lines of `snapshot save`, or kubectl's JSON and YAML output.

Lists are flattened. CustomResourceDefinitions are moved to the front so that custom resources can be validated.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from io import BytesIO
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery.group_resources import CRD_KIND
from kube32_sim.apimachinery.inputs.documents import parse_documents
from kube32_sim.apimachinery.inputs.text import MAX_FILE_BYTES, InputError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim
from kube32_sim.client.manifests import Manifest, ManifestError, is_list, parse_manifests
from kube32_sim.features.snapshot.content import is_snapshot, read_content
from kube32_sim.features.snapshot.files import STDIO, YAML_DOCUMENT_END
from kube32_sim.features.snapshot.large_lists import LargeList, extract_large_lists
from kube32_sim.features.snapshot.memory import check_estimate, check_headroom
from kube32_sim.options import BASELINE, DEFAULT_PROFILE, CommandError
from kube32_sim.storage.gc_pause import pause_gc

_HEADER_KIND = "Snapshot"
_TYPE_META_PATTERN = re.compile(rb'\{"apiVersion":"([a-z0-9./-]+)","kind":"([A-Za-z0-9]+)",')
"""Prefix of a line that can be forwarded unparsed, since the server parses it anyway."""
_TIMESTAMP_PATTERN = re.compile(
    rb'"(?:creationTimestamp|renewTime|lastHeartbeatTime)":"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)[.\d]*Z"'
)
_COUNT_PATTERN = re.compile(rb"\W*apiVersion\W+sim\.kube32\.io/\w+\W+kind\W+Snapshot\W+spec\W+objects\W+(\d{1,12})")
"""The start of a header as `snapshot save` writes it, in JSON or YAML, up to the number of objects."""
_SIM_PROVIDER_ID = b'"providerID":"kube32-sim://'
MAX_ERRORS = 20
# Each object takes memory however small it is, and orjson crashes the process if an allocation fails.
MAX_EXPORTED_OBJECTS = 1_000_000


class SourceLocation(NamedTuple):
    """An object's position, such as `cluster.jsonl, line 7` or `state.yaml, document 1, items[3]`."""

    file: str
    line: int = 0
    document: int = 0
    item: int = -1

    def __str__(self) -> str:
        position = f"line {self.line}" if self.line else f"document {self.document}"
        return f"{self.file}, {position}" + (f", items[{self.item}]" if self.item >= 0 else "")


@dataclass(slots=True)
class SnapshotContents:
    """Objects as JSON lines, their source locations, and the spec of the snapshot header (empty if absent).

    Attributes:
        metadata: The metadata of the header.
        left_out: Messages that name what could not be read when the files were saved.
    """

    lines: list[bytes] = field(default_factory=list)
    sources: list[SourceLocation] = field(default_factory=list)
    header: JsonObject = field(default_factory=dict)
    metadata: JsonObject = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)

    def parse_manifests(self) -> list[Manifest]:
        """Parse the lines. Raise ManifestError if one is invalid."""
        return parse_manifests(map(_parse_line, check_headroom(self.lines), map(str, self.sources)))

    @property
    def is_complete(self) -> bool:
        """Whether the objects are known to be all that the cluster had. Older files have no count to prove that."""
        return bool(self.header.get("complete")) and self.header.get("objects") == len(self.lines)

    @property
    def needs_conversion(self) -> bool:
        """Whether other controllers than the server's may have created the pods.

        That includes a simulator's export, which unlike its snapshot does not say which profile and firmware it had.
        """
        if (declared := self.header.get("foreign")) is not None:
            return bool(declared)
        return not (self.profile and any(_SIM_PROVIDER_ID in line for line in self.lines))

    @property
    def profile(self) -> str:
        """The profile of the simulator that was saved, or "" if the objects can be loaded under any profile."""
        return _get_profile(self.header)

    @property
    def time(self) -> str:
        """The time from the header, otherwise the newest object timestamp, or "" if there is none."""
        declared = self.header.get("time")
        if isinstance(declared, str):
            return declared
        latest = max((time for line in self.lines for time in _TIMESTAMP_PATTERN.findall(line)), default=b"")
        return f"{latest.decode()}Z" if latest else ""


def _parse_line(line: bytes, source: str) -> tuple[Any, str]:
    try:
        return orjson.loads(line), source
    except orjson.JSONDecodeError as error:
        raise ManifestError(f"{source}: invalid JSON: {error.msg}") from None


def _get_profile(header: JsonObject) -> str:
    return str(header.get("profile") or (DEFAULT_PROFILE if header.get("foreign") is False else ""))


def read_snapshot(files: Sequence[str]) -> SnapshotContents:
    """Read the objects in snapshot files, where `-` means stdin.

    Raises CommandError if a file cannot be read or parsed, or has lost objects since it was saved. The message lists up
    to `MAX_ERRORS` problems.
    """
    if list(files).count(STDIO) > 1:
        raise CommandError("standard input can be read only once; specify - at most once")
    parser = _SnapshotParser()
    with pause_gc():
        for file in files:
            parser.add_file(file)
    if parser.problems:
        omitted = len(parser.problems) - MAX_ERRORS
        raise CommandError(
            "\n".join([*parser.problems[:MAX_ERRORS], *([f"and {omitted} more"] if omitted > 0 else [])])
        )
    return parser.build_contents(len(files))


class _KindCache(dict[bytes, str]):
    """Cache of decoded kind names. Lists and the header map to "" because they must be parsed."""

    def __missing__(self, name: bytes) -> str:
        kind = name.decode()
        result = self[name] = "" if kind.endswith("List") or kind == _HEADER_KIND else kind
        return result


class _SnapshotParser:
    def __init__(self) -> None:
        self.problems: list[str] = []
        self._crds: list[tuple[bytes, SourceLocation]] = []
        self._objects: list[tuple[bytes, SourceLocation]] = []
        self._headers: list[JsonObject] = []
        self._metadata: JsonObject = {}
        self._warnings: list[str] = []
        self._left_out: list[str] = []
        self._large_lists: dict[str, LargeList] = {}  # those of the current file that have not been read yet

    def add_file(self, file: str) -> None:
        display_name = "stdin" if file == STDIO else file
        try:
            self._add_content(read_content(file), display_name)
        except InputError as error:
            self.problems.append(f"{display_name}: {error}")

    def _add_content(self, data: bytes, display_name: str) -> None:
        earlier_headers = len(self._headers)
        earlier_objects = self._count_objects()
        earlier_problems = len(self.problems)
        lines = _split_json_lines(data)
        if lines is not None:
            is_unfinished = _has_unfinished_line(lines)
            self._parse_lines(lines[:-1] if is_unfinished else lines, display_name)
        else:
            is_unfinished = _has_unfinished_document(data)
            self._parse_documents(data.rpartition(b"\n---")[0] if is_unfinished else data, display_name)
        headers = self._headers[earlier_headers:]
        found = self._count_objects() - earlier_objects
        is_valid = len(self.problems) == earlier_problems  # An invalid object is not counted, but is not lost either.
        if headers and is_valid and (loss := _describe_loss(headers, found, is_unfinished=is_unfinished)):
            self.problems.append(f"{display_name}: the snapshot is incomplete: {loss}")

    def _count_objects(self) -> int:
        return len(self._crds) + len(self._objects)

    def build_contents(self, file_count: int) -> SnapshotContents:
        entries = self._crds + self._objects
        if len(self._headers) == file_count == 1:
            header = self._headers[0]
        else:  # Combined snapshots keep only the latest time and the common profile, scheduler and firmware.
            times = [spec["time"] for spec in self._headers if spec.get("time")]
            header = {"time": max(times)} if times else {}
            profiles = sorted(set(map(_get_profile, self._headers)) - {""})
            if len(profiles) > 1:
                raise CommandError(f"snapshots of different profiles cannot be combined: {', '.join(profiles)}")
            if profiles:
                header["profile"] = profiles[0]
            schedulers = {str(spec["scheduler"]) for spec in self._headers if "scheduler" in spec}
            if len(schedulers) == 1:
                header["scheduler"] = schedulers.pop()
            firmwares = {str(spec.get("firmware", BASELINE.name)) for spec in self._headers if _get_profile(spec)}
            if len(firmwares) > 1:
                raise CommandError(
                    f"snapshots of different firmwares cannot be combined: {', '.join(sorted(firmwares))}"
                )
            if firmwares - {BASELINE.name}:
                header["firmware"] = firmwares.pop()
        lines = [line for line, _ in entries]
        sources = [source for _, source in entries]
        return SnapshotContents(
            lines,
            sources,
            header,
            metadata=self._metadata,
            warnings=self._warnings,
            left_out=self._left_out,
        )

    def _parse_lines(self, lines: Sequence[bytes], display_name: str) -> None:
        kinds = _KindCache()
        for number, line in enumerate(check_headroom(lines), 1):
            if not line or line.isspace():
                continue
            source = SourceLocation(display_name, number)
            type_meta = _TYPE_META_PATTERN.match(line)
            kind = kinds[type_meta[2]] if type_meta is not None else ""
            if kind:
                self._add_line(line, kind, source)
                continue
            try:
                value = orjson.loads(line)
            except orjson.JSONDecodeError as error:
                self.problems.append(f"{source}: invalid JSON: {error}")
            else:
                self._add_value(value, source)

    def _parse_documents(self, data: bytes, display_name: str) -> None:
        if not is_snapshot(data):
            data, self._large_lists = extract_large_lists(data)
            check_estimate(data)
        number = 0
        for number, document in enumerate(parse_documents(data.decode(), limit_size=False), 1):
            source = SourceLocation(display_name, document=number)
            self._warnings += [f"{source}: {text}" for text in document.warnings]
            if document.error_message:
                self.problems.append(f"{source}: {document.error_message}")
            else:
                self._add_value(document.value, source)
        if not number:
            self.problems.append(f"{display_name}: the file is empty")
        if self._large_lists and not self.problems:
            raise InputError("it has many items, but no `kind: List`; it may have been cut off")

    def _check_room(self, count: int) -> None:
        """Raise InputError if an export would have too many objects with `count` more."""
        if not self._headers and self._count_objects() + len(self.problems) + count > MAX_EXPORTED_OBJECTS:
            raise InputError(f"it has more than the limit of {MAX_EXPORTED_OBJECTS:,} objects")

    def _add_value(self, value: Any, source: SourceLocation) -> None:
        self._check_room(1)
        if not isinstance(value, dict):
            self.problems.append(f"{source}: expected an object")
            return
        kind = value.get("kind")
        api_version = value.get("apiVersion")
        if kind == _HEADER_KIND and api_version == sim.API_VERSION:
            self._add_header(value, source)
        elif isinstance(kind, str) and is_list(value):
            self._add_list(value, kind, source)
        else:
            try:
                # orjson's result keeps its whole buffer, which is at least 4 KiB and up to eight times the content.
                self._add_line(bytes(memoryview(orjson.dumps(value))), kind if isinstance(kind, str) else "", source)
            except (orjson.JSONEncodeError, RecursionError) as error:
                self.problems.append(f"{source}: {error}")

    def _add_header(self, value: JsonObject, source: SourceLocation) -> None:
        spec = value["spec"] if isinstance(value.get("spec"), dict) else {}
        if not isinstance(spec.get("objects"), int | None):
            self.problems.append(f"{source}: spec.objects must be an integer; correct it, or delete the field")
        self._headers.append(spec)
        self._metadata = value.get("metadata") or {}
        if isinstance(spec.get("leftOut"), list):
            self._left_out += [f"{source.file}: {message}" for message in spec["leftOut"]]

    def _add_list(self, value: JsonObject, kind: str, source: SourceLocation) -> None:
        items = value.get("items")
        if not isinstance(items, list | None):
            self.problems.append(f"{source}: items: must be an array")
            return
        if items and isinstance(items[0], str):
            items = self._large_lists.pop(items[0], items)
        self._check_room(len(items or ()))
        implied = {"apiVersion": value.get("apiVersion"), "kind": kind.removesuffix("List")} if kind != "List" else {}
        for number, item in enumerate(items or ()):
            typed = {**implied, **item} if isinstance(item, dict) else item
            self._add_value(typed, SourceLocation(source.file, source.line, source.document, number))

    def _add_line(self, line: bytes, kind: str, source: SourceLocation) -> None:
        (self._crds if kind == CRD_KIND else self._objects).append((line, source))


def _describe_loss(headers: Sequence[JsonObject], found: int, *, is_unfinished: bool) -> str | None:
    """Return what a snapshot with `found` whole objects has lost, and how to use the rest."""
    saved = sum(spec.get("objects") or 0 for spec in headers)
    if found < saved:
        return (
            f"it has {found} of {saved} saved objects; to use the rest, or a file that you filtered on purpose, delete "
            "only the field `objects` from its header" + (", and the unfinished last object" if is_unfinished else "")
        )
    if is_unfinished:
        return "its last object is unfinished; to use the rest, delete that object"
    # Every cluster has objects, so the file may have been cut off before its count.
    return None if found else "it has no objects"


def _has_unfinished_line(lines: Sequence[bytes]) -> bool:
    """Return whether the lines are a snapshot that was cut off inside the last one."""
    if not is_snapshot(lines[0]):
        return False
    try:
        orjson.loads(next(check_headroom(lines[-1:])))
    except orjson.JSONDecodeError:
        return bool(lines[-1].strip())
    return False


def _has_unfinished_document(data: bytes) -> bool:
    """Return whether YAML is a snapshot that was cut off inside its last document.

    The beginning of an object is often valid YAML, and could be loaded with some of its fields missing.
    """
    starts = data.count(b"\n---")
    # A file whose end markers an editor has removed can only be checked by its count.
    lacks_last_marker = 0 < starts == data.count(b"\n" + YAML_DOCUMENT_END)
    count = _COUNT_PATTERN.match(data)
    was_appended = count is not None and starts > int(count[1])
    return is_snapshot(data) and lacks_last_marker and not was_appended


def _split_json_lines(data: bytes) -> list[bytes] | None:
    """Split data that has one JSON object on each line, whose lines need no parsing. Return None for any other."""
    first_line = BytesIO(data).readline(MAX_FILE_BYTES)  # A longer line is a list, and is parsed as a document.
    if not first_line.startswith(b"{"):
        return None
    check_estimate(first_line)
    try:
        orjson.loads(first_line)
    except orjson.JSONDecodeError:
        return None
    lines = data.split(b"\n")
    return lines if all(line.startswith(b"{") or not line.strip() for line in lines) else None
