"""The request passed to admission policies and webhooks, and the interface for dispatching policies."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.group_resources import NAMESPACES
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apimachinery.util.floats import convert_whole_floats
from kube32_sim.apis import conversion
from kube32_sim.apis.apiextensions.decoding import decode_custom_resource

CREATE = "CREATE"
UPDATE = "UPDATE"
DELETE = "DELETE"
CONNECT = "CONNECT"


@dataclass(slots=True)
class AdmissionRequest:
    """A write that is passing through dynamic admission.

    `obj` and `old` omit apiVersion and kind. They are in their storage version, except for custom resources (see
    `apis.conversion`).

    Attributes:
        resource_type: The resource type, in the requested version.
        name: Empty if the name has not been generated yet.
        options: The request's `CreateOptions` or equivalent, with apiVersion and kind.
        obj: The new object, or None for a DELETE.
        old: The existing object, or None for a CREATE. It must not be modified.
        body: The type of `obj` and `old` if it is not `resource_type`, such as Scale. Such objects are not converted.
        changes: Number of times that `obj` has been replaced.
        warn: Sends warnings to the client, even if the request is denied.
        plugin_state: Per-request state of admission plugins, each under its own key.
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
    warn: Callable[[Sequence[str]], None] = lambda warnings: None
    plugin_state: dict[str, Any] = field(default_factory=dict)

    def get_versioned_object(self, resource_type: ResourceType | None = None) -> JsonObject | None:
        """Return the new object with apiVersion and kind, or None if the request has no new object.

        The object is converted to the version of `resource_type`, which defaults to the requested version. Nested
        values are shared and must not be modified.
        """
        return self._to_version(self.obj, resource_type)

    def get_versioned_old_object(self, resource_type: ResourceType | None = None) -> JsonObject | None:
        """Return the existing object, converted as in `get_versioned_object`, or None if there is none."""
        return self._to_version(self.old, resource_type)

    def get_object_type(self, resource_type: ResourceType | None = None) -> ResourceType:
        """Return the type of the object that `get_versioned_object` returns."""
        return self.body or resource_type or self.resource_type

    def _to_version(self, obj: JsonObject | None, resource_type: ResourceType | None) -> JsonObject | None:
        if obj is None:
            return None
        object_type = self.get_object_type(resource_type)
        content = conversion.from_storage_version(object_type, obj) if self.body is None else obj
        if object_type.converter is not None:
            content = conversion.convert_by_webhook(obj, self.resource_type, object_type)
        return {"kind": object_type.kind, "apiVersion": object_type.api_version, **content}

    def replace_object(self, mutated: JsonObject, resource_type: ResourceType | None = None) -> bool:
        """Replace `obj` with a mutated versioned object, and return whether it changed.

        The object is decoded and defaulted, and unknown fields are dropped. As in upstream, an object that cannot be
        decoded raises a 500 ApiError.
        """
        object_type = self.get_object_type(resource_type)
        content = {name: value for name, value in mutated.items() if name not in ("apiVersion", "kind")}
        obj = _decode(content, object_type)
        if self.body is None:
            obj = conversion.to_storage_version(object_type, obj)
            if object_type.converter is not None:
                obj = conversion.convert_by_webhook(obj, object_type, self.resource_type)
            self.resource_type.strategy.set_defaults(obj)
        if is_json_equal(obj, self.obj):
            return False
        self.obj = obj
        self.changes += 1
        return True

    def get_namespace_object(self) -> JsonObject | None:
        """Return the stored Namespace that contains the request's object, or None if there is none."""
        namespace = self.cluster.get(NAMESPACES, "", self.namespace) if self.namespace else None
        return None if namespace is None else {"kind": "Namespace", "apiVersion": "v1", **namespace}


def _decode(content: JsonObject, resource_type: ResourceType) -> JsonObject:
    if not resource_type.schema:
        return convert_whole_floats(decode_custom_resource(content, resource_type.kind, resource_type)[0])
    try:
        return decode_value(content, resource_type.schema, lenient=resource_type.lenient)[0]
    except DecodeError as error:
        raise errors.internal_error(str(error)) from None


def build_group_version_kind(resource_type: ResourceType) -> JsonObject:
    return {"group": resource_type.group, "version": resource_type.version, "kind": resource_type.kind}


def build_group_version_resource(resource_type: ResourceType) -> JsonObject:
    return {"group": resource_type.group, "version": resource_type.version, "resource": resource_type.plural}


def get_namespace_name(request: AdmissionRequest) -> str:
    """Return the request's namespace for admission. For a Namespace object, this is its own name."""
    return request.namespace or (request.name if request.resource_type.group_resource == NAMESPACES else "")


def build_request_fields(request: AdmissionRequest, resource_type: ResourceType) -> JsonObject:
    """Build an `admission.k8s.io` AdmissionRequest without its UID, objects and empty fields."""
    kind = request.get_object_type(resource_type)
    request_kind = request.get_object_type()
    fields: JsonObject = {
        "kind": build_group_version_kind(kind),
        "resource": build_group_version_resource(resource_type),
        "requestKind": build_group_version_kind(request_kind),
        "requestResource": build_group_version_resource(request.resource_type),
        "operation": request.operation,
        "userInfo": request.user.to_user_info(),
        "dryRun": request.dry_run,
    }
    optional = {
        "subResource": request.subresource,
        "requestSubResource": request.subresource,
        "name": request.name,
        "namespace": get_namespace_name(request),
        "options": request.options,
    }
    return fields | {name: value for name, value in optional.items() if value}
