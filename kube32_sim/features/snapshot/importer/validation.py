"""Validate and encode the objects of a snapshot.

The source cluster already accepted these objects, so admission and most validation are skipped. Only the invariants of
the store and controllers are checked: a served type, the schema, valid metadata, and `check_invariants`.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from difflib import get_close_matches
from itertools import islice
from sys import intern
from typing import Any, NamedTuple

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.group_resources import BLOBS, CONTAINER_BEHAVIORS, CRDS, NODES
from kube32_sim.apimachinery.leniency import run_validation
from kube32_sim.apimachinery.meta import build_field_reader, get_storage_key
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.serializer import field_validation, jsontext
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.validation.meta import validate_metadata
from kube32_sim.apis import conversion
from kube32_sim.apis.apiextensions.decoding import decode_custom_resource
from kube32_sim.apis.unknown_kinds import is_custom_group, is_meant_as_node
from kube32_sim.apiserver.admission.plugins import board_annotations
from kube32_sim.features.boards import workload_counts
from kube32_sim.features.snapshot.invariants import check_invariants
from kube32_sim.options import DEFAULT_LIMITS, KUBE32_TRAITS, Traits
from kube32_sim.storage.objects import NO_LABELS, EncodedObject, encode_object

GroupVersionKind = tuple[str, str, str]

_MAX_ERRORS = 20  # reported per object


MAX_INTERNED_LABELS, MAX_INTERNED_SETS = 16, 4096  # labels per interned set; number of interned sets


class ValidatedObject(NamedTuple):
    """A validated object whose references to other objects are not yet resolved.

    Attributes:
        raw: The object's JSON without apiVersion, kind and resourceVersion.
        line: Zero-based position in the snapshot.
        owners: UIDs of the object's owners.
        encoded: The storage form, usable if the import changes nothing. None for custom resources.
    """

    resource_type: ResourceType
    key: str
    uid: str
    raw: bytes
    line: int
    owners: tuple[str, ...] = ()
    encoded: EncodedObject | None = None

    @property
    def display_name(self) -> str:
        return f"{self.resource_type.kind} {self.key}"


class InvalidObjectError(Exception):
    """An object failed validation. The paths in `field_errors` are relative to the object."""

    def __init__(self, field_errors: list[FieldError]) -> None:
        super().__init__("; ".join(map(str, field_errors)))
        self.field_errors = field_errors


COMPUTED_REASON = "this type is computed from Services and Pods"


class SkippedObjectError(Exception):
    """An object is not imported. The import continues and reports a count for each kind."""

    def __init__(self, kind: str, reason: str) -> None:
        super().__init__(f"{kind}: {reason}")
        self.kind = kind
        self.reason = reason


@dataclass(slots=True)
class ImportValidator:
    """Validator for the objects of one snapshot import.

    Attributes:
        now: The creationTimestamp for objects that have none.
        computed: Resources that the server derives from others. Their objects are skipped.
    """

    table: ResourceTable
    cluster: ObjectReader
    now: str
    computed: frozenset[GroupResource] = frozenset()
    max_bytes: int = DEFAULT_LIMITS.max_object_bytes
    traits: Traits = KUBE32_TRAITS
    custom: dict[GroupVersionKind, ResourceType] = field(default_factory=dict)
    """Resource types of the snapshot's own CRDs, which are not served yet."""
    _types: dict[tuple[str, str], ResourceType] = field(default_factory=dict)  # cache by (apiVersion, kind)
    _field_readers: dict[GroupResource, Callable[[JsonObject], tuple[str, ...]]] = field(default_factory=dict)
    _interned_labels: dict[tuple[tuple[str, str], ...], dict[str, str]] = field(default_factory=dict)
    unknown_fields: dict[str, int] = field(default_factory=dict)  # occurrences of each dropped unknown field
    malformed_annotations: list[str] = field(default_factory=list)
    """The first errors in pin annotations and inline modules. Real kube32 stores these, so they do not stop a load."""

    def validate(self, data: bytes, line: int) -> tuple[ValidatedObject, JsonObject]:
        """Validate one JSON line of a snapshot, and return the `ValidatedObject` and the decoded object.

        Raises:
            InvalidObjectError: The object is invalid.
            SkippedObjectError: Objects of this type are not imported, or this one would call another server.
        """
        try:
            value = jsontext.loads(data)
        except jsontext.JsonError as error:
            raise InvalidObjectError([FieldError("FieldValueInvalid", "", str(error))]) from None
        api_version, kind = _parse_type_meta(value)
        try:
            resource_type = self._get_type(api_version, kind)
        except SkippedObjectError:
            self._reject_mistyped_kind(value, api_version, kind)
            raise
        del value["apiVersion"], value["kind"]
        obj = self._decode(value, kind, resource_type)
        _restore_written_fields(obj, value, resource_type)
        self._complete_metadata(obj, resource_type)
        resource_type.strategy.set_defaults(obj)
        if resource_type.custom is not None:
            obj = resource_type.custom.to_storage(obj)
        metadata = obj["metadata"]
        self._check_invariants(obj, metadata, resource_type)
        if resource_type.group_resource == CRDS:
            self._register_crd(obj)
        if resource_type.custom is not None:
            obj = resource_type.custom.with_version_marker(obj)
        storage_type = (
            self.table.get_by_group_resource(resource_type.group_resource)
            if resource_type.custom is None
            else resource_type
        )
        encoded = self._encode(obj, storage_type)
        key = get_storage_key(resource_type, metadata.get("namespace", ""), metadata["name"])
        if self.table.serves(BLOBS) and len(self.malformed_annotations) < _MAX_ERRORS:
            found = islice(board_annotations.find_errors(resource_type.group_resource, obj), _MAX_ERRORS)
            self.malformed_annotations += [f"{kind} {key}: {error}" for error in found]
        # The selectable fields of a custom resource depend on the CRD that ends up being served.
        reusable = encoded if resource_type.custom is None else None
        return ValidatedObject(storage_type, key, encoded.uid, encoded.content, line, encoded.owners, reusable), obj

    def _complete_metadata(self, obj: JsonObject, resource_type: ResourceType) -> None:
        metadata = obj.setdefault("metadata", {})
        metadata.pop("resourceVersion", None)
        metadata.pop("selfLink", None)
        if resource_type.namespaced:
            metadata["namespace"] = metadata.get("namespace") or "default"
        else:
            metadata.pop("namespace", None)
        metadata.setdefault("creationTimestamp", self.now)

    def _encode(self, obj: JsonObject, storage_type: ResourceType) -> EncodedObject:
        try:
            labels = self._intern_labels(obj["metadata"].get("labels"))
            encoded = encode_object(
                obj, labels, self._read_selectable_values(storage_type, obj), jsontext.encode_within_limits
            )
        except jsontext.JsonError as error:
            raise InvalidObjectError([FieldError("FieldValueInvalid", "", str(error))]) from None
        size = len(encoded.content)
        if size > self.max_bytes:
            reason = f"the object is {size} bytes, which exceeds the limit of {self.max_bytes} (--max-object-bytes)"
            raise InvalidObjectError([FieldError("FieldValueTooLong", "", reason)])
        return encoded

    def _read_selectable_values(self, resource_type: ResourceType, obj: JsonObject) -> tuple[str, ...]:
        read = self._field_readers.get(resource_type.group_resource)
        if read is None:
            read = self._field_readers[resource_type.group_resource] = build_field_reader(resource_type)
        return tuple(map(intern, read(obj)))

    def _intern_labels(self, labels: dict[str, str] | None) -> dict[str, str]:
        """Return the labels as a dict that may be shared with other objects, to save memory."""
        if not labels or len(labels) > MAX_INTERNED_LABELS:
            return labels or NO_LABELS
        if len(self._interned_labels) > MAX_INTERNED_SETS:
            self._interned_labels.clear()
        return self._interned_labels.setdefault(tuple(labels.items()), labels)

    def _get_type(self, api_version: str, kind: str) -> ResourceType:
        resource_type = self._types.get((api_version, kind))
        if resource_type is None:
            resource_type = self._types[api_version, kind] = self._resolve_type(api_version, kind)
        return resource_type

    def _resolve_type(self, api_version: str, kind: str) -> ResourceType:
        group, _, version = api_version.rpartition("/")
        gvk = (group, version, kind)
        resource_type = self.custom.get(gvk) or self.table.get_by_kind(*gvk)
        if resource_type is None:
            versions = [served.version for served in self.table.list_resource_types(group) if served.kind == kind]
            hint = f" in this API version, only in {' and '.join(versions)}" if versions else ""
            raise SkippedObjectError(f"{kind} ({api_version})", f"the simulator does not serve this type{hint}")
        if not resource_type.is_stored:
            raise SkippedObjectError(f"{kind} ({api_version})", "objects of this type are not persisted")
        if resource_type.group_resource in self.computed:
            raise SkippedObjectError(f"{kind} ({api_version})", COMPUTED_REASON)
        return resource_type

    def _reject_mistyped_kind(self, value: JsonObject, api_version: str, kind: str) -> None:
        """Raise InvalidObjectError if an object would be skipped for a typo, and so be missing from the cluster."""
        group = api_version.rpartition("/")[0]
        if is_meant_as_node(group, kind, value):
            meant = self.table.get_by_group_resource(NODES)
        elif "uid" in (value.get("metadata") or {}) or is_custom_group(group):
            return  # Some server knows this kind.
        else:
            served = {each.kind.lower(): each for each in self.table.list_resource_types(group) if each.is_stored}
            matches = get_close_matches(kind.lower(), served, n=1, cutoff=0.8)
            if not matches or served[matches[0]].kind == kind:
                return
            meant = served[matches[0]]
        hint = f"did you mean {meant.kind} in {meant.api_version}?"
        message = f'no matches for kind "{kind}" in version "{api_version}"; {hint}'
        raise InvalidObjectError([FieldError("FieldValueNotSupported", "kind", message)])

    def _decode(self, value: JsonObject, kind: str, resource_type: ResourceType) -> JsonObject:
        try:
            if resource_type.schema:
                obj, unknown = decode_value(value, resource_type.schema, lenient=resource_type.lenient)
            else:
                obj, unknown = decode_custom_resource(value, kind, resource_type)
        except (DecodeError, errors.ApiError) as error:
            raise InvalidObjectError(
                [FieldError("FieldValueInvalid", "", f"{_format_display_name(kind, value)}: {error}")]
            ) from None
        for path in unknown:
            warning = (
                f"{resource_type.kind} ({resource_type.api_version}): {field_validation.format_unknown_field(path)}"
            )
            self.unknown_fields[warning] = self.unknown_fields.get(warning, 0) + 1
        return conversion.to_storage_version(resource_type, obj)

    def _check_invariants(self, obj: JsonObject, metadata: JsonObject, resource_type: ResourceType) -> None:
        """Check the invariants that the store and the controllers rely on."""
        field_errors = run_validation(lambda: validate_metadata(metadata, resource_type), resource_type.lenient)
        if not field_errors:
            remedy = f"correct {_format_display_name(resource_type.kind, obj)}, or remove it from the file"
            found = check_invariants(obj, resource_type, self.cluster, traits=self.traits)
            field_errors = [FieldError(error.reason, error.field, f"{error.message}; {remedy}") for error in found]
        # The server parses these types as soon as they are stored, so they must be entirely valid.
        if resource_type.group_resource in (CRDS, CONTAINER_BEHAVIORS) and not field_errors:
            context = WriteContext(resource_type, "", metadata["name"], self.now, self.cluster)
            field_errors = run_validation(lambda: resource_type.strategy.validate(obj, context), resource_type.lenient)
        if field_errors:
            raise InvalidObjectError(field_errors[:_MAX_ERRORS])

    def _register_crd(self, crd: JsonObject) -> None:
        from kube32_sim.apis.apiextensions.resource_types import build_resource_types
        from kube32_sim.apis.apiextensions.version import CrdState

        for resource_type in build_resource_types(crd, CrdState(crd["metadata"]["name"])):
            self.custom[resource_type.group, resource_type.version, resource_type.kind] = resource_type
            self._types.pop((resource_type.api_version, resource_type.kind), None)


