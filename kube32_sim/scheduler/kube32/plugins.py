"""The filters and scores of kube32 0.2.0, as steps of the `kubernetes` pipeline.

Follows `src/scheduler/scheduler.cpp` and `topology.cpp` of that release. The rules about taints, affinity and spread
are upstream's, so this module only orders and weighs them. A node counts for the first reason that rejects it.
"""

from collections.abc import Iterable, Iterator
from typing import cast

import numpy as np

from kube32_sim.apis.kube32.inventory import UNIT_NUMBERS
from kube32_sim.apis.kube32.local_claims import CARD
from kube32_sim.apis.kube32.peripherals import GPIO
from kube32_sim.kestrel.filters import find_untolerated_taint
from kube32_sim.kestrel.models import Toleration
from kube32_sim.scheduler.kube32.claims import REASON_CONFLICT, ClaimPlacement, check_storage, find_claim_placement
from kube32_sim.scheduler.kube32.hardware import PeripheralFit, check_peripherals, get_demand
from kube32_sim.scheduler.kube32.model import CPU, NOT_READY
from kube32_sim.scheduler.kube32.plugin_model import BoardNode, BoardPod, Module
from kube32_sim.scheduler.kubernetes.pipeline import Steps
from kube32_sim.scheduler.kubernetes.plugins import inter_pod_affinity, node_constraints, topology_spread
from kube32_sim.scheduler.kubernetes.requests import MAX_AMOUNT
from kube32_sim.scheduler.kubernetes.snapshot import MAX_SCORE, Mask, Numbers, Rejection, SchedulingCycle, Snapshot

REASON_EXISTING_ANTI_AFFINITY = "node(s) didn't satisfy existing pods' anti-affinity rules"
REASON_MODULE = "node(s) lack embedded image"
MAX_RANKS = 64  # The later entries of `kube32.io/prefer-nodes` share the last rank.
MODULE_WEIGHT = 100_000
"""kube32 compares nodes by rank, then by module, and then by score. So this is far more than the other scores' sum."""
RANK_WEIGHT = 2 * MODULE_WEIGHT


def _get_pod(cycle: SchedulingCycle) -> BoardPod:
    return cast(BoardPod, cycle.pod)


