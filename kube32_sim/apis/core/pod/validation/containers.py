"""Validation of the containers of a pod or template: ordinary, init and ephemeral ones.

Order and wording follow upstream's `validateContainers` and its relatives.  What a container mounts is checked in
`mounts`, what it asks for in `resources`, its security context in `security`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_found_field,
    not_supported,
    required,
    too_many,
)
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
from kube32_sim.apis.validation import PROTOCOLS

PULL_POLICIES = ("Always", "IfNotPresent", "Never")
MESSAGE_POLICIES = ("File", "FallbackToLogsOnError")
_NOT_FOR_INIT_MSG = "may not be set for init containers without restartPolicy=Always"
_NOT_FOR_EPHEMERAL_MSG = "cannot be set for an Ephemeral Container"
_EPHEMERAL_FORBIDDEN_FIELDS = (
    "ports resources resizePolicy restartPolicy restartPolicyRules livenessProbe readinessProbe startupProbe lifecycle"
)
"""Fields that an ephemeral container cannot have, in the order of Go's structure."""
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
    """What of the pod its containers are checked against.

    volumes: volume by name.  claims: names of its resource claims.  grace: its termination grace period.
    """

    volumes: Mapping[str, JsonObject]
    claims: frozenset[str]
    grace: int | None
    restart_policy: str
    host_users: bool


def validate_enum(value: str | None, supported: Sequence[str], path: str) -> list[FieldError]:
    """Failures of a field that must be one of some words."""
    if value in supported:
        return []
    return [not_supported(path, value, supported)] if value else [required(path)]


def validate_containers(containers: Sequence[JsonObject], scope: PodContext, path: str) -> list[FieldError]:
    if not containers:
        return [required(path)]
    found: list[FieldError] = []
    seen: set[str] = set()
    for index, container in enumerate(containers):
        at = f"{path}[{index}]"
        found += validate_container(container, scope, at)
        name = container.get("name", "")
        if name in seen:
            found.append(duplicate(f"{at}.name", name))
        seen.add(name)
        found += _validate_hooks(container, scope, at)
        found += _validate_restart_policy(container, at)
    return found + validate_host_port_conflicts(containers, path)


def _validate_restart_policy(container: JsonObject, path: str) -> list[FieldError]:
    """A container's own restartPolicy, with rules that say when it applies."""
    policy, rules = container.get("restartPolicy"), container.get("restartPolicyRules") or ()
    found: list[FieldError] = []
    if policy is None:
        if rules:
            reason = "must specify restartPolicy when restart rules are used"
            found.append(required(f"{path}.restartPolicy", reason))
    elif policy not in ("Always", "Never", "OnFailure"):
        found.append(not_supported(f"{path}.restartPolicy", policy, ("Always", "Never", "OnFailure")))
    if len(rules) > _MAX_RULES:
        found.append(too_many(f"{path}.restartPolicyRules", len(rules), _MAX_RULES))
    for index, rule in enumerate(rules):
        found += _validate_restart_rule(rule, f"{path}.restartPolicyRules[{index}]")
    return found


def _validate_restart_rule(rule: JsonObject, path: str) -> list[FieldError]:
    action, codes = rule.get("action", ""), rule.get("exitCodes")
    found: list[FieldError] = []
    if action not in ("Restart", "RestartAllContainers"):
        found.append(not_supported(f"{path}.action", action, ("Restart", "RestartAllContainers")))
    if codes is None:
        return [*found, required(f"{path}.exitCodes", "must be specified")]
    operator, values = codes.get("operator", ""), codes.get("values") or ()
    if operator not in ("In", "NotIn"):
        found.append(not_supported(f"{path}.exitCodes.operator", operator, ("In", "NotIn")))
    if len(values) > _MAX_EXIT_CODES:
        found.append(too_many(f"{path}.exitCodes.values", len(values), _MAX_EXIT_CODES))
    return found


def validate_init_containers(
    containers: Sequence[JsonObject], ordinary: Iterable[JsonObject], scope: PodContext, path: str
) -> list[FieldError]:
    found: list[FieldError] = []
    seen = {container.get("name", "") for container in ordinary}
    for index, container in enumerate(containers):
        at = f"{path}[{index}]"
        found += validate_container(container, scope, at)
        found += _validate_restart_policy(container, at)
        name = container.get("name", "")
        if name in seen:
            found.append(duplicate(f"{at}.name", name))
        elif name:
            seen.add(name)
        found += validate_host_port_conflicts([container], path)
        if container.get("restartPolicy") == "Always":
            found += _validate_hooks(container, scope, at)
        else:
            found += [
                forbidden_field(f"{at}.{field}", _NOT_FOR_INIT_MSG)
                for field in ("lifecycle", *PROBES)
                if field in container
            ]
            found += [
                invalid_value(f"{at}.resizePolicy[{number}].restartPolicy", _RESTART, _NO_RESTART_OF_INIT_MSG)
                for number, policy in enumerate(container.get("resizePolicy") or ())
                if policy.get("restartPolicy") == _RESTART
            ]
    return found


