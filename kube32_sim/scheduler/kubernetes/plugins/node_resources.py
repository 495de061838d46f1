"""The NodePorts, NodeResourcesFit, NodeResourcesBalancedAllocation and ImageLocality plugins."""

from collections.abc import Iterator, Mapping

import numpy as np

from kube32_sim.scheduler.kubernetes.model import ANY_ADDRESS, RESOURCES, HostPort, KubernetesNode, KubernetesPod
from kube32_sim.scheduler.kubernetes.profiles import ScoringStrategy
from kube32_sim.scheduler.kubernetes.snapshot import (
    MAX_SCORE,
    Mask,
    Numbers,
    Rejection,
    Rows,
    SchedulingCycle,
    Snapshot,
)

MIN_IMAGE_BYTES = 23 * 2**20
MAX_IMAGE_BYTES = 1000 * 2**20
ALWAYS_SCORED = ("cpu", "memory", "ephemeral-storage")


def filter_host_ports(cycle: SchedulingCycle) -> Iterator[Rejection]:
    if ports := cycle.pod.host_ports:
        in_use = cycle.sum_pods(_uses_any_port, ports) > 0
        yield Rejection(in_use, "node(s) didn't have free ports for the requested pod ports", resolvable=True)


def _uses_any_port(pod: KubernetesPod, ports: tuple[HostPort, ...]) -> bool:
    return any(
        (used.port, used.protocol) == (wanted.port, wanted.protocol)
        and (used.address == wanted.address or ANY_ADDRESS in (used.address, wanted.address))
        for used in pod.host_ports
        for wanted in ports
    )


