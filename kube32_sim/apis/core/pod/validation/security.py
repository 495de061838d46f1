"""Validate pod and container security contexts and OS-specific fields."""

from __future__ import annotations

import re
from collections.abc import Iterator

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
    too_long,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import byte_length, validate_dns1123_subdomain, validate_user_or_group_id
from kube32_sim.apis.core.pod.validation import formatting
from kube32_sim.apis.core.pod.validation.mounts import validate_descending_path

_MAX_CREDENTIAL_KIB = 64
_MAX_DOMAIN_LENGTH = 256
_MAX_USER_LENGTH = 104
_has_control_characters = re.compile(r"[\x00-\x1f\x7f]").search
_is_net_bios = re.compile(r'[^\\/:*?"<>|.][^\\/:*?"<>|]{0,14}').fullmatch
_PART = "[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"
_is_dns_domain = re.compile(rf"{_PART}(?:\.{_PART})*").fullmatch
_has_invalid_characters = re.compile(r'["/\\:;|=,+*?<>@\[\]]').search
_is_dots_and_spaces = re.compile(r"[. ]+").fullmatch
_NOT_ON_LINUX_MSG = "windows options cannot be set for a linux pod"
_NOT_ON_WINDOWS_MSG = "cannot be set for a windows pod"
_POD_SETTINGS = (
    "securityContext.appArmorProfile securityContext.seLinuxOptions hostUsers hostPID hostIPC "
    "securityContext.seccompProfile securityContext.fsGroup securityContext.fsGroupChangePolicy "
    "securityContext.sysctls shareProcessNamespace securityContext.runAsUser securityContext.runAsGroup "
    "securityContext.supplementalGroups securityContext.supplementalGroupsPolicy securityContext.seLinuxChangePolicy"
)
_CONTAINER_SETTINGS = (
    "appArmorProfile seLinuxOptions seccompProfile capabilities readOnlyRootFilesystem privileged "
    "allowPrivilegeEscalation procMount runAsUser runAsGroup"
)
_FLAGS = frozenset(("hostPID", "hostIPC"))
"""Plain booleans upstream: false says nothing."""


def all_containers(spec: JsonObject, path: str) -> Iterator[tuple[JsonObject, str]]:
    """Every container of a spec with its path, in the order in which upstream visits them."""
    for field in ("initContainers", "containers", "ephemeralContainers"):
        for index, container in enumerate(spec.get(field) or ()):
            yield container, f"{path}.{field}[{index}]"


def validate_windows_options(options: JsonObject | None, path: str) -> list[FieldError]:
    if options is None:
        return []
    found: list[FieldError] = []
    name, credential = options.get("gmsaCredentialSpecName"), options.get("gmsaCredentialSpec")
    if name is not None:
        found += [
            invalid_value(f"{path}.gmsaCredentialSpecName", name, reason) for reason in validate_dns1123_subdomain(name)
        ]
    if credential is not None:
        size = byte_length(credential)
        if not size:
            reason = "gmsaCredentialSpec cannot be an empty string"
            found.append(invalid_value(f"{path}.gmsaCredentialSpec", credential, reason))
        elif size > _MAX_CREDENTIAL_KIB * 1024:
            reason = f"gmsaCredentialSpec size must be under {_MAX_CREDENTIAL_KIB} KiB"
            found.append(invalid_value(f"{path}.gmsaCredentialSpec", credential, reason))
    user = options.get("runAsUserName")
    if user is not None:
        found += [invalid_value(f"{path}.runAsUserName", user, reason) for reason in _validate_user_name(user)]
    return found


def _validate_user_name(name: str) -> list[str]:
    """Why `DOMAIN\\USER`, or just a user, is no name."""
    if not name:
        return ["runAsUserName cannot be an empty string"]
    if _has_control_characters(name):
        return ["runAsUserName cannot contain control characters"]
    if name.count("\\") > 1:
        return ["runAsUserName cannot contain more than one backslash"]
    domain, backslash, user = name.rpartition("\\")
    found: list[str] = []
    if len(domain) >= _MAX_DOMAIN_LENGTH:
        found.append(f"runAsUserName's Domain length must be under {_MAX_DOMAIN_LENGTH} characters")
    if backslash and not _is_net_bios(domain) and not _is_dns_domain(domain):
        found.append("runAsUserName's Domain doesn't match the NetBios nor the DNS format")
    if not user:
        found.append("runAsUserName's User cannot be empty")
    elif len(user) > _MAX_USER_LENGTH:
        found.append(f"runAsUserName's User length must not be longer than {_MAX_USER_LENGTH} characters")
    if _is_dots_and_spaces(user):
        found.append("runAsUserName's User cannot contain only periods or spaces")
    if _has_invalid_characters(user):
        found.append("runAsUserName's User cannot contain the following characters: \"/\\:;|=,+*?<>@[]")
    return found


def _get_host_process(owner: JsonObject) -> bool | None:
    options = (owner.get("securityContext") or {}).get("windowsOptions") or {}
    value: bool | None = options.get("hostProcess")
    return value


