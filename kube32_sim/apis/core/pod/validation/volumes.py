"""Validate pod volumes. Sources shared with PersistentVolumes are in `volume_sources`."""

from collections.abc import Callable, Sequence
from functools import partial

from kube32_sim.apimachinery.errors import FieldError, duplicate, forbidden_field, invalid_value, required
from kube32_sim.apimachinery.leniency import SD_SOURCE
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_annotations, validate_labels
from kube32_sim.apimachinery.validation.names import validate_dns1123_label, validate_dns1123_subdomain
from kube32_sim.apis.core.pod.validation.containers import PULL_POLICIES
from kube32_sim.apis.core.pod.validation.env import validate_field_reference, validate_resource_reference
from kube32_sim.apis.core.pod.validation.mounts import validate_file_path
from kube32_sim.apis.core.pod.validation.volume_sources import SOURCE_VALIDATORS, validate_portal_length
from kube32_sim.apis.core.volume.sources import PATH_OVERRIDES, validate_driver_name
from kube32_sim.apis.core.volume.validation import validate_claim
from kube32_sim.apis.validation import validate_enum, validate_format, validate_required, validate_token_expiration

VOLUME_FIELDS = ("metadata.annotations", "metadata.labels", "metadata.name", "metadata.namespace", "metadata.uid")
_INVALID_MODE_MSG = "must be a number between 0 and 0777 (octal), both inclusive"
_SOURCES = (
    "emptyDir hostPath gitRepo gcePersistentDisk awsElasticBlockStore secret nfs iscsi glusterfs flocker "
    "persistentVolumeClaim rbd cinder cephfs quobyte downwardAPI fc flexVolume configMap azureFile vsphereVolume "
    "photonPersistentDisk portworxVolume azureDisk storageos projected scaleIO csi ephemeral image"
)
_SOURCE_ORDER = (*_SOURCES.split(), SD_SOURCE)  # upstream's order; only the first source that is set is validated


def validate_volumes(
    volumes: Sequence[JsonObject], pod_name: str, path: str, *, is_pod: bool = False
) -> tuple[dict[str, JsonObject], list[FieldError]]:
    """Validate a pod spec's volumes and return `(valid volumes by name, errors)`.

    `pod_name` is "" for templates.
    """
    errors: list[FieldError] = []
    by_name: dict[str, JsonObject] = {}
    ephemeral_claims = {
        f"{pod_name}-{volume.get('name', '')}" for volume in volumes if pod_name and "ephemeral" in volume
    }
    for index, volume in enumerate(volumes):
        subpath = f"{path}[{index}]"
        volume_errors = validate_volume_source(volume, pod_name, subpath, is_pod=is_pod)
        name = volume.get("name", "")
        volume_errors += validate_required(name, validate_dns1123_label, f"{subpath}.name")
        if name in by_name:
            volume_errors.append(duplicate(f"{subpath}.name", name))
        if not volume_errors:
            by_name[name] = volume
        errors += volume_errors
        claim = (volume.get("persistentVolumeClaim") or {}).get("claimName", "")
        if claim in ephemeral_claims:
            reason = "must not reference a PVC that gets created for an ephemeral volume"
            errors.append(invalid_value(f"{subpath}.persistentVolumeClaim.claimName", claim, reason))
    return by_name, errors


def validate_volume_source(volume: JsonObject, pod_name: str, path: str, *, is_pod: bool = False) -> list[FieldError]:
    kinds = (
        [kind for kind in _SOURCE_ORDER if kind in volume]
        if len(volume) > 2
        else [key for key in volume if key != "name"]
    )
    if not kinds:
        return [required(path, "must specify a volume type")]
    errors: list[FieldError] = []
    first = kinds[0]
    name = volume.get("name", "")
    check = _VALIDATORS.get(first)
    if check is not None:
        errors += check(volume[first] or {}, f"{path}.{PATH_OVERRIDES.get(first, first)}")
    for kind in kinds:
        if kind != first:
            reason = "may not specify more than 1 volume type"
            errors.append(forbidden_field(f"{path}.{_FORBIDDEN_PATHS.get(kind, kind)}", reason))
        if kind == "iscsi":
            errors += validate_portal_length(volume[kind] or {}, name, f"{path}.name", name)
    if first == "ephemeral" and pod_name and name:
        claim = f"{pod_name}-{name}"
        errors += [
            invalid_value(f"{path}.name", name, f'PVC name "{claim}": {reason}')
            for reason in validate_dns1123_subdomain(claim)
        ]
    if first == "image" and is_pod and not (volume[first] or {}).get("reference"):
        errors.insert(0, required(f"{path}.image.reference"))
    return errors


_FORBIDDEN_PATHS = {"cephfs": "cephFS", "downwardAPI": "downwarAPI"}
"""Volume sources whose names upstream spells differently in error paths, including its typo."""


def _validate_empty_dir(source: JsonObject, path: str) -> list[FieldError]:
    limit = source.get("sizeLimit")
    if limit is not None and parse(limit).nanos < 0:
        return [forbidden_field(f"{path}.sizeLimit", "SizeLimit field must be a valid resource quantity")]
    return []


def _validate_file_mode(source: JsonObject, field: str, path: str) -> list[FieldError]:
    mode = source.get(field)
    return [] if mode is None or 0 <= mode <= 0o777 else [invalid_value(f"{path}.{field}", mode, _INVALID_MODE_MSG)]


