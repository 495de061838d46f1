"""Create and delete volumes as kind's local-path provisioner or a CSI driver does. The volumes hold no data.

Both are separate projects: rancher/local-path-provisioner and kubernetes-csi/external-provisioner.
"""

import zlib
from collections.abc import Iterator

from kube32_controllers.common.util.metadata import build_metadata_patch
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.csi import PROVISIONED_BY, describe_ignored_input, get_csi_driver_name, get_driver_name
from kube32_sim.apis.default_classes import LOCAL_PROVISIONER
from kube32_sim.client import CSI_NODES, NODES, VOLUME_ATTRIBUTES_CLASSES, VOLUMES, Resource
from kube32_sim.client.runtime.controller import Action, Create, Delete, Emit, Lister, build_object_reference
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL
from kube32_sim.scheduler.interface import SELECTED_NODE
from kube32_sim.scheduler.kubernetes.constraints import parse_node_term
from kube32_sim.scheduler.kubernetes.volume_matching import allows_multiple_nodes, build_topology_terms

_SIDECAR_FINALIZER_PREFIXES = ("external-attacher/", "external-provisioner.volume.kubernetes.io/")


def plan_provisioning(claim: JsonObject, storage_class: JsonObject, lister: Lister) -> Iterator[Action]:
    """Yield the action that creates a volume for the claim, or a warning event if the claim is unsupported.

    No volume is created if it already exists or the claim is terminating.
    """
    reference = build_object_reference("v1", "PersistentVolumeClaim", claim)
    wanted = claim["spec"]
    name = f"pvc-{reference['uid']}"
    class_name = get_name(storage_class)
    provisioner = get_driver_name(storage_class["provisioner"])

    def build_failure_event(error: str) -> Emit:
        message = f'failed to provision volume with StorageClass "{class_name}": {error}'
        return Emit(reference, "Warning", "ProvisioningFailed", message, provisioner)

    if error := _find_unsupported_reason(wanted, provisioner):
        yield build_failure_event(error)
        return
    if is_terminating(claim) or lister.get(VOLUMES, "", name):
        return
    if ignored := describe_ignored_input(wanted, lambda name: lister.get(VOLUME_ATTRIBUTES_CLASSES, "", name)):
        # Nobody sees the API server's warning about a claim that a controller has created.
        yield Emit(reference, "Warning", "NotSimulated", ignored, "kube32-sim")
    spec: JsonObject = {
        "accessModes": list(wanted["accessModes"]),
        "capacity": {"storage": wanted["resources"]["requests"]["storage"]},
        "claimRef": reference,
        "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy", "Delete"),
        "storageClassName": class_name,
    }
    spec |= {field: wanted[field] for field in ("volumeMode", "volumeAttributesClassName") if wanted.get(field)}
    node = lister.get(NODES, "", get_annotations(claim).get(SELECTED_NODE, ""))
    if provisioner == LOCAL_PROVISIONER:
        path = f"/var/local-path-provisioner/{name}_{reference['namespace']}_{reference['name']}"
        spec["hostPath"] = {"path": path, "type": "DirectoryOrCreate"}
        terms = _build_node_terms(node, [HOSTNAME_LABEL]) if node else []
    else:
        spec["csi"] = {"driver": get_csi_driver_name(provisioner), "volumeHandle": name}
        spec["mountOptions"] = list(storage_class.get("mountOptions", ()))
        terms = _select_topology(claim, storage_class, node, lister)
    if terms:
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": terms}}
    volume = {"metadata": {"name": name, "annotations": {PROVISIONED_BY: provisioner}}, "spec": spec}
    succeeded = Emit(
        reference, "Normal", "ProvisioningSucceeded", f"Successfully provisioned volume {name}", provisioner
    )
    trigger = build_cause_ref("PersistentVolumeClaim", claim)
    cause = Cause(provisioner, "Provisioning", "no existing volume matches the claim", trigger)
    yield Create(
        VOLUMES, "", volume, success_event=succeeded, failure_event=build_failure_event("{error}"), cause=cause
    )


def _select_topology(
    claim: JsonObject, storage_class: JsonObject, node: JsonObject | None, lister: Lister
) -> list[JsonObject]:
    """Return the node selector terms of a new CSI volume. `node` is the Node that the scheduler selected, if any.

    Like a cloud disk, a volume for a single node stays in one zone. A shared volume is limited only by its class.
    """
    allowed = build_topology_terms(storage_class)
    if allows_multiple_nodes(claim):
        return allowed
    node = node or _pick_node(claim, allowed, lister)
    if node is None:
        return allowed
    driver = get_driver_name(storage_class["provisioner"])
    drivers = get_nested(lister.get(CSI_NODES, "", get_name(node)), "spec.drivers") or ()
    keys = [key for entry in drivers if entry["name"] == driver for key in entry.get("topologyKeys") or ()]
    keys = keys or [expression["key"] for term in allowed for expression in term["matchExpressions"]]
    return _build_node_terms(node, keys or [ZONE_LABEL]) or allowed


def _pick_node(claim: JsonObject, allowed: list[JsonObject], lister: Lister) -> JsonObject | None:
    """Pick a node that the class allows, so that claims with `Immediate` binding are spread over the zones."""
    terms = [parse_node_term(term) for term in allowed]
    names = sorted(
        get_name(node)
        for node in lister.list(NODES)
        if not terms or any(term.labels.matches(get_labels(node)) for term in terms)
    )
    return lister.get(NODES, "", names[zlib.crc32(get_name(claim).encode()) % len(names)]) if names else None


def _build_node_terms(node: JsonObject, keys: list[str]) -> list[JsonObject]:
    """Return a term that selects the nodes with the same values for `keys`, or none if the node has no such label."""
    labels = get_labels(node)
    expressions = [{"key": key, "operator": "In", "values": [labels[key]]} for key in sorted(labels.keys() & keys)]
    return [{"matchExpressions": expressions}] if expressions else []


def _find_unsupported_reason(spec: JsonObject, provisioner: str) -> str:
    if spec.get("selector"):
        return "spec.selector is not supported"
    if provisioner != LOCAL_PROVISIONER:
        return ""
    if not set(spec["accessModes"]) <= {"ReadWriteOnce", "ReadWriteOncePod"}:
        return "spec.accessModes must be ReadWriteOnce or ReadWriteOncePod"
    if spec.get("volumeMode") == "Block":
        return "spec.volumeMode must be Filesystem"
    return "spec.volumeAttributesClassName is not supported" if spec.get("volumeAttributesClassName") else ""


def plan_volume_deletion(volume: JsonObject) -> Iterator[Action]:
    """Yield the actions that delete a released volume."""
    yield from plan_sidecar_finalizer_removal(VOLUMES, volume)
    if not is_terminating(volume):
        yield Delete(VOLUMES, "", get_name(volume), volume["metadata"]["uid"])


def plan_sidecar_finalizer_removal(resource: Resource, obj: JsonObject) -> Iterator[Action]:
    """Yield a patch that removes the finalizers of CSI sidecars, which objects from a real cluster's snapshot have."""
    finalizers = obj["metadata"].get("finalizers", [])
    others = [name for name in finalizers if not name.startswith(_SIDECAR_FINALIZER_PREFIXES)]
    if others != finalizers:
        yield build_metadata_patch(resource, obj, {"finalizers": others})
