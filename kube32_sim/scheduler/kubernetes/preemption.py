"""The DefaultPreemption plugin: find the node on which evicting lower-priority pods does the least harm."""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

import numpy as np

from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.kestrel.filters import format_fit_error
from kube32_sim.scheduler.interface import Decision
from kube32_sim.scheduler.kubernetes.model import KubernetesPod
from kube32_sim.scheduler.kubernetes.pipeline import Diagnosis, refilter_node
from kube32_sim.scheduler.kubernetes.snapshot import PodChange, Rejection, SchedulingCycle

NOT_STARTED = "~"  # sorts after every timestamp


class Victim(NamedTuple):
    """A pod that may be evicted. More important pods sort first."""

    negated_priority: int
    started: str
    key: str
    pod: KubernetesPod


class PreemptionCandidate(NamedTuple):
    """A node on which preemption would make the pod fit, with the victims ordered from most to least important.

    `violations` is the number of victims whose eviction would violate a PodDisruptionBudget.
    """

    node: str
    victims: list[Victim]
    violations: int

    def compute_preference_key(self) -> tuple[int, int, int, int, str]:
        """Return a key that is highest for the best candidate."""
        first = self.victims[0]
        priorities = sum(victim.pod.priority + 2**31 for victim in self.victims)  # Make each term non-negative.
        return -self.violations, first.negated_priority, -priorities, -len(self.victims), first.started


def preempt(cycle: SchedulingCycle, diagnosis: Diagnosis, nominated: str) -> Decision:
    """Return the decision for a pod that fits on no node. `nominated` is its current nomination, or "".

    The decision's message is only this plugin's reason, and is empty if preemption helps.
    """
    snapshot = cycle.snapshot
    pod = cycle.pod
    resolvable = diagnosis.select_resolvable_nodes()
    if not pod.preempts:
        return Decision(None, "preemption: not eligible due to preemptionPolicy=Never.", nominated=nominated)
    if nominated and resolvable[snapshot.rows[nominated]] and _has_terminating_victims(cycle, nominated):
        reason = "not eligible due to a terminating pod on the nominated node."
        return Decision(None, f"preemption: {reason}", nominated=nominated)

    has_victims = snapshot.sum_pods(_has_lower_priority, pod.priority) > 0
    reasons = Counter[str]()
    reasons["Preemption is not helpful for scheduling"] = int(np.count_nonzero(~resolvable))
    reasons["No preemption victims found for incoming pod"] = int(np.count_nonzero(resolvable & ~has_victims))
    candidates: list[PreemptionCandidate] = []
    share = int(np.count_nonzero(resolvable)) * cycle.profile.min_candidate_nodes_percentage // 100
    enough = max(cycle.profile.min_candidate_nodes_absolute, share)
    for row in np.flatnonzero(resolvable & has_victims).tolist():
        victims = _find_potential_victims(cycle, snapshot.names[row])
        rejections = _refilter_without_victims(cycle, row, victims)
        if not rejections and diagnosis.devices is not None:  # Evictions free no devices, so one check is enough.
            rejections = diagnosis.devices.filter(np.arange(len(snapshot.names)) == row)
        if rejections:
            reasons.update(rejection.reason for rejection in rejections)
            continue
        candidates.append(_reprieve_victims(cycle, row, victims))
        if len(candidates) >= enough and not all(candidate.violations for candidate in candidates):
            break
    if not candidates:
        return Decision(None, f"preemption: {format_fit_error(reasons, len(snapshot.names))}")
    node, victims, _ = max(candidates, key=PreemptionCandidate.compute_preference_key)
    displaced = tuple(entry.name for entry in snapshot.nominated.get(node, ()) if entry.spec.priority < pod.priority)
    return Decision(None, nominated=node, victims=tuple(victim.key for victim in victims), displaced=displaced)


def _has_terminating_victims(cycle: SchedulingCycle, node: str) -> bool:
    return any(pod.preempted and pod.priority < cycle.pod.priority for pod in cycle.snapshot.bound[node].values())


def _has_lower_priority(pod: KubernetesPod, priority: int) -> bool:
    return pod.priority < priority


def _find_potential_victims(cycle: SchedulingCycle, node: str) -> list[Victim]:
    victims = []
    for entry, pod in cycle.snapshot.bound[node].items():
        if pod.priority < cycle.pod.priority:
            stored = cycle.snapshot.cache.pods.get(entry.name)
            victims.append(Victim(-pod.priority, (stored.started if stored else "") or NOT_STARTED, entry.name, pod))
    return sorted(victims)


def _refilter_without_victims(cycle: SchedulingCycle, row: int, victims: Iterable[Victim]) -> list[Rejection]:
    removed = Counter(victim.pod for victim in victims)
    changes = tuple(PodChange(row, pod, -count) for pod, count in removed.items())
    return refilter_node(SchedulingCycle(cycle.snapshot, cycle.pod, changes), row)


def _reprieve_victims(cycle: SchedulingCycle, row: int, victims: list[Victim]) -> PreemptionCandidate:
    """Return a node's preemption candidate, after sparing the victims that need not be evicted.

    Victims that a PodDisruptionBudget protects are considered first, then the others from highest to lowest priority.
    """
    protected = _find_pdb_violations(cycle, victims)
    for spared in sorted(victims, key=lambda victim: victim.key not in protected):
        others = [victim for victim in victims if victim is not spared]
        if others and not _refilter_without_victims(cycle, row, others):
            victims = others
    return PreemptionCandidate(cycle.snapshot.names[row], victims, sum(victim.key in protected for victim in victims))


def _find_pdb_violations(cycle: SchedulingCycle, victims: list[Victim]) -> set[str]:
    """Return the keys of the victims that exceed a PodDisruptionBudget if all are evicted in order."""
    protected: set[str] = set()
    for namespace in {victim.pod.namespace for victim in victims}:
        for budget in cycle.snapshot.cache.get_objects("PodDisruptionBudget", namespace).values():
            # Unlike the Eviction API, kube-scheduler ignores empty selectors and pods without labels.
            selector = compile_label_selector((budget.get("spec") or {}).get("selector"))
            status = budget.get("status") or {}
            if selector.matches_all:
                continue
            covered = [
                key
                for _, _, key, pod in victims
                if pod.namespace == namespace
                and pod.pod_labels
                and selector.matches(pod.pod_labels)
                and key.partition("/")[2] not in (status.get("disruptedPods") or ())
            ]
            protected.update(covered[status.get("disruptionsAllowed") or 0 :])
    return protected
