"""Track managedFields for registry writes, including writes through the scale subresource.

An object's managedFields travel with it as part of its metadata; here they are taken off, brought up to date and put
back.  Objects are without apiVersion and kind, in the form they are stored in (`conversion`), unless said otherwise.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache, lru_cache
from typing import Any, NamedTuple

import orjson

from kube32_sim.apimachinery import errors, schema
from kube32_sim.apimachinery.managedfields import update
from kube32_sim.apimachinery.managedfields.apply import (
    ApplyConflictError,
    apply_config,
    conflict_error,
    exclude_allowed,
)
from kube32_sim.apimachinery.managedfields.compare import child_shape, collect_fields, compare_values, to_field_set
from kube32_sim.apimachinery.managedfields.entries import (
    BEFORE_FIRST_APPLY,
    ManagedFields,
    Manager,
    VersionedSet,
    decode_managed_fields,
    drop_empty,
    encode_managed_fields,
    is_reset,
    sort_fields,
)
from kube32_sim.apimachinery.managedfields.fieldset import (
    EMPTY_SET,
    MEMBER,
    FieldSet,
    Path,
    difference,
    field,
    from_path,
    has,
    sort_set,
)
from kube32_sim.apimachinery.managedfields.shapes import LEAF, Shape, custom_shape, shape_of_definition
from kube32_sim.apimachinery.managedfields.update import ManagedWrite, reconcile_with_schema, track_create, track_update
from kube32_sim.apimachinery.managedfields.validation import validate_value
from kube32_sim.apimachinery.meta import managed_fields_of
from kube32_sim.apimachinery.redaction import SENSITIVE_KINDS, redact_message
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.schema import OBJECT_META
from kube32_sim.apimachinery.serializer.decode import decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import conversion
from kube32_sim.apis.autoscaling.scale import replicas_path

# Who manages the replicas of an object that is written through its Scale. The Scale has managedFields of its own for
# the moment: of all that manage the replicas of the object. Afterwards who is no longer among them has lost the
# replicas of the object, and who is new has them through the subresource `scale`.

VERSION = "autoscaling/v1"
SUBRESOURCE = "scale"


def to_field_path(names: Path) -> Path:
    """Where the replicas are, as FieldsV1 names it; names: of the fields that lead there."""
    return tuple(map(field, names))


_SCALE_REPLICAS = to_field_path(("spec", "replicas"))


class ScaleVersionConverter:
    """Scales are of one version."""

    def shape(self, version: str) -> Shape | None:
        return scale_shape() if version == VERSION else None

    def convert(self, obj: JsonObject, source: str, target: str) -> JsonObject:
        return obj


def scale_shape() -> Shape:
    return shape_of_definition("io.k8s.api.autoscaling.v1.Scale")


def to_subresource(owners: ManagedFields, path: Path) -> ManagedFields:
    """The owners of the replicas (at a path of the object), as owners of those of the Scale."""
    replicas = from_path(_SCALE_REPLICAS)
    return {
        _to_scale_manager(manager): VersionedSet(replicas, VERSION, ownership.time)
        for manager, ownership in owners.items()
        if has(ownership.fields, path)
    }


def _to_scale_manager(manager: Manager) -> Manager:
    """Who a manager of the object is among those of the Scale."""
    return manager._replace(version=manager.version and VERSION)


def to_parent(owners: ManagedFields, scale_owners: ManagedFields, version: str, path: Path) -> ManagedFields:
    """The owners of the object after a write of its Scale; version: the object's own.  path: of its replicas."""
    replicas = from_path(path)
    left: ManagedFields = {}
    new = dict(scale_owners)
    for manager, ownership in owners.items():
        if has(ownership.fields, path) and new.pop(_to_scale_manager(manager), None) is None:
            left[manager] = ownership._replace(fields=difference(ownership.fields, replicas))
        else:
            left[manager] = ownership
    for manager in new:
        if not has(new[manager].fields, _SCALE_REPLICAS):
            continue  # it says something of the Scale, but not how many there are to be
        kept = manager.version and version
        left[Manager(manager.name, manager.operation, kept, manager.subresource)] = VersionedSet(replicas, version)
    return drop_empty(left)


LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_METADATA = field("metadata")
_STRIPPED_METADATA = update.STRIPPED_FIELDS[_METADATA]
_LABEL_SELECTOR = "io.k8s.apimachinery.pkg.apis.meta.v1.LabelSelector"
KUBECTL_MANAGER = "kubectl"
"""The applier for which what `kubectl apply` has left behind counts as its own."""
UNKNOWN_MANAGER = "unknown"
MAX_ERRORS = 500
FIELD_SET_CACHE_SIZE = 512
"""How many fields of new objects are remembered, with what they say."""
MAX_ANNOTATION_BYTES = 262144
"""Bytes of all annotations together: what was applied last is not kept where it would make them more."""
MAX_CACHED_FIELD_BYTES = 16384
"""Bytes of a field that is not."""


class ManagerInfo(NamedTuple):
    """Who writes, through which subresource, when (RFC 3339)."""

    resource_type: ResourceType
    manager: str
    subresource: str
    now: str


class TableVersionConverter:
    """The versions of a type, by the rows that share its storage."""

    def __init__(self, table: ResourceTable, resource_type: ResourceType) -> None:
        self._table, self._resource_type = table, resource_type

    def _find_type(self, version: str) -> ResourceType | None:
        if version == self._resource_type.api_version:
            return self._resource_type
        group, _, name = version.rpartition("/")
        resource_type = self._table.by_kind(group, name, self._resource_type.kind)
        return (
            resource_type
            if resource_type is not None and resource_type.group_resource == self._resource_type.group_resource
            else None
        )

    def shape(self, version: str) -> Shape | None:
        resource_type = self._find_type(version)
        return get_resource_shape(resource_type) if resource_type is not None else None

    def convert(self, obj: JsonObject, source: str, target: str) -> JsonObject:
        if source == target:
            return obj
        one, other = self._find_type(source), self._find_type(target)
        if one is None or other is None:
            raise ValueError(f"no conversion from {source} to {target}")
        return conversion.from_storage_version(other, conversion.to_storage_version(one, obj))


def get_resource_shape(resource_type: ResourceType) -> Shape:
    if resource_type.custom is not None:
        return resource_type.custom.shape()
    return shape_of_definition(resource_type.schema) if resource_type.schema else custom_shape()


@cache
def _encode_empty_object(key: str) -> bytes:
    obj = decode_value({}, key)[0] if key else {"metadata": {}}
    if key:
        _add_empty_collections(obj, schema.definition(key))
    return orjson.dumps(obj)


def _add_empty_collections(obj: JsonObject, definition: JsonObject) -> None:
    """Lists, maps and selectors that Go never leaves out: they are there from the beginning, and merely fill."""
    properties = definition.get("properties", {})
    for name in definition.get("required", ()):
        of = schema.ref_key(properties[name])
        kind = schema.json_type(properties[name]) if of is None else None
        if of == _LABEL_SELECTOR or kind in ("array", "object"):
            obj.setdefault(name, None)
    for name, value in obj.items():
        if isinstance(value, dict):
            _add_empty_collections(value, schema.resolve_ref(properties.get(name, {})))


def new_empty_object(resource_type: ResourceType) -> JsonObject:
    """A new object of a type before anybody has said anything of it, in the row's form."""
    obj: JsonObject = orjson.loads(_encode_empty_object(resource_type.schema))
    return obj


@cache
def _shared_empty_object(key: str) -> JsonObject:
    """`_encode_empty_object` as an object; shared: never change it."""
    obj: JsonObject = orjson.loads(_encode_empty_object(key))
    return obj


@lru_cache(maxsize=FIELD_SET_CACHE_SIZE)
def _value_field_set(key: str, name: str, raw: bytes) -> FieldSet | None:
    """What a new object says with a field of this JSON, as what is below the field; None: nothing."""
    begun = _shared_empty_object(key)
    before = {name: begun[name]} if name in begun else {}
    changed, _ = compare_values(shape_of_definition(key), before, {name: orjson.loads(raw)})
    below = changed.get(field(name))
    return None if below is None else sort_set(below)


