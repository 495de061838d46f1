"""Validation and write strategies for dynamic resource allocation (resource.k8s.io)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    invalid_value,
    not_supported,
    required,
    too_long,
    too_many,
)
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy
from kube32_sim.apis.core.pod.validation.scheduling import validate_node_selector
from kube32_sim.apis.core.volume.sources import validate_driver_name
from kube32_sim.apis.validation import validate_immutable

# Validation follows upstream's `pkg/apis/resource/validation`. CEL expressions are not compiled.

Validator = Callable[[Any, str], list[FieldError]]

_MAX_ITEMS = 32
"""Of requests, selectors, constraints, settings each."""

_MAX_SUBREQUESTS = 8
_MAX_DEVICES = 128
_MAX_EXPRESSION_LENGTH = 10 * 1024
_MAX_POOL_LENGTH = 253
_ONE_OF_MSG = "exactly one of `exactly` or `firstAvailable` is required"
_NO_REQUEST_MSG = (
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'"
)


def _validate_list(items: Sequence[Any], maximum: int, check: Validator, path: str) -> list[FieldError]:
    found = [too_many(path, len(items), maximum)] if len(items) > maximum else []
    for index, item in enumerate(items):
        found += check(item, f"{path}[{index}]")
    return found


def _validate_set(
    items: Sequence[Any], maximum: int, check: Validator, key: Callable[[Any], str], path: str
) -> list[FieldError]:
    """A list in which no key comes twice."""
    seen: set[str] = set()

    def check_once(item: Any, at: str) -> list[FieldError]:
        found, name = check(item, at), key(item)
        if name in seen:
            found.append(duplicate(at, name))
        seen.add(name)
        return found

    return _validate_list(items, maximum, check_once, path)


def _name_of(item: JsonObject) -> str:
    return str(item.get("name", ""))


def validate_resource_claim(spec: JsonObject, path: str = "spec") -> list[FieldError]:
    devices, at = spec.get("devices") or {}, f"{path}.devices"
    requests = devices.get("requests") or []
    known = {_name_of(each): {_name_of(sub) for sub in each.get("firstAvailable") or ()} for each in requests}
    known_names = {*known, *(f"{name}/{sub}" for name, subs in known.items() for sub in subs)}

    def reference(name: str, where: str) -> list[FieldError]:
        parts = name.split("/")
        if len(parts) > 2:
            return [invalid_value(where, name, _NO_REQUEST_MSG)]
        found = [error for part in parts for error in _validate_label(part, where)]
        return found if name in known_names else [*found, invalid_value(where, name, _NO_REQUEST_MSG)]

    def constraint(item: JsonObject, where: str) -> list[FieldError]:
        found = _validate_set(item.get("requests") or [], _MAX_ITEMS, reference, str, f"{where}.requests")
        if not item.get("matchAttribute") and not item.get("distinctAttribute"):
            found.append(required(f"{where}.matchAttribute"))
        return found

    def setting(item: JsonObject, where: str) -> list[FieldError]:
        return _validate_set(
            item.get("requests") or [], _MAX_ITEMS, reference, str, f"{where}.requests"
        ) + _validate_opaque(item, where)

    found = _validate_set(requests, _MAX_ITEMS, _validate_request, _name_of, f"{at}.requests")
    found += _validate_list(devices.get("constraints") or [], _MAX_ITEMS, constraint, f"{at}.constraints")
    return found + _validate_list(devices.get("config") or [], _MAX_ITEMS, setting, f"{at}.config")


def _validate_label(name: str, path: str) -> list[FieldError]:
    return [invalid_value(path, name, reason) for reason in names.validate_dns1123_label(name)]


def _validate_request(request: JsonObject, path: str) -> list[FieldError]:
    found = _validate_label(_name_of(request), f"{path}.name")
    exact, alternatives = request.get("exactly"), request.get("firstAvailable") or []
    if exact is None and not alternatives:
        found.append(required(path, _ONE_OF_MSG))
    elif exact is not None and alternatives:
        found.append(invalid_value(path, None, f"{_ONE_OF_MSG}, but multiple fields are set"))
    elif exact is not None:
        found += _validate_exact_request(exact, f"{path}.exactly")
    else:
        found += _validate_set(alternatives, _MAX_SUBREQUESTS, _validate_subrequest, _name_of, f"{path}.firstAvailable")
    return found


def _validate_subrequest(request: JsonObject, path: str) -> list[FieldError]:
    return _validate_label(_name_of(request), f"{path}.name") + _validate_exact_request(request, path)


_MODES = ("All", "ExactCount")


def _validate_exact_request(request: JsonObject, path: str) -> list[FieldError]:
    name, at = request.get("deviceClassName", ""), f"{path}.deviceClassName"
    found = (
        [invalid_value(at, name, reason) for reason in names.validate_dns1123_subdomain(name)]
        if name
        else [required(at)]
    )
    found += _validate_list(request.get("selectors") or [], _MAX_ITEMS, _validate_selector, f"{path}.selectors")
    mode, count = request.get("allocationMode", ""), request.get("count", 0)
    if mode not in _MODES:
        found.append(not_supported(f"{path}.allocationMode", mode, _MODES))
    elif mode == "All" and count:
        found.append(invalid_value(f"{path}.count", count, "must not be specified when allocationMode is 'All'"))
    elif mode == "ExactCount" and count <= 0:
        found.append(invalid_value(f"{path}.count", count, "must be greater than zero"))
    return found


def _validate_selector(selector: JsonObject, path: str) -> list[FieldError]:
    expression = selector.get("cel")
    if expression is None:
        return [required(f"{path}.cel")]
    size = names.byte_length(expression.get("expression", ""))
    return [too_long(f"{path}.cel.expression", _MAX_EXPRESSION_LENGTH)] if size > _MAX_EXPRESSION_LENGTH else []


def _validate_opaque(setting: JsonObject, path: str) -> list[FieldError]:
    opaque, at = setting.get("opaque"), f"{path}.opaque"
    if opaque is None:
        return [required(at)]
    found = validate_driver_name(opaque.get("driver", ""), f"{at}.driver")
    return found if opaque.get("parameters") is not None else [*found, required(f"{at}.parameters")]


def validate_device_class(spec: JsonObject) -> list[FieldError]:
    found = _validate_list(spec.get("selectors") or [], _MAX_ITEMS, _validate_selector, "spec.selectors")
    found += _validate_list(spec.get("config") or [], _MAX_ITEMS, _validate_opaque, "spec.config")
    name = spec.get("extendedResourceName")
    if name is not None and (
        "/" not in name or "kubernetes.io/" in name or names.validate_qualified_name(f"requests.{name}")
    ):
        found.append(invalid_value("spec.extendedResourceName", name, "must be a valid extended resource name"))
    return found


_NODE_SELECTION_FIELDS = ("nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection")
_NODE_SELECTION_MSG = f"exactly one of {', '.join(f'`{place}`' for place in _NODE_SELECTION_FIELDS)} is required"


def validate_resource_slice(spec: JsonObject, old: JsonObject | None) -> list[FieldError]:
    pool = spec.get("pool") or {}
    found = validate_driver_name(spec.get("driver", ""), "spec.driver") + _validate_pool(pool)
    if old is not None:
        found += validate_immutable(pool.get("name"), (old.get("pool") or {}).get("name"), "spec.pool.name")
        for field in ("driver", "nodeName"):
            found += validate_immutable(spec.get(field), old.get(field), f"spec.{field}")
    found += _validate_node_selection(spec)

    def device(item: JsonObject, path: str) -> list[FieldError]:
        return _validate_label(_name_of(item), f"{path}.name")

    return found + _validate_set(spec.get("devices") or [], _MAX_DEVICES, device, _name_of, "spec.devices")


def _validate_pool(pool: JsonObject) -> list[FieldError]:
    name, path = _name_of(pool), "spec.pool.name"
    found = [] if name else [required(path)]
    if len(name) > _MAX_POOL_LENGTH:
        found.append(too_long(path, _MAX_POOL_LENGTH))
    parts: Iterable[str] = name.split("/") if name else ()
    found += [invalid_value(path, part, reason) for part in parts for reason in names.validate_dns1123_subdomain(part)]
    count, generation = pool.get("resourceSliceCount", 0), pool.get("generation", 0)
    if count <= 0:
        found.append(invalid_value("spec.pool.resourceSliceCount", count, "must be greater than zero"))
    if generation < 0:
        found.append(invalid_value("spec.pool.generation", generation, "must be greater than or equal to zero"))
    return found


def _validate_node_selection(spec: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    given = [f"`{place}`" for place in _NODE_SELECTION_FIELDS if spec.get(place)]
    if "nodeName" in spec:
        node, path = spec["nodeName"], "spec.nodeName"
        found += [invalid_value(path, node, reason) for reason in names.validate_dns1123_subdomain(node)]
    if spec.get("nodeSelector"):
        found += validate_node_selector(spec["nodeSelector"], "spec.nodeSelector")
    for field in ("allNodes", "perDeviceNodeSelection"):
        if spec.get(field) is False:
            found.append(invalid_value(f"spec.{field}", False, "must be either unset or set to true"))
    if not given:
        found.append(required("spec", _NODE_SELECTION_MSG))
    elif len(given) > 1:
        found.append(
            invalid_value("spec", f"{{{', '.join(given)}}}", f"{_NODE_SELECTION_MSG}, but multiple fields are set")
        )
    return found


class ResourceClaimStrategy(SpecStrategy):
    """A device claim: what it asks for never changes."""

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
    returns_deleted = True

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        _default_requests(spec.get("spec") or {})

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_resource_claim(obj["spec"].get("spec") or {}, "spec.spec")

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_immutable(obj["spec"], old["spec"], "spec")


class DeviceClassStrategy(SpecStrategy):
    returns_deleted = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_device_class(obj["spec"])


class ResourceSliceStrategy(SpecStrategy):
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
