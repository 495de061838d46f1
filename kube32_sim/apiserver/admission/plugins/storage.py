"""Claims, volumes and ingresses: protected while in use, and of the default class where they name none."""

from __future__ import annotations

from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.default_classes import (
    BETA_STORAGE_CLASS_ANNOTATION,
    DEFAULT_INGRESS_CLASS_KEYS,
    DEFAULT_STORAGE_CLASS_KEYS,
    INGRESS_CLASS_ANNOTATION,
    get_storage_class,
    is_default,
)
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import forbidden_error

_PROTECTION_FINALIZERS = {
    "persistentvolumeclaims": "kubernetes.io/pvc-protection",
    "persistentvolumes": "kubernetes.io/pv-protection",
    "volumeattributesclasses": "kubernetes.io/vac-protection",
}


def add_protection_finalizer(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """StorageObjectInUseProtection: a finalizer keeps what may be in use."""
    if verb == "create":
        finalizers = obj["metadata"].setdefault("finalizers", [])
        if _PROTECTION_FINALIZERS[context.resource_type.plural] not in finalizers:
            finalizers.append(_PROTECTION_FINALIZERS[context.resource_type.plural])


def _find_default_class(group_resource: tuple[str, str], marks: tuple[str, ...], context: WriteContext) -> str | None:
    """The default class's name: the newest of those marked so, then the first by name."""
    marked = [each for each in context.cluster.list(group_resource) if is_default(each, marks)]
    newest = max((each["metadata"].get("creationTimestamp", "") for each in marked), default=None)
    names = [each["metadata"]["name"] for each in marked if each["metadata"].get("creationTimestamp", "") == newest]
    return min(names, default=None)


def set_default_storage_class(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """DefaultStorageClass: for claims that name no class (an empty name is one: no class at all)."""
    annotations = obj["metadata"].get("annotations") or {}
    if verb != "create" or "storageClassName" in obj["spec"] or BETA_STORAGE_CLASS_ANNOTATION in annotations:
        return
    name = _find_default_class(("storage.k8s.io", "storageclasses"), DEFAULT_STORAGE_CLASS_KEYS, context)
    if name is not None:
        obj["spec"]["storageClassName"] = name


def set_default_ingress_class(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """DefaultIngressClass: for ingresses that name no class."""
    annotations = obj["metadata"].get("annotations") or {}
    spec = obj.setdefault("spec", {})
    if verb != "create" or "ingressClassName" in spec or INGRESS_CLASS_ANNOTATION in annotations:
        return
    name = _find_default_class(("networking.k8s.io", "ingressclasses"), DEFAULT_INGRESS_CLASS_KEYS, context)
    if name is not None:
        spec["ingressClassName"] = name


_STORAGE_CLASSES = ("storage.k8s.io", "storageclasses")
_RESIZE_FORBIDDEN = (
    "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize"
)


def check_resize(obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
    """PersistentVolumeClaimResize: 403 where a claim grows that is not bound, or whose class does not let it."""
    if _requested_storage(obj) <= _requested_storage(old):
        return
    if (old.get("status") or {}).get("phase") != "Bound":
        raise forbidden_error(context, obj, "Only bound persistent volume claims can be expanded")
    name = get_storage_class(obj)
    found = context.cluster.get(_STORAGE_CLASSES, "", name) if name and name == get_storage_class(old) else None
    if found is None or not found.get("allowVolumeExpansion"):
        raise forbidden_error(context, obj, _RESIZE_FORBIDDEN)


def _requested_storage(claim: JsonObject) -> int:
    requests = (claim["spec"].get("resources") or {}).get("requests") or {}
    return parse(requests["storage"]).nanos if "storage" in requests else 0
