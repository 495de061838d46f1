"""Redeclare the standard CEL functions for which Kubernetes has additional overloads.

Kubernetes can compare numbers of different types (`1 < 1.5`) and convert addresses to strings.
"""

from collections.abc import Callable
from functools import partial
from itertools import permutations
from math import isnan
from operator import ge, gt, le, lt

from kube32_sim.apis.cel.functions.declarations import DURATION, TIMESTAMP, Overload, declare_function
from kube32_sim.apis.cel.functions.standard import to_string

_NUMBERS = (("int64", "int"), ("uint64", "uint"), ("double", "double"))
_NON_NUMERIC_TYPES = (
    ("bool", "bool"),
    ("string", "string"),
    ("bytes", "bytes"),
    ("timestamp", TIMESTAMP),
    ("duration", DURATION),
)
_OPERATORS = {"_<_": "less", "_<=_": "less_equals", "_>_": "greater", "_>=_": "greater_equals"}
_COMPARATORS = {"_<_": lt, "_<=_": le, "_>_": gt, "_>=_": ge}
_TO_STRING = (*_NUMBERS, *_NON_NUMERIC_TYPES)

REPLACED_FUNCTIONS = (*_OPERATORS, "string")  # excluded from the checker's standard library


def _compare_as_doubles(compare: Callable[[float, float], bool], left: float, right: float) -> bool:
    if isnan(left) or isnan(right):
        raise ValueError("NaN values cannot be ordered")
    return compare(float(left), float(right))


def _build_comparison_overloads(operator: str, id_prefix: str) -> list[Overload]:
    signatures = {name: (kind, kind) for name, kind in (*_NUMBERS, *_NON_NUMERIC_TYPES)}
    for (left, left_kind), (right, right_kind) in permutations(_NUMBERS, 2):
        signatures[f"{left}_{right}"] = (left_kind, right_kind)
    exact = _COMPARATORS[operator]
    rounded = partial(_compare_as_doubles, exact)
    return [
        declare_function(operator, f"{id_prefix}_{name}", kinds, "bool", rounded if "double" in kinds else exact)
        for name, kinds in signatures.items()
    ]


OVERLOADS = [
    *(overload for operator, word in _OPERATORS.items() for overload in _build_comparison_overloads(operator, word)),
    *(declare_function("string", f"{name}_to_string", (kind,), "string", to_string) for name, kind in _TO_STRING),
]
