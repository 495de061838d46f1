"""Validate PersistentVolumes and PersistentVolumeClaims with upstream's rules, order and messages."""

import posixpath
from typing import Any

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported, required
from kube32_sim.apimachinery.quantity import NANO, parse_nanos
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import IMMUTABLE_MSG
from kube32_sim.apis.core.node_labels import get_node_affinity_warnings
from kube32_sim.apis.core.pod.validation.formatting import to_go_node_selector_term
from kube32_sim.apis.core.pod.validation.resources import is_native_resource
from kube32_sim.apis.core.pod.validation.scheduling import validate_node_selector
from kube32_sim.apis.core.volume.sources import SOURCES, get_sources, validate_sources
from kube32_sim.apis.default_classes import BETA_STORAGE_CLASS_ANNOTATION
from kube32_sim.apis.validation import (
    validate_format,
    validate_immutable,
    validate_label_selector,
    validate_optional,
    validate_optional_enum,
    validate_optional_subdomain,
)

ACCESS_MODES = ("ReadOnlyMany", "ReadWriteMany", "ReadWriteOnce", "ReadWriteOncePod")
VOLUME_MODES = ("Block", "Filesystem")
_ONE_POD_MSG = "may not use ReadWriteOncePod with other access modes"
_NOT_POSITIVE_MSG = "must be greater than zero"


