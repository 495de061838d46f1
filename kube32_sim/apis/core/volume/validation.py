"""Validate PersistentVolumes and PersistentVolumeClaims with upstream's rules, order and messages."""

from __future__ import annotations

import posixpath
from typing import Any

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported, required
from kube32_sim.apimachinery.quantity import NANO
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import IMMUTABLE_MSG
from kube32_sim.apis.core.node_labels import node_affinity_warnings
from kube32_sim.apis.core.pod.validation.scheduling import validate_node_selector
from kube32_sim.apis.core.quota_validation import to_nanos
from kube32_sim.apis.core.volume.sources import SOURCES, get_sources, validate_sources
from kube32_sim.apis.default_classes import BETA_STORAGE_CLASS_ANNOTATION
from kube32_sim.apis.validation import validate_immutable, validate_label_selector

ACCESS_MODES = ("ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod")
VOLUME_MODES = ("Block", "Filesystem")
_ONE_POD_MSG = "may not use ReadWriteOncePod with other access modes"
_NOT_POSITIVE_MSG = "must be greater than zero"


def validate_access_modes(spec: JsonObject, path: str) -> list[FieldError]:
    """Failures of the modes that are there."""
    modes = spec.get("accessModes") or []
    found = [not_supported(path, mode, ACCESS_MODES) for mode in modes if mode not in ACCESS_MODES]
    if "ReadWriteOncePod" in modes and any(mode in ACCESS_MODES and mode != "ReadWriteOncePod" for mode in modes):
        found.append(forbidden_field(path, _ONE_POD_MSG))
    return found


def validate_positive(value: Any, path: str) -> list[FieldError]:
    return [invalid_value(path, str(value), _NOT_POSITIVE_MSG)] if to_nanos(value) <= 0 else []


def validate_class_name(name: Any, path: str) -> list[FieldError]:
    return [invalid_value(path, name, reason) for reason in names.validate_dns1123_subdomain(name)] if name else []


_SNAPSHOT_GROUP = "snapshot.storage.k8s.io"
_SIZE_PATH = "spec.resources.requests.storage"
_CLASS_PATH = "spec.volumeAttributesClassName"


def validate_claim(spec: JsonObject, path: str = "spec") -> list[FieldError]:
    found: list[FieldError] = []
    if not spec.get("accessModes"):
        found.append(required(f"{path}.accessModes", "at least 1 access mode is required"))
    found += validate_label_selector(spec.get("selector"), f"{path}.selector")
    found += validate_access_modes(spec, f"{path}.accessModes")
    size, at = _requested_size(spec), f"{path}.resources[storage]"
    found += [required(at)] if size is None else validate_positive(size, at)
    found += validate_class_name(spec.get("storageClassName"), f"{path}.storageClassName")
    mode = spec.get("volumeMode")
    if mode is not None and mode not in VOLUME_MODES:
        found.append(not_supported(f"{path}.volumeMode", mode, VOLUME_MODES))
    found += _validate_data_sources(spec, path)
    return found + validate_class_name(spec.get("volumeAttributesClassName"), f"{path}.volumeAttributesClassName")


def _requested_size(spec: JsonObject) -> Any:
    return ((spec.get("resources") or {}).get("requests") or {}).get("storage")


