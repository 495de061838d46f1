"""Predict the PersistentVolumeClaims that the scheduler would see after the manifests are applied."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.default_classes import DEFAULT_STORAGE_CLASS_KEYS, get_storage_class, is_default
from kube32_sim.features.preview.placements import ClusterState, get_object_key

CLAIM, VOLUME, STORAGE_CLASS = "PersistentVolumeClaim", "PersistentVolume", "StorageClass"
_NO_PROVISIONER = "kubernetes.io/no-provisioner"


def generate_claims(workload: JsonObject, pod: JsonObject) -> Iterator[JsonObject]:
    """Yield the claims that controllers create for a pod's claim templates and ephemeral volumes."""
    namespace, name = get_object_key(pod)
    templates = {
        f"{item['metadata']['name']}-{name}": item for item in workload["spec"].get("volumeClaimTemplates") or ()
    }
    for volume in pod["spec"].get("volumes") or ():
        if volume.get("ephemeral"):
            templates[f"{name}-{volume['name']}"] = volume["ephemeral"]["volumeClaimTemplate"]
    for claim, template in templates.items():
        yield {"metadata": {"namespace": namespace, "name": claim}, "spec": template.get("spec")}


def with_claims(state: ClusterState, claims: Iterable[JsonObject]) -> ClusterState:
    """Return the state with the given PersistentVolumeClaims added, except those that already exist.

    The result of immediate binding cannot be predicted. If a new claim can be bound or provisioned, its StorageClass
    is therefore switched to WaitForFirstConsumer, which lets the scheduler choose the volume.
    """
    existing, classes = state.index_objects(CLAIM), state.index_objects(STORAGE_CLASS)
    defaults = [obj["metadata"] for obj in classes.values() if is_default(obj, DEFAULT_STORAGE_CLASS_KEYS)]
    default = max(defaults, key=lambda metadata: metadata.get("creationTimestamp") or "~", default={"name": ""})["name"]
    static = {get_storage_class(volume) for volume in state.objects.get(VOLUME, ())}
    added, delayed = [], []
    for claim in (claim for claim in claims if get_object_key(claim) not in existing):
        metadata, spec = claim["metadata"], {"storageClassName": default, **(claim.get("spec") or {})}
        name = spec["storageClassName"]
        storage_class = classes.get(("", name), {"metadata": {"name": name}, "provisioner": _NO_PROVISIONER})
        if spec.get("volumeName"):
            metadata = {**metadata, "annotations": {"pv.kubernetes.io/bind-completed": "yes"}}
        elif name in static or storage_class.get("provisioner") != _NO_PROVISIONER:
            delayed.append({**storage_class, "volumeBindingMode": "WaitForFirstConsumer"})
        added.append({"metadata": metadata, "spec": spec})
    return state.with_objects(CLAIM, added).with_objects(STORAGE_CLASS, delayed)
