"""Track managedFields for registry writes, including writes through the scale subresource.

Unless stated otherwise, objects are in their storage version (see `apis.conversion`) and omit apiVersion and kind.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache, lru_cache
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery import errors, schema
from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.managedfields import update
from kube32_sim.apimachinery.managedfields.apply import (
    ApplyConflictError,
    apply_config,
    build_conflict_error,
    exclude_allowed_conflicts,
)
from kube32_sim.apimachinery.managedfields.compare import collect_fields, compare_values, get_child_shape, to_field_set
from kube32_sim.apimachinery.managedfields.entries import (
    BEFORE_FIRST_APPLY,
    ManagedFields,
    Manager,
    VersionedSet,
    decode_managed_fields,
    drop_empty_managers,
    encode_managed_fields,
    is_reset_request,
    sort_fields,
)
from kube32_sim.apimachinery.managedfields.fieldset import (
    EMPTY_SET,
    MEMBER,
    FieldSet,
    Path,
    build_field_element,
    build_set_from_path,
    compute_difference,
    has_path,
    sort_field_set,
)
from kube32_sim.apimachinery.managedfields.shapes import (
    LEAF,
    Shape,
    get_definition_shape,
    get_schemaless_resource_shape,
)
from kube32_sim.apimachinery.managedfields.update import ManagedWrite, reconcile_with_schema, track_create, track_update
from kube32_sim.apimachinery.managedfields.validation import validate_value
from kube32_sim.apimachinery.meta import get_annotations, get_managed_fields, strip_managed_fields
from kube32_sim.apimachinery.redaction import SENSITIVE_KINDS, redact_message
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.schema import OBJECT_META
from kube32_sim.apimachinery.serializer.decode import decode_value
from kube32_sim.apimachinery.serializer.jsontext import try_loads_object
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import ContentCache
from kube32_sim.apis import conversion
from kube32_sim.apis.autoscaling.scale import get_replicas_path

# During a scale write, the Scale gets temporary managedFields listing the owners of the parent's replicas field. Any
# change of ownership is then copied back to the parent.

SCALE_VERSION = "autoscaling/v1"
SCALE_SUBRESOURCE = "scale"


def to_field_path(names: Path) -> Path:
    """Convert a sequence of field names to a FieldsV1 path."""
    return tuple(map(build_field_element, names))


_SCALE_REPLICAS = to_field_path(("spec", "replicas"))


class ScaleVersionConverter:
    """No-op version converter for Scale, which has only one version."""

    def get_shape(self, version: str) -> Shape | None:
        return get_scale_shape() if version == SCALE_VERSION else None

    def convert(self, obj: JsonObject, source: str, target: str) -> JsonObject:
        return obj


def get_scale_shape() -> Shape:
    return get_definition_shape("io.k8s.api.autoscaling.v1.Scale")


def to_scale_owners(owners: ManagedFields, path: Path) -> ManagedFields:
    """Map the owners of the parent's replicas field at `path` to owners of the Scale's replicas field."""
    replicas = build_set_from_path(_SCALE_REPLICAS)
    return {
        _to_scale_manager(manager): VersionedSet(replicas, SCALE_VERSION, ownership.time)
        for manager, ownership in owners.items()
        if has_path(ownership.fields, path)
    }


def _to_scale_manager(manager: Manager) -> Manager:
    return manager._replace(version=manager.version and SCALE_VERSION)


def to_parent_owners(owners: ManagedFields, scale_owners: ManagedFields, version: str, path: Path) -> ManagedFields:
    """Merge a Scale's owners back into those of its parent, whose replicas field is at `path`."""
    replicas = build_set_from_path(path)
    merged: ManagedFields = {}
    # As in upstream, an Apply manager (one without a version) keeps the replicas while it owns any Scale field.
    new = {
        owner: owned
        for owner, owned in scale_owners.items()
        if not owner.version or has_path(owned.fields, _SCALE_REPLICAS)
    }
    for manager, ownership in owners.items():
        if has_path(ownership.fields, path) and new.pop(_to_scale_manager(manager), None) is None:
            merged[manager] = ownership._replace(fields=compute_difference(ownership.fields, replicas))
        else:
            merged[manager] = ownership
    for manager in new:
        if not has_path(new[manager].fields, _SCALE_REPLICAS):
            continue  # this manager owns only other fields of the Scale
        manager_version = manager.version and version
        merged[Manager(manager.name, manager.operation, manager_version, manager.subresource)] = VersionedSet(
            replicas, version
        )
    return drop_empty_managers(merged)


