"""What calls of functions cost, beyond one unit and their arguments: those whose work grows with what they are given.

The figures are cel-go's (`checker/cost.go`, `ext/sets.go`, `ext/strings.go`) and those of apiserver's
`pkg/cel/library/cost.go` for Kubernetes' functions.  Functions that are not here cost one unit.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from kube32_sim.apis.cel.cost_sizes import MAX_UINT64, ONE, UNKNOWN, ZERO, Range, fixed_range
from kube32_sim.apis.cel.tree import DYN, Constant, Expr, Type

TRAVERSAL_FACTOR = 0.1
"""Per character of a string that is looked at."""
_REGEX_FACTOR = 0.25
"""Per character of a regular expression."""
_MAX_NAME_FORMAT_REGEX = 128
_MAX_FORMAT_NAME = 64
_AUTHZ_CHECK_COST = 350_000
_LIST_CREATE = 10
_STRUCT_CREATE = 40
_IP_SIZE = Range(4, 16)
"""Bytes of an IP address."""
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
    """A target or an argument of a call.

    size: None where nothing is known of it.  element: of a list: its type and, where a schema tells it, its size.
    """

    expr: Expr
    type: Type
    size: Range | None
    element_type: Type | None = None
    element_size: Range | None = None

    @property
    def size_or_unknown(self) -> Range:
        return UNKNOWN if self.size is None else self.size


@dataclass(frozen=True, slots=True)
class CallCost:
    """cost: of the call without its target and arguments.  size: of the result, if that is known."""

    cost: Range
    size: Range | None = None


CostFunction = Callable[[str, Operand | None, list[Operand]], CallCost | None]


def call_cost(function: str, overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    """overload: the id of the declaration that is called; those of the standard library are named alike everywhere."""
    for calculation in (_FUNCTIONS.get(function), _STANDARD.get(overload)):
        found = calculation(overload, target, args) if calculation else None
        if found is not None:
            return found
    return CallCost(ONE)


def _method_only(calculation: Callable[[Operand, list[Operand]], CallCost]) -> CostFunction:
    """Of a function that is only known as a method."""

    def cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost | None:
        return calculation(target, args) if target else None

    return cost


def _sets_cost(factor: float) -> CostFunction:
    def cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
        return CallCost(args[0].size_or_unknown.times(args[1].size_or_unknown).scaled(factor).plus(ONE))

    return cost


def _authz_check_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    return CallCost(fixed_range(_AUTHZ_CHECK_COST))


def _selector_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown
    requirements = size.scaled(0.5).scaled(_LIST_CREATE + _STRUCT_CREATE)
    return CallCost(fixed_range(_LIST_CREATE).plus(size.scaled(TRAVERSAL_FACTOR)).plus(requirements))


def _scan_cost(target: Operand, args: list[Operand]) -> CallCost:
    """isSorted, sum, max, min of lists; indexOf and lastIndexOf of lists and strings."""
    if target.element_type is None:
        return CallCost(target.size_or_unknown.scaled(TRAVERSAL_FACTOR))
    each = ONE
    if target.element_type.kind in ("string", "bytes"):
        each = each.plus((target.element_size or UNKNOWN).scaled(TRAVERSAL_FACTOR))
    return CallCost(target.size_or_unknown.times(each))


def _sized_parse_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    return CallCost(args[0].size_or_unknown.scaled(TRAVERSAL_FACTOR), args[0].size_or_unknown)


def _parse_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost | None:
    """Functions that make a value of a text; None for `ip()` of a CIDR, which has none."""
    return CallCost(args[0].size_or_unknown.scaled(TRAVERSAL_FACTOR)) if args else None


def _canonical_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    """Read, and compared with what it would be written as."""
    return CallCost(args[0].size_or_unknown.scaled(2 * TRAVERSAL_FACTOR))


def _traversal_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(target.size_or_unknown.scaled(TRAVERSAL_FACTOR), target.size_or_unknown)


def _replace_cost(target: Operand, args: list[Operand]) -> CallCost:
    size, old, new = target.size_or_unknown, args[0].size_or_unknown, args[1].size_or_unknown
    most_replaced, most_kept = _count_replacements(size.max, old.min, grows=new.max > old.min)
    least_replaced, least_kept = _count_replacements(size.min, old.max, grows=old.max > new.min)
    made = Range(least_replaced, most_replaced).times(new).plus(Range(least_kept, most_kept))
    return CallCost(size.scaled(2 * TRAVERSAL_FACTOR), made)


def _count_replacements(size: int, old: int, *, grows: bool) -> tuple[int, int]:
    """How often a text of `old` characters is replaced in one of `size`, and how many characters are kept at least.

    grows: the result is at its longest (or shortest) with as many replacements as fit.
    """
    if old == 0:  # between all characters
        return min(size + 1, MAX_UINT64), size
    return (_ceil_div(size, old), 0) if grows else (0, size)


def _ceil_div(size: int, old: int) -> int:
    """Rounded up."""
    return min(-(-size // old), MAX_UINT64)


def _split_cost(target: Operand, args: list[Operand]) -> CallCost:
    maximum = target.size_or_unknown.max
    if len(args) > 1:
        limit = args[1].expr
        if isinstance(limit, Constant) and isinstance(limit.value, int):
            maximum = limit.value & MAX_UINT64
    return CallCost(target.size_or_unknown.scaled(2 * TRAVERSAL_FACTOR), Range(0, maximum))


def _join_cost(target: Operand, args: list[Operand]) -> CallCost:
    items, size = target.size_or_unknown, ZERO
    if target.element_type is not None:
        size = items.times(target.element_size or UNKNOWN)
    if args:
        separators = Range(max(items.min - 1, 0), max(items.max - 1, 0))
        size = size.plus(args[0].size_or_unknown.times(separators))
    return CallCost(size.scaled(TRAVERSAL_FACTOR), size)


def _regex_cost(text: Operand, pattern: Range) -> Range:
    """Even an empty text costs what the pattern does."""
    return text.size_or_unknown.plus(ONE).scaled(TRAVERSAL_FACTOR).times(pattern.scaled(_REGEX_FACTOR))


def _find_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(_regex_cost(target, args[0].size_or_unknown), Range(0, target.size_or_unknown.max))


def _validate_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(args[0].size_or_unknown.scaled(TRAVERSAL_FACTOR).scaled(_MAX_NAME_FORMAT_REGEX * _REGEX_FACTOR))


def _contains_address_cost(target: Operand, args: list[Operand]) -> CallCost:
    cost = _IP_SIZE.plus(_IP_SIZE).scaled(TRAVERSAL_FACTOR)
    if args[0].type.kind == "string":
        cost = cost.plus(args[0].size_or_unknown.scaled(TRAVERSAL_FACTOR))
    return CallCost(cost)


def _contains_cidr_cost(target: Operand, args: list[Operand]) -> CallCost:
    compared = _contains_address_cost(target, args)
    return CallCost(compared.cost.plus(_IP_SIZE.scaled(TRAVERSAL_FACTOR)).plus(ONE))


def _equal_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost | None:
    """Of values that only Kubernetes' functions make; None for all others."""
    one, other = args
    if one.type != other.type or one.type == DYN:
        return None
    name = one.type.name
    if name in _CONSTANT_EQUALITY_TYPES:
        return CallCost(ONE)
    if name == "kubernetes.NamedFormat":
        return CallCost(Range(1, _MAX_FORMAT_NAME).scaled(TRAVERSAL_FACTOR))
    if name == "kubernetes.URL":
        return CallCost(Range(1, other.size.max if other.size else 1).scaled(TRAVERSAL_FACTOR))
    return None


