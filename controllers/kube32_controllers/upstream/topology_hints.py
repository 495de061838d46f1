"""Compute the hints in EndpointSlices that keep a Service's traffic within a zone or node.

Follows `staging/src/k8s.io/endpointslice/topologycache` and `staging/src/k8s.io/endpointslice/trafficdist`
of Kubernetes 1.36.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import replace
from math import ceil

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.meta import get_annotations, get_labels
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL, is_node_ready
from kube32_sim.apis.discovery.endpoints import PodEndpoint
from kube32_sim.scheduler.cache import ZONE_LABEL
from kube32_sim.storage.objects import StoredObject

MAX_LOAD = 1.2  # highest allowed traffic per endpoint, relative to an even distribution


class HintsUnavailableError(Exception):
    """Raised when endpoints cannot be allocated to zones. The messages match those of Kubernetes."""


def is_topology_aware(service: JsonObject) -> bool:
    """Return whether an annotation enables Topology Aware Routing, which overrides `trafficDistribution`."""
    annotations = get_annotations(service)
    mode = annotations.get("service.kubernetes.io/topology-mode")
    # The deprecated annotation takes precedence, as it does upstream.
    return annotations.get("service.kubernetes.io/topology-aware-hints", mode) in ("Auto", "auto")


def with_local_hints(entry: PodEndpoint, distribution: str) -> PodEndpoint:
    """Return the endpoint with hints for its own zone and, for PreferSameNode, its own node."""
    node = entry.endpoint.get("nodeName") if distribution == "PreferSameNode" else None
    return _with_hints(entry, forZones=entry.endpoint.get("zone"), forNodes=node)


def allocate_to_zones(entries: Sequence[PodEndpoint], nodes: Iterable[StoredObject]) -> list[PodEndpoint]:
    """Return the endpoints, with the ready ones allocated to zones in proportion to the zones' CPU.

    Raises:
        HintsUnavailableError: Zone information is missing, or there are too few zones or endpoints.
    """
    ready = sorted((entry for entry in entries if entry.serving), key=lambda entry: entry.sort_key)
    desired = _compute_desired_counts(_sum_cpu_by_zone(nodes), len(ready))
    zones = [entry.endpoint.get("zone", "") for entry in ready]
    if not all(zones):
        raise HintsUnavailableError("One or more Endpoints do not have a zone specified")
    surplus = {zone: zones.count(zone) - desired[zone] for zone in sorted(desired)}
    while True:
        giver = max(surplus, key=surplus.__getitem__)
        receiver = min(surplus, key=surplus.__getitem__)
        excess = surplus[giver]
        deficit = -surplus[receiver]
        # Move an endpoint only if one zone is off by a whole endpoint and the other by at least half of one.
        if max(excess, deficit) < 1 or min(excess, deficit) < 0.5:
            break
        zones[zones.index(giver)] = receiver
        surplus[giver] -= 1
        surplus[receiver] += 1
    hinted = [_with_hints(entry, forZones=zone) for entry, zone in zip(ready, zones, strict=True)]
    return hinted + [entry for entry in entries if not entry.serving]


def summarize_node(node: JsonObject) -> tuple[str, int] | None:
    """Return the zone and the allocatable nanocores of a ready worker node, or None for any other node."""
    labels = get_labels(node)
    is_worker = labels.keys().isdisjoint((CONTROL_PLANE_LABEL, "node-role.kubernetes.io/master"))
    if not is_worker or not is_node_ready(node):
        return None
    cpu = node["status"].get("allocatable", {}).get("cpu", "0")
    return labels.get(ZONE_LABEL, ""), quantity.parse(cpu).nanos


def _sum_cpu_by_zone(nodes: Iterable[StoredObject]) -> Counter[str]:
    """Return the total allocatable CPU of the ready worker nodes in each zone, in nanocores.

    The result is empty if any ready worker node lacks a zone label or allocatable CPU.
    """
    totals = Counter[str]()
    for zone, cpu in filter(None, (node.summarize(summarize_node) for node in nodes)):
        if not cpu or not zone:
            return Counter()
        totals[zone] += cpu
    return totals


def _compute_desired_counts(cpu: Counter[str], endpoints: int) -> dict[str, float]:
    """Return the number of endpoints that each zone should have, or raise `HintsUnavailableError`."""
    if len(cpu) < 2:
        raise HintsUnavailableError(
            "Insufficient Node information: allocatable CPU or zone not specified on one or more nodes"
        )
    sizes = f"({endpoints} endpoints, {len(cpu)} zones)"
    if endpoints < len(cpu):
        raise HintsUnavailableError(f"Insufficient number of endpoints {sizes}")
    shares = {zone: amount / cpu.total() * endpoints for zone, amount in cpu.items()}
    minimums = {zone: ceil(share / MAX_LOAD) for zone, share in shares.items()}
    if sum(minimums.values()) > endpoints:
        raise HintsUnavailableError(
            f"Unable to allocate minimum required endpoints to each zone without exceeding overload threshold {sizes}"
        )
    return {zone: max(share, minimums[zone]) for zone, share in shares.items()}


def _with_hints(entry: PodEndpoint, **names: str | None) -> PodEndpoint:
    hints = {field: [{"name": name}] for field, name in names.items() if name}
    return replace(entry, endpoint=entry.endpoint | {"hints": hints}) if hints else entry
