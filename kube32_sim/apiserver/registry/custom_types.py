"""Register and remove custom resource types as CRDs are written, and finish interrupted CRD operations.

After every CRD write, the controller checks the names for conflicts, updates the status,
registers the resource types and creates an APIService for each version. A type is therefore served by the time the
create request returns. A deleted CRD is removed after the last of its custom resources.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from contextvars import ContextVar
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.errors import ignore_api_error
from kube32_sim.apimachinery.group_resources import API_SERVICES, CRDS
from kube32_sim.apimachinery.meta import is_condition_true
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.apis.apiextensions.blocked_webhooks import is_webhook_blocked
from kube32_sim.apis.apiextensions.naming import FINALIZER, UsedNames, build_terminating_status, compute_status
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.storage.interface import Store, StoreUnavailableError
from kube32_sim.storage.objects import Event, StoredObject

if TYPE_CHECKING:
    from kube32_sim.apis.apiextensions.version import CrdState

log = logging.getLogger(__name__)

AUTOMANAGED_LABEL = "kube-aggregator.kubernetes.io/automanaged"
API_SERVER_MANAGER = "kube-apiserver"
MAX_ATTEMPTS = 5  # status writes per CRD, in case a webhook modifies the status every time
_HOLDS_NAMING_LOCK: ContextVar[bool] = ContextVar("naming", default=False)
_SORT_KEYS = orjson.OPT_SORT_KEYS


@dataclass(slots=True)
class _CRDInfo:
    """The resource types registered for one CRD, and a fingerprint of the spec they were built from."""

    type: CrdState
    fingerprint: bytes = b""
    synced_fingerprint: bytes = b""  # the fingerprint at the last APIService sync
    resource_types: list[ResourceType] = field(default_factory=list)
    unwatch: Callable[[], None] | None = None


class CRDController:
    """Controller that establishes, serves and finalizes CRDs.

    Args:
        on_type_changed: Called when a group-resource's types are replaced or removed, so that its open watches can be
            closed. The second argument is true if the types were removed.
    """

    def __init__(self, registry: Registry, on_type_changed: Callable[[GroupResource, bool], None]) -> None:
        self._registry = registry
        self._store = registry.store
        self._table = registry.table
        self._on_type_changed = on_type_changed
        self._served: dict[str, _CRDInfo] = {}
        self._names: dict[str, JsonObject] = {}  # accepted names by CRD name
        self._used_names: dict[str, UsedNames] = {}  # by API group
        self._status_writes: dict[str, int] = {}  # nested status writes in progress, by CRD name
        self._is_starting = False
        self.recovery = CRDRecovery(registry.store, registry.clock, self.resume)

    async def start(self) -> None:
        """Serve the stored CRDs and delete stale APIServices."""
        crds = self._store.list(CRDS)
        for stored in crds:
            crd = stored.get_object()
            self._record_names(crd, self._collect_names_used_by_others(crd["spec"]["group"], stored.name))
        self._is_starting = True
        try:
            for stored in crds:
                await self.resume(stored)
        finally:
            self._is_starting = False
        for group in {stored.get_object()["spec"].get("group", "") for stored in self._store.list(API_SERVICES)}:
            try:
                await self._prune_api_services(group)
            except errors.ApiError as error:
                log.warning("failed to delete stale APIServices of group %s at startup: %s", group, error.message)

    async def resume(self, stored: StoredObject) -> None:
        """Finish establishing or deleting a CRD.

        API errors are logged rather than raised, so that an admission webhook cannot prevent startup.
        """
        current = self._store.get(CRDS, stored.key)
        try:
            if current is not None and current.deleting and is_condition_true(current.get_object(), "Established"):
                await self._serve(current)  # needed to delete its custom resources
            await self.sync(stored)
        except errors.ApiError as error:
            self.recovery.retry(stored, error)

    async def after_write(self, stored: StoredObject) -> None:
        """Reconcile a CRD before the request that wrote or deleted it returns.

        The request's own write has succeeded. If admission rejects one of the follow-up writes, which upstream makes in
        the background, that write is retried later and the request does not fail.
        """
        try:
            await self.sync(stored)
        except StoreUnavailableError:
            raise
        except errors.ApiError as error:
            self.recovery.retry(stored, error)

    async def _prune_api_services(self, group: str) -> None:
        """Delete a group's auto-managed APIServices whose version is no longer served."""
        if self._is_starting:
            return  # A CRD that has not been registered yet may serve the version. `start` prunes at its end.
        for stored in self._store.list(API_SERVICES):
            if stored.name.endswith(f".{group}") and stored.labels.get(AUTOMANAGED_LABEL) == "true":
                spec = stored.get_object()["spec"]
                if spec.get("group", "") == group and not self._table.list_resource_types(group, spec["version"]):
                    await self._drop_api_service(group, spec["version"])

    def handle_event(self, event: Event) -> None:
        """Update the served types after a CRD write, which may come from another process.

        This writes nothing to the store. The process that wrote the CRD performs the follow-up writes, or the leader
        does if that process has exited.
        """
        stored = event.stored
        current = self._store.get(CRDS, stored.key)
        group = stored.get_object()["spec"]["group"]
        name = stored.name
        used_names = self._collect_names_used_by_others(group, name)
        if current is None or (event.previous is not None and event.previous.uid != current.uid):
            self._unregister_types(name)
        if current is None:
            if not used_names:
                del self._used_names[group]
            return
        crd = current.get_object()
        self._record_names(crd, used_names)
        if is_condition_true(crd, "Established"):
            self._register_types(current)
            self._served[name].type.terminating = current.deleting and is_condition_true(crd, "Terminating")

    async def sync(self, stored: StoredObject) -> None:
        """Reconcile a CRD that was just written or deleted, given its last stored state."""
        current = self._store.get(CRDS, stored.key)
        if current is None or current.uid != stored.uid:
            group = stored.get_object()["spec"]["group"]
            if not self._collect_names_used_by_others(group, stored.name):
                del self._used_names[group]
            self._unregister_types(stored.name)
            await self._prune_api_services(group)
            await self._retry_name_conflicts(group)
        if current is None:
            return
        if current.deleting:
            await self._finalize(current)
        else:
            await self._establish(current)

    async def _establish(self, stored: StoredObject) -> None:
        crd = stored.get_object()
        group = crd["spec"]["group"]
        freed = is_condition_true(crd, "NamesAccepted") and crd["status"].get("acceptedNames") != crd["spec"]["names"]
        if self._compute_status(crd) != crd.get("status"):
            if self._status_writes.get(stored.name, 0) < MAX_ATTEMPTS:
                async with self._lock_names(group):
                    await self._write_status(stored, self._compute_status)
            if freed:
                await self._retry_name_conflicts(group)
            return  # The status write has called `sync` again, which serves the types.
        if is_condition_true(crd, "Established"):
            await self._serve(stored)

    def _compute_status(self, crd: JsonObject) -> JsonObject:
        """Compute a CRD's desired status, given the names that other CRDs currently use."""
        used_names = self._collect_names_used_by_others(crd["spec"]["group"], crd["metadata"]["name"])
        status = compute_status(crd, used_names, self._registry.clock.now_rfc3339())
        self._record_names(crd, used_names)
        return status

    @asynccontextmanager
    async def _lock_names(self, group: str) -> AsyncIterator[None]:
        """Hold a reentrant lock on the CRD names of an API group."""
        if _HOLDS_NAMING_LOCK.get():
            yield
            return
        async with self._store.guard(f"definitions/{group}"):
            with _HOLDS_NAMING_LOCK.set(True):
                yield

    def _collect_names_used_by_others(self, group: str, name: str) -> UsedNames:
        """Return the names that the other CRDs in an API group use.

        As a side effect, the names of the CRD `name` are released until `_record_names` records them again.
        """
        used_names = self._used_names.setdefault(group, UsedNames())
        used_names.remove(self._names.pop(name, {}))
        return used_names

    def _record_names(self, crd: JsonObject, used_names: UsedNames) -> None:
        """Mark a CRD's accepted names as used."""
        names = (crd.get("status") or {}).get("acceptedNames") or {}
        self._names[crd["metadata"]["name"]] = names
        used_names.add(names)

    async def _retry_name_conflicts(self, group: str) -> None:
        """Retry the group's CRDs that had a name conflict, after some names were released."""
        for other in self._store.list(CRDS):
            crd = other.get_object()
            if crd["spec"]["group"] == group and not other.deleting and not is_condition_true(crd, "NamesAccepted"):
                await self._establish(other)

    async def _write_status(self, stored: StoredObject, build_status: Callable[[JsonObject], JsonObject]) -> None:
        """Patch a CRD's status with the result of calling `build_status` on its current state."""
        request = self._build_request(CRDS, "", stored.name)._replace(subresource="status")
        accepted_names: JsonObject | None = None

        @run_on_event_loop
        def set_status(current: JsonObject) -> JsonObject:
            nonlocal accepted_names
            status = build_status(current)
            accepted_names = deepcopy(status.get("acceptedNames"))
            return {**current, "metadata": dict(current["metadata"]), "status": status}

        def have_names_changed(current: JsonObject) -> bool:
            return build_status(current).get("acceptedNames") != accepted_names

        self._status_writes[stored.name] = self._status_writes.get(stored.name, 0) + 1
        try:
            await self._registry.patch(request, set_status, is_stale=have_names_changed)
        finally:
            self._status_writes[stored.name] -= 1
            if not self._status_writes[stored.name]:
                del self._status_writes[stored.name]

    def _build_request(self, group_resource: GroupResource, namespace: str, name: str) -> WriteRequest:
        return WriteRequest(
            self._table.get_by_group_resource(group_resource), namespace, name, manager=API_SERVER_MANAGER
        )

    async def _serve(self, stored: StoredObject) -> None:
        self._register_types(stored)
        served = self._served[stored.name]
        if served.synced_fingerprint == served.fingerprint:
            return
        for group, version in sorted({(item.group, item.version) for item in served.resource_types if item.verbs}):
            await self._ensure_api_service(group, version)
        await self._prune_api_services(stored.get_object()["spec"]["group"])
        served.synced_fingerprint = served.fingerprint

    def _register_types(self, stored: StoredObject) -> None:
        """Replace a CRD's resource types in the table and migrate its stored objects, if the CRD has changed."""
        crd = stored.get_object()
        from kube32_sim.apis.apiextensions.resource_types import build_resource_types
        from kube32_sim.apis.apiextensions.version import CrdState

        served = self._served.setdefault(stored.name, _CRDInfo(CrdState(stored.name)))
        fingerprint = orjson.dumps(
            [crd["spec"], crd["status"]["acceptedNames"], is_webhook_blocked(crd)], option=_SORT_KEYS
        )
        if fingerprint == served.fingerprint:
            return
        for resource_type in served.resource_types:
            self._table.remove(resource_type)
        new_types = build_resource_types(crd, served.type)
        if (crd["spec"].get("conversion") or {}).get("strategy") == "Webhook":
            from kube32_sim.apiserver.registry.conversion_webhook import ConversionWebhook

            new_types = [
                replace(item, converter=ConversionWebhook(self._registry, crd, served.type, item)) for item in new_types
            ]
        old_types = served.resource_types
        served.resource_types = [] if self._is_shadowed(new_types[0]) else new_types
        served.fingerprint = fingerprint
        served.synced_fingerprint = b""
        for resource_type in served.resource_types:
            self._table.add(resource_type)
        storage_type = new_types[0]
        if served.resource_types and storage_type.custom is not None:
            self._store.update_type(storage_type.group_resource, storage_type, storage_type.custom.migrate)
        if old_types:
            self._on_type_changed(old_types[0].group_resource, False)

    def _is_shadowed(self, custom_type: ResourceType) -> bool:
        """Return whether a built-in type in the same group has the same plural or kind as a custom type.

        As in upstream, the built-in type takes precedence.
        """
        built_in = (other for other in self._table.list_resource_types(custom_type.group) if other.custom is None)
        return any(other.plural == custom_type.plural or other.kind == custom_type.kind for other in built_in)

    async def _ensure_api_service(self, group: str, version: str) -> None:
        name = f"{version}.{group}"
        if self._store.get(API_SERVICES, name) is not None:
            return
        spec = {"group": group, "version": version, "groupPriorityMinimum": 1000, "versionPriority": 100}
        obj: JsonObject = {"metadata": {"name": name, "labels": {AUTOMANAGED_LABEL: "true"}}, "spec": spec}
        with ignore_api_error("AlreadyExists"):  # another process may have created it
            await self._registry.create(self._build_request(API_SERVICES, "", name), obj)

    async def _drop_api_service(self, group: str, version: str) -> None:
        stored = self._store.get(API_SERVICES, f"{version}.{group}")
        if stored is not None and stored.labels.get(AUTOMANAGED_LABEL) == "true":
            with ignore_api_error("NotFound"):
                await self._registry.delete(self._build_request(API_SERVICES, "", stored.name), DeleteOptions())

    def _unregister_types(self, name: str) -> None:
        served = self._served.pop(name, None)
        if served is None:
            return
        served.type.deleted = True
        if served.unwatch is not None:
            served.unwatch()
        for resource_type in served.resource_types:
            self._table.remove(resource_type)
        if served.resource_types:
            group_resource = served.resource_types[0].group_resource
            self._store.update_type(group_resource, self._table.get_by_group_resource(group_resource), lambda obj: obj)
            self._on_type_changed(group_resource, True)

    async def _finalize(self, stored: StoredObject) -> None:
        """Delete a terminating CRD's custom resources, and remove its cleanup finalizer once none remain."""
        served = self._served.get(stored.name)
        if FINALIZER not in stored.get_object()["metadata"].get("finalizers", ()):
            return
        if served is not None and served.resource_types:
            served.type.terminating = True
            remaining = await self._delete_objects(served.resource_types[0])
            if remaining:
                await self._defer_finalizer_removal(stored, served)
                return
        await self._remove_finalizer(stored.name)

    async def _delete_objects(self, resource_type: ResourceType) -> int:
        """Request the deletion of all objects of a type and return how many remain.

        As in upstream, these deletions bypass admission.
        """
        for stored in self._store.list(resource_type.group_resource):
            if not stored.deleting:
                request = WriteRequest(resource_type, stored.namespace, stored.name, manager=API_SERVER_MANAGER)
                try:
                    await self._registry.delete(request, DeleteOptions(uid=stored.uid), admit=False)
                except errors.ApiError as error:
                    log.info(
                        "failed to delete %s %s while deleting its CRD: %s",
                        resource_type.plural,
                        stored.key,
                        error.message,
                    )
        return self._store.count(resource_type.group_resource)

    async def _defer_finalizer_removal(self, stored: StoredObject, served: _CRDInfo) -> None:
        build_status = partial(
            build_terminating_status,
            status="True",
            reason="InstanceDeletionInProgress",
            message="CustomResource deletion is in progress",
            now=self._registry.clock.now_rfc3339(),
        )
        if served.unwatch is None:
            name = stored.name
            group_resource = served.resource_types[0].group_resource

            def on_event(event: Event) -> None:
                if event.type == "DELETED" and not self._store.count(group_resource):
                    self._registry.clock.spawn(self._try_remove_finalizer(stored), f"finalize CRD {name}")

            served.unwatch = self._store.subscribe(on_event, [group_resource])
        if build_status(stored.get_object()) != stored.get_object().get("status"):
            await self._write_status(stored, build_status)

    async def _try_remove_finalizer(self, stored: StoredObject) -> None:
        """Remove a CRD's cleanup finalizer, and retry later if that fails."""
        try:
            await self._remove_finalizer(stored.name)
        except errors.ApiError as error:
            self.recovery.retry(stored, error)

    async def _remove_finalizer(self, name: str) -> None:
        """Remove the cleanup finalizer from a CRD that has no custom resources left."""
        stored = self._store.get(CRDS, name)
        if stored is None or not stored.deleting:
            return

        def drop_finalizer(current: JsonObject) -> JsonObject:
            metadata = dict(current["metadata"])
            remaining = [finalizer for finalizer in metadata.get("finalizers", ()) if finalizer != FINALIZER]
            metadata.pop("finalizers", None)
            return {**current, "metadata": {**metadata, "finalizers": remaining} if remaining else metadata}

        # Like upstream, use the status subresource, so that webhooks and policies for CRD updates do not apply.
        request = self._build_request(CRDS, "", name)._replace(subresource="status")
        with ignore_api_error("NotFound"):
            await self._registry.patch(request, drop_finalizer)
        latest = self._store.get(CRDS, name)
        if latest is not None and latest.deleting:
            await self._resume_serving(latest)

    async def _resume_serving(self, stored: StoredObject) -> None:
        """Set a CRD's Terminating condition to False and allow its custom resources to be created again.

        This is called when all custom resources have been deleted but another finalizer still blocks the CRD's
        deletion.
        """
        served = self._served.get(stored.name)
        if served is not None:
            served.type.terminating = False
        build_status = partial(
            build_terminating_status,
            status="False",
            reason="InstanceDeletionCompleted",
            message="removed all instances",
            now=self._registry.clock.now_rfc3339(),
        )
        await self._write_status(stored, build_status)


