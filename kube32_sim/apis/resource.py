"""Validation and write strategies for dynamic resource allocation (resource.k8s.io)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from kube32_sim.apimachinery.errors import FieldError, duplicate, invalid_value, not_supported, required, too_long
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy
from kube32_sim.apis.core.pod.validation.scheduling import validate_node_selector
from kube32_sim.apis.core.volume.sources import validate_driver_name
from kube32_sim.apis.validation import (
    validate_each,
    validate_format,
    validate_immutable,
    validate_max_items,
    validate_required,
)

# Validation follows upstream's `pkg/apis/resource/validation`. CEL expressions are not compiled.

Validator = Callable[[Any, str], list[FieldError]]

_MAX_ITEMS = 32  # applies separately to requests, selectors, constraints and configs

_MAX_SUBREQUESTS = 8
_MAX_DEVICES = 128
_MAX_EXPRESSION_LENGTH = 10 * 1024
_MAX_POOL_LENGTH = 253
_ONE_OF_MSG = "exactly one of `exactly` or `firstAvailable` is required"
_NO_REQUEST_MSG = (
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
)


def _validate_list(items: Sequence[Any], maximum: int, check: Validator, path: str) -> list[FieldError]:
    return validate_max_items(items, path, maximum) + validate_each(items, check, path)


def _validate_set(
    items: Sequence[Any], maximum: int, check: Validator, key: Callable[[Any], str], path: str
) -> list[FieldError]:
    """Validate a list whose items must have unique keys."""
    seen: set[str] = set()

    def check_once(item: Any, field_path: str) -> list[FieldError]:
        errors, name = check(item, field_path), key(item)
        if name in seen:
            errors.append(duplicate(field_path, name))
        seen.add(name)
        return errors

    return _validate_list(items, maximum, check_once, path)


def _name_of(item: JsonObject) -> str:
    return str(item.get("name", ""))


def validate_resource_claim(spec: JsonObject, path: str = "spec") -> list[FieldError]:
    """Validate the spec of a ResourceClaim."""
    devices, field_path = spec.get("devices") or {}, f"{path}.devices"
    requests = devices.get("requests") or []
    subrequests = {
        _name_of(request): {_name_of(sub) for sub in request.get("firstAvailable") or ()} for request in requests
    }
    known_names = {*subrequests, *(f"{name}/{sub}" for name, subs in subrequests.items() for sub in subs)}

    def validate_reference(name: str, item_path: str) -> list[FieldError]:
        parts = name.split("/")
        if len(parts) > 2:
            return [invalid_value(item_path, name, _NO_REQUEST_MSG)]
        errors = [error for part in parts for error in _validate_label(part, item_path)]
        return errors if name in known_names else [*errors, invalid_value(item_path, name, _NO_REQUEST_MSG)]

    def validate_constraint(item: JsonObject, item_path: str) -> list[FieldError]:
        errors = _validate_set(item.get("requests") or [], _MAX_ITEMS, validate_reference, str, f"{item_path}.requests")
        if not item.get("matchAttribute") and not item.get("distinctAttribute"):
            errors.append(required(f"{item_path}.matchAttribute"))
        return errors

    def validate_config(item: JsonObject, item_path: str) -> list[FieldError]:
        errors = _validate_set(item.get("requests") or [], _MAX_ITEMS, validate_reference, str, f"{item_path}.requests")
        return errors + _validate_opaque(item, item_path)

    errors = _validate_set(requests, _MAX_ITEMS, _validate_request, _name_of, f"{field_path}.requests")
    errors += _validate_list(
        devices.get("constraints") or [], _MAX_ITEMS, validate_constraint, f"{field_path}.constraints"
    )
    return errors + _validate_list(devices.get("config") or [], _MAX_ITEMS, validate_config, f"{field_path}.config")


def _validate_label(name: str, path: str) -> list[FieldError]:
    return validate_format(name, names.validate_dns1123_label, path)


def _validate_request(request: JsonObject, path: str) -> list[FieldError]:
    errors = _validate_label(_name_of(request), f"{path}.name")
    exact, alternatives = request.get("exactly"), request.get("firstAvailable") or []
    if exact is None and not alternatives:
        errors.append(required(path, _ONE_OF_MSG))
    elif exact is not None and alternatives:
        errors.append(invalid_value(path, None, f"{_ONE_OF_MSG}, but multiple fields are set"))
    elif exact is not None:
        errors += _validate_exact_request(exact, f"{path}.exactly")
    else:
        errors += _validate_set(
            alternatives, _MAX_SUBREQUESTS, _validate_subrequest, _name_of, f"{path}.firstAvailable"
        )
    return errors


def _validate_subrequest(request: JsonObject, path: str) -> list[FieldError]:
    return _validate_label(_name_of(request), f"{path}.name") + _validate_exact_request(request, path)


_MODES = ("All", "ExactCount")


def _validate_exact_request(request: JsonObject, path: str) -> list[FieldError]:
    name, field_path = request.get("deviceClassName", ""), f"{path}.deviceClassName"
    errors = validate_required(name, names.validate_dns1123_subdomain, field_path)
    errors += _validate_list(request.get("selectors") or [], _MAX_ITEMS, _validate_selector, f"{path}.selectors")
    mode, count = request.get("allocationMode", ""), request.get("count", 0)
    if mode not in _MODES:
        errors.append(not_supported(f"{path}.allocationMode", mode, _MODES))
    elif mode == "All" and count:
        errors.append(invalid_value(f"{path}.count", count, "must not be specified when allocationMode is 'All'"))
    elif mode == "ExactCount" and count <= 0:
        errors.append(invalid_value(f"{path}.count", count, "must be greater than zero"))
    return errors


def _validate_selector(selector: JsonObject, path: str) -> list[FieldError]:
    expression = selector.get("cel")
    if expression is None:
        return [required(f"{path}.cel")]
    size = names.byte_length(expression.get("expression", ""))
    return [too_long(f"{path}.cel.expression", _MAX_EXPRESSION_LENGTH)] if size > _MAX_EXPRESSION_LENGTH else []


def _validate_opaque(config: JsonObject, path: str) -> list[FieldError]:
    opaque, field_path = config.get("opaque"), f"{path}.opaque"
    if opaque is None:
        return [required(field_path)]
    errors = validate_driver_name(opaque.get("driver", ""), f"{field_path}.driver")
    return errors if opaque.get("parameters") is not None else [*errors, required(f"{field_path}.parameters")]


def validate_device_class(spec: JsonObject) -> list[FieldError]:
    errors = _validate_list(spec.get("selectors") or [], _MAX_ITEMS, _validate_selector, "spec.selectors")
    errors += _validate_list(spec.get("config") or [], _MAX_ITEMS, _validate_opaque, "spec.config")
    name = spec.get("extendedResourceName")
    if name is not None and (
        "/" not in name or "kubernetes.io/" in name or names.validate_qualified_name(f"requests.{name}")
    ):
        errors.append(invalid_value("spec.extendedResourceName", name, "must be a valid extended resource name"))
    return errors


_NODE_SELECTION_FIELDS = ("nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection")
_NODE_SELECTION_MSG = f"exactly one of {', '.join(f'`{place}`' for place in _NODE_SELECTION_FIELDS)} is required"


def validate_resource_slice(spec: JsonObject, old: JsonObject | None) -> list[FieldError]:
    """Validate the spec of a ResourceSlice. `old` is the previous spec on an update."""
    pool = spec.get("pool") or {}
    errors = validate_driver_name(spec.get("driver", ""), "spec.driver") + _validate_pool(pool)
    if old is not None:
        errors += validate_immutable(pool.get("name"), (old.get("pool") or {}).get("name"), "spec.pool.name")
        for field in ("driver", "nodeName"):
            errors += validate_immutable(spec.get(field), old.get(field), f"spec.{field}")
    errors += _validate_node_selection(spec)

    def validate_device(item: JsonObject, path: str) -> list[FieldError]:
        return _validate_label(_name_of(item), f"{path}.name")

    return errors + _validate_set(spec.get("devices") or [], _MAX_DEVICES, validate_device, _name_of, "spec.devices")


def _validate_pool(pool: JsonObject) -> list[FieldError]:
    name, path = _name_of(pool), "spec.pool.name"
    errors = [] if name else [required(path)]
    if len(name) > _MAX_POOL_LENGTH:
        errors.append(too_long(path, _MAX_POOL_LENGTH))
    parts: Iterable[str] = name.split("/") if name else ()
    errors += [invalid_value(path, part, reason) for part in parts for reason in names.validate_dns1123_subdomain(part)]
    count, generation = pool.get("resourceSliceCount", 0), pool.get("generation", 0)
    if count <= 0:
        errors.append(invalid_value("spec.pool.resourceSliceCount", count, "must be greater than zero"))
    if generation < 0:
        errors.append(invalid_value("spec.pool.generation", generation, "must be greater than or equal to zero"))
    return errors


def _validate_node_selection(spec: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    given = [f"`{name}`" for name in _NODE_SELECTION_FIELDS if spec.get(name)]
    if "nodeName" in spec:
        node, path = spec["nodeName"], "spec.nodeName"
        errors += validate_format(node, names.validate_dns1123_subdomain, path)
    if spec.get("nodeSelector"):
        errors += validate_node_selector(spec["nodeSelector"], "spec.nodeSelector")
    for field in ("allNodes", "perDeviceNodeSelection"):
        if spec.get(field) is False:
            errors.append(invalid_value(f"spec.{field}", False, "must be either unset or set to true"))
    if not given:
        errors.append(required("spec", _NODE_SELECTION_MSG))
    elif len(given) > 1:
        errors.append(
            invalid_value("spec", f"{{{', '.join(given)}}}", f"{_NODE_SELECTION_MSG}, but multiple fields are set")
        )
    return errors


class ResourceClaimStrategy(SpecStrategy):
    """Write strategy for ResourceClaims, whose spec is immutable."""

    returns_deleted = True
    status_reset_metadata = ALL_METADATA

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        _default_requests(spec)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_resource_claim(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_immutable(obj["spec"], old["spec"], "spec")


def _default_requests(spec: JsonObject) -> None:
    for request in (spec.get("devices") or {}).get("requests") or ():
        if (exact := request.get("exactly")) is not None:
            _default_request(exact)
        for alternative in request.get("firstAvailable") or ():
            _default_request(alternative)


def _default_request(request: JsonObject) -> None:
    mode = request.setdefault("allocationMode", "ExactCount")
    if mode == "ExactCount" and not request.get("count"):
        request["count"] = 1


class ResourceClaimTemplateStrategy(SpecStrategy):
    """Write strategy for ResourceClaimTemplate objects."""

    returns_deleted = True

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        _default_requests(spec.get("spec") or {})

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_resource_claim(obj["spec"].get("spec") or {}, "spec.spec")

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_immutable(obj["spec"], old["spec"], "spec")


class DeviceClassStrategy(SpecStrategy):
    """Write strategy for DeviceClass objects."""

    returns_deleted = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_device_class(obj["spec"])


class ResourceSliceStrategy(SpecStrategy):
    """Write strategy for ResourceSlice objects."""

    returns_deleted = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_resource_slice(obj["spec"], None)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_resource_slice(obj["spec"], old["spec"])


_RESOURCE = "resource.k8s.io"


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_RESOURCE, "ResourceClaim"): ResourceClaimStrategy(),
    (_RESOURCE, "ResourceClaimTemplate"): ResourceClaimTemplateStrategy(),
    (_RESOURCE, "DeviceClass"): DeviceClassStrategy(),
    (_RESOURCE, "ResourceSlice"): ResourceSliceStrategy(),
}
