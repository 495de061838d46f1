"""Validate pod and container security contexts and OS-specific fields."""

import re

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
from kube32_sim.apimachinery.validation.names import (
    count_utf8_bytes,
    validate_dns1123_subdomain,
    validate_user_or_group_id,
)
from kube32_sim.apis.core.pod.state import iter_all_containers
from kube32_sim.apis.core.pod.validation import formatting
from kube32_sim.apis.core.pod.validation.mounts import validate_descending_path
from kube32_sim.apis.validation import validate_format, validate_optional, validate_optional_enum

_MAX_CREDENTIAL_KIB = 64
_MAX_DOMAIN_LENGTH = 256
_MAX_USER_LENGTH = 104
_has_control_characters = re.compile(r"[\x00-\x1f\x7f]").search
_is_net_bios = re.compile(r'[^\\/:*?"<>|.][^\\/:*?"<>|]{0,14}').fullmatch
_DNS_LABEL = "[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"
_is_dns_domain = re.compile(rf"{_DNS_LABEL}(?:\.{_DNS_LABEL})*").fullmatch
_has_invalid_characters = re.compile(r'["/\\:;|=,+*?<>@\[\]]').search
_is_dots_and_spaces = re.compile(r"[. ]+").fullmatch
_NOT_ON_LINUX_MSG = "windows options cannot be set for a linux pod"
_NOT_ON_WINDOWS_MSG = "cannot be set for a windows pod"
_LINUX_ONLY_POD_FIELDS = (
    "securityContext.appArmorProfile securityContext.seLinuxOptions hostUsers hostPID hostIPC "
    "securityContext.seccompProfile securityContext.fsGroup securityContext.fsGroupChangePolicy "
    "securityContext.sysctls shareProcessNamespace securityContext.runAsUser securityContext.runAsGroup "
    "securityContext.supplementalGroups securityContext.supplementalGroupsPolicy securityContext.seLinuxChangePolicy"
)
_LINUX_ONLY_CONTAINER_FIELDS = (
    "appArmorProfile seLinuxOptions seccompProfile capabilities readOnlyRootFilesystem privileged "
    "allowPrivilegeEscalation procMount runAsUser runAsGroup"
)
_PLAIN_BOOL_FIELDS = frozenset(("hostPID", "hostIPC"))  # not pointers in Go, so false means unset


def validate_windows_options(options: JsonObject | None, path: str) -> list[FieldError]:
    if options is None:
        return []
    name = options.get("gmsaCredentialSpecName")
    credential = options.get("gmsaCredentialSpec")
    errors = validate_optional(name, validate_dns1123_subdomain, f"{path}.gmsaCredentialSpecName")
    if credential is not None:
        size = count_utf8_bytes(credential)
        if not size:
            reason = "gmsaCredentialSpec cannot be an empty string"
            errors.append(invalid_value(f"{path}.gmsaCredentialSpec", credential, reason))
        elif size > _MAX_CREDENTIAL_KIB * 1024:
            reason = f"gmsaCredentialSpec size must be under {_MAX_CREDENTIAL_KIB} KiB"
            errors.append(invalid_value(f"{path}.gmsaCredentialSpec", credential, reason))
    user = options.get("runAsUserName")
    return errors + validate_optional(user, _validate_user_name, f"{path}.runAsUserName")


