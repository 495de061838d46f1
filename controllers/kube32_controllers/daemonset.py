"""DaemonSets: one pod on every node that the template's nodeSelector matches.  Pure.

A pod is made for its node: a `kubernetes.io/hostname` node selector leads the scheduler there, whether the node is
cordoned, not ready or neither (the pod waits then).  `util/pod_control.py` knows pods.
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
    is_available,
    is_namespace_terminating,
    object_key,
    owned_pods_query,
    owner_key,
    pod_from_template,
    template_hash,
)
from kube32_controllers.util.pod_control import int_or_percent as scaled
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
TOLERATED_TAINTS = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
"""NoExecute taints under which a daemon pod stays for ever."""


@dataclass(frozen=True, slots=True)
class NodePods:
    """The DaemonSet's pods of one node: `pod` is the one that counts, the others are too many or over."""

    node: str
    hostname: str
    pod: JsonObject | None
    has_terminating: bool
    """A terminating pod is still there; its successor waits for it to go."""
    surplus: Sequence[JsonObject]
    finished: Sequence[JsonObject]


def get_hostname(node: JsonObject) -> str:
    """The value that leads a pod to this node."""
    metadata = node["metadata"]
    return str(metadata.get("labels", {}).get(HOSTNAME_LABEL, metadata["name"]))


def eligible_nodes(daemonset: JsonObject, nodes: Iterable[JsonObject]) -> list[JsonObject]:
    """Nodes whose labels match the template's nodeSelector, in order of their names.

    A template that names a node is for that one: pods for the others would all be bound to it.
    """
    spec = daemonset["spec"]["template"]["spec"]
    selector: Mapping[str, str] = spec.get("nodeSelector", {})
    only = spec.get("nodeName")
    found = [node for node in nodes if only in (None, "", node["metadata"]["name"]) and _matches(selector, node)]
    return sorted(found, key=lambda node: str(node["metadata"]["name"]))


def _matches(selector: Mapping[str, str], node: JsonObject) -> bool:
    labels = {HOSTNAME_LABEL: node["metadata"]["name"], **node["metadata"].get("labels", {})}
    return all(labels.get(key) == value for key, value in selector.items())


def reconcile_daemonset(
    daemonset: JsonObject, pods: Iterable[JsonObject], nodes: Sequence[JsonObject], now: float
) -> ReconcileResult:
    """Everything to do for one DaemonSet.  pods: those that name it as their owner; nodes: all of the cluster."""
    if "deletionTimestamp" in daemonset["metadata"]:
        return ReconcileResult()
    current = template_hash(daemonset["spec"]["template"])
    mine = filter_owned_pods(pods, "DaemonSet", daemonset["metadata"])
    wanted = eligible_nodes(daemonset, nodes)
    places, elsewhere = _group_by_node(mine, wanted, current)
    about, owner = object_reference("apps/v1", "DaemonSet", daemonset), object_ref("DaemonSet", daemonset)
    doomed = [(pod, "NotWanted") for pod in elsewhere if not is_terminating(pod)]
    actions: list[Action] = []
    again: list[float] = []
    room = BURST
    for place in places:
        doomed += ((pod, "TooMany") for pod in place.surplus)
        over, due = _expired_pods(daemonset, place, now)
        over = over[: max(0, BURST - len(doomed))]
        doomed += ((pod, "Finished") for pod in over)
        actions += _finished_pod_events(about, place, over)
        if due is not None:
            again.append(due)
        if room and place.pod is None and not place.has_terminating and not place.finished:
            room -= 1
            pod, cause = build_daemon_pod(daemonset, place, current, about), _create_cause(owner, place.node)
            actions.append(create_pod(pod, about, COMPONENT, tell=True, cause=cause))
    doomed += ((pod, "OldTemplate") for pod in _pods_to_replace(daemonset, places, current, now))
    for pod, reason in doomed[:BURST]:
        actions += delete_pod_with_event(pod, about, COMPONENT, _delete_cause(owner, reason))
    seconds = daemonset["spec"].get("minReadySeconds", 0)
    again += [at for pod in mine if (at := available_at(pod, seconds)) is not None]
    misplaced = {str(node["metadata"]["name"]) for node in nodes} & {_target_node(pod) for pod in elsewhere}
    status = calculate_status(daemonset, places, len(misplaced), current, now)
    patch = create_merge_patch(daemonset.get("status", {}), status)
    if patch:
        actions.append(Patch(DAEMONSETS, about["namespace"], about["name"], {"status": patch}, "status"))
    return ReconcileResult(tuple(actions), min((at for at in again if at > now), default=None))


# why

_DELETE_MESSAGES = {
    "NotWanted": "DaemonSet {name} is not for its node",
    "TooMany": "DaemonSet {name} has another pod on its node",
    "Finished": "it has ended, and DaemonSet {name} makes another one",
    "OldTemplate": "it is of an older template of DaemonSet {name}, and it is its turn to be replaced",
}


