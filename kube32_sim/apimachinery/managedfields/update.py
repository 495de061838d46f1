"""Update managedFields after a write other than an apply, or after a schema change."""

from __future__ import annotations

from functools import cache
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.managedfields.compare import compare_values
from kube32_sim.apimachinery.managedfields.entries import (
    UPDATE,
    ManagedFields,
    Manager,
    VersionedSet,
    cap_managers,
    drop_empty,
)
from kube32_sim.apimachinery.managedfields.fieldset import (
    EMPTY_SET,
    FieldSet,
    difference,
    field,
    filter_by_pattern,
    intersection,
    recursive_difference,
    sort_set,
    union,
)
from kube32_sim.apimachinery.managedfields.shapes import FREE, FREE_SHAPE, KEYED, LEAF, MAP, SET, Shape
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject

# Fields that nobody comes to own by a write, because the server sets them itself or the endpoint leaves them alone.
# Upstream calls the latter a strategy's reset fields: the status at the object's own address, the spec at that of its
# status. Two endpoints of pods say the other way round what alone they change.

_SERVER_SET_METADATA = (
    "name",
    "namespace",
    "creationTimestamp",
    "selfLink",
    "uid",
    "clusterName",
    "generation",
    "managedFields",
    "resourceVersion",
)
STRIPPED_FIELDS: FieldSet = {
    field("apiVersion"): {},
    field("kind"): {},
    field("metadata"): {field(name): {} for name in _SERVER_SET_METADATA},
}


_STATUS: FieldSet = {field("status"): {}}
_SPEC: FieldSet = {field("spec"): {}}
_SPEC_AND_METADATA: FieldSet = {**_SPEC, field("metadata"): {}}

_RESET_FIELDS: dict[tuple[tuple[str, str], str], FieldSet] = {
    (("", "pods"), "status"): {
        **_SPEC,
        field("metadata"): {field("deletionTimestamp"): {}, field("ownerReferences"): {}},
    },
    (("", "namespaces"), "finalize"): _STATUS,
    (("apps", "deployments"), "status"): {**_SPEC, field("metadata"): {field("labels"): {}}},
    (("certificates.k8s.io", "certificatesigningrequests"), ""): {**_SPEC, **_STATUS},
    (("certificates.k8s.io", "certificatesigningrequests"), "status"): {
        **_SPEC,
        field("status"): {field("conditions"): {}},
    },
    (("certificates.k8s.io", "certificatesigningrequests"), "approval"): {
        **_SPEC,
        field("status"): {field("certificate"): {}},
    },
    (("admissionregistration.k8s.io", "validatingadmissionpolicies"), "status"): _SPEC_AND_METADATA,
    (("apiextensions.k8s.io", "customresourcedefinitions"), "status"): _SPEC_AND_METADATA,
    (("apiregistration.k8s.io", "apiservices"), "status"): _SPEC_AND_METADATA,
    (("flowcontrol.apiserver.k8s.io", "flowschemas"), "status"): _SPEC_AND_METADATA,
    (("flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations"), "status"): _SPEC_AND_METADATA,
    (("storage.k8s.io", "volumeattachments"), "status"): _SPEC_AND_METADATA,
    (("networking.k8s.io", "servicecidrs"), ""): {},
    (("networking.k8s.io", "servicecidrs"), "status"): {},
}
"""(storage, subresource) -> what is left alone there, where it is not just the status or the spec."""

_RESIZE_FIELDS: FieldSet = {"*": {field("resources"): {}, field("resizePolicy"): {}}}
_INCLUDED_FIELDS: dict[str, FieldSet] = {
    "ephemeralcontainers": {field("spec"): {field("ephemeralContainers"): {}}},
    "resize": {field("spec"): {field("containers"): _RESIZE_FIELDS, field("initContainers"): _RESIZE_FIELDS}},
}
"""Subresources by which nothing else than these fields comes to be owned."""


class FieldFilter(NamedTuple):
    """What of a set of fields a write counts for: nothing of `exclude`, and of `include` where that is not empty."""

    exclude: FieldSet
    include: FieldSet = EMPTY_SET

    def apply(self, fields: FieldSet) -> FieldSet:
        if not fields:
            return fields
        left = recursive_difference(fields, self.exclude)
        return filter_by_pattern(left, self.include) if self.include else left


def field_filter_for(resource_type: ResourceType, subresource: str) -> FieldFilter:
    """What counts of a write through an endpoint."""
    endpoint = (resource_type.group_resource, subresource)
    return _build_filter(
        subresource, endpoint if endpoint in _RESET_FIELDS else None, resource_type.subresource("status") is not None
    )


@cache  # not by rows: those of custom types come and go
def _build_filter(subresource: str, endpoint: tuple[tuple[str, str], str] | None, has_status: bool) -> FieldFilter:
    if subresource in _INCLUDED_FIELDS:
        return FieldFilter(STRIPPED_FIELDS, _INCLUDED_FIELDS[subresource])
    if endpoint is not None:
        return FieldFilter(union(STRIPPED_FIELDS, _RESET_FIELDS[endpoint]))
    reset = _SPEC if subresource == "status" else _STATUS if has_status else {}
    return FieldFilter(union(STRIPPED_FIELDS, reset))


