"""Check boards for the peripherals that a pod needs, for kube32's scheduler and for Kestrel.

Follows `src/scheduler/peripheral_placement.cpp` of kube32 0.2.0. All that is known of a board comes from its Node. What
its pods name is always subtracted from the Node's report, which does no harm if the report already lacks it. What they
request by count is subtracted only until a report includes them.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple, cast

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.demand import Demand
from kube32_sim.apis.kube32.inventory import UNIT_NUMBERS, UNKNOWN_WIRING, Inventory, read_inventory
from kube32_sim.apis.kube32.local_claims import CARD, FLASH, STORAGE_CAPACITY, STORAGE_FREE, STORAGE_MEDIUM
from kube32_sim.apis.kube32.peripherals import GPIO, I2C, UART
from kube32_sim.apis.kube32.reservation import Reservation, Shortfall, give_back_named
from kube32_sim.kestrel.models import PodSpec
from kube32_sim.scheduler.cache import BoardHardware, SchedulerCache

REASON_INVALID_REPORT = "node(s) reported invalid peripheral inventory"
REASON_INVALID_REQUEST = "invalid peripheral request"
_UNKNOWN_HARDWARE = BoardHardware(UNKNOWN_WIRING, medium=None, storage=0, free_storage=0)


class Tenant(NamedTuple):
    """A pod with peripherals on a board. `is_reported` means that the board's report already lacks them."""

    demand: Demand
    is_reported: bool


class PeripheralFit(NamedTuple):
    """Whether a board has a pod's peripherals.

    Attributes:
        reason: Why it does not, or None.
        shortfall: The first request that it cannot meet, if the reason is one.
        taken: By resource, the units that its pods take beyond its report. None if the board has no report.
    """

    reason: str | None
    shortfall: Shortfall | None = None
    taken: Mapping[str, int] | None = None


def read_hardware(node: JsonObject) -> BoardHardware:
    annotations = get_annotations(node)
    medium = annotations.get(STORAGE_MEDIUM)
    sizes = _parse_sizes(annotations.get(STORAGE_CAPACITY), annotations.get(STORAGE_FREE))
    return BoardHardware(read_inventory(node), medium if medium in (FLASH, CARD) else None, *sizes)


@lru_cache(maxsize=256)
def _parse_sizes(capacity: str | None, free: str | None) -> tuple[int, int]:
    return parse_amount(capacity), parse_amount(free)


def get_hardware(cache: SchedulerCache, node: str) -> BoardHardware:
    return cache.get_node_info(node).hardware or _UNKNOWN_HARDWARE


def get_demand(spec: PodSpec) -> Demand | None:
    return cast(Demand | None, spec.peripherals)


def check_peripherals(
    cache: SchedulerCache, node: str, demand: Demand, leaving: Callable[[PodSpec], bool] | None = None
) -> PeripheralFit:
    """Return whether a node has a pod's peripherals, once the pods for which `leaving` is true have left."""
    report = get_hardware(cache, node).inventory
    if report is None:
        return PeripheralFit(REASON_INVALID_REPORT)
    if demand.problem:
        return PeripheralFit(REASON_INVALID_REQUEST)
    tenants = dict(iter_tenants(cache, node, leaving))
    # A search or a preemption can take a pod off its node without changing the node's report.
    info = cache.get_node_info(node)
    gone = (pod for key, pod in cache.get_assigned_pods(node).items() if key not in tenants and info.accounts_for(pod))
    departed = tuple(filter(None, (get_demand(pod.requirements.spec) for pod in gone)))
    return _fit(report, departed, tuple(tenants.values()), demand)


def iter_tenants(
    cache: SchedulerCache, node: str, leaving: Callable[[PodSpec], bool] | None = None
) -> Iterator[tuple[str, Tenant]]:
    """Yield a node's pods that have peripherals, in the order of their keys."""
    info = cache.get_node_info(node)
    pods = cache.bindings.get_pods_on_node(node)
    for key in sorted(pods):
        spec = pods[key].spec
        if (demand := get_demand(spec)) and not (leaving and leaving(spec)):
            stored = cache.pods.get(key)  # A search's hypothetical pods have no record.
            yield key, Tenant(demand, is_reported=stored is not None and info.accounts_for(stored))


def reserve_for_tenant(free: Inventory, tenant: Tenant, *, has_report: bool) -> Reservation:
    """Subtract a pod from what its board has free. Without a report, requests by count are left to the amounts."""
    return Reservation(free, tenant.demand, takes_counts=has_report and not tenant.is_reported)


@lru_cache(maxsize=4096)
def _fit(report: Inventory, departed: tuple[Demand, ...], tenants: tuple[Tenant, ...], demand: Demand) -> PeripheralFit:
    has_report = report is not UNKNOWN_WIRING
    free = report
    taken = dict.fromkeys(UNIT_NUMBERS, 0)
    for other in departed if has_report else ():
        free = _give_back(free, other)
    for resource, _ in free.units - report.units:
        taken[resource] -= 1
    for tenant in tenants:
        left = reserve_for_tenant(free, tenant, has_report=has_report).left
        for resource, _ in () if tenant.is_reported else free.units - left.units:
            taken[resource] += 1
        free = left
    if demand.device and any(tenant.demand.device == demand.device for tenant in tenants):
        return PeripheralFit(f"I2C device already reserved at {demand.device}")
    for shortfall in Reservation(free, demand, takes_counts=has_report).shortfalls:
        return PeripheralFit(f"Insufficient esp32.io/{shortfall.request}", shortfall)
    return PeripheralFit(None, taken=taken if has_report else None)


def _give_back(free: Inventory, demand: Demand) -> Inventory:
    """Return what a board has free once a running pod has left. The report does not say what the pod had by count.

    Its buses are taken to be the lowest that are in use. Its pins and channels get numbers that no pod can name.
    """
    named = list(demand.named)
    for resource, amount in demand.counts:
        if resource in (I2C, UART):
            buses = ((resource, number) for number in UNIT_NUMBERS[resource])
            named += [bus for bus in buses if bus not in free.units and bus not in named][:amount]
        elif resource in UNIT_NUMBERS:
            first = max((*free.list_numbers(resource), UNIT_NUMBERS[GPIO][-1])) + 1
            numbers = range(first, first + min(amount, len(UNIT_NUMBERS[resource])))
            free = free.including((resource, number) for number in numbers)
    return give_back_named(free, demand._replace(named=tuple(named)))
