"""Validate the volume sources that pods and PersistentVolumes share.

Rules that are specific to PersistentVolumes are in `apis.core.volume.sources`.
"""

import re
from collections.abc import Callable

from kube32_sim.apimachinery.errors import FieldError, invalid_value, not_supported, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import count_utf8_bytes, format_range_error, validate_dns1123_label
from kube32_sim.apis.core.pod.validation.mounts import validate_descending_path, validate_no_backsteps
from kube32_sim.apis.validation import validate_optional, validate_optional_enum, validate_required

Validator = Callable[[JsonObject, str], list[FieldError]]

_HOST_PATH_TYPES = (
    "",
    "BlockDevice",
    "CharDevice",
    "Directory",
    "DirectoryOrCreate",
    "File",
    "FileOrCreate",
    "Socket",
)
_MAX_BYTE = 255
_MAX_PORTAL_LENGTH = 64
_MAX_TENANT_LENGTH = 64
_IQN = r"iqn\.\d{4}-\d{2}\.([[:alnum:]-.]+)(:[^,;*&$|\s]+)$"


def _is_iqn(name: str) -> bool:
    from kube32_sim.apis.apiextensions.structural.patterns import compile_matcher

    return compile_matcher(_IQN)(name)


_INITIATOR_MATCHERS: dict[str, Callable[[str], object]] = {
    "iqn": _is_iqn,
    "eui": re.compile(r"eui.[A-Za-z0-9]{16}").fullmatch,
    "naa": re.compile(r"naa.[A-Za-z0-9]{32}").fullmatch,
}
_CACHING_MODES = ("None", "ReadOnly", "ReadWrite")
_DISK_KINDS = ("Dedicated", "Managed", "Shared")
_MANAGED_URI = ("/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}",)
_BLOB_URI = ("https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd",)
BAD_INITIATOR_MSG = "must be valid format"
_INITIATOR_PREFIX_MSG = "must be valid format starting with iqn, eui, or naa"
_PAIRS_MSG = "must be a host:port pair or multiple pairs separated by commas"


def require_fields(*fields: str) -> Validator:
    def check(source: JsonObject, path: str) -> list[FieldError]:
        return [required(f"{path}.{field}") for field in fields if not source.get(field)]

    return check


def _validate_host_path(source: JsonObject, path: str) -> list[FieldError]:
    if not source.get("path"):
        return [required(f"{path}.path")]
    errors = validate_no_backsteps(source["path"], f"{path}.path")
    kind = source.get("type", "")
    return errors if kind in _HOST_PATH_TYPES else [*errors, not_supported(f"{path}.type", kind, _HOST_PATH_TYPES)]


def _validate_nfs(source: JsonObject, path: str) -> list[FieldError]:
    errors = require_fields("server", "path")(source, path)
    if not source.get("path", "").startswith("/"):
        errors.append(invalid_value(f"{path}.path", source.get("path", ""), "must be an absolute path"))
    return errors


def _validate_byte_range(source: JsonObject, field: str, low: int, path: str) -> list[FieldError]:
    value = source.get(field) or 0
    if 0 <= value <= _MAX_BYTE:
        return []
    return [invalid_value(f"{path}.{field}", value, format_range_error(low, _MAX_BYTE))]


def _build_disk_validator(field: str) -> Validator:
    def check(source: JsonObject, path: str) -> list[FieldError]:
        return require_fields(field)(source, path) + _validate_byte_range(source, "partition", 1, path)

    return check


def _validate_secret_name(source: JsonObject, path: str) -> list[FieldError]:
    secret = source.get("secretRef")
    return [required(f"{path}.secretRef.name")] if secret is not None and not secret.get("name") else []


def _validate_git_repo(source: JsonObject, path: str) -> list[FieldError]:
    errors = require_fields("repository")(source, path)
    return errors + validate_descending_path(source.get("directory", ""), f"{path}.directory")


def _validate_iscsi(source: JsonObject, path: str) -> list[FieldError]:
    errors = require_fields("targetPortal")(source, path) + validate_iscsi_target(source, path, _INITIATOR_PREFIX_MSG)
    return errors + validate_iscsi_initiator(source, path, _INITIATOR_PREFIX_MSG)


def validate_iscsi_target(source: JsonObject, path: str, prefix_error: str) -> list[FieldError]:
    """Validate the IQN, LUN and CHAP settings. `prefix_error` is the message for an unknown IQN prefix."""
    errors = (
        _validate_initiator(source["iqn"], f"{path}.iqn", prefix_error)
        if source.get("iqn")
        else [required(f"{path}.iqn")]
    )
    errors += _validate_byte_range(source, "lun", 0, path)
    if (source.get("chapAuthDiscovery") or source.get("chapAuthSession")) and source.get("secretRef") is None:
        errors.append(required(f"{path}.secretRef"))
    return errors


def validate_iscsi_initiator(source: JsonObject, path: str, prefix_error: str) -> list[FieldError]:
    name = source.get("initiatorName")
    return [] if name is None else _validate_initiator(name, f"{path}.initiatorname", prefix_error)


def _validate_initiator(name: str, path: str, prefix_error: str) -> list[FieldError]:
    matches = _INITIATOR_MATCHERS.get(name[:3])
    if matches is None:
        return [invalid_value(path, name, prefix_error)]
    return [] if matches(name) else [invalid_value(path, name, BAD_INITIATOR_MSG)]


