"""One object of a snapshot: whether it can be stored, and in which form.

Admission, most validation and everything that changes a new object are left out: what a snapshot holds was accepted
once, and is to be again what it was.  What must hold for the store and for the loops is looked at: that the object is
of a type that is served and fits its schema, its metadata is valid, and it has what everybody takes for granted.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from sys import intern
from typing import Any, NamedTuple

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.meta import field_reader, object_key
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.serializer import field_validation, jsontext
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.validation.meta import validate_metadata
from kube32_sim.apis import conversion
from kube32_sim.apis.apiextensions.decoding import decode_custom
from kube32_sim.apis.apiextensions.naming import CRD_RESOURCE
from kube32_sim.options import DEFAULT_LIMITS
from kube32_sim.storage.objects import NO_LABELS, EncodedObject, encode_object

GroupVersionKind = tuple[str, str, str]

_POD_SPEC_PATH, _TEMPLATE_SPEC_PATH = ("spec",), ("spec", "template", "spec")
_SPEC_PATH_BY_KIND: Mapping[tuple[str, str], tuple[str, ...]] = {
    ("", "Pod"): _POD_SPEC_PATH,
    ("", "ReplicationController"): _TEMPLATE_SPEC_PATH,
    **{("apps", kind): _TEMPLATE_SPEC_PATH for kind in ("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet")},
    ("batch", "Job"): _TEMPLATE_SPEC_PATH,
    ("batch", "CronJob"): ("spec", "jobTemplate", "spec", "template", "spec"),
}
"""Where containers are: without any, or without names, nobody knows what to do with a pod."""
_MAX_ERRORS = 20
"""Problems of one object that are told."""


MAX_INTERNED_LABELS, MAX_INTERNED_SETS = 16, 4096
"""Of an object whose labels others may have; and sets of labels that are known."""


class ValidatedObject(NamedTuple):
    """An object as it is going to be stored, but for what follows from others.

    raw: its JSON without apiVersion, kind and resourceVersion.  line: where it stood in the snapshot, from 0.
    owners: their uids.  encoded: it can be stored like that, where nothing follows from others.
    """

    resource_type: ResourceType
    key: str
    uid: str
    raw: bytes
    line: int
    owners: tuple[str, ...] = ()
    encoded: EncodedObject | None = None

    @property
    def title(self) -> str:
        return f"{self.resource_type.kind} {self.key}"


class InvalidObjectError(Exception):
    """What keeps an object from being stored: failures whose fields are its own."""

    def __init__(self, failures: list[FieldError]) -> None:
        super().__init__("; ".join(map(str, failures)))
        self.failures = failures


class SkippedObjectError(Exception):
    """An object that is not stored, and no problem.  what: of which kind it is; why: so that it is told once a kind."""

    def __init__(self, what: str, reason: str) -> None:
        super().__init__(f"{what}: {reason}")
        self.kind = what
        self.why = reason


@dataclass(slots=True)
class ImportValidator:
    """Of one load.  now: RFC 3339, for what has no time.  computed: types that follow from others."""

    table: ResourceTable
    cluster: ObjectReader
    now: str
    computed: frozenset[GroupResource] = frozenset()
    max_bytes: int = DEFAULT_LIMITS.max_object_bytes
    custom: dict[GroupVersionKind, ResourceType] = field(default_factory=dict)
    """Rows of the definitions in the snapshot itself, which are served only when it is stored."""
    _types: dict[tuple[str, str], ResourceType] = field(default_factory=dict)
    """Those that were found, by apiVersion and kind."""
    _readers: dict[GroupResource, Callable[[JsonObject], tuple[str, ...]]] = field(default_factory=dict)
    """Of the selectable fields."""
    _interned_labels: dict[tuple[tuple[str, str], ...], dict[str, str]] = field(default_factory=dict)
    unknown: dict[str, int] = field(default_factory=dict)
    """Fields that a kind does not have, and how often they occurred; they are not stored."""

    def validate(self, data: bytes, line: int) -> tuple[ValidatedObject, JsonObject]:
        """(what is stored, the same decoded) of a line of JSON; raises Problem and SkippedObjectError."""
        try:
            value = jsontext.loads(data)
        except jsontext.JsonError as error:
            raise InvalidObjectError([FieldError("FieldValueInvalid", "", str(error))]) from None
        api_version, kind = _parse_type_meta(value)
        resource_type = self._get_type(api_version, kind)
        del value["apiVersion"], value["kind"]
        obj = self._decode(value, kind, resource_type)
        metadata = obj.setdefault("metadata", {})
        metadata.pop("resourceVersion", None)
        metadata.pop("selfLink", None)
        if not resource_type.namespaced:
            metadata.pop("namespace", None)
        metadata.setdefault("creationTimestamp", self.now)
        resource_type.strategy.default(obj)
        self._check(obj, metadata, resource_type)
        if resource_type.group_resource == CRD_RESOURCE:
            self._register_crd(obj)
        stored = (
            self.table.by_group_resource(resource_type.group_resource)
            if resource_type.custom is None
            else resource_type
        )
        try:
            labels = self._intern_labels(metadata.get("labels"))
            encoded = encode_object(obj, labels, self._values(stored, obj), jsontext.check_limits)
        except jsontext.JsonError as error:
            raise InvalidObjectError([FieldError("FieldValueInvalid", "", str(error))]) from None
        raw = encoded.content
        if len(raw) > self.max_bytes:
            reason = f"the object has {len(raw)} bytes, more than {self.max_bytes} (--max-object-bytes)"
            raise InvalidObjectError([FieldError("FieldValueTooLong", "", reason)])
        key = object_key(resource_type, metadata.get("namespace", ""), metadata["name"])
        whole = (
            encoded if resource_type.custom is None else None
        )  # of a custom type others say which fields can be selected
        return ValidatedObject(stored, key, encoded.uid, raw, line, encoded.owners, whole), obj

    def _values(self, resource_type: ResourceType, obj: JsonObject) -> tuple[str, ...]:
        read = self._readers.get(resource_type.group_resource)
        if read is None:
            read = self._readers[resource_type.group_resource] = field_reader(resource_type)
        return tuple(map(intern, read(obj)))

    def _intern_labels(self, labels: dict[str, str] | None) -> dict[str, str]:
        """The same ones, in the dict of others that have them too: it is kept for each object."""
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
        known = (group, version, kind)
        resource_type = self.custom.get(known) or self.table.by_kind(*known)
        if resource_type is None:
            others = [
                resource_type.version
                for resource_type in self.table.resource_types(group)
                if resource_type.kind == kind
            ]
            more = f", only in {' and '.join(others)}" if others else ""
            raise SkippedObjectError(f"{kind} ({api_version})", f"the simulator does not serve this type{more}")
        if not resource_type.stored:
            raise SkippedObjectError(f"{kind} ({api_version})", "nothing of this type is stored")
        if resource_type.group_resource in self.computed:
            raise SkippedObjectError(f"{kind} ({api_version})", "they are computed from Services and Pods")
        return resource_type

    def _decode(self, value: JsonObject, kind: str, resource_type: ResourceType) -> JsonObject:
        try:
            if resource_type.schema:
                obj, unknown = decode_value(value, resource_type.schema)
            else:
                obj, unknown = decode_custom(value, kind, resource_type)
        except DecodeError as error:
            raise InvalidObjectError(
                [FieldError("FieldValueInvalid", "", f"{_display_name(kind, value)}: {error}")]
            ) from None
        except errors.ApiError as error:
            raise InvalidObjectError(
                [FieldError("FieldValueInvalid", "", f"{_display_name(kind, value)}: {error.message}")]
            ) from None
        for path in unknown:
            told = f"{resource_type.kind} ({resource_type.api_version}): {field_validation.unknown_field(path)}"
            self.unknown[told] = self.unknown.get(told, 0) + 1
        return conversion.to_storage_version(resource_type, obj)

    def _check(self, obj: JsonObject, metadata: JsonObject, resource_type: ResourceType) -> None:
        """What the store and the loops take for granted."""
        failures = validate_metadata(metadata, resource_type)
        path = _SPEC_PATH_BY_KIND.get((resource_type.group, resource_type.kind))
        if path is not None:
            failures += _validate_containers(obj, path)
        if resource_type.group_resource == CRD_RESOURCE and not failures:
            context = WriteContext(resource_type, "", metadata["name"], self.now, self.cluster)
            failures = errors.collect_field_errors(lambda: resource_type.strategy.validate(obj, context))
        if failures:
            raise InvalidObjectError(failures[:_MAX_ERRORS])

    def _register_crd(self, crd: JsonObject) -> None:
        from kube32_sim.apis.apiextensions.resource_types import build_resource_types  # with all that knows schemas
        from kube32_sim.apis.apiextensions.version import CustomType

        for resource_type in build_resource_types(crd, CustomType(crd["metadata"]["name"])):
            self.custom[resource_type.group, resource_type.version, resource_type.kind] = resource_type
            self._types.pop((resource_type.api_version, resource_type.kind), None)


def _parse_type_meta(value: Any) -> tuple[str, str]:
    if not isinstance(value, dict):
        raise InvalidObjectError([FieldError("FieldValueInvalid", "", "it is no object")])
    api_version, kind = value.get("apiVersion"), value.get("kind")
    named = isinstance(api_version, str) and isinstance(kind, str) and api_version and kind
    if named and isinstance(value.get("metadata"), dict):
        return str(api_version), str(kind)
    failures = [errors.required(name) for name in ("apiVersion", "kind") if not value.get(name)]
    failures += [
        errors.invalid_value(name, value[name], "must be a string")
        for name in ("apiVersion", "kind")
        if value.get(name) and not isinstance(value[name], str)
    ]
    metadata = value.get("metadata")
    if metadata is not None and not isinstance(metadata, dict):
        failures.append(errors.invalid_value("metadata", metadata, "must be an object"))
    if failures:
        raise InvalidObjectError(failures)
    return value["apiVersion"], value["kind"]


def _display_name(kind: str, value: JsonObject) -> str:
    """What an object that cannot be decoded is called, as far as it says."""
    metadata = value.get("metadata") or {}
    names = [metadata[name] for name in ("namespace", "name") if isinstance(metadata.get(name), str)]
    return f"{kind} {'/'.join(names)}"


def _validate_containers(obj: JsonObject, path: tuple[str, ...]) -> list[FieldError]:
    spec: Any = obj
    for name in path:
        spec = spec.get(name) or {}
    containers = spec.get("containers") or ()
    where = f"{'.'.join(path)}.containers"
    if not containers:
        return [errors.required(where)]
    unnamed = (number for number, container in enumerate(containers) if not container.get("name"))
    return [errors.required(f"{where}[{number}].name") for number in unnamed]