_METADATA = build_field_element("metadata")
_LABEL_SELECTOR = "io.k8s.apimachinery.pkg.apis.meta.v1.LabelSelector"
KUBECTL_MANAGER = "kubectl"  # may take over the fields set by client-side apply without a conflict
UNKNOWN_MANAGER = "unknown"
_WELL_TYPED_CRDS = ContentCache(max_bytes=1 << 20)
MAX_ERRORS = 500
FIELD_SET_CACHE_SIZE = 512
MAX_ANNOTATION_BYTES = 262144  # the last-applied annotation is dropped if it would exceed this total
MAX_CACHED_FIELD_BYTES = 16384  # field sets of larger values are not cached


@dataclass(slots=True)
class ManagerInfo:
    """The field manager, target and RFC 3339 time of a write."""

    resource_type: ResourceType
    manager: str
    subresource: str
    now: str


class TableVersionConverter:
    """Version converter for the resource types that share one group-resource."""

    def __init__(self, table: ResourceTable, resource_type: ResourceType) -> None:
        self._table = table
        self._resource_type = resource_type

    def _find_type(self, version: str) -> ResourceType | None:
        if version == self._resource_type.api_version:
            return self._resource_type
        group, _, name = version.rpartition("/")
        if group != self._resource_type.group:  # As in upstream, a write to an Event drops the other group's managers.
            return None
        converter = self._resource_type.converter
        if converter is not None and converter.is_blocked:  # The other version's managers would make every apply fail.
            return None
        other = self._table.get_by_kind(group, name, self._resource_type.kind)
        return other if other is not None and other.group_resource == self._resource_type.group_resource else None

    def get_shape(self, version: str) -> Shape | None:
        resource_type = self._find_type(version)
        return get_resource_shape(resource_type) if resource_type is not None else None

    def convert(self, obj: JsonObject, source: str, target: str) -> JsonObject:
        if source == target:
            return obj
        source_type = self._find_type(source)
        target_type = self._find_type(target)
        if source_type is None or target_type is None:
            raise ValueError(f"cannot convert the object from API version {source} to {target}")
        if target_type.converter is not None:
            return conversion.convert_by_webhook(obj, source_type, target_type)
        if source_type.custom is not None and target_type.custom is not None:
            same_schema = source_type.custom.matches_storage_schema and target_type.custom.matches_storage_schema
            return obj if same_schema else target_type.custom.coerce(obj, keep_nulls=True)
        return conversion.from_storage_version(target_type, conversion.to_storage_version(source_type, obj))


def get_resource_shape(resource_type: ResourceType) -> Shape:
    if resource_type.custom is not None:
        return resource_type.custom.get_shape()
    return get_definition_shape(resource_type.schema) if resource_type.schema else get_schemaless_resource_shape()


@cache
def _encode_empty_object(key: str) -> bytes:
    obj = decode_value({}, key)[0] if key else {"metadata": {}}
    if key:
        _add_null_collections(obj, schema.get_definition(key))
    return orjson.dumps(obj)


def _add_null_collections(obj: JsonObject, definition: JsonObject) -> None:
    """Recursively set missing required lists, maps and label selectors to null, as Go serializes them."""
    properties = definition.get("properties", {})
    for name in definition.get("required", ()):
        ref = schema.get_ref_key(properties[name])
        kind = schema.get_json_type(properties[name]) if ref is None else None
        omitempty = name == "validationActions"  # required in OpenAPI, but Go omits it if it is empty
        if not omitempty and (ref == _LABEL_SELECTOR or kind in ("array", "object")):
            obj.setdefault(name, None)
    for name, value in obj.items():
        if isinstance(value, dict):
            _add_null_collections(value, schema.resolve_ref(properties.get(name, {})))


def build_empty_object(resource_type: ResourceType) -> JsonObject:
    """Return the zero value of a resource type, in that type's API version."""
    obj: JsonObject = orjson.loads(_encode_empty_object(resource_type.schema))
    return obj