def _create_cause(owner: ObjectRef, node: str) -> Cause:
    message = f"DaemonSet {owner.name} wants a pod on node {node} and has none there"
    return Cause(COMPONENT, "Missing", message, owner, (ObjectRef("Node", "", node),))


def _delete_cause(owner: ObjectRef, reason: str) -> Cause:
    return Cause(COMPONENT, reason, _DELETE_MESSAGES[reason].format(name=owner.name), owner)


# which pod belongs where


def _group_by_node(
    pods: Sequence[JsonObject], wanted: Sequence[JsonObject], current: str
) -> tuple[list[NodePods], list[JsonObject]]:
    """The pods of each wanted node, and those that are on (or meant for) no such node."""
    by_hostname = {get_hostname(node): node["metadata"]["name"] for node in reversed(wanted)}
    held: dict[str, list[JsonObject]] = {node["metadata"]["name"]: [] for node in wanted}
    elsewhere: list[JsonObject] = []
    for pod in pods:
        spec = pod["spec"]
        place: str = spec.get("nodeName") or by_hostname.get(spec.get("nodeSelector", {}).get(HOSTNAME_LABEL, ""), "")
        held.get(place, elsewhere).append(pod)
    places = [_classify_node_pods(node, held[node["metadata"]["name"]], current) for node in wanted]
    return places, elsewhere


def _target_node(pod: JsonObject) -> str:
    """The node that a pod is bound to, or else led to."""
    spec = pod["spec"]
    return str(spec.get("nodeName") or spec.get("nodeSelector", {}).get(HOSTNAME_LABEL, ""))


def _classify_node_pods(node: JsonObject, pods: Sequence[JsonObject], current: str) -> NodePods:
    staying = [pod for pod in pods if not is_terminating(pod)]
    running = [pod for pod in staying if not is_finished(pod)]
    if len(running) > 1:
        running.sort(key=lambda pod: _retention_order(pod, current))
    return NodePods(
        node["metadata"]["name"],
        get_hostname(node),
        running[0] if running else None,
        len(staying) < len(pods),
        running[1:],
        [pod for pod in staying if is_finished(pod)],
    )


def _retention_order(pod: JsonObject, current: str) -> tuple[bool, bool, float, str]:
    """Of several pods of a node the first in this order stays: ready, up to date, oldest."""
    return not is_ready(pod), not _is_up_to_date(pod, current), creation_time(pod), pod["metadata"]["name"]


def _is_up_to_date(pod: JsonObject, current: str) -> bool:
    return bool(pod["metadata"].get("labels", {}).get(HASH_LABEL) == current)


# making pods


def build_daemon_pod(daemonset: JsonObject, place: NodePods, current: str, about: JsonObject) -> JsonObject:
    name = daemonset["metadata"]["name"]
    pod = pod_from_template(daemonset["spec"]["template"], about, f"{name}-", {HASH_LABEL: current})
    spec = pod["spec"]
    spec["nodeSelector"] = {**spec.get("nodeSelector", {}), HOSTNAME_LABEL: place.hostname}
    spec["tolerations"] = _tolerations(spec.get("tolerations", []))
    return pod


def _tolerations(given: Sequence[JsonObject]) -> list[JsonObject]:
    """Those of the template, and both node taints tolerated without an end, whatever the template says of them."""
    added = [{"key": key, "operator": "Exists", "effect": "NoExecute"} for key in TOLERATED_TAINTS]
    return [toleration for toleration in given if not _is_node_failure_toleration(toleration)] + added


def _is_node_failure_toleration(toleration: JsonObject) -> bool:
    return toleration.get("key") in TOLERATED_TAINTS and toleration.get("effect") == "NoExecute"


# pods that ended


def _expired_pods(daemonset: JsonObject, place: NodePods, now: float) -> tuple[list[JsonObject], float | None]:
    """Finished pods whose time is up, and when the next one's is.

    A daemon pod should never end; one that did makes room for a new one, after a wait that grows with the time the
    DaemonSet has been there, up to a minute, so that one which cannot run does not keep everybody busy.
    """
    over, later = [], []
    for pod in place.finished:
        age = creation_time(pod) - creation_time(daemonset)
        until = creation_time(pod) + min(MAX_BACKOFF, max(1.0, age))
        if until <= now:
            over.append(pod)
        else:
            later.append(until)
    return over, min(later, default=None)


