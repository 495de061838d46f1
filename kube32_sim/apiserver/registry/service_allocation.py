"""Allocate IP families, cluster IPs and node ports to Services.

The rules and messages come from upstream's `pkg/registry/core/service/storage/alloc.go`. `allocate` only chooses
values. They are marked as used when `ServiceAllocators.observe` sees the stored Service, so dry runs and rejected
writes need no cleanup.
"""

import ipaddress
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator
from itertools import chain

from kube32_sim.apimachinery.errors import FieldError, invalid, invalid_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.core.service.validation import CLUSTER_IP_NONE, is_headless, needs_health_check
from kube32_sim.apis.ip_validation import Network, is_ipv6, parse_cidr_sloppy, parse_ip
from kube32_sim.apiserver.registry.service_addresses import get_cluster_ips

SERVICE_RANGE = "10.96.0.0/16"
NODE_PORTS = (30000, 32767)


class RangeAllocator:
    """Reference-counted allocator for the integers from 0 to `size - 1`.

    Finding a free number takes a few probes while at most half of the range is in use, and one pass at worst.

    Args:
        ids: Source of randomness. Without it, numbers are allocated sequentially.
        reserved: How many of the lowest numbers are only used after all others.
    """

    def __init__(self, size: int, ids: IdGenerator | None = None, reserved: int = 0) -> None:
        self.size = size
        self._ids = ids
        self._reserved = reserved if reserved < size else 0
        self._allocated: Counter[int] = Counter()
        self._next = self._reserved

    def is_allocated(self, number: int) -> bool:
        return number in self._allocated

    def take(self, number: int) -> None:
        self._allocated[number] += 1
        if number == self._next:
            self._next = number + 1 if number + 1 < self.size else self._reserved

    def release(self, number: int) -> None:
        self._allocated[number] -= 1
        if self._allocated[number] <= 0:
            del self._allocated[number]

    def iter_free(self, is_excluded: Callable[[int], bool]) -> Iterator[int]:
        """Yield free numbers for which `is_excluded` is false, without allocating them.

        If the allocator has a source of randomness, a number can be yielded again unless the caller excludes it.
        """
        sequential = self._iter_sequential_candidates()
        while True:
            candidates = chain(self._iter_random_candidates(), sequential)
            free = next(
                (number for number in candidates if number not in self._allocated and not is_excluded(number)), None
            )
            if free is None:
                return
            yield free

    def _iter_random_candidates(self) -> Iterator[int]:
        if self._ids is not None:
            for _ in range(8):
                yield self._reserved + self._ids.generate_integer(self.size - self._reserved)

    def _iter_sequential_candidates(self) -> Iterator[int]:
        span = self.size - self._reserved
        start = self._next - self._reserved
        for offset in range(span):
            yield self._reserved + (start + offset) % span
        yield from range(self._reserved)


