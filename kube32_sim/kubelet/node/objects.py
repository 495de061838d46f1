"""Build a kubelet's Node, node status and Lease. `linux/node.py` and `board/node.py` supply what differs."""

import hashlib
from abc import ABC, abstractmethod
from collections.abc import Mapping
from functools import lru_cache

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, format_rfc3339_micro, parse_time
from kube32_sim.apimachinery.meta import find_condition, get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import kube32
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE, get_runs_as
from kube32_sim.apis.core.node_ttl import TTL_ANNOTATION
from kube32_sim.apis.kube32.inventory import FREE_PERIPHERALS
from kube32_sim.apis.kube32.local_claims import STORAGE_CAPACITY, STORAGE_FREE, STORAGE_MEDIUM
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.kube32.peripherals import DEVICES, PERIPHERALS, PSRAM
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.node_types import NodeType, detect_node_type
from kube32_sim.kubelet.state.grant import FreeResources
from kube32_sim.version import PROVIDER

EPOCH = "1970-01-01T00:00:00Z"
RESOURCE_FIELDS = ("capacity", "allocatable")
RESOURCE_ALIASES = {name: name.replace("esp32.io/", "esp.io/") for name in (*PERIPHERALS, PSRAM)}
_OPTIONAL_RESOURCES = frozenset({*RESOURCE_ALIASES, *RESOURCE_ALIASES.values(), *DEVICES, "ephemeral-storage", "pods"})
BYTE_RESOURCES = ("memory", "ephemeral-storage", PSRAM, RESOURCE_ALIASES[PSRAM], CARD_RESOURCE)

STORAGE_ANNOTATIONS = (STORAGE_MEDIUM, STORAGE_CAPACITY, STORAGE_FREE)

# The kubelet manages these annotations of its Node. It removes any that its node type does not set, because they may be
# left over from a time when the Node had another type.
_OWNED_ANNOTATIONS = (
    kube32.FIRMWARE_VERSION,
    kube32.FIRMWARE_SHA256,
    kube32.FIRMWARE_SLOT,
    kube32.FIRMWARE_STATE,
    BOARD_DEFINITION,
    *STORAGE_ANNOTATIONS,
)

NodeCondition = tuple[str, str, str, str]  # type, status, reason and message
READY = ("Ready", "True", "KubeletReady", "kubelet is posting ready status")
NO_MEMORY_PRESSURE = (
    "MemoryPressure",
    "False",
    "KubeletHasSufficientMemory",
    "kubelet has sufficient memory available",
)


