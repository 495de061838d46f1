"""Estimate the cost of CEL functions whose work depends on the size of their arguments.

The formulas come from cel-go (`checker/cost.go`, `ext/sets.go`, `ext/strings.go`) and from apiserver's
`pkg/cel/library/cost.go`. All other functions cost one unit.
"""

from collections.abc import Callable
from dataclasses import dataclass

from kube32_sim.apimachinery.util.integers import MAX_UINT64
from kube32_sim.apis.cel.cost_sizes import ONE, UNKNOWN, ZERO, Range, build_fixed_range
from kube32_sim.apis.cel.tree import DYN, CheckedType, Constant, Expr

TRAVERSAL_FACTOR = 0.1  # cost per character of a scanned string
REGEX_FACTOR = 0.25  # cost per character of a regular expression
_MAX_NAME_FORMAT_REGEX = 128
_MAX_FORMAT_NAME = 64
AUTHZ_CHECK_COST = 350_000
_LIST_CREATE = 10
_STRUCT_CREATE = 40
_IP_SIZE = Range(4, 16)  # bytes
_CONSTANT_EQUALITY_TYPES = {
    "kubernetes.Quantity",
    "kubernetes.Semver",
    "kubernetes.authorization.Authorizer",
    "kubernetes.authorization.PathCheck",
    "kubernetes.authorization.GroupCheck",
    "kubernetes.authorization.ResourceCheck",
    "kubernetes.authorization.Decision",
    "net.IP",
    "net.CIDR",
}


@dataclass(frozen=True, slots=True)
class Operand:
    """The receiver or an argument of a call. Unknown sizes are None, and `element_*` describe list items."""

    expr: Expr
    type: CheckedType
    size: Range | None
    element_type: CheckedType | None = None
    element_size: Range | None = None

    @property
    def size_or_unknown(self) -> Range:
        return UNKNOWN if self.size is None else self.size


@dataclass(frozen=True, slots=True)
class CallCost:
    """The cost of a call, excluding its receiver and arguments, and the result size if it is known."""

    cost: Range
    size: Range | None = None


CostFunction = Callable[[str, Operand | None, list[Operand]], CallCost | None]


