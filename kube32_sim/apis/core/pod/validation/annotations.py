"""Validate well-known pod annotations and their consistency with the fields that replaced them."""

import re
from collections.abc import Callable, Collection, Iterator

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import iter_all_containers
from kube32_sim.apis.core.pod.validation.mounts import validate_descending_path

MIRROR_POD_ANNOTATION = "kubernetes.io/config.mirror"
DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
SECCOMP_POD = "seccomp.security.alpha.kubernetes.io/pod"
SECCOMP_CONTAINER = "container.seccomp.security.alpha.kubernetes.io/"
APP_ARMOR = "container.apparmor.security.beta.kubernetes.io/"
_LOCALHOST_PREFIX = "localhost/"
_SECCOMP_DEFAULTS = ("runtime/default", "docker/default")
_SECCOMP_PROFILES = (*_SECCOMP_DEFAULTS, "unconfined")
_APP_ARMOR_PROFILES = ("", "runtime/default", "unconfined")
_is_integer = re.compile(r"-?[0-9]+").fullmatch
_MAX_NUMBER_LENGTH = 12


def is_valid_deletion_cost(text: str) -> bool:
    """Return whether `text` is a 32-bit integer without a plus sign or leading zeros."""
    if not _is_integer(text) or len(text) > _MAX_NUMBER_LENGTH or (text[0] == "0" and text != "0"):
        return False
    return -(2**31) <= int(text) < 2**31


def validate_pod_annotations(
    annotations: JsonObject, spec: JsonObject, path: str, exempt: Collection[str] = ()
) -> list[FieldError]:
    """Validate the annotations of a pod or template. An invalid deletion cost is allowed if its key is in `exempt`."""
    errors: list[FieldError] = []
    if MIRROR_POD_ANNOTATION in annotations and not spec.get("nodeName"):
        reason = "must set spec.nodeName if mirror pod annotation is set"
        errors.append(invalid_value(f"{path}[{MIRROR_POD_ANNOTATION}]", annotations[MIRROR_POD_ANNOTATION], reason))
    cost = annotations.get(DELETION_COST)
    if cost is not None and DELETION_COST not in exempt and not is_valid_deletion_cost(cost):
        errors.append(invalid_value(f"{path}[{DELETION_COST}]", cost, "must be a 32bit integer"))
    if SECCOMP_POD in annotations:
        errors += _validate_seccomp(annotations[SECCOMP_POD], f"{path}.{SECCOMP_POD}")
    for key in sorted(annotations):
        if key.startswith(SECCOMP_CONTAINER):
            errors += _validate_seccomp(annotations[key], f"{path}.{key}")
    for key in sorted(annotations):
        if key.startswith(APP_ARMOR):
            errors += _validate_app_armor(key, annotations[key], spec, f"{path}[{key}]")
    return errors


def _validate_seccomp(profile: str, path: str) -> list[FieldError]:
    if profile in _SECCOMP_PROFILES:
        return []
    if profile.startswith(_LOCALHOST_PREFIX):
        return validate_descending_path(profile.removeprefix(_LOCALHOST_PREFIX), path)
    return [invalid_value(path, profile, "must be a valid seccomp profile")]


def _validate_app_armor(key: str, profile: str, spec: JsonObject, path: str) -> list[FieldError]:
    name = key.removeprefix(APP_ARMOR)
    errors: list[FieldError] = []
    if all(container.get("name", "") != name for container, _ in iter_all_containers(spec, "")):
        errors.append(invalid_value(path, name, "container not found"))
    if profile not in _APP_ARMOR_PROFILES and not profile.startswith(_LOCALHOST_PREFIX):
        errors.append(invalid_value(path, profile, f'invalid AppArmor profile name: "{profile}"'))
    return errors


def _parse_app_armor_profile(annotation: str) -> JsonObject | None:
    """Convert an annotation value to an AppArmor profile, or return None if it is invalid."""
    if annotation == "unconfined":
        return {"type": "Unconfined"}
    if annotation == "runtime/default":
        return {"type": "RuntimeDefault"}
    local = annotation.removeprefix(_LOCALHOST_PREFIX)
    if annotation.startswith(_LOCALHOST_PREFIX) and local and local == local.strip():
        return {"type": "Localhost", "localhostProfile": local}
    return None


def iter_app_armor_profiles(
    annotations: JsonObject, spec: JsonObject
) -> Iterator[tuple[JsonObject, JsonObject | None]]:
    """Yield `(container, profile)` for the containers that have an AppArmor annotation.

    Annotations that match the pod-level `appArmorProfile` are skipped, as are Windows pods. `profile` is None if the
    annotation is empty or invalid.
    """
    if not any(key.startswith(APP_ARMOR) for key in annotations) or (spec.get("os") or {}).get("name") == "windows":
        return
    pod_profile = _get_profile(spec, "appArmorProfile")
    for container, _ in iter_all_containers(spec, ""):
        text = annotations.get(APP_ARMOR + container.get("name", ""))
        if text is not None and (
            _parse_app_armor_profile(text) is None or _parse_app_armor_profile(text) != pod_profile
        ):
            yield container, _parse_app_armor_profile(text)


def validate_profiles_match(annotations: JsonObject, spec: JsonObject, path: str) -> list[FieldError]:
    """Validate that seccomp and AppArmor annotations agree with the fields of the pod spec at `path`."""
    if not any("security." in key for key in annotations):
        return []
    errors = _validate_profile_match(
        annotations.get(SECCOMP_POD), _get_profile(spec, "seccompProfile"), "seccomp", path
    )
    containers = list(iter_all_containers(spec, path))
    for container, subpath in containers:
        annotation = annotations.get(SECCOMP_CONTAINER + container.get("name", ""))
        errors += _validate_profile_match(annotation, _get_profile(container, "seccompProfile"), "seccomp", subpath)
    if (spec.get("os") or {}).get("name") == "windows":
        return errors
    for container, subpath in containers:
        annotation = annotations.get(APP_ARMOR + container.get("name", ""))
        profile = _get_profile(container, "appArmorProfile") or _get_profile(spec, "appArmorProfile")
        errors += _validate_profile_match(annotation, profile, "apparmor", subpath)
    return errors


def _get_profile(parent: JsonObject, field: str) -> JsonObject | None:
    profile: JsonObject | None = (parent.get("securityContext") or {}).get(field)
    return profile


def _validate_profile_match(
    annotation: str | None, profile: JsonObject | None, kind: str, path: str
) -> list[FieldError]:
    if annotation is None or profile is None:
        return []
    subpath = f"{path}.securityContext.{'seccompProfile' if kind == 'seccomp' else 'appArmorProfile'}"
    matchers: dict[str, Callable[[str], bool]] = {
        "Unconfined": lambda text: text == "unconfined",
        "RuntimeDefault": lambda text: text in (_SECCOMP_DEFAULTS if kind == "seccomp" else _SECCOMP_DEFAULTS[:1]),
        "Localhost": lambda text: text.startswith(_LOCALHOST_PREFIX),
    }
    profile_type = profile.get("type", "")
    if profile_type in matchers and not matchers[profile_type](annotation):
        return [forbidden_field(f"{subpath}.type", f"{kind} type in annotation and field must match")]
    if profile_type == "Localhost" and annotation.removeprefix(_LOCALHOST_PREFIX) != profile.get("localhostProfile"):
        return [forbidden_field(f"{subpath}.localhostProfile", f"{kind} profile in annotation and field must match")]
    return []
