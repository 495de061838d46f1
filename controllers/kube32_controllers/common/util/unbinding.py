"""Take a pod off its node so that it is scheduled again, which kube32 does instead of deleting it."""

from kube32_sim.apimachinery.meta import get_controller_of
from kube32_sim.apimachinery.types import JsonObject

UNBIND = "unbind"  # in-process subresource that clears spec.nodeName, which the API forbids
# The next kubelet may be a script that writes only some of these fields, so it would leave the others out of date.
_CLEARED_STATUS_FIELDS = (
    "observedGeneration",
    "allocatedResources",
    "resources",
    "hostIPs",
    "podIP",
    "podIPs",
    "containerStatuses",
    "initContainerStatuses",
    "ephemeralContainerStatuses",
)
_KUBELET_CONDITIONS = frozenset(
    ("Ready", "ContainersReady", "Initialized", "PodReadyToStartContainers", "PodResizePending")
)


def is_daemon_pod(pod: JsonObject) -> bool:
    """Return whether the pod is controlled by a DaemonSet or has the label `kube32.io/daemonset=true`."""
    labeled = (pod["metadata"].get("labels") or {}).get("kube32.io/daemonset") == "true"
    return labeled or any(map(_is_daemonset, pod["metadata"].get("ownerReferences") or ()))


def is_tied_pod(pod: JsonObject) -> bool:
    """Return whether the pod is a DaemonSet's, or a StatefulSet's, which may still be writing to its node's storage."""
    controller = get_controller_of(pod) or {}
    return is_daemon_pod(pod) or controller.get("kind") == "StatefulSet"


def may_unbind(pod: JsonObject, *, keeps_tied_pods: bool) -> bool:
    """Return whether kube32 takes this pod off a lost or deleted node. `Traits` explains `keeps_tied_pods`."""
    return not (is_tied_pod(pod) if keeps_tied_pods else is_daemon_pod(pod))


def _is_daemonset(owner: JsonObject) -> bool:
    """Return whether the reference is to a controlling DaemonSet of the apps group."""
    group = str(owner.get("apiVersion", "")).partition("/")[0]
    return bool(owner.get("controller")) and owner.get("kind") == "DaemonSet" and group == "apps"


def build_unbound_pod(pod: JsonObject) -> JsonObject:
    """Return a copy of the pod that is unbound and Pending, with the kubelet's status fields cleared.

    As in kube32, `hostIP` and `startTime` stay until the next kubelet reports on the pod.
    """
    spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
    status = {key: value for key, value in (pod.get("status") or {}).items() if key not in _CLEARED_STATUS_FIELDS}
    status["conditions"] = [
        entry for entry in status.get("conditions") or () if entry.get("type") not in _KUBELET_CONDITIONS
    ]
    return {**pod, "spec": spec, "status": status | {"phase": "Pending"}}
