"""Read the annotations that name an object's class or mark a class as the default."""

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject

BETA_STORAGE_CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
INGRESS_CLASS_ANNOTATION = "kubernetes.io/ingress.class"

STANDARD_CLASS, LOCAL_PROVISIONER = "standard", "rancher.io/local-path"  # the default StorageClass of kind clusters

DEFAULT_STORAGE_CLASS_KEYS = (
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
)
DEFAULT_ATTRIBUTES_CLASS_KEYS = ("volumeattributesclass.alpha.kubernetes.io/is-default-class",)
DEFAULT_INGRESS_CLASS_KEYS = ("ingressclass.kubernetes.io/is-default-class",)


def get_storage_class(obj: JsonObject) -> str:
    """Return the storage class name of a volume or claim, or "" if it has none.

    The beta storage class annotation takes precedence over `spec.storageClassName`, even if the annotation is empty.
    """
    annotations = obj["metadata"].get("annotations") or {}
    if BETA_STORAGE_CLASS_ANNOTATION in annotations:
        return str(annotations[BETA_STORAGE_CLASS_ANNOTATION])
    return str((obj.get("spec") or {}).get("storageClassName") or "")


def is_default(obj: JsonObject, keys: Iterable[str]) -> bool:
    """Return whether any of the default-class annotations `keys` is "true" on a class."""
    annotations = obj["metadata"].get("annotations") or {}
    return any(annotations.get(key) == "true" for key in keys)


def find_default_class(classes: Iterable[JsonObject], keys: tuple[str, ...]) -> str | None:
    """Return the name of the newest class annotated as the default, or None if there is none.

    If several are equally new, the alphabetically first name is returned.
    """
    defaults = [obj["metadata"] for obj in classes if is_default(obj, keys)]
    newest = max((metadata.get("creationTimestamp", "") for metadata in defaults), default=None)
    names = [metadata["name"] for metadata in defaults if metadata.get("creationTimestamp", "") == newest]
    return min(names, default=None)