@lru_cache(maxsize=FIELD_SET_CACHE_SIZE)
def _map_field_set(names: tuple[str, ...]) -> FieldSet:
    return sort_set({MEMBER: EMPTY_SET, **{field(name): EMPTY_SET for name in names}})


def _metadata_field_set(metadata: JsonObject) -> FieldSet:
    """What new metadata say, without what the server says itself."""
    said: FieldSet = {}
    for name in sorted(metadata):
        value, element = metadata[name], field(name)
        if element in _STRIPPED_METADATA:
            continue
        if value.__class__ is str:
            said[element] = EMPTY_SET
        elif value and name in ("labels", "annotations"):
            said[element] = _map_field_set(tuple(value))
        else:
            said[element] = sort_set(collect_fields(child_shape(shape_of_definition(OBJECT_META), name), value))
    return said


def _new_object_field_set(resource_type: ResourceType, obj: JsonObject) -> FieldSet:
    """All that a new object says.  Many are made of one template: what these say has been found out before."""
    if not resource_type.schema:
        return sort_set(compare_values(get_resource_shape(resource_type), new_empty_object(resource_type), obj)[0])
    said: FieldSet = {}
    fields, begun = shape_of_definition(resource_type.schema).fields, _shared_empty_object(resource_type.schema)
    for name in sorted(obj):
        value = obj[name]
        if name == "metadata":
            if inside := _metadata_field_set(value):
                said[_METADATA] = inside
            continue
        if name in fields and fields[name][1].kind == LEAF:  # as in Events: not worth remembering, and ever another
            if name not in begun or begun[name] != value:
                said[fields[name][0]] = EMPTY_SET
            continue
        raw = orjson.dumps(value)
        below = (
            _value_field_set(resource_type.schema, name, raw)
            if len(raw) < MAX_CACHED_FIELD_BYTES
            else _value_field_set.__wrapped__(resource_type.schema, name, raw)
        )
        if below is not None:
            said[field(name)] = below
    return said


def _strip_managed_fields(obj: JsonObject) -> JsonObject:
    """The object without managedFields; what it shares is not changed."""
    metadata = obj.get("metadata") or {}
    if "managedFields" not in metadata:
        return obj
    return {**obj, "metadata": {name: value for name, value in metadata.items() if name != "managedFields"}}


def preserve_timestamps(obj: JsonObject, old: JsonObject) -> None:
    """What says nothing new after all leaves the times alone at which managers last changed something."""
    there, here = managed_fields_of(old), managed_fields_of(obj)
    if (
        here
        and there
        and here != there
        and _strip_timestamps(here) == _strip_timestamps(there)
        and _strip_managed_fields(obj) == _strip_managed_fields(old)
    ):
        obj["metadata"]["managedFields"] = there


def _strip_timestamps(entries: list[JsonObject]) -> list[JsonObject]:
    return [{name: value for name, value in entry.items() if name != "time"} for entry in entries]


def _set_managed_fields(obj: JsonObject, owners: ManagedFields) -> None:
    if owners:
        obj["metadata"]["managedFields"] = encode_managed_fields(owners)
    else:
        obj["metadata"].pop("managedFields", None)


