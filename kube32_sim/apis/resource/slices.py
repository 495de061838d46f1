"""Validate ResourceSlices with the rules and messages of Kubernetes."""

import re
from functools import partial
from itertools import pairwise

from kube32_sim.apimachinery.errors import (
    FieldError,
    forbidden_field,
    invalid_value,
    required,
)
from kube32_sim.apimachinery.quantity import canonicalize, parse, parse_nanos
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.core.pod.validation.formatting import to_go_node_selector_term
from kube32_sim.apis.core.pod.validation.scheduling import validate_node_selector
from kube32_sim.apis.core.volume.sources import validate_driver_name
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
    validate_enum,
    validate_format,
    validate_immutable,
    validate_max_items,
    validate_non_negative,
    validate_required,
)

_MAX_DEVICES, _MAX_ADVANCED_DEVICES = 128, 64  # The lower limit applies if a device has taints or counters.
_MAX_ENTRIES = 32  # counters per set, or attributes and capacities per device
_MAX_COUNTER_SETS = 8
_MAX_CONSUMED_SETS = 2
_MAX_TAINTS = 16
_MAX_VALID_VALUES = 10
_MAX_VALUE_LENGTH = 64
_NODE_FIELDS = ("nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection")
_SLICE_NODES_MSG = f"exactly one of {', '.join(f'`{field}`' for field in _NODE_FIELDS)} is required"
_PER_DEVICE_MSG = "`perDeviceNodeSelection` is set to true in the ResourceSlice spec"
_DEVICE_NODES_MSG = f"exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when {_PER_DEVICE_MSG}"
_NUMBER = "(0|[1-9][0-9]*+)"
_WORD = "[0-9A-Za-z-]++"
_PRERELEASE = f"(?!0[0-9]++(?![A-Za-z-])){_WORD}"  # A numeric part has no leading zeros.
_SEMVER = rf"{_NUMBER}(\.{_NUMBER}){{2}}(-{_PRERELEASE}(?>(\.{_PRERELEASE})*))?(\+{_WORD}(?>(\.{_WORD})*))?"


