"""Validate Services, including their cluster IPs and IP families, with the rules and messages of Kubernetes."""

from collections.abc import Mapping
from typing import Any

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import IMMUTABLE_MSG, validate_labels
from kube32_sim.apis.ip_validation import is_ipv6, parse_ip, validate_cidr, validate_ip, validate_non_special_ip
from kube32_sim.apis.validation import (
    PROTOCOLS,
    record_unique,
    validate_enum,
    validate_format,
    validate_optional,
    validate_optional_enum,
    validate_pointer_enum,
    validate_port,
    validate_required,
)

CLUSTER_IP_NONE = "None"
FAMILIES = ("IPv4", "IPv6")
POLICIES = ("PreferDualStack", "RequireDualStack", "SingleStack")
_IPS_PATH = "spec.clusterIPs"
_FAMILIES_PATH = "spec.ipFamilies"
_IMMUTABLE_MSG = "may not change once set"


def is_headless(spec: JsonObject) -> bool:
    addresses = spec.get("clusterIPs") or [spec.get("clusterIP", "")]
    return len(addresses) == 1 and addresses[0] == CLUSTER_IP_NONE


def validate_cluster_ips(spec: JsonObject) -> list[FieldError]:
    """Validate cluster IPs and IP families, like upstream's `ValidateServiceClusterIPsRelatedFields`."""
    if spec.get("type") == "ExternalName":
        return []
    addresses = spec.get("clusterIPs") or []
    families = spec.get("ipFamilies") or []
    errors = _validate_primary_ip(spec.get("clusterIP", ""), addresses)
    for index, family in enumerate(families):
        errors += validate_optional_enum(family, FAMILIES, f"{_FAMILIES_PATH}[{index}]")
        if family in families[:index]:
            errors.append(duplicate(f"{_FAMILIES_PATH}[{index}]", family))
    errors += validate_optional_enum(spec.get("ipFamilyPolicy"), POLICIES, "spec.ipFamilyPolicy")
    ip_errors = _validate_ips(addresses)
    errors += ip_errors
    if len(addresses) > 2:
        errors.append(invalid_value(_IPS_PATH, addresses, "may only hold up to 2 values"))
    return errors if ip_errors else errors + _validate_families_match(addresses, families)


def _validate_primary_ip(primary: str, addresses: list[str]) -> list[FieldError]:
    if not primary:
        reason = "must be empty when `clusterIP` is not specified"
        return [invalid_value(_IPS_PATH, addresses, reason)] if addresses else []
    if not addresses:
        return [required(_IPS_PATH)]
    return (
        [] if addresses[0] == primary else [invalid_value(_IPS_PATH, addresses, "first value must match `clusterIP`")]
    )


def _validate_ips(addresses: list[str]) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, text in enumerate(addresses):
        if index == 0 and text == CLUSTER_IP_NONE:
            if len(addresses) > 1:
                errors.append(invalid_value(_IPS_PATH, addresses, "'None' must be the first and only value"))
        else:
            errors += validate_ip(text, f"{_IPS_PATH}[{index}]")
    return errors


def _validate_families_match(addresses: list[str], families: list[str]) -> list[FieldError]:
    errors: list[FieldError] = []
    if len(addresses) > 1 and len(set(map(is_ipv6, addresses))) < 2:
        errors.append(invalid_value(_IPS_PATH, addresses, "may specify no more than one IP for each IP family"))
    if addresses == [CLUSTER_IP_NONE]:
        return errors
    for index, (address, family) in enumerate(zip(addresses, families, strict=False)):
        if family in FAMILIES and (family == "IPv6") != is_ipv6(address):
            reason = f"expected an {family} value as indicated by `ipFamilies[{index}]`"
            errors.append(invalid_value(f"{_IPS_PATH}[{index}]", address, reason))
    return errors


def validate_cluster_ips_update(spec: JsonObject, old_spec: JsonObject) -> list[FieldError]:
    """Reject changes to a Service's existing cluster IPs and IP families.

    A secondary IP or family may be added, or removed with `ipFamilyPolicy: SingleStack`. Services that stay headless,
    or that are or were of type ExternalName, are exempt.
    """
    if "ExternalName" in (spec.get("type"), old_spec.get("type")):
        return []
    headless = is_headless(spec)
    was_headless = is_headless(old_spec)
    if headless and was_headless:
        return []
    errors = _validate_ips_update(spec, old_spec)
    return errors if headless != was_headless else errors + _validate_families_update(spec, old_spec)


