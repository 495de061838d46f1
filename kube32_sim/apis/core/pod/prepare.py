"""Prepare a new pod for validation by expanding label keys and converting AppArmor annotations."""

from collections.abc import Iterator, Sequence

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import iter_pod_affinity_terms
from kube32_sim.apis.core.pod.validation.annotations import iter_app_armor_profiles


def merge_label_keys(pod: JsonObject) -> None:
    """Add the requirements implied by `matchLabelKeys` and `mismatchLabelKeys` to the pod's label selectors."""
    for term, added in _iter_label_key_requirements(pod):
        selector = term["labelSelector"]
        term["labelSelector"] = {**selector, "matchExpressions": [*(selector.get("matchExpressions") or ()), *added]}


def unmerge_label_keys(pod: JsonObject) -> None:
    """Undo `merge_label_keys` so that a stored pod can be created again; merging twice fails validation."""
    for term, added in _iter_label_key_requirements(pod):
        expressions = list(term["labelSelector"].get("matchExpressions") or ())
        for requirement in added:
            # Ignore the values, because the pod may have been relabeled since it was created.
            matches = [
                i for i, expr in enumerate(expressions) if {**expr, "values": requirement["values"]} == requirement
            ]
            if matches:
                del expressions[matches[-1]]
        term["labelSelector"] = {**term["labelSelector"], "matchExpressions": expressions}


def _iter_label_key_requirements(pod: JsonObject) -> Iterator[tuple[JsonObject, list[JsonObject]]]:
    """Yield `(term, requirements)` for each pod affinity term or spread constraint whose selector must be extended.

    The requirements pair the term's `matchLabelKeys` and `mismatchLabelKeys` with the values of the pod's labels.
    """
    spec = pod["spec"]
    labels = pod["metadata"].get("labels") or {}
    terms = [*(spec.get("topologySpreadConstraints") or ()), *iter_pod_affinity_terms(spec.get("affinity") or {})]
    for term in terms:
        added = _build_requirements(term.get("matchLabelKeys") or (), "In", labels)
        added += _build_requirements(term.get("mismatchLabelKeys") or (), "NotIn", labels)
        if added and term.get("labelSelector") is not None:
            yield term, added


def _build_requirements(keys: Sequence[str], operator: str, labels: JsonObject) -> list[JsonObject]:
    return [{"key": key, "operator": operator, "values": [labels[key]]} for key in keys if key in labels]


def apply_app_armor_annotations(pod: JsonObject) -> None:
    """Set a container's missing `appArmorProfile` from its AppArmor annotation, for every container of a pod.

    Windows pods are skipped, as are annotations that are invalid or that match the pod-level profile.
    """
    annotations = pod["metadata"].get("annotations") or {}
    for container, profile in iter_app_armor_profiles(annotations, pod["spec"]):
        security = container.get("securityContext") or {}
        if profile is not None and security.get("appArmorProfile") is None:
            container["securityContext"] = {**security, "appArmorProfile": profile}
