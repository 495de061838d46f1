"""Account for the memory, pins and buses of a board's pods, and decide whether another pod fits.

`BoardLedger.check` has the rules for memory and the SD card, and `firewall.py` has those for pins and buses.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.kube32.demand import Demand, list_granted_requests, read_demand
from kube32_sim.apis.kube32.inventory import find_reported_inventory
from kube32_sim.apis.kube32.memory import compute_charge, read_linear_memory, select_overhead
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.kube32.peripherals import ADC, GPIO, PIN_RESOURCES, PSRAM, RMT_CHANNELS, Unit
from kube32_sim.apis.kube32.reservation import Reservation
from kube32_sim.kubelet.board.firewall import BusInUseError, Firewall, FirewallError, subtract_grants
from kube32_sim.kubelet.board.volumes import find_volume_problem, needs_card
from kube32_sim.kubelet.node_types import KIB, NodeType
from kube32_sim.kubelet.pods.ledger import ResourceLedger, build_out_of_resource_rejection
from kube32_sim.kubelet.state.grant import FreeResources, ResourceGrant
from kube32_sim.kubelet.state.rejection import (
    BUS_IN_USE,
    CAPABILITY_FAILURE,
    INSUFFICIENT_MEMORY,
    RETRY_SECONDS,
    Rejection,
)


def read_board_demand(pod: JsonObject, *, claims_zero_amounts: bool = True) -> Demand | None:
    """Return the peripherals that a board grants a pod, or None if it needs none."""
    requests = list_granted_requests(pod["spec"])
    return read_demand(requests, get_annotations(pod), claims_zero_amounts=claims_zero_amounts)


class BoardLedger(ResourceLedger):
    """The memory, pins and buses that running pods hold on a board.

    If the board's wiring is unknown, pins and buses are only counted instead of being tracked individually. With
    `strict`, each pod also takes the memory of the Wasm runtime. A firmware that sets `spec.overhead` counts that.
    """

    def __init__(self, node_type: NodeType, *, strict: bool = False) -> None:
        super().__init__(node_type)
        self._overhead = select_overhead(is_in_spec=node_type.firmware.sets_overhead, strict=strict)
        self._inventory = node_type.inventory
        self._reports_peripherals = node_type.reports_peripherals
        self._holders: list[ResourceGrant] = []  # the grants that have pins, channels or buses

    def add(self, grant: ResourceGrant) -> None:
        super().add(grant)
        if grant.owner:
            self._holders.append(grant)

    def remove(self, grant: ResourceGrant) -> None:
        super().remove(grant)
        if grant.owner:
            self._holders.remove(grant)

    @staticmethod
    def get_restore_sort_key(pod: JsonObject) -> tuple[int, str]:
        """Return a sort key that orders running pods for restoring their resource grants, oldest first.

        Pods that request GPIOs or ADC channels by count come last, so that they cannot take a pin or channel that
        another pod requests by name. Pods that share an I2C bus come first, so that a request by count cannot take that
        bus. A pod that names a channel follows one that names its pin, because older firmware could run both.
        """
        demand = read_board_demand(pod) or Demand()
        if any(resource in PIN_RESOURCES for resource, _ in demand.counts):
            rank = 3
        elif demand.device:
            rank = 0
        else:
            rank = 2 if any(resource == ADC for resource, _ in demand.named) else 1
        return rank, (pod.get("status") or {}).get("startTime") or ""

    def restore(self, pod: JsonObject, node: JsonObject | None = None) -> ResourceGrant:
        memory = self._compute_memory_usage(pod["spec"])
        demand = self._read_demand(pod)
        if demand is None:
            return ResourceGrant(memory)
        if self._inventory is None:
            return ResourceGrant({**memory, **demand.count_by_resource()})
        # What the pod got by count is among the units that the Node does not list as free.
        report = find_reported_inventory(node) if node and self._reports_peripherals else None
        last_resort = {*(report.units if report else ()), *self._list_spared_pins(demand)}
        firewall = Firewall(self._node_type.name, self._inventory, self._holders)
        return self._build_grant(pod, memory, demand, firewall.restore(demand, last_resort))

    def check(self, pod: JsonObject, node: JsonObject | None = None) -> ResourceGrant | Rejection:
        spec = pod["spec"]
        memory = self._compute_memory_usage(spec)
        for name, needed in memory.items():
            if needed > self._total.get(name, 0):
                return build_out_of_resource_rejection(
                    "memory", needed, self._used.get(name, 0), self._total.get(name, 0)
                )
        for name, needed in memory.items():
            if needed > self._compute_free_amount(name):
                message = f"the pod needs {-(-needed // KIB)}Ki of {name}, which is more than the node has free"
                return Rejection(INSUFFICIENT_MEMORY, message)
        is_on_card = needs_card(spec)
        volumes = spec.get("volumes") or []
        try:
            if (is_on_card or volumes) and (problem := find_volume_problem(volumes, is_on_card=is_on_card)):
                raise FirewallError(problem)
            grant = self._grant(pod, memory)
        except BusInUseError as error:
            return Rejection(BUS_IN_USE, f"{error}; retrying every {RETRY_SECONDS[BUS_IN_USE]:g} s")
        except FirewallError as error:
            return Rejection(CAPABILITY_FAILURE, f"Capability Admission Rejected: {error}", detail=str(error))
        if is_on_card and not self._total.get(CARD_RESOURCE):
            return Rejection(CAPABILITY_FAILURE, "the pod's volume needs a microSD card, but the node has none")
        return grant

    def compute_free(self, grants: Iterable[ResourceGrant] = ()) -> FreeResources:
        grants = list(grants)
        free = dict(self._total)
        for amounts in self.list_usage(grants):
            for name, amount in amounts.items():
                if name in free:
                    free[name] = max(0, free[name] - amount)
        for name in () if self._node_type.firmware.has_constant_memory else free.keys() & ("memory", PSRAM):
            free[name] -= free[name] % KIB
        if self._inventory is None or not self._reports_peripherals:
            return FreeResources(free)
        peripherals = subtract_grants(self._inventory, grants)
        if peripherals is not self._inventory:  # A pin that is held also lowers the number of free channels.
            free |= {resource: count for resource, count in peripherals.count_units().items() if resource in free}
        return FreeResources(free, peripherals)

    def list_usage(self, grants: Sequence[ResourceGrant]) -> list[Mapping[str, int]]:
        """Return the amounts of each grant, followed by those of the buses and pins that the grants share."""
        usage = [grant.amounts for grant in grants]
        if shared := {unit for grant in grants for unit in grant.shared_units}:
            usage.append(self._count_offered(shared))
        return usage

    def _count_offered(self, units: Collection[Unit]) -> Counter[str]:
        """Count units by resource, without those that the board does not offer to every pod, such as an input pin."""
        offered = self._inventory.units if self._inventory else ()
        return Counter(resource for resource, number in units if (resource, number) in offered)

    def _compute_free_amount(self, name: str) -> int:
        return self._total.get(name, 0) - self._used.get(name, 0)

    def _compute_memory_usage(self, spec: JsonObject) -> Amounts:
        """Return the bytes that a pod takes from memory and from PSRAM."""
        charge = compute_charge(spec, self._overhead)
        if PSRAM not in self._total:
            return {"memory": charge.pooled}
        if self._node_type.chip is not None and self._node_type.chip.shared_pool:
            return dict.fromkeys(("memory", PSRAM), charge.pooled)
        return {"memory": charge.memory, PSRAM: charge.psram}

    def _read_demand(self, pod: JsonObject) -> Demand | None:
        return read_board_demand(pod, claims_zero_amounts=not self._reports_peripherals)

    def _grant(self, pod: JsonObject, memory: Amounts) -> ResourceGrant:
        """Return a new pod's grant, or raise FirewallError."""
        demand = self._read_demand(pod)
        if demand is None:
            return ResourceGrant(memory)
        if demand.problem:
            raise FirewallError(demand.problem)
        if self._inventory is None:
            self._check_counts(demand.count_by_resource())
            return ResourceGrant({**memory, **demand.count_by_resource()})
        self._check_counts(_count_rmt_channels(demand))
        firewall = Firewall(self._node_type.name, self._inventory, self._holders)
        return self._build_grant(pod, memory, demand, firewall.grant(demand, self._list_spared_pins(demand)))

    def _check_counts(self, counts: Mapping[str, int]) -> None:
        for name, count in counts.items():
            if count > (available := self._compute_free_amount(name)):
                raise FirewallError(f"Insufficient {name}: requested {count}, available {available}")

    def _list_spared_pins(self, demand: Demand) -> list[Unit]:
        """Return the pins of the bus of a pod's device, if a request by count avoids them, as it does before 0.2."""
        if self._reports_peripherals or self._inventory is None or demand.device is None:
            return []
        return [(GPIO, pin) for pin in self._inventory.default_pins.get(f"i2c-bus-{demand.device.bus}", ())]

    def _build_grant(self, pod: JsonObject, memory: Amounts, demand: Demand, reservation: Reservation) -> ResourceGrant:
        metadata = pod["metadata"]
        return ResourceGrant(
            {**memory, **self._count_offered(reservation.units), **_count_rmt_channels(demand)},
            tuple(reservation.units),
            owner=f"{metadata.get('namespace', 'default')}/{metadata.get('name', '')}",
            i2c_device=demand.device,
            shared_units=tuple(reservation.shared_units),
        )


def _count_rmt_channels(demand: Demand) -> dict[str, int]:
    return {resource: count for resource, count in demand.counts if resource in RMT_CHANNELS}


def compute_board_usage(
    pods: Iterable[JsonObject], node_type: NodeType | None = None, *, strict: bool = False
) -> Amounts:
    """Return the total resources that the given running pods use on a board.

    Shared I2C buses, and the GPIO pins that any bus occupies, are counted only if `node_type` is given and has a known
    wiring. With `strict` and a `node_type`, the memory includes that of the Wasm runtime.
    """
    used = Counter[str]()
    if node_type is not None:
        ledger = BoardLedger(node_type, strict=strict)
        for amounts in ledger.list_usage([ledger.restore(pod) for pod in pods]):
            used.update(amounts)
        return dict(used)
    for pod in pods:
        memory, psram = read_linear_memory(pod["spec"].get("containers") or ())
        used.update({"memory": memory, PSRAM: psram, **(read_board_demand(pod) or Demand()).count_by_resource()})
    return dict(used)