def validate_access_modes(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate the listed access modes. The caller checks that there is at least one."""
    modes = spec.get("accessModes") or []
    errors = [not_supported(path, mode, ACCESS_MODES) for mode in modes if mode not in ACCESS_MODES]
    if "ReadWriteOncePod" in modes and any(mode in ACCESS_MODES and mode != "ReadWriteOncePod" for mode in modes):
        errors.append(forbidden_field(path, _ONE_POD_MSG))
    return errors


def validate_positive_quantity(value: Any, path: str) -> list[FieldError]:
    return [invalid_value(path, str(value), _NOT_POSITIVE_MSG)] if parse_nanos(value) <= 0 else []


_SNAPSHOT_GROUP = "snapshot.storage.k8s.io"
_SIZE_PATH = "spec.resources.requests.storage"
_CLASS_PATH = "spec.volumeAttributesClassName"


def validate_claim(spec: JsonObject, path: str = "spec") -> list[FieldError]:
    errors: list[FieldError] = []
    if not spec.get("accessModes"):
        errors.append(required(f"{path}.accessModes", "at least 1 access mode is required"))
    errors += validate_label_selector(spec.get("selector"), f"{path}.selector")
    errors += validate_access_modes(spec, f"{path}.accessModes")
    size = _get_requested_size(spec)
    subpath = f"{path}.resources[storage]"
    errors += [required(subpath)] if size is None else validate_positive_quantity(size, subpath)
    errors += validate_optional_subdomain(spec.get("storageClassName"), f"{path}.storageClassName")
    errors += validate_optional_enum(spec.get("volumeMode"), VOLUME_MODES, f"{path}.volumeMode")
    errors += _validate_data_sources(spec, path)
    return errors + validate_optional_subdomain(
        spec.get("volumeAttributesClassName"), f"{path}.volumeAttributesClassName"
    )


def _get_requested_size(spec: JsonObject) -> Any:
    return ((spec.get("resources") or {}).get("requests") or {}).get("storage")


def _validate_data_sources(spec: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    source = spec.get("dataSource")
    reference = spec.get("dataSourceRef")
    if source is not None:
        errors += _validate_data_source(source, f"{path}.dataSource")
    if reference is not None:
        subpath = f"{path}.dataSourceRef"
        namespace = reference.get("namespace", "")
        errors += _validate_data_source(reference, subpath)
        errors += validate_optional(namespace or None, names.validate_dns1123_label, f"{subpath}.namespace")
        if source is not None and namespace:
            reason = "may not be specified when dataSourceRef.namespace is specified"
            errors.append(invalid_value(path, {}, reason))
        elif source is not None and any(source.get(key) != reference.get(key) for key in ("apiGroup", "kind", "name")):
            errors.append(invalid_value(path, {}, "must match dataSourceRef"))
    return errors


def _validate_data_source(source: JsonObject, path: str) -> list[FieldError]:
    errors = [required(f"{path}.{field}") for field in ("name", "kind") if not source.get(field)]
    group = source.get("apiGroup", "")
    kind = source.get("kind", "")
    if not group and kind != "PersistentVolumeClaim":
        reason = "must be 'PersistentVolumeClaim' when referencing the default apiGroup"
        errors.append(invalid_value(path, kind, reason))
    return errors + validate_optional_subdomain(group, f"{path}.apiGroup")


def normalize_data_sources(spec: JsonObject, old_spec: JsonObject | None) -> None:
    """Copy `dataSource` to `dataSourceRef` or vice versa if only one is set and it names no namespace.

    If the claim is new or had no data source, unsupported values are dropped first. These are a `dataSourceRef` with a
    namespace and, if no `dataSourceRef` remains, a `dataSource` that is neither a claim nor a snapshot.
    """
    previous = old_spec or {}
    if not previous.get("dataSource") and not previous.get("dataSourceRef"):
        if (spec.get("dataSourceRef") or {}).get("namespace"):
            spec.pop("dataSourceRef")
        if "dataSourceRef" not in spec and not _is_claim_or_snapshot(spec.get("dataSource")):
            del spec["dataSource"]
    source = spec.get("dataSource")
    reference = spec.get("dataSourceRef")
    if source is not None and reference is None:
        spec["dataSourceRef"] = dict(source)
    elif reference is not None and source is None and not reference.get("namespace"):
        spec["dataSource"] = {key: value for key, value in reference.items() if key != "namespace"}


def _is_claim_or_snapshot(source: JsonObject | None) -> bool:
    if source is None:
        return True
    group = source.get("apiGroup", "")
    kind = source.get("kind", "")
    return (group, kind) in (("", "PersistentVolumeClaim"), (_SNAPSHOT_GROUP, "VolumeSnapshot"))


_IMMUTABLE_SPEC_MSG = (
    "spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims"
)


def validate_claim_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reject changes to the immutable fields of a PersistentVolumeClaim.

    The volume name and storage class may be set once. A bound claim may also change its size and attributes class.
    """
    spec = dict(new["spec"])
    old_spec = dict(old["spec"])
    errors = _validate_class_annotation(new, old, spec, old_spec)
    if not old_spec.get("volumeName"):
        spec.pop("volumeName", None)
        old_spec.pop("volumeName", None)
    if (new.get("status") or {}).get("phase") == "Bound":
        spec["resources"] = _with_old_size(spec, old_spec)
        spec.pop("volumeAttributesClassName", None)
        old_spec.pop("volumeAttributesClassName", None)
    if spec != old_spec:
        errors.append(forbidden_field("spec", _IMMUTABLE_SPEC_MSG))
    errors += _validate_size_decrease(new, old)
    errors += validate_immutable(new["spec"].get("volumeMode"), old["spec"].get("volumeMode"), "volumeMode")
    return errors + _validate_attributes_class_update(new["spec"], old)


def _validate_class_annotation(
    new: JsonObject, old: JsonObject, spec: JsonObject, old_spec: JsonObject
) -> list[FieldError]:
    """Reject changes to a claim's legacy storage class annotation.

    If the update validly sets `storageClassName` for the first time, the annotation may be removed. The field is then
    deleted from `spec`, so that the caller's immutability check ignores it.
    """
    name = _get_class_annotation(new)
    previous = _get_class_annotation(old)
    is_newly_set = "storageClassName" in spec and "storageClassName" not in old_spec
    if is_newly_set and previous in (None, spec["storageClassName"]):
        del spec["storageClassName"]
        if name is None:
            return []
    return validate_immutable(name or "", previous or "", f"metadata.annotations.{BETA_STORAGE_CLASS_ANNOTATION}")


def _get_class_annotation(claim: JsonObject) -> str | None:
    return (claim["metadata"].get("annotations") or {}).get(BETA_STORAGE_CLASS_ANNOTATION)


def _with_old_size(spec: JsonObject, old_spec: JsonObject) -> JsonObject:
    """Return the resources of the new spec with the storage request of the old spec."""
    resources = dict(spec.get("resources") or {})
    size = _get_requested_size(old_spec)
    if resources.get("requests") and size is not None:
        resources["requests"] = {**resources["requests"], "storage": size}
    return resources


def _validate_size_decrease(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Allow a storage request to shrink only to a size that exceeds the current capacity."""
    requested = _parse_size_in_nanos(_get_requested_size(new["spec"]))
    previous = _parse_size_in_nanos(_get_requested_size(old["spec"]))
    capacity = _parse_size_in_nanos(((old.get("status") or {}).get("capacity") or {}).get("storage"))
    if requested < previous and requested <= capacity:
        return [forbidden_field(_SIZE_PATH, "field can not be less than status.capacity")]
    return []


def _parse_size_in_nanos(size: Any) -> int:
    return 0 if size is None else parse_nanos(size)


def _validate_attributes_class_update(spec: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reject the removal of a claim's attributes class once a class has been applied to its volume."""
    name = spec.get("volumeAttributesClassName")
    current = "currentVolumeAttributesClassName"
    if name or name == old["spec"].get("volumeAttributesClassName") or current not in (old.get("status") or {}):
        return []
    new_value = "nil" if name is None else "empty string"
    return [forbidden_field(_CLASS_PATH, f"update to {new_value} is forbidden when status.{current} is not nil")]


_RESIZE_STATUSES = (
    "ControllerResizeInProgress",
    "ControllerResizeInfeasible",
    "NodeResizeInProgress",
    "NodeResizeInfeasible",
    "NodeResizePending",
)


def validate_claim_status(status: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    for name, value in sorted((status.get("capacity") or {}).items()):
        errors += _validate_amount(value, f"status.capacity[{name}]")
    path = "status.allocatedResourceStatuses"
    for name, state in sorted((status.get("allocatedResourceStatuses") or {}).items()):
        errors += _validate_claim_resource(name, path)
        if state not in _RESIZE_STATUSES:
            errors.append(not_supported(path, name, sorted(_RESIZE_STATUSES)))
    path = "status.allocatedResources"
    for name, value in sorted((status.get("allocatedResources") or {}).items()):
        errors += _validate_claim_resource(name, path) or _validate_amount(value, f"{path}[{name}]")
    return errors


def _validate_claim_resource(name: str, path: str) -> list[FieldError]:
    if errors := validate_format(name, names.validate_qualified_name, path):
        return errors
    return [not_supported(path, name, ("storage",))] if is_native_resource(name) and name != "storage" else []


def _validate_amount(value: str, path: str) -> list[FieldError]:
    amount = parse_nanos(value) // NANO
    return [invalid_value(path, amount, "must be a valid resource quantity")] if amount < 0 else []


def get_deprecated_class_warnings(obj: JsonObject) -> list[str]:
    """Warn if a claim or volume uses the deprecated storage class annotation."""
    if _get_class_annotation(obj) is None:
        return []
    return [
        f"metadata.annotations[{BETA_STORAGE_CLASS_ANNOTATION}]: deprecated since v1.8; "
        'use "storageClassName" attribute instead'
    ]


def get_claim_warnings(spec: JsonObject, path: str = "spec") -> list[str]:
    """Warn about storage requests and limits with fractional bytes."""
    warnings: list[str] = []
    resources = spec.get("resources") or {}
    for field in ("requests", "limits"):
        value = (resources.get(field) or {}).get("storage")
        if value is not None and parse_nanos(value) % 10**9:
            subpath = f"{path}.resources.{field}[storage]"
            warnings.append(f'{subpath}: fractional byte value "{value}" is invalid, must be an integer')
    return warnings


_RECLAIM_POLICIES = ("Delete", "Recycle", "Retain")
_INLINE_MSG = "may not be specified in the context of inline volumes"


def validate_persistent_volume(obj: JsonObject) -> list[FieldError]:
    spec = obj["spec"]
    errors = [] if spec.get("accessModes") else [required("spec.accessModes")]
    errors += validate_access_modes(spec, "spec.accessModes")
    errors += _validate_capacity(spec.get("capacity") or {})
    policy = spec.get("persistentVolumeReclaimPolicy", "")
    errors += validate_optional_enum(policy or None, _RECLAIM_POLICIES, "spec.persistentVolumeReclaimPolicy")
    errors += _validate_node_affinity(spec.get("nodeAffinity"), "spec.nodeAffinity")
    errors += validate_sources(spec, obj["metadata"].get("name", ""), "spec")
    if policy == "Recycle" and _is_root_path((spec.get("hostPath") or {}).get("path", "")):
        reason = "may not be 'recycle' for a hostPath mount of '/'"
        errors.append(forbidden_field("spec.persistentVolumeReclaimPolicy", reason))
    errors += validate_optional_subdomain(spec.get("storageClassName"), "spec.storageClassName")
    errors += validate_optional_enum(spec.get("volumeMode"), VOLUME_MODES, "spec.volumeMode")
    return errors + _validate_attributes_class(spec)


def _is_root_path(path: str) -> bool:
    return bool(path) and posixpath.normpath(path) in ("/", "//")


def _validate_capacity(capacity: JsonObject) -> list[FieldError]:
    errors = [] if capacity else [required("spec.capacity")]
    if "storage" not in capacity or len(capacity) > 1:
        errors.append(not_supported("spec.capacity", dict(sorted(capacity.items())) or None, ("storage",)))
    for name in sorted(capacity):
        path = f"spec.capacity[{name}]"
        value = capacity[name]
        errors += _validate_amount(value, path) + validate_positive_quantity(value, path)
    return errors


def _validate_node_affinity(affinity: JsonObject | None, path: str) -> list[FieldError]:
    if affinity is None:
        return []
    selector = affinity.get("required")
    if selector is None:
        return [required(f"{path}.required", "must specify required node constraints")]
    return validate_node_selector(selector, f"{path}.required")


def _validate_attributes_class(spec: JsonObject) -> list[FieldError]:
    name = spec.get("volumeAttributesClassName")
    path = "spec.volumeAttributesClassName"
    if name is None:
        return []
    errors = validate_optional_subdomain(name, path) if name else [required(path, "an empty string is disallowed")]
    if spec.get("csi") is None:
        errors.append(required("spec.csi", "has to be specified when using volumeAttributesClassName"))
    return errors


def validate_inline_volume_spec(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate the inline volume spec of a VolumeAttachment."""
    errors = [forbidden_field(f"{path}.{field}", _INLINE_MSG) for field in ("claimRef", "capacity") if field in spec]
    if spec.get("csi") is None:
        errors.append(required(f"{path}.csi", "has to be specified in the context of inline volumes"))
    if not spec.get("accessModes"):
        errors.append(required(f"{path}.accessModes"))
    errors += validate_access_modes(spec, f"{path}.accessModes")
    if spec.get("persistentVolumeReclaimPolicy", "Retain") not in ("", "Retain"):
        reason = "may only be Retain in the context of inline volumes"
        errors.append(forbidden_field(f"{path}.persistentVolumeReclaimPolicy", reason))
    if spec.get("nodeAffinity") is not None:
        errors.append(forbidden_field(f"{path}.nodeAffinity", _INLINE_MSG))
    errors += validate_sources(spec, "", path)
    if spec.get("storageClassName"):
        errors.append(forbidden_field(f"{path}.storageClassName", _INLINE_MSG))
    if spec.get("volumeMode", "Filesystem") != "Filesystem":
        reason = "may not specify volumeMode other than Filesystem in the context of inline volumes"
        errors.append(forbidden_field(f"{path}.volumeMode", reason))
    return errors


def validate_persistent_volume_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reject changes to a volume's source, mode and existing node affinity, and removal of its attributes class.

    As in upstream, the error paths for mode and affinity have no `spec.` prefix.
    """
    spec = new["spec"]
    old_spec = old["spec"]
    errors: list[FieldError] = []
    if _get_immutable_source_fields(spec, old_spec) != get_sources(old_spec):
        reason = "spec.persistentvolumesource is immutable after creation"
        errors.append(forbidden_field("spec.persistentvolumesource", reason))
    errors += validate_immutable(spec.get("volumeMode"), old_spec.get("volumeMode"), "volumeMode")
    affinity = spec.get("nodeAffinity")
    previous = old_spec.get("nodeAffinity")
    if previous is not None and affinity != previous:
        reason = f"{IMMUTABLE_MSG}, except for updating from beta label to GA"
        errors.append(invalid_value("nodeAffinity", _format_affinity(affinity), reason))
    if old_spec.get("volumeAttributesClassName") is not None and spec.get("volumeAttributesClassName") is None:
        reason = "update from non-nil value to nil is forbidden"
        errors.append(forbidden_field("spec.volumeAttributesClassName", reason))
    return errors


def _get_immutable_source_fields(spec: JsonObject, old_spec: JsonObject) -> JsonObject:
    """Return the volume sources in `spec`, omitting a CSI `controllerExpandSecretRef` that the update adds.

    Adding that reference is the only allowed change to a volume's source.
    """
    source = get_sources(spec)
    added = "controllerExpandSecretRef"
    csi = source.get("csi")
    previous = old_spec.get("csi")
    if csi is not None and previous is not None and added not in previous and added in csi:
        source["csi"] = {key: value for key, value in csi.items() if key != added}
    return source


def _format_affinity(affinity: JsonObject | None) -> Any:
    """Convert node affinity to the Go struct that upstream prints in error messages."""
    if affinity is None:
        return None
    terms = (affinity.get("required") or {}).get("nodeSelectorTerms")
    formatted = terms and [to_go_node_selector_term(term) for term in terms]
    return {"Required": None if "required" not in affinity else {"NodeSelectorTerms": formatted}}


_RECYCLE_WARNING = (
    "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning."
)
_MOUNT_OPTIONS_ANNOTATION = "volume.beta.kubernetes.io/mount-options"
DEPRECATED_VOLUMES = {
    "photonPersistentDisk": ("photonPersistentDisk", "deprecated in v1.11, non-functional in v1.16+"),
    "gitRepo": ("gitRepo", "deprecated in v1.11, and disabled by default in v1.33+"),
    "scaleIO": ("scaleIO", "deprecated in v1.16, non-functional in v1.22+"),
    "flocker": ("flocker", "deprecated in v1.22, non-functional in v1.25+"),
    "storageos": ("storageOS", "deprecated in v1.22, non-functional in v1.25+"),
    "quobyte": ("quobyte", "deprecated in v1.22, non-functional in v1.25+"),
    "glusterfs": ("glusterfs", "deprecated in v1.25, non-functional in v1.26+"),
    "cephfs": ("cephfs", "deprecated in v1.28, non-functional in v1.31+"),
    "rbd": ("rbd", "deprecated in v1.28, non-functional in v1.31+"),
}
"""Volume source -> (field name in the warning, warning), in the order in which upstream checks the volumes of a pod."""


def get_volume_warnings(obj: JsonObject) -> list[str]:
    annotations = obj["metadata"].get("annotations") or {}
    spec = obj["spec"]
    warnings = get_deprecated_class_warnings(obj)
    if _MOUNT_OPTIONS_ANNOTATION in annotations:
        reason = 'deprecated since v1.31; use "mountOptions" attribute instead'
        warnings.append(f"metadata.annotations[{_MOUNT_OPTIONS_ANNOTATION}]: {reason}")
    if spec.get("persistentVolumeReclaimPolicy") == "Recycle":
        warnings.append(f"spec.persistentVolumeReclaimPolicy: {_RECYCLE_WARNING}")
    warnings += get_node_affinity_warnings(spec.get("nodeAffinity"), "spec.nodeAffinity")
    for kind in SOURCES:
        if kind in DEPRECATED_VOLUMES and spec.get(kind) is not None:
            field, warning = DEPRECATED_VOLUMES[kind]
            warnings.append(f"spec.{field}: {warning}")
    return warnings
