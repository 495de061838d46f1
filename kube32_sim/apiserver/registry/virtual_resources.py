"""Serve simulator resources whose objects are computed on demand rather than stored, such as the clock.

Some can also be created, updated and deleted (`WritableResource`). Resources that only accept a POST, such as
snapshots, register a `PostHandler`. Kubernetes' review APIs are in `apiserver.endpoints.reviews`.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Protocol, runtime_checkable

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import AuthorizationAttributes, Authorizer, format_forbidden_message
from kube32_sim.apimachinery.meta import get_storage_key
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.registry.deletion import check_preconditions
from kube32_sim.apiserver.registry.identity import ensure_no_resource_version
from kube32_sim.apiserver.registry.interfaces import WriteRequest, WriteResult
from kube32_sim.apiserver.registry.lists import Page, decode_continue_token
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import DecodeCache, StoredObject
from kube32_sim.storage.watch import Selection

YIELD_EVERY = 8  # listed objects between yields to the event loop; a node's metrics require decoding all of its pods


class VirtualResource(Protocol):
    """The source of the objects of one virtual resource type."""

    def list_objects(self) -> Iterable[JsonObject]:
        """Return fresh copies of the current objects in key order, without apiVersion and kind."""

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Handle a POST to a subresource. Return the response with apiVersion and kind, or raise ApiError."""


@runtime_checkable
class WritableResource(Protocol):
    """A virtual resource that supports create, update, patch and delete.

    `VirtualRegistry` checks for duplicates and preconditions first. All verbs may raise ApiError.
    """

    async def create(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Create an object, unless this is a dry run, and return it without apiVersion and kind.

        `obj` has an unused name, which the resource must validate.
        """

    async def delete(self, request: WriteRequest) -> None:
        """Delete an object that is known to exist."""

    async def update(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """Replace an object with `obj`. Return the response with apiVersion and kind, or raise ApiError."""


ObjectSource = Callable[[str, str], Iterable[JsonObject | None]]
"""Function that takes a namespace and a name and returns a virtual resource's objects.

The arguments are only hints: the result must include all matching objects, but may include others. It may also
include None for a skipped candidate, which lets a list request yield to the event loop.
"""

PostHandler = Callable[[WriteRequest, JsonObject], Awaitable[JsonObject]]
"""Takes a POST request and its body. Returns the response with apiVersion and kind, or raises ApiError."""


def authorize_read(
    authorizer: Authorizer, request: WriteRequest, attributes: AuthorizationAttributes, feature: str
) -> None:
    """Raise a 403 if the user may not read the data that `feature`, such as "a preview", would reveal."""
    if not authorizer.decide(request.user, attributes).allowed:
        reason = f"{format_forbidden_message(request.user, attributes)}, which {feature} would reveal"
        raise errors.forbidden(request.resource_type.group, request.resource_type.plural, "", reason)


class VirtualRegistry:
    """Registry of virtual resources by group and plural. Their objects report the store's current revision."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._types: dict[tuple[str, str], VirtualResource] = {}
        self._sources: dict[tuple[str, str], ObjectSource] = {}
        self._post_handlers: dict[tuple[str, str], PostHandler] = {}
        self._cache = DecodeCache(limit=16)

    def register(self, group: str, plural: str, resource: VirtualResource) -> None:
        self._types[group, plural] = resource
        self.register_source(group, plural, lambda namespace, name: list(resource.list_objects()))

    def register_source(self, group: str, plural: str, source: ObjectSource) -> None:
        """Register a read-only resource. Other tasks can run while a list request iterates over its objects."""
        self._sources[group, plural] = source

    def register_post_handler(self, group: str, plural: str, handler: PostHandler) -> None:
        """Register the handler of a resource that only supports POST."""
        self._post_handlers[group, plural] = handler

    def get_post_handler(self, resource_type: ResourceType) -> PostHandler | None:
        return self._post_handlers.get((resource_type.group, resource_type.plural))

    def get(self, request: WriteRequest) -> StoredObject:
        resource_type = request.resource_type
        candidates = self._iter_objects(resource_type, request.namespace, request.name)
        found = next((stored for stored in candidates if stored.key == request.key), None)
        if found is None:
            raise errors.not_found(resource_type.group, resource_type.plural, request.name)
        return found

    async def list_page(self, resource_type: ResourceType, selection: Selection, continue_token: str = "") -> Page:
        """Return all matching objects in one page. Any valid continue token yields an empty page."""
        if continue_token:
            decode_continue_token(continue_token)
            return Page([], self._store.revision)
        items = []
        for number, stored in enumerate(self._iter_candidates(resource_type, selection.namespace, ""), 1):
            if stored is not None and selection.matches(stored):
                items.append(stored)
            if number % YIELD_EVERY == 0:
                await yield_to_loop()
        return Page(items, self._store.revision)

    async def create(self, request: WriteRequest, obj: JsonObject) -> WriteResult:
        """Create an object. Raises ApiError 405 if unsupported, 422 for an invalid name or 409 for a duplicate."""
        resource_type = request.resource_type
        resource = self._require_writable(resource_type, "create")
        metadata = obj.setdefault("metadata", {})
        ensure_no_resource_version(request, metadata)
        request = request._replace(name=metadata.setdefault("name", ""))
        if any(stored.key == request.key for stored in self._iter_objects(resource_type)):
            raise errors.already_exists(resource_type.group, resource_type.plural, request.name)
        return WriteResult(None, await resource.create(request, obj), created=True)

    async def delete(self, request: WriteRequest, options: DeleteOptions) -> WriteResult:
        resource_type = request.resource_type
        resource = self._require_writable(resource_type, "delete")
        last = self.get(request)
        check_preconditions(resource_type, request.name, last.get_object()["metadata"], options)
        if not options.dry_run:
            await resource.delete(request)
        return WriteResult(None, last.copy(), removed=True)

    def _require_writable(self, resource_type: ResourceType, verb: str) -> WritableResource:
        resource = self._types.get((resource_type.group, resource_type.plural))
        if not isinstance(resource, WritableResource):
            raise errors.method_not_supported(
                resource_type.group, resource_type.plural, verb, "the resource is read-only"
            )
        return resource

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        self.get(request)
        return await self._types[request.resource_type.group, request.resource_type.plural].post(request, obj)

    async def update(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        return await self._require_writable(request.resource_type, "update").update(request, obj)

    def _iter_objects(self, resource_type: ResourceType, namespace: str = "", name: str = "") -> Iterable[StoredObject]:
        return filter(None, self._iter_candidates(resource_type, namespace, name))

    def _iter_candidates(self, resource_type: ResourceType, namespace: str, name: str) -> Iterable[StoredObject | None]:
        source = self._sources.get((resource_type.group, resource_type.plural))
        if source is None:
            return
        for obj in source(namespace, name):
            if obj is None:
                yield None
                continue
            metadata = obj["metadata"]
            key = get_storage_key(resource_type, metadata.get("namespace", ""), metadata["name"])
            yield StoredObject(resource_type.group_resource, key, obj, self._store.revision, (), (), self._cache)
