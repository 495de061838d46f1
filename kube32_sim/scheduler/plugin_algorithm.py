"""Schedule pods with the pipeline in `kubernetes/`. The algorithms that do so differ in their records and steps.

The steps evaluate all nodes at once, as NumPy arrays. They are imported when the first pod is scheduled.
"""

from abc import abstractmethod
from collections.abc import Collection
from functools import cached_property
from typing import TYPE_CHECKING

from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.scheduler.interface import Decision, Nomination, SchedulingAlgorithm

if TYPE_CHECKING:
    from kube32_sim.scheduler.kubernetes.evaluator import CycleEvaluator


class PluginAlgorithm(SchedulingAlgorithm):
    """An algorithm that gets its answers from a `CycleEvaluator`."""

    honored_taint_effects = ("NoSchedule", "NoExecute", "PreferNoSchedule")
    has_plugin_filters = True

    @abstractmethod
    def _create_evaluator(self) -> CycleEvaluator:
        """Import the steps, and return an evaluator that runs them on `cache`."""

    @cached_property
    def _evaluator(self) -> CycleEvaluator:
        return self._create_evaluator()

    def decide(self, spec: PodSpec, nominated: Node | None = None) -> Decision:
        return self._evaluator.decide(spec, nominated.name if nominated else "")

    def run_filters(self, spec: PodSpec, nodes: Collection[Node]) -> dict[str, str]:
        return self._evaluator.explain_rejections(spec, [node.name for node in nodes])

    def evaluate(self, spec: PodSpec, nodes: Collection[Node]) -> tuple[dict[str, int], dict[str, str]]:
        rejected = self.run_filters(spec, nodes)
        plugins = self.compute_plugin_scores(spec).values()
        feasible = (node.name for node in nodes if node.name not in rejected)
        return {name: sum(scores[name] for scores in plugins) for name in feasible}, rejected

    def compute_plugin_scores(self, spec: PodSpec) -> dict[str, dict[str, int]]:
        """Return the weighted scores by plugin and feasible node. Plugins that skip the pod are absent."""
        return self._evaluator.compute_plugin_scores(spec)

    def list_shortages(self, spec: PodSpec) -> dict[str, list[str]]:
        return self._evaluator.list_shortages(spec)

    def find_preemption(self, spec: PodSpec, nominated: Node | None = None) -> Nomination | None:
        decision = self.decide(spec, nominated)
        return (decision.nominated, decision.victims) if decision.nominated else None

    def select_node(self, spec: PodSpec) -> tuple[int, Node] | None:
        best = self._evaluator.select_node(spec)
        return None if best is None else (best[0], self.cache.table.nodes[best[1]])

    def list_nodes_with_score(self, spec: PodSpec, score: int) -> list[str]:
        return self._evaluator.list_nodes_with_score(spec, score)

    def get_runner_up(self) -> tuple[int, str] | None:
        return self._evaluator.runner_up
