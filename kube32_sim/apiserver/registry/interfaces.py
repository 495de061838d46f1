"""What the registry is asked and answers, and who takes part in its verbs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.options import DEFAULT_WRITE_OPTIONS, WriteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.storage.interface import Change
from kube32_sim.storage.objects import StoredObject


class WriteRequest(NamedTuple):
    """Which object of which type a write means, and on whose behalf."""

    resource_type: ResourceType
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    dry_run: bool = False
    user: User = ADMIN
    manager: str = "kube32-sim"
    """The field manager that the write is told of as in managedFields."""
    options: WriteOptions = DEFAULT_WRITE_OPTIONS
    """As they were given, for those who are told of the write."""

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}" if self.resource_type.namespaced else self.name


@dataclass(frozen=True, slots=True)
class WriteResult:
    """stored: what is stored now (for a removed object: its last state); None for a dry run, then `obj` counts."""

    stored: StoredObject | None
    obj: JsonObject | None = None
    created: bool = False
    removed: bool = False
    warnings: Sequence[str] = field(default=())

    def object(self) -> JsonObject:
        """The object without apiVersion and kind; shared: never change it."""
        if self.stored is not None:
            return self.stored.object()
        return self.obj or {}


class RegistryHooks(Protocol):
    """What takes part in writes beyond admission: allocation of Service addresses, binding in the create request."""

    def before_create(self, resource_type: ResourceType, obj: JsonObject, context: WriteContext) -> Sequence[str]: ...

    def before_update(
        self, resource_type: ResourceType, obj: JsonObject, old: JsonObject, context: WriteContext
    ) -> Sequence[str]: ...

    def guard_keys(self, resource_type: ResourceType, namespace: str) -> Sequence[str]:
        """On what else it is decided in a write of such an object (see `Store.guard`)."""

    def check_fit(self, pod: JsonObject, node: str) -> str:
        """Why a pod does not fit on a node; "" where it does, or there is no scheduler to say."""

    async def reserve(self, resource_type: ResourceType, obj: JsonObject, before: JsonObject | None, now: str) -> None:
        """What has to be stored before a new object is, or after an object has become another."""

    def release(self, resource_type: ResourceType, obj: JsonObject) -> None:
        """What was reserved for a new object that is not stored after all."""

    async def after_create(self, request: WriteRequest, stored: StoredObject) -> None: ...

    def changed(self, request: WriteRequest, change: Change, *, removed: bool) -> None:
        """After a write to an object that there was.  removed: it has gone."""

    async def after_write(self, resource_type: ResourceType, stored: StoredObject) -> None:
        """After a create, update or delete that was stored, before it is answered: what must follow at once."""


class ComputedResources(Protocol):
    """Types whose objects follow from others (Endpoints from Services and Pods) and cannot be written."""

    group_resources: frozenset[GroupResource]

    async def ensure_fresh(self, group_resource: GroupResource) -> str:
        """Before a read of any type: why its objects do not show what follows from the present state, or ""."""
