"""The table of resource types: one row a type, and everything else derives from the rows.

Routes, discovery, OpenAPI, printing columns, validation and storage are computed from a `ResourceType`;
adding a type is adding a row (built-in rows are in `apis/builtin.py`; a CustomResourceDefinition adds rows at run
time).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Protocol

from kube32_sim.apimachinery.types import JsonObject

if TYPE_CHECKING:
    from kube32_sim.apimachinery.managedfields.shapes import Shape
    from kube32_sim.apimachinery.strategy import Strategy
    from kube32_sim.apimachinery.tables import Columns


MAX_REMOVED_TYPES = 256
"""Of how many types that have gone the names are remembered, for requests that began before."""
ALL_VERBS = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
_VERSION = re.compile(r"v([0-9]+)(?:(alpha|beta)([0-9]+))?").fullmatch
_STAGES = {None: 2, "beta": 1, "alpha": 0}


def version_rank(version: str) -> tuple[int, int, int, str]:
    """Sort key for API versions by priority: v2, v1, v1beta2, v1alpha1, then other names alphabetically."""
    match = _VERSION(version)
    if match is None:
        return (1, 0, 0, version)
    return (-_STAGES[match[2]], -int(match[1]), -int(match[3] or 0), version)


@dataclass(frozen=True, slots=True)
class Subresource:
    """`name` as in the path; `kind`, `group`, `version` of the object it takes or answers ("": the parent's)."""

    name: str
    verbs: tuple[str, ...]
    kind: str
    group: str = ""
    version: str = ""


class CustomSchema(Protocol):
    """The behavior that one version of a CustomResourceDefinition gives to its resource type.

    Attributes:
        as_stored: Whether stored objects can be served in this version without conversion.
        deprecation: The warning to return to clients if this version is deprecated.
    """

    as_stored: bool
    deprecation: str | None

    @property
    def openapi_schema(self) -> JsonObject:
        """The version's `openAPIV3Schema`. Do not modify it."""

    @property
    def scale(self) -> tuple[tuple[str, ...], ...] | None:
        """The paths of the spec replicas, status replicas and label selector, if there is a scale subresource."""

    def shape(self) -> Shape:
        """Return the structure by which field ownership is tracked."""

    def sibling(self, api_version: str) -> CustomSchema | None:
        """Return another version of the same definition, if it exists."""

    def prune(self, obj: JsonObject) -> tuple[JsonObject, list[str]]:
        """Return the object without unknown fields, and the paths of those fields."""

    def from_storage(self, stored: JsonObject) -> JsonObject:
        """Convert an object from the storage version to this version."""

    def to_storage(self, obj: JsonObject) -> JsonObject:
        """Convert an object from this version to the storage version."""

    def migrate(self, obj: JsonObject) -> JsonObject:
        """Prune and default an object that was stored under an earlier schema."""


@dataclass(frozen=True, slots=True, eq=False)
class ResourceType:
    """One served type: a resource in one version of one group.

    group_resource: (group, plural) under which objects are kept; two rows with the same storage are two views of the
    same objects (events in core and events.k8s.io, autoscaling/v1 and v2); `view` converts then.  Empty for virtual
    types that store nothing (SubjectAccessReview, …).
    fields: selectable field paths besides metadata.name and metadata.namespace; `indexed`: those the store indexes.
    schema: the definition's key in the OpenAPI document, such as `io.k8s.api.core.v1.Pod`; "" of custom types.
    list_kind: the kind of its lists; left out, the kind and `List`.  custom: what a custom type's version knows.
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
    indexed: tuple[str, ...] = ()
    generation: bool = False
    strategy: Strategy = field(default=None)  # type: ignore[assignment]  # filled by builtin.py
    columns: Columns | None = None
    names_in_list: bool = False  # custom resources carry apiVersion and kind in list items
    list_kind: str = ""
    custom: CustomSchema | None = None
    api_version: str = field(init=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "api_version", f"{self.group}/{self.version}" if self.group else self.version)
        if not self.list_kind:
            object.__setattr__(self, "list_kind", f"{self.kind}List")

    @property
    def stored(self) -> bool:
        return bool(self.group_resource[1])

    def subresource(self, name: str) -> Subresource | None:
        return next((sub for sub in self.subresources if sub.name == name), None)


def _strip_schema(resource_type: ResourceType) -> ResourceType:
    """What is remembered of a type that has gone: no schema, and nothing that is made of one."""
    if resource_type.custom is None and resource_type.strategy is not None:
        return resource_type
    from kube32_sim.apimachinery.strategy import Strategy

    return replace(resource_type, custom=None, columns=None, strategy=Strategy())


class ResourceTable:
    """The rows, found by path or by kind.  Mutable: custom resources come and go; `changed` counts changes."""

    def __init__(self, rows: Iterable[ResourceType] = ()) -> None:
        self._by_path: dict[tuple[str, str, str], ResourceType] = {}
        self._by_kind: dict[tuple[str, str, str], ResourceType] = {}
        self._by_storage: dict[tuple[str, str], ResourceType] = {}
        self._gone: dict[tuple[str, str], ResourceType] = {}
        self.changed = 0
        for resource_type in rows:
            self.add(resource_type)

    def add(self, resource_type: ResourceType) -> None:
        """A row without verbs is the form that objects are stored in, and not served."""
        if resource_type.verbs:
            self._by_path[resource_type.group, resource_type.version, resource_type.plural] = resource_type
            self._by_kind[resource_type.group, resource_type.version, resource_type.kind] = resource_type
        if resource_type.stored:
            self._by_storage.setdefault(resource_type.group_resource, resource_type)
        self.changed += 1

    def remove(self, resource_type: ResourceType) -> None:
        if resource_type.verbs:
            del self._by_path[resource_type.group, resource_type.version, resource_type.plural]
            del self._by_kind[resource_type.group, resource_type.version, resource_type.kind]
        if self._by_storage.get(resource_type.group_resource) is resource_type:
            del self._by_storage[resource_type.group_resource]
            self._gone.pop(resource_type.group_resource, None)
            self._gone[resource_type.group_resource] = _strip_schema(resource_type)
            if len(self._gone) > MAX_REMOVED_TYPES:
                del self._gone[next(iter(self._gone))]
        self.changed += 1

    def by_path(self, group: str, version: str, plural: str) -> ResourceType | None:
        return self._by_path.get((group, version, plural))

    def by_kind(self, group: str, version: str, kind: str) -> ResourceType | None:
        return self._by_kind.get((group, version, kind))

    def by_group_resource(self, group_resource: tuple[str, str]) -> ResourceType:
        """The row whose form objects are stored in (the first one added for that storage).

        Of a type that has gone, the one it had: requests that began before may not be done.
        """
        resource_type = self._by_storage.get(group_resource)
        return self._gone[group_resource] if resource_type is None else resource_type

    def serves(self, group_resource: tuple[str, str]) -> bool:
        """Whether there is a row of that type now."""
        return group_resource in self._by_storage

    def group_resources(self) -> Sequence[tuple[str, str]]:
        return tuple(self._by_storage)

    def expect(self, group_resource: tuple[str, str]) -> bool:
        """Whether there is a row of a type now; where there never was one, it is as if there had been.

        Of a custom type something may be stored already while its definition is still to be read.
        """
        if group_resource not in self._by_storage and group_resource not in self._gone:
            resource_type = ResourceType(
                group_resource[0],
                "",
                "",
                group_resource[1],
                "",
                namespaced=True,
                schema="",
                group_resource=group_resource,
            )
            self._gone[group_resource] = _strip_schema(resource_type)
        return group_resource in self._by_storage

    def groups(self) -> dict[str, list[str]]:
        """Group -> its versions, in the order rows were added."""
        found: dict[str, list[str]] = {}
        for group, version, _ in self._by_path:
            versions = found.setdefault(group, [])
            if version not in versions:
                versions.append(version)
        return found

    def resource_types(self, group: str | None = None, version: str | None = None) -> list[ResourceType]:
        return [r for r in self if (group is None or r.group == group) and (version is None or r.version == version)]

    def __iter__(self) -> Iterator[ResourceType]:
        return iter(self._by_path.values())
