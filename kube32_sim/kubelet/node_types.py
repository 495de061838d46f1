"""Load the node types from `boards.toml` and `machines.toml`.

A board has a chip whose pins and buses pods can claim. A machine is an ordinary node without one. Amounts are integers;
memory and PSRAM are in bytes and always a multiple of 1 KiB.
"""

from __future__ import annotations

import tomllib
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any

from kube32_sim.apimachinery import quantity

KIB = 1024
COUNTED_RESOURCES = (
    "esp32.io/gpio",
    "esp32.io/i2c",
    "esp32.io/uart",
    "esp32.io/adc",
    "esp32.io/rmt-tx",
    "esp32.io/rmt-rx",
)
"""Board peripherals that a pod can request by count or claim individually by name."""
PSRAM = "esp32.io/psram"
HARDWARE_PREFIX = "hardware.kube32.io/"
MAX_PODS = 110  # the kubelet's default; reported but not enforced


@dataclass(frozen=True, slots=True)
class Chip:
    """A board's peripherals.

    `psram` is in bytes, `pins` are the GPIOs that pods can claim, and `rmt` limits the TX and RX channels combined.
    """

    name: str
    psram: int
    pins: frozenset[int]
    i2c: int
    uart: int
    adc: int
    rmt: int
    rmt_tx: int
    rmt_rx: int
    hardware: tuple[str, ...]

    def resources(self) -> dict[str, int]:
        """Return the amounts of the chip's extended resources."""
        amounts = {
            "esp32.io/gpio": len(self.pins),
            "esp32.io/i2c": self.i2c,
            "esp32.io/uart": self.uart,
            "esp32.io/adc": self.adc,
            "esp32.io/rmt-tx": self.rmt_tx,
            "esp32.io/rmt-rx": self.rmt_rx,
        }
        if self.psram:
            amounts[PSRAM] = self.psram
        return amounts | {HARDWARE_PREFIX + name: 1 for name in self.hardware}


@dataclass(frozen=True, slots=True)
class NodeType:
    """A node's hardware and OS. Sizes are in bytes; `system` is the memory reserved for the system."""

    name: str
    instance_type: str
    arch: str
    os: str
    os_image: str
    kernel: str
    cores: int
    memory: int
    system: int
    storage: int
    chip: Chip | None = None
    host_ip: str = ""  # derived from the node name if empty

    @property
    def fully_specified(self) -> bool:
        """Whether this type defines the entire Node. False for imported types."""
        return bool(self.cores)

    @property
    def reports_free(self) -> bool:
        """Whether the kubelet subtracts running pods from allocatable, as only kube32 boards do."""
        return self.chip is not None

    def capacity(self) -> dict[str, int]:
        """Return the node's `status.capacity`."""
        amounts = {"cpu": self.cores, "memory": self.memory, "ephemeral-storage": self.storage, "pods": MAX_PODS}
        return amounts | (self.chip.resources() if self.chip else {})

    def allocatable(self) -> dict[str, int]:
        """Return the allocatable resources of a node without pods."""
        return self.capacity() | {"memory": self.memory - self.system}


@lru_cache
def builtin_node_types() -> dict[str, NodeType]:
    """Return all built-in node types by name."""
    return load_board_types() | load_machine_types()


@lru_cache
def load_board_types() -> dict[str, NodeType]:
    """Load the ESP32 board types by name."""
    return {
        name: _parse_board(name, config) for name, config in _load_toml("boards.toml").items() if name != "capabilities"
    }


@lru_cache
def load_machine_types() -> dict[str, NodeType]:
    """Load the ordinary node types by name."""
    return {name: _parse_machine(name, config) for name, config in _load_toml("machines.toml").items()}


def _load_toml(file: str) -> dict[str, dict[str, Any]]:
    return tomllib.loads(Path(__file__).with_name(file).read_text(encoding="utf-8"))


def _parse_board(name: str, config: dict[str, Any]) -> NodeType:
    return NodeType(
        name=name,
        instance_type=config["module"],
        arch=config["arch"],
        os="freertos",
        os_image=f"FreeRTOS (ESP-IDF v5.4, {config['chip']})",
        kernel="v10.5.1",
        cores=config["cores"],
        memory=config["heap"] * KIB,
        system=config["system"] * KIB,
        storage=config["flash"] * KIB,
        chip=_parse_chip(config),
    )


def _parse_chip(config: dict[str, Any]) -> Chip:
    exposed_pins = frozenset(config["chip-pins"]) - set(config["memory-pins"]) - set(config["absent-pins"])
    return Chip(
        name=config["chip"],
        psram=config["psram"] * KIB,
        pins=exposed_pins - set(config["console"]),
        i2c=config["i2c"],
        uart=config["uart"],
        adc=len(exposed_pins & set(config["adc-pins"])),
        rmt=config["rmt"],
        rmt_tx=config["rmt-tx"],
        rmt_rx=config["rmt-rx"],
        hardware=tuple(config["hardware"]),
    )


def _parse_machine(name: str, config: dict[str, Any]) -> NodeType:
    return NodeType(
        name=name,
        instance_type=config["instance-type"],
        arch=config["arch"],
        os=config["os"],
        os_image=config["os-image"],
        kernel=config["kernel"],
        cores=config["cores"],
        memory=quantity.value(config["memory"]),
        system=quantity.value(config["system"]),
        storage=quantity.value(config["storage"]),
    )
