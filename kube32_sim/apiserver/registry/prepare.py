"""Prepare a write: compute, default, admit and validate the new object, without storing anything.

These steps may suspend, to call a webhook or to run in a worker thread, and other writes run in the meantime. `commit`
therefore repeats the checks that depend on other objects. The order of the steps is upstream's, and so is the order of
their errors and warnings. Every step raises ApiError to reject the write.
"""

from collections.abc import Callable

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.leniency import run_validation
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.validation.meta import (
    check_name,
    drop_duplicate_owners,
    validate_metadata,
    validate_metadata_update,
)
from kube32_sim.apis.conversion import run_with_conversions
from kube32_sim.apiserver.admission.request import CREATE, DELETE
from kube32_sim.apiserver.registry import identity
from kube32_sim.apiserver.registry.admission_loops import AdmissionLoopBreaker
from kube32_sim.apiserver.registry.deletion import check_preconditions
from kube32_sim.apiserver.registry.dynamic_admission import DynamicAdmission
from kube32_sim.apiserver.registry.field_manager import FieldManager, ManagerInfo, keep_mark_of_apply
from kube32_sim.apiserver.registry.interfaces import WriteRules
from kube32_sim.apiserver.registry.reader import read_latest
from kube32_sim.apiserver.registry.write import Write
from kube32_sim.storage.interface import KeyNotFoundError, Store


class Preparer:
    """The first half of every write."""

    def __init__(
        self,
        *,
        table: ResourceTable,
        store: Store,
        clock: Clock,
        ids: IdGenerator,
        fields: FieldManager,
        dynamic_admission: DynamicAdmission,
        rules: WriteRules,
    ) -> None:
        self._table = table
        self._store = store
        self._clock = clock
        self._ids = ids
        self._fields = fields
        self._dynamic_admission = dynamic_admission
        self._rules = rules
        self._loop_breaker = AdmissionLoopBreaker(store, clock)

    async def prepare(self, write: Write) -> None:
        """Set `write.obj` to the object to store. Raise KeyNotFoundError if there is no object to update or delete."""
        plan = write.plan
        if plan.operation != CREATE:
            await self._read_current(write)
        if plan.operation == DELETE:
            await self._admit_deletion(write)
            return

        await _run(self._build_object, write)
        if plan.has_dynamic_admission:
            admission = self._dynamic_admission.create_attempt(write)
            admitted = await admission.mutate()
            self._loop_breaker.check(write, admitted)
            write.obj = admitted
            write.context.now = self._clock.now_rfc3339()  # A webhook can take many seconds.
        if plan.operation == CREATE:
            self._assign_identity(write)

        await _run(self._validate, write)
        if plan.has_dynamic_admission:
            await admission.validate(write.request.name, write.obj)

        if plan.converter is not None:
            write.obj = await plan.converter.to_storage(write.obj)
            # Convert the response before the commit, so that a failure stores nothing.
            write.converted = await plan.converter.convert(write.obj)

    async def _read_current(self, write: Write) -> None:
        group_resource = write.request.resource_type.group_resource
        key = write.request.key
        current = self._store.get(group_resource, key)
        if current is None and self._store.is_optimistic:  # Another replica may just have created it.
            current = await read_latest(self._store, group_resource, key)
        if current is None:
            raise KeyNotFoundError(key)
        write.current = current
        write.old = current.get_object()
        if write.plan.converter is not None:
            write.old = await write.plan.converter.convert(write.old)

    def _build_object(self, write: Write) -> None:
        """Compute and default the new object, update its managedFields and run the built-in mutating plugins."""
        request = write.request
        old = write.old
        obj = write.obj = self._compute_object(write)
        for hook in write.plan.hooks:
            hook.prepare(write)
        metadata = obj.setdefault("metadata", {})
        if old is not None:
            is_patch = write.transform is not None
            if is_patch:  # A body is checked before the current object is read.
                identity.ensure_namespace_matches(request, metadata)
                check_name(metadata, request.name)
            identity.check_update_preconditions(request, metadata, old["metadata"], patch=is_patch, rules=self._rules)

        strategy = request.resource_type.strategy
        if old is not None and request.subresource == "status" and _is_status_only_update(obj, old):
            strategy.set_status_defaults(obj)
        else:
            strategy.set_defaults(obj)
        write.warnings += drop_duplicate_owners(metadata)

        # Ownership is computed before admission, so the fields that admission adds have no manager.
        if not write.managed:
            writer = ManagerInfo(request.resource_type, request.manager, request.subresource, write.context.now)
            if old is None:
                _wipe_system_fields(metadata)  # The field manager must not record them.
                self._fields.create(writer, obj)
            else:
                self._fields.update(writer, obj, old)
        if old is not None and self._rules.manages_from_first_apply:
            keep_mark_of_apply(obj, old)

        write.plan.plugins.mutate(obj, old, write.context)
        if old is None and write.plan.plugins.mutators:  # LimitRange defaults can make a small pod very large.
            write.set_size(len(orjson.dumps(obj)))

    def _compute_object(self, write: Write) -> JsonObject:
        if write.transform is not None:
            assert write.old is not None
            return write.transform(write.old)
        assert write.body is not None
        # The steps modify the object. Keep the body intact if they can run again, after a conflict or a conversion.
        can_conflict = write.old is not None and (write.may_suspend or self._store.is_optimistic)
        if can_conflict or write.plan.converter is not None:
            copy: JsonObject = orjson.loads(orjson.dumps(write.body))
            return copy
        return write.body

    def _assign_identity(self, write: Write) -> None:
        """Give a new object its name and UID. Mutating admission does not see the generated values."""
        metadata = write.obj.setdefault("metadata", {})
        if write.plan.has_dynamic_admission:  # It may have changed any field.
            identity.ensure_namespace_matches(write.request, metadata)
            metadata.pop("resourceVersion", None)
            write.set_name(metadata.get("name") or write.request.name)
        if not metadata.get("name") and metadata.get("generateName"):
            metadata["name"] = identity.generate_unique_name(write.request, write.obj, self._ids, self._store)
            write.set_name(metadata["name"])
        metadata["uid"] = self._ids.generate_uid()

    def _validate(self, write: Write) -> None:
        """Set the fields that the server controls, validate the object and run the built-in validating plugins."""
        obj = write.obj
        old = write.old
        field_errors = _validate_create(write) if old is None else _validate_update(write, old)
        if field_errors:
            for hook in write.plan.hooks:
                hook.reject(write)
            raise self._build_invalid_error(write, field_errors)
        write.warnings += write.request.resource_type.strategy.get_warnings(obj, old, write.context)
        write.plan.plugins.validate(obj, old, write.context)
        for collect_warnings in write.plan.plugins.policy_warnings:
            write.warnings += collect_warnings(obj, old, write.context)

    def _build_invalid_error(self, write: Write, field_errors: list[errors.FieldError]) -> errors.ApiError:
        """Build a 422 that names the storage group and kind, regardless of the requested version."""
        resource_type = write.request.resource_type
        if write.old is None and resource_type.strategy.hides_metadata_errors(write.context):
            own_errors = [error for error in field_errors if not error.field.startswith("metadata.")]
            field_errors = own_errors or field_errors
        stored = self._table.get_by_group_resource(resource_type.group_resource)
        error = errors.invalid(stored.group, stored.kind, write.request.name, field_errors)
        if {entry.field for entry in field_errors} == {stored.strategy.message_only_field}:
            return errors.ApiError(error.code, error.reason, error.message)
        return error

    async def _admit_deletion(self, write: Write) -> None:
        request = write.request
        old = write.old
        assert old is not None
        assert write.delete_options is not None
        check_preconditions(request.resource_type, request.name, old["metadata"], write.delete_options)
        write.plan.plugins.validate(old, old, write.context)
        if write.plan.has_dynamic_admission:
            admission = self._dynamic_admission.create_attempt(write)
            await admission.mutate()
            await admission.validate(request.name, None)
        write.obj = {}  # An earlier attempt may have set it.
        for hook in write.plan.hooks:
            hook.prepare_deletion(write)
        if write.plan.converter is not None:
            write.converted = old


