"""Model kube32's capability firewall, which gives pods exclusive use of pins, ADC channels and buses.

The exception is an I2C bus, which any number of pods can share if each requests a different device on it.
`hardware.kube32.io/*` permissions are always granted, except for the SD card. Unknown resources are ignored.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from kube32_sim.apimachinery.leniency import SD_SOURCE
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.kube32.i2c_devices import I2C_DEVICE, I2C_DEVICE_SYNTAX, I2cDevice, parse_i2c_device
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.kube32.peripherals import (
    GPIO,
    I2C,
    PERIPHERALS,
    PIN_RESOURCES,
    PSRAM,
    ROUTED_PERIPHERALS,
    UNIT_PREFIXES,
)
from kube32_sim.apis.kube32.pin_annotations import describe_syntax, parse_number, parse_pins
from kube32_sim.kubelet.node_types import Chip
from kube32_sim.kubelet.state.grant import ResourceGrant, Unit

_INPUT_PREFIX = "esp32.io/gpio-input-"
_NAMED_PREFIXES = {_INPUT_PREFIX: GPIO, **UNIT_PREFIXES}


class FirewallError(Exception):
    """The capability firewall cannot grant a pod's hardware claims."""


class BusInUseError(FirewallError):
    """A claim conflicts with the sharing of an I2C bus, so the pod waits instead of failing."""


@dataclass(slots=True)
class HardwareClaims:
    """A pod's hardware requests.

    Attributes:
        named: Map from each pin, channel or bus that is requested by name to whether it is used only as an input.
        counts: Number of pins, channels or buses that are requested by count instead of by name, by resource.
        problem: The reason why no board would grant the requests, or "".
    """

    named: dict[Unit, bool] = field(default_factory=dict)
    counts: dict[str, int] = field(default_factory=dict)
    needs_card: bool = False
    problem: str = ""

    def count_by_resource(self) -> Counter[str]:
        """Count the requested pins, channels and buses by resource, excluding the pins that the buses occupy."""
        return Counter(self.counts) + Counter(resource for resource, _ in self.named)


def read_claims(spec: JsonObject) -> HardwareClaims:
    """Return the hardware claims of a pod spec: pins, channels, buses and the SD card.

    A container's limits are used only if it has no requests.
    """
    claims = HardwareClaims()
    for container in spec.get("containers") or ():
        resources = container.get("resources") or {}
        for name, text in (resources.get("requests") or resources.get("limits") or {}).items():
            if name.startswith(("esp32.io/", "esp.io/")):
                _add_request(claims, "esp32.io/" + name.partition("/")[2], parse_amount(text))
            elif name == CARD_RESOURCE and parse_amount(text):
                claims.needs_card = True
        if context := container.get("securityContext"):
            added = (context.get("capabilities") or {}).get("add") or ()
            claims.needs_card |= "SD" in added or "SD_CARD" in added
    if claims.needs_card or spec.get("volumes"):
        _add_volumes(claims, spec.get("volumes") or [])
    return claims


def is_misspelled_resource(name: str) -> bool:
    """Return whether a resource is in one of the boards' domains, but means nothing to them."""
    domain, _, rest = name.partition("/")
    name = f"esp32.io/{rest}"
    return (
        domain in ("esp32.io", "esp.io")
        and name not in (*PERIPHERALS, PSRAM)
        and not name.startswith(tuple(_NAMED_PREFIXES))
    )


def _add_request(claims: HardwareClaims, name: str, amount: int) -> None:
    if name in PERIPHERALS and PERIPHERALS[name].layout == "channel":
        if amount > 1:
            claims.problem = f"{amount} channels of {name} were requested, but a pod can claim only one channel"
        elif amount:
            claims.counts[name] = 1
    elif name in PERIPHERALS:
        claims.counts[name] = claims.counts.get(name, 0) + amount
    elif prefix := next((prefix for prefix in _NAMED_PREFIXES if name.startswith(prefix)), ""):
        number = parse_number(name.removeprefix(prefix))
        if number is None:
            claims.problem = f"{name} is invalid: {prefix} must be followed by a number"
        else:
            # On kube32, naming a pin, channel or bus claims it whatever the requested amount is, even 0.
            unit = _NAMED_PREFIXES[prefix], number
            claims.named[unit] = prefix == _INPUT_PREFIX and claims.named.get(unit, True)


