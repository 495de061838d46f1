"""Run one DaemonSet pod on every node that matches the template's nodeSelector.

Each pod is pinned with a `kubernetes.io/hostname` selector. It stays pending while its node is cordoned or not ready.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from kube32_controllers.util.pod_control import (
    BURST,
    available_at,
    create_merge_patch,
    create_pod,
    creation_time,
    delete_orphaned_pods,
    delete_pod_with_event,
    filter_owned_pods,
    int_or_percent,
    is_available,
    is_namespace_terminating,
    object_key,
    owned_pods_query,
    owner_key,
    pod_from_template,
    template_hash,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef, object_ref
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating
from kube32_sim.client import DAEMONSETS, NODES, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    object_reference,
)

COMPONENT = "daemonset-controller"
HASH_LABEL = "controller-revision-hash"
HOSTNAME_LABEL = "kubernetes.io/hostname"
MAX_BACKOFF = 60.0
TOLERATED_TAINTS = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")  # tolerated indefinitely


@dataclass(frozen=True, slots=True)
class NodePods:
    """A DaemonSet's pods on one node. `pod` is the active pod to keep."""

    node: str
    hostname: str
    pod: JsonObject | None
    has_terminating: bool  # a replacement must wait until that pod is deleted
    surplus: Sequence[JsonObject]
    finished: Sequence[JsonObject]


def get_hostname(node: JsonObject) -> str:
    """Return the node's hostname label, which defaults to its name."""
    metadata = node["metadata"]
    return str(metadata.get("labels", {}).get(HOSTNAME_LABEL, metadata["name"]))


def eligible_nodes(daemonset: JsonObject, nodes: Iterable[JsonObject]) -> list[JsonObject]:
    """Return the nodes that match the template's nodeSelector and nodeName, sorted by name."""
    spec = daemonset["spec"]["template"]["spec"]
    selector: Mapping[str, str] = spec.get("nodeSelector", {})
    node_name = spec.get("nodeName")
    matching = [
        node for node in nodes if node_name in (None, "", node["metadata"]["name"]) and _matches(selector, node)
    ]
    return sorted(matching, key=lambda node: str(node["metadata"]["name"]))


def _matches(selector: Mapping[str, str], node: JsonObject) -> bool:
    labels = {HOSTNAME_LABEL: node["metadata"]["name"], **node["metadata"].get("labels", {})}
    return all(labels.get(key) == value for key, value in selector.items())


def reconcile_daemonset(
    daemonset: JsonObject, pods: Iterable[JsonObject], nodes: Sequence[JsonObject], now: float
) -> ReconcileResult:
    """Compute the actions for a DaemonSet, given the pods that it owns and all nodes."""
    if "deletionTimestamp" in daemonset["metadata"]:
        return ReconcileResult()
    current_hash = template_hash(daemonset["spec"]["template"])
    owned = filter_owned_pods(pods, "DaemonSet", daemonset["metadata"])
    eligible = eligible_nodes(daemonset, nodes)
    groups, stray = _group_by_node(owned, eligible, current_hash)
    reference, owner = object_reference("apps/v1", "DaemonSet", daemonset), object_ref("DaemonSet", daemonset)
    to_delete = [(pod, "NotWanted") for pod in stray if not is_terminating(pod)]
    actions: list[Action] = []
    requeue_times: list[float] = []
    budget = BURST
    for group in groups:
        to_delete += ((pod, "TooMany") for pod in group.surplus)
        expired, due = _find_expired_pods(daemonset, group, now)
        expired = expired[: max(0, BURST - len(to_delete))]
        to_delete += ((pod, "Finished") for pod in expired)
        actions += _build_finished_pod_events(reference, group, expired)
        if due is not None:
            requeue_times.append(due)
        if budget and group.pod is None and not group.has_terminating and not group.finished:
            budget -= 1
            pod, cause = build_daemon_pod(daemonset, group, current_hash, reference), create_cause(owner, group.node)
            actions.append(create_pod(pod, reference, COMPONENT, emit_success=True, cause=cause))
    to_delete += ((pod, "OldTemplate") for pod in _select_pods_to_replace(daemonset, groups, current_hash, now))
    for pod, reason in to_delete[:BURST]:
        actions += delete_pod_with_event(pod, reference, COMPONENT, delete_cause(owner, reason))
    min_ready = daemonset["spec"].get("minReadySeconds", 0)
    requeue_times += [at for pod in owned if (at := available_at(pod, min_ready)) is not None]
    misscheduled = {str(node["metadata"]["name"]) for node in nodes} & {_target_node(pod) for pod in stray}
    status = calculate_status(daemonset, groups, len(misscheduled), current_hash, now)
    patch = create_merge_patch(daemonset.get("status", {}), status)
    if patch:
        actions.append(Patch(DAEMONSETS, reference["namespace"], reference["name"], {"status": patch}, "status"))
    return ReconcileResult(tuple(actions), min((at for at in requeue_times if at > now), default=None))


