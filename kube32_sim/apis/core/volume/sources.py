"""What a PersistentVolume is made of: one source, and what each kind of source needs.

Rules and words are upstream's.  What pods and PersistentVolumes have alike is in
`apis.core.pod.validation.volume_sources`.
"""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, required, too_long
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.core.pod.validation.mounts import validate_no_backsteps
from kube32_sim.apis.core.pod.validation.volume_sources import (
    BAD_INITIATOR_MSG,
    SOURCE_VALIDATORS,
    Validator,
    require_fields,
    validate_iscsi_initiator,
    validate_iscsi_target,
    validate_portal_length,
)

_CSI_SECRETS = (
    "controllerPublishSecretRef",
    "controllerExpandSecretRef",
    "nodePublishSecretRef",
    "nodeExpandSecretRef",
)


def validate_driver_name(name: str, path: str) -> list[FieldError]:
    """Why a CSI driver's name is none."""
    if not name:
        return [required(path)]
    found = [too_long(path, 63)] if names.byte_length(name) > 63 else []
    return found + [invalid_value(path, name, reason) for reason in names.validate_dns1123_subdomain(name.lower())]


def _validate_secret_location(source: JsonObject, path: str) -> list[FieldError]:
    """Of a secret that belongs to no namespace: what it must say."""
    secret = source.get("secretRef")
    return [] if secret is None else require_fields("name", "namespace")(secret, f"{path}.secretRef")


def _validate_glusterfs(source: JsonObject, path: str) -> list[FieldError]:
    found, namespace = SOURCE_VALIDATORS["glusterfs"](source, path), source.get("endpointsNamespace")
    if namespace is None:
        return found
    empty = "if the endpointnamespace is set, it must be a valid namespace name"
    reasons = names.validate_dns1123_label(namespace) if namespace else [empty]
    return found + [invalid_value(f"{path}.endpointsNamespace", namespace, reason) for reason in reasons]


def _validate_iscsi(source: JsonObject, volume: str, path: str) -> list[FieldError]:
    found = require_fields("targetPortal")(source, path)
    found += validate_portal_length(source, volume, f"{path}.targetportal", source.get("targetPortal", ""))
    found += validate_iscsi_target(source, path, BAD_INITIATOR_MSG)
    if source.get("secretRef") is not None:
        found += require_fields("name")(source["secretRef"], f"{path}.secretRef")
    return found + validate_iscsi_initiator(source, path, BAD_INITIATOR_MSG)


def _validate_cinder(source: JsonObject, path: str) -> list[FieldError]:
    return require_fields("volumeID")(source, path) + _validate_secret_location(source, path)


def _validate_azure_file(source: JsonObject, path: str) -> list[FieldError]:
    wanted = ("secretNamespace",) if source.get("secretNamespace") is not None else ()
    return require_fields("secretName", "shareName", *wanted)(source, path)


def _validate_storage_os(source: JsonObject, path: str) -> list[FieldError]:
    without = {field: value for field, value in source.items() if field != "secretRef"}
    return SOURCE_VALIDATORS["storageos"](without, path) + _validate_secret_location(source, path)


def _validate_local(source: JsonObject, path: str) -> list[FieldError]:
    text, at = source.get("path", ""), f"{path}.path"
    return validate_no_backsteps(text, at) if text else [required(at)]


def _validate_csi(source: JsonObject, path: str) -> list[FieldError]:
    found = validate_driver_name(source.get("driver", ""), f"{path}.driver") + require_fields("volumeHandle")(
        source, path
    )
    for field in _CSI_SECRETS:
        if source.get(field) is not None:
            found += _validate_secret(source[field], f"{path}.{field}")
    return found


def _validate_secret(reference: JsonObject, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for field, check in (("name", names.validate_dns1123_subdomain), ("namespace", names.validate_dns1123_label)):
        value, at = reference.get(field, ""), f"{path}.{field}"
        found += [invalid_value(at, value, reason) for reason in check(value)] if value else [required(at)]
    return found


_SOURCES = (
    "hostPath gcePersistentDisk awsElasticBlockStore glusterfs flocker nfs rbd quobyte cephfs iscsi cinder fc "
    "flexVolume azureFile vsphereVolume photonPersistentDisk portworxVolume azureDisk scaleIO local storageos csi"
)
SOURCES = tuple(_SOURCES.split())
"""The order in which upstream looks for sources."""
_CHECKS: dict[str, Validator] = {
    **SOURCE_VALIDATORS,
    "glusterfs": _validate_glusterfs,
    "cinder": _validate_cinder,
    "azureFile": _validate_azure_file,
    "local": _validate_local,
    "storageos": _validate_storage_os,
    "csi": _validate_csi,
}
_PATH_OVERRIDES = {"gcePersistentDisk": "persistentDisk"}
"""Under which names upstream tells of what is wrong in a source, where it is not its own."""


def get_sources(spec: JsonObject) -> JsonObject:
    """The sources that a volume names; there should be one."""
    return {kind: spec[kind] for kind in SOURCES if spec.get(kind) is not None}


def validate_sources(spec: JsonObject, volume: str, path: str) -> list[FieldError]:
    """volume: the name of the PersistentVolume; "" for one that has none."""
    found: list[FieldError] = []
    sources = get_sources(spec)
    for index, (kind, source) in enumerate(sources.items()):
        if index and kind != "flexVolume":
            at = f"{path}.{'cephFS' if kind == 'cephfs' else kind}"
            found.append(forbidden_field(at, "may not specify more than 1 volume type"))
            continue
        at = f"{path}.{_PATH_OVERRIDES.get(kind, kind)}"
        found += _validate_iscsi(source, volume, at) if kind == "iscsi" else _CHECKS[kind](source, at)
        if kind == "local" and spec.get("nodeAffinity") is None:
            found.append(required(f"{path}.nodeAffinity", "Local volume requires node affinity"))
    return found if sources else [required(path, "must specify a volume type")]
