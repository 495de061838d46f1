"""Update managedFields after a write other than an apply, or after a schema change."""

from dataclasses import dataclass
from functools import cache
from itertools import filterfalse
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.group_resources import (
    API_SERVICES,
    CRDS,
    DEPLOYMENTS,
    FLOW_SCHEMAS,
    NAMESPACES,
    PODS,
    PRIORITY_LEVELS,
    SERVICE_CIDRS,
    SIGNING_REQUESTS,
    VALIDATING_POLICIES,
    VOLUME_ATTACHMENTS,
)
from kube32_sim.apimachinery.managedfields.compare import compare_values
from kube32_sim.apimachinery.managedfields.entries import (
    UPDATE,
    ManagedFields,
    Manager,
    VersionedSet,
    cap_update_managers,
    drop_empty_managers,
)
from kube32_sim.apimachinery.managedfields.fieldset import (
    EMPTY_SET,
    FieldSet,
    build_field_element,
    compute_difference,
    compute_intersection,
    compute_recursive_difference,
    compute_union,
    sort_field_set,
)
from kube32_sim.apimachinery.managedfields.shapes import FREE, FREE_SHAPE, KEYED, LEAF, MAP, SET, Shape
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject

# A write never takes ownership of fields that the server sets or that the endpoint ignores. Upstream calls the latter
# "reset fields": usually the status on the main resource, and the spec on the status subresource.

