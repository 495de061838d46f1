"""Place a sequence of pods as Kestrel does, which gives preempted pods a new node, and describe each decision."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.output.terminal import pluralize
from kube32_sim.features.boards.hints import collect_hints
from kube32_sim.features.preview.questions.kestrel.admission import is_behind_service, may_not_start_on_linux
from kube32_sim.features.preview.results import CandidatePod, Placement, Prediction, Victim, limit_results
from kube32_sim.features.preview.scheduling.dry_run import DryRunScheduler
from kube32_sim.features.preview.scheduling.kestrel_input import (
    check_pod_limits,
    check_victim_order,
    load_kestrel,
)
from kube32_sim.features.preview.scheduling.node_results import NodeEvaluator
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.kestrel.bindings import Pod, get_reschedule_sort_key
from kube32_sim.scheduler.kestrel.board_memory import frees_more_than_requested
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.objects import Translator


class PodPlacer:
    """Kestrel's scheduler for `candidates`. Each placed pod uses up resources for the later ones.

    Pass `translator` to reuse translations between similar states. Raises PreviewError like `load_kestrel`.
    """

    def __init__(
        self, state: ClusterState, candidates: Sequence[CandidatePod] = (), translator: Translator | None = None
    ) -> None:
        scheduler = self.scheduler = load_kestrel(state, candidates, translator or Translator())
        self.warnings = scheduler.warnings
        self._nodes = {get_name(node): node for node in state.nodes}
        self._algorithm = scheduler.algorithm
        self._cache = scheduler.cache
        self._evaluator = NodeEvaluator(self._algorithm)
        self._placed: list[Pod] = []
        self._unschedulable: list[Pod] = []
        self._names: dict[Pod, str] = {}
        self._preemptors: dict[Pod, str] = {}
        self._needs_new_report = False
        self._existing = {pod.entry: pod for pod in scheduler.list_existing()}
        for entry, pod in self._existing.items():
            self._names[entry] = format_namespaced_name(pod.obj)

    def place(self, pod: CandidatePod, *, details: bool) -> Placement:
        """Place one pod. With `details`, include every node's result from before the placement."""
        spec = self.scheduler.get_spec(pod.obj)
        entry = self._cache.new_pod(spec)
        self._placed.append(entry)
        name = self._names[entry] = format_namespaced_name(pod.obj)
        decision = self._algorithm.decide(spec)
        spec = decision.spec or spec
        results = self._evaluator.evaluate(spec) if details else ()
        node = decision.node or decision.nominated
        if not node:
            self._unschedulable.append(entry)
            return Placement(pod, "", None, decision.message, node_results=results)
        if decision.score is None:
            tied = []
        elif details:
            tied = [result.node for result in results if result.score == decision.score]
        else:
            tied = self._algorithm.list_nodes_with_score(spec, decision.score)
        evicted = [self._cache.bindings.get_pods_on_node(node)[key] for key in decision.victims]
        for victim in evicted:
            self._needs_new_report |= frees_more_than_requested(victim)
            self._cache.forget(victim)
        self._cache.assume(entry, node)
        self._place_victims(evicted)
        victims = tuple(self._record_victim(victim, name) for victim in evicted)
        check_pod_limits([self._nodes[node]], self._cache, self.warnings)
        message = f"Successfully assigned {name} to {node}"
        if victims:
            message += f" after evicting {pluralize(len(victims), 'pod')}"
        score = decision.score
        return Placement(pod, node, score, message, tuple(tied) if len(tied) > 1 else (), victims, results)

    def may_unblock_earlier_pod(self, placement: Placement) -> bool:
        """Return whether a placement could let in a pod that found no node, which a running scheduler would retry.

        A preemption can free more than it needs, and any placed pod can satisfy another's affinity.
        """
        return bool(placement.node) and any(placement.victims or pod.spec.affinity_terms for pod in self._unschedulable)

    def retry_pending(self, *, has_freed_room: bool) -> None:
        """Try the victims that have no node until no further one fits, as a running scheduler does by itself."""
        # Unless a pod has left, a victim can only have gained a pod that its affinity requires.
        waiting = [pod for pod in self._preemptors if pod.node is None and (has_freed_room or pod.spec.affinity_terms)]
        self._place_victims(waiting)
        if any(pod.node is not None for pod in waiting):
            self.retry_pending(has_freed_room=False)

    def _place_victims(self, victims: Iterable[Pod]) -> None:
        for victim in sorted(victims, key=get_reschedule_sort_key):
            if selected := self._algorithm.select_node(victim.spec):
                self._cache.assume(victim, selected[1].name)
                check_pod_limits([self._nodes[selected[1].name]], self._cache, self.warnings)

    def finalize(self, placements: Sequence[Placement]) -> list[Placement]:
        """Return the placements, updated for the pods that a later pod preempted, and for the victims that moved since.

        `placements` must contain the result of every `place` call, in order.
        """
        nodes = {self._names[pod]: pod.node.name if pod.node is not None else "" for pod in self._preemptors}
        placements = [
            replace(item, victims=tuple(replace(victim, node=nodes[victim.pod]) for victim in item.victims))
            for item in placements
        ]
        return [self._finalize(placement, pod) for placement, pod in zip(placements, self._placed, strict=True)]

    def _finalize(self, placement: Placement, pod: Pod) -> Placement:
        preemptor = self._preemptors.get(pod)
        if preemptor is None:
            return placement
        node = pod.node.name if pod.node is not None else ""
        note = f"evicted from {placement.node} for {preemptor}" + ("" if node else ", now pending")
        message = f"Preempted by {preemptor} on node {placement.node}"
        if node:
            message = f"Successfully assigned {format_namespaced_name(placement.pod.obj)} to {node}"
            placement = replace(placement, replacement=placement.pod.obj)
        return replace(placement, node=node, score=None, message=message, tied=(), note=note)

    def _record_victim(self, pod: Pod, preemptor: str) -> Victim:
        self._preemptors[pod] = preemptor
        return Victim(self._names[pod], pod.spec.priority, pod.node.name if pod.node is not None else "")

    def has_side_effects(self, state: ClusterState) -> bool:
        """Return whether the fate of a victim depends on more than Kestrel's rules, or affects another object."""
        if self._needs_new_report:
            return True  # The filters and scores of later decisions depend on what the victim's board then reports.
        if any(pod.node is not None and pod.node.name in self.scheduler.kubelet_nodes for pod in self._preemptors):
            return True  # A board can reject the victim that has moved to it.
        terms = [term for pod in self._existing.values() for term in pod.unsupported_terms]
        return any(
            victim.ignored
            or victim.obj["metadata"].get("ownerReferences")
            or state.objects.get("PodDisruptionBudget")
            or is_behind_service(victim.obj, state)
            or any(term.may_select(victim.obj) for term in terms)
            for victim in filter(None, map(self._existing.get, self._preemptors))
        )