class NodeBuilder(ABC):
    """Builds the Node of one node type. All methods are pure.

    Attributes:
        foreign_entries: The types of the conditions and addresses that only other kinds of node report.
        reports_times: The conditions have timestamps.
        reports_boot_id: A reboot is reported with a new boot ID, and an Event that names it.
    """

    foreign_entries: tuple[str, ...]
    reports_times = True
    reports_boot_id = True

    def __init__(self, node_type: NodeType) -> None:
        self.node_type = node_type

    # What each kind of node supplies.

    @abstractmethod
    def build_annotations(self, existing: Mapping[str, str]) -> dict[str, str]:
        """Return the kubelet's annotations for a Node that has `existing` so far."""

    def build_usage_annotations(self, free: FreeResources) -> dict[str, str]:
        """Return the annotations that the kubelet writes with each status report. Most nodes have none."""
        return {}

    @abstractmethod
    def build_spec(self, name: str) -> JsonObject:
        """Return the fields of the Node's spec other than `providerID`."""

    @abstractmethod
    def complete_status(self, status: JsonObject, name: str, node: JsonObject | None) -> None:
        """Add `nodeInfo`, `daemonEndpoints` and any further addresses and conditions to a new status for `node`."""

    @abstractmethod
    def list_conditions(self, free: FreeResources, node: JsonObject | None) -> tuple[NodeCondition, ...]:
        """Return the conditions that the kubelet reports with each heartbeat."""

    @abstractmethod
    def get_reported_amounts(self, free: FreeResources, node: JsonObject | None) -> Mapping[str, int]:
        """Return the amounts for the `status.allocatable` of `node`."""

    def format_resources(self, values: Mapping[str, int]) -> dict[str, str]:
        """Format amounts for `status.capacity` or `status.allocatable`."""
        return format_amounts(values)

    @abstractmethod
    def keeps_unknown_resources(self, before: JsonObject, status: JsonObject) -> bool:
        """Return whether resources that are in the stored status `before`, but not in the new one, may stay."""

    @abstractmethod
    def find_capacity_changes(self, old: JsonObject, new: JsonObject) -> Mapping[str, str | None]:
        """Return the resources whose allocatable amount must follow a client's change of their capacity."""

    @abstractmethod
    def get_instructions(self, node: JsonObject | None) -> object:
        """Return the part of a Node, other than its fault, whose changes the kubelet must act on."""

    # What all kinds have in common.

    def build_node(self, name: str, free: FreeResources, now: float, ttl: int | None = None) -> JsonObject:
        """Build the Node object that a kubelet registers."""
        metadata: JsonObject = {"name": name, "labels": build_node_labels(name, self.node_type)}
        own = self.build_annotations({}) | self.build_usage_annotations(free)
        if annotations := own | ({} if ttl is None else {TTL_ANNOTATION: str(ttl)}):
            metadata["annotations"] = annotations
        spec = self._build_full_spec(name)
        status = self._build_status(name, free, None, now)
        return {"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": spec, "status": status}

    def build_identity_patch(self, node: JsonObject) -> JsonObject:
        """Return a merge patch of a Node, possibly empty, that applies the labels and annotations of this type.

        Entries that belong only to the Node's previous type are removed. An imported Node keeps what it has.
        """
        if not self.node_type.is_fully_specified:
            return {}
        name = node["metadata"]["name"]
        labels = node["metadata"].get("labels") or {}
        annotations = node["metadata"].get("annotations") or {}
        previous = detect_node_type(node)
        old = build_node_labels(name, previous) if previous else {}
        new_labels = {key: None for key in old if labels.get(key) == old[key]} | build_node_labels(name, self.node_type)
        if get_runs_as(node) is not None:  # A label that the user wrote in the Node overrides that of its type.
            new_labels |= {
                key: labels[key] for key in self.node_type.labels if labels.get(key) not in (None, old.get(key))
            }
        new_annotations = dict.fromkeys(_OWNED_ANNOTATIONS) | self.build_annotations(annotations)
        if not self.node_type.reports_peripherals:
            new_annotations[FREE_PERIPHERALS] = None
        changes = {
            "labels": {key: value for key, value in new_labels.items() if labels.get(key) != value},
            "annotations": {key: value for key, value in new_annotations.items() if annotations.get(key) != value},
        }
        metadata = {field: entries for field, entries in changes.items() if entries}
        patch: JsonObject = {"metadata": metadata} if metadata else {}
        # These fields are immutable, so do not set them on a Node without the annotation, which may be a real one.
        spec = node.get("spec") or {}
        if get_runs_as(node) is not None and not spec.get("providerID"):
            patch["spec"] = {key: value for key, value in self._build_full_spec(name).items() if not spec.get(key)}
        return patch

    def _build_full_spec(self, name: str) -> JsonObject:
        return {"providerID": f"{PROVIDER}{self.node_type.name}/{name}", **self.build_spec(name)}

    def build_full_status_patch(self, node: JsonObject, free: FreeResources, now: float) -> JsonObject:
        """Build a strategic merge patch of the whole status that also removes the entries of a previous node type.

        An imported Node keeps its capacity, addresses and system info.
        """
        if not self.node_type.is_fully_specified:
            return self.build_heartbeat_patch(free, node, now)
        before = node.get("status") or {}
        status = self._build_status(node["metadata"]["name"], free, node, now)
        for field in () if self.keeps_unknown_resources(before, status) else RESOURCE_FIELDS:
            stale = (name for name in before.get(field) or () if name in _OPTIONAL_RESOURCES)
            status[field] = dict.fromkeys(stale) | status[field]
        status["nodeInfo"] = dict.fromkeys(before.get("nodeInfo") or ()) | status["nodeInfo"]
        # If the kind of node is the same, a client has added the foreign entries, and they stay. The exception is an
        # Unknown condition, which the node controller adds while the kubelet is silent.
        is_other_kind = (before.get("nodeInfo") or {}).get("osImage") != status["nodeInfo"]["osImage"]
        if is_other_kind and "images" in before:
            status.setdefault("images", None)
        for field in ("conditions", "addresses"):
            entries = before.get(field) or ()
            present = {item.get("type") for item in entries if is_other_kind or item.get("status") == "Unknown"}
            status[field] += [{"type": kind, "$patch": "delete"} for kind in self.foreign_entries if kind in present]
        return status

    def _build_status(self, name: str, free: FreeResources, node: JsonObject | None, now: float) -> JsonObject:
        address = addresses.derive_node_ip(name, self.node_type)
        status: JsonObject = {
            "capacity": self.format_resources(self.node_type.compute_capacity()),
            "addresses": [{"type": "InternalIP", "address": address}],
            **self.build_heartbeat_patch(free, node, now),
        }
        self.complete_status(status, name, node)
        if self.reports_boot_id:
            status["nodeInfo"] = _preserve_boot_id(status["nodeInfo"], node)
        return status

    def build_heartbeat_patch(self, free: FreeResources, node: JsonObject | None, now: float) -> JsonObject:
        """Build a strategic merge patch of the node status with allocatable resources and conditions.

        A condition keeps the transition time that it has in `node`, unless its status changes.
        """
        before = index_conditions_by_type(node)
        return {
            "allocatable": self.format_resources(self.get_reported_amounts(free, node)),
            "conditions": [
                {
                    "type": kind,
                    "status": status,
                    "reason": reason,
                    "message": message,
                    **self._build_times(before.get(kind), status, now),
                }
                for kind, status, reason, message in self.list_conditions(free, node)
            ],
        }

    def _build_times(self, before: JsonObject | None, status: str, now: float) -> JsonObject:
        if not self.reports_times:
            # Remove what others have written, such as the time at which the node controller gave up on the node.
            return {name: None for name in ("lastHeartbeatTime", "lastTransitionTime") if name in (before or ())}
        return {
            "lastHeartbeatTime": format_rfc3339(now),
            "lastTransitionTime": _get_transition_time(before, status, now),
        }

    def get_last_report_time(self, node: JsonObject, free: FreeResources) -> str:
        """Return the Node's last heartbeat timestamp, or "" if it has none or its status is outdated.

        The status is outdated if reporting `free` as allocatable would change more than the heartbeat times.
        A current status of a node that reports no times counts as written at `EPOCH`.
        """
        status = node.get("status") or {}
        conditions = status.get("conditions") or ()
        timestamp = find_condition(node, "Ready").get("lastHeartbeatTime") if self.reports_times else EPOCH
        if not timestamp or not self.build_usage_annotations(free).items() <= get_annotations(node).items():
            return ""
        expected = self.build_heartbeat_patch(free, node, parse_time(timestamp))
        same = expected["allocatable"].items() <= (status.get("allocatable") or {}).items()
        return timestamp if same and all(condition in conditions for condition in expected["conditions"]) else ""


