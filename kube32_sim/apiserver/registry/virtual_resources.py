"""Types of the simulator's own whose objects are made when somebody looks, and stored nowhere.

`features.clock` is such a type.  Rows without storage that can be read are served from here; so are POSTs to
subresources of theirs.  (What only answers a POST, as SubjectAccessReview does, has nothing to be read:
`apiserver/endpoints/reviews`.)  `snapshots` only answers a POST, too, but somebody else makes the answer
(`features.snapshot.importer`).

Objects of some types are made and removed by clients, too (`CreatableResource`): what they stand for comes and goes
with them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Iterable
from itertools import count
from typing import Protocol, cast, runtime_checkable

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import Attributes, Authorizer, forbidden_message
from kube32_sim.apimachinery.meta import object_key
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apiserver.registry.deletion import check_preconditions
from kube32_sim.apiserver.registry.identity import check_unversioned
from kube32_sim.apiserver.registry.interfaces import WriteRequest, WriteResult
from kube32_sim.apiserver.registry.lists import Page, decode_continue
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import DecodeCache, StoredObject
from kube32_sim.storage.watch import Selection

_USER_METADATA_FIELDS = ("labels", "annotations")
"""What of the metadata of a new object, besides its name, is its maker's."""


class VirtualResource(Protocol):
    """What there is of one type."""

    def objects(self) -> Iterable[JsonObject]:
        """As they are now, in order of their keys, without apiVersion and kind; the caller's to keep."""

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """The answer to a POST to a subresource of an object, with apiVersion and kind.  Raises ApiError."""


@runtime_checkable
class CreatableResource(Protocol):
    """What a type has besides whose row says `create` and `delete`.

    Names, uids and preconditions are looked at by `VirtualRegistry`, as for stored types.  Both verbs raise ApiError.
    """

    async def create(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """The new object, without apiVersion and kind, or for a dry run what it would be.

        obj: as it was sent, with a name that can be one and that nothing has, and metadata of the sender's choice only.
        """

    async def delete(self, request: WriteRequest) -> None:
        """Of an object that there is."""

    def pending_names(self) -> Collection[str]:
        """Names of those that are being made: no generated name is one of them."""


class UpdatableResource(VirtualResource, Protocol):
    """One whose objects can be written, where its row has the verbs."""

    async def update(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        """The answer to a PUT, or a PATCH that comes to `obj`, with apiVersion and kind.  Raises ApiError."""


PostHandler = Callable[[WriteRequest, JsonObject], Awaitable[JsonObject]]
"""(what is asked, the body) -> the answer to a POST, with apiVersion and kind; raises ApiError."""


def authorize_read(authorizer: Authorizer, request: WriteRequest, wanted: Attributes, what: str) -> None:
    """Raise ApiError 403 where who asks may not read what an answer shows.  what: shows it, such as `a preview`."""
    if not authorizer.decide(request.user, wanted).allowed:
        reason = f"{forbidden_message(request.user, wanted)}, which {what} shows"
        raise errors.forbidden(request.resource_type.group, request.resource_type.plural, "", reason)


class VirtualRegistry:
    """The types by their group and plural.  Their objects are of the store's present revision, whatever that is."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._types: dict[tuple[str, str], VirtualResource] = {}
        self._post_handlers: dict[tuple[str, str], PostHandler] = {}
        self._cache = DecodeCache(limit=16)

    def register(self, group: str, plural: str, served: VirtualResource) -> None:
        self._types[group, plural] = served

    def register_post_handler(self, group: str, plural: str, answering: PostHandler) -> None:
        """Of a type that is only posted to."""
        self._post_handlers[group, plural] = answering

    def get_post_handler(self, resource_type: ResourceType) -> PostHandler | None:
        return self._post_handlers.get((resource_type.group, resource_type.plural))

    def get(self, request: WriteRequest) -> StoredObject:
        resource_type = request.resource_type
        found = next((one for one in self._objects(resource_type) if one.key == request.key), None)
        if found is None:
            raise errors.not_found(resource_type.group, resource_type.plural, request.name)
        return found

    def page(self, resource_type: ResourceType, selection: Selection, continue_token: str = "") -> Page:
        """All that is selected: there are few of these.  Hence nobody has got a token to go on from."""
        if continue_token:
            decode_continue(continue_token)
            return Page([], self._store.revision)
        return Page([one for one in self._objects(resource_type) if selection.matches(one)], self._store.revision)

    async def create(self, request: WriteRequest, obj: JsonObject) -> WriteResult:
        """Raises ApiError: 405 where a type takes none, 422 for its name, 409 where there is one of the name."""
        resource_type = request.resource_type
        made = self._require_creatable(resource_type, "create")
        metadata = obj.setdefault("metadata", {})
        check_unversioned(request, metadata)
        name = metadata.get("name") or ""
        prefix = "" if name else metadata.get("generateName") or ""
        problems = names.validate_dns1123_subdomain(name or prefix, prefix=not name) if name or prefix else []
        failures = [errors.invalid_value("metadata.name", name or prefix, reason) for reason in problems]
        if not name and not prefix:
            failures = [errors.required("metadata.name", "name or generateName is required")]
        if failures:
            raise errors.invalid(resource_type.group, resource_type.kind, name, failures)
        obj["metadata"] = {field: metadata[field] for field in _USER_METADATA_FIELDS if metadata.get(field)}
        request = request._replace(name=name or self._generate_name(request, prefix, made.pending_names()))
        obj["metadata"]["name"] = request.name
        if any(one.key == request.key for one in self._objects(resource_type)):
            raise errors.already_exists(resource_type.group, resource_type.plural, request.name)
        return WriteResult(None, await made.create(request, obj), created=True)

    async def delete(self, request: WriteRequest, options: DeleteOptions) -> WriteResult:
        resource_type = request.resource_type
        made = self._require_creatable(resource_type, "delete")
        last = self.get(request)
        check_preconditions(resource_type, request.name, last.object()["metadata"], options)
        if not options.dry_run:
            await made.delete(request)
        return WriteResult(None, last.copy(), removed=True)

    def _require_creatable(self, resource_type: ResourceType, verb: str) -> CreatableResource:
        served = self._types.get((resource_type.group, resource_type.plural))
        if not isinstance(served, CreatableResource):
            raise errors.method_not_supported(resource_type.group, resource_type.plural, verb, "they cannot be written")
        return served

    def _generate_name(self, request: WriteRequest, prefix: str, coming: Collection[str]) -> str:
        """The lowest number that makes a name nobody has or is about to get."""
        there = {one.name for one in self._objects(request.resource_type)} | set(coming)
        return next(name for number in count(1) if (name := f"{prefix}{number}") not in there)

    async def post(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        self.get(request)
        return await self._types[request.resource_type.group, request.resource_type.plural].post(request, obj)

    async def update(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        served = cast(UpdatableResource, self._types[request.resource_type.group, request.resource_type.plural])
        return await served.update(request, obj)

    def _objects(self, resource_type: ResourceType) -> Iterable[StoredObject]:
        served = self._types.get((resource_type.group, resource_type.plural))
        for obj in served.objects() if served is not None else ():
            metadata = obj["metadata"]
            key = object_key(resource_type, metadata.get("namespace", ""), metadata["name"])
            yield StoredObject(resource_type.group_resource, key, obj, self._store.revision, (), (), self._cache)
