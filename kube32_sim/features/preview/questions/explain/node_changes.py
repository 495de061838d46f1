"""Propose cluster changes that may make a pod fit: fix a node, delete a pod or add a node."""

from collections.abc import Callable, Container, Iterator
from dataclasses import replace
from itertools import islice

from kube32_sim.apimachinery.meta import get_controller_of, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_node_type_name, reports_free_resources
from kube32_sim.apis.core.taints import NOT_READY, UNREACHABLE
from kube32_sim.features.preview.cluster_copy.node_templates import NodeTemplate, list_node_templates
from kube32_sim.features.preview.cluster_copy.pod_roles import honors_deletion_cost, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.waiting_pods import list_waiting_pods
from kube32_sim.features.preview.questions.explain.pod_changes import propose_pod_changes
from kube32_sim.features.preview.questions.plans.steps import ProposedChange
from kube32_sim.features.preview.scheduling.boards import find_node_type
from kube32_sim.features.preview.scheduling.dry_run import BoundPod, DryRunScheduler
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kestrel.filters import evaluate_node, find_static_rejection_reason
from kube32_sim.kubelet.node_types import detect_node_type, load_board_types, load_machine_types
from kube32_sim.kubelet.platforms import select_platform
from kube32_sim.kubelet.state.grant import ResourceGrant
from kube32_sim.scheduler.cache import ZONE_LABEL
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kubernetes.constraints import CORDON

# The search for a pod whose deletion would make room tries at most this many candidates.
MAX_REMOVALS = 500
_MAX_ZONES = 5
_MAX_NODE_FIXES = 20  # node fixes to try when searching for a pair of changes


def propose_node_fixes(state: ClusterState, scheduler: DryRunScheduler, pod: JsonObject) -> Iterator[ProposedChange]:
    """Yield changes that uncordon a node or make it Ready so that the pod fits, highest score first."""
    ranked = []
    for obj in state.nodes:
        name = obj["metadata"]["name"]
        for change, fixed in _propose_fixes_for_node(obj):
            if (score := _score_fixed_node(scheduler, pod, fixed)) is not None:
                ranked.append((-score, name, change))
    yield from (change for _, _, change in sorted(ranked, key=lambda item: item[:2]))


def _score_fixed_node(scheduler: DryRunScheduler, pod: JsonObject, obj: JsonObject) -> int | None:
    """Return the pod's score on a modified Node, or None if it does not fit."""
    name = obj["metadata"]["name"]
    with scheduler.override_node(obj):
        return scheduler.algorithm.evaluate(scheduler.get_spec(pod), [scheduler.table.nodes[name]])[0].get(name)


def _propose_fixes_for_node(obj: JsonObject) -> Iterator[tuple[ProposedChange, JsonObject]]:
    """Yield each applicable fix together with the fixed Node object."""
    name = obj["metadata"]["name"]
    spec = obj.get("spec") or {}
    taints = spec.get("taints") or []
    if spec.get("unschedulable") or any(taint.get("key") == CORDON.key for taint in taints):
        remaining = [taint for taint in taints if taint.get("key") != CORDON.key]
        fixed = {**obj, "spec": {**spec, "unschedulable": False, "taints": remaining}}
        text = f"uncordon node {name}"
        yield (
            ProposedChange("uncordon", f"node/{name}", "spec.unschedulable", True, False, text, fixed_node=fixed),
            fixed,
        )
    status = obj.get("status") or {}
    conditions = status.get("conditions") or []
    ready = [condition.get("status") for condition in conditions if condition.get("type") == "Ready"]
    remaining = [taint for taint in taints if taint.get("key") not in (NOT_READY, UNREACHABLE)]
    if ready != ["True"] or len(remaining) < len(taints):
        others = [condition for condition in conditions if condition.get("type") != "Ready"]
        conditions = [*others, {"type": "Ready", "status": "True"}]
        fixed = {**obj, "spec": {**spec, "taints": remaining}, "status": {**status, "conditions": conditions}}
        before = ready[0] if ready else None
        field = "status.conditions[Ready]"
        text = f"make node {name} Ready"
        yield ProposedChange("ready", f"node/{name}", field, before, "True", text, fixed_node=fixed), fixed


