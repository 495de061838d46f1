"""Implement registry hooks that allocate Service IPs, bind pods, update quotas and notify observers."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Protocol

from kube32_sim.apimachinery.errors import collect_field_errors, invalid
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.apis.core.service.validation import validate_cluster_ips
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
from kube32_sim.storage.interface import KeyNotFoundError, Store, StoreWriteResult
from kube32_sim.storage.objects import Event, StoredObject

PODS = ("", "pods")
SERVICE_CIDRS = ("networking.k8s.io", "servicecidrs")


class Binder(Protocol):
    """The scheduler operations that the registry needs when it creates or binds a pod."""

    def bind_on_create(self, pod: JsonObject, now: str) -> object:
        """Schedule a pod that is about to be stored, modifying the pod in place."""

    def check_fit(self, pod: JsonObject, node: str) -> str:
        """Return the reason why a pod does not fit on a node, or "" if it fits."""


class WriteObserver(Protocol):
    """Observer that is notified synchronously of registry writes, before they are durable.

    Unlike a store subscriber, an observer sees the request that caused the write.
    """

    def after_create(self, request: WriteRequest, stored: StoredObject) -> None:
        """Handle the creation of an object."""

    def after_change(self, request: WriteRequest, change: StoreWriteResult, *, removed: bool) -> None:
        """Handle an update or deletion. `removed` is true if the object is no longer stored."""


class WriteHooks:
    """The server's implementation of `RegistryHooks`.

    Args:
        binder: The scheduler, or None if it is disabled.
        on_pod_created: Called with each new pod, whether or not it was bound.
        ids: Generates UIDs for the IPAddress objects of Services.
        charges_quotas: Add each write's increase in usage to the status of its namespace's ResourceQuotas.
        allocates_addresses: Give Services cluster IPs and node ports.
    """

    def __init__(
        self,
        allocators: ServiceAllocators,
        binder: Binder | None,
        on_pod_created: Callable[[JsonObject], None] | None,
        ids: IdGenerator,
        observers: Sequence[WriteObserver],
        *,
        charges_quotas: bool = False,
        allocates_addresses: bool = True,
    ) -> None:
        self._allocates_addresses = allocates_addresses
        self._observers = observers
        self._allocators = allocators
        self._binder = binder
        self._on_pod_created = on_pod_created
        self._charges_quotas = charges_quotas
        self._ids = ids
        self._store: Store | None = None
        self._addresses: IPAddressManager | None = None
        self._post_write_hooks: dict[tuple[str, str], Callable[[StoredObject], Awaitable[None]]] = {}

    def watch(self, store: Store, clock: Clock) -> None:
        """Attach the hooks to a store.

        If address allocation is enabled, also load the allocated addresses and ports and subscribe to changes.
        """
        self._store = store
        if not self._allocates_addresses:
            return
        self._addresses = IPAddressManager(store, self._ids, clock)
        for stored in store.list(IP_ADDRESSES):
            self._sync_address(stored, taken=True)
        store.subscribe(self._on_address_changed, [IP_ADDRESSES])
        for stored in store.list(SERVICE_CIDRS):
            self._sync_range(stored, deleted=stored.deleting)
        store.subscribe(self._on_range_changed, [SERVICE_CIDRS])
        for stored in store.list(SERVICES):
            self._allocators.observe(stored.get_object(), None)
        store.subscribe(self._on_service_changed, [SERVICES])

    async def repair(self, now: str) -> None:
        """Repair IPAddress objects that an earlier run left inconsistent with the Services."""
        if self._store is not None and self._addresses is not None:
            async with self._store.guard(SERVICES[1]):  # wait for Service creates, which store the IPAddress first
                await self._addresses.repair([service.get_object() for service in self._store.list(SERVICES)], now)

    def _on_service_changed(self, event: Event) -> None:
        new = None if event.type == "DELETED" else event.stored.get_object()
        before = event.previous.get_object() if event.previous is not None else None
        self._allocators.observe(new, before)
        released = get_cluster_ips(before) - get_cluster_ips(new)
        if released and self._addresses is not None:
            self._addresses.release(released)

    def _on_address_changed(self, event: Event) -> None:
        if event.type != "MODIFIED":
            self._sync_address(event.stored, taken=event.type == "ADDED")

    def _on_range_changed(self, event: Event) -> None:
        self._sync_range(event.stored, deleted=event.type == "DELETED" or event.stored.deleting)

    def _sync_range(self, stored: StoredObject, *, deleted: bool) -> None:
        """Add a ServiceCIDR's ranges to the allocator, or remove them if `deleted` is true."""
        for cidr in stored.get_object()["spec"].get("cidrs") or ():
            (self._allocators.drop_range if deleted else self._allocators.add_range)(stored.name, cidr)

    def _sync_address(self, stored: StoredObject, *, taken: bool) -> None:
        """Reserve or release the address of a user-created IPAddress object."""
        if not is_allocator_managed(stored.get_object()):
            self._allocators.set_allocated(stored.name, taken=taken)

    @run_on_event_loop
    def before_rejection(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
        """Raise the allocation error of an invalid Service, if any. Upstream allocates before it validates."""
        if context.resource_type.group_resource == SERVICES and not context.subresource and self._allocates_addresses:
            if field_errors := collect_field_errors(lambda: validate_cluster_ips(obj["spec"])):
                raise invalid("", "Service", context.name, field_errors)
            allocate(obj, old, self._allocators)

    def before_create(self, resource_type: ResourceType, obj: JsonObject, context: WriteContext) -> Sequence[str]:
        if resource_type.group_resource == SERVICES and self._allocates_addresses:
            allocate(obj, None, self._allocators)
        elif self._binder is not None and resource_type.group_resource == PODS:
            # Bind in a dry run too, so that the response shows what would be stored
            self._binder.bind_on_create(obj, context.now)
            if self._store and (node := self._store.get(pod_topology.NODES, obj["spec"].get("nodeName", ""))):
                pod_topology.add_topology_labels(obj, node.labels)
        return ()

    def before_update(
        self, resource_type: ResourceType, obj: JsonObject, old: JsonObject, context: WriteContext
    ) -> Sequence[str]:
        if resource_type.group_resource == SERVICES and not context.subresource and self._allocates_addresses:
            allocate(obj, old, self._allocators)
        return ()

    def get_guard_keys(self, resource_type: ResourceType, namespace: str) -> Sequence[str]:
        binds_pod = resource_type.group_resource == PODS and self._binder is not None
        keys = [resource_type.plural] if binds_pod or resource_type.group_resource == SERVICES else []
        if (
            resource_type.namespaced
            and self._store is not None
            and self._store.count_in_namespace(quota.QUOTAS, namespace)
        ):
            keys.append(f"resourcequotas/{namespace}")
        return keys

    def check_fit(self, pod: JsonObject, node: str) -> str:
        return self._binder.check_fit(pod, node) if self._binder is not None else ""

    async def reserve(self, resource_type: ResourceType, obj: JsonObject, before: JsonObject | None, now: str) -> None:
        if resource_type.group_resource == SERVICES and self._addresses is not None:
            await self._addresses.reserve(obj, before, now)

    def release(self, resource_type: ResourceType, obj: JsonObject) -> None:
        if resource_type.group_resource == SERVICES and self._addresses is not None:
            self._addresses.release(get_cluster_ips(obj))

    async def after_create(self, request: WriteRequest, stored: StoredObject) -> None:
        resource_type = request.resource_type
        for observer in self._observers:
            observer.after_create(request, stored)
        if self._on_pod_created is not None and resource_type.group_resource == PODS:
            self._on_pod_created(stored.get_object())
        await self.charge_quotas(request, stored, None)

    async def charge_quotas(self, request: WriteRequest, stored: StoredObject, previous: StoredObject | None) -> None:
        store, namespace = self._store, stored.namespace
        if not (
            self._charges_quotas
            and namespace
            and store is not None
            and store.count_in_namespace(quota.QUOTAS, namespace)
        ):
            return
        obj, old = stored.get_object(), None if previous is None else previous.get_object()
        if old is not None and not quota.is_charged_update(stored.group_resource, request.subresource, obj, old):
            return

        def add_usage(current: StoredObject) -> JsonObject | None:
            status = quota.add_usage(current.get_object(), stored.group_resource, obj, old)
            return None if status is None else {**current.copy(), "status": status}

        for resource_quota in store.list(quota.QUOTAS, namespace):
            with suppress(KeyNotFoundError):
                await store.update(quota.QUOTAS, resource_quota.key, add_usage)

    def after_change(self, request: WriteRequest, change: StoreWriteResult, *, removed: bool) -> None:
        for observer in self._observers:
            observer.after_change(request, change, removed=removed)

    async def after_write(self, resource_type: ResourceType, stored: StoredObject) -> None:
        hook = self._post_write_hooks.get(resource_type.group_resource)
        if hook is not None:
            if self._store is not None:
                await self._store.wait_until_durable(stored.revision)
            await hook(stored)

    def add_post_write_hook(
        self, group_resource: tuple[str, str], hook: Callable[[StoredObject], Awaitable[None]]
    ) -> None:
        """Register a coroutine function to call with each written or deleted object of a group-resource.

        Raises:
            ValueError: The group-resource already has a hook.
        """
        if group_resource in self._post_write_hooks:
            raise ValueError(f"a post-write hook is already registered for {group_resource[1]}")
        self._post_write_hooks[group_resource] = hook
