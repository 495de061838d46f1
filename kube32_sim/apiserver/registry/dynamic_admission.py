"""Run admission policies and webhooks for a write.

If `DynamicAdmission.handles` a write, the registry creates an `AdmissionAttempt`. It calls `mutate` after the built-in
mutating plugins and `validate` after built-in validation. The order matches upstream: mutating policies, mutating
webhooks, one reinvocation round if the object changed, validating policies, validating webhooks.
"""

from collections.abc import Callable, Collection, Sequence

import orjson

from kube32_sim.apimachinery.managedfields import entries
from kube32_sim.apimachinery.meta import get_managed_fields
from kube32_sim.apimachinery.options import DEFAULT_WRITE_OPTIONS, DeleteOptions, WriteOptions
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.conversion import run_with_conversions
from kube32_sim.apiserver.admission.request import CREATE, AdmissionRequest
from kube32_sim.apiserver.admission.webhook.dispatcher import WebhookDispatcher
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.policies import PolicyDispatcher
from kube32_sim.apiserver.registry.write import SubresourceView, Write

INVALID_MANAGED_FIELDS_WARNING = (
    ".metadata.managedFields was in an invalid state after admission; this could be caused by an outdated mutating "
    "admission controller; please fix your requests: the entries cannot be read"
)
_OPTIONS_API_VERSION = "meta.k8s.io/v1"


