"""Count the pins and the memory that pods hold on boards, for preemption.

The filters count requests. But a board also deducts the pins that a pod names and those of its buses, and it charges a
pod its memory limit. So nodes and pods have the `HeldAmounts` after their resources. They are checked only for the pods
that `kube32_sim.scheduler.kestrel.algorithm` lists.

Charges count only on simulated boards. Any other board goes by requests, because we cannot know what a script charges.
"""

from dataclasses import replace
from typing import NamedTuple

import orjson

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_node_type_name, has_simulated_kubelet, reports_free_resources
from kube32_sim.apis.kube32.memory import Overhead, compute_charge
from kube32_sim.apis.kube32.peripherals import GPIO, PERIPHERALS, PSRAM
from kube32_sim.apis.kube32.pin_annotations import parse_number
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION
from kube32_sim.kestrel.models import NODE, Amounts, PodSpec, ResourceCheck, Term
from kube32_sim.scheduler.kestrel.translation.affinity import NAMED_UNIT
from kube32_sim.scheduler.kube32.model import KUBE32, NAMED_BUSES, index_amounts_by_name, list_named_units


class HeldAmounts(NamedTuple):
    """What a pod holds, or what a node has for its pods. An amount that does not apply to a node is `UNLIMITED`.

    Attributes:
        pins: All the pins of a pod, out of those that its board reports as free.
        requested_pins: A pod's `esp32.io/gpio`, out of its node's total. This limits what victims can free on a board
            whose kubelet deducts fewer pins than kube32's does.
        memory: A pod's charge on a simulated board whose PSRAM is separate.
        pooled_memory: A pod's charge on any other simulated board.
        requested_memory: A pod's request, out of its node's total. This replaces the memory filter in a preemption,
            because that filter starts from a board's report, which still includes the limits of the victims.
        requested_psram: The same for PSRAM, unless `pooled_memory` covers it.
        memory_capacity: A board's capacity, which no eviction can raise. Pods take nothing from this amount. It limits
            what victims can free on a board whose kubelet deducts less than their requests.
    """

    pins: int
    requested_pins: int
    memory: int
    pooled_memory: int
    requested_memory: int
    requested_psram: int
    memory_capacity: int


FILTERED_RESOURCES = ("cpu", *KUBE32.fitted)
"""The resources of the filters. CPU and memory are read as in Kubernetes, and the hardware after them as in kube32."""
FITTED_RESOURCES = (*FILTERED_RESOURCES, GPIO, GPIO, "memory", "memory", "memory", PSRAM, "memory")
"""The resource that each amount counts: first those of the filters, and then those of `HeldAmounts`."""
HELD_INDEX = HeldAmounts(*range(len(FILTERED_RESOURCES), len(FITTED_RESOURCES)))
"""The position of each held amount among all amounts."""
MEMORY_INDEX, PSRAM_INDEX, _GPIO_INDEX = map(FILTERED_RESOURCES.index, ("memory", PSRAM, GPIO))
UNLIMITED = 1 << 53  # below the limit of `kube32_sim.kestrel.columns`
_MAX_CHARGE = 1 << 40  # No board is larger, and the huge limits of Linux pods must not add up to `UNLIMITED`.


def count_node_amounts(node: JsonObject, *, free: Amounts, capacity: Amounts) -> HeldAmounts:
    """Return a node's held amounts. `free` has the `FILTERED_RESOURCES`, and `capacity` has kube32's resources."""
    memory, psram = free[MEMORY_INDEX], free[PSRAM_INDEX]
    total = index_amounts_by_name(capacity)
    is_board = reports_free_resources(node) and total["memory"] > 0
    charges_memory = is_board and has_simulated_kubelet(node)
    has_equal_amounts = memory == psram and total["memory"] == total[PSRAM]
    shares_pool = charges_memory and has_equal_amounts and _may_share_pool(node)
    has_one_pool = shares_pool or not total[PSRAM]
    return HeldAmounts(
        *_count_node_pins(node),
        memory=memory if charges_memory and not has_one_pool else UNLIMITED,
        pooled_memory=memory if charges_memory and has_one_pool else UNLIMITED,
        requested_memory=memory,
        requested_psram=UNLIMITED if shares_pool else psram,
        memory_capacity=max(memory, total["memory"]) if is_board else UNLIMITED,
    )