def _validate_data_sources(spec: JsonObject, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    if source is not None:
        found += _validate_data_source(source, f"{path}.dataSource")
    if reference is not None:
        at, namespace = f"{path}.dataSourceRef", reference.get("namespace", "")
        found += _validate_data_source(reference, at)
        whys = names.validate_dns1123_label(namespace) if namespace else ()
        found += [invalid_value(f"{at}.namespace", namespace, reason) for reason in whys]
        if source is not None and namespace:
            reason = "may not be specified when dataSourceRef.namespace is specified"
            found.append(invalid_value(path, {}, reason))
        elif source is not None and any(source.get(key) != reference.get(key) for key in ("apiGroup", "kind", "name")):
            found.append(invalid_value(path, {}, "must match dataSourceRef"))
    return found


def _validate_data_source(source: JsonObject, path: str) -> list[FieldError]:
    found = [required(f"{path}.{field}") for field in ("name", "kind") if not source.get(field)]
    group, kind = source.get("apiGroup", ""), source.get("kind", "")
    if not group and kind != "PersistentVolumeClaim":
        reason = "must be 'PersistentVolumeClaim' when referencing the default apiGroup"
        found.append(invalid_value(path, kind, reason))
    whys = names.validate_dns1123_subdomain(group) if group else ()
    return found + [invalid_value(f"{path}.apiGroup", group, reason) for reason in whys]


def normalize_data_sources(spec: JsonObject, before: JsonObject | None) -> None:
    """`dataSource` is the old form of `dataSourceRef`: what one says the other says too, within a namespace.

    A new claim's old form names a claim or a snapshot or is dropped; its new form stays within the namespace or is.
    """
    had = before or {}
    if not had.get("dataSource") and not had.get("dataSourceRef"):
        if not _is_claim_or_snapshot(spec.get("dataSource")):
            spec.pop("dataSource", None)
        if (spec.get("dataSourceRef") or {}).get("namespace"):
            spec.pop("dataSourceRef")
    source, reference = spec.get("dataSource"), spec.get("dataSourceRef")
    if source is not None and reference is None:
        spec["dataSourceRef"] = dict(source)
    elif reference is not None and source is None and not reference.get("namespace"):
        spec["dataSource"] = dict(reference)


def _is_claim_or_snapshot(source: JsonObject | None) -> bool:
    if source is None:
        return True
    group, kind = source.get("apiGroup", ""), source.get("kind", "")
    return (group, kind) in (("", "PersistentVolumeClaim"), (_SNAPSHOT_GROUP, "VolumeSnapshot"))


_IMMUTABLE_SPEC_MSG = (
    "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims"
)


def validate_claim_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """A claim keeps what it asked for; its size may grow once it is bound, its volume and class may be set once."""
    spec, before = dict(new["spec"]), dict(old["spec"])
    found = _validate_class_annotation(new, old, spec, before)
    if not before.get("volumeName"):
        spec.pop("volumeName", None)
        before.pop("volumeName", None)
    if (new.get("status") or {}).get("phase") == "Bound":
        spec["resources"] = _with_old_size(spec, before)
        if spec.get("volumeAttributesClassName") is not None:
            spec.pop("volumeAttributesClassName")
            before.pop("volumeAttributesClassName", None)
    if _drop_empty(spec) != _drop_empty(before):
        found.append(forbidden_field("spec", _IMMUTABLE_SPEC_MSG))
    found += _validate_shrink(new, old)
    found += validate_immutable(new["spec"].get("volumeMode"), old["spec"].get("volumeMode"), "volumeMode")
    return found + _validate_attributes_class_update(new["spec"], old["spec"])


def _drop_empty(spec: JsonObject) -> JsonObject:
    return {key: value for key, value in spec.items() if value not in ({}, [])}


def _validate_class_annotation(
    new: JsonObject, old: JsonObject, spec: JsonObject, before: JsonObject
) -> list[FieldError]:
    """The class was once an annotation; it may become the field of the same value, and a missing one may be set."""
    name, had = _get_class_annotation(new), _get_class_annotation(old)
    if "storageClassName" in before or "storageClassName" not in spec:
        return _validate_annotation_update(name, had)
    if had is None:
        spec.pop("storageClassName")
        return _validate_annotation_update(name, had)
    if spec["storageClassName"] == had:
        spec.pop("storageClassName")
        return [] if name is None else _validate_annotation_update(name, had)
    return _validate_annotation_update(name, had)


def _get_class_annotation(claim: JsonObject) -> str | None:
    return (claim["metadata"].get("annotations") or {}).get(BETA_STORAGE_CLASS_ANNOTATION)


def _validate_annotation_update(name: str | None, had: str | None) -> list[FieldError]:
    return validate_immutable(name or "", had or "", f"metadata.annotations.{BETA_STORAGE_CLASS_ANNOTATION}")


def _with_old_size(spec: JsonObject, before: JsonObject) -> JsonObject:
    """Resources of a bound claim as if it still asked for the size it had."""
    resources = dict(spec.get("resources") or {})
    size = _requested_size(before)
    if resources.get("requests") and size is not None:
        resources["requests"] = {**resources["requests"], "storage": size}
    return resources


def _validate_shrink(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """A size that could not be reached may be taken back, but not below what the volume has."""
    asked, had = _nanos(_requested_size(new["spec"])), _nanos(_requested_size(old["spec"]))
    got = _nanos(((old.get("status") or {}).get("capacity") or {}).get("storage"))
    return (
        [forbidden_field(_SIZE_PATH, "field can not be less than status.capacity")]
        if asked < had and asked <= got
        else []
    )


def _nanos(size: Any) -> int:
    return 0 if size is None else to_nanos(size)


def _validate_attributes_class_update(spec: JsonObject, before: JsonObject) -> list[FieldError]:
    name, had = spec.get("volumeAttributesClassName"), before.get("volumeAttributesClassName")
    if name == had or had is None or name:
        return []
    to = "nil" if name is None else "an empty string"
    return [forbidden_field(_CLASS_PATH, f"update from non-nil value to {to} is forbidden")]


_RESIZE_STATUSES = (
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
)


def validate_claim_status(status: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    for field in ("capacity", "allocatedResources"):
        for name, value in sorted((status.get(field) or {}).items()):
            if to_nanos(value) < 0:
                whole = -(-to_nanos(value) // NANO)
                path = f"status.{field}[{name}]"
                found.append(invalid_value(path, whole, "must be a valid resource quantity"))
    path = "status.allocatedResourceStatus"
    for name, state in sorted((status.get("allocatedResourceStatuses") or {}).items()):
        if "/" not in name and name != "storage":
            found.append(not_supported(path, name, ("storage",)))
        if state not in _RESIZE_STATUSES:
            found.append(not_supported(path, name, sorted(_RESIZE_STATUSES)))
    return found


def deprecated_class_warnings(obj: JsonObject) -> list[str]:
    """Of a claim or a volume: that it names its class as was the use before there was a field."""
    if _get_class_annotation(obj) is None:
        return []
    return [
        f"metadata.annotations[{BETA_STORAGE_CLASS_ANNOTATION}]: deprecated since v1.8; "
        'use "storageClassName" attribute instead'
    ]


def claim_warnings(spec: JsonObject, path: str = "spec") -> list[str]:
    """Sizes in fractions of bytes are taken, and mean nothing."""
    found: list[str] = []
    resources = spec.get("resources") or {}
    for field in ("requests", "limits"):
        value = (resources.get(field) or {}).get("storage")
        if value is not None and to_nanos(value) % 10**9:
            at = f"{path}.resources.{field}[storage]"
            found.append(f'{at}: fractional byte value "{value}" is invalid, must be an integer')
    return found


_RECLAIM_POLICIES = ("Delete", "Recycle", "Retain")
_INLINE_MSG = "may not be specified in the context of inline volumes"


def validate_persistent_volume(obj: JsonObject) -> list[FieldError]:
    spec = obj["spec"]
    found = [] if spec.get("accessModes") else [required("spec.accessModes")]
    found += validate_access_modes(spec, "spec.accessModes")
    found += _validate_capacity(spec.get("capacity") or {})
    policy = spec.get("persistentVolumeReclaimPolicy", "")
    if policy and policy not in _RECLAIM_POLICIES:
        found.append(not_supported("spec.persistentVolumeReclaimPolicy", policy, _RECLAIM_POLICIES))
    found += _validate_node_affinity(spec.get("nodeAffinity"), "spec.nodeAffinity")
    found += validate_sources(spec, obj["metadata"].get("name", ""), "spec")
    if policy == "Recycle" and _is_root((spec.get("hostPath") or {}).get("path", "")):
        reason = "may not be 'recycle' for a hostPath mount of '/'"
        found.append(forbidden_field("spec.persistentVolumeReclaimPolicy", reason))
    found += validate_class_name(spec.get("storageClassName"), "spec.storageClassName")
    mode = spec.get("volumeMode")
    if mode is not None and mode not in VOLUME_MODES:
        found.append(not_supported("spec.volumeMode", mode, VOLUME_MODES))
    return found + _validate_attributes_class(spec)


def _is_root(path: str) -> bool:
    return bool(path) and posixpath.normpath(path) in ("/", "//")


def _validate_capacity(capacity: JsonObject) -> list[FieldError]:
    found = [] if capacity else [required("spec.capacity")]
    if "storage" not in capacity or len(capacity) > 1:
        found.append(not_supported("spec.capacity", dict(sorted(capacity.items())) or None, ("storage",)))
    for name in sorted(capacity):
        path, value = f"spec.capacity[{name}]", capacity[name]
        if to_nanos(value) < 0:
            whole = -(-to_nanos(value) // NANO)  # upstream rounds away from nothing
            found.append(invalid_value(path, whole, "must be a valid resource quantity"))
        found += validate_positive(value, path)
    return found


def _validate_node_affinity(affinity: JsonObject | None, path: str) -> list[FieldError]:
    if affinity is None:
        return []
    needed = affinity.get("required")
    if needed is None:
        return [required(f"{path}.required", "must specify required node constraints")]
    return validate_node_selector(needed, f"{path}.required")


def _validate_attributes_class(spec: JsonObject) -> list[FieldError]:
    name, path = spec.get("volumeAttributesClassName"), "spec.volumeAttributesClassName"
    if name is None:
        return []
    found = validate_class_name(name, path) if name else [required(path, "an empty string is disallowed")]
    if spec.get("csi") is None:
        found.append(required("spec.csi", "has to be specified when using volumeAttributesClassName"))
    return found


def validate_inline(spec: JsonObject, path: str) -> list[FieldError]:
    """Failures of a volume that is described within a VolumeAttachment."""
    found = [forbidden_field(f"{path}.{field}", _INLINE_MSG) for field in ("claimRef", "capacity") if spec.get(field)]
    if spec.get("csi") is None:
        found.append(required(f"{path}.csi", "has to be specified in the context of inline volumes"))
    if not spec.get("accessModes"):
        found.append(required(f"{path}.accessModes"))
    found += validate_access_modes(spec, f"{path}.accessModes")
    if spec.get("persistentVolumeReclaimPolicy", "Retain") not in ("", "Retain"):
        reason = "may only be Retain in the context of inline volumes"
        found.append(forbidden_field(f"{path}.persistentVolumeReclaimPolicy", reason))
    if spec.get("nodeAffinity") is not None:
        found.append(forbidden_field(f"{path}.nodeAffinity", _INLINE_MSG))
    found += validate_sources(spec, "", path)
    if spec.get("storageClassName"):
        found.append(forbidden_field(f"{path}.storageClassName", _INLINE_MSG))
    return found


def validate_persistent_volume_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """What a volume is made of stays; so do its mode and, once set, where it is.

    (Upstream tells of mode and place without the spec they are in.)
    """
    spec, before = new["spec"], old["spec"]
    found: list[FieldError] = []
    if _immutable_source(spec, before) != get_sources(before):
        reason = "spec.persistentvolumesource is immutable after creation"
        found.append(forbidden_field("spec.persistentvolumesource", reason))
    found += validate_immutable(spec.get("volumeMode"), before.get("volumeMode"), "volumeMode")
    affinity, had = spec.get("nodeAffinity"), before.get("nodeAffinity")
    if had is not None and affinity != had:
        reason = f"{IMMUTABLE_MSG}, except for updating from beta label to GA"
        found.append(invalid_value("nodeAffinity", _format_affinity(affinity), reason))
    if before.get("volumeAttributesClassName") is not None and spec.get("volumeAttributesClassName") is None:
        reason = "update from non-nil value to nil is forbidden"
        found.append(forbidden_field("spec.volumeAttributesClassName", reason))
    return found


def _immutable_source(spec: JsonObject, before: JsonObject) -> JsonObject:
    """A secret for growing may come later."""
    source, added = get_sources(spec), "controllerExpandSecretRef"
    csi, had = source.get("csi"), before.get("csi")
    if csi is not None and had is not None and added not in had and added in csi:
        source["csi"] = {key: value for key, value in csi.items() if key != added}
    return source


def _format_affinity(affinity: JsonObject | None) -> Any:
    """Node affinity as Go prints its internal type."""
    if affinity is None:
        return None
    terms = (affinity.get("required") or {}).get("nodeSelectorTerms")
    shown = terms and [
        {
            field: _format_requirements(term.get(field[0].lower() + field[1:]))
            for field in ("MatchExpressions", "MatchFields")
        }
        for term in terms
    ]
    return {"Required": None if "required" not in affinity else {"NodeSelectorTerms": shown}}


def _format_requirements(given: list[JsonObject] | None) -> Any:
    return given and [
        {"Key": each.get("key", ""), "Operator": each.get("operator", ""), "Values": each.get("values")}
        for each in given
    ]


_RECYCLE_WARNING = (
    "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning."
)
_MOUNT_OPTIONS_ANNOTATION = "volume.beta.kubernetes.io/mount-options"
_DEPRECATED_PLUGINS = {
    "cephfs": ("v1.28", "v1.31"),
    "photonPersistentDisk": ("v1.11", "v1.16"),
    "scaleIO": ("v1.16", "v1.22"),
    "storageos": ("v1.22", "v1.25"),
    "glusterfs": ("v1.25", "v1.26"),
    "flocker": ("v1.22", "v1.25"),
    "quobyte": ("v1.22", "v1.25"),
    "rbd": ("v1.28", "v1.31"),
}
"""Sources that no kubelet mounts any more: since when deprecated, since when gone."""


def volume_warnings(obj: JsonObject) -> list[str]:
    annotations, spec = obj["metadata"].get("annotations") or {}, obj["spec"]
    found = deprecated_class_warnings(obj)
    if _MOUNT_OPTIONS_ANNOTATION in annotations:
        reason = 'deprecated since v1.31; use "mountOptions" attribute instead'
        found.append(f"metadata.annotations[{_MOUNT_OPTIONS_ANNOTATION}]: {reason}")
    if spec.get("persistentVolumeReclaimPolicy") == "Recycle":
        found.append(f"spec.persistentVolumeReclaimPolicy: {_RECYCLE_WARNING}")
    found += node_affinity_warnings(spec.get("nodeAffinity"), "spec.nodeAffinity")
    for kind in SOURCES:
        if kind in _DEPRECATED_PLUGINS and spec.get(kind) is not None:
            since, gone = _DEPRECATED_PLUGINS[kind]
            shown = "storageOS" if kind == "storageos" else kind
            found.append(f"spec.{shown}: deprecated in {since}, non-functional in {gone}+")
    return found
