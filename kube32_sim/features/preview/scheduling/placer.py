"""Place a sequence of pods as Kestrel does, which gives preempted pods a new node, and describe each decision."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import pluralize
from kube32_sim.features.preview.results import CandidatePod, Placement, Victim
from kube32_sim.features.preview.scheduling.dry_run import BoundPod, DryRunScheduler
from kube32_sim.features.preview.scheduling.node_results import NodeEvaluator, get_skip_reason
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kestrel.bindings import Pod, get_reschedule_sort_key
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.objects import Translator

MAX_NODE_RESULTS = 250_000  # per response; one result takes a few hundred bytes as JSON and ten times that in memory


class PodPlacer:
    """Scheduler for previewed pods. Each placed pod uses up resources for the later ones."""

    def __init__(self, scheduler: DryRunScheduler) -> None:
        self.warnings = scheduler.warnings
        self.scheduler = scheduler
        self._algorithm = scheduler.algorithm
        self._cache = scheduler.cache
        self._evaluator = NodeEvaluator(self._algorithm)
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
            if selected := self._algorithm.select_node(victim.spec):
                self._cache.assume(victim, selected[1].name)
        victims = tuple(self._record_victim(victim, name) for victim in evicted)
        self._warn_about_pod_limits({node, *(victim.node for victim in victims)})
        message = f"Successfully assigned {name} to {node}"
        if victims:
            message += f" after evicting {pluralize(len(victims), 'pod')}"
        score = decision.score
        return Placement(pod, node, score, message, tuple(tied) if len(tied) > 1 else (), victims, results, note)

    def finalize(self, placements: Sequence[Placement]) -> list[Placement]:
        """Return the placements, updated for the pods that a later pod preempted.

        `placements` must contain the result of every `place` call, in order.
        """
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
        return self.scheduler.admission.admit(pod.obj, node)

    def _warn(self, text: str) -> None:
        if text not in self.warnings:
            self.warnings = (*self.warnings, text)

    def _record_victim(self, pod: Pod, preemptor: str) -> Victim:
        self._preemptors[pod] = preemptor
        if pod in self._existing:
            self._warn("pods would be preempted, and Kestrel ignores PodDisruptionBudgets")
            for constraint in self._find_ignored_constraints(self._existing[pod]):
                self._warn(f"pod {self._names[pod]} is evicted, and rescheduling it ignores {constraint}")
        return Victim(self._names[pod], pod.spec.priority, pod.node.name if pod.node is not None else "")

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


def create_placer(
    profile: str, state: ClusterState, candidates: Sequence[CandidatePod] = (), translator: Translator | None = None
) -> PodPlacer:
    """Create a placer. See `create_dry_run` for the arguments and errors."""
    return PodPlacer(create_dry_run(state, profile, candidates, translator))
