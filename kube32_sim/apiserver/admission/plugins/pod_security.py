"""PodSecurity admission: check pods against the Pod Security Standards that namespace labels select.

`enforce` refuses pods, `warn` only tells, also about the pods that a workload's template would make; whoever changes
what a namespace enforces is told which of its pods would not be let in.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from typing import Any

from kube32_sim.apimachinery.errors import FieldError, invalid, invalid_value
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.errors import forbidden_error
from kube32_sim.apiserver.admission.request import NAMESPACES

# The Pod Security Standards: what the levels `baseline` and `restricted` forbid in a pod spec. Each check answers at
# most one text, `reason (detail)`, worded as upstream's admission words it; their order is that of the answers. Where a
# restricted check is a stricter form of a baseline one, `restricted` has only the stricter. A version of the standards
# is the minor version of the Kubernetes that they came with.

Check = Callable[[JsonObject], str]


def _split_words(*lines: str) -> frozenset[str]:
    return frozenset(word for line in lines for word in line.split())


_DEFAULT_CAPABILITIES = _split_words(
    "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"
)
_SAFE_SYSCTLS: dict[int, frozenset[str]] = {
    0: _split_words(
        "kernel.shm_rmid_forced net.ipv4.ip_local_port_range net.ipv4.ip_unprivileged_port_start",
        "net.ipv4.tcp_syncookies net.ipv4.ping_group_range",
    ),
    27: _split_words("net.ipv4.ip_local_reserved_ports"),
    29: _split_words(
        "net.ipv4.tcp_keepalive_time net.ipv4.tcp_fin_timeout net.ipv4.tcp_keepalive_intvl",
        "net.ipv4.tcp_keepalive_probes",
    ),
    32: _split_words("net.ipv4.tcp_rmem net.ipv4.tcp_wmem"),
}
_SAFE_VOLUMES = _split_words(
    "configMap csi downwardAPI emptyDir ephemeral persistentVolumeClaim projected secret image"
)
_SE_LINUX_TYPES = ("", "container_t", "container_init_t", "container_kvm_t")
LEVELS = ("baseline", "restricted")


def format_violations(spec: JsonObject, level: str, version: str = "latest") -> str:
    """What a pod spec does that a level forbids, in one text; "" where nothing."""
    return ", ".join(text for check in _select_checks(level, version) if (text := check(spec)))


def list_forbidden_reasons(spec: JsonObject, level: str, version: str = "latest") -> list[str]:
    """The same without who does it."""
    return [text.partition(" (")[0] for check in _select_checks(level, version) if (text := check(spec))]


def _iter_containers(spec: JsonObject) -> Iterator[JsonObject]:
    for field in ("initContainers", "containers", "ephemeralContainers"):
        yield from spec.get(field) or ()


def _security_context(owner: JsonObject) -> JsonObject:
    found: JsonObject = owner.get("securityContext") or {}
    return found


def _pluralize(word: str, count: int) -> str:
    return word if count == 1 else f"{word}s"


def _join_quoted(names: Iterable[str]) -> str:
    return ", ".join(f'"{name}"' for name in names)


def _format_containers(containers: Sequence[JsonObject]) -> str:
    """`container "a"`, or `containers "a", "b"`."""
    return f"{_pluralize('container', len(containers))} {_join_quoted(each.get('name', '') for each in containers)}"


def _format_violators(spec: JsonObject, wrong: Callable[[JsonObject], object], *, pod: bool = True) -> str:
    """Who does what `wrong` looks for: `pod and container "a"`; "" where nobody."""
    found = [each for each in _iter_containers(spec) if wrong(each)]
    setters = [*(["pod"] if pod and wrong(spec) else []), *([_format_containers(found)] if found else [])]
    return " and ".join(setters)


def _format_violation(reason: str, *details: str) -> str:
    given = [detail for detail in details if detail]
    return f"{reason} ({'; '.join(given)})" if given else ""


def _format_detail(who: str, text: str) -> str:
    return f"{who} {text}" if who else ""


def _check_app_armor(spec: JsonObject) -> str:
    who = _format_violators(
        spec, lambda owner: (_security_context(owner).get("appArmorProfile") or {}).get("type") == "Unconfined"
    )
    return _format_violation(
        "forbidden AppArmor profile", _format_detail(who, 'must not set AppArmor profile type to "Unconfined"')
    )


def _get_capabilities(container: JsonObject, kind: str) -> list[str]:
    return list((_security_context(container).get("capabilities") or {}).get(kind) or ())


def _check_added_capabilities(spec: JsonObject, allowed: frozenset[str]) -> str:
    who = _format_violators(spec, lambda each: set(_get_capabilities(each, "add")) - allowed, pod=False)
    names = sorted({name for each in _iter_containers(spec) for name in _get_capabilities(each, "add")} - allowed)
    return _format_detail(who, f"must not include {_join_quoted(names)} in securityContext.capabilities.add")


def _check_capabilities_baseline(spec: JsonObject) -> str:
    return _format_violation("non-default capabilities", _check_added_capabilities(spec, _DEFAULT_CAPABILITIES))


def _check_host_namespaces(spec: JsonObject) -> str:
    shared = [f"{field}=true" for field in ("hostNetwork", "hostPID", "hostIPC") if spec.get(field)]
    return _format_violation("host namespaces", ", ".join(shared))


def _check_host_path_volumes(spec: JsonObject) -> str:
    names = [volume.get("name", "") for volume in spec.get("volumes") or () if "hostPath" in volume]
    return _format_violation(
        "hostPath volumes", f"{_pluralize('volume', len(names))} {_join_quoted(names)}" if names else ""
    )


def _check_host_ports(spec: JsonObject) -> str:
    using = [each for each in _iter_containers(spec) if any(port.get("hostPort") for port in each.get("ports") or ())]
    if not using:
        return ""
    ports = sorted({str(port["hostPort"]) for each in using for port in each["ports"] if port.get("hostPort")})
    verb = "uses" if len(using) == 1 else "use"
    return _format_violation(
        "hostPort", f"{_format_containers(using)} {verb} {_pluralize('hostPort', len(ports))} {', '.join(ports)}"
    )


def _handler_hosts(container: JsonObject) -> set[str]:
    handlers = [container.get(kind) for kind in ("livenessProbe", "readinessProbe", "startupProbe")]
    handlers += [(container.get("lifecycle") or {}).get(hook) for hook in ("postStart", "preStop")]
    actions = [(handler or {}).get(kind) or {} for handler in handlers for kind in ("httpGet", "tcpSocket")]
    return {action["host"] for action in actions if action.get("host")}


def _check_handler_hosts(spec: JsonObject) -> str:
    using = [each for each in _iter_containers(spec) if _handler_hosts(each)]
    if not using:
        return ""
    hosts = sorted(set().union(*(_handler_hosts(each) for each in using)))
    verb = "uses" if len(using) == 1 else "use"
    word = _pluralize("probe or lifecycle host", len(hosts))
    using.sort(key=lambda each: str(each.get("name", "")))
    return _format_violation(
        "probe or lifecycle host", f"{_format_containers(using)} {verb} {word} {_join_quoted(hosts)}"
    )


def _check_privileged(spec: JsonObject) -> str:
    who = _format_violators(spec, lambda each: _security_context(each).get("privileged"), pod=False)
    return _format_violation("privileged", _format_detail(who, "must not set securityContext.privileged=true"))


def _check_proc_mount(spec: JsonObject) -> str:
    kinds = sorted(
        {_security_context(each).get("procMount", "Default") for each in _iter_containers(spec)} - {"Default"}
    )
    who = _format_violators(
        spec, lambda each: _security_context(each).get("procMount", "Default") != "Default", pod=False
    )
    return _format_violation(
        "procMount", _format_detail(who, f"must not set securityContext.procMount to {_join_quoted(kinds)}")
    )


def _check_se_linux(allowed: Sequence[str], spec: JsonObject) -> str:
    def options(owner: JsonObject) -> JsonObject:
        found: JsonObject = _security_context(owner).get("seLinuxOptions") or {}
        return found

    def wrong(owner: JsonObject) -> bool:
        given = options(owner)
        return bool(given.get("type", "") not in allowed or given.get("user") or given.get("role"))

    owners = [spec, *_iter_containers(spec)]
    kinds = sorted({options(owner).get("type", "") for owner in owners}.difference(allowed))
    details = [f"{_pluralize('type', len(kinds))} {_join_quoted(kinds)}"] if kinds else []
    details += [f"{key} may not be set" for key in ("user", "role") if any(options(owner).get(key) for owner in owners)]
    text = f"set forbidden securityContext.seLinuxOptions: {'; '.join(details)}"
    return _format_violation("seLinuxOptions", _format_detail(_format_violators(spec, wrong), text))


def _is_unconfined(owner: JsonObject) -> bool:
    return bool((_security_context(owner).get("seccompProfile") or {}).get("type") == "Unconfined")


def _check_seccomp_baseline(spec: JsonObject) -> str:
    text = 'must not set securityContext.seccompProfile.type to "Unconfined"'
    return _format_violation("seccompProfile", _format_detail(_format_violators(spec, _is_unconfined), text))


def _check_sysctls(allowed: frozenset[str], spec: JsonObject) -> str:
    names = [each.get("name", "") for each in _security_context(spec).get("sysctls") or ()]
    return _format_violation("forbidden sysctls", ", ".join(name for name in names if name not in allowed))


def _check_host_process(spec: JsonObject) -> str:
    who = _format_violators(
        spec, lambda owner: (_security_context(owner).get("windowsOptions") or {}).get("hostProcess")
    )
    return _format_violation(
        "hostProcess", _format_detail(who, "must not set securityContext.windowsOptions.hostProcess=true")
    )


def _check_privilege_escalation(spec: JsonObject) -> str:
    who = _format_violators(
        spec, lambda each: _security_context(each).get("allowPrivilegeEscalation") is not False, pod=False
    )
    text = "must set securityContext.allowPrivilegeEscalation=false"
    return _format_violation("allowPrivilegeEscalation != false", _format_detail(who, text))


def _check_capabilities_restricted(spec: JsonObject) -> str:
    kept = _format_violators(spec, lambda each: "ALL" not in _get_capabilities(each, "drop"), pod=False)
    text = 'must set securityContext.capabilities.drop=["ALL"]'
    added = _check_added_capabilities(spec, frozenset(("NET_BIND_SERVICE",)))
    return _format_violation("unrestricted capabilities", _format_detail(kept, text), added)


def _check_restricted_volumes(spec: JsonObject) -> str:
    wrong = [volume for volume in spec.get("volumes") or () if not volume.keys() & _SAFE_VOLUMES]
    if not wrong:
        return ""
    kinds = sorted({kind for volume in wrong for kind in volume if kind != "name"})
    head = f"{_pluralize('volume', len(wrong))} {_join_quoted(volume.get('name', '') for volume in wrong)}"
    verb = "uses" if len(wrong) == 1 else "use"
    text = f"{head} {verb} restricted volume {_pluralize('type', len(kinds))} {_join_quoted(kinds)}"
    return _format_violation("restricted volume types", text)


def _check_run_as_non_root(spec: JsonObject) -> str:
    refused = _format_violators(spec, lambda owner: _security_context(owner).get("runAsNonRoot") is False)
    silent = [each for each in _iter_containers(spec) if _security_context(each).get("runAsNonRoot") is None]
    text = _format_detail(refused, "must not set securityContext.runAsNonRoot=false")
    if not refused and silent and not _security_context(spec).get("runAsNonRoot"):
        text = f"pod or {_format_containers(silent)} must set securityContext.runAsNonRoot=true"
    return _format_violation("runAsNonRoot != true", text)


def _check_run_as_user(spec: JsonObject) -> str:
    who = _format_violators(spec, lambda owner: _security_context(owner).get("runAsUser") == 0)
    return _format_violation("runAsUser=0", _format_detail(who, "must not set runAsUser=0"))


def _check_seccomp_restricted(spec: JsonObject) -> str:
    found = _check_seccomp_baseline(spec)
    silent = [each for each in _iter_containers(spec) if "seccompProfile" not in _security_context(each)]
    if not found and silent and "seccompProfile" not in _security_context(spec):
        text = 'must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost"'
        return _format_violation("seccompProfile", f"pod or {_format_containers(silent)} {text}")
    return found


def _skip_on_windows(check: Check) -> Check:
    """A check of what Windows does not have."""
    return lambda spec: "" if (spec.get("os") or {}).get("name") == "windows" else check(spec)


def _skip_in_user_namespace(check: Check) -> Check:
    """A check of what does not matter where a pod has users of its own."""
    return lambda spec: "" if spec.get("hostUsers") is False else check(spec)


@cache
def _select_checks(level: str, version: str) -> tuple[Check, ...]:
    """The checks of a level in their order, as they were in that version: `latest`, or `v1.` and a number."""
    minor = (
        _LATEST_MINOR_VERSION if version == "latest" else min(int(version.removeprefix("v1.")), _LATEST_MINOR_VERSION)
    )
    sysctls = frozenset[str]().union(*(names for since, names in _SAFE_SYSCTLS.items() if since <= minor))
    types = (*_SE_LINUX_TYPES, "container_engine_t") if minor >= 31 else _SE_LINUX_TYPES
    restricted = level == "restricted"
    windows = _skip_on_windows if minor >= 25 else _never_skip
    users = _skip_in_user_namespace if minor >= 35 else _never_skip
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
    return tuple(check for there, check in table if there)


def _never_skip(check: Check) -> Check:
    return check


_LATEST_MINOR_VERSION = 36


PODS = ("", "pods")
_LABEL_PREFIX = "pod-security.kubernetes.io/"
_VALID_LEVELS = ("privileged", "baseline", "restricted")
_is_version = re.compile(r"latest|v1\.(?:0|[1-9][0-9]*)").fullmatch
POD_TEMPLATE_PATHS = {
    ("apps", "deployments"): ("spec", "template"),
    ("apps", "replicasets"): ("spec", "template"),
    ("apps", "daemonsets"): ("spec", "template"),
    ("apps", "statefulsets"): ("spec", "template"),
    ("", "replicationcontrollers"): ("spec", "template"),
    ("", "podtemplates"): ("template",),
    ("batch", "jobs"): ("spec", "template"),
    ("batch", "cronjobs"): ("spec", "jobTemplate", "spec", "template"),
}
"""Where workloads keep their pod template."""


def _get_policy(context: WriteContext, mode: str) -> tuple[str, str]:
    """(level, version) that the namespace asks for; ("", "") where it forbids nothing.

    Who asks for no warnings but has a level enforced is warned of what that forbids.
    """
    namespace = context.cluster.get(NAMESPACES, "", context.namespace)
    labels = ((namespace or {}).get("metadata") or {}).get("labels") or {}
    level, version = labels.get(_LABEL_PREFIX + mode), labels.get(f"{_LABEL_PREFIX}{mode}-version")
    if mode == "warn" and level is None:
        level = labels.get(f"{_LABEL_PREFIX}enforce")
        version = version or labels.get(f"{_LABEL_PREFIX}enforce-version")
    if level not in LEVELS:
        return "", ""
    return level, version if version and _is_version(version) else "latest"


def warnings(obj: JsonObject, context: WriteContext) -> list[str]:
    """What the namespace wants to be told about a pod, or about the pods of a workload."""
    level, version = _get_policy(context, "warn")
    if not level:
        return []
    spec: Any = obj
    for key in (*POD_TEMPLATE_PATHS.get(context.resource_type.group_resource, ()), "spec"):
        spec = (spec or {}).get(key)
    wrong = format_violations(spec or {}, level, version)
    return [f'would violate PodSecurity "{level}:{version}": {wrong}'] if wrong else []


def validate(obj: JsonObject, context: WriteContext) -> None:
    """403 for a pod that the namespace's enforced level forbids."""
    level, version = _get_policy(context, "enforce")
    wrong = format_violations(obj["spec"], level, version) if level else ""
    if wrong:
        raise forbidden_error(context, obj, f'violates PodSecurity "{level}:{version}": {wrong}')


