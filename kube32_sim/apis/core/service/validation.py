"""Validate Services, including their cluster IPs and IP families, with the rules and messages of Kubernetes."""

from __future__ import annotations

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
from kube32_sim.apis.validation import PROTOCOLS, validate_one_of

# Validation of what a Service says about its addresses: `clusterIP`, `clusterIPs`, `ipFamilies`, `ipFamilyPolicy`.
# Rules, order and words are upstream's `ValidateServiceClusterIPsRelatedFields`, and those of its
# `ValidateServiceUpdate` about them. A client may give the singular field, the plural one, or both; then they have to
# agree.

CLUSTER_IP_NONE = "None"
FAMILIES = ("IPv4", "IPv6")
POLICIES = ("PreferDualStack", "RequireDualStack", "SingleStack")
_IPS, _FAMILIES = "spec.clusterIPs", "spec.ipFamilies"
_IMMUTABLE_MSG = "may not change once set"


def is_headless(spec: JsonObject) -> bool:
    addresses = spec.get("clusterIPs") or [spec.get("clusterIP", "")]
    return len(addresses) == 1 and addresses[0] == CLUSTER_IP_NONE


def validate_cluster_ips(spec: JsonObject) -> list[FieldError]:
    if spec.get("type") == "ExternalName":
        return []
    addresses, families = spec.get("clusterIPs") or [], spec.get("ipFamilies") or []
    found = _validate_primary_ip(spec.get("clusterIP", ""), addresses)
    for index, family in enumerate(families):
        if family not in FAMILIES:
            found.append(not_supported(f"{_FAMILIES}[{index}]", family, FAMILIES))
        if family in families[:index]:
            found.append(duplicate(f"{_FAMILIES}[{index}]", family))
    policy = spec.get("ipFamilyPolicy")
    if policy is not None and policy not in POLICIES:
        found.append(not_supported("spec.ipFamilyPolicy", policy, POLICIES))
    broken = _validate_ips(addresses)
    found += broken
    if len(addresses) > 2:
        found.append(invalid_value(_IPS, addresses, "may only hold up to 2 values"))
    return found if broken else found + _validate_families_match(addresses, families)


def _validate_primary_ip(first: str, addresses: list[str]) -> list[FieldError]:
    if not first:
        reason = "must be empty when `clusterIP` is not specified"
        return [invalid_value(_IPS, addresses, reason)] if addresses else []
    if not addresses:
        return [required(_IPS)]
    return [] if addresses[0] == first else [invalid_value(_IPS, addresses, "first value must match `clusterIP`")]


def _validate_ips(addresses: list[str]) -> list[FieldError]:
    found: list[FieldError] = []
    for index, text in enumerate(addresses):
        if index == 0 and text == CLUSTER_IP_NONE:
            if len(addresses) > 1:
                found.append(invalid_value(_IPS, addresses, "'None' must be the first and only value"))
        else:
            found += validate_ip(text, f"{_IPS}[{index}]")
    return found


def _validate_families_match(addresses: list[str], families: list[str]) -> list[FieldError]:
    found: list[FieldError] = []
    if len(addresses) > 1 and not (len(addresses) == 2 and is_ipv6(addresses[0]) != is_ipv6(addresses[1])):
        found.append(invalid_value(_IPS, addresses, "may specify no more than one IP for each IP family"))
    if addresses == [CLUSTER_IP_NONE]:
        return found
    for index, (address, family) in enumerate(zip(addresses, families, strict=False)):
        if family in FAMILIES and (family == "IPv6") != is_ipv6(address):
            reason = f"expected an {family} value as indicated by `ipFamilies[{index}]`"
            found.append(invalid_value(f"{_IPS}[{index}]", address, reason))
    return found


def validate_cluster_ips_update(spec: JsonObject, before: JsonObject) -> list[FieldError]:
    """Failures of a change: the primary address and family stay, unless the Service is or was an external name."""
    if "ExternalName" in (spec.get("type"), before.get("type")):
        return []
    headless, was = is_headless(spec), is_headless(before)
    if headless and was:
        return []
    found = _validate_ips_update(spec, before)
    return found if headless != was else found + _validate_families_update(spec, before)


