"""Implement the API verbs for stored resources, and define the order of the steps of a write.

The registry is independent of HTTP. It takes decoded objects, returns a `WriteResult` and raises `ApiError`.

A write can yield between steps if it matches webhooks or policies (see `dynamic_admission`), or if it is expensive and
its steps are offloaded to a worker thread. Checks that depend on cluster state are then repeated just before storing,
and an update is retried if the object has changed meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, Authorizer
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import Clock, yield_to_loop
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.offload import LARGE_INPUT_BYTES, run_on_event_loop, run_step
from kube32_sim.apis import conversion
from kube32_sim.apis.core import service_account_tokens
from kube32_sim.apiserver.admission import plugins
from kube32_sim.apiserver.admission.request import CREATE, DELETE, UPDATE
from kube32_sim.apiserver.endpoints.apply_configuration import ApplyConfiguration
from kube32_sim.apiserver.registry import identity
from kube32_sim.apiserver.registry.admission_runner import (
    MAX_ATTEMPTS,
    AdmissionResult,
    DynamicAdmissionRunner,
    ObjectChangedError,
    UpdateQueue,
    adopt_mutated_name,
    retry_on_conflict,
)
from kube32_sim.apiserver.registry.deletion import check_preconditions, default_to_background, plan_deletion
from kube32_sim.apiserver.registry.dynamic_admission import DynamicAdmission, SubresourceView
from kube32_sim.apiserver.registry.field_manager import ManagerInfo
from kube32_sim.apiserver.registry.hooks import PODS
from kube32_sim.apiserver.registry.inline_images import (
    BLOBS,
    BlobStore,
    InlineImageExtractor,
    ModuleNotStoredError,
    Modules,
)
from kube32_sim.apiserver.registry.interfaces import ComputedResources, RegistryHooks, WriteRequest, WriteResult
from kube32_sim.apiserver.registry.resource_metrics import ResourceMetrics
from kube32_sim.apiserver.registry.steps import TransformFunc, UpdateMode, WritePipeline
from kube32_sim.apiserver.registry.virtual_resources import VirtualRegistry
from kube32_sim.storage.interface import (
    KeyExistsError,
    KeyNotFoundError,
    RemoveMarker,
    Store,
    StoreWriteResult,
    TransactionConflictError,
    Updater,
)
from kube32_sim.storage.logs import LogStore
from kube32_sim.storage.objects import StoredObject

if TYPE_CHECKING:
    from kube32_sim.apiserver.admission.webhook.client import WebhookClient


async def exists_in_backend(store: Store, group_resource: GroupResource, key: str) -> bool:
    """Return whether a cached object still exists in the backend, where another process could delete it."""
    try:
        await store.update(group_resource, key, lambda current: None)
    except KeyNotFoundError:
        return False
    return True


async def ensure_deleted(store: Store, stored: StoredObject) -> StoredObject:
    """Delete an object and return its last state, or return `stored` if it was already deleted or recreated."""

    def check_uid(current: StoredObject) -> None:
        if current.uid != stored.uid:
            raise KeyNotFoundError(stored.key)

    try:
        return (await store.delete(stored.group_resource, stored.key, check_uid)).stored
    except KeyNotFoundError:
        return stored


class StoreObjectReader:
    """An `ObjectReader` backed by the store."""

    def __init__(self, store: Store) -> None:
        self._store = store

    @run_on_event_loop
    def get(self, group_resource: GroupResource, namespace: str, name: str) -> JsonObject | None:
        stored = self._store.get(group_resource, f"{namespace}/{name}" if namespace else name)
        return stored.get_object() if stored is not None else None

    @run_on_event_loop
    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[JsonObject]:
        return [stored.get_object() for stored in self._store.list(group_resource, namespace)]

    @run_on_event_loop
    def sample(self, group_resource: GroupResource, namespace: str, limit: int) -> tuple[Sequence[JsonObject], int]:
        """Prefer objects without an owner and the first object of each owner, because its replicas are alike."""
        objects = self._store.list(group_resource, namespace)
        first = {stored.owners or stored.key: stored for stored in reversed(objects)}
        ranked = sorted(objects, key=lambda stored: first[stored.owners or stored.key] is not stored)
        return [stored.get_object() for stored in ranked[:limit]], len(objects)

    @run_on_event_loop
    def summarize(
        self, group_resource: GroupResource, namespace: str, function: Callable[[JsonObject], Any]
    ) -> Sequence[Any]:
        return [stored.summarize(function) for stored in self._store.list(group_resource, namespace)]


def _may_offload(request: WriteRequest) -> bool:
    return request.size >= LARGE_INPUT_BYTES or request.resource_type.strategy.has_expensive_validation


YIELD_EVERY = 100  # deletions between yields to the event loop


@dataclass(slots=True)
class _UpdateOutcome:
    """Values that an updater callback passes back to the request handler.

    Attributes:
        revision: The object's revision before the write.
        removed: The write removes the object from the store.
        immediate: The object is removed without first being marked for deletion.
        converted: See `AdmissionResult`.
    """

    obj: JsonObject = field(default_factory=dict)
    revision: str = ""
    removed: bool = False
    immediate: bool = False
    converted: JsonObject | None = None
    warnings: list[str] = field(default_factory=list)


class Registry:
    """The get, create, update, patch, apply and delete operations for all resource types."""

    def __init__(
        self,
        table: ResourceTable,
        store: Store,
        clock: Clock,
        ids: IdGenerator,
        config: plugins.AdmissionConfig,
        hooks: RegistryHooks,
        *,
        cascade_by_default: bool = True,
        force_status_writes: bool = False,
        moves_evicted_pods: bool = False,
        computed: ComputedResources | None = None,
        authorizer: Authorizer = ALWAYS_ALLOW,
    ) -> None:
        self.table = table
        self.store = store
        self.clock = clock
        self.ids = ids
        self.lookup = StoreObjectReader(store)
        self.virtual = VirtualRegistry(store)
        self.without_finalizers: Container[GroupResource] = ()  # their deletion ignores finalizers and propagation
        self.logs = LogStore(store)
        self.metrics: ResourceMetrics | None = None
        self.authorizer = authorizer
        self.signing_key = service_account_tokens.SigningKey()
        self.pipeline = WritePipeline(table, clock, self.lookup, config, hooks, authorizer)
        self.fields = self.pipeline.fields
        self.dynamic_admission = DynamicAdmission(table, self.lookup)
        self._admission_runner = DynamicAdmissionRunner(store, self.pipeline, self.dynamic_admission)
        self.webhook_client: WebhookClient | None = None
        self._hooks = hooks
        self._update_queue = UpdateQueue()
        self.check_fit = hooks.check_fit
        self._cascade_by_default = cascade_by_default
        self._force_status_writes = force_status_writes
        self._computed = computed
        self.moves_evicted_pods = moves_evicted_pods
        self.blobs = BlobStore(store, clock, ids)
        self._images = InlineImageExtractor(store, self.blobs, config.max_object_bytes, enabled=table.serves(BLOBS))

    def build_manager_info(self, request: WriteRequest) -> ManagerInfo:
        return self.pipeline.build_manager_info(request)

    def build_write_context(self, request: WriteRequest) -> WriteContext:
        return self.pipeline.build_write_context(request)

    async def ensure_fresh(self, resource_type: ResourceType) -> str:
        """Refresh a computed resource before a read. Return the reason if it is still stale, otherwise ""."""
        return "" if self._computed is None else await self._computed.ensure_fresh(resource_type.group_resource)

    async def wait_for_revision(self, revision: int | None) -> None:
        """Wait until the store has reached a resourceVersion, if one is given. Raise a 504 if it does not."""
        if revision is not None and not await self.store.wait_for_revision(revision):
            raise errors.resource_version_too_large(revision, self.store.revision)

    def reject_if_computed(self, resource_type: ResourceType, verb: str) -> None:
        """Raise a 405 for a write to a computed resource."""
        if self._computed is not None and resource_type.group_resource in self._computed.group_resources:
            reason = "they are computed from Services and Pods"
            raise errors.method_not_supported(resource_type.group, resource_type.plural, verb, reason)

    def get(self, request: WriteRequest) -> StoredObject:
        """Return an object or raise a 404. For a computed resource, call `ensure_fresh` first."""
        if not request.resource_type.is_stored:
            return self.virtual.get(request)
        stored = self.store.get(request.resource_type.group_resource, request.key)
        if stored is None:
            raise errors.not_found(request.resource_type.group, request.resource_type.plural, request.name)
        return stored

    async def create(
        self, request: WriteRequest, obj: JsonObject, *, managed: bool = False, modules: Modules | None = None
    ) -> WriteResult:
        """Admit, validate and store a new object.

        Args:
            managed: The object's managedFields are already up to date.
            modules: Inline modules that have already been extracted from the object.
        """
        resource_type = request.resource_type
        self.reject_if_computed(resource_type, "create")
        await self.store.wait_until_writable()  # Quota admission must not be separated from the write.
        metadata = obj.setdefault("metadata", {})
        identity.ensure_namespace_matches(request, metadata)
        if request.name and "name" in metadata:
            identity.check_name(metadata, request.name)
        request = request._replace(name=metadata.get("name", "") or request.name, size=len(orjson.dumps(obj)))
        modules = modules or {}
        self._images.extract(request, obj, modules)
        converter, converted = resource_type.converter, None
        if converter is None:
            warnings = await run_step(self.pipeline.begin_create, request, obj, managed, size=request.size)
        else:
            obj, warnings = await conversion.run_with_conversions(
                self._begin_create_on_copy, request, obj, managed, size=request.size
            )
        if resource_type.group_resource == PODS:  # LimitRange defaults can make a small pod very large.
            request = request._replace(size=len(orjson.dumps(obj)))
        attempt = None
        if self.dynamic_admission.handles(resource_type, request.subresource, CREATE):
            attempt, new_warnings = await self._admission_runner.mutate_create(request, obj)
            warnings += new_warnings
            obj, request = attempt.obj, adopt_mutated_name(request, attempt.obj)
        if not obj["metadata"].get("name") and obj["metadata"].get("generateName"):
            request = request._replace(name=identity.generate_unique_name(request, obj, self.ids, self.store))
            obj["metadata"]["name"] = request.name
        obj["metadata"]["uid"] = self.ids.generate_uid()
        may_yield = attempt is not None or _may_offload(request)
        if may_yield:
            await run_step(self.pipeline.validate_create, request, obj, may_yield, size=request.size)
        else:
            self.pipeline.validate_create(request, obj, may_yield)
        if attempt is not None:
            warnings += await attempt.validate(request.name, obj)
        if may_yield:
            await self.store.wait_until_writable()
            self.pipeline.readmit(request, obj, None)
        identity.ensure_no_resource_version(request, obj["metadata"])
        if converter is not None:
            obj = await converter.to_storage(obj)
            converted = await converter.convert(obj)  # before the write, so that a failure stores nothing
            await self.store.wait_until_writable()
            self.pipeline.readmit(request, obj, None)
        try:
            stored, obj, new_warnings = await self._persist_create(request, obj, modules)
        except errors.ApiError as error:
            if error.reason == "AlreadyExists":
                request.warn(
                    [*resource_type.strategy.get_warnings(obj, None, self.build_write_context(request)), *warnings]
                )
            raise
        warnings[:0] = new_warnings
        if stored is None:
            return WriteResult(None, converted or obj, created=True, warnings=warnings)
        await self._hooks.after_create(request, stored)
        await self._hooks.after_write(resource_type, stored)
        result = WriteResult(stored, created=True, warnings=warnings)
        return result if converted is None else result.with_content(converted)

    def _begin_create_on_copy(
        self, request: WriteRequest, obj: JsonObject, managed: bool
    ) -> tuple[JsonObject, list[str]]:
        obj = orjson.loads(orjson.dumps(obj))
        return obj, self.pipeline.begin_create(request, obj, managed=managed)

    async def _persist_create(
        self, request: WriteRequest, obj: JsonObject, modules: Modules
    ) -> tuple[StoredObject | None, JsonObject, Sequence[str]]:
        """Run the create steps that depend on cluster state and store the object, retrying on conflicts.

        Returns:
            The stored object (None for a dry run), the final JSON object and the warnings.
        """
        resource_type, store = request.resource_type, self.store
        pristine = orjson.dumps(obj) if store.is_optimistic else b""
        for _ in range(MAX_ATTEMPTS):
            async with self._guard(resource_type, request.namespace):
                if store.get(resource_type.group_resource, request.key) is not None and await exists_in_backend(
                    store, resource_type.group_resource, request.key
                ):
                    raise identity.build_already_exists_error(request, obj, store)
                warnings = self.pipeline.complete_create(request, obj, recheck_quota=store.is_optimistic)
                if request.dry_run:
                    return None, obj, warnings
                try:
                    if modules:
                        await self._images.persist(modules)
                    await self._hooks.reserve(resource_type, obj, None, self.clock.now_rfc3339())
                    return (await store.create(resource_type.group_resource, request.key, obj)).stored, obj, warnings
                except (KeyExistsError, TransactionConflictError) as error:
                    self._hooks.release(resource_type, obj)
                    if isinstance(error, KeyExistsError):
                        raise identity.build_already_exists_error(request, obj, store) from None
                    obj = orjson.loads(pristine)
        raise errors.conflict(resource_type.group, resource_type.plural, request.name, errors.OPTIMISTIC_LOCK_MSG)

    def _guard(self, resource_type: ResourceType, namespace: str) -> AbstractAsyncContextManager[None]:
        return self.store.guard(
            *(self._hooks.get_guard_keys(resource_type, namespace) if self.store.is_optimistic else ())
        )

    async def update(self, request: WriteRequest, obj: JsonObject) -> WriteResult:
        """Replace an object, or the part of it that `request.subresource` covers (PUT).

        A missing object is created if its strategy allows that, and otherwise causes a 404 ApiError.
        """
        metadata = obj.setdefault("metadata", {})
        identity.ensure_namespace_matches(request, metadata)
        identity.check_name(metadata, request.name)
        pristine = orjson.dumps(obj) if self.store.is_optimistic else b""
        transform: TransformFunc = (lambda current: orjson.loads(pristine)) if pristine else (lambda current: obj)
        return await self._update(request, transform, UpdateMode(patch=False))

    async def patch(
        self,
        request: WriteRequest,
        transform: TransformFunc,
        *,
        managed: bool = False,
        view: SubresourceView | None = None,
        is_stale: Callable[[JsonObject], bool] | None = None,
    ) -> WriteResult:
        """Patch an object.

        Args:
            transform: Computes the new object from the current one, which it must not modify. It may run in a worker
                thread.
            managed: `transform` also updates managedFields.
            view: The subresource that webhooks and policies see instead of the object.
            is_stale: For a `transform` that reads other objects. If they may have changed since it ran, this is called
                with the current object just before the write, and a true result runs `transform` again.
        """
        mode = UpdateMode(patch=True, managed=managed, indirect=view is not None, is_stale=is_stale)
        return await self._update(request, transform, mode, view)

    async def apply(self, request: WriteRequest, configuration: ApplyConfiguration, *, force: bool) -> WriteResult:
        """Perform a server-side apply, creating the object if it does not exist."""
        group_resource = request.resource_type.group_resource
        writer, config = self.build_manager_info(request), configuration.value
        modules: Modules = {}
        self._images.extract(request, config, modules)  # The manager must own the digest, not the payload.

        def transform(current: JsonObject | None) -> JsonObject:
            merged = configuration.decode(self.fields.apply(writer, config, current, force=force))
            return conversion.to_storage_version(request.resource_type, merged)

        update = partial(self._update, request, transform, UpdateMode(patch=True, managed=True), modules=modules)
        try:
            return await update()
        except errors.ApiError as error:
            if error.code != 404 or request.subresource or self.store.get(group_resource, request.key) is not None:
                raise
        obj = await run_step(transform, None, size=request.size)
        metadata = obj["metadata"]
        identity.check_name(metadata, request.name)
        if metadata.get("uid"):
            reason = (
                f"uid mismatch: the provided object specified uid {metadata['uid']}, and no existing object was found"
            )
            raise errors.conflict(request.resource_type.group, request.resource_type.plural, request.name, reason)
        try:
            return await self.create(request, identity.prepare_upsert(request, obj), managed=True, modules=modules)
        except errors.ApiError as error:
            if error.reason != "AlreadyExists":
                raise
        return await update()  # Another request created the object in the meantime.

    async def _update(
        self,
        request: WriteRequest,
        build: TransformFunc,
        mode: UpdateMode,
        view: SubresourceView | None = None,
        modules: Modules | None = None,
    ) -> WriteResult:
        resource_type, outcome = request.resource_type, _UpdateOutcome()
        self.reject_if_computed(resource_type, "patch" if mode.patch else "update")
        subresource = view.subresource if view is not None else request.subresource
        modules = modules or {}
        existing = self.store.get(resource_type.group_resource, request.key)
        if existing is not None and existing.size >= LARGE_INPUT_BYTES:
            request = request._replace(size=request.size + existing.size)

        def transform(current: JsonObject) -> JsonObject:
            obj = build(current)
            self._images.extract(request, obj, modules)
            return obj

        def compute_update(current: StoredObject) -> JsonObject | RemoveMarker | None:
            old = current.get_object()
            obj = transform(old) if mode.patch else transform({})
            outcome.warnings = self.pipeline.begin_update(request, obj, old, mode)
            self.pipeline.validate_update(request, obj, old, defer_quota=False)
            return self._finish_update(request, obj, current, outcome)

        def apply_admitted_update(admitted: AdmissionResult, current: StoredObject) -> JsonObject | RemoveMarker | None:
            admitted.check(request, current, self.pipeline)
            if mode.is_stale is not None and mode.is_stale(current.get_object()):
                raise ObjectChangedError
            outcome.warnings, outcome.converted = list(admitted.warnings), admitted.converted
            return self._finish_update(request, admitted.obj, current, outcome)

        async def admit_and_write() -> StoredObject:
            admitted = await self._admission_runner.admit_update(request, transform, mode, view)
            return await self._persist_update(request, partial(apply_admitted_update, admitted), outcome, modules)

        admission, uid = self.dynamic_admission, "" if existing is None else existing.uid
        dynamic = admission.handles(resource_type, subresource, UPDATE)
        try:
            if resource_type.converter or (dynamic and admission.may_call_webhook(resource_type, subresource, UPDATE)):
                # Do not queue the update, because a webhook may itself update the object.
                stored = await retry_on_conflict(request, admit_and_write)
            elif dynamic or (uid and _may_offload(request)) or uid in self._update_queue.contended:
                stored = await self._update_queue.run(uid, request, admit_and_write)
            else:
                stored = await self._persist_update(request, compute_update, outcome, modules)
        except KeyNotFoundError:
            if mode.patch:
                raise errors.not_found(resource_type.group, resource_type.plural, request.name) from None
            return await self._create_on_update(request, transform({}))
        if not request.dry_run:
            await self._hooks.after_write(resource_type, stored)
        if request.dry_run or outcome.removed:
            outcome.obj["metadata"]["resourceVersion"] = outcome.revision
            result = WriteResult(None, outcome.obj, removed=outcome.removed, warnings=outcome.warnings)
        else:
            result = WriteResult(stored, warnings=outcome.warnings)
        return result if outcome.converted is None else result.with_content(outcome.converted)

    async def _create_on_update(self, request: WriteRequest, obj: JsonObject) -> WriteResult:
        """Handle a PUT to a missing object: create it if its kind allows that, or else raise a 404 or 409."""
        resource_type = request.resource_type
        if resource_type.strategy.allow_create_on_update:
            if uid := obj["metadata"].get("uid"):
                raise identity.build_precondition_error(request, "UID", uid, "")
            if not request.subresource:
                return await self.create(request, identity.prepare_upsert(request, obj))
        raise errors.not_found(resource_type.group, resource_type.plural, request.name)

    async def _persist_update(
        self, request: WriteRequest, updater: Updater, outcome: _UpdateOutcome, modules: Modules
    ) -> StoredObject:
        """Store an update and its inline modules, and notify the hooks. `updater` must fill in `outcome`."""
        resource_type = request.resource_type
        checked = (
            partial(self._images.update_if_modules_stored, modules, updater) if self.store.is_optimistic else updater
        )
        try:
            async with self._guard(resource_type, request.namespace):
                change = await self.store.update(
                    resource_type.group_resource, request.key, checked, force=self._is_status_report(request)
                )
        except ModuleNotStoredError:
            await self._images.persist(modules)
            return await self._persist_update(request, updater, outcome, modules)
        if change.changed and change.previous is not None and not outcome.removed:
            await self._hooks.reserve(
                resource_type, outcome.obj, change.previous.get_object(), self.clock.now_rfc3339()
            )
        self._hooks.after_change(request, change, removed=outcome.removed)
        if change.changed and not outcome.removed:
            await self._hooks.charge_quotas(request, change.stored, change.previous)
        if modules and not request.dry_run:
            await self._images.persist(modules)
        return change.stored

    def _finish_update(
        self, request: WriteRequest, obj: JsonObject, current: StoredObject, outcome: _UpdateOutcome
    ) -> JsonObject | RemoveMarker | None:
        """Run the last update steps, fill in `outcome` and return the updater's result for the store."""
        outcome.warnings[:0] = self.pipeline.complete_update(request, obj, current.get_object())
        outcome.obj, outcome.revision = obj, str(current.revision)
        outcome.removed = current.deleting and self._should_delete(request.resource_type, obj)
        if request.dry_run:
            return None
        return RemoveMarker() if outcome.removed else obj

    def _is_status_report(self, request: WriteRequest) -> bool:
        """Return whether a write is a status report that must create a revision even if nothing changed.

        The scheduler relies on seeing every such report.
        """
        return (
            self._force_status_writes
            and (request.subresource == "status" or request.with_status)
            and request.resource_type.strategy.status_is_report
        )

    @staticmethod
    def _should_delete(resource_type: ResourceType, obj: JsonObject) -> bool:
        metadata = obj["metadata"]
        blocked = metadata.get("finalizers") or metadata.get("deletionGracePeriodSeconds", 0)
        return not blocked and resource_type.strategy.can_delete(obj)

    async def update_without_strategy(
        self, request: WriteRequest, transform: TransformFunc, *, guarded: bool = False
    ) -> WriteResult:
        """Update an object without defaulting, admission or validation, for subresources such as binding and eviction.

        Args:
            transform: Takes a copy of the current object and returns the new one, or raises ApiError.
            guarded: Take the same locks as a create, because the result depends on other objects.
        """
        resource_type = request.resource_type
        outcome = _UpdateOutcome()

        def compute_update(current: StoredObject) -> JsonObject | RemoveMarker | None:
            outcome.obj = transform(current.copy())
            self.pipeline.check_size(outcome.obj, current.get_object())
            if request.dry_run:
                return None
            return (
                RemoveMarker() if current.deleting and self._should_delete(resource_type, outcome.obj) else outcome.obj
            )

        try:
            async with self._guard(resource_type, request.namespace) if guarded else self.store.guard():
                change = await self.store.update(resource_type.group_resource, request.key, compute_update)
        except KeyNotFoundError:
            raise errors.not_found(resource_type.group, resource_type.plural, request.name) from None
        removed = change.changed and change.stored.deleting and self._should_delete(resource_type, outcome.obj)
        self._hooks.after_change(request, change, removed=removed)
        return WriteResult(None, outcome.obj) if request.dry_run else WriteResult(change.stored)

    async def recreate(self, request: WriteRequest, obj: JsonObject) -> StoredObject:
        """Delete a stored object and recreate it from `obj` with a new UID and creation timestamp.

        Admission is skipped, because the object has already been admitted.

        Raises:
            ApiError: 409 if the stored object is missing, is being deleted, or does not have the UID of `obj`.
        """
        resource_type = request.resource_type
        new = orjson.loads(orjson.dumps(obj))
        del new["metadata"]["resourceVersion"]
        new["metadata"].update(uid=self.ids.generate_uid(), creationTimestamp=self.clock.now_rfc3339())

        def check(current: StoredObject) -> None:
            if current.deleting or current.uid != obj["metadata"]["uid"]:
                raise KeyNotFoundError(request.key)

        await self.store.wait_until_writable()
        try:
            change = await self.store.replace(resource_type.group_resource, request.key, check, new)
        except KeyNotFoundError:
            raise errors.conflict(
                resource_type.group, resource_type.plural, request.name, errors.OPTIMISTIC_LOCK_MSG
            ) from None
        assert change.previous is not None
        deleted = StoreWriteResult(change.previous.with_revision(change.stored.revision), change.previous, True)
        self._hooks.after_change(request, deleted, removed=True)
        await self._hooks.after_create(request, change.stored)
        return change.stored

    async def admit(self, request: WriteRequest, operation: str, obj: JsonObject, body: ResourceType) -> JsonObject:
        """Run dynamic admission on a body that is not stored, such as a Binding, and return the mutated body.

        Args:
            obj: The request body without apiVersion and kind.
            body: The resource type of `obj`.
        """
        if not self.dynamic_admission.handles(request.resource_type, request.subresource, operation):
            return obj
        return await self._admission_runner.admit_post(request, operation, obj, body)

    def get_deletion_warnings(self, resource_type: ResourceType, options: DeleteOptions) -> Sequence[str]:
        """Return the resource type's warning about orphaned dependents, or an empty sequence.

        The warning applies only if the request has no propagation policy and deletions do not cascade by default.
        """
        suppressed = options.propagation_policy or self._cascade_by_default or not resource_type.strategy.orphan_warning
        return () if suppressed else (resource_type.strategy.orphan_warning,)

    async def delete(self, request: WriteRequest, options: DeleteOptions, *, admit: bool = True) -> WriteResult:
        """Delete an object, or mark it for deletion if it has finalizers or a grace period.

        Without `admit`, no webhook or policy sees the deletion.
        """
        resource_type = request.resource_type
        self.reject_if_computed(resource_type, "delete")
        warnings = self.get_deletion_warnings(resource_type, options)
        if self._cascade_by_default:
            options = default_to_background(options)
        now, outcome = self.clock.now(), _UpdateOutcome()
        admitted: AdmissionResult | None = None

        def compute_deletion(current: StoredObject) -> JsonObject | RemoveMarker | None:
            old = current.get_object()
            if admitted is not None:
                admitted.check(request, current, self.pipeline)
            check_preconditions(resource_type, request.name, old["metadata"], options)
            self.pipeline.admit_deletion(request, old)
            outcome.obj, outcome.removed = plan_deletion(
                resource_type, old, options, now, finalize=resource_type.group_resource not in self.without_finalizers
            )
            outcome.immediate = outcome.removed and outcome.obj is old
            if options.dry_run:
                return None
            return RemoveMarker() if outcome.immediate else outcome.obj

        async def write() -> StoredObject:
            await self.store.wait_until_writable()
            change = await self.store.update(resource_type.group_resource, request.key, compute_deletion)
            self._hooks.after_change(request, change, removed=outcome.removed)
            return change.stored

        async def admit_and_write() -> StoredObject:
            nonlocal admitted
            admitted = await self._admission_runner.admit_delete(request, options)
            return await write()

        try:
            needs_admission = admit and (
                resource_type.converter or self.dynamic_admission.handles(resource_type, "", DELETE)
            )
            stored = await (retry_on_conflict(request, admit_and_write) if needs_admission else write())
            if outcome.removed and not outcome.immediate and not options.dry_run:
                stored = await ensure_deleted(self.store, stored)
        except KeyNotFoundError:
            raise errors.not_found(resource_type.group, resource_type.plural, request.name) from None
        warnings = (*warnings, *(admitted.warnings if admitted is not None else ()))
        if options.dry_run:
            result = WriteResult(None, outcome.obj, removed=outcome.removed, warnings=warnings)
        else:
            await self._hooks.after_write(resource_type, stored)
            result = WriteResult(stored, removed=outcome.removed, warnings=warnings)
        return result if admitted is None or admitted.converted is None else result.with_content(admitted.converted)

    async def delete_collection(
        self, request: WriteRequest, items: Sequence[StoredObject], options: DeleteOptions
    ) -> Sequence[str]:
        """Delete the listed objects and return all warnings. Skip objects that were since deleted or recreated."""
        self.reject_if_computed(request.resource_type, "deletecollection")
        warnings = list(self.get_deletion_warnings(request.resource_type, options))
        for index, stored in enumerate(items):
            if index % YIELD_EVERY == YIELD_EVERY - 1 or stored.size >= LARGE_INPUT_BYTES:
                await yield_to_loop()  # a large collection must not block other requests
            item_request = request._replace(namespace=stored.namespace, name=stored.name)
            try:
                warnings += (
                    await self.delete(
                        item_request, replace(options, uid=stored.uid if options.uid is None else options.uid)
                    )
                ).warnings
            except errors.ApiError as error:
                recreated = error.code == 409 and options.uid is None and options.resource_version is None
                if error.code != 404 and not recreated:
                    raise
        return list(dict.fromkeys(warnings))
