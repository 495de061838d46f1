"""Validate regular, init and ephemeral containers, following upstream's `validateContainers`."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_found_field,
    required,
)
from kube32_sim.apimachinery.leniency import is_lenient, omits_probe_handler
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import (
    validate_dns1123_label,
    validate_http_header_name,
    validate_port_name,
    validate_port_number,
)
from kube32_sim.apis.core.pod.validation.env import validate_env, validate_env_from
from kube32_sim.apis.core.pod.validation.mounts import validate_devices, validate_mounts
from kube32_sim.apis.core.pod.validation.resources import validate_resources
from kube32_sim.apis.core.pod.validation.security import validate_container_security
from kube32_sim.apis.validation import (
    PROTOCOLS,
    record_unique,
    validate_each,
    validate_enum,
    validate_format,
    validate_max_items,
    validate_non_negative,
    validate_optional_enum,
    validate_port,
    validate_required,
)

PULL_POLICIES = ("Always", "IfNotPresent", "Never")
MESSAGE_POLICIES = ("File", "FallbackToLogsOnError")
_NOT_FOR_INIT_MSG = "may not be set for init containers without restartPolicy=Always"
_NOT_FOR_EPHEMERAL_MSG = "cannot be set for an Ephemeral Container"
_EPHEMERAL_FORBIDDEN_FIELDS = (
    "ports resources resizePolicy restartPolicy restartPolicyRules livenessProbe readinessProbe startupProbe lifecycle"
)
"""Fields that ephemeral containers cannot set, in Go struct order, which is also the order of errors."""
_MAX_RULES = 20
_RESTART = "RestartContainer"
_NO_RESTART_OF_INIT_MSG = "must not be set to 'RestartContainer' for non-sidecar initContainers"
_MAX_EXIT_CODES = 255

PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
_PROBE_HANDLERS = ("exec", "httpGet", "tcpSocket", "grpc")
_HOOK_HANDLERS = ("exec", "httpGet", "tcpSocket", "sleep")
_PROBE_NUMERIC_FIELDS = (
    "initialDelaySeconds",
    "timeoutSeconds",
    "periodSeconds",
    "successThreshold",
    "failureThreshold",
)


@dataclass(frozen=True, slots=True)
class PodContext:
    """The pod-level settings needed to validate a container, such as volumes and resource claim names."""

    volumes: Mapping[str, JsonObject]
    claims: frozenset[str]
    grace: int | None
    restart_policy: str
    host_users: bool


def validate_containers(containers: Sequence[JsonObject], pod: PodContext, path: str) -> list[FieldError]:
    if not containers:
        return [required(path)]
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, container in enumerate(containers):
        subpath = f"{path}[{index}]"
        errors += validate_container(container, pod, subpath)
        name = container.get("name", "")
        errors += record_unique(name, seen, f"{subpath}.name")
        errors += _validate_hooks_and_probes(container, pod, subpath)
        errors += _validate_restart_policy(container, subpath)
    return errors + validate_host_port_conflicts(containers, path)


def _validate_restart_policy(container: JsonObject, path: str) -> list[FieldError]:
    """Validate a container's `restartPolicy` and `restartPolicyRules`."""
    policy = container.get("restartPolicy")
    rules = container.get("restartPolicyRules") or ()
    errors = validate_optional_enum(policy, ("Always", "Never", "OnFailure"), f"{path}.restartPolicy")
    if policy is None and rules:
        reason = "must specify restartPolicy when restart rules are used"
        errors.append(required(f"{path}.restartPolicy", reason))
    errors += validate_max_items(rules, f"{path}.restartPolicyRules", _MAX_RULES)
    return errors + validate_each(rules, _validate_restart_rule, f"{path}.restartPolicyRules")


def _validate_restart_rule(rule: JsonObject, path: str) -> list[FieldError]:
    action = rule.get("action", "")
    codes = rule.get("exitCodes")
    errors = validate_optional_enum(action, ("Restart", "RestartAllContainers"), f"{path}.action")
    if codes is None:
        return [*errors, required(f"{path}.exitCodes", "must be specified")]
    operator = codes.get("operator", "")
    values = codes.get("values") or ()
    errors += validate_optional_enum(operator, ("In", "NotIn"), f"{path}.exitCodes.operator")
    return errors + validate_max_items(values, f"{path}.exitCodes.values", _MAX_EXIT_CODES)


