"""Allocate IP families, cluster IPs and node ports to Services.

Rules and words are upstream's `pkg/registry/core/service/storage/alloc.go`.  `ServiceAllocators` knows who holds what.
"""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator
from itertools import chain

from kube32_sim.apimachinery.errors import FieldError, invalid, invalid_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.core.service.validation import CLUSTER_IP_NONE, is_headless, needs_health_check
from kube32_sim.apis.ip_validation import Network, is_ipv6, parse_cidr_sloppy, parse_ip

# `ServiceAllocators` tracks the cluster IPs and node ports in use: those of stored Services (`observe`), and
# addresses reserved by other objects (`set_allocated`).
# Allocating takes nothing: only `observe` does, so a dry run leaves no trace and
# a refused write nothing to give back.

SERVICE_RANGE = "10.96.0.0/16"
NODE_PORTS = (30000, 32767)


class Allocator:
    """Numbers from 0 to size-1 that may each be held by several (ports: one per protocol), by count.

    free() answers one nobody holds: from `ids` by chance, without `ids` the lowest after the last one taken.  Cost is a
    few probes while at most half of the range is taken, and one pass over it when it is nearly full.
    """

    def __init__(self, size: int, ids: IdGenerator | None = None, reserved: int = 0) -> None:
        """reserved: how many of the lowest numbers are only given out once the others are gone."""
        self.size = size
        self._ids = ids
        self._reserved = reserved if reserved < size else 0
        self._held: Counter[int] = Counter()
        self._next = self._reserved

    def has(self, number: int) -> bool:
        return number in self._held

    def take(self, number: int) -> None:
        self._held[number] += 1
        if number == self._next:
            self._next = number + 1 if number + 1 < self.size else self._reserved

    def release(self, number: int) -> None:
        self._held[number] -= 1
        if self._held[number] <= 0:
            del self._held[number]

    def free(self) -> int | None:
        """A number nobody holds; None where there is none."""
        return next(self.iter_free(lambda _: False), None)

    def iter_free(self, taken: Callable[[int], bool]) -> Iterator[int]:
        """Numbers that nobody holds and that are not `taken` when it is their turn; all of them in one pass at most."""
        in_turn = self._sequential_candidates()
        while True:
            candidates = chain(self._random_candidates(), in_turn)
            found = next((number for number in candidates if number not in self._held and not taken(number)), None)
            if found is None:
                return
            yield found

    def _random_candidates(self) -> Iterator[int]:
        if self._ids is not None:
            for _ in range(8):
                yield self._reserved + self._ids.integer(self.size - self._reserved)

    def _sequential_candidates(self) -> Iterator[int]:
        span, start = self.size - self._reserved, self._next - self._reserved
        for offset in range(span):
            yield self._reserved + (start + offset) % span
        yield from range(self._reserved)