def _may_share_pool(node: JsonObject) -> bool:
    """Return whether equal amounts of memory and PSRAM mean one pool on a board of this type.

    They do on every built-in type. A board file says it, and a board without a type is taken to have two pools.
    """
    try:
        return bool(orjson.loads(get_annotations(node)[BOARD_DEFINITION])["psram"] == "shared")
    except KeyError, TypeError, ValueError:
        return bool(get_node_type_name(node))


def _count_node_pins(node: JsonObject) -> tuple[int, int]:
    """Return a node's `pins` and `requested_pins`. Only a board that reports pins limits the former."""
    status = node.get("status") or {}
    total = _read_pins(status.get("capacity") or {})
    free = _read_pins(status["allocatable"]) if status.get("allocatable") else total
    if free is None or not reports_free_resources(node):
        return UNLIMITED, free or 0
    return free, total or UNLIMITED


def _read_pins(quantities: JsonObject) -> int | None:
    text = quantities.get("esp.io/gpio", quantities.get(GPIO))
    return None if text is None else parse_amount(text)


def count_pod_amounts(spec: JsonObject, amounts: Amounts, overhead: Overhead) -> HeldAmounts:
    """Return a pod's held amounts, given its `amounts` of the `FILTERED_RESOURCES` and the boards' `overhead`.

    Input pins and the pins of RMT channels are left out, because they need not be among those that a board offers.
    """
    requested = dict(zip(FILTERED_RESOURCES, amounts, strict=True))
    named = {parse_number(name.removeprefix(f"{GPIO}-")) for name in list_named_units(spec)} - {None}
    bus_pins = sum(requested[bus] * len(PERIPHERALS[bus].pins) for bus in NAMED_BUSES.values())
    charge = compute_charge(spec, overhead)
    return HeldAmounts(
        pins=requested[GPIO] + len(named) + bus_pins,
        requested_pins=requested[GPIO],
        memory=min(charge.memory, _MAX_CHARGE),
        pooled_memory=min(charge.pooled, _MAX_CHARGE),
        requested_memory=requested["memory"],
        requested_psram=requested[PSRAM],
        memory_capacity=0,
    )


def require_held_pins(spec: PodSpec, *, keep_filter: bool = False) -> PodSpec:
    """Return a spec that checks the held pins instead of kube32's pin filter, or with `keep_filter` as well."""
    checks = [check for check in spec.request.checks if keep_filter or check.resource_index != _GPIO_INDEX]
    return _with_checks(spec, checks, HELD_INDEX.pins, HELD_INDEX.requested_pins)


def require_held_memory(spec: PodSpec, *, keep_filter: bool = False) -> PodSpec:
    """Return a spec that checks the held memory instead of the filters of memory and PSRAM, or as well."""
    checks = list(spec.request.checks)
    if not keep_filter:
        moved = {MEMORY_INDEX: HELD_INDEX.requested_memory, PSRAM_INDEX: HELD_INDEX.requested_psram}
        checks = [ResourceCheck(moved.get(index, index), minimum, reason) for index, minimum, reason in checks]
        checks.append(_build_check(HELD_INDEX.memory_capacity, spec.request.amounts[MEMORY_INDEX]))
    return _with_checks(spec, checks, HELD_INDEX.memory, HELD_INDEX.pooled_memory)


def _with_checks(spec: PodSpec, checks: list[ResourceCheck], *indexes: int) -> PodSpec:
    """Return a spec that runs `checks`, and then checks its amounts at the `indexes`."""
    added = [_build_check(index, amount) for index in indexes if (amount := spec.request.amounts[index])]
    return replace(spec, request=spec.request._replace(checks=(*checks, *added)))


def _build_check(index: int, minimum: int) -> ResourceCheck:
    return ResourceCheck(index, minimum, f"Insufficient {FITTED_RESOURCES[index]}")


def require_free_units(spec: PodSpec, *, keep_filter: bool = False) -> PodSpec:
    """Return a spec as `require_held_pins` does, which also avoids the pods that name one of its pins or buses."""
    rivals = (Term((label,), NODE) for label in spec.labels if label[0].startswith(NAMED_UNIT))
    return replace(require_held_pins(spec, keep_filter=keep_filter), anti_terms=(*spec.anti_terms, *rivals))
