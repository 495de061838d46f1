"""Convert pod affinity terms to Kestrel's model and report unsupported fields.

Kestrel has no namespaces, so each pod carries its namespace as an extra label (`NAMESPACE`). A term matches on that
label unless it applies to all namespaces.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod import PREFERRED, REQUIRED
from kube32_sim.kestrel.models import NODE, ZONE, Labels, Term
from kube32_sim.scheduler.cache import HOSTNAME_LABEL, ZONE_LABEL
from kube32_sim.scheduler.kestrel.translation.unsupported import FieldProblem, build_unsupported_problem
from kube32_sim.scheduler.kube32.model import list_named_units

TOPOLOGY_KEYS = {HOSTNAME_LABEL: NODE, ZONE_LABEL: ZONE}
NAMESPACE = ""  # key of the namespace pseudo-label; real label keys are never empty
NAMED_UNIT = "unit:"  # starts the pseudo-label of a pin or bus that a pod names; real label keys have no colon
MATCH_NOTHING: Labels = ((NAMESPACE, ""),)  # no namespace has an empty name


class ParsedTerm(NamedTuple):
    """A required affinity or anti-affinity term of a pod in `namespace`.

    `obj` is the term as it appears in the Pod. `term` is its Kestrel form, or None if Kestrel does not support it.
    """

    term: Term | None
    problems: tuple[FieldProblem, ...]
    obj: JsonObject
    namespace: str

    def may_select(self, pod: JsonObject) -> bool:
        """Return whether the term can select the pod, assuming that any namespace selector matches."""
        obj = self.obj
        namespaces = obj.get("namespaces") or (self.namespace,)
        if obj.get("namespaceSelector") is None and get_namespace(pod) not in namespaces:
            return False
        return compile_label_selector(obj.get("labelSelector")).matches(pod["metadata"].get("labels") or {})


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
    namespace = get_namespace(pod)
    return tuple(_parse_term(obj, namespace, f"spec.affinity.{kind}.{REQUIRED}[{i}]") for i, obj in enumerate(affinity))


def check_preferred_terms(pod: JsonObject) -> Iterator[FieldProblem]:
    affinity = pod["spec"].get("affinity") or {}
    for kind in ("podAffinity", "podAntiAffinity"):
        if (affinity.get(kind) or {}).get(PREFERRED):
            yield build_unsupported_problem(f"spec.affinity.{kind}.{PREFERRED}", "supports only required terms")


def _parse_term(obj: JsonObject, namespace: str, field: str) -> ParsedTerm:
    problems = tuple(_check_term(obj, field))
    term = None if problems else Term(_get_required_labels(obj, namespace), TOPOLOGY_KEYS[obj["topologyKey"]])
    return ParsedTerm(term, problems, obj, namespace)


def _check_term(obj: JsonObject, field: str) -> Iterator[FieldProblem]:
    if obj.get("topologyKey") not in TOPOLOGY_KEYS:
        yield build_unsupported_problem(f"{field}.topologyKey", f"supports only {HOSTNAME_LABEL} and {ZONE_LABEL}")
    if (obj.get("labelSelector") or {}).get("matchExpressions"):
        yield build_unsupported_problem(f"{field}.labelSelector.matchExpressions", "supports only matchLabels")
    for key in ("matchLabelKeys", "mismatchLabelKeys"):
        if obj.get(key):
            yield build_unsupported_problem(f"{field}.{key}", "supports only matchLabels")
    if obj.get("namespaceSelector"):
        yield build_unsupported_problem(f"{field}.namespaceSelector", "cannot select namespaces by label")
    elif obj.get("namespaceSelector") is None and len(set(obj.get("namespaces") or ())) > 1:
        yield build_unsupported_problem(f"{field}.namespaces", "supports only one namespace or all namespaces per term")


def _get_required_labels(obj: JsonObject, namespace: str) -> Labels:
    """Return the labels that a term requires, including the namespace unless it selects all namespaces."""
    selector = obj.get("labelSelector")
    if selector is None:
        return MATCH_NOTHING
    match = dict(selector.get("matchLabels") or {})
    if obj.get("namespaceSelector") is None:
        match[NAMESPACE] = next(iter(obj.get("namespaces") or ()), namespace)
    return tuple(sorted(match.items()))
