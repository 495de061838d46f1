"""Warn clients that create objects which the simulator stores but does not act on.

Without a warning, these objects would appear to work. With `--controllers none`, nothing is expected to be reconciled,
so the warnings are disabled.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from kube32_sim.apimachinery.types import JsonObject

WARNING_PREFIX = "kube32-sim stores "
_NO_CONTROLLER_MSG = "runs no controller for them"
_NO_BINDING_MSG = "does not bind them, so they stay Pending"
_NOT_ENFORCED_MSG = "does not enforce them"
_CLOUD_TAINT = "node.cloudprovider.kubernetes.io/uninitialized"
_NO_CLOUD_WARNING = f"kube32-sim runs no cloud controller manager, so nothing removes the taint {_CLOUD_TAINT}"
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
    ("certificates.k8s.io", "certificatesigningrequests"): ("CertificateSigningRequests", "does not sign them"),
    ("apiregistration.k8s.io", "apiservices"): ("APIServices", "does not forward requests to aggregated API servers"),
    ("resource.k8s.io", "resourceclaims"): ("ResourceClaims", "allocates no devices"),
}
"""Maps a group-resource to its display name and the limitation to warn about."""

_CONTROLLERS = {
    ("certificates.k8s.io", "certificatesigningrequests"): "csrsigning",
    ("apps", "replicasets"): "replicaset",
    ("", "replicationcontrollers"): "replicationcontroller",
    ("apps", "statefulsets"): "statefulset",
    ("batch", "cronjobs"): "cronjob",
    ("autoscaling", "horizontalpodautoscalers"): "horizontalpodautoscaling",
    ("", "persistentvolumeclaims"): "persistentvolume-binder",
    ("", "persistentvolumes"): "persistentvolume-binder",
    ("resource.k8s.io", "resourceclaims"): "resourceclaim",
}
"""Maps a group-resource to the controller that reconciles it. Only some profiles run these controllers."""

OWNER_MANAGED_KINDS = frozenset({("apps", "replicasets")})  # no warning if a controller owns the object


def get_creation_warnings(
    group_resource: tuple[str, str], obj: JsonObject, controllers: Collection[str]
) -> Sequence[str]:
    """Return a warning if a new object is of a kind in `UNRECONCILED_KINDS`.

    The result is empty if the kind's controller is among the running `controllers`, or if the object is a ReplicaSet
    with a controller owner. A node that waits for a cloud provider also gets a warning.
    """
    if group_resource == ("", "nodes"):
        waits_for_cloud = any(taint.get("key") == _CLOUD_TAINT for taint in obj["spec"].get("taints") or ())
        return (_NO_CLOUD_WARNING,) if waits_for_cloud else ()
    if group_resource not in UNRECONCILED_KINDS or _CONTROLLERS.get(group_resource, "") in controllers:
        return ()
    owners = obj["metadata"].get("ownerReferences") or ()
    if group_resource in OWNER_MANAGED_KINDS and any(owner.get("controller") for owner in owners):
        return ()
    kinds, limitation = UNRECONCILED_KINDS[group_resource]
    return (f"{WARNING_PREFIX}{kinds} but {limitation}",)
