"""Provide the helpers that the DaemonSet controllers of both profiles share."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

from kube32_controllers.common.util.pod_control import resolve_int_or_percent
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.client import DAEMONSETS, NODES
from kube32_sim.client.runtime.controller import Lister

T = TypeVar("T")

COMPONENT = "daemonset-controller"
HASH_LABEL = "controller-revision-hash"
_DELETE_MESSAGES = {
    "NotWanted": "DaemonSet {name} should not run on the pod's node",
    "TooMany": "DaemonSet {name} already has a pod on the same node",
    "Finished": "the pod has finished, and DaemonSet {name} is replacing it",
    "OldTemplate": "the pod has an outdated template, and DaemonSet {name} is replacing it",
}


def build_deletion_cause(owner: ObjectRef, reason: str) -> Cause:
    return Cause(COMPONENT, reason, _DELETE_MESSAGES[reason].format(name=owner.name), owner)


def build_creation_cause(owner: ObjectRef, node: str) -> Cause:
    message = f"DaemonSet {owner.name} is missing a pod on node {node}"
    return Cause(COMPONENT, "Missing", message, owner, (ObjectRef("Node", "", node),))


def compute_max_unavailable(spec: JsonObject, desired: int) -> int:
    """Resolve a DaemonSet's maxUnavailable for `desired` nodes. The result is rounded up and is at least 1."""
    rolling = spec.get("updateStrategy", {}).get("rollingUpdate", {})
    return max(1, resolve_int_or_percent(rolling.get("maxUnavailable", 1), desired, up=True))


def get_target_node(pod: JsonObject) -> str:
    """Return the node that the pod is bound to or that its node affinity names, or ""."""
    terms = (get_required_affinity(pod["spec"]) or {}).get("nodeSelectorTerms", ())
    pinned = (item["values"][0] for term in terms for item in term.get("matchFields", ()) if item["operator"] == "In")
    return str(pod["spec"].get("nodeName") or next(pinned, ""))


def get_required_affinity(spec: JsonObject) -> JsonObject | None:
    affinity: JsonObject = spec.get("affinity", {}).get("nodeAffinity", {})
    return affinity.get(REQUIRED)


class NodeTracker(Generic[T]):
    """Caches node labels in order to detect the node changes that affect DaemonSets.

    Args:
        match: Selects a DaemonSet's nodes. It gets them in no particular order, with only the tracked fields.
        taints: Track the nodes' taints too.
    """

    def __init__(self, match: Callable[[JsonObject, Sequence[JsonObject]], T], *, taints: bool = False) -> None:
        self._match = match
        self._last_match: tuple[JsonObject, T] | None = None  # with the pod template
        self._taints = taints
        self._seen: dict[str, JsonObject] = {}

    def match(self, daemonset: JsonObject, lister: Lister) -> T:
        """Return the result of `match` for the existing nodes. The steps of a rollout share one result."""
        template = daemonset["spec"]["template"]
        if self._last_match is None or self._last_match[0] != template:
            nodes = [node for name, node in self._seen.items() if lister.exists(NODES, "", name)]
            self._last_match = template, self._match(daemonset, nodes)
        return self._last_match[1]

    def observe_node(self, node: JsonObject, lister: Lister) -> list[str]:
        """Refresh the cached copy of a node, and return the keys of the DaemonSets to reconcile.

        Return the keys of all DaemonSets if the node was added or deleted or a tracked field changed, and [] otherwise.
        """
        name = node["metadata"]["name"]
        before = self._seen.pop(name, None)
        if (latest := lister.get(NODES, "", name)) is not None:
            self._seen[name] = {
                "metadata": {"name": name, "labels": latest["metadata"].get("labels", {})},
                "spec": {"taints": latest.get("spec", {}).get("taints")} if self._taints else {},
            }
        if before == self._seen.get(name):
            return []
        self._last_match = None
        return [f"{obj['metadata']['namespace']}/{obj['metadata']['name']}" for obj in lister.list(DAEMONSETS)]