def _validate_ips_update(spec: JsonObject, old_spec: JsonObject) -> list[FieldError]:
    new = spec.get("clusterIPs") or []
    old = old_spec.get("clusterIPs") or []
    path = _IPS_PATH
    if len(new) == len(old):
        pairs = enumerate(zip(new, old, strict=True))
        return [
            invalid_value(f"{path}[{index}]", new, _IMMUTABLE_MSG)
            for index, (current, prior) in pairs
            if current != prior
        ]
    errors: list[FieldError] = []
    if not new:
        errors.append(invalid_value(f"{path}[0]", None, "primary clusterIP can not be unset"))
    elif old and new[0] != old[0]:
        errors.append(invalid_value(f"{path}[0]", new, _IMMUTABLE_MSG))
    return errors + _validate_single_stack_downgrade(spec, new, old, "clusterIP")


def _validate_families_update(spec: JsonObject, old_spec: JsonObject) -> list[FieldError]:
    new = spec.get("ipFamilies") or []
    old = old_spec.get("ipFamilies") or []
    path = f"{_FAMILIES_PATH}[0]"
    if len(new) == len(old):
        return [
            invalid_value(path, new, _IMMUTABLE_MSG)
            for current, prior in zip(new, old, strict=True)
            if current != prior
        ]
    errors: list[FieldError] = []
    if len(new) < len(old) and not spec.get("clusterIPs"):
        errors.append(invalid_value(path, new or None, "primary ipFamily can not be unset"))
    if new and old and new[0] != old[0]:
        errors.append(invalid_value(path, spec.get("clusterIPs"), _IMMUTABLE_MSG))
    return errors + _validate_single_stack_downgrade(spec, new, old, "ipFamily")


def _validate_single_stack_downgrade(
    spec: JsonObject, new: list[str], old: list[str], field_name: str
) -> list[FieldError]:
    """Require `ipFamilyPolicy: SingleStack` when the secondary cluster IP or family is removed."""
    policy = spec.get("ipFamilyPolicy")
    if len(new) != 1 or len(old) < 2 or policy == "SingleStack":
        return []
    reason = f"must be set to 'SingleStack' when releasing the secondary {field_name}"
    return [invalid_value("spec.ipFamilyPolicy", policy, reason)]


TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
_DISTRIBUTIONS = ("PreferClose", "PreferSameZone", "PreferSameNode")
_TRAFFIC_POLICIES = ("Cluster", "Local")
_MAX_AFFINITY_SECONDS = 86400
_ONLY_LOAD_BALANCER_MSG = "may only be used when `type` is 'LoadBalancer'"
_SOURCE_RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"


def is_externally_accessible(spec: JsonObject) -> bool:
    kind = spec.get("type")
    return kind in ("LoadBalancer", "NodePort") or (kind == "ClusterIP" and bool(spec.get("externalIPs")))


def needs_health_check(spec: JsonObject) -> bool:
    return spec.get("type") == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"


def validate_service(service: JsonObject) -> list[FieldError]:
    """Validate a Service. Cluster IP errors hide all others, because upstream allocates IPs first."""
    spec = service["spec"]
    ports = spec.get("ports") or []
    kind = spec.get("type", "")
    if errors := validate_cluster_ips(spec):
        return errors
    errors += _validate_topology_annotations(service["metadata"].get("annotations") or {})
    if not ports and not is_headless(spec) and kind != "ExternalName":
        errors.append(required("spec.ports"))
    errors += _validate_type_fields(spec, kind)
    seen: set[str] = set()
    for index, port in enumerate(ports):
        errors += _validate_port(port, len(ports) > 1, seen, f"spec.ports[{index}]")
    if spec.get("selector"):
        errors += validate_labels(spec["selector"], "spec.selector")
    errors += _validate_session_affinity(spec)
    for index, address in enumerate(spec.get("externalIPs") or ()):
        path = f"spec.externalIPs[{index}]"
        errors += validate_ip(address, path) or validate_non_special_ip(address, path)
    errors += validate_enum(spec.get("type"), TYPES, "spec.type")
    errors += _validate_port_numbers(ports, kind)
    errors += _validate_load_balancer(service, spec, kind)
    return errors + _validate_traffic_policies(spec, kind)


TOPOLOGY_HINTS = "service.kubernetes.io/topology-aware-hints"
TOPOLOGY_MODE = "service.kubernetes.io/topology-mode"