_DELETE_MESSAGES = {
    "NotWanted": "DaemonSet {name} should not run on the pod's node",
    "TooMany": "DaemonSet {name} already has a pod on the same node",
    "Finished": "the pod has finished, and DaemonSet {name} is replacing it",
    "OldTemplate": "the pod has an outdated template, and DaemonSet {name} is replacing it",
}


def delete_cause(owner: ObjectRef, reason: str) -> Cause:
    return Cause(COMPONENT, reason, _DELETE_MESSAGES[reason].format(name=owner.name), owner)


def create_cause(owner: ObjectRef, node: str) -> Cause:
    message = f"DaemonSet {owner.name} is missing a pod on node {node}"
    return Cause(COMPONENT, "Missing", message, owner, (ObjectRef("Node", "", node),))


def _group_by_node(
    pods: Sequence[JsonObject], eligible: Sequence[JsonObject], current_hash: str
) -> tuple[list[NodePods], list[JsonObject]]:
    """Group pods by eligible node, and return the pods that belong to no eligible node separately."""
    by_hostname = {get_hostname(node): node["metadata"]["name"] for node in reversed(eligible)}
    by_node: dict[str, list[JsonObject]] = {node["metadata"]["name"]: [] for node in eligible}
    stray: list[JsonObject] = []
    for pod in pods:
        spec = pod["spec"]
        node_name: str = spec.get("nodeName") or by_hostname.get(
            spec.get("nodeSelector", {}).get(HOSTNAME_LABEL, ""), ""
        )
        by_node.get(node_name, stray).append(pod)
    groups = [_classify_node_pods(node, by_node[node["metadata"]["name"]], current_hash) for node in eligible]
    return groups, stray


def _target_node(pod: JsonObject) -> str:
    """Return the node that the pod is bound or pinned to."""
    spec = pod["spec"]
    return str(spec.get("nodeName") or spec.get("nodeSelector", {}).get(HOSTNAME_LABEL, ""))


def _classify_node_pods(node: JsonObject, pods: Sequence[JsonObject], current_hash: str) -> NodePods:
    remaining = [pod for pod in pods if not is_terminating(pod)]
    running = [pod for pod in remaining if not is_finished(pod)]
    if len(running) > 1:
        running.sort(key=lambda pod: _retention_order(pod, current_hash))
    return NodePods(
        node["metadata"]["name"],
        get_hostname(node),
        running[0] if running else None,
        len(remaining) < len(pods),
        running[1:],
        [pod for pod in remaining if is_finished(pod)],
    )


def _retention_order(pod: JsonObject, current_hash: str) -> tuple[bool, bool, float, str]:
    """Return a sort key that puts the pod to keep first: ready, then up to date, then oldest."""
    return not is_ready(pod), not _is_up_to_date(pod, current_hash), creation_time(pod), pod["metadata"]["name"]


def _is_up_to_date(pod: JsonObject, current_hash: str) -> bool:
    return bool(pod["metadata"].get("labels", {}).get(HASH_LABEL) == current_hash)


def build_daemon_pod(daemonset: JsonObject, group: NodePods, current_hash: str, reference: JsonObject) -> JsonObject:
    """Build a pod from the template and pin it to the group's node."""
    name = daemonset["metadata"]["name"]
    pod = pod_from_template(daemonset["spec"]["template"], reference, f"{name}-", {HASH_LABEL: current_hash})
    spec = pod["spec"]
    spec["nodeSelector"] = {**spec.get("nodeSelector", {}), HOSTNAME_LABEL: group.hostname}
    spec["tolerations"] = _build_tolerations(spec.get("tolerations", []))
    return pod


def _build_tolerations(existing: Sequence[JsonObject]) -> list[JsonObject]:
    """Return the template's tolerations, overriding those for `TOLERATED_TAINTS` to have no time limit."""
    added = [{"key": key, "operator": "Exists", "effect": "NoExecute"} for key in TOLERATED_TAINTS]
    return [toleration for toleration in existing if not _is_node_failure_toleration(toleration)] + added


def _is_node_failure_toleration(toleration: JsonObject) -> bool:
    return toleration.get("key") in TOLERATED_TAINTS and toleration.get("effect") == "NoExecute"


def _find_expired_pods(daemonset: JsonObject, group: NodePods, now: float) -> tuple[list[JsonObject], float | None]:
    """Return the finished pods whose backoff has expired, and the time of the next expiry.

    The backoff grows with the DaemonSet's age, up to a minute, so a failing pod is not recreated in a tight loop.
    """
    expired, expiry_times = [], []
    for pod in group.finished:
        age = creation_time(pod) - creation_time(daemonset)
        until = creation_time(pod) + min(MAX_BACKOFF, max(1.0, age))
        if until <= now:
            expired.append(pod)
        else:
            expiry_times.append(until)
    return expired, min(expiry_times, default=None)