def _ordering_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost | None:
    """Of texts and bytes; the overloads are declared with more types than the standard library has, under other ids."""
    return _comparison_cost(overload, target, args) if "string" in overload or "bytes" in overload else None


def _comparison_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    """Up to the end of the shorter one."""
    maximum = min(args[0].size_or_unknown.max, args[1].size_or_unknown.max)
    return CallCost(Range(min(maximum, 1), maximum).scaled(TRAVERSAL_FACTOR))


_FUNCTIONS: dict[str, CostFunction] = {
    "sets.contains": _sets_cost(1),
    "sets.intersects": _sets_cost(1),
    "sets.equivalent": _sets_cost(2),
    "check": _authz_check_cost,
    "fieldSelector": _selector_cost,
    "labelSelector": _selector_cost,
    **dict.fromkeys(("isSorted", "sum", "max", "min", "indexOf", "lastIndexOf"), _method_only(_scan_cost)),
    **dict.fromkeys(("ip", "isIP", "cidr", "isCIDR", "quantity", "isQuantity", "semver", "isSemver"), _parse_cost),
    "ip.isCanonical": _canonical_cost,
    "url": _sized_parse_cost,
    "jsonpatch.escapeKey": _sized_parse_cost,
    **dict.fromkeys(("lowerAscii", "upperAscii", "substring", "trim"), _method_only(_traversal_cost)),
    "replace": _method_only(_replace_cost),
    "split": _method_only(_split_cost),
    "join": _method_only(_join_cost),
    "find": _method_only(_find_cost),
    "findAll": _method_only(_find_cost),
    "validate": _method_only(_validate_cost),
    "containsIP": _method_only(_contains_address_cost),
    "containsCIDR": _method_only(_contains_cidr_cost),
    "_==_": _equal_cost,
    **dict.fromkeys(("_<_", "_<=_", "_>_", "_>=_"), _ordering_cost),
}


