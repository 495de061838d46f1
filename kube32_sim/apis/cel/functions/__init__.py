"""Declarations and implementations of the functions that Kubernetes adds to CEL."""

from __future__ import annotations

from kube32_sim.apis.cel.functions import (
    addresses,
    authorizer,
    comparisons,
    formats,
    lists,
    quantities,
    semvers,
    strings,
    urls,
)
from kube32_sim.apis.cel.functions.declarations import Overload

OVERLOADS: list[Overload] = [
    overload
    for module in (comparisons, strings, lists, urls, addresses, quantities, semvers, formats, authorizer)
    for overload in module.OVERLOADS
]
"""All functions that Kubernetes 1.36 adds, except sets and optionals, which the CEL library provides."""

RUNTIME_OVERLOADS = [*OVERLOADS, *lists.RUNTIME_OVERLOADS]  # includes functions that only macros call
