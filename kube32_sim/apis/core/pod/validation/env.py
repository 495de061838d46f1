"""Validate the `env` and `envFrom` fields of containers."""

from collections.abc import Collection, Sequence
from functools import partial

from kube32_sim.apimachinery.errors import FieldError, invalid_value, not_found_field, not_supported, required
from kube32_sim.apimachinery.quantity import parse
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import (
    validate_config_map_key,
    validate_dns1123_label,
    validate_dns1123_subdomain,
    validate_env_var_name,
    validate_qualified_name,
)
from kube32_sim.apis.core.pod.state import iter_all_containers
from kube32_sim.apis.core.pod.validation.mounts import validate_no_backsteps
from kube32_sim.apis.validation import validate_format, validate_required

_SOURCES = ("fieldRef", "resourceFieldRef", "configMapKeyRef", "secretKeyRef", "fileKeyRef")
ENV_FIELDS = (
    "metadata.name",
    "metadata.namespace",
    "metadata.uid",
    "spec.nodeName",
    "spec.serviceAccountName",
    "status.hostIP",
    "status.hostIPs",
    "status.podIP",
    "status.podIPs",
)
_OTHER_FIELD_LABELS = (
    "spec.restartPolicy",
    "spec.schedulerName",
    "status.phase",
    "metadata.labels",
    "metadata.annotations",
    "spec.host",
)
"""Valid pod field labels in addition to `ENV_FIELDS`."""
_RESOURCES = tuple(
    sorted(f"{kind}.{name}" for kind in ("limits", "requests") for name in ("cpu", "memory", "ephemeral-storage"))
)
_BYTE_UNITS = "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei"
_BYTE_DIVISORS = frozenset(_BYTE_UNITS.split(", "))
_DIVISORS = {
    "cpu": (frozenset(("1m", "1")), "1m and 1", "cpu"),
    "memory": (_BYTE_DIVISORS, _BYTE_UNITS, "memory"),
    "ephemeral-storage": (_BYTE_DIVISORS, _BYTE_UNITS, "local ephemeral storage"),
    "hugepages": (_BYTE_DIVISORS, _BYTE_UNITS, "hugepages"),
}


