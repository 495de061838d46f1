"""Claims, volumes and classes that are being deleted go once nothing uses them: their finalizers are taken away then.

Admission gives each its finalizer (`apiserver/admission/plugins/storage.py`); without this loop none could ever be
deleted.

    PersistentVolumeClaim     in use while a pod that has a node names it
    PersistentVolume          in use while it is Bound
    VolumeAttributesClass     in use while a claim or a volume names it

The rules are those of Kubernetes' protection controllers.  Keys: `claim/NAMESPACE/NAME`, `volume/NAME`, `class/NAME`.
"""

from __future__ import annotations

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.client import PODS, Resource
from kube32_sim.client.runtime.controller import Controller, Lister, Patch, ReconcileResult

CLAIMS = Resource("", "v1", "persistentvolumeclaims")
VOLUMES = Resource("", "v1", "persistentvolumes")
CLASSES = Resource("storage.k8s.io", "v1", "volumeattributesclasses")
_FINALIZERS = {
    CLAIMS: "kubernetes.io/pvc-protection",
    VOLUMES: "kubernetes.io/pv-protection",
    CLASSES: "kubernetes.io/vac-protection",
}


def _is_deletion_candidate(resource: Resource, obj: JsonObject | None) -> bool:
    """Whether it is being deleted and its protection is what keeps it, or is among what does."""
    return obj is not None and is_terminating(obj) and _FINALIZERS[resource] in obj["metadata"].get("finalizers", ())


def _remove_finalizer(resource: Resource, obj: JsonObject) -> ReconcileResult:
    metadata = obj["metadata"]
    others = [each for each in metadata["finalizers"] if each != _FINALIZERS[resource]]
    told = {"uid": metadata["uid"], "resourceVersion": metadata["resourceVersion"], "finalizers": others}
    return ReconcileResult((Patch(resource, metadata.get("namespace", ""), metadata["name"], {"metadata": told}),))


def pod_claim_names(pod: JsonObject) -> Iterable[str]:
    """Names of the claims that a pod mounts, those made for its ephemeral volumes too."""
    for volume in (pod.get("spec") or {}).get("volumes") or ():
        if "persistentVolumeClaim" in volume:
            yield volume["persistentVolumeClaim"]["claimName"]
        elif "ephemeral" in volume:
            yield f"{pod['metadata']['name']}-{volume['name']}"


def reconcile_claim(claim: JsonObject | None, pods: Iterable[JsonObject]) -> ReconcileResult:
    """claim; pods of its namespace.  A pod without a node does not count: no kubelet starts it with such a claim."""
    if claim is None or not _is_deletion_candidate(CLAIMS, claim):
        return ReconcileResult()
    name = claim["metadata"]["name"]
    used = any(pod["spec"].get("nodeName") and name in pod_claim_names(pod) for pod in pods)
    return ReconcileResult() if used else _remove_finalizer(CLAIMS, claim)


def reconcile_volume(volume: JsonObject | None) -> ReconcileResult:
    """A PersistentVolume."""
    if (
        volume is None
        or not _is_deletion_candidate(VOLUMES, volume)
        or (volume.get("status") or {}).get("phase") == "Bound"
    ):
        return ReconcileResult()
    return _remove_finalizer(VOLUMES, volume)


def attributes_class_name(obj: JsonObject) -> str:
    """The VolumeAttributesClass of a claim (the one it has, or is to get) or of a volume; "" where it names none."""
    status = obj.get("status") or {}
    return obj["spec"].get("volumeAttributesClassName") or status.get("currentVolumeAttributesClassName") or ""


def reconcile_attributes_class(found: JsonObject | None, users: Iterable[JsonObject]) -> ReconcileResult:
    """A VolumeAttributesClass; all claims and volumes."""
    if found is None or not _is_deletion_candidate(CLASSES, found):
        return ReconcileResult()
    name = found["metadata"]["name"]
    return (
        ReconcileResult()
        if any(attributes_class_name(each) == name for each in users)
        else _remove_finalizer(CLASSES, found)
    )


class VolumeProtectionController(Controller):
    name = "volume-protection"
    watches = (CLAIMS, VOLUMES, CLASSES, PODS)

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        metadata = obj["metadata"]
        if resource == PODS:
            names = list(pod_claim_names(obj))
            if names and lister.get(PODS, metadata["namespace"], metadata["name"]) is None:
                yield from (f"claim/{metadata['namespace']}/{name}" for name in names)
        elif resource == CLASSES:
            yield f"class/{metadata['name']}"
        else:
            yield (
                f"claim/{metadata['namespace']}/{metadata['name']}"
                if resource == CLAIMS
                else f"volume/{metadata['name']}"
            )
            if attributes_class_name(obj):
                yield f"class/{attributes_class_name(obj)}"

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        kind, _, rest = key.partition("/")
        if kind == "claim":
            namespace, _, name = rest.partition("/")
            claim = lister.get(CLAIMS, namespace, name)
            return reconcile_claim(claim, lister.list(PODS, namespace) if _is_deletion_candidate(CLAIMS, claim) else ())
        if kind == "volume":
            return reconcile_volume(lister.get(VOLUMES, "", rest))
        found = lister.get(CLASSES, "", rest)
        return reconcile_attributes_class(
            found, (*lister.list(CLAIMS), *lister.list(VOLUMES)) if _is_deletion_candidate(CLASSES, found) else ()
        )
