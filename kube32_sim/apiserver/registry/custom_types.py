"""Register and remove custom resource types as CRDs are written, and finish interrupted CRD operations.

After every write of a definition (`RegistryHooks.after_write`) its names are accepted or not, its status says so, its
rows are in the table, and there are APIServices for its versions; so the answer to a create comes when the type is
served.  A definition that is deleted goes when the last of its objects has gone.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.options import DeleteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.apiextensions.naming import (
    CRD_RESOURCE,
    FINALIZER,
    UsedNames,
    compute_status,
    is_condition_true,
    terminating_status,
)
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.storage.objects import Event, StoredObject

if TYPE_CHECKING:
    from kube32_sim.apis.apiextensions.version import CustomType


import asyncio
from collections.abc import Awaitable

from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.storage.interface import Store

log = logging.getLogger(__name__)

API_SERVICES: GroupResource = ("apiregistration.k8s.io", "apiservices")
AUTOMANAGED_LABEL = "kube-aggregator.kubernetes.io/automanaged"
MANAGER = "kube-apiserver"
MAX_ATTEMPTS = 5
"""To give a definition its status, where others change it each time."""
_HOLDS_NAMING_LOCK: ContextVar[bool] = ContextVar("naming", default=False)
"""Whether this is within `CRDController._lock_names`."""
_SORT_KEYS = orjson.OPT_SORT_KEYS


@dataclass(slots=True)
class _CRDInfo:
    """What the table has of one definition.  fingerprint: tells one state of the definition from another."""

    type: CustomType
    fingerprint: bytes = b""
    announced_fingerprint: bytes = b""
    """The state for which there are APIServices."""
    resource_types: list[ResourceType] = field(default_factory=list)
    unwatch: Callable[[], None] | None = None


@contextmanager
def _ignore_api_error(reason: str) -> Iterator[None]:
    """A refusal for that reason is none."""
    try:
        yield
    except errors.ApiError as error:
        if error.reason != reason:
            raise


class CRDController:
    """ended: called with the storage of a type whose rows are others now, so that open watches of it end, and whether
    it has none any more."""

    def __init__(self, registry: Registry, ended: Callable[[GroupResource, bool], None]) -> None:
        self._registry = registry
        self._store = registry.store
        self._table = registry.table
        self._on_type_changed = ended
        self._served: dict[str, _CRDInfo] = {}
        self._names: dict[str, JsonObject] = {}
        """The accepted names of each definition."""
        self._taken: dict[str, UsedNames] = {}
        """All of them, by group."""
        self._telling: dict[str, int] = {}
        """How often the status of a definition is being written: a webhook may change it as soon as it is."""

    async def start(self) -> None:
        """Serve what is stored already."""
        definitions = self._store.list(CRD_RESOURCE)
        for stored in definitions:
            crd = stored.object()
            self._record_names(crd, self._names_used_by_others(crd["spec"]["group"], stored.name))
        for stored in definitions:
            await self.resume(stored)
        for group in {stored.object()["spec"].get("group", "") for stored in self._store.list(API_SERVICES)}:
            try:
                await self._prune_api_services(group)
            except errors.ApiError as error:
                log.warning("the APIServices of %s are left as they are at the start: %s", group, error.message)

    async def resume(self, stored: StoredObject) -> None:
        """One that is half done: its status may not be stored, and its deletion may be under way.

        A start goes on without a definition that others do not let us write.
        """
        try:
            if stored.deleting and is_condition_true(stored.object(), "Established"):
                await self._serve(stored)  # its objects have to go first
            await self.sync(stored)
        except errors.ApiError as error:
            log.warning("the definition %s is left as it is for now: %s", stored.name, error.message)

    async def _prune_api_services(self, group: str) -> None:
        """Those of a group of which no version is served any more."""
        for stored in self._store.list(API_SERVICES):
            if stored.name.endswith(f".{group}") and stored.labels.get(AUTOMANAGED_LABEL) == "true":
                spec = stored.object()["spec"]
                if spec.get("group", "") == group and not self._table.resource_types(group, spec["version"]):
                    await self._drop_api_service(group, spec["version"])

    # where others write too

    def handle_event(self, event: Event) -> None:
        """A definition was written, perhaps by another process: serve what it says.

        Whatever else follows from it is written by the process that wrote it, or if that has ended, by the leader.
        """
        stored = event.stored
        current = self._store.get(CRD_RESOURCE, stored.key)
        group, name = stored.object()["spec"]["group"], stored.name
        taken = self._names_used_by_others(group, name)
        if current is None or (event.previous is not None and event.previous.uid != current.uid):
            self._unregister_types(name)
        if current is None:
            if not taken:
                del self._taken[group]
            return
        crd = current.object()
        self._record_names(crd, taken)
        if is_condition_true(crd, "Established"):
            self._register_types(current)
            self._served[name].type.terminating = current.deleting and is_condition_true(crd, "Terminating")

    async def sync(self, stored: StoredObject) -> None:
        """A definition was written or deleted; stored: its last state."""
        current = self._store.get(CRD_RESOURCE, stored.key)
        if current is None or current.uid != stored.uid:
            group = stored.object()["spec"]["group"]
            if not self._names_used_by_others(group, stored.name):
                del self._taken[group]
            self._unregister_types(stored.name)
            await self._prune_api_services(group)
            await self._retry_name_conflicts(group)
        if current is None:
            return
        if current.deleting:
            await self._finalize(current)
        else:
            await self._establish(current)

    # names and status

    async def _establish(self, stored: StoredObject) -> None:
        crd = stored.object()
        group = crd["spec"]["group"]
        freed = is_condition_true(crd, "NamesAccepted") and crd["status"].get("acceptedNames") != crd["spec"]["names"]
        if self._compute_status(crd) != crd.get("status"):
            if self._telling.get(stored.name, 0) < MAX_ATTEMPTS:
                async with self._lock_names(group):
                    await self._write_status(stored, self._compute_status)
            if freed:
                await self._retry_name_conflicts(group)
            return
        if is_condition_true(crd, "Established"):
            await self._serve(stored)

    def _compute_status(self, crd: JsonObject) -> JsonObject:
        """What the status of a definition should be, as long as others have the names that they have now."""
        taken = self._names_used_by_others(crd["spec"]["group"], crd["metadata"]["name"])
        status = compute_status(crd, taken, self._registry.clock.timestamp())
        self._record_names(crd, taken)
        return status

    @asynccontextmanager
    async def _lock_names(self, group: str) -> AsyncIterator[None]:
        """While it lasts nobody else gives names of a group; what follows from a status is a part of it."""
        if _HOLDS_NAMING_LOCK.get():
            yield
            return
        async with self._store.guard(f"definitions/{group}"):
            token = _HOLDS_NAMING_LOCK.set(True)
            try:
                yield
            finally:
                _HOLDS_NAMING_LOCK.reset(token)

    def _names_used_by_others(self, group: str, name: str) -> UsedNames:
        """The names of the others of a group; the definition itself has none of them until it is put there again."""
        taken = self._taken.setdefault(group, UsedNames())
        taken.remove(self._names.pop(name, {}))
        return taken

    def _record_names(self, crd: JsonObject, taken: UsedNames) -> None:
        """A definition has the names that its status says; taken: those of the others."""
        names = (crd.get("status") or {}).get("acceptedNames") or {}
        self._names[crd["metadata"]["name"]] = names
        taken.add(names)

    async def _retry_name_conflicts(self, group: str) -> None:
        """Names have become free: who was refused may have them now."""
        for other in self._store.list(CRD_RESOURCE):
            crd = other.object()
            if crd["spec"]["group"] == group and not other.deleting and not is_condition_true(crd, "NamesAccepted"):
                await self._establish(other)

    async def _write_status(self, stored: StoredObject, status: Callable[[JsonObject], JsonObject]) -> None:
        """status: of the definition as it is when the status is stored."""
        request = self._build_request(CRD_RESOURCE, "", stored.name)._replace(subresource="status")

        def changed(current: JsonObject) -> JsonObject:
            return {**current, "metadata": dict(current["metadata"]), "status": status(current)}

        self._telling[stored.name] = self._telling.get(stored.name, 0) + 1
        try:
            await self._registry.patch(request, changed)
        finally:
            self._telling[stored.name] -= 1
            if not self._telling[stored.name]:
                del self._telling[stored.name]

    def _build_request(self, group_resource: GroupResource, namespace: str, name: str) -> WriteRequest:
        return WriteRequest(self._table.by_group_resource(group_resource), namespace, name, manager=MANAGER)

    # rows

    async def _serve(self, stored: StoredObject) -> None:
        self._register_types(stored)
        served = self._served[stored.name]
        if served.announced_fingerprint == served.fingerprint:
            return
        for group, version in sorted(
            {
                (resource_type.group, resource_type.version)
                for resource_type in served.resource_types
                if resource_type.verbs
            }
        ):
            await self._ensure_api_service(group, version)
        await self._prune_api_services(stored.object()["spec"]["group"])
        served.announced_fingerprint = served.fingerprint

    def _register_types(self, stored: StoredObject) -> None:
        """The table has what a definition says, and objects are what they are by it."""
        crd = stored.object()
        from kube32_sim.apis.apiextensions.resource_types import (
            build_resource_types,  # with all that knows schemas: a start can do without
        )
        from kube32_sim.apis.apiextensions.version import CustomType

        served = self._served.setdefault(stored.name, _CRDInfo(CustomType(stored.name)))
        made_of = orjson.dumps([crd["spec"], crd["status"]["acceptedNames"]], option=_SORT_KEYS)
        if made_of == served.fingerprint:
            return
        for resource_type in served.resource_types:
            self._table.remove(resource_type)
        made = build_resource_types(crd, served.type)
        before, served.resource_types, served.fingerprint = (
            served.resource_types,
            [] if self._is_shadowed(made[0]) else made,
            made_of,
        )
        served.announced_fingerprint = b""
        for resource_type in served.resource_types:
            self._table.add(resource_type)
        for first in served.resource_types[:1]:
            if first.custom is not None:
                self._store.update_type(first.group_resource, first, first.custom.migrate)
        if before:
            self._on_type_changed(before[0].group_resource, False)

    def _is_shadowed(self, wanted: ResourceType) -> bool:
        """Whether the server has a type of that name or kind itself, which is served then: upstream asks it first."""
        built_in = (
            resource_type for resource_type in self._table.resource_types(wanted.group) if resource_type.custom is None
        )
        return any(
            resource_type.plural == wanted.plural or resource_type.kind == wanted.kind for resource_type in built_in
        )

    async def _ensure_api_service(self, group: str, version: str) -> None:
        name = f"{version}.{group}"
        if self._store.get(API_SERVICES, name) is not None:
            return
        spec = {"group": group, "version": version, "groupPriorityMinimum": 1000, "versionPriority": 100}
        obj: JsonObject = {"metadata": {"name": name, "labels": {AUTOMANAGED_LABEL: "true"}}, "spec": spec}
        with _ignore_api_error("AlreadyExists"):  # another process makes the same
            await self._registry.create(self._build_request(API_SERVICES, "", name), obj)

    async def _drop_api_service(self, group: str, version: str) -> None:
        stored = self._store.get(API_SERVICES, f"{version}.{group}")
        if stored is not None and stored.labels.get(AUTOMANAGED_LABEL) == "true":
            with _ignore_api_error("NotFound"):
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
            self._store.update_type(group_resource, self._table.by_group_resource(group_resource), lambda obj: obj)
            self._on_type_changed(group_resource, True)

    # the end

    async def _finalize(self, stored: StoredObject) -> None:
        """The definition is being deleted: its objects go first."""
        served = self._served.get(stored.name)
        if FINALIZER not in stored.object()["metadata"].get("finalizers", ()):
            return
        if served is not None and served.resource_types:
            served.type.terminating = True
            left = await self._delete_objects(served.resource_types[0])
            if left:
                await self._wait_for_objects(stored, served)
                return
        await self._release(stored.name)

    async def _delete_objects(self, resource_type: ResourceType) -> int:
        """Ask for the deletion of all objects; answers how many have something that holds them."""
        for stored in self._store.list(resource_type.group_resource):
            if not stored.deleting:
                request = WriteRequest(resource_type, stored.namespace, stored.name, manager=MANAGER)
                try:
                    await self._registry.delete(request, DeleteOptions(uid=stored.uid))
                except errors.ApiError as error:
                    log.info(
                        "%s %s cannot be deleted with its definition: %s",
                        resource_type.plural,
                        stored.key,
                        error.message,
                    )
        return self._store.count(resource_type.group_resource)

    async def _wait_for_objects(self, stored: StoredObject, served: _CRDInfo) -> None:
        told = "True", "InstanceDeletionInProgress", "CustomResource deletion is in progress"
        now = self._registry.clock.timestamp()
        if served.unwatch is None:
            name, group_resource = stored.name, served.resource_types[0].group_resource

            def gone(event: Event) -> None:
                if event.type == "DELETED" and not self._store.count(group_resource):
                    self._registry.clock.spawn(self._release_emptied(name), f"end of {name}")

            served.unwatch = self._store.subscribe(gone, [group_resource])
        if terminating_status(stored.object(), *told, now) != stored.object().get("status"):
            await self._write_status(stored, lambda current: terminating_status(current, *told, now))

    async def _release_emptied(self, name: str) -> None:
        """After the last of its objects has gone, when nobody waits for it."""
        try:
            await self._release(name)
        except errors.ApiError as error:
            log.warning("the definition %s stays although its objects have gone: %s", name, error.message)

    async def _release(self, name: str) -> None:
        """Nothing is left: the definition may go."""
        stored = self._store.get(CRD_RESOURCE, name)
        if stored is None or not stored.deleting:
            return

        def released(current: JsonObject) -> JsonObject:
            metadata = dict(current["metadata"])
            left = [each for each in metadata.get("finalizers", ()) if each != FINALIZER]
            metadata.pop("finalizers", None)
            return {**current, "metadata": {**metadata, "finalizers": left} if left else metadata}

        try:
            await self._registry.patch(self._build_request(CRD_RESOURCE, "", name), released)
        except errors.ApiError as error:
            if error.code != 404:
                raise
        held = self._store.get(CRD_RESOURCE, name)
        if held is not None and held.deleting:
            await self._resume_serving(held)

    async def _resume_serving(self, stored: StoredObject) -> None:
        """Somebody else holds a definition whose objects have gone: until he lets go it is served as before."""
        served = self._served.get(stored.name)
        if served is not None:
            served.type.terminating = False
        told = "False", "InstanceDeletionCompleted", "removed all instances"
        now = self._registry.clock.timestamp()
        await self._write_status(stored, lambda current: terminating_status(current, *told, now))


# Resume CRD operations that were interrupted by a process exit or a failed write.

CHECK_INTERVAL = 5.0
"""Seconds between two looks."""


def is_unfinished(stored: StoredObject) -> bool:
    crd = stored.object()
    accepted = (crd.get("status") or {}).get("acceptedNames") == crd["spec"]["names"]
    return stored.deleting or not accepted or not is_condition_true(crd, "Established")


class CRDRecovery:
    """go_on_with: called with a definition that is half done; fails for nothing that others can repair."""

    def __init__(self, store: Store, clock: Clock, go_on_with: Callable[[StoredObject], Awaitable[None]]) -> None:
        self._store, self._clock, self._resume = store, clock, go_on_with
        self._task: asyncio.Task[None] | None = None

    async def run(self) -> None:
        """For as long as this runs."""
        while True:
            await self._poll()

    def handle_event(self, event: Event) -> None:
        """A definition was written, or that was undone: it is looked after until it is as it should be."""
        if is_unfinished(event.stored) and (self._task is None or self._task.done()):
            self._task = self._clock.spawn(self._poll_until_done(), "unfinished definitions")

    async def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def _poll_until_done(self) -> None:
        while self._unfinished():
            await self._poll()

    def _unfinished(self) -> list[StoredObject]:
        return list(filter(is_unfinished, self._store.list(CRD_RESOURCE)))

    async def _poll(self) -> None:
        await self._clock.sleep(CHECK_INTERVAL)
        for stored in self._unfinished():
            await self._resume(stored)
