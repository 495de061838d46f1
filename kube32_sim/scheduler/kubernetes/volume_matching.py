"""Match PersistentVolumes to claims, for the scheduler and the volume binder."""

from collections.abc import Iterable

from kube32_sim.apimachinery.meta import get_annotations, get_labels
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.default_classes import get_storage_class
from kube32_sim.scheduler.kubernetes.constraints import parse_node_selector
from kube32_sim.scheduler.kubernetes.requests import parse_amounts

BIND_COMPLETED = "pv.kubernetes.io/bind-completed"


def find_matching_volumes(volumes: Iterable[JsonObject], claim: JsonObject) -> list[JsonObject]:
    """Return the volumes that can satisfy a claim, smallest first.

    If a suitable volume is reserved for the claim through its `claimRef`, the list contains only that volume.
    """
    selector = compile_label_selector(claim["spec"].get("selector") or {})
    matching = []
    for volume in volumes:
        if reference := (volume.get("spec") or {}).get("claimRef"):
            if refers_to(reference, claim) and not find_mismatch(volume, claim, reserved=True):
                return [volume]
        elif (
            (volume.get("status") or {}).get("phase") == "Available"
            and selector.matches(volume["metadata"].get("labels") or {})
            and not find_mismatch(volume, claim)
        ):
            matching.append(volume)
    return sorted(matching, key=lambda volume: (_get_capacity_bytes(volume), volume["metadata"]["name"]))


def get_reserving_name(volume: JsonObject) -> str:
    """Return the name of the claim for which a volume is reserved, or "". Claims with other names can skip it."""
    reference = volume.get("spec", {}).get("claimRef")
    return reference.get("name", "") if reference else ""


def find_mismatch(volume: JsonObject, claim: JsonObject, *, reserved: bool = False) -> str:
    """Return why a volume cannot satisfy a claim, or "". `reserved` skips the class and access mode checks."""
    spec = volume.get("spec") or {}
    wanted = claim["spec"]
    metadata = volume["metadata"]
    attributes = "volumeAttributesClassName"
    checks = {
        f'the volume is marked for deletion "{metadata["name"]}"': not metadata.get("deletionTimestamp"),
        "requested PV is too small": _get_capacity_bytes(volume) >= get_requested_bytes(claim),
        "storageClassName does not match": reserved or get_storage_class(volume) == get_storage_class(claim),
        f"{attributes} does not match": spec.get(attributes, "") == wanted.get(attributes, ""),
        "incompatible volumeMode": spec.get("volumeMode", "Filesystem") == wanted.get("volumeMode", "Filesystem"),
        "incompatible accessMode": reserved or get_access_modes(claim) <= get_access_modes(volume),
    }
    return next((message for message, passed in checks.items() if not passed), "")


def refers_to(reference: JsonObject, claim: JsonObject) -> bool:
    """Return whether a `claimRef`, whose UID is optional, identifies the claim."""
    fields = ("namespace", "name", "uid") if reference.get("uid") else ("namespace", "name")
    return all(reference.get(field) == claim["metadata"].get(field) for field in fields)


def is_fully_bound(claim: JsonObject) -> bool:
    """Return whether the volume binder has completed a claim's binding."""
    return bool(claim["spec"].get("volumeName")) and BIND_COMPLETED in get_annotations(claim)


def is_accessible(volume: JsonObject, node: JsonObject) -> bool:
    """Return whether a Node satisfies a volume's node affinity. Like upstream, ignore `matchFields`."""
    terms = parse_node_selector(volume["spec"].get("nodeAffinity", {}).get("required"))
    return terms is None or any(term.labels.matches(get_labels(node)) for term in terms)


def build_topology_terms(storage_class: JsonObject) -> list[JsonObject]:
    """Convert a class's `allowedTopologies` to node selector terms. No terms means no restriction."""
    return [
        {"matchExpressions": [{**entry, "operator": "In"} for entry in topology.get("matchLabelExpressions") or ()]}
        for topology in storage_class.get("allowedTopologies") or ()
    ]


def get_access_modes(obj: JsonObject) -> set[str]:
    return set((obj.get("spec") or {}).get("accessModes") or ())


def allows_multiple_nodes(obj: JsonObject) -> bool:
    """Return whether a volume or claim has an access mode that lets several nodes attach it."""
    return not get_access_modes(obj).isdisjoint(("ReadWriteMany", "ReadOnlyMany"))


def get_requested_bytes(claim: JsonObject) -> int:
    resources = (claim.get("spec") or {}).get("resources") or {}
    return parse_amounts(resources.get("requests") or {}).get("storage", 0)


def _get_capacity_bytes(volume: JsonObject) -> int:
    return parse_amounts((volume.get("spec") or {}).get("capacity") or {}).get("storage", 0)