def filter_node_state(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject the nodes that are terminating or updating, then the cordoned ones, and then those that are not ready."""
    unavailable = list(node_constraints.filter_restricted(cycle))
    yield from (rejection for rejection in unavailable if rejection.reason != NOT_READY)
    yield from node_constraints.filter_unschedulable(cycle)
    yield from (rejection for rejection in unavailable if rejection.reason == NOT_READY)


def filter_taints(cycle: SchedulingCycle) -> list[Rejection]:
    return cycle.snapshot.get_or_compute(_group_nodes_by_taint, cycle.pod.request.tolerations)


def _group_nodes_by_taint(snapshot: Snapshot, tolerations: tuple[Toleration, ...]) -> list[Rejection]:
    """Reject each node for its first untolerated NoExecute taint, or else for its first NoSchedule taint."""
    groups: dict[str, list[str]] = {}
    for row in np.flatnonzero(node_constraints.select_untolerated_nodes(snapshot, tolerations)).tolist():
        node = snapshot.nodes[snapshot.names[row]]
        taints = sorted(node.taints, key=lambda taint: taint.effect != "NoExecute")
        taint = find_untolerated_taint(taints, tolerations)
        assert taint is not None
        groups.setdefault(f"node(s) had untolerated taint {{{taint.key}: {taint.value}}}", []).append(node.name)
    return [Rejection(~snapshot.select_all_nodes_except(names), reason) for reason, names in groups.items()]


def filter_module(cycle: SchedulingCycle) -> Iterator[Rejection]:
    if module := _get_pod(cycle).module:
        reason = f"{REASON_MODULE} {module.name}{' at requested digest' if module.digest else ''}"
        yield Rejection(cycle.snapshot.select_nodes(_lacks_module, module), reason)


def _lacks_module(node: BoardNode, module: Module) -> bool:
    # A board with older firmware has no list. It may have the module, but it would ignore a digest.
    return bool(module.digest) if node.modules is None else module not in node.modules


def filter_claim(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject the nodes that do not have the pod's claim, or the storage that its volume needs."""
    pod = _get_pod(cycle)
    snapshot = cycle.snapshot
    claim = ClaimPlacement() if pod.claim is None else find_claim_placement(snapshot.cache, pod.namespace, pod.claim)
    if claim.problem:
        yield Rejection(snapshot.select_all_nodes(), claim.problem)
    if pod.needs_card and claim.medium not in (None, CARD):
        reason = "persistentvolumeclaim is on flash but the Pod requires a microSD card"
        yield Rejection(snapshot.select_all_nodes(), reason)
    if claim.node:
        yield Rejection(snapshot.select_all_nodes_except([claim.node]), REASON_CONFLICT)
    medium = CARD if pod.needs_card else claim.medium
    if medium or claim.size is not None:
        reasons = snapshot.cache.check_nodes(check_storage, medium, claim.size)
        yield from _group_rejections(map(reasons.__getitem__, snapshot.names))


def _group_rejections(reasons: Iterable[str | None]) -> Iterator[Rejection]:
    """Yield a rejection for each distinct reason, given the reason of each node or None."""
    by_node = np.array(list(reasons), object)
    for reason in sorted(set(by_node) - {None}):
        yield Rejection(by_node == reason, reason)


def _fit_peripherals(cycle: SchedulingCycle) -> list[PeripheralFit]:
    """Return each node's result for the pod's peripherals, or no results if it needs none."""
    demand = get_demand(cycle.pod)
    if demand is None:
        return []
    fits = cycle.snapshot.cache.check_nodes(check_peripherals, demand)
    return [fits[name] for name in cycle.snapshot.names]


def filter_peripherals(cycle: SchedulingCycle) -> Iterator[Rejection]:
    if cycle.pod.peripherals:
        yield from _group_rejections([fit.reason for fit in _fit_peripherals(cycle)])


def _get_free_amounts(cycle: SchedulingCycle) -> Numbers:
    """Return each node's free amounts, by resource.

    For a pod with peripherals, kube32 counts the units that other pods take from a board's list instead of their
    requests, so that the pins of their buses count too.
    """
    snapshot = cycle.snapshot
    free = snapshot.get_free_amounts()
    if not cycle.pod.peripherals:
        return free
    taken = {row: fit.taken for row, fit in enumerate(_fit_peripherals(cycle)) if fit.taken is not None}
    rows = list(taken)
    free = free.copy()
    for resource in UNIT_NUMBERS:
        index = snapshot.cache.model.resources.index(resource)
        allocatable = snapshot.map_nodes(_get_allocatable_amount, index)[rows]
        free[index, rows] = np.maximum(allocatable - [counts[resource] for counts in taken.values()], 0)
    return free


def filter_resources(cycle: SchedulingCycle) -> Iterator[Rejection]:
    free = _get_free_amounts(cycle)
    resources = cycle.snapshot.cache.model.resources
    for index, minimum, reason in cycle.pod.request.checks:
        yield Rejection(free[index] < minimum, reason, resource=resources[index])


def filter_devices(cycle: SchedulingCycle) -> Iterator[Rejection]:
    for device in _get_pod(cycle).devices:
        yield Rejection(cycle.snapshot.select_nodes(_lacks_device, device), f"Insufficient {device}")


def _lacks_device(node: BoardNode, device: str) -> bool:
    return not node.resources.get(device)


def filter_pod_affinity(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Apply all three rules for one topology key after another, whereas upstream applies one rule after another."""
    violations = [
        (key, Rejection(nodes, reason))
        for reason, by_key in (
            (inter_pod_affinity.REASON_AFFINITY, inter_pod_affinity.list_affinity_violations(cycle)),
            (inter_pod_affinity.REASON_ANTI_AFFINITY, inter_pod_affinity.list_anti_affinity_violations(cycle)),
            (REASON_EXISTING_ANTI_AFFINITY, inter_pod_affinity.list_existing_anti_affinity_violations(cycle)),
        )
        for key, nodes in by_key
    ]
    for _, rejection in sorted(violations, key=lambda violation: violation[0]):
        yield rejection


def filter_spread(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Apply upstream's rule, except that any missing label is reported before any skew."""
    if required := [constraint for constraint in cycle.pod.spread if constraint.required]:
        yield Rejection(~topology_spread.select_labeled_nodes(cycle, required), topology_spread.REASON_MISSING_LABEL)
        yield from topology_spread.filter_topology_spread(cycle)


_FILTERS = (
    filter_node_state,
    node_constraints.filter_node_name,
    node_constraints.filter_node_affinity,
    filter_taints,
    filter_module,
    filter_claim,
    filter_peripherals,
    filter_resources,
    filter_devices,
    filter_pod_affinity,
    filter_spread,
)


def filter_nodes(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Run all filters, and reject each node only for its first reason."""
    remaining = cycle.snapshot.select_all_nodes()
    for step in _FILTERS:
        for rejection in step(cycle):
            if np.count_nonzero(rejection.nodes):
                yield rejection._replace(nodes=rejection.nodes & remaining)
                remaining &= ~rejection.nodes


def score_resources(cycle: SchedulingCycle, feasible: Mask) -> Numbers:
    """Score nodes by the mean of the percentages of memory, pins and CPU that would be left.

    CPU counts only for a pod that requests some. A node without pins has 100% of them left.
    """
    snapshot = cycle.snapshot
    resources = snapshot.cache.model.resources
    amounts = cycle.pod.request.amounts
    free = _get_free_amounts(cycle)
    indexes = [resources.index("memory"), resources.index(GPIO)]
    if CPU in resources and amounts[resources.index(CPU)]:
        indexes.append(resources.index(CPU))
    total = snapshot.create_zero_array()
    for index in indexes:
        allocatable = snapshot.map_nodes(_get_allocatable_amount, index)
        left = (free[index] - amounts[index]) * MAX_SCORE // np.maximum(allocatable, 1)
        total += np.where(allocatable > 0, left, MAX_SCORE)
    return total // len(indexes)


def _get_allocatable_amount(node: BoardNode, index: int) -> int:
    return min(node.allocatable[index], MAX_AMOUNT)


def score_node_affinity(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Add the weight of each preferred term that a node matches."""
    terms = cycle.pod.preferred_nodes
    return cycle.snapshot.map_nodes(node_constraints.sum_weights, terms) if terms else None


def score_taints(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Subtract 100 for each untolerated PreferNoSchedule taint."""
    counts = cycle.snapshot.map_nodes(node_constraints.count_soft_taints, cycle.pod.request.tolerations)
    return -MAX_SCORE * counts if np.count_nonzero(counts) else None


def score_pod_affinity(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Scale the weights of the pod affinity terms from 0 to 100 over all nodes, including the rejected ones."""
    weights = inter_pod_affinity.sum_affinity_weights(cycle)
    if weights is None:
        return None
    lowest = int(weights.min())
    return MAX_SCORE * (weights - lowest) // max(int(weights.max()) - lowest, 1)


def score_spread(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Add 0 to 100 for each ScheduleAnyway constraint, from its fullest domain to its emptiest."""
    constraints = [constraint for constraint in cycle.pod.spread if not constraint.required]
    if not constraints:
        return None
    labeled = topology_spread.select_labeled_nodes(cycle, constraints)
    total = cycle.snapshot.create_zero_array()
    for constraint in constraints:
        counts, eligible = topology_spread.count_pods_by_domain(cycle, constraint, labeled)
        if eligible.any():
            most = int(counts[eligible].max())
            spread = most - int(counts[eligible].min())
            total += (MAX_SCORE * (most - counts) // spread if spread else MAX_SCORE) * eligible
    return total


def score_listed_module(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Prefer the nodes that list the pod's module to those without a list, if both kinds are feasible."""
    if _get_pod(cycle).module is None:
        return None
    has_list = cycle.snapshot.select_nodes(_lists_modules)
    is_mixed = 0 < np.count_nonzero(has_list & feasible) < np.count_nonzero(feasible)
    return has_list.astype(np.int64) if is_mixed else None


def _lists_modules(node: BoardNode) -> bool:
    return node.modules is not None


def score_ranking(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Score nodes by the first entry of `kube32.io/prefer-nodes` that they match. The last entry scores 1."""
    ranking = _get_pod(cycle).ranking
    return cycle.snapshot.map_nodes(_rank_node, ranking) if ranking else None


def _rank_node(node: BoardNode, ranking: tuple[str, ...]) -> int:
    for index, entry in enumerate(ranking):
        key, is_label, value = entry.partition("=")
        matches = node.labels.get(key) == value if is_label else node.name == entry
        if matches:
            return max(min(len(ranking), MAX_RANKS) - index, 1)
    return 0


STEPS = Steps(
    pre_filters=[],
    node=[filter_nodes],  # Only a preemption needs the filters in groups.
    capacity=[],
    topology=[],
    scores={
        "LeastAllocated": (score_resources, 1),
        "NodeAffinity": (score_node_affinity, 1),
        "TaintToleration": (score_taints, 1),
        "InterPodAffinity": (score_pod_affinity, 1),
        "PodTopologySpread": (score_spread, 1),
        "ListedModule": (score_listed_module, MODULE_WEIGHT),
        "PreferNodes": (score_ranking, RANK_WEIGHT),
    },
)
