"""Build a kubelet's Node, node status and Lease. Condition messages match the real kubelet's."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import parse_time, rfc3339, rfc3339_micro
from kube32_sim.kubelet import addresses
from kube32_sim.kubelet.node_types import HARDWARE_PREFIX, PSRAM, NodeType, builtin_node_types
from kube32_sim.version import GIT_VERSION, PROVIDER, VERSION

LEASE_NAMESPACE = "kube-node-lease"
_RESOURCE_FIELDS = ("capacity", "allocatable")
BYTE_RESOURCES = ("memory", "ephemeral-storage", PSRAM)
CONDITIONS = (
    ("MemoryPressure", "False", "KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
    ("DiskPressure", "False", "KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
    ("PIDPressure", "False", "KubeletHasSufficientPID", "kubelet has sufficient PID available"),
    ("Ready", "True", "KubeletReady", "kubelet is posting ready status"),
)


def node_labels(name: str, node_type: NodeType) -> dict[str, str]:
    """Return the well-known node labels, plus a board's type, chip and capability labels."""
    labels = {
        "kubernetes.io/hostname": name,
        "kubernetes.io/arch": node_type.arch,
        "kubernetes.io/os": node_type.os,
        "node.kubernetes.io/instance-type": node_type.instance_type,
    }
    chip = node_type.chip
    if chip is None:  # Real nodes still have the pre-1.14 beta labels, and old charts select on them.
        return labels | {"beta.kubernetes.io/arch": node_type.arch, "beta.kubernetes.io/os": node_type.os}
    labels |= {"esp32.io/board": node_type.name, "esp32.io/chip": chip.name.lower()}
    return labels | {HARDWARE_PREFIX + capability: "true" for capability in chip.hardware}


def node_type_name(node: JsonObject) -> str:
    """Return the built-in node type that last registered this Node, or "" if there is none.

    The instance-type label takes precedence, because the immutable providerID names the original type.
    """
    provider_id = str((node.get("spec") or {}).get("providerID") or "")
    if not provider_id.startswith(PROVIDER):
        return ""
    instance_type = _labels(node).get("node.kubernetes.io/instance-type")
    by_label = (
        node_type.name for node_type in builtin_node_types().values() if node_type.instance_type == instance_type
    )
    kind = next(by_label, provider_id.removeprefix(PROVIDER).partition("/")[0])
    return kind if kind in builtin_node_types() else ""


def label_changes(node: JsonObject, name: str, node_type: NodeType) -> dict[str, str | None]:
    """Return a label merge patch that sets this node type's labels and removes the previous type's."""
    current, desired = _labels(node), node_labels(name, node_type)
    previous_type = builtin_node_types().get(node_type_name(node))
    old = node_labels(name, previous_type) if previous_type is not None else {}
    removed = {label: None for label, value in old.items() if label not in desired and current.get(label) == value}
    return {label: value for label, value in desired.items() if current.get(label) != value} | removed


def _labels(node: JsonObject) -> JsonObject:
    return node["metadata"].get("labels") or {}


def stale_resources_patch(node: JsonObject, node_type: NodeType) -> JsonObject:
    """Return a status patch that removes the resources which only other node types have."""
    stale = {name for other in builtin_node_types().values() for name in other.capacity()} - node_type.capacity().keys()
    status = node.get("status") or {}
    return {field: dict.fromkeys(stale & (status.get(field) or {}).keys()) for field in _RESOURCE_FIELDS}


def build_node(name: str, node_type: NodeType, free: Mapping[str, int], now: float) -> JsonObject:
    """Build the Node object that a kubelet registers."""
    cidr = addresses.pod_cidr(addresses.node_cidr_index(name))
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": node_labels(name, node_type)},
        "spec": {"podCIDR": cidr, "podCIDRs": [cidr], "providerID": f"{PROVIDER}{node_type.name}/{name}"},
        "status": build_node_status(name, node_type, free, None, now),
    }


def build_node_status(
    name: str, node_type: NodeType, free: Mapping[str, int], node: JsonObject | None, now: float
) -> JsonObject:
    """Build the full node status, preserving the transition times of unchanged conditions in `node`."""
    return {
        "capacity": format_amounts(node_type.capacity()),
        "addresses": [
            {"type": "InternalIP", "address": addresses.node_ip(addresses.node_cidr_index(name))},
            {"type": "Hostname", "address": name},
        ],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
        "nodeInfo": _preserve_boot_id(node_info(name, node_type), node),
        **heartbeat_patch(free, node, now),
    }


