"""Parse node selectors, tolerations, pod affinity terms and spread constraints into hashable records."""

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

from kube32_sim.apimachinery.selectors import NOTHING, LabelSelector, Requirement, compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PREFERRED
from kube32_sim.kestrel.models import Taint, Toleration

CORDON = Taint("node.kubernetes.io/unschedulable", "", "NoSchedule")
"""kube-scheduler treats `spec.unschedulable` as this taint, so a pod can tolerate it."""
_OPERATORS = {"In": "in", "NotIn": "notin", "Exists": "exists", "DoesNotExist": "!", "Gt": ">", "Lt": "<"}


class NodeTerm(NamedTuple):
    """A NodeSelectorTerm."""

    labels: LabelSelector
    fields: LabelSelector

    def matches(self, name: str, labels: Mapping[str, str]) -> bool:
        return self.labels.matches(labels) and self.fields.matches({"metadata.name": name})


class PodTerm(NamedTuple):
    """A pod affinity or anti-affinity term.

    `weight` is the term's contribution to node scores. It is positive for preferred affinity, negative for preferred
    anti-affinity and 0 for required anti-affinity. It is None for required affinity, which the profile weighs.
    """

    selector: LabelSelector
    namespaces: frozenset[str]
    namespace_selector: LabelSelector
    topology_key: str
    weight: int | None


class SpreadConstraint(NamedTuple):
    """A topology spread constraint. `required` means DoNotSchedule."""

    selector: LabelSelector
    topology_key: str
    max_skew: int
    required: bool = False
    min_domains: int = 1
    honors_affinity: bool = True
    honors_taints: bool = False


@lru_cache(maxsize=4096)
def intern_selector(*requirements: Requirement) -> LabelSelector:
    """Return a cached selector for the requirements, so that equal selectors can share cache entries."""
    return LabelSelector(requirements)


def parse_node_term(term: JsonObject) -> NodeTerm:
    """Parse a NodeSelectorTerm. An empty or invalid term matches no node."""
    labels = term.get("matchExpressions") or ()
    fields = term.get("matchFields") or ()
    return NodeTerm(_parse_expressions(labels) if labels or fields else NOTHING, _parse_expressions(fields))


def parse_node_selector(selector: JsonObject | None) -> tuple[NodeTerm, ...] | None:
    """Return the terms of a NodeSelector, of which a node must match at least one, or None if `selector` is None."""
    return None if selector is None else tuple(map(parse_node_term, selector.get("nodeSelectorTerms") or ()))


def parse_preferred_nodes(node_affinity: JsonObject) -> tuple[tuple[int, NodeTerm], ...]:
    """Return the (weight, term) pairs of a NodeAffinity's preferences."""
    return tuple(
        (entry.get("weight") or 0, parse_node_term(entry.get("preference") or {}))
        for entry in node_affinity.get(PREFERRED) or ()
    )


def _parse_expressions(expressions: Iterable[JsonObject]) -> LabelSelector:
    requirements = []
    for expression in expressions:
        operator = _OPERATORS.get(expression.get("operator", ""))
        values = tuple(expression.get("values") or ())
        if operator is None or (operator in "<>" and not re.fullmatch(r"[0-9]{1,19}", ",".join(values))):
            return NOTHING
        requirements.append(Requirement(expression.get("key", ""), operator, values))
    return intern_selector(*requirements)


def parse_tolerations(spec: JsonObject) -> Iterator[Toleration]:
    for entry in spec.get("tolerations") or ():
        key, operator, value, effect = (entry.get(field) or "" for field in Toleration._fields)
        if operator in ("", "Equal", "Exists"):  # Lt and Gt match nothing while their feature gate is off.
            yield Toleration(key, operator or "Equal", value, effect)


def _parse_pod_selector(term: JsonObject, labels: Mapping[str, str]) -> LabelSelector:
    """Parse a term's `labelSelector`, adding requirements for `matchLabelKeys` and `mismatchLabelKeys`.

    Their values come from the pod's `labels`. Requirements that the API server has already added are not repeated.
    """
    selector = compile_label_selector(term.get("labelSelector"))
    if selector is NOTHING:
        return selector
    merged = {(requirement.key, requirement.operator) for requirement in selector.requirements}
    missing = [
        Requirement(key, operator, (labels[key],))
        for field, operator in (("matchLabelKeys", "in"), ("mismatchLabelKeys", "notin"))
        for key in term.get(field) or ()
        if key in labels and (key, operator) not in merged
    ]
    return intern_selector(*selector.requirements, *missing)


def parse_pod_term(term: JsonObject, namespace: str, labels: Mapping[str, str], weight: int | None) -> PodTerm:
    """Parse a PodAffinityTerm. `namespace` and `labels` belong to the pod that declares the term."""
    selector = compile_label_selector(term.get("namespaceSelector"))
    return PodTerm(
        _parse_pod_selector(term, labels),
        frozenset(term.get("namespaces") or ((namespace,) if selector is NOTHING else ())),
        selector if selector is NOTHING else intern_selector(*selector.requirements),
        term.get("topologyKey") or "",
        weight,
    )


def parse_spread_constraints(spec: JsonObject, labels: Mapping[str, str]) -> Iterator[SpreadConstraint]:
    for constraint in spec.get("topologySpreadConstraints") or ():
        yield SpreadConstraint(
            _parse_pod_selector(constraint, labels),
            constraint.get("topologyKey") or "",
            constraint.get("maxSkew") or 1,
            required=constraint.get("whenUnsatisfiable") != "ScheduleAnyway",
            min_domains=constraint.get("minDomains") or 1,
            honors_affinity=constraint.get("nodeAffinityPolicy") != "Ignore",
            honors_taints=constraint.get("nodeTaintsPolicy") == "Honor",
        )
