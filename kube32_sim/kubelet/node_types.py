"""Define node types, and load them from `boards.toml`, a user's board file or a Node.

A board has a chip whose pins and buses pods can claim. A Linux node has none. Amounts are integers;
memory and PSRAM are in bytes and always a multiple of 1 KiB.
"""

import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from pathlib import Path
from typing import Any, NoReturn

import orjson

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.mock_defenses.unmocked import read_real_file
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_label_value, validate_qualified_name
from kube32_sim.apis.core.node_state import BOARD_LABEL, CONTROL_PLANE_LABEL, WORKER_LABEL, get_node_type_name
from kube32_sim.apis.kube32.inventory import Inventory
from kube32_sim.apis.kube32.peripherals import (
    DEVICE_DOMAIN,
    ONBOARD_DEVICES,
    PERIPHERALS,
    PSRAM,
    ROUTED_PERIPHERALS,
    Peripheral,
)
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION
from kube32_sim.kubelet.chip import Chip
from kube32_sim.options import BASELINE, LINUX, Firmware, OptionError, format_choices, read_board_file

KIB = 1024
DEFAULT_FLASH = 384 * KIB  # the `storage` partition of a board with 8 MB of flash
MAX_PIN = 63  # kube32 tracks pins in a 64-bit mask
BOARD_OS = "freertos"
MAX_PODS = 110  # the kubelet's default


@dataclass(frozen=True, slots=True)
class NodeType:
    """A node's hardware and role. Sizes are in bytes.

    Attributes:
        reserved: Memory that is not allocatable.
        control_plane_reserved: Further memory that is not allocatable on the control plane.
        labels: Labels in addition to the well-known ones.
        definition: The fields of a user-defined board as JSON. They are stored in the Node.
        host_ip: The node's IP address. If empty, the address is derived from the node name.
        imported_inventory: The peripherals of a board that was imported with a list of them, when it has no pods.
        firmware: What a board runs. A kubelet applies it with `with_firmware`, so other code need not.
    """

    name: str
    arch: str = ""
    cores: int = 0
    memory: int = 0
    reserved: int = 0
    control_plane_reserved: int = 0
    storage: int = 0
    chip: Chip | None = None
    labels: Mapping[str, str] = field(default_factory=dict)
    definition: str = ""
    control_plane: bool = False
    host_ip: str = ""
    imported_inventory: Inventory | None = None
    firmware: Firmware = BASELINE

    @property
    def is_fully_specified(self) -> bool:
        """Whether this type defines the entire Node. False for imported types."""
        return bool(self.cores)

    @property
    def reports_free_resources(self) -> bool:
        """Whether `status.allocatable` excludes the resources of running pods. This is true only for kube32 boards."""
        return False

    @property
    def reports_peripherals(self) -> bool:
        """Whether the Node lists its free pins and its wiring. An imported board does so only if its export did."""
        is_simulated_board = self.chip is not None and self.is_fully_specified
        return self.imported_inventory is not None or (is_simulated_board and self.firmware.board.reports_hardware)

    @property
    def inventory(self) -> Inventory | None:
        """The pins, channels and buses of a board without pods, or None if they are unknown."""
        if self.imported_inventory is not None or self.chip is None:
            return self.imported_inventory
        return self.chip.reported_inventory if self.reports_peripherals else self.chip.inventory

    def compute_capacity(self) -> dict[str, int]:
        """Return the node's `status.capacity`, without the `esp.io/` aliases."""
        return {"cpu": self.cores, "memory": self.memory, "ephemeral-storage": self.storage, "pods": MAX_PODS}

    def compute_allocatable(self) -> dict[str, int]:
        """Return the allocatable resources of a node without pods."""
        amounts = self.compute_capacity()
        amounts["memory"] -= self.reserved + (self.control_plane_reserved if self.control_plane else 0)
        return amounts

    def compute_labels(self) -> Mapping[str, str]:
        """Return the labels that all nodes of this type and role have."""
        return {"kubernetes.io/arch": self.arch, **self.labels}

    def with_role_of(self, node: JsonObject) -> NodeType:
        """Return this node type with `control_plane` set according to a Node's role label."""
        control_plane = CONTROL_PLANE_LABEL in (node["metadata"].get("labels") or {})
        return self if control_plane == self.control_plane else replace(self, control_plane=control_plane)

    def with_firmware(self, firmware: Firmware) -> NodeType:
        """Return this node type as it is when it runs a firmware."""
        if firmware is self.firmware:
            return self
        if self.definition or self.chip is None or self.name not in firmware.board.type_changes:
            return replace(self, firmware=firmware)
        changed = _load_changed_type(self.name, firmware)
        if self.is_fully_specified:
            return replace(changed, control_plane=self.control_plane)
        # An imported board's Node has shown how much memory it has, and whether that is one pool.
        return replace(self, firmware=firmware, chip=replace(self.chip, default_pins=changed.chip.default_pins))


