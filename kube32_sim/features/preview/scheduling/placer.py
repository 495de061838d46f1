"""Schedule standalone pods in order on a scheduler cache, and describe each decision."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import pluralize
from kube32_sim.features.preview.results import CandidatePod, NodeResult, Placement, Victim, limit_results
from kube32_sim.features.preview.scheduling.dry_run import BoundPod, DryRunScheduler
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kestrel.bindings import Pod, get_reschedule_sort_key
from kube32_sim.kestrel.filters import (
    REASON_NODE_SELECTOR,
    REASON_TAINT,
    compute_free_percentages,
    find_untolerated_taint,
)
from kube32_sim.kestrel.models import Node, PodSpec, Request
from kube32_sim.scheduler.cache import ResourceModel, needs_scheduling
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.objects import Translator
from kube32_sim.scheduler.kestrel.translation.resources import NANOS_PER_UNIT
from kube32_sim.scheduler.kube32.model import PSRAM
from kube32_sim.scheduler.policy_algorithm import PolicyAlgorithm

MAX_NODE_RESULTS = 250_000  # per response; one result takes a few hundred bytes as JSON and ten times that in memory


class PodPlacer:
    """Scheduler for previewed pods. Each placed pod uses up resources in the simulation for later pods."""

    def __init__(self, scheduler: DryRunScheduler) -> None:
        self.profile = scheduler.algorithm.name
        self.warnings = scheduler.warnings
        self.rejected = 0  # pods that their kubelet would not start
        self.scheduler = scheduler
        self._algorithm = scheduler.algorithm
        self._cache = scheduler.cache
        self._evaluator = (PluginEvaluator if scheduler.is_upstream else NodeEvaluator)(self._algorithm)
        self._placed: list[Pod] = []
        self._names: dict[Pod, str] = {}
        self._objects: dict[Pod, JsonObject] = {}
        self._used_names: set[str] = set()
        self._preemptors: dict[Pod, str] = {}
        # Existing pods matter only as potential victims.
        self._existing = {pod.entry: pod for pod in scheduler.list_existing()} if scheduler.policy.preemption else {}
        for entry, pod in self._existing.items():
            self._used_names.add(self._register(entry, pod.obj))

    def place(self, pod: CandidatePod, *, details: bool) -> Placement:
        """Place one pod. With `details`, include every node's result from before the placement."""
        spec = self.scheduler.get_spec(pod.obj)
        entry = self._cache.new_pod(spec)
        self._placed.append(entry)
        name = self._register(entry, pod.obj)
        if skipped := get_skip_reason(pod.obj, self._cache.model):
            node = pod.obj["spec"].get("nodeName", "")
            if node and node not in self._cache.table.nodes:
                return Placement(pod, "", None, f"spec.nodeName refers to unknown node {node}")
            return Placement(pod, node, None, skipped, note=self._bind(pod, entry, node) if node else "")
        results = self._evaluator.evaluate(spec) if details else ()
        decision = self._algorithm.decide(spec)
        node = decision.node or decision.nominated
        if not node:
            return Placement(pod, "", None, decision.message, node_results=results)
        if decision.score is None:
            tied = []
        elif details:
            tied = [result.node for result in results if result.score == decision.score]
        else:
            tied = self._algorithm.list_nodes_with_score(spec, decision.score)
        evicted = [self._cache.bindings.get_pods_on_node(node)[key] for key in decision.victims]
        for victim in evicted:
            self._cache.forget(victim)
            self.scheduler.admission.remove(self._objects[victim], node)
        note = self._bind(pod, entry, node)
        for victim in sorted(evicted, key=get_reschedule_sort_key):
            if self._is_recreated(victim) and (selected := self._algorithm.select_node(victim.spec)):
                self._cache.assume(victim, selected[1].name)
        victims = tuple(self._record_victim(victim, name) for victim in evicted)
        self._warn_about_pod_limits({node, *(victim.node for victim in victims)})
        message = f"Successfully assigned {name} to {node}"
        if victims and self.scheduler.is_upstream:
            message = decision.message
        elif victims:
            message += f" after evicting {pluralize(len(victims), 'pod')}"
        score = decision.score
        return Placement(pod, node, score, message, tuple(tied) if len(tied) > 1 else (), victims, results, note)

    def _is_recreated(self, victim: Pod) -> bool:
        """Return whether a victim needs a new node. Kestrel requeues victims, whereas kube-scheduler deletes them."""
        return not self.scheduler.is_upstream or get_controller_ref(self._objects[victim]) is not None

    def finalize(self, placements: Sequence[Placement]) -> Sequence[Placement]:
        """Return the placements, updated for the pods that a later pod preempted.

        `placements` must contain the result of every `place` call, in order.
        """
        return [self._finalize(placement, pod) for placement, pod in zip(placements, self._placed, strict=True)]

    def _finalize(self, placement: Placement, pod: Pod) -> Placement:
        preemptor = self._preemptors.get(pod)
        if preemptor is None:
            return placement
        node = pod.node.name if pod.node is not None else ""
        note = f"evicted from {placement.node} for {preemptor}" + (
            "" if node or not self._is_recreated(pod) else ", now pending"
        )
        message = f"Preempted by {preemptor} on node {placement.node}"
        if node:
            message = f"Successfully assigned {format_namespaced_name(placement.pod.obj)} to {node}"
        return replace(placement, node=node, score=None, message=message, tied=(), note=note)

    def _register(self, entry: Pod, obj: JsonObject) -> str:
        self._objects[entry] = obj
        name = self._names[entry] = format_namespaced_name(obj)
        if name in self._used_names and self.scheduler.policy.preemption:  # Victims are reported by name.
            self._warn(f"multiple pods are named {name}; all of them are counted")
        return name

    def _bind(self, pod: CandidatePod, entry: Pod, node: str) -> str:
        """Bind a pod to a node in the simulation. Return the kubelet's rejection message, or "" if admitted."""
        self._used_names.add(self._names[entry])
        self._cache.assume(entry, node)
        rejection = self.scheduler.admission.admit(pod.obj, node)
        self.rejected += bool(rejection)
        return rejection

    def _warn(self, text: str) -> None:
        if text not in self.warnings:
            self.warnings = (*self.warnings, text)

    def _record_victim(self, pod: Pod, preemptor: str) -> Victim:
        self._preemptors[pod] = preemptor
        if pod in self._existing and not self.scheduler.is_upstream:
            self._warn("pods would be preempted, and Kestrel ignores PodDisruptionBudgets")
            for constraint in self._find_ignored_constraints(self._existing[pod]):
                self._warn(f"pod {self._names[pod]} is evicted, and rescheduling it ignores {constraint}")
        return Victim(
            self._names[pod],
            pod.spec.priority,
            pod.node.name if pod.node is not None else "",
            not self._is_recreated(pod),
        )

    def _find_ignored_constraints(self, victim: BoundPod) -> Iterator[str]:
        yield from map(str, victim.ignored)
        for other in self._existing.values() if victim.entry.node is not None else ():
            for term in other.unsupported_terms:
                if other is not victim and other.entry.node is not None and term.may_select(victim.obj):
                    yield f"{term.problems[0].field} of pod {format_namespaced_name(other.obj)}"

    def _warn_about_pod_limits(self, nodes: Iterable[str]) -> None:
        for name in sorted(nodes):
            limit = self.scheduler.pod_limits.get(name)
            if limit is not None and len(self._cache.bindings.get_pods_on_node(name)) > limit:
                self._warn(f"node {name} would exceed its pod limit of {limit}, which Kestrel does not enforce")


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

    def evaluate(self, spec: PodSpec) -> tuple[NodeResult, ...]:
        """Return the results of all nodes, sorted by name."""
        algorithm = self._algorithm
        table = self._algorithm.cache.table
        request = spec.request
        # Reuse requires that a node's result depends on no other node.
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
            key = (
                (node.unschedulable_reason, node.capacity, node.allocatable, node.free, node.taints, labels)
                if reusable
                else name
            )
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
        return tuple(self._results.values())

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
        shortages = []
        for index, required, message in request.checks:
            if required > node.free[index]:
                amounts = (required, node.free[index], node.capacity[index])
                requested, free, capacity = (_format_amount(self._model.resources[index], value) for value in amounts)
                text = f"{requested} requested, {free} free of {capacity}"
                shortages.append(text if message == reason else f"{message}: {text}")
        return "; ".join(shortages)


