"""Count the pins that pods hold, for preemption.

kube32's filter counts only `esp32.io/gpio`, but a board also deducts the pins that a pod names and those of its buses.
So nodes and pods have two more amounts after their resources, which only a preempting pod and a waiting victim check:

- Held pins: all the pins of a pod, out of those that its board reports as free.
- Requested pins: a pod's `esp32.io/gpio`, out of its node's total. This limits what victims can free on a board whose
  kubelet deducts fewer pins than kube32's does.
"""

from __future__ import annotations

from dataclasses import replace

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.kube32.peripherals import GPIO, PERIPHERALS
from kube32_sim.apis.kube32.pin_annotations import parse_number
from kube32_sim.kestrel.models import NODE, Amounts, PodSpec, ResourceCheck, Term
from kube32_sim.scheduler.kestrel.translation.affinity import NAMED_UNIT
from kube32_sim.scheduler.kube32.model import KUBE32, NAMED_BUSES, index_amounts_by_name, list_named_units

PIN_COUNTS = ("held pins", "requested pins")
_UNLIMITED = 1 << 31
_GPIO_INDEX = 1 + KUBE32.fitted.index(GPIO)  # The CPU comes before kube32's resources.


def count_node_pins(node: JsonObject) -> Amounts:
    """Return a node's `PIN_COUNTS`. Only a board that reports pins limits the held ones."""
    status = node.get("status") or {}
    total = _read_pins(status.get("capacity") or {})
    free = _read_pins(status["allocatable"]) if status.get("allocatable") else total
    if free is None or not reports_free_resources(node):
        return _UNLIMITED, free or 0
    return free, total or _UNLIMITED


def _read_pins(quantities: JsonObject) -> int | None:
    text = quantities.get("esp.io/gpio", quantities.get(GPIO))
    return None if text is None else parse_amount(text)


def count_pod_pins(spec: JsonObject, amounts: Amounts) -> Amounts:
    """Return a pod's `PIN_COUNTS`, given the `amounts` that kube32's scheduler reads from its spec.

    Input pins and the pins of RMT channels are left out, because they need not be among those that a board offers.
    """
    requested = index_amounts_by_name(amounts)
    named = {parse_number(name.removeprefix(f"{GPIO}-")) for name in list_named_units(spec)} - {None}
    bus_pins = sum(requested[bus] * len(PERIPHERALS[bus].pins) for bus in NAMED_BUSES.values())
    return requested[GPIO] + len(named) + bus_pins, requested[GPIO]


def require_held_pins(spec: PodSpec, *, keep_filter: bool = False) -> PodSpec:
    """Return a spec that checks the `PIN_COUNTS` instead of kube32's pin filter, or with `keep_filter` as well."""
    request = spec.request
    checks = [check for check in request.checks if keep_filter or check.resource_index != _GPIO_INDEX]
    counts = list(enumerate(request.amounts))[-len(PIN_COUNTS) :]
    checks += [ResourceCheck(index, amount, f"Insufficient {GPIO}") for index, amount in counts if amount]
    return replace(spec, request=request._replace(checks=tuple(checks)))


def require_free_units(spec: PodSpec, *, keep_filter: bool = False) -> PodSpec:
    """Return a spec as `require_held_pins` does, which also avoids the pods that name one of its pins or buses."""
    rivals = (Term((label,), NODE) for label in spec.labels if label[0].startswith(NAMED_UNIT))
    return replace(require_held_pins(spec, keep_filter=keep_filter), anti_terms=(*spec.anti_terms, *rivals))