SERVER_SET_METADATA = frozenset(
    (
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
)
STRIPPED_FIELDS: FieldSet = {
    build_field_element("apiVersion"): {},
    build_field_element("kind"): {},
    build_field_element("metadata"): {build_field_element(name): {} for name in SERVER_SET_METADATA},
}


_STATUS: FieldSet = {build_field_element("status"): {}}
_SPEC: FieldSet = {build_field_element("spec"): {}}
_SPEC_AND_METADATA: FieldSet = {**_SPEC, build_field_element("metadata"): {}}

_RESET_FIELDS: dict[tuple[tuple[str, str], str], FieldSet] = {
    (PODS, "status"): {
        **_SPEC,
        build_field_element("metadata"): {
            build_field_element("deletionTimestamp"): {},
            build_field_element("ownerReferences"): {},
        },
    },
    (NAMESPACES, "finalize"): _STATUS,
    (DEPLOYMENTS, "status"): {
        **_SPEC,
        build_field_element("metadata"): {build_field_element("labels"): {}},
    },
    (SIGNING_REQUESTS, ""): {**_SPEC, **_STATUS},
    (SIGNING_REQUESTS, "status"): {
        **_SPEC,
        build_field_element("status"): {build_field_element("conditions"): {}},
    },
    (SIGNING_REQUESTS, "approval"): {
        **_SPEC,
        build_field_element("status"): {build_field_element("certificate"): {}},
    },
    (VALIDATING_POLICIES, "status"): _SPEC_AND_METADATA,
    (CRDS, "status"): _SPEC_AND_METADATA,
    (API_SERVICES, "status"): _SPEC_AND_METADATA,
    (FLOW_SCHEMAS, "status"): _SPEC_AND_METADATA,
    (PRIORITY_LEVELS, "status"): _SPEC_AND_METADATA,
    (VOLUME_ATTACHMENTS, "status"): _SPEC_AND_METADATA,
    (SERVICE_CIDRS, "status"): _SPEC_AND_METADATA,
    # Upstream defines filters for these subresources, but does not install them.
    (PODS, "ephemeralcontainers"): {},
    (PODS, "resize"): {},
}
"""Reset fields by (group-resource, subresource), for endpoints that differ from the default."""


class FieldFilter(NamedTuple):
    """Filter that removes the fields in `exclude`, which a write must not own, from a field set."""

    exclude: FieldSet

    def apply(self, fields: FieldSet) -> FieldSet:
        return compute_recursive_difference(fields, self.exclude) if fields else fields


_CUSTOM_STATUS_FILTER = FieldFilter(compute_union(STRIPPED_FIELDS, _SPEC_AND_METADATA))


def get_field_filter(resource_type: ResourceType, subresource: str) -> FieldFilter:
    """Return the filter that removes the fields which a write to this resource or subresource must not own."""
    if subresource == "status" and resource_type.unstructured:
        return _CUSTOM_STATUS_FILTER
    endpoint = (resource_type.group_resource, subresource)
    return _build_filter(
        subresource,
        endpoint if endpoint in _RESET_FIELDS else None,
        resource_type.get_subresource("status") is not None,
    )


@cache  # not keyed by ResourceType, which would leak the types of deleted CRDs
def _build_filter(subresource: str, endpoint: tuple[tuple[str, str], str] | None, has_status: bool) -> FieldFilter:
    if endpoint is not None:
        return FieldFilter(compute_union(STRIPPED_FIELDS, _RESET_FIELDS[endpoint]))
    reset = _SPEC if subresource == "status" else _STATUS if has_status else {}
    return FieldFilter(compute_union(STRIPPED_FIELDS, reset))


def reconcile_with_schema(shape: Shape, fields: FieldSet) -> FieldSet:
    """Adapt a field set to the current schema, returning the same object if nothing changes.

    If a granular field became atomic, a manager that owned any part of it now owns all of it. As in upstream, the
    reverse change needs no adjustment.
    """
    if shape.kind == FREE or (shape.kind == MAP and shape.item is FREE_SHAPE and not shape.fields):
        return fields
    result: FieldSet = {}
    for element, node in fields.items():
        inner = _get_element_shape(shape, element)
        result[element] = node if inner is None or not node else _reconcile_node(inner, node)
    return fields if all(result[element] is node for element, node in fields.items()) else result


def _get_element_shape(shape: Shape, element: str) -> Shape | None:
    if element[:2] == "f:":
        return shape.get_child(element[2:]) if shape.kind == MAP else None
    return shape.item if shape.kind in (KEYED, SET) else None


def _reconcile_node(shape: Shape, node: FieldSet) -> FieldSet:
    if shape.kind == LEAF:
        return EMPTY_SET if shape.expected_type in ("list", "map") else node
    return reconcile_with_schema(shape, node)


class VersionConverter(Protocol):
    """Converter between the served versions of a resource. Objects have no apiVersion or kind."""

    def get_shape(self, version: str) -> Shape | None:
        """Return the shape for an API version, or None if the version is not served."""

    def convert(self, obj: JsonObject, source: str, target: str) -> JsonObject: ...


@dataclass(slots=True)
class ManagedWrite:
    """The context needed to record a write in managedFields. `version` is the request's apiVersion."""

    manager: str
    subresource: str
    now: str
    version: str
    shape: Shape
    field_filter: FieldFilter
    versions: VersionConverter

    def compare(self, old: JsonObject, new: JsonObject, version: str) -> tuple[FieldSet, FieldSet] | None:
        """Return the (changed, removed) fields in an API version, or None if the version is not served."""
        shape = self.shape if version == self.version else self.versions.get_shape(version)
        if shape is None:
            return None
        if version != self.version:
            old, new = (self.versions.convert(obj, self.version, version) for obj in (old, new))
        changed, removed = compare_values(shape, _strip_server_set_metadata(old), _strip_server_set_metadata(new))
        return self.field_filter.apply(changed), self.field_filter.apply(removed)


def _strip_server_set_metadata(obj: JsonObject) -> JsonObject:
    """Return a shallow copy without the metadata that nobody owns.

    Clients omit or reorder those fields, which would make the metadata of nearly every PUT look changed.
    """
    metadata = obj.get("metadata")
    if not metadata:
        return obj
    owned = {name: metadata[name] for name in filterfalse(SERVER_SET_METADATA.__contains__, metadata)}
    return {**obj, "metadata": owned}


VersionDiffs = dict[str, tuple[FieldSet, FieldSet] | None]
Conflicts = dict[Manager, FieldSet]


def diff_versions(write: ManagedWrite, owners: ManagedFields, old: JsonObject, new: JsonObject) -> VersionDiffs:
    """Diff two objects in the request's API version and in the version of every manager."""
    diffs: VersionDiffs = {write.version: write.compare(old, new, write.version)}
    for owned in owners.values():
        if owned.version not in diffs:
            diffs[owned.version] = write.compare(old, new, owned.version)
    return diffs


def revoke_ownership(
    owners: ManagedFields, diffs: VersionDiffs, writer: Manager | None
) -> tuple[ManagedFields, Conflicts]:
    """Revoke the ownership of changed and deleted fields from every manager except `writer`.

    Managers are dropped if they own no fields afterwards or their API version is no longer served.

    Returns:
        The remaining ownership, and the changed fields that each manager lost.
    """
    remaining: ManagedFields = {}
    conflicts: Conflicts = {}
    for manager, owned in owners.items():
        diff = diffs[owned.version]
        if manager == writer:
            remaining[manager] = owned
        elif diff is not None:
            changed, removed = diff
            lost = compute_intersection(owned.fields, changed)
            if lost:
                conflicts[manager] = lost
            fields = compute_difference(compute_difference(owned.fields, lost), removed)
            remaining[manager] = owned if fields is owned.fields else VersionedSet(fields, owned.version, owned.time)
    return drop_empty_managers(remaining), conflicts


def track_create(write: ManagedWrite, specified: FieldSet) -> ManagedFields:
    """Return the field ownership of a new object. The creator owns the `specified` fields that pass the filter."""
    fields = write.field_filter.apply(specified)
    writer = Manager(write.manager, UPDATE, write.version, write.subresource)
    return {writer: VersionedSet(fields, write.version, write.now)} if fields else {}


def track_update(write: ManagedWrite, owners: ManagedFields, old: JsonObject, new: JsonObject) -> ManagedFields:
    """Return the field ownership after an update from `old` to `new`.

    Both objects must be in the request's API version and have no managedFields.
    """
    diffs = diff_versions(write, owners, old, new)
    changed, removed = diffs[write.version] or ({}, {})
    if not (changed or removed) and all(diff is not None and not any(diff) for diff in diffs.values()):
        return owners
    writer = Manager(write.manager, UPDATE, write.version, write.subresource)
    remaining, _ = revoke_ownership(owners, diffs, writer)
    before = remaining.get(writer)
    if before is not None and removed:
        remaining[writer] = before = VersionedSet(
            compute_difference(before.fields, removed), before.version, before.time
        )
    if changed:
        previous = before.fields if before is not None else {}
        fields = compute_union(previous, changed)
        remaining[writer] = VersionedSet(
            fields if fields is previous else sort_field_set(fields), write.version, write.now
        )
    return cap_update_managers(drop_empty_managers(remaining) if removed else remaining)
