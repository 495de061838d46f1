"""The resources that a pod holds on its node."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from kube32_sim.apis.kube32.i2c_devices import I2cDevice
    from kube32_sim.scheduler.kubernetes.model import HostPort

Unit = tuple[str, int]
"""One specific pin, channel or bus as (resource name, index), such as `("esp32.io/gpio", 4)` for GPIO 4."""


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
