"""The InterPodAffinity plugin."""

from collections.abc import Iterable, Iterator
from functools import reduce

import numpy as np

from kube32_sim.apimachinery.selectors import NOTHING
from kube32_sim.scheduler.kubernetes.constraints import PodTerm
from kube32_sim.scheduler.kubernetes.model import KubernetesPod
from kube32_sim.scheduler.kubernetes.snapshot import MAX_SCORE, Mask, Numbers, Rejection, SchedulingCycle

REASON_AFFINITY = "node(s) didn't match pod affinity rules"
REASON_ANTI_AFFINITY = "node(s) didn't match pod anti-affinity rules"
REASON_EXISTING_ANTI_AFFINITY = "node(s) didn't satisfy existing pods anti-affinity rules"

Violation = tuple[str, Mask]
"""The topology key of a term, and the nodes on which the incoming pod would violate that term."""


def filter_affinity(cycle: SchedulingCycle) -> Iterator[Rejection]:
    if violations := list_affinity_violations(cycle):
        yield Rejection(_merge_violations(violations), REASON_AFFINITY)


def filter_anti_affinity(cycle: SchedulingCycle) -> Iterator[Rejection]:
    if violations := list_anti_affinity_violations(cycle):
        yield Rejection(_merge_violations(violations), REASON_ANTI_AFFINITY, resolvable=True)


def filter_existing_anti_affinity(cycle: SchedulingCycle) -> Iterator[Rejection]:
    if violations := list_existing_anti_affinity_violations(cycle):
        yield Rejection(_merge_violations(violations), REASON_EXISTING_ANTI_AFFINITY, resolvable=True)


def _merge_violations(violations: list[Violation]) -> Mask:
    return reduce(np.logical_or, (nodes for _, nodes in violations))


def list_affinity_violations(cycle: SchedulingCycle) -> list[Violation]:
    """Return the nodes that do not satisfy the incoming pod's required pod affinity.

    For each term, the node's topology domain must contain a pod that matches all terms. If no domain has such a pod and
    the incoming pod matches its own terms, any node with the topology labels passes.
    """
    if not cycle.pod.affinity:
        return []
    terms = [_resolve_namespaces(cycle, term) for term in cycle.pod.affinity]
    counts = cycle.sum_pods(_matches_all_terms, *terms)
    topologies = [cycle.snapshot.get_topology(term.topology_key) for term in terms]
    satisfied = [topology.sum_by_domain(counts) > 0 for topology in topologies]
    # The first pod of a group may start in any domain.
    if not np.any(satisfied) and _matches_all_terms(cycle.pod, *terms):
        satisfied = [topology.labeled for topology in topologies]
    return [(term.topology_key, ~nodes) for term, nodes in zip(terms, satisfied, strict=True)]


def list_anti_affinity_violations(cycle: SchedulingCycle) -> list[Violation]:
    """Return the nodes whose topology domain has a pod that matches the incoming pod's required anti-affinity."""
    return [(term.topology_key, _count_matches(cycle, term) > 0) for term in cycle.pod.anti_affinity]


def list_existing_anti_affinity_violations(cycle: SchedulingCycle) -> list[Violation]:
    """Return the nodes whose topology domain has a pod whose required anti-affinity matches the incoming pod."""
    snapshot = cycle.snapshot
    pod = cycle.pod
    terms = _find_terms_selecting_pod(cycle, snapshot.anti_affinity)
    # kube-scheduler skips the plugin, and so ignores nominated pods, unless it has another term to check.
    if cycle.changes and (pod.affinity or pod.anti_affinity or _has_conflicts(SchedulingCycle(snapshot, pod), terms)):
        terms |= _find_terms_selecting_pod(
            cycle, {term for change in cycle.changes for term in change.pod.anti_affinity}
        )
    return [(term.topology_key, _count_declarations(cycle, term) > 0) for term in terms]


