"""Work out the peripherals of a board from its Node, which lists only the free ones."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.demand import Demand
from kube32_sim.apis.kube32.inventory import UNIT_NUMBERS, Inventory, find_reported_inventory
from kube32_sim.apis.kube32.peripherals import ADC, GPIO, I2C, UART, Unit
from kube32_sim.apis.kube32.reservation import Reservation, format_unit, give_back_named
from kube32_sim.kubelet.board.ledger import BoardLedger, read_board_demand
from kube32_sim.kubelet.node_types import detect_node_type
from kube32_sim.options.firmware import FIRMWARES


def derive_wiring(node: JsonObject, running: Iterable[JsonObject] = ()) -> Inventory | None:
    """Return all the peripherals of a board, or None if its Node has no valid list of the free ones.

    The Node's label is no proof of its wiring, because a board of any chip can be `generic`. So its type is used only
    if that agrees with the Node. Otherwise, the units in use are those that the `running` pods name, and then those
    that the wiring mentions, as far as the Node's capacity shows that some are in use.
    """
    report = find_reported_inventory(node)
    if report is None:
        return None
    capacity = _read_counts(node, "capacity")
    in_use = {resource: capacity[resource] - free for resource, free in _read_counts(node, "allocatable").items()}
    for inventory in _list_type_inventories(node):
        if _agrees(inventory, report, in_use):
            return inventory
    inventory = report
    for demand in _list_demands(running):
        inventory = give_back_named(inventory, demand)
    inventory = replace(inventory.including((I2C, bus) for bus in report.shared_buses), shared_buses=frozenset())
    totals = {resource: count + in_use[resource] for resource, count in report.count_units().items()}
    for resource in (I2C, UART):  # A board that lacks a bus lacks the last one.
        unlisted = [
            (resource, number) for number in UNIT_NUMBERS[resource] if (resource, number) not in inventory.units
        ]
        inventory = inventory.including(unlisted[: max(0, totals[resource] - inventory.count_units()[resource])])
    wired = _list_wired_pins(inventory) - inventory.units
    return inventory.including(wired) if len(wired) <= totals[GPIO] - inventory.count_units()[GPIO] else inventory


def add_unnamed_pins(inventory: Inventory, node: JsonObject) -> Inventory:
    """Add a stand-in for each further pin of a board's capacity, which pods hold by count.

    Their numbers are too high for the Node's list, so no pod is ever placed for the sake of one.
    """
    limit = len(UNIT_NUMBERS[GPIO])
    missing = min(_read_counts(node, "capacity")[GPIO], limit) - inventory.count_units()[GPIO]
    return inventory.including((GPIO, limit + offset) for offset in range(missing))


def release_peripherals(node: JsonObject, running: Sequence[JsonObject]) -> Inventory | None:
    """Return what a Node would list as free without some of its running pods, or None if it has no valid list."""
    report = find_reported_inventory(node)
    demands = _list_demands(running)
    if report is None or not demands:
        return report
    wiring = derive_wiring(node, running)
    assert wiring is not None
    left = add_unnamed_pins(wiring, node)
    released: set[Unit] = set()
    for demand in demands:
        reservation = Reservation(left, demand, last_resort=report.units)
        left = reservation.left
        released.update(reservation.units, reservation.shared_units)
    special = {(use, pin) for use, pin in wiring.special_pins if (GPIO, pin) in released}
    return replace(
        report.including(released & wiring.units),
        special_pins=report.special_pins | special,
        shared_buses=frozenset(bus for bus in report.shared_buses if (I2C, bus) not in released),
    )


def _list_demands(pods: Iterable[JsonObject]) -> list[Demand]:
    ordered = sorted(pods, key=BoardLedger.get_restore_sort_key)
    return [demand for pod in ordered if (demand := read_board_demand(pod, claims_zero_amounts=False))]


def _read_counts(node: JsonObject, field: str) -> dict[str, int]:
    """Return the numbers of pins, channels and buses in the Node's capacity or allocatable resources."""
    status = node.get("status") or {}
    amounts = status.get(field) or status.get("capacity") or status.get("allocatable") or {}
    return {resource: parse_amount(amounts.get(resource)) for resource in UNIT_NUMBERS}


def _list_type_inventories(node: JsonObject) -> list[Inventory]:
    """Return the peripherals of the Node's type under each firmware that lists them."""
    node_type = detect_node_type(node)
    if node_type is None:
        return []
    types = (node_type.with_firmware(firmware) for firmware in FIRMWARES.values())
    return [each.inventory for each in types if each.reports_peripherals and each.inventory]


def _agrees(inventory: Inventory, report: Inventory, in_use: Mapping[str, int]) -> bool:
    """Return whether a board with this inventory could send the report, while it counts these units as in use."""
    has_same_wiring = (inventory.pads, inventory.default_pins) == (report.pads, report.default_pins)
    totals, free = inventory.count_units(), report.count_units()
    has_same_size = all(totals[resource] == free[resource] + in_use[resource] for resource in (GPIO, ADC, I2C, UART))
    return has_same_wiring and has_same_size and not report.has_more_than(inventory)


def _list_wired_pins(inventory: Inventory) -> set[Unit]:
    """Return the pins of the board's ADC channels, and the default pins of its buses."""
    buses = (format_unit(unit) for unit in inventory.units if unit[0] in (I2C, UART))
    pins = [*inventory.pads.values(), *(pin for bus in buses for pin in inventory.default_pins.get(bus, ()))]
    return {(GPIO, pin) for pin in pins}
