"""Implement the API verbs for stored resources.

The registry is independent of HTTP. It takes decoded objects, returns a `WriteResult` and raises `ApiError`. Each verb
describes its input as a `Write` and passes it to `Registry._execute`, which runs `prepare` and then `commit`.
"""

from collections.abc import Awaitable, Callable, Sequence
from copy import copy
from dataclasses import dataclass, replace

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, Authorizer
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import BLOBS, EVENTS, NAMESPACES
from kube32_sim.apimachinery.meta import drop_null_fields
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.offload import LARGE_INPUT_BYTES, run_step
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apimachinery.validation.meta import check_name
from kube32_sim.apis import conversion
from kube32_sim.apis.core.service_account_tokens import SigningKey
from kube32_sim.apiserver.admission.plugins import AdmissionConfig
from kube32_sim.apiserver.admission.request import CREATE, DELETE, UPDATE
from kube32_sim.apiserver.admission.webhook.client import WebhookClient
from kube32_sim.apiserver.endpoints.apply_configuration import ApplyConfiguration
from kube32_sim.apiserver.registry import identity
from kube32_sim.apiserver.registry.commit import Committer
from kube32_sim.apiserver.registry.deletion import default_to_background, is_finalized
from kube32_sim.apiserver.registry.dynamic_admission import DynamicAdmission
from kube32_sim.apiserver.registry.field_manager import FieldManager, ManagerInfo, was_applied
from kube32_sim.apiserver.registry.interfaces import (
    ComputedResources,
    WriteObserver,
    WriteRequest,
    WriteResult,
    WriteRules,
)
from kube32_sim.apiserver.registry.kinds.custom import CustomResourceHook
from kube32_sim.apiserver.registry.kinds.inline_images import BlobStore, InlineImageHook
from kube32_sim.apiserver.registry.kinds.pods import PodBindingHook
from kube32_sim.apiserver.registry.kinds.services import ServiceAllocationHook
from kube32_sim.apiserver.registry.planner import Planner
from kube32_sim.apiserver.registry.prepare import Preparer
from kube32_sim.apiserver.registry.reader import StoreObjectReader, read_latest
from kube32_sim.apiserver.registry.report_problems import ReportProblems
from kube32_sim.apiserver.registry.resource_metrics import ResourceMetrics
from kube32_sim.apiserver.registry.update_queue import UpdateQueue
from kube32_sim.apiserver.registry.virtual_resources import VirtualRegistry
from kube32_sim.apiserver.registry.write import (
    KindHook,
    ObjectChangedError,
    SubresourceView,
    TransformFunc,
    Write,
    WritePlan,
)
from kube32_sim.storage.interface import (
    KeyNotFoundError,
    RemoveMarker,
    Store,
    StoreUnavailableError,
    TransactionConflictError,
)
from kube32_sim.storage.logs import LogStore
from kube32_sim.storage.objects import Event, StoredObject

MAX_ATTEMPTS = 100  # after this many conflicts, a write fails with a 409
YIELD_EVERY = 100  # deletions between yields to the event loop

PostWriteHook = Callable[[StoredObject], Awaitable[None]]


@dataclass(frozen=True, slots=True, kw_only=True)
class RegistryExtensions:
    """The parts of a registry that depend on the profile and the options.

    Attributes:
        dynamic_admission: The admission policies and webhooks.
        webhook_client: Calls conversion webhooks.
        pod_binding: Schedules pods when they are created. None if no scheduler does that.
        service_allocation: None if Services get no addresses or ports.
        extra_hooks: Hooks of features. They run before the registry's own.
        observers: Notified of every write.
        computed: The resources that are read-only because they are derived from others.
        etcd_history: Lists at a past revision and watches of Events expire even if their resource has not changed.
    """

    authorizer: Authorizer = ALWAYS_ALLOW
    signing_key: SigningKey | None = None
    dynamic_admission: DynamicAdmission
    webhook_client: WebhookClient | None = None
    pod_binding: PodBindingHook | None = None
    service_allocation: ServiceAllocationHook | None = None
    extra_hooks: Sequence[KindHook] = ()
    observers: Sequence[WriteObserver] = ()
    computed: ComputedResources | None = None
    metrics: ResourceMetrics | None = None
    etcd_history: bool = False


