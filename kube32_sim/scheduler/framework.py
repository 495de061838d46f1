"""Run filter, score and post-filter plugins against the scheduler cache.

Live scheduling, preview and capacity planning all get their decisions here. The framework never binds a pod.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from importlib import import_module

from kube32_sim.apimachinery.util.causes import Placement
from kube32_sim.kestrel.affinity import AffinityFilter, build_affinity_filter
from kube32_sim.kestrel.filters import format_fit_error
from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.scheduler.cache import PodInfo, ResourceModel, SchedulerCache

BOUND_BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"
SELECTED_NODE = "volume.kubernetes.io/selected-node"
"""Annotation that requests a volume for a claim on the given node."""


@dataclass(slots=True)
class CycleState:
    """Plugin input for one pod, valid until the cache changes. `affinity` holds the inter-pod constraints, if any."""

    cache: SchedulerCache
    spec: PodSpec
    affinity: AffinityFilter | None


Nomination = tuple[str, tuple[str, ...]]
"""A node name, and the keys of the pods to evict from that node, in eviction order."""
PreFilterPlugin = Callable[[SchedulerCache, PodInfo], str]
"""Returns the reason to reject a pod on every node, or ""."""
FilterPlugin = Callable[[CycleState, Collection[Node]], Mapping[str, str]]
"""Returns a reason for each rejected node. Receives only the nodes that passed the earlier filters."""
ScorePlugin = Callable[[CycleState, Collection[Node]], Mapping[str, int]]
"""Returns a normalized score for each feasible node."""
PostFilterPlugin = Callable[[PodSpec, Node | None], Nomination | None]
"""Returns a node and the pods to evict from it so that an unschedulable pod fits, or None.

The arguments are the pod's spec and the node that it is already nominated to, if any.
"""


@dataclass(frozen=True, slots=True)
class PluginSet:
    """A scheduler configuration.

    Attributes:
        scores: Score plugins with their weights.
        reclaims_pods: Unbind the pods of missing nodes, and discard a pod's earlier conditions when binding it.
        post_filters: Functions that create the post-filter plugins. Each is called once per `Framework`.
        vectorized: Select nodes with Kestrel's vectorized, incremental evaluator. Set this only if the filters and
            scores are exactly equivalent to `model.policy`. Per-node results always come from the plugins.
        framework: Optional subclass of `Framework` that runs its own plugins instead of `filters` and `scores`.
        event_driven: Bind pods after their creation, and retry them when the cluster changes instead of periodically.
    """

    name: str
    model: ResourceModel
    filters: tuple[FilterPlugin, ...]
    scores: tuple[tuple[ScorePlugin, int], ...]
    reclaims_pods: bool = False
    pre_filters: tuple[PreFilterPlugin, ...] = ()
    post_filters: tuple[Callable[[Framework], PostFilterPlugin], ...] = ()
    vectorized: bool = False
    framework: type[Framework] | None = None
    event_driven: bool = False

    def create_framework(self) -> Framework:
        """Create a framework with an empty cache."""
        return (self.framework or Framework)(self)


def load_plugin_set(name: str) -> PluginSet:
    """Import the plugin set for a validated `--scheduler-profile` value."""
    plugins: PluginSet = import_module(f"kube32_sim.scheduler.{name}").PLUGINS
    return plugins


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of a scheduling cycle.

    Attributes:
        node: The selected node, or None if the pod is unschedulable for the reason in `message`.
        score: The selected node's score. None if no nodes were scored, as when a pod takes its nominated node.
        nominated: A node that will fit the pod after preemption.
        victims: Keys of the pods to evict, in order.
        displaced: Keys of the pending pods that lose their nomination.
        volumes: The pod's unbound claims, each with the volume to reserve for it, or "" to provision one.
    """

    node: str | None
    message: str = ""
    score: int | None = None
    nominated: str = ""
    victims: tuple[str, ...] = ()
    displaced: tuple[str, ...] = ()
    volumes: tuple[tuple[str, str], ...] = ()


