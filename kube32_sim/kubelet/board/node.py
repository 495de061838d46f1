"""Build the Node of a board, as kube32's kubelet reports it."""

import hashlib
from collections.abc import Mapping

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import MEMORY_FREE_ANNOTATION, MEMORY_RESOURCES, list_constant_resources
from kube32_sim.apis.kube32.inventory import FREE_PERIPHERALS, format_inventory
from kube32_sim.apis.kube32.local_claims import CARD, FLASH
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION
from kube32_sim.kubelet.node.objects import (
    NO_MEMORY_PRESSURE,
    READY,
    RESOURCE_ALIASES,
    STORAGE_ANNOTATIONS,
    NodeBuilder,
    NodeCondition,
    format_amount,
    index_conditions_by_type,
)
from kube32_sim.kubelet.node_types import BOARD_OS, KIB, NodeType
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.version import KUBE32_VERSION

# A board reports the MemoryPressure condition while it has fewer free bytes than this.
MEMORY_PRESSURE_THRESHOLD = 24 * KIB
_SDK = "ESP-IDF v6.1"
_BOARD_INFO = {
    "kubeletVersion": KUBE32_VERSION,
    "osImage": _SDK,
    "kernelVersion": "FreeRTOS V10.5.1",
    "containerRuntimeVersion": "wasm3://0.5.0",
}

_MEMORY_PRESSURE = ("MemoryPressure", "True", "KubeletHasMemoryPressure", "kubelet has insufficient memory available")
_FACTORY_FIRMWARE = {
    kube32.FIRMWARE_SHA256: hashlib.sha256(b"kube32-sim factory firmware").hexdigest(),
    kube32.FIRMWARE_SLOT: "ota_0",
    kube32.FIRMWARE_STATE: "Confirmed",
}


def format_os_image(version: str) -> str:
    """Return the `nodeInfo.osImage` of a board that names its release there."""
    return f"kube32 {version} ({_SDK})"


class BoardNodeBuilder(NodeBuilder):
    """The `NodeBuilder` for boards. With `is_sparse`, it writes only the fields that a real board does."""

    foreign_entries = ("DiskPressure", "PIDPressure", "Hostname")

    def __init__(self, node_type: NodeType, *, is_sparse: bool = False) -> None:
        super().__init__(node_type)
        self._rules = node_type.firmware.board
        self.reports_times = not is_sparse or node_type.firmware.reports_condition_times
        self.reports_boot_id = not is_sparse
        allocatable = node_type.compute_allocatable()
        self._totals = {name: allocatable[name] for name in MEMORY_RESOURCES if name in allocatable}

    def build_annotations(self, existing: Mapping[str, str]) -> dict[str, str]:
        # Prefer the Node's existing annotations to the factory values, so that a firmware update survives a restart of
        # the simulator.
        annotations = {key: existing.get(key, factory) for key, factory in _FACTORY_FIRMWARE.items()}
        is_updated = annotations[kube32.FIRMWARE_SHA256] != _FACTORY_FIRMWARE[kube32.FIRMWARE_SHA256]
        updated_version = existing.get(kube32.FIRMWARE_VERSION) if is_updated else None
        annotations[kube32.FIRMWARE_VERSION] = updated_version or self.node_type.firmware.version
        if self._rules.reports_hardware and (chip := self.node_type.chip):
            # The files of volumes are not measured, so all of the storage stays free.
            size = format_amount(CARD_RESOURCE, chip.sd or chip.flash)
            annotations |= zip(STORAGE_ANNOTATIONS, (CARD if chip.sd else FLASH, size, size), strict=True)
        if self.node_type.definition:
            annotations[BOARD_DEFINITION] = self.node_type.definition
        return annotations

    def build_usage_annotations(self, free: FreeResources) -> dict[str, str]:
        annotations = {}
        if self.node_type.firmware.has_constant_memory:
            annotations[MEMORY_FREE_ANNOTATION] = format_amount("memory", free.amounts.get("memory", 0))
        if free.peripherals is not None:
            annotations[FREE_PERIPHERALS] = format_inventory(free.peripherals)
        return annotations

    def build_spec(self, name: str) -> JsonObject:
        return {}

    def complete_status(self, status: JsonObject, name: str, node: JsonObject | None) -> None:
        status["daemonEndpoints"] = {"kubeletEndpoint": {"Port": 7000}}
        status["nodeInfo"] = _BOARD_INFO
        if self._rules.reports_system:
            version = self.build_annotations(get_annotations(node) if node else {})[kube32.FIRMWARE_VERSION]
            status["nodeInfo"] = _BOARD_INFO | {
                "osImage": format_os_image(version),
                "containerRuntimeVersion": "wasm3://0.9.2",
                "operatingSystem": BOARD_OS,
                "architecture": self.node_type.arch,
            }
        if self._rules.lists_modules:
            status["images"] = [
                {"names": [f"embedded/{module_name}@sha256:{module.digest}"], "sizeBytes": module.size}
                for module_name, module in self.node_type.firmware.modules.items()
            ]
        if "FirmwareUpdate" not in index_conditions_by_type(node):
            status["conditions"].append(
                {"type": "FirmwareUpdate", "status": "False", "reason": "UpToDate", "message": "firmware is up to date"}
            )

    def list_conditions(self, free: FreeResources, node: JsonObject | None) -> tuple[NodeCondition, ...]:
        is_full = "memory" in free.amounts and free.amounts["memory"] < MEMORY_PRESSURE_THRESHOLD
        return READY, _MEMORY_PRESSURE if is_full else NO_MEMORY_PRESSURE

    def get_reported_amounts(self, free: FreeResources, node: JsonObject | None) -> Mapping[str, int]:
        if not (self.node_type.firmware.has_constant_memory or (node and list_constant_resources(node))):
            return free.amounts
        # Newer firmware reports the total of some resources instead of the free amount, and the scheduler subtracts the
        # pods' requests itself. Keep reporting totals on such a Node, or its pods would count twice.
        return {**free.amounts, **{name: total for name, total in self._totals.items() if name in free.amounts}}

    def format_resources(self, values: Mapping[str, int]) -> dict[str, str]:
        """Also list each resource under its `esp.io/` alias. An imported board gets only the aliases that it had."""
        resources = super().format_resources(values)
        for name, alias in RESOURCE_ALIASES.items():
            if name in resources and (self.node_type.is_fully_specified or alias in resources):
                resources[alias] = resources[name]
        return resources

    def keeps_unknown_resources(self, before: JsonObject, status: JsonObject) -> bool:
        return False

    def find_capacity_changes(self, old: JsonObject, new: JsonObject) -> Mapping[str, str | None]:
        return {}

    def get_instructions(self, node: JsonObject | None) -> object:
        return None if node is None else get_annotations(node).get(kube32.FIRMWARE_TARGET)
