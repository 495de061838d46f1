"""The verbs over stored types, each in one fixed order (the order of a write is written here and nowhere else).

    row + strategy + admission + store + clock + ids -> create, get, list, update, patch, delete, deletecollection

Bodies arrive decoded (`apiserver/endpoints/bodies`, `apimachinery/serializer/decode`); what leaves is a `WriteResult`:
a stored object, or for a dry run the object that would have been stored.  Nothing here knows HTTP; failures are
`ApiError`.

A write that webhooks or policies want to know of (`dynamic_admission`) may wait between its steps.  What was looked at
before is then looked at again in the moment in which it is stored; an update of what has changed meanwhile begins anew.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field, replace
from functools import partial

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, Authorizer
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import Clock, yield_to_loop
from kube32_sim.apimachinery.util.ids import IdGenerator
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
    adopt_mutated_name,
    retry_on_conflict,
)
from kube32_sim.apiserver.registry.deletion import check_preconditions, default_to_background, plan_deletion
from kube32_sim.apiserver.registry.dynamic_admission import DynamicAdmission, SubresourceView
from kube32_sim.apiserver.registry.field_manager import ManagerInfo
from kube32_sim.apiserver.registry.interfaces import ComputedResources, RegistryHooks, WriteRequest, WriteResult
from kube32_sim.apiserver.registry.steps import TransformFunc, UpdateMode, WritePipeline
from kube32_sim.apiserver.registry.virtual_resources import VirtualRegistry
from kube32_sim.storage.interface import (
    KeyExistsError,
    KeyNotFoundError,
    Remove,
    Store,
    TransactionConflictError,
    Updater,
)
from kube32_sim.storage.objects import StoredObject


async def still_exists(store: Store, group_resource: GroupResource, key: str) -> bool:
    """Whether an object that this process knows of is there, whoever else may have deleted it meanwhile."""
    try:
        await store.update(group_resource, key, lambda current: None)
    except KeyNotFoundError:
        return False
    return True


async def ensure_deleted(store: Store, seen: StoredObject) -> StoredObject:
    """Its last state, of an object that is to go now; whoever was quicker did the same."""

    def the_same(current: StoredObject) -> None:
        if current.uid != seen.uid:
            raise KeyNotFoundError(seen.key)

    try:
        return (await store.delete(seen.group_resource, seen.key, the_same)).stored
    except KeyNotFoundError:
        return seen


class StoreLookup:
    def __init__(self, store: Store) -> None:
        self._store = store

    def get(self, group_resource: GroupResource, namespace: str, name: str) -> JsonObject | None:
        stored = self._store.get(group_resource, f"{namespace}/{name}" if namespace else name)
        return stored.object() if stored is not None else None

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[JsonObject]:
        return [stored.object() for stored in self._store.list(group_resource, namespace)]


YIELD_EVERY = 100
"""After so many deletions of one request it is somebody else's turn."""


@dataclass(slots=True)
class _UpdateOutcome:
    """What an updater made of the current object.

    revision: the current one.  removed: the object goes.  immediate: without another state before that.
    """

    obj: JsonObject = field(default_factory=dict)
    revision: str = ""
    removed: bool = False
    immediate: bool = False
    warnings: list[str] = field(default_factory=list)


