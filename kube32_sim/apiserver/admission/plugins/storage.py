"""Admission plugins for default storage and ingress classes, in-use protection and claim resizing."""

from kube32_sim.apimachinery.group_resources import STORAGE_CLASSES, VOLUME_ATTRIBUTES_CLASSES
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.csi import NO_PROVISIONER, describe_ignored_input, format_provisioner_remedy, is_simulated
from kube32_sim.apis.default_classes import (
    BETA_STORAGE_CLASS_ANNOTATION,
    DEFAULT_INGRESS_CLASS_KEYS,
    DEFAULT_STORAGE_CLASS_KEYS,
    INGRESS_CLASS_ANNOTATION,
    find_default_class,
    get_storage_class,
)
from kube32_sim.apis.kube32 import local_claims
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error

_PROTECTION_FINALIZERS = {
    "persistentvolumeclaims": "kubernetes.io/pvc-protection",
    "persistentvolumes": "kubernetes.io/pv-protection",
    "volumeattributesclasses": "kubernetes.io/vac-protection",
}


def add_protection_finalizer(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """Add the StorageObjectInUseProtection finalizer to a new object."""
    if verb == "create":
        finalizers = obj["metadata"].setdefault("finalizers", [])
        if _PROTECTION_FINALIZERS[context.resource_type.plural] not in finalizers:
            finalizers.append(_PROTECTION_FINALIZERS[context.resource_type.plural])


def set_default_storage_class(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """Set the default StorageClass, if there is one, on a new claim that does not specify a class.

    An explicit empty storageClassName, or the beta storage class annotation, counts as specifying a class.
    """
    annotations = obj["metadata"].get("annotations") or {}
    if verb != "create" or "storageClassName" in obj["spec"] or BETA_STORAGE_CLASS_ANNOTATION in annotations:
        return
    name = find_default_class(context.cluster.list(STORAGE_CLASSES), DEFAULT_STORAGE_CLASS_KEYS)
    if name is not None:
        obj["spec"]["storageClassName"] = name


def set_local_storage_class(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """Set kube32's default class, which has no StorageClass object, on every write of a claim without a class."""
    obj["spec"].setdefault("storageClassName", local_claims.DEFAULT_CLASS)


def set_default_ingress_class(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    """Set the default IngressClass on a new Ingress that does not specify a class."""
    annotations = obj["metadata"].get("annotations") or {}
    spec = obj.setdefault("spec", {})
    if verb != "create" or "ingressClassName" in spec or INGRESS_CLASS_ANNOTATION in annotations:
        return
    name = find_default_class(context.cluster.list(("networking.k8s.io", "ingressclasses")), DEFAULT_INGRESS_CLASS_KEYS)
    if name is not None:
        spec["ingressClassName"] = name


_RESIZE_FORBIDDEN = (
    "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize"
)


def check_resize(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """Reject the expansion of a claim that is unbound or whose StorageClass does not allow it."""
    if old is None or _get_requested_storage(obj) <= _get_requested_storage(old):
        return
    if (old.get("status") or {}).get("phase") != "Bound":
        raise build_forbidden_error(context, obj, "Only bound persistent volume claims can be expanded")
    name = get_storage_class(obj)
    storage_class = context.cluster.get(STORAGE_CLASSES, "", name) if name and name == get_storage_class(old) else None
    if storage_class is None or not storage_class.get("allowVolumeExpansion"):
        raise build_forbidden_error(context, obj, _RESIZE_FORBIDDEN)


def collect_claim_warnings(
    claim: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> list[str]:
    """Return a warning if a claim depends on a provisioner, or on one of its features, that is not simulated."""
    spec = claim["spec"]
    if old is not None:
        if spec.get("volumeAttributesClassName") == old["spec"].get("volumeAttributesClassName"):
            return []
        return ["kube32-sim does not modify volumes, so a new volumeAttributesClassName needs an external resizer"]
    storage_class = context.cluster.get(STORAGE_CLASSES, "", get_storage_class(claim))
    if storage_class is None or storage_class["provisioner"] == NO_PROVISIONER or spec.get("volumeName"):
        return []
    provisioner = storage_class["provisioner"]
    if not is_simulated(provisioner, config.storage_provisioners):
        return [f"the claim stays Pending until a volume is created for it: {format_provisioner_remedy(provisioner)}"]
    ignored = describe_ignored_input(spec, lambda name: context.cluster.get(VOLUME_ATTRIBUTES_CLASSES, "", name))
    return [ignored] if ignored else []


def _get_requested_storage(claim: JsonObject) -> int:
    requests = (claim["spec"].get("resources") or {}).get("requests") or {}
    return parse(requests["storage"]).nanos if "storage" in requests else 0