class FieldManager:
    def __init__(self, table: ResourceTable) -> None:
        self._table = table

    def _write(self, writer: ManagerInfo) -> ManagedWrite:
        resource_type = writer.resource_type
        return ManagedWrite(
            writer.manager or UNKNOWN_MANAGER,
            writer.subresource,
            writer.now,
            resource_type.api_version,
            get_resource_shape(resource_type),
            update.field_filter_for(resource_type, writer.subresource),
            TableVersionConverter(self._table, resource_type),
        )

    def _decode_owners(self, resource_type: ResourceType, entries: Any) -> ManagedFields:
        """The owners that entries from outside, or from before a change of the schema, tell of."""
        versions, owners = TableVersionConverter(self._table, resource_type), decode_managed_fields(entries)
        for manager, one in owners.items():
            shape = versions.shape(one.version)
            if shape is not None:
                owners[manager] = one._replace(fields=reconcile_with_schema(shape, one.fields))
        return owners

    def create(self, writer: ManagerInfo, obj: JsonObject) -> None:
        """Set the managedFields of an object that is to be created, by what it says of itself."""
        given = obj["metadata"].pop("managedFields", None)
        resource_type = writer.resource_type
        shown = conversion.from_storage_version(resource_type, obj)
        owners = {} if not given or is_reset(given) else self._decode_owners(resource_type, given)
        write = self._write(writer)
        _set_managed_fields(
            obj,
            track_update(write, owners, new_empty_object(resource_type), shown)
            if owners
            else track_create(write, _new_object_field_set(resource_type, shown)),
        )

    def update(self, writer: ManagerInfo, obj: JsonObject, old: JsonObject) -> None:
        """Set the managedFields of an object that is to take the place of another."""
        given = obj["metadata"].pop("managedFields", None)
        kept = old["metadata"].get("managedFields")
        resource_type, owners = writer.resource_type, None
        if not writer.subresource and given is not None and given != kept:
            if is_reset(given):
                return
            owners = self._decode_owners(resource_type, given)
        if not owners:
            owners = (
                self._decode_owners(resource_type, kept)
                if resource_type.names_in_list
                else decode_managed_fields(kept, trusted=True)
            )
        if not owners:
            return
        before, new = (conversion.from_storage_version(resource_type, one) for one in (_strip_managed_fields(old), obj))
        _set_managed_fields(obj, track_update(self._write(writer), owners, before, new))

    def apply(self, writer: ManagerInfo, config: JsonObject, old: JsonObject | None, *, force: bool) -> JsonObject:
        """The object that an apply makes of another (None: of none), not yet decoded, in the form of the row.

        Raises ApiError: 400 where the configuration does not fit the schema, 409 where it conflicts.
        """
        resource_type, write = writer.resource_type, self._write(writer)
        _validate_configuration(write.shape, resource_type.api_version, resource_type.kind, config)
        live = (
            new_empty_object(resource_type)
            if old is None
            else conversion.from_storage_version(resource_type, _strip_managed_fields(old))
        )
        owners = self._decode_owners(resource_type, managed_fields_of(old))
        if not owners:
            owners = track_update(
                write._replace(manager=BEFORE_FIRST_APPLY, subresource=""), {}, new_empty_object(resource_type), live
            )
        made, left = self._apply_or_reject(write, owners, live, config, force=force)
        obj: JsonObject = orjson.loads(orjson.dumps(live if made is None else made))
        obj["metadata"] = obj.get("metadata") or {}
        _set_managed_fields(obj, sort_fields(left))
        if writer.manager == KUBECTL_MANAGER:
            _update_last_applied(writer, obj, config)
        return obj

    def update_scale(self, writer: ManagerInfo, obj: JsonObject, before: JsonObject, after: JsonObject) -> None:
        """Set the managedFields of an object of which one Scale is to take the place of another."""
        owners = decode_managed_fields(obj["metadata"].get("managedFields"), trusted=True)
        if owners:
            write = _scale_write(writer)
            left = track_update(write, to_subresource(owners, _replicas_field_path(writer)), before, after)
            _set_managed_fields(
                obj, to_parent(owners, left, writer.resource_type.api_version, _replicas_field_path(writer))
            )

    def apply_scale(
        self, writer: ManagerInfo, obj: JsonObject, before: JsonObject, config: JsonObject, *, force: bool
    ) -> JsonObject:
        """The Scale that an apply makes of another; sets the managedFields of the object.  Raises ApiError."""
        write = _scale_write(writer)
        _validate_configuration(write.shape, VERSION, "Scale", config)
        owners = decode_managed_fields(obj["metadata"].get("managedFields"), trusted=True)
        made, left = self._apply_or_reject(
            write, to_subresource(owners, _replicas_field_path(writer)), before, config, force=force
        )
        _set_managed_fields(
            obj, to_parent(owners, left, writer.resource_type.api_version, _replicas_field_path(writer))
        )
        return before if made is None else made

    def _apply_or_reject(
        self, write: ManagedWrite, owners: ManagedFields, live: JsonObject, config: JsonObject, *, force: bool
    ) -> tuple[JsonObject | None, ManagedFields]:
        """`apply_config`, with the answer that a conflict gets."""
        try:
            return self._apply(write, owners, live, config, force=force)
        except ApplyConflictError as conflict:
            raise conflict_error(conflict.conflicts) from None

    def _apply(
        self, write: ManagedWrite, owners: ManagedFields, live: JsonObject, config: JsonObject, *, force: bool
    ) -> tuple[JsonObject | None, ManagedFields]:
        try:
            return apply_config(write, owners, live, config, force=force)
        except ApplyConflictError as conflict:
            if write.manager != KUBECTL_MANAGER:
                raise
            left = exclude_allowed(conflict.conflicts, _last_applied_fields(write, live))
            if left:
                raise ApplyConflictError(left) from None
        return apply_config(write, owners, live, config, force=True)


