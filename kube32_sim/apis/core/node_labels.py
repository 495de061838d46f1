"""Warn about deprecated node labels in selectors, affinities and topologies."""

from collections.abc import Sequence

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import validate_label_value

DEPRECATED_NODE_LABELS = {
    "beta.kubernetes.io/arch": 'deprecated since v1.14; use "kubernetes.io/arch" instead',
    "beta.kubernetes.io/os": 'deprecated since v1.14; use "kubernetes.io/os" instead',
    "failure-domain.beta.kubernetes.io/region": 'deprecated since v1.17; use "topology.kubernetes.io/region" instead',
    "failure-domain.beta.kubernetes.io/zone": 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead',
    "beta.kubernetes.io/instance-type": 'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead',
    "app.kubernetes.io/created-by": "deprecated since v1.9",
    "scheduler.alpha.kubernetes.io/preferAvoidPods": "deprecated since v1.22; use Taints and Tolerations instead",
    "node-role.kubernetes.io/master": 'use "node-role.kubernetes.io/control-plane" instead',
}


def get_selector_term_warnings(term: JsonObject, path: str, *, check_values: bool = False) -> list[str]:
    """Return warnings for deprecated keys in a node selector term, and optionally for invalid values."""
    warnings: list[str] = []
    for index, expr in enumerate(term.get("matchExpressions") or ()):
        item_path = f"{path}.matchExpressions[{index}]"
        warnings += _get_key_warnings(expr, item_path)
        if check_values:
            warnings += [
                f"{item_path}.values[{position}]: {value} is invalid, {reason}"
                for position, value in enumerate(expr.get("values") or ())
                for reason in validate_label_value(value)
            ]
    return warnings


def _get_key_warnings(expression: JsonObject, path: str) -> list[str]:
    key = expression.get("key")
    return [f"{path}.key: {key} is {DEPRECATED_NODE_LABELS[key]}"] if key in DEPRECATED_NODE_LABELS else []


def get_node_affinity_warnings(affinity: JsonObject | None, path: str) -> list[str]:
    """Return warnings for deprecated labels in a volume's node affinity."""
    terms = ((affinity or {}).get("required") or {}).get("nodeSelectorTerms") or ()
    return [
        text
        for index, term in enumerate(terms)
        for text in get_selector_term_warnings(term, f"{path}.required.nodeSelectorTerms[{index}]")
    ]


def get_selector_warnings(selector: JsonObject | None, path: str) -> list[str]:
    """Return warnings for deprecated node labels in a label selector."""
    warnings = get_selector_term_warnings(selector or {}, path)
    labels = (selector or {}).get("matchLabels") or ()
    return warnings + [
        f"{path}.matchLabels.{key}: {text}" for key, text in DEPRECATED_NODE_LABELS.items() if key in labels
    ]


def get_topology_warnings(terms: Sequence[JsonObject]) -> list[str]:
    """Return warnings for deprecated labels in the `allowedTopologies` of a StorageClass."""
    return [
        f"allowedTopologies[{index}].matchLabelExpressions[{position}].key: {DEPRECATED_NODE_LABELS[expr['key']]}"
        for index, term in enumerate(terms)
        for position, expr in enumerate(term.get("matchLabelExpressions") or ())
        if expr.get("key") in DEPRECATED_NODE_LABELS
    ]


def get_scheduling_warnings(runtime_class: JsonObject) -> list[str]:
    """Return warnings for deprecated labels in the node selector of a RuntimeClass."""
    selector = (runtime_class.get("scheduling") or {}).get("nodeSelector") or ()
    return [f"scheduling.nodeSelector: {text}" for key, text in DEPRECATED_NODE_LABELS.items() if key in selector]