class BoardType(NodeType):
    """The type of a board that the simulator or a board file defines. It always has a chip."""

    __slots__ = ()
    chip: Chip

    @property
    def reports_free_resources(self) -> bool:
        return True

    def compute_capacity(self) -> dict[str, int]:
        limit = {"pods": self.firmware.max_pods} if self.firmware.max_pods else {}
        capacity = {"cpu": self.cores, "memory": self.memory, **limit, **self.chip.get_extended_resources()}
        if self.firmware.board.reports_hardware:
            listed = self.chip.reported_inventory.count_units()
            capacity |= {resource: count for resource, count in listed.items() if resource in capacity}
            # Any number of pods can share a device, so its amount is the number of pods.
            devices = ("ipc", "chip-temp", *self.chip.devices, *(["sd"] if self.chip.sd else []))
            capacity |= {DEVICE_DOMAIN + name: limit["pods"] for name in devices}
        return capacity

    def compute_allocatable(self) -> dict[str, int]:
        amounts = super().compute_allocatable()
        if self.chip.shared_pool:
            amounts[PSRAM] = amounts["memory"]
        return amounts

    def compute_labels(self) -> Mapping[str, str]:
        role = CONTROL_PLANE_LABEL if self.control_plane else WORKER_LABEL
        system = {"kubernetes.io/os": BOARD_OS} if self.firmware.board.reports_system else {}
        return {**super().compute_labels(), **system, BOARD_LABEL: self.name, role: "", "kube32.io/simulator": "true"}


def get_builtin_node_types() -> dict[str, NodeType]:
    """Return all built-in node types by name."""
    return load_board_types() | load_machine_types()


@lru_cache
def load_board_types() -> dict[str, NodeType]:
    """Load the built-in board types by name."""
    return {name: _BoardParser(name, table, is_builtin=True).parse() for name, table in _read_board_tables().items()}


@lru_cache
def _load_changed_type(name: str, firmware: Firmware) -> BoardType:
    table = {**_read_board_tables()[name], **firmware.board.type_changes[name]}
    return replace(_BoardParser(name, table, is_builtin=True).parse(), firmware=firmware)


@lru_cache
def _read_board_tables() -> dict[str, Any]:
    return tomllib.loads(read_real_file(Path(__file__).with_name("boards.toml")).decode())


@lru_cache
def load_machine_types() -> dict[str, NodeType]:
    """Return the built-in non-board node types by name: one Linux type, sized for typical Helm charts."""
    labels = {
        "kubernetes.io/os": "linux",
        "node.kubernetes.io/instance-type": "kube32-sim-linux",
        # Real nodes still have the pre-1.14 beta labels, and old charts select on them.
        "beta.kubernetes.io/arch": "amd64",
        "beta.kubernetes.io/os": "linux",
    }
    return {LINUX: NodeType(LINUX, "amd64", 4, memory=16 << 30, reserved=1 << 30, storage=100 << 30, labels=labels)}


