"""Filter and score nodes by their free resources."""

from __future__ import annotations

from collections.abc import Collection

from kube32_sim.kestrel.filters import compute_free_percentages
from kube32_sim.kestrel.models import Node
from kube32_sim.kestrel.score import compute_mean
from kube32_sim.scheduler.framework import CycleState


class NodeResourcesFit:
    """Filter that rejects nodes with too little of one of the given resources."""

    def __init__(self, *resources: str) -> None:
        self._resources = resources

    def __call__(self, state: CycleState, nodes: Collection[Node]) -> dict[str, str]:
        return {
            node.name: reason
            for index, required, reason in reversed(state.spec.request.checks)  # The first failing check wins.
            if state.cache.model.resources[index] in self._resources
            for node in nodes
            if required > node.free[index]
        }


def score_least_allocated(state: CycleState, nodes: Collection[Node]) -> dict[str, int]:
    """Score by the mean percentage of the two scored resources that would remain free."""
    policy, request = state.cache.model.policy, state.spec.request
    return {node.name: compute_mean(*compute_free_percentages(policy, request, node)) for node in nodes}
