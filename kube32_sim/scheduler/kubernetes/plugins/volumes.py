"""The VolumeBinding and VolumeZone plugins, and the ReadWriteOncePod rule of VolumeRestrictions."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.default_classes import get_storage_class
from kube32_sim.scheduler.interface import SELECTED_NODE
from kube32_sim.scheduler.kubernetes.constraints import NodeTerm, parse_node_selector, parse_node_term
from kube32_sim.scheduler.kubernetes.model import KubernetesNode, KubernetesPod
from kube32_sim.scheduler.kubernetes.snapshot import Mask, Rejection, SchedulingCycle
from kube32_sim.scheduler.kubernetes.volume_matching import find_matching_volumes, get_requested_bytes

ZONE_LABELS = {
    f"{prefix}.kubernetes.io/{name}": f"topology.kubernetes.io/{name}"
    for prefix in ("topology", "failure-domain.beta")
    for name in ("zone", "region")
}
"""Map from each zone or region label, including the deprecated beta labels, to its current name."""
CLAIM_IN_USE = (
    "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod"
)


def check_claims(cycle: SchedulingCycle) -> str:
    """Return the reason why one of the pod's PersistentVolumeClaims is unusable on every node, or ""."""
    return next(_iter_claim_errors(cycle), "") if cycle.pod.claims else ""


def _iter_claim_errors(cycle: SchedulingCycle) -> Iterator[str]:
    existing = cycle.snapshot.cache.get_objects("PersistentVolumeClaim", cycle.pod.namespace)
    for name, ephemeral in cycle.pod.claims.items():
        if name not in existing and not ephemeral:
            yield f'persistentvolumeclaim "{name}" not found'
    for name in cycle.pod.claims:
        if (claim := existing.get(name)) is None:
            yield f'waiting for ephemeral volume controller to create the persistentvolumeclaim "{name}"'
        elif _get_nested_field(claim, "status", "phase") == "Lost":
            yield f'persistentvolumeclaim "{name}" bound to non-existent persistentvolume "{_get_volume_name(claim)}"'
        elif _get_nested_field(claim, "metadata", "deletionTimestamp"):
            yield f'persistentvolumeclaim "{name}" is being deleted'
    if not all(_is_bound(claim) or _waits_for_first_consumer(cycle, claim) for claim in _get_claims(cycle)):
        yield "pod has unbound immediate PersistentVolumeClaims"
    for name in filter(None, map(_get_volume_name, _get_claims(cycle))):
        if name not in cycle.snapshot.cache.get_objects("PersistentVolume"):
            yield f'persistentvolume "{name}" not found'


