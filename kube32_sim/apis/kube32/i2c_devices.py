"""Parse the pod annotation that requests one device on a shared I2C bus. kube32 calls this a device grant."""

import re
from typing import NamedTuple

I2C_DEVICE = "kube32.io/i2c-device"
I2C_DEVICE_SYNTAX = "bus=<n>,addr=0x<hh>[,mux=0x<hh>:<channel>]"
_SETTINGS = {
    "bus": ("[01]", "0 or 1"),
    "addr": ("0x(0?[89a-f]|[1-6][0-9a-f]|7[0-7])", "0x08 to 0x77"),
    "mux": ("0x7[0-7]:[0-7]", "<0x70 to 0x77>:<channel 0 to 7>"),
}
"""The pattern and the description of each setting's valid values."""


class I2cDevice(NamedTuple):
    """The place of a device. `mux` is a multiplexer's address and channel, such as `0x70:2`, or "" if there is none."""

    bus: int
    address: int
    mux: str = ""

    def __str__(self) -> str:
        return "/".join(filter(None, (f"i2c{self.bus}", self.mux, f"0x{self.address:02x}")))


def parse_i2c_device(text: str) -> I2cDevice:
    """Parse the value of the `I2C_DEVICE` annotation. Raise ValueError with the reason if it is malformed."""
    settings: dict[str, str] = {}
    for key, _, value in (item.strip(" ").partition("=") for item in text.split(",") if item.strip(" ")):
        if key not in _SETTINGS:
            raise ValueError(f'unknown setting "{key}"')
        pattern, description = _SETTINGS[key]
        if not re.fullmatch(pattern, value.lower()):
            raise ValueError(f"{key} must be {description}")
        settings[key] = value.lower()
    if "bus" not in settings or "addr" not in settings:
        raise ValueError("bus and addr are required")
    if settings.get("mux", "").partition(":")[0] == settings["addr"]:
        raise ValueError("addr is the multiplexer's own address")
    return I2cDevice(int(settings["bus"]), int(settings["addr"], 16), settings.get("mux", ""))
