"""Compute the runtime cost of a CEL call from its arguments. A method's receiver counts as the first argument.

The formulas are those of cel-go and of apiserver's `pkg/cel/library/cost.go`. Unlisted functions cost one unit.
Upstream charges the cost after a call. Here it is charged first, so that a call that exceeds the limit never runs.
"""

from collections.abc import Callable
from math import ceil
from typing import Any

from kube32_sim.apis.cel.cost_calls import AUTHZ_CHECK_COST, REGEX_FACTOR, TRAVERSAL_FACTOR
from kube32_sim.apis.cel.values import SIZED, OptionalValue, iter_scalars

LIST_COST = 10
MAP_COST = 30


def _get_size(value: Any) -> int:
    if type(value) in SIZED:
        return len(value)
    return _get_size(value.value) if type(value) is OptionalValue else 1


def _compute_scan_cost(value: Any, *_: Any) -> int:
    return ceil(_get_size(value) * TRAVERSAL_FACTOR)


def _compute_double_scan_cost(value: Any, *_: Any) -> int:
    return ceil(_get_size(value) * 2 * TRAVERSAL_FACTOR)


def _compute_deep_scan_cost(value: Any, *_: Any) -> int:
    return sum(int(len(item) * TRAVERSAL_FACTOR) if type(item) in SIZED else 1 for item in iter_scalars(value))


def _compute_comparison_cost(left: Any, right: Any) -> int:
    return ceil(min(_get_size(left), _get_size(right)) * TRAVERSAL_FACTOR)


def _compute_concatenation_cost(left: Any, right: Any) -> int:
    return ceil((len(left) + len(right)) * TRAVERSAL_FACTOR) if type(left) in (str, bytes) else 1


def _compute_regex_cost(text: str, pattern: str, *_: Any) -> int:
    return ceil((1 + len(text)) * TRAVERSAL_FACTOR) * ceil(len(pattern) * REGEX_FACTOR)


def _compute_join_cost(values: list[Any], separator: str = "") -> int:
    length = sum(map(_get_size, iter_scalars(values))) + len(separator) * max(0, len(values) - 1)
    return ceil(length * 2 * TRAVERSAL_FACTOR)


def _compute_list_creation_cost(length: float) -> int:
    return max(0, int(length)) + 1 + LIST_COST


def _compute_sort_cost(values: list[Any]) -> int:
    factor = 2 + TRAVERSAL_FACTOR if values and type(values[0]) in (str, bytes) else 2
    return _compute_list_creation_cost(len(values) ** 2 * factor)


CALL_COSTS: dict[str, Callable[..., int]] = {
    **dict.fromkeys(("_==_", "_!=_"), _compute_comparison_cost),
    **dict.fromkeys(("startsWith", "endsWith", "strings.quote", "format", "jsonpatch.escapeKey"), _compute_scan_cost),
    **dict.fromkeys(("lowerAscii", "upperAscii", "substring", "trim", "url", "semver", "isSemver"), _compute_scan_cost),
    **dict.fromkeys(("ip", "isIP", "cidr", "isCIDR", "quantity", "isQuantity"), _compute_scan_cost),
    **dict.fromkeys(("replace", "split", "ip.isCanonical"), _compute_double_scan_cost),
    **dict.fromkeys(("isSorted", "sum", "min", "max", "indexOf", "lastIndexOf"), _compute_deep_scan_cost),
    **dict.fromkeys(("matches", "find", "findAll"), _compute_regex_cost),
    **dict.fromkeys(("sets.contains", "sets.intersects"), lambda left, right: 1 + len(left) * len(right)),
    "sets.equivalent": lambda left, right: 1 + 2 * len(left) * len(right),
    "contains": lambda text, part: _compute_scan_cost(text) * _compute_scan_cost(part),
    "join": _compute_join_cost,
    "check": lambda *_: AUTHZ_CHECK_COST,
    "validate": lambda _, text: _compute_scan_cost(
        text
    ),  # Upstream also multiplies by a factor that depends on the format.
    "lists.range": _compute_list_creation_cost,
    "reverse": lambda values: _compute_list_creation_cost(len(values)),
    "slice": lambda values, start, end: _compute_list_creation_cost(min(len(values), end - start)),
    "flatten": lambda values, depth=1: _compute_list_creation_cost(len(values) * depth),
    "distinct": _compute_sort_cost,
}

RESOLVED_CALL_COSTS: dict[str, Callable[..., int]] = {
    **CALL_COSTS,
    **dict.fromkeys(("_<_", "_<=_", "_>_", "_>=_"), _compute_comparison_cost),
    "_+_": _compute_concatenation_cost,
    "@in": lambda _, values: len(values) if isinstance(values, list) else 1,
    "bytes": lambda value: _compute_scan_cost(value) if type(value) is str else 1,
    "string": lambda value: _compute_scan_cost(value) if type(value) is bytes else 1,
    "sort": _compute_sort_cost,
    "@sortByAssociatedKeys": lambda _, keys: _compute_sort_cost(keys),
}
"""The costs that apply if the type checker narrowed a call to one overload."""
