"""Read recording files, which are in JSON Lines format.

A file has a `Recording` header, the initial state as a snapshot, audit events and `PlacementStep` objects in order, and
a `RecordingEnd`. A real cluster's audit log, which contains only events, is also accepted.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time
from kube32_sim.apis.sim import API_VERSION
from kube32_sim.features.replay import audit, history
from kube32_sim.features.replay.audit import AuditEntry
from kube32_sim.features.replay.history import PlacementStep
from kube32_sim.features.snapshot.files import STDIO, read_file
from kube32_sim.features.snapshot.reader import SnapshotContents, SourceLocation
from kube32_sim.options import CommandError

RECORDING_KIND = "Recording"
STEP_KIND = "PlacementStep"
END_KIND = "RecordingEnd"
MAX_ERRORS = 20


@dataclass(slots=True)
class Recording:
    """The contents of a recording file.

    Attributes:
        options: The recorded server's options, by `ServeOptions` field name.
        state: The initial cluster state.
        entries: Write requests in time order.
        start, end: Unix times on the recorded cluster's clock.
        lost: Number of lines that the server dropped because the recorder fell behind.
    """

    options: Mapping[str, str] = field(default_factory=dict)
    state: SnapshotContents = field(default_factory=SnapshotContents)
    entries: list[AuditEntry] = field(default_factory=list)
    steps: list[PlacementStep] = field(default_factory=list)
    start: float = 0.0
    end: float = 0.0
    lost: int = 0

    @property
    def is_audit_log(self) -> bool:
        """Whether the file is a plain audit log, which has no placement history."""
        return not self.options


def read_recording(file: str) -> Recording:
    """Read a recording or an audit log. Raise CommandError if the file is unreadable or invalid."""
    filename = "stdin" if file == STDIO else file
    parser = _RecordingParser(filename)
    for number, line in enumerate(read_file(file).split(b"\n"), 1):
        if line.strip():
            parser.parse_line(number, line)
    if parser.non_json_lines == parser.lines > 1:
        raise CommandError(f"{filename}: not a recording or an audit log: no line is valid JSON")
    if parser.problems:
        omitted = len(parser.problems) - MAX_ERRORS
        messages = [*parser.problems[:MAX_ERRORS], *([f"and {omitted} more"] if omitted > 0 else [])]
        raise CommandError("\n".join(messages))
    return parser.build_recording()


def read_steps(file: str) -> Sequence[PlacementStep]:
    """Read the placement history from a recording or from the output of `replay --write-golden`."""
    return read_recording(file).steps


class _RecordingParser:
    def __init__(self, filename: str) -> None:
        self.problems: list[str] = []
        self.lines = self.non_json_lines = 0
        self._filename = filename
        self._recording = Recording()
        self._definitions: list[tuple[bytes, SourceLocation]] = []
        self._objects: list[tuple[bytes, SourceLocation]] = []

    def parse_line(self, number: int, line: bytes) -> None:
        location = f"{self._filename}, line {number}"
        self.lines += 1
        try:
            obj = orjson.loads(line)
        except orjson.JSONDecodeError as error:
            self.non_json_lines += 1
            self.problems.append(f"{location}: invalid JSON: {error}")
            return
        if not isinstance(obj, dict):
            self.problems.append(f"{location}: expected a JSON object")
            return
        try:
            self._add_object(obj, line, SourceLocation(self._filename, number))
        except ValueError as error:
            self.problems.append(f"{location}: {error}")

    def _add_object(self, obj: JsonObject, line: bytes, source: SourceLocation) -> None:
        kind = obj.get("kind")
        spec = obj.get("spec")
        if obj.get("apiVersion") == audit.API_VERSION:
            self._add_event(obj)
        elif obj.get("apiVersion") == API_VERSION and kind in (RECORDING_KIND, STEP_KIND, END_KIND, "Snapshot"):
            if not isinstance(spec, dict):
                raise ValueError("spec: must be an object")
            self._add_sim_object(str(kind), spec)
        else:
            target = self._definitions if kind == "CustomResourceDefinition" else self._objects
            target.append((line, source))

    def _add_event(self, obj: JsonObject) -> None:
        if obj.get("kind") == "EventList":
            raise ValueError("kind: EventList is not supported; write one Event per line (jq -c '.items[]')")
        entry = audit.from_json(obj)
        if entry is not None:
            self._recording.entries.append(entry)

    def _add_sim_object(self, kind: str, spec: JsonObject) -> None:
        recording = self._recording
        if kind == RECORDING_KIND:
            options = spec.get("options") or {}
            recording.options = {str(name): str(value) for name, value in options.items()}
            recording.start = _parse_time_field(spec, "begin")
        elif kind == STEP_KIND:
            recording.steps.append(history.parse_step(spec))
        elif kind == END_KIND:
            recording.end = _parse_time_field(spec, "end")
            recording.lost = int(spec.get("lost") or 0)
        else:
            recording.state.header = spec

    def build_recording(self) -> Recording:
        recording = self._recording
        objects = self._definitions + self._objects
        recording.state.lines = [line for line, _ in objects]
        recording.state.sources = [source for _, source in objects]
        recording.entries.sort(key=lambda entry: entry.time)
        times = [entry.time for entry in recording.entries]
        recording.start = recording.start or (times[0] if times else 0.0)
        recording.end = max([recording.end, recording.start, *times[-1:]])
        return recording


def _parse_time_field(spec: JsonObject, name: str) -> float:
    text = spec.get(name)
    try:
        return parse_time(str(text))
    except ValueError:
        raise ValueError(f"spec.{name}: {text!r} is not a valid RFC 3339 time") from None


def encode_step(step: PlacementStep) -> JsonObject:
    return {"apiVersion": API_VERSION, "kind": STEP_KIND, "spec": step.to_json()}
