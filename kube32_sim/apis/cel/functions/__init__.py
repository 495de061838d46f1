"""Implement CEL functions, and declare those that Kubernetes adds.

Follows `staging/src/k8s.io/apiserver/pkg/cel/library` and `vendor/github.com/google/cel-go` of Kubernetes 1.36.
"""

from kube32_sim.apis.cel.functions import (
    addresses,
    authorizer,
    comparisons,
    formats,
    lists,
    quantities,
    semvers,
    standard,
    strings,
    times,
    urls,
)
from kube32_sim.apis.cel.functions.declarations import Overload

OVERLOADS: list[Overload] = [
    overload
    for module in (comparisons, strings, lists, urls, addresses, quantities, semvers, formats, authorizer)
    for overload in module.OVERLOADS
]
"""The overloads to declare to the type checker, in addition to those of the CEL library and its extensions."""

RUNTIME_OVERLOADS = [*standard.BUILTINS, *strings.BUILTINS, *lists.BUILTINS, *times.BUILTINS, *OVERLOADS]
