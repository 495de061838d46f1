"""The NodePorts, NodeResourcesFit, NodeResourcesBalancedAllocation and ImageLocality plugins."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from kube32_sim.scheduler.kubernetes.model import ANY_ADDRESS, RESOURCES, HostPort, KubernetesNode, KubernetesPod
from kube32_sim.scheduler.kubernetes.snapshot import (
    MAX_SCORE,
    Mask,
    Numbers,
    Rejection,
    Rows,
    SchedulingCycle,
    Snapshot,
)

MIN_IMAGE_BYTES, MAX_IMAGE_BYTES = 23 * 2**20, 1000 * 2**20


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
    for resource, amount in cycle.pod.requests.items():
        allocatable = cycle.snapshot.map_nodes(_get_allocatable_amount, resource)
        insufficient = allocatable - cycle.sum_pods(_get_requested_amount, resource) < amount
        if resource == "pods":
            yield Rejection(insufficient, "Too many pods", resolvable=True)
        elif np.count_nonzero(insufficient):
            too_small = allocatable < amount
            yield Rejection(too_small, f"Insufficient {resource}")
            yield Rejection(insufficient & ~too_small, f"Insufficient {resource}", resolvable=True)


def score_least_allocated(cycle: SchedulingCycle, feasible: Mask) -> Numbers:
    """Score nodes by the mean percentage of CPU and memory that would remain free after placing the pod.

    A resource that a node does not have is excluded from the mean.
    """
    return cycle.snapshot.map_rows(_score_free_share, *[cycle.pod.scored_requests.get(name, 0) for name in RESOURCES])


def _score_free_share(snapshot: Snapshot, rows: Rows, *requests: int) -> Numbers:
    shares = []
    for resource, request in zip(RESOURCES, requests, strict=True):
        allocatable = snapshot.map_nodes(_get_allocatable_amount, resource)[rows]
        free = allocatable - snapshot.sum_pods(_get_scored_usage, resource)[rows] - request
        shares.append(np.maximum(free, 0) * MAX_SCORE // np.maximum(allocatable, 1))
    total: Numbers = shares[0] + shares[1]
    return np.where(snapshot.select_nodes(_has_cpu_and_memory)[rows], total // 2, total)


def score_balanced_allocation(cycle: SchedulingCycle, feasible: Mask) -> Numbers | None:
    """Score nodes higher if their CPU and memory utilization would be more similar after placing the pod.

    Return None if the pod requests neither resource.
    """
    if not any(cycle.pod.request.amounts):
        return None
    return cycle.snapshot.map_rows(_score_balance, *[cycle.pod.requests.get(name, 0) for name in RESOURCES])


def _score_balance(snapshot: Snapshot, rows: Rows, *requests: int) -> Numbers:
    fractions = []
    for resource, request in zip(RESOURCES, requests, strict=True):
        requested = snapshot.sum_pods(_get_requested_amount, resource)[rows] + request
        allocatable = snapshot.map_nodes(_get_allocatable_amount, resource)[rows]
        fractions.append(np.minimum(requested / np.maximum(allocatable, 1), 1))
    deviation = np.abs(fractions[0] - fractions[1]) / 2 * snapshot.select_nodes(_has_cpu_and_memory)[rows]
    return np.asarray((1 - deviation) * MAX_SCORE, np.int64)


def _get_allocatable_amount(node: KubernetesNode, resource: str) -> int:
    # The cache corrects `capacity` for boards, which report free rather than allocatable memory.
    return node.capacity[RESOURCES.index(resource)] if resource in RESOURCES else node.resources.get(resource, 0)


def _has_cpu_and_memory(node: KubernetesNode) -> bool:
    return all(node.capacity)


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
    total, limit = snapshot.create_zero_array(), MAX_IMAGE_BYTES * max(len(images), 1)
    for image in images:
        sizes = snapshot.map_nodes(_get_image_size, image)
        total += (sizes * (np.count_nonzero(sizes) / len(sizes))).astype(np.int64)
    return MAX_SCORE * (total.clip(MIN_IMAGE_BYTES, limit) - MIN_IMAGE_BYTES) // (limit - MIN_IMAGE_BYTES)


def _get_image_size(node: KubernetesNode, image: str) -> int:
    return node.images.get(image, 0)
