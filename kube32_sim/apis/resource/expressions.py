"""Type-check the CEL expressions of device selectors. Import this module on demand: it loads the CEL library."""

from __future__ import annotations

from kube32_sim.apis.cel.environment import CompileError, Environment
from kube32_sim.apis.cel.types import BOOL, DYN, STRING, build_map_type, build_object_type

_FIELDS = {
    "driver": STRING,
    "allowMultipleAllocations": BOOL,
    "attributes": build_map_type(build_map_type(DYN)),
    "capacity": build_map_type(build_map_type(DYN)),
}
_ENVIRONMENT = Environment({"device": build_object_type("kubernetes.DRADevice", _FIELDS)})


def validate_device_expression(expression: str) -> list[str]:
    """Type-check a device selector expression. Return a list with one error message, or an empty list.

    An expression that contains `cel.bind` is accepted without checking. Evaluation cost is not estimated.
    """
    if "cel.bind" in expression:  # Only device selectors may use this macro, so the shared environment lacks it.
        return []
    try:
        kind = _ENVIRONMENT.check(expression)
    except CompileError as error:
        return [f"compilation failed: {error}"]
    return [] if kind in (BOOL, DYN) else [f"must evaluate to bool or the unknown type, not {kind.format_name()}"]