def _validate_user_name(name: str) -> list[str]:
    """Return the reasons why a Windows user name, with an optional domain, is invalid."""
    if not name:
        return ["runAsUserName cannot be an empty string"]
    if _has_control_characters(name):
        return ["runAsUserName cannot contain control characters"]
    if name.count("\\") > 1:
        return ["runAsUserName cannot contain more than one backslash"]
    domain, backslash, user = name.rpartition("\\")
    errors: list[str] = []
    if len(domain) >= _MAX_DOMAIN_LENGTH:
        errors.append(f"runAsUserName's Domain length must be under {_MAX_DOMAIN_LENGTH} characters")
    if backslash and not _is_net_bios(domain) and not _is_dns_domain(domain):
        errors.append("runAsUserName's Domain doesn't match the NetBios nor the DNS format")
    if not user:
        errors.append("runAsUserName's User cannot be empty")
    elif len(user) > _MAX_USER_LENGTH:
        errors.append(f"runAsUserName's User length must not be longer than {_MAX_USER_LENGTH} characters")
    if _is_dots_and_spaces(user):
        errors.append("runAsUserName's User cannot contain only periods or spaces")
    if _has_invalid_characters(user):
        errors.append("runAsUserName's User cannot contain the following characters: \"/\\:;|=,+*?<>@[]")
    return errors


def _get_host_process(parent: JsonObject) -> bool | None:
    options = (parent.get("securityContext") or {}).get("windowsOptions") or {}
    value: bool | None = options.get("hostProcess")
    return value


