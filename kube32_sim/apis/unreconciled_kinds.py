"""Kinds that are kept like any other but that nothing acts on here, and what whoever creates one is told.

What is accepted without a word seems to work; so a creation is answered with a warning, which kubectl shows.  A bare
API server (`--controllers none`) acts on nothing at all, as its users know: it does not warn.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kube32_sim.apimachinery.types import JsonObject

_NO_CONTROLLER_MSG = "runs no controller for them"
_NO_BINDING_MSG = "binds no volumes: they stay Pending"
_NOT_ENFORCED_MSG = "does not enforce them"
_NETWORK = "networking.k8s.io"

UNRECONCILED_KINDS: Mapping[tuple[str, str], tuple[str, str]] = {
    ("apps", "statefulsets"): ("StatefulSets", _NO_CONTROLLER_MSG),
    ("apps", "replicasets"): ("ReplicaSets", _NO_CONTROLLER_MSG),
    ("", "replicationcontrollers"): ("ReplicationControllers", _NO_CONTROLLER_MSG),
    ("batch", "cronjobs"): ("CronJobs", _NO_CONTROLLER_MSG),
    ("autoscaling", "horizontalpodautoscalers"): ("HorizontalPodAutoscalers", _NO_CONTROLLER_MSG),
    ("", "persistentvolumeclaims"): ("PersistentVolumeClaims", _NO_BINDING_MSG),
    ("", "persistentvolumes"): ("PersistentVolumes", _NO_BINDING_MSG),
    (_NETWORK, "ingresses"): ("Ingresses", _NOT_ENFORCED_MSG),
    (_NETWORK, "networkpolicies"): ("NetworkPolicies", _NOT_ENFORCED_MSG),
    ("certificates.k8s.io", "certificatesigningrequests"): ("CertificateSigningRequests", "signs none of them"),
    ("apiregistration.k8s.io", "apiservices"): ("APIServices", "forwards no requests to other API servers"),
    ("resource.k8s.io", "resourceclaims"): ("ResourceClaims", "allocates no devices"),
}
"""Storage -> (the kind's plural, what kube32-sim does not do about it)."""

OWNER_MANAGED_KINDS = frozenset({("apps", "replicasets")})
"""Those of them that are fine as they are where a controller owns them: it is what acts on them."""


def creation_warnings(group_resource: tuple[str, str], obj: JsonObject) -> Sequence[str]:
    """What to answer to the creation of an object."""
    if group_resource not in UNRECONCILED_KINDS:
        return ()
    owners = obj["metadata"].get("ownerReferences") or ()
    if group_resource in OWNER_MANAGED_KINDS and any(owner.get("controller") for owner in owners):
        return ()
    kinds, what = UNRECONCILED_KINDS[group_resource]
    return (f"kube32-sim stores {kinds} but {what}",)