def _finished_pod_events(about: JsonObject, place: NodePods, over: Iterable[JsonObject]) -> list[Emit]:
    events = []
    for pod in over:
        phase = pod["status"]["phase"]
        where = f"{pod['metadata']['namespace']}/{pod['metadata']['name']} on node {place.node}"
        if phase == "Failed":
            message = f"Found failed daemon pod {where}, will try to kill it"
            events.append(Emit(about, "Warning", "FailedDaemonPod", message, COMPONENT))
        else:
            message = f"Found succeeded daemon pod {where}, will try to delete it"
            events.append(Emit(about, "Normal", "SucceededDaemonPod", message, COMPONENT))
    return events


# rolling update


def max_unavailable(spec: JsonObject, wanted: int) -> int:
    """Nodes that may be without a usable pod during an update: 1 by default and at least, percentages rounded up.

    maxSurge has no effect, for a successor waits until its predecessor has left: an update that should only surge goes
    one node after the other.
    """
    rolling = spec.get("updateStrategy", {}).get("rollingUpdate", {})
    return max(1, scaled(rolling.get("maxUnavailable", 1), wanted, up=True))


def _pods_to_replace(daemonset: JsonObject, places: Sequence[NodePods], current: str, now: float) -> list[JsonObject]:
    """Stale pods to delete: all that are not available anyway, then as many available ones as can be spared."""
    spec = daemonset["spec"]
    if spec.get("updateStrategy", {}).get("type") == "OnDelete":
        return []
    seconds = spec.get("minReadySeconds", 0)
    usable = [place for place in places if place.pod is not None and is_available(place.pod, seconds, now)]
    in_use = {place.node for place in usable}
    stale = [place for place in places if place.pod is not None and not _is_up_to_date(place.pod, current)]
    idle = [place.pod for place in stale if place.node not in in_use and place.pod is not None]
    spare = max(0, max_unavailable(spec, len(places)) - (len(places) - len(usable)))
    busy = [place.pod for place in stale if place.node in in_use and place.pod is not None]
    return idle + busy[:spare]


# status


def calculate_status(
    daemonset: JsonObject, places: Sequence[NodePods], misplaced: int, current: str, now: float
) -> JsonObject:
    """The whole status; the first four counts are always there, the others where they are not 0.

    misplaced: nodes that should have no pod and have one still.
    """
    seconds = daemonset["spec"].get("minReadySeconds", 0)
    pods = [place.pod for place in places if place.pod is not None]
    usable = sum(is_available(pod, seconds, now) for pod in pods)
    status: JsonObject = {
        "currentNumberScheduled": sum(
            place.pod is not None or place.has_terminating or bool(place.finished) for place in places
        ),
        "numberMisscheduled": misplaced,
        "desiredNumberScheduled": len(places),
        "numberReady": sum(is_ready(pod) for pod in pods),
    }
    optional = {
        "observedGeneration": daemonset["metadata"].get("generation", 0),
        "updatedNumberScheduled": sum(_is_up_to_date(pod, current) for pod in pods),
        "numberAvailable": usable,
        "numberUnavailable": len(places) - usable,
    }
    status |= {name: count for name, count in optional.items() if count}
    for kept in ("conditions", "collisionCount"):
        if kept in daemonset.get("status", {}):
            status[kept] = daemonset["status"][kept]
    return status


class DaemonSetController(Controller):
    name = "daemonset"
    watches = (DAEMONSETS, PODS, NODES)

    def __init__(self) -> None:
        self._labels: dict[str, dict[str, str]] = {}
        """Labels of the nodes as last heard of: nothing else of a node, which changes all the time, matters here."""

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == DAEMONSETS:
            return (object_key(obj, DAEMONSETS, lister),)
        if resource == NODES:
            return self._all(lister) if self._node_changed(obj, lister) else ()
        key = owner_key(obj, DAEMONSETS, "apps", "DaemonSet", lister)
        return (key,) if key is not None else ()

    def _node_changed(self, node: JsonObject, lister: Lister) -> bool:
        """Whether a node came, went, or changed its labels since it was last heard of."""
        name = node["metadata"]["name"]
        current = lister.get(NODES, "", name)
        before = self._labels.pop(name, None)
        if current is None:
            return before is not None
        self._labels[name] = current["metadata"].get("labels", {})
        return before != self._labels[name]

    @staticmethod
    def _all(lister: Lister) -> list[str]:
        return [f"{one['metadata']['namespace']}/{one['metadata']['name']}" for one in lister.list(DAEMONSETS)]

    def owned_by(self, key: str, lister: Lister) -> tuple[Resource, str] | None:
        return owned_pods_query(DAEMONSETS, key, lister)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, name, *gone = key.split("/")
        if gone:
            return delete_orphaned_pods(lister, "DaemonSet", key)
        daemonset = lister.get(DAEMONSETS, namespace, name)
        if daemonset is None or is_namespace_terminating(lister, namespace):
            return ReconcileResult()
        pods = lister.owned(PODS, daemonset["metadata"]["uid"])
        return reconcile_daemonset(daemonset, pods, lister.list(NODES), now)
