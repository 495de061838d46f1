"""Changes of a cluster that may make a pod fit: a node that takes pods again, a pod less, a board more."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import islice

from kube32_controllers.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.boards import KubeletAdmission
from kube32_sim.features.preview.placements import ClusterState
from kube32_sim.features.preview.pod_changes import Change, Edit, pod_changes
from kube32_sim.features.preview.profiles import PROFILES
from kube32_sim.features.preview.simulation import BoundPod, SchedulingSimulation
from kube32_sim.kestrel.filters import evaluate, static_reason
from kube32_sim.kestrel.models import Node
from kube32_sim.scheduler.cache import ZONE_LABEL
from kube32_sim.scheduler.kestrel import UNSCHEDULABLE
from kube32_sim.scheduler.translation.affinity import namespaced_name

MAX_REMOVALS = 500
"""Pods that are taken away on paper to see whether another fits then."""
_NOT_READY = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")
_ZONES = 5
_MAX_NODE_FIXES = 20
"""So many nodes are cured on paper in search of a second change."""


# nodes that take nothing


def node_fixes(state: ClusterState, simulation: SchedulingSimulation, pod: JsonObject) -> Iterator[Change]:
    """Nodes on which the pod would fit if they took pods, those first that would be chosen."""
    found = []
    for obj in state.nodes:
        name = obj["metadata"]["name"]
        for change, fixed in _fixes_for_node(obj):
            scores, _ = simulation.framework.evaluate(simulation.spec(pod), [_with_current_usage(simulation, fixed)])
            if scores:
                found.append((-scores[name], name, change))
    yield from (change for _, _, change in sorted(found, key=lambda item: item[:2]))


def _with_current_usage(simulation: SchedulingSimulation, obj: JsonObject) -> Node:
    """A node as it would be, with what is free on it now."""
    record = simulation.cache.model.read_node(obj)
    return replace(record, free=simulation.table.nodes[record.name].free)


def _fixes_for_node(obj: JsonObject) -> Iterator[tuple[Change, JsonObject]]:
    """(change, the node with it)."""
    name, spec = obj["metadata"]["name"], obj.get("spec") or {}
    taints = spec.get("taints") or []
    if spec.get("unschedulable") or any(taint.get("key") == UNSCHEDULABLE.key for taint in taints):
        kept = [taint for taint in taints if taint.get("key") != UNSCHEDULABLE.key]
        fixed = {**obj, "spec": {**spec, "unschedulable": False, "taints": kept}}
        edit = _replace_node(name, fixed)
        yield (
            Change("uncordon", f"node/{name}", "spec.unschedulable", True, False, f"uncordon node {name}", edit),
            fixed,
        )
    status = obj.get("status") or {}
    conditions = status.get("conditions") or []
    ready = [one.get("status") for one in conditions if one.get("type") == "Ready"]
    kept = [taint for taint in taints if taint.get("key") not in _NOT_READY]
    if ready != ["True"] or len(kept) < len(taints):
        others = [one for one in conditions if one.get("type") != "Ready"]
        conditions = [*others, {"type": "Ready", "status": "True"}]
        fixed = {**obj, "spec": {**spec, "taints": kept}, "status": {**status, "conditions": conditions}}
        before = ready[0] if ready else None
        field, edit = "status.conditions[Ready]", _replace_node(name, fixed)
        yield Change("ready", f"node/{name}", field, before, "True", f"node {name} ready again", edit), fixed


def _replace_node(name: str, fixed: JsonObject) -> Edit:
    def edit(state: ClusterState, pod: JsonObject) -> tuple[ClusterState, JsonObject]:
        nodes = [fixed if node["metadata"]["name"] == name else node for node in state.nodes]
        return replace(state, nodes=nodes), pod

    return edit


def paired_node_fixes(
    state: ClusterState, simulation: SchedulingSimulation, pod: JsonObject
) -> Iterator[tuple[Change, Change]]:
    """Two changes, in the order in which they are made: of a pod and of a node that takes none, or two of the node."""
    fixed = ((obj, change, after) for obj in state.nodes for change, after in _fixes_for_node(obj))
    for obj, change, after in islice(fixed, _MAX_NODE_FIXES):
        record = simulation.cache.model.read_node(after)
        for second, last in _fixes_for_node(after):
            if not isinstance(
                evaluate(simulation.policy, simulation.request(pod), _with_current_usage(simulation, last)), str
            ):
                yield change, second
        with simulation.cache.transaction():
            simulation.cache.restrict_node(obj["metadata"]["name"], record.barred, record.taints)
            for first in pod_changes(simulation, pod):
                yield first, change


# pods in the way


def removals(simulation: SchedulingSimulation, pod: JsonObject) -> Iterator[Change]:
    """Pods without which the pod fits: those of the lowest priority first, of these the smallest."""
    candidates = sorted(_blocking_pods(simulation, pod), key=lambda item: item[0])
    for _, bound_pod in candidates[:MAX_REMOVALS]:
        with simulation.cache.transaction():
            simulation.remove(bound_pod)
            reachable = simulation.can_run(pod)
        if reachable:
            yield _removal(bound_pod.obj)


def _blocking_pods(
    simulation: SchedulingSimulation, pod: JsonObject
) -> Iterator[tuple[tuple[int, float, str], BoundPod]]:
    """Pods on nodes that would do but for what is on them; who holds too little of what is lacking is left out."""
    request = simulation.request(pod)
    for name, bound_pods in simulation.existing_pods.items():
        node = simulation.table.nodes[name]
        if static_reason(simulation.policy, request, node):
            continue
        lacks = [(check.resource_index, check.minimum - node.free[check.resource_index]) for check in request.checks]
        for bound_pod in bound_pods:
            amounts = bound_pod.entry.spec.request.amounts
            if all(amounts[place] >= lack for place, lack in lacks if lack > 0):
                taken = zip(amounts, node.capacity, strict=True)
                size = sum(amount / capacity for amount, capacity in taken if capacity > 0)
                yield (bound_pod.obj["spec"].get("priority") or 0, size, namespaced_name(bound_pod.obj)), bound_pod


def _removal(victim: JsonObject) -> Change:
    name, owner = namespaced_name(victim), get_controller_ref(victim)
    node = victim["spec"]["nodeName"]
    whose = f" ({owner.get('kind')} {owner.get('name')} one smaller)" if owner is not None else ""

    def edit(state: ClusterState, pod: JsonObject) -> tuple[ClusterState, JsonObject]:
        kept = [one for one in state.pods if one is not victim]
        return replace(state, pods=kept, replaced=[*state.replaced, victim]), pod

    text = f"without pod {name} on {node}{whose}"
    return Change("delete", f"pod/{name}", "", victim["metadata"]["name"], None, text, edit)


# one more board


def node_additions(state: ClusterState, simulation: SchedulingSimulation, pod: JsonObject) -> Iterator[Change]:
    """The kinds of board on which the pod would fit alone, smallest first; by Kestrel's rules ordinary nodes too."""
    from kube32_sim.kubelet.node_object import build_node
    from kube32_sim.kubelet.node_types import load_board_types, load_machine_types

    models_boards = PROFILES[simulation.framework.plugins.name].models_boards
    kinds = {**load_board_types(), **({} if models_boards else load_machine_types())}
    for node_type in sorted(kinds.values(), key=lambda one: _size(one.allocatable())):
        name = _unused(f"{node_type.name}-new", simulation.table.nodes)
        node = build_node(name, node_type, node_type.allocatable(), 0.0)
        for zone in _zones(state):
            added = _in_zone(node, zone)
            fits = not isinstance(
                evaluate(simulation.policy, simulation.request(pod), simulation.cache.model.read_node(added)), str
            )
            if fits and not (
                models_boards and KubeletAdmission.from_state(ClusterState([added], ())).rejection(pod, name)
            ):
                yield _node_addition(added, node_type.name, zone)


