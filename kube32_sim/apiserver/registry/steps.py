"""Implement the individual steps of a write. The registry defines their order.

Every step is synchronous and sees the current cluster state. If a write was offloaded or had to wait for dynamic
admission, `readmit` repeats the state-dependent checks just before it is stored.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, Authorizer
from kube32_sim.apimachinery.leniency import run_validation
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apimachinery.validation.meta import drop_duplicate_owners, validate_metadata, validate_metadata_update
from kube32_sim.apiserver.admission import plugins
from kube32_sim.apiserver.admission.plugins import lifecycle
from kube32_sim.apiserver.registry.field_manager import FieldManager, ManagerInfo, preserve_timestamps
from kube32_sim.apiserver.registry.identity import check_name, check_update_preconditions, ensure_namespace_matches
from kube32_sim.apiserver.registry.interfaces import RegistryHooks, WriteRequest
from kube32_sim.options import format_flag_name

TransformFunc = Callable[[JsonObject], JsonObject]
"""Computes the new, decoded object from the stored one, or raises ApiError.

The result must not share any part with the stored object that defaulting or allocation could modify.
"""


@dataclass(slots=True)
class UpdateMode:
    """Options that select the steps of an update.

    Attributes:
        patch: The new object is computed from the stored one.
        managed: The object's managedFields are already updated.
        indirect: The client wrote another kind, such as a Scale, so built-in mutating admission does not apply.
        is_stale: See `Registry.patch`.
    """

    patch: bool
    managed: bool = False
    indirect: bool = False
    is_stale: Callable[[JsonObject], bool] | None = None


class WritePipeline:
    """The defaulting, built-in admission and validation steps for writes to stored resources.

    Steps may modify the object in place, and raise ApiError to reject the write. Warnings are either returned or passed
    to `WriteRequest.warn`.
    """

    def __init__(
        self,
        table: ResourceTable,
        clock: Clock,
        lookup: ObjectReader,
        config: plugins.AdmissionConfig,
        hooks: RegistryHooks,
        authorizer: Authorizer = ALWAYS_ALLOW,
    ) -> None:
        self._table = table
        self._clock = clock
        self._lookup = lookup
        self._config = config
        self._config_without_quota = replace(config, resource_quota=False)
        self._hooks = hooks
        self._authorizer = authorizer
        self.fields = FieldManager(table)
        self.check_capacity: Callable[[WriteRequest, JsonObject], None] | None = None

    def build_manager_info(self, request: WriteRequest) -> ManagerInfo:
        return ManagerInfo(request.resource_type, request.manager, request.subresource, self._clock.now_rfc3339())

    def build_write_context(self, request: WriteRequest) -> WriteContext:
        return WriteContext(
            request.resource_type,
            request.namespace,
            request.name,
            self._clock.now_rfc3339(),
            self._lookup,
            request.dry_run,
            request.user,
            request.subresource,
            self._authorizer,
            request.warn,
        )

    def build_invalid_error(self, request: WriteRequest, field_errors: Sequence[errors.FieldError]) -> errors.ApiError:
        """Build a 422 that names the storage group and kind, regardless of the requested version."""
        stored = self._table.get_by_group_resource(request.resource_type.group_resource)
        error = errors.invalid(stored.group, stored.kind, request.name, field_errors)
        if {entry.field for entry in field_errors} == {stored.strategy.message_only_field}:
            return errors.ApiError(error.code, error.reason, error.message)
        return error

    def begin_create(self, request: WriteRequest, obj: JsonObject, managed: bool) -> list[str]:
        """Apply defaults, set managedFields and run the built-in mutating plugins."""
        request.resource_type.strategy.set_defaults(obj)
        if warnings := drop_duplicate_owners(obj["metadata"]):
            request.warn(warnings)
        if not managed:
            _wipe_system_fields(obj["metadata"])  # The field manager must not record them.
            self.fields.create(self.build_manager_info(request), obj)
        return self.mutate_create(request, obj)

    def mutate_create(self, request: WriteRequest, obj: JsonObject) -> list[str]:
        return list(plugins.mutate("create", obj, None, self.build_write_context(request), self._config))

    def validate_create(self, request: WriteRequest, obj: JsonObject, defer_quota: bool) -> None:
        """Prepare and validate a new object that has a UID. `defer_quota` leaves the quota check to `readmit`."""
        resource_type, metadata, context = request.resource_type, obj["metadata"], self.build_write_context(request)
        _wipe_system_fields(metadata)
        metadata["creationTimestamp"] = context.now
        resource_type.strategy.prepare_create(obj, context)
        strategy = resource_type.strategy
        field_errors = run_validation(
            lambda: validate_metadata(metadata, resource_type) + strategy.validate(obj, context), resource_type.lenient
        )
        if field_errors:
            self._hooks.before_rejection(obj, None, context)
            if strategy.hides_metadata_errors(context):
                own_errors = [error for error in field_errors if not error.field.startswith("metadata.")]
                field_errors = own_errors or field_errors
            raise self.build_invalid_error(request, field_errors)
        try:
            plugins.validate("create", obj, None, context, self._config_without_quota if defer_quota else self._config)
        except errors.ApiError:
            request.warn(resource_type.strategy.get_warnings(obj, None, context))
            raise

    def complete_create(self, request: WriteRequest, obj: JsonObject, *, recheck_quota: bool) -> list[str]:
        """Run the final create steps that depend on cluster state, such as address allocation and binding."""
        context = self.build_write_context(request)
        if recheck_quota:
            plugins.check_quota(obj, None, context, self._config)
        request.resource_type.strategy.check_served(context)
        request.resource_type.strategy.canonicalize(obj)
        self._conform_to_current_type(request, obj)
        if self.check_capacity is not None:
            self.check_capacity(request, obj)
        self.check_size(obj)
        warnings = [*plugins.collect_warnings(obj, None, context, self._config)]
        warnings += request.resource_type.strategy.get_warnings(obj, None, context)
        warnings += self._hooks.before_create(request.resource_type, obj, context)
        return warnings

    def begin_update(self, request: WriteRequest, obj: JsonObject, old: JsonObject, mode: UpdateMode) -> list[str]:
        """Check an update's name and preconditions, then default and mutate the object as `begin_create` does."""
        metadata = obj.setdefault("metadata", {})
        if mode.patch:
            ensure_namespace_matches(request, metadata)
            check_name(metadata, request.name)
        check_update_preconditions(request, metadata, old["metadata"], mode.patch)
        if request.subresource == "status" and _is_status_only_update(obj, old):
            request.resource_type.strategy.set_status_defaults(obj)
        else:
            request.resource_type.strategy.set_defaults(obj)
        if warnings := drop_duplicate_owners(metadata):
            request.warn(warnings)
        if not mode.managed:
            self.fields.update(self.build_manager_info(request), obj, old)
        return [] if mode.indirect else self.mutate_update(request, obj, old)

    def mutate_update(self, request: WriteRequest, obj: JsonObject, old: JsonObject) -> list[str]:
        return list(plugins.mutate("update", obj, old, self.build_write_context(request), self._config))

    def validate_update(self, request: WriteRequest, obj: JsonObject, old: JsonObject, *, defer_quota: bool) -> None:
        strategy, context = request.resource_type.strategy, self.build_write_context(request)
        _preserve_system_fields(obj["metadata"], old["metadata"])
        if request.subresource == "status":
            strategy.prepare_status_update(obj, old, context)
            validate = strategy.validate_status_update
        else:
            status = obj.get("status")
            strategy.prepare_update(obj, old, context)
            if request.with_status:
                obj["status"] = status
            validate = strategy.validate_update
        metadata = obj["metadata"]
        field_errors = run_validation(lambda: validate(obj, old, context), request.resource_type.lenient)
        check = partial(validate_metadata_update, metadata, old["metadata"], request.resource_type, request.subresource)
        field_errors = run_validation(check, request.resource_type.lenient) + field_errors
        if field_errors:
            self._hooks.before_rejection(obj, old, context)
            raise self.build_invalid_error(request, field_errors)
        plugins.validate("update", obj, old, context, self._config_without_quota if defer_quota else self._config)

    def complete_update(self, request: WriteRequest, obj: JsonObject, old: JsonObject) -> list[str]:
        context = self.build_write_context(request)
        request.resource_type.strategy.canonicalize(obj)
        self._conform_to_current_type(request, obj)
        if self.check_capacity is not None:
            self.check_capacity(request, obj)
        self.check_size(obj, old)
        warnings = [*plugins.collect_warnings(obj, old, context, self._config)]
        warnings += request.resource_type.strategy.get_warnings(obj, old, context)
        warnings += self._hooks.before_update(request.resource_type, obj, old, context)
        preserve_timestamps(obj, old)
        return warnings

    def check_size(self, obj: JsonObject, old: JsonObject | None = None) -> None:
        """Raise a 413 if `obj` exceeds the size limit, unless it is no larger than its previous version `old`."""
        size, maximum = len(orjson.dumps(obj)), self._config.max_object_bytes
        if size > maximum and (old is None or size > len(orjson.dumps(old))):
            option = format_flag_name("max_object_bytes")
            reason = f"Request entity too large: the object is {size} bytes, but the limit is {maximum} ({option})"
            raise errors.request_entity_too_large(reason, option)

    def _conform_to_current_type(self, request: WriteRequest, obj: JsonObject) -> None:
        """Migrate a custom resource if its CRD has changed since the request started."""
        resource_type = request.resource_type
        if (
            resource_type.custom is None
            or self._table.get_by_path(resource_type.group, resource_type.version, resource_type.plural)
            is resource_type
        ):
            return
        current_type = self._table.get_by_group_resource(resource_type.group_resource)
        if current_type is not resource_type and current_type.custom is not None:
            migrated = current_type.custom.migrate(obj)
            obj.clear()
            obj.update(migrated)

    def readmit(self, request: WriteRequest, obj: JsonObject, old: JsonObject | None) -> None:
        """Repeat the built-in admission checks, since the cluster may have changed while the write was suspended."""
        context, verb = self.build_write_context(request), "create" if old is None else "update"
        lifecycle.check_namespace(verb, obj, context, required=self._config.require_namespace)
        plugins.validate(verb, obj, old, context, self._config)

    def admit_binding(self, request: WriteRequest, binding: JsonObject, pod: JsonObject) -> None:
        """Check the annotations that a Binding copies to its pod."""
        plugins.validate("update", binding, pod, self.build_write_context(request), self._config)

    def admit_deletion(self, request: WriteRequest, old: JsonObject) -> None:
        plugins.validate("delete", old, old, self.build_write_context(request), self._config)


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
