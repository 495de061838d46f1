"""Redeclare the standard CEL functions for which Kubernetes has additional overloads.

Kubernetes can compare numbers of different types (`1 < 1.5`) and convert addresses to strings.
"""

from __future__ import annotations

from itertools import permutations
from operator import ge, gt, le, lt

from kube32_sim.apis.cel.functions.declarations import DURATION, TIMESTAMP, Overload, function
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


def _build_comparison_overloads(operator: str, id_prefix: str) -> list[Overload]:
    overloads = [
        function(operator, f"{id_prefix}_{name}", (kind, kind), "bool", _COMPARATORS[operator])
        for name, kind in (*_NUMBERS, *_NON_NUMERIC_TYPES)
    ]
    for (left, left_kind), (right, right_kind) in permutations(_NUMBERS, 2):
        overloads.append(
            function(operator, f"{id_prefix}_{left}_{right}", (left_kind, right_kind), "bool", _COMPARATORS[operator])
        )
    return overloads


OVERLOADS = [
    *(overload for operator, word in _OPERATORS.items() for overload in _build_comparison_overloads(operator, word)),
    *(function("string", f"{name}_to_string", (kind,), "string", to_string) for name, kind in _TO_STRING),
]