def _static_band_size(size: int, step: int, maximum: int) -> int:
    """The lower part of a range, kept for what users choose themselves: one step-th of it, within bounds."""
    return 0 if size <= _MIN_STATIC_BAND else min(max(_MIN_STATIC_BAND, size // step), maximum)


_MIN_STATIC_BAND = 16


class AddressRange:
    """The addresses of a network that Services may have: all but the first and the last."""

    def __init__(self, network: Network, ids: IdGenerator | None) -> None:
        self.network = network
        usable = max(network.num_addresses - 2, 1)
        self._base = int(network.network_address) + 1
        self._held = Allocator(usable, ids, _static_band_size(usable, 16, 256))

    def offset_of(self, text: str) -> int | None:
        """An address as its place in the range; None where it is outside."""
        address = parse_ip(text)
        if address is None or address.version != self.network.version or address not in self.network:
            return None
        number = int(address) - self._base
        return number if 0 <= number < self._held.size else None

    def set_allocated(self, texts: Iterable[str], *, taken: bool) -> None:
        for text in texts:
            number = self.offset_of(text)
            if number is not None:
                (self._held.take if taken else self._held.release)(number)

    def has(self, text: str) -> bool:
        number = self.offset_of(text)
        return number is not None and self._held.has(number)

    def free(self, elsewhere: Callable[[str], bool]) -> str | None:
        """An address that nobody holds here, nor `elsewhere`."""
        numbers = self._held.iter_free(lambda number: elsewhere(self._address_at(number)))
        number = next(numbers, None)
        return None if number is None else self._address_at(number)

    def _address_at(self, number: int) -> str:
        return str(ipaddress.ip_address(self._base + number))


class ServiceAllocators:
    """What Services hold.  cidr: an IPv4 network; ports: the first and last node port.

    More networks come and go with the cluster's ServiceCIDRs (`add_range`, `drop_range`).
    """

    def __init__(
        self, ids: IdGenerator | None = None, cidr: str = SERVICE_RANGE, ports: tuple[int, int] = NODE_PORTS
    ) -> None:
        self._ids = ids
        self.network = ipaddress.ip_network(cidr)
        self.family = "IPv4" if self.network.version == 4 else "IPv6"
        self._ranges = {cidr: AddressRange(self.network, ids)}
        self._users = {cidr: {""}}
        """Which ServiceCIDRs name a network; "" stands for the option, which never goes."""
        self._taken: Counter[str] = Counter()
        self.ports = ports
        size = ports[1] - ports[0] + 1
        self._node_ports = Allocator(size, ids, _static_band_size(size, 32, 128))

    def add_range(self, name: str, cidr: str) -> None:
        """A ServiceCIDR of that name lets Services have addresses of a network, if it is of the cluster's family."""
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

    def range_of(self, text: str) -> AddressRange | None:
        """The network that an address is in, usable or not."""
        address = parse_ip(text)
        found = (
            each for each in self._ranges.values() if address is not None and address.version == each.network.version
        )
        return next((each for each in found if address in each.network), None)

    def observe(self, new: JsonObject | None, old: JsonObject | None) -> None:
        """A Service was stored: old None: created, new None: gone.  Takes and gives back what they hold."""
        before, after = self._get_allocations(old), self._get_allocations(new)
        for text in before[0] - after[0]:
            self.set_allocated(text, taken=False)
        for text in after[0] - before[0]:
            self.set_allocated(text, taken=True)
        for port in before[1] - after[1]:
            self._node_ports.release(port)
        for port in after[1] - before[1]:
            self._node_ports.take(port)

    def _get_allocations(self, service: JsonObject | None) -> tuple[set[str], set[int]]:
        """A Service's addresses, and the places of its node ports in their range (one for all its protocols)."""
        if service is None:
            return set(), set()
        spec = service["spec"]
        addresses = {str(address) for text in spec.get("clusterIPs") or () if (address := parse_ip(text)) is not None}
        return addresses, {port - self.ports[0] for port in node_ports(spec) if self.in_range(port)}

    def set_allocated(self, text: str, *, taken: bool) -> None:
        """An address is taken, or given back."""
        self._taken[text] += 1 if taken else -1
        if self._taken[text] <= 0:
            del self._taken[text]
        for each in self._ranges.values():
            each.set_allocated((text,), taken=taken)

    def in_range(self, port: int) -> bool:
        return self.ports[0] <= port <= self.ports[1]

    def has_address(self, text: str) -> bool:
        address = parse_ip(text)
        return address is not None and str(address) in self._taken

    def has_port(self, port: int) -> bool:
        return self._node_ports.has(port - self.ports[0])

    def find_free_address(self) -> str | None:
        """An address that nobody holds, of the first network that has one."""
        free = (each.free(self._taken.__contains__) for each in self._ranges.values())
        return next((text for text in free if text is not None), None)

    def iter_free_ports(self, besides: Container[int]) -> Iterator[int]:
        """Ports nobody holds, one after the other, without those in `besides`, which may grow between them."""
        first = self.ports[0]
        return (number + first for number in self._node_ports.iter_free(lambda number: number + first in besides))


def node_ports(spec: JsonObject) -> Iterator[int]:
    """The node ports a Service has, that of its health check too."""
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
    """Give a valid Service (new, or the next state of `old`) its families, addresses and node ports, in place.

    Raises ApiError 422 in upstream's words for an address or port that is taken or outside the range.
    """
    spec, before = obj["spec"], old["spec"] if old is not None else None
    errors: list[FieldError] = []
    if spec.get("type") != "ExternalName" and not _is_unchanged_prefer_dual_stack(spec, before):
        errors = _init_ip_families(spec, before, allocators) or _allocate_cluster_ips(spec, before, allocators)
    errors = errors or _allocate_node_ports(spec, before, allocators)
    if errors:
        raise invalid("", "Service", obj["metadata"].get("name", ""), errors)


def _is_unchanged_prefer_dual_stack(spec: JsonObject, before: JsonObject | None) -> bool:
    """Whether nobody asks for more or fewer families than a Service that prefers two has got."""
    if before is None or spec.get("type") != before.get("type"):
        return False
    policies = {spec.get("ipFamilyPolicy"), before.get("ipFamilyPolicy") or "PreferDualStack"}
    same = all((spec.get(field) or []) == (before.get(field) or []) for field in ("clusterIPs", "ipFamilies"))
    return policies == {"PreferDualStack"} and same


# families


def _init_ip_families(spec: JsonObject, before: JsonObject | None, allocators: ServiceAllocators) -> list[FieldError]:
    by_hand = is_headless(spec) and not spec.get("selector")
    if not spec.get("ipFamilyPolicy"):
        had = (before or {}).get("ipFamilyPolicy")
        spec["ipFamilyPolicy"] = had or ("RequireDualStack" if by_hand else "SingleStack")
    policy = spec["ipFamilyPolicy"]
    found = _downgrade_families(spec, before, policy) if before is not None else []
    found += _validate_family_policy(spec, policy)
    families: list[str] = list(spec.get("ipFamilies") or ())
    found += _infer_families(spec, families, allocators)
    if found:
        return found
    if by_hand:
        spec["ipFamilies"] = _complete_headless_families(families or [allocators.family], policy)
        return []
    if policy == "RequireDualStack":
        found.append(invalid_value(_POLICY_PATH, policy, NOT_DUAL_STACK))
    for index, family in enumerate(families):
        if family != allocators.family:
            found.append(invalid_value(f"spec.ipFamilies[{index}]", family, "not configured on this cluster"))
    spec["ipFamilies"] = families or [allocators.family]
    return found


def _downgrade_families(spec: JsonObject, before: JsonObject, policy: str) -> list[FieldError]:
    """Asking for a single stack lets go of the second family; taking it out of the lists alone does not."""
    found: list[FieldError] = []
    for field, called in (("clusterIPs", "cluster IP"), ("ipFamilies", "IP family")):
        now, was = spec.get(field) or [], before.get(field) or []
        if policy != "SingleStack":
            if 0 < len(now) < len(was):
                reason = f"must be 'SingleStack' to release the secondary {called}"
                found.append(invalid_value(_POLICY_PATH, policy, reason))
        elif now == was and len(now) > 1:
            spec[field] = now[:1]
    return found


def _validate_family_policy(spec: JsonObject, policy: str) -> list[FieldError]:
    reason = "must be 'RequireDualStack' or 'PreferDualStack' when multiple {} are specified"
    fields = (("clusterIPs", "cluster IPs"), ("ipFamilies", "IP families")) if policy == "SingleStack" else ()
    return [
        invalid_value(_POLICY_PATH, policy, reason.format(called))
        for field, called in fields
        if len(spec.get(field) or ()) == 2
    ]


def _infer_families(spec: JsonObject, families: list[str], allocators: ServiceAllocators) -> list[FieldError]:
    """Families that the addresses show are added to those that were named."""
    found: list[FieldError] = []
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
            found.append(invalid_value(f"spec.clusterIPs[{index}]", spec["clusterIPs"], reason))
    return found


def _complete_headless_families(families: list[str], policy: str) -> list[str]:
    """Endpoints that are made by hand may have any family: headless without a selector may be of both."""
    if len(families) == 2 or policy == "SingleStack":
        return families
    return [*families, "IPv6" if families[0] == "IPv4" else "IPv4"]


# addresses


def _allocate_cluster_ips(
    spec: JsonObject, before: JsonObject | None, allocators: ServiceAllocators
) -> list[FieldError]:
    """Given out once: when the Service is new, or was an external name."""
    if is_headless(spec) or (before is not None and before.get("type") != "ExternalName"):
        return []
    wanted = spec.get("clusterIPs") or []
    if not wanted:
        address = allocators.find_free_address()
        if address is None:
            return [invalid_value("spec.clusterIPs", [], f"failed to allocate a serviceIP: {RANGE_FULL}")]
        spec["clusterIP"], spec["clusterIPs"] = address, [address]
        return []
    for text in wanted:
        if reason := _check_ip_available(text, allocators):
            return [invalid_value("spec.clusterIPs", wanted, f"failed to allocate IP {text}: {reason}")]
    return []


def _check_ip_available(text: str, allocators: ServiceAllocators) -> str:
    within = allocators.range_of(text)
    if within is None:
        return MISMATCHED_NETWORK
    if within.offset_of(text) is None:
        return f"the provided IP ({text}) is not in the valid range. The range of valid IPs is {within.network}"
    return IP_ALLOCATED if allocators.has_address(text) else ""


# node ports


def _should_allocate_node_ports(spec: JsonObject) -> bool:
    """Whether ports get node ports that nobody named."""
    return spec.get("type") == "NodePort" or spec.get("allocateLoadBalancerNodePorts", True) is not False


def _allocate_node_ports(
    spec: JsonObject, before: JsonObject | None, allocators: ServiceAllocators
) -> list[FieldError]:
    if spec.get("type") not in ("NodePort", "LoadBalancer"):
        return []
    kept = set(node_ports(before)) if before is not None else set()
    taken = dict.fromkeys(node_ports(spec), "")
    free = allocators.iter_free_ports(taken)
    if before is None:
        found = _init_node_ports(spec, taken, free, allocators)
    else:
        found = _update_node_ports(spec, kept, taken, free, allocators)
    return found or _allocate_health_check_port(spec, before, kept, free, allocators)


def _init_node_ports(
    spec: JsonObject, taken: dict[int, str], free: Iterator[int], allocators: ServiceAllocators
) -> list[FieldError]:
    """Ports of one number share their node port (DNS over TCP and UDP); no others do."""
    ports = spec.get("ports") or []
    asked = {port.get("port", 0): port["nodePort"] for port in reversed(ports) if port.get("nodePort")}
    given: dict[int, int] = {}
    reserved: set[int] = set()
    for index, port in enumerate(ports):
        number, own = port.get("port", 0), port.get("nodePort", 0)
        if not own and not _should_allocate_node_ports(spec):
            continue
        wanted = own if number in given else asked.get(number, 0)
        if number in given and own in (0, given[number]):
            port["nodePort"] = given[number]
            continue
        if wanted:
            if reason := PORT_ALLOCATED if wanted in reserved else _check_port_available(wanted, allocators):
                return [invalid_value(f"spec.ports[{index}].nodePort", wanted, reason)]
        else:
            wanted = next(free, 0)
            if not wanted:
                return [_ports_exhausted_error(index)]
            taken[wanted] = ""
        reserved.add(wanted)
        port["nodePort"] = wanted
        given.setdefault(number, wanted)
    return []


def _update_node_ports(
    spec: JsonObject, kept: set[int], taken: dict[int, str], free: Iterator[int], allocators: ServiceAllocators
) -> list[FieldError]:
    """Ports that came to a Service: a number it has, or has just been given, may serve another protocol as well."""
    reserved: set[int] = set()
    for index, port in enumerate(spec.get("ports") or ()):
        number = port.get("nodePort", 0)
        if number and number not in kept and number not in reserved:
            if reason := _check_port_available(number, allocators):
                return [invalid_value(f"spec.ports[{index}].nodePort", number, reason)]
            reserved.add(number)
        elif not number and _should_allocate_node_ports(spec):
            port["nodePort"] = next(free, 0)
            if not port["nodePort"]:
                return [_ports_exhausted_error(index)]
            taken[port["nodePort"]] = ""
    return []


def _ports_exhausted_error(index: int) -> FieldError:
    return invalid_value(f"spec.ports[{index}].nodePort", 0, f"failed to allocate a nodePort: {RANGE_FULL}")


def _check_port_available(number: int, allocators: ServiceAllocators) -> str:
    if not allocators.in_range(number):
        low, high = allocators.ports
        return f"provided port is not in the valid range. The range of valid ports is {low}-{high}"
    return PORT_ALLOCATED if allocators.has_port(number) else ""


def _allocate_health_check_port(
    spec: JsonObject, before: JsonObject | None, kept: set[int], free: Iterator[int], allocators: ServiceAllocators
) -> list[FieldError]:
    """Upstream answers 500 where it cannot be had; here that is told as what it is."""
    if not needs_health_check(spec) or (before is not None and needs_health_check(before)):
        return []
    path, number = "spec.healthCheckNodePort", spec.get("healthCheckNodePort", 0)
    if not number:
        spec["healthCheckNodePort"] = next(free, 0)
        failed = f"failed to allocate a HealthCheck NodePort 0: {RANGE_FULL}"
        return [] if spec["healthCheckNodePort"] else [invalid_value(path, 0, failed)]
    own = [port.get("nodePort", 0) for port in spec.get("ports") or ()]
    reason = PORT_ALLOCATED if number in own or number in kept else _check_port_available(number, allocators)
    failed = f"failed to allocate requested HealthCheck NodePort {number}: {reason}"
    return [invalid_value(path, number, failed)] if reason else []