def _validate_ips_update(spec: JsonObject, before: JsonObject) -> list[FieldError]:
    new, old, path = spec.get("clusterIPs") or [], before.get("clusterIPs") or [], _IPS
    if len(new) == len(old):
        pairs = enumerate(zip(new, old, strict=True))
        return [invalid_value(f"{path}[{index}]", new, _IMMUTABLE_MSG) for index, (now, was) in pairs if now != was]
    found: list[FieldError] = []
    if not new:
        found.append(invalid_value(f"{path}[0]", None, "primary clusterIP can not be unset"))
    elif old and new[0] != old[0]:
        found.append(invalid_value(f"{path}[0]", new, _IMMUTABLE_MSG))
    return found + _validate_downgrade(spec, new, old, "clusterIP")


def _validate_families_update(spec: JsonObject, before: JsonObject) -> list[FieldError]:
    new, old, path = spec.get("ipFamilies") or [], before.get("ipFamilies") or [], f"{_FAMILIES}[0]"
    if len(new) == len(old):
        return [invalid_value(path, new, _IMMUTABLE_MSG) for now, was in zip(new, old, strict=True) if now != was]
    found: list[FieldError] = []
    if len(new) < len(old) and not spec.get("clusterIPs"):
        found.append(invalid_value(path, new or None, "primary ipFamily can not be unset"))
    if new and old and new[0] != old[0]:
        found.append(invalid_value(path, spec.get("clusterIPs"), _IMMUTABLE_MSG))
    return found + _validate_downgrade(spec, new, old, "ipFamily")


def _validate_downgrade(spec: JsonObject, new: list[str], old: list[str], called: str) -> list[FieldError]:
    """The second one goes only with the policy that says so."""
    policy = spec.get("ipFamilyPolicy")
    if len(new) != 1 or len(old) < 2 or policy == "SingleStack":
        return []
    reason = f"must be set to 'SingleStack' when releasing the secondary {called}"
    return [invalid_value("spec.ipFamilyPolicy", policy, reason)]


TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
_DISTRIBUTIONS = ("PreferClose", "PreferSameNode", "PreferSameZone")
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
    """Failures of a Service.  Those of its addresses come alone: upstream gives out addresses before all else."""
    spec = service["spec"]
    ports, kind = spec.get("ports") or [], spec.get("type", "")
    if found := validate_cluster_ips(spec):
        return found
    found += _validate_topology(service["metadata"].get("annotations") or {})
    if not ports and not is_headless(spec) and kind != "ExternalName":
        found.append(required("spec.ports"))
    found += _validate_type_fields(spec, kind)
    seen: set[str] = set()
    for index, port in enumerate(ports):
        found += _validate_port(port, len(ports) > 1, seen, f"spec.ports[{index}]")
    if spec.get("selector"):
        found += validate_labels(spec["selector"], "spec.selector")
    found += _validate_session_affinity(spec)
    for index, address in enumerate(spec.get("externalIPs") or ()):
        path = f"spec.externalIPs[{index}]"
        found += validate_ip(address, path) or validate_non_special_ip(address, path)
    found += validate_one_of(spec, "spec", "type", TYPES)
    found += _validate_port_numbers(ports, kind)
    found += _validate_load_balancer(service, spec, kind)
    return found + _validate_traffic(spec, kind)


TOPOLOGY_HINTS, TOPOLOGY_MODE = "service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode"


def _validate_topology(annotations: Mapping[str, str]) -> list[FieldError]:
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
    found = [
        forbidden_field(f"spec.{field}", reason)
        for field in ("clusterIPs", "ipFamilies", "ipFamilyPolicy")
        if spec.get(field)
    ]
    name = spec.get("externalName", "").removesuffix(".")
    if not name:
        return [*found, required("spec.externalName")]
    return found + [
        invalid_value("spec.externalName", name, reason) for reason in names.validate_dns1123_subdomain(name)
    ]


