"""PodSecurity admission: check pods against the Pod Security Standards that namespace labels select.

The `enforce` mode rejects pods. The `warn` mode returns warnings and also covers pod templates. Tightening the enforced
level of a namespace returns warnings about the existing pods that violate it.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from typing import NamedTuple

from kube32_sim.apimachinery.errors import FieldError, invalid, invalid_value
from kube32_sim.apimachinery.group_resources import (
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    JOBS,
    NAMESPACES,
    PODS,
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import parse_clamped
from kube32_sim.apis.core.pod.validation.security import SAFE_SYSCTLS
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error
from kube32_sim.version import KUBERNETES_MINOR

# A check takes a pod spec and returns `reason (detail)` in upstream's wording, or "" if the pod complies.


class _Violation(NamedTuple):
    reason: str
    detail: str


Check = Callable[[JsonObject], _Violation | None]


def _split_words(*lines: str) -> frozenset[str]:
    return frozenset(word for line in lines for word in line.split())


_DEFAULT_CAPABILITIES = _split_words(
    "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"
)
_SAFE_VOLUMES = _split_words(
    "configMap csi downwardAPI emptyDir ephemeral persistentVolumeClaim projected secret image"
)
_SE_LINUX_TYPES = ("", "container_t", "container_init_t", "container_kvm_t")
LEVELS = ("baseline", "restricted")


def format_violations(spec: JsonObject, level: str, version: str = "latest") -> str:
    """Describe all of a pod spec's violations of `level` in one string, which is empty if there are none."""
    violations = (check(spec) for check in _select_checks(level, version))
    return ", ".join(f"{violation.reason} ({violation.detail})" for violation in violations if violation)


def list_forbidden_reasons(spec: JsonObject, level: str, version: str = "latest") -> list[str]:
    """Return the reasons why a pod spec violates `level`, without the details."""
    return [violation.reason for check in _select_checks(level, version) if (violation := check(spec))]


def _iter_containers(spec: JsonObject) -> Iterator[JsonObject]:
    for field in ("initContainers", "containers", "ephemeralContainers"):
        yield from spec.get(field) or ()


def _get_security_context(owner: JsonObject) -> JsonObject:
    security_context: JsonObject = owner.get("securityContext") or {}
    return security_context


def _pluralize(word: str, count: int) -> str:
    return word if count == 1 else f"{word}s"


def _join_quoted(names: Iterable[str]) -> str:
    return ", ".join(f'"{name}"' for name in names)


def _format_containers(containers: Sequence[JsonObject]) -> str:
    """Format container names as `container "a"` or `containers "a", "b"`."""
    return f"{_pluralize('container', len(containers))} {_join_quoted(item.get('name', '') for item in containers)}"


def _format_violators(spec: JsonObject, violates: Callable[[JsonObject], object], *, pod: bool = True) -> str:
    """Name the parts of the pod for which `violates` is true, such as `pod and container "a"`."""
    containers = [container for container in _iter_containers(spec) if violates(container)]
    setters = [*(["pod"] if pod and violates(spec) else []), *([_format_containers(containers)] if containers else [])]
    return " and ".join(setters)


def _build_violation(reason: str, *details: str) -> _Violation | None:
    given = [detail for detail in details if detail]
    return _Violation(reason, "; ".join(given)) if given else None


def _format_detail(violators: str, text: str) -> str:
    return f"{violators} {text}" if violators else ""


def _check_app_armor(spec: JsonObject) -> _Violation | None:
    violators = _format_violators(
        spec, lambda owner: (_get_security_context(owner).get("appArmorProfile") or {}).get("type") == "Unconfined"
    )
    return _build_violation(
        "forbidden AppArmor profile", _format_detail(violators, 'must not set AppArmor profile type to "Unconfined"')
    )


def _get_capabilities(container: JsonObject, kind: str) -> list[str]:
    return list((_get_security_context(container).get("capabilities") or {}).get(kind) or ())


def _check_added_capabilities(spec: JsonObject, allowed: frozenset[str]) -> str:
    violators = _format_violators(spec, lambda container: set(_get_capabilities(container, "add")) - allowed, pod=False)
    names = sorted(
        {name for container in _iter_containers(spec) for name in _get_capabilities(container, "add")} - allowed
    )
    return _format_detail(violators, f"must not include {_join_quoted(names)} in securityContext.capabilities.add")