def validate_init_containers(
    containers: Sequence[JsonObject], regular: Iterable[JsonObject], pod: PodContext, path: str
) -> list[FieldError]:
    errors: list[FieldError] = []
    seen = {container.get("name", "") for container in regular}
    for index, container in enumerate(containers):
        subpath = f"{path}[{index}]"
        errors += validate_container(container, pod, subpath)
        errors += _validate_restart_policy(container, subpath)
        name = container.get("name", "")
        if name in seen:
            errors.append(duplicate(f"{subpath}.name", name))
        elif name:
            seen.add(name)
        errors += validate_host_port_conflicts([container], path)
        if container.get("restartPolicy") == "Always":
            errors += _validate_hooks_and_probes(container, pod, subpath)
        else:
            errors += [
                forbidden_field(f"{subpath}.{field}", _NOT_FOR_INIT_MSG)
                for field in ("lifecycle", *PROBES)
                if field in container
            ]
            errors += [
                invalid_value(f"{subpath}.resizePolicy[{number}].restartPolicy", _RESTART, _NO_RESTART_OF_INIT_MSG)
                for number, policy in enumerate(container.get("resizePolicy") or ())
                if policy.get("restartPolicy") == _RESTART
            ]
    return errors


def validate_ephemeral_containers(
    containers: Sequence[JsonObject], others: Iterable[JsonObject], pod: PodContext, path: str
) -> list[FieldError]:
    errors: list[FieldError] = []
    other_names = {container.get("name", "") for container in others}
    seen = set(other_names)
    for index, container in enumerate(containers):
        subpath = f"{path}[{index}]"
        errors += validate_container(container, pod, subpath)
        errors += validate_image_whitespace(container, subpath)
        name = container.get("name", "")
        errors += record_unique(name, seen, f"{subpath}.name")
        target = container.get("targetContainerName")
        if target and target not in other_names:
            errors.append(not_found_field(f"{subpath}.targetContainerName", target))
        errors += _validate_ephemeral_fields(container, subpath)
    return errors


def _validate_ephemeral_fields(container: JsonObject, path: str) -> list[FieldError]:
    errors = [
        forbidden_field(f"{path}.{field}", _NOT_FOR_EPHEMERAL_MSG)
        for field in _EPHEMERAL_FORBIDDEN_FIELDS.split()
        if container.get(field) or (field in container and field != "resources")
    ]
    for index, mount in enumerate(container.get("volumeMounts") or ()):
        errors += [
            forbidden_field(f"{path}.volumeMounts[{index}].{field}", _NOT_FOR_EPHEMERAL_MSG)
            for field in ("subPath", "subPathExpr")
            if mount.get(field)
        ]
    return errors


def validate_container(container: JsonObject, pod: PodContext, path: str) -> list[FieldError]:
    """Validate the fields that regular, init and ephemeral containers share."""
    errors: list[FieldError] = []
    name = container.get("name")
    if not name:
        errors.append(required(f"{path}.name"))
    elif reasons := validate_dns1123_label(name):
        errors += [invalid_value(f"{path}.name", name, reason) for reason in reasons]
    if not container.get("image"):
        errors.append(required(f"{path}.image"))
    if container.get("terminationMessagePolicy") not in MESSAGE_POLICIES:
        policy = container.get("terminationMessagePolicy")
        errors += validate_enum(policy, MESSAGE_POLICIES, f"{path}.terminationMessagePolicy")
    if ports := container.get("ports"):
        errors += validate_ports(ports, f"{path}.ports")
    if variables := container.get("env"):
        errors += validate_env(variables, f"{path}.env")
    if sources := container.get("envFrom"):
        errors += validate_env_from(sources, f"{path}.envFrom")
    if mounts := container.get("volumeMounts"):
        errors += validate_mounts(mounts, container, pod.volumes, f"{path}.volumeMounts")
    if devices := container.get("volumeDevices"):
        errors += validate_devices(devices, container, pod.volumes, f"{path}.volumeDevices")
    if container.get("imagePullPolicy") not in PULL_POLICIES:
        errors += validate_enum(container.get("imagePullPolicy"), PULL_POLICIES, f"{path}.imagePullPolicy")
    if resources := container.get("resources"):
        errors += validate_resources(resources, pod.claims, f"{path}.resources")
    if policies := container.get("resizePolicy"):
        errors += _validate_resize_policy(policies, pod.restart_policy, f"{path}.resizePolicy")
    if security := container.get("securityContext"):
        errors += validate_container_security(security, pod.host_users, f"{path}.securityContext")
    return errors


def validate_image_whitespace(container: JsonObject, path: str) -> list[FieldError]:
    """Reject an image name with leading or trailing whitespace."""
    image = container.get("image", "")
    if image == image.strip():
        return []
    return [invalid_value(f"{path}.image", image, "must not have leading or trailing whitespace")]