def _validate_port(port: JsonObject, named: bool, seen: set[str], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    name, number, target = port.get("name", ""), port.get("port", 0), port.get("targetPort", 0)
    if name:
        found += [invalid_value(f"{path}.name", name, reason) for reason in names.validate_dns1123_label(name)]
        if name in seen:
            found.append(duplicate(f"{path}.name", name))
        seen.add(name)
    elif named:
        found.append(required(f"{path}.name"))
    found += [invalid_value(f"{path}.port", number, reason) for reason in names.validate_port_number(number)]
    found += validate_one_of(port, path, "protocol", PROTOCOLS)
    whys = names.validate_port_name(target) if isinstance(target, str) else names.validate_port_number(target)
    found += [invalid_value(f"{path}.targetPort", target, reason) for reason in whys]
    protocol = port.get("appProtocol")
    if protocol is not None:
        found += [
            invalid_value(f"{path}.appProtocol", protocol, reason) for reason in names.validate_qualified_name(protocol)
        ]
    return found


def _validate_session_affinity(spec: JsonObject) -> list[FieldError]:
    found = validate_one_of(spec, "spec", "sessionAffinity", ("ClientIP", "None"))
    config, path = spec.get("sessionAffinityConfig"), "spec.sessionAffinityConfig"
    if spec.get("sessionAffinity") == "ClientIP":
        found += _validate_client_ip(config, path)
    elif spec.get("sessionAffinity") == "None" and config is not None:
        found.append(forbidden_field(path, "must not be set when session affinity is None"))
    return found


def _validate_client_ip(config: JsonObject | None, path: str) -> list[FieldError]:
    if config is None:
        return [required(path, "when session affinity type is ClientIP")]
    client = config.get("clientIP")
    if client is None:
        return [required(f"{path}.clientIP", "when session affinity type is ClientIP")]
    seconds = client.get("timeoutSeconds")
    path += ".clientIP.timeoutSeconds"
    if seconds is None:
        return [required(path, "when session affinity type is ClientIP")]
    reason = f"must be greater than 0 and less than {_MAX_AFFINITY_SECONDS}"
    return [] if 0 < seconds <= _MAX_AFFINITY_SECONDS else [invalid_value(path, seconds, reason)]


def _validate_port_numbers(ports: list[JsonObject], kind: str) -> list[FieldError]:
    found: list[FieldError] = []
    if kind == "ClusterIP":
        reason = "may not be used when `type` is 'ClusterIP'"
        found += [
            forbidden_field(f"spec.ports[{i}].nodePort", reason) for i, p in enumerate(ports) if p.get("nodePort")
        ]
    node_ports: set[tuple[Any, Any]] = set()
    for index, port in enumerate(ports):
        number = port.get("nodePort")
        if number and (port.get("protocol"), number) in node_ports:
            found.append(duplicate(f"spec.ports[{index}].nodePort", number))
        node_ports.add((port.get("protocol"), number))
    seen: set[tuple[Any, Any]] = set()
    for index, port in enumerate(ports):
        key = (port.get("protocol", ""), port.get("port", 0))
        if key in seen:
            found.append(duplicate(f"spec.ports[{index}]", _format_port_key(*key)))
        seen.add(key)
    return found


def has_duplicate_node_port(spec: JsonObject) -> bool:
    """Whether a new Service cannot be given its node ports: only ports of one number may share theirs.

    Upstream gives them out before it validates, so this is all such a Service hears of.
    """
    if spec.get("type") not in ("NodePort", "LoadBalancer"):
        return False
    holders: dict[int, int] = {}
    return any(
        holders.setdefault(port["nodePort"], port.get("port", 0)) != port.get("port", 0)
        for port in spec.get("ports") or ()
        if port.get("nodePort")
    )


def _format_port_key(protocol: str, port: int) -> JsonObject:
    return {"Name": "", "Protocol": protocol, "AppProtocol": None, "Port": port, "TargetPort": 0, "NodePort": 0}


def _validate_load_balancer(service: JsonObject, spec: JsonObject, kind: str) -> list[FieldError]:
    found = _validate_source_ranges(
        service["metadata"].get("annotations") or {}, spec.get("loadBalancerSourceRanges"), kind
    )
    if spec.get("allocateLoadBalancerNodePorts") is not None and kind != "LoadBalancer":
        found.append(forbidden_field("spec.allocateLoadBalancerNodePorts", _ONLY_LOAD_BALANCER_MSG))
    return found + _validate_balancer_class(spec)


def _validate_balancer_class(spec: JsonObject) -> list[FieldError]:
    balancer, path = spec.get("loadBalancerClass"), "spec.loadBalancerClass"
    if balancer is None:
        return []
    if spec.get("type") != "LoadBalancer":
        return [forbidden_field(path, _ONLY_LOAD_BALANCER_MSG)]
    return [invalid_value(path, balancer, reason) for reason in names.validate_qualified_name(balancer)]


def _validate_source_ranges(annotations: Mapping[str, str], ranges: list[str] | None, kind: str) -> list[FieldError]:
    """The field, or the annotation that was there before it."""
    if not ranges and _SOURCE_RANGES not in annotations:
        return []
    path = "spec.LoadBalancerSourceRanges" if ranges else f"metadata.annotations[{_SOURCE_RANGES}]"
    found = [] if kind == "LoadBalancer" else [forbidden_field(path, _ONLY_LOAD_BALANCER_MSG)]
    if ranges:
        for index, text in enumerate(ranges):
            found += validate_cidr(text.strip(), f"{path}[{index}]")
    elif annotations[_SOURCE_RANGES].strip():
        for text in annotations[_SOURCE_RANGES].split(","):
            found += validate_cidr(text.strip(), path)
    return found


def _validate_traffic(spec: JsonObject, kind: str) -> list[FieldError]:
    found: list[FieldError] = []
    external = spec.get("externalTrafficPolicy", "")
    if is_externally_accessible(spec):
        found += validate_one_of(spec, "spec", "externalTrafficPolicy", _TRAFFIC_POLICIES)
    elif external:
        reason = "may only be set for externally-accessible services"
        found.append(invalid_value("spec.externalTrafficPolicy", external, reason))
    health, path = spec.get("healthCheckNodePort", 0), "spec.healthCheckNodePort"
    if health and needs_health_check(spec):
        found += [invalid_value(path, health, reason) for reason in names.validate_port_number(health)]
    elif health:
        reason = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"
        found.append(invalid_value(path, health, reason))
    if kind in ("ClusterIP", "LoadBalancer", "NodePort") or "internalTrafficPolicy" in spec:
        found += validate_one_of(spec, "spec", "internalTrafficPolicy", _TRAFFIC_POLICIES)
    distribution = spec.get("trafficDistribution")
    if distribution is not None and distribution not in _DISTRIBUTIONS:
        found.append(not_supported("spec.trafficDistribution", distribution, _DISTRIBUTIONS))
    return found


def validate_service_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Failures of the change alone, before those of the new Service; those of its addresses come alone."""
    spec, before = new["spec"], old["spec"]
    if validate_cluster_ips(spec):
        return []
    found = validate_cluster_ips_update(spec, before)
    balancer = spec.get("loadBalancerClass")
    if before.get("type") == spec.get("type") == "LoadBalancer" and balancer != before.get("loadBalancerClass"):
        found.append(invalid_value("spec.loadBalancerClass", balancer, "may not change once set"))
    found += _validate_balancer_class(spec)
    checked = needs_health_check(spec) and needs_health_check(before)
    if checked and spec.get("healthCheckNodePort", 0) != before.get("healthCheckNodePort", 0):
        found.append(forbidden_field("spec.healthCheckNodePort", IMMUTABLE_MSG))
    return found


_IP_MODES = ("Proxy", "VIP")


def validate_service_status(service: JsonObject) -> list[FieldError]:
    """Failures of what a load balancer reports about itself."""
    found: list[FieldError] = []
    status = (service.get("status") or {}).get("loadBalancer") or {}
    for index, entry in enumerate(status.get("ingress") or ()):
        path, ip, mode = f"status.loadBalancer.ingress[{index}]", entry.get("ip", ""), entry.get("ipMode")
        if ip:
            found += validate_ip(ip, f"{path}.ip")
        if mode is None:
            found += [required(f"{path}.ipMode", "must be specified when `ip` is set")] if ip else []
        elif not ip:
            found.append(forbidden_field(f"{path}.ipMode", "may not be specified when `ip` is not set"))
        elif mode not in _IP_MODES:
            found.append(not_supported(f"{path}.ipMode", mode, _IP_MODES))
        found += validate_balancer_host(entry.get("hostname", ""), f"{path}.hostname")
    return found


def validate_balancer_host(host: str, path: str) -> list[FieldError]:
    if not host:
        return []
    found = [invalid_value(path, host, reason) for reason in names.validate_dns1123_subdomain(host)]
    if parse_ip(host) is not None:
        found.append(invalid_value(path, host, "must be a DNS name, not an IP address"))
    return found