def _add_volumes(claims: HardwareClaims, volumes: list[JsonObject]) -> None:
    names = sorted(set(_iter_volume_claim_names(volumes)))
    claims.needs_card |= any(volume.get(SD_SOURCE) is not None for volume in volumes)
    if problem := describe_extra_volume_claims(volumes):
        claims.problem = problem
    elif names and not re.fullmatch("[a-z0-9][a-z0-9-]{0,31}", names[0]):
        claims.problem = (
            f"volume claim name '{names[0]}' must have 1 to 32 characters (a-z, 0-9, '-') and not start with '-'"
        )
    elif claims.needs_card and not names:
        claims.problem = f"{CARD_RESOURCE} requires a persistentVolumeClaim or {SD_SOURCE} volume"


def describe_extra_volume_claims(volumes: list[JsonObject]) -> str | None:
    """Return why a board refuses a pod whose volumes name more than one claim, or None if they do not."""
    names = sorted(set(_iter_volume_claim_names(volumes)))
    return f"a pod can use only one volume claim, but this pod has {', '.join(names)}" if len(names) > 1 else None


def _iter_volume_claim_names(volumes: list[JsonObject]) -> Iterator[str]:
    for volume in volumes:
        for source, key in ((SD_SOURCE, "claim"), ("persistentVolumeClaim", "claimName")):
            if volume.get(source) is not None:
                yield volume[source].get(key) or volume.get("name", "")


