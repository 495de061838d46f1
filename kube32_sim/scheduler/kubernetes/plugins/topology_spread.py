"""The PodTopologySpread plugin, including the default constraints."""

from collections.abc import Iterator, Sequence
from math import log

import numpy as np

from kube32_sim.apimachinery.selectors import LabelSelector, Requirement, compile_label_selector
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL
from kube32_sim.scheduler.kubernetes.constraints import SpreadConstraint, intern_selector, parse_spread_constraints
from kube32_sim.scheduler.kubernetes.model import KubernetesPod
from kube32_sim.scheduler.kubernetes.plugins.node_constraints import (
    compute_node_affinity_mask,
    select_untolerated_nodes,
)
from kube32_sim.scheduler.kubernetes.snapshot import MAX_SCORE, Mask, Numbers, Rejection, SchedulingCycle

REASON = "node(s) didn't match pod topology spread constraints"
REASON_MISSING_LABEL = f"{REASON} (missing required label)"
DEFAULT_MAX_SKEW = {HOSTNAME_LABEL: 3, ZONE_LABEL: 5}
SPREAD_OWNERS = (("v1", "ReplicationController"), ("apps/v1", "ReplicaSet"), ("apps/v1", "StatefulSet"))


def filter_topology_spread(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject each node for the first DoNotSchedule constraint that it violates."""
    constraints = [constraint for constraint in _list_constraints(cycle) if constraint.required]
    if not constraints:
        return
    labeled = select_labeled_nodes(cycle, constraints)
    remaining = cycle.snapshot.select_all_nodes()
    for constraint in constraints:
        topology = cycle.snapshot.get_topology(constraint.topology_key)
        counts, eligible = count_pods_by_domain(cycle, constraint, labeled)
        minimum = counts[eligible].min() if topology.count_domains(eligible) >= constraint.min_domains else 0
        skewed = counts + constraint.selector.matches(cycle.pod.pod_labels) - minimum > constraint.max_skew
        yield Rejection(remaining & ~topology.labeled, REASON_MISSING_LABEL)
        remaining &= topology.labeled
        yield Rejection(remaining & skewed, REASON, resolvable=True)
        remaining &= ~skewed


def score_topology_spread(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Score nodes higher if their topology domains have fewer matching pods.

    A node that lacks the topology key of an explicit constraint scores 0. Return None if no ScheduleAnyway or default
    constraint applies.
    """
    explicit = [constraint for constraint in _list_constraints(cycle) if not constraint.required]
    constraints = explicit
    if not cycle.pod.spread and cycle.profile.default_constraints is None:
        if (selector := _deduce_selector(cycle)) is None:
            return None
        constraints = [SpreadConstraint(selector, key, max_skew) for key, max_skew in DEFAULT_MAX_SKEW.items()]
    if not constraints:
        return None
    labeled = select_labeled_nodes(cycle, explicit)
    scored = feasible & labeled
    crowding = np.zeros(len(feasible))
    if not scored.any():
        return cycle.snapshot.create_zero_array()
    for constraint in constraints:
        topology = cycle.snapshot.get_topology(constraint.topology_key)
        if not np.count_nonzero(topology.labeled):
            continue
        if constraint.topology_key == HOSTNAME_LABEL:
            counts = _count_pods(cycle, constraint)
            domains = int(np.count_nonzero(scored))
        else:
            domains = topology.count_domains(scored)
            counts, _ = count_pods_by_domain(cycle, constraint, labeled)
        crowding += (counts * log(domains + 2) + (constraint.max_skew - 1)) * topology.labeled
    rounded = (crowding + 0.5).astype(np.int64)
    candidates = rounded[scored]
    lowest = int(candidates.min())
    highest = int(candidates.max())
    return np.where(scored, MAX_SCORE * (highest + lowest - rounded) // highest if highest else MAX_SCORE, 0)


def _list_constraints(cycle: SchedulingCycle) -> Sequence[SpreadConstraint]:
    """Return the pod's constraints, or else those that its profile lists. The system defaults are not included."""
    listed = cycle.profile.default_constraints
    if cycle.pod.spread or not listed or (selector := _deduce_selector(cycle)) is None:
        return cycle.pod.spread
    constraints = parse_spread_constraints({"topologySpreadConstraints": listed}, {})
    return [constraint._replace(selector=selector) for constraint in constraints]


def _deduce_selector(cycle: SchedulingCycle) -> LabelSelector | None:
    """Return the selector of default constraints: pods with the same Services and controller. None if there is none."""
    pod = cycle.pod
    cache = cycle.snapshot.cache
    labels: dict[str, str] = {}
    requirements: tuple[Requirement, ...] = ()
    for service in cache.get_objects("Service", pod.namespace).values():
        selector = (service.get("spec") or {}).get("selector") or {}
        if selector.items() <= pod.pod_labels.items():
            labels |= selector
    if pod.owner[:2] in SPREAD_OWNERS:
        _, kind, name = pod.owner
        selector = (cache.get_objects(kind, pod.namespace).get(name, {}).get("spec") or {}).get("selector") or {}
        if kind == "ReplicationController":
            labels |= selector
        else:
            requirements = compile_label_selector(selector).requirements
    if not labels and not requirements:
        return None
    return intern_selector(*requirements, *(Requirement(key, "=", (value,)) for key, value in labels.items()))


def select_labeled_nodes(cycle: SchedulingCycle, constraints: list[SpreadConstraint]) -> Mask:
    nodes = cycle.snapshot.select_all_nodes()
    for constraint in constraints:
        nodes &= cycle.snapshot.get_topology(constraint.topology_key).labeled
    return nodes


def count_pods_by_domain(cycle: SchedulingCycle, constraint: SpreadConstraint, nodes: Mask) -> tuple[Numbers, Mask]:
    """Return the number of matching pods in each node's domain, and those of `nodes` whose pods were counted."""
    eligible = _select_eligible_nodes(cycle, constraint, nodes)
    topology = cycle.snapshot.get_topology(constraint.topology_key)
    return topology.sum_by_domain(_count_pods(cycle, constraint) * eligible), eligible


def _select_eligible_nodes(cycle: SchedulingCycle, constraint: SpreadConstraint, nodes: Mask) -> Mask:
    """Return the subset of `nodes` that a constraint's `nodeAffinityPolicy` and `nodeTaintsPolicy` include."""
    if constraint.honors_affinity:
        nodes = nodes & compute_node_affinity_mask(cycle)
    if constraint.honors_taints:
        nodes = nodes & ~select_untolerated_nodes(cycle.snapshot, cycle.pod.request.tolerations)
    return nodes


def _count_pods(cycle: SchedulingCycle, constraint: SpreadConstraint) -> Numbers:
    # kube-scheduler subtracts every matching victim, even a terminating one that it did not count.
    args = cycle.pod.namespace, constraint.selector
    return cycle.apply_changes(cycle.snapshot.sum_pods(_counts_toward_spread, *args), _matches_selector, *args)


def _counts_toward_spread(pod: KubernetesPod, namespace: str, selector: LabelSelector) -> bool:
    return not pod.terminating and not selector.matches_all and _matches_selector(pod, namespace, selector)


def _matches_selector(pod: KubernetesPod, namespace: str, selector: LabelSelector) -> bool:
    return pod.namespace == namespace and selector.matches(pod.pod_labels)
