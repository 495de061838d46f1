"""Validate PersistentVolume sources. Rules shared with pods are in `pod.validation.volume_sources`."""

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
from kube32_sim.apis.validation import validate_required

_CSI_SECRETS = (
    "controllerPublishSecretRef",
    "controllerExpandSecretRef",
    "nodePublishSecretRef",
    "nodeExpandSecretRef",
)


def validate_driver_name(name: str, path: str) -> list[FieldError]:
    """Validate the name of a CSI driver."""
    if not name:
        return [required(path)]
    errors = [too_long(path, 63)] if names.count_utf8_bytes(name) > 63 else []
    return errors + [invalid_value(path, name, reason) for reason in names.validate_dns1123_subdomain(name.lower())]


def _validate_secret_location(source: JsonObject, path: str) -> list[FieldError]:
    """Validate that `secretRef`, if set, has both a name and a namespace."""
    secret = source.get("secretRef")
    return [] if secret is None else require_fields("name", "namespace")(secret, f"{path}.secretRef")


def _validate_glusterfs(source: JsonObject, path: str) -> list[FieldError]:
    errors = SOURCE_VALIDATORS["glusterfs"](source, path)
    namespace = source.get("endpointsNamespace")
    if namespace is None:
        return errors
    empty = "if the endpointnamespace is set, it must be a valid namespace name"
    reasons = names.validate_dns1123_label(namespace) if namespace else [empty]
    return errors + [invalid_value(f"{path}.endpointsNamespace", namespace, reason) for reason in reasons]


def _validate_iscsi(source: JsonObject, volume_name: str, path: str) -> list[FieldError]:
    errors = require_fields("targetPortal")(source, path)
    errors += validate_portal_length(source, volume_name, f"{path}.targetportal", source.get("targetPortal", ""))
    errors += validate_iscsi_target(source, path, BAD_INITIATOR_MSG)
    if source.get("secretRef") is not None:
        errors += require_fields("name")(source["secretRef"], f"{path}.secretRef")
    return errors + validate_iscsi_initiator(source, path, BAD_INITIATOR_MSG)


def _validate_cinder(source: JsonObject, path: str) -> list[FieldError]:
    return require_fields("volumeID")(source, path) + _validate_secret_location(source, path)


def _validate_azure_file(source: JsonObject, path: str) -> list[FieldError]:
    extra_fields = ("secretNamespace",) if source.get("secretNamespace") is not None else ()
    return require_fields("secretName", "shareName", *extra_fields)(source, path)


def _validate_storage_os(source: JsonObject, path: str) -> list[FieldError]:
    without_secret = {field: value for field, value in source.items() if field != "secretRef"}
    return SOURCE_VALIDATORS["storageos"](without_secret, path) + _validate_secret_location(source, path)


def _validate_local_volume(source: JsonObject, path: str) -> list[FieldError]:
    text = source.get("path", "")
    subpath = f"{path}.path"
    return validate_no_backsteps(text, subpath) if text else [required(subpath)]


def _validate_csi(source: JsonObject, path: str) -> list[FieldError]:
    errors = validate_driver_name(source.get("driver", ""), f"{path}.driver")
    errors += require_fields("volumeHandle")(source, path)
    for field in _CSI_SECRETS:
        if source.get(field) is not None:
            errors += _validate_secret_reference(source[field], f"{path}.{field}")
    return errors


def _validate_secret_reference(reference: JsonObject, path: str) -> list[FieldError]:
    errors = validate_required(reference.get("name"), names.validate_dns1123_subdomain, f"{path}.name")
    return errors + validate_required(reference.get("namespace"), names.validate_dns1123_label, f"{path}.namespace")


_SOURCES = (
    "hostPath gcePersistentDisk awsElasticBlockStore glusterfs flocker nfs rbd quobyte cephfs iscsi cinder fc "
    "flexVolume azureFile vsphereVolume photonPersistentDisk portworxVolume azureDisk scaleIO local storageos csi"
)
SOURCES = tuple(_SOURCES.split())  # in upstream's validation order
_VALIDATORS: dict[str, Validator] = {
    **SOURCE_VALIDATORS,
    "glusterfs": _validate_glusterfs,
    "cinder": _validate_cinder,
    "azureFile": _validate_azure_file,
    "local": _validate_local_volume,
    "storageos": _validate_storage_os,
    "csi": _validate_csi,
}
PATH_OVERRIDES = {"gcePersistentDisk": "persistentDisk"}  # upstream's error paths


def get_sources(spec: JsonObject) -> JsonObject:
    """Return the sources that are set in a volume spec. A valid spec has exactly one."""
    return {kind: spec[kind] for kind in SOURCES if spec.get(kind) is not None}


def validate_sources(spec: JsonObject, volume_name: str, path: str) -> list[FieldError]:
    """Validate that a volume spec has exactly one valid source, although an additional `flexVolume` is tolerated.

    `volume_name` is "" for inline volumes.
    """
    errors: list[FieldError] = []
    sources = get_sources(spec)
    for index, (kind, source) in enumerate(sources.items()):
        if index and kind != "flexVolume":
            subpath = f"{path}.{'cephFS' if kind == 'cephfs' else kind}"
            errors.append(forbidden_field(subpath, "may not specify more than 1 volume type"))
            continue
        subpath = f"{path}.{PATH_OVERRIDES.get(kind, kind)}"
        errors += (
            _validate_iscsi(source, volume_name, subpath) if kind == "iscsi" else _VALIDATORS[kind](source, subpath)
        )
        if kind == "local" and spec.get("nodeAffinity") is None:
            errors.append(required(f"{path}.nodeAffinity", "Local volume requires node affinity"))
    return errors if sources else [required(path, "must specify a volume type")]