def filter_exclusive_claims(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject all nodes while another pod uses one of the pod's ReadWriteOncePod claims."""
    for claim in _get_claims(cycle):
        exclusive = "ReadWriteOncePod" in (_get_nested_field(claim, "spec", "accessModes") or ())
        if exclusive and cycle.sum_pods(_uses_claim, cycle.pod.namespace, claim["metadata"]["name"]).any():
            yield Rejection(cycle.snapshot.select_all_nodes(), CLAIM_IN_USE, resolvable=True)
            return


def _uses_claim(pod: KubernetesPod, namespace: str, name: str) -> bool:
    return pod.namespace == namespace and name in pod.claims


def filter_volume_binding(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject nodes that cannot reach a bound volume, or that offer no volume for an unbound claim."""
    if not cycle.pod.claims:
        return
    reachable, bindable = cycle.snapshot.select_all_nodes(), cycle.snapshot.select_all_nodes()
    for volume in _list_bound_volumes(cycle):
        reachable &= _select_reachable_nodes(cycle, volume)
    for _, options in _iter_binding_options(cycle):
        bindable &= sum(options.values(), cycle.snapshot.create_zero_array()) > 0
    yield Rejection(~reachable, "node(s) didn't match PersistentVolume's node affinity")
    yield Rejection(~bindable, "node(s) didn't find available persistent volumes to bind")


def select_volumes(cycle: SchedulingCycle, row: int) -> tuple[tuple[str, str], ...]:
    """Return a (claim name, volume name) pair for each unbound claim if the pod runs on the node in `row`.

    An empty volume name means that a new volume must be provisioned.
    """
    return tuple(
        (claim, volume)
        for claim, options in _iter_binding_options(cycle)
        for volume, nodes in options.items()
        if nodes[row]
    )


def _iter_binding_options(cycle: SchedulingCycle) -> Iterator[tuple[str, dict[str, Mask]]]:
    """Yield the name and binding options of each of the pod's unbound claims, smallest claim first.

    The options map a volume name to the mask of nodes on which the claim would bind to that volume. The name "" stands
    for a newly provisioned volume.
    """
    unused: dict[str, Mask] = {}
    for claim in sorted((claim for claim in _get_claims(cycle) if not _is_bound(claim)), key=get_requested_bytes):
        remaining, options = cycle.snapshot.select_all_nodes(), {}
        if selected := _get_nested_field(claim, "metadata", "annotations", SELECTED_NODE):
            remaining &= cycle.snapshot.select_nodes(_has_name, selected)
        else:
            volumes = cycle.snapshot.cache.get_objects("PersistentVolume").values()
            same_class = (volume for volume in volumes if get_storage_class(volume) == get_storage_class(claim))
            for volume in find_matching_volumes(same_class, claim):
                name = volume["metadata"]["name"]
                available = unused.get(name, _select_reachable_nodes(cycle, volume))
                options[name], unused[name] = available & remaining, available & ~remaining
                remaining &= ~available
        options[""] = remaining & _find_provisionable_nodes(cycle, _find_storage_class(cycle, claim))
        yield claim["metadata"]["name"], options


def _find_provisionable_nodes(cycle: SchedulingCycle, storage_class: JsonObject) -> Mask:
    if storage_class.get("provisioner") == "kubernetes.io/no-provisioner":
        return ~cycle.snapshot.select_all_nodes()
    terms = []
    for topology in storage_class.get("allowedTopologies") or ():
        expressions = [{**entry, "operator": "In"} for entry in topology.get("matchLabelExpressions") or ()]
        terms.append(parse_node_term({"matchExpressions": expressions}))
    return cycle.snapshot.select_nodes(_matches_labels, tuple(terms) or None)


def _select_reachable_nodes(cycle: SchedulingCycle, volume: JsonObject) -> Mask:
    terms = parse_node_selector(_get_nested_field(volume, "spec", "nodeAffinity", "required"))
    return cycle.snapshot.select_nodes(_matches_labels, terms)


def _matches_labels(node: KubernetesNode, terms: tuple[NodeTerm, ...] | None) -> bool:
    return terms is None or any(term.labels.matches(node.labels) for term in terms)


def _has_name(node: KubernetesNode, name: str) -> bool:
    return node.name == name


def filter_volume_zone(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject nodes whose zone or region labels do not match those of the pod's bound volumes."""
    labels = [
        item
        for volume in _list_bound_volumes(cycle)
        for item in (_get_nested_field(volume, "metadata", "labels") or {}).items()
    ]
    if zones := tuple((key, value) for key, value in labels if key in ZONE_LABELS and value):
        yield Rejection(~cycle.snapshot.select_nodes(_is_in_zones, zones), "node(s) had no available volume zone")


def _is_in_zones(node: KubernetesNode, zones: tuple[tuple[str, str], ...]) -> bool:
    return ZONE_LABELS.keys().isdisjoint(node.labels) or all(
        node.labels.get(key, node.labels.get(ZONE_LABELS[key])) in values.split("__") for key, values in zones
    )


def _get_claims(cycle: SchedulingCycle) -> list[JsonObject]:
    return [
        cycle.snapshot.cache.get_objects("PersistentVolumeClaim", cycle.pod.namespace)[name]
        for name in cycle.pod.claims
    ]


def _list_bound_volumes(cycle: SchedulingCycle) -> list[JsonObject]:
    volumes = cycle.snapshot.cache.get_objects("PersistentVolume")
    return [volumes[_get_volume_name(claim)] for claim in _get_claims(cycle) if _is_bound(claim)]


def _is_bound(claim: JsonObject) -> bool:
    completed = _get_nested_field(claim, "metadata", "annotations", "pv.kubernetes.io/bind-completed")
    return bool(_get_volume_name(claim)) and completed is not None


def _waits_for_first_consumer(cycle: SchedulingCycle, claim: JsonObject) -> bool:
    return (
        not _get_volume_name(claim)
        and _find_storage_class(cycle, claim).get("volumeBindingMode") == "WaitForFirstConsumer"
    )


def _find_storage_class(cycle: SchedulingCycle, claim: JsonObject) -> JsonObject:
    return cycle.snapshot.cache.get_objects("StorageClass").get(get_storage_class(claim), {})


def _get_volume_name(claim: JsonObject) -> str:
    return _get_nested_field(claim, "spec", "volumeName") or ""


def _get_nested_field(value: Any, *path: str) -> Any:
    for key in path:
        value = (value or {}).get(key)
    return value
