"""Search one node's devices for an allocation of all of a pod's unallocated claims.

The search is depth-first, like upstream's, so earlier requests get earlier devices and earlier alternatives.
"""

from collections.abc import Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.resource.expressions import match_device
from kube32_sim.apis.resource.pod_claims import MAX_DEVICES_PER_CLAIM, list_alternatives
from kube32_sim.scheduler.kubernetes.devices.inventory import Device, DeviceId, Pool

MAX_STEPS = 20_000  # per node; stands in for kube-scheduler's ten-second filterTimeout


class AllocationError(Exception):
    """A claim, a class or a pool is broken, which ends the pod's scheduling cycle."""


class SearchLimitError(Exception):
    """The search has taken `MAX_STEPS` steps."""


class Request(NamedTuple):
    """A request for devices, or one of the alternatives of a `firstAvailable` request.

    Attributes:
        claim: The claim's `namespace/name`.
        amount: The number of devices, or None for all that match.
        selectors: The CEL expressions of the class and the request, each with its location for error messages.
        match_attributes: The index and attribute of each of the claim's constraints that applies.
    """

    claim: str
    name: str
    class_name: str
    device_class: JsonObject
    amount: int | None
    admin_access: bool
    selectors: tuple[tuple[str, str], ...]
    match_attributes: tuple[tuple[int, str], ...]

    def describe(self) -> str:
        """Name the request in an error. Upstream omits the parent of an alternative there."""
        return f"claim {self.claim}, request {self.name.rpartition('/')[2]}"

    def is_named_in(self, names: Sequence[str] | None) -> bool:
        """Return whether the `requests` of a constraint or configuration include this one. Empty means all."""
        return not names or self.name in names or self.name.partition("/")[0] in names


class Assignment(NamedTuple):
    """A device that is allocated for a request."""

    request: Request
    device: Device


Assignments = tuple[Assignment, ...]


def read_requests(claim: JsonObject, classes: Mapping[str, JsonObject]) -> list[list[Request]]:
    """Return the alternatives of each of a claim's requests. Their classes must exist."""
    requests = (claim["spec"].get("devices") or {}).get("requests") or ()
    return [[_read_request(claim, entry, classes) for entry in list_alternatives(request)] for request in requests]


def _read_request(claim: JsonObject, entry: JsonObject, classes: Mapping[str, JsonObject]) -> Request:
    key = f"{claim['metadata']['namespace']}/{claim['metadata']['name']}"
    device_class = classes[entry["deviceClassName"]].get("spec") or {}
    selectors = [
        (f"{owner}: selector #{index}", selector["cel"]["expression"])
        for owner, source in ((f"class {entry['deviceClassName']}", device_class), (f"claim {key}", entry))
        for index, selector in enumerate(source.get("selectors") or ())
    ]
    request = Request(
        claim=key,
        name=entry["name"],
        class_name=entry["deviceClassName"],
        device_class=device_class,
        amount=None if entry.get("allocationMode") == "All" else entry.get("count") or 1,
        admin_access=bool(entry.get("adminAccess")),
        selectors=tuple(selectors),
        match_attributes=(),
    )
    match_attributes = tuple(
        (index, constraint["matchAttribute"])
        for index, constraint in enumerate(claim["spec"]["devices"].get("constraints") or ())
        if request.is_named_in(constraint.get("requests"))
    )
    return request._replace(match_attributes=match_attributes)


