"""Kubernetes' own functions in CEL: what they are called, which types they take, and what they do."""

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
    for module in (
        comparisons,
        strings,
        lists,
        urls,
        addresses,
        quantities,
        semvers,
        formats,
        authorizer,
    )
    for overload in module.OVERLOADS
]
"""All that Kubernetes 1.36 adds, but for what the library has as extensions of its own (sets, optional values)."""

RUNTIME_OVERLOADS = [*OVERLOADS, *lists.RUNTIME_OVERLOADS]
"""These, and what is only called by expressions that macros have become."""