def _validate_topology_annotations(annotations: Mapping[str, str]) -> list[FieldError]:
    hints = annotations.get(TOPOLOGY_HINTS)
    if hints is None or annotations.get(TOPOLOGY_MODE, hints) == hints:
        return []
    reason = f"must match annotations[{TOPOLOGY_HINTS}] when both are specified"
    return [invalid_value(f"metadata.annotations[{TOPOLOGY_MODE}]", annotations[TOPOLOGY_MODE], reason)]


def _validate_type_fields(spec: JsonObject, kind: str) -> list[FieldError]:
    if kind == "ExternalName":
        return _validate_external_name(spec)
    if kind in ("LoadBalancer", "NodePort") and is_headless(spec):
        return [invalid_value("spec.clusterIPs[0]", CLUSTER_IP_NONE, f"may not be set to 'None' for {kind} services")]
    return []


def _validate_external_name(spec: JsonObject) -> list[FieldError]:
    reason = "may not be set for ExternalName services"
    errors = [
        forbidden_field(f"spec.{field}", reason)
        for field in ("clusterIPs", "ipFamilies", "ipFamilyPolicy")
        if spec.get(field) is not None
    ]
    name = spec.get("externalName", "").removesuffix(".")
    return errors + validate_required(name, names.validate_dns1123_subdomain, "spec.externalName")


