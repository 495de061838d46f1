"""Schedule Kubernetes pods by Kestrel's rules."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from kube32_sim.apis.core.node_state import MEMORY_RESOURCES
from kube32_sim.kestrel.bindings import get_eviction_sort_key
from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.kestrel.preemption import PreemptionEvaluator
from kube32_sim.kestrel.specs import TAINT_EFFECTS
from kube32_sim.options import BASELINE, Firmware
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.scheduler.interface import Decision, Nomination
from kube32_sim.scheduler.kestrel.model import MODEL
from kube32_sim.scheduler.kestrel.refusals import list_refusals
from kube32_sim.scheduler.kestrel.translation.pins import require_free_units, require_held_pins
from kube32_sim.scheduler.policy_algorithm import PolicyAlgorithm


class KestrelAlgorithm(PolicyAlgorithm):
    """Selects the least allocated node that passes Kestrel's filters, and preempts pods if there is none."""

    name = "kestrel"
    handled_fields = (
        *("affinity", "preemptionPolicy", "priority", "priorityClassName", "resourceClaims", "resources"),
        *("runtimeClassName", "schedulerName", "schedulingGates", "topologySpreadConstraints"),
    )
    honored_taint_effects = TAINT_EFFECTS

    def __init__(self, firmware: Firmware = BASELINE) -> None:
        self.model = replace(MODEL, constant_resources=MEMORY_RESOURCES if firmware.has_constant_memory else ())
        super().__init__()
        self._preemption = PreemptionEvaluator(self.cache.bindings, self.cache.picker)

    def find_unsupported_reason(self, pod: PodInfo) -> str:
        return "; ".join(map(str, list_refusals(self.cache, pod.requirements, pod.key)))

    def schedule(self, pod: PodInfo) -> Decision:
        return super().schedule(_restrict_if_requeued(pod))

    def explain(self, pod: PodInfo, nodes: Collection[Node]) -> dict[str, str]:
        return super().explain(_restrict_if_requeued(pod), nodes)

    def select_node_for_victim(self, spec: PodSpec) -> tuple[int, Node] | None:
        """Return the score and the node that a pod would get if it were a waiting victim, or None if none fits."""
        return self.select_node(require_free_units(spec, keep_filter=True))

    def decide(self, spec: PodSpec, nominated: Node | None = None) -> Decision:
        if nominated is not None:
            # The kubelet would reject a preemptor that is bound while a victim still holds pins that it needs.
            spec = require_held_pins(spec, keep_filter=True)
        return super().decide(spec, nominated)

    def find_preemption(self, spec: PodSpec, nominated: Node | None = None) -> Nomination | None:
        """Return the node whose most important victim has the lowest priority, and then the fewest victims."""
        if not spec.preempts or min(self.cache.priorities, default=spec.priority) >= spec.priority:
            return None
        # The filters only count buses, but a pod that names bus 0 gains nothing if the holder of bus 1 is evicted.
        spec = require_free_units(spec)
        if nominated is not None and self._fits_after_termination(spec, nominated):
            return nominated.name, ()  # The earlier victims are still terminating, so evict no others.
        if best := self.select_node(spec):
            return best[1].name, ()  # A pod has left, and its board has not reported the freed pins yet.
        found = self._preemption.find_preemption(self.cache.new_pod(spec))
        if found is None:
            return None
        node, victims = found
        return node.name, tuple(victim.name for victim in sorted(victims, key=get_eviction_sort_key))

    def _fits_after_termination(self, spec: PodSpec, node: Node) -> bool:
        cache = self.cache
        with cache.transaction():
            for key, pod in list(cache.bindings.get_pods_on_node(node.name).items()):
                if pod.spec.priority < spec.priority and key in cache.pods and cache.pods[key].terminating:
                    cache.forget(pod)
            return not self.run_filters(spec, (node,))


def _restrict_if_requeued(pod: PodInfo) -> PodInfo:
    """Return a waiting victim as a pod that never preempts, and that waits for its pins instead of failing."""
    if not pod.is_requeued:
        return pod
    spec = replace(require_free_units(pod.requirements.spec, keep_filter=True), preempts=False)
    return replace(pod, requirements=replace(pod.requirements, spec=spec))
