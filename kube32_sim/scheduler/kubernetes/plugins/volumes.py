"""The VolumeRestrictions, VolumeBinding and VolumeZone plugins."""

from collections.abc import Iterator

import orjson

from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_nested, has_controller
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.csi import NO_PROVISIONER
from kube32_sim.apis.default_classes import get_storage_class
from kube32_sim.scheduler.interface import SELECTED_NODE
from kube32_sim.scheduler.kubernetes.constraints import NodeTerm, parse_node_selector, parse_node_term
from kube32_sim.scheduler.kubernetes.model import KubernetesNode, KubernetesPod
from kube32_sim.scheduler.kubernetes.requests import parse_amounts
from kube32_sim.scheduler.kubernetes.snapshot import Mask, Rejection, SchedulingCycle
from kube32_sim.scheduler.kubernetes.volume_matching import (
    build_topology_terms,
    find_matching_volumes,
    get_requested_bytes,
    get_reserving_name,
    is_fully_bound,
)

ZONE_LABELS = {
    f"{prefix}.kubernetes.io/{name}": f"topology.kubernetes.io/{name}"
    for prefix in ("topology", "failure-domain.beta")
    for name in ("zone", "region")
}
"""Map from each zone or region label, including the deprecated beta labels, to its current name."""
_DISK_IDENTIFIERS = {
    "awsElasticBlockStore": ("volumeID",),
    "gcePersistentDisk": ("pdName",),
    "iscsi": ("iqn",),
    "rbd": ("pool", "image"),
}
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
    for name, ephemeral in cycle.pod.claims.items():
        if (claim := existing.get(name)) is None:
            yield f'waiting for ephemeral volume controller to create the persistentvolumeclaim "{name}"'
        elif get_nested(claim, "status.phase") == "Lost":
            yield f'persistentvolumeclaim "{name}" bound to non-existent persistentvolume "{_get_volume_name(claim)}"'
        elif get_nested(claim, "metadata.deletionTimestamp"):
            yield f'persistentvolumeclaim "{name}" is being deleted'
        elif ephemeral and cycle.pod.identity and not has_controller(claim, cycle.pod.identity[1]):
            pod_key = f"{cycle.pod.namespace}/{cycle.pod.identity[0]}"
            yield f"PVC {cycle.pod.namespace}/{name} was not created for pod {pod_key} (pod is not owner)"
    if not all(is_fully_bound(claim) or _waits_for_first_consumer(cycle, claim) for claim in _get_claims(cycle)):
        yield "pod has unbound immediate PersistentVolumeClaims"
    for name in filter(None, map(_get_volume_name, _get_claims(cycle))):
        if name not in cycle.snapshot.cache.get_objects("PersistentVolume"):
            yield f'persistentvolume "{name}" not found'


