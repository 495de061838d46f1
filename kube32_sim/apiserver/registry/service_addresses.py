"""Maintain an IPAddress object for each cluster IP of a Service.

As in upstream, the IPAddress is created before its Service has the address and deleted after it.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import IP_ADDRESSES, SERVICES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.ip_validation import is_ipv6, parse_ip
from kube32_sim.apis.networking import IP_ADDRESS_MANAGER_LABEL
from kube32_sim.storage.interface import (
    KeyExistsError,
    KeyNotFoundError,
    Store,
    StoreUnavailableError,
    TransactionConflictError,
)
from kube32_sim.storage.objects import StoredObject

MANAGER = "ipallocator.k8s.io"
_FAMILY_LABEL = "ipaddress.kubernetes.io/ip-family"


def get_cluster_ips(service: JsonObject | None) -> frozenset[str]:
    """Return a Service's cluster IPs in canonical form."""
    texts = () if service is None else service["spec"].get("clusterIPs") or ()
    return frozenset(str(address) for text in texts if (address := parse_ip(text)) is not None)


def is_allocator_managed(obj: JsonObject) -> bool:
    """Return whether an IPAddress was created by the allocator rather than by a user."""
    return (obj["metadata"].get("labels") or {}).get(IP_ADDRESS_MANAGER_LABEL) == MANAGER


_MANAGED_FIELDS: JsonObject = {
    "f:metadata": {"f:labels": {".": {}, f"f:{_FAMILY_LABEL}": {}, f"f:{IP_ADDRESS_MANAGER_LABEL}": {}}},
    "f:spec": {"f:parentRef": {".": {}, "f:name": {}, "f:namespace": {}, "f:resource": {}}},
}
"""The FieldsV1 set that all allocated IPAddress objects share."""


def build_ip_address(name: str, service: JsonObject, uid: str, now: str) -> JsonObject:
    labels = {_FAMILY_LABEL: "IPv6" if is_ipv6(name) else "IPv4", IP_ADDRESS_MANAGER_LABEL: MANAGER}
    entry = {
        "manager": "kube-apiserver",
        "operation": "Update",
        "apiVersion": "networking.k8s.io/v1",
        "time": now,
        "fieldsType": "FieldsV1",
        "fieldsV1": _MANAGED_FIELDS,
    }
    return {
        "metadata": {"name": name, "uid": uid, "creationTimestamp": now, "labels": labels, "managedFields": [entry]},
        "spec": _build_spec(service),
    }


def _build_spec(service: JsonObject) -> JsonObject:
    metadata = service["metadata"]
    return {"parentRef": {"resource": "services", "namespace": metadata["namespace"], "name": metadata["name"]}}


class IPAddressManager:
    """Manager that keeps IPAddress objects in sync with the stored Services."""

    def __init__(self, store: Store, ids: IdGenerator, clock: Clock) -> None:
        self._store = store
        self._ids = ids
        self._clock = clock

    async def reserve(self, service: JsonObject, before: JsonObject | None, now: str) -> None:
        """Create IPAddress objects for a Service's new cluster IPs.

        Raises:
            TransactionConflictError: Another replica wrote first, so addresses and node ports must be allocated again.
        """
        for name in sorted(get_cluster_ips(service) - get_cluster_ips(before)):
            await self._reserve(name, service, now, is_new=True)

    async def _reserve(self, name: str, service: JsonObject, now: str, *, is_new: bool) -> None:
        """Create an IPAddress, or take over the one left by the address's previous Service.

        This never retries. After a conflict, the store renews the guard, so a retry would let the caller go on to store
        node ports that it chose before another replica's write.
        """
        spec = _build_spec(service)
        is_first_try = True

        def reassign(current: StoredObject) -> JsonObject | None:
            nonlocal is_first_try
            if not is_first_try:
                raise TransactionConflictError
            is_first_try = False
            if not is_allocator_managed(current.get_object()):
                return None
            if is_new and current.get_object()["spec"] != spec and self._is_in_use(current):
                raise TransactionConflictError  # Another replica has since given the address to a Service.
            return {**current.copy(), "spec": spec}

        existing = self._store.get(IP_ADDRESSES, name)
        try:
            if existing is None:
                address = build_ip_address(name, service, self._ids.generate_uid(), now)
                await self._store.create(IP_ADDRESSES, name, address)
            elif is_new or existing.get_object()["spec"] != spec:
                await self._store.update(IP_ADDRESSES, name, reassign)
        except KeyExistsError, KeyNotFoundError:
            raise TransactionConflictError from None

    async def _repair_service(self, key: str, now: str) -> None:
        """Give a Service its IPAddress objects. Other replicas may change or delete it meanwhile."""
        while (stored := self._store.get(SERVICES, key)) is not None:
            service = stored.get_object()
            with suppress(TransactionConflictError):
                for name in sorted(get_cluster_ips(service)):
                    await self._reserve(name, service, now, is_new=False)
                return

    async def repair(self, now: str) -> None:
        """Create missing IPAddress objects and delete orphaned ones, in case a process exited between writes."""
        for key in [service.key for service in self._store.list(SERVICES)]:
            await self._repair_service(key, now)
        await self._delete_orphans(list(self._store.list(IP_ADDRESSES)))

    def release(self, names: Iterable[str]) -> None:
        """Start a background task that deletes the named IPAddress objects if they are allocator-managed and unused."""
        addresses = [stored for name in sorted(names) if (stored := self._store.get(IP_ADDRESSES, name))]
        self._clock.spawn(self._release(addresses), "release IP addresses")

    async def _release(self, addresses: Iterable[StoredObject]) -> None:
        with suppress(StoreUnavailableError):  # the next repair deletes them
            async with self._store.guard(SERVICES[1]):  # wait for Service creates, which store the IPAddress first
                await self._delete_orphans(addresses)

    async def _delete_orphans(self, addresses: Iterable[StoredObject]) -> None:
        """Delete those of the addresses that no Service uses and that have not changed since they were read."""
        for stored in addresses:
            if self._store.get(IP_ADDRESSES, stored.name) is not None and self._is_orphaned(stored):
                with suppress(KeyNotFoundError, TransactionConflictError):
                    await self._store.delete(IP_ADDRESSES, stored.name, partial(self._check_orphaned, stored.revision))

    def _check_orphaned(self, revision: int, stored: StoredObject) -> None:
        # An address that another replica has reserved again looks orphaned until its Service is stored. Retrying for
        # each new reservation would hold the guard until this replica's own writes, and so its startup, time out.
        if stored.revision != revision or not self._is_orphaned(stored):
            raise TransactionConflictError

    def _is_orphaned(self, stored: StoredObject) -> bool:
        return is_allocator_managed(stored.get_object()) and not self._is_in_use(stored)

    def _is_in_use(self, stored: StoredObject) -> bool:
        """Return whether the parent Service exists and has this address."""
        parent = stored.get_object()["spec"]["parentRef"]
        service = self._store.get(SERVICES, f"{parent.get('namespace')}/{parent['name']}")
        return service is not None and stored.name in get_cluster_ips(service.get_object())
