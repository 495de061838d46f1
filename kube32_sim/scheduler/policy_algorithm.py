"""Schedule pods with the Kestrel library. The `kube32` and `kestrel` algorithms differ in the policy that they give it.

The filters and scores are in `kube32_sim.kestrel.filters`, and the policies in `kube32_sim.kestrel.policies`.
"""

from collections import Counter
from collections.abc import Collection
from typing import NamedTuple

from kube32_sim.kestrel.affinity import AffinityFilter, build_affinity_filter
from kube32_sim.kestrel.filters import evaluate_node, format_fit_error, passes_static_filters
from kube32_sim.kestrel.models import Node, PodSpec, Request
from kube32_sim.scheduler.interface import Decision, SchedulingAlgorithm


class _Failure(NamedTuple):
    """The decision for a pod that did not fit, and the position of the cache at that time."""

    position: int
    spec: PodSpec
    decision: Decision


class PolicyAlgorithm(SchedulingAlgorithm):
    """An algorithm that applies the Kestrel policy in `model.policy`."""

    def __init__(self) -> None:
        super().__init__()
        self._last_failure: _Failure | None = None

    def decide(self, spec: PodSpec, nominated: Node | None = None) -> Decision:
        cache = self.cache
        last = self._last_failure
        if nominated is None and last and last.position == cache.position and last.spec == spec:
            return last.decision  # The next replica of a workload fails for the same reasons.
        decision = self._compute_decision(spec, nominated)
        # A rollback reuses `position` values, which would make an entry from a transaction stale.
        if decision.node is None and not cache.in_transaction:
            self._last_failure = _Failure(cache.position, spec, decision)
        return decision

    def _compute_decision(self, spec: PodSpec, nominated: Node | None) -> Decision:
        if nominated is not None and not self.run_filters(spec, (nominated,)):
            return Decision(nominated.name)
        if best := self.select_node(spec):
            score, node = best
            return Decision(node.name, score=score, spec=spec)
        message = format_fit_error(self.count_rejections(spec), len(self.cache.table.nodes))
        node_name, victims = self.find_preemption(spec, nominated) or ("", ())
        return Decision(None, message, nominated=node_name, victims=victims, spec=spec)

    def build_request(self, spec: PodSpec) -> Request:
        """Return what the filters check for a pod, given the present state of the nodes."""
        return spec.request

    def select_node(self, spec: PodSpec) -> tuple[int, Node] | None:
        return self.cache.picker.choose(self.build_request(spec), self.build_affinity_filter(spec))

    def get_runner_up(self) -> tuple[int, str] | None:
        return self.cache.picker.get_runner_up()

    def list_nodes_with_score(self, spec: PodSpec, score: int) -> list[str]:
        return self.cache.picker.list_nodes_with_score(
            self.build_request(spec), score, self.build_affinity_filter(spec)
        )

    def count_rejections(self, spec: PodSpec) -> Counter[str]:
        return self.cache.picker.count_rejections(self.build_request(spec), self.build_affinity_filter(spec))

    def run_filters(self, spec: PodSpec, nodes: Collection[Node]) -> dict[str, str]:
        _, rejected = self.evaluate(spec, nodes)
        return rejected

    def evaluate(self, spec: PodSpec, nodes: Collection[Node]) -> tuple[dict[str, int], dict[str, str]]:
        affinity = self.build_affinity_filter(spec)
        request = self.build_request(spec)
        scores: dict[str, int] = {}
        rejected: dict[str, str] = {}
        for node in nodes:
            result = evaluate_node(self.model.policy, request, node)
            if isinstance(result, str):
                rejected[node.name] = result
            elif affinity is not None and (reason := affinity.find_rejection_reason(node)):
                rejected[node.name] = reason
            else:
                scores[node.name] = result
        return scores, rejected

    def list_shortages(self, spec: PodSpec) -> dict[str, list[str]]:
        shortages = {}
        for node in self.cache.table.nodes.values():
            lacking = [
                self.model.policy.fitted[index] for index, least, _ in spec.request.checks if node.free[index] < least
            ]
            if lacking and passes_static_filters(self.model.policy, spec.request, node):
                shortages[node.name] = lacking
        return shortages

    def build_affinity_filter(self, spec: PodSpec) -> AffinityFilter | None:
        """Return the inter-pod constraints that currently apply to a pod, or None if there are none."""
        if not self.model.policy.affinity:
            return None
        return build_affinity_filter(self.cache.bindings.affinity.get_info(spec))