def _validate_key_to_path_items(source: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, item in enumerate(source.get("items") or ()):
        subpath = f"{path}.items[{index}]"
        if not item.get("key"):
            errors.append(required(f"{subpath}.key"))
        errors += _validate_file_path(item.get("path", ""), f"{subpath}.path")
        errors += _validate_file_mode(item, "mode", subpath)
    return errors


def _validate_file_path(text: str, path: str) -> list[FieldError]:
    return validate_file_path(text, path) if text else [required(path)]


def _validate_object_volume(name_field: str, source: JsonObject, path: str) -> list[FieldError]:
    """Validate a Secret or ConfigMap volume."""
    errors = [] if source.get(name_field) else [required(f"{path}.{name_field}")]
    return errors + _validate_file_mode(source, "defaultMode", path) + _validate_key_to_path_items(source, path)


def _validate_downward_api(source: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_file_mode(source, "defaultMode", path)
    for item in source.get("items") or ():
        errors += _validate_downward_api_file(item, path)
    return errors


def _validate_downward_api_file(item: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_file_path(item.get("path", ""), f"{path}.path")
    if "fieldRef" in item:
        errors += validate_field_reference(item["fieldRef"], VOLUME_FIELDS, f"{path}.fieldRef")
        if "resourceFieldRef" in item:
            reason = "fieldRef and resourceFieldRef can not be specified simultaneously"
            errors.append(invalid_value(path, "resource", reason))
    elif "resourceFieldRef" in item:
        errors += validate_resource_reference(item["resourceFieldRef"], True, f"{path}.resourceFieldRef")
    else:
        errors.append(required(path, "one of fieldRef and resourceFieldRef is required"))
    return errors + _validate_file_mode(item, "mode", path)


def _validate_projected_volume(source: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_file_mode(source, "defaultMode", path)
    seen: set[str] = set()
    for index, projection in enumerate(source.get("sources") or ()):
        subpath = f"{path}.sources[{index}]"
        for kind in ("secret", "configMap"):
            if kind in projection:
                errors += _validate_projected_items(projection[kind] or {}, seen, f"{subpath}.{kind}", path)
        if "downwardAPI" in projection:
            for item in (projection["downwardAPI"] or {}).get("items") or ():
                errors += _validate_downward_api_file(item, f"{subpath}.downwardAPI")
                errors += _validate_unique_path(item.get("path", ""), item.get("path", ""), seen, path)
        if "serviceAccountToken" in projection:
            errors += _validate_token_projection(
                projection["serviceAccountToken"] or {}, f"{subpath}.serviceAccountToken", path
            )
        if len(projection) > 1:
            errors.append(forbidden_field(subpath, "may not specify more than 1 volume type per source"))
    return errors


def _validate_projected_items(source: JsonObject, seen: set[str], subpath: str, path: str) -> list[FieldError]:
    name = source.get("name", "")
    errors = [] if name else [required(f"{subpath}.name")]
    errors += _validate_key_to_path_items(source, subpath)
    for item in source.get("items") or ():
        errors += _validate_unique_path(item.get("path", ""), name, seen, path)
    return errors


def _validate_unique_path(target: str, reported_value: str, seen: set[str], path: str) -> list[FieldError]:
    if target and target in seen:
        return [invalid_value(path, reported_value, "conflicting duplicate paths")]
    seen.add(target)
    return []


def _validate_token_projection(source: JsonObject, subpath: str, path: str) -> list[FieldError]:
    seconds = source.get("expirationSeconds", 0)
    errors = validate_format(seconds, validate_token_expiration, f"{subpath}.expirationSeconds")
    return errors + _validate_file_path(source.get("path", ""), f"{path}.path")


def _validate_csi(source: JsonObject, path: str) -> list[FieldError]:
    errors = validate_driver_name(source.get("driver", ""), f"{path}.driver")
    secret = source.get("nodePublishSecretRef")
    if secret is not None and not secret.get("name"):
        errors.append(required(f"{path}.nodePublishSecretRef.name"))
    elif secret is not None:
        errors += validate_format(secret["name"], validate_dns1123_subdomain, f"{path}.name")
    return errors


def _validate_ephemeral_volume(source: JsonObject, path: str) -> list[FieldError]:
    template = source.get("volumeClaimTemplate")
    if template is None:
        return [required(f"{path}.volumeClaimTemplate")]
    subpath = f"{path}.volumeClaimTemplate"
    metadata = template.get("metadata") or {}
    errors = validate_claim_template_metadata(metadata, f"{subpath}.metadata")
    return errors + validate_claim(template.get("spec") or {}, f"{subpath}.spec")


def validate_claim_template_metadata(metadata: JsonObject, path: str) -> list[FieldError]:
    """Validate the labels and annotations of a claim template, and forbid all other metadata."""
    errors = validate_annotations(metadata.get("annotations") or {}, f"{path}.annotations")
    errors += validate_labels(metadata.get("labels") or {}, f"{path}.labels")
    return errors + [
        forbidden_field(f"{path}.{field}", "cannot be set") for field in _METADATA_FIELDS.split() if metadata.get(field)
    ]


_METADATA_FIELDS = (
    "name generateName namespace uid resourceVersion generation creationTimestamp deletionTimestamp "
    "deletionGracePeriodSeconds ownerReferences finalizers managedFields"
)


def _validate_image(source: JsonObject, path: str) -> list[FieldError]:
    return validate_enum(source.get("pullPolicy"), PULL_POLICIES, f"{path}.pullPolicy")


_VALIDATORS: dict[str, Callable[[JsonObject, str], list[FieldError]]] = {
    **SOURCE_VALIDATORS,
    "emptyDir": _validate_empty_dir,
    "secret": partial(_validate_object_volume, "secretName"),
    "configMap": partial(_validate_object_volume, "name"),
    "downwardAPI": _validate_downward_api,
    "projected": _validate_projected_volume,
    "csi": _validate_csi,
    "ephemeral": _validate_ephemeral_volume,
    "image": _validate_image,
}
