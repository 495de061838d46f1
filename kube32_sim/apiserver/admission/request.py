"""One write as webhooks and admission policies see it, and what the registry expects of these.

The registry makes an `AdmissionRequest` of each write that concerns anybody (`apiserver/registry/dynamic_admission`);
policies (`apiserver/admission/policy`) look at it and decide at once, webhooks (`apiserver/admission/webhook`,
`apiserver/admission/webhook/`) are sent a review of it.
Objects are kept as they are stored, without apiVersion and kind; `shown` gives them as any version shows them.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apis import conversion
from kube32_sim.apis.apiextensions.decoding import decode_custom

CREATE, UPDATE, DELETE, CONNECT = "CREATE", "UPDATE", "DELETE", "CONNECT"
NAMESPACES = ("", "namespaces")


@dataclass(slots=True)
class AdmissionRequest:
    """resource_type: the type in the version asked for.  operation: CREATE, UPDATE, DELETE or CONNECT.  name: "" where
    it is yet to be made up.  options: the request's options as JSON (`CreateOptions`, …), with apiVersion and kind.

    obj: the object wanted, None for a DELETE.  old: the current one, None for a CREATE; never to be changed.
    body: the type of these two where it is not the row's, such as Scale, Binding and Eviction; kept as shown then.
    changes: how often `obj` has become another one.  notes: what plugins remember of this request, by their own keys.
    """

    resource_type: ResourceType
    operation: str
    namespace: str
    name: str
    table: ResourceTable
    cluster: ObjectReader
    subresource: str = ""
    user: User = ADMIN
    dry_run: bool = False
    options: JsonObject | None = None
    obj: JsonObject | None = None
    old: JsonObject | None = None
    body: ResourceType | None = None
    changes: int = 0
    notes: dict[str, Any] = field(default_factory=dict)

    def versioned_object(self, resource_type: ResourceType | None = None) -> JsonObject | None:
        """The object wanted with apiVersion and kind, as a version shows it (the one asked for); None: there is none.

        Below its first level it is shared: never change it.
        """
        return self._to_version(self.obj, resource_type)

    def versioned_old_object(self, resource_type: ResourceType | None = None) -> JsonObject | None:
        """The current object, likewise."""
        return self._to_version(self.old, resource_type)

    def object_type(self, resource_type: ResourceType | None = None) -> ResourceType:
        """The type of what `shown` answers."""
        return self.body or resource_type or self.resource_type

    def _to_version(self, obj: JsonObject | None, resource_type: ResourceType | None) -> JsonObject | None:
        if obj is None:
            return None
        of = self.object_type(resource_type)
        content = conversion.from_storage_version(of, obj) if self.body is None else obj
        return {"kind": of.kind, "apiVersion": of.api_version, **content}

    def change(self, made: JsonObject, resource_type: ResourceType | None = None) -> bool:
        """Take another object, in the form of `shown`: it is decoded and gets its defaults.  Whether it is another.

        Fields that the schema does not know are dropped.  Raises ApiError 500 for what is no such object (upstream).
        """
        of = self.object_type(resource_type)
        plain = {name: value for name, value in made.items() if name not in ("apiVersion", "kind")}
        obj = _decode(plain, of)
        if self.body is None:
            obj = conversion.to_storage_version(of, obj)
            self.resource_type.strategy.default(obj)
        if obj == self.obj:
            return False
        self.obj = obj
        self.changes += 1
        return True

    def namespace_object(self) -> JsonObject | None:
        """The namespace of the object (for a Namespace: itself as it is now); None for what is in none."""
        name = self.namespace
        if self.resource_type.group_resource == NAMESPACES:
            name = self.name
        found = self.cluster.get(NAMESPACES, "", name) if name else None
        return None if found is None else {"kind": "Namespace", "apiVersion": "v1", **found}


def _decode(plain: JsonObject, resource_type: ResourceType) -> JsonObject:
    if not resource_type.schema:
        return decode_custom(plain, resource_type.kind, resource_type)[0]
    try:
        return decode_value(plain, resource_type.schema)[0]
    except DecodeError as error:
        raise errors.internal_error(str(error)) from None


class PolicyDispatcher(Protocol):
    """Policies of one kind of admission, all that there are; they decide without waiting for anything.

    active: whether there are any.  handles: whether any could be for this operation on this type, to be answered at
    once.  Both are asked for every write.
    """

    @property
    def active(self) -> bool: ...

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool: ...

    def mutate(self, request: AdmissionRequest, *, again: bool) -> Sequence[str]:
        """Change the object (`request.change`); answers warnings, raises ApiError to refuse.

        again: somebody has changed the object since the first time: only who wants to be asked again is.
        """

    def validate(self, request: AdmissionRequest) -> Sequence[str]:
        """Answers warnings, raises ApiError to refuse."""


def group_version_kind(resource_type: ResourceType) -> JsonObject:
    return {"group": resource_type.group, "version": resource_type.version, "kind": resource_type.kind}


def group_version_resource(resource_type: ResourceType) -> JsonObject:
    return {"group": resource_type.group, "version": resource_type.version, "resource": resource_type.plural}
