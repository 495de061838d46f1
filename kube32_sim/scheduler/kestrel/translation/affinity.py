"""Convert pod affinity terms to Kestrel's model and report unsupported fields.

Kestrel has no namespaces, so each pod carries its namespace as an extra label (`NAMESPACE`). A term matches on that
label unless it applies to all namespaces. Terms are read with the parser of the `kubernetes` scheduler.
"""

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.apimachinery.selectors import NOTHING, Requirement
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import REQUIRED
from kube32_sim.kestrel.models import NODE, ZONE, Labels, Term
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL
from kube32_sim.scheduler.kestrel.translation.unsupported import FieldProblem, build_unsupported_problem
from kube32_sim.scheduler.kube32.model import list_named_units
from kube32_sim.scheduler.kubernetes.constraints import PodTerm, intern_selector, parse_pod_term

TOPOLOGY_KEYS = {HOSTNAME_LABEL: NODE, ZONE_LABEL: ZONE}
NAMESPACE = ""  # key of the namespace pseudo-label; real label keys are never empty
NAMED_UNIT = "unit:"  # starts the pseudo-label of a pin or bus that a pod names; real label keys have no colon
MATCH_NOTHING: Labels = ((NAMESPACE, ""),)  # no namespace has an empty name


class ParsedTerm(NamedTuple):
    """A required affinity or anti-affinity term, at the path `field` of its pod.

    `source` is the term as Kubernetes reads it. `term` is its Kestrel form, or None if Kestrel does not support it.
    """

    term: Term | None
    problems: tuple[FieldProblem, ...]
    source: PodTerm
    field: str

    def may_select(self, pod: JsonObject) -> bool:
        """Return whether the term can select the pod, assuming that any namespace selector matches."""
        source = self.source
        may_be_in_scope = source.namespace_selector is not NOTHING or get_namespace(pod) in source.namespaces
        return may_be_in_scope and source.selector.matches(get_labels(pod))


def get_namespace(pod: JsonObject) -> str:
    return pod["metadata"].get("namespace") or "default"


def format_namespaced_name(pod: JsonObject) -> str:
    return f"{get_namespace(pod)}/{pod['metadata']['name']}"


def build_pod_labels(pod: JsonObject) -> Labels:
    """Return the pod's sorted labels, including pseudo-labels for its namespace and the pins and buses it names."""
    units = {NAMED_UNIT + name: "" for name in list_named_units(pod["spec"])}
    return tuple(sorted({**(pod["metadata"].get("labels") or {}), **units, NAMESPACE: get_namespace(pod)}.items()))


def parse_required_terms(pod: JsonObject, kind: str) -> tuple[ParsedTerm, ...]:
    """Parse the pod's required terms of one kind, "podAffinity" or "podAntiAffinity"."""
    affinity = ((pod["spec"].get("affinity") or {}).get(kind) or {}).get(REQUIRED) or ()
    return tuple(_parse_term(obj, pod, f"spec.affinity.{kind}.{REQUIRED}[{i}]") for i, obj in enumerate(affinity))


def _parse_term(obj: JsonObject, pod: JsonObject, field: str) -> ParsedTerm:
    source = parse_pod_term(obj, get_namespace(pod), get_labels(pod), weight=None)
    problems = tuple(_check_term(source, field))
    return ParsedTerm(None if problems else _translate_term(source), problems, source, field)


def _check_term(source: PodTerm, field: str) -> Iterator[FieldProblem]:
    if source.topology_key not in TOPOLOGY_KEYS:
        yield build_unsupported_problem(
            f"{field}.topologyKey", f"supports only {HOSTNAME_LABEL} and {ZONE_LABEL}", "use one of them"
        )
    if source.namespace_selector.requirements:
        yield build_unsupported_problem(
            f"{field}.namespaceSelector",
            "cannot select namespaces by label",
            "list their names in the term's namespaces instead",
        )


def _translate_term(source: PodTerm) -> Term:
    """Split a term's requirements into the exact labels by which Kestrel indexes it, and a test for the others."""
    topology = TOPOLOGY_KEYS[source.topology_key]
    if source.selector is NOTHING:
        return Term(MATCH_NOTHING, topology)
    requirements = set(source.selector.requirements)
    if source.namespace_selector is NOTHING:
        requirements.add(Requirement(NAMESPACE, "in", tuple(sorted(source.namespaces))))
    exact = {item for item in requirements if item.operator in ("=", "in") and len(item.values) == 1}
    others = sorted(requirements - exact)
    match = tuple(sorted({(item.key, item.values[0]) for item in exact}))
    return Term(match, topology, intern_selector(*others).matches if others else None)
