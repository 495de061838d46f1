"""Validate the parts of a snapshot, and collect their objects until they can be stored."""

import zlib
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.features.boards.releases import Detection, detect_from_nodes
from kube32_sim.features.snapshot.importer.conversion import WorkloadConverter
from kube32_sim.features.snapshot.importer.transaction import MAX_REPORTED
from kube32_sim.features.snapshot.importer.validation import (
    COMPUTED_REASON,
    ImportValidator,
    InvalidObjectError,
    SkippedObjectError,
    ValidatedObject,
)
from kube32_sim.features.snapshot.importer.webhooks import block_external_conversions, find_external_webhooks


@dataclass(frozen=True, slots=True, kw_only=True)
class StagedSnapshot:
    """A snapshot whose parts are all valid.

    Attributes:
        digest: A checksum of the objects.
        release: The release of kube32 that its Nodes show.
        notes: What was skipped or dropped.
        has_losses: That includes more than the objects that the server computes by itself.
        lacks_webhooks: It includes a webhook configuration.
    """

    objects: list[ValidatedObject]
    converter: WorkloadConverter
    digest: int
    release: Detection | None
    notes: Sequence[str]
    has_losses: bool
    lacks_webhooks: bool


@dataclass(slots=True)
class ImportSession:
    """The staged state of one import. Once `failed` is set, further parts are only validated."""

    validator: ImportValidator
    converter: WorkloadConverter
    objects: list[ValidatedObject] = field(default_factory=list)
    lines: int = 0
    parts: int = 0
    failed: bool = False
    staging: bool = False  # a part is being validated, or its request was cancelled during validation
    digest: int = 0
    keys: set[tuple[GroupResource, str]] = field(default_factory=set)
    uids: set[str] = field(default_factory=set)
    skipped: Counter[tuple[str, str]] = field(default_factory=Counter)
    cancel_timer: Callable[[], object] = lambda: None

    def add_part(self, data: bytes) -> list[FieldError]:
        """Validate and stage one part of a snapshot, and return its field errors.

        Error paths start with `spec.lines[N]`, where N counts the objects of all parts. Any error discards the staged
        objects.
        """
        field_errors: list[FieldError] = []
        for line in data.split(b"\n"):
            if not line.strip():
                continue
            number = self.lines
            self.lines = self.lines + 1
            try:
                validated, obj = self.validator.validate(line, number)
                self._add_object(validated, obj)
            except SkippedObjectError as skipped:
                self.skipped[skipped.kind, skipped.reason] += 1
            except InvalidObjectError as invalid:
                field_errors += [_with_line_path(number, field_error) for field_error in invalid.field_errors]
        if field_errors:
            self.failed = True
            self.objects = []
        return field_errors

    def _add_object(self, validated: ValidatedObject, obj: JsonObject) -> None:
        identity = (validated.resource_type.group_resource, validated.key)
        if identity in self.keys:
            raise InvalidObjectError(
                [FieldError("FieldValueDuplicate", "metadata.name", f"{validated.display_name} appears more than once")]
            )
        if validated.uid and validated.uid in self.uids:
            raise InvalidObjectError([errors.duplicate("metadata.uid", validated.uid)])
        self.keys.add(identity)
        self.uids.add(validated.uid)
        self.converter.observe(validated.resource_type, obj)
        if not self.failed:
            self.objects.append(validated)
            self.digest = zlib.crc32(validated.raw, self.digest)

    def finish(self) -> StagedSnapshot:
        """Call this after the last part, because a webhook's Service can be in any of them."""
        reasons = find_external_webhooks(self.objects)
        self.skipped.update((obj.display_name, reasons[obj.line]) for obj in self.objects if obj.line in reasons)
        objects = [obj for obj in self.objects if obj.line not in reasons]
        self.objects = []  # The import frees each object once it is stored.
        conversion_notes = block_external_conversions(objects, self.validator.cluster)
        nodes = [orjson.loads(obj.raw) for obj in objects if obj.resource_type.group_resource == NODES]
        has_skipped = any(reason != COMPUTED_REASON for _, reason in self.skipped)
        has_changed = conversion_notes or self.validator.unknown_fields or self.validator.malformed_annotations
        return StagedSnapshot(
            objects=objects,
            converter=self.converter,
            digest=self.digest,
            release=detect_from_nodes(nodes),
            notes=self._build_notes() + conversion_notes + self.validator.malformed_annotations,
            has_losses=has_skipped or bool(has_changed),
            lacks_webhooks=bool(reasons),
        )

    def _build_notes(self) -> list[str]:
        notes = [
            f"{kind}: skipped {pluralize(count, 'object')} because {reason}"
            for (kind, reason), count in self.skipped.items()
        ]
        unknown = self.validator.unknown_fields
        notes += [
            f"{warning} was dropped from {pluralize(count, 'object')}"
            for warning, count in list(unknown.items())[:MAX_REPORTED]
        ]
        if len(unknown) > MAX_REPORTED:
            notes.append(f"{len(unknown) - MAX_REPORTED} other unknown fields were dropped")
        return notes


def _with_line_path(number: int, field_error: FieldError) -> FieldError:
    path = f"spec.lines[{number}]" + (f".{field_error.field}" if field_error.field else "")
    return FieldError(field_error.reason, path, field_error.message)