def _replicas_field_path(writer: ManagerInfo) -> tuple[str, ...]:
    return to_field_path(replicas_path(writer.resource_type))


def _scale_write(writer: ManagerInfo) -> ManagedWrite:
    return ManagedWrite(
        writer.manager or UNKNOWN_MANAGER,
        SUBRESOURCE,
        writer.now,
        VERSION,
        scale_shape(),
        update.FieldFilter(update.STRIPPED_FIELDS),
        ScaleVersionConverter(),
    )


def _validate_configuration(shape: Shape, version: str, kind: str, config: JsonObject) -> None:
    metadata = config.get("metadata")
    named = metadata if isinstance(metadata, Mapping) else {}
    if named.get("managedFields") is not None:
        raise errors.bad_request("metadata.managedFields must be nil")
    found = validate_value(shape, config)
    if found:
        of = version if "/" in version else f"/{version}"
        what = f"{named.get('namespace') or ''}/{named.get('name') or ''}; {of}, Kind={kind}"
        reason = (
            found[0] if len(found) == 1 else "\n".join(["errors:", *(f"  {fault}" for fault in found[:MAX_ERRORS])])
        )
        if kind in SENSITIVE_KINDS:
            reason = redact_message(reason)
        raise errors.bad_request(f"failed to create typed patch object ({what}): {reason}")


def _get_last_applied(obj: JsonObject) -> str:
    text: str = ((obj.get("metadata") or {}).get("annotations") or {}).get(LAST_APPLIED) or ""
    return text


def _last_applied_fields(write: ManagedWrite, live: JsonObject) -> dict[str, Any]:
    """What `kubectl apply` has left in the object unchanged since."""
    try:
        config = orjson.loads(_get_last_applied(live))
    except orjson.JSONDecodeError:
        return {}
    if not isinstance(config, dict) or config.pop("apiVersion", None) != write.version:
        return {}
    config.pop("kind", None)
    if validate_value(write.shape, config):
        return {}
    fields = to_field_set(write.shape, config)
    for differing in compare_values(write.shape, config, live):
        fields = difference(fields, differing)
    return fields


def _update_last_applied(writer: ManagerInfo, obj: JsonObject, config: JsonObject) -> None:
    """Where `kubectl apply` has left its annotation, it tells of what was applied last this way too."""
    if not _get_last_applied(obj):
        return
    resource_type = writer.resource_type
    said: JsonObject = {"apiVersion": resource_type.api_version, "kind": resource_type.kind, **config}
    annotations = dict((said.get("metadata") or {}).get("annotations") or {})
    if annotations.pop(LAST_APPLIED, None) is not None:
        said = {**said, "metadata": {**said["metadata"], "annotations": annotations}}
    kept = {**obj["metadata"]["annotations"], LAST_APPLIED: _encode_last_applied(said)}
    if sum(len(name.encode()) + len(str(value).encode()) for name, value in kept.items()) > MAX_ANNOTATION_BYTES:
        del kept[LAST_APPLIED]
    obj["metadata"]["annotations"] = kept


def _encode_last_applied(config: JsonObject) -> str:
    """The configuration as upstream's encoder writes it."""
    text = orjson.dumps(config, option=orjson.OPT_SORT_KEYS).decode()
    return text.replace("<", "\\u003c").replace(">", "\\u003e").replace("&", "\\u0026") + "\n"