def _compute_static_band_size(size: int, step: int, maximum: int) -> int:
    """Return the size of the lower band of a range, which is preferred for static assignment."""
    return 0 if size <= _MIN_STATIC_BAND else min(max(_MIN_STATIC_BAND, size // step), maximum)


_MIN_STATIC_BAND = 16


class AddressRange:
    """The usable Service addresses of a network: all but the first and the last."""

    def __init__(self, network: Network, ids: IdGenerator | None) -> None:
        self.network = network
        usable = max(network.num_addresses - 2, 1)
        self._base = int(network.network_address) + 1
        self._allocated = RangeAllocator(usable, ids, _compute_static_band_size(usable, 16, 256))

    def get_offset(self, text: str) -> int | None:
        """Return an address's offset in the range, or None if it is outside."""
        address = parse_ip(text)
        if address is None or address.version != self.network.version or address not in self.network:
            return None
        number = int(address) - self._base
        return number if 0 <= number < self._allocated.size else None

    def set_allocated(self, texts: Iterable[str], *, taken: bool) -> None:
        for text in texts:
            number = self.get_offset(text)
            if number is None:
                continue
            if taken:
                self._allocated.take(number)
            else:
                self._allocated.release(number)

    def find_free(self, is_excluded: Callable[[str], bool]) -> str | None:
        """Return a free address for which `is_excluded` is false, or None if there is none."""
        numbers = self._allocated.iter_free(lambda number: is_excluded(self._get_address_at(number)))
        number = next(numbers, None)
        return None if number is None else self._get_address_at(number)

    def _get_address_at(self, number: int) -> str:
        return str(ipaddress.ip_address(self._base + number))


class ServiceAllocators:
    """The cluster IPs and node ports that are in use.

    Args:
        cidr: The default Service network. ServiceCIDRs add more through `add_range`.
        ports: The first and last node port.
    """

    def __init__(
        self, ids: IdGenerator | None = None, cidr: str = SERVICE_RANGE, ports: tuple[int, int] = NODE_PORTS
    ) -> None:
        self._ids = ids
        self.network = ipaddress.ip_network(cidr)
        self.family = "IPv4" if self.network.version == 4 else "IPv6"
        self._ranges = {cidr: AddressRange(self.network, ids)}
        self._users = {cidr: {""}}  # ServiceCIDR names by network; "" pins the default network
        self._taken: Counter[str] = Counter()
        self.ports = ports
        size = ports[1] - ports[0] + 1
        self._node_ports = RangeAllocator(size, ids, _compute_static_band_size(size, 32, 128))

    def add_range(self, name: str, cidr: str) -> None:
        """Add a ServiceCIDR's network, unless its IP family differs from the cluster's."""
        network = parse_cidr_sloppy(cidr)
        if network is None or network.version != self.network.version:
            return
        self._users.setdefault(cidr, set()).add(name)
        if cidr not in self._ranges:
            added = self._ranges[cidr] = AddressRange(network, self._ids)
            added.set_allocated(self._taken.elements(), taken=True)

    def drop_range(self, name: str, cidr: str) -> None:
        users = self._users.get(cidr, set())
        users.discard(name)
        if not users:
            self._ranges.pop(cidr, None)
            self._users.pop(cidr, None)

    def find_range(self, text: str) -> AddressRange | None:
        """Return the first range whose network contains an IP address, or None if there is none.

        The network and broadcast addresses also match, although they cannot be allocated.
        """
        address = parse_ip(text)
        same_family = (
            ip_range
            for ip_range in self._ranges.values()
            if address is not None and address.version == ip_range.network.version
        )
        return next((ip_range for ip_range in same_family if address in ip_range.network), None)

    def observe(self, new: JsonObject | None, old: JsonObject | None) -> None:
        """Update the allocations after a Service write. `old` is None on create, and `new` is None on delete."""
        before = self._get_allocations(old)
        after = self._get_allocations(new)
        for text in before[0] - after[0]:
            self.set_allocated(text, taken=False)
        for text in after[0] - before[0]:
            self.set_allocated(text, taken=True)
        for port in before[1] - after[1]:
            self._node_ports.release(port)
        for port in after[1] - before[1]:
            self._node_ports.take(port)

    def _get_allocations(self, service: JsonObject | None) -> tuple[frozenset[str], set[int]]:
        """Return a Service's cluster IPs and the offsets of its node ports in the port range."""
        if service is None:
            return frozenset(), set()
        ports = filter(self.is_port_in_range, iter_node_ports(service["spec"]))
        return get_cluster_ips(service), {port - self.ports[0] for port in ports}

    def set_allocated(self, text: str, *, taken: bool) -> None:
        """Mark an address as allocated or released."""
        self._taken[text] += 1 if taken else -1
        if self._taken[text] <= 0:
            del self._taken[text]
        for ip_range in self._ranges.values():
            ip_range.set_allocated((text,), taken=taken)

    def is_port_in_range(self, port: int) -> bool:
        return self.ports[0] <= port <= self.ports[1]

    def is_address_allocated(self, text: str) -> bool:
        address = parse_ip(text)
        return address is not None and str(address) in self._taken

    def is_port_allocated(self, port: int) -> bool:
        return self._node_ports.is_allocated(port - self.ports[0])

    def find_free_address(self) -> str | None:
        """Return a free cluster IP without allocating it, or None if all ranges are full."""
        free = (ip_range.find_free(self._taken.__contains__) for ip_range in self._ranges.values())
        return next((text for text in free if text is not None), None)

    def iter_free_ports(self, excluded: Container[int]) -> Iterator[int]:
        """Yield free node ports that are not in `excluded`, which may grow during iteration."""
        first = self.ports[0]
        return (number + first for number in self._node_ports.iter_free(lambda number: number + first in excluded))


def iter_node_ports(spec: JsonObject) -> Iterator[int]:
    """Yield a Service's node ports, including its health check port."""
    for port in spec.get("ports") or ():
        if port.get("nodePort"):
            yield port["nodePort"]
    if spec.get("healthCheckNodePort"):
        yield spec["healthCheckNodePort"]


RANGE_FULL = "range is full"
IP_ALLOCATED = "provided IP is already allocated"
PORT_ALLOCATED = "provided port is already allocated"
MISMATCHED_NETWORK = "the provided network does not match the current range"
NOT_DUAL_STACK = "this cluster is not configured for dual-stack services"
_POLICY_PATH = "spec.ipFamilyPolicy"


def allocate(obj: JsonObject, old: JsonObject | None, allocators: ServiceAllocators) -> None:
    """Assign IP families, cluster IPs and node ports to a Service in place. Any given cluster IPs must be valid.

    Raises:
        ApiError: 422 if an address or port is in use or out of range, or the range is full.
    """
    spec = obj["spec"]
    old_spec = old["spec"] if old is not None else None
    errors: list[FieldError] = []
    if spec.get("type") != "ExternalName" and not _is_unchanged_prefer_dual_stack(spec, old_spec):
        errors = _init_ip_families(spec, old_spec, allocators) or _allocate_cluster_ips(spec, old_spec, allocators)
    # As in upstream, only the first step that fails reports its errors.
    errors = errors or _allocate_node_ports(spec, old_spec, allocators)
    if errors:
        raise invalid("", "Service", obj["metadata"].get("name", ""), errors)


def _is_unchanged_prefer_dual_stack(spec: JsonObject, old_spec: JsonObject | None) -> bool:
    """Return whether an update leaves the type, IPs and families of a PreferDualStack Service unchanged."""
    if old_spec is None or spec.get("type") != old_spec.get("type"):
        return False
    policies = {spec.get("ipFamilyPolicy"), old_spec.get("ipFamilyPolicy") or "PreferDualStack"}
    same = all((spec.get(field) or []) == (old_spec.get(field) or []) for field in ("clusterIPs", "ipFamilies"))
    return policies == {"PreferDualStack"} and same


def _init_ip_families(spec: JsonObject, old_spec: JsonObject | None, allocators: ServiceAllocators) -> list[FieldError]:
    selectorless_headless = is_headless(spec) and not spec.get("selector")
    if not spec.get("ipFamilyPolicy"):
        old_policy = (old_spec or {}).get("ipFamilyPolicy")
        spec["ipFamilyPolicy"] = old_policy or ("RequireDualStack" if selectorless_headless else "SingleStack")
    policy = spec["ipFamilyPolicy"]
    errors = _downgrade_families(spec, old_spec, policy) if old_spec is not None else []
    errors += _validate_family_policy(spec, policy)
    families: list[str] = list(spec.get("ipFamilies") or ())
    errors += _infer_families(spec, families, allocators)
    if errors:
        return errors
    if selectorless_headless:
        spec["ipFamilies"] = _complete_headless_families(families or [allocators.family], policy)
        return []
    if policy == "RequireDualStack":
        errors.append(invalid_value(_POLICY_PATH, policy, NOT_DUAL_STACK))
    for index, family in enumerate(families):
        if family != allocators.family:
            errors.append(invalid_value(f"spec.ipFamilies[{index}]", family, "not configured on this cluster"))
    spec["ipFamilies"] = families or [allocators.family]
    return errors


def _downgrade_families(spec: JsonObject, old_spec: JsonObject, policy: str) -> list[FieldError]:
    """Handle an update from dual-stack to single-stack, and return any field errors.

    With the SingleStack policy, unchanged clusterIPs and ipFamilies lists are truncated to their first entry. With any
    other policy, removing the second entry is an error.
    """
    errors: list[FieldError] = []
    for field, label in (("clusterIPs", "cluster IP"), ("ipFamilies", "IP family")):
        new_values = spec.get(field) or []
        old_values = old_spec.get(field) or []
        if policy != "SingleStack":
            if 0 < len(new_values) < len(old_values):
                reason = f"must be 'SingleStack' to release the secondary {label}"
                errors.append(invalid_value(_POLICY_PATH, policy, reason))
        elif new_values == old_values and len(new_values) > 1:
            spec[field] = new_values[:1]
    return errors


def _validate_family_policy(spec: JsonObject, policy: str) -> list[FieldError]:
    if policy != "SingleStack":
        return []
    reason = "must be 'RequireDualStack' or 'PreferDualStack' when multiple {} are specified"
    fields = (("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families"))
    return [
        invalid_value(_POLICY_PATH, policy, reason.format(label))
        for field, label in fields
        if len(spec.get(field) or ()) == 2
    ]


def _infer_families(spec: JsonObject, families: list[str], allocators: ServiceAllocators) -> list[FieldError]:
    """Append the IP family of each cluster IP that has no entry in `families` yet.

    Return field errors for addresses whose family is not configured on the cluster.
    """
    errors: list[FieldError] = []
    for index, address in enumerate(spec.get("clusterIPs") or ()):
        if address == CLUSTER_IP_NONE:
            break
        family = "IPv6" if is_ipv6(address) else "IPv4"
        if index < len(families):
            continue
        if family == allocators.family:
            families.append(family)
        else:
            reason = f"{family} is not configured on this cluster"
            errors.append(invalid_value(f"spec.clusterIPs[{index}]", spec["clusterIPs"], reason))
    return errors


def _complete_headless_families(families: list[str], policy: str) -> list[str]:
    """Return the IP families of a headless Service without a selector.

    Unless the policy is SingleStack, both families are included, because the endpoints can be of either family.
    """
    if len(families) == 2 or policy == "SingleStack":
        return families
    return [*families, "IPv6" if families[0] == "IPv4" else "IPv4"]


def _allocate_cluster_ips(
    spec: JsonObject, old_spec: JsonObject | None, allocators: ServiceAllocators
) -> list[FieldError]:
    """Assign a free cluster IP or check that the requested IPs are available, and return any field errors.

    This applies only to non-headless Services that are new or were previously of type ExternalName.
    """
    if is_headless(spec) or (old_spec is not None and old_spec.get("type") != "ExternalName"):
        return []
    requested = spec.get("clusterIPs") or []
    if not requested:
        address = allocators.find_free_address()
        if address is None:
            return [invalid_value("spec.clusterIPs", [], f"failed to allocate a serviceIP: {RANGE_FULL}")]
        spec["clusterIP"] = address
        spec["clusterIPs"] = [address]
        return []
    for text in requested:
        if reason := _check_ip_available(text, allocators):
            return [invalid_value("spec.clusterIPs", requested, f"failed to allocate IP {text}: {reason}")]
    return []


def _check_ip_available(text: str, allocators: ServiceAllocators) -> str:
    ip_range = allocators.find_range(text)
    if ip_range is None:
        return MISMATCHED_NETWORK
    if ip_range.get_offset(text) is None:
        return f"the provided IP ({text}) is not in the valid range. The range of valid IPs is {ip_range.network}"
    return IP_ALLOCATED if allocators.is_address_allocated(text) else ""


def _should_allocate_node_ports(spec: JsonObject) -> bool:
    """Return whether ports without an explicit nodePort should get one."""
    return spec.get("type") == "NodePort" or spec.get("allocateLoadBalancerNodePorts", True) is not False


def _allocate_node_ports(
    spec: JsonObject, old_spec: JsonObject | None, allocators: ServiceAllocators
) -> list[FieldError]:
    if spec.get("type") not in ("NodePort", "LoadBalancer"):
        return []
    old_ports = set(iter_node_ports(old_spec)) if old_spec is not None else set()
    taken = dict.fromkeys(iter_node_ports(spec), "")
    free = allocators.iter_free_ports(taken)
    if old_spec is None:
        errors = _init_node_ports(spec, taken, free, allocators)
    else:
        errors = _update_node_ports(spec, old_ports, taken, free, allocators)
    return errors or _allocate_health_check_port(spec, old_spec, old_ports, free, allocators)


def _init_node_ports(
    spec: JsonObject, taken: dict[int, str], free: Iterator[int], allocators: ServiceAllocators
) -> list[FieldError]:
    """Assign node ports to a new Service and return any field errors.

    Entries can share a node port only if they have the same Service port, such as 53/TCP and 53/UDP.
    """
    ports = spec.get("ports") or []
    requested = {port.get("port", 0): port["nodePort"] for port in reversed(ports) if port.get("nodePort")}
    assigned: dict[int, int] = {}
    reserved: set[int] = set()
    for index, port in enumerate(ports):
        number = port.get("port", 0)
        explicit = port.get("nodePort", 0)
        if not explicit and not _should_allocate_node_ports(spec):
            continue
        node_port = explicit if number in assigned else requested.get(number, 0)
        if number in assigned and explicit in (0, assigned[number]):
            port["nodePort"] = assigned[number]
            continue
        if node_port:
            if reason := PORT_ALLOCATED if node_port in reserved else _check_port_available(node_port, allocators):
                return [invalid_value(f"spec.ports[{index}].nodePort", node_port, reason)]
        else:
            node_port = next(free, 0)
            if not node_port:
                return [_build_ports_exhausted_error(index)]
            taken[node_port] = ""
        reserved.add(node_port)
        port["nodePort"] = node_port
        assigned.setdefault(number, node_port)
    return []


def _update_node_ports(
    spec: JsonObject, old_ports: set[int], taken: dict[int, str], free: Iterator[int], allocators: ServiceAllocators
) -> list[FieldError]:
    """Assign node ports to an updated Service and return any field errors.

    The Service may reuse any of `old_ports`, the node ports that it had before the update.
    """
    reserved: set[int] = set()
    for index, port in enumerate(spec.get("ports") or ()):
        number = port.get("nodePort", 0)
        if number and number not in old_ports and number not in reserved:
            if reason := _check_port_available(number, allocators):
                return [invalid_value(f"spec.ports[{index}].nodePort", number, reason)]
            reserved.add(number)
        elif not number and _should_allocate_node_ports(spec):
            port["nodePort"] = next(free, 0)
            if not port["nodePort"]:
                return [_build_ports_exhausted_error(index)]
            taken[port["nodePort"]] = ""
    return []


def _build_ports_exhausted_error(index: int) -> FieldError:
    return invalid_value(f"spec.ports[{index}].nodePort", 0, f"failed to allocate a nodePort: {RANGE_FULL}")


def _check_port_available(number: int, allocators: ServiceAllocators) -> str:
    if not allocators.is_port_in_range(number):
        low, high = allocators.ports
        return f"provided port is not in the valid range. The range of valid ports is {low}-{high}"
    return PORT_ALLOCATED if allocators.is_port_allocated(number) else ""


def _allocate_health_check_port(
    spec: JsonObject,
    old_spec: JsonObject | None,
    old_ports: set[int],
    free: Iterator[int],
    allocators: ServiceAllocators,
) -> list[FieldError]:
    """Assign or validate the health check node port if the Service did not need one before but does now.

    Return a field error on failure. Upstream returns a 500 instead.
    """
    if not needs_health_check(spec) or (old_spec is not None and needs_health_check(old_spec)):
        return []
    path = "spec.healthCheckNodePort"
    number = spec.get("healthCheckNodePort", 0)
    if not number:
        spec["healthCheckNodePort"] = next(free, 0)
        message = f"failed to allocate a HealthCheck NodePort 0: {RANGE_FULL}"
        return [] if spec["healthCheckNodePort"] else [invalid_value(path, 0, message)]
    service_ports = [port.get("nodePort", 0) for port in spec.get("ports") or ()]
    reason = (
        PORT_ALLOCATED if number in service_ports or number in old_ports else _check_port_available(number, allocators)
    )
    message = f"failed to allocate requested HealthCheck NodePort {number}: {reason}"
    return [invalid_value(path, number, message)] if reason else []