@cache
def _get_shared_empty_object(key: str) -> JsonObject:
    """Return the cached zero value of a schema definition. Callers must not modify it."""
    obj: JsonObject = orjson.loads(_encode_empty_object(key))
    return obj


@lru_cache(maxsize=FIELD_SET_CACHE_SIZE)
def _compute_field_set_for_value(key: str, name: str, raw: bytes) -> FieldSet | None:
    """Return the fields that a new object sets under its top-level field `name`, or None if it sets none.

    `key` identifies the object's schema definition, and `raw` is the field's value as JSON.
    """
    empty = _get_shared_empty_object(key)
    before = {name: empty[name]} if name in empty else {}
    changed, _ = compare_values(get_definition_shape(key), before, {name: orjson.loads(raw)})
    children = changed.get(build_field_element(name))
    return None if children is None else sort_field_set(children)


@lru_cache(maxsize=FIELD_SET_CACHE_SIZE)
def _compute_field_set_for_keys(names: tuple[str, ...]) -> FieldSet:
    return sort_field_set({MEMBER: EMPTY_SET, **{build_field_element(name): EMPTY_SET for name in names}})


def _build_metadata_field_set(metadata: JsonObject) -> FieldSet:
    """Return the fields set in a new object's metadata, excluding those that the server manages."""
    field_set: FieldSet = {}
    for name in sorted(metadata.keys() - update.SERVER_SET_METADATA):
        value = metadata[name]
        element = build_field_element(name)
        if value.__class__ is str:
            field_set[element] = EMPTY_SET
        elif value and name in ("labels", "annotations"):
            field_set[element] = _compute_field_set_for_keys(tuple(value))
        else:
            field_set[element] = sort_field_set(
                collect_fields(get_child_shape(get_definition_shape(OBJECT_META), name), value)
            )
    return field_set


def _compute_new_object_field_set(resource_type: ResourceType, obj: JsonObject) -> FieldSet:
    """Return all fields that a new object sets. Subtrees are cached, since many objects share a template."""
    if not resource_type.schema:
        return sort_field_set(
            compare_values(get_resource_shape(resource_type), build_empty_object(resource_type), obj)[0]
        )
    field_set: FieldSet = {}
    fields = get_definition_shape(resource_type.schema).fields
    empty = _get_shared_empty_object(resource_type.schema)
    for name in sorted(obj):
        value = obj[name]
        if name == "metadata":
            if metadata_fields := _build_metadata_field_set(value):
                field_set[_METADATA] = metadata_fields
            continue
        if name in fields and fields[name][1].kind == LEAF:  # leaf values, as in Events, are not worth caching
            if name not in empty or empty[name] != value:
                field_set[fields[name][0]] = EMPTY_SET
            continue
        raw = orjson.dumps(value)
        if len(raw) < MAX_CACHED_FIELD_BYTES:
            children = _compute_field_set_for_value(resource_type.schema, name, raw)
        else:
            children = _compute_field_set_for_value.__wrapped__(resource_type.schema, name, raw)
        if children is not None:
            field_set[build_field_element(name)] = children
    return field_set


def preserve_timestamps(obj: JsonObject, old: JsonObject) -> None:
    """Give `obj` the managedFields of `old` if the write changes only the timestamps of those entries."""
    for name, value in obj.items():
        if name != "metadata" and value is not old.get(name) and value != old.get(name):
            return
    old_entries = get_managed_fields(old)
    new_entries = get_managed_fields(obj)
    ignored = {"managedFields": None, "resourceVersion": None}
    if (
        new_entries
        and old_entries
        and obj.keys() == old.keys()
        and obj["metadata"] | ignored == old["metadata"] | ignored
        and _strip_timestamps(new_entries) == _strip_timestamps(old_entries)
        # The faster comparison above takes `true` for 1.
        and is_json_equal(obj | {"metadata": None}, old | {"metadata": None})
    ):
        obj["metadata"]["managedFields"] = old_entries


def was_applied(obj: JsonObject | None) -> bool:
    """Return whether a server-side apply manages any of an object's fields."""
    return any(entry.get("operation") == "Apply" for entry in get_managed_fields(obj) or ())


