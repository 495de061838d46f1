"""Schedule Kubernetes pods by Kestrel's rules."""

from __future__ import annotations

from dataclasses import replace

from kube32_sim.apis.core.node_state import MEMORY_RESOURCES
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.kestrel.bindings import get_eviction_sort_key
from kube32_sim.kestrel.models import NODE, ZONE, Node, PodSpec, Term
from kube32_sim.kestrel.preemption import PreemptionEvaluator
from kube32_sim.kestrel.specs import TAINT_EFFECTS
from kube32_sim.options import BASELINE, Firmware
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL, PodInfo, SchedulerCache
from kube32_sim.scheduler.interface import Decision, Nomination
from kube32_sim.scheduler.kestrel.model import MODEL
from kube32_sim.scheduler.kestrel.translation.affinity import NAMED_UNIT, NAMESPACE
from kube32_sim.scheduler.kestrel.translation.pins import require_held_pins
from kube32_sim.scheduler.policy_algorithm import PolicyAlgorithm

_REQUIRED_TERMS = {REQUIRED: {"labelSelector": {"matchLabels": None}, "namespaces": None, "topologyKey": None}}
_HONORED_FIELDS = {
    "affinity": {"podAffinity": _REQUIRED_TERMS, "podAntiAffinity": _REQUIRED_TERMS},
    **dict.fromkeys(("preemptionPolicy", "priority", "priorityClassName", "schedulingGates")),
}


class KestrelAlgorithm(PolicyAlgorithm):
    """Selects the least allocated node that passes Kestrel's filters, and preempts pods if there is none."""

    name = "kestrel"
    honored_fields = _HONORED_FIELDS
    honored_taint_effects = TAINT_EFFECTS

    def __init__(self, firmware: Firmware = BASELINE) -> None:
        self.model = replace(MODEL, constant_resources=MEMORY_RESOURCES if firmware.has_constant_memory else ())
        super().__init__()
        self._preemption = PreemptionEvaluator(self.cache.bindings, self.cache.picker)

    def find_unsupported_reason(self, pod: PodInfo) -> str:
        return _check_supported(self.cache, pod) or _check_topology(self.cache, pod)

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
        rivals = (Term((label,), NODE) for label in spec.labels if label[0].startswith(NAMED_UNIT))
        spec = replace(require_held_pins(spec), anti_terms=(*spec.anti_terms, *rivals))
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


def _check_supported(cache: SchedulerCache, pod: PodInfo) -> str:
    """Return the reason why Kestrel cannot schedule a pod, or "" if the pod is supported.

    A pod is rejected if it uses unsupported fields, or if a bound pod's unsupported anti-affinity term may select it.
    """
    if pod.requirements.unsupported_reason or not cache.unsupported:
        return pod.requirements.unsupported_reason
    labels = dict(pod.requirements.spec.labels)
    identity = {"metadata": {"namespace": labels.pop(NAMESPACE), "labels": labels}}
    for key, other in sorted(cache.unsupported.items()):
        for term in other.requirements.unsupported_terms:
            if key != pod.key and term.may_select(identity):
                return f"pod {key} on node {other.node}: {'; '.join(map(str, term.problems))}"
    return ""


def _check_topology(cache: SchedulerCache, pod: PodInfo) -> str:
    """Return a rejection reason if affinity depends on missing zone labels or duplicate hostnames, else ""."""
    spec = pod.requirements.spec
    topologies = {term.topology for term in (*spec.affinity_terms, *spec.anti_terms)}
    if ZONE in topologies and (unlabeled := cache.get_topology_domains(ZONE_LABEL).get(None)):
        return f"node {unlabeled[0]} has no {ZONE_LABEL} label, which the pod's affinity terms require"
    hosts = cache.get_topology_domains(HOSTNAME_LABEL)
    if len(hosts) == len(cache.table.nodes):
        return ""
    assigned = (other for name in cache.table.nodes for other in cache.bindings.get_pods_on_node(name).values())
    if NODE in topologies or any(term.topology == NODE for other in assigned for term in other.spec.anti_terms):
        hostname, nodes = min(item for item in hosts.items() if len(item[1]) > 1)
        return f"nodes {', '.join(nodes[:2])} share {HOSTNAME_LABEL}={hostname}, but pod affinity needs unique values"
    return ""
