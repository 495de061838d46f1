"""Match the tolerations of pods against the taints of nodes. The schedulers use `kestrel.filters` on their model."""

from collections.abc import Iterable
from math import inf

from kube32_sim.apimachinery.types import JsonObject

NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
NO_SCHEDULE = "NoSchedule"
NO_EXECUTE = "NoExecute"
REMOVAL_TAINTS = ("ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupt", "node.cloudprovider.kubernetes.io/shutdown")
"""The prefixes of the taints that mark a node as about to be removed."""


def _matches_taint(toleration: JsonObject, taint_key: str, value: str, effect: str = NO_EXECUTE) -> bool:
    """Return whether the toleration matches the taint with the given key, value and effect."""
    if toleration.get("effect") not in (None, "", effect):
        return False
    key = toleration.get("key") or ""
    operator = toleration.get("operator") or "Equal"
    if key not in ("", taint_key):
        return False
    return operator == "Exists" or (operator == "Equal" and key != "" and (toleration.get("value") or "") == value)


def is_tolerated(taint: JsonObject, tolerations: Iterable[JsonObject] | None) -> bool:
    """Return whether any of the tolerations matches a taint, even if only for a limited time."""
    return any(
        _matches_taint(item, taint["key"], taint.get("value", ""), taint["effect"]) for item in tolerations or ()
    )


def compute_tolerated_seconds(pod: JsonObject, key: str = UNREACHABLE, value: str = "") -> float:
    """Return the number of seconds for which the pod tolerates the NoExecute taint with the given key and value.

    The first matching toleration applies. Return 0 if none matches, and infinity if the matching toleration has no
    tolerationSeconds.
    """
    for toleration in (pod.get("spec") or {}).get("tolerations") or ():
        if _matches_taint(toleration, key, value):
            seconds = toleration.get("tolerationSeconds")
            return inf if seconds is None else max(0.0, float(seconds))
    return 0.0
