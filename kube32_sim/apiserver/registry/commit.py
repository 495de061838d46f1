"""Commit a prepared write: check it against the current state of the cluster, store it and notify the observers.

In the memory and SQLite stores nothing here suspends, so a commit is atomic: two writes cannot claim the same quota,
address or node capacity. With etcd, `Store.guard` turns such a race into a TransactionConflictError.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import PODS, QUOTAS
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import CURRENT_CAUSE, Cause, attribute_writes_to, build_cause_ref
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.sim.annotations import Preemption, get_preemption, without_preemption
from kube32_sim.apiserver.admission.plugins import AdmissionConfig, quota
from kube32_sim.apiserver.admission.request import CREATE, DELETE
from kube32_sim.apiserver.registry import identity
from kube32_sim.apiserver.registry.deletion import (
    default_grace_period_on_board,
    ensure_deleted,
    is_finalized,
    plan_deletion,
)
from kube32_sim.apiserver.registry.field_manager import preserve_timestamps
from kube32_sim.apiserver.registry.interfaces import WriteObserver, WriteRequest, WriteResult, WriteRules
from kube32_sim.apiserver.registry.planner import Planner
from kube32_sim.apiserver.registry.reader import read_latest
from kube32_sim.apiserver.registry.requeuing import build_requeued_pod, is_step_of_preemption
from kube32_sim.apiserver.registry.write import KindHook, ObjectChangedError, Write
from kube32_sim.options import format_flag_name
from kube32_sim.storage.interface import (
    KeyExistsError,
    KeyNotFoundError,
    RemoveMarker,
    Store,
    StoreWriteResult,
    TransactionConflictError,
)
from kube32_sim.storage.objects import StoredObject


class Committer:
    """The second half of every write."""

    def __init__(
        self,
        *,
        store: Store,
        clock: Clock,
        ids: IdGenerator,
        planner: Planner,
        config: AdmissionConfig,
        observers: Sequence[WriteObserver],
        rules: WriteRules,
    ) -> None:
        self._store = store
        self._clock = clock
        self._ids = ids
        self._planner = planner
        self._config = config
        self._observers = observers
        self._rules = rules

    async def commit(self, write: Write) -> WriteResult:
        """Store a prepared write, and set `write.stored` unless it is a dry run.

        Raises:
            ObjectChangedError: The write must be prepared again.
            TransactionConflictError: The commit must be repeated.
            ApiError: The write is rejected.
        """
        if write.plan.operation == DELETE:
            return await self._commit_deletion(write)
        store = self._store
        request = write.request
        plan = write.plan
        guard_keys = self.get_guard_keys(plan.hooks, request.resource_type, request.namespace)
        async with store.guard(*guard_keys):
            if write.may_suspend:
                self._recheck(write)
            has_quotas = plan.plugins.enforces_quota and store.count_in_namespace(QUOTAS, request.namespace)
            try:
                if has_quotas:
                    self._check_quota(write)
                if write.current is None:
                    await self._check_creatable(write)
            except errors.ApiError:
                for hook in plan.hooks:
                    hook.reject(write)
                raise
            change = await self._store_object(write)

        for collect_warnings in plan.plugins.simulation_warnings:
            write.warnings += collect_warnings(write.obj, write.old, write.context)
        if change is None:
            return WriteResult(None, write.obj, created=True)
        if not request.dry_run:
            write.stored = change.stored
        if write.current is None:
            self.notify_created(request, plan.hooks, change.stored)
            result = WriteResult(change.stored, created=True)
        else:
            result = self._finish_update(write, write.current, change)
        if has_quotas and change.changed and not result.removed:
            await self.charge_quotas(request, change.stored, change.previous)
        return result

    async def _store_object(self, write: Write) -> StoreWriteResult | None:
        """Check the object's size, run the kind's hooks and store it. Return None for the dry run of a create."""
        request = write.request
        # After a conflict with another replica, the hooks must decide again, starting from the prepared object.
        prepared = orjson.dumps(write.obj) if self._store.is_optimistic else None
        request.resource_type.strategy.canonicalize(write.obj)
        self.check_size(write.obj, write.current)
        try:
            for hook in write.plan.hooks:
                await hook.commit(write)
            if write.current is not None:
                return await self._update(write, write.current)
            if request.dry_run:
                return None
            return await self._store.create(request.resource_type.group_resource, request.key, write.obj)
        except (KeyExistsError, TransactionConflictError) as error:
            for hook in write.plan.hooks:
                hook.abort(write)
            if isinstance(error, KeyExistsError):
                raise identity.build_already_exists_error(request, write.obj, self._store) from None
            if prepared is not None:
                write.obj = orjson.loads(prepared)
            raise

    def get_guard_keys(self, hooks: Sequence[KindHook], resource_type: ResourceType, namespace: str) -> list[str]:
        """Return the keys of the state that a write shares with other replicas (see `Store.guard`)."""
        if not self._store.is_optimistic:
            return []
        keys = [hook.guard_key for hook in hooks if hook.guard_key]
        if resource_type.namespaced and self._store.count_in_namespace(QUOTAS, namespace):
            keys.append(f"resourcequotas/{namespace}")
        return keys

    def _recheck(self, write: Write) -> None:
        """Repeat the checks that read other objects, because other writes ran while this one was suspended."""
        request = write.request
        if write.current is not None:
            write.check_unchanged(self._store.get(request.resource_type.group_resource, request.key))
        write.context.now = self._clock.now_rfc3339()
        write.plan.plugins.recheck(write.obj, write.old, write.context)
        if write.is_stale is not None and write.current is not None and write.is_stale(write.current.get_object()):
            raise ObjectChangedError

    def _check_quota(self, write: Write) -> None:
        config = self._config
        quota.check(
            write.obj,
            write.old,
            write.context,
            by_status=config.quota_by_status,
            recount=config.quota_recount,
            counts_units=config.counts_board_hardware,
        )

    async def _check_creatable(self, write: Write) -> None:
        request = write.request
        group_resource = request.resource_type.group_resource
        identity.ensure_no_resource_version(request, write.obj["metadata"])
        # The store also rejects a duplicate, but only after the hooks have allocated for it, and not in a dry run.
        is_cached = self._store.get(group_resource, request.key) is not None
        if is_cached and await read_latest(self._store, group_resource, request.key) is not None:
            raise identity.build_already_exists_error(request, write.obj, self._store)
        request.resource_type.strategy.check_served(write.context)

    def check_size(self, obj: JsonObject, current: StoredObject | None) -> None:
        """Raise a 413 if `obj` exceeds the size limit, unless it is no larger than the object that it replaces."""
        size = len(orjson.dumps(obj))
        maximum = self._config.max_object_bytes
        if size > maximum and (current is None or size > len(orjson.dumps(current.get_object()))):
            option = format_flag_name("max_object_bytes")
            reason = f"Request entity too large: the object is {size} bytes, but the limit is {maximum} ({option})"
            raise errors.request_entity_too_large(reason, option)

    async def _update(self, write: Write, current: StoredObject) -> StoreWriteResult:
        request = write.request
        preserve_timestamps(write.obj, current.get_object())
        replacement: JsonObject | RemoveMarker | None = write.obj
        if request.dry_run:
            replacement = None
        elif current.deleting and is_finalized(request.resource_type, write.obj):
            replacement = RemoveMarker()
        # The scheduler relies on seeing every status report, even one that changes nothing.
        is_status_write = request.subresource == "status" or request.with_status
        force = self._rules.force_status_writes and is_status_write and request.resource_type.strategy.status_is_report
        return await self._compare_and_swap(write, replacement, force=force)

    async def _compare_and_swap(
        self, write: Write, replacement: JsonObject | RemoveMarker | None, *, force: bool = False
    ) -> StoreWriteResult:
        """Replace `write.current` in the store, or raise TransactionConflictError. None only confirms the object."""
        is_first_try = True

        def swap(latest: StoredObject) -> JsonObject | RemoveMarker | None:
            nonlocal is_first_try
            write.check_unchanged(latest)
            if not is_first_try:  # Another replica wrote under the same guard, so quota and hooks must run again.
                raise TransactionConflictError
            is_first_try = False
            return replacement

        request = write.request
        try:
            return await self._store.update(request.resource_type.group_resource, request.key, swap, force=force)
        except KeyNotFoundError:
            raise ObjectChangedError from None

    def _finish_update(self, write: Write, previous: StoredObject, change: StoreWriteResult) -> WriteResult:
        request = write.request
        removed = previous.deleting and is_finalized(request.resource_type, write.obj)
        self.notify_changed(request, change, removed=removed)
        if request.dry_run or removed:  # The response shows the update, although it was never stored.
            write.obj["metadata"]["resourceVersion"] = str(previous.revision)
            return WriteResult(None, write.obj, removed=removed)
        return WriteResult(change.stored)

    async def _commit_deletion(self, write: Write) -> WriteResult:
        request = write.request
        resource_type = request.resource_type
        assert write.current is not None
        assert write.delete_options is not None
        if write.may_suspend:  # A snapshot load may have started during admission.
            await self._store.wait_until_writable()
        old = write.obj or write.current.get_object()
        finalize = resource_type.group_resource not in self._rules.without_finalizers
        options = write.delete_options
        if resource_type.group_resource == PODS and self._rules.board_grace_period is not None:
            options = default_grace_period_on_board(options, old, self._store, self._rules.board_grace_period)
        obj, removed = plan_deletion(
            resource_type,
            old,
            options,
            self._clock.now(),
            finalize=finalize,
            ignores_repeat=self._rules.ignores_repeated_deletions,
        )
        may_be_victim = self._rules.requeues_victims and resource_type.group_resource == PODS
        if may_be_victim and (preemption := get_preemption(old)):
            if not is_step_of_preemption(write, old, self._store):
                obj = without_preemption(obj)
            elif obj["metadata"].get("deletionGracePeriodSeconds") == 0 and not request.dry_run:
                await self._requeue(write, old, preemption)
                return WriteResult(None, obj, removed=True)
        is_immediate = removed and obj is old
        replacement: JsonObject | RemoveMarker = RemoveMarker() if is_immediate else obj
        change = await self._compare_and_swap(write, None if request.dry_run else replacement)
        self.notify_changed(request, change, removed=removed)
        if request.dry_run:
            return WriteResult(None, obj, removed=removed)
        write.stored = change.stored
        if removed and not is_immediate:  # As in upstream, watchers first see the object marked for deletion.
            write.stored = await ensure_deleted(self._store, change.stored)
        return WriteResult(write.stored, removed=removed)

    async def _requeue(self, write: Write, victim: JsonObject, preemption: Preemption) -> None:
        """Replace a victim that has stopped with a pending pod. Its finalizers pass to that pod."""
        text = f"the pod was queued again after {preemption.preemptor} preempted it, because it has no controller"
        cause = Cause("default-scheduler", "Requeued", text, build_cause_ref("Pod", victim))
        try:
            await self.replace(write.request, build_requeued_pod(victim), write.check_unchanged, cause=cause)
        except KeyNotFoundError:
            raise ObjectChangedError from None

    async def replace(
        self,
        request: WriteRequest,
        obj: JsonObject,
        check: Callable[[StoredObject], None],
        *,
        cause: Cause | None = None,
    ) -> StoredObject:
        """Delete an object and create `obj` with a new UID in one write, unless `check` raises for the stored one.

        `cause` explains the creation, if that has another reason than the deletion. Raise KeyNotFoundError if the
        object is missing.
        """
        new = orjson.loads(orjson.dumps(obj))
        del new["metadata"]["resourceVersion"]
        new["metadata"]["uid"] = self._ids.generate_uid()
        change = await self._store.replace(request.resource_type.group_resource, request.key, check, new)
        assert change.previous is not None
        last_state = change.previous.with_revision(change.stored.revision)
        self.notify_changed(request, StoreWriteResult(last_state, change.previous, True), removed=True)
        plan = self._planner.get_plan(request.resource_type, CREATE)
        with attribute_writes_to(cause or CURRENT_CAUSE.get()):
            self.notify_created(request, plan.hooks, change.stored)
        if plan.plugins.enforces_quota:
            await self.charge_quotas(request, change.stored, None)
        return change.stored

    def notify_created(self, request: WriteRequest, hooks: Sequence[KindHook], stored: StoredObject) -> None:
        for observer in self._observers:
            observer.after_create(request, stored)
        for hook in hooks:
            hook.after_create(stored)

    def notify_changed(self, request: WriteRequest, change: StoreWriteResult, *, removed: bool) -> None:
        for observer in self._observers:
            observer.after_change(request, change, removed=removed)

    async def charge_quotas(self, request: WriteRequest, stored: StoredObject, previous: StoredObject | None) -> None:
        """Add a write's increase in usage to the status of its namespace's quotas, if admission reads that status."""
        if not self._config.quota_by_status:
            return
        obj = stored.get_object()
        old = None if previous is None else previous.get_object()
        if old is not None and not quota.is_charged_update(stored.group_resource, request.subresource, obj, old):
            return

        def add_usage(current: StoredObject) -> JsonObject | None:
            status = quota.add_usage(current.get_object(), stored.group_resource, obj, old)
            return None if status is None else {**current.copy(), "status": status}

        for resource_quota in self._store.list(QUOTAS, stored.namespace):
            with suppress(KeyNotFoundError):
                await self._store.update(QUOTAS, resource_quota.key, add_usage)
