"""Run admission policies and webhooks for a write.

If `DynamicAdmission.handles` a write, the registry creates an `AdmissionAttempt`. It calls `mutate` after the built-in
mutating plugins and `validate` after built-in validation. The order matches upstream: mutating policies, mutating
webhooks, one reinvocation round if the object changed, validating policies, validating webhooks.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.managedfields import entries
from kube32_sim.apimachinery.meta import get_managed_fields
from kube32_sim.apimachinery.options import DEFAULT_WRITE_OPTIONS, DeleteOptions, WriteOptions
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.conversion import run_with_conversions
from kube32_sim.apiserver.admission.request import AdmissionRequest, PolicyDispatcher
from kube32_sim.apiserver.registry.interfaces import WriteRequest

INVALID_MANAGED_FIELDS_WARNING = (
    ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated mutating "
    "admission controller; please fix your requests: the entries cannot be read"
)
_OPTIONS_API_VERSION = "meta.k8s.io/v1"


class WebhookDispatcher(Protocol):
    """Dispatcher for all admission webhooks; the asynchronous counterpart of `PolicyDispatcher`."""

    @property
    def is_active(self) -> bool: ...

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool: ...

    async def mutate(self, request: AdmissionRequest, *, reinvocation: bool) -> Sequence[str]: ...

    async def validate(self, request: AdmissionRequest) -> Sequence[str]: ...


class SubresourceView(NamedTuple):
    """The form in which webhooks and policies see a subresource write, such as the Scale of a Deployment.

    Neither conversion function modifies its arguments.

    Attributes:
        from_parent: Builds the subresource object from its parent.
        to_parent: Builds the updated parent from the parent and the mutated subresource object.
    """

    subresource: str
    body: ResourceType
    from_parent: Callable[[JsonObject], JsonObject]
    to_parent: Callable[[JsonObject, JsonObject], JsonObject]


class DynamicAdmission:
    """The registered admission policy and webhook dispatchers."""

    def __init__(self, table: ResourceTable, cluster: ObjectReader) -> None:
        self._table = table
        self._cluster = cluster
        self.policies: tuple[PolicyDispatcher, ...] = ()
        self.webhooks: WebhookDispatcher | None = None
        self._plugins: tuple[PolicyDispatcher | WebhookDispatcher, ...] = ()

    def register(self, *policies: PolicyDispatcher, webhooks: WebhookDispatcher | None = None) -> None:
        """Append policy dispatchers, and replace the webhook dispatcher if `webhooks` is given.

        In each admission phase, the policies run in registration order, followed by the webhooks.
        """
        self.policies = (*self.policies, *policies)
        self.webhooks = webhooks or self.webhooks
        self._plugins = (*self.policies, *([self.webhooks] if self.webhooks is not None else []))

    @property
    def is_active(self) -> bool:
        return any(plugin.is_active for plugin in self._plugins)

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        """Return whether any policy or webhook could match a write."""
        return any(
            plugin.is_active and plugin.handles(resource_type, subresource, operation) for plugin in self._plugins
        )

    def may_call_webhook(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        return self.webhooks is not None and self.webhooks.handles(resource_type, subresource, operation)

    def create_attempt(
        self,
        write: WriteRequest,
        operation: str,
        obj: JsonObject | None,
        old: JsonObject | None,
        options: JsonObject | None,
        *,
        view: SubresourceView | None = None,
        body: ResourceType | None = None,
    ) -> AdmissionAttempt:
        """Create the AdmissionAttempt that runs the policies and webhooks for one write.

        Args:
            view: Converts the objects if admission should see a subresource instead.
            body: Type of the objects, if it differs from the request's resource type. Ignored if `view` is set.
        """
        new_body, old_body = obj, old
        if view is not None:
            new_body, old_body = (None if parent is None else view.from_parent(parent) for parent in (obj, old))
        request = AdmissionRequest(
            write.resource_type,
            operation,
            write.namespace,
            write.name,
            self._table,
            self._cluster,
            subresource=view.subresource if view is not None else write.subresource,
            user=write.user,
            dry_run=write.dry_run,
            options=options,
            obj=new_body,
            old=old_body,
            body=view.body if view is not None else body,
        )
        return AdmissionAttempt(self, request, obj, view, write.size)


class AdmissionAttempt:
    """One run of the admission policies and webhooks for a write.

    After `mutate` returns, `obj` holds the mutated object.
    """

    def __init__(
        self,
        dynamic: DynamicAdmission,
        request: AdmissionRequest,
        obj: JsonObject | None,
        view: SubresourceView | None,
        size: int,
    ) -> None:
        self._size = size
        self._dynamic = dynamic
        self._request = request
        self._view = view
        self.obj = obj or {}
        self._warnings: list[str] = []  # from the mutating phase

    async def mutate(self, built_in: Callable[[JsonObject], Sequence[str]] | None = None) -> list[str]:
        """Run the mutating policies and webhooks and return their warnings.

        Args:
            built_in: Reruns the built-in mutating plugins in place and returns their warnings.

        Raises:
            ApiError: The request was denied.
        """
        request, warnings = self._request, list[str]()
        managers = get_managed_fields(request.obj)
        await self._run_with_warnings(warnings, self._run_mutators(warnings, reinvocation=False))
        if request.changes and request.obj is not None:
            if built_in is not None and self._view is None:
                before = orjson.dumps(request.obj)
                warnings += built_in(request.obj)
                request.changes += orjson.dumps(request.obj) != before
            await self._run_with_warnings(warnings, self._run_mutators(warnings, reinvocation=True))
        if request.changes and request.obj is not None:
            warnings += _revert_invalid_managed_fields(request.obj, managers)
            changed = request.obj
            self.obj = changed if self._view is None else self._view.to_parent(self.obj, changed)
        self._warnings += warnings
        return warnings

    async def validate(self, name: str, obj: JsonObject | None) -> list[str]:
        """Run the validating policies and webhooks on the final name and object, and return their warnings."""
        request, warnings = self._request, list[str]()
        request.name = name
        if obj is not None:
            request.obj = obj if self._view is None else self._view.from_parent(obj)
        await self._run_with_warnings(warnings, self._run_validators(warnings))
        return warnings

    async def _run_mutators(self, warnings: list[str], *, reinvocation: bool) -> None:
        request, webhooks = self._request, self._dynamic.webhooks
        for policies in self._dynamic.policies:
            if policies.is_active:
                warnings += await run_with_conversions(
                    self._apply_policies, policies, request.obj, reinvocation, size=self._size
                )
        if webhooks is not None and webhooks.is_active:
            warnings += await webhooks.mutate(request, reinvocation=reinvocation)

    def _apply_policies(self, policies: PolicyDispatcher, obj: JsonObject | None, reinvocation: bool) -> Sequence[str]:
        self._request.obj = obj  # Undo partial mutations, because each conversion webhook call restarts this step.
        return policies.mutate(self._request, reinvocation=reinvocation)

    async def _run_validators(self, warnings: list[str]) -> None:
        request, webhooks = self._request, self._dynamic.webhooks
        for policies in self._dynamic.policies:
            if policies.is_active:
                warnings += await run_with_conversions(policies.validate, request, size=self._size)
        if webhooks is not None and webhooks.is_active:
            warnings += await webhooks.validate(request)

    async def _run_with_warnings(self, warnings: list[str], step: Awaitable[None]) -> None:
        """Await an admission step, attaching the warnings collected so far to any ApiError."""
        try:
            await step
        except errors.ApiError as error:
            error.warnings = (*self._warnings, *warnings, *error.warnings)
            raise


def _revert_invalid_managed_fields(obj: JsonObject, before: object) -> Sequence[str]:
    """If a mutation corrupted the managedFields of `obj`, reset them to `before`. Return any warnings."""
    after = get_managed_fields(obj)
    if not after or after == before or entries.decode_managed_fields(after):
        return ()
    metadata = {name: value for name, value in obj["metadata"].items() if name != "managedFields"}
    obj["metadata"] = {**metadata, "managedFields": before} if before else metadata
    return (INVALID_MANAGED_FIELDS_WARNING,)


def encode_write_options(kind: str, options: WriteOptions) -> JsonObject:
    """Encode a request's options as a CreateOptions, UpdateOptions or PatchOptions object."""
    encoded: JsonObject = {"kind": kind, "apiVersion": _OPTIONS_API_VERSION}
    if options.dry_run:
        encoded["dryRun"] = ["All"]
    if options.field_manager:
        encoded["fieldManager"] = options.field_manager
    if options.field_validation != DEFAULT_WRITE_OPTIONS.field_validation:
        encoded["fieldValidation"] = options.field_validation
    if options.force:
        encoded["force"] = True
    return encoded


def encode_delete_options(options: DeleteOptions) -> JsonObject:
    """Encode a request's options as a DeleteOptions object."""
    encoded: JsonObject = {"kind": "DeleteOptions", "apiVersion": _OPTIONS_API_VERSION}
    if options.grace_period_seconds is not None:
        encoded["gracePeriodSeconds"] = options.grace_period_seconds
    fields = {"uid": options.uid, "resourceVersion": options.resource_version}
    preconditions = {name: value for name, value in fields.items() if value is not None}
    if preconditions:
        encoded["preconditions"] = preconditions
    if options.propagation_policy:
        encoded["propagationPolicy"] = options.propagation_policy
    if options.dry_run:
        encoded["dryRun"] = ["All"]
    return encoded
