"""The NodeUnschedulable, NodeName, TaintToleration and NodeAffinity plugins."""

from collections.abc import Iterator

from kube32_sim.kestrel.filters import REASON_NODE_SELECTOR, REASON_TAINT, tolerates
from kube32_sim.kestrel.models import Labels, Taint, Toleration
from kube32_sim.scheduler.kubernetes.constraints import CORDON, NodeTerm
from kube32_sim.scheduler.kubernetes.model import KubernetesNode
from kube32_sim.scheduler.kubernetes.snapshot import MAX_SCORE, Mask, Numbers, Rejection, SchedulingCycle, Snapshot


def filter_restricted(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject the nodes that a simulation has excluded with `SchedulerCache.restrict_node`."""
    for reason, count in cycle.snapshot.cache.table.unschedulable_counts.items():
        if count:
            yield Rejection(cycle.snapshot.select_nodes(_is_restricted, reason), reason)


def _is_restricted(node: KubernetesNode, reason: str) -> bool:
    return node.unschedulable_reason == reason


def filter_unschedulable(cycle: SchedulingCycle) -> Iterator[Rejection]:
    cordoned = cycle.snapshot.select_nodes(_is_cordoned, cycle.pod.request.tolerations)
    yield Rejection(cordoned, "node(s) were unschedulable")


def _is_cordoned(node: KubernetesNode, tolerations: tuple[Toleration, ...]) -> bool:
    return node.unschedulable and not _is_tolerated(CORDON, tolerations)


def filter_node_name(cycle: SchedulingCycle) -> Iterator[Rejection]:
    if name := cycle.pod.request.node_name:
        yield Rejection(cycle.snapshot.select_all_nodes_except({name}), "node(s) didn't match the requested node name")


def filter_taints(cycle: SchedulingCycle) -> Iterator[Rejection]:
    yield Rejection(select_untolerated_nodes(cycle.snapshot, cycle.pod.request.tolerations), REASON_TAINT)


def select_untolerated_nodes(snapshot: Snapshot, tolerations: tuple[Toleration, ...]) -> Mask:
    return snapshot.select_nodes(_has_untolerated_taint, tolerations)


def score_taints(cycle: SchedulingCycle, feasible: Mask) -> Numbers:
    """Prefer nodes with fewer untolerated PreferNoSchedule taints."""
    return MAX_SCORE - _normalize_scores(
        cycle.snapshot.map_nodes(count_soft_taints, cycle.pod.request.tolerations), feasible
    )


def _has_untolerated_taint(node: KubernetesNode, tolerations: tuple[Toleration, ...]) -> bool:
    return not all(_is_tolerated(taint, tolerations) for taint in node.taints)


def count_soft_taints(node: KubernetesNode, tolerations: tuple[Toleration, ...]) -> int:
    return sum(not _is_tolerated(taint, tolerations) for taint in node.soft_taints)


def _is_tolerated(taint: Taint, tolerations: tuple[Toleration, ...]) -> bool:
    return any(tolerates(toleration, taint) for toleration in tolerations)


def check_named_nodes(cycle: SchedulingCycle) -> str:
    return "pod affinity terms conflict" if find_allowed_node_names(cycle.pod.required_nodes) == set() else ""


def filter_named_nodes(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject nodes that the required node affinity excludes by name, as it does for DaemonSet pods."""
    if names := find_allowed_node_names(cycle.pod.required_nodes):
        yield Rejection(
            cycle.snapshot.select_all_nodes_except(names), "node(s) didn't satisfy plugin(s) [NodeAffinity]"
        )


def find_allowed_node_names(terms: tuple[NodeTerm, ...] | None) -> set[str] | None:
    """Return the only node names that the terms allow, or None if they allow any name."""
    if not terms:
        return None
    names: set[str] = set()
    for term in terms:
        allowed = [set(values) for _, operator, values in term.fields.requirements if operator == "in"]
        if not allowed:
            return None
        names |= set.intersection(*allowed)
    return names


def filter_node_affinity(cycle: SchedulingCycle) -> Iterator[Rejection]:
    mismatched = ~compute_node_affinity_mask(cycle)
    if (added := cycle.profile.added_required_nodes) is not None:
        allowed = cycle.snapshot.get_or_compute(_match_nodes, (), added)
        yield Rejection(~allowed, "node(s) didn't match scheduler-enforced node affinity")
        mismatched &= allowed
    yield Rejection(mismatched, REASON_NODE_SELECTOR)


def compute_node_affinity_mask(cycle: SchedulingCycle) -> Mask:
    """Return the nodes that match the pod's node selector and required node affinity."""
    return cycle.snapshot.get_or_compute(_match_nodes, cycle.pod.request.selector, cycle.pod.required_nodes)


def _match_nodes(snapshot: Snapshot, selector: Labels, terms: tuple[NodeTerm, ...] | None) -> Mask:
    matching = ~snapshot.select_all_nodes()
    required = dict(selector).items()
    for name in find_allowed_node_names(terms) or snapshot.names:
        if (node := snapshot.nodes.get(name)) and required <= node.labels.items():
            matching[snapshot.rows[name]] = terms is None or any(term.matches(name, node.labels) for term in terms)
    return matching


def score_node_affinity(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Score nodes by the weights of the preferred node affinity terms that they match.

    Return None if neither the pod nor its profile has such terms.
    """
    terms = cycle.pod.preferred_nodes + cycle.profile.added_preferred_nodes
    return _normalize_scores(cycle.snapshot.map_nodes(sum_weights, terms), feasible) if terms else None


def sum_weights(node: KubernetesNode, terms: tuple[tuple[int, NodeTerm], ...]) -> int:
    return sum(weight for weight, term in terms if term.matches(node.name, node.labels))


def _normalize_scores(scores: Numbers, feasible: Mask) -> Numbers:
    highest = int(scores[feasible].max())
    return scores * MAX_SCORE // highest if highest else scores