def is_significant_update(new: JsonObject, old: JsonObject) -> bool:
    """Whether a change of a pod is one that is looked at: containers more or fewer, or other images."""
    return any(
        [container.get("image") for container in new["spec"].get(field) or ()]
        != [container.get("image") for container in old["spec"].get(field) or ()]
        for field in ("containers", "initContainers", "ephemeralContainers")
    )


# namespaces


def _get_security_labels(namespace: JsonObject | None) -> JsonObject:
    labels: JsonObject = {
        key: value
        for key, value in (((namespace or {}).get("metadata") or {}).get("labels") or {}).items()
        if key.startswith(_LABEL_PREFIX)
    }
    return labels


def _validate_labels(labels: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    for mode in ("enforce", "audit", "warn"):
        level, version = labels.get(_LABEL_PREFIX + mode), labels.get(f"{_LABEL_PREFIX}{mode}-version")
        if level is not None and level not in _VALID_LEVELS:
            path = f"metadata.labels[{_LABEL_PREFIX}{mode}]"
            found.append(invalid_value(path, level, f"must be one of {', '.join(_VALID_LEVELS)}"))
        if version is not None and not _is_version(version):
            path = f"metadata.labels[{_LABEL_PREFIX}{mode}-version]"
            found.append(invalid_value(path, version, 'must be "latest" or "v1.x"'))
    return found


def validate_namespace(obj: JsonObject, old: JsonObject | None, context: WriteContext) -> None:
    """422 for labels that are no level or no version, unless they were there before."""
    wrong = _validate_labels(_get_security_labels(obj))
    if wrong and wrong != _validate_labels(_get_security_labels(old)):
        raise invalid("", "Namespace", context.name, wrong)


def namespace_warnings(obj: JsonObject, old: JsonObject, context: WriteContext) -> list[str]:
    """Which pods of a namespace its new enforced level would not let in, those with one reason together."""
    labels, before = _get_security_labels(obj), _get_security_labels(old)
    level, was = (each.get(f"{_LABEL_PREFIX}enforce", "privileged") for each in (labels, before))
    version, former = (each.get(f"{_LABEL_PREFIX}enforce-version", "latest") for each in (labels, before))
    if _validate_labels(labels) or level not in LEVELS or (level, version) == (was, former):
        return []
    if version == former and was in _VALID_LEVELS and _VALID_LEVELS.index(level) <= _VALID_LEVELS.index(was):
        return []
    pods: dict[str, list[str]] = {}
    for pod in context.cluster.list(PODS, context.name):
        if reasons := list_forbidden_reasons(pod["spec"], level, version):
            pods.setdefault(", ".join(reasons), []).append(pod["metadata"]["name"])
    if not pods:
        return []
    head = f'existing pods in namespace "{context.name}" violate the new PodSecurity enforce level "{level}:{version}"'
    told = sorted(f"{min(names)}{_format_other_pods(len(names) - 1)}: {reasons}" for reasons, names in pods.items())
    return [head, *told]


def _format_other_pods(count: int) -> str:
    if not count:
        return ""
    return " (and 1 other pod)" if count == 1 else f" (and {count} other pods)"
