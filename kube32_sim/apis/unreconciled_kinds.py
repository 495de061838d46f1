"""Warn clients that create objects which the simulator stores but does not act on.

Without a warning, these objects would appear to work. With `--controllers none`, nothing is expected to be reconciled,
so the warnings are disabled.
"""

from collections.abc import Collection, Mapping, Sequence

from kube32_sim.apimachinery.group_resources import (
    API_SERVICES,
    AUTOSCALERS,
    CLAIMS,
    CRON_JOBS,
    NODES,
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    RESOURCE_CLAIMS,
    SIGNING_REQUESTS,
    STATEFUL_SETS,
    VOLUMES,
)
from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject

WARNING_PREFIX = "kube32-sim stores "
_NO_CONTROLLER_MSG = "runs no controller for them"
_NO_BINDING_MSG = "does not bind them, so they stay Pending"
_NOT_ENFORCED_MSG = "does not enforce them"
_CLOUD_TAINT = "node.cloudprovider.kubernetes.io/uninitialized"
_NO_CLOUD_WARNING = f"kube32-sim runs no cloud controller manager, so nothing removes the taint {_CLOUD_TAINT}"
_NETWORK = "networking.k8s.io"

UNRECONCILED_KINDS: Mapping[tuple[str, str], tuple[str, str]] = {
    STATEFUL_SETS: ("StatefulSets", _NO_CONTROLLER_MSG),
    REPLICA_SETS: ("ReplicaSets", _NO_CONTROLLER_MSG),
    REPLICATION_CONTROLLERS: ("ReplicationControllers", _NO_CONTROLLER_MSG),
    CRON_JOBS: ("CronJobs", _NO_CONTROLLER_MSG),
    AUTOSCALERS: ("HorizontalPodAutoscalers", _NO_CONTROLLER_MSG),
    CLAIMS: ("PersistentVolumeClaims", _NO_BINDING_MSG),
    VOLUMES: ("PersistentVolumes", _NO_BINDING_MSG),
    (_NETWORK, "ingresses"): ("Ingresses", _NOT_ENFORCED_MSG),
    (_NETWORK, "networkpolicies"): ("NetworkPolicies", _NOT_ENFORCED_MSG),
    SIGNING_REQUESTS: ("CertificateSigningRequests", "does not sign them"),
    API_SERVICES: ("APIServices", "does not forward requests to aggregated API servers"),
    RESOURCE_CLAIMS: ("ResourceClaims", "allocates no devices"),
}
"""Maps a group-resource to its display name and the limitation to warn about."""

KIND_CONTROLLERS = {
    SIGNING_REQUESTS: "csrsigning",
    REPLICA_SETS: "replicaset",
    REPLICATION_CONTROLLERS: "replicationcontroller",
    STATEFUL_SETS: "statefulset",
    CRON_JOBS: "cronjob",
    AUTOSCALERS: "horizontalpodautoscaling",
    CLAIMS: "persistentvolume-binder",
    VOLUMES: "persistentvolume-binder",
    RESOURCE_CLAIMS: "resourceclaim",
}
"""Maps a group-resource to the controller that reconciles it. Only some profiles run these controllers."""

_RECONCILED_BY_0_2 = frozenset({REPLICA_SETS, STATEFUL_SETS, CRON_JOBS, AUTOSCALERS, CLAIMS})
OWNER_MANAGED_KINDS = frozenset({("apps", "replicasets")})  # no warning if a controller owns the object


def get_creation_warnings(
    group_resource: tuple[str, str], obj: JsonObject, controllers: Collection[str], *, release_remedy: str | None = None
) -> Sequence[str]:
    """Return a warning if a new object is of a kind in `UNRECONCILED_KINDS`.

    The result is empty if the kind's controller is among the running `controllers`, or if the object is a ReplicaSet
    with a controller owner. A node that waits for a cloud provider also gets a warning.

    `release_remedy` says how to select kube32 0.2, if the server has an older firmware.
    """
    if group_resource == NODES:
        waits_for_cloud = any(taint.get("key") == _CLOUD_TAINT for taint in obj["spec"].get("taints") or ())
        return (_NO_CLOUD_WARNING,) if waits_for_cloud else ()
    if group_resource not in UNRECONCILED_KINDS or KIND_CONTROLLERS.get(group_resource, "") in controllers:
        return ()
    if group_resource in OWNER_MANAGED_KINDS and get_controller_of(obj) is not None:
        return ()
    kinds, limitation = UNRECONCILED_KINDS[group_resource]
    remedy = f"; {release_remedy}" if release_remedy and group_resource in _RECONCILED_BY_0_2 else ""
    return (f"{WARNING_PREFIX}{kinds} but {limitation}{remedy}",)
