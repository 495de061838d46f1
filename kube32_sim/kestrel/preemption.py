"""Choose the node and the lower-priority victims for a pod that fits nowhere.

The search is branch and bound: a node is evaluated exactly only if its lower bound beats the best cost so far.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import cache
from heapq import heappop, heappush
from typing import TYPE_CHECKING

from kube32_sim.kestrel.affinity import (
    AffinityFilter,
    PodAffinityInfo,
    build_affinity_filter,
    find_affinity_sensitive_nodes,
    satisfies_affinity,
)
from kube32_sim.kestrel.bindings import Bindings, Pod
from kube32_sim.kestrel.filters import passes_static_filters
from kube32_sim.kestrel.models import Amounts, Node, PreemptionCost, Request
from kube32_sim.kestrel.selection import NodePicker

if TYPE_CHECKING:
    from kube32_sim.kestrel.candidates import CandidateIndex


Candidate = tuple[PreemptionCost, list[Pod]]


class PreemptionEvaluator:
    """Search for the cheapest preemption. It leaves the bindings unchanged."""

    def __init__(self, bindings: Bindings, picker: NodePicker) -> None:
        self._bindings = bindings
        self._picker = picker
        self._policy = bindings.table.policy
        self._candidates: CandidateIndex | None = None

    def find_preemption(self, pod: Pod) -> tuple[Node, list[Pod]] | None:
        """Return the node with the lowest preemption cost and its victims, or None if preemption cannot help."""
        rules = build_affinity_filter(pod.affinity_info) if self._policy.affinity else None
        sensitive = find_affinity_sensitive_nodes(rules) if rules is not None else set()
        conflicts_with = cache(rules.conflicts_with) if rules is not None else lambda other: False
        deferred: list[PreemptionCost] = []
        best: Candidate | None = None
        for bound in self._compute_lower_bounds(pod, rules, sensitive):
            best = self._evaluate_deferred(bound, pod, deferred, best)
            if best is not None and bound >= best[0]:
                break
            if bound.node not in sensitive:
                best = self._pick_cheaper(best, bound.node, self._select_victims_by_requests(pod, bound.node))
                continue
            tightened = self._tighten_bound(pod, conflicts_with, bound)
            if tightened is not None:
                heappush(deferred, tightened)
        best = self._evaluate_deferred(None, pod, deferred, best)
        return None if best is None else (self._bindings.table.nodes[best[0].node], best[1])

    def _evaluate_deferred(
        self, bound: PreemptionCost | None, pod: Pod, deferred: list[PreemptionCost], best: Candidate | None
    ) -> Candidate | None:
        """Pop and evaluate the deferred nodes that could beat `best`, and return the best candidate, if any.

        `deferred` is a heap of lower bounds on cost. If `bound` is given, entries above it stay in the heap.
        """
        while deferred and (bound is None or deferred[0] <= bound) and (best is None or deferred[0] < best[0]):
            node = heappop(deferred).node
            best = self._pick_cheaper(best, node, self._select_victims_with_affinity(pod, node))
        return best

    @staticmethod
    def _pick_cheaper(best: Candidate | None, node: str, victims: list[Pod]) -> Candidate | None:
        if not victims:
            return best
        cost = PreemptionCost(max(victim.spec.priority for victim in victims), len(victims), node)
        return (cost, victims) if best is None or cost < best[0] else best

    def _compute_lower_bounds(
        self, pod: Pod, rules: AffinityFilter | None, sensitive: set[str]
    ) -> Iterable[PreemptionCost]:
        """Return lower bounds on the cost of the candidate nodes, in ascending order."""
        columns = self._picker.get_columns(pod.spec.request)
        if columns is not None and self._candidates is None:
            from kube32_sim.kestrel.candidates import CandidateIndex

            self._candidates = CandidateIndex(self._bindings, columns)
        if columns is not None and self._candidates is not None and self._candidates.supports(pod):
            return self._candidates.iter_lower_bounds(pod, rules, sensitive)
        return self._iter_per_node_bounds(pod, rules, sensitive)

    def _iter_per_node_bounds(
        self, pod: Pod, rules: AffinityFilter | None, sensitive: set[str]
    ) -> Iterable[PreemptionCost]:
        """Yield the cost of evicting only the lowest-priority pod of each candidate node, in ascending order."""
        nodes = self._bindings.table.nodes
        priority = pod.spec.priority
        names = nodes if rules is None else sensitive | {node.name for node in rules.select(nodes.values())}
        candidates = [
            (pods[0].spec.priority, name)
            for name in names
            if (pods := self._bindings.list_pods_in_victim_order(name)) and pods[0].spec.priority < priority
        ]
        for lowest, name in sorted(candidates):
            if passes_static_filters(self._policy, pod.spec.request, nodes[name]):
                self._picker.record_scan_cost(len(self._bindings.get_pods_on_node(name)))
                yield PreemptionCost(lowest, 1, name)

    def _tighten_bound(
        self, pod: Pod, conflicts_with: Callable[[PodAffinityInfo], bool], bound: PreemptionCost
    ) -> PreemptionCost | None:
        """Return a node's lower bound on cost, increased to cover the evictions that anti-affinity requires.

        Return None if affinity or anti-affinity rules out preemption on the node.
        """
        if self._breaks_affinity(pod, bound.node):
            return None
        pods = self._bindings.list_pods_in_victim_order(bound.node)
        conflicting = [other.spec.priority for other in pods if conflicts_with(other.affinity_info)]
        if not conflicting:
            return bound
        highest = max(conflicting)
        if highest >= pod.spec.priority:
            return None
        return PreemptionCost(max(bound.priority, highest), max(bound.victims, len(conflicting)), bound.node)

    def _breaks_affinity(self, pod: Pod, name: str) -> bool:
        """Return whether freeing enough resources would evict the last pod that an affinity term requires."""
        node = self._bindings.table.nodes[name]
        pods = self._bindings.list_pods_in_victim_order(name)
        for term in pod.affinity_info.affinity_terms:
            if term.matches_self or not term.depends_only_on(node):
                continue
            needed = [
                index for index, other in enumerate(pods) if term.selected in other.affinity_info.label_set.selected_by
            ]
            if pods[needed[-1]].spec.priority >= pod.spec.priority:
                continue  # A required pod cannot be preempted, so the term stays satisfied.
            sums = map(sum, zip(node.free, *(other.spec.request.amounts for other in pods[: needed[-1]]), strict=True))
            if not fits(pod.spec.request, tuple(sums)):
                return True
        return False

    def _list_lower_priority_pods(self, pod: Pod, node: str) -> list[Pod]:
        return [
            other for other in self._bindings.list_pods_in_victim_order(node) if other.spec.priority < pod.spec.priority
        ]

    def _select_victims_by_requests(self, pod: Pod, name: str) -> list[Pod]:
        return select_victims_by_requests(
            pod, self._bindings.table.nodes[name], self._list_lower_priority_pods(pod, name)
        )

    def _select_victims_with_affinity(self, pod: Pod, name: str) -> list[Pod]:
        """Return the pods to evict from a node so that `pod` fits and all affinity rules are satisfied.

        Return an empty list if evicting lower-priority pods cannot achieve that.
        """
        affinity = self._bindings.affinity
        request = pod.spec.request
        node = self._bindings.table.nodes[name]
        removed: list[Pod] = []
        free = node.free
        for other in self._list_lower_priority_pods(pod, name):
            affinity.remove(other.affinity_info, node)
            removed.append(other)
            free = _add_requests(free, other)
            if fits(request, free) and satisfies_affinity(pod.affinity_info, node):
                victims = self._reprieve_victims(pod, node, free, removed)
                self._restore_affinity_counts(victims, node)
                return victims
        self._restore_affinity_counts(removed, node)
        return []

    def _reprieve_victims(self, pod: Pod, node: Node, free: Amounts, removed: Sequence[Pod]) -> list[Pod]:
        """Return the pods in `removed` that must be evicted, sparing those that can share the node with `pod`.

        Pods are considered from highest to lowest priority. Spared pods are added back to the affinity index.
        """
        affinity = self._bindings.affinity
        victims = []
        for other in reversed(removed):
            affinity.add(other.affinity_info, node)
            remaining = _subtract_requests(free, other)
            if fits(pod.spec.request, remaining) and satisfies_affinity(pod.affinity_info, node):
                free = remaining
            else:
                affinity.remove(other.affinity_info, node)
                victims.append(other)
        return victims

    def _restore_affinity_counts(self, pods: Iterable[Pod], node: Node) -> None:
        for pod in pods:
            self._bindings.affinity.add(pod.affinity_info, node)


def select_victims_by_requests(pod: Pod, node: Node, preemptible: Sequence[Pod]) -> list[Pod]:
    """Return the pods to evict so that `pod` fits on `node`, considering only resource requests.

    `preemptible` must be in victim selection order. The result is empty if evicting all of those pods is not enough.
    """
    request = pod.spec.request
    free = node.free
    removed = []
    for other in preemptible:
        removed.append(other)
        free = _add_requests(free, other)
        if fits(request, free):
            break
    else:
        return []
    victims = []
    for other in reversed(removed):
        remaining = _subtract_requests(free, other)
        if fits(request, remaining):
            free = remaining
        else:
            victims.append(other)
    return victims


def fits(request: Request, free: Amounts) -> bool:
    return all(check.minimum <= free[check.resource_index] for check in request.checks)


def _add_requests(free: Amounts, pod: Pod) -> Amounts:
    return tuple(map(int.__add__, free, pod.spec.request.amounts))


def _subtract_requests(free: Amounts, pod: Pod) -> Amounts:
    return tuple(map(int.__sub__, free, pod.spec.request.amounts))
