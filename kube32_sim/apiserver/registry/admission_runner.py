"""Writes that webhooks and policies are asked about before they are stored.

They may take long, and meanwhile everything else goes on.  So what they were asked about is `AdmissionResult` for one
revision of the object only; if there is another when it is to be stored, the write begins anew (as upstream's).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.request import CREATE, DELETE, UPDATE
from kube32_sim.apiserver.registry.deletion import check_preconditions
from kube32_sim.apiserver.registry.dynamic_admission import (
    AdmissionAttempt,
    DynamicAdmission,
    SubresourceView,
    encode_delete_options,
    encode_write_options,
)
from kube32_sim.apiserver.registry.identity import ensure_namespace_matches
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.steps import TransformFunc, UpdateMode, WritePipeline
from kube32_sim.storage.interface import KeyNotFoundError, Store
from kube32_sim.storage.objects import StoredObject

MAX_ATTEMPTS = 100
"""How often a write begins anew because its object has changed meanwhile; then it is a conflict."""


class ObjectChangedError(Exception):
    """The object is no longer in the state that everybody was asked about."""


@dataclass(frozen=True, slots=True)
class AdmissionResult:
    """What was asked about.  obj: what the object is to become; None: it is to go."""

    obj: JsonObject
    old: JsonObject
    revision: int
    warnings: Sequence[str]
    deletion: bool = False

    def check(self, request: WriteRequest, current: StoredObject, steps: WritePipeline) -> None:
        """To be called in the moment of storing; raises Moved, and ApiError where it is not allowed any more."""
        if current.revision != self.revision:
            raise ObjectChangedError
        if not self.deletion:
            steps.readmit(request, self.obj, self.old)


class DynamicAdmissionRunner:
    """One method a kind of write: what all who are asked make of it."""

    def __init__(self, store: Store, steps: WritePipeline, dynamic: DynamicAdmission) -> None:
        self._store = store
        self._pipeline = steps
        self._dynamic = dynamic

    async def mutate_create(self, request: WriteRequest, obj: JsonObject) -> tuple[AdmissionAttempt, Sequence[str]]:
        """The stage of a new object after all have changed it who want to, and warnings."""
        stage = self._dynamic.create_attempt(
            request, CREATE, obj, None, encode_write_options("CreateOptions", request.options)
        )
        return stage, await stage.mutate(partial(self._pipeline.mutate_create, request))

    async def admit_update(
        self, request: WriteRequest, change: TransformFunc, update: UpdateMode, view: SubresourceView | None
    ) -> AdmissionResult:
        """What becomes of the object as it is now.  Raises KeyNotFoundError, ApiError."""
        seen, steps = self._current(request), self._pipeline
        old = seen.object()
        obj = change(old) if update.patch else orjson.loads(orjson.dumps(change({})))  # it may be asked for again
        warnings = steps.begin_update(request, obj, old, update)
        options = encode_write_options("PatchOptions" if update.patch else "UpdateOptions", request.options)
        stage = self._dynamic.create_attempt(request, UPDATE, obj, old, options, through=view)
        warnings += await stage.mutate(lambda changed: steps.mutate_update(request, changed, old))
        steps.validate_update(request, stage.obj, old, update, more=True)
        warnings += await stage.validate(request.name, stage.obj)
        return AdmissionResult(stage.obj, old, seen.revision, warnings)

    async def admit_delete(self, request: WriteRequest, options: DeleteOptions) -> AdmissionResult:
        """Raises KeyNotFoundError, ApiError."""
        seen = self._current(request)
        old = seen.object()
        check_preconditions(request.resource_type, request.name, old["metadata"], options)
        self._pipeline.admit_deletion(request, old)
        request = request._replace(dry_run=options.dry_run)
        stage = self._dynamic.create_attempt(request, DELETE, None, old, encode_delete_options(options))
        warnings = [*await stage.mutate(), *await stage.validate(request.name, None)]
        return AdmissionResult({}, old, seen.revision, warnings, deletion=True)

    async def admit_post(
        self, request: WriteRequest, operation: str, obj: JsonObject, body: ResourceType
    ) -> JsonObject:
        """What becomes of a body that is not stored."""
        options = encode_write_options("CreateOptions", request.options) if operation == CREATE else None
        stage = self._dynamic.create_attempt(request, operation, obj, None, options, body=body)
        await stage.mutate()
        await stage.validate(request.name, stage.obj)
        return stage.obj

    def _current(self, request: WriteRequest) -> StoredObject:
        seen = self._store.get(request.resource_type.group_resource, request.key)
        if seen is None:
            raise KeyNotFoundError(request.key)
        return seen


async def retry_on_conflict(request: WriteRequest, write: Callable[[], Awaitable[StoredObject]]) -> StoredObject:
    """What `write` answers, as soon as it does not raise Moved; ApiError 409 where that is too often."""
    for _ in range(MAX_ATTEMPTS):
        try:
            return await write()
        except ObjectChangedError:
            continue
    raise errors.conflict(
        request.resource_type.group, request.resource_type.plural, request.name, errors.OPTIMISTIC_LOCK_MSG
    )


def adopt_mutated_name(request: WriteRequest, obj: JsonObject) -> WriteRequest:
    """Others may have given a new object its name, but no other namespace and no revision."""
    metadata = obj.setdefault("metadata", {})
    ensure_namespace_matches(request, metadata)
    metadata.pop("resourceVersion", None)
    return request._replace(name=metadata.get("name", "") or request.name)
