"""What stands in the way of a snapshot: objects that there are already, under the same key or with the same uid.

What every simulator makes for itself at its start is in nobody's way: it gives way to what the snapshot has instead.
So do Events, and the nodes that the simulator's own boards run, who go on with those of the snapshot.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import StrEnum

import orjson

from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apis.apiextensions.naming import CRD_RESOURCE
from kube32_sim.apiserver.bootstrap import SYSTEM_NAMESPACES
from kube32_sim.features.snapshot.importer.validation import ValidatedObject
from kube32_sim.storage.objects import StoredObject


class OnConflict(StrEnum):
    FAIL = "Fail"
    SKIP = "Skip"
    REPLACE = "Replace"


class ConflictResolution(StrEnum):
    """What becomes of an object for which there is another one."""

    FAIL = "fail"
    SKIP = "skip"
    REPLACE = "replace"
    SAME = "same"
    """It is there already."""


_BOOTSTRAP_GROUPS = frozenset(("flowcontrol.apiserver.k8s.io", "apiregistration.k8s.io"))
"""Groups of which every object may be the server's own."""
_BOOTSTRAP_KEYS: Mapping[GroupResource, Collection[str]] = {
    ("", "namespaces"): SYSTEM_NAMESPACES,
    ("", "services"): ("default/kubernetes",),
    ("", "endpoints"): ("default/kubernetes",),
    ("discovery.k8s.io", "endpointslices"): ("default/kubernetes",),
    ("networking.k8s.io", "servicecidrs"): ("kubernetes",),
    ("scheduling.k8s.io", "priorityclasses"): ("system-node-critical", "system-cluster-critical"),
}
_BOOTSTRAP_NAMES: Mapping[GroupResource, str] = {
    ("", "serviceaccounts"): "default",
    ("", "configmaps"): "kube-root-ca.crt",
}
"""In every namespace."""
_RBAC_BOOTSTRAP_LABEL = ("rbac.authorization.k8s.io", "kubernetes.io/bootstrapping", "rbac-defaults")
_ADDRESSES, _EVENTS, _NODES, _LEASES = (
    ("networking.k8s.io", "ipaddresses"),
    ("", "events"),
    ("", "nodes"),
    ("coordination.k8s.io", "leases"),
)
_LEASE_NAMESPACE = "kube-node-lease"


def resolve_conflict(
    new: ValidatedObject, existing: StoredObject, policy: OnConflict, played: Collection[str]
) -> ConflictResolution:
    """played: names of the nodes that the simulator's boards run."""
    if new.resource_type.group_resource == CRD_RESOURCE and _same_spec(new, existing):
        return ConflictResolution.SAME
    if _is_replaceable(existing, played):
        return ConflictResolution.REPLACE
    return ConflictResolution(policy.value.lower())


def _is_replaceable(existing: StoredObject, played: Collection[str]) -> bool:
    group_resource = existing.group_resource
    if group_resource[0] in _BOOTSTRAP_GROUPS or group_resource == _EVENTS:
        return True
    if existing.key in _BOOTSTRAP_KEYS.get(group_resource, ()) or _BOOTSTRAP_NAMES.get(group_resource) == existing.name:
        return True
    if group_resource == _NODES or (group_resource == _LEASES and existing.namespace == _LEASE_NAMESPACE):
        return existing.name in played
    if group_resource == _ADDRESSES:
        parent = existing.object()["spec"].get("parentRef") or {}
        return (parent.get("namespace"), parent.get("name")) == ("default", "kubernetes")
    group, label, value = _RBAC_BOOTSTRAP_LABEL
    return group_resource[0] == group and existing.labels.get(label) == value


def _same_spec(new: ValidatedObject, existing: StoredObject) -> bool:
    return bool(orjson.loads(new.raw).get("spec") == existing.object().get("spec"))
