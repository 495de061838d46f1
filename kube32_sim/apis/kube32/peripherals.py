"""The peripherals of a board that pods can request.

The scheduler, the board file's parser, the Node's status, the capability firewall and the pin annotations all read
`PERIPHERALS`. A *unit* is one pin, channel or bus.
"""

from collections.abc import Mapping
from typing import Literal, NamedTuple

PSRAM = "esp32.io/psram"
GPIO = "esp32.io/gpio"
ADC = "esp32.io/adc"
I2C = "esp32.io/i2c"
UART = "esp32.io/uart"

Unit = tuple[str, int]
"""One specific pin, channel or bus as (resource name, number), such as `("esp32.io/gpio", 4)` for GPIO 4."""

DEVICE_DOMAIN = "hardware.kube32.io/"
ONBOARD_DEVICES = (
    *("tft-display", "keyboard", "touch", "speaker", "microphone", "led", "chip-temp", "camera", "interact", "imu"),
    *("motor", "qr-scanner"),
)
"""The names of the devices that are built into some boards, in the order in which kube32's scheduler checks them."""
DEVICES = tuple(DEVICE_DOMAIN + name for name in ("sd", "ipc", *ONBOARD_DEVICES))
"""The resources that grant the use of a device in any version of kube32. They are not counted."""


class Peripheral(NamedTuple):
    """A kind of peripheral.

    Attributes:
        name: The name after `esp32.io/` in a request by count. For a bus or channel, also its key in a board file.
        label: What messages call one unit.
        layout: Each unit of a `pin` peripheral is a fixed pin. Each `bus` has its own default pins. All units of a
            `channel` peripheral share one default pin, and a pod can claim only one of them.
        unit_prefix: What precedes a unit's number in a request or annotation, or "" if units cannot be named.
        pins: The settings of the pin annotation that assign pins. All are required.
        options: The valid words or ranges of the annotation's other settings.
    """

    name: str
    label: str
    layout: Literal["pin", "bus", "channel"]
    unit_prefix: str = ""
    pins: tuple[str, ...] = ()
    options: Mapping[str, tuple[str | tuple[int, int], ...]] = {}

    def format_annotation(self, number: int | str = "") -> str:
        """Return the name of the pod annotation that assigns pins to a unit, or its prefix if no number is given."""
        return f"kube32.io/{self.unit_prefix}{number}" if self.unit_prefix else f"kube32.io/{self.name}"


_TABLE = (
    Peripheral("gpio", "GPIO", "pin", "gpio-"),
    Peripheral("i2c", "I2C bus", "bus", "i2c-bus-", pins=("sda", "scl"), options={"hz": ((1000, 1_000_000),)}),
    Peripheral("uart", "UART", "bus", "uart-", pins=("tx", "rx"), options={"baud": ((300, 5_000_000),)}),
    Peripheral("adc", "ADC1 channel", "pin", "adc1-channel-"),
    Peripheral(
        "rmt-tx", "RMT TX", "channel", pins=("pin",), options={"carrier": ("0", (10_000, 500_000)), "duty": ((1, 99),)}
    ),
    Peripheral(
        "rmt-rx", "RMT RX", "channel", pins=("pin",), options={"active": ("low", "high"), "idle_us": ((1000, 32_767),)}
    ),
)

PERIPHERALS = {f"esp32.io/{peripheral.name}": peripheral for peripheral in _TABLE}
"""The peripherals by resource name, in the order in which kube32's scheduler checks them."""

PIN_RESOURCES = tuple(resource for resource, item in PERIPHERALS.items() if item.layout == "pin")

RMT_CHANNELS = tuple(resource for resource, item in PERIPHERALS.items() if item.layout == "channel")

ROUTED_PERIPHERALS = {resource: item for resource, item in PERIPHERALS.items() if item.layout != "pin"}
"""The buses and channels, whose pins a pod can choose."""

UNIT_PREFIXES = {f"esp32.io/{item.unit_prefix}": resource for resource, item in PERIPHERALS.items() if item.unit_prefix}
"""Map from the prefix of a request for one unit, such as `esp32.io/uart-`, to the resource that counts such units."""


def list_spellings(resource: str) -> tuple[str, str]:
    """Return a resource's name under `esp32.io/`, and its alias."""
    return resource, resource.replace("esp32.io/", "esp.io/", 1)


def find_counted_resource(name: str) -> str | None:
    """Return the resource that counts a request in either spelling, such as `esp32.io/gpio` for `esp.io/gpio-4`."""
    name = name.replace("esp.io/", "esp32.io/", 1)
    if name == PSRAM or name in PERIPHERALS:
        return name
    return next((resource for prefix, resource in UNIT_PREFIXES.items() if name.startswith(prefix)), None)
