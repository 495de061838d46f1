"""Defaults and validation for Device, Checkpoint and FirmwareRollout, and the catalog of device drivers."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.errors import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.kube32 import GROUP, is_sha256
from kube32_sim.apis.validation import validate_non_negative, validate_optional_enum

DISPLACEMENT_SUFFIX = ", and only that one is acted on"
TIMEOUT_CLAUSE = "did not confirm the image within"


class DeviceDriver(NamedTuple):
    """A built-in device driver.

    Attributes:
        addresses: The chip's I2C addresses, with the default first. Empty if the driver does not use I2C.
        resource: The resource that its pod requests. A `{pin}` placeholder makes `spec.pins.pin` required.
    """

    interval_ms: int
    addresses: tuple[str, ...] = ()
    chip: str = ""
    resource: str = ""
    memory: str = "3Ki"


DRIVERS = {
    "bme688": DeviceDriver(5000, ("0x77", "0x76"), "BME688"),
    "button": DeviceDriver(50, resource="esp32.io/gpio-input-{pin}"),
    "chip-temp": DeviceDriver(10000, resource="hardware.kube32.io/chip-temp"),
    "miniscale": DeviceDriver(1000, ("0x26",), "MiniScale"),
    "mosaico-camera": DeviceDriver(5000, resource="hardware.kube32.io/camera", memory="4Ki"),
    "mosaico-interact": DeviceDriver(500, resource="hardware.kube32.io/interact", memory="4Ki"),
    "rfid": DeviceDriver(200, ("0x28",), "MFRC522"),
    "switch": DeviceDriver(30000, resource="esp32.io/gpio-{pin}"),
}


class DeviceStrategy(SpecStrategy):
    """Write strategy for Devices. The name must be a DNS label, because it is also used for the Device's Service."""

    validate_name = staticmethod(validate_dns1123_label)

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        if spec.setdefault("activation", "OnDemand") == "OnDemand":
            spec.setdefault("idleSeconds", 300)
        driver = DRIVERS.get(spec.get("driver", ""))
        if driver is not None and driver.addresses:
            i2c = spec.setdefault("i2c", {})
            i2c.setdefault("bus", 0)
            _normalize_address(i2c, driver.addresses[0])
            if "mux" in i2c:
                _normalize_address(i2c["mux"], "0x70")

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return list(validate_device_spec(obj["spec"]))


def _parse_address(value: str | int) -> int:
    """Convert an I2C address such as "0x77" to an integer, or to -1 if it is malformed. Integers are unchanged."""
    if isinstance(value, int):
        return value
    return int(value, 16) if re.fullmatch("0[xX][0-9a-fA-F]{1,2}", value) else -1


def _normalize_address(parent: JsonObject, default: str) -> None:
    if (address := _parse_address(parent.setdefault("address", default))) >= 0:
        parent["address"] = f"0x{address:02x}"


def _validate_range(parent: JsonObject, path: str, low: int, high: int) -> Iterator[FieldError]:
    value = parent.get(path.rpartition(".")[2], low)
    if not low <= value <= high:
        yield invalid_value(path, value, f"must be between {low} and {high}, inclusive")


def validate_device_spec(spec: JsonObject) -> Iterator[FieldError]:
    """Yield the field errors of a defaulted Device spec."""
    name = spec.get("driver")
    if name not in DRIVERS:
        hint = f"must be one of {', '.join(DRIVERS)}"
        yield not_supported("spec.driver", name, DRIVERS) if name else required("spec.driver", hint)
        return
    if not spec.get("nodeName") and not spec.get("nodeSelector"):
        yield required("spec.nodeName", "set spec.nodeName or spec.nodeSelector")
    if DRIVERS[name].addresses:
        yield from _validate_i2c(spec["i2c"])
    elif "i2c" in spec:
        yield forbidden_field("spec.i2c", f"{name} is not an I2C driver")
    yield from _validate_pins(name, spec.get("pins", {}))
    yield from _validate_range(spec, "spec.intervalMs", 50, 3_600_000)
    yield from _validate_range(spec, "spec.idleSeconds", 10, 86_400)
    yield from _validate_config(spec.get("config", {}))
    if not spec.get("image", "wasm://").startswith("wasm://"):
        yield invalid_value("spec.image", spec["image"], "must start with wasm://")
    if spec.get("activation") not in (None, "Always", "OnDemand"):
        yield not_supported("spec.activation", spec["activation"], ("Always", "OnDemand"))