class DynamicAdmission:
    """The admission policies and webhooks. In each phase, the policies run before the webhooks.

    `plugins` names the enabled admission plugins, of which there is one for each dispatcher and phase.
    """

    def __init__(
        self,
        table: ResourceTable,
        cluster: ObjectReader,
        policies: PolicyDispatcher,
        webhooks: WebhookDispatcher,
        plugins: Collection[str],
    ) -> None:
        self._table = table
        self._cluster = cluster
        self.policies = policies
        self.webhooks = webhooks
        self.plugins = plugins

    async def stop(self) -> None:
        await self.webhooks.stop()

    @property
    def is_active(self) -> bool:
        return self.policies.is_active or self.webhooks.is_active

    def handles(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        """Return whether any policy or webhook could match a write."""
        return any(
            dispatcher.is_active and dispatcher.handles(resource_type, subresource, operation)
            for dispatcher in (self.policies, self.webhooks)
        )

    def may_call_webhook(self, resource_type: ResourceType, subresource: str, operation: str) -> bool:
        return self.webhooks.handles(resource_type, subresource, operation)

    def create_attempt(self, write: Write) -> AdmissionAttempt:
        """Create the AdmissionAttempt that runs the policies and webhooks for one preparation of a write."""
        request = self._build_request(write.request, write.plan.operation, write.context.warn)
        request.old = write.old
        if write.delete_options is not None:
            request.options = encode_delete_options(write.delete_options)
            return AdmissionAttempt(self, request, size=write.size)

        if write.old is None:
            request.options = encode_write_options("CreateOptions", write.request.options)
        elif write.transform is None:
            request.options = encode_write_options("UpdateOptions", write.request.options)
        else:
            request.options = encode_write_options("PatchOptions", write.request.options)
        request.obj = write.obj
        if write.view is None:
            return AdmissionAttempt(
                self,
                request,
                size=write.size,
                rerun_plugins=lambda obj: write.plan.plugins.mutate(obj, write.old, write.context),
            )
        return AdmissionAttempt(self, request, size=write.size, view=write.view)

    async def admit_body(self, write: WriteRequest, operation: str, obj: JsonObject, body: ResourceType) -> JsonObject:
        """Admit a request body of the type `body` that is not stored, and return it after mutation."""
        request = self._build_request(write, operation, write.warn)
        request.obj = obj
        request.body = body
        if operation == CREATE:
            request.options = encode_write_options("CreateOptions", write.options)
        attempt = AdmissionAttempt(self, request, size=write.size)
        mutated = await attempt.mutate()
        await attempt.validate(write.name, mutated)
        return mutated

    def _build_request(
        self, write: WriteRequest, operation: str, warn: Callable[[Sequence[str]], None]
    ) -> AdmissionRequest:
        return AdmissionRequest(
            resource_type=write.resource_type,
            operation=operation,
            namespace=write.namespace,
            name=write.name,
            table=self._table,
            cluster=self._cluster,
            subresource=write.subresource,
            user=write.user,
            dry_run=write.dry_run,
            warn=warn,
        )


class AdmissionAttempt:
    """One run of the admission policies and webhooks for a write. Both phases raise ApiError to deny it.

    Args:
        size: The bytes of input, which decide whether policies are evaluated in a worker thread.
        view: Admission sees this subresource instead of the objects in `request`.
        rerun_plugins: Runs the built-in mutating plugins again, in place, on an object that admission has changed.
    """

    def __init__(
        self,
        dynamic: DynamicAdmission,
        request: AdmissionRequest,
        *,
        size: int,
        view: SubresourceView | None = None,
        rerun_plugins: Callable[[JsonObject], None] | None = None,
    ) -> None:
        self._mutating_policies = dynamic.policies if "MutatingAdmissionPolicy" in dynamic.plugins else None
        self._mutating_webhooks = dynamic.webhooks if "MutatingAdmissionWebhook" in dynamic.plugins else None
        self._validating_policies = dynamic.policies if "ValidatingAdmissionPolicy" in dynamic.plugins else None
        self._validating_webhooks = dynamic.webhooks if "ValidatingAdmissionWebhook" in dynamic.plugins else None
        self._request = request
        self._size = size
        self._view = view
        self._rerun_plugins = rerun_plugins
        self._original = request.obj or {}
        if view is not None:
            request.subresource = view.subresource
            request.body = view.body
            request.obj = view.from_parent(self._original)
            request.old = None if request.old is None else view.from_parent(request.old)

    async def mutate(self) -> JsonObject:
        """Run the mutating policies and webhooks, and return the resulting object. It is empty for a deletion."""
        request = self._request
        managers = get_managed_fields(request.obj)
        await self._run_mutators(reinvocation=False)
        if not request.changes or request.obj is None:
            return self._original
        if self._rerun_plugins is not None:
            before = orjson.dumps(request.obj)
            self._rerun_plugins(request.obj)
            if orjson.dumps(request.obj) != before:
                request.changes += 1
        await self._run_mutators(reinvocation=True)
        request.warn(_revert_invalid_managed_fields(request.obj, managers))
        return request.obj if self._view is None else self._view.to_parent(self._original, request.obj)

    async def validate(self, name: str, obj: JsonObject | None) -> None:
        """Run the validating policies and webhooks on the final name and object."""
        request = self._request
        request.name = name
        if obj is not None:
            request.obj = obj if self._view is None else self._view.from_parent(obj)
        if self._validating_policies is not None and self._validating_policies.is_active:
            await run_with_conversions(self._validating_policies.validate, request, size=self._size)
        if self._validating_webhooks is not None and self._validating_webhooks.is_active:
            await self._validating_webhooks.validate(request)

    async def _run_mutators(self, *, reinvocation: bool) -> None:
        request = self._request
        if self._mutating_policies is not None and self._mutating_policies.is_active:
            await run_with_conversions(
                self._apply_policies, self._mutating_policies, request.obj, reinvocation, size=self._size
            )
        if self._mutating_webhooks is not None and self._mutating_webhooks.is_active:
            await self._mutating_webhooks.mutate(request, reinvocation=reinvocation)

    def _apply_policies(self, policies: PolicyDispatcher, obj: JsonObject | None, reinvocation: bool) -> None:
        self._request.obj = obj  # Undo partial mutations, because each conversion webhook call restarts this step.
        policies.mutate(self._request, reinvocation=reinvocation)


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