def validate_portal_length(source: JsonObject, volume: str, path: str, reported_value: str) -> list[FieldError]:
    """Validate the length of `<volume name>:<targetPortal>` if `initiatorName` is set."""
    text = f"{volume}:{source.get('targetPortal', '')}"
    if source.get("initiatorName") is None or count_utf8_bytes(text) <= _MAX_PORTAL_LENGTH:
        return []
    reason = (
        "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is "
        "specified."
    )
    return [invalid_value(path, reported_value, reason)]


def _validate_flocker(source: JsonObject, path: str) -> list[FieldError]:
    name = source.get("datasetName", "")
    uid = source.get("datasetUUID", "")
    errors: list[FieldError] = []
    if not name and not uid:
        errors.append(required(path, "one of datasetName and datasetUUID is required"))
    if name and uid:
        reason = "datasetName and datasetUUID can not be specified simultaneously"
        errors.append(invalid_value(path, "resource", reason))
    if "/" in name:
        errors.append(invalid_value(f"{path}.datasetName", name, "must not contain '/'"))
    return errors


def _validate_cinder(source: JsonObject, path: str) -> list[FieldError]:
    return require_fields("volumeID")(source, path) + _validate_secret_name(source, path)


def _validate_quobyte(source: JsonObject, path: str) -> list[FieldError]:
    registry = source.get("registry", "")
    errors: list[FieldError] = []
    if not registry:
        errors.append(required(f"{path}.registry", _PAIRS_MSG))
    elif count_utf8_bytes(source.get("tenant", "")) > _MAX_TENANT_LENGTH:
        errors.append(required(f"{path}.tenant", "must be a UUID and may not exceed a length of 64 characters"))
    else:
        malformed = [pair for pair in registry.split(",") if pair.count(":") != 1 and not pair.startswith("[")]
        errors += [invalid_value(f"{path}.registry", registry, _PAIRS_MSG) for _ in malformed]
    return errors + require_fields("volume")(source, path)


def _validate_fibre_channel(source: JsonObject, path: str) -> list[FieldError]:
    names = source.get("targetWWNs") or []
    identifiers = source.get("wwids") or []
    errors: list[FieldError] = []
    if not names and not identifiers:
        errors.append(required(f"{path}.targetWWNs", "must specify either targetWWNs or wwids, but not both"))
    if names and identifiers:
        reason = "targetWWNs and wwids can not be specified simultaneously"
        errors.append(invalid_value(f"{path}.targetWWNs", names, reason))
    if names and source.get("lun") is None:
        errors.append(required(f"{path}.lun", "lun is required if targetWWNs is specified"))
    elif names:
        errors += _validate_byte_range(source, "lun", 0, path)
    return errors


def _validate_flex_volume(source: JsonObject, path: str) -> list[FieldError]:
    errors = require_fields("driver")(source, path)
    for key in sorted(source.get("options") or ()):
        namespace = f".{key.partition('/')[0].lower()}"
        if namespace.endswith((".kubernetes.io", ".k8s.io")):
            reason = "kubernetes.io and k8s.io namespaces are reserved"
            errors.append(invalid_value(f"{path}.options[{key}]", key, reason))
    return errors


def _validate_azure_disk(source: JsonObject, path: str) -> list[FieldError]:
    errors = require_fields("diskName", "diskURI")(source, path)
    kind = source.get("kind")
    uri = source.get("diskURI", "")
    errors += validate_optional_enum(source.get("cachingMode"), _CACHING_MODES, f"{path}.cachingMode")
    errors += validate_optional_enum(kind, _DISK_KINDS, f"{path}.kind")
    if kind == "Managed" and not uri.startswith("/subscriptions/"):
        errors.append(not_supported(f"{path}.diskURI", uri, _MANAGED_URI))
    if kind is not None and kind != "Managed" and not uri.startswith("https://"):
        errors.append(not_supported(f"{path}.diskURI", uri, _BLOB_URI))
    return errors


def _validate_storage_os(source: JsonObject, path: str) -> list[FieldError]:
    errors = validate_required(source.get("volumeName"), validate_dns1123_label, f"{path}.volumeName")
    errors += validate_optional(
        source.get("volumeNamespace") or None, validate_dns1123_label, f"{path}.volumeNamespace"
    )
    return errors + _validate_secret_name(source, path)


SOURCE_VALIDATORS: dict[str, Validator] = {
    "hostPath": _validate_host_path,
    "nfs": _validate_nfs,
    "gitRepo": _validate_git_repo,
    "gcePersistentDisk": _build_disk_validator("pdName"),
    "awsElasticBlockStore": _build_disk_validator("volumeID"),
    "iscsi": _validate_iscsi,
    "glusterfs": require_fields("endpoints", "path"),
    "flocker": _validate_flocker,
    "persistentVolumeClaim": require_fields("claimName"),
    "rbd": require_fields("monitors", "image"),
    "cinder": _validate_cinder,
    "cephfs": require_fields("monitors"),
    "quobyte": _validate_quobyte,
    "fc": _validate_fibre_channel,
    "flexVolume": _validate_flex_volume,
    "azureFile": require_fields("secretName", "shareName"),
    "vsphereVolume": require_fields("volumePath"),
    "photonPersistentDisk": require_fields("pdID"),
    "portworxVolume": require_fields("volumeID"),
    "azureDisk": _validate_azure_disk,
    "storageos": _validate_storage_os,
    "scaleIO": require_fields("gateway", "system", "volumeName"),
}
