"""Provide the helpers that the DaemonSet controllers of both profiles share."""

from collections.abc import Callable, Iterable, Sequence

from kube32_controllers.common.util.pod_control import resolve_int_or_percent
from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.apis.core.taints import NO_EXECUTE, NO_SCHEDULE, is_tolerated
from kube32_sim.client import DAEMONSETS, NODES
from kube32_sim.client.runtime.controller import Lister
from kube32_sim.scheduler.cache import HOSTNAME_LABEL
from kube32_sim.scheduler.kubernetes.constraints import parse_node_selector

COMPONENT = "daemonset-controller"
HASH_LABEL = "controller-revision-hash"
_CORDON_TAINT = {"key": "node.kubernetes.io/unschedulable", "effect": NO_SCHEDULE}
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


def get_node_pinned_by_hostname(pod: JsonObject) -> str:
    """Return the node that the pod's nodeSelector names or that it is bound to, or ""."""
    return str(pod["spec"].get("nodeSelector", {}).get(HOSTNAME_LABEL) or pod["spec"].get("nodeName", ""))


def get_pinned_node(pod: JsonObject) -> str:
    """Return the node that a pod is bound to, or that it selects by name in either of these ways, or ""."""
    return get_target_node(pod) or get_node_pinned_by_hostname(pod)


def pin_by_hostname(spec: JsonObject, node: str) -> None:
    """Restrict a pod spec to one node in a way that every scheduler honors, and leave the binding to the scheduler."""
    spec["nodeSelector"] = {**spec.get("nodeSelector", {}), HOSTNAME_LABEL: node}
    spec.pop("nodeName", None)


def get_required_affinity(spec: JsonObject) -> JsonObject | None:
    affinity: JsonObject = spec.get("affinity", {}).get("nodeAffinity", {})
    return affinity.get(REQUIRED)


def match_pod_spec(spec: JsonObject, nodes: Iterable[JsonObject]) -> dict[str, bool]:
    """Return the nodes on which a pod may run, as a dict ordered by node name.

    A value is true if a new pod may be scheduled on the node. It is false if the node has an untolerated NoSchedule
    taint, which only allows an existing pod to keep running. As in the scheduler, a cordon counts as such a taint.
    """
    selector = spec.get("nodeSelector", {}).items()
    terms = parse_node_selector(get_required_affinity(spec))
    matching = {}
    for node in sorted(nodes, key=get_name):
        name = get_name(node)
        labels = node["metadata"].get("labels") or {}
        if spec.get("nodeName") and spec["nodeName"] != name:
            continue
        if not selector <= labels.items():
            continue
        taints = list(node.get("spec", {}).get("taints") or ())
        if node.get("spec", {}).get("unschedulable"):
            taints.append(_CORDON_TAINT)
        effects = {taint["effect"] for taint in taints if not is_tolerated(taint, spec.get("tolerations"))}
        if NO_EXECUTE not in effects and (terms is None or any(term.matches(name, labels) for term in terms)):
            matching[name] = NO_SCHEDULE not in effects
    return matching


class NodeTracker[T]:
    """Caches node labels in order to detect the node changes that affect DaemonSets.

    Args:
        match: Selects a DaemonSet's nodes. It gets them in no particular order, with only the tracked fields.
        taints: Track the nodes' taints and cordons too.
    """

    def __init__(self, match: Callable[[JsonObject, Sequence[JsonObject]], T], *, taints: bool = False) -> None:
        self._match = match
        self._last_match: tuple[JsonObject, T] | None = None  # with the pod template
        self._spec_fields = ("taints", "unschedulable") if taints else ()
        self._seen: dict[str, JsonObject] = {}

    def match(self, daemonset: JsonObject, lister: Lister) -> T:
        """Return the result of `match` for the existing nodes. The steps of a rollout share one result."""
        template = daemonset["spec"]["template"]
        if self._last_match is None or self._last_match[0] != template:
            nodes = [node for name, node in self._seen.items() if lister.exists(NODES, "", name)]
            self._last_match = template, self._match(daemonset, nodes)
        return self._last_match[1]

    def is_cordoned(self, name: str) -> bool:
        """Return whether a node that `match` has returned is cordoned. This requires `taints`."""
        return bool(self._seen[name]["spec"]["unschedulable"])

    def observe_node(self, node: JsonObject, lister: Lister) -> list[str]:
        """Refresh the cached copy of a node, and return the keys of the DaemonSets to reconcile.

        Return the keys of all DaemonSets if the node was added or deleted or a tracked field changed, and [] otherwise.
        """
        name = node["metadata"]["name"]
        before = self._seen.pop(name, None)
        if (latest := lister.get(NODES, "", name)) is not None:
            self._seen[name] = {
                "metadata": {"name": name, "labels": latest["metadata"].get("labels", {})},
                "spec": {field: latest.get("spec", {}).get(field) for field in self._spec_fields},
            }
        if before == self._seen.get(name):
            return []
        self._last_match = None
        return [f"{obj['metadata']['namespace']}/{obj['metadata']['name']}" for obj in lister.list(DAEMONSETS)]
