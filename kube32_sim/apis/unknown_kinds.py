"""Tell an extension's kind from a built-in one that a file has mistyped."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis import sim

_BUILT_IN_PREFIXES = frozenset(
    (
        *("admissionregistration", "apiextensions", "apiregistration", "certificates", "coordination", "discovery"),
        *("events", "flowcontrol.apiserver", "networking", "node", "rbac.authorization", "resource", "scheduling"),
        "storage",
    )
)


def is_custom_group(group: str) -> bool:
    """Return whether an API group belongs to a CRD or an aggregated server rather than to Kubernetes or kube32."""
    is_built_in = group.endswith(".k8s.io") and group.removesuffix(".k8s.io") in _BUILT_IN_PREFIXES
    return "." in group and not is_built_in and group not in ("kube32.io", sim.GROUP)


def is_meant_as_node(group: str, kind: str, obj: JsonObject) -> bool:
    """Return whether an object is a Node, even if its kind is mistyped. No other built-in kind has such a status."""
    status = obj.get("status")
    has_node_status = isinstance(status, dict) and not status.keys().isdisjoint(("allocatable", "nodeInfo"))
    return not is_custom_group(group) and (kind.lower() in ("node", "nodes") or has_node_status)