def _validate_port(port: JsonObject, require_name: bool, seen: set[str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    name = port.get("name", "")
    number = port.get("port", 0)
    target = port.get("targetPort", 0)
    if name:
        errors += validate_format(name, names.validate_dns1123_label, f"{path}.name")
        errors += record_unique(name, seen, f"{path}.name")
    elif require_name:
        errors.append(required(f"{path}.name"))
    errors += validate_format(number, names.validate_port_number, f"{path}.port")
    errors += validate_enum(port.get("protocol"), PROTOCOLS, f"{path}.protocol")
    errors += validate_port(target, f"{path}.targetPort")
    return errors + validate_optional(port.get("appProtocol"), names.validate_qualified_name, f"{path}.appProtocol")


def _validate_session_affinity(spec: JsonObject) -> list[FieldError]:
    errors = validate_enum(spec.get("sessionAffinity"), ("ClientIP", "None"), "spec.sessionAffinity")
    if spec.get("sessionAffinity") == "ClientIP":
        seconds = spec["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"]
        if not 0 < seconds <= _MAX_AFFINITY_SECONDS:
            reason = f"must be greater than 0 and less than {_MAX_AFFINITY_SECONDS}"
            errors.append(invalid_value("spec.sessionAffinityConfig.clientIP.timeoutSeconds", seconds, reason))
    return errors


def _validate_port_numbers(ports: list[JsonObject], kind: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if kind == "ClusterIP":
        reason = "may not be used when `type` is 'ClusterIP'"
        errors += [
            forbidden_field(f"spec.ports[{i}].nodePort", reason) for i, p in enumerate(ports) if p.get("nodePort")
        ]
    node_ports: set[tuple[Any, Any]] = set()
    for index, port in enumerate(ports):
        number = port.get("nodePort")
        if number and (port.get("protocol"), number) in node_ports:
            errors.append(duplicate(f"spec.ports[{index}].nodePort", number))
        node_ports.add((port.get("protocol"), number))
    seen: set[tuple[Any, Any]] = set()
    for index, port in enumerate(ports):
        key = (port.get("protocol", ""), port.get("port", 0))
        if key in seen:
            errors.append(duplicate(f"spec.ports[{index}]", _format_port_key(*key)))
        seen.add(key)
    return errors


def _format_port_key(protocol: str, port: int) -> JsonObject:
    return {"Name": "", "Protocol": protocol, "AppProtocol": None, "Port": port, "TargetPort": 0, "NodePort": 0}


def _validate_load_balancer(service: JsonObject, spec: JsonObject, kind: str) -> list[FieldError]:
    errors = _validate_source_ranges(
        service["metadata"].get("annotations") or {}, spec.get("loadBalancerSourceRanges"), kind
    )
    if spec.get("allocateLoadBalancerNodePorts") is not None and kind != "LoadBalancer":
        errors.append(forbidden_field("spec.allocateLoadBalancerNodePorts", _ONLY_LOAD_BALANCER_MSG))
    return errors + _validate_load_balancer_class(spec)


def _validate_load_balancer_class(spec: JsonObject) -> list[FieldError]:
    balancer = spec.get("loadBalancerClass")
    path = "spec.loadBalancerClass"
    if balancer is None:
        return []
    if spec.get("type") != "LoadBalancer":
        return [forbidden_field(path, _ONLY_LOAD_BALANCER_MSG)]
    return validate_format(balancer, names.validate_qualified_name, path)


def _validate_source_ranges(annotations: Mapping[str, str], ranges: list[str] | None, kind: str) -> list[FieldError]:
    """Validate `loadBalancerSourceRanges`, or the legacy annotation if the field is empty."""
    if not ranges and _SOURCE_RANGES not in annotations:
        return []
    path = "spec.LoadBalancerSourceRanges" if ranges else f"metadata.annotations[{_SOURCE_RANGES}]"
    errors = [] if kind == "LoadBalancer" else [forbidden_field(path, _ONLY_LOAD_BALANCER_MSG)]
    if ranges:
        for index, text in enumerate(ranges):
            errors += validate_cidr(text.strip(), f"{path}[{index}]")
    elif annotations[_SOURCE_RANGES].strip():
        for text in annotations[_SOURCE_RANGES].split(","):
            errors += validate_cidr(text.strip(), path)
    return errors


def _validate_traffic_policies(spec: JsonObject, kind: str) -> list[FieldError]:
    errors: list[FieldError] = []
    external = spec.get("externalTrafficPolicy", "")
    if is_externally_accessible(spec):
        errors += validate_enum(spec.get("externalTrafficPolicy"), _TRAFFIC_POLICIES, "spec.externalTrafficPolicy")
    elif external:
        reason = "may only be set for externally-accessible services"
        errors.append(invalid_value("spec.externalTrafficPolicy", external, reason))
    health = spec.get("healthCheckNodePort", 0)
    path = "spec.healthCheckNodePort"
    if health and needs_health_check(spec):
        errors += validate_format(health, names.validate_port_number, path)
    elif health:
        reason = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        errors.append(invalid_value(path, health, reason))
    if kind in ("ClusterIP", "LoadBalancer", "NodePort") or "internalTrafficPolicy" in spec:
        errors += validate_pointer_enum(
            spec.get("internalTrafficPolicy"), _TRAFFIC_POLICIES, "spec.internalTrafficPolicy"
        )
    errors += validate_optional_enum(spec.get("trafficDistribution"), _DISTRIBUTIONS, "spec.trafficDistribution")
    return errors


def validate_service_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate changes to a Service. Invalid cluster IPs are left for `validate_service` to report."""
    spec = new["spec"]
    old_spec = old["spec"]
    if validate_cluster_ips(spec):
        return []
    errors = validate_cluster_ips_update(spec, old_spec)
    balancer = spec.get("loadBalancerClass")
    if old_spec.get("type") == spec.get("type") == "LoadBalancer" and balancer != old_spec.get("loadBalancerClass"):
        errors.append(invalid_value("spec.loadBalancerClass", balancer, "may not change once set"))
    errors += _validate_load_balancer_class(spec)
    checked = needs_health_check(spec) and needs_health_check(old_spec)
    if checked and spec.get("healthCheckNodePort", 0) != old_spec.get("healthCheckNodePort", 0):
        errors.append(forbidden_field("spec.healthCheckNodePort", IMMUTABLE_MSG))
    return errors


_IP_MODES = ("Proxy", "VIP")


def validate_service_status(service: JsonObject) -> list[FieldError]:
    """Validate `status.loadBalancer` of a Service."""
    errors: list[FieldError] = []
    status = (service.get("status") or {}).get("loadBalancer") or {}
    if status.get("ingress") and service["spec"].get("type") != "LoadBalancer":
        return [forbidden_field("status.loadBalancer.ingress", "may only be used when `spec.type` is 'LoadBalancer'")]
    for index, entry in enumerate(status.get("ingress") or ()):
        path = f"status.loadBalancer.ingress[{index}]"
        ip = entry.get("ip", "")
        mode = entry.get("ipMode")
        if ip:
            errors += validate_ip(ip, f"{path}.ip")
        if mode is None:
            errors += [required(f"{path}.ipMode", "must be specified when `ip` is set")] if ip else []
        elif not ip:
            errors.append(forbidden_field(f"{path}.ipMode", "may not be specified when `ip` is not set"))
        elif mode not in _IP_MODES:
            errors.append(not_supported(f"{path}.ipMode", mode, _IP_MODES))
        errors += validate_load_balancer_host(entry.get("hostname", ""), f"{path}.hostname")
    return errors


def validate_load_balancer_host(host: str, path: str) -> list[FieldError]:
    if not host:
        return []
    errors = validate_format(host, names.validate_dns1123_subdomain, path)
    if parse_ip(host) is not None:
        errors.append(invalid_value(path, host, "must be a DNS name, not an IP address"))
    return errors
