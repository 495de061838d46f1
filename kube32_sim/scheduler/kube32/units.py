"""Find the specific pins, buses and I2C devices that a pod needs for itself.

Follows `src/scheduler/peripheral_placement.cpp` of kube32 0.2.0, for a board that does not publish its wiring. So a bus
takes pins only if the pod's annotation names them.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.i2c_devices import I2C_DEVICE, parse_i2c_device
from kube32_sim.apis.kube32.pin_annotations import is_pin_annotation, parse_pins

_PREFIXES = ("gpio-", "gpio-input-", "adc1-channel-", "i2c-bus-", "uart-")  # in the order in which kube32 checks them
_UNIT = re.compile(rf"esp(?:32)?\.io/({'|'.join(_PREFIXES)})([0-9]{{1,9}})")
_ROUTES = ("i2c-bus-0", "uart-1", "i2c-bus-1", "uart-2", "rmt-tx", "rmt-rx")  # likewise


class Unit(NamedTuple):
    """A pin, channel or bus, such as `Unit("gpio-", 4)` for the resource `esp32.io/gpio-4`."""

    prefix: str
    number: int

    def __str__(self) -> str:
        return f"{self.prefix}{self.number}"


class UnitRequest(NamedTuple):
    """Something that a pod holds on its board, and the reason for rejecting a board on which it cannot.

    Attributes:
        held: The names of what the pod holds.
        conflicts: The names of what no other pod may hold.
    """

    reason: str
    held: frozenset[str]
    conflicts: frozenset[str]


def list_units(declared: Iterable[JsonObject]) -> list[Unit]:
    """Return the units of which the containers' requests ask for more than 0, in the order of their checks."""
    units = {
        Unit(match[1], int(match[2]))
        for quantities in declared
        for name, amount in quantities.items()
        if (match := _UNIT.fullmatch(name)) and parse_amount(amount)
    }
    return sorted(units, key=lambda unit: (_PREFIXES.index(unit.prefix), unit.number))


def select_unit_annotations(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return the annotations that `iter_unit_requests` reads."""
    return {name: value for name, value in annotations.items() if name == I2C_DEVICE or is_pin_annotation(name)}


def iter_unit_requests(declared: list[JsonObject], annotations: Mapping[str, str]) -> Iterator[UnitRequest]:
    """Yield a pod's requests in the order of their checks. A malformed annotation is left for the kubelet to refuse."""
    device = None
    with suppress(ValueError):
        device = parse_i2c_device(annotations.get(I2C_DEVICE, ""))
        yield _request_exclusively(f"I2C device already reserved at {device}", str(device))
    units = list_units(declared)
    for unit in units:
        # A pin that is only read is still the same pin.
        held = str(unit._replace(prefix="gpio-") if unit.prefix == "gpio-input-" else unit)
        yield UnitRequest(_format_reason(unit), frozenset({held}), frozenset({held, _format_shared(held)}))
    requested = {name.partition("/")[2] for each in declared for name, amount in each.items() if parse_amount(amount)}
    for route in _ROUTES:
        name = f"kube32.io/{route}"
        if route in requested and name in annotations:
            with suppress(ValueError):
                pins = parse_pins(name, annotations[name])
                yield _request_exclusively(_format_reason(route), *(str(Unit("gpio-", pin)) for pin in pins))
    if device is not None:  # Devices share their bus with each other, but not with a pod that has the whole bus.
        bus = str(Unit("i2c-bus-", device.bus))
        yield UnitRequest(_format_reason(bus), frozenset({_format_shared(bus)}), frozenset({bus}))


def _request_exclusively(reason: str, *names: str) -> UnitRequest:
    return UnitRequest(reason, frozenset(names), frozenset(names))


def _format_reason(unit: Unit | str) -> str:
    return f"Insufficient esp32.io/{unit}"


def _format_shared(name: str) -> str:
    return f"shared {name}"