class Framework:
    """A plugin set and the cache that it evaluates."""

    def __init__(self, plugins: PluginSet) -> None:
        self.plugins = plugins
        self.cache = SchedulerCache(plugins.model)
        self._post_filters = [create(self) for create in plugins.post_filters]
        self._last_failure: tuple[int, PodSpec, Decision] | None = None

    def schedule(self, pod: PodInfo) -> Decision:
        """Run a full scheduling cycle for a pod, and return the decision.

        Resources that are already reserved for this pod on its nominated node count as free.
        """
        if reason := self._run_pre_filters(pod):
            return Decision(None, reason)
        reservation = self.cache.get_assigned_pod(pod.key)
        if reservation is None:
            return self.decide(pod.requirements.spec)
        nominated = reservation.node
        with self.cache.transaction():
            self.cache.forget(reservation)
            return self.decide(pod.requirements.spec, nominated)

    def explain(self, pod: PodInfo, nodes: Collection[Node]) -> dict[str, str]:
        """Return each node's reason for rejecting the pod, or "" if it fits."""
        if reason := self._run_pre_filters(pod):
            return {node.name: reason for node in nodes}
        with self.cache.transaction():
            if reservation := self.cache.get_assigned_pod(pod.key):
                self.cache.forget(reservation)
            rejected = self.run_filters(pod.requirements.spec, nodes)
        return {node.name: rejected.get(node.name, "") for node in nodes}

    def decide(self, spec: PodSpec, nominated: Node | None = None) -> Decision:
        """Select a node, preferring the nominated one, and run the post-filters if none fits."""
        cache, last = self.cache, self._last_failure
        if nominated is not None:
            if not self.run_filters(spec, (nominated,)):
                return Decision(nominated.name)
        elif last is not None and last[:2] == (cache.position, spec):  # Reuse for the next replica.
            return last[2]
        if best := self.select_node(spec):
            return Decision(best[1].name, score=best[0])
        message = format_fit_error(self.count_rejections(spec), len(cache.table.nodes))
        node, victims = self.run_post_filters(spec, nominated) or ("", ())
        decision = Decision(None, message, nominated=node, victims=victims)
        if not cache.in_transaction:  # A rollback reuses `position` values, which would make this entry stale.
            self._last_failure = cache.position, spec, decision
        return decision

    def build_affinity_filter(self, spec: PodSpec) -> AffinityFilter | None:
        """Return the inter-pod constraints that currently apply to a pod.

        Return None if there are none, or if the scheduling policy does not use Kestrel's affinity index.
        """
        if not self.plugins.model.policy.affinity:
            return None
        return build_affinity_filter(self.cache.bindings.affinity.get_info(spec))

    def _run_pre_filters(self, pod: PodInfo) -> str:
        for plugin in self.plugins.pre_filters:
            if reason := plugin(self.cache, pod):
                return reason
        return ""

    def run_filters(self, spec: PodSpec, nodes: Collection[Node]) -> dict[str, str]:
        """Return the reason of the first failing filter for each rejected node."""
        state, rejected = CycleState(self.cache, spec, self.build_affinity_filter(spec)), dict[str, str]()
        for plugin in self.plugins.filters:
            if reasons := plugin(state, nodes):
                rejected.update(reasons)
                nodes = [node for node in nodes if node.name not in reasons]
        return rejected

    def evaluate(self, spec: PodSpec, nodes: Collection[Node]) -> tuple[dict[str, int], dict[str, str]]:
        """Return the total scores of the feasible nodes and the reasons of the rejected nodes."""
        state, rejected = CycleState(self.cache, spec, self.build_affinity_filter(spec)), self.run_filters(spec, nodes)
        feasible = [node for node in nodes if node.name not in rejected]
        totals = {node.name: 0 for node in feasible}
        for plugin, weight in self.plugins.scores:
            for name, score in plugin(state, feasible).items():
                totals[name] += weight * score
        return totals, rejected

    def compute_plugin_scores(self, spec: PodSpec) -> dict[str, dict[str, int]]:
        """Return the weighted scores by plugin name and feasible node. The base implementation returns `{}`."""
        return {}

    def run_post_filters(self, spec: PodSpec, nominated: Node | None = None) -> Nomination | None:
        """Return the node and victims chosen by the first post-filter plugin that succeeds, or None."""
        return next(filter(None, (plugin(spec, nominated) for plugin in self._post_filters)), None)

    def select_node(self, spec: PodSpec) -> tuple[int, Node] | None:
        """Return the highest score and its node, or None if no node is feasible. Ties are broken by name."""
        if self.plugins.vectorized:
            return self.cache.picker.choose(spec.request, self.build_affinity_filter(spec))
        scores, _ = self.evaluate(spec, self.cache.table.nodes.values())
        best = min(scores, key=lambda name: (-scores[name], name), default=None)
        return None if best is None else (scores[best], self.cache.table.nodes[best])

    def count_rejections(self, spec: PodSpec) -> Counter[str]:
        """Count the rejected nodes by reason."""
        if self.plugins.vectorized:
            return self.cache.picker.count_rejections(spec.request, self.build_affinity_filter(spec))
        return Counter(self.run_filters(spec, self.cache.table.nodes.values()).values())

    def list_nodes_with_score(self, spec: PodSpec, score: int) -> list[str]:
        """Return the sorted names of the feasible nodes that have this score."""
        if self.plugins.vectorized:
            return self.cache.picker.list_nodes_with_score(spec.request, score, self.build_affinity_filter(spec))
        scores, _ = self.evaluate(spec, self.cache.table.nodes.values())
        return sorted(name for name in scores if scores[name] == score)

    def get_runner_up(self) -> tuple[int, str] | None:
        """Return the second-best score and node of the last selection, or None if only one node was feasible."""
        return self.cache.picker.get_runner_up()

    def describe(self, decision: Decision) -> Placement:
        """Convert the most recent decision into the record that `why` reports."""
        runner_up = None if decision.score is None else self.get_runner_up()
        return Placement(decision.node or "", decision.score, runner_up, decision.message)
