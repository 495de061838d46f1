"""Run admission webhooks and policies before a write is stored.

Other writes continue while webhooks are called or steps are offloaded, so a result is valid for only one revision of
the object. If the object changes in the meantime, the write is retried, as in upstream.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from functools import partial
from weakref import WeakValueDictionary

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import run_step
from kube32_sim.apis.conversion import run_with_conversions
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

MAX_ATTEMPTS = 100  # after this many concurrent changes, the write fails with a conflict


class ObjectChangedError(Exception):
    """The object changed while admission was running."""


@dataclass(frozen=True, slots=True)
class AdmissionResult:
    """The outcome of admission for one revision of an object.

    Attributes:
        obj: The object to store. Empty for a deletion.
        converted: The object in the requested version, if its CRD has a conversion webhook.
    """

    obj: JsonObject
    old: JsonObject
    revision: int
    warnings: Sequence[str]
    deletion: bool = False
    converted: JsonObject | None = None

    def check(self, request: WriteRequest, current: StoredObject, pipeline: WritePipeline) -> None:
        """Verify the result just before it is stored.

        Raises:
            ObjectChangedError: The object has a different revision.
            ApiError: The write is no longer allowed.
        """
        if current.revision != self.revision:
            raise ObjectChangedError
        if not self.deletion:
            pipeline.readmit(request, self.obj, self.old)


class DynamicAdmissionRunner:
    """Runner for the dynamic admission steps of each type of write."""

    def __init__(self, store: Store, pipeline: WritePipeline, dynamic: DynamicAdmission) -> None:
        self._store = store
        self._pipeline = pipeline
        self._dynamic = dynamic

    async def mutate_create(self, request: WriteRequest, obj: JsonObject) -> tuple[AdmissionAttempt, Sequence[str]]:
        """Run mutating admission on a new object. Return the attempt, still to be validated, and the warnings."""
        attempt = self._dynamic.create_attempt(
            request, CREATE, obj, None, encode_write_options("CreateOptions", request.options)
        )
        return attempt, await attempt.mutate(partial(self._pipeline.mutate_create, request))

    async def admit_update(
        self, request: WriteRequest, transform: TransformFunc, update: UpdateMode, view: SubresourceView | None
    ) -> AdmissionResult:
        """Compute and admit an update of the current object. Raise KeyNotFoundError or ApiError on failure."""
        current, pipeline = self._get_current(request), self._pipeline
        converter = request.resource_type.converter
        old = current.get_object() if converter is None else await converter.convert(current.get_object())

        def begin() -> tuple[JsonObject, list[str]]:
            obj = transform(old) if update.patch else orjson.loads(orjson.dumps(transform({})))  # copied for retries
            return obj, pipeline.begin_update(request, obj, old, update)

        obj, warnings = await run_with_conversions(begin, size=request.size)
        attempt = None
        if self._dynamic.is_active:
            options = encode_write_options("PatchOptions" if update.patch else "UpdateOptions", request.options)
            attempt = self._dynamic.create_attempt(request, UPDATE, obj, old, options, view=view)
            warnings += await attempt.mutate(lambda changed: pipeline.mutate_update(request, changed, old))
            obj = attempt.obj
        await run_step(partial(pipeline.validate_update, defer_quota=True), request, obj, old, size=request.size)
        if attempt is not None:
            warnings += await attempt.validate(request.name, obj)
        if converter is None:
            return AdmissionResult(obj, old, current.revision, warnings)
        obj = await converter.to_storage(obj)
        return AdmissionResult(obj, old, current.revision, warnings, converted=await converter.convert(obj))

    async def admit_delete(self, request: WriteRequest, options: DeleteOptions) -> AdmissionResult:
        """Admit the deletion of the current object. Raise KeyNotFoundError or ApiError on failure."""
        current = self._get_current(request)
        converter = request.resource_type.converter
        converted = None if converter is None else await converter.convert(current.get_object())
        old = converted or current.get_object()
        check_preconditions(request.resource_type, request.name, old["metadata"], options)
        self._pipeline.admit_deletion(request, old)
        request = request._replace(dry_run=options.dry_run)
        attempt = self._dynamic.create_attempt(request, DELETE, None, old, encode_delete_options(options))
        warnings = [*await attempt.mutate(), *await attempt.validate(request.name, None)]
        return AdmissionResult({}, old, current.revision, warnings, deletion=True, converted=converted)

    async def admit_post(
        self, request: WriteRequest, operation: str, obj: JsonObject, body: ResourceType
    ) -> JsonObject:
        """Admit a request body that is not stored, such as a Binding, and return it after mutation."""
        options = encode_write_options("CreateOptions", request.options) if operation == CREATE else None
        attempt = self._dynamic.create_attempt(request, operation, obj, None, options, body=body)
        request.warn(await attempt.mutate())
        request.warn(await attempt.validate(request.name, attempt.obj))
        return attempt.obj

    def _get_current(self, request: WriteRequest) -> StoredObject:
        current = self._store.get(request.resource_type.group_resource, request.key)
        if current is None:
            raise KeyNotFoundError(request.key)
        return current


async def retry_on_conflict(request: WriteRequest, write: Callable[[], Awaitable[StoredObject]]) -> StoredObject:
    """Call `write` and return its result, retrying whenever it raises ObjectChangedError.

    Raise a 409 ApiError if all MAX_ATTEMPTS calls raise that error.
    """
    for _ in range(MAX_ATTEMPTS):
        try:
            return await write()
        except ObjectChangedError:
            continue
    raise errors.conflict(
        request.resource_type.group, request.resource_type.plural, request.name, errors.OPTIMISTIC_LOCK_MSG
    )


class UpdateQueue:
    """Per-object queues for updates that may be offloaded, which would otherwise invalidate each other's work.

    Attributes:
        contended: UIDs of the objects whose running update had to be retried. Cheap updates of these objects must also
            use the queue, or they could make the running update conflict on every attempt.
    """

    def __init__(self) -> None:
        self.contended: set[str] = set()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def run(self, uid: str, request: WriteRequest, write: Callable[[], Awaitable[StoredObject]]) -> StoredObject:
        """Wait for the earlier queued updates of an object, then call `write` and retry if the object changes."""
        async with self._locks.setdefault(uid, asyncio.Lock()):
            try:
                return await write()
            except ObjectChangedError:
                self.contended.add(uid)
                return await retry_on_conflict(request, write)
            finally:
                self.contended.discard(uid)


def adopt_mutated_name(request: WriteRequest, obj: JsonObject) -> WriteRequest:
    """Return the request, updated with the object's name after mutating admission.

    Also check that the object's namespace still matches the request, and remove its resourceVersion.
    """
    metadata = obj.setdefault("metadata", {})
    ensure_namespace_matches(request, metadata)
    metadata.pop("resourceVersion", None)
    return request._replace(name=metadata.get("name", "") or request.name)