def validate_host_process(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate that all or none of the containers set `hostProcess`, and that such a pod uses `hostNetwork`."""
    pod_value = _get_host_process(spec)
    errors: list[FieldError] = []
    containers = list(iter_all_containers(spec, path))
    settings = [_get_host_process(container) for container, _ in containers]
    for value, (_, subpath) in zip(settings, containers, strict=True):
        if pod_value is not None and value is not None and value != pod_value:
            reason = f"pod hostProcess value must be identical if both are specified, was {str(pod_value).lower()}"
            errors.append(invalid_value(f"{subpath}.securityContext.windowsOptions.hostProcess", value, reason))
    count = sum(1 for value in settings if (pod_value if value is None else value))
    if count and count != len(containers):
        reason = "If pod contains any hostProcess containers then all containers must be HostProcess containers"
        errors.append(invalid_value(path, "", reason))
    if count and not spec.get("hostNetwork"):
        reason = "hostNetwork must be true if pod contains any hostProcess containers"
        errors.append(invalid_value(f"{path}.hostNetwork", False, reason))
    return errors


def validate_operating_system(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate `spec.os` and reject fields that the operating system does not support."""
    name = (spec["os"] or {}).get("name")
    if not name:
        return [required(f"{path}.os.name")]
    if name not in ("linux", "windows"):
        return [not_supported(f"{path}.os", name, ("linux", "windows"))]
    return _validate_linux_pod(spec, path) if name == "linux" else _validate_windows_pod(spec, path)


def _validate_linux_pod(spec: JsonObject, path: str) -> list[FieldError]:
    parents = [(spec, path), *iter_all_containers(spec, path)]
    return [
        forbidden_field(f"{subpath}.securityContext.windowsOptions", _NOT_ON_LINUX_MSG)
        for parent, subpath in parents
        if (parent.get("securityContext") or {}).get("windowsOptions") is not None
    ]


def _validate_windows_pod(spec: JsonObject, path: str) -> list[FieldError]:
    security = spec.get("securityContext") or {}
    errors: list[FieldError] = []
    for setting in _LINUX_ONLY_POD_FIELDS.split():
        field = setting.removeprefix("securityContext.")
        value = (spec if field == setting else security).get(field)
        if value is not None and (value or field not in _PLAIN_BOOL_FIELDS) and value != []:
            errors.append(forbidden_field(f"{path}.{setting}", _NOT_ON_WINDOWS_MSG))
    for container, subpath in iter_all_containers(spec, path):
        settings = container.get("securityContext") or {}
        errors += [
            forbidden_field(f"{subpath}.securityContext.{field}", _NOT_ON_WINDOWS_MSG)
            for field in _LINUX_ONLY_CONTAINER_FIELDS.split()
            if settings.get(field) is not None
        ]
    return errors


_PROFILE_TYPES = ("Localhost", "RuntimeDefault", "Unconfined")
_SYSCTL = "([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_is_sysctl = re.compile(_SYSCTL).fullmatch
_IPC_SYSCTLS = ("kernel.shm", "kernel.msg", "fs.mqueue.")
# The sysctls that cannot affect other pods, each with the minor version from which Pod Security allows it.
SAFE_SYSCTLS = {
    "kernel.shm_rmid_forced": 0,
    "net.ipv4.ip_local_port_range": 0,
    "net.ipv4.ip_unprivileged_port_start": 0,
    "net.ipv4.ping_group_range": 0,
    "net.ipv4.tcp_syncookies": 0,
    "net.ipv4.ip_local_reserved_ports": 27,
    "net.ipv4.tcp_fin_timeout": 29,
    "net.ipv4.tcp_keepalive_intvl": 29,
    "net.ipv4.tcp_keepalive_probes": 29,
    "net.ipv4.tcp_keepalive_time": 29,
    "net.ipv4.tcp_rmem": 32,
    "net.ipv4.tcp_wmem": 32,
}
_MAX_PROFILE_LENGTH = 4095


def validate_pod_security(spec: JsonObject, path: str) -> list[FieldError]:
    """Validate the security context of the pod spec at `path`."""
    security = spec.get("securityContext") or {}
    subpath = f"{path}.securityContext"
    errors: list[FieldError] = []
    for field in ("fsGroup", "runAsUser", "runAsGroup"):
        errors += validate_optional(security.get(field), validate_user_or_group_id, f"{subpath}.{field}")
    for index, group in enumerate(security.get("supplementalGroups") or ()):
        errors += validate_format(group, validate_user_or_group_id, f"{subpath}.supplementalGroups[{index}]")
    if spec.get("shareProcessNamespace") and spec.get("hostPID"):
        reason = "ShareProcessNamespace and HostPID cannot both be enabled"
        errors.append(invalid_value(f"{subpath}.shareProcessNamespace", True, reason))
    if not security:
        return errors
    if sysctls := security.get("sysctls"):
        errors += _validate_sysctls(sysctls, spec, f"{subpath}.sysctls")
    errors += _validate_enum(security, "fsGroupChangePolicy", ("Always", "OnRootMismatch"), subpath)
    errors += _validate_seccomp(security.get("seccompProfile"), f"{subpath}.seccompProfile")
    errors += validate_windows_options(security.get("windowsOptions"), f"{subpath}.windowsOptions")
    errors += _validate_app_armor(security.get("appArmorProfile"), f"{subpath}.appArmorProfile")
    errors += _validate_enum(security, "supplementalGroupsPolicy", ("Merge", "Strict"), subpath)
    # MountOption needs the SELinuxMount feature gate, off in 1.36.
    errors += _validate_enum(security, "seLinuxChangePolicy", ("Recursive",), subpath)
    return errors


def validate_container_security(security: JsonObject, host_users: bool, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for field in ("runAsUser", "runAsGroup"):
        errors += validate_optional(security.get(field), validate_user_or_group_id, f"{path}.{field}")
    if "procMount" in security:
        errors += _validate_enum(security, "procMount", ("Default", "Unmasked"), path)
        if security["procMount"] == "Unmasked" and host_users:
            reason = "`hostUsers` must be false to use `Unmasked`"
            errors.append(invalid_value(f"{path}.procMount", "Unmasked", reason))
    errors += _validate_seccomp(security.get("seccompProfile"), f"{path}.seccompProfile")
    if security.get("allowPrivilegeEscalation") is False:
        head = "cannot set `allowPrivilegeEscalation` to false and"
        if security.get("privileged"):
            errors.append(
                invalid_value(path, formatting.to_go_security_context(security), f"{head} `privileged` to true")
            )
        for capability in (security.get("capabilities") or {}).get("add") or ():
            if capability == "CAP_SYS_ADMIN":
                reason = f"{head} `capabilities.Add` CAP_SYS_ADMIN"
                errors.append(invalid_value(path, formatting.to_go_security_context(security), reason))
    errors += validate_windows_options(security.get("windowsOptions"), f"{path}.windowsOptions")
    return errors + _validate_app_armor(security.get("appArmorProfile"), f"{path}.appArmorProfile")


def _validate_enum(parent: JsonObject, field: str, supported: tuple[str, ...], path: str) -> list[FieldError]:
    return validate_optional_enum(parent.get(field), supported, f"{path}.{field}")


def _validate_seccomp(profile: JsonObject | None, path: str) -> list[FieldError]:
    if profile is None:
        return []
    kind = profile.get("type", "")
    local = profile.get("localhostProfile")
    errors: list[FieldError] = []
    if not kind:
        errors.append(required(f"{path}.type", "type is required when seccompProfile is set"))
    elif kind not in _PROFILE_TYPES:
        errors.append(not_supported(f"{path}.type", kind, _PROFILE_TYPES))
    if kind == "Localhost":
        if local is None:
            reason = "must be set when seccomp type is Localhost"
            return [*errors, required(f"{path}.localhostProfile", reason)]
        return errors + validate_descending_path(local, f"{path}.localhostProfile")
    if local is not None:
        reason = "can only be set when seccomp type is Localhost"
        errors.append(invalid_value(f"{path}.localhostProfile", formatting.to_go_seccomp_profile(profile), reason))
    return errors


def _validate_app_armor(profile: JsonObject | None, path: str) -> list[FieldError]:
    if profile is None:
        return []
    kind = profile.get("type", "")
    local = profile.get("localhostProfile")
    subpath = f"{path}.localhostProfile"
    if not kind:
        return [required(f"{path}.type", "type is required when appArmorProfile is set")]
    if kind not in _PROFILE_TYPES:
        return [not_supported(f"{path}.type", kind, _PROFILE_TYPES)]
    if kind != "Localhost":
        reason = "can only be set when AppArmor type is Localhost"
        return [] if local is None else [invalid_value(subpath, local, reason)]
    if local is None:
        return [required(subpath, "must be set when AppArmor type is Localhost")]
    errors: list[FieldError] = []
    if local != local.strip():
        errors.append(invalid_value(subpath, local, "must not be padded with whitespace"))
    elif not local:
        errors.append(required(subpath, "must be set when AppArmor type is Localhost"))
    if count_utf8_bytes(local) > _MAX_PROFILE_LENGTH:
        errors.append(too_long(subpath, _MAX_PROFILE_LENGTH))
    return errors


def _validate_sysctls(sysctls: list[JsonObject], spec: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, sysctl in enumerate(sysctls):
        subpath = f"{path}[{index}].name"
        name = sysctl.get("name", "")
        if not name:
            errors.append(required(subpath))
        elif len(name) > 253 or not _is_sysctl(name):
            reason = f"must have at most 253 characters and match regex ^{_SYSCTL}$"
            errors.append(invalid_value(subpath, name, reason))
        elif name in seen:
            errors.append(duplicate(subpath, name))
        seen.add(name)
        dotted = name.replace("/", ".")
        if spec.get("hostNetwork") and dotted.startswith("net."):
            errors.append(invalid_value(subpath, name, "may not be specified when 'hostNetwork' is true"))
        elif spec.get("hostIPC") and (dotted == "kernel.sem" or dotted.startswith(_IPC_SYSCTLS)):
            errors.append(invalid_value(subpath, name, "may not be specified when 'hostIPC' is true"))
    return errors


def validate_host_users(spec: JsonObject, path: str) -> list[FieldError]:
    """Reject host namespaces and volume devices if `hostUsers` is false."""
    if spec.get("hostUsers") is not False:
        return []
    reason = "when `hostUsers` is false"
    return [
        forbidden_field(f"{path}.{display_name}", reason)
        for field, display_name in (("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC"))
        if spec.get(field)
    ] + [
        forbidden_field(f"{subpath}.volumeDevices", reason)
        for container, subpath in iter_all_containers(spec, path)
        if container.get("volumeDevices")
    ]
