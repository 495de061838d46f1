"""Decide which pins, channels and buses a pod gets from a board. The scheduler and the board both ask here.

Follows `src/scheduler/peripheral_placement.cpp` and `src/hal/capability_firewall.cpp` of kube32 0.2.0.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import Literal, NamedTuple

from kube32_sim.apis.kube32.demand import Demand
from kube32_sim.apis.kube32.inventory import INPUT, TRANSMITTER, Inventory
from kube32_sim.apis.kube32.peripherals import ADC, GPIO, I2C, PERIPHERALS, RMT_CHANNELS, UART, Unit
from kube32_sim.apis.kube32.pin_annotations import parse_settings, read_pins

type Cause = Literal["unavailable", "repeated", "too few", "no default pins", "fixed pins", "malformed pins"]


class Shortfall(NamedTuple):
    """A request that a board cannot meet.

    Attributes:
        request: Its name after `esp32.io/`, such as `gpio-4`, `adc` or `uart-1`.
        cause: `unavailable` means that `unit` is absent or that another pod has it, and `repeated` that the pod itself
            needs it twice. `too few` is about a request by count, and the others are about the pins of a route.
        is_for_device: The pod needs the bus `request` only to reach its I2C device.
        available: The number of units that a request by count could have had.
    """

    request: str
    cause: Cause
    unit: Unit | None = None
    is_for_device: bool = False
    available: int = 0


class Reservation:
    """One pod's claim on a board. It goes on after a shortfall, because a pod that runs keeps whatever it can get.

    The steps are: named pins and channels, buses, the pins of buses and RMT channels, channels by count, pins by count,
    and the bus of the I2C device. So a request by count cannot take the pins of the pod's own buses. Channels precede
    pins, because few pins have one. The number of RMT channels is left to the caller.

    Args:
        inventory: What the board has free.
        demand: What the pod needs.
        takes_counts: Also serve the requests by count. Otherwise the caller knows that they are accounted for.
        last_resort: Units that a request by count takes only if no others are free.

    Attributes:
        left: What the board has free afterwards.
        units: What the pod holds alone, including the unavailable units that it names.
        shared_units: The bus of its I2C device, and the pins of that bus.
        routes: The buses and RMT directions that it has for itself.
        shortfalls: What it could not get, in the order of the steps.
    """

    def __init__(
        self, inventory: Inventory, demand: Demand, *, takes_counts: bool = True, last_resort: Collection[Unit] = ()
    ) -> None:
        self.left = inventory
        self.units: list[Unit] = []
        self.shared_units: list[Unit] = []
        self.shortfalls: list[Shortfall] = []
        self._demand = demand
        self._last_resort = last_resort
        requested = dict(demand.counts)
        counts = requested if takes_counts else {}
        self._take_named_pins()
        for resource in (I2C, UART):
            self._take_named_buses(resource)
            self.take_lowest(resource, counts.get(resource, 0))
        self.routes = self._list_own_buses() + [PERIPHERALS[name].name for name in RMT_CHANNELS if name in requested]
        for route in self.routes:
            self._take((GPIO, pin) for pin in self._find_pins(route))
        for resource in (ADC, GPIO):
            self.take_lowest(resource, counts.get(resource, 0))
        if demand.device:
            self._share_bus(demand.device.bus)

    def take_lowest(self, resource: str, count: int) -> None:
        """Take the free pins, channels or buses that have the lowest numbers."""
        if count <= 0:
            return
        free = [(resource, number) for number in self.left.list_numbers(resource)]
        if len(free) < count:
            self.shortfalls.append(Shortfall(PERIPHERALS[resource].name, "too few", available=len(free)))
        free.sort(key=lambda unit: unit in self._last_resort)
        self._take(free[:count])

    def _take(self, units: Iterable[Unit]) -> None:
        """Take units, and the pin of each channel among them."""
        taken = list(units)
        pads = self.left.pads
        taken += [(GPIO, pads[number]) for resource, number in taken if resource == ADC and number in pads]
        if taken:
            self.units += [unit for unit in dict.fromkeys(taken) if unit not in self.units]
            self.left = self.left.without(taken)

    def _take_named_pins(self) -> None:
        """Check all pins and channels before taking any, because a pod may name several uses of one pin."""
        pins = self._list_named(GPIO)
        inputs = [(GPIO, pin) for pin in self._demand.inputs]
        channels = self._list_named(ADC)
        self._check_units(pins)
        for resource, pin in inputs:
            if not self.left.has_pin(pin, INPUT):
                self.shortfalls.append(Shortfall(f"{INPUT}-{pin}", "unavailable", (resource, pin)))
        self._check_units(channels)
        self._take((*pins, *inputs, *channels))

    def _take_named_buses(self, resource: str) -> None:
        buses = self._list_named(resource)
        self._check_units(buses)
        self._take(buses)

    def _list_named(self, resource: str) -> list[Unit]:
        return [(kind, number) for kind, number in self._demand.named if kind == resource]

    def _check_units(self, units: Iterable[Unit]) -> None:
        missing = (unit for unit in units if unit not in self.left.units)
        self.shortfalls += [Shortfall(format_unit(unit), "unavailable", unit) for unit in missing]

    def _list_own_buses(self) -> list[str]:
        """Return the routes of the pod's buses in kube32's order, which is I2C 0, UART 1, I2C 1 and UART 2."""
        buses = [(resource, number) for resource, number in self.units if resource in (I2C, UART)]
        return list(map(format_unit, sorted(buses, key=_get_bus_position)))

    def _find_pins(self, route: str, *, is_for_device: bool = False) -> tuple[int, ...]:
        """Return the pins that a route needs, and record why it cannot have them. A device cannot choose its pins."""
        annotation = f"kube32.io/{route}"
        text = None if is_for_device else dict(self._demand.routes).get(annotation)
        try:
            if route in self.left.fixed_routes:
                if text is not None and _configures_fixed_driver(route, text):
                    self.shortfalls.append(Shortfall(route, "fixed pins"))
                return ()
            pins = self.left.default_pins.get(route) if text is None else read_pins(annotation, text)
        except ValueError:
            self.shortfalls.append(Shortfall(route, "malformed pins"))
            return ()
        if pins is None:
            self.shortfalls.append(Shortfall(route, "no default pins", is_for_device=is_for_device))
            return ()
        for index, pin in enumerate(pins):
            is_repeated = (GPIO, pin) in self.units or pin in pins[:index]
            if is_repeated or not self.left.has_pin(pin, route):
                cause: Cause = "repeated" if is_repeated else "unavailable"
                self.shortfalls.append(Shortfall(route, cause, (GPIO, pin), is_for_device))
        return pins

    def _share_bus(self, number: int) -> None:
        """Join the devices of an I2C bus. The first of them takes the bus and its default pins for all."""
        bus = I2C, number
        route = format_unit(bus)
        self.shared_units = [bus, *((GPIO, pin) for pin in self.left.default_pins.get(route, ()))]
        if number in self.left.shared_buses:
            return
        if bus not in self.left.units:
            cause: Cause = "repeated" if bus in self.units else "unavailable"
            self.shortfalls.append(Shortfall(route, cause, bus, is_for_device=True))
        self._find_pins(route, is_for_device=True)
        self.left = self.left.without(self.shared_units, shared_buses=[number])


def give_back_named(free: Inventory, demand: Demand) -> Inventory:
    """Return what a board has free once a running pod has left, apart from what the pod had by count."""
    held = Reservation(free, demand, takes_counts=False)
    # A pin that the pod only read or transmitted on may have no other use.
    special = {(INPUT, pin) for pin in demand.inputs}
    special.update(
        (item.request, item.unit[1]) for item in held.shortfalls if item.request == TRANSMITTER and item.unit
    )
    ordinary = {*held.units, *held.shared_units} - {(GPIO, pin) for _, pin in special} | set(demand.named)
    shared_buses = frozenset(bus for bus in free.shared_buses if (I2C, bus) not in ordinary)
    return replace(free.including(ordinary), special_pins=free.special_pins | special, shared_buses=shared_buses)


def _get_bus_position(bus: Unit) -> tuple[int, str]:
    resource, number = bus
    return number - 1 if resource == UART else number, resource  # UART 0 is the console.


def _configures_fixed_driver(route: str, text: str) -> bool:
    """Return whether an annotation sets what the board's own driver decides: a bus's settings, or a channel's pin."""
    return f"esp32.io/{route}" not in RMT_CHANNELS or "pin" in dict(parse_settings(text))


def format_unit(unit: Unit) -> str:
    """Return the name by which a pod requests a unit, after `esp32.io/`."""
    resource, number = unit
    return f"{PERIPHERALS[resource].unit_prefix}{number}"


def describe_unit(unit: Unit) -> str:
    """Return what messages call a unit, such as `GPIO 4`."""
    resource, number = unit
    return f"{PERIPHERALS[resource].label} {number}"
