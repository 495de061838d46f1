"""Say which pin or how much storage a pending pod lacks, and who has it. The scheduler's message only counts nodes."""

from collections.abc import Callable, Iterator, Mapping

from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.demand import Demand
from kube32_sim.apis.kube32.inventory import INPUT, UNKNOWN_WIRING, Inventory
from kube32_sim.apis.kube32.peripherals import ADC, GPIO, Unit
from kube32_sim.apis.kube32.pin_annotations import describe_syntax
from kube32_sim.apis.kube32.reservation import Shortfall, describe_unit, format_unit
from kube32_sim.features.why.amounts import format_quantity
from kube32_sim.kubelet.takeover.wiring import add_unnamed_pins, derive_wiring
from kube32_sim.scheduler.cache import PodInfo, SchedulerCache
from kube32_sim.scheduler.kube32.claims import REASON_NO_ROOM, compute_storage_room, find_claim_placement
from kube32_sim.scheduler.kube32.hardware import (
    check_peripherals,
    get_demand,
    get_hardware,
    iter_tenants,
    reserve_for_tenant,
)

MAX_LINES = 5


class HardwareExplainer:
    """Explains the rejections of a scheduler that reads the boards' peripherals and storage.

    Args:
        get_node: Returns a Node by its name.
        may_name_pods: The reader may see the pods of all namespaces.
        may_name_claims: Likewise for claims.
    """

    def __init__(
        self,
        cache: SchedulerCache,
        get_node: Callable[[str], JsonObject | None],
        *,
        may_name_pods: bool = True,
        may_name_claims: bool = True,
    ) -> None:
        self._cache = cache
        self._get_node = get_node
        self._may_name_pods = may_name_pods
        self._may_name_claims = may_name_claims

    def explain(self, pod: PodInfo, reasons: Mapping[str, str]) -> list[str]:
        """Return the details of the rejections for peripherals and storage, given each node's reason by its name."""
        full = [node for node, reason in reasons.items() if reason == REASON_NO_ROOM]
        return [*self._explain_peripherals(pod, reasons), *self._explain_storage(pod, full)]

    def describe_oversubscription(self, node: str) -> str | None:
        """Say that the claims on a node exceed its storage, as they can after an import, or return None."""
        hardware = get_hardware(self._cache, node)
        if not hardware.storage or compute_storage_room(self._cache, node) >= 0:
            return None
        return f"node {node} takes no new claim: {self._describe_storage(node)}"

    def _explain_peripherals(self, pod: PodInfo, reasons: Mapping[str, str]) -> Iterator[str]:
        demand = get_demand(pod.requirements.spec)
        if demand is None:
            return
        nodes_by_text: dict[str, list[str]] = {}
        for node, reason in sorted(reasons.items()):
            fit = check_peripherals(self._cache, node, demand)
            if reason == fit.reason and (text := self._describe_fit(node, demand, fit.shortfall)):
                nodes_by_text.setdefault(text, []).append(node)
        # A holder is specific to one node, and is what a user can change. So the smallest groups come first.
        groups = sorted(nodes_by_text.items(), key=lambda group: len(group[1]))
        if len(groups) > MAX_LINES:
            groups = [*groups[: MAX_LINES - 1], groups[-1]]
        yield from (f"on {format_noun_and_names('node', nodes)}, {text}" for text, nodes in groups)

    def _describe_fit(self, node: str, demand: Demand, shortfall: Shortfall | None) -> str | None:
        if demand.problem:
            return f"the request is invalid: {demand.problem}"
        if shortfall is None:
            holders = [key for key, tenant in iter_tenants(self._cache, node) if tenant.demand.device == demand.device]
            is_taken = demand.device is not None and holders
            return f"the I2C device {demand.device} is held by {self._name_pods(holders)}" if is_taken else None
        request = shortfall.request
        annotation = f"kube32.io/{request}"
        match shortfall.cause:
            case "too few":
                needed = dict(demand.counts)[f"esp32.io/{request}"]
                return f"the pod needs {needed} of esp32.io/{request} by count, but {shortfall.available} would be free"
            case "no default pins" if shortfall.is_for_device:
                return f"{request} has no default pins, and a shared bus needs them"
            case "no default pins":
                return (
                    f'{request} has no default pins; set the annotation {annotation} to "{describe_syntax(annotation)}"'
                )
            case "fixed pins":
                return f"{request} runs on the board's own pins; remove the annotation {annotation}"
            case "malformed pins":
                return f'the annotation {annotation} must be "{describe_syntax(annotation)}"'
        assert shortfall.unit is not None
        return self._describe_missing_unit(node, shortfall, shortfall.unit)

    def _describe_missing_unit(self, node: str, shortfall: Shortfall, unit: Unit) -> str:
        report = get_hardware(self._cache, node).inventory or UNKNOWN_WIRING
        resource, number = unit
        if resource == ADC and number in report.pads:
            unit = GPIO, report.pads[number]
        is_named = shortfall.request == format_unit(unit) or shortfall.request.startswith(INPUT)
        subject = describe_unit(unit) if is_named else f"{describe_unit(unit)}, which {shortfall.request} needs,"
        if shortfall.cause == "repeated":
            return f"{subject} is already taken by another request of the same pod"
        if holders := self._list_holders(node, report, unit):
            return f"{subject} is held by {self._name_pods(holders)}"
        obj = self._get_node(node)
        wiring = derive_wiring(obj) if obj else None
        counted = [key for key, tenant in iter_tenants(self._cache, node) if tenant.demand.counts]
        by_count = f"{self._name_pods(counted)}, with a request by count"
        use = INPUT if shortfall.request.startswith(INPUT) else shortfall.request
        if wiring and (unit in wiring.units or (unit[0] == GPIO and wiring.has_pin(unit[1], use))):
            return f"{subject} is held by {by_count}" if counted else f"{subject} is still reported as in use"
        if obj and wiring and counted and add_unnamed_pins(wiring, obj) != wiring:
            return f"{subject} is absent, or is held by {by_count}"
        return f"{subject} is absent, or is reserved for the board itself"

    def _list_holders(self, node: str, report: Inventory, unit: Unit) -> list[str]:
        """Return the pods that the scheduler knows to have a unit. Several can share a bus and its pins."""
        holders = []
        free = report
        for key, tenant in iter_tenants(self._cache, node):
            reservation = reserve_for_tenant(free, tenant, has_report=report is not UNKNOWN_WIRING)
            free = reservation.left
            if unit in (*reservation.units, *reservation.shared_units):
                holders.append(key)
        return holders

    def _name_pods(self, keys: list[str]) -> str:
        return format_noun_and_names("pod", keys) if self._may_name_pods else "another pod"

    def _explain_storage(self, pod: PodInfo, nodes: list[str]) -> Iterator[str]:
        if pod.claim is None or not nodes:
            return
        size = find_claim_placement(self._cache, pod.key.partition("/")[0], pod.claim).size or 0
        needs = f"not enough storage: claim {pod.claim} needs {_format_size(size)}"
        offering = sorted(node for node in nodes if get_hardware(self._cache, node).medium)
        if not offering:
            yield f"{needs}, but there is none on {format_noun_and_names('node', sorted(nodes))}"
            return
        rooms = {node: compute_storage_room(self._cache, node) for node in offering}
        best = max(offering, key=rooms.__getitem__)
        room = _format_size(max(rooms[best], 0))
        yield f"{needs}, and node {best} comes closest with {room}: {self._describe_storage(best)}"
        others = (node for node in offering if node != best)
        yield from list(filter(None, map(self.describe_oversubscription, others)))[:MAX_LINES]

    def _describe_storage(self, node: str) -> str:
        hardware = get_hardware(self._cache, node)
        clauses = [f"its {hardware.medium} storage has {_format_size(hardware.storage)}"]
        if claims := self._cache.get_claims_on_node(node):
            largest_first = sorted(claims, key=lambda key: (-claims[key], key))
            holders = format_noun_and_names("claim", largest_first) if self._may_name_claims else "other claims"
            clauses.append(f"{_format_size(sum(claims.values()))} is reserved by {holders}")
        if hardware.free_storage < hardware.storage:
            clauses.append(f"its files leave {_format_size(hardware.free_storage)} free")
        return ", and ".join(clauses)


def _format_size(size: int) -> str:
    return format_quantity("memory", size)
