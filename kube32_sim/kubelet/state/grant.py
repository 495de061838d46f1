"""The resources that a pod holds on its node, and those that all its pods leave free."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apis.kube32.peripherals import Unit

if TYPE_CHECKING:
    from kube32_sim.apis.kube32.i2c_devices import I2cDevice
    from kube32_sim.apis.kube32.inventory import Inventory
    from kube32_sim.scheduler.kubernetes.model import HostPort


class ResourceGrant(NamedTuple):
    """The resources granted to an admitted pod.

    `units` are the pins, channels and buses that the pod holds exclusively. `shared_units` are the bus and pins
    that it shares with other pods to reach its `i2c_device`, and are not part of `amounts`. If there are units of
    either kind, `owner` is the pod's `namespace/name`.
    """

    amounts: Mapping[str, int]
    units: tuple[Unit, ...] = ()
    owner: str = ""
    host_ports: tuple[HostPort, ...] = ()
    i2c_device: I2cDevice | None = None
    shared_units: tuple[Unit, ...] = ()


class FreeResources(NamedTuple):
    """What a node reports as free.

    Attributes:
        amounts: Its allocatable resources.
        peripherals: Its free pins, channels and buses, if it lists them.
    """

    amounts: Mapping[str, int]
    peripherals: Inventory | None = None

    def has_more_than(self, other: FreeResources) -> bool:
        """Return whether anything is free that is not in `other`."""
        if self.peripherals and other.peripherals and self.peripherals.has_more_than(other.peripherals):
            return True
        return any(amount > other.amounts.get(name, 0) for name, amount in self.amounts.items())