def place_pods(
    pods: Sequence[CandidatePod],
    state: ClusterState,
    *,
    details: bool,
    limit: int = 0,
    progress: Callable[[int], object] = int,
    translator: Translator | None = None,
) -> Prediction | None:
    """Place admitted pods in order, and call `progress` with 1 after each.

    Return None if the result has consequences that only the copy of the cluster can describe.
    With `details`, each placement has the results of all nodes, or of the best `limit` nodes if that is not 0.
    """
    placer = PodPlacer(state, pods, translator)
    placements = []
    for pod in pods:
        placement = placer.place(pod, details=details)
        if placer.may_unblock_earlier_pod(placement):
            return None
        placer.retry_pending(has_freed_room=bool(placement.victims))
        best = limit_results(placement.node_results, placement.node, limit)
        placements.append(replace(placement, node_results=best, omitted=len(placement.node_results) - len(best)))
        progress(1)
    placements = placer.finalize(placements)
    boards = placer.scheduler.kubelet_nodes
    if any(item.node and item.node not in boards and may_not_start_on_linux(item.pod.obj) for item in placements):
        return None
    unplaced = [placement.pod.obj for placement in placements if not placement.would_run]
    hints = collect_hints(state.nodes, unplaced, upstream=state.simulates_upstream, scheduler="kestrel")
    if hints or placer.has_side_effects(state):
        return None
    warnings = placer.warnings
    victims = [victim for item in placements for victim in item.victims]
    warnings.add(Kind.VICTIM_STRANDED, (victim.pod for victim in victims if not victim.node))
    warnings.add(Kind.KESTREL_IGNORES, (victim.pod for victim in victims), constraint="PodDisruptionBudgets")
    warnings.add(Kind.PREEMPTION_OVERLAP, (item.pod.key for item in placements[:-1] if item.victims))
    check_victim_order(state, placements, warnings)
    if boards:
        _check_boards(placements, placer.scheduler)
    return Prediction(placements, warnings=[*state.warnings, *warnings])


def _check_boards(placements: Sequence[Placement], scheduler: DryRunScheduler) -> None:
    # Import this only for boards, so that other previews start faster.
    from kube32_sim.features.preview.questions.board_overhead import check_board_overhead

    check_board_overhead(
        ((item.node, item.pod.obj) for item in placements if item.would_run),
        scheduler.kubelet_nodes.get,
        lambda node: (pod.obj for pod in scheduler.existing_pods.get(node, ()) if pod.entry.node is not None),
        scheduler.warnings,
    )
