"""Check and evaluate the CEL expressions of device selectors. Import this module on demand: it loads CEL."""

from collections.abc import Callable
from functools import lru_cache
from typing import Any

import orjson

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.cel.environment import Environment, Program
from kube32_sim.apis.cel.functions.quantities import parse_quantity
from kube32_sim.apis.cel.functions.semvers import parse_semver
from kube32_sim.apis.cel.messages import CompileError, EvaluationError
from kube32_sim.apis.cel.types import BOOL, DYN, STRING, build_map_type, build_object_type
from kube32_sim.apis.cel.values import MapOfMaps, get_type_name

_FIELDS = {
    "driver": STRING,
    "allowMultipleAllocations": BOOL,
    "attributes": build_map_type(build_map_type(DYN)),
    "capacity": build_map_type(build_map_type(DYN)),
}
_ENVIRONMENT = Environment({"device": build_object_type("kubernetes.DRADevice", _FIELDS)}, bindings=True)


def validate_device_expression(expression: str) -> list[str]:
    """Type-check a device selector expression. Return a list with one error message, or an empty list.

    Evaluation cost is not estimated.
    """
    try:
        kind = _ENVIRONMENT.check(expression)
    except CompileError as error:
        return [f"{error.stage} failed: {error}"]
    return [] if kind in (BOOL, DYN) else [f"must evaluate to bool or the unknown type, not {kind.format_name()}"]


def encode_device(driver: str, device: JsonObject) -> bytes:
    """Encode the part of a ResourceSlice's device that selectors can read. Identical devices share cached results."""
    return orjson.dumps([driver, device.get("attributes") or {}, device.get("capacity") or {}])


@lru_cache(maxsize=16384)
def match_device(expression: str, encoded_device: bytes) -> bool:
    """Return whether a selector matches a device. Raise ValueError, with upstream's message, if it fails."""
    driver, attributes, capacity = orjson.loads(encoded_device)
    device = {
        "driver": driver,
        "allowMultipleAllocations": False,
        "attributes": _group_by_domain(driver, attributes, _convert_attribute),
        "capacity": _group_by_domain(driver, capacity, lambda entry: parse_quantity(str(entry.get("value", 0)))),
    }
    try:
        result = _compile(expression).evaluate({"device": device})
    except CompileError as error:
        raise ValueError(f"CEL compile error: {error}") from None
    except EvaluationError as error:
        raise ValueError(f"CEL runtime error: {error}") from None
    if not isinstance(result, bool):
        raise ValueError(
            f"CEL runtime error: CEL result of type {get_type_name(result)} could not be converted to bool"
        )
    return result


@lru_cache(maxsize=256)
def _compile(expression: str) -> Program:
    return _ENVIRONMENT.compile(expression)


def _group_by_domain(driver: str, entries: JsonObject, convert: Callable[[JsonObject], Any]) -> MapOfMaps:
    """Group attributes or capacities by the domain in their names, which defaults to the driver's name."""
    domains = MapOfMaps()
    for qualified_name, entry in entries.items():
        domain, _, name = qualified_name.rpartition("/")
        domains.setdefault(domain or driver, {})[name] = convert(entry)
    return domains


def _convert_attribute(attribute: JsonObject) -> Any:
    [(kind, value)] = attribute.items()
    return parse_semver(value) if kind == "version" else value
