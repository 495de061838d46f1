"""What webhooks and policies have to say of a write: the part of admission that others configure, and that may wait.

The registry asks whether a write `concerns` anybody; if so it makes a `AdmissionAttempt` of it, through which the
object goes after the built-in mutators (`mutate`) and once more after validation (`validate`).  Upstream's order:
mutating policies, mutating webhooks, all of that again where the object was changed (with the built-in mutators, and
those webhooks that want it), and later validating policies, validating webhooks.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.managedfields import entries
from kube32_sim.apimachinery.meta import managed_fields_of
from kube32_sim.apimachinery.options import DEFAULT_WRITE_OPTIONS, DeleteOptions, WriteOptions
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.request import AdmissionRequest, PolicyDispatcher
from kube32_sim.apiserver.registry.interfaces import WriteRequest

INVALID_MANAGED_FIELDS_WARNING = (
    ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated mutating "
    "admission controller; please fix your requests: the entries cannot be read"
)
_OPTIONS_API_VERSION = "meta.k8s.io/v1"


class WebhookDispatcher(Protocol):
    """All webhooks that there are, as `PolicyDispatcher` are; the answers take their time."""

    @property
    def active(self) -> bool: ...

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool: ...

    async def mutate(self, request: AdmissionRequest, *, again: bool) -> Sequence[str]: ...

    async def validate(self, request: AdmissionRequest) -> Sequence[str]: ...


class SubresourceView(NamedTuple):
    """Another object as which webhooks and policies see what is written, such as the Scale of a Deployment.

    from_parent: it, of an object.  to_parent: the object, of itself and the other one as it has become.  Neither
    changes anything.
    """

    subresource: str
    body: ResourceType
    from_parent: Callable[[JsonObject], JsonObject]
    to_parent: Callable[[JsonObject, JsonObject], JsonObject]


class DynamicAdmission:
    """All that is asked.  Nobody is until `register` says who."""

    def __init__(self, table: ResourceTable, cluster: ObjectReader) -> None:
        self._table = table
        self._cluster = cluster
        self.policies: tuple[PolicyDispatcher, ...] = ()
        self.webhooks: WebhookDispatcher | None = None
        self._plugins: tuple[PolicyDispatcher | WebhookDispatcher, ...] = ()

    def register(self, *policies: PolicyDispatcher, webhooks: WebhookDispatcher | None = None) -> None:
        """Ask these too: policies in the order given, and webhooks after all policies."""
        self.policies = (*self.policies, *policies)
        self.webhooks = webhooks or self.webhooks
        self._plugins = (*self.policies, *([self.webhooks] if self.webhooks is not None else []))

    @property
    def active(self) -> bool:
        return any(plugin.active for plugin in self._plugins)

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        """Whether anybody could want to know of such a write; asked for every write."""
        return any(plugin.active and plugin.handles(resource_type, subresource, operation) for plugin in self._plugins)

    def create_attempt(
        self,
        asked: WriteRequest,
        operation: str,
        obj: JsonObject | None,
        old: JsonObject | None,
        options: JsonObject | None,
        *,
        through: SubresourceView | None = None,
        body: ResourceType | None = None,
    ) -> AdmissionAttempt:
        """body: the type of the objects where it is not the row's; `through` says it itself."""
        shown, shown_old = obj, old
        if through is not None:
            shown, shown_old = (None if one is None else through.from_parent(one) for one in (obj, old))
        request = AdmissionRequest(
            asked.resource_type,
            operation,
            asked.namespace,
            asked.name,
            self._table,
            self._cluster,
            subresource=through.subresource if through is not None else asked.subresource,
            user=asked.user,
            dry_run=asked.dry_run,
            options=options,
            obj=shown,
            old=shown_old,
            body=through.body if through is not None else body,
        )
        return AdmissionAttempt(self, request, obj, through)