def _has_conflicts(cycle: SchedulingCycle, terms: Iterable[PodTerm]) -> bool:
    return any(_count_declarations(cycle, term).any() for term in terms)


def score_inter_pod_affinity(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Score nodes from 0 to 100 by inter-pod affinity, or return None if no term affects any node."""
    scores = sum_affinity_weights(cycle)
    if scores is None:
        return None
    lowest = int(scores[feasible].min())
    highest = int(scores[feasible].max())
    return (MAX_SCORE * ((scores - lowest) / max(highest - lowest, 1))).astype(np.int64)


def sum_affinity_weights(cycle: SchedulingCycle) -> Numbers | None:
    """Sum the weights of the incoming pod's preferred terms, and of the existing pods' terms that select that pod.

    Return None if no term affects any node.
    """
    if cycle.profile.ignore_preferred_terms_of_existing_pods and not cycle.pod.preferred_pods:
        return None
    parts = [(term.weight or 0) * _count_matches(cycle, term) for term in cycle.pod.preferred_pods]
    for term in _find_terms_selecting_pod(cycle, cycle.snapshot.scored_terms):
        weight = cycle.profile.hard_pod_affinity_weight if term.weight is None else term.weight
        parts.append(weight * _count_declarations(cycle, term))
    if not any(map(np.count_nonzero, parts)):
        return None
    return sum(parts, cycle.snapshot.create_zero_array())


def _count_matches(cycle: SchedulingCycle, term: PodTerm) -> Numbers:
    """Count the pods that a term selects in each node's domain."""
    return cycle.snapshot.get_topology(term.topology_key).sum_by_domain(
        cycle.sum_pods(_matches_all_terms, _resolve_namespaces(cycle, term))
    )


def _count_declarations(cycle: SchedulingCycle, term: PodTerm) -> Numbers:
    """Return, for each node, how many times the pods in its topology domain declare `term`."""
    return cycle.snapshot.get_topology(term.topology_key).sum_by_domain(cycle.sum_pods(_count_occurrences, term))


def _count_occurrences(pod: KubernetesPod, term: PodTerm) -> int:
    return (pod.affinity + pod.anti_affinity + pod.preferred_pods).count(term)


def _matches_all_terms(pod: KubernetesPod, *terms: PodTerm) -> bool:
    """Return whether a pod matches all terms, whose namespaces must be resolved."""
    for term in terms:
        # kube-scheduler also applies the namespace selector to an empty label set here.
        in_namespace = pod.namespace in term.namespaces or term.namespace_selector.matches({})
        if not (in_namespace and term.selector.matches(pod.pod_labels)):
            return False
    return True


def _resolve_namespaces(cycle: SchedulingCycle, term: PodTerm) -> PodTerm:
    """Return the term with `namespaces` extended by the namespaces that its namespace selector matches.

    A term whose namespace selector is absent or matches everything is returned unchanged.
    """
    selector = term.namespace_selector
    if selector is NOTHING or selector.matches_all:
        return term
    known = {cycle.pod.namespace, *cycle.snapshot.cache.get_objects("Namespace")}
    selected = {name for name in known if selector.matches(_get_namespace_labels(cycle, name))}
    return term._replace(namespaces=term.namespaces | selected)


def _find_terms_selecting_pod(cycle: SchedulingCycle, terms: Iterable[PodTerm]) -> set[PodTerm]:
    pod = cycle.pod
    labels = _get_namespace_labels(cycle, cycle.pod.namespace)
    return {
        term
        for term in terms
        if term.selector.matches(pod.pod_labels)
        and (pod.namespace in term.namespaces or term.namespace_selector.matches(labels))
    }


def _get_namespace_labels(cycle: SchedulingCycle, name: str) -> dict[str, str]:
    namespace = cycle.snapshot.cache.get_objects("Namespace").get(name)
    labels = namespace["metadata"].get("labels") if namespace else None
    return {**(labels or {}), "kubernetes.io/metadata.name": name}