def _restore_written_fields(obj: JsonObject, value: JsonObject, resource_type: ResourceType) -> None:
    """Undo what decoding `value` into `obj` has added or dropped, where kube32 would keep the object as written."""
    try:
        resource_type.strategy.after_decode(obj, value)
    except errors.ApiError as error:
        causes = (error.details or {}).get("causes", ())
        raise InvalidObjectError([FieldError(c["reason"], c["field"], c["message"]) for c in causes]) from None
    if (zeros := workload_counts.ZEROS.get(resource_type.group_resource)) and value.get("status"):
        saved = {name: zero for name, zero in zeros.items() if value["status"].get(name) == zero}
        obj["status"] = saved | obj["status"]


def _parse_type_meta(value: Any) -> tuple[str, str]:
    if not isinstance(value, dict):
        raise InvalidObjectError([FieldError("FieldValueInvalid", "", "a snapshot item must be a JSON object")])
    api_version = value.get("apiVersion")
    kind = value.get("kind")
    named = isinstance(api_version, str) and isinstance(kind, str) and api_version and kind
    if named and isinstance(value.get("metadata"), dict):
        return str(api_version), str(kind)
    field_errors = [errors.required(name) for name in ("apiVersion", "kind") if not value.get(name)]
    field_errors += [
        errors.invalid_value(name, value[name], "must be a string")
        for name in ("apiVersion", "kind")
        if value.get(name) and not isinstance(value[name], str)
    ]
    metadata = value.get("metadata")
    if metadata is not None and not isinstance(metadata, dict):
        field_errors.append(errors.invalid_value("metadata", metadata, "must be an object"))
    if field_errors:
        raise InvalidObjectError(field_errors)
    return value["apiVersion"], value["kind"]


def _format_display_name(kind: str, value: JsonObject) -> str:
    """Return the kind and name of an object, which may be undecodable, for an error message."""
    metadata = value.get("metadata") or {}
    names = [metadata[name] for name in ("namespace", "name") if isinstance(metadata.get(name), str)]
    return f"{kind} {'/'.join(names)}"