def load_node_types(board_file: Path | None) -> dict[str, NodeType]:
    """Return the built-in node types and those in `board_file`. Raise OptionError if the file is invalid."""
    node_types = get_builtin_node_types()
    for name, table in read_board_file(board_file).items():
        try:
            node_types[name] = replace(_BoardParser(name, table).parse(), definition=orjson.dumps(table).decode())
        except ValueError as error:
            raise OptionError(f"--board-file {board_file}: {error}") from None
    return node_types


def detect_node_type(node: JsonObject) -> NodeType | None:
    """Return the type and role of a simulated node or a real board, or None if the type is unknown."""
    name = get_node_type_name(node)
    definition = (node["metadata"].get("annotations") or {}).get(BOARD_DEFINITION, "")
    node_type = _find_node_type(name, definition) if name else None
    return node_type.with_role_of(node) if node_type else None


@lru_cache
def _find_node_type(name: str, definition: str) -> NodeType | None:
    if not definition:
        return get_builtin_node_types().get(name)
    try:
        return replace(_BoardParser(name, orjson.loads(definition)).parse(), definition=definition)
    except ValueError:
        return None


class _BoardParser:
    """Parser of one board definition. `parse` raises a ValueError that names the first invalid field."""

    _FIELDS = (
        *("arch", "cores", "memory", "reserved", "control-plane-reserved", "psram", "sd", "flash", "labels"),
        *("pins", "input-pins", "adc", "devices"),
        *(peripheral.name for peripheral in ROUTED_PERIPHERALS.values()),
        *(f"{peripheral.name}-pin" for peripheral in PERIPHERALS.values() if peripheral.layout == "channel"),
    )

    def __init__(self, name: str, table: Any, *, is_builtin: bool = False) -> None:
        self._is_builtin = is_builtin
        self._name = name
        self._table = table

    def parse(self) -> BoardType:
        if not isinstance(self._table, dict):
            raise ValueError(f"{self._name}: must be a table; start each board with a line such as [my-board]")
        for key in self._table:
            if key not in self._FIELDS:
                self._fail(key, f"unknown field; {format_choices(self._FIELDS)}")
        memory, reserved, extra = map(self._parse_size, ("memory", "reserved", "control-plane-reserved"))
        if not memory:
            self._fail("memory", 'must be set to a positive size such as "256Ki"')
        if reserved + extra >= memory:
            self._fail(
                "reserved" if reserved >= memory else "control-plane-reserved",
                "must leave memory for pods; reserve less or increase memory",
            )
        return BoardType(
            name=self._name,
            arch=self._parse_label_value("arch", self._table.get("arch", "xtensa")),
            cores=self._parse_integer("cores", minimum=1) or 2,
            memory=memory,
            reserved=reserved,
            control_plane_reserved=extra,
            chip=self._parse_chip(memory),
            labels=self._parse_labels(),
        )

    def _parse_chip(self, memory: int) -> Chip:
        shared = self._table.get("psram") == "shared"
        pins = frozenset(self._parse_pins("pins", self._table.get("pins", [])))
        adc_pins = self._parse_pins("adc", self._table.get("adc", []))
        return Chip(
            psram=memory if shared else self._parse_size("psram"),
            shared_pool=shared,
            sd=self._parse_size("sd"),
            flash=self._parse_size("flash") or DEFAULT_FLASH,
            pins=pins,
            input_pins=self._parse_pins("input-pins", self._table.get("input-pins", [0])),
            adc={channel: pin for channel, pin in enumerate(adc_pins) if pin in pins},
            default_pins={name: self._parse_default_pins(item, pins) for name, item in ROUTED_PERIPHERALS.items()},
            devices=self._parse_devices(),
        )

    def _parse_devices(self) -> tuple[str, ...]:
        names = self._table.get("devices", [])
        if not isinstance(names, list):
            self._fail("devices", 'must be a list such as ["keyboard", "led"]')
        for index, name in enumerate(names):
            if name not in ONBOARD_DEVICES:
                self._fail(f"devices[{index}]", f"unknown device {name!r}; {format_choices(ONBOARD_DEVICES)}")
        return tuple(names)

    def _fail(self, key: str, reason: str) -> NoReturn:
        raise ValueError(f"{self._name}.{key}: {reason}")

    def _parse_size(self, key: str) -> int:
        try:
            size = quantity.parse_value(str(self._table.get(key, 0)))
        except quantity.QuantityError:
            size = -1
        if not 0 <= size <= 1 << 40 or size % KIB:
            self._fail(key, f'must be a multiple of 1Ki up to 1Ti, such as "256Ki", not {self._table[key]!r}')
        return size

    def _parse_integer(self, key: str, minimum: int = 0) -> int | None:
        value: int | None = self._table.get(key)
        if value is not None and (type(value) is not int or not minimum <= value <= MAX_PIN):
            self._fail(key, f"must be an integer from {minimum} to {MAX_PIN}, not {value!r}")
        return value

    def _parse_pins(self, key: str, items: Any) -> tuple[int, ...]:
        if not isinstance(items, list):
            self._fail(key, 'must be a list of pins and ranges, such as [1, "4-7"]')
        pins: list[int] = []
        for index, item in enumerate(items):
            match = re.fullmatch(r"([0-9]{1,2})(?:-([0-9]{1,2}))?", str(item))
            if not match or not int(match[1]) <= int(match[2] or match[1]) <= MAX_PIN:
                self._fail(
                    f"{key}[{index}]", f'must be a pin from 0 to {MAX_PIN} or a range such as "4-7", not {item!r}'
                )
            pins += range(int(match[1]), int(match[2] or match[1]) + 1)
        if len(set(pins)) < len(pins):
            self._fail(key, "must list each pin only once")
        return tuple(pins)

    def _get_subtable(self, key: str, example: str) -> dict[str, Any]:
        table = self._table.get(key, {})
        if not isinstance(table, dict):
            self._fail(key, f"must be a table such as {example}")
        return table

    def _parse_default_pins(self, peripheral: Peripheral, offered: frozenset[int]) -> dict[int, tuple[int, ...]]:
        key = peripheral.name
        if peripheral.layout == "channel":
            count, pin = self._parse_integer(key) or 0, self._parse_integer(f"{key}-pin")
            return dict.fromkeys(range(count), () if pin is None else (pin,))
        buses = {}
        for number, items in sorted(self._get_subtable(key, "{ 1 = [8, 9] }").items()):
            if not re.fullmatch("[0-7]", number):
                self._fail(f"{key}.{number}", "must be a bus number from 0 to 7")
            pins = buses[int(number)] = self._parse_pins(f"{key}.{number}", items)
            # A few boards wire a bus to pins that pods cannot claim. In a user's file, that is more likely a mistake.
            has_known_pins = self._is_builtin or offered.issuperset(pins)
            if len(pins) not in (0, len(peripheral.pins)) or not has_known_pins:
                amount = "two" if len(peripheral.pins) == 2 else len(peripheral.pins)
                self._fail(f"{key}.{number}", f"must be {amount} of the board's pins, or [] for no default pins")
        return buses

    def _parse_labels(self) -> dict[str, str]:
        labels = self._get_subtable("labels", '{ room = "kitchen" }')
        for name, value in labels.items():
            if problems := validate_qualified_name(name):
                self._fail(f"labels.{name}", problems[0])
            if name == BOARD_LABEL or name.startswith(("kubernetes.io/", "node-role.kubernetes.io/")):
                self._fail(f"labels.{name}", "is reserved for the kubelet; remove it")
            self._parse_label_value(f"labels.{name}", value)
        return labels

    def _parse_label_value(self, key: str, value: Any) -> str:
        if problems := validate_label_value(value) if isinstance(value, str) else ["must be a string"]:
            self._fail(key, problems[0])
        return str(value)
