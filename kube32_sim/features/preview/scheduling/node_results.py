"""Describe the filter result and score of each node for a pod."""

from collections.abc import Collection, Hashable

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.results import NodeResult, limit_results, select_best_nodes
from kube32_sim.features.why.amounts import format_quantity
from kube32_sim.kestrel.filters import (
    REASON_NODE_SELECTOR,
    REASON_TAINT,
    compute_free_percentages,
    find_static_rejection_reason,
    find_untolerated_taint,
)
from kube32_sim.kestrel.models import Node, PodSpec, Request
from kube32_sim.scheduler.cache import ResourceModel, needs_scheduling
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.plugin_algorithm import PluginAlgorithm
from kube32_sim.scheduler.policy_algorithm import PolicyAlgorithm


class NodeEvaluator:
    """Evaluator that computes each node's filter result and score for a pod.

    Results are reused for identical nodes and for consecutive pods with identical requests.
    """

    def __init__(self, algorithm: SchedulingAlgorithm) -> None:
        self._algorithm = algorithm
        self._model = algorithm.model
        self._scored = [self._model.resources[index] for index in self._model.policy.scored_indexes]
        self._request: Request | None = None
        self._position = 0
        self._results: dict[str, NodeResult] = {}

    def evaluate(self, spec: PodSpec, selected: str = "", limit: int = 0) -> tuple[NodeResult, ...]:
        """Return the results of all nodes, sorted by name, or those that `limit_results` keeps."""
        algorithm = self._algorithm
        table = self._algorithm.cache.table
        request = spec.request
        # Results can be reused only if each depends on its own node alone, which pod affinity and `nodeName` rule out.
        reusable = (
            isinstance(algorithm, PolicyAlgorithm)
            and algorithm.build_affinity_filter(spec) is None
            and not request.node_name
        )
        changed = table.list_changed_since(self._position) if reusable and request == self._request else None
        if changed is None:
            changed = sorted(table.nodes)
            self._results = dict.fromkeys(changed, NodeResult(""))
        groups: dict[Hashable, list[Node]] = {}
        for name in changed:
            node = table.nodes[name]
            labels = tuple(node.labels.get(key) for key, _ in request.selector) if request.selector else ()
            reason = find_static_rejection_reason(self._model.policy, request, node)
            key = (reason, node.capacity, node.allocatable, node.free, node.taints, labels) if reusable else name
            groups.setdefault(key, []).append(node)
        scores, rejected = algorithm.evaluate(spec, [group[0] for group in groups.values()])
        for group in groups.values():
            node = group[0]
            reason = rejected.get(node.name, "")
            score = scores.get(node.name)
            detail = self._describe_rejection(reason, request, node) if reason else ""
            free = () if reason else self._compute_percentages(request, node)
            for node in group:
                self._results[node.name] = NodeResult(node.name, reason, score, free, detail)
        self._request = request if reusable else None
        self._position = table.position
        return limit_results(tuple(self._results.values()), selected, limit)

    def _compute_percentages(self, request: Request, node: Node) -> tuple[tuple[str, int], ...]:
        first, second = compute_free_percentages(self._model.policy, request, node)
        return (self._scored[0], first), (self._scored[1], second)

    def _describe_rejection(self, reason: str, request: Request, node: Node) -> str:
        """Name the taint, the labels or all insufficient resources behind a rejection."""
        if reason == REASON_TAINT:
            taint = find_untolerated_taint(node.taints, request.tolerations)
            return f"{taint.key}={taint.value}:{taint.effect}" if taint is not None else ""
        if reason == REASON_NODE_SELECTOR:
            return ", ".join(f"{key}={value}" for key, value in request.selector if node.labels.get(key) != value)
        shortages: dict[str, str] = {}
        for index, required, message in request.checks:
            if required > node.free[index]:
                amounts = (required, node.free[index], node.capacity[index])
                requested, free, capacity = (
                    format_quantity(self._model.policy.fitted[index], value) for value in amounts
                )
                verb = "requested" if index < len(self._model.resources) else "needed"
                text = f"{requested} {verb}, {free} free of {capacity}"
                shortages.setdefault(message, text if message == reason else f"{message}: {text}")
        return "; ".join(shortages.values())


class PluginEvaluator(NodeEvaluator):
    """A `NodeEvaluator` for an algorithm with plugins that also reports each scheduler plugin's score."""

    _algorithm: PluginAlgorithm

    def evaluate(self, spec: PodSpec, selected: str = "", limit: int = 0) -> tuple[NodeResult, ...]:
        nodes = self._algorithm.cache.table.nodes
        rejected = self._algorithm.run_filters(spec, nodes.values())
        scores = self._algorithm.compute_plugin_scores(spec)
        totals = {name: sum(by_node[name] for by_node in scores.values()) for name in nodes if not rejected.get(name)}
        shortages = self._algorithm.list_shortages(spec) if rejected else {}
        results = []
        for name in select_best_nodes(nodes, totals, selected, limit) if 0 < limit < len(nodes) else sorted(nodes):
            node = nodes[name]
            if reason := rejected.get(name):
                detail = self._describe_filter(reason, shortages.get(name, ()), spec.request, node)
                results.append(NodeResult(name, reason, detail=detail))
                continue
            plugins = {plugin: by_node[name] for plugin, by_node in scores.items()}
            free = self._compute_percentages(spec.request, node)
            results.append(NodeResult(name, "", totals[name], free, plugins=tuple(plugins.items())))
        return tuple(results)

    def _describe_filter(self, reason: str, shortages: Collection[str], request: Request, node: Node) -> str:
        if reason in (REASON_TAINT, REASON_NODE_SELECTOR):
            return self._describe_rejection(reason, request, node)
        return "; ".join(
            "{} {} requested, {} free of {}".format(resource, *(format_quantity(resource, value) for value in amounts))
            for resource, *amounts in zip(self._model.resources, request.amounts, node.free, node.capacity, strict=True)
            if resource in shortages
        )


def get_skip_reason(pod: JsonObject, model: ResourceModel) -> str:
    """Return the reason why the scheduler would skip a pod, or "" if it would schedule the pod."""
    if needs_scheduling(pod, model.schedules_all_pods, model.scheduler_names):
        return ""
    spec = pod["spec"]
    if spec.get("nodeName"):
        return "spec.nodeName is set: the pod bypasses the scheduler"
    if spec.get("schedulingGates"):
        return "Scheduling is blocked due to non-empty scheduling gates"
    return f"the pod uses scheduler {spec.get('schedulerName', '')!r} (spec.schedulerName)"
