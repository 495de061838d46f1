"""How objects name their class, and how a class says that it is the default: also by the annotations of old."""

from __future__ import annotations

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject

BETA_STORAGE_CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class"
INGRESS_CLASS_ANNOTATION = "kubernetes.io/ingress.class"

DEFAULT_STORAGE_CLASS_KEYS = (
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
)
DEFAULT_ATTRIBUTES_CLASS_KEYS = ("volumeattributesclass.alpha.kubernetes.io/is-default-class",)
DEFAULT_INGRESS_CLASS_KEYS = ("ingressclass.kubernetes.io/is-default-class",)


def get_storage_class(obj: JsonObject) -> str:
    """The class of a volume or a claim; "" for none.  The annotation comes first, even an empty one (upstream's
    `GetPersistentVolumeClass`, `GetPersistentVolumeClaimClass`).
    """
    annotations = obj["metadata"].get("annotations") or {}
    if BETA_STORAGE_CLASS_ANNOTATION in annotations:
        return str(annotations[BETA_STORAGE_CLASS_ANNOTATION])
    return str((obj.get("spec") or {}).get("storageClassName") or "")


def is_default(obj: JsonObject, marks: Iterable[str]) -> bool:
    """Whether a class has one of the `marks` of the default."""
    annotations = obj["metadata"].get("annotations") or {}
    return any(annotations.get(mark) == "true" for mark in marks)