def keep_mark_of_apply(obj: JsonObject, old: JsonObject) -> None:
    """Keep an empty entry of an applier that an update has left without fields, so that `was_applied` stays true."""
    if was_applied(old) and not was_applied(obj) and (entries := get_managed_fields(obj)):
        applier = next(entry for entry in get_managed_fields(old) if entry.get("operation") == "Apply")
        obj["metadata"]["managedFields"] = [applier | {"fieldsV1": {}}, *entries]


def _strip_timestamps(entries: list[JsonObject]) -> list[JsonObject]:
    return [{name: value for name, value in entry.items() if name != "time"} for entry in entries]


def _set_managed_fields(obj: JsonObject, owners: ManagedFields) -> None:
    if owners:
        obj["metadata"]["managedFields"] = encode_managed_fields(owners)
    else:
        obj["metadata"].pop("managedFields", None)


class _OwnershipRules(NamedTuple):
    """The parts of a `ManagedWrite` that depend only on the resource type and subresource."""

    shape: Shape
    field_filter: update.FieldFilter
    versions: TableVersionConverter


class FieldManager:
    """Tracker of field ownership for creates, updates and server-side applies."""

    def __init__(self, table: ResourceTable) -> None:
        self._table = table
        self._rules: dict[tuple[ResourceType, str], _OwnershipRules] = table.create_cache()

    def _build_write(self, writer: ManagerInfo) -> ManagedWrite:
        resource_type = writer.resource_type
        key = (resource_type, writer.subresource)
        rules = self._rules.get(key)
        if rules is None:
            rules = self._rules[key] = _OwnershipRules(
                shape=get_resource_shape(resource_type),
                field_filter=update.get_field_filter(resource_type, writer.subresource),
                versions=TableVersionConverter(self._table, resource_type),
            )
        return ManagedWrite(
            writer.manager or UNKNOWN_MANAGER,
            writer.subresource,
            writer.now,
            resource_type.api_version,
            rules.shape,
            rules.field_filter,
            rules.versions,
        )

    def _decode_owners(self, resource_type: ResourceType, entries: Any) -> ManagedFields:
        """Decode managedFields entries and reconcile their field sets with the current schema.

        This is needed for entries that come from a client or may predate a schema change.
        """
        versions = TableVersionConverter(self._table, resource_type)
        owners = decode_managed_fields(entries)
        for manager, ownership in owners.items():
            shape = versions.get_shape(ownership.version)
            if shape is not None:
                owners[manager] = ownership._replace(fields=reconcile_with_schema(shape, ownership.fields))
        return owners

    def create(self, writer: ManagerInfo, obj: JsonObject) -> None:
        """Set the managedFields of a new object in place."""
        submitted = obj["metadata"].pop("managedFields", None)
        resource_type = writer.resource_type
        versioned = conversion.from_storage_version(resource_type, obj)
        owners = {} if not submitted or is_reset_request(submitted) else self._decode_owners(resource_type, submitted)
        write = self._build_write(writer)
        if owners:
            owners = track_update(write, owners, build_empty_object(resource_type), versioned)
        else:
            owners = track_create(write, _compute_new_object_field_set(resource_type, versioned))
        _set_managed_fields(obj, owners)

    def update(self, writer: ManagerInfo, obj: JsonObject, old: JsonObject) -> None:
        """Set the managedFields of an updated object in place, based on how it differs from `old`.

        The object is left without managedFields if the client resets them, or if neither object has any.
        """
        submitted = obj["metadata"].pop("managedFields", None)
        stored_entries = old["metadata"].get("managedFields")
        resource_type = writer.resource_type
        owners = None
        if not writer.subresource and submitted is not None and submitted != stored_entries:
            if is_reset_request(submitted):
                return
            owners = self._decode_owners(resource_type, submitted)
        if not owners and resource_type.unstructured:  # The CRD's schema may have changed since the last write.
            owners = self._decode_owners(resource_type, stored_entries)
        elif not owners:
            owners = decode_managed_fields(stored_entries, trusted=True)
        if not owners:
            return
        before = conversion.from_storage_version(resource_type, strip_managed_fields(old))
        new = conversion.from_storage_version(resource_type, obj)
        try:
            _set_managed_fields(obj, track_update(self._build_write(writer), owners, before, new))
        except conversion.ConversionFailedError:  # As in upstream, the update succeeds without a change of ownership.
            _set_managed_fields(obj, owners)

    def apply(
        self,
        writer: ManagerInfo,
        config: JsonObject,
        old: JsonObject | None,
        *,
        force: bool,
        is_unmanaged: bool = False,
    ) -> JsonObject:
        """Merge an apply configuration into `old`, or into an empty object if `old` is None.

        With `is_unmanaged`, the fields of `old` lose their managers first, so there can be no conflict.

        Returns:
            The merged object in the request's API version. The caller still has to decode it.

        Raises:
            ApiError: 400 if the configuration does not match the schema, or 409 on an ownership conflict.
        """
        resource_type = writer.resource_type
        write = self._build_write(writer)
        _validate_configuration(write.shape, resource_type.api_version, resource_type.kind, config)
        if old is None:
            live = build_empty_object(resource_type)
        else:
            live = conversion.from_storage_version(resource_type, strip_managed_fields(old))
            if resource_type.custom is not None:  # Only the schema of a custom resource can change.
                _validate_live_object(write.shape, resource_type.api_version, resource_type.kind, live)
        owners = self._decode_owners(resource_type, get_managed_fields(old))
        if is_unmanaged:
            owners = {}
        elif not owners:
            owners = track_update(
                replace(write, manager=BEFORE_FIRST_APPLY, subresource=""), {}, build_empty_object(resource_type), live
            )
        merged, new_owners = self._apply(write, owners, live, config, force=force)
        obj: JsonObject = orjson.loads(orjson.dumps(live if merged is None else merged))
        obj["metadata"] = obj.get("metadata") or {}
        _set_managed_fields(obj, sort_fields(new_owners))
        if writer.manager == KUBECTL_MANAGER:
            _update_last_applied(writer, obj, config)
        return obj

    def update_scale(self, writer: ManagerInfo, obj: JsonObject, before: JsonObject, after: JsonObject) -> None:
        """Set an object's managedFields in place for an update of its Scale from `before` to `after`."""
        owners = decode_managed_fields(obj["metadata"].get("managedFields"), trusted=True)
        if scale_owners := to_scale_owners(owners, _get_replicas_field_path(writer)):
            write = _build_scale_write(writer)
            new_owners = track_update(write, scale_owners, before, after)
            _set_managed_fields(
                obj,
                to_parent_owners(
                    owners, new_owners, writer.resource_type.api_version, _get_replicas_field_path(writer)
                ),
            )

    def apply_scale(
        self, writer: ManagerInfo, obj: JsonObject, before: JsonObject, config: JsonObject, *, force: bool
    ) -> JsonObject:
        """Apply a configuration to a Scale, set the parent's managedFields in place and return the new Scale."""
        path = _get_replicas_field_path(writer)
        write = _build_scale_write(writer)
        _validate_configuration(write.shape, SCALE_VERSION, "Scale", config)
        owners = decode_managed_fields(obj["metadata"].get("managedFields"), trusted=True)
        scale_owners = to_scale_owners(owners, path) or track_update(
            replace(write, manager=BEFORE_FIRST_APPLY), {}, {"spec": {}}, {"spec": before["spec"]}
        )
        merged, new_owners = self._apply(write, scale_owners, before, config, force=force)
        _set_managed_fields(obj, to_parent_owners(owners, new_owners, writer.resource_type.api_version, path))
        return before if merged is None else merged

    def _apply(
        self, write: ManagedWrite, owners: ManagedFields, live: JsonObject, config: JsonObject, *, force: bool
    ) -> tuple[JsonObject | None, ManagedFields]:
        try:
            return apply_config(write, owners, live, config, force=force)
        except ApplyConflictError as conflict:
            if write.manager != KUBECTL_MANAGER:
                raise build_conflict_error(conflict.conflicts) from None
            remaining = exclude_allowed_conflicts(conflict.conflicts, _find_last_applied_fields(write, live))
            if remaining:
                raise build_conflict_error(remaining) from None
        return apply_config(write, owners, live, config, force=True)


