"""Filter and score nodes in plain Python, using kube-scheduler's messages. See `affinity` for inter-pod rules."""

from collections.abc import Iterable, Mapping

from kube32_sim.kestrel.models import Labels, Node, Request, Taint, Toleration
from kube32_sim.kestrel.policies import SchedulingPolicy
from kube32_sim.kestrel.score import (
    build_rank_key,
    compute_mean,
    compute_percent_of_allocatable,
    compute_percent_or_zero,
)

REASON_NODE_NAME = "node(s) didn't match the requested node name"
REASON_NODE_SELECTOR = "node(s) didn't match Pod's node affinity/selector"
REASON_TAINT = "node(s) had untolerated taint(s)"
NO_NODES_MESSAGE = "no nodes available to schedule pods"


def selector_matches(match: Labels, labels: Mapping[str, str]) -> bool:
    """Return whether the labels contain every pair in `match`. An empty selector matches everything."""
    return all(labels.get(key) == value for key, value in match)


def tolerates(toleration: Toleration, taint: Taint) -> bool:
    """Return whether a toleration matches a taint. `Exists` with an empty key matches every key."""
    if toleration.effect and toleration.effect != taint.effect:
        return False
    if toleration.operator == "Exists":
        return toleration.key in ("", taint.key)
    return (toleration.key, toleration.value) == (taint.key, taint.value)


def find_untolerated_taint(taints: Iterable[Taint], tolerations: tuple[Toleration, ...]) -> Taint | None:
    """Return the first taint that no toleration matches, or None."""
    for taint in taints:
        if not any(tolerates(toleration, taint) for toleration in tolerations):
            return taint
    return None


def find_static_rejection_reason(policy: SchedulingPolicy, request: Request, node: Node) -> str:
    """Return the reason why a node rejects the request regardless of its pods, or "" if there is none.

    Large clusters use `NodeColumns._run_static_filters` instead, so add a filter to both; a test compares them. Add it
    after the selector, because `NodePicker` counts the nodes that fail the selector without evaluating them.
    """
    if node.unschedulable_reason:
        return node.unschedulable_reason
    if request.node_name and request.node_name != node.name:
        return REASON_NODE_NAME
    if request.selector and not selector_matches(request.selector, node.labels):
        return REASON_NODE_SELECTOR
    for rule in request.node_rules:
        if not rule.allows(node):
            return rule.reason
    if policy.taints and node.taints and find_untolerated_taint(node.taints, request.tolerations) is not None:
        return REASON_TAINT
    return ""


def passes_static_filters(policy: SchedulingPolicy, request: Request, node: Node) -> bool:
    return not find_static_rejection_reason(policy, request, node)


def find_insufficient_resource_reason(request: Request, node: Node) -> str:
    """Return a rejection reason that names the first insufficient resource, or "" if the request fits."""
    free = node.free
    for index, minimum, reason in request.checks:
        if minimum > free[index]:
            return reason
    return ""


def evaluate_node(policy: SchedulingPolicy, request: Request, node: Node) -> int | str:
    """Return the node's score, or the reason of its first failing filter."""
    reason = find_static_rejection_reason(policy, request, node) or find_insufficient_resource_reason(request, node)
    return reason or compute_mean(*compute_free_percentages(policy, request, node))


def compute_free_percentages(policy: SchedulingPolicy, request: Request, node: Node) -> tuple[int, int]:
    """Return the percentages of the two scored resources that would remain free after binding."""
    first, second = policy.scored_indexes
    free = node.free
    requested = request.amounts
    share, total = (
        (compute_percent_of_allocatable, node.allocatable)
        if policy.scores_by_allocatable
        else (compute_percent_or_zero, node.capacity)
    )
    return share(free[first] - requested[first], total[first]), share(free[second] - requested[second], total[second])


def rank_fitting_nodes(policy: SchedulingPolicy, request: Request, nodes: Iterable[Node]) -> list[tuple[int, str]]:
    """Return the rank key of each node that has enough free resources. No other filter is applied."""
    for index, minimum, _ in request.checks:
        nodes = [node for node in nodes if node.free[index] >= minimum]
    if policy.scores_by_allocatable:
        return [
            build_rank_key(node.name, compute_mean(*compute_free_percentages(policy, request, node))) for node in nodes
        ]
    first, second = policy.scored_indexes
    first_amount = request.amounts[first]
    second_amount = request.amounts[second]
    keys = []
    for node in nodes:  # The functions of `score` are inlined, because the calls cost more than the arithmetic.
        free = node.free
        capacity = node.capacity
        first_share = (free[first] - first_amount) * 100 // capacity[first] if capacity[first] > 0 else 0
        second_share = (free[second] - second_amount) * 100 // capacity[second] if capacity[second] > 0 else 0
        keys.append((-((first_share + second_share) // 2), node.name))
    return keys


def format_fit_error(reasons: Mapping[str, int], nodes: int) -> str:
    """Format kube-scheduler's message for an unschedulable pod from node counts by reason."""
    if not nodes:
        return NO_NODES_MESSAGE
    counted = sorted(f"{count} {reason}" for reason, count in reasons.items() if count)
    return f"0/{nodes} nodes are available: {', '.join(counted)}."