async def _run(step: Callable[[Write], None], write: Write) -> None:
    """Run a synchronous step. If the write may suspend, the step may be repeated or moved to a worker thread."""
    if write.may_suspend:
        await run_with_conversions(step, write, size=write.size)
    else:
        step(write)


def _validate_create(write: Write) -> list[errors.FieldError]:
    resource_type = write.request.resource_type
    strategy = resource_type.strategy
    obj = write.obj
    metadata = obj["metadata"]
    _wipe_system_fields(metadata)
    metadata["creationTimestamp"] = write.context.now
    strategy.prepare_create(obj, write.context)
    return run_validation(
        lambda: validate_metadata(metadata, resource_type) + strategy.validate(obj, write.context),
        resource_type.lenient,
    )


def _validate_update(write: Write, old: JsonObject) -> list[errors.FieldError]:
    request = write.request
    resource_type = request.resource_type
    strategy = resource_type.strategy
    obj = write.obj
    _preserve_system_fields(obj["metadata"], old["metadata"])
    if request.subresource == "status":
        strategy.prepare_status_update(obj, old, write.context)
        validate = strategy.validate_status_update
    else:
        status = obj.get("status")
        strategy.prepare_update(obj, old, write.context)
        if request.with_status:
            obj["status"] = status
        validate = strategy.validate_update
    own_errors = run_validation(lambda: validate(obj, old, write.context), resource_type.lenient)
    metadata_errors = run_validation(
        lambda: validate_metadata_update(obj["metadata"], old["metadata"], resource_type, request.subresource),
        resource_type.lenient,
    )
    return metadata_errors + own_errors


def _wipe_system_fields(metadata: JsonObject) -> None:
    metadata.pop("deletionTimestamp", None)
    metadata.pop("deletionGracePeriodSeconds", None)
    metadata.pop("selfLink", None)


def _preserve_system_fields(metadata: JsonObject, old: JsonObject) -> None:
    """Copy the system-managed metadata fields from `old` into the metadata of an updated object.

    A changed uid or grace period, or a newly added deletionTimestamp, is left in place for validation to reject.
    """
    for name in ("generation", "selfLink", "creationTimestamp"):
        if name in old:
            metadata[name] = old[name]
        else:
            metadata.pop(name, None)
    if "deletionTimestamp" in old:
        metadata["deletionTimestamp"] = old["deletionTimestamp"]
    for name in ("uid", "deletionGracePeriodSeconds"):
        if name in old:
            metadata.setdefault(name, old[name])


def _is_status_only_update(obj: JsonObject, old: JsonObject) -> bool:
    """Return whether `obj` shares all top-level fields except metadata and status with `old`.

    Fields are compared by identity. Shared fields already have their defaults.
    """
    names = obj.keys() | old.keys()
    return all(obj.get(name) is old.get(name) for name in names if name not in ("metadata", "status"))
