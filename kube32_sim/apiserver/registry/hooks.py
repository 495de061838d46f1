"""Write steps beyond admission: Service addresses, binding on create, quota usage and write observers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Protocol

from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apiserver.admission.plugins import pod_topology, quota
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.apiserver.registry.service_addresses import (
    IP_ADDRESSES,
    SERVICES,
    IPAddressManager,
    get_cluster_ips,
    is_allocator_managed,
)
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators, allocate
from kube32_sim.storage.interface import Change, KeyNotFoundError, Store
from kube32_sim.storage.objects import Event, StoredObject

PODS = ("", "pods")
SERVICE_CIDRS = ("networking.k8s.io", "servicecidrs")


class Binder(Protocol):
    """The scheduler as the create request sees it."""

    def bind_on_create(self, pod: JsonObject, now: str) -> object:
        """Choose a node for a pod that is about to be stored: changes the pod in place."""

    def check_fit(self, pod: JsonObject, node: str) -> str:
        """Why a pod does not fit on a node now; "" where it does."""


class WriteObserver(Protocol):
    """Notified synchronously of registry writes, before they are durable.

    Unlike a store subscriber, an observer sees the request that caused the write.
    """

    def after_create(self, request: WriteRequest, stored: StoredObject) -> None:
        """Handle the creation of an object."""

    def changed(self, request: WriteRequest, change: Change, *, removed: bool) -> None:
        """Handle an update or deletion. `removed` is true if the object is no longer stored."""


class WriteHooks:
    """binder: None where the scheduler does not run.  announce: called with each pod it placed or refused."""

    def __init__(
        self,
        allocators: ServiceAllocators,
        binder: Binder | None,
        announce: Callable[[JsonObject], None] | None,
        ids: IdGenerator,
        observers: Sequence[WriteObserver],
        *,
        charges_quotas: bool = False,
    ) -> None:
        """ids: for the IPAddress objects of Services.  charges_quotas: what is new is added to what the status of its
        namespace's quotas says is used.
        """
        self._observers = observers
        self._allocators = allocators
        self._binder = binder
        self._announce = announce
        self._charges_quotas = charges_quotas
        self._ids = ids
        self._store: Store | None = None
        self._addresses: IPAddressManager | None = None
        self._post_write_hooks: dict[tuple[str, str], Callable[[StoredObject], Awaitable[None]]] = {}

    def watch(self, store: Store, clock: Clock) -> None:
        """Know which addresses and ports are held, now and from now on."""
        self._store = store
        self._addresses = IPAddressManager(store, self._ids, clock)
        for stored in store.list(IP_ADDRESSES):
            self._sync_address(stored, taken=True)
        store.subscribe(self._address_changed, [IP_ADDRESSES])
        for stored in store.list(SERVICE_CIDRS):
            self._sync_range(stored, gone=stored.deleting)
        store.subscribe(self._range_changed, [SERVICE_CIDRS])
        for stored in store.list(SERVICES):
            self._allocators.observe(stored.object(), None)
        store.subscribe(self._service_changed, [SERVICES])

    async def repair(self, now: str) -> None:
        """What an earlier run has left half done; raises Unavailable."""
        if self._store is not None and self._addresses is not None:
            async with self._store.guard(SERVICES[1]):  # an address is there before its Service
                await self._addresses.repair([each.object() for each in self._store.list(SERVICES)], now)

    def _service_changed(self, event: Event) -> None:
        new = None if event.type == "DELETED" else event.stored.object()
        before = event.previous.object() if event.previous is not None else None
        self._allocators.observe(new, before)
        lost = get_cluster_ips(before) - get_cluster_ips(new)
        if lost and self._addresses is not None:
            self._addresses.release(lost)

    def _address_changed(self, event: Event) -> None:
        if event.type != "MODIFIED":
            self._sync_address(event.stored, taken=event.type == "ADDED")

    def _range_changed(self, event: Event) -> None:
        self._sync_range(event.stored, gone=event.type == "DELETED" or event.stored.deleting)

    def _sync_range(self, stored: StoredObject, *, gone: bool) -> None:
        """A range that is going gives no more addresses."""
        for cidr in stored.object()["spec"].get("cidrs") or ():
            (self._allocators.drop_range if gone else self._allocators.add_range)(stored.name, cidr)

    def _sync_address(self, stored: StoredObject, *, taken: bool) -> None:
        """An address that somebody keeps by an object of his own is nobody else's."""
        if not is_allocator_managed(stored.object()):
            self._allocators.set_allocated(stored.name, taken=taken)

    def before_create(self, resource_type: ResourceType, obj: JsonObject, context: WriteContext) -> Sequence[str]:
        if resource_type.group_resource == SERVICES:
            allocate(obj, None, self._allocators)
        elif (
            self._binder is not None and resource_type.group_resource == PODS
        ):  # in a dry run too: it tells what would be stored
            self._binder.bind_on_create(obj, context.now)
            pod_topology.add_topology_labels(obj, context)
        return ()

    def before_update(
        self, resource_type: ResourceType, obj: JsonObject, old: JsonObject, context: WriteContext
    ) -> Sequence[str]:
        if resource_type.group_resource == SERVICES and not context.subresource:
            allocate(obj, old, self._allocators)
        return ()

    def guard_keys(self, resource_type: ResourceType, namespace: str) -> Sequence[str]:
        subjects = (
            [resource_type.plural]
            if resource_type.group_resource == SERVICES
            or (resource_type.group_resource == PODS and self._binder is not None)
            else []
        )
        if resource_type.namespaced and self._store is not None and self._store.count_in(quota.QUOTAS, namespace):
            subjects.append(f"resourcequotas/{namespace}")
        return subjects

    def check_fit(self, pod: JsonObject, node: str) -> str:
        return self._binder.check_fit(pod, node) if self._binder is not None else ""

    async def reserve(self, resource_type: ResourceType, obj: JsonObject, before: JsonObject | None, now: str) -> None:
        if resource_type.group_resource == SERVICES and self._addresses is not None:
            await self._addresses.take(obj, before, now)

    def release(self, resource_type: ResourceType, obj: JsonObject) -> None:
        if resource_type.group_resource == SERVICES and self._addresses is not None:
            self._addresses.release(get_cluster_ips(obj))

    async def after_create(self, request: WriteRequest, stored: StoredObject) -> None:
        resource_type = request.resource_type
        for observer in self._observers:
            observer.after_create(request, stored)
        if self._announce is not None and resource_type.group_resource == PODS:
            self._announce(stored.object())
        if self._charges_quotas and resource_type.namespaced and self._store is not None:
            await _charge_quotas(self._store, resource_type, stored)

    def changed(self, request: WriteRequest, change: Change, *, removed: bool) -> None:
        for observer in self._observers:
            observer.changed(request, change, removed=removed)

    async def after_write(self, resource_type: ResourceType, stored: StoredObject) -> None:
        follow = self._post_write_hooks.get(resource_type.group_resource)
        if follow is not None:
            if self._store is not None:
                await self._store.wait_until_durable(stored.revision)
            await follow(stored)

    def add_post_write_hook(
        self, group_resource: tuple[str, str], follow: Callable[[StoredObject], Awaitable[None]]
    ) -> None:
        """Await `follow` with every object of a type that was just stored (or was deleted: then its last state).

        There is one follower a type; ValueError for another.
        """
        if group_resource in self._post_write_hooks:
            raise ValueError(f"{group_resource[1]} are followed already")
        self._post_write_hooks[group_resource] = follow


async def _charge_quotas(store: Store, resource_type: ResourceType, stored: StoredObject) -> None:
    def charged(current: StoredObject) -> JsonObject | None:
        status = quota.add_usage(current.object(), resource_type.group_resource, stored.object())
        return None if status is None else {**current.copy(), "status": status}

    for each in store.list(quota.QUOTAS, stored.namespace):
        with suppress(KeyNotFoundError):
            await store.update(quota.QUOTAS, each.key, charged)