def _size(amounts: dict[str, int]) -> tuple[int, ...]:
    return tuple(amounts.get(name, 0) for name in ("memory", "esp32.io/psram", "cpu", "esp32.io/gpio"))


def _unused(name: str, taken: Iterable[str]) -> str:
    names, number = set(taken), 1
    while (unused := name if number == 1 else f"{name}-{number}") in names:
        number += 1
    return unused


def _zones(state: ClusterState) -> list[str]:
    """Where a node can be put: in no zone, where there are none."""
    labels = (node["metadata"].get("labels") or {} for node in state.nodes)
    return sorted({each[ZONE_LABEL] for each in labels if ZONE_LABEL in each})[:_ZONES] or [""]


def _in_zone(node: JsonObject, zone: str) -> JsonObject:
    labels = {**node["metadata"]["labels"], **({ZONE_LABEL: zone} if zone else {})}
    return {**node, "metadata": {**node["metadata"], "labels": labels}}


def _node_addition(node: JsonObject, kind: str, zone: str) -> Change:
    def edit(state: ClusterState, pod: JsonObject) -> tuple[ClusterState, JsonObject]:
        return replace(state, nodes=[*state.nodes, node]), pod

    what = "board" if "esp32.io/board" in node["metadata"]["labels"] else "node"
    text = f"one more {kind} {what}" + (f" in zone {zone}" if zone else "")
    return Change("board", f"node/{node['metadata']['name']}", "", None, kind, text, edit)