class PluginEvaluator(NodeEvaluator):
    """A `NodeEvaluator` for the kubernetes profile that also reports each scheduler plugin's score."""

    def evaluate(self, spec: PodSpec) -> tuple[NodeResult, ...]:
        nodes = self._algorithm.cache.table.nodes
        rejected = self._algorithm.run_filters(spec, nodes.values())
        scores = self._algorithm.compute_plugin_scores(spec)
        results = []
        for name, node in sorted(nodes.items()):
            if reason := rejected.get(name):
                results.append(NodeResult(name, reason, detail=self._describe_rejection(reason, spec.request, node)))
                continue
            plugins = {plugin: by_node[name] for plugin, by_node in scores.items()}
            free = self._compute_percentages(spec.request, node)
            results.append(NodeResult(name, "", sum(plugins.values()), free, plugins=tuple(plugins.items())))
        return tuple(results)

    def _describe_rejection(self, reason: str, request: Request, node: Node) -> str:
        if "taint" in reason or "selector" in reason:
            return super()._describe_rejection(
                REASON_TAINT if "taint" in reason else REASON_NODE_SELECTOR, request, node
            )
        return "; ".join(
            "{} {} requested, {} free of {}".format(resource, *(_format_amount(resource, value) for value in amounts))
            for resource, *amounts in zip(self._model.resources, request.amounts, node.free, node.capacity, strict=True)
            if f"Insufficient {resource}" in reason
        )


@lru_cache(maxsize=4096)
def _format_amount(resource: str, amount: int) -> str:
    suffixes = quantity.BINARY_SI if resource in ("memory", PSRAM) else quantity.DECIMAL_SI
    return quantity.from_nanos(amount * NANOS_PER_UNIT.get(resource, quantity.NANO), suffixes).text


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


def create_placer(
    profile: str, state: ClusterState, candidates: Sequence[CandidatePod] = (), translator: Translator | None = None
) -> PodPlacer:
    """Create a placer on a new simulation. See `create_simulation` for the arguments and errors."""
    return PodPlacer(create_dry_run(state, profile, candidates, translator))


def place_all(
    placer: PodPlacer,
    candidates: Sequence[CandidatePod],
    *,
    details: bool,
    limit: int = 0,
    progress: Callable[[int], object] = int,
) -> list[Placement]:
    """Place pods in order, so that each placement affects the following ones.

    Args:
        limit: Maximum number of node results per pod, or 0 for all.
        progress: Called with 1 after each pod.
    """
    placements = []
    for pod in candidates:
        placements.append(limit_results(placer.place(pod, details=details), limit))
        progress(1)
    return list(placer.finalize(placements))
