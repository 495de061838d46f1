"""Allocate the cluster IPs and node ports of Services."""

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.errors import ApiError, collect_field_errors, invalid
from kube32_sim.apimachinery.group_resources import IP_ADDRESSES, SERVICE_CIDRS, SERVICES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.offload import run_on_event_loop
from kube32_sim.apis.core.service.validation import validate_cluster_ips
from kube32_sim.apiserver.registry.service_addresses import IPAddressManager, get_cluster_ips, is_allocator_managed
from kube32_sim.apiserver.registry.service_allocation import ServiceAllocators, allocate
from kube32_sim.apiserver.registry.write import KindHook, Write
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject


class ServiceAllocationHook(KindHook):
    """Hook that gives Services their addresses and ports, and stores an IPAddress object for each address.

    The allocators learn what is in use only from the store, so a write that fails leaves nothing allocated.
    """

    resources = (SERVICES,)
    guard_key = SERVICES[1]

    def __init__(self, store: Store, clock: Clock, ids: IdGenerator, allocators: ServiceAllocators) -> None:
        self.addresses = IPAddressManager(store, ids, clock)
        self._store = store
        self._allocators = allocators
        for stored in store.list(IP_ADDRESSES):
            self._sync_address(stored, taken=True)
        store.subscribe(self._on_address_changed, [IP_ADDRESSES])
        for stored in store.list(SERVICE_CIDRS):
            self._sync_range(stored, deleted=stored.deleting)
        store.subscribe(self._on_range_changed, [SERVICE_CIDRS])
        for stored in store.list(SERVICES):
            allocators.observe(stored.get_object(), None)
        store.subscribe(self._on_service_changed, [SERVICES])

    @run_on_event_loop
    def reject(self, write: Write) -> None:
        """Raise the allocation error of a rejected Service, if any. Upstream allocates before any other check."""
        if write.request.subresource:
            return
        if field_errors := collect_field_errors(lambda: validate_cluster_ips(write.obj["spec"])):
            raise invalid("", "Service", write.request.name, field_errors)
        self.allocate(write.obj, write.old)

    async def commit(self, write: Write) -> None:
        if write.request.subresource:
            return
        try:
            self.allocate(write.obj, write.old)
        except ApiError:
            # Upstream allocates before it validates, so it has not yet collected the warnings about the spec.
            too_early = write.request.resource_type.strategy.get_warnings(write.obj, write.old, write.context)
            write.warnings[:] = [warning for warning in write.warnings if warning not in too_early]
            raise
        if not write.request.dry_run:
            await self.addresses.reserve(write.obj, write.old, write.context.now)

    def abort(self, write: Write) -> None:
        if reserved := get_cluster_ips(write.obj) - get_cluster_ips(write.old):
            self.addresses.release(reserved)

    def allocate(self, service: JsonObject, old: JsonObject | None) -> None:
        """Fill in a Service's missing addresses and ports. Raise ApiError if a requested one is unavailable."""
        allocate(service, old, self._allocators)

    async def repair(self, now: str) -> None:
        """Repair IPAddress objects that an earlier run left inconsistent with the Services."""
        async with self._store.guard(self.guard_key):  # wait for Service writes, which store the IPAddress first
            await self.addresses.repair(now)

    def _on_service_changed(self, event: Event) -> None:
        new = None if event.type == "DELETED" else event.stored.get_object()
        old = None if event.previous is None else event.previous.get_object()
        self._allocators.observe(new, old)
        if released := get_cluster_ips(old) - get_cluster_ips(new):
            self.addresses.release(released)

    def _on_address_changed(self, event: Event) -> None:
        if event.type != "MODIFIED":
            self._sync_address(event.stored, taken=event.type == "ADDED")

    def _on_range_changed(self, event: Event) -> None:
        self._sync_range(event.stored, deleted=event.type == "DELETED" or event.stored.deleting)

    def _sync_range(self, stored: StoredObject, *, deleted: bool) -> None:
        """Add a ServiceCIDR's ranges to the allocator, or remove them if `deleted` is true."""
        for cidr in stored.get_object()["spec"].get("cidrs") or ():
            if deleted:
                self._allocators.drop_range(stored.name, cidr)
            else:
                self._allocators.add_range(stored.name, cidr)

    def _sync_address(self, stored: StoredObject, *, taken: bool) -> None:
        """Reserve or release the address of a user-created IPAddress object."""
        if not is_allocator_managed(stored.get_object()):
            self._allocators.set_allocated(stored.name, taken=taken)