def heartbeat_patch(free: Mapping[str, int], node: JsonObject | None, now: float) -> JsonObject:
    """Build a strategic merge patch of the node status with allocatable resources and conditions."""
    before = {
        condition.get("type"): condition for condition in ((node or {}).get("status") or {}).get("conditions") or ()
    }
    return {
        "allocatable": format_amounts(free),
        "conditions": [
            {
                "type": kind,
                "status": status,
                "reason": reason,
                "message": message,
                "lastHeartbeatTime": rfc3339(now),
                "lastTransitionTime": _transition_time(before.get(kind), status, now),
            }
            for kind, status, reason, message in CONDITIONS
        ],
    }


def last_report_time(node: JsonObject, free: Mapping[str, int]) -> str:
    """Return the last heartbeat time if reporting `free` would change nothing else, and otherwise ""."""
    status = node.get("status") or {}
    conditions = status.get("conditions") or ()
    timestamp = next((item.get("lastHeartbeatTime") for item in conditions if item.get("type") == "Ready"), None)
    if not timestamp:
        return ""
    expected = heartbeat_patch(free, node, parse_time(timestamp))
    same = expected["allocatable"].items() <= (status.get("allocatable") or {}).items()
    return timestamp if same and all(condition in conditions for condition in expected["conditions"]) else ""


def _transition_time(before: JsonObject | None, status: str, now: float) -> str:
    if before is not None and before.get("status") == status and before.get("lastTransitionTime"):
        return str(before["lastTransitionTime"])
    return rfc3339(now)


def format_amounts(values: Mapping[str, int]) -> dict[str, str]:
    """Format amounts as quantities, using binary suffixes for bytes."""
    return {
        name: quantity.from_nanos(
            value * quantity.NANO, quantity.BINARY_SI if name in BYTE_RESOURCES else quantity.DECIMAL_SI
        ).text
        for name, value in values.items()
    }


def node_info(name: str, node_type: NodeType) -> JsonObject:
    kind = node_type.chip.name if node_type.chip else node_type.name
    identity = hashlib.sha256(f"{kind}/{name}".encode()).hexdigest()
    uuid = _uuid(identity)
    return {
        "architecture": node_type.arch,
        "bootID": uuid,
        "machineID": identity[:32],
        "systemUUID": uuid,
        "containerRuntimeVersion": f"{PROVIDER}{VERSION}",
        "kernelVersion": node_type.kernel,
        "kubeProxyVersion": "",
        "kubeletVersion": GIT_VERSION,
        "operatingSystem": node_type.os,
        "osImage": node_type.os_image,
    }


def _preserve_boot_id(info: JsonObject, node: JsonObject | None) -> JsonObject:
    """Keep the Node's boot ID if the machine is the same, since a kubelet restart is not a reboot."""
    reported = ((node or {}).get("status") or {}).get("nodeInfo") or {}
    same = reported.get("bootID") and reported.get("machineID") == info["machineID"]
    return info | ({"bootID": reported["bootID"]} if same else {})


def boot_id(name: str, now: float) -> str:
    """Derive a boot ID from the node name and boot time."""
    return _uuid(hashlib.sha256(f"{name} booted {rfc3339_micro(now)}".encode()).hexdigest())


def _uuid(identity: str) -> str:
    return f"{identity[:8]}-{identity[8:12]}-4{identity[13:16]}-8{identity[17:20]}-{identity[20:32]}"


def build_lease(node: JsonObject, seconds: int, now: float) -> JsonObject:
    """Build a node's Lease. The Node owns it, so both are deleted together."""
    meta = node["metadata"]
    owner = {"apiVersion": "v1", "kind": "Node", "name": meta["name"], "uid": meta["uid"]}
    return {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": meta["name"], "namespace": LEASE_NAMESPACE, "ownerReferences": [owner]},
        "spec": lease_spec(meta["name"], seconds, now),
    }


def lease_spec(name: str, seconds: int, now: float) -> JsonObject:
    return {"holderIdentity": name, "leaseDurationSeconds": seconds, "renewTime": rfc3339_micro(now)}