class Registry:
    """The get, create, update, patch, apply and delete operations for all resource types."""

    def __init__(
        self,
        *,
        table: ResourceTable,
        store: Store,
        clock: Clock,
        ids: IdGenerator,
        config: AdmissionConfig,
        extensions: RegistryExtensions,
        rules: WriteRules,
    ) -> None:
        self.table = table
        self.store = store
        self.clock = clock
        self.ids = ids
        self.authorizer = extensions.authorizer
        self.admission_config = config
        self.signing_key = extensions.signing_key or SigningKey()
        self.lookup = StoreObjectReader(store)
        self.dynamic_admission = extensions.dynamic_admission
        self.webhook_client = extensions.webhook_client
        self.pod_binding = extensions.pod_binding
        self.service_allocation = extensions.service_allocation
        self.logs = LogStore(store)
        self.report_problems = ReportProblems()
        self.metrics = extensions.metrics
        self.rules = rules
        self.virtual = VirtualRegistry(store)
        self.fields = FieldManager(table)
        self.blobs = BlobStore(store, clock, ids)
        self.computed_resources = frozenset() if extensions.computed is None else extensions.computed.group_resources
        self._etcd_history = extensions.etcd_history
        self._computed = extensions.computed
        self._update_queue = UpdateQueue()
        self._post_write_hooks: dict[GroupResource, PostWriteHook] = {}

        # Hooks that store other objects come last, so that they run only if no other hook rejects the write.
        self._images = InlineImageHook(store, self.blobs, config.max_object_bytes, enabled=table.serves(BLOBS))
        hooks = [
            *extensions.extra_hooks,
            CustomResourceHook(table),
            self.pod_binding,
            self.service_allocation,
            self._images,
        ]
        self.planner = Planner(table, store, config, self.dynamic_admission, list(filter(None, hooks)))
        self._preparer = Preparer(
            table=table,
            store=store,
            clock=clock,
            ids=ids,
            fields=self.fields,
            dynamic_admission=self.dynamic_admission,
            rules=rules,
        )
        self._committer = Committer(
            store=store,
            clock=clock,
            ids=ids,
            planner=self.planner,
            config=config,
            observers=extensions.observers,
            rules=rules,
        )

    def get(self, request: WriteRequest) -> StoredObject:
        """Return an object or raise a 404. For a computed resource, call `ensure_fresh` first."""
        if not request.resource_type.is_stored:
            return self.virtual.get(request)
        stored = self.store.get(request.resource_type.group_resource, request.key)
        if stored is None:
            raise identity.build_not_found_error(request)
        return stored

    async def create(self, request: WriteRequest, obj: JsonObject) -> WriteResult:
        """Admit, validate and store a new object."""
        return await self._execute(self._begin_create(request, obj))

    async def update(self, request: WriteRequest, obj: JsonObject) -> WriteResult:
        """Replace an object, or the part of it that `request.subresource` covers (PUT).

        A missing object is created if its strategy allows that, and otherwise causes a 404 ApiError.
        """
        metadata = obj.setdefault("metadata", {})
        identity.ensure_namespace_matches(request, metadata)
        check_name(metadata, request.name)
        write = self._begin_update(request, "update")
        write.body = obj
        try:
            return await self._execute(write)
        except KeyNotFoundError:
            pass
        if request.resource_type.strategy.allow_create_on_update:
            if uid := metadata.get("uid"):
                raise identity.build_precondition_error(request, "UID", uid, "")
            if not request.subresource:
                return await self.create(request, identity.prepare_upsert(request, obj))
        raise identity.build_not_found_error(request)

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
            transform: Computes the new object from the current one, which it must not modify.
            managed: `transform` also updates managedFields.
            view: The subresource that webhooks and policies see instead of the object.
            is_stale: For a `transform` that reads other objects. If they may have changed since it ran, this is called
                with the current object just before the write, and a true result runs `transform` again.
        """
        write = self._begin_update(request, "patch", view)
        write.transform = transform
        write.managed = managed
        write.is_stale = is_stale
        try:
            return await self._execute(write)
        except KeyNotFoundError:
            raise identity.build_not_found_error(request) from None

    async def apply(self, request: WriteRequest, configuration: ApplyConfiguration, *, force: bool) -> WriteResult:
        """Perform a server-side apply, creating the object if it does not exist."""
        writer = self.build_manager_info(request)
        modules: dict[str, bytes] = {}
        self._images.extract(request, configuration.value, modules)  # The manager must own the digest, not the payload.
        drops_nulls = request.resource_type.group_resource in self.rules.without_applied_nulls
        applied = drop_null_fields(configuration.value) if drops_nulls else configuration.value

        def merge(current: JsonObject | None) -> JsonObject:
            is_unmanaged = request.strict and self.rules.manages_from_first_apply and not was_applied(current)
            merged = configuration.decode(
                self.fields.apply(writer, applied, current, force=force, is_unmanaged=is_unmanaged)
            )
            request.warn(configuration.warnings)
            return conversion.to_storage_version(request.resource_type, merged)

        update = self._begin_update(request, "patch")
        update.transform = merge
        update.managed = True
        update.modules = modules
        try:
            return await self._execute(update)
        except KeyNotFoundError:
            if request.subresource:
                raise identity.build_not_found_error(request) from None

        obj = await run_step(merge, None, size=request.size)
        identity.check_applied_identity(request, obj["metadata"])
        create = self._begin_create(request, identity.prepare_upsert(request, obj))
        create.managed = True
        create.modules = modules
        with errors.ignore_api_error("AlreadyExists"):
            return await self._execute(create)

        try:
            return await self._execute(update)  # Another request created the object in the meantime.
        except KeyNotFoundError:
            raise identity.build_not_found_error(request) from None

    async def delete(
        self, request: WriteRequest, options: DeleteOptions, *, admit: bool = True, in_collection: bool = False
    ) -> WriteResult:
        """Delete an object, or mark it for deletion if it has finalizers or a grace period.

        Without `admit`, no webhook or policy sees the deletion. `in_collection` means that the request covers many.
        """
        self.reject_if_computed(request.resource_type, "delete")
        self._warn_about_orphans(request, options)
        if request.dry_run != options.dry_run:
            request = request._replace(dry_run=options.dry_run)
        write = self._begin(request, DELETE, "")
        write.admit = admit
        write.may_be_from_kubelet = not (options.propagation_policy or request.subresource or in_collection)
        if not admit and write.plan.may_suspend:
            write.plan = WritePlan(DELETE, write.plan.plugins)
        write.may_suspend = write.plan.may_suspend  # The object's size does not matter, because it is not processed.
        if request.resource_type.group_resource in self.rules.without_propagation:
            options = replace(options, propagation_policy="Background")
        write.delete_options = default_to_background(options) if self.rules.cascade_by_default else options
        try:
            return await self._execute(write)
        except KeyNotFoundError:
            raise identity.build_not_found_error(request) from None

    async def delete_collection(
        self, request: WriteRequest, items: Sequence[StoredObject], options: DeleteOptions
    ) -> None:
        """Delete the listed objects. Skip those that were since deleted or recreated."""
        self.reject_if_computed(request.resource_type, "deletecollection")
        self._warn_about_orphans(request, options)
        has_preconditions = options.uid is not None or options.resource_version is not None
        for number, stored in enumerate(items, 1):
            if number % YIELD_EVERY == 0 or stored.size >= LARGE_INPUT_BYTES:
                await yield_to_loop()  # a large collection must not block other requests
            item_request = request._replace(namespace=stored.namespace, name=stored.name)
            item_options = replace(options, uid=stored.uid) if options.uid is None else options
            try:
                await self.delete(item_request, item_options, in_collection=True)
            except errors.ApiError as error:
                was_recreated = error.code == 409 and not has_preconditions
                if error.code != 404 and not was_recreated:
                    raise

    async def _execute(self, write: Write) -> WriteResult:
        """Prepare and commit a write, and retry after a conflict. Raise KeyNotFoundError if its object is missing."""
        queue = self._update_queue
        turn = None
        conflicts = 0
        is_prepared = False
        try:
            while True:
                if turn is None and queue.must_wait(write, conflicts):
                    turn = await queue.acquire(write)
                if turn is not None and conflicts:
                    queue.mark_contended(write)
                await self.store.wait_until_writable()  # Admission must not see a partly loaded snapshot.
                try:
                    if not is_prepared:
                        self._renew_plan(write)
                        write.warnings.clear()
                        write.context.now = write.request.time or self.clock.now_rfc3339()
                        await self._preparer.prepare(write)
                    result = await self._committer.commit(write)
                    break
                except TransactionConflictError as conflict:
                    is_prepared = not isinstance(conflict, ObjectChangedError)
                except errors.ApiError as error:
                    if not await self._was_rejected_by_stale_cache(write, error):
                        raise
                    is_prepared = False
                conflicts += 1
                if conflicts >= MAX_ATTEMPTS and (write.may_suspend or write.current is None):
                    # A cheap update or deletion keeps trying, as in upstream, until its request times out.
                    raise identity.build_conflict_error(write.request)
        finally:
            if turn is not None:
                queue.release(write, turn)
            if write.warnings:
                write.request.warn(list(dict.fromkeys(write.warnings)))

        # The queue is released first, because the hook may update the same object.
        if write.stored is not None and write.request.resource_type.group_resource in self._post_write_hooks:
            await self.run_post_write_hook(write.stored)
        return result if write.converted is None else result.with_content(write.converted)

    def _renew_plan(self, write: Write) -> None:
        """Select the steps again, because a webhook or policy may have been added while the write waited."""
        if write.admit:
            plan = write.plan
            write.plan = self.planner.get_plan(write.request.resource_type, plan.operation, plan.subresource)
            write.may_suspend = write.may_suspend or write.plan.may_suspend

    async def _was_rejected_by_stale_cache(self, write: Write, error: errors.ApiError) -> bool:
        """Return whether another replica has changed the object, or created the namespace, that caused `error`."""
        if not self.store.is_optimistic:
            return False
        if write.current is None:
            namespace = write.request.namespace
            lacks_namespace = error.code == 404 and (error.details or {}).get("kind") == "namespaces"
            return lacks_namespace and await read_latest(self.store, NAMESPACES, namespace) is not None
        if isinstance(error, StoreUnavailableError):  # The write may have been stored.
            return False
        if write.plan.calls_webhooks:  # The object is likely to change during every call to a failing webhook.
            return False
        latest = await read_latest(self.store, write.current.group_resource, write.current.key)
        return latest is None or latest.revision != write.current.revision

    def _begin(self, request: WriteRequest, operation: str, subresource: str) -> Write:
        warnings: list[str] = []
        plan = self.planner.get_plan(request.resource_type, operation, subresource)
        context = self._build_context(request, warnings.extend, now="")  # Each attempt sets the time.
        return Write(request, plan, context, warnings)

    def _begin_create(self, request: WriteRequest, obj: JsonObject) -> Write:
        self.reject_if_computed(request.resource_type, "create")
        metadata = obj.setdefault("metadata", {})
        identity.ensure_namespace_matches(request, metadata)
        if request.name and "name" in metadata:
            check_name(metadata, request.name)
        write = self._begin(request, CREATE, request.subresource)
        write.body = obj
        write.set_name(metadata.get("name") or request.name)
        write.set_size(len(orjson.dumps(obj)))
        return write

    def _begin_update(self, request: WriteRequest, verb: str, view: SubresourceView | None = None) -> Write:
        self.reject_if_computed(request.resource_type, verb)
        write = self._begin(request, UPDATE, request.subresource if view is None else view.subresource)
        write.view = view
        # Even a small patch is expensive if the object is large.
        existing = self.store.get(request.resource_type.group_resource, request.key)
        is_large = existing is not None and existing.size >= LARGE_INPUT_BYTES
        write.set_size(request.size + existing.size if existing and is_large else request.size)
        return write

    def _warn_about_orphans(self, request: WriteRequest, options: DeleteOptions) -> None:
        warning = request.resource_type.strategy.orphan_warning
        if warning and not options.propagation_policy and not self.rules.cascade_by_default:
            request.warn([warning])

    async def update_without_strategy(
        self, request: WriteRequest, transform: TransformFunc, *, guarded: bool = False
    ) -> WriteResult:
        """Update an object without defaulting, admission or validation, for subresources such as binding and eviction.

        Args:
            transform: Takes a copy of the current object and returns the new one, or raises ApiError. It may set and
                remove the fields of `metadata`, `spec` and `status`, but their values are shared with the store.
            guarded: Take the same locks as a create, because the result depends on other objects.
        """
        resource_type = request.resource_type
        obj: JsonObject = {}

        def compute_update(current: StoredObject) -> JsonObject | RemoveMarker | None:
            nonlocal obj
            obj = transform({name: copy(value) for name, value in current.get_object().items()})
            self._committer.check_size(obj, current)
            if request.dry_run:
                return None
            return RemoveMarker() if current.deleting and is_finalized(resource_type, obj) else obj

        guard_keys = self.get_guard_keys(resource_type, request.namespace) if guarded else ()
        try:
            async with self.store.guard(*guard_keys):
                change = await self.store.update(resource_type.group_resource, request.key, compute_update)
        except KeyNotFoundError:
            raise identity.build_not_found_error(request) from None
        removed = change.changed and change.stored.deleting and is_finalized(resource_type, obj)
        self._committer.notify_changed(request, change, removed=removed)
        return WriteResult(None, obj) if request.dry_run else WriteResult(change.stored)

    async def recreate(self, request: WriteRequest, obj: JsonObject) -> StoredObject:
        """Delete a stored object and recreate it from `obj` with a new UID and creation timestamp.

        Admission is skipped, because the object has already been admitted.

        Raises:
            ApiError: 409 if the stored object is missing, is being deleted, or does not have the UID of `obj`.
        """
        new = {**obj, "metadata": {**obj["metadata"], "creationTimestamp": self.clock.now_rfc3339()}}

        def check(current: StoredObject) -> None:
            if current.deleting or current.uid != obj["metadata"]["uid"]:
                raise KeyNotFoundError(request.key)

        await self.store.wait_until_writable()
        try:
            return await self._committer.replace(request, new, check)
        except KeyNotFoundError:
            raise identity.build_conflict_error(request) from None

    async def admit(self, request: WriteRequest, operation: str, obj: JsonObject, body: ResourceType) -> JsonObject:
        """Run dynamic admission on a body that is not stored, such as a Binding, and return the mutated body.

        Args:
            operation: CREATE or CONNECT.
            obj: The request body without apiVersion and kind.
            body: The resource type of `obj`.
        """
        if not self.dynamic_admission.handles(request.resource_type, request.subresource, operation):
            return obj
        return await self.dynamic_admission.admit_body(request, operation, obj, body)

    def add_post_write_hook(self, group_resource: GroupResource, hook: PostWriteHook) -> None:
        """Call `hook` with each written or deleted object of a resource, once it is durable and before the response.

        Such hooks make further writes through this registry, so they cannot be arguments of its constructor.

        Raises:
            ValueError: The resource already has a hook.
        """
        if group_resource in self._post_write_hooks:
            raise ValueError(f"a post-write hook is already registered for {group_resource[1]}")
        self._post_write_hooks[group_resource] = hook

    async def run_post_write_hook(self, stored: StoredObject) -> None:
        hook = self._post_write_hooks.get(stored.group_resource)
        if hook is not None:
            await self.store.wait_until_durable(stored.revision)
            await hook(stored)

    def get_guard_keys(self, resource_type: ResourceType, namespace: str) -> Sequence[str]:
        """Return the keys under which replicas serialize the creates of a type (see `Store.guard`)."""
        hooks = self.planner.get_plan(resource_type, CREATE).hooks
        return self._committer.get_guard_keys(hooks, resource_type, namespace)

    def build_manager_info(self, request: WriteRequest) -> ManagerInfo:
        return ManagerInfo(request.resource_type, request.manager, request.subresource, self.clock.now_rfc3339())

    def build_write_context(self, request: WriteRequest) -> WriteContext:
        return self._build_context(request, request.warn, self.clock.now_rfc3339())

    def _build_context(self, request: WriteRequest, warn: Callable[[Sequence[str]], None], now: str) -> WriteContext:
        return WriteContext(
            resource_type=request.resource_type,
            namespace=request.namespace,
            name=request.name,
            now=now,
            cluster=self.lookup,
            dry_run=request.dry_run,
            user=request.user,
            subresource=request.subresource,
            authorizer=self.authorizer,
            warn=warn,
        )

    async def ensure_fresh(self, resource_type: ResourceType) -> str:
        """Refresh a computed resource before a read. Return the reason if it is still stale, otherwise ""."""
        return "" if self._computed is None else await self._computed.ensure_fresh(resource_type.group_resource)

    def list_events_since(self, group_resource: GroupResource, revision: int) -> Sequence[Event]:
        """Return the events that a watch from `revision` replays. Raise CompactedError if any may be missing."""
        if self._computed is not None:
            self._computed.check_replayable(group_resource, revision)
        events = self.store.list_events_since(group_resource, revision)
        self.store.check_history(revision, None if self.is_watched_in_etcd(group_resource) else group_resource)
        return events

    def is_watched_in_etcd(self, group_resource: GroupResource) -> bool:
        """Return whether a resource lacks the watch cache, which sends bookmarks and outlasts etcd's compactions."""
        return self._etcd_history and group_resource == EVENTS

    def check_listable(self, group_resource: GroupResource, revision: int) -> None:
        """Raise CompactedError if a list at exactly `revision` has expired."""
        self.store.check_history(revision, None if self._etcd_history else group_resource)

    async def wait_for_revision(self, revision: int | None) -> None:
        """Wait until the store has reached a resourceVersion, if one is given. Raise a 504 if it does not."""
        if revision is not None and not await self.store.wait_for_revision(revision):
            raise errors.resource_version_too_large(revision, self.store.revision)

    def reject_if_computed(self, resource_type: ResourceType, verb: str) -> None:
        """Raise a 405 for a write to a computed resource."""
        if resource_type.group_resource in self.computed_resources:
            reason = "they are computed from Services and Pods"
            raise errors.method_not_supported(resource_type.group, resource_type.plural, verb, reason)