class UnitAllocator:
    """Allocator of a board's pins, channels and buses for one pod.

    Args:
        board: Name of the board type, for messages.
        chip: The board's peripherals.
        owners: The pod that holds each claimed pin, channel or bus exclusively.
        sharers: The grants of the pods that share an I2C bus.
        running: The pod is already running, so skip claims that cannot be granted instead of raising.
    """

    def __init__(
        self, board: str, chip: Chip, owners: Mapping[Unit, str], sharers: Sequence[ResourceGrant], *, running: bool
    ) -> None:
        self._board = board
        self._chip = chip
        self._exclusive_owners = owners
        self._sharers = sharers
        shared = {
            unit: f"I2C{grant.i2c_device.bus} (shared by device grants)"
            for grant in sharers
            if grant.i2c_device
            for unit in grant.shared_units
        }
        self._owners = {**shared, **owners}
        self._running = running
        self._offered = chip.units
        self.units: list[Unit] = []
        self.i2c_device: I2cDevice | None = None
        self.shared_units: list[Unit] = []

    def allocate(self, claims: HardwareClaims, annotations: Mapping[str, str]) -> Counter[str]:
        """Allocate the claimed pins, channels and buses, and record them in this object's attributes.

        Returns:
            The amount of each resource that the pod holds exclusively.

        Raises:
            FirewallError: A claim cannot be granted, and the pod is not already running.
        """
        chip = self._chip
        for unit, input_only in claims.named.items():
            self._claim(unit, must_be_offered=not (input_only and unit[1] in chip.input_pins))
        for resource in ROUTED_PERIPHERALS:
            self._claim_lowest(resource, claims.counts.get(resource, 0))
        for resource, number in tuple(self.units):
            if peripheral := ROUTED_PERIPHERALS.get(resource):
                self._claim_pins(peripheral.format_annotation(number), chip.default_pins[resource][number], annotations)
        if annotations.get(I2C_DEVICE):
            self._claim_i2c_device(annotations[I2C_DEVICE])
        # Pins that are requested by count come last, so that they cannot take the pins of the pod's own buses.
        for resource in PIN_RESOURCES:
            self._claim_lowest(resource, claims.counts.get(resource, 0))
        return Counter(resource for resource, number in self.units if number in self._offered[resource])

    def _claim(self, unit: Unit, purpose: str = "", *, must_be_offered: bool) -> None:
        resource, number = unit
        label = f"{PERIPHERALS[resource].label} {number}{purpose}"
        if must_be_offered and number not in self._offered[resource]:
            self._reject_unless_running(f"Security Violation: {label} is reserved or absent on the {self._board} board")
        elif unit in self.units:
            self._reject_unless_running(f"the pod claims {label} twice")
        elif resource == I2C and not self._running and (holders := self._list_sharers(unit)):
            raise BusInUseError(
                f"I2C bus {number} is shared by {len(holders)} device grant(s) ({I2C_DEVICE}): the pod claims it whole "
                f"({I2C}-bus-{number}) once they are released by {format_names(holders)}"
            )
        elif unit in self._owners:
            self._reject_unless_running(f"Hardware Collision: {label} already claimed by {self._owners[unit]}")
            # The call above has rejected any pod that is not running yet. Give a running pod a free unit instead of the
            # one that is taken, so that the node's count of used units stays correct.
            self._claim_lowest(resource, 1)
        else:
            self.units.append(unit)

    def _list_sharers(self, unit: Unit) -> list[str]:
        return sorted(grant.owner for grant in self._sharers if unit in grant.shared_units)

    def _claim_i2c_device(self, text: str) -> None:
        """Claim a share of a bus and of its default pins, for the device that the annotation's value names."""
        try:
            device = parse_i2c_device(text)
        except ValueError as error:
            self._reject_unless_running(f'Invalid {I2C_DEVICE} "{text}": {error} (want "{I2C_DEVICE_SYNTAX}")')
            return
        pins = self._chip.default_pins[I2C].get(device.bus) or ()
        if not self._running:
            self._check_i2c_device(device, pins)
        self.i2c_device = device
        self.shared_units = [(I2C, device.bus), *((GPIO, pin) for pin in pins)]

    def _check_i2c_device(self, device: I2cDevice, pins: Collection[int]) -> None:
        """Raise FirewallError if the pod can never have the device, and BusInUseError if other pods are in its way."""
        bus = device.bus
        whole = f"{I2C}-bus-{bus}"
        if bus not in self._offered[I2C]:
            raise FirewallError(f"I2C bus {bus} is not offered by the {self._board} board")
        if (I2C, bus) in self.units:
            raise FirewallError(
                f"The pod claims I2C bus {bus} whole ({whole}) and a device on it ({I2C_DEVICE}): "
                "claim one or the other"
            )
        if holder := self._exclusive_owners.get((I2C, bus)):
            raise BusInUseError(
                f"I2C bus {bus} is claimed whole by {holder} ({whole}): the device grant waits until it is released"
            )
        if holder := next((grant.owner for grant in self._sharers if grant.i2c_device == device), None):
            raise BusInUseError(f"I2C{bus} device {device} is granted to {holder}")
        if not pins:
            raise FirewallError(f"I2C{bus} has no default pins on the {self._board} board, and a shared bus needs them")
        for pin in pins:
            if (GPIO, pin) in self.units:
                raise FirewallError(f"the pod claims GPIO {pin} and a device on I2C bus {bus}, which uses that pin")
            if holder := self._exclusive_owners.get((GPIO, pin)):
                raise BusInUseError(f"Hardware Collision: GPIO {pin} (I2C{bus}) already claimed by {holder}")

    def _claim_lowest(self, resource: str, count: int) -> None:
        if count <= 0:
            return
        units = ((resource, number) for number in sorted(self._offered[resource]))
        free = [unit for unit in units if unit not in self._owners and unit not in (*self.units, *self.shared_units)]
        if len(free) < count:
            self._reject_unless_running(f"Insufficient {resource}: requested {count}, available {len(free)}")
        self.units += free[:count]

    def _claim_pins(self, annotation: str, defaults: Collection[int], annotations: Mapping[str, str]) -> None:
        pins = defaults
        name = annotation.partition("/")[2]
        if annotation in annotations:
            try:
                pins = parse_pins(annotation, annotations[annotation])
            except ValueError as error:
                self._reject_unless_running(f"annotation {annotation} is invalid: {error}")
        elif not defaults:
            remedy = f'set the annotation {annotation} to "{describe_syntax(annotation)}"'
            self._reject_unless_running(f"the {self._board} board has no default pins for {name}; {remedy}")
        for pin in pins:
            self._claim((GPIO, pin), f" ({name})", must_be_offered=pin not in defaults)

    def _reject_unless_running(self, message: str) -> None:
        if not self._running:
            raise FirewallError(message)