def propose_cordon(
    state: ClusterState, scheduler: DryRunScheduler, pod: JsonObject, node: str
) -> Iterator[ProposedChange]:
    """Yield a cordon of the node that the scheduler has chosen, if it refuses a pod that another would take."""
    if not node or not scheduler.find_kubelet_rejection(pod, node) or not any(scheduler.iter_feasible_nodes(pod)):
        return
    obj = next(item for item in state.nodes if get_name(item) == node)
    fixed = {**obj, "spec": {**(obj.get("spec") or {}), "unschedulable": True}}
    text = f"cordon node {node}"
    yield ProposedChange("cordon", f"node/{node}", "spec.unschedulable", False, True, text, fixed_node=fixed)


def propose_paired_fixes(
    state: ClusterState, scheduler: DryRunScheduler, pod: JsonObject
) -> Iterator[tuple[ProposedChange, ProposedChange]]:
    """Yield ordered pairs of changes: a pod change and a node fix, or two fixes to the same node."""
    fixes = (fix for obj in state.nodes for fix in _propose_fixes_for_node(obj))
    for change, after in islice(fixes, _MAX_NODE_FIXES):
        for second, last in _propose_fixes_for_node(after):
            if _score_fixed_node(scheduler, pod, last) is not None:
                yield change, second
        with scheduler.override_node(after):
            for first in propose_pod_changes(scheduler, pod):
                yield first, change


def propose_pod_deletions(
    scheduler: DryRunScheduler, pod: JsonObject, can_delete: Callable[[JsonObject], bool]
) -> Iterator[ProposedChange]:
    """Yield single pod deletions that make the pod fit, lowest priority first and then smallest first."""
    blocking = ((key, other) for key, other in _find_blocking_pods(scheduler, pod) if can_delete(other.obj))
    candidates = sorted(blocking, key=lambda item: item[0])
    for _, bound_pod in candidates[:MAX_REMOVALS]:
        with scheduler.cache.transaction():
            scheduler.remove(bound_pod)
            fits = scheduler.can_run(pod)
        if fits:
            yield _build_deletion(bound_pod.obj)


def _find_blocking_pods(
    scheduler: DryRunScheduler, pod: JsonObject
) -> Iterator[tuple[tuple[int, float, str], BoundPod]]:
    """Yield, with a sort key, each pod on an eligible node whose removal would free enough resources."""
    request = scheduler.get_request(pod)
    for name, bound_pods in scheduler.existing_pods.items():
        node = scheduler.table.nodes[name]
        if find_static_rejection_reason(scheduler.policy, request, node):
            continue
        shortages = [
            (check.resource_index, check.minimum - node.free[check.resource_index]) for check in request.checks
        ]
        for bound_pod in bound_pods:
            # Deleting a DaemonSet or static pod frees nothing, because it is recreated on the same node.
            if is_tied_to_node(bound_pod.obj):
                continue
            amounts = bound_pod.entry.spec.request.amounts
            if all(amounts[index] >= shortage for index, shortage in shortages if shortage > 0):
                taken = zip(amounts[: len(scheduler.resources)], node.capacity, strict=False)
                size = sum(amount / capacity for amount, capacity in taken if capacity > 0)
                yield (
                    (bound_pod.obj["spec"].get("priority") or 0, size, format_namespaced_name(bound_pod.obj)),
                    bound_pod,
                )


