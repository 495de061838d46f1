"""Table columns for volumes, claims, storage classes, CSI objects and dynamic resource allocation."""

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.tables import Cell, ColumnDefinition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.default_classes import (
    DEFAULT_ATTRIBUTES_CLASS_KEYS,
    DEFAULT_STORAGE_CLASS_KEYS,
    get_storage_class,
    is_default,
)
from kube32_sim.apis.printers.helpers import (
    AGE,
    NAME,
    build_age_cell,
    build_boolean_column,
    build_columns,
    build_integer_column,
    build_name_and_age_cells,
    build_string_column,
    get_nested_map,
)

_ACCESS_MODE_ABBREVIATIONS = {
    "ReadWriteOnce": "RWO",
    "ReadOnlyMany": "ROX",
    "ReadWriteMany": "RWX",
    "ReadWriteOncePod": "RWOP",
}


def _format_access_modes(modes: Sequence[str] | None) -> str:
    return ",".join(short for mode, short in _ACCESS_MODE_ABBREVIATIONS.items() if mode in (modes or ()))


def _format_class_name(obj: JsonObject, default_keys: Sequence[str]) -> str:
    return f"{get_name(obj)} (default)" if is_default(obj, default_keys) else get_name(obj)


def _format_phase(obj: JsonObject) -> str:
    phase: str = "Terminating" if is_terminating(obj) else get_nested_map(obj, "status").get("phase", "")
    return phase


def _build_volume_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    claim = spec.get("claimRef")
    return (
        get_name(obj),
        get_nested_map(spec, "capacity").get("storage", "0"),
        _format_access_modes(spec.get("accessModes")),
        spec.get("persistentVolumeReclaimPolicy", ""),
        _format_phase(obj),
        "" if claim is None else f"{claim.get('namespace', '')}/{claim.get('name', '')}",
        get_storage_class(obj),
        spec.get("volumeAttributesClassName", "<unset>"),
        get_nested_map(obj, "status").get("reason", ""),
        build_age_cell(obj),
        spec.get("volumeMode", "<unset>"),
    )


def _build_claim_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    status = get_nested_map(obj, "status")
    volume = spec.get("volumeName") or ""
    return (
        get_name(obj),
        _format_phase(obj),
        volume,
        get_nested_map(status, "capacity").get("storage", "0") if volume else "",
        _format_access_modes(status.get("accessModes")) if volume else "",
        get_storage_class(obj),
        spec.get("volumeAttributesClassName", "<unset>"),
        build_age_cell(obj),
        spec.get("volumeMode", "<unset>"),
    )


def _build_storage_class_cells(obj: JsonObject) -> Sequence[Cell]:
    return (
        _format_class_name(obj, DEFAULT_STORAGE_CLASS_KEYS),
        obj.get("provisioner", ""),
        obj.get("reclaimPolicy", "Delete"),
        obj.get("volumeBindingMode", "Immediate"),
        bool(obj.get("allowVolumeExpansion")),
        build_age_cell(obj),
    )


def _build_attributes_class_cells(obj: JsonObject) -> Sequence[Cell]:
    return _format_class_name(obj, DEFAULT_ATTRIBUTES_CLASS_KEYS), obj.get("driverName", ""), build_age_cell(obj)


def _build_attachment_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    return (
        get_name(obj),
        spec.get("attacher", ""),
        get_nested_map(spec, "source").get("persistentVolumeName", ""),
        spec.get("nodeName", ""),
        bool(get_nested_map(obj, "status").get("attached")),
        build_age_cell(obj),
    )


def _build_csi_node_cells(obj: JsonObject) -> Sequence[Cell]:
    return get_name(obj), len(get_nested_map(obj, "spec").get("drivers") or ()), build_age_cell(obj)


def _build_csi_driver_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    requests = spec.get("tokenRequests")
    return (
        get_name(obj),
        spec.get("attachRequired") is not False,
        bool(spec.get("podInfoOnMount")),
        bool(spec.get("storageCapacity")),
        "<unset>" if requests is None else ",".join(request.get("audience", "") for request in requests),
        bool(spec.get("requiresRepublish")),
        ",".join(spec.get("volumeLifecycleModes") or ()) or "<none>",
        build_age_cell(obj),
    )


def _build_resource_claim_cells(obj: JsonObject) -> Sequence[Cell]:
    status = get_nested_map(obj, "status")
    states = ["deleted"] if is_terminating(obj) else []
    if "allocation" in status:
        states.append("allocated")
        if status.get("reservedFor"):
            states.append("reserved")
    elif not states:
        states.append("pending")
    return get_name(obj), ",".join(states), build_age_cell(obj)