CHECK_INTERVAL = 5.0  # seconds


def is_unfinished(stored: StoredObject) -> bool:
    """Return whether a CRD is terminating, is not established, or has names that are not accepted."""
    crd = stored.get_object()
    accepted = (crd.get("status") or {}).get("acceptedNames") == crd["spec"]["names"]
    return stored.deleting or not accepted or not is_condition_true(crd, "Established")


class CRDRecovery:
    """Poller that resumes CRD operations interrupted by a process exit or a failed write.

    Args:
        resume: Called with each unfinished CRD. It must not raise for recoverable errors.
    """

    def __init__(self, store: Store, clock: Clock, resume: Callable[[StoredObject], Awaitable[None]]) -> None:
        self._store = store
        self._clock = clock
        self._resume = resume
        self._failed: dict[str, StoredObject] = {}  # by name; these CRDs may look finished, or may no longer exist
        self._task: asyncio.Task[None] | None = None

    async def run(self) -> None:
        """Poll for unfinished CRDs until cancelled."""
        while True:
            await self._poll()

    def handle_event(self, event: Event) -> None:
        """Start polling if a write or a rollback has left a CRD unfinished."""
        if is_unfinished(event.stored):
            self._start_polling()

    def retry(self, stored: StoredObject, error: errors.ApiError) -> None:
        """Log that an operation on a CRD has failed, and resume it at the next poll."""
        log.warning("failed to sync CRD %s: %s", stored.name, error.message)
        self._failed[stored.name] = stored
        self._start_polling()

    def _start_polling(self) -> None:
        if self._task is None or self._task.done():
            self._task = self._clock.spawn(self._poll_until_done(), "CRD recovery")

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    async def _poll_until_done(self) -> None:
        while self._list_unfinished():
            await self._poll()

    def _list_unfinished(self) -> list[StoredObject]:
        unfinished = {stored.name: stored for stored in self._store.list(CRDS) if is_unfinished(stored)}
        return list((self._failed | unfinished).values())

    async def _poll(self) -> None:
        await self._clock.sleep(CHECK_INTERVAL)
        for stored in self._list_unfinished():
            self._failed.pop(stored.name, None)
            await self._resume(stored)
