"""Show what a pending pod needs beside what the nodes have free, as the scheduler counts both."""

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.features.why.amounts import format_quantity
from kube32_sim.scheduler.interface import SchedulingAlgorithm


class _Shortage(NamedTuple):
    node: str
    needed: int
    free: int


def describe_shortages(algorithm: SchedulingAlgorithm, pod_key: str) -> Iterator[str]:
    """Yield a line for each resource that keeps a pod pending. It names the best of the nodes that lack it."""
    cache = algorithm.cache
    pod = cache.waiting.get(pod_key)
    # The request of a nominated pod has already been subtracted from what its node has free.
    if pod is None or cache.get_assigned_pod(pod_key) or algorithm.find_unsupported_reason(pod):
        return
    spec = algorithm.build_checked_spec(pod)
    shortages = algorithm.list_shortages(spec)
    if not all(algorithm.explain(pod, cache.table.nodes.values()).values()):
        return  # The pod fits now, and is only waiting for the next scheduling attempt.
    for index, resource in enumerate(algorithm.model.resources):
        nodes = [cache.table.nodes[name] for name in sorted(shortages) if resource in shortages[name]]
        if nodes and resource != "pods":  # "Too many pods" needs no amounts.
            # Kestrel can check several amounts of one resource, such as the request and what a board charges.
            fitted = algorithm.model.policy.fitted
            indexes = [other for other, _, _ in spec.request.checks if fitted[other] == resource] or [index]
            by_node = (
                [_Shortage(node.name, spec.request.amounts[other], node.free[other]) for other in indexes]
                for node in nodes
            )
            closest = min((max(amounts, key=_get_deficit) for amounts in by_node), key=_get_deficit)
            yield (
                f"not enough {resource}: the pod needs {format_quantity(resource, closest.needed)}, "
                f"and node {closest.node} comes closest with {format_quantity(resource, max(closest.free, 0))} free"
            )


def _get_deficit(shortage: _Shortage) -> int:
    return shortage.needed - shortage.free