def validate_env(variables: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, variable in enumerate(variables):
        name = variable.get("name")
        if not name:
            errors.append(required(f"{path}[{index}].name"))
        elif reasons := validate_env_var_name(name):
            errors += [invalid_value(f"{path}[{index}].name", name, reason) for reason in reasons]
        if "valueFrom" in variable:
            errors += _validate_value_from(variable, f"{path}[{index}].valueFrom")
    return errors


def _validate_value_from(variable: JsonObject, path: str) -> list[FieldError]:
    source = variable["valueFrom"] or {}
    errors: list[FieldError] = []
    if "fieldRef" in source:
        errors += validate_field_reference(source["fieldRef"], ENV_FIELDS, f"{path}.fieldRef")
    if "resourceFieldRef" in source:
        errors += validate_resource_reference(source["resourceFieldRef"], False, f"{path}.resourceFieldRef")
    for kind in ("configMapKeyRef", "secretKeyRef"):
        if kind in source:
            errors += _validate_key_reference(source[kind], f"{path}.{kind}")
    if "fileKeyRef" in source:
        errors += _validate_file_reference(source["fileKeyRef"], f"{path}.fileKeyRef")
    source_count = sum(1 for kind in _SOURCES if kind in source)
    if source_count == 0:
        choices = (
            "must specify one of: `fieldRef`, `resourceFieldRef`, `configMapKeyRef`, `secretKeyRef` or `fileKeyRef`"
        )
        errors.append(invalid_value(path, "", choices))
    elif variable.get("value"):
        errors.append(invalid_value(path, "", "may not be specified when `value` is not empty"))
    elif source_count > 1:
        errors.append(invalid_value(path, "", "may not have more than one field specified at a time"))
    return errors


def _validate_key_reference(reference: JsonObject, path: str) -> list[FieldError]:
    name = reference.get("name", "")
    key = reference.get("key")
    errors = validate_format(name, validate_dns1123_subdomain, f"{path}.name")
    return errors + validate_required(key, validate_config_map_key, f"{path}.key")


def _validate_file_reference(reference: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for field, rule in (("key", validate_env_var_name), ("volumeName", validate_dns1123_label)):
        value = reference.get(field)
        errors += validate_required(value, rule, f"{path}.{field}")
    if not reference.get("path"):
        return [*errors, required(f"{path}.path")]
    return errors + validate_no_backsteps(reference["path"], f"{path}.path")


def validate_file_key_ref_volumes(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate that every `fileKeyRef` refers to an `emptyDir` volume of the pod."""
    errors: list[FieldError] = []
    volumes: dict[str, JsonObject] | None = None
    for container, subpath in iter_all_containers(spec, path):
        for index, variable in enumerate(container.get("env") or ()):
            reference = (variable.get("valueFrom") or {}).get("fileKeyRef")
            if reference is None:
                continue
            if volumes is None:
                volumes = {volume.get("name", ""): volume for volume in spec.get("volumes") or ()}
            name = reference.get("volumeName", "")
            name_path = f"{subpath}.env[{index}].valueFrom.fileKeyRef.volumeName"
            if name not in volumes:
                errors.append(not_found_field(name_path, name))
            elif "emptyDir" not in volumes[name]:
                errors.append(invalid_value(name_path, name, "referenced volume must be of type emptyDir"))
    return errors


def validate_field_reference(reference: JsonObject, fields: Collection[str], path: str) -> list[FieldError]:
    """Validate that a downward API `fieldRef` selects one of `fields`, or a single label or annotation."""
    version = reference.get("apiVersion")
    field = reference.get("fieldPath")
    if not version:
        return [required(f"{path}.apiVersion")]
    if not field:
        return [required(f"{path}.fieldPath")]
    if version != "v1":
        reason = f"error converting fieldPath: unsupported pod version: {version}"
        return [invalid_value(f"{path}.fieldPath", field, reason)]
    subscripted, bracket, key = field.removesuffix("']").partition("['")
    if subscripted and bracket and field.endswith("']"):
        return _validate_subscript(subscripted, key, field, path)
    if field in fields:
        return []
    if field not in ENV_FIELDS and field not in _OTHER_FIELD_LABELS:
        reason = f"error converting fieldPath: field label not supported: {field}"
        return [invalid_value(f"{path}.fieldPath", field, reason)]
    canonical = "spec.nodeName" if field == "spec.host" else field
    return [] if canonical in fields else [not_supported(f"{path}.fieldPath", canonical, fields)]


def _validate_subscript(field: str, key: str, text: str, path: str) -> list[FieldError]:
    if field == "metadata.annotations":
        return validate_format(key.lower(), validate_qualified_name, path)
    if field == "metadata.labels":
        return validate_format(key, validate_qualified_name, path)
    if field in ENV_FIELDS:
        return [invalid_value(path, field, "does not support subscript")]
    reason = f"error converting fieldPath: field label does not support subscript: {text}"
    return [invalid_value(f"{path}.fieldPath", text, reason)]


def validate_resource_reference(reference: JsonObject, in_volume: bool, path: str) -> list[FieldError]:
    """Validate a `resourceFieldRef`. In a volume, `containerName` is required."""
    resource = reference.get("resource", "")
    errors: list[FieldError] = []
    hugepages = resource.startswith(("limits.hugepages-", "requests.hugepages-"))
    if in_volume and not reference.get("containerName"):
        errors.append(required(f"{path}.containerName"))
    elif not resource:
        errors.append(required(f"{path}.resource"))
    elif resource not in _RESOURCES and not hugepages:
        errors.append(not_supported(f"{path}.resource", resource, _RESOURCES))
    divisor = parse(reference.get("divisor", "0"))
    kind = "hugepages" if hugepages else resource.partition(".")[2]
    if divisor.nanos and kind in _DIVISORS:
        allowed, allowed_text, name = _DIVISORS[kind]
        if divisor.text not in allowed:
            reason = f"only divisor's values {allowed_text} are supported with the {name} resource"
            errors.append(invalid_value(f"{path}.divisor", resource, reason))
    return errors


def validate_env_from(sources: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, source in enumerate(sources):
        subpath = f"{path}[{index}]"
        if prefix := source.get("prefix"):
            errors += validate_format(prefix, validate_env_var_name, f"{subpath}.prefix")
        kinds = [kind for kind in ("configMapRef", "secretRef") if kind in source]
        for kind in kinds:
            errors += _validate_object_name((source[kind] or {}).get("name"), f"{subpath}.{kind}.name")
        if not kinds:
            errors.append(invalid_value(path, "", "must specify one of: `configMapRef` or `secretRef`"))
        elif len(kinds) > 1:
            errors.append(invalid_value(path, "", "may not have more than one field specified at a time"))
    return errors


def _validate_object_name(name: str | None, path: str) -> list[FieldError]:
    return validate_required(name, partial(validate_dns1123_subdomain, prefix=True), path)