class DeviceSearch:
    """The search on one node.

    Attributes:
        unsupported_reasons: Why devices that a request selects were left out.
    """

    def __init__(self, requests: Sequence[Sequence[Request]], pools: Sequence[Pool], in_use: Set[DeviceId]) -> None:
        self.unsupported_reasons: set[str] = set()
        self._requests = requests
        self._pools = pools
        self._devices = [(pool, device) for pool in pools for device in pool.devices]
        self._in_use = in_use
        self._dead_ends: set[object] = set()
        self._steps = 0

    def run(self) -> Assignments | None:
        """Return the first allocation, or None if there is none. Raises AllocationError and SearchLimitError."""
        minimums: dict[str, int] = {}
        for alternatives in self._requests:
            claim = alternatives[0].claim
            counts = [request.amount or len(self._select_all(request)) for request in alternatives]
            minimums[claim] = minimums.get(claim, 0) + min(counts)
        for claim, minimum in minimums.items():
            if minimum > MAX_DEVICES_PER_CLAIM:
                limit = f"exceeds the claim limit of {MAX_DEVICES_PER_CLAIM}"
                raise AllocationError(f"claim {claim}: number of requested devices {minimum} {limit}")
        return self._allocate_from(0, ())

    def _allocate_from(self, index: int, assigned: Assignments) -> Assignments | None:
        """Extend an allocation of the requests before `index` to all requests."""
        if index == len(self._requests):
            return assigned
        # Without this, nine claims for one of eight GPUs would try every permutation.
        state = index, _summarize(assigned, self._requests[index][0].claim)
        if state in self._dead_ends:
            return None
        for request in self._requests[index]:
            for extended in self._iter_choices(request, assigned):
                if (result := self._allocate_from(index + 1, extended)) is not None:
                    return result
        self._dead_ends.add(state)
        return None

    def _iter_choices(self, request: Request, assigned: Assignments) -> Iterator[Assignments]:
        """Yield `assigned` with each set of devices that satisfies a request."""
        if request.amount is not None:
            yield from self._iter_combinations(request, request.amount, 0, assigned)
            return
        devices = self._select_all(request)
        for device in devices:
            if not self._is_free(request, device, assigned) or not self._can_add(request, device, assigned):
                return
            if not _satisfies_constraints(request, device, assigned):
                problem = f"cannot add device {'/'.join(device.id)} because a claim constraint would not be satisfied"
                raise AllocationError(f"{request.describe()}: {problem}")
            assigned += (Assignment(request, device),)
        if devices:
            yield assigned

    def _iter_combinations(
        self, request: Request, count: int, start: int, assigned: Assignments
    ) -> Iterator[Assignments]:
        if count == 0:
            yield assigned
            return
        for position in range(start, len(self._devices)):
            pool, device = self._devices[position]
            if not self._is_free(request, device, assigned) or not _is_selected(request, device):
                continue
            if pool.duplicate:
                raise AllocationError(f"pool {pool.name} is invalid: duplicate device name {pool.duplicate}")
            if not self._can_add(request, device, assigned) or not _satisfies_constraints(request, device, assigned):
                continue
            extended = (*assigned, Assignment(request, device))
            exhausted = True
            for choice in self._iter_combinations(request, count - 1, position + 1, extended):
                exhausted = False
                yield choice
            if exhausted and not request.match_attributes:
                return  # A later start leaves even fewer devices.

    def _select_all(self, request: Request) -> list[Device]:
        for pool in self._pools:
            if pool.incomplete or pool.duplicate:
                problem = f"resource pool {pool.name} is currently {'being updated' if pool.incomplete else 'invalid'}"
                raise AllocationError(f"{request.describe()}: asks for all devices, but {problem}")
        return [device for _, device in self._devices if _is_selected(request, device)]

    def _is_free(self, request: Request, device: Device, assigned: Assignments) -> bool:
        if request.admin_access:
            return not any(other.device is device and other.request.claim == request.claim for other in assigned)
        return device.id not in self._in_use and not any(other.device is device for other in assigned)

    def _can_add(self, request: Request, device: Device, assigned: Assignments) -> bool:
        """Return whether a free and selected device is supported, and within the claim's limit."""
        self._steps += 1
        if self._steps > MAX_STEPS:
            raise SearchLimitError
        if device.unsupported_reason:
            self.unsupported_reasons.add(device.unsupported_reason)
            return False
        return sum(other.request.claim == request.claim for other in assigned) < MAX_DEVICES_PER_CLAIM


def _satisfies_constraints(request: Request, device: Device, assigned: Assignments) -> bool:
    siblings = [other for other in assigned if other.request.claim == request.claim]
    for constraint in request.match_attributes:
        _, attribute = constraint
        value = device.get_attribute(attribute)
        constrained = (other.device for other in siblings if constraint in other.request.match_attributes)
        if value is None or next(constrained, device).get_attribute(attribute) != value:
            return False
    return True


def _summarize(assigned: Assignments, claim: str) -> frozenset[object]:
    """Return what the remaining requests, starting with one of `claim`, can observe of a partial allocation."""
    return frozenset(
        (device.id, request.match_attributes if request.claim == claim else None) for request, device in assigned
    )


def _is_selected(request: Request, device: Device) -> bool:
    for location, expression in request.selectors:
        try:
            if not match_device(expression, device.encoded):
                return False
        except ValueError as error:
            raise AllocationError(f"{location}: {error}") from None
    return True