def _check_capabilities_baseline(spec: JsonObject) -> _Violation | None:
    return _build_violation("non-default capabilities", _check_added_capabilities(spec, _DEFAULT_CAPABILITIES))


def _check_host_namespaces(spec: JsonObject) -> _Violation | None:
    shared = [f"{field}=true" for field in ("hostNetwork", "hostPID", "hostIPC") if spec.get(field)]
    return _build_violation("host namespaces", ", ".join(shared))


def _check_host_path_volumes(spec: JsonObject) -> _Violation | None:
    names = [volume.get("name", "") for volume in spec.get("volumes") or () if "hostPath" in volume]
    return _build_violation(
        "hostPath volumes", f"{_pluralize('volume', len(names))} {_join_quoted(names)}" if names else ""
    )


def _check_host_ports(spec: JsonObject) -> _Violation | None:
    violators = [c for c in _iter_containers(spec) if any(port.get("hostPort") for port in c.get("ports") or ())]
    if not violators:
        return None
    ports = sorted(
        {str(port["hostPort"]) for container in violators for port in container["ports"] if port.get("hostPort")}
    )
    verb = "uses" if len(violators) == 1 else "use"
    return _build_violation(
        "hostPort", f"{_format_containers(violators)} {verb} {_pluralize('hostPort', len(ports))} {', '.join(ports)}"
    )


def _collect_handler_hosts(container: JsonObject) -> set[str]:
    handlers = [container.get(kind) for kind in ("livenessProbe", "readinessProbe", "startupProbe")]
    handlers += [(container.get("lifecycle") or {}).get(hook) for hook in ("postStart", "preStop")]
    actions = [(handler or {}).get(kind) or {} for handler in handlers for kind in ("httpGet", "tcpSocket")]
    return {action["host"] for action in actions if action.get("host")}


def _check_handler_hosts(spec: JsonObject) -> _Violation | None:
    violators = [container for container in _iter_containers(spec) if _collect_handler_hosts(container)]
    if not violators:
        return None
    hosts = sorted(set().union(*(_collect_handler_hosts(container) for container in violators)))
    verb = "uses" if len(violators) == 1 else "use"
    word = _pluralize("probe or lifecycle host", len(hosts))
    violators.sort(key=lambda container: str(container.get("name", "")))
    return _build_violation(
        "probe or lifecycle host", f"{_format_containers(violators)} {verb} {word} {_join_quoted(hosts)}"
    )


def _check_privileged(spec: JsonObject) -> _Violation | None:
    violators = _format_violators(spec, lambda container: _get_security_context(container).get("privileged"), pod=False)
    return _build_violation("privileged", _format_detail(violators, "must not set securityContext.privileged=true"))


def _check_proc_mount(spec: JsonObject) -> _Violation | None:
    kinds = sorted(
        {_get_security_context(container).get("procMount", "Default") for container in _iter_containers(spec)}
        - {"Default"}
    )
    violators = _format_violators(
        spec, lambda container: _get_security_context(container).get("procMount", "Default") != "Default", pod=False
    )
    return _build_violation(
        "procMount", _format_detail(violators, f"must not set securityContext.procMount to {_join_quoted(kinds)}")
    )


def _check_se_linux(allowed: Sequence[str], spec: JsonObject) -> _Violation | None:
    def get_options(owner: JsonObject) -> JsonObject:
        options: JsonObject = _get_security_context(owner).get("seLinuxOptions") or {}
        return options

    def violates(owner: JsonObject) -> bool:
        given = get_options(owner)
        return bool(given.get("type", "") not in allowed or given.get("user") or given.get("role"))

    owners = [spec, *_iter_containers(spec)]
    kinds = sorted({get_options(owner).get("type", "") for owner in owners}.difference(allowed))
    details = [f"{_pluralize('type', len(kinds))} {_join_quoted(kinds)}"] if kinds else []
    details += [
        f"{key} may not be set" for key in ("user", "role") if any(get_options(owner).get(key) for owner in owners)
    ]
    text = f"set forbidden securityContext.seLinuxOptions: {'; '.join(details)}"
    return _build_violation("seLinuxOptions", _format_detail(_format_violators(spec, violates), text))


