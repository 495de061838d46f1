"""Run one DaemonSet pod on each matching node, as kube32 does.

Each pod is pinned to its node by a `kubernetes.io/hostname` node selector. A finished pod is replaced only if it is
deleted or the template changes.

kube32 matches nodes by `nodeSelector` alone. Beside a scheduler that honors taints and node affinity, the controller
must honor them too, because a pod that stays Pending would use up `maxUnavailable` and stall every update.
"""

from collections.abc import Collection, Iterable, Sequence
from functools import partial

from kube32_controllers.common.util.daemons import (
    COMPONENT,
    HASH_LABEL,
    NodeTracker,
    build_creation_cause,
    build_deletion_cause,
    compute_max_unavailable,
    get_node_pinned_by_hostname,
    match_pod_spec,
    pin_by_hostname,
)
from kube32_controllers.common.util.pod_control import (
    BURST,
    build_pod_creation,
    build_pod_deletion_with_event,
    build_pod_from_template,
    compute_template_hash,
)
from kube32_controllers.common.util.pod_summaries import WorkloadPod, summarize_workload_pod
from kube32_controllers.kube32.ownership import get_controller_or_first_owner
from kube32_controllers.kube32.workload_controller import (
    Kube32WorkloadController,
    build_status_patches,
    drop_zero_counts,
    has_hash,
    is_running_and_ready,
    resize_hash,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import build_cause_ref
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import DAEMONSETS, NODES, PODS, Resource
from kube32_sim.client.runtime.controller import Action, Lister, ReconcileResult, build_object_reference

TOLERATED_TAINTS = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")  # tolerated indefinitely


def compute_revision_hash(daemonset: JsonObject) -> str:
    return resize_hash(compute_template_hash(daemonset["spec"]["template"]), 10)


def find_matching_nodes(daemonset: JsonObject, nodes: Iterable[JsonObject]) -> list[str]:
    """Return the sorted names of the nodes that match the template's nodeSelector."""
    selector = daemonset["spec"]["template"]["spec"].get("nodeSelector", {}).items()
    return sorted(
        node["metadata"]["name"] for node in nodes if selector <= (node["metadata"].get("labels") or {}).items()
    )


def match_nodes(daemonset: JsonObject, nodes: Iterable[JsonObject], *, honors_constraints: bool) -> dict[str, bool]:
    """Match nodes as `match_pod_spec` does, but only by nodeSelector unless `honors_constraints` is set."""
    if not honors_constraints:
        return dict.fromkeys(find_matching_nodes(daemonset, nodes), True)
    spec = daemonset["spec"]["template"]["spec"]
    tolerations = _build_tolerations(spec.get("tolerations", []))
    return match_pod_spec({**spec, "tolerations": tolerations, "nodeName": None}, nodes)


def build_pod(daemonset: JsonObject, reference: JsonObject, node: str) -> JsonObject:
    """Build a DaemonSet pod that is pinned to `node` by a node selector. A nodeName in the template is ignored."""
    labels = {HASH_LABEL: compute_revision_hash(daemonset)}
    pod = build_pod_from_template(daemonset["spec"]["template"], reference, f"{daemonset['metadata']['name']}-", labels)
    spec = pod["spec"]
    pin_by_hostname(spec, node)
    spec["tolerations"] = _build_tolerations(spec.get("tolerations", []))
    return pod


def _build_tolerations(existing: Sequence[JsonObject]) -> list[JsonObject]:
    """Return the tolerations, changed so that the pod tolerates `TOLERATED_TAINTS` (NoExecute) indefinitely."""
    added = [{"key": key, "operator": "Exists", "effect": "NoExecute"} for key in TOLERATED_TAINTS]
    return [toleration for toleration in existing if not _is_node_failure_toleration(toleration)] + added


def _is_node_failure_toleration(toleration: JsonObject) -> bool:
    return toleration.get("key") in TOLERATED_TAINTS and toleration.get("effect") == "NoExecute"


def reconcile_daemonset(
    daemonset: JsonObject,
    pods: Sequence[WorkloadPod],
    nodes: Iterable[str],
    *,
    closed_nodes: Collection[str] = (),
    cordoned_nodes: Collection[str] = (),
) -> ReconcileResult:
    """Compute the actions for a DaemonSet, given its pods in order of name and the names of its matching nodes.

    `closed_nodes` accept no new pod. As in Kubernetes, a pod that is already on one stays until it is outdated.
    On those that are `cordoned_nodes`, it stays even then, because a cordon is not meant to stop a node's daemons.
    """
    if is_terminating(daemonset):
        return ReconcileResult()
    eligible = set(nodes)
    by_node: dict[str, WorkloadPod] = {}
    misscheduled = []
    to_delete = []
    for pod in pods:
        if pod.is_terminating:
            continue
        node = pod.target_node
        if pod.node in closed_nodes:
            misscheduled.append(pod)
        elif node not in eligible:
            to_delete.append((pod, "NotWanted"))
        elif node in by_node:
            to_delete.append((pod, "TooMany"))
        else:
            by_node[node] = pod
    revision = compute_revision_hash(daemonset)
    ready = sum(map(is_running_and_ready, by_node.values()))
    stale = [pod for _, pod in sorted(by_node.items()) if not has_hash(pod.labels, HASH_LABEL, revision)]
    removable = [pod for pod in misscheduled if pod.node not in cordoned_nodes]
    outdated = stale + [pod for pod in removable if not has_hash(pod.labels, HASH_LABEL, revision)]
    for pod in _select_pods_to_replace(daemonset["spec"], outdated, desired=len(eligible), ready=ready):
        to_delete.append((pod, "OldTemplate"))
    reference = build_object_reference("apps/v1", "DaemonSet", daemonset)
    trigger = build_cause_ref("DaemonSet", daemonset)
    actions: list[Action] = []
    # A terminating pod still occupies its node, so that a board never has to hold two copies.
    missing = sorted(eligible.difference(pod.target_node for pod in pods))
    for node in missing[:BURST]:
        new_pod = build_pod(daemonset, reference, node)
        cause = build_creation_cause(trigger, node)
        actions.append(build_pod_creation(new_pod, reference, COMPONENT, emit_success=True, cause=cause))
    for pod, reason in to_delete[:BURST]:
        actions.append(
            build_pod_deletion_with_event(
                pod.to_partial_object(), reference, COMPONENT, build_deletion_cause(trigger, reason)
            )
        )
    status = {
        "desiredNumberScheduled": len(eligible),
        "currentNumberScheduled": sum(pod.node == node for node, pod in by_node.items()),
        "numberMisscheduled": len(misscheduled)
        + sum(reason == "NotWanted" and bool(pod.node) for pod, reason in to_delete),
        "numberReady": ready,
        "updatedNumberScheduled": len(by_node) - len(stale),
        "numberAvailable": ready,
    }
    status |= drop_zero_counts(
        observedGeneration=daemonset["metadata"].get("generation", 0), numberUnavailable=len(eligible) - ready
    )
    return ReconcileResult((*actions, *build_status_patches(DAEMONSETS, daemonset, status)))


def _select_pods_to_replace(
    spec: JsonObject, stale: Sequence[WorkloadPod], *, desired: int, ready: int
) -> list[WorkloadPod]:
    """Return all unready outdated pods, plus as many ready outdated pods as maxUnavailable allows.

    Return [] if the update strategy is OnDelete.
    """
    if spec.get("updateStrategy", {}).get("type") == "OnDelete":
        return []
    budget = max(0, compute_max_unavailable(spec, desired) - (desired - ready))
    unready_pods = [pod for pod in stale if not is_running_and_ready(pod)]
    ready_pods = [pod for pod in stale if is_running_and_ready(pod)]
    return unready_pods + ready_pods[:budget]


class Kube32DaemonSetController(Kube32WorkloadController):
    """Reconciles DaemonSets as kube32 does. With `honors_constraints`, it also follows taints and node affinity."""

    resource = DAEMONSETS
    kind = "DaemonSet"
    watches = (DAEMONSETS, PODS, NODES)
    summarize = staticmethod(
        partial(
            summarize_workload_pod, get_owner=get_controller_or_first_owner, get_target_node=get_node_pinned_by_hostname
        )
    )

    def __init__(self, *, honors_constraints: bool = False) -> None:
        self._nodes = NodeTracker(
            partial(match_nodes, honors_constraints=honors_constraints), taints=honors_constraints
        )

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == NODES:
            return self._nodes.observe_node(obj, lister)
        return super().map_to_keys(resource, obj, lister)

    def sync(self, workload: JsonObject, pods: Sequence[WorkloadPod], lister: Lister, now: float) -> ReconcileResult:
        nodes = self._nodes.match(workload, lister)
        closed = {name for name, is_open in nodes.items() if not is_open}
        cordoned = set(filter(self._nodes.is_cordoned, closed))
        return reconcile_daemonset(workload, pods, nodes.keys() - closed, closed_nodes=closed, cordoned_nodes=cordoned)