def _get_replicas_field_path(writer: ManagerInfo) -> tuple[str, ...]:
    return to_field_path(get_replicas_path(writer.resource_type))


def _build_scale_write(writer: ManagerInfo) -> ManagedWrite:
    return ManagedWrite(
        writer.manager or UNKNOWN_MANAGER,
        SCALE_SUBRESOURCE,
        writer.now,
        SCALE_VERSION,
        get_scale_shape(),
        update.FieldFilter(update.STRIPPED_FIELDS),
        ScaleVersionConverter(),
    )


def _validate_configuration(shape: Shape, version: str, kind: str, config: JsonObject) -> None:
    metadata = config.get("metadata")
    if isinstance(metadata, Mapping) and metadata.get("managedFields") is not None:
        raise errors.bad_request("metadata.managedFields must be nil")
    # CRDs are large, have the same shape in every cluster, and are applied by every test of a suite.
    crd = orjson.dumps(config) if (version, kind) == ("apiextensions.k8s.io/v1", "CustomResourceDefinition") else None
    if crd and _WELL_TYPED_CRDS.get(crd) is not None:
        return
    if messages := validate_value(shape, config):
        raise errors.bad_request(
            f"failed to create typed patch object {_describe_mismatch(version, kind, config, messages)}"
        )
    if crd:
        _WELL_TYPED_CRDS.add(crd, b"")


