"""A board's pins, ADC channels and buses, and the Node annotation in which it lists the free ones.

Follows `src/models/peripherals.cpp` of kube32 0.2.0. The annotation is the version `1`, seven hexadecimal masks and 26
hexadecimal bytes of wiring, joined by slashes.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from itertools import islice
from operator import itemgetter

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.peripherals import ADC, GPIO, I2C, UART, Unit

FREE_PERIPHERALS = "kube32.io/free-peripherals"
INPUT = "gpio-input"
"""The use of a pin that is only read."""
TRANSMITTER = "rmt-tx"
"""The use of a pin by the RMT transmitter, such as that of an infrared LED."""

UNIT_NUMBERS = {GPIO: range(64), ADC: range(16), I2C: range(2), UART: range(1, 3)}
"""The numbers for which the annotation has room, by resource."""

_ROUTE_WIDTHS = {"i2c-bus-0": 2, "i2c-bus-1": 2, "uart-1": 2, "uart-2": 2, "rmt-tx": 1, "rmt-rx": 1}
"""The number of pins of each route, in the order in which they follow the channels' pins."""
_NO_PIN = 0xFE
_FIXED_PIN = 0xFF
_MASK = "(0*[0-9a-f]{1,16})/"
_FORMAT = re.compile(f"1/{_MASK * 7}((?:[0-3][0-9a-f]|f[ef]){{26}})", re.IGNORECASE)
_MAX_LENGTH = 128


@dataclass(frozen=True, slots=True)
class Inventory:
    """What a board can give to pods, and how it is wired. A *route* is a bus or an RMT direction, such as `uart-1`.

    Attributes:
        units: The pins, channels and buses.
        special_pins: Further pins that have only one use, which is `INPUT` or a route. Each is paired with that use.
        shared_buses: The I2C buses that already serve single devices, and can take more.
        pads: The pin that goes with each ADC channel.
        default_pins: The pins of each route that has defaults.
        fixed_routes: The routes whose pins belong to the board's own driver. A pod needs none, and can choose none.
    """

    units: frozenset[Unit]
    special_pins: frozenset[tuple[str, int]] = frozenset()
    shared_buses: frozenset[int] = frozenset()
    pads: Mapping[int, int] = field(default_factory=dict, hash=False)
    default_pins: Mapping[str, tuple[int, ...]] = field(default_factory=dict, hash=False)
    fixed_routes: frozenset[str] = frozenset()

    def list_numbers(self, resource: str) -> list[int]:
        """Return the numbers of the pins, channels or buses, lowest first."""
        return sorted(number for kind, number in self.units if kind == resource)

    def count_units(self) -> dict[str, int]:
        """Return the numbers of pins, channels and buses by resource, as a Node's `status.allocatable` has them."""
        counts = Counter(map(itemgetter(0), self.units & UNKNOWN_WIRING.units))
        return {resource: counts[resource] for resource in UNIT_NUMBERS}

    def has_pin(self, pin: int, use: str) -> bool:
        return (GPIO, pin) in self.units or (use, pin) in self.special_pins

    def without(self, units: Iterable[Unit], shared_buses: Iterable[int] = ()) -> Inventory:
        """Return what is left once pods hold `units` and share some buses. A pin is gone for all of its uses."""
        held = set(units)
        pins = {number for resource, number in held if resource == GPIO}
        held.update((ADC, channel) for channel, pad in self.pads.items() if pad in pins)
        return replace(
            self,
            units=self.units - held,
            special_pins=frozenset((use, pin) for use, pin in self.special_pins if pin not in pins),
            shared_buses=self.shared_buses.union(shared_buses),
        )

    def including(self, units: Iterable[Unit]) -> Inventory:
        """Return this inventory with further units, and with the channels of the pins among them."""
        added = set(units)
        added.update((ADC, channel) for channel, pad in self.pads.items() if (GPIO, pad) in added)
        return replace(self, units=self.units | added)

    def has_more_than(self, other: Inventory) -> bool:
        """Return whether this inventory has anything that the other lacks."""
        return not (self.units <= other.units and self.special_pins <= other.special_pins)


