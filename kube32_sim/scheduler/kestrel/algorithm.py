"""Schedule Kubernetes pods by Kestrel's rules.

Pods are filtered by their requests, with four exceptions for the pins and memory that they would hold on a board:

- A preemption counts both, and so does the binding of the nominated pod.
- A waiting victim is bound only where both fit.
- A pod that could preempt another takes a board on which its memory fits, if it finds one or can make room.
- No pod is bound to a board on which it would take a preemptor's memory.

The exceptions for memory apply only to simulated boards. Since firmware 0.2, boards also list their wiring and their
storage, which `board_hardware.py` filters by.
"""

from dataclasses import replace
from functools import lru_cache

from kube32_sim.apis.kube32.memory import select_overhead
from kube32_sim.kestrel.bindings import get_eviction_sort_key
from kube32_sim.kestrel.models import Node, PodSpec, Request
from kube32_sim.kestrel.preemption import PreemptionEvaluator
from kube32_sim.kestrel.specs import TAINT_EFFECTS
from kube32_sim.options import BASELINE, Firmware
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.scheduler.interface import Decision, Nomination
from kube32_sim.scheduler.kestrel.board_hardware import restrict_to_claim, restrict_to_peripherals
from kube32_sim.scheduler.kestrel.board_memory import BoardMemory, get_charge
from kube32_sim.scheduler.kestrel.model import build_model
from kube32_sim.scheduler.kestrel.refusals import list_refusals
from kube32_sim.scheduler.kestrel.translation.held_resources import (
    require_free_units,
    require_held_memory,
    require_held_pins,
)
from kube32_sim.scheduler.policy_algorithm import PolicyAlgorithm


class KestrelAlgorithm(PolicyAlgorithm):
    """Selects the least allocated node that passes Kestrel's filters, and preempts pods if there is none."""

    name = "kestrel"
    handled_fields = (
        *("affinity", "preemptionPolicy", "priority", "priorityClassName", "resourceClaims", "resources"),
        *("runtimeClassName", "schedulerName", "schedulingGates", "topologySpreadConstraints"),
    )
    honored_taint_effects = TAINT_EFFECTS

    def __init__(self, firmware: Firmware = BASELINE, *, strict: bool = False) -> None:
        self.overhead = select_overhead(is_in_spec=firmware.sets_overhead, strict=strict)
        self.model = build_model(firmware, self.overhead)
        super().__init__()
        self.board_memory = BoardMemory(self.cache)
        self._preemption = PreemptionEvaluator(self.cache.bindings, self.cache.picker)

    def get_charge(self, spec: PodSpec, node: Node) -> int | None:
        return get_charge(spec, node)

    def find_unsupported_reason(self, pod: PodInfo) -> str:
        return "; ".join(map(str, list_refusals(self.cache, pod.requirements, pod.key)))

    def schedule(self, pod: PodInfo) -> Decision:
        spec = self.build_checked_spec(pod) if pod.is_requeued else restrict_to_claim(self.cache, pod)
        if spec is not pod.requirements.spec:
            pod = replace(pod, requirements=replace(pod.requirements, spec=spec))
        return super().schedule(pod)

    def build_request(self, spec: PodSpec) -> Request:
        return restrict_to_peripherals(self.cache, spec).request

    def build_checked_spec(self, pod: PodInfo) -> PodSpec:
        spec = restrict_to_peripherals(self.cache, restrict_to_claim(self.cache, pod))
        if not pod.is_requeued and not pod.nominated:
            return self.board_memory.avoid_reserved_memory(spec)
        self.board_memory.refresh()
        if pod.is_requeued:
            return _restrict_victim(spec)
        return self._require_charge(spec, self.cache.table.nodes.get(pod.nominated))

    def _require_charge(self, spec: PodSpec, nominated: Node | None) -> PodSpec:
        # The filters make a preemptor wait until its board has confirmed what the victims freed. After that, they could
        # block it forever, because they also count the requests of pods that cannot start.
        keep_filter = nominated is None or bool(self.cache.get_node_info(nominated.name).changed_pods)
        return require_held_memory(spec, keep_filter=keep_filter)

    def select_node_for_victim(self, spec: PodSpec) -> tuple[int, Node] | None:
        """Return the score and the node that a pod would get if it were a waiting victim, or None if none fits."""
        self.board_memory.refresh()
        return self.select_node(_restrict_victim(spec))

    def _compute_decision(self, spec: PodSpec, nominated: Node | None) -> Decision:
        spec = restrict_to_peripherals(self.cache, spec)
        if nominated is not None:
            # The kubelet would reject a preemptor that is bound while a victim still holds pins that it needs.
            spec = require_held_pins(spec, keep_filter=True)
        if nominated is not None or self._may_preempt(spec):
            self.board_memory.refresh()
            decision = super()._compute_decision(self._require_charge(spec, nominated), nominated)
            # A pod goes by its requests only once it has given up its nomination.
            if decision.node or decision.nominated or nominated is not None:
                return decision
            spec = replace(spec, preempts=False)
        return super()._compute_decision(self.board_memory.avoid_reserved_memory(spec), None)

    def _may_preempt(self, spec: PodSpec) -> bool:
        return spec.preempts and min(self.cache.priorities, default=spec.priority) < spec.priority

    def find_preemption(self, spec: PodSpec, nominated: Node | None = None) -> Nomination | None:
        """Return the node whose most important victim has the lowest priority, and then the fewest victims."""
        if nominated is None and not self._may_preempt(spec):
            return None
        # The filters only count buses, but a pod that names bus 0 gains nothing if the holder of bus 1 is evicted.
        spec = require_held_memory(require_free_units(restrict_to_peripherals(self.cache, spec, preempts=True)))
        if nominated is not None and self._fits_after_termination(spec, nominated):
            return nominated.name, ()  # The earlier victims are still terminating, so evict no others.
        if not self._may_preempt(spec):
            return None
        self.board_memory.refresh()
        if best := self.select_node(spec):
            return best[1].name, ()  # A pod has left, and its board has not reported the freed resources yet.
        self.board_memory.expect_evictions(spec.priority)
        found = self._preemption.find_preemption(self.cache.new_pod(spec))
        self.board_memory.refresh()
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
            self.board_memory.refresh()
            return not self.run_filters(spec, (node,))


@lru_cache(maxsize=1024)
def _restrict_victim(spec: PodSpec) -> PodSpec:
    """Return the spec of a waiting victim, which never preempts, and waits for a board on which it can start."""
    spec = require_held_memory(require_free_units(spec, keep_filter=True), keep_filter=True)
    return replace(spec, preempts=False)
