"""Index the devices that ResourceSlices offer, and those that ResourceClaims hold."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.resource.claims import get_allocation_results
from kube32_sim.apis.resource.expressions import encode_device
from kube32_sim.apis.resource.unsupported import check_device
from kube32_sim.scheduler.kubernetes.constraints import NodeTerm, parse_node_selector

DeviceId = tuple[str, str, str]  # (driver, pool, device name)


class Device(NamedTuple):
    """A device of a ResourceSlice.

    Attributes:
        slice_spec: The spec of its ResourceSlice.
        encoded: The input of CEL selectors.
        unsupported_reason: The reason why the simulator cannot allocate it, or "".
    """

    id: DeviceId
    slice_spec: JsonObject
    attributes: JsonObject
    encoded: bytes
    unsupported_reason: str

    def get_attribute(self, qualified_name: str) -> tuple[str, object] | None:
        """Return the type and value of an attribute, or None. The device may omit its driver's domain from the name."""
        attribute = self.attributes.get(qualified_name)
        domain, _, name = qualified_name.partition("/")
        if attribute is None and domain == self.id[0]:
            attribute = self.attributes.get(name)
        return next(iter(attribute.items())) if attribute else None


class Pool(NamedTuple):
    """The devices in the newest generation of a pool that one node can access.

    Attributes:
        incomplete: The driver has not published all of the pool's slices.
        duplicate: A device name that the pool uses twice, which makes it invalid, or "".
    """

    name: str
    devices: list[Device]
    incomplete: bool
    duplicate: str


class _Slice(NamedTuple):
    spec: JsonObject
    devices: list[Device]


class Inventory:
    """The devices of all ResourceSlices."""

    def __init__(self, slices: Iterable[JsonObject]) -> None:
        self._local: dict[str, list[_Slice]] = {}
        self._shared: list[tuple[tuple[NodeTerm, ...] | None, _Slice]] = []
        for obj in sorted(slices, key=lambda obj: obj["metadata"]["name"]):
            spec = obj["spec"]
            entry = _Slice(spec, [_read_device(spec, device) for device in spec.get("devices") or ()])
            if spec.get("nodeName"):
                self._local.setdefault(spec["nodeName"], []).append(entry)
            else:
                self._shared.append((parse_node_selector(spec.get("nodeSelector")), entry))

    def list_pools(self, node: str, labels: Mapping[str, str]) -> list[Pool]:
        """Return the pools that a node can access, sorted by driver and name. Upstream's order is random."""
        slices = list(self._local.get(node, ()))
        for terms, entry in self._shared:
            if terms is None or any(term.matches(node, labels) for term in terms):
                slices.append(entry)
        by_pool: dict[str, list[_Slice]] = {}
        for entry in slices:
            by_pool.setdefault(f"{entry.spec['driver']}/{entry.spec['pool']['name']}", []).append(entry)
        return [_build_pool(name, by_pool[name]) for name in sorted(by_pool)]


def _read_device(spec: JsonObject, device: JsonObject) -> Device:
    return Device(
        id=(spec["driver"], spec["pool"]["name"], device["name"]),
        slice_spec=spec,
        attributes=device.get("attributes") or {},
        encoded=encode_device(spec["driver"], device),
        unsupported_reason=check_device(spec, device),
    )


def _build_pool(name: str, slices: list[_Slice]) -> Pool:
    generation = max(entry.spec["pool"].get("generation", 0) for entry in slices)
    current = [entry for entry in slices if entry.spec["pool"].get("generation", 0) == generation]
    devices = [device for entry in current for device in entry.devices]
    seen = set()
    duplicate = ""
    for device in devices:
        if device.id in seen:
            duplicate = duplicate or device.id[2]
        seen.add(device.id)
    incomplete = len(current) != current[0].spec["pool"].get("resourceSliceCount")
    return Pool(name, devices, incomplete, duplicate)


def collect_allocated_devices(claims: Iterable[JsonObject]) -> set[DeviceId]:
    """Return the devices that claims hold. Admin access leaves a device available."""
    return {
        (result["driver"], result["pool"], result["device"])
        for claim in claims
        for result in get_allocation_results(claim)
        if not result.get("adminAccess")
    }