def validate_resource_slice(spec: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Validate the spec of a ResourceSlice. `old` is the previous spec on an update."""
    pool = spec.get("pool") or {}
    devices = spec.get("devices") or ()
    errors = validate_driver_name(spec.get("driver", ""), "spec.driver") + _validate_pool(pool)
    if old is not None:
        errors += validate_immutable(pool.get("name"), (old.get("pool") or {}).get("name"), "spec.pool.name")
        for field in ("driver", "nodeName"):
            errors += validate_immutable(spec.get(field), old.get(field), f"spec.{field}")
    errors += _validate_node_selection(spec, "spec", is_device=False)
    if devices and "sharedCounters" in spec:
        errors.append(invalid_value("spec", "", "only one of `sharedCounters` or `devices` is allowed"))
    advanced = any("taints" in device or "consumesCounters" in device for device in devices)
    check = partial(_validate_device, per_device_nodes=bool(spec.get("perDeviceNodeSelection")))
    errors += validate_set(devices, _MAX_ADVANCED_DEVICES if advanced else _MAX_DEVICES, check, "spec.devices", "name")
    return errors + _validate_counter_sets(spec.get("sharedCounters"), _MAX_COUNTER_SETS, "spec.sharedCounters", "name")


def _validate_pool(pool: JsonObject) -> list[FieldError]:
    errors = validate_pool_name(pool.get("name", ""), "spec.pool.name")
    count = pool.get("resourceSliceCount", 0)
    if count <= 0:
        errors.append(invalid_value("spec.pool.resourceSliceCount", count, "must be greater than zero"))
    return errors + validate_non_negative(
        pool, "spec.pool", "generation", detail="must be greater than or equal to zero"
    )


def _validate_node_selection(parent: JsonObject, path: str, *, is_device: bool) -> list[FieldError]:
    """Require a slice's spec or a device to set exactly one node selection field, such as `nodeName`."""
    errors: list[FieldError] = []
    if node := parent.get("nodeName"):
        errors += validate_format(node, names.validate_dns1123_subdomain, f"{path}.nodeName")
    elif node is not None:
        reason = "must not be empty" if is_device else "must be either unset or set to a non-empty string"
        errors.append(invalid_value(f"{path}.nodeName", "", reason))
    if (selector := parent.get("nodeSelector")) is not None:
        errors += validate_node_selector(selector, f"{path}.nodeSelector")
        terms = [to_go_node_selector_term(term) for term in selector.get("nodeSelectorTerms") or ()]
        if len(terms) != 1 and not is_device:
            reason = "must have exactly one node selector term"
            errors.append(invalid_value(f"{path}.nodeSelector.nodeSelectorTerms", terms or None, reason))
    reason = "must be either unset or set to true"
    errors += [invalid_value(f"{path}.{field}", False, reason) for field in _NODE_FIELDS if parent.get(field) is False]
    given = [f"`{field}`" for field in _NODE_FIELDS if parent.get(field) not in (None, "", False)]
    if not given:
        errors.append(required(path, _DEVICE_NODES_MSG if is_device else _SLICE_NODES_MSG))
    elif len(given) > 1:
        reason = _DEVICE_NODES_MSG if is_device else f"{_SLICE_NODES_MSG}, but multiple fields are set"
        errors.append(invalid_value(path, f"{{{', '.join(given)}}}", reason))
    return errors


def _validate_counter_sets(sets: list[JsonObject] | None, maximum: int, path: str, key: str) -> list[FieldError]:
    def validate_counters(item: JsonObject, item_path: str) -> list[FieldError]:
        errors = validate_required(item.get(key), names.validate_dns1123_label, f"{item_path}.{key}")
        counters = sorted(item.get("counters") or ())
        field = f"{item_path}.counters"
        size_errors = validate_max_items(counters, field, _MAX_ENTRIES) if counters else [required(field)]
        return errors + (size_errors or [error for name in counters for error in validate_dns_label(name, field)])

    return validate_set(sets, maximum, validate_counters, path, key)


def _validate_device(device: JsonObject, path: str, *, per_device_nodes: bool) -> list[FieldError]:
    errors = validate_dns_label(device.get("name", ""), f"{path}.name")
    attributes = device.get("attributes", {})
    capacities = device.get("capacity", {})
    if (total := len(attributes) + len(capacities)) > _MAX_ENTRIES:
        reason = f"the total number of attributes and capacities must not exceed {_MAX_ENTRIES}"
        errors.append(invalid_value(path, total, reason))
    for name, attribute in attributes.items():
        errors += validate_attribute_name(name, f"{path}.attributes")
        errors += _validate_attribute(attribute, f"{path}.attributes[{name}]")
    for name, capacity in capacities.items():
        errors += validate_attribute_name(name, f"{path}.capacity")
        policy = capacity.get("requestPolicy")
        field = f"{path}.capacity[{name}].requestPolicy"
        if policy is not None and not device.get("allowMultipleAllocations"):
            errors.append(forbidden_field(field, "allowMultipleAllocations must be true"))
        elif policy:
            errors += _validate_request_policy(policy, capacity["value"], field)
    errors += validate_list(device.get("taints"), _MAX_TAINTS, _validate_taint, f"{path}.taints")
    consumed = device.get("consumesCounters")
    errors += _validate_counter_sets(consumed, _MAX_CONSUMED_SETS, f"{path}.consumesCounters", "counterSet")
    if per_device_nodes:
        errors += _validate_node_selection(device, path, is_device=True)
    elif any(field in device for field in _NODE_FIELDS):
        reason = f"`nodeName`, `nodeSelector` and `allNodes` can only be set if {_PER_DEVICE_MSG}"
        errors.append(invalid_value(path, None, reason))
    return errors + validate_binding_conditions(device, path)


def _validate_attribute(attribute: JsonObject, path: str) -> list[FieldError]:
    errors = validate_length(attribute.get("string", ""), _MAX_VALUE_LENGTH, f"{path}.string")
    if (version := attribute.get("version")) is not None:
        if not re.fullmatch(_SEMVER, version):
            reason = "must be a string compatible with semver.org spec 2.0.0"
            errors.append(invalid_value(f"{path}.version", version, reason))
        errors += validate_length(version, _MAX_VALUE_LENGTH, f"{path}.version")
    if len(attribute) != 1:
        errors.append(invalid_value(path, attribute or "", "exactly one value must be specified"))
    return errors


def _validate_taint(taint: JsonObject, path: str) -> list[FieldError]:
    errors = validate_format(taint.get("key", ""), names.validate_qualified_name, f"{path}.key")
    errors += validate_format(taint.get("value", ""), names.validate_label_value, f"{path}.value")
    return errors + validate_enum(taint.get("effect"), TAINT_EFFECTS, f"{path}.effect")


def _validate_request_policy(policy: JsonObject, capacity: str, path: str) -> list[FieldError]:
    if "validValues" in policy and "validRange" in policy:
        reason = 'exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time'
        return [forbidden_field(path, reason)]
    field = "validValues" if "validValues" in policy else "validRange"
    if field not in policy:
        return []
    if "default" not in policy:
        return [required(f"{path}.default", f"required when {field} is defined")]
    check = _validate_allowed_values if field == "validValues" else _validate_allowed_range
    return check(policy[field], policy["default"], capacity, f"{path}.{field}")


def _validate_allowed_values(values: list[str], default: str, capacity: str, path: str) -> list[FieldError]:
    def validate_option(value: str, item_path: str) -> list[FieldError]:
        reason = f"option is larger than capacity value: {capacity}"
        return [invalid_value(item_path, value, reason)] if parse_nanos(value) > parse_nanos(capacity) else []

    errors = [
        invalid_value(f"{path}[{index}]", value, "values must be sorted in ascending order")
        for index, (previous, value) in enumerate(pairwise(values), 1)
        if parse_nanos(previous) > parse_nanos(value)
    ]
    errors += validate_list(values, _MAX_VALID_VALUES, validate_option, path)
    errors += validate_unique([str(parse(value).value) for value in values], path)
    if parse_nanos(default) not in map(parse_nanos, values):
        errors.append(invalid_value(path, default, "default value is not valid according to the requestPolicy"))
    return errors


def _validate_allowed_range(limits: JsonObject, default: str, capacity: str, path: str) -> list[FieldError]:
    low = limits.get("min")
    high = limits.get("max")
    step = limits.get("step")
    if low is None:
        return [required(f"{path}.min", "required when validRange is defined")]
    first_step = step and canonicalize(f"{parse_nanos(low) + parse_nanos(step)}n")
    orderings = (
        (low, capacity, "min", low, f"min is larger than capacity value: {capacity}"),
        (low, default, "min", default, f"default is less than min: {low}"),
        (low, high, "max", low, f"min is larger than max: {high}"),
        (high, capacity, "max", high, f"max is larger than capacity value: {capacity}"),
        (default, high, "max", default, f"default is more than max: {high}"),
        (first_step, capacity, "step", step, f"one step {first_step} is larger than capacity value: {capacity}"),
    )
    errors = [
        invalid_value(f"{path}.{field}", value, reason)
        for smaller, larger, field, value, reason in orderings
        if smaller and larger and parse_nanos(smaller) > parse_nanos(larger)
    ]
    return errors + [
        invalid_value(f"{path}.step", value, f"value is not a multiple of a given step ({step}) from ({low})")
        for value in (default, high)
        if value and step and (not parse_nanos(step) or (parse(value).value - parse(low).value) % parse(step).value)
    ]
