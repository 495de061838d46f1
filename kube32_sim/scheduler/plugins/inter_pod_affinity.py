"""Required pod affinity and anti-affinity."""

from __future__ import annotations

from collections.abc import Collection

from kube32_sim.kestrel.models import NODE, ZONE, Node
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL, PodInfo, SchedulerCache
from kube32_sim.scheduler.framework import CycleState


def filter_inter_pod_affinity(state: CycleState, nodes: Collection[Node]) -> dict[str, str]:
    """Reject nodes that violate the pod's terms or the anti-affinity of existing pods."""
    if state.affinity is None:
        return {}
    return {node.name: reason for node in nodes if (reason := state.affinity.find_rejection_reason(node))}


def check_topology(cache: SchedulerCache, pod: PodInfo) -> str:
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