UNKNOWN_WIRING = Inventory(
    frozenset((resource, number) for resource, numbers in UNIT_NUMBERS.items() for number in numbers),
    default_pins=dict.fromkeys(_ROUTE_WIDTHS, ()),
)
"""What the scheduler assumes of a Node without the annotation: it has every unit, and no two of them share a pin."""


def read_inventory(node: JsonObject) -> Inventory | None:
    """Return what a Node reports as free. That is `UNKNOWN_WIRING` if it has no report, and None if it is malformed."""
    text = get_annotations(node).get(FREE_PERIPHERALS)
    return UNKNOWN_WIRING if text is None else parse_inventory(text)


def find_reported_inventory(node: JsonObject) -> Inventory | None:
    """Return what a Node reports as free, or None if it has no valid report."""
    return parse_inventory(get_annotations(node).get(FREE_PERIPHERALS, ""))


def parse_inventory(text: str) -> Inventory | None:
    """Parse the annotation's value. Return None if it is malformed."""
    return _parse_inventory(text) if len(text) <= _MAX_LENGTH else None


@lru_cache(maxsize=4096)
def _parse_inventory(text: str) -> Inventory | None:
    match = _FORMAT.fullmatch(text)
    if match is None:
        return None
    *masks, wiring = match.groups()
    pins, inputs, transmitters, channels, buses, shared, ports = map(_list_bits, masks)
    numbers = {GPIO: pins, ADC: channels, I2C: buses, UART: ports}
    units = frozenset((resource, number) for resource in numbers for number in numbers[resource])
    if not units <= UNKNOWN_WIRING.units or not shared <= set(UNIT_NUMBERS[I2C]) - buses:
        return None
    wired = iter(bytes.fromhex(wiring))
    pads = dict(zip(UNIT_NUMBERS[ADC], wired, strict=False))
    routes = {route: tuple(islice(wired, width)) for route, width in _ROUTE_WIDTHS.items()}
    return Inventory(
        units,
        special_pins=frozenset([*((INPUT, pin) for pin in inputs), *((TRANSMITTER, pin) for pin in transmitters)]),
        shared_buses=frozenset(shared),
        pads={channel: pin for channel, pin in pads.items() if pin < _NO_PIN},
        default_pins={route: route_pins for route, route_pins in routes.items() if max(route_pins) < _NO_PIN},
        fixed_routes=frozenset(route for route, route_pins in routes.items() if route_pins[0] == _FIXED_PIN),
    )


def _list_bits(mask: str) -> set[int]:
    bits = int(mask, 16)
    return {bit for bit in range(bits.bit_length()) if bits >> bit & 1}


@lru_cache(maxsize=4096)
def format_inventory(inventory: Inventory) -> str:
    """Return the annotation's value. It leaves out the units and routes for which it has no room."""
    listed = replace(inventory, units=inventory.units & UNKNOWN_WIRING.units)
    masks = (
        listed.list_numbers(GPIO),
        [pin for use, pin in listed.special_pins if use == INPUT],
        [pin for use, pin in listed.special_pins if use == TRANSMITTER],
        listed.list_numbers(ADC),
        listed.list_numbers(I2C),
        listed.shared_buses,
        listed.list_numbers(UART),
    )
    wiring = [listed.pads.get(channel, _NO_PIN) for channel in UNIT_NUMBERS[ADC]]
    for route, width in _ROUTE_WIDTHS.items():
        missing = _FIXED_PIN if route in listed.fixed_routes else _NO_PIN
        wiring += listed.default_pins.get(route, [missing] * width)
    return "/".join(("1", *(f"{sum(1 << bit for bit in mask):x}" for mask in masks), bytes(wiring).hex()))