# Sets of fields that were written under another schema, or by hand, brought in line with the schema there is. What used
# to be managed field by field and is now managed as a whole belongs to whoever had any of it; the other way round
# nothing is done (as upstream): it counts as if it had always been managed field by field.


def reconcile_with_schema(shape: Shape, fields: FieldSet) -> FieldSet:
    """The set itself where there is nothing to do."""
    if shape.kind == FREE or (shape.kind == MAP and shape.item is FREE_SHAPE and not shape.fields):
        return fields
    made: FieldSet = {}
    for element, node in fields.items():
        inner = _element_shape(shape, element)
        made[element] = node if inner is None or not node else _reconcile_node(inner, node)
    return fields if all(made[element] is node for element, node in fields.items()) else made


def _element_shape(shape: Shape, element: str) -> Shape | None:
    if element[:2] == "f:":
        return shape.child(element[2:]) if shape.kind == MAP else None
    return shape.item if shape.kind in (KEYED, SET) else None


def _reconcile_node(shape: Shape, node: FieldSet) -> FieldSet:
    if shape.kind == LEAF:
        return EMPTY_SET if shape.expects in ("list", "map") else node
    return reconcile_with_schema(shape, node)


class VersionConverter(Protocol):
    """The versions that objects of a type are served in; objects are without apiVersion and kind."""

    def shape(self, version: str) -> Shape | None:
        """None: they are not served in that version."""

    def convert(self, obj: JsonObject, source: str, target: str) -> JsonObject: ...


class ManagedWrite(NamedTuple):
    """A write as managedFields tell of it.  version: of the request.  field_filter: what counts of it."""

    manager: str
    subresource: str
    now: str
    version: str
    shape: Shape
    field_filter: FieldFilter
    versions: VersionConverter

    def compare(self, old: JsonObject, new: JsonObject, version: str) -> tuple[FieldSet, FieldSet] | None:
        """(changed, removed) in a version; None where it is not served."""
        shape = self.shape if version == self.version else self.versions.shape(version)
        if shape is None:
            return None
        if version != self.version:
            old, new = (self.versions.convert(obj, self.version, version) for obj in (old, new))
        changed, removed = compare_values(shape, old, new)
        return self.field_filter.apply(changed), self.field_filter.apply(removed)


VersionDiffs = dict[str, tuple[FieldSet, FieldSet] | None]
Conflicts = dict[Manager, FieldSet]


def diff_versions(write: ManagedWrite, owners: ManagedFields, old: JsonObject, new: JsonObject) -> VersionDiffs:
    """version -> what changed, for the version of the request and those of all owners."""
    found: VersionDiffs = {write.version: write.compare(old, new, write.version)}
    for owned in owners.values():
        if owned.version not in found:
            found[owned.version] = write.compare(old, new, owned.version)
    return found


def revoke_ownership(
    owners: ManagedFields, found: VersionDiffs, but: Manager | None
) -> tuple[ManagedFields, Conflicts]:
    """(what is left to all, with `but` untouched; what the others lose because it is changed)."""
    left: ManagedFields = {}
    conflicts: Conflicts = {}
    for manager, owned in owners.items():
        differs = found[owned.version]
        if manager == but:
            left[manager] = owned
        elif differs is not None:
            changed, gone = differs
            lost = intersection(owned.fields, changed)
            if lost:
                conflicts[manager] = lost
            fields = difference(difference(owned.fields, lost), gone)
            left[manager] = owned if fields is owned.fields else VersionedSet(fields, owned.version, owned.time)
    return drop_empty(left), conflicts


def track_create(write: ManagedWrite, said: FieldSet) -> ManagedFields:
    """The owner of a new object: who made it."""
    fields = write.field_filter.apply(said)
    own = Manager(write.manager, UPDATE, write.version, write.subresource)
    return {own: VersionedSet(fields, write.version, write.now)} if fields else {}


def track_update(write: ManagedWrite, owners: ManagedFields, old: JsonObject, new: JsonObject) -> ManagedFields:
    """The owners after a write that made `new` of `old` (both without managedFields, in the version of the request)."""
    found = diff_versions(write, owners, old, new)
    changed, gone = found[write.version] or ({}, {})
    if not (changed or gone) and all(differs is not None and not any(differs) for differs in found.values()):
        return owners
    own = Manager(write.manager, UPDATE, write.version, write.subresource)
    left, _ = revoke_ownership(owners, found, own)
    before = left.get(own)
    if before is not None and gone:
        left[own] = before = VersionedSet(difference(before.fields, gone), before.version, before.time)
    if changed:
        had = before.fields if before is not None else {}
        fields = union(had, changed)
        left[own] = VersionedSet(fields if fields is had else sort_set(fields), write.version, write.now)
    return cap_managers(drop_empty(left) if gone else left)
