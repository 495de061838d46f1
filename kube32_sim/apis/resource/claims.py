"""Validate ResourceClaims and DeviceClasses with the rules and messages of Kubernetes."""

import re
from collections.abc import Collection, Sequence
from functools import partial
from typing import Any

import orjson

from kube32_sim.apimachinery.errors import (
    FieldError,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
    too_long,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.conditions import validate_conditions
from kube32_sim.apis.core.pod.validation.resources import is_extended_resource
from kube32_sim.apis.core.pod.validation.scheduling import validate_node_selector
from kube32_sim.apis.core.volume.sources import validate_driver_name
from kube32_sim.apis.ip_validation import parse_cidr_sloppy, parse_ip_sloppy
from kube32_sim.apis.resource.pod_claims import MAX_CONSUMERS
from kube32_sim.apis.resource.validation import (
    TAINT_EFFECTS,
    validate_attribute_name,
    validate_binding_conditions,
    validate_dns_label,
    validate_length,
    validate_list,
    validate_pool_name,
    validate_set,
    validate_unique,
)
from kube32_sim.apis.validation import (
    validate_each,
    validate_enum,
    validate_format,
    validate_immutable,
    validate_max_items,
    validate_required,
)

_MAX_ITEMS = 32  # applies separately to requests, selectors, constraints, configs and results
_MAX_SUBREQUESTS = 8
_MAX_CONDITIONS = 8
_MAX_ADDRESSES = 16
_MAX_TEXT_LENGTH = 10 * 1024  # of an expression or of opaque JSON
_MODES = ("All", "ExactCount")
_ONE_OF_MSG = "exactly one of `exactly` or `firstAvailable` is required"
_NO_REQUEST_MSG = (
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
)


def validate_device_class(spec: JsonObject) -> list[FieldError]:
    """Validate the spec of a DeviceClass."""
    errors = validate_list(spec.get("selectors"), _MAX_ITEMS, _validate_selector, "spec.selectors")
    errors += validate_list(spec.get("config"), _MAX_ITEMS, partial(_validate_config, ()), "spec.config")
    if (name := spec.get("extendedResourceName")) is not None and not is_extended_resource(name):
        errors.append(invalid_value("spec.extendedResourceName", name, "must be a valid extended resource name"))
    return errors


def validate_resource_claim(spec: JsonObject, path: str = "spec") -> list[FieldError]:
    """Validate the spec of a ResourceClaim."""
    devices = spec.get("devices") or {}
    path = f"{path}.devices"
    requests = _collect_request_names(spec)
    errors = validate_set(devices.get("requests"), _MAX_ITEMS, _validate_request, f"{path}.requests", "name")
    for field, check in (("constraints", _validate_constraint), ("config", _validate_config)):
        errors += validate_list(devices.get(field), _MAX_ITEMS, partial(check, requests), f"{path}.{field}")
    return errors


def _collect_request_names(spec: JsonObject) -> set[str]:
    """Return the names of a claim's requests, and `request/subrequest` for each subrequest."""
    requests = {item.get("name", ""): item for item in (spec.get("devices") or {}).get("requests") or ()}
    return set(requests).union(
        f"{name}/{item.get('name', '')}" for name in requests for item in requests[name].get("firstAvailable") or ()
    )


def _validate_request_reference(requests: Collection[str], name: str, path: str) -> list[FieldError]:
    parts = name.split("/")
    if len(parts) > 2:
        return [invalid_value(path, name, _NO_REQUEST_MSG)]
    errors = [error for part in parts for error in validate_dns_label(part, path)]
    return errors if name in requests else [*errors, invalid_value(path, name, _NO_REQUEST_MSG)]


def _validate_request_references(requests: Collection[str], parent: JsonObject, path: str) -> list[FieldError]:
    return validate_set(
        parent.get("requests"), _MAX_ITEMS, partial(_validate_request_reference, requests), f"{path}.requests"
    )


def _validate_constraint(requests: Collection[str], constraint: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_request_references(requests, constraint, path)
    field = "matchAttribute" if "matchAttribute" in constraint else "distinctAttribute"
    if (name := constraint.get(field)) is None:
        reason = 'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set'
        return [*errors, required(path, reason)]
    errors += validate_attribute_name(name, f"{path}.{field}")
    if "/" not in name:
        reason = "a fully qualified name must be a domain and a name separated by a slash"
        errors.append(invalid_value(f"{path}.{field}", name, reason))
    return errors


def _validate_config(requests: Collection[str], config: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_request_references(requests, config, path)
    if (opaque := config.get("opaque")) is None:
        return [*errors, required(f"{path}.opaque")]
    errors += validate_driver_name(opaque.get("driver", ""), f"{path}.opaque.driver")
    return errors + _validate_json_object(opaque.get("parameters"), f"{path}.opaque.parameters")


def _validate_json_object(value: Any, path: str) -> list[FieldError]:
    if value is None:
        return [required(path)]
    if len(orjson.dumps(value)) > _MAX_TEXT_LENGTH:
        return [too_long(path, _MAX_TEXT_LENGTH)]
    return [] if isinstance(value, dict) else [invalid_value(path, "<value omitted>", "must be a valid JSON object")]


def _validate_request(request: JsonObject, path: str) -> list[FieldError]:
    errors = validate_dns_label(request.get("name", ""), f"{path}.name")
    exact = request.get("exactly")
    alternatives = request.get("firstAvailable")
    if exact is None and not alternatives:
        errors.append(required(path, _ONE_OF_MSG))
    elif exact is not None and alternatives:
        errors.append(invalid_value(path, None, f"{_ONE_OF_MSG}, but multiple fields are set"))
    elif exact is not None:
        errors += _validate_exact_request(exact, f"{path}.exactly")
    else:
        errors += validate_set(alternatives, _MAX_SUBREQUESTS, _validate_subrequest, f"{path}.firstAvailable", "name")
    return errors


def _validate_subrequest(request: JsonObject, path: str) -> list[FieldError]:
    return validate_dns_label(request.get("name", ""), f"{path}.name") + _validate_exact_request(request, path)


def _validate_exact_request(request: JsonObject, path: str) -> list[FieldError]:
    name = request.get("deviceClassName", "")
    field_path = f"{path}.deviceClassName"
    errors = validate_required(name, names.validate_dns1123_subdomain, field_path)
    errors += validate_list(request.get("selectors"), _MAX_ITEMS, _validate_selector, f"{path}.selectors")
    mode = request.get("allocationMode", "")
    count = request.get("count", 0)
    if mode not in _MODES:
        errors.append(not_supported(f"{path}.allocationMode", mode, _MODES))
    elif mode == "All" and count:
        errors.append(invalid_value(f"{path}.count", count, "must not be specified when allocationMode is 'All'"))
    elif mode == "ExactCount" and count <= 0:
        errors.append(invalid_value(f"{path}.count", count, "must be greater than zero"))
    return errors + validate_each(request.get("tolerations"), _validate_toleration, f"{path}.tolerations")


def _validate_toleration(toleration: JsonObject, path: str) -> list[FieldError]:
    key, operator, value, effect = (toleration.get(field, "") for field in ("key", "operator", "value", "effect"))
    errors = validate_format(key, names.validate_qualified_name, f"{path}.key") if key else []
    errors += validate_enum(operator, ("Equal", "Exists"), f"{path}.operator")
    if operator == "Equal":
        errors += validate_format(value, names.validate_label_value, f"{path}.value")
    elif operator == "Exists" and value:
        errors.append(invalid_value(f"{path}.value", value, "must be empty for operator `Exists`"))
    return errors + validate_enum(effect, TAINT_EFFECTS, f"{path}.effect") if effect else errors


def _validate_selector(selector: JsonObject, path: str) -> list[FieldError]:
    from kube32_sim.apis.resource.expressions import validate_device_expression

    if "cel" not in selector:
        return [required(f"{path}.cel")]
    source = selector["cel"].get("expression", "")
    path = f"{path}.cel.expression"
    return validate_length(source, _MAX_TEXT_LENGTH, path) or validate_format(source, validate_device_expression, path)


def get_allocation_results(claim: JsonObject) -> Sequence[JsonObject]:
    """Return the entries of `status.allocation.devices.results`."""
    return claim.get("status", {}).get("allocation", {}).get("devices", {}).get("results") or ()


def validate_claim_status(claim: JsonObject, old: JsonObject) -> list[FieldError]:
    """Validate a status update. An allocation can be added or removed, but not changed."""
    status = claim["status"]
    old_status = old.get("status", {})
    consumers = status.get("reservedFor", ())
    allocation = status.get("allocation")
    path = "status.reservedFor"
    errors = validate_set(consumers, MAX_CONSUMERS, _validate_consumer, path, "uid")
    errors += _validate_device_statuses(
        status.get("devices", ()), set(map(_format_device_id, get_allocation_results(claim)))
    )
    old_consumers = old_status.get("reservedFor", ())
    if consumers and allocation is None:
        errors.append(forbidden_field(path, "may not be specified when `allocated` is not set"))
    elif "deletionTimestamp" in claim["metadata"] and any(consumer not in old_consumers for consumer in consumers):
        reason = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set"
        errors.append(forbidden_field(path, reason))
    if allocation is None:
        return errors
    if "allocation" in old_status:
        return errors + validate_immutable(allocation, old_status["allocation"], "status.allocation")
    return errors + _validate_allocation(allocation, _collect_request_names(claim["spec"]))


def _validate_consumer(consumer: JsonObject, path: str) -> list[FieldError]:
    return [required(f"{path}.{field}") for field in ("resource", "name", "uid") if not consumer.get(field)]


def _validate_allocation(allocation: JsonObject, requests: Collection[str]) -> list[FieldError]:
    def validate_result(result: JsonObject, path: str) -> list[FieldError]:
        errors = _validate_request_reference(requests, result.get("request", ""), f"{path}.request")
        errors += _validate_device_id(result, path) + validate_binding_conditions(result, path)
        return errors + _validate_share_id(result, path)

    def validate_config(config: JsonObject, path: str) -> list[FieldError]:
        errors = validate_enum(config.get("source"), ("FromClaim", "FromClass"), f"{path}.source")
        return errors + _validate_config(requests, config, path)

    devices = allocation.get("devices", {})
    path = "status.allocation"
    errors = validate_list(devices.get("results"), _MAX_ITEMS, validate_result, f"{path}.devices.results")
    errors += validate_list(devices.get("config"), 2 * _MAX_ITEMS, validate_config, f"{path}.devices.config")
    if "nodeSelector" in allocation:
        errors += validate_node_selector(allocation["nodeSelector"], f"{path}.nodeSelector")
    return errors


def _format_device_id(device: JsonObject) -> str:
    return "/".join(device[field] for field in ("driver", "pool", "device", "shareID") if field in device)


def _validate_device_id(device: JsonObject, path: str) -> list[FieldError]:
    errors = validate_driver_name(device.get("driver", ""), f"{path}.driver")
    errors += validate_pool_name(device.get("pool", ""), f"{path}.pool")
    return errors + validate_dns_label(device.get("device", ""), f"{path}.device")


def _validate_share_id(device: JsonObject, path: str) -> list[FieldError]:
    uid = device.get("shareID")
    if uid is None or re.fullmatch("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", uid):
        return []
    length = names.count_utf8_bytes(uid)
    problem = "invalid UUID format" if length == 36 else f"invalid UUID length: {length}"
    return [invalid_value(f"{path}.shareID", uid, f"error validating uid: {problem}")]


def _validate_device_statuses(devices: Sequence[JsonObject], allocated: Collection[str]) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, device in enumerate(devices):
        path = f"status.devices[{index}]"
        network = device.get("networkData", {})
        errors += _validate_device_id(device, path) + _validate_share_id(device, path)
        if _format_device_id(device) not in allocated:
            errors.append(invalid_value(path, _format_device_id(device), "must be an allocated device in the claim"))
        errors += validate_max_items(device.get("conditions") or (), f"{path}.conditions", _MAX_CONDITIONS)
        errors += validate_conditions(device.get("conditions"), f"{path}.conditions")
        if "data" in device:
            errors += _validate_json_object(device["data"], f"{path}.data")
        for field, maximum in (("interfaceName", 256), ("hardwareAddress", 128)):
            errors += validate_length(network.get(field, ""), maximum, f"{path}.networkData.{field}")
        errors += validate_set(network.get("ips"), _MAX_ADDRESSES, _validate_address, f"{path}.networkData.ips")
    return errors + validate_unique([_format_device_id(device) for device in devices], "status.devices")


def _validate_address(text: str, path: str) -> list[FieldError]:
    """Require an interface address in canonical CIDR notation. Host bits may be set, as in `10.9.8.7/24`."""
    network = parse_cidr_sloppy(text)
    address = parse_ip_sloppy(text.partition("/")[0])
    if network is None:
        return [invalid_value(path, text, "must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)")]
    canonical = f"{address}/{network.prefixlen}"
    return [] if text == canonical else [invalid_value(path, text, f'must be in canonical form ("{canonical}")')]
