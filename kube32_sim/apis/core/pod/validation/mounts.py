"""Validate the `volumeMounts` and `volumeDevices` of containers."""

from collections.abc import Mapping, Sequence

from kube32_sim.apimachinery.errors import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_found_field,
    not_supported,
    required,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.validation import validate_optional_enum

_PROPAGATION_MODES = ("Bidirectional", "HostToContainer", "None")
_RECURSIVE_READ_ONLY_MODES = ("Disabled", "Enabled", "IfPossible")


def validate_mounts(
    mounts: Sequence[JsonObject], container: JsonObject, volumes: Mapping[str, JsonObject], path: str
) -> list[FieldError]:
    devices = container.get("volumeDevices") or ()
    device_names = {device.get("name", "") for device in devices}
    device_paths = {device.get("devicePath", "") for device in devices}
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, mount in enumerate(mounts):
        name = mount.get("name", "")
        target = mount.get("mountPath", "")
        if name and target and name in volumes and target not in seen and len(mount) == 2 and not devices:
            seen.add(target)
            continue
        item_path = f"{path}[{index}]"
        if not name:
            errors.append(required(f"{item_path}.name"))
        if name not in volumes:
            errors.append(not_found_field(f"{item_path}.name", name))
        if not target:
            errors.append(required(f"{item_path}.mountPath"))
        if target in seen:
            errors.append(invalid_value(f"{item_path}.mountPath", target, "must be unique"))
        seen.add(target)
        if name in device_names:
            errors.append(invalid_value(f"{item_path}.name", name, "must not already exist in volumeDevices"))
        if target in device_paths:
            reason = "must not already exist as a path in volumeDevices"
            errors.append(invalid_value(f"{item_path}.mountPath", target, reason))
        errors += _validate_mount_options(mount, container, item_path, path)
    return errors


def _validate_mount_options(mount: JsonObject, container: JsonObject, item_path: str, path: str) -> list[FieldError]:
    """Validate the optional fields of a mount. As in upstream, most error paths omit the mount's index."""
    errors: list[FieldError] = []
    fields = [field for field in ("subPath", "subPathExpr") if mount.get(field)]
    for field in fields:
        if field == "subPathExpr" and len(fields) == 2:
            reason = "subPathExpr and subPath are mutually exclusive"
            errors.append(invalid_value(f"{item_path}.subPathExpr", mount[field], reason))
        errors += validate_descending_path(mount[field], f"{path}.{field}")
    if "mountPropagation" in mount:
        errors += _validate_propagation(mount["mountPropagation"], container, f"{path}.mountPropagation")
    if mount.get("recursiveReadOnly") not in (None, "Disabled"):
        errors += _validate_recursive_read_only(mount, f"{path}.recursiveReadOnly")
    return errors


def validate_descending_path(text: str, path: str) -> list[FieldError]:
    """Validate that a path is relative and has no `..` element."""
    errors: list[FieldError] = []
    if text.startswith("/"):
        errors.append(invalid_value(path, text, "must be a relative path"))
    return errors + validate_no_backsteps(text, path)


def validate_file_path(text: str, path: str) -> list[FieldError]:
    """Validate that a file path in a volume is relative, has no `..` element and has no `..` prefix."""
    errors = validate_descending_path(text, path)
    if text.startswith("..") and not text.startswith("../"):
        errors.append(invalid_value(path, text, "must not start with '..'"))
    return errors


def validate_no_backsteps(text: str, path: str) -> list[FieldError]:
    if ".." in text.split("/"):
        return [invalid_value(path, text, "must not contain '..'")]
    return []


def _validate_propagation(mode: str, container: JsonObject, path: str) -> list[FieldError]:
    errors = validate_optional_enum(mode, _PROPAGATION_MODES, path)
    privileged = (container.get("securityContext") or {}).get("privileged")
    if mode == "Bidirectional" and not privileged:
        reason = "Bidirectional mount propagation is available only to privileged containers"
        errors.append(forbidden_field(path, reason))
    return errors


def _validate_recursive_read_only(mount: JsonObject, path: str) -> list[FieldError]:
    mode = mount["recursiveReadOnly"]
    errors: list[FieldError] = []
    if mode not in _RECURSIVE_READ_ONLY_MODES:
        return [not_supported(path, mode, _RECURSIVE_READ_ONLY_MODES)]
    if not mount.get("readOnly"):
        errors.append(forbidden_field(path, "may only be specified when readOnly is true"))
    if mount.get("mountPropagation", "None") != "None":
        reason = "may only be specified when mountPropagation is None or not specified"
        errors.append(forbidden_field(path, reason))
    return errors


def validate_devices(
    devices: Sequence[JsonObject], container: JsonObject, volumes: Mapping[str, JsonObject], path: str
) -> list[FieldError]:
    mounts = container.get("volumeMounts") or ()
    mount_names = {mount.get("name", "") for mount in mounts}
    mount_paths = {mount.get("mountPath", "") for mount in mounts}
    errors: list[FieldError] = []
    names: set[str] = set()
    paths: set[str] = set()
    for index, device in enumerate(devices):
        item_path = f"{path}[{index}]"
        name = device.get("name", "")
        target = device.get("devicePath", "")
        errors += _validate_device_name(name, names, volumes, f"{item_path}.name")
        if not target:
            errors.append(required(f"{item_path}.devicePath"))
        if target in paths:
            errors.append(invalid_value(f"{item_path}.devicePath", target, "must be unique"))
        if validate_no_backsteps(target, item_path):
            errors.append(invalid_value(f"{item_path}.devicePath", target, "can not contain backsteps ('..')"))
        else:
            paths.add(target)
        if name in mount_names:
            errors.append(invalid_value(f"{item_path}.name", name, "must not already exist in volumeMounts"))
        if target in mount_paths:
            reason = "must not already exist as a path in volumeMounts"
            errors.append(invalid_value(f"{item_path}.devicePath", target, reason))
        names.add(name)
    return errors


def _validate_device_name(name: str, seen: set[str], volumes: Mapping[str, JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if not name:
        errors.append(required(path))
    if name and name in seen:
        errors.append(invalid_value(path, name, "must be unique"))
    volume = volumes.get(name)
    if volume is None:
        errors.append(not_found_field(path, name))
    elif "persistentVolumeClaim" not in volume and "ephemeral" not in volume:
        reason = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"
        errors.append(invalid_value(path, name, reason))
    return errors