def filter_resources(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject nodes that cannot fit the pod's requests, with a separate reason for each insufficient resource."""
    ignored = cycle.profile.ignored_resources
    for resource, amount in cycle.pod.requests.items():
        if ignored and _is_ignored(resource, ignored):
            continue
        allocatable = cycle.snapshot.map_nodes(_get_allocatable_amount, resource)
        insufficient = allocatable - cycle.sum_pods(_get_requested_amount, resource) < amount
        if resource == "pods":
            yield Rejection(insufficient, "Too many pods", resolvable=True, resource=resource)
        elif np.count_nonzero(insufficient):
            too_small = allocatable < amount
            yield Rejection(too_small, f"Insufficient {resource}", resource=resource)
            yield Rejection(insufficient & ~too_small, f"Insufficient {resource}", resolvable=True, resource=resource)


def _is_ignored(resource: str, ignored: frozenset[str]) -> bool:
    group, slash, _ = resource.partition("/")
    is_extended = bool(slash) and not group.endswith("kubernetes.io")
    return is_extended and (resource in ignored or group in ignored)


def _is_scored(resource: str, requests: Mapping[str, int]) -> bool:
    """Return whether a resource counts for a pod. A GPU, for example, counts only for the pods that request one."""
    return resource in ALWAYS_SCORED or (resource != "pods" and requests.get(resource, 0) > 0)


def score_resources(cycle: SchedulingCycle, feasible: Mask) -> Numbers:
    """Score nodes by the weighted mean of the scores that the profile's strategy gives their resources.

    A resource that a node does not have is excluded from the mean.
    """
    strategy = cycle.profile.scoring_strategy
    requests = cycle.pod.scored_requests
    resources = tuple(entry for entry in strategy.resources if _is_scored(entry[0], requests))
    if not resources:
        return cycle.snapshot.create_zero_array()
    amounts = [requests.get(name, 0) for name, _ in resources]
    return cycle.snapshot.map_rows(_score_usage, strategy, resources, *amounts)


def _score_usage(
    snapshot: Snapshot, rows: Rows, strategy: ScoringStrategy, resources: tuple[tuple[str, int], ...], *requests: int
) -> Numbers:
    weighted = []
    for (resource, weight), request in zip(resources, requests, strict=True):
        allocatable = snapshot.map_nodes(_get_allocatable_amount, resource)[rows]
        used = np.minimum(snapshot.sum_pods(_get_scored_usage, resource)[rows] + request, allocatable)
        share = allocatable - used if strategy.type == "LeastAllocated" else used
        scores = share * MAX_SCORE // np.maximum(allocatable, 1)
        if strategy.curve:
            scores = np.frombuffer(strategy.curve, np.uint8).astype(np.int64)[scores] * (allocatable > 0)
        weighted.append(scores if weight == 1 else scores * weight)
    total: Numbers = sum(weighted[1:], weighted[0])
    if not strategy.curve:
        return total // snapshot.map_nodes(_sum_resource_weights, resources)[rows]
    # RequestedToCapacityRatio also excludes resources that score 0, and rounds to the nearest integer.
    weights = sum((scores > 0) * weight for scores, (_, weight) in zip(weighted, resources, strict=True))
    return np.asarray(total / np.maximum(weights, 1) + 0.5, np.int64)


def score_balanced_allocation(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Score nodes higher if the utilization of their resources would be more similar after placing the pod.

    Return None if the pod requests none of the profile's resources, which are CPU and memory by default.
    """
    requests = cycle.pod.requests
    resources = tuple(name for name in cycle.profile.balanced_resources if _is_scored(name, requests))
    amounts = [requests.get(name, 0) for name in resources]
    return cycle.snapshot.map_rows(_score_balance, resources, *amounts) if any(amounts) else None


def _score_balance(snapshot: Snapshot, rows: Rows, resources: tuple[str, ...], *requests: int) -> Numbers:
    fractions = []
    for resource, request in zip(resources, requests, strict=True):
        requested = snapshot.sum_pods(_get_requested_amount, resource)[rows] + request
        allocatable = snapshot.map_nodes(_get_allocatable_amount, resource)[rows]
        fractions.append(np.minimum(requested / np.maximum(allocatable, 1), 1))
    if len(resources) == 2:
        deviation = np.abs(fractions[0] - fractions[1]) / 2 * snapshot.select_nodes(_has_all_resources, resources)[rows]
    else:
        missing = [snapshot.map_nodes(_get_allocatable_amount, resource)[rows] == 0 for resource in resources]
        present = np.ma.masked_array(fractions, missing)
        # kube-scheduler has its own formula for two resources, and the rounding errors affect the score.
        halved_range = present.ptp(axis=0).filled(0) / 2
        deviation = np.where(present.count(axis=0) == 2, halved_range, present.std(axis=0).filled(0))
    return np.asarray((1 - deviation) * MAX_SCORE, np.int64)


def _get_allocatable_amount(node: KubernetesNode, resource: str) -> int:
    # The cache corrects `capacity` for boards, which report free rather than allocatable memory.
    return node.capacity[RESOURCES.index(resource)] if resource in RESOURCES else node.resources.get(resource, 0)


def _has_all_resources(node: KubernetesNode, resources: tuple[str, ...]) -> bool:
    return all(_get_allocatable_amount(node, resource) for resource in resources)


def _sum_resource_weights(node: KubernetesNode, resources: tuple[tuple[str, int], ...]) -> int:
    return max(1, sum(weight for resource, weight in resources if _get_allocatable_amount(node, resource)))


def _get_requested_amount(pod: KubernetesPod, resource: str) -> int:
    return pod.requests.get(resource, 0)


def _get_scored_usage(pod: KubernetesPod, resource: str) -> int:
    return pod.scored_usage.get(resource, 0)


def score_image_locality(cycle: SchedulingCycle, feasible: Mask) -> Numbers:
    """Score nodes higher if they already have the pod's images.

    Each image is weighted by its size and by the fraction of nodes that have it.
    """
    return cycle.snapshot.get_or_compute(_score_images, cycle.pod.images)


def _score_images(snapshot: Snapshot, images: tuple[str, ...]) -> Numbers:
    total = snapshot.create_zero_array()
    limit = MAX_IMAGE_BYTES * max(len(images), 1)
    for image in images:
        sizes = snapshot.map_nodes(_get_image_size, image)
        total += (sizes * (np.count_nonzero(sizes) / len(sizes))).astype(np.int64)
    return MAX_SCORE * (total.clip(MIN_IMAGE_BYTES, limit) - MIN_IMAGE_BYTES) // (limit - MIN_IMAGE_BYTES)


def _get_image_size(node: KubernetesNode, image: str) -> int:
    return node.images.get(image, 0)
