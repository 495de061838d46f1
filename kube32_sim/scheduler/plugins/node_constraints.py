"""Filters on node readiness, name, labels and taints."""

from __future__ import annotations

from collections.abc import Collection

from kube32_sim.kestrel.filters import (
    REASON_NODE_NAME,
    REASON_NODE_SELECTOR,
    REASON_TAINT,
    find_untolerated_taint,
    selector_matches,
)
from kube32_sim.kestrel.models import Node
from kube32_sim.scheduler.framework import CycleState


def filter_unschedulable(state: CycleState, nodes: Collection[Node]) -> dict[str, str]:
    """Reject nodes that accept no pods, such as cordoned or unready boards."""
    return {node.name: node.unschedulable_reason for node in nodes if node.unschedulable_reason}


def filter_node_name(state: CycleState, nodes: Collection[Node]) -> dict[str, str]:
    """Reject every node except the one that the pod requires by name, if it names one."""
    name = state.spec.request.node_name
    return {node.name: REASON_NODE_NAME for node in nodes if node.name != name} if name else {}


def filter_node_selector(state: CycleState, nodes: Collection[Node]) -> dict[str, str]:
    """Reject nodes that do not match `spec.nodeSelector`."""
    selector = state.spec.request.selector
    if not selector:
        return {}
    return {node.name: REASON_NODE_SELECTOR for node in nodes if not selector_matches(selector, node.labels)}


def filter_taints(state: CycleState, nodes: Collection[Node]) -> dict[str, str]:
    """Reject nodes with a taint that the pod does not tolerate."""
    tolerations = state.spec.request.tolerations
    return {
        node.name: REASON_TAINT for node in nodes if node.taints and find_untolerated_taint(node.taints, tolerations)
    }
