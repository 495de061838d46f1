"""Validation of Endpoints and EndpointSlice.  Rules and words are upstream's core and discovery validation."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError, duplicate, invalid_value, not_supported, required, too_many
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import validate_labels
from kube32_sim.apis.ip_validation import is_ipv6, validate_ip, validate_non_special_ip
from kube32_sim.apis.validation import PROTOCOLS, validate_one_of


def validate_endpoints(endpoints: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    for index, subset in enumerate(endpoints.get("subsets") or ()):
        path = f"subsets[{index}]"
        ready, waiting = subset.get("addresses") or [], subset.get("notReadyAddresses") or []
        if not ready and not waiting:
            found.append(required(path, "must specify `addresses` or `notReadyAddresses`"))
        for field, addresses in (("addresses", ready), ("notReadyAddresses", waiting)):
            for place, address in enumerate(addresses):
                found += _validate_endpoint_address(address, f"{path}.{field}[{place}]")
        ports = subset.get("ports") or []
        for place, port in enumerate(ports):
            found += _validate_endpoint_port(port, len(ports) > 1, f"{path}.ports[{place}]")
    return found


def _validate_endpoint_address(address: JsonObject, path: str) -> list[FieldError]:
    """An address that is none is told of twice, as upstream does."""
    ip, hostname, node = address.get("ip", ""), address.get("hostname", ""), address.get("nodeName")
    found = validate_ip(ip, f"{path}.ip")
    if hostname:
        found += [
            invalid_value(f"{path}.hostname", hostname, reason) for reason in names.validate_dns1123_label(hostname)
        ]
    if node is not None:
        found += [invalid_value(f"{path}.nodeName", node, reason) for reason in names.validate_dns1123_subdomain(node)]
    return found + validate_non_special_ip(ip, f"{path}.ip")


def _validate_endpoint_port(port: JsonObject, named: bool, path: str) -> list[FieldError]:
    name, number = port.get("name", ""), port.get("port", 0)
    found: list[FieldError] = []
    if name:
        found += [invalid_value(f"{path}.name", name, reason) for reason in names.validate_dns1123_label(name)]
    elif named:
        found.append(required(f"{path}.name"))
    found += [invalid_value(f"{path}.port", number, reason) for reason in names.validate_port_number(number)]
    found += validate_one_of(port, path, "protocol", PROTOCOLS)
    return found + _validate_app_protocol(port, path)


def _validate_app_protocol(port: JsonObject, path: str) -> list[FieldError]:
    protocol = port.get("appProtocol")
    if protocol is None:
        return []
    return [
        invalid_value(f"{path}.appProtocol", protocol, reason) for reason in names.validate_qualified_name(protocol)
    ]


_ADDRESS_TYPES = ("FQDN", "IPv4", "IPv6")
_MAX_ENDPOINTS = 1000
_MAX_PORTS = 20000
_MAX_ADDRESSES = 100
_MAX_LABELS = 16
_MAX_HINTS = 8


def validate_endpoint_slice(obj: JsonObject) -> list[FieldError]:
    kind = obj.get("addressType", "")
    found: list[FieldError] = []
    if not kind:
        found.append(required("addressType"))
    elif kind not in _ADDRESS_TYPES:
        found.append(not_supported("addressType", kind, _ADDRESS_TYPES))
    endpoints, ports = obj.get("endpoints") or [], obj.get("ports") or []
    if len(endpoints) > _MAX_ENDPOINTS:
        return [*found, too_many("endpoints", len(endpoints), _MAX_ENDPOINTS)]
    for index, endpoint in enumerate(endpoints):
        found += _validate_slice_endpoint(endpoint, kind, f"endpoints[{index}]")
    if len(ports) > _MAX_PORTS:
        return [*found, too_many("ports", len(ports), _MAX_PORTS)]
    seen: set[str] = set()
    for index, port in enumerate(ports):
        found += _validate_slice_port(port, seen, f"ports[{index}]")
    return found


def _validate_slice_endpoint(endpoint: JsonObject, kind: str, path: str) -> list[FieldError]:
    addresses = endpoint.get("addresses") or []
    found: list[FieldError] = []
    if not addresses:
        found.append(required(f"{path}.addresses", "must contain at least 1 address"))
    elif len(addresses) > _MAX_ADDRESSES:
        found.append(too_many(f"{path}.addresses", len(addresses), _MAX_ADDRESSES))
    for index, address in enumerate(addresses):
        found += _validate_slice_address(address, kind, f"{path}.addresses[{index}]")
    node, hostname, labels = endpoint.get("nodeName"), endpoint.get("hostname"), endpoint.get("deprecatedTopology")
    if node is not None:
        found += [invalid_value(f"{path}.nodeName", node, reason) for reason in names.validate_dns1123_subdomain(node)]
    if labels:
        if len(labels) > _MAX_LABELS:
            found.append(too_many(f"{path}.deprecatedTopology", len(labels), _MAX_LABELS))
        found += validate_labels(labels, f"{path}.deprecatedTopology")
    if hostname is not None:
        found += [
            invalid_value(f"{path}.hostname", hostname, reason) for reason in names.validate_dns1123_label(hostname)
        ]
    return found + _validate_hints(endpoint.get("hints") or {}, f"{path}.hints")


def _validate_slice_address(address: str, kind: str, path: str) -> list[FieldError]:
    if kind == "FQDN":
        return _validate_domain_name(address, path)
    if kind not in ("IPv4", "IPv6"):
        return []
    if broken := validate_ip(address, path):
        return broken
    other = is_ipv6(address) != (kind == "IPv6")
    found = [invalid_value(path, address, f"must be an {kind} address")] if other else []
    return found + validate_non_special_ip(address, path)


def _validate_domain_name(text: str, path: str) -> list[FieldError]:
    if not text:
        return [required(path)]
    name = text.removesuffix(".")
    if whys := names.validate_dns1123_subdomain(name):
        return [invalid_value(path, name, ",".join(whys))]
    if "." not in name:
        return [invalid_value(path, name, "should be a domain with at least two segments separated by dots")]
    for label in name.split("."):
        if whys := names.validate_dns1123_label(label):
            return [invalid_value(path, label, ",".join(whys))]
    return []


def _validate_hints(hints: JsonObject, path: str) -> list[FieldError]:
    """For which zones, and which nodes, an endpoint is meant."""
    found: list[FieldError] = []
    checks = (("forZones", names.validate_label_value), ("forNodes", names.validate_dns1123_subdomain))
    for field, check in checks:
        entries, seen = hints.get(field) or [], set()
        if len(entries) > _MAX_HINTS:
            return [*found, too_many(f"{path}.{field}", len(entries), _MAX_HINTS)]
        for index, entry in enumerate(entries):
            at, name = f"{path}.{field}[{index}].name", entry.get("name", "")
            if name in seen:
                found.append(duplicate(at, name))
            seen.add(name)
            found += [invalid_value(at, name, reason) for reason in check(name)]
    return found


def _validate_slice_port(port: JsonObject, seen: set[str], path: str) -> list[FieldError]:
    """(That a number is a port's is not looked at, as upstream does not.)"""
    name = port.get("name") or ""
    found = (
        [invalid_value(f"{path}.name", name, reason) for reason in names.validate_dns1123_label(name)] if name else []
    )
    if name in seen:
        found.append(duplicate(f"{path}.name", name))
    seen.add(name)
    found += validate_one_of(port, path, "protocol", PROTOCOLS)
    return found + _validate_app_protocol(port, path)
