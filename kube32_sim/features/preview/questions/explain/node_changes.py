"""Propose cluster changes that may make a pod fit: fix a node, delete a pod or add a node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import islice
from pathlib import Path

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_node_type_name, reports_free_resources
from kube32_sim.apis.sim.annotations import BOARD_DEFINITION
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.questions.explain.pod_changes import Edit, ProposedChange, propose_pod_changes
from kube32_sim.features.preview.scheduling.boards import KubeletAdmission
from kube32_sim.features.preview.scheduling.dry_run import BoundPod, DryRunScheduler
from kube32_sim.features.preview.scheduling.profiles import PROFILES
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kestrel.filters import evaluate_node, find_static_rejection_reason
from kube32_sim.scheduler.cache import ZONE_LABEL
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.objects import UNSCHEDULABLE

MAX_REMOVALS = 500  # pod deletions to simulate
_NOT_READY_TAINTS = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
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
    if spec.get("unschedulable") or any(taint.get("key") == UNSCHEDULABLE.key for taint in taints):
        remaining = [taint for taint in taints if taint.get("key") != UNSCHEDULABLE.key]
        fixed = {**obj, "spec": {**spec, "unschedulable": False, "taints": remaining}}
        edit = _build_node_replacement(name, fixed)
        yield (
            ProposedChange(
                "uncordon", f"node/{name}", "spec.unschedulable", True, False, f"uncordon node {name}", edit
            ),
            fixed,
        )
    status = obj.get("status") or {}
    conditions = status.get("conditions") or []
    ready = [condition.get("status") for condition in conditions if condition.get("type") == "Ready"]
    remaining = [taint for taint in taints if taint.get("key") not in _NOT_READY_TAINTS]
    if ready != ["True"] or len(remaining) < len(taints):
        others = [condition for condition in conditions if condition.get("type") != "Ready"]
        conditions = [*others, {"type": "Ready", "status": "True"}]
        fixed = {**obj, "spec": {**spec, "taints": remaining}, "status": {**status, "conditions": conditions}}
        before = ready[0] if ready else None
        field = "status.conditions[Ready]"
        edit = _build_node_replacement(name, fixed)
        yield ProposedChange("ready", f"node/{name}", field, before, "True", f"make node {name} Ready", edit), fixed


def _build_node_replacement(name: str, fixed: JsonObject) -> Edit:
    def edit(state: ClusterState, pod: JsonObject) -> tuple[ClusterState, JsonObject]:
        nodes = [fixed if node["metadata"]["name"] == name else node for node in state.nodes]
        return replace(state, nodes=nodes), pod

    return edit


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


def propose_pod_deletions(scheduler: DryRunScheduler, pod: JsonObject) -> Iterator[ProposedChange]:
    """Yield single pod deletions that make the pod fit, lowest priority first and then smallest first."""
    candidates = sorted(_find_blocking_pods(scheduler, pod), key=lambda item: item[0])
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
            if is_tied_to_node(bound_pod.obj):  # It would come back.
                continue
            amounts = bound_pod.entry.spec.request.amounts
            if all(amounts[index] >= shortage for index, shortage in shortages if shortage > 0):
                taken = zip(amounts, node.capacity, strict=True)
                size = sum(amount / capacity for amount, capacity in taken if capacity > 0)
                yield (
                    (bound_pod.obj["spec"].get("priority") or 0, size, format_namespaced_name(bound_pod.obj)),
                    bound_pod,
                )


def _build_deletion(victim: JsonObject) -> ProposedChange:
    name = format_namespaced_name(victim)
    owner = get_controller_ref(victim)
    node = victim["spec"]["nodeName"]
    hint = f" (scale down {_describe_scalable_owner(victim, owner)})" if owner and owner.get("kind") != "Job" else ""

    def edit(state: ClusterState, pod: JsonObject) -> tuple[ClusterState, JsonObject]:
        remaining = [other for other in state.pods if format_namespaced_name(other) != name]
        return replace(state, pods=remaining, replaced=[*state.replaced, victim]), pod

    text = f"delete pod {name} on {node}{hint}"
    return ProposedChange("delete", f"pod/{name}", "", victim["metadata"]["name"], None, text, edit)


def _describe_scalable_owner(pod: JsonObject, owner: JsonObject) -> str:
    name = str(owner.get("name"))
    suffix = f"-{get_labels(pod).get('pod-template-hash')}"
    if owner.get("kind") == "ReplicaSet" and name.endswith(suffix):
        return f"Deployment {name.removesuffix(suffix)}"
    return f"{owner.get('kind')} {name}"


def add_board_types(state: ClusterState, board_file: Path) -> ClusterState:
    """Add a file's board types to the state, and apply them to the nodes that are labeled with their names."""
    from kube32_sim.kubelet.node_types import load_node_types

    defined = {name: board for name, board in load_node_types(board_file).items() if board.definition}

    def annotate(node: JsonObject) -> JsonObject:
        board = defined.get(get_node_type_name(node))
        if board is None:
            return node
        annotations = {**(node["metadata"].get("annotations") or {}), BOARD_DEFINITION: board.definition}
        return {**node, "metadata": {**node["metadata"], "annotations": annotations}}

    return replace(state, nodes=[*map(annotate, state.nodes)], board_types=[*defined.values()])


