"""Make room for a pod by evicting pods of lower priority."""

from __future__ import annotations

from kube32_sim.kestrel.bindings import get_eviction_sort_key
from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.kestrel.preemption import PreemptionEvaluator
from kube32_sim.scheduler.framework import Framework, Nomination


class PriorityPreemption:
    """Post-filter that nominates a node and selects the lower-priority pods to evict from it.

    It prefers the node whose most important victim has the lowest priority, and then the node with the fewest victims.
    """

    def __init__(self, framework: Framework) -> None:
        self._framework, self._cache = framework, framework.cache
        self._search = PreemptionEvaluator(self._cache.bindings, self._cache.picker)

    def __call__(self, spec: PodSpec, nominated: Node | None) -> Nomination | None:
        if not spec.preempts or min(self._cache.priorities, default=spec.priority) >= spec.priority:
            return None
        if nominated is not None and self._fits_after_termination(spec, nominated):
            return nominated.name, ()
        found = self._search.find_preemption(self._cache.new_pod(spec))
        if found is None:
            return None
        node, victims = found
        return node.name, tuple(victim.name for victim in sorted(victims, key=get_eviction_sort_key))

    def _fits_after_termination(self, spec: PodSpec, node: Node) -> bool:
        cache = self._cache
        with cache.transaction():
            for key, pod in list(cache.bindings.get_pods_on_node(node.name).items()):
                if pod.spec.priority < spec.priority and key in cache.pods and cache.pods[key].terminating:
                    cache.forget(pod)
            return not self._framework.run_filters(spec, (node,))