def validate_ephemeral_containers(
    containers: Sequence[JsonObject], others: Iterable[JsonObject], scope: PodContext, path: str
) -> list[FieldError]:
    found: list[FieldError] = []
    other_names = {container.get("name", "") for container in others}
    seen = set(other_names)
    for index, container in enumerate(containers):
        at = f"{path}[{index}]"
        found += validate_container(container, scope, at)
        found += validate_image_text(container, at)
        name = container.get("name", "")
        if name in seen:
            found.append(duplicate(f"{at}.name", name))
        seen.add(name)
        target = container.get("targetContainerName")
        if target and target not in other_names:
            found.append(not_found_field(f"{at}.targetContainerName", target))
        found += _validate_ephemeral_fields(container, at)
    return found


def _validate_ephemeral_fields(container: JsonObject, path: str) -> list[FieldError]:
    found = [
        forbidden_field(f"{path}.{field}", _NOT_FOR_EPHEMERAL_MSG)
        for field in _EPHEMERAL_FORBIDDEN_FIELDS.split()
        if container.get(field) or (field in container and field != "resources")
    ]
    for index, mount in enumerate(container.get("volumeMounts") or ()):
        found += [
            forbidden_field(f"{path}.volumeMounts[{index}].{field}", _NOT_FOR_EPHEMERAL_MSG)
            for field in ("subPath", "subPathExpr")
            if mount.get(field)
        ]
    return found


def validate_container(container: JsonObject, scope: PodContext, path: str) -> list[FieldError]:
    """What holds for every container, whatever list it is in."""
    found: list[FieldError] = []
    name = container.get("name")
    if not name:
        found.append(required(f"{path}.name"))
    elif reasons := validate_dns1123_label(name):
        found += [invalid_value(f"{path}.name", name, reason) for reason in reasons]
    if not container.get("image"):
        found.append(required(f"{path}.image"))
    if container.get("terminationMessagePolicy") not in MESSAGE_POLICIES:
        policy = container.get("terminationMessagePolicy")
        found += validate_enum(policy, MESSAGE_POLICIES, f"{path}.terminationMessagePolicy")
    if ports := container.get("ports"):
        found += validate_ports(ports, f"{path}.ports")
    if variables := container.get("env"):
        found += validate_env(variables, f"{path}.env")
    if sources := container.get("envFrom"):
        found += validate_env_from(sources, f"{path}.envFrom")
    if mounts := container.get("volumeMounts"):
        found += validate_mounts(mounts, container, scope.volumes, f"{path}.volumeMounts")
    if devices := container.get("volumeDevices"):
        found += validate_devices(devices, container, scope.volumes, f"{path}.volumeDevices")
    if container.get("imagePullPolicy") not in PULL_POLICIES:
        found += validate_enum(container.get("imagePullPolicy"), PULL_POLICIES, f"{path}.imagePullPolicy")
    if resources := container.get("resources"):
        found += validate_resources(resources, scope.claims, f"{path}.resources")
    if policies := container.get("resizePolicy"):
        found += _validate_resize_policy(policies, scope.restart_policy, f"{path}.resizePolicy")
    if security := container.get("securityContext"):
        found += validate_container_security(security, scope.host_users, f"{path}.securityContext")
    return found


def validate_image_text(container: JsonObject, path: str) -> list[FieldError]:
    """Only pods, not templates, are refused an image with blanks around it."""
    image = container.get("image", "")
    if image == image.strip():
        return []
    return [invalid_value(f"{path}.image", image, "must not have leading or trailing whitespace")]