def validate_host_process(spec: JsonObject, path: str) -> list[FieldError]:
    """Either all containers are host processes or none, and then they share the host's network."""
    of_pod = _get_host_process(spec)
    found: list[FieldError] = []
    containers = list(all_containers(spec, path))
    settings = [_get_host_process(container) for container, _ in containers]
    for value, (_, at) in zip(settings, containers, strict=True):
        if of_pod is not None and value is not None and value != of_pod:
            reason = f"pod hostProcess value must be identical if both are specified, was {str(of_pod).lower()}"
            found.append(invalid_value(f"{at}.securityContext.windowsOptions.hostProcess", value, reason))
    count = sum(1 for value in settings if (of_pod if value is None else value))
    if count and count != len(containers):
        reason = "If pod contains any hostProcess containers then all containers must be HostProcess containers"
        found.append(invalid_value(path, "", reason))
    if count and not spec.get("hostNetwork"):
        reason = "hostNetwork must be true if pod contains any hostProcess containers"
        found.append(invalid_value(f"{path}.hostNetwork", False, reason))
    return found


def validate_operating_system(spec: JsonObject, path: str) -> list[FieldError]:
    """Failures of `spec.os`, and of settings that the named system does not have."""
    name = (spec["os"] or {}).get("name")
    if not name:
        return [required(f"{path}.os.name")]
    if name not in ("linux", "windows"):
        return [not_supported(f"{path}.os", name, ("linux", "windows"))]
    return _validate_linux(spec, path) if name == "linux" else _validate_windows(spec, path)


def _validate_linux(spec: JsonObject, path: str) -> list[FieldError]:
    owners = [(spec, path), *all_containers(spec, path)]
    return [
        forbidden_field(f"{at}.securityContext.windowsOptions", _NOT_ON_LINUX_MSG)
        for owner, at in owners
        if (owner.get("securityContext") or {}).get("windowsOptions") is not None
    ]


def _validate_windows(spec: JsonObject, path: str) -> list[FieldError]:
    security = spec.get("securityContext") or {}
    found: list[FieldError] = []
    for setting in _POD_SETTINGS.split():
        field = setting.removeprefix("securityContext.")
        value = (spec if field == setting else security).get(field)
        if value is not None and (value or field not in _FLAGS) and value != []:
            found.append(forbidden_field(f"{path}.{setting}", _NOT_ON_WINDOWS_MSG))
    for container, at in all_containers(spec, path):
        settings = container.get("securityContext") or {}
        found += [
            forbidden_field(f"{at}.securityContext.{field}", _NOT_ON_WINDOWS_MSG)
            for field in _CONTAINER_SETTINGS.split()
            if settings.get(field) is not None
        ]
    return found


_PROFILES = ("Localhost", "RuntimeDefault", "Unconfined")
_SYSCTL = "([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_is_sysctl = re.compile(_SYSCTL).fullmatch
_IPC_SYSCTLS = ("kernel.shm", "kernel.msg", "fs.mqueue.")
_MAX_PROFILE_LENGTH = 4095


def validate_pod_security(spec: JsonObject, path: str) -> list[FieldError]:
    """Failures of `spec.securityContext`, and of what upstream keeps with it; `path` is the spec's."""
    security = spec.get("securityContext") or {}
    at = f"{path}.securityContext"
    found: list[FieldError] = []
    for field in ("fsGroup", "runAsUser", "runAsGroup"):
        found += _validate_id(security, field, at)
    for index, group in enumerate(security.get("supplementalGroups") or ()):
        found += [
            invalid_value(f"{at}.supplementalGroups[{index}]", group, reason)
            for reason in validate_user_or_group_id(group)
        ]
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        reason = "ShareProcessNamespace and HostPID cannot both be enabled"
        found.append(invalid_value(f"{at}.shareProcessNamespace", True, reason))
    if not security:
        return found
    if sysctls := security.get("sysctls"):
        found += _validate_sysctls(sysctls, spec, f"{at}.sysctls")
    if "fsGroupChangePolicy" in security:
        found += _validate_enum(security, "fsGroupChangePolicy", ("Always", "OnRootMismatch"), at)
    found += _validate_seccomp(security.get("seccompProfile"), f"{at}.seccompProfile")
    found += validate_windows_options(security.get("windowsOptions"), f"{at}.windowsOptions")
    found += _validate_app_armor(security.get("appArmorProfile"), f"{at}.appArmorProfile")
    if "supplementalGroupsPolicy" in security:
        found += _validate_enum(security, "supplementalGroupsPolicy", ("Merge", "Strict"), at)
    if "seLinuxChangePolicy" in security:  # MountOption waits for the feature gate SELinuxMount, which is off in 1.36
        found += _validate_enum(security, "seLinuxChangePolicy", ("Recursive",), at)
    return found


