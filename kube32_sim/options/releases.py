"""Read kube32's version numbers, and relate them to the firmwares that `--firmware` selects."""

import re

from kube32_sim.options.firmware import BASELINE, FIRMWARES, Firmware

type Release = tuple[int, int]


def parse_release(version: str) -> Release:
    """Return the major and minor number of a version such as `v0.2.0-dirty`, or (0, 0) if it has none."""
    match = re.match(r"v?(\d{1,9})\.(\d{1,9})(?!\d)", version)
    return (int(match[1]), int(match[2])) if match else (0, 0)


RELEASES = {parse_release(item.version): item for item in FIRMWARES.values() if item is not BASELINE}
NEWEST_FIRMWARE = RELEASES[max(RELEASES)]

USE_RELEASE_0_2 = "use --firmware 0.2 for newer boards"
"""The remedy in a message about something that only older firmware lacks. Its subject is "kube32 before 0.2"."""


def find_server_firmware(version: str) -> Firmware | None:
    """Return the firmware that comes closest to a server's `kube32Version`, or None if that names no release."""
    return RELEASES.get(min(parse_release(version), max(RELEASES)))


def is_newer(firmware: Firmware, other: Firmware) -> bool:
    return parse_release(firmware.version) > parse_release(other.version)