def estimate_call_cost(function: str, overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    """Estimate the cost of a call, looking it up by function name and then by overload ID."""
    for estimator in (_COST_BY_FUNCTION.get(function), _COST_BY_OVERLOAD.get(overload)):
        result = estimator(overload, target, args) if estimator else None
        if result is not None:
            return result
    return CallCost(ONE)


def _restrict_to_methods(estimator: Callable[[Operand, list[Operand]], CallCost]) -> CostFunction:
    """Wrap a cost function so that it applies only to calls with a receiver."""

    def cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost | None:
        return estimator(target, args) if target else None

    return cost


def _build_set_cost_function(factor: float) -> CostFunction:
    def cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
        return CallCost(args[0].size_or_unknown.multiply(args[1].size_or_unknown).scale(factor).add(ONE))

    return cost


def _estimate_authz_check_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    return CallCost(build_fixed_range(AUTHZ_CHECK_COST))


def _estimate_selector_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown
    requirements = size.scale(0.5).scale(_LIST_CREATE + _STRUCT_CREATE)
    return CallCost(build_fixed_range(_LIST_CREATE).add(size.scale(TRAVERSAL_FACTOR)).add(requirements))


def _estimate_scan_cost(target: Operand, args: list[Operand]) -> CallCost:
    """Estimate the cost of scanning a list or string, as `isSorted`, `sum` and `indexOf` do."""
    if target.element_type is None:
        return CallCost(target.size_or_unknown.scale(TRAVERSAL_FACTOR))
    element_cost = ONE
    if target.element_type.kind in ("string", "bytes"):
        element_cost = element_cost.add((target.element_size or UNKNOWN).scale(TRAVERSAL_FACTOR))
    return CallCost(target.size_or_unknown.multiply(element_cost))


def _estimate_parsing_cost_with_size(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    return CallCost(args[0].size_or_unknown.scale(TRAVERSAL_FACTOR), args[0].size_or_unknown)


def _estimate_argument_scan_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost | None:
    """Estimate the cost of reading a string argument once. Return None for a call without arguments."""
    return CallCost(args[0].size_or_unknown.scale(TRAVERSAL_FACTOR)) if args else None


def _estimate_canonical_ip_check_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    """Estimate the cost of `ip.isCanonical`, which parses an address and compares it with its canonical form."""
    return CallCost(args[0].size_or_unknown.scale(2 * TRAVERSAL_FACTOR))


def _estimate_traversal_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(target.size_or_unknown.scale(TRAVERSAL_FACTOR), target.size_or_unknown)


def _estimate_replace_cost(target: Operand, args: list[Operand]) -> CallCost:
    size = target.size_or_unknown
    old = args[0].size_or_unknown
    new = args[1].size_or_unknown
    max_replaced, max_retained = _count_replacements(size.max, old.min, replace_all=new.max > old.min)
    min_replaced, min_retained = _count_replacements(size.min, old.max, replace_all=old.max > new.min)
    result_size = Range(min_replaced, max_replaced).multiply(new).add(Range(min_retained, max_retained))
    return CallCost(size.scale(2 * TRAVERSAL_FACTOR), result_size)


def _count_replacements(size: int, old: int, *, replace_all: bool) -> tuple[int, int]:
    """Return the number of replacements and of retained characters for the smallest or the largest result.

    `replace_all` is true if that result is reached by making as many replacements as possible.
    """
    if old == 0:  # An empty string matches between all characters.
        return min(size + 1, MAX_UINT64), size
    return (_divide_rounding_up(size, old), 0) if replace_all else (0, size)


def _divide_rounding_up(dividend: int, divisor: int) -> int:
    return min(-(-dividend // divisor), MAX_UINT64)


def _estimate_split_cost(target: Operand, args: list[Operand]) -> CallCost:
    maximum = target.size_or_unknown.max
    if len(args) > 1:
        limit = args[1].expr
        if isinstance(limit, Constant) and isinstance(limit.value, int):
            maximum = limit.value & MAX_UINT64
    return CallCost(target.size_or_unknown.scale(2 * TRAVERSAL_FACTOR), Range(0, maximum))


def _estimate_join_cost(target: Operand, args: list[Operand]) -> CallCost:
    items = target.size_or_unknown
    size = ZERO
    if target.element_type is not None:
        size = items.multiply(target.element_size or UNKNOWN)
    if args:
        separators = Range(max(items.min - 1, 0), max(items.max - 1, 0))
        size = size.add(args[0].size_or_unknown.multiply(separators))
    return CallCost(size.scale(TRAVERSAL_FACTOR), size)


def _estimate_regex_cost(text: Operand, pattern: Range) -> Range:
    """Estimate the cost of a regex match. The text size is increased by 1 so that an empty string is not free."""
    return text.size_or_unknown.add(ONE).scale(TRAVERSAL_FACTOR).multiply(pattern.scale(REGEX_FACTOR))


def _estimate_regex_find_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(_estimate_regex_cost(target, args[0].size_or_unknown), Range(0, target.size_or_unknown.max))


def _estimate_format_validation_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(args[0].size_or_unknown.scale(TRAVERSAL_FACTOR).scale(_MAX_NAME_FORMAT_REGEX * REGEX_FACTOR))


def _estimate_contains_address_cost(target: Operand, args: list[Operand]) -> CallCost:
    cost = _IP_SIZE.add(_IP_SIZE).scale(TRAVERSAL_FACTOR)
    if args[0].type.kind == "string":
        cost = cost.add(args[0].size_or_unknown.scale(TRAVERSAL_FACTOR))
    return CallCost(cost)


def _estimate_contains_cidr_cost(target: Operand, args: list[Operand]) -> CallCost:
    compared = _estimate_contains_address_cost(target, args)
    return CallCost(compared.cost.add(_IP_SIZE.scale(TRAVERSAL_FACTOR)).add(ONE))


def _estimate_equal_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost | None:
    """Estimate the cost of `==` between two values of the same Kubernetes library type. Otherwise return None."""
    left, right = args
    if left.type != right.type or left.type == DYN:
        return None
    name = left.type.name
    if name in _CONSTANT_EQUALITY_TYPES:
        return CallCost(ONE)
    if name == "kubernetes.NamedFormat":
        return CallCost(Range(1, _MAX_FORMAT_NAME).scale(TRAVERSAL_FACTOR))
    if name == "kubernetes.URL":
        return CallCost(Range(1, right.size.max if right.size else 1).scale(TRAVERSAL_FACTOR))
    return None


def _estimate_ordering_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost | None:
    """Estimate the cost of `<`, `<=`, `>` or `>=` on strings or bytes. Return None for other types."""
    return _estimate_comparison_cost(overload, target, args) if "string" in overload or "bytes" in overload else None


def _estimate_comparison_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    """Estimate the cost of a comparison, which stops at the end of the shorter operand."""
    maximum = min(args[0].size_or_unknown.max, args[1].size_or_unknown.max)
    return CallCost(Range(min(maximum, 1), maximum).scale(TRAVERSAL_FACTOR))


_COST_BY_FUNCTION: dict[str, CostFunction] = {
    "sets.contains": _build_set_cost_function(1),
    "sets.intersects": _build_set_cost_function(1),
    "sets.equivalent": _build_set_cost_function(2),
    "check": _estimate_authz_check_cost,
    "fieldSelector": _estimate_selector_cost,
    "labelSelector": _estimate_selector_cost,
    **dict.fromkeys(
        ("isSorted", "sum", "max", "min", "indexOf", "lastIndexOf"), _restrict_to_methods(_estimate_scan_cost)
    ),
    **dict.fromkeys(
        ("ip", "isIP", "cidr", "isCIDR", "quantity", "isQuantity", "semver", "isSemver"), _estimate_argument_scan_cost
    ),
    "ip.isCanonical": _estimate_canonical_ip_check_cost,
    "url": _estimate_parsing_cost_with_size,
    "jsonpatch.escapeKey": _estimate_parsing_cost_with_size,
    **dict.fromkeys(("lowerAscii", "upperAscii", "substring", "trim"), _restrict_to_methods(_estimate_traversal_cost)),
    "replace": _restrict_to_methods(_estimate_replace_cost),
    "split": _restrict_to_methods(_estimate_split_cost),
    "join": _restrict_to_methods(_estimate_join_cost),
    "find": _restrict_to_methods(_estimate_regex_find_cost),
    "findAll": _restrict_to_methods(_estimate_regex_find_cost),
    "validate": _restrict_to_methods(_estimate_format_validation_cost),
    "containsIP": _restrict_to_methods(_estimate_contains_address_cost),
    "containsCIDR": _restrict_to_methods(_estimate_contains_cidr_cost),
    "_==_": _estimate_equal_cost,
    **dict.fromkeys(("_<_", "_<=_", "_>_", "_>=_"), _estimate_ordering_cost),
}


def _estimate_string_format_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(target.size_or_unknown.scale(TRAVERSAL_FACTOR))


def _estimate_to_bytes_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown
    return CallCost(size.scale(TRAVERSAL_FACTOR), Range(size.min, size.max * 4 & MAX_UINT64))


def _estimate_to_string_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown
    return CallCost(size.scale(TRAVERSAL_FACTOR), Range(size.min // 4, size.max))


def _estimate_quote_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown
    return CallCost(size.scale(TRAVERSAL_FACTOR), Range(size.min + 2 & MAX_UINT64, size.max * 2 + 2 & MAX_UINT64))


def _estimate_in_list_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    return CallCost(args[1].size_or_unknown)


def _estimate_matches_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(_estimate_regex_cost(target, args[0].size_or_unknown))


def _estimate_contains_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(
        target.size_or_unknown.scale(TRAVERSAL_FACTOR).multiply(args[0].size_or_unknown.scale(TRAVERSAL_FACTOR))
    )


def _estimate_concat_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown.add(args[1].size_or_unknown)
    return CallCost(ONE if overload == "add_list" else size.scale(TRAVERSAL_FACTOR), size)


_COST_BY_OVERLOAD: dict[str, CostFunction] = {
    "string_format": _restrict_to_methods(_estimate_string_format_cost),
    "string_to_bytes": _estimate_to_bytes_cost,
    "bytes_to_string": _estimate_to_string_cost,
    "strings_quote": _estimate_quote_cost,
    "starts_with_string": _estimate_argument_scan_cost,
    "ends_with_string": _estimate_argument_scan_cost,
    "in_list": _estimate_in_list_cost,
    "matches_string": _restrict_to_methods(_estimate_matches_cost),
    "contains_string": _restrict_to_methods(_estimate_contains_cost),
    **dict.fromkeys(("add_string", "add_bytes", "add_list"), _estimate_concat_cost),
    "equals": _estimate_comparison_cost,
    "not_equals": _estimate_comparison_cost,
}
