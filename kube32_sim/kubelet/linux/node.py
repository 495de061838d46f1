"""Build the Node of a Linux machine, as the upstream kubelet reports it."""

import hashlib
from collections.abc import Mapping

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import get_node_fault
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.node.objects import (
    NO_MEMORY_PRESSURE,
    READY,
    RESOURCE_FIELDS,
    NodeBuilder,
    NodeCondition,
    format_uuid,
)
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.version import GIT_VERSION, PROVIDER, VERSION

_CONDITIONS = (
    NO_MEMORY_PRESSURE,
    ("DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
    READY,
)
_FAULT_CONDITIONS = {
    "memory-pressure": (
        "MemoryPressure",
        "True",
        "KubeletHasInsufficientMemory",
        "kubelet has insufficient memory available",
    ),
    "disk-pressure": ("DiskPressure", "True", "KubeletHasDiskPressure", "kubelet has disk pressure"),
    "shutdown": ("Ready", "False", "KubeletNotReady", "node is shutting down"),
}


class LinuxNodeBuilder(NodeBuilder):
    """The `NodeBuilder` for Linux nodes."""

    foreign_entries = ("FirmwareUpdate",)

    def build_annotations(self, existing: Mapping[str, str]) -> dict[str, str]:
        return {}

    def build_spec(self, name: str) -> JsonObject:
        cidr = addresses.format_pod_cidr(addresses.compute_node_cidr_index(name, linux=True))
        return {"podCIDR": cidr, "podCIDRs": [cidr]}

    def complete_status(self, status: JsonObject, name: str, node: JsonObject | None) -> None:
        status["daemonEndpoints"] = {"kubeletEndpoint": {"Port": 10250}}
        status["nodeInfo"] = _build_linux_info(name, self.node_type)
        status["addresses"].append({"type": "Hostname", "address": name})

    def list_conditions(self, free: FreeResources, node: JsonObject | None) -> tuple[NodeCondition, ...]:
        injected = None if node is None else _FAULT_CONDITIONS.get(get_node_fault(node).kind)
        if injected is None:
            return _CONDITIONS
        return tuple(injected if condition[0] == injected[0] else condition for condition in _CONDITIONS)

    def get_reported_amounts(self, free: FreeResources, node: JsonObject | None) -> Mapping[str, int]:
        return free.amounts

    def keeps_unknown_resources(self, before: JsonObject, status: JsonObject) -> bool:
        # An unchanged OS image means that the Node already ran Linux. Resources that its type lacks were then added by
        # a client, as extended resources, and must stay. Otherwise they are left over from a board.
        return bool((before.get("nodeInfo") or {}).get("osImage") == status["nodeInfo"]["osImage"])

    def find_capacity_changes(self, old: JsonObject, new: JsonObject) -> Mapping[str, str | None]:
        """Return the new capacity of each extended resource whose capacity changed but whose allocatable did not.

        A resource that was removed maps to None.
        """
        capacity_before, allocatable_before, capacity, allocatable = (
            (node.get("status") or {}).get(field) or {} for node in (old, new) for field in RESOURCE_FIELDS
        )
        return {
            name: capacity.get(name)
            for name in capacity_before | capacity
            if "/" in name
            and capacity.get(name) != capacity_before.get(name)
            and allocatable.get(name) == allocatable_before.get(name)
        }

    def get_instructions(self, node: JsonObject | None) -> object:
        return get_nested(node, "status.volumesAttached")


def _build_linux_info(name: str, node_type: NodeType) -> JsonObject:
    identity = hashlib.sha256(f"{node_type.name}/{name}".encode()).hexdigest()
    uuid = format_uuid(identity)
    return {
        "architecture": node_type.arch,
        "bootID": uuid,
        "machineID": identity[:32],
        "systemUUID": uuid,
        "containerRuntimeVersion": f"{PROVIDER}{VERSION}",
        "kernelVersion": "6.12.0-kube32-sim",
        "kubeProxyVersion": "",
        "kubeletVersion": GIT_VERSION,
        "operatingSystem": "linux",
        "osImage": "Linux (kube32-sim)",
    }
