"""Account for pod resources on a node, and perform kubelet admission.

The scheduler only compares counts. Admission also checks individual pins, hardware capabilities and manually bound
pods, and rejects them with the real kubelet's messages.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import Amounts, container_requests_or_limits, pod_totals
from kube32_sim.kubelet.node_types import COUNTED_RESOURCES, HARDWARE_PREFIX, KIB, PSRAM, NodeType

DeviceUnit = tuple[str, int]

GPIO = "esp32.io/gpio"
RMT = ("esp32.io/rmt-tx", "esp32.io/rmt-rx")
KIB_RESOURCES = ("memory", PSRAM)
ALIASES = {"esp.io/psram": PSRAM}
IGNORED_RESOURCES = ("cpu", "ephemeral-storage", "pods")  # never cause a rejection


@dataclass(frozen=True, slots=True)
class Rejection:
    """The `status.reason` and `status.message` of a pod that the kubelet fails."""

    reason: str
    message: str


def pod_requests(pod: JsonObject) -> Amounts:
    """Return a pod's total requests by resource name."""
    return pod_totals(pod.get("spec") or {}, _container_requests)


def _container_requests(container: JsonObject) -> Amounts:
    requests = dict(container_requests_or_limits(container))
    for alias, name in ALIASES.items():
        if alias in requests:
            requests.setdefault(name, requests.pop(alias))
    return {name: _parse_amount(name, text) for name, text in requests.items()}


def _parse_amount(name: str, text: Any) -> int:
    """Parse a quantity, rounding memory up to a multiple of 1 KiB. An invalid quantity counts as 0."""
    try:
        value = quantity.value(str(text))
    except quantity.QuantityError:
        return 0
    return -(-value // KIB) * KIB if name in KIB_RESOURCES else value


@lru_cache(maxsize=1024)
def parse_device_unit(resource: str) -> DeviceUnit | None:
    """Parse a device name such as `esp32.io/gpio-5` into ("esp32.io/gpio", 5), or return None.

    A bus may have a word before its number, as in `esp32.io/i2c-bus-0`. A malformed number is returned as -1.
    """
    for counted in COUNTED_RESOURCES:
        if resource.startswith(f"{counted}-"):
            infix = "" if counted == GPIO else "(?:[a-z]+-)?"
            number = re.fullmatch(rf"{infix}(0|[1-9][0-9]{{0,3}})", resource[len(counted) + 1 :])
            return counted, int(number[1]) if number else -1
    return None


def sum_requests(requests: Iterable[Amounts]) -> Amounts:
    """Sum the requests of several pods, converting named devices to counts.

    A named bus adds to the pod's requested bus count. Named pins are included in its requested pin count.
    """
    used: Amounts = {}
    for amounts in requests:
        for name, amount in _to_counts(amounts).items():
            used[name] = used.get(name, 0) + amount
    return used


def _to_counts(requests: Amounts) -> Amounts:
    counts: Amounts = {}
    pins = 0
    for name, amount in requests.items():
        unit = parse_device_unit(name)
        if name.startswith(HARDWARE_PREFIX) or (unit and amount <= 0):
            continue
        if unit is None:
            counts[name] = counts.get(name, 0) + amount
        elif unit[0] == GPIO:
            pins += 1
        else:
            counts[unit[0]] = counts.get(unit[0], 0) + 1
    if pins:
        counts[GPIO] = max(counts.get(GPIO, 0), pins)
    return counts


def compute_allocatable(node_type: NodeType, requests: Iterable[Amounts]) -> Amounts:
    """Return `status.allocatable`: constant on an ordinary node, net of `requests` (at least 0) on a board."""
    remaining = node_type.allocatable()
    if not node_type.reports_free:
        return remaining
    used = sum_requests(requests)
    for name in remaining:
        if name not in IGNORED_RESOURCES and name in used:
            remaining[name] = max(0, remaining[name] - used[name])
    return remaining


def admit(pod: JsonObject, node_type: NodeType, running: Iterable[Amounts]) -> Rejection | None:
    """Return the reason to reject a pod given the requests of the running pods, or None to admit it.

    Hardware capabilities and named devices are checked first, in name order, followed by counts and memory.
    """
    requests, others = pod_requests(pod), list(running)
    for name in sorted(requests):
        if requests[name] > 0:
            if name.startswith(HARDWARE_PREFIX):
                rejection = _check_capacity(name, requests[name], 0, node_type.capacity().get(name, 0))
            elif (unit := parse_device_unit(name)) is not None:
                rejection = _check_unit(name, unit, requests, node_type, others)
            else:
                rejection = None
            if rejection is not None:
                return rejection
    return _check_counts(_to_counts(requests), node_type, sum_requests(others))


def _check_unit(
    name: str, unit: DeviceUnit, requests: Amounts, node_type: NodeType, others: Sequence[Amounts]
) -> Rejection | None:
    """Reject a device that the node lacks, or that another pod or container claims under any name."""
    used = sum(1 for other in others if _requested_units(other, unit) > 0)
    return _check_capacity(name, _requested_units(requests, unit), used, int(_has_unit(node_type, *unit)))


def _requested_units(requests: Amounts, unit: DeviceUnit) -> int:
    return sum(amount for name, amount in requests.items() if amount > 0 and parse_device_unit(name) == unit)


def _check_counts(requests: Amounts, node_type: NodeType, used: Amounts) -> Rejection | None:
    allocatable = node_type.allocatable()
    for name in sorted(requests):
        if requests[name] > 0 and name not in IGNORED_RESOURCES and not name.startswith(HARDWARE_PREFIX):
            rejection = _check_capacity(name, requests[name], used.get(name, 0), allocatable.get(name, 0))
            if rejection is not None:
                return rejection
    return None


def _check_capacity(name: str, requested: int, used: int, capacity: int) -> Rejection | None:
    if requested + used <= capacity:
        return None
    numbers = f"requested: {requested}, used: {used}, capacity: {capacity}"
    message = f"Pod was rejected: Node didn't have enough resource: {name}, {numbers}"
    return Rejection(f"OutOf{name}", message)


def _has_unit(node_type: NodeType, counted: str, number: int) -> bool:
    """Return whether the node has a device. Numbering starts at 0, but UART0 is reserved for the console."""
    if node_type.chip is None:
        return False
    if counted == GPIO:
        return number in node_type.chip.pins
    first = 1 if counted == "esp32.io/uart" else 0
    return first <= number < first + node_type.capacity().get(counted, 0)
