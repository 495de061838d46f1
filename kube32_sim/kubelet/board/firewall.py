"""Model kube32's capability firewall, which gives pods exclusive use of pins, ADC channels and buses.

The exception is an I2C bus, which any number of pods can share if each requests a different device on it.
`apis/kube32/reservation.py` chooses the units. This module knows who holds them, and words a board's refusals.
"""

from collections.abc import Collection, Iterable, Sequence

from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apis.kube32.demand import Demand
from kube32_sim.apis.kube32.i2c_devices import I2C_DEVICE
from kube32_sim.apis.kube32.inventory import Inventory
from kube32_sim.apis.kube32.peripherals import ADC, GPIO, I2C, Unit
from kube32_sim.apis.kube32.pin_annotations import describe_syntax, parse_pins
from kube32_sim.apis.kube32.reservation import Reservation, Shortfall, describe_unit
from kube32_sim.kubelet.state.grant import ResourceGrant


class FirewallError(Exception):
    """The capability firewall cannot grant a pod's hardware claims."""


class BusInUseError(FirewallError):
    """A claim conflicts with the sharing of an I2C bus, so the pod waits instead of failing."""


def subtract_grants(inventory: Inventory, grants: Iterable[ResourceGrant]) -> Inventory:
    """Return what some pods leave free on a board."""
    holders = [grant for grant in grants if grant.units or grant.shared_units]
    if not holders:
        return inventory
    units = (unit for grant in holders for unit in (*grant.units, *grant.shared_units))
    return inventory.without(units, shared_buses=(grant.i2c_device.bus for grant in holders if grant.i2c_device))


class Firewall:
    """The peripherals of one board at one moment.

    Args:
        board: Name of the board type, for messages.
        inventory: What the board has without pods.
        grants: What its pods hold.
    """

    def __init__(self, board: str, inventory: Inventory, grants: Sequence[ResourceGrant]) -> None:
        self._board = board
        self._free = subtract_grants(inventory, grants)
        self._owners = {unit: grant.owner for grant in grants for unit in grant.units}
        self._sharers = [(grant, grant.i2c_device) for grant in grants if grant.i2c_device]

    def grant(self, demand: Demand, last_resort: Collection[Unit] = ()) -> Reservation:
        """Return what a new pod gets. Raise BusInUseError if it must wait, and FirewallError if it fails."""
        reservation = Reservation(self._free, demand, last_resort=last_resort)
        self._check_annotations(demand, reservation.routes)
        for shortfall in reservation.shortfalls:
            raise self._explain_device(shortfall) if shortfall.is_for_device else self._explain(shortfall, demand)
        for grant, device in self._sharers:
            if device == demand.device:
                raise BusInUseError(f"I2C{device.bus} device {device} is granted to {grant.owner}")
        return reservation

    def restore(self, demand: Demand, last_resort: Collection[Unit] = ()) -> Reservation:
        """Return what a pod holds that is already running, which is whatever it can still get."""
        reservation = Reservation(self._free, demand, last_resort=last_resort)
        missing = [item.unit for item in reservation.shortfalls if item.unit and not item.is_for_device]
        # No object says which units a pod got by count, so an earlier pod may have been given one of this pod's by
        # mistake. Take another in its place, so that the node's count of used units stays correct.
        for resource, _ in filter(self._find_holder, missing):
            reservation.take_lowest(resource, 1)
        reservation.units = [unit for unit in reservation.units if not self._find_holder(unit)]
        return reservation

    def _check_annotations(self, demand: Demand, routes: Collection[str]) -> None:
        for name, text in demand.routes:
            route = name.partition("/")[2]
            if route in routes and route not in self._free.fixed_routes:
                try:
                    parse_pins(name, text)
                except ValueError as error:
                    raise FirewallError(f"annotation {name} is invalid: {error}") from None

    def _find_holder(self, unit: Unit) -> str | None:
        if unit in self._owners:
            return self._owners[unit]
        buses = (device.bus for grant, device in self._sharers if unit in grant.shared_units)
        return next((f"I2C{bus} (shared by device grants)" for bus in buses), None)

    def _explain(self, shortfall: Shortfall, demand: Demand) -> FirewallError:
        request = shortfall.request
        annotation = f"kube32.io/{request}"
        if shortfall.unit is not None:
            return self._explain_unit(shortfall, shortfall.unit)
        if shortfall.cause == "too few":
            count = dict(demand.counts)[f"esp32.io/{request}"]
            return FirewallError(f"Insufficient esp32.io/{request}: requested {count}, available {shortfall.available}")
        if shortfall.cause == "no default pins":
            remedy = f'set the annotation {annotation} to "{describe_syntax(annotation)}"'
            return FirewallError(f"the {self._board} board has no default pins for {request}; {remedy}")
        return FirewallError(f"{request} runs on the {self._board} board's own pins, so {annotation} cannot set them")

    def _explain_unit(self, shortfall: Shortfall, unit: Unit) -> FirewallError:
        resource, number = unit
        label = describe_unit(unit)
        if resource == GPIO and not shortfall.request.startswith("gpio-"):
            label += f" ({shortfall.request})"
        if shortfall.cause == "repeated":
            return FirewallError(f"the pod claims {label} twice")
        sharers = sorted(grant.owner for grant, _ in self._sharers if unit in grant.shared_units)
        if resource == I2C and sharers:
            return BusInUseError(
                f"I2C bus {number} is shared by {len(sharers)} device grant(s) ({I2C_DEVICE}): the pod claims it whole "
                f"({I2C}-bus-{number}) once they are released by {format_names(sharers)}"
            )
        if holder := self._find_holder(unit):
            return FirewallError(f"Hardware Collision: {label} already claimed by {holder}")
        pad = self._free.pads.get(number) if resource == ADC else None
        if pad is not None and (holder := self._find_holder((GPIO, pad))):
            return FirewallError(f"Hardware Collision: GPIO {pad} ({label}) already claimed by {holder}")
        return FirewallError(f"Security Violation: {label} is reserved or absent on the {self._board} board")

    def _explain_device(self, shortfall: Shortfall) -> FirewallError:
        """Return FirewallError if the pod can never have its device, and BusInUseError if others are in its way."""
        bus = shortfall.request.rpartition("-")[2]
        whole = f"esp32.io/{shortfall.request}"
        if shortfall.unit is None:
            return FirewallError(
                f"I2C{bus} has no default pins on the {self._board} board, and a shared bus needs them"
            )
        resource, number = shortfall.unit
        holder = self._find_holder(shortfall.unit)
        if resource == GPIO and holder:
            return BusInUseError(f"Hardware Collision: GPIO {number} (I2C{bus}) already claimed by {holder}")
        if resource == GPIO and shortfall.cause == "repeated":
            return FirewallError(f"the pod claims GPIO {number} and a device on I2C bus {bus}, which uses that pin")
        if holder:
            return BusInUseError(
                f"I2C bus {bus} is claimed whole by {holder} ({whole}): the device grant waits until it is released"
            )
        if shortfall.cause == "repeated":
            return FirewallError(
                f"The pod claims I2C bus {bus} whole ({whole}) and a device on it ({I2C_DEVICE}): "
                "claim one or the other"
            )
        return FirewallError(f"{describe_unit(shortfall.unit)} is not offered by the {self._board} board")