def build_node_labels(name: str, node_type: NodeType) -> dict[str, str]:
    """Return the labels that a kubelet sets on its Node."""
    return {"kubernetes.io/hostname": name, **node_type.compute_labels()}


def index_conditions_by_type(node: JsonObject | None) -> dict[str, JsonObject]:
    return {item.get("type"): item for item in ((node or {}).get("status") or {}).get("conditions") or ()}


def _get_transition_time(before: JsonObject | None, status: str, now: float) -> str:
    if before is not None and before.get("status") == status and before.get("lastTransitionTime"):
        return str(before["lastTransitionTime"])
    return format_rfc3339(now)


def format_amounts(values: Mapping[str, int]) -> dict[str, str]:
    """Format amounts as quantities, using binary suffixes for bytes."""
    return {name: format_amount(name, value) for name, value in values.items()}


@lru_cache(maxsize=1024)
def format_amount(name: str, value: int) -> str:
    notation = quantity.BINARY_SI if name in BYTE_RESOURCES else quantity.DECIMAL_SI
    return quantity.from_nanos(value * quantity.NANO, notation).text


def _preserve_boot_id(info: JsonObject, node: JsonObject | None) -> JsonObject:
    """Return a copy of the nodeInfo `info` with the Node's current boot ID, if the machine ID is unchanged.

    Restarting a kubelet does not reboot its machine.
    """
    reported = ((node or {}).get("status") or {}).get("nodeInfo") or {}
    same = reported.get("bootID") and reported.get("machineID", "") == info.get("machineID", "")
    return info | ({"bootID": reported["bootID"]} if same else {})


def derive_boot_id(name: str, now: float) -> str:
    """Derive a boot ID from the node name and boot time."""
    return format_uuid(hashlib.sha256(f"{name} booted {format_rfc3339_micro(now)}".encode()).hexdigest())


def format_uuid(identity: str) -> str:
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