class AdmissionAttempt:
    """One write on its way.  obj: the object wanted, as it has become."""

    def __init__(
        self,
        dynamic: DynamicAdmission,
        request: AdmissionRequest,
        obj: JsonObject | None,
        view: SubresourceView | None,
    ) -> None:
        self._dynamic = dynamic
        self._request = request
        self._view = view
        self.obj = obj or {}
        self._warnings: list[str] = []
        """By those who were asked before."""

    async def mutate(self, built_in: Callable[[JsonObject], Sequence[str]] | None = None) -> list[str]:
        """Ask all who may change the object; answers warnings, raises ApiError to refuse.

        built_in: changes an object as the built-in mutators do, and answers their warnings.
        """
        request, found = self._request, list[str]()
        managers = managed_fields_of(request.obj)
        await self._run_with_warnings(found, self._run_mutators(found, again=False))
        if request.changes and request.obj is not None:
            if built_in is not None and self._view is None:
                before = orjson.dumps(request.obj)
                found += built_in(request.obj)
                request.changes += orjson.dumps(request.obj) != before
            await self._run_with_warnings(found, self._run_mutators(found, again=True))
        if request.changes and request.obj is not None:
            found += _revert_invalid_managed_fields(request.obj, managers)
            changed = request.obj
            self.obj = changed if self._view is None else self._view.to_parent(self.obj, changed)
        self._warnings += found
        return found

    async def validate(self, name: str, obj: JsonObject | None) -> list[str]:
        """Ask all who may refuse the object as it is to be stored.  name: it has got one by now."""
        request, found = self._request, list[str]()
        request.name = name
        if obj is not None:
            request.obj = obj if self._view is None else self._view.from_parent(obj)
        await self._run_with_warnings(found, self._run_validators(found))
        return found

    async def _run_mutators(self, found: list[str], *, again: bool) -> None:
        request, webhooks = self._request, self._dynamic.webhooks
        for policies in self._dynamic.policies:
            if policies.active:
                found += policies.mutate(request, again=again)
        if webhooks is not None and webhooks.active:
            found += await webhooks.mutate(request, again=again)

    async def _run_validators(self, found: list[str]) -> None:
        request, webhooks = self._request, self._dynamic.webhooks
        for policies in self._dynamic.policies:
            if policies.active:
                found += policies.validate(request)
        if webhooks is not None and webhooks.active:
            found += await webhooks.validate(request)

    async def _run_with_warnings(self, found: list[str], step: Awaitable[None]) -> None:
        """Who is refused is told of the warnings so far too."""
        try:
            await step
        except errors.ApiError as error:
            error.warnings = (*self._warnings, *found, *error.warnings)
            raise


def _revert_invalid_managed_fields(obj: JsonObject, before: object) -> Sequence[str]:
    """managedFields that nobody can read any more are as they were, with a warning."""
    now = managed_fields_of(obj)
    if not now or now == before or entries.decode_managed_fields(now):
        return ()
    metadata = {name: value for name, value in obj["metadata"].items() if name != "managedFields"}
    obj["metadata"] = {**metadata, "managedFields": before} if before else metadata
    return (INVALID_MANAGED_FIELDS_WARNING,)


def encode_write_options(kind: str, given: WriteOptions) -> JsonObject:
    """The options of a request as JSON.  kind: CreateOptions, UpdateOptions or PatchOptions."""
    options: JsonObject = {"kind": kind, "apiVersion": _OPTIONS_API_VERSION}
    if given.dry_run:
        options["dryRun"] = ["All"]
    if given.field_manager:
        options["fieldManager"] = given.field_manager
    if given.field_validation != DEFAULT_WRITE_OPTIONS.field_validation:
        options["fieldValidation"] = given.field_validation
    if given.force:
        options["force"] = True
    return options


def encode_delete_options(given: DeleteOptions) -> JsonObject:
    """The DeleteOptions of a request as JSON."""
    options: JsonObject = {"kind": "DeleteOptions", "apiVersion": _OPTIONS_API_VERSION}
    if given.grace is not None:
        options["gracePeriodSeconds"] = given.grace
    named = {"uid": given.uid, "resourceVersion": given.resource_version}
    preconditions = {name: value for name, value in named.items() if value is not None}
    if preconditions:
        options["preconditions"] = preconditions
    if given.propagation:
        options["propagationPolicy"] = given.propagation
    if given.dry_run:
        options["dryRun"] = ["All"]
    return options