class Registry:
    def __init__(
        self,
        table: ResourceTable,
        store: Store,
        clock: Clock,
        ids: IdGenerator,
        config: plugins.AdmissionConfig,
        hooks: RegistryHooks,
        *,
        collects_garbage: bool = True,
        counts_reports: bool = False,
        computed: ComputedResources | None = None,
        authorizer: Authorizer = ALWAYS_ALLOW,
    ) -> None:
        self.table = table
        self.store = store
        self.clock = clock
        self.ids = ids
        self.lookup = StoreLookup(store)
        self.virtual = VirtualRegistry(store)
        self.authorizer = authorizer
        self.signing_key = service_account_tokens.PROCESS_SIGNING_KEY
        self.pipeline = WritePipeline(table, clock, ids, self.lookup, config, hooks, authorizer)
        self.fields = self.pipeline.fields
        self.dynamic_admission = DynamicAdmission(table, self.lookup)
        self._waiting = DynamicAdmissionRunner(store, self.pipeline, self.dynamic_admission)
        self._hooks = hooks
        self.check_fit = hooks.check_fit
        self._collects_garbage = collects_garbage
        self._counts_reports = counts_reports
        self._computed = computed

    def manager_info(self, request: WriteRequest) -> ManagerInfo:
        return self.pipeline.manager_info(request)

    def context(self, request: WriteRequest) -> WriteContext:
        return self.pipeline.context(request)

    async def ensure_fresh(self, resource_type: ResourceType) -> str:
        """Before a read: make computed objects show what follows from the present state; answers why they do not."""
        return "" if self._computed is None else await self._computed.ensure_fresh(resource_type.group_resource)

    def reject_if_computed(self, resource_type: ResourceType, verb: str) -> None:
        """Types that are computed on every read cannot be written."""
        if self._computed is not None and resource_type.group_resource in self._computed.group_resources:
            reason = "they are computed from Services and Pods"
            raise errors.method_not_supported(resource_type.group, resource_type.plural, verb, reason)

    # reading

    def get(self, request: WriteRequest) -> StoredObject:
        """Of a computed type as it was last brought up to date."""
        if not request.resource_type.stored:
            return self.virtual.get(request)
        stored = self.store.get(request.resource_type.group_resource, request.key)
        if stored is None:
            raise errors.not_found(request.resource_type.group, request.resource_type.plural, request.name)
        return stored

    # create

    async def create(self, request: WriteRequest, obj: JsonObject, *, managed: bool = False) -> WriteResult:
        """managed: its managedFields are what they should be."""
        resource_type = request.resource_type
        self.reject_if_computed(resource_type, "create")
        metadata = obj.setdefault("metadata", {})
        identity.ensure_namespace_matches(request, metadata)
        if request.name and "name" in metadata:
            identity.check_name(metadata, request.name)
        request = request._replace(name=metadata.get("name", "") or request.name)
        warnings = self.pipeline.begin_create(request, obj, managed=managed)
        stage = None
        if self.dynamic_admission.handles(resource_type, request.subresource, CREATE):
            stage, found = await self._waiting.mutate_create(request, obj)
            warnings += found
            obj, request = stage.obj, adopt_mutated_name(request, stage.obj)
        if not obj["metadata"].get("name") and obj["metadata"].get("generateName"):
            request = request._replace(name=identity.generate_unique_name(request, obj, self.ids, self.store))
            obj["metadata"]["name"] = request.name
        self.pipeline.validate_create(request, obj, more=stage is not None)
        if stage is not None:
            warnings += await stage.validate(request.name, obj)
            self.pipeline.readmit(request, obj, None)
        identity.check_unversioned(request, obj["metadata"])
        stored, obj, found = await self._persist_new(request, obj)
        warnings += found
        if stored is None:
            return WriteResult(None, obj, created=True, warnings=warnings)
        await self._hooks.after_create(request, stored)
        await self._hooks.after_write(resource_type, stored)
        return WriteResult(stored, created=True, warnings=warnings)

    async def _persist_new(
        self, request: WriteRequest, obj: JsonObject
    ) -> tuple[StoredObject | None, JsonObject, Sequence[str]]:
        """What follows from the cluster, and the end of a create: (what is stored unless dry-run, as what, warnings).

        Decided anew where others outran it.
        """
        resource_type, store = request.resource_type, self.store
        pristine = orjson.dumps(obj) if store.optimistic else b""
        for _ in range(MAX_ATTEMPTS):
            async with self._guard(resource_type, request.namespace):
                if store.get(resource_type.group_resource, request.key) is not None and await still_exists(
                    store, resource_type.group_resource, request.key
                ):
                    raise identity.already_exists_error(request, obj, store)
                warnings = self.pipeline.complete_create(request, obj, anew=store.optimistic)
                if request.dry_run:
                    return None, obj, warnings
                try:
                    await self._hooks.reserve(resource_type, obj, None, self.clock.timestamp())
                    return (await store.create(resource_type.group_resource, request.key, obj)).stored, obj, warnings
                except (KeyExistsError, TransactionConflictError) as error:
                    self._hooks.release(resource_type, obj)
                    if isinstance(error, KeyExistsError):
                        raise identity.already_exists_error(request, obj, store) from None
                    obj = orjson.loads(pristine)
        raise errors.conflict(resource_type.group, resource_type.plural, request.name, errors.OPTIMISTIC_LOCK_MSG)

    def _guard(self, resource_type: ResourceType, namespace: str) -> AbstractAsyncContextManager[None]:
        return self.store.guard(*(self._hooks.guard_keys(resource_type, namespace) if self.store.optimistic else ()))

    # update and patch

    async def update(self, request: WriteRequest, obj: JsonObject) -> WriteResult:
        """PUT: the whole object, or with asked.subresource its part."""
        metadata = obj.setdefault("metadata", {})
        identity.ensure_namespace_matches(request, metadata)
        identity.check_name(metadata, request.name)
        pristine = orjson.dumps(obj) if self.store.optimistic else b""
        change: TransformFunc = (lambda current: orjson.loads(pristine)) if pristine else (lambda current: obj)
        return await self._update(request, change, UpdateMode(patch=False))

    async def patch(
        self,
        request: WriteRequest,
        change: TransformFunc,
        *,
        managed: bool = False,
        through: SubresourceView | None = None,
    ) -> WriteResult:
        """PATCH: `change` makes the wanted object of the current one, with its managedFields if managed.

        through: what webhooks and policies see instead of the object.
        """
        return await self._update(request, change, UpdateMode(patch=True, managed=managed), through)

    async def apply(self, request: WriteRequest, configuration: ApplyConfiguration, *, force: bool) -> WriteResult:
        """PATCH with a configuration (server-side apply): of the object there is, or a new one."""
        writer, wanted = self.manager_info(request), configuration.value

        def change(current: JsonObject | None) -> JsonObject:
            made = configuration.decoded(self.fields.apply(writer, wanted, current, force=force))
            return conversion.to_storage_version(request.resource_type, made)

        try:
            return await self._update(request, change, UpdateMode(patch=True, managed=True))
        except errors.ApiError as error:
            if (
                error.code != 404
                or request.subresource
                or self.store.get(request.resource_type.group_resource, request.key) is not None
            ):
                raise
        obj = change(None)
        metadata = obj["metadata"]
        identity.check_name(metadata, request.name)
        if metadata.get("uid"):
            reason = (
                f"uid mismatch: the provided object specified uid {metadata['uid']}, and no existing object was found"
            )
            raise errors.conflict(request.resource_type.group, request.resource_type.plural, request.name, reason)
        return await self.create(request, identity.prepare_upsert(request, obj), managed=True)

    async def _update(
        self, request: WriteRequest, change: TransformFunc, update: UpdateMode, view: SubresourceView | None = None
    ) -> WriteResult:
        resource_type, outcome = request.resource_type, _UpdateOutcome()
        self.reject_if_computed(resource_type, "patch" if update.patch else "update")
        subresource = view.subresource if view is not None else request.subresource

        def updater(current: StoredObject) -> JsonObject | Remove | None:
            old = current.object()
            obj = change(old) if update.patch else change({})
            outcome.warnings = self.pipeline.begin_update(request, obj, old, update)
            self.pipeline.validate_update(request, obj, old, update, more=False)
            return self._finish_update(request, obj, current, outcome)

        def waited(admitted: AdmissionResult, current: StoredObject) -> JsonObject | Remove | None:
            admitted.check(request, current, self.pipeline)
            outcome.warnings = list(admitted.warnings)
            return self._finish_update(request, admitted.obj, current, outcome)

        async def write(chosen: Updater) -> StoredObject:
            async with self._guard(resource_type, request.namespace):
                done = await self.store.update(
                    resource_type.group_resource, request.key, chosen, force=self._is_status_report(request)
                )
            if done.changed and done.previous is not None and not outcome.removed:
                await self._hooks.reserve(resource_type, outcome.obj, done.previous.object(), self.clock.timestamp())
            self._hooks.changed(request, done, removed=outcome.removed)
            return done.stored

        async def wait_and_write() -> StoredObject:
            return await write(partial(waited, await self._waiting.admit_update(request, change, update, view)))

        try:
            concerned = self.dynamic_admission.handles(resource_type, subresource, UPDATE)
            stored = await (retry_on_conflict(request, wait_and_write) if concerned else write(updater))
        except KeyNotFoundError:
            meant = "" if update.patch else change({})["metadata"].get("uid", "")
            if meant and (resource_type.strategy.create_on_update or not request.dry_run):
                raise identity.precondition_failed(request, "UID", meant, "") from None
            if not update.patch and resource_type.strategy.create_on_update and not request.subresource:
                return await self.create(request, identity.prepare_upsert(request, change({})))
            raise errors.not_found(resource_type.group, resource_type.plural, request.name) from None
        if not request.dry_run:
            await self._hooks.after_write(resource_type, stored)
        if request.dry_run or outcome.removed:
            outcome.obj["metadata"]["resourceVersion"] = outcome.revision
            return WriteResult(None, outcome.obj, removed=outcome.removed, warnings=outcome.warnings)
        return WriteResult(stored, warnings=outcome.warnings)

    def _finish_update(
        self, request: WriteRequest, obj: JsonObject, current: StoredObject, outcome: _UpdateOutcome
    ) -> JsonObject | Remove | None:
        """The end of an update, and what the store is told."""
        outcome.warnings += self.pipeline.complete_update(request, obj, current.object())
        outcome.obj, outcome.revision = obj, str(current.revision)
        outcome.removed = current.deleting and self._should_delete(request.resource_type, obj)
        if request.dry_run:
            return None
        return Remove() if outcome.removed else obj

    def _is_status_report(self, request: WriteRequest) -> bool:
        """Whether this write counts though it may say nothing new: the scheduler goes by its revision."""
        return (
            self._counts_reports and request.subresource == "status" and request.resource_type.strategy.status_is_report
        )

    @staticmethod
    def _should_delete(resource_type: ResourceType, obj: JsonObject) -> bool:
        metadata = obj["metadata"]
        waits = metadata.get("finalizers") or metadata.get("deletionGracePeriodSeconds", 0)
        return not waits and resource_type.strategy.can_delete(obj)

    async def update_without_strategy(
        self, request: WriteRequest, change: TransformFunc, *, decides: bool = False
    ) -> WriteResult:
        """A change that skips strategies: binding, finalize and other subresources with rules of their own.

        `change` is handed a copy of the current object and answers the next one (or raises ApiError).
        decides: it rests on other objects as a create does.
        """
        resource_type = request.resource_type
        outcome = _UpdateOutcome()

        def updater(current: StoredObject) -> JsonObject | Remove | None:
            outcome.obj = change(current.copy())
            self.pipeline.check_size(outcome.obj, current.object())
            if request.dry_run:
                return None
            return Remove() if current.deleting and self._should_delete(resource_type, outcome.obj) else outcome.obj

        try:
            async with self._guard(resource_type, request.namespace) if decides else self.store.guard():
                done = await self.store.update(resource_type.group_resource, request.key, updater)
        except KeyNotFoundError:
            raise errors.not_found(resource_type.group, resource_type.plural, request.name) from None
        self._hooks.changed(
            request,
            done,
            removed=done.changed and done.stored.deleting and self._should_delete(resource_type, outcome.obj),
        )
        return WriteResult(None, outcome.obj) if request.dry_run else WriteResult(done.stored)

    async def admit(self, request: WriteRequest, operation: str, obj: JsonObject, body: ResourceType) -> JsonObject:
        """What is posted to a subresource, as webhooks and policies let it pass; nothing is stored.  Raises ApiError.

        obj: without apiVersion and kind.  body: its type.
        """
        if not self.dynamic_admission.handles(request.resource_type, request.subresource, operation):
            return obj
        return await self._waiting.admit_post(request, operation, obj, body)

    # delete

    def deletion_warnings(self, resource_type: ResourceType, options: DeleteOptions) -> Sequence[str]:
        """What a client is told who leaves it open what becomes of dependents."""
        asked = options.propagation or self._collects_garbage or not resource_type.strategy.orphan_warning
        return () if asked else (resource_type.strategy.orphan_warning,)

    async def delete(self, request: WriteRequest, options: DeleteOptions) -> WriteResult:
        resource_type = request.resource_type
        self.reject_if_computed(resource_type, "delete")
        warnings = self.deletion_warnings(resource_type, options)
        if self._collects_garbage:
            options = default_to_background(options)
        now, outcome = self.clock.now(), _UpdateOutcome()
        admitted: AdmissionResult | None = None

        def updater(current: StoredObject) -> JsonObject | Remove | None:
            old = current.object()
            if admitted is not None:
                admitted.check(request, current, self.pipeline)
            check_preconditions(resource_type, request.name, old["metadata"], options)
            self.pipeline.admit_deletion(request, old)
            outcome.obj, outcome.removed = plan_deletion(resource_type, old, options, now)
            outcome.immediate = outcome.obj is old
            if options.dry_run:
                return None
            return Remove() if outcome.immediate else outcome.obj

        async def write() -> StoredObject:
            change = await self.store.update(resource_type.group_resource, request.key, updater)
            self._hooks.changed(request, change, removed=outcome.removed)
            return change.stored

        async def wait_and_write() -> StoredObject:
            nonlocal admitted
            admitted = await self._waiting.admit_delete(request, options)
            return await write()

        try:
            concerned = not request.subresource and self.dynamic_admission.handles(
                resource_type, "", DELETE
            )  # evictions were asked about
            stored = await (retry_on_conflict(request, wait_and_write) if concerned else write())
            if outcome.removed and not outcome.immediate and not options.dry_run:
                stored = await ensure_deleted(self.store, stored)
        except KeyNotFoundError:
            raise errors.not_found(resource_type.group, resource_type.plural, request.name) from None
        warnings = (*warnings, *(admitted.warnings if admitted is not None else ()))
        if options.dry_run:
            return WriteResult(None, outcome.obj, removed=outcome.removed, warnings=warnings)
        await self._hooks.after_write(resource_type, stored)
        return WriteResult(stored, removed=outcome.removed, warnings=warnings)

    async def delete_collection(
        self, request: WriteRequest, items: Sequence[StoredObject], options: DeleteOptions
    ) -> Sequence[str]:
        """Delete what a list found; objects that went meanwhile or are new under their names are left alone.

        Answers the warnings of all.
        """
        self.reject_if_computed(request.resource_type, "deletecollection")
        warnings = list(self.deletion_warnings(request.resource_type, options))
        for number, stored in enumerate(items):
            if number % YIELD_EVERY == YIELD_EVERY - 1:
                await yield_to_loop()  # there may be a hundred thousand, and others are to be served
            one = request._replace(namespace=stored.namespace, name=stored.name)
            try:
                warnings += (await self.delete(one, replace(options, uid=options.uid or stored.uid))).warnings
            except errors.ApiError as error:
                new_under_its_name = error.code == 409 and not (options.uid or options.resource_version)
                if error.code != 404 and not new_under_its_name:
                    raise
        return list(dict.fromkeys(warnings))