def filter_disk_conflicts(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject nodes on which another pod has one of the pod's inline disks, unless both may share it."""
    if cycle.pod.disks:
        conflicts = cycle.sum_pods(_has_conflicting_disk, cycle.pod)
        yield Rejection(conflicts > 0, "node(s) had no available disk", resolvable=True)


def _has_conflicting_disk(existing: KubernetesPod, pod: KubernetesPod) -> bool:
    return any(_disks_conflict(first, second) for first in existing.disks for second in pod.disks)


def _disks_conflict(first_volume: JsonObject, second_volume: JsonObject) -> bool:
    for source, fields in _DISK_IDENTIFIERS.items():
        first = first_volume.get(source)
        second = second_volume.get(source)
        if not first or not second or any(first.get(field) != second.get(field) for field in fields):
            continue
        if source == "rbd" and set(first["monitors"]).isdisjoint(second["monitors"]):
            continue  # The images are in different Ceph clusters.
        # An EBS volume cannot be shared even for reading.
        return source == "awsElasticBlockStore" or not (first.get("readOnly") and second.get("readOnly"))
    return False


def filter_exclusive_claims(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject all nodes while another pod uses one of the pod's ReadWriteOncePod claims."""
    conflicts = 0
    for claim in _get_claims(cycle):
        if "ReadWriteOncePod" in (get_nested(claim, "spec.accessModes") or ()):
            args = cycle.pod.namespace, claim["metadata"]["name"]
            # kube-scheduler counts a claim once, however many pods use it, but then subtracts every victim.
            conflicts += bool(cycle.snapshot.sum_pods(_uses_claim, *args).any())
            conflicts += sum(change.delta for change in cycle.changes if _uses_claim(change.pod, *args))
    if conflicts > 0:
        yield Rejection(cycle.snapshot.select_all_nodes(), CLAIM_IN_USE, resolvable=True)


def _uses_claim(pod: KubernetesPod, namespace: str, name: str) -> bool:
    return pod.namespace == namespace and name in pod.claims


def filter_volume_binding(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject nodes that cannot reach a bound volume, or that offer no volume for an unbound claim."""
    if not cycle.pod.claims:
        return
    reachable = cycle.snapshot.select_all_nodes()
    for volume in _list_bound_volumes(cycle):
        reachable &= _select_reachable_nodes(cycle, volume)
    yield Rejection(~reachable, "node(s) didn't match PersistentVolume's node affinity")

    bindings = list(_iter_binding_options(cycle))
    unbindable = ~cycle.snapshot.select_all_nodes()
    for _, options in bindings:
        unbindable |= sum(options.values(), cycle.snapshot.create_zero_array()) == 0
    # Only the first claim that cannot be provisioned on a node gives a reason.
    full = ~cycle.snapshot.select_all_nodes()
    for claim, options in bindings:
        candidates = options[""] & ~unbindable & ~full
        provisionable = _select_provisionable_nodes(cycle, claim)
        unbindable |= candidates & ~provisionable
        full |= candidates & provisionable & ~_select_nodes_with_capacity(cycle, claim)
    yield Rejection(unbindable, "node(s) didn't find available persistent volumes to bind")
    yield Rejection(full, "node(s) did not have enough free storage")


def select_volumes(cycle: SchedulingCycle, row: int) -> tuple[tuple[str, str], ...]:
    """Return a (claim name, volume name) pair for each unbound claim if the pod runs on the node in `row`.

    An empty volume name means that a new volume must be provisioned.
    """
    return tuple(
        (claim["metadata"]["name"], volume)
        for claim, options in _iter_binding_options(cycle)
        for volume, nodes in options.items()
        if nodes[row]
    )


def _iter_binding_options(cycle: SchedulingCycle) -> Iterator[tuple[JsonObject, dict[str, Mask]]]:
    """Yield each unbound claim with its binding options: first those with a selected node, then the smallest.

    The options map a volume name to the mask of nodes on which the claim would bind to that volume. The name "" stands
    for the nodes on which a volume would have to be provisioned.
    """
    unmatched = []
    for claim in _get_claims(cycle):
        if is_fully_bound(claim):
            continue
        if selected := get_annotations(claim).get(SELECTED_NODE):
            yield claim, {"": cycle.snapshot.select_nodes(_has_name, selected)}
        else:
            unmatched.append(claim)
    unused: dict[str, Mask] = {}
    for claim in sorted(unmatched, key=get_requested_bytes):
        remaining = cycle.snapshot.select_all_nodes()
        options = {}
        names = ("", claim["metadata"]["name"])
        all_volumes = cycle.snapshot.cache.get_objects("PersistentVolume").values()
        volumes = (volume for volume in all_volumes if get_reserving_name(volume) in names)
        same_class = (volume for volume in volumes if get_storage_class(volume) == get_storage_class(claim))
        for volume in find_matching_volumes(same_class, claim):
            name = volume["metadata"]["name"]
            available = unused.get(name, _select_reachable_nodes(cycle, volume))
            options[name] = available & remaining
            unused[name] = available & ~remaining
            remaining &= ~available
        options[""] = remaining
        yield claim, options


def _select_provisionable_nodes(cycle: SchedulingCycle, claim: JsonObject) -> Mask:
    storage_class = _find_storage_class(cycle, claim)
    if storage_class.get("provisioner") == NO_PROVISIONER:
        return ~cycle.snapshot.select_all_nodes()
    terms = tuple(map(parse_node_term, build_topology_terms(storage_class)))
    return cycle.snapshot.select_nodes(_matches_labels, terms or None)


def _select_nodes_with_capacity(cycle: SchedulingCycle, claim: JsonObject) -> Mask:
    """Return the nodes for which a CSIStorageCapacity has room for the claim, or all if the driver reports none."""
    cache = cycle.snapshot.cache
    driver = cache.get_objects("CSIDriver").get(_find_storage_class(cycle, claim).get("provisioner", ""))
    if not get_nested(driver, "spec.storageCapacity"):
        return cycle.snapshot.select_all_nodes()
    nodes = ~cycle.snapshot.select_all_nodes()
    for capacity in cache.list_objects("CSIStorageCapacity"):
        largest = capacity.get("maximumVolumeSize", capacity.get("capacity"))
        topology = capacity.get("nodeTopology")
        if capacity["storageClassName"] != get_storage_class(claim) or largest is None or topology is None:
            continue
        if parse_amounts({"storage": largest})["storage"] >= get_requested_bytes(claim):
            nodes |= cycle.snapshot.select_nodes(_matches_selector, orjson.dumps(topology))
    return nodes


def _matches_selector(node: KubernetesNode, selector: bytes) -> bool:
    """Match a label selector, which is given as JSON because it is part of a cache key."""
    return compile_label_selector(orjson.loads(selector)).matches(node.labels)


def _select_reachable_nodes(cycle: SchedulingCycle, volume: JsonObject) -> Mask:
    terms = parse_node_selector(get_nested(volume, "spec.nodeAffinity.required"))
    return cycle.snapshot.select_nodes(_matches_labels, terms)


def _matches_labels(node: KubernetesNode, terms: tuple[NodeTerm, ...] | None) -> bool:
    return terms is None or any(term.labels.matches(node.labels) for term in terms)


def _has_name(node: KubernetesNode, name: str) -> bool:
    return node.name == name


def filter_volume_zone(cycle: SchedulingCycle) -> Iterator[Rejection]:
    """Reject nodes whose zone or region labels do not match those of the pod's bound volumes."""
    labels = [item for volume in _list_bound_volumes(cycle) for item in get_labels(volume).items()]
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
    return [volumes[_get_volume_name(claim)] for claim in _get_claims(cycle) if is_fully_bound(claim)]


def _waits_for_first_consumer(cycle: SchedulingCycle, claim: JsonObject) -> bool:
    return (
        not _get_volume_name(claim)
        and _find_storage_class(cycle, claim).get("volumeBindingMode") == "WaitForFirstConsumer"
    )


def _find_storage_class(cycle: SchedulingCycle, claim: JsonObject) -> JsonObject:
    return cycle.snapshot.cache.get_objects("StorageClass").get(get_storage_class(claim), {})


def _get_volume_name(claim: JsonObject) -> str:
    return get_nested(claim, "spec.volumeName") or ""