def _validate_hooks_and_probes(container: JsonObject, pod: PodContext, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if lifecycle := container.get("lifecycle"):
        errors += validate_lifecycle(lifecycle, pod.grace, f"{path}.lifecycle")
    for kind in PROBES:
        if kind in container:
            skip_handler = is_lenient() and omits_probe_handler(container, kind)
            errors += validate_probe(kind, container[kind], f"{path}.{kind}", skip_handler=skip_handler)
    return errors


def validate_ports(ports: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    names: set[str] = set()
    for index, port in enumerate(ports):
        subpath = f"{path}[{index}]"
        if name := port.get("name"):
            if reasons := validate_port_name(name):
                errors += [invalid_value(f"{subpath}.name", name, reason) for reason in reasons]
            elif name in names:
                errors.append(duplicate(f"{subpath}.name", name))
            names.add(name)
        number = port.get("containerPort", 0)
        errors += validate_required(number, validate_port_number, f"{subpath}.containerPort")
        if host := port.get("hostPort"):
            errors += validate_format(host, validate_port_number, f"{subpath}.hostPort")
        if port.get("protocol") not in PROTOCOLS:
            errors += validate_enum(port.get("protocol"), PROTOCOLS, f"{subpath}.protocol")
    return errors


def validate_host_port_conflicts(containers: Iterable[JsonObject], path: str) -> list[FieldError]:
    """Reject host ports that are used more than once with the same protocol and host IP."""
    errors: list[FieldError] = []
    taken: set[str] = set()
    for index, container in enumerate(containers):
        for number, port in enumerate(container.get("ports") or ()):
            if not port.get("hostPort"):
                continue
            key = f"{port.get('protocol', '')}/{port.get('hostIP', '')}/{port['hostPort']}"
            errors += record_unique(key, taken, f"{path}[{index}].ports[{number}].hostPort")
    return errors


def _validate_resize_policy(policies: Sequence[JsonObject], restart_policy: str, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, policy in enumerate(policies):
        resource = policy.get("resourceName", "")
        restart = policy.get("restartPolicy", "")
        errors += record_unique(resource, seen, f"{path}[{index}]")
        errors += validate_enum(resource, ("cpu", "memory"), path)
        errors += validate_enum(restart, ("NotRequired", _RESTART), path)
        if restart_policy == "Never" and restart != "NotRequired":
            errors.append(invalid_value(path, restart, "must be 'NotRequired' when pod `restartPolicy` is 'Never'"))
    return errors


def validate_probe(kind: str, probe: JsonObject, path: str, *, skip_handler: bool = False) -> list[FieldError]:
    """Validate a probe. `kind` is one of `PROBES`."""
    errors = [] if skip_handler else _validate_handler(probe, _PROBE_HANDLERS, None, path)
    errors += validate_non_negative(probe, path, *_PROBE_NUMERIC_FIELDS)
    grace = probe.get("terminationGracePeriodSeconds")
    if grace is not None and grace <= 0:
        errors.append(invalid_value(f"{path}.terminationGracePeriodSeconds", grace, "must be greater than 0"))
    if kind == "readinessProbe":
        if grace is not None:
            reason = "must not be set for readinessProbes"
            errors.append(invalid_value(f"{path}.terminationGracePeriodSeconds", grace, reason))
    elif probe.get("successThreshold", 0) != 1:
        errors.append(invalid_value(f"{path}.successThreshold", probe.get("successThreshold", 0), "must be 1"))
    return errors


def validate_lifecycle(lifecycle: JsonObject, grace: int | None, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for hook in ("postStart", "preStop"):
        if hook in lifecycle:
            errors += _validate_handler(lifecycle[hook], _HOOK_HANDLERS, grace, f"{path}.{hook}")
    return errors


def _validate_handler(parent: JsonObject, kinds: tuple[str, ...], grace: int | None, path: str) -> list[FieldError]:
    handlers = [kind for kind in kinds if kind in parent]
    if not handlers:
        return [required(path, "must specify a handler type")]
    errors = _validate_action(handlers[0], parent[handlers[0]], grace, f"{path}.{handlers[0]}")
    reason = "may not specify more than 1 handler type"
    return errors + [forbidden_field(f"{path}.{kind}", reason) for kind in handlers[1:]]


def _validate_action(kind: str, action: JsonObject, grace: int | None, path: str) -> list[FieldError]:
    if kind == "exec":
        return [] if action.get("command") else [required(f"{path}.command")]
    if kind == "httpGet":
        return _validate_http_get(action, path)
    if kind == "sleep":
        seconds = action.get("seconds", 0)
        if grace is None or 0 <= seconds <= grace:
            return []
        reason = f"must be non-negative and less than terminationGracePeriodSeconds ({grace})"
        return [invalid_value(path, seconds, reason)]
    return validate_port(action.get("port", 0), f"{path}.port")


def _validate_http_get(action: JsonObject, path: str) -> list[FieldError]:
    errors = validate_port(action.get("port", 0), f"{path}.port")
    errors += validate_optional_enum(action.get("scheme", ""), ("HTTP", "HTTPS"), f"{path}.scheme")
    for header in action.get("httpHeaders") or ():
        name = header.get("name", "")
        errors += validate_format(name, validate_http_header_name, f"{path}.httpHeaders")
    return errors
