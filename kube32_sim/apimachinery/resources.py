"""Resource types and the table that holds them.

Routing, discovery, OpenAPI, printer columns, validation and storage all derive from `ResourceType`. Built-in types are
defined in `apis/builtin.py`, and CRDs add types at runtime.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Protocol

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import BoundedDict
from kube32_sim.apimachinery.util.integers import parse_clamped

if TYPE_CHECKING:
    from kube32_sim.apimachinery.managedfields.shapes import Shape
    from kube32_sim.apimachinery.strategy import Strategy
    from kube32_sim.apimachinery.tables import Columns


MAX_REMOVED_TYPES = 256  # removed types that are remembered for in-flight requests
ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
_VERSION = re.compile(r"v([0-9]+)(?:(alpha|beta)([0-9]+))?").fullmatch
_STAGES = {None: 2, "beta": 1, "alpha": 0}


def compute_version_rank(version: str) -> tuple[int, int, int, str]:
    """Return a key that sorts API versions by priority: v2, v1, v1beta2, v1alpha1, then others by name."""
    match = _VERSION(version)
    if match is None:
        return (1, 0, 0, version)
    return (-_STAGES[match[2]], -parse_clamped(match[1]), -parse_clamped(match[3] or "0"), version)


@dataclass(frozen=True, slots=True)
class Subresource:
    """A subresource and the kind of object that it serves. An empty group or version means the parent's."""

    name: str
    verbs: tuple[str, ...] = ("get", "patch", "update")
    kind: str = ""
    group: str = ""
    version: str = ""


class CustomSchema(Protocol):
    """The behavior that one version of a CustomResourceDefinition gives to its resource type.

    Attributes:
        matches_storage_schema: Whether stored objects can be served in this version without conversion.
        fields: The paths in this version's `selectableFields`.
        deprecation: The warning to return to clients if this version is deprecated.
    """

    matches_storage_schema: bool
    fields: tuple[str, ...]
    deprecation: str | None

    @property
    def openapi_schema(self) -> JsonObject:
        """The version's `openAPIV3Schema`. Do not modify it."""

    @property
    def scale(self) -> tuple[tuple[str, ...], ...] | None:
        """The paths of the spec replicas, status replicas and label selector, if there is a scale subresource."""

    def get_shape(self) -> Shape:
        """Return the schema as a `Shape`, which server-side apply uses to merge objects and track field ownership."""

    def get_sibling(self, api_version: str) -> CustomSchema | None:
        """Return another version of the same definition, if it exists."""

    def prune(self, obj: JsonObject, *, keep_nulls: bool = False) -> tuple[JsonObject, list[str]]:
        """Return the object without unknown fields, and the paths of those fields."""

    def coerce(self, obj: JsonObject, *, keep_nulls: bool = False) -> JsonObject:
        """Prune an object of any version to this version's schema, dropping malformed embedded metadata."""

    def from_storage(self, stored: JsonObject) -> JsonObject:
        """Convert an object from the storage version to this version."""

    def to_storage(self, obj: JsonObject) -> JsonObject:
        """Convert an object from this version to the storage version."""

    def migrate(self, obj: JsonObject) -> JsonObject:
        """Prune and default an object that was stored under an earlier schema."""

    def with_version_marker(self, obj: JsonObject) -> JsonObject:
        """Return the object to store. If the CRD has a conversion webhook, its apiVersion is set to this version."""


class WebhookConverter(Protocol):
    """The conversion webhook of a CRD, for one of its versions. Failures raise ApiError."""

    is_blocked: bool
    """The webhook is never called, so every conversion to another version fails."""

    async def convert(self, obj: JsonObject, source: str = "") -> JsonObject:
        """Convert `obj` to this version and return the result as a new object.

        `source` is the current apiVersion of `obj`, or "" if `obj` was read from storage.
        """

    async def to_storage(self, obj: JsonObject) -> JsonObject:
        """Convert an object from this version to its stored form."""


@dataclass(frozen=True, slots=True, eq=False)
class ResourceType:
    """A resource in one version of one API group.

    Attributes:
        schema: Name of the OpenAPI definition, such as `io.k8s.api.core.v1.Pod`. Empty for custom resources.
        group_resource: The (group, plural) under which objects are stored, or empty for virtual resources. Types that
            share it serve the same objects, as core and events.k8s.io Events do.
        fields: Selectable fields other than metadata.name and metadata.namespace.
        indexed_fields: The selectable fields that the store indexes.
        unlisted: An endpoint that is routed, but is left out of iteration and therefore of discovery and OpenAPI.
        custom: The CRD version's schema, for custom resources.
        converter: The conversion webhook, for custom resources whose CRD has one.
        lenient: Accept the input that kube32's kubelet and client rely on (see `leniency`).
        upload_subresource: The subresource to which kube32's kubelet can POST logs or metrics. "" means the object
            itself, and None means that the type accepts no uploads.
    """

    group: str
    version: str
    kind: str
    plural: str
    singular: str
    namespaced: bool
    schema: str
    short_names: tuple[str, ...] = ()
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ALL_VERBS
    subresources: tuple[Subresource, ...] = ()
    group_resource: tuple[str, str] = ("", "")
    fields: tuple[str, ...] = ()
    indexed_fields: tuple[str, ...] = ()
    tracks_generation: bool = False
    strategy: Strategy = field(default=None)  # type: ignore[assignment]  # filled by builtin.py
    columns: Columns | None = None
    unstructured: bool = False  # custom resources carry apiVersion and kind in list items
    unlisted: bool = False
    list_kind: str = ""
    custom: CustomSchema | None = None
    converter: WebhookConverter | None = None
    lenient: bool = False
    upload_subresource: str | None = None
    api_version: str = field(init=False)
    is_stored: bool = field(init=False)
    _subresources_by_name: dict[str, Subresource] = field(init=False, repr=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "api_version", f"{self.group}/{self.version}" if self.group else self.version)
        object.__setattr__(self, "is_stored", bool(self.group_resource[1]))
        object.__setattr__(self, "_subresources_by_name", {sub.name: sub for sub in self.subresources})
        if not self.list_kind:
            object.__setattr__(self, "list_kind", f"{self.kind}List")

    def get_subresource(self, name: str) -> Subresource | None:
        return self._subresources_by_name.get(name)