def _format_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(target.size_or_unknown.scaled(TRAVERSAL_FACTOR))


def _to_bytes_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown
    return CallCost(size.scaled(TRAVERSAL_FACTOR), Range(size.min, size.max * 4 & MAX_UINT64))


def _to_string_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown
    return CallCost(size.scaled(TRAVERSAL_FACTOR), Range(size.min // 4, size.max))


def _quote_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown
    return CallCost(size.scaled(TRAVERSAL_FACTOR), Range(size.min + 2 & MAX_UINT64, size.max * 2 + 2 & MAX_UINT64))


def _affix_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    return CallCost(args[0].size_or_unknown.scaled(TRAVERSAL_FACTOR))


def _in_list_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    return CallCost(args[1].size_or_unknown)


def _matches_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(_regex_cost(target, args[0].size_or_unknown))


def _contains_cost(target: Operand, args: list[Operand]) -> CallCost:
    return CallCost(
        target.size_or_unknown.scaled(TRAVERSAL_FACTOR).times(args[0].size_or_unknown.scaled(TRAVERSAL_FACTOR))
    )


def _concat_cost(overload: str, target: Operand | None, args: list[Operand]) -> CallCost:
    size = args[0].size_or_unknown.plus(args[1].size_or_unknown)
    return CallCost(ONE if overload == "add_list" else size.scaled(TRAVERSAL_FACTOR), size)


_STANDARD: dict[str, CostFunction] = {
    "string_format": _method_only(_format_cost),
    "string_to_bytes": _to_bytes_cost,
    "bytes_to_string": _to_string_cost,
    "strings_quote": _quote_cost,
    "starts_with_string": _affix_cost,
    "ends_with_string": _affix_cost,
    "in_list": _in_list_cost,
    "matches_string": _method_only(_matches_cost),
    "contains_string": _method_only(_contains_cost),
    **dict.fromkeys(("add_string", "add_bytes", "add_list"), _concat_cost),
    "equals": _comparison_cost,
    "not_equals": _comparison_cost,
}
