"""Read which built-in devices a pod needs on its node, if it follows its hardware.

Follows `src/models/migration.cpp` of kube32 0.2.0.
"""

from collections.abc import Mapping

from kube32_sim.apis.kube32.peripherals import DEVICE_DOMAIN, ONBOARD_DEVICES

NEEDS = "kube32.io/needs"
_CAPABILITIES = {name.upper().replace("-", "_"): name for name in ONBOARD_DEVICES}
_ALIASES = {"DISPLAY": "tft-display", "AUDIO": "speaker", "MIC": "microphone"}
_SPELLINGS = {name: name for name in ONBOARD_DEVICES} | _CAPABILITIES | _ALIASES


def list_needed_devices(annotations: Mapping[str, str]) -> tuple[str, ...]:
    """Return the resources that the node of a pod must list, if the pod follows its hardware."""
    if annotations.get("kube32.io/placement") != "hardware" or annotations.get("kube32.io/migration") != "Auto":
        return ()
    needed = set()
    for entry in annotations.get(NEEDS, "").split(","):
        if name := entry.strip(" \t"):
            device = _SPELLINGS.get(name.removeprefix(DEVICE_DOMAIN))
            if device is None:
                break  # kube32 reads no further than the first unknown name.
            needed.add(device)
    return tuple(DEVICE_DOMAIN + name for name in ONBOARD_DEVICES if name in needed)
