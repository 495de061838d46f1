"""CEL list functions: `kubernetes.lists`, cel-go's lists and sets, and the helpers that macros expand to."""

from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import Any

from kube32_sim.apis.cel.budget import charge_work
from kube32_sim.apis.cel.functions.declarations import (
    DURATION,
    TIMESTAMP,
    Overload,
    declare_builtin,
    declare_function,
    declare_method,
)
from kube32_sim.apis.cel.values import (
    NO_OVERLOAD_MSG,
    NUMBERS,
    Duration,
    OptionalValue,
    Timestamp,
    UInt,
    are_equal,
    check_int,
    check_uint,
    contains,
)

_SUMMABLE = (("int", "int"), ("uint", "uint"), ("double", "double"), ("duration", DURATION))
_COMPARABLE = (*_SUMMABLE, ("bool", "bool"), ("timestamp", TIMESTAMP), ("string", "string"), ("bytes", "bytes"))


def _check_comparable(values: Sequence[Any]) -> None:
    kinds = {float if kind in NUMBERS else kind for kind in set(map(type, values))}
    if len(kinds) > 1 or not kinds <= {float, bool, str, bytes, Timestamp, Duration}:
        raise ValueError(NO_OVERLOAD_MSG)


def _is_sorted(values: list[Any]) -> bool:
    _check_comparable(values)
    return not any(before > after for before, after in pairwise(values))


def _sum(values: list[Any], zero: Any = 0) -> Any:
    """Return the sum of numbers or durations of one type. For an empty list, return a zero of the type of `zero`.

    Raise `ValueError` if the types differ or, as in upstream, if a partial sum of integers or durations overflows.
    """
    kind = type(values[0] if values else zero)
    if kind not in (*NUMBERS, Duration) or any(type(value) is not kind for value in values):
        raise ValueError(NO_OVERLOAD_MSG)
    check: Callable[[Any], Any] = float if kind is float else check_uint if kind is UInt else check_int
    total = 0
    for value in values:
        total = check(total + (value.nanos if kind is Duration else value))
    return kind(total)


def _find_min(values: list[Any]) -> Any:
    _check_comparable(values)
    if not values:
        raise ValueError("min called on empty list")
    return min(values)


def _find_max(values: list[Any]) -> Any:
    _check_comparable(values)
    if not values:
        raise ValueError("max called on empty list")
    return max(values)


def _find_index(values: list[Any], target: Any) -> int:
    return next((index for index, value in enumerate(values) if are_equal(value, target)), -1)


def _find_last_index(values: list[Any], target: Any) -> int:
    return next((index for index in range(len(values) - 1, -1, -1) if are_equal(values[index], target)), -1)


def _unwrap_all(optionals: list[Any]) -> list[Any]:
    charge_work(len(optionals))
    if not all(isinstance(optional, OptionalValue) for optional in optionals):
        raise ValueError(NO_OVERLOAD_MSG)
    return [optional.value for optional in optionals if optional.present]


def _contains_all(values: list[Any], targets: list[Any]) -> bool:
    return all(contains(values, target) for target in targets)


def _slice(values: list[Any], start: int, end: int) -> list[Any]:
    if start < 0 or end < 0:
        problem = "negative indexes not supported"
    elif start > end:
        problem = "start index must be less than or equal to end index"
    elif end > len(values):
        problem = f"list is length {len(values)}"
    else:
        return values[start:end]
    raise ValueError(f"cannot slice({start}, {end}), {problem}")


def _flatten(values: list[Any], depth: int = 1) -> list[Any]:
    if depth < 0:
        raise ValueError("level must be non-negative")
    charge_work(len(values), visits=1 + len(values))
    flat = []
    for value in values:
        flat += _flatten(value, depth - 1) if depth and isinstance(value, list) else [value]
    return flat


def _remove_duplicates(values: list[Any]) -> list[Any]:
    unique: list[Any] = []
    for value in values:
        if not contains(unique, value):
            unique.append(value)
    return unique


def _sort_by_keys(values: list[Any], keys: list[Any]) -> list[Any]:
    charge_work(len(keys) * len(keys).bit_length())
    _check_comparable(keys)
    charge_work(characters=sum(len(key) for key in keys if isinstance(key, str | bytes)))
    return [values[index] for index in sorted(range(len(keys)), key=keys.__getitem__)]


def _insert_entries(accumulator: dict[Any, Any], entries: dict[Any, Any]) -> dict[Any, Any]:
    charge_work(len(entries))
    for key, value in entries.items():
        if key in accumulator:
            raise ValueError(f"insert failed: key {key} already exists")
        accumulator[key] = value
    return accumulator


OVERLOADS: list[Overload] = [
    *(declare_method("isSorted", f"list_{name}_is_sorted_bool", (f"list<{kind}>",), "bool", _is_sorted)
      for name, kind in _COMPARABLE),
    *(declare_method("sum", f"list_{name}_sum_{name}", (f"list<{kind}>",), kind, _sum) for name, kind in _SUMMABLE),
    *(
        declare_method(function, f"list_{name}_{function}_{name}", (f"list<{kind}>",), kind, implementation)
        for function, implementation in (("min", _find_min), ("max", _find_max))
        for name, kind in _COMPARABLE
    ),
    declare_method("indexOf", "list_a_index_of_int", ("list<~A>", "~A"), "int", _find_index),
    declare_method("lastIndexOf", "list_a_last_index_of_int", ("list<~A>", "~A"), "int", _find_last_index),
    declare_function("optional.unwrap", "optional_unwrap", ("list<optional_type<~A>>",), "list<~A>", _unwrap_all),
    declare_method("unwrapOpt", "optional_unwrapOpt", ("list<optional_type<~A>>",), "list<~A>", _unwrap_all),
]  # fmt: skip

BUILTINS = [
    declare_builtin("sets.contains", ("list", "list"), _contains_all),
    declare_builtin("sets.equivalent", ("list", "list"), lambda a, b: _contains_all(a, b) and _contains_all(b, a)),
    declare_builtin(
        "sets.intersects", ("list", "list"), lambda a, b: bool(b) and any(contains(b, value) for value in a)
    ),
    declare_builtin("@sum", ("list", "~A"), _sum),
    declare_builtin("first", ("list",), lambda values: OptionalValue(bool(values), *values[:1])),
    declare_builtin("last", ("list",), lambda values: OptionalValue(bool(values), *values[-1:])),
    declare_builtin("lists.range", ("int",), lambda count: list(range(count))),
    declare_builtin("reverse", ("list",), lambda values: values[::-1]),
    declare_builtin("slice", ("list", "int", "int"), _slice),
    declare_builtin("flatten", ("list",), _flatten),
    declare_builtin("flatten", ("list", "int"), _flatten),
    declare_builtin("distinct", ("list",), _remove_duplicates),
    declare_builtin("sort", ("list",), lambda values: _sort_by_keys(values, values)),
    declare_builtin("@sortByAssociatedKeys", ("list", "list"), _sort_by_keys),
    # These modify a macro's accumulator in place, which keeps the macro linear.
    declare_builtin("@extend", ("list", "list"), list.__iadd__),
    declare_builtin("cel.@mapInsert", ("map", "map"), _insert_entries),
    declare_builtin(
        "cel.@mapInsert", ("map", "~K", "~V"), lambda entries, key, value: _insert_entries(entries, {key: value})
    ),
]
