"""Build a kubelet's Node, node status and Lease. Boards follow kube32, and Linux nodes the upstream kubelet."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from functools import lru_cache

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import format_rfc3339, format_rfc3339_micro, parse_time
from kube32_sim.apis.core.node_state import BOARD_LABEL, CONTROL_PLANE_LABEL, WORKER_LABEL, list_constant_resources
from kube32_sim.apis.core.node_ttl import TTL_ANNOTATION
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION, get_node_fault
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.node.types import COUNTED_RESOURCES, HARDWARE_PREFIX, KIB, PSRAM, SD, NodeType, detect_node_type
from kube32_sim.version import GIT_VERSION, KUBE32_VERSION, PROVIDER, VERSION

LEASE_NAMESPACE = "kube-node-lease"
_RESOURCE_FIELDS = ("capacity", "allocatable")
_ALIASES = {name: name.replace("esp32.io/", "esp.io/") for name in (*COUNTED_RESOURCES, PSRAM)}
_OPTIONAL_RESOURCES = frozenset({*_ALIASES, *_ALIASES.values(), SD, "ephemeral-storage", "pods"})
BYTE_RESOURCES = ("memory", "ephemeral-storage", PSRAM, _ALIASES[PSRAM], SD)
MEMORY_PRESSURE_THRESHOLD = 24 * KIB  # of free memory on a board

Condition = tuple[str, str, str, str]  # type, status, reason and message
_LINUX_CONDITIONS = (
    ("MemoryPressure", "False", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    ("DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
    ("Ready", "True", "KubeletReady", "kubelet is posting ready status"),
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
_BOARD_CONDITIONS = (_LINUX_CONDITIONS[3], _LINUX_CONDITIONS[0])
_FULL_BOARD_CONDITIONS = (
    _LINUX_CONDITIONS[3],
    ("MemoryPressure", "True", "KubeletHasMemoryPressure", "kubelet has insufficient memory available"),
)
_BOARD_INFO = {
    "kubeletVersion": KUBE32_VERSION,
    "osImage": "ESP-IDF v6.1",
    "kernelVersion": "FreeRTOS V10.5.1",
    "containerRuntimeVersion": "wasm3://0.5.0",
}
_FACTORY_FIRMWARE = {
    "kube32.io/firmware-version": "0.1.0",
    "kube32.io/firmware-sha256": hashlib.sha256(b"kube32-sim factory firmware").hexdigest(),
    "kube32.io/firmware-slot": "ota_0",
    "kube32.io/firmware-state": "Confirmed",
}


def build_node_labels(name: str, node_type: NodeType) -> dict[str, str]:
    """Return the labels that a kubelet sets on its Node."""
    labels = {"kubernetes.io/hostname": name, "kubernetes.io/arch": node_type.arch, **node_type.labels}
    if node_type.chip is None:
        return labels
    role = CONTROL_PLANE_LABEL if node_type.control_plane else WORKER_LABEL
    return labels | {BOARD_LABEL: node_type.name, role: "", "kube32.io/simulator": "true"}


def _build_node_annotations(node_type: NodeType) -> dict[str, str]:
    definition = {BOARD_DEFINITION: node_type.definition} if node_type.definition else {}
    return _FACTORY_FIRMWARE | definition if node_type.chip else {}


def build_metadata_patch(node: JsonObject, node_type: NodeType) -> JsonObject:
    """Return a merge patch of a Node's metadata that applies the labels and annotations of `node_type`.

    Entries that belong only to the Node's previous type are removed. A board keeps its firmware annotations.
    """
    meta = node["metadata"]
    labels = meta.get("labels") or {}
    annotations = meta.get("annotations") or {}
    previous = detect_node_type(node)
    old = build_node_labels(meta["name"], previous) if previous else {}
    new_labels = {key: None for key in old if labels.get(key) == old[key]} | build_node_labels(meta["name"], node_type)
    new_annotations = dict.fromkeys((*_FACTORY_FIRMWARE, BOARD_DEFINITION)) | _build_node_annotations(node_type)
    if node_type.chip:  # Installed firmware survives a restart.
        new_annotations |= {key: annotations[key] for key in _FACTORY_FIRMWARE if key in annotations}
    patch = {
        "labels": {key: value for key, value in new_labels.items() if labels.get(key) != value},
        "annotations": {key: value for key, value in new_annotations.items() if annotations.get(key) != value},
    }
    return {field: changes for field, changes in patch.items() if changes}


def build_full_status_patch(node: JsonObject, node_type: NodeType, free: Mapping[str, int], now: float) -> JsonObject:
    """Build a strategic merge patch of the whole status that also removes the entries of a previous node type."""
    before = node.get("status") or {}
    status = build_node_status(node["metadata"]["name"], node_type, free, node, now)
    # Nodes stored by older versions have a label and a resource for each capability.
    capabilities = {key for key in node["metadata"].get("labels") or () if key.startswith(HARDWARE_PREFIX)}
    # On a node that already ran Linux, board resources are extended resources that a client has added.
    still_linux = not node_type.chip and (before.get("nodeInfo") or {}).get("osImage") == status["nodeInfo"]["osImage"]
    for field in () if still_linux else _RESOURCE_FIELDS:
        stale = (name for name in before.get(field) or () if name in _OPTIONAL_RESOURCES or name in capabilities)
        status[field] = dict.fromkeys(stale) | status[field]
    status["nodeInfo"] = dict.fromkeys(before.get("nodeInfo") or ()) | status["nodeInfo"]
    foreign = ("DiskPressure", "PIDPressure", "Hostname") if node_type.chip else ("FirmwareUpdate",)
    for field in ("conditions", "addresses"):
        present = {item.get("type") for item in before.get(field) or ()}
        status[field] += [{"type": kind, "$patch": "delete"} for kind in foreign if kind in present]
    return status


def build_node(
    name: str, node_type: NodeType, free: Mapping[str, int], now: float, ttl: int | None = None
) -> JsonObject:
    """Build the Node object that a kubelet registers."""
    metadata: JsonObject = {"name": name, "labels": build_node_labels(name, node_type)}
    spec: JsonObject = {"providerID": f"{PROVIDER}{node_type.name}/{name}"}
    if node_type.chip:
        metadata["annotations"] = _build_node_annotations(node_type)
    else:
        cidr = addresses.format_pod_cidr(addresses.compute_node_cidr_index(name, linux=True))
        spec |= {"podCIDR": cidr, "podCIDRs": [cidr]}
    if ttl is not None:
        metadata.setdefault("annotations", {})[TTL_ANNOTATION] = str(ttl)
    status = build_node_status(name, node_type, free, None, now)
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec, "status": status}


def build_node_status(
    name: str, node_type: NodeType, free: Mapping[str, int], node: JsonObject | None, now: float
) -> JsonObject:
    """Build the full node status, preserving the transition times of unchanged conditions in `node`."""
    status: JsonObject = {
        "capacity": _format_resources(node_type, node_type.compute_capacity()),
        "addresses": [
            {"type": "InternalIP", "address": addresses.format_node_ip(addresses.compute_node_cidr_index(name))}
        ],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 7000 if node_type.chip else 10250}},
        "nodeInfo": _preserve_boot_id(_BOARD_INFO if node_type.chip else _build_linux_info(name, node_type), node),
        **build_heartbeat_patch(node_type, free, node, now),
    }
    if node_type.chip is None:
        status["addresses"].append({"type": "Hostname", "address": name})
    elif "FirmwareUpdate" not in _index_conditions_by_type(node):
        status["conditions"].append(
            {"type": "FirmwareUpdate", "status": "False", "reason": "UpToDate", "message": "firmware is up to date"}
        )
    return status


def build_heartbeat_conditions(
    node_type: NodeType, free: Mapping[str, int], node: JsonObject | None
) -> tuple[Condition, ...]:
    """Return the conditions that a kubelet reports with each heartbeat."""
    if not node_type.reports_free_resources:
        injected = None if node is None else _FAULT_CONDITIONS.get(get_node_fault(node).kind)
        if injected is None:
            return _LINUX_CONDITIONS
        return tuple(injected if condition[0] == injected[0] else condition for condition in _LINUX_CONDITIONS)
    full = "memory" in free and free["memory"] < MEMORY_PRESSURE_THRESHOLD
    return _FULL_BOARD_CONDITIONS if full else _BOARD_CONDITIONS


def _index_conditions_by_type(node: JsonObject | None) -> dict[str, JsonObject]:
    return {item.get("type"): item for item in ((node or {}).get("status") or {}).get("conditions") or ()}


def build_heartbeat_patch(
    node_type: NodeType, free: Mapping[str, int], node: JsonObject | None, now: float
) -> JsonObject:
    """Build a strategic merge patch of the node status with allocatable resources and conditions."""
    before = _index_conditions_by_type(node)
    reported = free
    if node is not None and (constant := list_constant_resources(node)):
        # A kubelet that takes over a board with newer firmware must report as it does, or its pods would count twice.
        totals = node_type.compute_allocatable()
        reported = {name: totals.get(name, amount) if name in constant else amount for name, amount in free.items()}
    return {
        "allocatable": _format_resources(node_type, reported),
        "conditions": [
            {
                "type": kind,
                "status": status,
                "reason": reason,
                "message": message,
                "lastHeartbeatTime": format_rfc3339(now),
                "lastTransitionTime": _get_transition_time(before.get(kind), status, now),
            }
            for kind, status, reason, message in build_heartbeat_conditions(node_type, free, node)
        ],
    }


def find_extended_capacity_changes(old: JsonObject, new: JsonObject) -> dict[str, str | None]:
    """Return the new capacity of each extended resource whose capacity changed while its allocatable amount did not.

    A resource that was removed maps to None.
    """
    capacity_before, allocatable_before, capacity, allocatable = (
        (node.get("status") or {}).get(field) or {} for node in (old, new) for field in _RESOURCE_FIELDS
    )
    return {
        name: capacity.get(name)
        for name in capacity_before | capacity
        if "/" in name
        and capacity.get(name) != capacity_before.get(name)
        and allocatable.get(name) == allocatable_before.get(name)
    }


def get_last_report_time(node: JsonObject, node_type: NodeType, free: Mapping[str, int]) -> str:
    """Return the Node's last heartbeat timestamp, or "" if it has none or its status is outdated.

    The status is outdated if reporting `free` as allocatable would change more than the heartbeat times.
    """
    status = node.get("status") or {}
    conditions = status.get("conditions") or ()
    timestamp = next((item.get("lastHeartbeatTime") for item in conditions if item.get("type") == "Ready"), None)
    if not timestamp:
        return ""
    expected = build_heartbeat_patch(node_type, free, node, parse_time(timestamp))
    same = expected["allocatable"].items() <= (status.get("allocatable") or {}).items()
    return timestamp if same and all(condition in conditions for condition in expected["conditions"]) else ""


def _get_transition_time(before: JsonObject | None, status: str, now: float) -> str:
    if before is not None and before.get("status") == status and before.get("lastTransitionTime"):
        return str(before["lastTransitionTime"])
    return format_rfc3339(now)


def _format_resources(node_type: NodeType, values: Mapping[str, int]) -> dict[str, str]:
    """Format a resource list with the `esp.io/` aliases that the node reports."""
    resources = format_amounts(values)
    for name, alias in _ALIASES.items() if node_type.reports_free_resources else ():
        if name in resources and (node_type.is_fully_specified or alias in resources):
            resources[alias] = resources[name]
    return resources


def format_amounts(values: Mapping[str, int]) -> dict[str, str]:
    """Format amounts as quantities, using binary suffixes for bytes."""
    return {name: _format_amount(name, value) for name, value in values.items()}


@lru_cache(maxsize=1024)
def _format_amount(name: str, value: int) -> str:
    notation = quantity.BINARY_SI if name in BYTE_RESOURCES else quantity.DECIMAL_SI
    return quantity.from_nanos(value * quantity.NANO, notation).text


def _build_linux_info(name: str, node_type: NodeType) -> JsonObject:
    identity = hashlib.sha256(f"{node_type.name}/{name}".encode()).hexdigest()
    uuid = _format_uuid(identity)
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


def _preserve_boot_id(info: JsonObject, node: JsonObject | None) -> JsonObject:
    """Return a copy of the nodeInfo `info` with the Node's current boot ID, if the machine ID is unchanged.

    Restarting a kubelet does not reboot its machine.
    """
    reported = ((node or {}).get("status") or {}).get("nodeInfo") or {}
    same = reported.get("bootID") and reported.get("machineID", "") == info.get("machineID", "")
    return info | ({"bootID": reported["bootID"]} if same else {})


def derive_boot_id(name: str, now: float) -> str:
    """Derive a boot ID from the node name and boot time."""
    return _format_uuid(hashlib.sha256(f"{name} booted {format_rfc3339_micro(now)}".encode()).hexdigest())


def _format_uuid(identity: str) -> str:
    return f"{identity[:8]}-{identity[8:12]}-4{identity[13:16]}-8{identity[17:20]}-{identity[20:32]}"


def build_lease(node: JsonObject, seconds: int, now: float) -> JsonObject:
    """Build a node's Lease, with an owner reference so that it is garbage collected when the Node is deleted."""
    meta = node["metadata"]
    owner = {"apiVersion": "v1", "kind": "Node", "name": meta["name"], "uid": meta["uid"]}
    return {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": meta["name"], "namespace": LEASE_NAMESPACE, "ownerReferences": [owner]},
        "spec": build_lease_spec(meta["name"], seconds, now),
    }


def build_lease_spec(name: str, seconds: int, now: float) -> JsonObject:
    return {"holderIdentity": name, "leaseDurationSeconds": seconds, "renewTime": format_rfc3339_micro(now)}
