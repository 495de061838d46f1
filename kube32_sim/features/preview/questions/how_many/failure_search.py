"""Search for the number of new pods with which a cluster still survives the failure of any node or zone.

The search uses only the scheduler: displaced pods are placed by priority, node and age, without preemption. `analysis`
confirms its result by simulation.

Greedy placement is not monotonic: fewer pods can fail where more succeed. The search therefore counts down from the
largest number of pods instead of bisecting.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import cache

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.progress import ignore_progress
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.questions.how_many.capacity import CapacityPlanner
from kube32_sim.features.preview.questions.pod_order import reaches_beyond_its_node
from kube32_sim.features.preview.questions.survive import (
    DomainFailure,
    FailureAnalysis,
    find_failure_domains,
    find_worst_failure,
)
from kube32_sim.features.preview.scheduling.dry_run import BoundPod, DryRunScheduler
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.kestrel.filters import passes_static_filters
from kube32_sim.kestrel.models import PodSpec
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.unsupported import find_pinned_node


def estimate_resilient_capacity(
    planner: CapacityPlanner,
    domain_type: str,
    progress: Callable[[int], object] = ignore_progress,
    *,
    spared: Collection[str] = (),
) -> FailureAnalysis:
    """Return an analysis of how many new pods the cluster can hold and still survive any single failure.

    `domain_type` selects node or zone failures. Call `planner.fill` first. Its rounds of pods are then removed
    until the pods of any failed domain can be rescheduled, so the planner is of no further use. The failures are those
    with one round more, if that is what limits the number.
    """
    domains = find_failure_domains(planner.state, domain_type, planner.scheduler.warnings, spared=spared)
    analyzer = NodeFailureAnalyzer(
        planner.scheduler, domains, [bound_pod for bound_pods in planner.rounds for bound_pod in bound_pods]
    )
    last_round = None
    while (strands_pods := analyzer.can_failure_strand_pods()) and planner.rounds:
        progress(1)
        last_round = planner.rounds.pop()
        analyzer.remove_pods(last_round)
    analyzer.report_ignored_constraints()
    rounds = None if strands_pods else len(planner.rounds)
    if last_round is not None and not strands_pods:
        # Put back the round that did not survive, so that the reported worst case shows why no further round fits.
        analyzer.restore_pods(last_round)
    failures = analyzer.simulate_failures()
    is_unbounded = not (strands_pods or last_round or planner.bounded)
    return FailureAnalysis(domain_type, failures, find_worst_failure(failures), rounds, is_unbounded)


class NodeFailureAnalyzer:
    """Analyzer that simulates the failure of each node or zone and reschedules the displaced pods.

    `bound_pods` are the new pods, in placement order.
    """

    def __init__(
        self, scheduler: DryRunScheduler, domains: Mapping[str, tuple[str, ...]], bound_pods: Sequence[BoundPod]
    ) -> None:
        self._scheduler = scheduler
        self._domains = domains
        self._check_order = list(domains)
        self._new_pods: dict[str, list[BoundPod]] = {}
        for bound_pod in bound_pods:
            self._new_pods.setdefault(bound_pod.node, []).append(bound_pod)
        self._capacity_check = CapacityPrecheck(scheduler, bound_pods)
        # A kubelet may refuse a pod that passes the filters, if it is a board's or if the scheduler is not Kubernetes'.
        self._do_filters_decide = scheduler.algorithm.follows_linux_kubelet and not any(
            map(scheduler.cache.is_board, scheduler.table.nodes)
        )
        self._list_feasible_nodes = cache(self._run_filters)

    def remove_pods(self, bound_pods: Sequence[BoundPod]) -> None:
        """Remove pods from the scheduler. They must be the most recently placed of the new pods."""
        self._list_feasible_nodes.cache_clear()
        for bound_pod in reversed(bound_pods):
            self._scheduler.remove(bound_pod)
            self._new_pods[bound_pod.node].pop()
            self._capacity_check.adjust_count(bound_pod, -1)

    def restore_pods(self, bound_pods: Sequence[BoundPod]) -> None:
        self._list_feasible_nodes.cache_clear()
        for bound_pod in bound_pods:
            self._scheduler.add(bound_pod)
            self._new_pods.setdefault(bound_pod.node, []).append(bound_pod)
            self._capacity_check.adjust_count(bound_pod, 1)

    def can_failure_strand_pods(self) -> bool:
        """Return whether the failure of any one node or zone would leave a pod without a node."""
        if any(self._capacity_check.lacks_capacity(nodes) for nodes in self._domains.values()):
            return True
        for index, domain in enumerate(self._check_order):
            if self._simulate_failure(domain, max_stranded=1).stranded:
                self._check_order.insert(0, self._check_order.pop(index))
                return True
        return False

    def simulate_failures(self) -> tuple[DomainFailure, ...]:
        return tuple(self._simulate_failure(domain) for domain in self._domains)

    def _simulate_failure(self, domain: str, max_stranded: int | None = None) -> DomainFailure:
        """Simulate the failure of one node or zone, roll it back, and return the outcome.

        Stop as soon as `max_stranded` pods have failed to find a new node.
        """
        scheduler = self._scheduler
        nodes = self._domains[domain]
        displaced = sorted(
            self._list_movable_pods(nodes), key=lambda bound_pod: -(bound_pod.obj["spec"].get("priority") or 0)
        )
        if self._do_filters_decide and all(self._is_sure_of_room(pod.obj, nodes, len(displaced)) for pod in displaced):
            return DomainFailure(domain, nodes, len(displaced), ())
        with scheduler.cache.transaction():
            for bound_pod in displaced:
                scheduler.remove(bound_pod)
            for node in nodes:
                scheduler.cache.restrict_node(node, "node(s) were lost", scheduler.table.nodes[node].taints)
            _, refused = scheduler.schedule_in_turn((pod.obj for pod in displaced), max_refused=max_stranded)
        return DomainFailure(domain, nodes, len(displaced), tuple(format_namespaced_name(pod) for pod, _ in refused))

    def _is_sure_of_room(self, pod: JsonObject, lost: Sequence[str], displaced: int) -> bool:
        """Return whether a pod has more nodes to choose from than the other displaced pods can take from it."""
        feasible = self._list_feasible_nodes(self._scheduler.get_spec(pod))
        return len(feasible.difference(lost)) >= displaced and not reaches_beyond_its_node(pod["spec"])

    def _run_filters(self, spec: PodSpec) -> set[str]:
        nodes = self._scheduler.table.nodes
        return nodes.keys() - self._scheduler.algorithm.run_filters(spec, nodes.values())

    def _list_movable_pods(self, nodes: Sequence[str]) -> Iterator[BoundPod]:
        """Yield the reschedulable pods on these nodes: existing pods by node and age, and then new pods."""
        for node in nodes:
            yield from filter(_is_movable, self._scheduler.existing_pods.get(node, ()))
        for node in nodes:
            yield from filter(_is_movable, self._new_pods.get(node, ()))

    def report_ignored_constraints(self) -> None:
        """Warn about constraints that Kestrel ignores when it reschedules existing pods."""
        for bound_pod in self._list_movable_pods([node for nodes in self._domains.values() for node in nodes]):
            for problem in bound_pod.ignored:
                self._scheduler.warnings.add(
                    Kind.KESTREL_IGNORES, format_namespaced_name(bound_pod.obj), constraint=problem
                )


class CapacityPrecheck:
    """A fast check for failures whose displaced new pods exceed the capacity of the remaining nodes.

    Passing the check does not prove that the pods can be rescheduled.
    """

    def __init__(self, scheduler: DryRunScheduler, bound_pods: Sequence[BoundPod]) -> None:
        self._scheduler = scheduler
        self._counts: dict[int, Counter[str]] = {}
        self._eligible: dict[int, frozenset[str]] = {}
        self._amounts: dict[int, tuple[int, ...]] = {}
        for bound_pod in filter(_is_movable, bound_pods):
            key = id(bound_pod.obj)
            if key not in self._counts:
                request = scheduler.get_request(bound_pod.obj)
                nodes = scheduler.table.nodes.values()
                eligible = frozenset(
                    node.name for node in nodes if passes_static_filters(scheduler.policy, request, node)
                )
                self._counts[key] = Counter()
                self._eligible[key] = eligible
                self._amounts[key] = request.amounts[: len(scheduler.resources)]
            self.adjust_count(bound_pod, 1)

    def adjust_count(self, bound_pod: BoundPod, delta: int) -> None:
        if id(bound_pod.obj) in self._counts:
            self._counts[id(bound_pod.obj)][bound_pod.node] += delta

    def lacks_capacity(self, lost: Sequence[str]) -> bool:
        nodes = self._scheduler.table.nodes
        for key, counts in self._counts.items():
            displaced = sum(counts[name] for name in lost)
            if not displaced:
                continue
            remaining = [nodes[name].free for name in self._eligible[key].difference(lost)]
            for index, amount in enumerate(self._amounts[key]):
                if amount > 0 and sum(free[index] // amount for free in remaining if free[index] > 0) < displaced:
                    return True
        return False


def _is_movable(bound_pod: BoundPod) -> bool:
    pod = bound_pod.obj
    return not (is_tied_to_node(pod) or "deletionTimestamp" in pod["metadata"] or find_pinned_node(pod["spec"]))
