"""Compute the next sizes of a Deployment's ReplicaSets.

`new` is the ReplicaSet with the current template, and `old` lists the others, oldest first.
"""

from collections.abc import Sequence

from kube32_controllers.upstream.deployment.replica_sets import (
    DESIRED_REPLICAS,
    MAX_REPLICAS,
    compute_max_total_replicas,
    compute_min_available,
    has_current_status,
    is_scaled_to_zero,
    sum_desired_replicas,
    sum_status_field,
    uses_recreate_strategy,
)
from kube32_sim.apimachinery.meta import get_name, parse_int_annotation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.options import UPSTREAM_WORKLOADS, WorkloadRules

Sizes = dict[str, int]  # replicas by ReplicaSet name


def was_scaled(deployment: JsonObject, replica_sets: Sequence[JsonObject]) -> bool:
    """Return whether the Deployment's `spec.replicas` differs from the value annotated on any active ReplicaSet."""
    sizes = {parse_int_annotation(item, DESIRED_REPLICAS) for item in replica_sets if sum_desired_replicas(item)}
    return bool(sizes - {None, sum_desired_replicas(deployment)})


def waits_for_old_pods(deployment: JsonObject, old: Sequence[JsonObject]) -> bool:
    """Return whether the strategy is Recreate and old pods, including terminating ones, may still exist."""
    stopped = all(map(is_scaled_to_zero, old)) and not sum_status_field("terminatingReplicas", *old)
    return uses_recreate_strategy(deployment) and not stopped


def compute_new_replica_set_size(deployment: JsonObject, size: int, old: Sequence[JsonObject]) -> int:
    """Return the next replica count of the new ReplicaSet, whose current count is `size`.

    The count grows as far as maxSurge allows, but never exceeds the Deployment's `spec.replicas`.
    """
    room = compute_max_total_replicas(deployment) - sum_desired_replicas(*old)
    return min(sum_desired_replicas(deployment), max(size, room))


def compute_rollout_sizes(
    deployment: JsonObject, new: JsonObject | None, old: Sequence[JsonObject], rules: WorkloadRules = UPSTREAM_WORKLOADS
) -> Sizes:
    """Return the new replica counts of the ReplicaSets that the next rollout step resizes, by name."""
    if new is None or waits_for_old_pods(deployment, old):
        return {get_name(item): 0 for item in old if sum_desired_replicas(item)}
    if rules.deployments_own_pods and (shrunk := _give_up_lost_pods(old)):
        return shrunk
    size = compute_new_replica_set_size(deployment, sum_desired_replicas(new), old)
    if size != sum_desired_replicas(new):
        return {get_name(new): size}
    before = {get_name(item): sum_desired_replicas(item) for item in old}
    sizes = dict(before)
    # Remove unavailable pods first: that costs no availability, and they could otherwise block the rollout.
    for unavailable_only in (True, False):
        if unavailable_only and rules.replaces_unready_outdated_pods:
            replacements = min(sum_desired_replicas(new), sum_status_field("replicas", new))
        else:
            replacements = _count_available_pods(new)
        budget = max(0, sum(sizes.values()) + replacements - compute_min_available(deployment))
        for item in old:
            name = get_name(item)
            kept = _count_available_pods(item) if unavailable_only else 0
            removed = min(budget, sizes[name] - kept)
            sizes[name] -= removed
            budget -= removed
    return {name: size for name, size in sizes.items() if size != before[name]}


def _give_up_lost_pods(old: Sequence[JsonObject]) -> Sizes:
    """Return the number of remaining pods for each old ReplicaSet that has fewer than it wants."""
    return {
        get_name(item): remaining
        for item in old
        if (remaining := sum_status_field("replicas", item)) < sum_desired_replicas(item) and has_current_status(item)
    }


def _count_available_pods(replica_set: JsonObject) -> int:
    """Count the available pods, except those that the ReplicaSet is about to delete."""
    return min(sum_desired_replicas(replica_set), sum_status_field("availableReplicas", replica_set))


def compute_scaled_sizes(deployment: JsonObject, new: JsonObject | None, replica_sets: Sequence[JsonObject]) -> Sizes:
    """Return the ReplicaSet sizes, by name, that apply `spec.replicas` without advancing the rollout.

    During a rolling update, the ReplicaSets that have replicas are scaled in proportion to their sizes.
    """
    replicas = sum_desired_replicas(deployment)
    active = [item for item in replica_sets if sum_desired_replicas(item)]
    if not active:
        latest = [new] if new else replica_sets[-1:]
        return {get_name(item): replicas for item in latest}
    if len(active) == 1:
        return {get_name(active[0]): replicas}
    if new and _is_saturated(new, replicas):
        return {get_name(item): 0 for item in active if item is not new}
    if uses_recreate_strategy(deployment):
        # Upstream does not update the annotations either, so the Deployment is stuck until its old size is restored.
        return {}
    return _scale_proportionally(deployment, active)


def _is_saturated(replica_set: JsonObject, replicas: int) -> bool:
    """Return whether a ReplicaSet alone provides all `replicas` of its Deployment."""
    return (
        sum_desired_replicas(replica_set) == replicas
        and _count_available_pods(replica_set) == replicas
        and parse_int_annotation(replica_set, DESIRED_REPLICAS) == replicas
    )


def _scale_proportionally(deployment: JsonObject, active: Sequence[JsonObject]) -> Sizes:
    total = compute_max_total_replicas(deployment) if sum_desired_replicas(deployment) else 0
    remaining = total - sum_desired_replicas(*active)
    growing = remaining > 0
    # Among equal sizes, the newest grows first and the oldest shrinks first.
    ordered = sorted(reversed(active) if growing else active, key=sum_desired_replicas, reverse=True)
    sizes: Sizes = {}
    for item in ordered:
        previous_total = (
            parse_int_annotation(item, MAX_REPLICAS)
            or sum_status_field("replicas", deployment)
            or sum_desired_replicas(*active)
        )
        size = sum_desired_replicas(item)
        proportional = int(size * total / previous_total + 0.5)  # rounds halves up, unlike round()
        share = proportional - size if remaining else 0
        change = min(share, remaining) if growing else max(share, remaining)
        sizes[get_name(item)] = size + change
        remaining -= change
    # The largest ReplicaSet absorbs the rounding error.
    largest = get_name(ordered[0])
    return sizes | {largest: max(0, sizes[largest] + remaining)}
