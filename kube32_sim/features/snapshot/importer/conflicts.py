"""Resolve conflicts between a snapshot's objects and existing objects with the same key.

Bootstrap objects, Events, discovered Devices, and the Nodes and Leases that `--nodes` selects are replaced under any
policy, unless that would undo a user's edit. `Skip` also keeps those from which the snapshot was saved.
"""

from collections.abc import Collection, Mapping
from enum import StrEnum

import orjson
from kube32_controllers.kube32.device.discovery import DISCOVERED_LABEL
from kube32_controllers.kube32.device.objects import DEVICE_LABEL

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.group_resources import (
    BLOBS,
    CONFIG_MAPS,
    CRDS,
    DEVICES,
    ENDPOINT_SLICES,
    ENDPOINTS,
    EVENTS,
    IP_ADDRESSES,
    LEASES,
    NAMESPACES,
    NODES,
    PRIORITY_CLASSES,
    SERVICE_ACCOUNTS,
    SERVICE_CIDRS,
    SERVICES,
    STORAGE_CLASSES,
)
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apis.default_classes import LOCAL_PROVISIONER, STANDARD_CLASS
from kube32_sim.apis.kube32 import is_sha256
from kube32_sim.apiserver.bootstrap import KUBE32_NAMESPACE, SYSTEM_CONFIG_MAPS, SYSTEM_NAMESPACES
from kube32_sim.features.snapshot.importer.edits import list_undone_edits
from kube32_sim.features.snapshot.importer.validation import ValidatedObject
from kube32_sim.storage.objects import StoredObject


class ConflictPolicy(StrEnum):
    """The user's policy for objects that already exist."""

    FAIL = "Fail"
    SKIP = "Skip"
    REPLACE = "Replace"


class ConflictResolution(StrEnum):
    """The action to take for one imported object that already exists."""

    FAIL = "fail"
    SKIP = "skip"
    REPLACE = "replace"
    SAME = "same"  # an equivalent object exists


_BOOTSTRAP_GROUPS = frozenset(("flowcontrol.apiserver.k8s.io", "apiregistration.k8s.io"))
"""API groups in which every object is treated as a bootstrap object."""
_BOOTSTRAP_KEYS: Mapping[GroupResource, Collection[str]] = {
    NAMESPACES: (*SYSTEM_NAMESPACES, KUBE32_NAMESPACE),
    CONFIG_MAPS: [f"kube-system/{name}" for name in SYSTEM_CONFIG_MAPS],
    SERVICES: ("default/kubernetes",),
    ENDPOINTS: ("default/kubernetes",),
    ENDPOINT_SLICES: ("default/kubernetes",),
    SERVICE_CIDRS: ("kubernetes",),
    PRIORITY_CLASSES: ("system-node-critical", "system-cluster-critical"),
}
_BOOTSTRAP_NAMES: Mapping[GroupResource, str] = {
    SERVICE_ACCOUNTS: "default",
    CONFIG_MAPS: "kube-root-ca.crt",
}
"""The names of the objects that are created automatically in every namespace, by resource."""
_SENSOR_LABELS: Mapping[GroupResource, str] = {DEVICES: DISCOVERED_LABEL, SERVICES: DEVICE_LABEL}
"""The labels of the objects that appear by themselves when a board has a sensor, by resource."""
_RBAC_BOOTSTRAP_LABEL = ("rbac.authorization.k8s.io", "kubernetes.io/bootstrapping", "rbac-defaults")


def resolve_conflict(
    new: ValidatedObject, existing: StoredObject, policy: ConflictPolicy, replaceable_nodes: Collection[str]
) -> ConflictResolution:
    """Decide whether an imported object replaces the existing one, is skipped, or fails the import."""
    if new.resource_type.group_resource == CRDS and _has_same_spec(new, existing):
        return ConflictResolution.SAME
    if existing.group_resource == BLOBS and is_sha256(existing.name):
        return ConflictResolution.SAME
    if policy is ConflictPolicy.SKIP and new.uid == existing.uid:
        return ConflictResolution.SKIP  # The user may have changed even a bootstrap object since the snapshot.
    if existing.group_resource == EVENTS:
        return ConflictResolution.REPLACE
    if _is_built_in(existing, replaceable_nodes) and not list_undone_edits(new, existing):
        return ConflictResolution.REPLACE
    if existing.group_resource == IP_ADDRESSES and _has_same_spec(new, existing):
        return ConflictResolution.REPLACE  # The conflict, if there is one, is that of the address's Service.
    return ConflictResolution(policy.value.lower())


def describe_conflict(new: ValidatedObject, existing: StoredObject, replaceable_nodes: Collection[str]) -> str:
    """Say why an object fails the import."""
    edits = list_undone_edits(new, existing) if _is_built_in(existing, replaceable_nodes) else []
    reason = f", and loading it would undo changes to {format_names(edits)}" if edits else ""
    return f"{new.display_name} already exists{reason}"


def _is_built_in(existing: StoredObject, replaceable_nodes: Collection[str]) -> bool:
    group_resource = existing.group_resource
    if group_resource[0] in _BOOTSTRAP_GROUPS:
        return True
    if existing.key in _BOOTSTRAP_KEYS.get(group_resource, ()) or _BOOTSTRAP_NAMES.get(group_resource) == existing.name:
        return True
    if group_resource == NODES or (group_resource == LEASES and existing.namespace == LEASE_NAMESPACE):
        return existing.name in replaceable_nodes
    if group_resource in _SENSOR_LABELS:
        return _SENSOR_LABELS[group_resource] in existing.labels
    if group_resource == STORAGE_CLASSES:
        return (existing.name, existing.get_object().get("provisioner")) == (STANDARD_CLASS, LOCAL_PROVISIONER)
    if group_resource == IP_ADDRESSES:
        parent = existing.get_object()["spec"].get("parentRef") or {}
        return (parent.get("namespace"), parent.get("name")) == ("default", "kubernetes")
    group, label, value = _RBAC_BOOTSTRAP_LABEL
    return group_resource[0] == group and existing.labels.get(label) == value


def _has_same_spec(new: ValidatedObject, existing: StoredObject) -> bool:
    return is_json_equal(orjson.loads(new.raw).get("spec"), existing.get_object().get("spec"))
