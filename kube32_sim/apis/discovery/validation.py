"""Validate Endpoints and EndpointSlices with upstream's rules and messages."""

from kube32_sim.apimachinery.errors import FieldError, invalid_value, required, too_many
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.ip_validation import is_ipv6, validate_canonical_ip, validate_ip, validate_non_special_ip
from kube32_sim.apis.validation import (
    PROTOCOLS,
    record_unique,
    validate_each,
    validate_enum,
    validate_format,
    validate_max_items,
    validate_optional,
    validate_pointer_enum,
)


def validate_endpoints(endpoints: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, subset in enumerate(endpoints.get("subsets") or ()):
        path = f"subsets[{index}]"
        ready = subset.get("addresses") or []
        not_ready = subset.get("notReadyAddresses") or []
        if not ready and not not_ready:
            errors.append(required(path, "must specify `addresses` or `notReadyAddresses`"))
        for field, addresses in (("addresses", ready), ("notReadyAddresses", not_ready)):
            errors += validate_each(addresses, _validate_endpoint_address, f"{path}.{field}")
        ports = subset.get("ports") or []
        for position, port in enumerate(ports):
            errors += _validate_endpoint_port(port, len(ports) > 1, f"{path}.ports[{position}]")
    return errors


def _validate_endpoint_address(address: JsonObject, path: str) -> list[FieldError]:
    """Validate an Endpoints address. As in upstream, a malformed IP produces two errors."""
    ip = address.get("ip", "")
    hostname = address.get("hostname", "")
    node = address.get("nodeName")
    errors = validate_ip(ip, f"{path}.ip")
    if hostname:
        errors += validate_format(hostname, names.validate_dns1123_label, f"{path}.hostname")
    errors += validate_optional(node, names.validate_dns1123_subdomain, f"{path}.nodeName")
    return errors + validate_non_special_ip(ip, f"{path}.ip")


def _validate_endpoint_port(port: JsonObject, require_name: bool, path: str) -> list[FieldError]:
    name = port.get("name", "")
    number = port.get("port", 0)
    errors: list[FieldError] = []
    if name:
        errors += validate_format(name, names.validate_dns1123_label, f"{path}.name")
    elif require_name:
        errors.append(required(f"{path}.name"))
    errors += validate_format(number, names.validate_port_number, f"{path}.port")
    errors += validate_enum(port.get("protocol"), PROTOCOLS, f"{path}.protocol")
    return errors + _validate_app_protocol(port, path)


def _validate_app_protocol(port: JsonObject, path: str) -> list[FieldError]:
    return validate_optional(port.get("appProtocol"), names.validate_qualified_name, f"{path}.appProtocol")


_ADDRESS_TYPES = ("FQDN", "IPv4", "IPv6")
_MAX_ENDPOINTS = 1000
_MAX_PORTS = 20000
_MAX_ADDRESSES = 100
_MAX_HINTS = 8


def validate_endpoint_slice(obj: JsonObject, old: JsonObject | None = None) -> list[FieldError]:
    """Validate an EndpointSlice. The `endpoints` list is skipped if the whole list is unchanged from `old`."""
    kind = obj.get("addressType", "")
    endpoints = obj.get("endpoints") or []
    ports = obj.get("ports") or []
    seen: set[str] = set()
    errors = validate_enum(kind, _ADDRESS_TYPES, "addressType")
    errors += validate_max_items(ports, "ports", _MAX_PORTS) or validate_each(
        ports, lambda port, path: _validate_slice_port(port, seen, path), "ports"
    )
    if old is None or endpoints != old.get("endpoints"):
        errors += validate_max_items(endpoints, "endpoints", _MAX_ENDPOINTS) or validate_each(
            endpoints, lambda endpoint, path: _validate_slice_endpoint(endpoint, kind, path), "endpoints"
        )
    return errors


def _validate_slice_endpoint(endpoint: JsonObject, kind: str, path: str) -> list[FieldError]:
    addresses = endpoint.get("addresses") or []
    errors: list[FieldError] = []
    if not addresses:
        errors.append(required(f"{path}.addresses", "must contain at least 1 address"))
    elif len(addresses) > _MAX_ADDRESSES:
        errors.append(too_many(f"{path}.addresses", len(addresses), _MAX_ADDRESSES))
    for index, address in enumerate(addresses):
        errors += _validate_slice_address(address, kind, f"{path}.addresses[{index}]")
    node = endpoint.get("nodeName")
    hostname = endpoint.get("hostname")
    errors += validate_optional(node, names.validate_dns1123_subdomain, f"{path}.nodeName")
    errors += validate_optional(hostname, names.validate_dns1123_label, f"{path}.hostname")
    return errors + _validate_hints(endpoint.get("hints") or {}, f"{path}.hints")


def _validate_slice_address(address: str, kind: str, path: str) -> list[FieldError]:
    if kind == "FQDN":
        return _validate_domain_name(address, path)
    if kind not in ("IPv4", "IPv6"):
        return []
    if ip_errors := (validate_ip if kind == "IPv4" else validate_canonical_ip)(address, path):
        return ip_errors
    wrong_family = is_ipv6(address) != (kind == "IPv6")
    errors = [invalid_value(path.rpartition("[")[0], address, f"must be an {kind} address")] if wrong_family else []
    return errors + validate_non_special_ip(address, path)


def _validate_domain_name(text: str, path: str) -> list[FieldError]:
    if not text:
        return [required(path)]
    name = text.removesuffix(".")
    if reasons := names.validate_dns1123_subdomain(name):
        return [invalid_value(path, name, ",".join(reasons))]
    if "." not in name:
        return [invalid_value(path, name, "should be a domain with at least two segments separated by dots")]
    for label in name.split("."):
        if reasons := names.validate_dns1123_label(label):
            return [invalid_value(path, label, ",".join(reasons))]
    return []


def _validate_hints(hints: JsonObject, path: str) -> list[FieldError]:
    """Validate the zone and node hints of an endpoint."""
    errors: list[FieldError] = []
    checks = (("forZones", names.validate_label_value), ("forNodes", names.validate_dns1123_subdomain))
    for field, check in checks:
        entries = hints.get(field) or []
        seen: set[str] = set()
        if len(entries) > _MAX_HINTS:
            return [*errors, too_many(f"{path}.{field}", len(entries), _MAX_HINTS)]
        for index, entry in enumerate(entries):
            name_path = f"{path}.{field}[{index}].name"
            name = entry.get("name", "")
            errors += record_unique(name, seen, name_path)
            errors += validate_format(name, check, name_path)
    return errors


def _validate_slice_port(port: JsonObject, seen: set[str], path: str) -> list[FieldError]:
    """Validate an EndpointSlice port. As in upstream, the port number is not range-checked."""
    name = port.get("name") or ""
    errors = validate_format(name, names.validate_dns1123_label, f"{path}.name") if name else []
    errors += record_unique(name, seen, f"{path}.name")
    errors += validate_pointer_enum(port.get("protocol"), PROTOCOLS, f"{path}.protocol")
    return errors + _validate_app_protocol(port, path)