def _build_resource_slice_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    pool = get_nested_map(spec, "pool").get("name", "")
    return get_name(obj), spec.get("nodeName", ""), spec.get("driver", ""), pool, build_age_cell(obj)


_VOLUME_MODE = build_string_column("VolumeMode", "Whether the volume is a file system or a block device.", wide=True)
_ATTRIBUTES = build_string_column("VolumeAttributesClass", "The name of the VolumeAttributesClass.")
_STORAGE_CLASS = build_string_column("StorageClass", "The name of the StorageClass.")

COLUMNS = {
    ("", "PersistentVolume"): build_columns(
        _build_volume_cells,
        NAME,
        build_string_column("Capacity", "The size of the volume."),
        build_string_column("Access Modes", "How the volume can be mounted."),
        build_string_column("Reclaim Policy", "What happens to the volume when it is released."),
        build_string_column("Status", "The phase of the volume."),
        build_string_column("Claim", "The claim that the volume is bound to."),
        _STORAGE_CLASS,
        _ATTRIBUTES,
        build_string_column("Reason", "The reason why the volume failed."),
        AGE,
        _VOLUME_MODE,
    ),
    ("", "PersistentVolumeClaim"): build_columns(
        _build_claim_cells,
        NAME,
        build_string_column("Status", "The phase of the claim."),
        build_string_column("Volume", "The volume that the claim is bound to."),
        build_string_column("Capacity", "The size of the bound volume."),
        build_string_column("Access Modes", "How the volume can be mounted."),
        _STORAGE_CLASS,
        _ATTRIBUTES,
        AGE,
        _VOLUME_MODE,
    ),
    ("storage.k8s.io", "StorageClass"): build_columns(
        _build_storage_class_cells,
        NAME,
        build_string_column("Provisioner", "The provisioner that creates volumes of this class."),
        build_string_column("ReclaimPolicy", "What happens to volumes that are released."),
        build_string_column("VolumeBindingMode", "When claims are bound."),
        build_string_column("AllowVolumeExpansion", "Whether volumes can be expanded."),
        AGE,
    ),
    ("storage.k8s.io", "VolumeAttributesClass"): build_columns(
        _build_attributes_class_cells,
        NAME,
        build_string_column("DriverName", "The CSI driver that the attributes apply to."),
        AGE,
    ),
    ("storage.k8s.io", "VolumeAttachment"): build_columns(
        _build_attachment_cells,
        NAME,
        ColumnDefinition("Attacher", "The driver that attaches the volume.", format="name"),
        build_string_column("PV", "The name of the PersistentVolume."),
        build_string_column("Node", "The node that the volume is attached to."),
        build_boolean_column("Attached", "Whether the volume is attached."),
        AGE,
    ),
    ("storage.k8s.io", "CSINode"): build_columns(
        _build_csi_node_cells, NAME, build_integer_column("Drivers", "The number of CSI drivers on the node."), AGE
    ),
    ("storage.k8s.io", "CSIDriver"): build_columns(
        _build_csi_driver_cells,
        NAME,
        build_boolean_column("AttachRequired", "Whether volumes must be attached."),
        build_boolean_column("PodInfoOnMount", "Whether the driver needs pod information to mount a volume."),
        build_boolean_column("StorageCapacity", "Whether the driver reports capacity."),
        build_string_column("TokenRequests", "Audiences of the tokens that the driver requests."),
        build_boolean_column("RequiresRepublish", "Whether volumes are republished periodically."),
        build_string_column("Modes", "The supported volume lifecycle modes."),
        AGE,
    ),
    ("resource.k8s.io", "DeviceClass"): build_columns(build_name_and_age_cells, NAME, AGE),
    ("resource.k8s.io", "ResourceClaimTemplate"): build_columns(build_name_and_age_cells, NAME, AGE),
    ("resource.k8s.io", "ResourceClaim"): build_columns(
        _build_resource_claim_cells, NAME, build_string_column("State", "The allocation state of the claim."), AGE
    ),
    ("resource.k8s.io", "ResourceSlice"): build_columns(
        _build_resource_slice_cells,
        NAME,
        build_string_column("Node", "The node that provides the devices."),
        build_string_column("Driver", "The driver of the devices."),
        build_string_column("Pool", "The pool the devices belong to."),
        AGE,
    ),
}
