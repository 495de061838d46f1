"""What a write goes through before it is stored, one function a step; the order of the steps is the registry's.

All of them are plain functions: they look at the cluster as it is at that moment.  An object that had to wait between
two steps (`dynamic_admission`) is looked at once more (`readmit`) in the moment in which it is stored.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, Authorizer
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.strategy import ObjectReader, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.validation.meta import validate_metadata, validate_metadata_update
from kube32_sim.apiserver.admission import plugins
from kube32_sim.apiserver.admission.plugins import lifecycle
from kube32_sim.apiserver.registry.field_manager import FieldManager, ManagerInfo, preserve_timestamps
from kube32_sim.apiserver.registry.identity import check_name, check_update_preconditions, ensure_namespace_matches
from kube32_sim.apiserver.registry.interfaces import RegistryHooks, WriteRequest
from kube32_sim.options import flag_name

TransformFunc = Callable[[JsonObject], JsonObject]
"""(the current object) -> the object wanted, decoded; raises ApiError.

The current object is the stored one: what is answered shares nothing with it that defaults and allocation may change.
"""


@dataclass(frozen=True, slots=True)
class UpdateMode:
    """How an update is meant: as a patch of what there is, and with managedFields that are what they should be."""

    patch: bool
    managed: bool = False


class WritePipeline:
    """Of all types, in one cluster.  Warnings are answered, refusals raised as ApiError."""

    def __init__(
        self,
        table: ResourceTable,
        clock: Clock,
        ids: IdGenerator,
        lookup: ObjectReader,
        config: plugins.AdmissionConfig,
        hooks: RegistryHooks,
        authorizer: Authorizer = ALWAYS_ALLOW,
    ) -> None:
        self._table = table
        self._clock = clock
        self._ids = ids
        self._lookup = lookup
        self._config = config
        self._before_quota = replace(config, resource_quota=False)
        self._hooks = hooks
        self._authorizer = authorizer
        self.fields = FieldManager(table)

    def manager_info(self, request: WriteRequest) -> ManagerInfo:
        return ManagerInfo(request.resource_type, request.manager, request.subresource, self._clock.timestamp())

    def context(self, request: WriteRequest) -> WriteContext:
        return WriteContext(
            request.resource_type,
            request.namespace,
            request.name,
            self._clock.timestamp(),
            self._lookup,
            request.dry_run,
            request.user,
            request.subresource,
            self._authorizer,
        )

    def invalid(self, request: WriteRequest, failures: Sequence[errors.FieldError]) -> errors.ApiError:
        """Named by the type objects are stored as, whichever version was asked for."""
        stored = self._table.by_group_resource(request.resource_type.group_resource)
        return errors.invalid(stored.group, stored.kind, request.name, failures)

    # a new object

    def begin_create(self, request: WriteRequest, obj: JsonObject, *, managed: bool) -> list[str]:
        """Defaults, managedFields, built-in mutators; answers warnings, as all steps do."""
        request.resource_type.strategy.default(obj)
        if not managed:
            _wipe_system_fields(obj["metadata"])  # The field manager must not record them.
            self.fields.create(self.manager_info(request), obj)
        return self.mutate_create(request, obj)

    def mutate_create(self, request: WriteRequest, obj: JsonObject) -> list[str]:
        return list(plugins.mutate("create", obj, None, self.context(request), self._config))

    def validate_create(self, request: WriteRequest, obj: JsonObject, *, more: bool) -> None:
        """Prepare and validate.  more: others will be asked before the quotas are."""
        resource_type, metadata, context = request.resource_type, obj["metadata"], self.context(request)
        _wipe_system_fields(metadata)
        metadata["uid"] = self._ids.uid()
        metadata["creationTimestamp"] = context.now
        resource_type.strategy.prepare_create(obj, context)
        strategy = resource_type.strategy
        failures = errors.collect_field_errors(
            lambda: validate_metadata(metadata, resource_type) + strategy.validate(obj, context)
        )
        if failures:
            raise self.invalid(request, failures)
        plugins.validate("create", obj, None, context, self._before_quota if more else self._config)

    def complete_create(self, request: WriteRequest, obj: JsonObject, *, anew: bool) -> list[str]:
        """What follows from the cluster in this moment: addresses, a node.  anew: a quota may be used up by now."""
        context = self.context(request)
        if anew:
            plugins.check_quota(obj, None, context, self._config)
        request.resource_type.strategy.check_served(context)
        request.resource_type.strategy.canonicalize(obj)
        self._conform_to_current_type(request, obj)
        self.check_size(obj)
        warnings = [*plugins.collect_warnings(obj, None, context, self._config)]
        warnings += request.resource_type.strategy.warnings(obj, None, context)
        warnings += self._hooks.before_create(request.resource_type, obj, context)
        return warnings

    # a new state of an object

    def begin_update(self, request: WriteRequest, obj: JsonObject, old: JsonObject, update: UpdateMode) -> list[str]:
        """Whether this is the object, and the state of it, that is meant; then as `begin`."""
        metadata = obj.setdefault("metadata", {})
        if update.patch:
            ensure_namespace_matches(request, metadata)
            check_name(metadata, request.name)
        check_update_preconditions(request, metadata, old["metadata"], update.patch)
        if request.subresource != "status" or not _is_status_only_update(obj, old):
            request.resource_type.strategy.default(obj)
        if not update.managed:
            self.fields.update(self.manager_info(request), obj, old)
        return self.mutate_update(request, obj, old)

    def mutate_update(self, request: WriteRequest, obj: JsonObject, old: JsonObject) -> list[str]:
        return list(plugins.mutate("update", obj, old, self.context(request), self._config))

    def validate_update(
        self, request: WriteRequest, obj: JsonObject, old: JsonObject, update: UpdateMode, *, more: bool
    ) -> None:
        strategy, context = request.resource_type.strategy, self.context(request)
        if update.managed:
            preserve_timestamps(obj, old)
        _preserve_system_fields(obj["metadata"], old["metadata"])
        if request.subresource == "status":
            strategy.prepare_status_update(obj, old, context)
            validate = strategy.validate_status_update
        else:
            strategy.prepare_update(obj, old, context)
            validate = strategy.validate_update
        metadata = obj["metadata"]
        failures = errors.collect_field_errors(lambda: validate(obj, old, context))
        check = partial(validate_metadata_update, metadata, old["metadata"], request.resource_type, request.subresource)
        failures = errors.collect_field_errors(check) + failures
        if failures:
            raise self.invalid(request, failures)
        plugins.validate("update", obj, old, context, self._before_quota if more else self._config)

    def complete_update(self, request: WriteRequest, obj: JsonObject, old: JsonObject) -> list[str]:
        context = self.context(request)
        request.resource_type.strategy.canonicalize(obj)
        self._conform_to_current_type(request, obj)
        self.check_size(obj, old)
        warnings = [*plugins.collect_warnings(obj, old, context, self._config)]
        warnings += request.resource_type.strategy.warnings(obj, old, context)
        warnings += self._hooks.before_update(request.resource_type, obj, old, context)
        return warnings

    def check_size(self, obj: JsonObject, old: JsonObject | None = None) -> None:
        """413 for an object that no etcd would take, unless it is one by now that only gets smaller."""
        size, maximum = len(orjson.dumps(obj)), self._config.max_object_bytes
        if size > maximum and (old is None or size > len(orjson.dumps(old))):
            option = flag_name("max_object_bytes")
            reason = f"Request entity too large: the object has {size} bytes, limit is {maximum} ({option})"
            raise errors.too_large(reason, option)

    def _conform_to_current_type(self, request: WriteRequest, obj: JsonObject) -> None:
        """A custom type may be another one by now than when the request began: the object takes its form."""
        resource_type = request.resource_type
        if (
            resource_type.custom is None
            or self._table.by_path(resource_type.group, resource_type.version, resource_type.plural) is resource_type
        ):
            return
        now = self._table.by_group_resource(resource_type.group_resource)
        if now is not resource_type and now.custom is not None:
            made = now.custom.migrate(obj)
            obj.clear()
            obj.update(made)

    # what had to wait, and what goes

    def readmit(self, request: WriteRequest, obj: JsonObject, old: JsonObject | None) -> None:
        """What the cluster allowed before others were asked, it may not allow any more."""
        context, verb = self.context(request), "create" if old is None else "update"
        lifecycle.check_namespace(verb, obj, context)
        plugins.validate(verb, obj, old, context, self._config)

    def admit_deletion(self, request: WriteRequest, old: JsonObject) -> None:
        plugins.validate("delete", old, old, self.context(request), self._config)


def _wipe_system_fields(metadata: JsonObject) -> None:
    for name in ("deletionTimestamp", "deletionGracePeriodSeconds", "selfLink"):
        metadata.pop(name, None)


def _preserve_system_fields(metadata: JsonObject, old: JsonObject) -> None:
    """Restore system-owned metadata that an update cannot overwrite or omit.

    Validation rejects the remaining changes: a different uid or grace period, and a first deletionTimestamp.
    """
    for name in ("generation", "selfLink", "creationTimestamp"):
        if name not in old:
            metadata.pop(name, None)
    for name in ("generation", "selfLink", "creationTimestamp", "deletionTimestamp"):
        if name in old:
            metadata[name] = old[name]
    for name in ("uid", "deletionGracePeriodSeconds"):
        if name in old:
            metadata.setdefault(name, old[name])


def _is_status_only_update(obj: JsonObject, old: JsonObject) -> bool:
    """Whether everything but metadata and status is the old object's, which has its defaults."""
    rest = obj.keys() | old.keys()
    return all(obj.get(name) is old.get(name) for name in rest if name not in ("metadata", "status"))
