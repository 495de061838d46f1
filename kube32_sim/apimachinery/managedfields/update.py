"""Update managedFields after a write other than an apply, or after a schema change."""

from __future__ import annotations

from functools import cache
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.managedfields.compare import compared
from kube32_sim.apimachinery.managedfields.entries import UPDATE, Manager, Owned, Owners, capped, without_empty
from kube32_sim.apimachinery.managedfields.fieldset import (
    NOTHING,
    FieldSet,
    difference,
    field,
    intersection,
    ordered,
    union,
    within,
    without,
)
from kube32_sim.apimachinery.managedfields.shapes import FREE, FREE_SHAPE, KEYED, LEAF, MAP, SET, Shape
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject

# Fields that nobody comes to own by a write, because the server sets them itself or the endpoint leaves them alone.
# Upstream calls the latter a strategy's reset fields: the status at the object's own address, the spec at that of its
# status. Two endpoints of pods say the other way round what alone they change.

_OF_THE_SERVER = (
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
STRIPPED: FieldSet = {
    field("apiVersion"): {},
    field("kind"): {},
    field("metadata"): {field(name): {} for name in _OF_THE_SERVER},
}


_STATUS: FieldSet = {field("status"): {}}
_SPEC: FieldSet = {field("spec"): {}}
_SPEC_AND_METADATA: FieldSet = {**_SPEC, field("metadata"): {}}

_EXCEPT: dict[tuple[tuple[str, str], str], FieldSet] = {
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

_OF_CONTAINERS: FieldSet = {"*": {field("resources"): {}, field("resizePolicy"): {}}}
_ONLY: dict[str, FieldSet] = {
    "ephemeralcontainers": {field("spec"): {field("ephemeralContainers"): {}}},
    "resize": {field("spec"): {field("containers"): _OF_CONTAINERS, field("initContainers"): _OF_CONTAINERS}},
}
"""Subresources by which nothing else than these fields comes to be owned."""


class Told(NamedTuple):
    """What of a set of fields a write counts for: nothing of `never`, and of `only` where that is not empty."""

    never: FieldSet
    only: FieldSet = NOTHING

    def of(self, fields: FieldSet) -> FieldSet:
        if not fields:
            return fields
        left = without(fields, self.never)
        return within(left, self.only) if self.only else left


def told(row: ResourceType, subresource: str) -> Told:
    """What counts of a write through an endpoint."""
    endpoint = (row.storage, subresource)
    return _told(subresource, endpoint if endpoint in _EXCEPT else None, row.subresource("status") is not None)


@cache  # not by rows: those of custom types come and go
def _told(subresource: str, endpoint: tuple[tuple[str, str], str] | None, has_status: bool) -> Told:
    if subresource in _ONLY:
        return Told(STRIPPED, _ONLY[subresource])
    if endpoint is not None:
        return Told(union(STRIPPED, _EXCEPT[endpoint]))
    reset = _SPEC if subresource == "status" else _STATUS if has_status else {}
    return Told(union(STRIPPED, reset))


# Sets of fields that were written under another schema, or by hand, brought in line with the schema there is. What used
# to be managed field by field and is now managed as a whole belongs to whoever had any of it; the other way round
# nothing is done (as upstream): it counts as if it had always been managed field by field.


def reconciled(shape: Shape, fields: FieldSet) -> FieldSet:
    """The set itself where there is nothing to do."""
    if shape.kind == FREE or (shape.kind == MAP and shape.item is FREE_SHAPE and not shape.fields):
        return fields
    made: FieldSet = {}
    for element, node in fields.items():
        inner = _inside(shape, element)
        made[element] = node if inner is None or not node else _below(inner, node)
    return fields if all(made[element] is node for element, node in fields.items()) else made


def _inside(shape: Shape, element: str) -> Shape | None:
    if element[:2] == "f:":
        return shape.child(element[2:]) if shape.kind == MAP else None
    return shape.item if shape.kind in (KEYED, SET) else None


def _below(shape: Shape, node: FieldSet) -> FieldSet:
    if shape.kind == LEAF:
        return NOTHING if shape.expects in ("list", "map") else node
    return reconciled(shape, node)


class Versions(Protocol):
    """The versions that objects of a type are served in; objects are without apiVersion and kind."""

    def shape(self, version: str) -> Shape | None:
        """None: they are not served in that version."""

    def convert(self, obj: JsonObject, source: str, target: str) -> JsonObject: ...


class Write(NamedTuple):
    """A write as managedFields tell of it.  version: of the request.  told: what counts of it."""

    manager: str
    subresource: str
    now: str
    version: str
    shape: Shape
    told: Told
    versions: Versions

    def compared(self, old: JsonObject, new: JsonObject, version: str) -> tuple[FieldSet, FieldSet] | None:
        """(changed, removed) in a version; None where it is not served."""
        shape = self.shape if version == self.version else self.versions.shape(version)
        if shape is None:
            return None
        if version != self.version:
            old, new = (self.versions.convert(obj, self.version, version) for obj in (old, new))
        changed, removed = compared(shape, old, new)
        return self.told.of(changed), self.told.of(removed)


Differences = dict[str, tuple[FieldSet, FieldSet] | None]
Conflicts = dict[Manager, FieldSet]


def differences(write: Write, owners: Owners, old: JsonObject, new: JsonObject) -> Differences:
    """version -> what changed, for the version of the request and those of all owners."""
    found: Differences = {write.version: write.compared(old, new, write.version)}
    for owned in owners.values():
        if owned.version not in found:
            found[owned.version] = write.compared(old, new, owned.version)
    return found


def dispossessed(owners: Owners, found: Differences, but: Manager | None) -> tuple[Owners, Conflicts]:
    """(what is left to all, with `but` untouched; what the others lose because it is changed)."""
    left: Owners = {}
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
            left[manager] = owned if fields is owned.fields else Owned(fields, owned.version, owned.time)
    return without_empty(left), conflicts


def created(write: Write, said: FieldSet) -> Owners:
    """The owner of a new object: who made it."""
    fields = write.told.of(said)
    own = Manager(write.manager, UPDATE, write.version, write.subresource)
    return {own: Owned(fields, write.version, write.now)} if fields else {}


def updated(write: Write, owners: Owners, old: JsonObject, new: JsonObject) -> Owners:
    """The owners after a write that made `new` of `old` (both without managedFields, in the version of the request)."""
    found = differences(write, owners, old, new)
    changed, gone = found[write.version] or ({}, {})
    if not (changed or gone) and all(differs is not None and not any(differs) for differs in found.values()):
        return owners
    own = Manager(write.manager, UPDATE, write.version, write.subresource)
    left, _ = dispossessed(owners, found, own)
    before = left.get(own)
    if before is not None and gone:
        left[own] = before = Owned(difference(before.fields, gone), before.version, before.time)
    if changed:
        had = before.fields if before is not None else {}
        fields = union(had, changed)
        left[own] = Owned(fields if fields is had else ordered(fields), write.version, write.now)
    return capped(without_empty(left) if gone else left)