def _is_unconfined(owner: JsonObject) -> bool:
    return bool((_get_security_context(owner).get("seccompProfile") or {}).get("type") == "Unconfined")


def _check_seccomp_baseline(spec: JsonObject) -> _Violation | None:
    text = 'must not set securityContext.seccompProfile.type to "Unconfined"'
    return _build_violation("seccompProfile", _format_detail(_format_violators(spec, _is_unconfined), text))


def _check_sysctls(allowed: frozenset[str], spec: JsonObject) -> _Violation | None:
    names = [sysctl.get("name", "") for sysctl in _get_security_context(spec).get("sysctls") or ()]
    return _build_violation("forbidden sysctls", ", ".join(name for name in names if name not in allowed))


def _check_host_process(spec: JsonObject) -> _Violation | None:
    violators = _format_violators(
        spec, lambda owner: (_get_security_context(owner).get("windowsOptions") or {}).get("hostProcess")
    )
    return _build_violation(
        "hostProcess", _format_detail(violators, "must not set securityContext.windowsOptions.hostProcess=true")
    )


def _check_privilege_escalation(spec: JsonObject) -> _Violation | None:
    violators = _format_violators(
        spec, lambda container: _get_security_context(container).get("allowPrivilegeEscalation") is not False, pod=False
    )
    text = "must set securityContext.allowPrivilegeEscalation=false"
    return _build_violation("allowPrivilegeEscalation != false", _format_detail(violators, text))


def _check_capabilities_restricted(spec: JsonObject) -> _Violation | None:
    missing_drop = _format_violators(
        spec, lambda container: "ALL" not in _get_capabilities(container, "drop"), pod=False
    )
    text = 'must set securityContext.capabilities.drop=["ALL"]'
    added = _check_added_capabilities(spec, frozenset(("NET_BIND_SERVICE",)))
    return _build_violation("unrestricted capabilities", _format_detail(missing_drop, text), added)


def _check_restricted_volumes(spec: JsonObject) -> _Violation | None:
    forbidden = [volume for volume in spec.get("volumes") or () if not volume.keys() & _SAFE_VOLUMES]
    if not forbidden:
        return None
    kinds = sorted({kind for volume in forbidden for kind in volume if kind != "name"})
    head = f"{_pluralize('volume', len(forbidden))} {_join_quoted(volume.get('name', '') for volume in forbidden)}"
    verb = "uses" if len(forbidden) == 1 else "use"
    text = f"{head} {verb} restricted volume {_pluralize('type', len(kinds))} {_join_quoted(kinds)}"
    return _build_violation("restricted volume types", text)


def _check_run_as_non_root(spec: JsonObject) -> _Violation | None:
    violators = _format_violators(spec, lambda owner: _get_security_context(owner).get("runAsNonRoot") is False)
    unset = [
        container
        for container in _iter_containers(spec)
        if _get_security_context(container).get("runAsNonRoot") is None
    ]
    text = _format_detail(violators, "must not set securityContext.runAsNonRoot=false")
    if not violators and unset and not _get_security_context(spec).get("runAsNonRoot"):
        text = f"pod or {_format_containers(unset)} must set securityContext.runAsNonRoot=true"
    return _build_violation("runAsNonRoot != true", text)


def _check_run_as_user(spec: JsonObject) -> _Violation | None:
    violators = _format_violators(spec, lambda owner: _get_security_context(owner).get("runAsUser") == 0)
    return _build_violation("runAsUser=0", _format_detail(violators, "must not set runAsUser=0"))


def _check_seccomp_restricted(spec: JsonObject) -> _Violation | None:
    violation = _check_seccomp_baseline(spec)
    unset = [
        container for container in _iter_containers(spec) if "seccompProfile" not in _get_security_context(container)
    ]
    if not violation and unset and "seccompProfile" not in _get_security_context(spec):
        text = 'must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost"'
        return _build_violation("seccompProfile", f"pod or {_format_containers(unset)} {text}")
    return violation


