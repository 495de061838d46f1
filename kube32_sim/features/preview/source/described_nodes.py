"""Complete the Nodes that have the runs-as annotation, as their kubelets would.

A preview starts a node's kubelet only once a pod is bound to it, and the scheduler needs the node's status before that.
"""

from collections.abc import Mapping
from copy import deepcopy
from dataclasses import replace

from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.patch.merge import apply_merge_patch
from kube32_sim.apimachinery.patch.strategic import apply_strategic_merge_patch
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_runs_as, is_node_ready
from kube32_sim.apis.sim.annotations import get_node_fault
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.decoding import NODE
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kubelet.node_types import NodeType, detect_node_type, get_builtin_node_types
from kube32_sim.kubelet.platforms import select_platform
from kube32_sim.kubelet.takeover.nodes import (
    describe_conflicting_amount,
    forget_previous_type,
    format_unknown_type,
    resolve_node_type,
)
from kube32_sim.options import Firmware, KubeletRules, OptionError


def complete_nodes(state: ClusterState, path: str, firmware: Firmware) -> ClusterState:
    """Return the state of a file with its annotated Nodes completed.

    Raises:
        OptionError: A hand-written Node declares another amount of a resource than its type has.
        PreviewError: A Node names an unknown type.
    """
    node_types = index_node_types(state)
    for node in state.nodes:
        if conflict := describe_conflicting_amount(_undo_default_allocatable(node), node_types, firmware):
            raise OptionError(f"--nodes {path}: {conflict}")
    nodes = [complete_node(node, node_types, firmware, has_pods=bool(state.pods)) for node in state.nodes]
    for node in nodes:
        if get_runs_as(node) is not None and resolve_node_type(node, node_types) is None:
            raise PreviewError(f"{path}: {format_unknown_type(node, node_types)}")
    return replace(state, nodes=nodes)


def _undo_default_allocatable(node: JsonObject) -> JsonObject:
    status = node.get("status") or {}
    is_copy = status.get("allocatable") == status.get("capacity")
    return {**node, "status": {**status, "allocatable": None}} if is_copy else node


def index_node_types(state: ClusterState) -> dict[str, NodeType]:
    """Return the built-in types, those that the state's Nodes define, and those of `--board-file`, by name."""
    known = filter(None, (*map(detect_node_type, state.nodes), *state.board_types))
    return get_builtin_node_types() | {node_type.name: node_type for node_type in known if node_type.definition}


def complete_node(
    node: JsonObject, node_types: Mapping[str, NodeType], firmware: Firmware, *, has_pods: bool = True
) -> JsonObject:
    """Return a new Node with what its kubelet reports when it has no pods.

    The Node gets nothing if it has no valid annotation, is switched off, or is the export of a Node that has run. But
    without `has_pods`, the export of a Ready Node is completed too, because its status counts pods that are missing.
    """
    if get_runs_as(node) is None:
        return node
    node = deepcopy(node)
    forget_previous_type(node)
    node_type = resolve_node_type(node, node_types)
    has_run = "uid" in node["metadata"] and find_condition(node, "Ready") and (has_pods or not is_node_ready(node))
    if node_type is None or has_run or get_node_fault(node).silences_node:
        return node
    platform = select_platform(node_type, KubeletRules(firmware=firmware))
    builder = platform.node_builder
    node = apply_merge_patch(node, builder.build_identity_patch(node))
    free = platform.create_ledger().compute_free()
    node["metadata"]["annotations"] |= builder.build_usage_annotations(free)
    report = {"status": builder.build_full_status_patch(node, free, EPOCH)}
    return apply_strategic_merge_patch(node, report, NODE.schema or "")