def _validate_live_object(shape: Shape, version: str, kind: str, live: JsonObject) -> None:
    if messages := validate_value(shape, live, allow_duplicates=True):
        raise errors.bad_request(
            f"failed to create typed live object {_describe_mismatch(version, kind, live, messages)}"
        )


def _describe_mismatch(version: str, kind: str, obj: JsonObject, messages: list[str]) -> str:
    metadata = obj.get("metadata")
    meta = metadata if isinstance(metadata, Mapping) else {}
    group_version = version if "/" in version else f"/{version}"
    description = f"{meta.get('namespace') or ''}/{meta.get('name') or ''}; {group_version}, Kind={kind}"
    if len(messages) == 1:
        reason = messages[0]
    else:
        reason = "errors:" + "".join(f"\n  {message}" for message in messages[:MAX_ERRORS])
    return f"({description}): {redact_message(reason) if kind in SENSITIVE_KINDS else reason}"


def _get_last_applied(obj: JsonObject) -> str:
    text: str = ((obj.get("metadata") or {}).get("annotations") or {}).get(LAST_APPLIED) or ""
    return text


def _find_last_applied_fields(write: ManagedWrite, live: JsonObject) -> dict[str, Any]:
    """Return the fields whose live values still match kubectl's last-applied-configuration annotation.

    The result is empty if the annotation is missing, invalid or written for another API version.
    """
    config = try_loads_object(_get_last_applied(live))
    if config is None or config.pop("apiVersion", None) != write.version:
        return {}
    config.pop("kind", None)
    if validate_value(write.shape, config):
        return {}
    fields = to_field_set(write.shape, config)
    for differing in compare_values(write.shape, config, live):
        fields = compute_difference(fields, differing)
    return fields


def _update_last_applied(writer: ManagerInfo, obj: JsonObject, config: JsonObject) -> None:
    """Update the last-applied annotation after a server-side apply, if the object has the annotation."""
    if not _get_last_applied(obj):
        return
    resource_type = writer.resource_type
    applied: JsonObject = {"apiVersion": resource_type.api_version, "kind": resource_type.kind, **config}
    annotations = dict((applied.get("metadata") or {}).get("annotations") or {})
    if annotations.pop(LAST_APPLIED, None) is not None:
        applied = {**applied, "metadata": {**applied["metadata"], "annotations": annotations}}
    updated = {**obj["metadata"]["annotations"], LAST_APPLIED: _encode_last_applied(applied)}
    if sum(len(name.encode()) + len(str(value).encode()) for name, value in updated.items()) > MAX_ANNOTATION_BYTES:
        del updated[LAST_APPLIED]
    obj["metadata"]["annotations"] = updated


def format_last_applied(manifest: JsonObject) -> str:
    """Return the annotation in which a client-side `kubectl apply` records a manifest."""
    annotations = {key: value for key, value in get_annotations(manifest).items() if key != LAST_APPLIED}
    return _encode_last_applied({**manifest, "metadata": {**manifest["metadata"], "annotations": annotations}})


def _encode_last_applied(config: JsonObject) -> str:
    """Serialize a configuration like Go's JSON encoder."""
    text = orjson.dumps(config, option=orjson.OPT_SORT_KEYS).decode()
    return text.replace("<", "\\u003c").replace(">", "\\u003e").replace("&", "\\u0026") + "\n"