def _build_finished_pod_events(reference: JsonObject, group: NodePods, expired: Iterable[JsonObject]) -> list[Emit]:
    events = []
    for pod in expired:
        phase = pod["status"]["phase"]
        location = f"{pod['metadata']['namespace']}/{pod['metadata']['name']} on node {group.node}"
        if phase == "Failed":
            message = f"Found failed daemon pod {location}, will try to kill it"
            events.append(Emit(reference, "Warning", "FailedDaemonPod", message, COMPONENT))
        else:
            message = f"Found succeeded daemon pod {location}, will try to delete it"
            events.append(Emit(reference, "Normal", "SucceededDaemonPod", message, COMPONENT))
    return events


def max_unavailable(spec: JsonObject, desired: int) -> int:
    """Return how many nodes may lack an available pod during an update, rounded up and at least 1.

    maxSurge has no effect, because a replacement always waits until the old pod is deleted.
    """
    rolling = spec.get("updateStrategy", {}).get("rollingUpdate", {})
    return max(1, int_or_percent(rolling.get("maxUnavailable", 1), desired, up=True))


def _select_pods_to_replace(
    daemonset: JsonObject, groups: Sequence[NodePods], current_hash: str, now: float
) -> list[JsonObject]:
    """Return all unavailable outdated pods, plus as many available ones as maxUnavailable allows."""
    spec = daemonset["spec"]
    if spec.get("updateStrategy", {}).get("type") == "OnDelete":
        return []
    min_ready = spec.get("minReadySeconds", 0)
    available = [group for group in groups if group.pod is not None and is_available(group.pod, min_ready, now)]
    available_nodes = {group.node for group in available}
    stale = [group for group in groups if group.pod is not None and not _is_up_to_date(group.pod, current_hash)]
    unavailable = [group.pod for group in stale if group.node not in available_nodes and group.pod is not None]
    budget = max(0, max_unavailable(spec, len(groups)) - (len(groups) - len(available)))
    replaceable = [group.pod for group in stale if group.node in available_nodes and group.pod is not None]
    return unavailable + replaceable[:budget]


def calculate_status(
    daemonset: JsonObject, groups: Sequence[NodePods], misscheduled: int, current_hash: str, now: float
) -> JsonObject:
    """Compute the DaemonSet's status. `misscheduled` is the number of ineligible nodes that have a pod."""
    min_ready = daemonset["spec"].get("minReadySeconds", 0)
    pods = [group.pod for group in groups if group.pod is not None]
    available = sum(is_available(pod, min_ready, now) for pod in pods)
    status: JsonObject = {
        "currentNumberScheduled": sum(
            group.pod is not None or group.has_terminating or bool(group.finished) for group in groups
        ),
        "numberMisscheduled": misscheduled,
        "desiredNumberScheduled": len(groups),
        "numberReady": sum(is_ready(pod) for pod in pods),
    }
    optional = {
        "observedGeneration": daemonset["metadata"].get("generation", 0),
        "updatedNumberScheduled": sum(_is_up_to_date(pod, current_hash) for pod in pods),
        "numberAvailable": available,
        "numberUnavailable": len(groups) - available,
    }
    status |= {name: count for name, count in optional.items() if count}
    for field in ("conditions", "collisionCount"):
        if field in daemonset.get("status", {}):
            status[field] = daemonset["status"][field]
    return status


class DaemonSetController(Controller):
    """Reconciles DaemonSets when they, their pods or the nodes change."""

    name = "daemonset"
    watches = (DAEMONSETS, PODS, NODES)
    sync = staticmethod(reconcile_daemonset)

    def __init__(self) -> None:
        self._labels: dict[str, dict[str, str]] = {}  # last seen labels by node; other node changes are irrelevant

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == DAEMONSETS:
            return (object_key(obj, DAEMONSETS, lister),)
        if resource == NODES:
            return self._all_keys(lister) if self._node_changed(obj, lister) else ()
        key = owner_key(obj, DAEMONSETS, "apps", "DaemonSet", lister)
        return (key,) if key is not None else ()

    def _node_changed(self, node: JsonObject, lister: Lister) -> bool:
        """Return whether the node was added, deleted or relabeled since the last call."""
        name = node["metadata"]["name"]
        latest = lister.get(NODES, "", name)
        before = self._labels.pop(name, None)
        if latest is None:
            return before is not None
        self._labels[name] = latest["metadata"].get("labels", {})
        return before != self._labels[name]

    @staticmethod
    def _all_keys(lister: Lister) -> list[str]:
        return [f"{obj['metadata']['namespace']}/{obj['metadata']['name']}" for obj in lister.list(DAEMONSETS)]

    def owned_by(self, key: str, lister: Lister) -> tuple[Resource, str] | None:
        return owned_pods_query(DAEMONSETS, key, lister)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, name, *deleted_uid = key.split("/")
        if deleted_uid:
            return delete_orphaned_pods(lister, "DaemonSet", key)
        daemonset = lister.get(DAEMONSETS, namespace, name)
        if daemonset is None or is_namespace_terminating(lister, namespace):
            return ReconcileResult()
        pods = lister.owned(PODS, daemonset["metadata"]["uid"])
        return self.sync(daemonset, pods, lister.list(NODES), now)