def _validate_config(config: JsonObject) -> Iterator[FieldError]:
    for key, value in config.items():
        if not re.fullmatch("[-_.a-zA-Z0-9]{1,63}", key):
            yield invalid_value("spec.config", key, "a key must have 1 to 63 letters, digits, '-', '_' or '.'")
        elif not isinstance(value, str | int | float):
            yield invalid_value(f"spec.config.{key}", value, "must be a string, number or boolean")


def _validate_i2c(i2c: JsonObject) -> Iterator[FieldError]:
    yield from _validate_range(i2c, "spec.i2c.bus", 0, 1)
    if not 0x08 <= _parse_address(i2c["address"]) <= 0x77:
        yield invalid_value("spec.i2c.address", i2c["address"], "must be between 0x08 and 0x77, inclusive")
    if (mux := i2c.get("mux")) is None:
        return
    if not 0x70 <= _parse_address(mux["address"]) <= 0x77:
        yield invalid_value("spec.i2c.mux.address", mux["address"], "must be between 0x70 and 0x77, inclusive")
    elif mux["address"] == i2c["address"]:
        yield invalid_value("spec.i2c.address", i2c["address"], "must differ from spec.i2c.mux.address")
    if "channel" not in mux:
        yield required("spec.i2c.mux.channel")
    yield from _validate_range(mux, "spec.i2c.mux.channel", 0, 7)


def _validate_pins(driver: str, pins: dict[str, int]) -> Iterator[FieldError]:
    needs_pin = "{pin}" in DRIVERS[driver].resource
    if needs_pin and "pin" not in pins:
        yield required("spec.pins.pin", f"the {driver} driver needs a GPIO number")
    lowest = 0 if driver == "button" else 1  # GPIO 0 selects the boot mode, so it can only be read.
    for name, pin in pins.items():
        if name != "pin" or not needs_pin:
            yield forbidden_field(f"spec.pins.{name}", f"the {driver} driver has no such pin")
        elif not (lowest <= pin <= 21 or 26 <= pin <= 48):
            yield invalid_value("spec.pins.pin", pin, f"must be in the range {lowest}-21 or 26-48")


class CheckpointStrategy(SpecStrategy):
    """Strategy for Checkpoints."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("action", "Save")

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"phase": "Pending"}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        spec = obj["spec"]
        errors = [] if spec.get("podName") else [required("spec.podName")]
        errors += validate_optional_enum(spec["action"], ("Move", "Save"), "spec.action")
        return errors


class FirmwareRolloutStrategy(SpecStrategy):
    """Strategy for FirmwareRollouts."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec["nodeTimeoutSeconds"] = spec.get("nodeTimeoutSeconds") or 900

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        spec = obj["spec"]
        errors = []
        if "sha256" not in spec:
            errors.append(required("spec.sha256", "must be the SHA-256 digest of the staged firmware image"))
        elif not is_sha256(spec["sha256"].lower()):
            errors.append(invalid_value("spec.sha256", spec["sha256"], "must be 64 hexadecimal digits"))
        return errors + validate_non_negative(spec, "spec", "nodeTimeoutSeconds")


def get_rollout_digest(rollout: JsonObject) -> str:
    return str(rollout["spec"].get("sha256", "")).lower()


def is_rollout_active(rollout: JsonObject) -> bool:
    return rollout.get("status", {}).get("phase") not in ("Complete", "Failed")


def is_rollout_displaced(rollout: JsonObject) -> bool:
    """Return whether a rollout has failed because an older one exists. Its status has no field for the reason."""
    message: str = rollout.get("status", {}).get("message", "")
    return message.endswith(DISPLACEMENT_SUFFIX)


def is_rollout_timed_out(rollout: JsonObject) -> bool:
    """Return whether a rollout has given up waiting for a node. Its status has no field for the reason."""
    return TIMEOUT_CLAUSE in rollout.get("status", {}).get("message", "")


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (GROUP, "Checkpoint"): CheckpointStrategy(),
    (GROUP, "Device"): DeviceStrategy(),
    (GROUP, "FirmwareRollout"): FirmwareRolloutStrategy(),
}
