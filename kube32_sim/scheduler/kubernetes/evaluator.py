"""Run scheduling cycles on a snapshot, and convert their arrays to results by node name."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import cached_property
from itertools import compress

import numpy as np

from kube32_sim.apis.resource.unsupported import EXTENDED_RESOURCE_MSG
from kube32_sim.kestrel.models import PodSpec
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.interface import Decision
from kube32_sim.scheduler.kubernetes.model import KubernetesPod
from kube32_sim.scheduler.kubernetes.pipeline import Diagnosis, Steps, run_filters, run_scores, select_steps
from kube32_sim.scheduler.kubernetes.plugins.volumes import select_volumes
from kube32_sim.scheduler.kubernetes.preemption import preempt
from kube32_sim.scheduler.kubernetes.profiles import KubeSchedulerProfile, SchedulerConfig
from kube32_sim.scheduler.kubernetes.snapshot import Numbers, SchedulingCycle, Snapshot

ScoredNode = tuple[int, str]
_INFEASIBLE = np.iinfo(np.int64).min  # below every total score, which can be negative under kube32


class _Evaluation:
    """The filter results of one pod, and its weighted scores by plugin, which are computed on first use."""

    def __init__(self, cycle: SchedulingCycle, steps: Steps) -> None:
        self.cycle = cycle
        self.diagnosis = run_filters(cycle, steps)
        self._steps = steps

    @cached_property
    def scores(self) -> dict[str, Numbers]:
        return run_scores(self.cycle, self._steps, self.diagnosis.feasible) if self.diagnosis.feasible.any() else {}


class CycleEvaluator:
    """Evaluator of pods against the current state of a scheduler cache.

    `runner_up` is the score and name of the second-best node in the last selection, or None. `get_steps` returns the
    filters and scores for a pod's profile.
    """

    def __init__(
        self,
        cache: SchedulerCache,
        config: SchedulerConfig,
        get_steps: Callable[[KubeSchedulerProfile], Steps] = select_steps,
    ) -> None:
        self.runner_up: ScoredNode | None = None
        self._cache = cache
        self._get_steps = get_steps
        self._snapshot = Snapshot(cache, config)
        self._decisions: dict[PodSpec, tuple[Decision, ScoredNode | None]] = {}
        self._position = -1
        self._latest: tuple[int, _Evaluation] | None = None  # with the cache's position

    def decide(self, spec: PodSpec, nominated: str) -> Decision:
        """Return the scheduling decision for a pod. `nominated` is the name of its nominated node, or "".

        Decisions may be reused for identical pods until the scheduler cache changes.
        """
        if nominated or self._cache.in_transaction:  # A rollback reuses `position` values, so do not cache.
            return self._decide(spec, nominated)
        if self._position != self._cache.position or len(self._decisions) > len(self._cache.waiting):
            self._position = self._cache.position
            self._decisions = {}
        if spec not in self._decisions:
            self._decisions[spec] = self._decide(spec, ""), self.runner_up
        decision, self.runner_up = self._decisions[spec]
        return decision

    def _decide(self, spec: PodSpec, nominated: str) -> Decision:
        cycle = self._start_cycle(spec)
        self.runner_up = None
        rows = self._snapshot.rows
        if cycle.pod.blocked_reason or not rows:
            return Decision(None, cycle.pod.blocked_reason or "no nodes available to schedule pods")
        evaluation = _Evaluation(cycle, self._get_steps(cycle.profile))
        diagnosis = evaluation.diagnosis
        devices = diagnosis.devices
        if devices is not None and devices.waiting_reason:
            return Decision(None, devices.waiting_reason, reason=None)
        if devices is not None and devices.error:
            return Decision(None, devices.error, reason="SchedulerError")
        if not diagnosis.feasible.any():
            return _run_post_filters(cycle, diagnosis, nominated)
        if nominated and diagnosis.feasible[rows[nominated]]:
            score = None
            node = nominated
        else:
            score, node = self._select_best_node(evaluation)
            if not self._cache.in_transaction:
                self._latest = self._cache.position, evaluation
        volumes = select_volumes(cycle, rows[node]) if "VolumeBinding" in cycle.profile.filters else ()
        claims = () if devices is None else devices.reserve(rows[node])
        return Decision(node, score=score, volumes=volumes, resource_claims=claims)

    def select_node(self, spec: PodSpec) -> ScoredNode | None:
        evaluation = self._evaluate(spec)
        return self._select_best_node(evaluation) if evaluation.diagnosis.feasible.any() else None

    def _select_best_node(self, evaluation: _Evaluation) -> ScoredNode:
        """Return the total score and name of the highest-scoring feasible node, and update `runner_up`.

        Ties go to the node whose name sorts first, whereas kube-scheduler breaks them at random.
        """
        totals = np.where(evaluation.diagnosis.feasible, sum(evaluation.scores.values()), _INFEASIBLE)
        names = self._snapshot.names
        best = int(totals.argmax())
        score = int(totals[best])
        totals[best] = _INFEASIBLE
        second = int(totals.argmax())
        self.runner_up = (int(totals[second]), names[second]) if totals[second] > _INFEASIBLE else None
        return score, names[best]

    def explain_rejections(self, spec: PodSpec, names: Iterable[str]) -> dict[str, str]:
        """Map each node in `names` that rejects the pod to its comma-separated rejection reasons."""
        diagnosis = self._evaluate(spec).diagnosis
        rows = self._snapshot.rows
        return {
            name: ", ".join(reason for nodes, reason, _, _ in diagnosis.rejections if nodes[rows[name]])
            for name in names
            if not diagnosis.feasible[rows[name]]
        }

    def list_shortages(self, spec: PodSpec) -> dict[str, list[str]]:
        """Map each node that rejects the pod for lack of resources to the names of those resources."""
        shortages: dict[str, list[str]] = {}
        for nodes, _, _, resource in self._evaluate(spec).diagnosis.rejections:
            for name in compress(self._snapshot.names, nodes.tolist()) if resource else ():
                shortages.setdefault(name, []).append(resource)
        return shortages

    def list_nodes_with_score(self, spec: PodSpec, score: int) -> list[str]:
        evaluation = self._evaluate(spec)
        nodes = evaluation.diagnosis.feasible & (sum(evaluation.scores.values()) == score)
        return list(compress(self._snapshot.names, nodes.tolist()))

    def compute_plugin_scores(self, spec: PodSpec) -> dict[str, dict[str, int]]:
        evaluation = self._evaluate(spec)
        feasible = evaluation.diagnosis.feasible
        names = list(compress(self._snapshot.names, feasible.tolist()))
        plugins = evaluation.scores.items()
        return {plugin: dict(zip(names, scores[feasible].tolist(), strict=True)) for plugin, scores in plugins}

    def _evaluate(self, spec: PodSpec) -> _Evaluation:
        """Evaluate a pod. A preview asks for the details of every decision, so those of the latest one are reused."""
        if self._latest is not None and not self._cache.in_transaction:
            position, evaluation = self._latest
            if position == self._cache.position and evaluation.cycle.pod == spec:
                return evaluation
        cycle = self._start_cycle(spec)
        return _Evaluation(cycle, self._get_steps(cycle.profile))

    def _start_cycle(self, spec: PodSpec) -> SchedulingCycle:
        assert isinstance(spec, KubernetesPod)
        self._latest = None  # The plugins reuse their arrays.
        self._snapshot.update()
        return SchedulingCycle(self._snapshot, spec)


def _run_post_filters(cycle: SchedulingCycle, diagnosis: Diagnosis, nominated: str) -> Decision:
    """Return the decision for a pod that fits on no node, with the reasons of the profile's PostFilter plugins."""
    message = diagnosis.format_message()
    decision = Decision(None, nominated=nominated)
    reasons = []
    for plugin in cycle.profile.post_filters:
        if plugin == "DefaultPreemption":
            decision = replace(preempt(cycle, diagnosis, nominated), deallocate=decision.deallocate)
            if decision.victims:
                return replace(decision, message=message)
            if diagnosis.devices is not None and diagnosis.devices.error:  # An error replaces all reasons.
                return Decision(None, f"{message} preemption: {diagnosis.devices.error}", nominated=nominated)
            reasons.append(decision.message)
        elif diagnosis.devices is not None:
            reason, claim = diagnosis.devices.post_filter()
            decision = replace(decision, deallocate=claim)
            reasons.append(reason)
        elif diagnosis.pre_filter_reason or "DynamicResources" not in cycle.profile.pre_filters:
            # In kube-scheduler 1.34, DynamicResources fails if its PreFilter step has not run.
            return Decision(None, f"{message} not found", nominated=nominated)
        else:
            reasons.append("no new claims to deallocate")
    for device_class in cycle.snapshot.cache.get_objects("DeviceClass").values():
        if (device_class.get("spec") or {}).get("extendedResourceName") in cycle.pod.requests:
            reasons.append(EXTENDED_RESOURCE_MSG)
            break
    return replace(decision, message=f"{message} {', '.join(reasons)}".rstrip())