def _skip_on_windows(check: Check) -> Check:
    return lambda spec: None if (spec.get("os") or {}).get("name") == "windows" else check(spec)


def _skip_in_user_namespace(check: Check) -> Check:
    return lambda spec: None if spec.get("hostUsers") is False else check(spec)


@cache
def _select_checks(level: str, version: str) -> tuple[Check, ...]:
    """Return the checks of a level in upstream's order, for version `latest` or `v1.N`.

    If a restricted check is a stricter form of a baseline check, it replaces the baseline check.
    """
    minor = (
        KUBERNETES_MINOR if version == "latest" else min(parse_clamped(version.removeprefix("v1.")), KUBERNETES_MINOR)
    )
    sysctls = frozenset(name for name, since in SAFE_SYSCTLS.items() if since <= minor)
    types = (*_SE_LINUX_TYPES, "container_engine_t") if minor >= 31 else _SE_LINUX_TYPES
    restricted = level == "restricted"
    windows = _skip_on_windows if minor >= 25 else _run_always
    users = _skip_in_user_namespace if minor >= 35 else _run_always
    table: tuple[tuple[bool, Check], ...] = (
        (True, _check_app_armor),
        (not restricted or minor < 22, _check_capabilities_baseline),
        (True, _check_host_namespaces),
        (not restricted, _check_host_path_volumes),
        (True, _check_host_ports),
        (minor >= 34, _check_handler_hosts),
        (True, _check_privileged),
        (not restricted or minor < 35, users(_check_proc_mount)),
        (True, partial(_check_se_linux, types)),
        (not restricted and minor >= 19, _check_seccomp_baseline),
        (True, partial(_check_sysctls, sysctls)),
        (True, _check_host_process),
        (restricted and minor >= 8, windows(_check_privilege_escalation)),
        (restricted and minor >= 22, windows(_check_capabilities_restricted)),
        (restricted and minor >= 35, _check_proc_mount),
        (restricted, _check_restricted_volumes),
        (restricted, users(_check_run_as_non_root)),
        (restricted and minor >= 23, users(_check_run_as_user)),
        (restricted and minor >= 19, windows(_check_seccomp_restricted)),
    )
    return tuple(check for enabled, check in table if enabled)


def _run_always(check: Check) -> Check:
    return check


MAX_CHECKED_PODS = 3000  # existing pods to check when a namespace's level changes, as upstream
_LABEL_PREFIX = "pod-security.kubernetes.io/"
_VALID_LEVELS = ("privileged", "baseline", "restricted")
_is_version = re.compile(r"latest|v1\.(?:0|[1-9][0-9]*)").fullmatch
POD_TEMPLATE_PATHS = {
    DEPLOYMENTS: ("spec", "template"),
    REPLICA_SETS: ("spec", "template"),
    DAEMONSETS: ("spec", "template"),
    STATEFUL_SETS: ("spec", "template"),
    REPLICATION_CONTROLLERS: ("spec", "template"),
    ("", "podtemplates"): ("template",),
    JOBS: ("spec", "template"),
    CRON_JOBS: ("spec", "jobTemplate", "spec", "template"),
}


def _get_policy(context: WriteContext, mode: str) -> tuple[str, str]:
    """Return the Pod Security (level, version) that the request's namespace sets for `mode`.

    Both strings are empty unless the level is baseline or restricted. The `warn` mode defaults to the enforced level.
    """
    namespace = context.cluster.get(NAMESPACES, "", context.namespace)
    labels = ((namespace or {}).get("metadata") or {}).get("labels") or {}
    level = labels.get(_LABEL_PREFIX + mode)
    version = labels.get(f"{_LABEL_PREFIX}{mode}-version")
    if mode == "warn" and level is None:
        level = labels.get(f"{_LABEL_PREFIX}enforce")
        version = version or labels.get(f"{_LABEL_PREFIX}enforce-version")
    if level not in LEVELS:
        return "", ""
    return level, version if version and _is_version(version) else "latest"


