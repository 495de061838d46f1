"""The peripherals and the storage of a type of board."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from kube32_sim.apis.kube32.inventory import (
    INPUT,
    TRANSMITTER,
    UNIT_NUMBERS,
    Inventory,
    format_inventory,
    parse_inventory,
)
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.kube32.peripherals import ADC, GPIO, PERIPHERALS, PSRAM, ROUTED_PERIPHERALS


@dataclass(frozen=True)
class Chip:
    """The peripherals that a board offers to pods.

    Attributes:
        psram: PSRAM in bytes.
        shared_pool: Whether memory and PSRAM are the same pool.
        sd: Size of the mounted card in bytes, or 0.
        flash: Size of the flash partition that holds volumes if there is no card.
        pins: GPIOs that pods can claim.
        input_pins: Reserved GPIOs that pods can claim as inputs, such as the boot button.
        adc: The pin of each ADC1 channel that pods can claim.
        default_pins: The pins of each bus and channel, by resource name and number, or () if it has no default.
            These need not be in `pins`.
        devices: The built-in devices, such as `keyboard`, apart from those that every board has.
    """

    psram: int
    shared_pool: bool
    sd: int
    flash: int
    pins: frozenset[int]
    input_pins: tuple[int, ...]
    adc: Mapping[int, int]
    default_pins: Mapping[str, Mapping[int, tuple[int, ...]]]
    devices: tuple[str, ...]

    @property
    def units(self) -> Mapping[str, Collection[int]]:
        """The numbers of the pins, channels and buses that pods can claim, by resource name."""
        return {GPIO: self.pins, ADC: self.adc, **self.default_pins}

    def get_extended_resources(self) -> dict[str, int]:
        """Return the amounts of the extended resources that the board has."""
        units = self.units
        amounts = {name: len(units[name]) for name in PERIPHERALS} | {PSRAM: self.psram, CARD_RESOURCE: self.sd}
        return {name: amount for name, amount in amounts.items() if amount}

    @cached_property
    def inventory(self) -> Inventory:
        """What the board can grant under firmware that does not know which pin goes with an ADC channel."""
        routes = {
            item.format_annotation(number).partition("/")[2]: pins
            for resource, item in ROUTED_PERIPHERALS.items()
            for number, pins in self.default_pins[resource].items()
            if pins
        }
        uses = [(INPUT, self.input_pins), *routes.items()]
        return Inventory(
            frozenset((resource, number) for resource in UNIT_NUMBERS for number in self.units[resource]),
            special_pins=frozenset((use, pin) for use, pins in uses for pin in pins if pin not in self.pins),
            default_pins=routes,
        )

    @cached_property
    def reported_inventory(self) -> Inventory:
        """What the board can grant under firmware that lists its peripherals. It has only what the list can express."""
        plain = self.inventory
        # Only the RMT transmitter can have a pin of its own. Any other such route is the board's own driver.
        fixed = frozenset(use for use, _ in plain.special_pins) - {INPUT, TRANSMITTER}
        routes = {route: pins for route, pins in plain.default_pins.items() if route not in fixed}
        wired = replace(plain, pads=self.adc, default_pins=routes, fixed_routes=fixed)
        reported = parse_inventory(format_inventory(wired))
        assert reported is not None
        return reported