def propose_node_additions(
    state: ClusterState, scheduler: DryRunScheduler, pod: JsonObject
) -> Iterator[ProposedChange]:
    """Yield changes that each add one node on which the pod fits, starting with the smallest node type.

    The kube32 profile considers only boards.
    """
    from kube32_sim.kubelet.node_object import build_node
    from kube32_sim.kubelet.node_types import detect_node_type, load_board_types, load_machine_types

    models_boards = PROFILES[scheduler.algorithm.name].models_boards
    boards = {} if scheduler.is_upstream and not any(map(reports_free_resources, state.nodes)) else load_board_types()
    node_types = {**boards, **({} if models_boards else load_machine_types())}
    known = (*map(detect_node_type, state.nodes), *state.board_types)
    node_types |= {board.name: replace(board, control_plane=False) for board in known if board and board.definition}
    for node_type in sorted(node_types.values(), key=lambda item: _get_size_sort_key(item.compute_allocatable())):
        name = _generate_unique_name(f"{node_type.name}-new", scheduler.table.nodes)
        node = build_node(name, node_type, node_type.compute_allocatable(), 0.0)
        for zone in _list_candidate_zones(state):
            added = _with_zone(node, zone)
            fits = not isinstance(
                evaluate_node(scheduler.policy, scheduler.get_request(pod), scheduler.cache.model.read_node(added)),
                str,
            )
            if fits and not (
                models_boards
                and KubeletAdmission.from_state(ClusterState([added], ())).find_rejection_reason(pod, name)
            ):
                yield _build_node_addition(added, node_type.name, zone)


def _get_size_sort_key(amounts: dict[str, int]) -> tuple[int, ...]:
    return tuple(amounts.get(name, 0) for name in ("memory", "esp32.io/psram", "cpu", "esp32.io/gpio"))


def _generate_unique_name(name: str, taken: Iterable[str]) -> str:
    names = set(taken)
    number = 1
    while (unused := name if number == 1 else f"{name}-{number}") in names:
        number += 1
    return unused


def _list_candidate_zones(state: ClusterState) -> list[str]:
    """Return the zones to try for a new node, or `[""]` if the cluster has none."""
    labels = (node["metadata"].get("labels") or {} for node in state.nodes)
    return sorted({node_labels[ZONE_LABEL] for node_labels in labels if ZONE_LABEL in node_labels})[:_MAX_ZONES] or [""]


def _with_zone(node: JsonObject, zone: str) -> JsonObject:
    labels = {**node["metadata"]["labels"], **({ZONE_LABEL: zone} if zone else {})}
    return {**node, "metadata": {**node["metadata"], "labels": labels}}


def _build_node_addition(node: JsonObject, kind: str, zone: str) -> ProposedChange:
    def edit(state: ClusterState, pod: JsonObject) -> tuple[ClusterState, JsonObject]:
        return replace(state, nodes=[*state.nodes, node]), pod

    noun = "board" if "kube32.io/board" in node["metadata"]["labels"] else "node"
    text = f"add one {kind} {noun}" + (f" in zone {zone}" if zone else "")
    return ProposedChange("board", f"node/{node['metadata']['name']}", "", None, kind, text, edit)