def _strip_schema(resource_type: ResourceType) -> ResourceType:
    """Return a stand-in for a removed or unknown resource type that has no references to a CRD's schema.

    Built-in types are returned unchanged.
    """
    if resource_type.custom is None and resource_type.strategy is not None:
        return resource_type
    from kube32_sim.apimachinery.strategy import Strategy

    return replace(resource_type, custom=None, converter=None, columns=None, strategy=Strategy())


class ResourceTable:
    """The current resource types, indexed by path and kind. `generation` counts additions and removals."""

    def __init__(self, resource_types: Iterable[ResourceType] = ()) -> None:
        self._by_path: dict[tuple[str, str, str], ResourceType] = {}
        self._by_kind: dict[tuple[str, str, str], ResourceType] = {}
        self._by_group_resource: dict[tuple[str, str], ResourceType] = {}
        self._removed: dict[tuple[str, str], ResourceType] = BoundedDict(MAX_REMOVED_TYPES)
        self._caches: list[dict[Any, Any]] = []
        self.generation = 0
        for resource_type in resource_types:
            self.add(resource_type)

    def add(self, resource_type: ResourceType) -> None:
        """Add a resource type. A type without verbs defines a storage version that is not served."""
        if resource_type.verbs:
            self._by_path[resource_type.group, resource_type.version, resource_type.plural] = resource_type
            self._by_kind[resource_type.group, resource_type.version, resource_type.kind] = resource_type
        if resource_type.is_stored:
            self._by_group_resource.setdefault(resource_type.group_resource, resource_type)
        self._mark_changed()

    def replace(self, resource_type: ResourceType) -> None:
        """Replace the storage version of a resource, preserving its position in discovery."""
        self.add(resource_type)
        if resource_type.is_stored:
            self._by_group_resource[resource_type.group_resource] = resource_type

    def remove(self, resource_type: ResourceType) -> None:
        if resource_type.verbs:
            del self._by_path[resource_type.group, resource_type.version, resource_type.plural]
            del self._by_kind[resource_type.group, resource_type.version, resource_type.kind]
        if self._by_group_resource.get(resource_type.group_resource) is resource_type:
            del self._by_group_resource[resource_type.group_resource]
            self._removed[resource_type.group_resource] = _strip_schema(resource_type)
        self._mark_changed()

    def create_cache(self, limit: int | None = None) -> dict[Any, Any]:
        """Return a dict for values derived from resource types. It is emptied whenever the table changes.

        Set a `limit` on its entries if clients choose the keys.
        """
        self._caches.append({} if limit is None else BoundedDict(limit))
        return self._caches[-1]

    def _mark_changed(self) -> None:
        self.generation += 1
        for cache in self._caches:
            cache.clear()

    def copy(self) -> ResourceTable:
        """Return an independent copy of the table, with the same resource types and generation."""
        other = ResourceTable()
        vars(other).update({name: copy(value) for name, value in vars(self).items()})
        other._caches = []
        return other

    def get_by_path(self, group: str, version: str, plural: str) -> ResourceType | None:
        return self._by_path.get((group, version, plural))

    def get_by_kind(self, group: str, version: str, kind: str) -> ResourceType | None:
        return self._by_kind.get((group, version, kind))

    def get_by_group_resource(self, group_resource: tuple[str, str]) -> ResourceType:
        """Return the resource type of a resource's storage version. Raise KeyError if it is unknown.

        Recently removed types are also found, because in-flight requests may still need them.
        """
        resource_type = self._by_group_resource.get(group_resource)
        return self._removed[group_resource] if resource_type is None else resource_type

    def serves(self, group_resource: tuple[str, str]) -> bool:
        """Return whether the table currently has a type for `group_resource`."""
        return group_resource in self._by_group_resource

    def list_group_resources(self) -> Sequence[tuple[str, str]]:
        return tuple(self._by_group_resource)

    def ensure_known(self, group_resource: tuple[str, str]) -> bool:
        """Ensure that `get_by_group_resource` finds a resource, and return whether the resource is served.

        An unknown resource gets a placeholder type, because the store can receive a custom resource before its CRD has
        been processed. Placeholders do not count as served.
        """
        if group_resource not in self._by_group_resource and group_resource not in self._removed:
            group, plural = group_resource
            resource_type = ResourceType(group, "", "", plural, "", True, schema="", group_resource=group_resource)
            self._removed[group_resource] = _strip_schema(resource_type)
        return group_resource in self._by_group_resource

    def get_versions_by_group(self) -> dict[str, list[str]]:
        """Return the versions of each API group, in the order they were added."""
        groups: dict[str, list[str]] = {}
        for group, version, _ in self._by_path:
            versions = groups.setdefault(group, [])
            if version not in versions:
                versions.append(version)
        return groups

    def list_resource_types(self, group: str | None = None, version: str | None = None) -> list[ResourceType]:
        return [r for r in self if (group is None or r.group == group) and (version is None or r.version == version)]

    def __iter__(self) -> Iterator[ResourceType]:
        resource_types = list(self._by_path.values())  # The table can change while an offloaded step iterates.
        return (resource_type for resource_type in resource_types if not resource_type.unlisted)