def validate_container_security(security: JsonObject, host_users: bool, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for field in ("runAsUser", "runAsGroup"):
        found += _validate_id(security, field, path)
    if "procMount" in security:
        found += _validate_enum(security, "procMount", ("Default", "Unmasked"), path)
        if security["procMount"] == "Unmasked" and host_users:
            reason = "`hostUsers` must be false to use `Unmasked`"
            found.append(invalid_value(f"{path}.procMount", "Unmasked", reason))
    found += _validate_seccomp(security.get("seccompProfile"), f"{path}.seccompProfile")
    if security.get("allowPrivilegeEscalation") is False:
        head = "cannot set `allowPrivilegeEscalation` to false and"
        if security.get("privileged"):
            found.append(
                invalid_value(path, formatting.format_container_security(security), f"{head} `privileged` to true")
            )
        for capability in (security.get("capabilities") or {}).get("add") or ():
            if capability == "CAP_SYS_ADMIN":
                reason = f"{head} `capabilities.Add` CAP_SYS_ADMIN"
                found.append(invalid_value(path, formatting.format_container_security(security), reason))
    found += validate_windows_options(security.get("windowsOptions"), f"{path}.windowsOptions")
    return found + _validate_app_armor(security.get("appArmorProfile"), f"{path}.appArmorProfile")


def _validate_id(security: JsonObject, field: str, path: str) -> list[FieldError]:
    value = security.get(field)
    if value is None:
        return []
    return [invalid_value(f"{path}.{field}", value, reason) for reason in validate_user_or_group_id(value)]


def _validate_enum(owner: JsonObject, field: str, supported: tuple[str, ...], path: str) -> list[FieldError]:
    value = owner[field]
    return [] if value in supported else [not_supported(f"{path}.{field}", value, supported)]


def _validate_seccomp(profile: JsonObject | None, path: str) -> list[FieldError]:
    if profile is None:
        return []
    kind, local = profile.get("type", ""), profile.get("localhostProfile")
    found: list[FieldError] = []
    if not kind:
        found.append(required(f"{path}.type", "type is required when seccompProfile is set"))
    elif kind not in _PROFILES:
        found.append(not_supported(f"{path}.type", kind, _PROFILES))
    if kind == "Localhost":
        if local is None:
            reason = "must be set when seccomp type is Localhost"
            return [*found, required(f"{path}.localhostProfile", reason)]
        return found + validate_descending_path(local, f"{path}.localhostProfile")
    if local is not None:
        reason = "can only be set when seccomp type is Localhost"
        found.append(invalid_value(f"{path}.localhostProfile", formatting.format_seccomp_profile(profile), reason))
    return found


def _validate_app_armor(profile: JsonObject | None, path: str) -> list[FieldError]:
    if profile is None:
        return []
    kind, local = profile.get("type", ""), profile.get("localhostProfile")
    at = f"{path}.localhostProfile"
    if not kind:
        return [required(f"{path}.type", "type is required when appArmorProfile is set")]
    if kind not in _PROFILES:
        return [not_supported(f"{path}.type", kind, _PROFILES)]
    if kind != "Localhost":
        reason = "can only be set when AppArmor type is Localhost"
        return [] if local is None else [invalid_value(at, local, reason)]
    if local is None:
        return [required(at, "must be set when AppArmor type is Localhost")]
    found: list[FieldError] = []
    if local != local.strip():
        found.append(invalid_value(at, local, "must not be padded with whitespace"))
    elif not local:
        found.append(required(at, "must be set when AppArmor type is Localhost"))
    if byte_length(local) > _MAX_PROFILE_LENGTH:
        found.append(too_long(at, _MAX_PROFILE_LENGTH))
    return found


def _validate_sysctls(sysctls: list[JsonObject], spec: JsonObject, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    seen: set[str] = set()
    for index, sysctl in enumerate(sysctls):
        at, name = f"{path}[{index}].name", sysctl.get("name", "")
        if not name:
            found.append(required(at))
        elif len(name) > 253 or not _is_sysctl(name):
            reason = f"must have at most 253 characters and match regex ^{_SYSCTL}$"
            found.append(invalid_value(at, name, reason))
        elif name in seen:
            found.append(duplicate(at, name))
        seen.add(name)
        dotted = name.replace("/", ".")
        if spec.get("hostNetwork") and dotted.startswith("net."):
            found.append(invalid_value(at, name, "may not be specified when 'hostNetwork' is true"))
        elif spec.get("hostIPC") and (dotted == "kernel.sem" or dotted.startswith(_IPC_SYSCTLS)):
            found.append(invalid_value(at, name, "may not be specified when 'hostIPC' is true"))
    return found


def validate_host_users(spec: JsonObject, path: str) -> list[FieldError]:
    """What a pod with users of its own may not share with the host."""
    if spec.get("hostUsers") is not False:
        return []
    reason = "when `hostUsers` is false"
    return [
        forbidden_field(f"{path}.{shown}", reason)
        for field, shown in (("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC"))
        if spec.get(field)
    ] + [
        forbidden_field(f"{at}.volumeDevices", reason)
        for container, at in all_containers(spec, path)
        if container.get("volumeDevices")
    ]