def _validate_hooks(container: JsonObject, scope: PodContext, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    if lifecycle := container.get("lifecycle"):
        found += validate_lifecycle(lifecycle, scope.grace, f"{path}.lifecycle")
    for kind in PROBES:
        if kind in container:
            found += validate_probe(kind, container[kind], f"{path}.{kind}")
    return found


def validate_ports(ports: Sequence[JsonObject], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    names: set[str] = set()
    for index, port in enumerate(ports):
        at = f"{path}[{index}]"
        if name := port.get("name"):
            if reasons := validate_port_name(name):
                found += [invalid_value(f"{at}.name", name, reason) for reason in reasons]
            elif name in names:
                found.append(duplicate(f"{at}.name", name))
            names.add(name)
        number = port.get("containerPort", 0)
        if number == 0:
            found.append(required(f"{at}.containerPort"))
        else:
            found += [invalid_value(f"{at}.containerPort", number, reason) for reason in validate_port_number(number)]
        if host := port.get("hostPort"):
            found += [invalid_value(f"{at}.hostPort", host, reason) for reason in validate_port_number(host)]
        if port.get("protocol") not in PROTOCOLS:
            found += validate_enum(port.get("protocol"), PROTOCOLS, f"{at}.protocol")
    return found


def validate_host_port_conflicts(containers: Iterable[JsonObject], path: str) -> list[FieldError]:
    """A port of the host can be taken once by a protocol and address."""
    found: list[FieldError] = []
    taken: set[str] = set()
    for index, container in enumerate(containers):
        for number, port in enumerate(container.get("ports") or ()):
            if not port.get("hostPort"):
                continue
            key = f"{port.get('protocol', '')}/{port.get('hostIP', '')}/{port['hostPort']}"
            if key in taken:
                found.append(duplicate(f"{path}[{index}].ports[{number}].hostPort", key))
            taken.add(key)
    return found


def _validate_resize_policy(policies: Sequence[JsonObject], restart_policy: str, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    seen: set[str] = set()
    for index, policy in enumerate(policies):
        resource, restart = policy.get("resourceName", ""), policy.get("restartPolicy", "")
        if resource in seen:
            found.append(duplicate(f"{path}[{index}]", resource))
        seen.add(resource)
        found += validate_enum(resource, ("cpu", "memory"), path)
        found += validate_enum(restart, ("NotRequired", _RESTART), path)
        if restart_policy == "Never" and restart != "NotRequired":
            found.append(invalid_value(path, restart, "must be 'NotRequired' when pod `restartPolicy` is 'Never'"))
    return found


def validate_probe(kind: str, probe: JsonObject, path: str) -> list[FieldError]:
    """kind: one of PROBES."""
    found = _validate_handler(probe, _PROBE_HANDLERS, None, path)
    for field in _PROBE_NUMERIC_FIELDS:
        if probe.get(field, 0) < 0:
            found.append(invalid_value(f"{path}.{field}", probe[field], NON_NEGATIVE_MSG))
    grace = probe.get("terminationGracePeriodSeconds")
    if grace is not None and grace <= 0:
        found.append(invalid_value(f"{path}.terminationGracePeriodSeconds", grace, "must be greater than 0"))
    if kind == "readinessProbe":
        if grace is not None:
            reason = "must not be set for readinessProbes"
            found.append(invalid_value(f"{path}.terminationGracePeriodSeconds", grace, reason))
    elif probe.get("successThreshold", 0) != 1:
        found.append(invalid_value(f"{path}.successThreshold", probe.get("successThreshold", 0), "must be 1"))
    return found


def validate_lifecycle(lifecycle: JsonObject, grace: int | None, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for hook in ("postStart", "preStop"):
        if hook in lifecycle:
            found += _validate_handler(lifecycle[hook], _HOOK_HANDLERS, grace, f"{path}.{hook}")
    return found


def _validate_handler(owner: JsonObject, kinds: tuple[str, ...], grace: int | None, path: str) -> list[FieldError]:
    given = [kind for kind in kinds if kind in owner]
    if not given:
        return [required(path, "must specify a handler type")]
    found = _validate_action(given[0], owner[given[0]], grace, f"{path}.{given[0]}")
    reason = "may not specify more than 1 handler type"
    return found + [forbidden_field(f"{path}.{kind}", reason) for kind in given[1:]]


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
    found: list[FieldError] = []
    if not action.get("path"):
        found.append(required(f"{path}.path"))
    found += validate_port(action.get("port", 0), f"{path}.port")
    if action.get("scheme") not in ("HTTP", "HTTPS"):
        found.append(not_supported(f"{path}.scheme", action.get("scheme", ""), ("HTTP", "HTTPS")))
    for header in action.get("httpHeaders") or ():
        name = header.get("name", "")
        found += [invalid_value(f"{path}.httpHeaders", name, reason) for reason in validate_http_header_name(name)]
    return found


def validate_port(port: int | str, path: str) -> list[FieldError]:
    """A port by number or by name."""
    reasons = validate_port_name(port) if isinstance(port, str) else validate_port_number(port)
    return [invalid_value(path, port, reason) for reason in reasons]
