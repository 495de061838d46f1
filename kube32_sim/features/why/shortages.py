"""Show what a pending pod needs beside what the nodes have free, as the scheduler counts both."""

from collections.abc import Iterator

from kube32_sim.features.amounts import format_quantity
from kube32_sim.scheduler.interface import SchedulingAlgorithm


def describe_shortages(algorithm: SchedulingAlgorithm, pod_key: str) -> Iterator[str]:
    """Yield a line for each resource that keeps a pod pending. It names the best of the nodes that lack it."""
    cache = algorithm.cache
    pod = cache.waiting.get(pod_key)
    # The request of a nominated pod has already been subtracted from what its node has free.
    if pod is None or cache.get_assigned_pod(pod_key) or algorithm.find_unsupported_reason(pod):
        return
    spec = pod.requirements.spec
    shortages = algorithm.list_shortages(spec)
    if not all(algorithm.explain(pod, cache.table.nodes.values()).values()):
        return  # The pod fits now, and is only waiting for the next scheduling attempt.
    for index, resource in enumerate(algorithm.model.resources):
        free = {name: cache.table.nodes[name].free[index] for name in sorted(shortages) if resource in shortages[name]}
        if free and resource != "pods":  # "Too many pods" needs no amounts.
            node, most = max(free.items(), key=lambda item: item[1])
            yield (
                f"not enough {resource}: the pod needs {format_quantity(resource, spec.request.amounts[index])}, "
                f"and node {node} comes closest with {format_quantity(resource, max(most, 0))} free"
            )