def _build_deletion(victim: JsonObject) -> ProposedChange:
    name = format_namespaced_name(victim)
    owner = get_controller_of(victim)
    node = victim["spec"]["nodeName"]
    action = "lower its pod-deletion-cost, then scale down" if honors_deletion_cost(victim) else "scale down"
    hint = f" ({action} {_describe_scalable_owner(victim, owner)})" if owner and owner.get("kind") != "Job" else ""
    text = f"delete pod {name} on {node}{hint}"
    return ProposedChange("delete", f"pod/{name}", "", victim["metadata"]["name"], None, text, deleted_pod=victim)


def _describe_scalable_owner(pod: JsonObject, owner: JsonObject) -> str:
    name = str(owner.get("name"))
    suffix = f"-{get_labels(pod).get('pod-template-hash')}"
    if owner.get("kind") == "ReplicaSet" and name.endswith(suffix):
        return f"Deployment {name.removesuffix(suffix)}"
    return f"{owner.get('kind')} {name}"


def propose_node_additions(
    cluster: ClusterCopy, scheduler: DryRunScheduler, pod: JsonObject
) -> Iterator[ProposedChange]:
    """Yield changes that each add one node with room for the pod, smallest first.

    Machines like the existing ones come before the built-in types. Boards are added by type, in each zone.
    """
    taken = scheduler.table.nodes
    for template in list_node_templates(cluster, (pod.raw for pod in list_waiting_pods(cluster))):
        is_machine = not reports_free_resources(template.node)
        if is_machine and not template.is_moved and _has_room(scheduler, pod, template.node):
            kind = get_node_type_name(template.node)
            text = " ".join(filter(None, ("add one", kind, "node like", template.name)))
            target = f"node/{_generate_unique_name(f'{template.name}-new', taken)}"
            yield ProposedChange("board", target, "", None, kind or template.name, text, new_node=template)

    state = cluster.state
    wants_machines = scheduler.algorithm.follows_linux_kubelet and not any(map(reports_free_resources, state.nodes))
    boards = {} if wants_machines else load_board_types()
    node_types = {**boards, **({} if cluster.profile.scheduler == "kube32" else load_machine_types())}
    known = (*map(detect_node_type, state.nodes), *state.board_types)
    node_types |= {board.name: replace(board, control_plane=False) for board in known if board and board.definition}
    zones = sorted({get_labels(node).get(ZONE_LABEL, "") for node in state.nodes} - {""})[:_MAX_ZONES]
    platforms = {kind: select_platform(item, scheduler.rules) for kind, item in node_types.items()}
    built = {
        kind: NodeTemplate(
            platform.node_builder.build_node(
                _generate_unique_name(f"{kind}-new", taken), platform.create_ledger().compute_free(), 0.0
            )
        )
        for kind, platform in platforms.items()
    }
    for kind, template in sorted(built.items(), key=lambda item: item[1].size):
        for zone in zones or [""]:
            labels = {**get_labels(template.node), **({ZONE_LABEL: zone} if zone else {})}
            node = {"spec": {}, **template.node, "metadata": {**template.node["metadata"], "labels": labels}}
            if _has_room(scheduler, pod, node):
                noun = "board" if "kube32.io/board" in labels else "node"
                text = f"add one {kind} {noun}" + (f" in zone {zone}" if zone else "")
                yield ProposedChange(
                    "board", f"node/{template.name}", "", None, kind, text, new_node=NodeTemplate(node)
                )


def _has_room(scheduler: DryRunScheduler, pod: JsonObject, node: JsonObject) -> bool:
    """Return whether a pod passes the basic filters and the admission of an empty node, which saves hopeless trials."""
    result = evaluate_node(scheduler.policy, scheduler.get_request(pod), scheduler.cache.model.read_node(node))
    node_type = find_node_type(node)
    is_admitted = node_type is None or isinstance(
        select_platform(node_type, scheduler.rules).create_ledger().check(pod, node), ResourceGrant
    )
    return is_admitted and not isinstance(result, str)


def _generate_unique_name(name: str, taken: Container[str]) -> str:
    number = 1
    while (unused := name if number == 1 else f"{name}-{number}") in taken:
        number += 1
    return unused