def collect_warnings(obj: JsonObject, context: WriteContext) -> list[str]:
    """Return a warning if a pod or pod template violates the namespace's `warn` level."""
    level, version = _get_policy(context, "warn")
    if not level:
        return []
    path = POD_TEMPLATE_PATHS.get(context.resource_type.group_resource, ())
    spec = get_nested(obj, ".".join((*path, "spec")))
    violations = format_violations(spec or {}, level, version)
    return [f'would violate PodSecurity "{level}:{version}": {violations}'] if violations else []


def validate(obj: JsonObject, context: WriteContext) -> None:
    """Raise a 403 ApiError if the pod violates the namespace's enforced level."""
    level, version = _get_policy(context, "enforce")
    violations = format_violations(obj["spec"], level, version) if level else ""
    if violations:
        raise build_forbidden_error(context, obj, f'violates PodSecurity "{level}:{version}": {violations}')


def is_significant_update(new: JsonObject, old: JsonObject) -> bool:
    """Return whether a pod update adds or removes a container or changes an image, and so must be checked again."""
    return any(
        [container.get("image") for container in new["spec"].get(field) or ()]
        != [container.get("image") for container in old["spec"].get(field) or ()]
        for field in ("containers", "initContainers", "ephemeralContainers")
    )


def _get_security_labels(namespace: JsonObject | None) -> JsonObject:
    labels = ((namespace or {}).get("metadata") or {}).get("labels") or {}
    return {key: value for key, value in labels.items() if key.startswith(_LABEL_PREFIX)}


def _validate_labels(labels: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    for mode in ("enforce", "audit", "warn"):
        level = labels.get(_LABEL_PREFIX + mode)
        version = labels.get(f"{_LABEL_PREFIX}{mode}-version")
        if level is not None and level not in _VALID_LEVELS:
            path = f"metadata.labels[{_LABEL_PREFIX}{mode}]"
            errors.append(invalid_value(path, level, f"must be one of {', '.join(_VALID_LEVELS)}"))
        if version is not None and not _is_version(version):
            path = f"metadata.labels[{_LABEL_PREFIX}{mode}-version]"
            errors.append(invalid_value(path, version, 'must be "latest" or "v1.x"'))
    return errors


def validate_namespace(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """Reject invalid level or version labels with 422, unless the old namespace had the same errors."""
    errors = _validate_labels(_get_security_labels(obj))
    if errors and errors != _validate_labels(_get_security_labels(old)):
        raise invalid("", "Namespace", context.name, errors)


def collect_namespace_warnings(obj: JsonObject, old: JsonObject, context: WriteContext) -> list[str]:
    """Return warnings about the existing pods that violate a namespace's new enforced level.

    Pods with the same violations share a warning. Pods are checked only if the update tightens the enforced level or
    changes the enforced version.
    """
    labels = _get_security_labels(obj)
    old_labels = _get_security_labels(old)
    level, old_level = (source.get(f"{_LABEL_PREFIX}enforce", "privileged") for source in (labels, old_labels))
    version, old_version = (source.get(f"{_LABEL_PREFIX}enforce-version", "latest") for source in (labels, old_labels))
    if _validate_labels(labels) or level not in LEVELS or (level, version) == (old_level, old_version):
        return []
    if (
        version == old_version
        and old_level in _VALID_LEVELS
        and _VALID_LEVELS.index(level) <= _VALID_LEVELS.index(old_level)
    ):
        return []
    pods: dict[str, list[str]] = {}
    checked, total = context.cluster.sample(PODS, context.name, MAX_CHECKED_PODS)
    for pod in checked:
        if reasons := list_forbidden_reasons(pod["spec"], level, version):
            pods.setdefault(", ".join(reasons), []).append(pod["metadata"]["name"])
    warnings = []
    if len(checked) < total:
        warnings.append(
            f"new PodSecurity enforce level only checked against the first {len(checked)} of {total} existing pods"
        )
    if not pods:
        return warnings
    head = f'existing pods in namespace "{context.name}" violate the new PodSecurity enforce level "{level}:{version}"'
    details = sorted(f"{min(names)}{_format_other_pods(len(names) - 1)}: {reasons}" for reasons, names in pods.items())
    return [*warnings, head, *details]


def _format_other_pods(count: int) -> str:
    if not count:
        return ""
    return " (and 1 other pod)" if count == 1 else f" (and {count} other pods)"
